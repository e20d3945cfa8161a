"""Replicas move: by hand, by the balancer, and off a decommissioned node."""
import json
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from harness.cluster import Node

from .. import checks
from ..client import ok
from ..deployment import size
from ..model import Partition, Pending, Violation
from ..script import NODES, TOPICS, Skip, step
from ..world import LINGERING, World
from .producers import PARTITIONS
from .topics import configure_broker

Status = dict[str, Any]
Assignments = dict[tuple[str, int], list[int]]

#: The manual's bound is 90 %. The rest is for indexes, and for the pages of small files.
FULL_PERCENT = 95
#: A blocker such as a broker that has not reported yet passes by itself.
BLOCKED_SECONDS = 3
NO_REASSIGNMENT = 85


def status(world: World, action: str = "status") -> Status:
    done = world.tool("balance", action, "--json")
    if not done.stdout.startswith("{"):
        raise OSError(done.text)
    return json.loads(done.stdout)


def assignments(world: World) -> Assignments:
    return {key: state.replicas for key, state in world.insist("metadata", world.refresh).states().items()}


def await_balancer(world: World) -> list[str]:
    """Until all moves have ended, or their blockers are named. Returns those."""
    blocked_since = float("inf")

    def attempt() -> list[str]:
        nonlocal blocked_since
        now = status(world)
        draining = [row for row in now["decommissions"] if not row["done"]]
        for row in now["decommissions"]:
            if row["done"] and row["node"] in world.leaving:
                retire(world, row["node"])
        blockers = now["blockers"] + [why for row in draining for why in row["blockers"]]
        blocked_since = min(blocked_since, time.monotonic()) if blockers else float("inf")
        if time.monotonic() - blocked_since > BLOCKED_SECONDS or not (now["running"] or draining or world.client.reassignments()):
            return blockers
        disks = {number: round(world.deployment.used_percent(number)) for number in world.deployment.disks}
        raise Pending("move-without-end", f"{now['moves'][:1]} with blockers {blockers}; disks in percent: {disks}")

    return world.insist("balancer", attempt, heals=False)


def retire(world: World, number: int) -> None:
    """The node never starts again, so its disks are as good as wiped."""
    node = world.deployment.nodes[number]
    world.log(f"node {number} is decommissioned")
    world.kill(node, is_cleared=True)
    world.note_fences()
    if world.has_fault(LINGERING):
        world.endanger()

    del world.deployment.nodes[number]
    world.leaving.remove(number)
    world.faults = [fault for fault in world.faults if fault.node is not node]


def finish_moves(world: World, heals: bool = True) -> None:
    """Cancels what is blocked, as an operator would."""
    if heals:
        world.heal()
    if blockers := await_balancer(world):
        world.log(f"blocked: {blockers}")
        world.tool("balance", "cancel")
    for number in sorted(world.leaving):
        world.tool("decommission", number, "--cancel")
        world.leaving.remove(number)
        # It may have finished just before, and been told to stop.
        if not (node := world.deployment.nodes[number]).alive() and number in world.running:
            world.start([node])


@contextmanager
def supervised(world: World, may_move: Callable[[tuple[str, int], list[int]], bool]) -> Iterator[None]:
    """Around an operation that runs alone: it fills no disk, elects no unclean leader, and moves only what it may."""
    deployment, before = world.deployment, assignments(world)
    elections = {} if world.faults else checks.unclean_elections(world)
    roomy = [number for number in deployment.disks if deployment.used_percent(number) < FULL_PERCENT - 5]
    world.model.allow_purge()
    deployment.peaks |= dict.fromkeys(roomy, 0.0)
    try:
        yield
    finally:
        for number in roomy:
            if deployment.peaks[number] > FULL_PERCENT:
                world.report(Violation("move-fills-disk", f"disk {number} reached {deployment.peaks[number]:.0f} %, and has "
                                                          f"{deployment.live_percent(number):.0f} % of files"))
    if elections and any(count > elections.get(pid, count) for pid, count in checks.unclean_elections(world).items()):
        world.report(Violation("unclean-move", "a move was counted as an unclean election"))
    for key, replicas in assignments(world).items():
        if replicas != before.get(key, replicas) and not may_move(key, before[key]) and not world.model.is_auto:
            world.report(Violation("unplanned-move", f"{key} moved from {before[key]} to {replicas}"))


def spare_brokers(world: World, partition: Partition) -> list[int]:
    """The sound brokers that have no replica of it, and have space for one."""
    deployment = world.deployment
    needed = max(sum(map(size, disk.glob(f"log-*/{partition}"))) for disk in deployment.disks.values())
    return [node.id for node in world.sound_brokers() if node.id not in partition.replicas
            and deployment.used_percent(node.id) + 200 * needed / deployment.capacity(node.id) < 80]


def begin_decommission(world: World, node: Node) -> None:
    world.need_controller()
    world.model.allow_purge()
    world.tool("decommission", node.id, "--no-wait", "--lose-deleted-topics")
    # The command may have failed after its request took effect.
    if any(row["node"] == node.id for row in world.insist("balancer", lambda: status(world))["decommissions"]):
        world.leaving.add(node.id)


def leaver_of(world: World, role: str) -> Node:
    node = world.node(role)
    if node.controller or len(world.deployment.brokers()) - len(world.leaving) < 3:
        raise Skip
    return node


def alter_assignment(world: World, topic: str, index: int, replicas: list[int] | None) -> None:
    def attempt() -> None:
        topics = [{"Name": topic, "Partitions": [{"PartitionIndex": index, "Replicas": replicas}]}]
        row = ok("AlterPartitionReassignments", world.client.change(45, 0, TimeoutMs=20_000, Topics=topics))["Responses"][0]["Partitions"][0]
        if row["ErrorCode"] != NO_REASSIGNMENT:
            ok("AlterPartitionReassignments", row)
    world.insist("reassign", attempt)


@step("moves", 3, topic=TOPICS, partition=PARTITIONS, node=["leader", "follower"], then=["wait", "go-on", "cancel"])
def reassign(world: World, topic: str, partition: int, node: str, then: str) -> None:
    """One replica moves to the last broker that has none, and has space for it."""
    target = world.partition(topic, partition)
    source = world.node(node).id
    others = spare_brokers(world, target)
    if not others or world.leaving or len(target.replicas) != target.topic.replication:
        raise Skip
    world.need_controller()
    replicas = [others[-1] if number == source else number for number in target.replicas]
    if then == "wait":
        finish_moves(world)
        world.await_replicas()
        with supervised(world, lambda key, _: key == (topic, target.index)):
            alter_assignment(world, topic, target.index, replicas)
            finish_moves(world)
        return
    alter_assignment(world, topic, target.index, replicas)
    if then == "cancel":
        alter_assignment(world, topic, target.index, None)


@step("moves", 2, then=["wait", "go-on", "cancel"])
def balance(world: World, then: str) -> None:
    if then != "wait":
        world.need_controller()
        world.model.allow_purge()
        world.tool("balance", "run", "--no-wait")
        if then == "cancel":
            world.tool("balance", "cancel")
        return
    finish_moves(world)
    world.await_replicas()
    plan = world.insist("balancer", lambda: status(world, "plan"))
    world.log(f"plan: {[(row['topic'], row['partition'], row['to'], row['goal']) for row in plan['moves']]}")
    if any(row["goal"] == "racks" for row in plan["moves"]) and any(node.id not in world.model.racks for node in world.sound_brokers()):
        world.report(Violation("no-rack-is-a-rack", f"moves are planned for racks, but only {list(world.model.racks)} have one"))
    # A run plans again as it goes, so it may differ from a plan that has moves.
    with supervised(world, lambda *_: bool(plan["moves"]) or not is_small(world)):
        world.tool("balance", "run", "--no-wait")
        finish_moves(world)
    if world.tool("balance", "plan").stdout.rstrip().endswith("nothing to move.") and is_small(world) and not world.model.racks:
        counts = Counter(number for replicas in assignments(world).values() for number in replicas)
        spread = [counts[node.id] for node in world.sound_brokers()]
        if max(spread) - min(spread) > 2 + 0.16 * max(spread):
            world.report(Violation("not-balanced", f"the brokers have {spread} replicas"))


def is_small(world: World) -> bool:
    """Whether only the numbers of replicas matter to the balancer."""
    return all(size(disk) < 1 << 20 for disk in world.deployment.disks.values())


@step("moves", 1, mode=["auto", "off"])
def set_balancer(world: World, mode: str) -> None:
    if world.model.is_auto == (mode == "auto"):
        raise Skip
    world.model.allow_purge()
    configure_broker(world, "", {"vltava.balancer.mode": mode})


@step("moves", 1, node=NODES, rack=["east", "west"])
def set_rack(world: World, node: str, rack: str) -> None:
    broker = world.node(node)
    if not broker.broker or world.model.racks.get(broker.id) == rack:
        raise Skip
    world.await_replicas()
    world.stop([broker])
    world.deployment.configure(broker, {"broker.rack": rack})
    world.model.racks[broker.id] = rack
    world.start([broker])


@step("decommission", 3, node=["last", "leader", "follower"], then=["wait", "go-on"])
def decommission(world: World, node: str, then: str) -> None:
    """The cluster may reject it: this step does not know how many brokers are enough."""
    leaver = leaver_of(world, node)
    is_dead = len(world.faults) == 1 and not leaver.alive()
    if not is_dead:
        world.heal()
    if then == "go-on" and not is_dead:
        begin_decommission(world, leaver)
        return
    if not is_dead:
        finish_moves(world)
        world.await_replicas()
    if leaver.id not in world.deployment.nodes:
        return
    with supervised(world, lambda _, replicas: leaver.id in replicas or is_dead):
        begin_decommission(world, leaver)
        finish_moves(world, heals=False)
