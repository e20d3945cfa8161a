"""Tiered storage on a directory: uploads, store errors, lost objects, and `restore`. Only with `--feature bucket`."""
import copy

from harness import disk

from .. import checks
from ..client import TOPIC
from ..model import Outcome, Partition, Violation
from ..script import TOPICS, Skip, step
from ..world import World
from . import disks
from .mirror import Copy
from .topics import ROLLING

URL = "vltava.remote.storage.url"
TIERED = ROLLING | {"remote.storage.enable": "true", "local.retention.ms": "500"}
EARLIEST_LOCAL = -4


class Bucket:
    def __init__(self, world: World) -> None:
        self.path = world.deployment.mount("bucket", 512)
        for node in world.deployment.brokers():
            world.deployment.configure(node, {URL: f"file://{self.path}", "vltava.remote.storage.max.age.ms": 500})


def is_tiered(partition: Partition) -> bool:
    return "remote.storage.enable" in partition.topic.configs


@step("bucket", 4, topic=TOPICS)
def tier(world: World, topic: str) -> None:
    target = world.topic(topic)
    if target.is_compacted or is_tiered(target.partitions[0]):
        raise Skip
    world.need_controller()
    world.insist("configs", lambda: world.client.alter_configs(TOPIC, topic, TIERED))
    target.configs |= TIERED


@step("bucket", 1)
def reject_uploads(world: World) -> None:
    """The store is read-only until the next heal."""
    world.await_replicas()
    path = world.part(Bucket).path
    try:
        disk.run("mount", "-o", "remount,ro", path)
    except disk.NotRun:
        raise Skip from None  # An upload has a file open.
    world.inject("reject_uploads", world.sound_brokers()[-1], lambda: disk.run("mount", "-o", "remount,rw", path))


@step("bucket", 1, lost=["nothing", "manifest"])
def restore(world: World, lost: str) -> None:
    """A drill: a new cluster is restored from a copy of the bucket, and has every record that had left the brokers."""
    restored, client, scratch = world.part(Copy), world.client, world.deployment.scratch / "bucket"
    partitions = [partition for partition in world.model.partitions() if is_tiered(partition) and partition not in world.spoiled]
    if restored.exists or not partitions:
        raise Skip
    world.await_replicas()
    checks.data(world)

    def remote_end(partition: Partition) -> int:
        name, index = partition.topic.name, partition.index
        return world.insist("read", lambda: client.offset(client.leader(name, index).address, name, index, EARLIEST_LOCAL))

    ends = {partition: remote_end(partition) for partition in partitions}
    brokers = world.deployment.brokers()
    disk.halt([node.pid for node in brokers])
    disks.copy(world.part(Bucket).path, scratch)
    world.deployment.cluster.heal()
    if lost == "manifest":
        for path in sorted(scratch.rglob("*.rsm-manifest"))[-1:]:
            path.unlink()
    restored.create({URL: f"file://{scratch}"})
    done = restored.tool("restore", "run", "-c", restored.node.config, "--max-replication-factor", 1, "--keep-expired")
    if not done.is_ok:
        world.report(Violation("restore-refused", done.text))
    for partition, end in ends.items() if done.is_ok else []:
        twin = copy.deepcopy(partition.topic).partitions[partition.index]
        for record in twin.records.values():
            if record.offset is not None and record.offset >= end:
                record.offset = None
            # The restore aborts a transaction whose marker was not uploaded.
            if record.transaction and record.outcome != Outcome.ABORTED:
                record.transaction.outcome = Outcome.UNKNOWN if record.outcome != Outcome.OPEN else Outcome.ABORTED
        twin.deleted_before = min(twin.deleted_before, end)
        checks.records(world, twin, restored.client)
    restored.discard()
