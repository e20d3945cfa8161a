"""Disks fill up, fail, flip bits, and come back old or empty. Another replica always has the records."""
import os
import shutil
import subprocess
import time
from pathlib import Path

from harness.cluster import Node

from .. import checks
from ..client import batches
from ..model import Pending
from ..script import NODES, TOPICS, Skip, step
from ..world import World
from .nodes import victim
from .placement import finish_moves
from .producers import PARTITIONS

#: Newer batches are served without a check (docs/integrity.md).
UNCHECKED_SECONDS = 1.5


class Damage:
    def __init__(self, _: World) -> None:
        #: The nodes that have a copy of their disks, oldest first.
        self.copied: list[Node] = []


def copy(source: Path, target: Path) -> None:
    """Replaces the content of `target`, which may be a mount point."""
    clear(target)
    subprocess.run(["cp", "-a", f"{source}/.", target], check=True)
    # As docs/backup.md says: a power cut may follow.
    subprocess.run(["sync", "-f", target], check=True)


def clear(folder: Path) -> None:
    folder.mkdir(exist_ok=True)
    for entry in folder.iterdir():
        shutil.rmtree(entry) if entry.is_dir() else entry.unlink()


def can_lose_replica(world: World) -> bool:
    # A deleted topic is not replicated again, so it could lose one replica after the other.
    return world.deployment.layout.offsets_replicas > 1 and all(
        topic.replication >= (3 if topic.is_deleted else 2) for topic in world.model.topics)


def repair(world: World) -> None:
    """Before the next damage, which might hit the last intact replica."""
    def scrub() -> None:
        if not (done := world.tool("scrub")).is_ok:
            raise Pending("not-repaired", done.text)

    if world.has_corruption:
        world.await_replicas()
        world.expect("scrub", scrub)
        world.has_corruption = False


@step("space", 1, node=NODES, full_percent=[100, 92])
def fill(world: World, node: str, full_percent: int) -> None:
    """With another program's file."""
    target = victim(world, node)
    if not target.broker:
        raise Skip
    world.model.allow_purge()
    disk = world.deployment.disks[target.id]
    with open(disk / "ballast", "wb") as ballast:
        usage = shutil.disk_usage(disk)
        try:
            os.posix_fallocate(ballast.fileno(), 0, max(usage.free - usage.total * (100 - full_percent) // 100, 1))
        except OSError as error:
            world.log(f"the node was faster: {error}")

    def undo() -> None:
        (disk / "ballast").unlink()
        # Or a power cut brings the file back.
        folder = os.open(disk, os.O_RDONLY)
        os.fsync(folder)
        os.close(folder)

    world.inject("fill", target, undo, allows_second=False)


@step("disks", 1, node=NODES)
def break_directory(world: World, node: str) -> None:
    """The node starts with one of its log directories unusable."""
    if world.deployment.layout.directories < 2 or not (target := victim(world, node)).broker:
        raise Skip
    path = world.deployment.log_dirs(target.id)[-1]
    aside = path.with_name("unmounted")

    def undo() -> None:
        world.stop([target])
        path.unlink()
        aside.rename(path)
        world.start([target])

    world.stop([target])
    path.rename(aside)
    path.touch()
    world.start([target])
    world.inject("break_directory", target, undo, allows_second=False)
    checks.fault_is_reported(world)


@step("disks", 2, topic=TOPICS, partition=PARTITIONS, node=["leader", "follower"], then=["read", "go-on"])
def flip_bit(world: World, topic: str, partition: int, node: str, then: str) -> None:
    """In the last byte of the replica's first batch."""
    target = world.partition(topic, partition)
    if target.topic.replication < 2 or not target.records:
        raise Skip
    repair(world)
    disk = world.deployment.disks[victim(world, node).id]
    checks.records(world, target)
    # Or a reader could copy the corrupt batch.
    time.sleep(UNCHECKED_SECONDS)
    for path in sorted(disk.glob(f"log-*/{target}/*.log")):
        try:
            # A repair writes the segment anew (docs/integrity.md).
            if path.stat().st_blocks * 512 > shutil.disk_usage(disk).free / 2:
                raise Skip
            with open(path, "r+b") as segment:
                if batch := next(batches(segment.read(1 << 20)), None):
                    segment.seek(len(batch) - 1)
                    segment.write(bytes([batch[-1] ^ 1]))
                    world.has_corruption = True
                    world.log(f"flipped a bit in {path}")
                    break
        except FileNotFoundError:
            continue  # Retention or the cleaner was faster.
    # After the flip, because a mirror can have had the batch verified just before it.
    time.sleep(UNCHECKED_SECONDS)
    if then == "read":
        checks.records(world, target)


@step("disks", 1, node=NODES)
def copy_disk(world: World, node: str) -> None:
    deployment, damage = world.deployment, world.part(Damage)
    if not (target := world.node(node)).broker or target in damage.copied:
        raise Skip
    repair(world)
    world.await_replicas()
    world.stop([target])
    copy(deployment.disks[target.id], deployment.scratch / f"old-disk-{target.id}")
    copy(target.data, deployment.scratch / f"old-metadata-{target.id}")
    world.start([target])
    damage.copied.append(target)


@step("disks", 2, node=NODES, content=["old", "empty"])
def replace_disk(world: World, node: str, content: str) -> None:
    """With the copy that `copy_disk` took, or with an empty one."""
    deployment, copied = world.deployment, world.part(Damage).copied
    if not can_lose_replica(world) or (content == "old" and not copied):
        raise Skip
    target = copied[-1] if content == "old" else world.node(node)
    if not target.broker or target.id not in deployment.nodes or world.leaving:
        raise Skip
    repair(world)
    finish_moves(world)
    world.await_replicas()
    checks.data(world)
    world.model.allow_purge()
    world.stop([target])
    if content == "old":
        copy(deployment.scratch / f"old-disk-{target.id}", deployment.disks[target.id])
        copy(deployment.scratch / f"old-metadata-{target.id}", target.data)
    else:
        clear(deployment.disks[target.id])
        clear(target.data)
        deployment.format(target)
    world.start([target])
    world.await_replicas()
