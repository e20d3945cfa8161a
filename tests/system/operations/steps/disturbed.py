"""Faults land at random instants inside a promotion, a restore or a decommission, whose command is killed and repeated.

The result is held to the same promises as without faults. `seed` fixes the pauses and the dice.
"""
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext, suppress
from functools import partial
from random import Random

from .. import checks
from ..model import GROUP_ID, Violation
from ..overlap import traffic
from ..overlap.operation import Operation, strike_copy
from ..overlap.turmoil import Turmoil
from ..scratch import Scratch
from ..script import TOPICS, Skip, step
from ..world import World
from . import members
from .all_clear import at_its_word
from .bucket import Bucket, await_uploads, settle
from .mirror import Copy, conclude_promotion, start_mirror
from .placement import finish_moves, leaver_of, retire
from .points import write_point
from .restores import copy_bucket, restore_words, saved, spare, twin

SEEDS = range(1_000_000)
WORST = ["nothing", "power-cut"]
RESTORED = "An earlier restore .* has finished"
#: A decommission leaves room for three replicas.
BROKERS_MIN = 4
#: A promotion compares and switches only after this time. The other commands are busy from their start.
PROMOTION_SECONDS = 6


def prepare(world: World) -> None:
    """All records have been read, so no fault excuses the loss of one."""
    finish_moves(world)
    settle(world)
    checks.data(world)


def is_roomy(world: World) -> bool:
    """Whether lack of space is no reason to refuse or to pause."""
    return all(world.deployment.used_percent(node.id) < 20 for node in world.deployment.brokers())


@contextmanager
def node_faults(world: World, chance: Random) -> Iterator[list[Callable[[], object]]]:
    """Yields faults for `Operation.disturb`. Afterwards the cluster has healed."""
    nodes, turmoil = list(world.deployment.nodes.values()), Turmoil(world)
    node = chance.choice([world.node("controller"), *(other for other in nodes if other.id in world.leaving)])

    def strike() -> None:
        nonlocal node
        node = chance.choice([node, chance.choice(nodes)])
        turmoil.strike(node, chance.random())

    yield [strike, strike]

    turmoil.forget(set(nodes) - set(world.deployment.nodes.values()))
    turmoil.revive()
    turmoil.settle()


@step("mirror", 0, seed=SEEDS, worst=WORST)
def disturb_promotion(world: World, seed: int, worst: str) -> None:
    """Nodes of both clusters fail. A mirror that has ended unobserved must be complete too."""
    if world.leaving:
        raise Skip
    chance, mirror = Random(seed), world.part(Copy)
    members.finish(world)
    prepare(world)
    with suppress(Skip):
        start_mirror(world, "all")
    mirror.start()

    with node_faults(world, chance) as faults:
        promotion = Operation(world, ["mirror", "promote", "--quiet", 1, "--timeout", int(world.patience)], mirror.node.bootstrap,
                              finished="an earlier command has switched over", withdrawn="not promoted")
        promotion.disturb(chance, [*faults, *[partial(strike_copy, world, chance)] * 2], lead=chance.uniform(0, PROMOTION_SECONDS))
        if promotion.result.is_ok and worst == "power-cut":
            mirror.cut_power()
            mirror.start()
    world.await_replicas()
    conclude_promotion(world, promotion.complete(), worst)


def offsets_of(world: World, copy: Copy) -> dict[str, dict[int, int]]:
    return world.insist("group", lambda: {topic.name: copy.client.committed(GROUP_ID, topic.name) for topic in world.model.topics})


@step("bucket", 0, seed=SEEDS, source=["live", "copy"], worst=WORST)
def disturb_cluster_restore(world: World, seed: int, source: str, worst: str) -> None:
    """The new cluster fails. It reads the live bucket, or takes a copy of it."""
    chance, restored, partitions = Random(seed), spare(world), saved(world)
    if not partitions:
        raise Skip
    prepare(world)
    await_uploads(world, partitions)
    is_live = source == "live"
    restored.create(world.part(Bucket).store.keys | {"vltava.remote.storage.read.only": "true"} if is_live else copy_bucket(world).keys)

    # Without --force the faults would land in the wait for the old cluster.
    restore = Operation(world, [*restore_words(restored), *([] if is_live else ["--force"])], restored.node.bootstrap,
                        finished=RESTORED if world.part(Bucket).has_points else "or was restored")
    restore.disturb(chance, [partial(strike_copy, world, chance)] * 2)
    restore.must_complete()
    if worst == "power-cut":
        offsets = offsets_of(world, restored)
        restored.cut_power()
        restored.start()
        if (left := offsets_of(world, restored)) != offsets:
            raise Violation("copy-group-offset", f"the power cut has left {left} of {offsets}")

    for partition in partitions:
        checks.records(world, twin(partition), restored.client)
    restored.discard()


@step("bucket", 0, topic=TOPICS, seed=SEEDS, worst=WORST)
def disturb_topic_restore(world: World, topic: str, seed: int, worst: str) -> None:
    """Into the running cluster, whose nodes fail."""
    chance, original = Random(seed), world.topic(topic)
    if not world.part(Bucket).has_points or world.leaving or not is_roomy(world):
        raise Skip
    prepare(world)
    name = world.part(Scratch).name()
    words = ["restore", "run", "-c", world.sound_brokers()[0].config, "--point", write_point(world), "--topic", topic, "--as", name,
             "--accept=truncated-logs"]

    with at_its_word(world, worst, "none"):
        with node_faults(world, chance) as faults:
            restore = Operation(world, words, world.deployment.servers(), finished=RESTORED)
            restore.disturb(chance, faults)
        restore.must_complete()

    for partition in set(original.partitions) - world.spoiled:
        expected = twin(partition)
        expected.topic.name = name
        checks.records(world, expected, world.client)
    world.await_replicas()
    world.part(Scratch).clear()


@step("decommission", 0, topic=TOPICS, seed=SEEDS, worst=WORST)
def disturb_decommission(world: World, topic: str, seed: int, worst: str) -> None:
    """Of the last node, which fails like the others. Its disks are wiped as soon as the command succeeds."""
    chance, loaded = Random(seed), world.topic(topic)
    if world.leaving or len(world.deployment.brokers()) < BROKERS_MIN or not is_roomy(world):
        raise Skip
    leaver = leaver_of(world, "last")
    prepare(world)
    world.model.allow_purge()

    # Without a sync, a power cut may lose what acks=all has acknowledged.
    has_clients = worst == "nothing" or world.deployment.layout.synced
    with at_its_word(world, worst, "none"), traffic.producers(world, loaded) if has_clients else nullcontext(lambda: None) as await_progress:
        await_progress()
        world.leaving.add(leaver.id)
        with node_faults(world, chance) as faults:
            removal = Operation(world, ["decommission", leaver.id, "--lose-deleted-topics", "--allow-fewer-racks"], world.deployment.servers())
            removal.disturb(chance, faults)
            if removal.result.is_ok:
                retire(world, leaver.id)
        if world.leaving:
            removal.must_complete()
            retire(world, leaver.id)
        await_progress()

    world.await_replicas()
    checks.replication(world)
