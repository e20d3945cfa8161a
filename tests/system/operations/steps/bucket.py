"""Tiered storage and the backup: uploads, store errors, and lost objects."""
import re
import time
from collections.abc import Collection

from clients.reported import wire
from harness import disk

from .. import checks
from ..client import EARLIEST_LOCAL, LATEST, TOPIC, Client, encode
from ..deployment import run
from ..model import Partition, Pending, Record, Violation
from ..script import TOPICS, Skip, step
from ..store import S3, Directory, segment_of
from ..world import World, now_ms
from . import disks
from .producers import abort_all, write
from .topics import ROLLING, printed_id, unprotect

BACKUP_AGE = "vltava.remote.storage.backup.age.ms"
BACKUPS = {"off": {}, "often": {BACKUP_AGE: "2000"}, "rare": {BACKUP_AGE: "3600000"}}
TIERED = ROLLING | {"remote.storage.enable": "true", "local.retention.ms": "500"}
#: Longer than `segment.ms`.
ROLL_SECONDS = 0.7
#: A wrong deletion takes less: three missed heartbeats, a round of uploads, and `file.delete.delay.ms`.
SWEEP_SECONDS = 3


class Bucket:
    def __init__(self, world: World) -> None:
        deployment, self.lost_owner = world.deployment, False
        self.has_points = deployment.layout.backup != "off"
        #: The metadata is from before the bucket was taken back from a restored cluster.
        self.lost_claim = False
        #: `bucket repair` has failed to write deleted lists again.
        self.lost_lists = False
        self.expired_before = 0
        self.store = S3(deployment) if deployment.layout.store == "s3" else Directory(deployment.mount("bucket", 512))
        self.keys = self.store.keys | {"vltava.remote.storage.max.age.ms": "500"} | BACKUPS[deployment.layout.backup]
        for node in deployment.brokers():
            deployment.configure(node, dict(self.keys))


def is_tiered(partition: Partition) -> bool:
    return "remote.storage.enable" in partition.topic.configs


def expires_soon(world: World, partition: Partition) -> bool:
    """Whether retention can delete a record during the step that writes it."""
    return world.model.retention_ms(partition.topic) < 1000 * world.patience


def segments(store: Directory | S3, partition: Partition) -> dict[int, str]:
    """The objects with its records, by base offset."""
    key = printed_id(partition.topic), partition.index
    return {found[2]: name for name in store.names() if (found := segment_of(name)) and found[:2] == key}


def check_kept(world: World, store: Directory | S3, partition: Partition, bases: Collection[int]) -> None:
    """A read does not show that a segment is gone while a broker has it in memory."""
    gone = set(bases) - set(segments(store, partition))
    world.model.expire(now_ms(), [partition.topic])
    if any(offset in gone and not partition.may_be_deleted(offset, record, offset + 1) for offset, record in partition.promised()):
        world.report(Violation("segment-deleted", f"the bucket has lost {len(gone)} of {len(bases)} segments of {partition}"))


def write_unpromised(world: World, client: Client, partition: Partition) -> None:
    """To a cluster whose log will be given up. No read that the model checks may have this record."""
    name, index, batch = partition.topic.name, partition.index, encode([Record(-1, "fork", "k0", now_ms())], 20, wire.Producer())
    world.insist("write", lambda: client.produce(client.leader(name, index).address, name, index, batch, -1))


def settle(world: World) -> None:
    """Nothing holds uploads back."""
    world.await_replicas()
    disks.repair(world)
    abort_all(world)


def claim_if_advised(world: World) -> None:
    """A deleted owner object is written again, unless a crash or old metadata comes between. Old metadata
    also lacks a later claim."""
    if not world.has_part(Bucket):
        return
    if world.part(Bucket).lost_owner and "object was deleted, run `vltava bucket claim`" in world.tool("doctor").text:
        world.tool("bucket", "claim")
    if world.part(Bucket).lost_claim and "take the bucket back with `vltava bucket claim`" in world.tool("doctor").text:
        world.part(Bucket).lost_claim = not world.tool("bucket", "claim").is_ok


def expire_if_advised(world: World) -> None:
    """Points keep what another owner has uploaded, until the operator gives that history up."""
    if "`vltava backup expire`" in world.tool("bucket", "clean").text:
        for number in re.findall(r"number (\d+)", world.tool("backup", "now").text):
            world.part(Bucket).expired_before = int(number)
            world.tool("backup", "expire", "--before", number, "--execute")


def await_offload(world: World, partition: Partition) -> None:
    """Until only the bucket has its records."""
    def check() -> None:
        at = world.client.leader(name, index).address
        local, end = (world.client.offset(at, name, index, which) for which in [EARLIEST_LOCAL, LATEST])
        if local < end:
            claim_if_advised(world)
            # After a failed point, such as that of a stop, retention waits for the next one.
            if world.deployment.layout.backup == "rare" and time.monotonic() > began + world.patience / 6:
                world.tool("backup", "now")
            raise Pending("not-uploaded", f"{partition} has {local}..{end} on its leader")

    name, index, began = partition.topic.name, partition.index, time.monotonic()
    world.insist("uploads", check)


def offloaded(world: World, topic: str) -> Partition:
    """For a step that needs remote records: tiers the topic, and moves a new segment to the bucket."""
    partition = world.partition(topic, 0)
    if partition.topic.is_compacted or partition in world.spoiled:
        raise Skip
    settle(world)
    if not is_tiered(partition):
        tier(world, topic)
    write(world, partition, ["k0", "k1", "k2"])
    await_offload(world, partition)
    return partition


def planned_ends(world: World) -> tuple[dict[str, int], str]:
    """Where a restore would end each partition, and all that it says. No ends if it has a problem."""
    plan = run("restore", "plan", "-c", world.sound_brokers()[0].config, "--keep-expired", "--accept=truncated-logs")
    rows = [row for line in plan.text.splitlines() if len(row := line.split()) > 4 and row[2].isdigit()]
    return {row[0]: int(row[2]) for row in rows if plan.is_ok and "had stopped" not in plan.text}, plan.text


def await_uploads(world: World, partitions: list[Partition]) -> None:
    def check() -> None:
        if world.deployment.layout.backup == "rare":
            world.tool("backup", "now")
        ends, text = planned_ends(world)
        for partition in partitions:
            end = world.client.scan(partition.topic.name, partition.index).end
            if ends.get(str(partition)) != end:
                claim_if_advised(world)
                raise Pending("not-uploaded", f"{partition} ends at {end}, but a restore gives: {text}")
    world.insist("uploads", check)


@step("bucket", 4, topic=TOPICS)
def tier(world: World, topic: str) -> None:
    target = world.topic(topic)
    if target.is_compacted or is_tiered(target.partitions[0]):
        raise Skip
    unprotect(world)
    world.need_controller()
    world.insist("configs", lambda: world.client.alter_configs(TOPIC, topic, TIERED))
    target.configs |= TIERED


@step("bucket", 1)
def reject_uploads(world: World) -> None:
    """The store is read-only until the next heal."""
    world.await_replicas()
    store = world.part(Bucket).store
    try:
        store.set_writable(False)
    except disk.NotRun:
        raise Skip from None  # An upload has a file open.
    world.inject("reject_uploads", None, lambda: store.set_writable(True))


@step("bucket", 2, what=["lists", "owner"])
def lose_objects(world: World, what: str) -> None:
    """Neither has records."""
    world.heal()
    world.part(Bucket).store.remove(f"vltava/{what}")
    world.part(Bucket).lost_owner |= what == "owner"
    if what == "lists":
        world.await_replicas()
        world.part(Bucket).lost_lists = not world.tool("bucket", "repair").is_ok


@step("bucket", 1)
def clean_bucket(world: World) -> None:
    """It must take no record of a live topic, or of one that can be undeleted."""
    world.await_replicas()
    world.tool("bucket", "clean", "--execute", "--discard-records")


@step("bucket", 2, topic=TOPICS)
def offload(world: World, topic: str) -> None:
    offloaded(world, topic)


@step("bucket", 2, topic=TOPICS, key=[".root", ".log", ".indexes", ".rsm-manifest", "vltava/metadata", "vltava/owner"],
      code=["OperationAborted", "ConditionalRequestConflict", "Conflict"])
def conflict(world: World, topic: str, key: str, code: str) -> None:
    """The next PUT of such a key gets a 409. That of an owner object may be in a later step."""
    store = world.part(Bucket).store
    if not isinstance(store, S3):
        raise Skip
    partition = offloaded(world, topic)
    with store.lock:
        store.conflicts[key] = code
    offloaded(world, topic)
    world.log(f"409 for {store.conflicted}")
    checks.records(world, partition)
    await_uploads(world, [partition])
