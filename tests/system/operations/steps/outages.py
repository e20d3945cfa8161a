"""Two faults at once, partitions below min ISR, and power cuts."""
from harness.cluster import Node

from .. import checks
from ..model import Outcome
from ..script import NODES, TOPICS, Skip, step
from ..world import World
from .disks import can_lose_replica, repair
from .nodes import fail, victim
from .placement import finish_moves
from .producers import abort_all

FAILURES = ["kill", "stop", "freeze"]


def can_fail_too(world: World, node: Node) -> bool:
    """No promise depends on a node that merely does not run. But a corrupt log needs its peers, and clients a broker."""
    return (len(world.faults) < 2 and all(fault.allows_second for fault in world.faults) and not world.has_corruption
            and world.is_sound(node.id) and any(other is not node for other in world.sound_brokers()))


def write_back(world: World) -> None:
    """Before a power cut of all nodes. Only synced topics are promised to survive one at any time. The others keep what
    the kernel has written back, and what a tool has called safe since. So from here on, the model must not change."""
    if world.deployment.layout.synced or not world.deployment.devices:
        return

    # A timeout would end a transaction later, and its markers are written after the response.
    transactions = {record.transaction for partition in world.model.partitions() for record in partition.records.values()}
    if any(transaction and transaction.outcome != Outcome.COMMITTED for transaction in transactions):
        abort_all(world)
    if transactions - {None}:
        checks.data(world)
    world.deployment.write_back()


def black_out(world: World) -> None:
    """All nodes lose power, and start again. That ends the other faults."""
    if any(not fault.allows_second for fault in world.faults):
        world.heal()
    nodes = list(world.deployment.nodes.values())
    world.cut_power(nodes)
    world.outages += 1

    world.faults = [fault for fault in world.faults if fault.undo]
    for node in nodes:
        world.inject("power_cut", node)
    world.heal()


@step("degraded", 2, node=NODES, failure=FAILURES)
def add_fault(world: World, node: str, failure: str) -> None:
    """Beside the fault that is in effect."""
    if not world.faults or not world.has_quorum():
        raise Skip
    target = world.node(node)
    if not can_fail_too(world, target):
        raise Skip
    fail(world, target, failure)


@step("degraded", 5, topic=TOPICS, failure=FAILURES)
def degrade(world: World, topic: str, failure: str) -> None:
    """Followers fail until the partition is below min ISR."""
    partition = world.partition(topic, 0)
    required = partition.topic.min_isr
    if required < 2 or world.faults or world.leaving:
        raise Skip
    repair(world)
    victim(world, "leader")

    for number in partition.replicas[required - 1:]:
        if can_fail_too(world, node := world.deployment.nodes[number]):
            fail(world, node, failure)


@step("power", 3, node=NODES)
def power_cut(world: World, node: str) -> None:
    """Of one node. It loses what it has not synced, if other replicas have that."""
    world.node(node)
    repair(world)
    finish_moves(world)
    target = victim(world, node)
    if not can_lose_replica(world) or world.model.is_auto:
        write_back(world)
    world.cut_power([target])

    def catch_up() -> None:
        world.start([target])
        world.await_replicas()

    world.inject("power_loss", target, catch_up, allows_second=False)


@step("power", 2)
def site_power_cut(world: World) -> None:
    if world.leaving:
        raise Skip
    write_back(world)
    black_out(world)
    checks.data(world)
