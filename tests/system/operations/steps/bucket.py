"""Tiered storage and the backup on a directory: uploads, store errors, lost objects, and `restore`."""
import copy
import shutil

from harness import disk

from .. import checks
from ..client import BROKER, TOPIC
from ..deployment import run
from ..model import Partition, Pending, Violation
from ..script import TOPICS, Skip, step
from ..world import World
from . import disks
from .mirror import Copy
from .producers import abort_all
from .topics import ROLLING

URL = "vltava.remote.storage.url"
BACKUP_AGE = "vltava.remote.storage.backup.age.ms"
TIERED = ROLLING | {"remote.storage.enable": "true", "local.retention.ms": "500"}


class Bucket:
    def __init__(self, world: World) -> None:
        self.path, self.backs_up = world.deployment.mount("bucket", 512), False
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


@step("bucket", 2)
def back_up(world: World) -> None:
    world.need_controller()
    world.insist("configs", lambda: world.client.alter_configs(BROKER, "", {BACKUP_AGE: "2000"}))
    world.part(Bucket).backs_up = True


@step("bucket", 2, what=["lists", "owner"])
def lose_objects(world: World, what: str) -> None:
    """Neither has records."""
    world.heal()
    shutil.rmtree(world.part(Bucket).path / "vltava" / what, ignore_errors=True)
    if what == "lists":
        world.await_replicas()
        world.tool("bucket", "repair")


@step("bucket", 1)
def clean_bucket(world: World) -> None:
    """It must take no record of a live topic, or of one that can be undeleted."""
    world.await_replicas()
    world.tool("bucket", "clean", "--execute")


def await_uploads(world: World, partitions: list[Partition]) -> None:
    def check() -> None:
        plan = run("restore", "plan", "-c", world.sound_brokers()[0].config, "--keep-expired")
        rows = {row[0]: row[2] for line in plan.text.splitlines() if len(row := line.split()) > 4}
        for partition in partitions:
            end = world.client.scan(partition.topic.name, partition.index).end
            if not plan.is_ok or rows.get(str(partition)) != str(end) or "had stopped" in plan.text:
                raise Pending("not-uploaded", f"{partition} ends at {end}, but a restore gives: {plan.text}")
    world.insist("uploads", check)


@step("bucket", 3, source=["live", "copy"], lost=["nothing", "manifest", "lists"])
def restore(world: World, source: str, lost: str) -> None:
    """A drill, read-only beside the cluster or from a copy of its bucket. It has every record that was uploaded."""
    restored, bucket, scratch = world.part(Copy), world.part(Bucket), world.deployment.scratch / "bucket"
    partitions = [p for p in world.model.partitions() if (is_tiered(p) or bucket.backs_up) and p not in world.spoiled]
    if restored.exists or not partitions:
        raise Skip
    world.await_replicas()
    disks.repair(world)
    abort_all(world)
    checks.data(world)
    await_uploads(world, partitions)
    words = ["restore", "run", "-c", restored.node.config, "--max-replication-factor", 1, "--keep-expired"]
    if source == "live":
        restored.create({URL: f"file://{bucket.path}"})
        if "is running" not in (done := restored.tool(*words)).text:
            world.report(Violation("second-writer", done.text))
        restored.discard()
        restored.create({URL: f"file://{bucket.path}", "vltava.remote.storage.read.only": "true"})
    else:
        disk.halt([node.pid for node in world.deployment.brokers()])
        disks.copy(bucket.path, scratch)
        world.deployment.cluster.heal()
        for path in sorted(scratch.rglob("*.rsm-manifest"))[-1:] if lost == "manifest" else []:
            path.unlink()
        if lost == "lists":
            shutil.rmtree(scratch / "vltava/lists", ignore_errors=True)
        restored.create({URL: f"file://{scratch}"})
    if not (done := restored.tool(*words)).is_ok:
        world.report(Violation("restore-refused", done.text))
    for partition in partitions if done.is_ok else []:
        checks.records(world, copy.deepcopy(partition.topic).partitions[partition.index], restored.client)
    restored.discard()
