"""A second cluster is restored from the bucket, or from a copy of it, and is held to the same model."""
import copy
import shutil
import time
from contextlib import suppress

from harness import disk

from .. import checks
from ..deployment import Output
from ..model import Partition, Pending, Scan, Violation
from ..script import TOPICS, Skip, step
from ..store import S3, Directory, segment_of
from ..world import World
from .bucket import (
    ROLL_SECONDS,
    SWEEP_SECONDS,
    Bucket,
    await_uploads,
    check_kept,
    expire_if_advised,
    expires_soon,
    is_tiered,
    offloaded,
    planned_ends,
    segments,
    settle,
    write_unpromised,
)
from .mirror import Copy
from .placement import finish_moves
from .producers import TRANSACTIONAL, end_transaction, write
from .recovery import Backup, run_recovery
from .topics import printed_id


def spare(world: World) -> Copy:
    if (restored := world.part(Copy)).exists:
        raise Skip
    return restored


def saved(world: World) -> list[Partition]:
    return [p for p in world.model.partitions() if (is_tiered(p) or world.part(Bucket).has_points) and p not in world.spoiled]


def twin(partition: Partition) -> Partition:
    """What a read of the copy shows must not become a promise about the original."""
    return copy.deepcopy(partition.topic).partitions[partition.index]


def copy_bucket(world: World) -> Directory:
    """As of one moment."""
    path = world.deployment.scratch / "bucket"
    shutil.rmtree(path, ignore_errors=True)
    disk.halt([node.pid for node in world.deployment.brokers()])
    world.part(Bucket).store.export(path)
    world.deployment.cluster.heal()
    return Directory(path)


def restore_words(restored: Copy) -> list[object]:
    return ["restore", "run", "-c", restored.node.config, "--max-replication-factor", 1, "--keep-expired", "--accept=truncated-logs"]


def run_restore(restored: Copy, *flags: str) -> Output:
    return restored.tool(*restore_words(restored), *flags)


def must_restore(restored: Copy, *flags: str) -> Output:
    if not (done := run_restore(restored, *flags)).is_ok:
        raise Violation("restore-refused", done.text)
    return done


def scan_of(world: World, partition: Partition) -> Scan:
    return world.insist("read", lambda: world.client.scan(partition.topic.name, partition.index))


@step("bucket", 3, source=["live", "copy"], lost=["nothing", "manifest", "lists"])
def restore(world: World, source: str, lost: str) -> None:
    """A drill, read-only beside the cluster or from a copy of its bucket. It has every record that was uploaded."""
    restored, keys, partitions = spare(world), world.part(Bucket).store.keys, saved(world)
    if not partitions:
        raise Skip
    settle(world)
    checks.data(world)
    await_uploads(world, partitions)
    if source == "live":
        restored.create(keys)
        if (done := run_restore(restored)).is_ok or "is running" not in done.text:
            world.report(Violation("second-writer", done.text))
        restored.discard()
        restored.create(keys | {"vltava.remote.storage.read.only": "true"})
    else:
        store = copy_bucket(world)
        # Only its list and its manifest describe a segment. Without both, a restore rightly refuses.
        if lost == "manifest" and not world.part(Bucket).lost_lists:
            for path in sorted(store.path.rglob("*.rsm-manifest"))[-1:]:
                path.unlink()
        if lost == "lists":
            store.remove("vltava/lists")
        restored.create(store.keys)
    must_restore(restored)
    for partition in partitions:
        checks.records(world, twin(partition), restored.client)
    restored.discard()


@step("bucket", 1, topic=TOPICS, objects=["all", "log"])
def restore_without_segment(world: World, topic: str, objects: str) -> None:
    """A copy of the bucket lacks objects of the newest segment. That costs no other records, then or later."""
    restored = spare(world)
    if world.part(Bucket).has_points:
        raise Skip
    offloaded(world, topic)
    partition = offloaded(world, topic)
    await_uploads(world, saved(world))
    # Until then the previous list, which lacks that segment, is there too.
    time.sleep(SWEEP_SECONDS)
    markers, store = scan_of(world, partition).markers, copy_bucket(world)
    intact = segments(store, partition)
    # A short retention could delete the missing segment with the others.
    if not intact or expires_soon(world, partition):
        return
    end, expected = max(intact), twin(partition)
    for path in list((store.path / intact.pop(end)).parent.glob(f"{end:020}-*.{'*' if objects == 'all' else objects}")):
        path.unlink()
    expected.cut(end, markers)
    restored.create(store.keys)
    if (done := run_restore(restored)).is_ok:
        raise Violation("unreported-segment", f"{partition} lacks its segment at {end}: {done.text}")
    must_restore(restored, "--ignore-problems")
    time.sleep(SWEEP_SECONDS)
    check_kept(world, store, expected, intact)
    checks.records(world, expected, restored.client)
    restored.discard()


@step("bucket", 2, topic=TOPICS, producer=TRANSACTIONAL, how=["commit", "abort"])
def restore_in_transaction(world: World, topic: str, producer: str, how: str) -> None:
    """The bucket gets the first segment of a transaction, and not the second. A restore shows none of it, and says so."""
    restored, live = spare(world), world.part(Bucket).store
    if not isinstance(live, S3) or world.part(Bucket).has_points:
        raise Skip
    partition = offloaded(world, topic)
    await_uploads(world, saved(world))
    first, key = scan_of(world, partition).end, (printed_id(partition.topic), partition.index)

    def has_first() -> int:
        ends, text = planned_ends(world)
        if ends.get(str(partition), 0) <= first:
            raise Pending("not-uploaded", f"{partition} has a segment at {first}, but a restore gives: {text}")
        return ends[str(partition)]

    live.rejects = lambda name: bool((found := segment_of(name)) and found[:2] == key and found[2] > first)
    write(world, partition, ["k0", "k1"], producer)
    time.sleep(ROLL_SECONDS)
    write(world, partition, ["k2"], producer)
    with suppress(Skip):  # It has timed out.
        end_transaction(world, producer, how)
    scan = checks.records(world, partition)
    # A short retention could move the end past the segment that is rejected.
    if scan and not expires_soon(world, partition):
        end, expected = world.insist("uploads", has_first), twin(partition)
        spanning = expected.cut(end, scan.markers)
        restored.create(copy_bucket(world).keys)
        done = must_restore(restored)
        checks.records(world, expected, restored.client)
        for transaction in spanning:
            if f"cut: {partition}: the transaction of producer {transaction.producer_id} " not in done.text:
                world.report(Violation("unreported-cut", f"{transaction.name} is open at {partition}@{end}: {done.text}"))
        restored.discard()
    live.rejects = None


@step("bucket", 1, topic=TOPICS, then=["clean", "recover"])
def restore_by_force(world: World, topic: str, then: str) -> None:
    """Staging takes the bucket and writes to it. Production still reads all, takes it back, and may lose its quorum."""
    def check(*words: str) -> None:
        if not (done := world.tool(*words)).is_ok:
            raise Pending("no-way-back", done.text)

    def has_uploaded() -> None:
        if not set(segments(store, partition)) - set(before):
            raise Pending("copy-not-uploaded", f"the restored cluster uploads nothing of {partition}")

    restored, bucket = spare(world), world.part(Bucket)
    store, partition = bucket.store, offloaded(world, topic)
    # The new owner's retention deletes objects that production has not released yet.
    if any(expires_soon(world, other) for other in saved(world)):
        return
    await_uploads(world, saved(world))
    before = segments(store, partition)
    restored.create(bucket.keys)
    must_restore(restored, "--force")
    write_unpromised(world, restored.client, partition)
    world.insist("uploads", has_uploaded)
    time.sleep(SWEEP_SECONDS)
    check_kept(world, store, partition, before)
    checks.data(world)
    restored.discard()
    added = {name for base, name in segments(store, partition).items() if base not in before}
    world.insist("claim", lambda: check("bucket", "claim", "--force"))
    world.part(Backup).lacks_claim = True
    if then == "recover":
        finish_moves(world)
        write(world, partition, ["k0", "k1"])
        world.await_replicas()
        world.stop(list(world.deployment.nodes.values()), hands_over=False)
        run_recovery(world)
        checks.data(world)

    def resume() -> None:
        expire_if_advised(world)
        check("bucket", "clean", "--execute", "--discard-records")
        if added & set(store.names()):
            raise Pending("no-way-back", f"the segments that staging has added to {partition} stay")

    world.insist("clean", resume)
    offloaded(world, topic)
    await_uploads(world, saved(world))
    checks.data(world)
