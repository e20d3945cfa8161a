"""Processes and the network fail, and nodes restart."""
import signal
from functools import partial

from harness.cluster import Node
from harness.cluster import run as run_command

from .. import checks
from ..model import Pending
from ..script import NODES, Skip, step
from ..world import World


def victim(world: World, role: str) -> Node:
    """The previous fault ends first, and its node catches up."""
    world.node(role)
    checks.fault_is_reported(world)
    world.await_replicas()
    return world.node(role)


@step(None, 1)
def heal(world: World) -> None:
    if not world.fault:
        raise Skip
    checks.fault_is_reported(world)
    world.heal()


@step("crashes", 2, node=NODES)
def kill(world: World, node: str) -> None:
    target = victim(world, node)
    world.kill(target)
    world.inject("kill", target, lambda: world.start([target]))


@step("crashes", 1, node=NODES)
def stop(world: World, node: str) -> None:
    target = victim(world, node)
    world.stop([target])
    world.inject("stop", target, lambda: world.start([target]))


@step("crashes", 1, node=NODES)
def freeze(world: World, node: str) -> None:
    target = victim(world, node)
    target.signal(signal.SIGSTOP)
    world.inject("freeze", target, lambda: target.signal(signal.SIGCONT))


@step("crashes", 1)
def rolling_restart(world: World) -> None:
    def check(node: Node) -> None:
        if not (done := world.tool("safe-to-stop", node.id, "--allow-unavoidable")).is_ok:
            raise Pending("never-safe-to-stop", done.text)

    if world.leaving:
        raise Skip
    world.await_replicas()
    for node in world.deployment.nodes.values():
        world.insist("safe-to-stop", partial(check, node))
        world.stop([node])
        world.start([node])


@step("cuts", 3, node=NODES)
def isolate(world: World, node: str) -> None:
    """From the other nodes. Clients still reach it."""
    target, cluster = victim(world, node), world.deployment.cluster
    for other in set(cluster.nodes) - {target.id}:
        cluster.cut(target.id, other)
    world.inject("isolate", target, cluster.heal)


@step("cuts", 1, node=NODES, direction=["outbound", "inbound", "replication"])
def cut_one_way(world: World, node: str, direction: str) -> None:
    """`outbound` and `inbound` are to and from its next node. `replication`: no node can connect to its broker port."""
    target, cluster = victim(world, node), world.deployment.cluster
    others = sorted(set(world.deployment.nodes) - {target.id}, key=lambda number: (number < target.id, number))
    if direction == "replication":
        for other in others:
            run_command("ip", "-n", cluster.net.router, "rule", "add", "from", cluster.node(other).host, "to", target.host,
                        "ipproto", "tcp", "dport", target.address[1], "blackhole")
    else:
        pair = [target.id, others[0]]
        cluster.cut(*(pair if direction == "outbound" else pair[::-1]), one_way=True)
    world.inject("cut_one_way", target, cluster.heal)
