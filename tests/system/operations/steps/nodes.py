"""Processes and the network fail, and nodes restart."""
import signal
import time
from functools import partial

from harness.cluster import Node
from harness.cluster import run as run_command

from .. import checks
from ..model import Pending
from ..script import NODES, TOPICS, Skip, step
from ..watch import PROBE_SECONDS, Stopwatch, names_silent_brokers
from ..world import World
from .load import LOADS, concurrent_clients, librdkafka_producer
from .producers import must_be_writable


def victim(world: World, role: str) -> Node:
    """The previous fault ends first, and its node catches up."""
    world.node(role)
    checks.fault_is_reported(world)
    world.await_replicas()
    return world.node(role)


def await_witnesses(world: World) -> None:
    """Probes recover later than the network. Until then a cut is a second fault, which takes a whole session by
    docs/failover.md. The ISRs do not show that if the first fault was short."""
    named_at = time.monotonic()

    def check() -> None:
        nonlocal named_at
        witnesses = [node.id for node in world.deployment.brokers() if node.id in world.running and names_silent_brokers(node)]
        if witnesses:
            named_at = time.monotonic()
        if time.monotonic() < named_at + PROBE_SECONDS:
            raise Pending("probes-fail", f"without a fault, the probes of brokers {witnesses} get no response")

    world.insist("probes", check)


def fail(world: World, node: Node, how: str) -> None:
    if how == "kill":
        world.kill(node)
    elif how == "stop":
        world.stop([node])
    else:
        node.signal(signal.SIGSTOP)
    world.inject(how, node, partial(node.signal, signal.SIGCONT) if how == "freeze" else None)


def isolate_node(world: World, node: Node) -> None:
    """From the other nodes. Clients still reach it."""
    cluster = world.deployment.cluster
    for other in set(cluster.nodes) - {node.id}:
        cluster.cut(node.id, other)
    world.inject("isolate", node, cluster.heal)


def block_replication(world: World, source: Node, target: Node) -> None:
    run_command("ip", "-n", world.deployment.cluster.net.router, "rule", "add", "from", source.host, "to", target.host,
                "ipproto", "tcp", "dport", target.row["replication_port"], "blackhole")


@step(None, 1)
def heal(world: World) -> None:
    if not world.faults:
        raise Skip
    checks.fault_is_reported(world)
    world.heal()


@step("crashes", 2, node=NODES)
def kill(world: World, node: str) -> None:
    fail(world, victim(world, node), "kill")


@step("crashes", 1, node=NODES)
def stop(world: World, node: str) -> None:
    fail(world, victim(world, node), "stop")


@step("crashes", 1, node=NODES)
def freeze(world: World, node: str) -> None:
    fail(world, victim(world, node), "freeze")


@step("crashes", 1, load=LOADS)
def rolling_restart(world: World, load: str) -> None:
    def check(node: Node) -> None:
        if not (done := world.tool("safe-to-stop", node.id, "--allow-unavoidable")).is_ok:
            raise Pending("never-safe-to-stop", done.text)

    if world.leaving:
        raise Skip
    world.await_replicas()
    with concurrent_clients(world, load):
        for node in world.deployment.nodes.values():
            world.insist("safe-to-stop", partial(check, node))
            world.stop([node], is_cleared=True)
            world.start([node])
    checks.after_all_clear(world)


@step("cuts", 3, node=NODES)
def isolate(world: World, node: str) -> None:
    isolate_node(world, victim(world, node))


@step("cuts", 1, node=NODES, direction=["outbound", "inbound", "replication"])
def cut_one_way(world: World, node: str, direction: str) -> None:
    """`outbound` and `inbound` are to and from its next node. `replication`: no node can connect to its broker port."""
    target, cluster = victim(world, node), world.deployment.cluster
    others = sorted(set(world.deployment.nodes) - {target.id}, key=lambda number: (number < target.id, number))
    if direction == "replication":
        if not target.broker:
            raise Skip
        for other in others:
            block_replication(world, cluster.node(other), target)
    else:
        pair = [target.id, others[0]]
        cluster.cut(*(pair if direction == "outbound" else pair[::-1]), one_way=True)
    world.inject("cut_one_way", target, cluster.heal, allows_second=False)


@step("cuts", 2, topic=TOPICS)
def cut_follower(world: World, topic: str) -> None:
    """From its leader only. It stays in the ISR for a while, without the records that the leader goes on acknowledging."""
    world.topic(topic)
    # Without another witness, the leader would count as unreachable.
    if len(world.deployment.brokers()) < 3 or world.leaving:
        raise Skip
    follower = victim(world, "follower")
    block_replication(world, follower, world.node("leader"))
    world.inject("cut_follower", follower, world.deployment.cluster.heal, allows_second=False)


@step("cuts", 2, topic=TOPICS)
def produce_through_cut(world: World, topic: str) -> None:
    """librdkafka knows only the leader when that is isolated. The leader must send it to its successor."""
    partition = world.partition(topic, 0)
    leader = victim(world, "leader")
    if partition.topic.replication <= partition.topic.min_isr or not must_be_writable(world, partition):
        raise Skip

    with librdkafka_producer(world, partition, leader) as send:
        send(None)
        await_witnesses(world)
        isolate_node(world, leader)
        send(Stopwatch(world.deployment.nodes.values()) if must_be_writable(world, partition) else None)
