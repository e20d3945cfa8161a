"""Something of each kind on every broker and at every coordinator, so that each failure hides some of it."""
import socket
import uuid
from functools import partial
from typing import Any

from clients.reported import wire

from ..client import GROUP, GROUP_COORDINATOR, TOPIC, Response, encode, ok
from ..deployment import PASSWORD, TENANT
from ..model import Record
from ..scratch import Scratch
from ..steps.access import ALLOW, LITERAL, READ
from ..steps.producers import Producers
from ..world import SCRATCH, World, now_ms

#: A partition without followers on each broker; a partition that needs all its replicas; a deleted topic.
SPREAD, WIDE, GONE = f"{SCRATCH}spread", f"{SCRATCH}wide", f"{SCRATCH}gone"
#: Offsets that no other number of a report is likely to equal.
END, COMMITTED = 137, 131
#: Names that differ by one in their last character hash to the two partitions of a coordinator's topic.
SUFFIXES = [0, 1]
ACL_GROUP, ACL_CLUSTER, ACL_TRANSACTIONAL_ID = 3, 4, 5
ALL_OPERATIONS = 2
#: The tenant may do everything, except with the other topics.
ACLS = [(TENANT, ACL_CLUSTER, "kafka-cluster", ALL_OPERATIONS), (TENANT, ACL_GROUP, "*", ALL_OPERATIONS),
        (TENANT, ACL_TRANSACTIONAL_ID, "*", ALL_OPERATIONS), (TENANT, TOPIC, SPREAD, ALL_OPERATIONS), ("seen-user", TOPIC, SPREAD, READ)]


def create(world: World, brokers: list[int]) -> None:
    """The first of `brokers` gets the first partition of `SPREAD`, and follows in `WIDE`."""
    scratch, replicas = world.part(Scratch), brokers[:3][::-1]
    scratch.create(SPREAD, [[number] for number in brokers], {"min.insync.replicas": "1"})
    scratch.create(WIDE, [replicas], {"min.insync.replicas": str(len(replicas))})
    scratch.create(GONE, [brokers[:1]])

    partitions = {SPREAD: range(len(brokers)), WIDE: range(1)}
    for topic, indexes in partitions.items():
        for index in indexes:
            fill(world, topic, index)
    scratch.remove([GONE])

    for suffix in SUFFIXES:
        world.insist("group", partial(commit, world, f"seen-group-{suffix}", partitions))
        world.insist("share", partial(visit, world, 76, 1, f"seen-share-{suffix}", SubscribedTopicNames=[SPREAD]))
        world.insist("streams", partial(
            visit, world, 88, 0, f"seen-streams-{suffix}", RebalanceTimeoutMs=10_000, ActiveTasks=[], StandbyTasks=[], WarmupTasks=[],
            ProcessId="process", Topology={"Subtopologies": [{"SubtopologyId": "0", "SourceTopics": [SPREAD]}]}))
        world.insist("producer", partial(init_producer, world, f"seen-transaction-{suffix}"))
    world.insist("configs", lambda: world.client.alter_configs(GROUP, "seen-share-0", {"share.auto.offset.reset": "earliest"}))

    if world.deployment.layout.secured:
        world.insist("access", partial(set_acls, world, True))
        world.insist("token", partial(set_token, world, True))
    scratch.await_metadata()


def init_producer(world: World, name: str | None) -> Response:
    return ok("InitProducerId", world.part(Producers).coordinate(name, 22, 4, TransactionalId=name, TransactionTimeoutMs=60_000))


def fill(world: World, topic: str, index: int) -> None:
    row = world.insist("producer", partial(init_producer, world, None))
    batch = encode([Record(0, "", "seen-record", now_ms())] * END, 0, wire.Producer(row["ProducerId"], row["ProducerEpoch"], 0))
    world.insist("write", lambda: world.client.produce(world.client.leader(topic, index).address, topic, index, batch, -1))


def coordinate(world: World, key: int, version: int, group: str, **body: Any) -> Response:
    return world.client.call(world.client.coordinator(GROUP_COORDINATOR, group), key, version, 30, GroupId=group, **body)


def commit(world: World, group: str, partitions: dict[str, range]) -> None:
    topics = [{"Name": topic, "Partitions": [{"PartitionIndex": index, "CommittedOffset": COMMITTED} for index in indexes]}
              for topic, indexes in partitions.items()]
    for topic in coordinate(world, 8, 8, group, Topics=topics)["Topics"]:
        for row in topic["Partitions"]:
            ok("OffsetCommit", row)


def visit(world: World, key: int, version: int, group: str, **subscription: Any) -> None:
    """A member joins and leaves by heartbeats, which leaves an empty group."""
    member = uuid.uuid4().hex[:22]
    ok("the join", coordinate(world, key, version, group, MemberId=member, MemberEpoch=0, **subscription))
    ok("the leave", coordinate(world, key, version, group, MemberId=member, MemberEpoch=-1))


def set_acls(world: World, exist: bool) -> None:
    for user, kind, name, operation in ACLS:
        acl = {"ResourceType": kind, "ResourceName": name, "Principal": f"User:{user}", "Host": "*"}
        rule = {"Operation": operation, "PermissionType": ALLOW}
        if exist:
            ok("CreateAcls", world.client.change(30, 3, Creations=[acl | rule | {"ResourcePatternType": LITERAL}])["Results"][0])
        else:
            pattern = {f"{key}Filter": value for key, value in (acl | {"PatternType": LITERAL}).items()}
            ok("DeleteAcls", world.client.change(31, 3, Filters=[pattern | rule])["FilterResults"][0])


def set_token(world: World, exists: bool) -> None:
    """A delegation token of the tenant. Only a user who has authenticated may ask for tokens."""
    node = world.sound_brokers()[0]
    with socket.create_connection((node.host, node.row["replication_port"]), 30) as connection:
        ask = partial(world.client.exchange, connection)
        ok("SaslHandshake", ask(17, 1, Mechanism="PLAIN"))
        ok("SaslAuthenticate", ask(36, 2, AuthBytes=f"\0{TENANT}\0{PASSWORD}".encode()))
        for token in ok("DescribeDelegationToken", ask(41, 2, Owners=None))["Tokens"]:
            ok("ExpireDelegationToken", ask(40, 2, Hmac=token["Hmac"], ExpiryTimePeriodMs=-1))
        if exists:
            ok("CreateDelegationToken", ask(38, 2, Renewers=[{"PrincipalType": "User", "PrincipalName": "seen-renewer"}], MaxLifetimeMs=-1))


def remove(world: World) -> None:
    """Empty groups and transactional ids stay, as those of other steps do."""
    if world.deployment.layout.secured:
        world.insist("token", partial(set_token, world, False))
        world.insist("access", partial(set_acls, world, False))
    world.part(Scratch).clear()
