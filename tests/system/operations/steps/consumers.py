"""Consumers, a consumer group's offsets, and a share group."""
import socket
import uuid

from .. import checks
from ..client import GROUP, GROUP_COORDINATOR, LATEST, Response, ok
from ..model import Partition, Pending, Violation
from ..script import TOPICS, Skip, step
from ..world import World
from .producers import PARTITIONS

SHARE_GROUP_ID = "workers"
ACCEPT = 1


@step(None, 1)
def verify(world: World) -> None:
    world.await_replicas()
    checks.data(world)


@step("groups", 4, topic=TOPICS, partition=PARTITIONS)
def commit_offset(world: World, topic: str, partition: int) -> None:
    target, client = world.partition(topic, partition), world.client
    offset = world.insist("read", lambda: client.offset(client.leader(topic, target.index).address, topic, target.index, LATEST))
    topics = [{"Name": topic, "Partitions": [{"PartitionIndex": target.index, "CommittedOffset": offset}]}]
    world.insist("group", lambda: ok("OffsetCommit", client.call(
        client.coordinator(GROUP_COORDINATOR, checks.GROUP_ID), 8, 8, 30, GroupId=checks.GROUP_ID, Topics=topics,
    )["Topics"][0]["Partitions"][0]))
    target.committed = offset


@step("groups", 2, topic=TOPICS, partition=PARTITIONS)
def share_consume(world: World, topic: str, partition: int) -> None:
    """A member joins, accepts all that it gets, and leaves. What was accepted is never delivered again."""
    target, client = world.partition(topic, partition), world.client
    if len(world.sound_brokers()) < 3 or target in world.spoiled:
        raise Skip
    world.await_replicas()
    world.insist("configs", lambda: client.alter_configs(GROUP, SHARE_GROUP_ID, {"share.auto.offset.reset": "earliest"}))
    member, epoch = uuid.uuid4().hex[:22], 0

    def heartbeat(number: int) -> Response:
        return client.call(client.coordinator(GROUP_COORDINATOR, SHARE_GROUP_ID), 76, 1, GroupId=SHARE_GROUP_ID,
                           MemberId=member, MemberEpoch=number, SubscribedTopicNames=None if number else [topic])

    def join() -> None:
        nonlocal epoch
        sent, epoch = epoch, 0
        response = ok("ShareGroupHeartbeat", heartbeat(sent))
        epoch = response["MemberEpoch"]
        if not (response["Assignment"] or {}).get("TopicPartitions"):
            raise Pending("share-unassigned", f"the only member gets no partition of {topic}")

    world.insist("share", join)
    world.insist("share", lambda: accept_all(world, target))
    world.insist("share", lambda: heartbeat(-1))


def accept_all(world: World, partition: Partition) -> None:
    client, member, epoch = world.client, uuid.uuid4().hex[:22], 0

    def send(key: int, ranges: list[Response], **more: int) -> list[Response]:
        nonlocal epoch
        batches = [row | {"AcknowledgeTypes": [ACCEPT]} for row in ranges]
        topics = [{"TopicId": partition.topic.id, "Partitions": [{"PartitionIndex": partition.index, "AcknowledgementBatches": batches}]}]
        response = client.exchange(connection, key, 1, GroupId=SHARE_GROUP_ID, MemberId=member, ShareSessionEpoch=epoch,
                                   Topics=topics, **more)
        epoch += 1
        return [ok("a share request", row) for topic in ok("a share request", response)["Responses"] for row in topic["Partitions"]]

    with socket.create_connection(client.leader(partition.topic.name, partition.index).address, 30) as connection:
        while ranges := [acquired for row in send(78, [], MaxWaitMs=500, MinBytes=1, MaxBytes=4 << 20, MaxRecords=500, BatchSize=500)
                         for acquired in row["AcquiredRecords"]]:
            offsets = {offset for row in ranges for offset in range(row["FirstOffset"], row["LastOffset"] + 1)}
            if again := offsets & partition.accepted:
                world.report(Violation("share-redelivered", f"{partition}@{min(again)} was accepted before"))
            send(79, ranges)
            partition.accepted |= offsets
