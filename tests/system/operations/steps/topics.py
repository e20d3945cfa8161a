"""Topics are created, configured, trimmed, deleted and restored; and time passes."""
import base64
import shutil
import time
from collections.abc import Mapping
from functools import partial

from .. import checks
from ..client import BROKER, LATEST, TOPIC, ok
from ..model import (
    DAY_MS,
    DEFAULT_REPLICAS,
    MIN_ISR,
    PROTECTED,
    Partition,
    Pending,
    Topic,
    Violation,
)
from ..script import NODES, TOPICS, Skip, step
from ..world import World, micros, now_ms
from .producers import PARTITIONS, write

TOPIC_EXISTS, UNKNOWN_TOPIC_ID = 36, 100
#: A pause outlasts the short retention, that of tombstones, and the cleaner's passes before and after it.
SHORT_RETENTION_MS, PAUSE_SECONDS = 2000, 4
RETENTIONS = {"default": None, "day": str(DAY_MS), "forever": "-1", "short": str(SHORT_RETENTION_MS)}
ROLLING = {"segment.ms": "500", "segment.bytes": str(1 << 20)}
KINDS = {
    "plain": {},
    "rolling": ROLLING,
    "compacted": ROLLING | {"cleanup.policy": "compact", "delete.retention.ms": "500", "min.cleanable.dirty.ratio": "0.0"},
}
TOPIC_KEYS = sorted({"retention.ms", *(key for configs in KINDS.values() for key in configs)})
#: A broker may describe a config this long before its logs apply it. Nothing shows when they do.
CONFIG_LAG_SECONDS = 0.5


def add_topic(world: World, name: str, configs: Mapping[str, str], partitions: int, replicas: int, place: str,
              min_isr: str) -> None:
    """Three brokers get all replicas, which leaves work for the balancer. `stacked`: the same broker leads all partitions."""
    world.need_controller()
    brokers = [node.id for node in world.sound_brokers()]
    brokers = brokers[::-1][:3] if place == "last" else brokers[:3]
    replicas = min(replicas, len(brokers))
    firsts = [0] * partitions if place == "stacked" else range(partitions)
    assignments = [[brokers[(first + n) % len(brokers)] for n in range(replicas)] for first in firsts]
    required = replicas if min_isr == "all" else max(replicas - 1, 1)
    topic = Topic("", name, {MIN_ISR: str(required), **configs}, replicas)
    topic.partitions = [Partition(topic, index, ids) for index, ids in enumerate(assignments)]
    request_topic(world, topic, NumPartitions=-1,
                  Assignments=[{"PartitionIndex": index, "BrokerIds": ids} for index, ids in enumerate(assignments)])


def add_default_topic(world: World, name: str, configs: Mapping[str, str], partitions: int) -> None:
    """The cluster decides the factor, the brokers and the min ISR."""
    # The cancellation of that decommission would make the topic grow during a later step.
    if world.leaving and world.default_factor() < DEFAULT_REPLICAS:
        raise Skip
    world.need_controller()
    topic = Topic("", name, dict(configs), world.default_factor(), has_default_factor=True)
    topic.partitions = [Partition(topic, index, []) for index in range(partitions)]
    request_topic(world, topic, NumPartitions=partitions)

    world.insist("metadata", world.refresh)
    # A move may have added a replica already.
    if short := [partition for partition in topic.partitions if len(partition.replicas) < topic.replication]:
        raise Violation("default-factor", f"{short[0]} is on {short[0].replicas}, and should have {topic.replication} replicas")


def request_topic(world: World, topic: Topic, **placement: object) -> None:
    row = {"Name": topic.name, "ReplicationFactor": -1, **placement,
           "Configs": [{"Name": key, "Value": value} for key, value in topic.configs.items()]}

    def attempt() -> str:
        created, = world.client.change(19, 7, Topics=[row], timeoutMs=20_000)["Topics"]
        if created["ErrorCode"] == TOPIC_EXISTS and (found := world.client.metadata().topics.get(topic.name)):
            return found.id
        return ok("CreateTopics", created)["TopicId"].hex()

    topic.id = world.insist("create", attempt, heals=False)
    world.model.topics.append(topic)
    world.await_topics()


def remove_topics(world: World, ids: list[str]) -> None:
    def attempt() -> None:
        for row in world.client.change(20, 6, Topics=[{"Name": None, "TopicId": id} for id in ids], TimeoutMs=20_000)["Responses"]:
            if row["ErrorCode"] != UNKNOWN_TOPIC_ID:
                ok("DeleteTopics", row)

    world.need_controller()
    world.insist("delete", attempt, heals=False)


def configure_broker(world: World, name: str, configs: Mapping[str, str | None]) -> None:
    world.need_controller()
    world.insist("configs", lambda: world.client.alter_configs(BROKER, name, configs))
    world.model.broker_configs.setdefault(name, {}).update(configs)


def unprotect(world: World) -> None:
    """Before a change that the protection of a topic may forbid."""
    if world.model.protected:
        configure_broker(world, "", {PROTECTED: None})
        await_policy(world)


def await_policy(world: World) -> None:
    """The leader enforces it for DeleteRecords."""
    def compare() -> None:
        for node in world.sound_brokers():
            found = world.client.configs(node.address, BROKER, "", [PROTECTED]).get(PROTECTED)
            if found != world.model.protected:
                raise Pending("config-differs", f"broker {node.id} protects {found}, not {world.model.protected}")
    world.insist("configs", compare)


def note_deletion(world: World, topic: Topic) -> None:
    topic.is_deleted = True
    world.model.deletions += 1
    # The peaks are sampled, and may not show a disk that was just filled.
    is_filled = any(fault.name == "fill" for fault in world.faults)
    topic.must_be_restorable = not world.leaving and not is_filled and all(peak < 85 for peak in world.deployment.peaks.values())
    # Its followers stop fetching, and any of them may lead it after an undelete.
    for partition in topic.partitions:
        partition.endangered_until = max(partition.endangered_until, micros())
    world.await_topics()


def printed_id(topic: Topic) -> str:
    return base64.urlsafe_b64encode(bytes.fromhex(topic.id)).decode().rstrip("=")


@step(None, 2, topic=TOPICS, kind=list(KINDS), retention=list(RETENTIONS), partitions=[1, 2, 8], replicas=[3, 2, 3, 1],
      place=["first", "last", "last", "stacked"], min_isr=["spare", "all"])
def create(world: World, topic: str, kind: str, retention: str, partitions: int, replicas: int, place: str, min_isr: str) -> None:
    if world.model.find(topic):
        raise Skip
    value = RETENTIONS[retention]
    configs = KINDS[kind] | ({"retention.ms": value} if value else {})
    if world.deployment.layout.defaults:
        add_default_topic(world, topic, configs, partitions)
    else:
        add_topic(world, topic, configs, partitions, replicas, place, min_isr)
    world.topic(topic)


@step("deletion", 4, topic=TOPICS)
def delete(world: World, topic: str) -> None:
    target = world.topic(topic)
    world.insist("metadata", world.refresh)
    unprotect(world)
    remove_topics(world, [target.id])
    note_deletion(world, target)


def replication_of(world: World, name: str) -> int:
    if not (found := world.client.metadata().topics.get(name)):
        raise Pending("undelete-refused", f"{name} is not in the metadata")
    return len(found.partitions[0].replicas)


@step("deletion", 5, topic=TOPICS)
def undelete(world: World, topic: str) -> None:
    """Under the other name if its own is taken."""
    target = world.model.find(topic, is_deleted=True)
    name = next((name for name in [topic, *TOPICS] if not world.model.find(name)), f"restored-{len(world.model.topics)}")
    if not target or world.model.find(name):
        raise Skip
    world.need_controller()

    def attempt() -> bool:
        done = world.tool("undelete", printed_id(target), *(["--as", name] if name != topic else []))
        if not done.is_ok and target.must_be_restorable and not world.faults:
            raise Pending("undelete-refused", done.text)
        return done.is_ok or any(found.id == target.id for found in world.client.metadata().topics.values())

    if world.insist("undelete", attempt):
        target.is_deleted, target.name = False, name
        world.topic(name)
        if target.may_lack_configs:
            # As for live topics, a recovery assigns the replicas that it finds on disk.
            target.replication = world.insist("metadata", partial(replication_of, world, name))
        world.await_topics()
        if target.may_lack_configs:
            world.insist("configs", lambda: world.client.alter_configs(TOPIC, name, dict.fromkeys(TOPIC_KEYS) | target.configs))
            if target.has_default_factor and target.replication < world.default_factor():
                # The mark that makes it grow was a config too.
                world.await_replicas()
                world.tool("topic", "alter", name, "--replication-factor", world.default_factor())
            target.may_lack_configs = False
        if target.has_default_factor and target.replication < world.default_factor():
            checks.growth(world)
        if not world.faults:
            world.await_replicas()
    elif not world.faults:
        world.model.topics.remove(target)


@step("deletion", 1, topic=TOPICS)
def purge(world: World, topic: str) -> None:
    if not (target := world.model.find(topic, is_deleted=True)):
        raise Skip

    def attempt() -> None:
        world.tool("undelete", printed_id(target), "--purge")
        listed = world.tool("undelete")
        if not listed.is_ok or printed_id(target) in listed.text:
            raise Pending("deleted-returns", f"the purged topic {topic} can be restored")

    world.need_controller()
    world.insist("purge", attempt)
    world.model.topics.remove(target)


@step("deletion", 1, topic=TOPICS, node=NODES)
def remove_deleted_files(world: World, topic: str, node: str) -> None:
    """An operator frees space with `rm -r` on a running broker."""
    target = world.model.find(topic, is_deleted=True)
    if not target or target.replication < 3 or not target.must_be_restorable or world.faults:
        raise Skip
    disk = world.deployment.disks.get(world.node(node).id)
    if not disk or not (paths := list(disk.glob(f"log-*/{topic}-*.{target.id}*-delete"))):
        raise Skip
    target.must_be_restorable = False
    for path in paths:
        shutil.rmtree(path, ignore_errors=True)


@step("space", 1, count=[40])
def churn_topics(world: World, count: int) -> None:
    """Short-lived topics, as tests and batch jobs leave them."""
    world.await_replicas()
    rows = [{"Name": f"temporary-{n}", "NumPartitions": 1, "ReplicationFactor": min(3, len(world.sound_brokers()))} for n in range(count)]

    def attempt() -> list[str]:
        world.client.change(19, 7, Topics=rows, timeoutMs=20_000)
        ids = [topic.id for name, topic in world.client.metadata().topics.items() if name.startswith("temporary-")]
        if len(ids) < count:
            raise OSError(f"{len(ids)} of {count} topics exist")
        return ids

    remove_topics(world, world.insist("create", attempt))
    world.await_topics()


@step("retention", 4, topic=TOPICS, retention=list(RETENTIONS))
def set_retention(world: World, topic: str, retention: str) -> None:
    target, value = world.topic(topic), RETENTIONS[retention]
    if target.configs.get("retention.ms") == value or target.is_compacted:
        raise Skip
    # A broker that is cut off keeps applying the old value.
    if any(fault.node and fault.node.alive() for fault in world.faults):
        world.heal()
    unprotect(world)
    world.need_controller()
    world.insist("configs", lambda: world.client.alter_configs(TOPIC, topic, {"retention.ms": value}))
    world.model.expire(now_ms() + int(CONFIG_LAG_SECONDS * 1000))
    target.configs.pop("retention.ms", None)
    target.configs |= {"retention.ms": value} if value else {}
    checks.configs(world, target)
    time.sleep(CONFIG_LAG_SECONDS)


@step("retention", 2, node=NODES, retention=["day", "forever"])
def set_broker_retention(world: World, node: str, retention: str) -> None:
    broker = world.node(node)
    if broker not in world.sound_brokers() or str(broker.id) in world.model.broker_configs:
        raise Skip
    unprotect(world)
    configure_broker(world, str(broker.id), {"log.retention.ms": str(RETENTIONS[retention])})


@step("retention", 1, topic=TOPICS, partition=PARTITIONS)
def delete_records(world: World, topic: str, partition: int) -> None:
    """All but the last record."""
    target, client = world.partition(topic, partition), world.client
    if target.topic.is_compacted:
        raise Skip

    def attempt() -> int:
        at = client.leader(topic, target.index).address
        before = max(client.offset(at, topic, target.index, LATEST) - 1, 0)
        topics = [{"Name": topic, "Partitions": [{"PartitionIndex": target.index, "Offset": before}]}]
        ok("DeleteRecords", client.call(at, 21, 2, Topics=topics, TimeoutMs=2000)["Topics"][0]["Partitions"][0])
        return before

    unprotect(world)
    # The console deletes the last record too.
    if (before := world.insist("delete-records", attempt)) + 1 < target.deleted_before:
        raise Violation("lost", f"{target} ends at {before + 1}, below an earlier deletion")
    target.deleted_before = max(before, target.deleted_before)


@step("compaction", 2)
def pause(world: World) -> None:
    """Longer than each retention. A trickle of records rolls the segments, so that they can be cleaned."""
    deadline = time.monotonic() + PAUSE_SECONDS
    while time.monotonic() < deadline:
        for topic in world.model.live():
            for partition in topic.partitions[:2]:
                write(world, partition, ["tick"])
        time.sleep(0.55)
