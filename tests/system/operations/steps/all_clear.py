"""A tool says that something is safe, and the operator at once does the worst that this permits.

Nothing is healed before the tool is asked. A tool that refuses or waits in a degraded cluster is right. Its verdict is
its exit code, or a sentence that Kafka's tool prints too.
"""
import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from .. import checks
from ..model import Partition, Pending, Violation
from ..script import NODES, TOPICS, Skip, step
from ..world import CUTS, DOWN, HEAL_AFTER_SECONDS, World
from .load import LOADS, concurrent_clients
from .nodes import fail
from .outages import black_out, can_fail_too, write_back
from .placement import (
    begin_decommission,
    finish_moves,
    leaver_of,
    retire,
    spare_brokers,
)
from .producers import write

#: What follows an all-clear, besides the comparison with the model.
WORST = ["nothing", "power-cut", "power-cut"]


@contextmanager
def at_its_word(world: World, worst: str, load: str) -> Iterator[None]:
    """Around an operation that has ended, or was refused, when the block ends."""
    if worst == "power-cut":
        write_back(world)
        # Without a sync, a power cut may lose what acks=all has acknowledged too.
        if load == "mixed" and not world.deployment.layout.synced:
            load = "acks1"

    with concurrent_clients(world, load):
        yield

    if worst == "power-cut":
        black_out(world)
    checks.after_all_clear(world)


def await_verdict(world: World, ask: Callable[[float], bool]) -> bool:
    """`ask` may wait for the given seconds. If the degraded cluster gets no all-clear, the healed one is asked."""
    if world.faults and ask(HEAL_AFTER_SECONDS):
        return True
    world.heal()
    return ask(world.patience)


def new_replicas(world: World, partition: Partition, change: str) -> list[int]:
    replicas, spare = partition.replicas, spare_brokers(world, partition)[::-1]
    if change == "directory" and world.deployment.layout.directories > 1 and world.is_sound(replicas[0]):
        return replicas
    if change == "leader" and spare:
        return [spare[0], *replicas[1:]]
    if change == "most" and spare:
        return [*spare, *replicas[::-1]][:len(replicas)]
    raise Skip


@step("moves", 5, topic=TOPICS, change=["leader", "most", "most", "directory"], worst=WORST, load=LOADS)
def trust_reassignment(world: World, topic: str, change: str, worst: str, load: str) -> None:
    """`--verify` says that it is complete. `most`: as many replicas move as there are brokers for."""
    partition = world.partition(topic, 0)
    world.node("leader")
    if world.leaving or world.has_corruption or len(partition.replicas) != partition.topic.replication:
        raise Skip
    replicas = new_replicas(world, partition, change)

    directories = ["any"] * len(replicas)
    if change == "directory":
        if world.has_fault(["break_directory"]) or world.deployment.used_percent(replicas[0]) > 40:
            raise Skip
        directories[0] = str(next(path for path in world.deployment.log_dirs(replicas[0])[::-1] if not (path / str(partition)).exists()))
    file = world.deployment.folder / "reassignment.json"
    file.write_text(json.dumps({"partitions": [{"topic": topic, "partition": 0, "replicas": replicas, "log_dirs": directories}]}))

    def verify() -> None:
        done = world.tool("reassign-partitions", "--verify", "--preserve-throttles", "--reassignment-json-file", file,
                          seconds=HEAL_AFTER_SECONDS if world.faults else None)
        if "in progress" in done.text or not done.is_ok:
            raise Pending("move-without-end", done.text)

    world.need_controller()
    with at_its_word(world, worst, load):
        world.tool("reassign-partitions", "--execute", "--additional", "--reassignment-json-file", file)
        world.insist("reassign", verify)


@step("moves", 2, worst=WORST, load=LOADS)
def trust_balance(world: World, worst: str, load: str) -> None:
    if world.leaving:
        raise Skip
    world.need_controller()
    world.model.allow_purge()

    with at_its_word(world, worst, load):
        if not await_verdict(world, lambda seconds: world.tool("balance", "run", seconds=seconds).is_ok):
            finish_moves(world)


@step("decommission", 5, node=["leader", "leader", "last", "follower"], worst=WORST, load=LOADS)
def trust_decommission(world: World, node: str, worst: str, load: str) -> None:
    """Its disks are wiped as soon as the command has ended. Brokers that are down go too, or it would wait for them."""
    def ask(seconds: float) -> bool:
        for number in sorted(world.leaving, key=lambda number: number != leaver.id):
            if not world.tool("decommission", number, "--lose-deleted-topics", seconds=seconds).is_ok:
                return False
            retire(world, number)
        return True

    leaver = leaver_of(world, node)
    if world.leaving or world.sound_brokers() == [leaver]:
        raise Skip

    with at_its_word(world, worst, load):
        begin_decommission(world, leaver)
        for other in world.deployment.brokers():
            if world.leaving and other is not leaver and not other.controller and not other.alive() and len(world.sound_brokers()) > 1:
                begin_decommission(world, other)
        if not await_verdict(world, ask):
            finish_moves(world)


@step("moves", 2, topic=TOPICS, load=LOADS[::-1])
def elect_leader(world: World, topic: str, load: str) -> None:
    """The last follower becomes the preferred leader, and is elected if it can be."""
    partition = world.partition(topic, 0)
    world.node("follower")
    if world.leaving or len(partition.replicas) != partition.topic.replication:
        raise Skip
    world.need_controller()

    with at_its_word(world, "nothing", load):
        topics = [{"Name": topic, "Partitions": [{"PartitionIndex": 0, "Replicas": partition.replicas[::-1]}]}]
        with suppress(OSError):
            world.client.change(45, 0, TimeoutMs=20_000, Topics=topics)
        world.tool("leader-election", "--election-type", "preferred", "--topic", topic, "--partition", 0, seconds=HEAL_AFTER_SECONDS)


@step("crashes", 4, node=NODES, unavoidable=["refused", "allowed"], load=LOADS)
def trust_safe_to_stop(world: World, node: str, unavoidable: str, load: str) -> None:
    """After a yes the node stops. No record is lost, and what it helped to keep writable stays so."""
    if not world.has_quorum() or world.leaving or world.has_corruption:
        raise Skip
    target = world.node(node)
    is_only_cut = len(world.faults) == 1 and world.has_fault(["cut_follower"]) and world.is_sound(target.id)
    if not (can_fail_too(world, target) or is_only_cut):
        raise Skip
    served = [partition for partition, state in world.states().items() if target.id in state.isr]
    flags = ["--allow-unavoidable"] if unavoidable == "allowed" else []

    # A follower that is cut off misses what is written after the yes, which is no planned loss.
    with concurrent_clients(world, "none" if world.has_fault(CUTS) else load):
        if not world.tool("safe-to-stop", target.id, *flags, seconds=2 * HEAL_AFTER_SECONDS).is_ok:
            return
        world.stop([target], is_cleared=True)
        world.inject("stop", target)

    # A cut follower can stay in the ISR of other partitions, and be a safe copy there.
    if not flags and not world.has_fault(CUTS):
        check_still_writable(world, served)
    checks.after_all_clear(world)


def check_still_writable(world: World, partitions: list[Partition]) -> None:
    # A stop is no sooner noticed than a failure is.
    if not world.has_quorum() and not world.has_fault(["freeze", "kill"]):
        raise Violation("unsafe-stop", "the quorum has no majority")
    if not world.has_quorum():
        return

    states = world.states()
    for partition in partitions:
        required = partition.topic.min_isr
        if partition in states and sum(map(world.is_sound, states[partition].replicas)) < required:
            raise Violation("unsafe-stop", f"{partition} has fewer than {required} replicas that run: {states[partition]}")


@step("crashes", 2, node=NODES)
def trust_doctor(world: World, node: str) -> None:
    """If nothing is wrong, every broker runs, and the cluster bears the crash of any node."""
    if not world.has_quorum() or world.leaving:
        raise Skip
    target = world.node(node)
    done = world.tool("doctor", seconds=2 * HEAL_AFTER_SECONDS)
    if not done.is_ok or "nothing is wrong" not in done.text:
        return

    for fault in world.faults:
        if fault.name in {*DOWN, "freeze"} and fault.node and fault.node.broker:
            raise Violation("false-diagnosis", f"doctor finds nothing wrong after the {fault.name} of broker {fault.node.id}")
    if can_fail_too(world, target):
        fail(world, target, "kill")
        for topic in world.model.live():
            write(world, topic.partitions[0], ["after-doctor"])
    checks.after_all_clear(world)
