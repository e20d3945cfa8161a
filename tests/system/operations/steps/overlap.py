"""Faults land at random instants inside starts, stops and commands, beside clients, and under a slow condition."""
import json
import re
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from random import Random

from harness.cluster import Node

from .. import checks
from ..model import Partition, Pending, Violation
from ..overlap import commands, traffic
from ..overlap.turmoil import Turmoil, log_uniform
from ..scratch import Scratch
from ..script import TOPICS, Layout, Skip, step
from ..watch import Spins
from ..world import World
from . import members
from .disks import repair
from .load import has_space
from .placement import finish_moves
from .producers import abort_all

#: The amounts are milliseconds, and percent of packets. A written script can have others.
SLOW_DISKS = ["sync-100", "sync-400", "sync-1500"]
SLOW_NETWORKS = ["lookup-1000", "lookup-5000", "lookup-fails", "trip-50", "trip-300", "loss-5", "silent-ipv6"]
PAUSE_SECONDS = (0.0005, 1)
#: After the last fault of a burst. The longer ones outlast a failover.
HOLD_SECONDS = (0.05, 5)
COMMANDS_MAX = 4
#: A slow condition may delay each wait by this factor.
SLOW_PATIENCE = 3


def can_be_slow(layout: Layout, slow: str) -> bool:
    return slow == "none" or bool(layout.slow_disks if slow.startswith("sync") else layout.slow_network)


@contextmanager
def slowed(world: World, slow: str, nodes: list[Node]) -> Iterator[None]:
    """The cluster must recover while the condition lasts. For failing look-ups see `run_burst`."""
    deployment, (kind, _, amount) = world.deployment, slow.partition("-")
    if slow in ("none", "lookup-fails"):
        yield
        return

    if kind == "sync" and (disks := deployment.slow_disks):
        condition, count_hits = disks.delayed(nodes, int(amount) / 1000), disks.count_hits
    elif kind == "lookup" and (names := deployment.names):
        condition, count_hits = names.delayed(nodes, int(amount) / 1000), names.count_hits
    elif slow == "silent-ipv6" and (names := deployment.names):
        condition, count_hits = names.with_silent_ipv6(nodes), names.count_ipv6_packets
    elif kind in ("trip", "loss") and (links := deployment.links):
        condition = links.impaired(nodes, loss=int(amount) / 100) if kind == "loss" else links.impaired(nodes, int(amount) / 1000)
        count_hits = links.count_hits
    else:
        raise RuntimeError(f"unknown slow condition: {slow}")

    world.log(f"{slow}: nodes {[node.id for node in nodes]}")
    patience, before = world.patience, count_hits()
    world.patience *= SLOW_PATIENCE
    with condition:
        yield
    world.patience = patience
    world.log(f"{slow} has ended, after {count_hits() - before} hits")
    # A node that keeps its connections needs no look-up, and tries no other address. A broker can go minutes without a sync.
    must_hit = kind in ("trip", "loss") or (kind == "sync" and any(node.controller for node in nodes))
    if must_hit and count_hits() == before:
        raise RuntimeError(f"{slow} did not reach the nodes")


def run_burst(world: World, chance: Random, loaded: Partition, without_names: list[Node]) -> list[commands.Command]:
    """Faults, and commands between them. Then all nodes become ready. `without_names`: their look-ups fail until all
    nodes run again, because a new process cannot join without any response."""
    kinds = chance.sample(commands.CHANGES, chance.randint(2, COMMANDS_MAX))
    waiting = [kind(world, loaded) for kind in kinds if kind not in commands.MOVES or commands.balance not in kinds]
    events = ["command"] * len(waiting) + ["fault"] * chance.randint(4, 12)
    chance.shuffle(events)

    nodes, turmoil = list(world.deployment.nodes.values()), Turmoil(world)
    node = world.node(chance.choice(["leader", "controller"]))
    running: list[commands.Command] = []
    with ExitStack() as stack:
        if without_names and world.deployment.names:
            stack.enter_context(world.deployment.names.delayed(without_names, 0, fails=True))
        for event in events:
            time.sleep(log_uniform(chance, *PAUSE_SECONDS))
            if event == "fault":
                node = chance.choice([node, chance.choice(nodes)])
                turmoil.strike(node, chance.random())
                continue
            running.append(commands.Command(world, waiting.pop()))
            if chance.random() < 0.3:
                time.sleep(log_uniform(chance, *PAUSE_SECONDS))
                chance.choice(running).kill_and_repeat()

        time.sleep(log_uniform(chance, *HOLD_SECONDS))
        turmoil.revive()
    turmoil.settle()
    return running


def diagnose(world: World) -> dict[str, str]:
    """What makes `doctor` fail, by its wording without numbers."""
    done = world.tool("doctor", "--json")
    if not done.stdout.startswith("{"):
        raise OSError(done.text)
    findings = [row["message"] for row in json.loads(done.stdout)["findings"] if row["kind"] in ("problem", "checkFailed")]
    # The step's own topics and moves can upset the balance.
    return {re.sub(r"\d+", "", message): message for message in findings if "is not balanced" not in message}


def check_doctor(world: World, before: dict[str, str]) -> None:
    """Earlier steps and the layout can give it reasons of their own."""
    if new := [message for wording, message in diagnose(world).items() if wording not in before]:
        raise Pending("doctor-fails", f"after healing: {new}")


def check_spins(world: World, spins: Spins) -> None:
    def check() -> None:
        if spins.culprit:
            raise Violation("spin", spins.culprit)
        if not spins.is_calm:
            raise Pending("spin", "a node is busy without clients")

    # Those clients are meant to keep the nodes busy.
    if not world.deployment.layout.pressure:
        spins.is_calm = False
        world.expect("spin", check)


@step("overlap", 0, topic=TOPICS, seed=range(1_000_000), bursts=[2, 1, 3], protocol=["classic", "consumer"],
      slow=["none", *SLOW_DISKS, *SLOW_NETWORKS], slow_on=["all", "one"])
def overlap(world: World, topic: str, seed: int, bursts: int, protocol: str, slow: str, slow_on: str) -> None:
    """`seed` fixes the commands, the pauses and the dice for each fault."""
    loaded, chance, scratch = world.partition(topic, 0), Random(seed), world.part(Scratch)
    if world.leaving or len(world.deployment.brokers()) < 2 or not has_space(world) or not can_be_slow(world.deployment.layout, slow):
        raise Skip
    # Every fetch would begin a segment, whose syncs outlast the model's short replica.lag.time.max.ms (docs/limits.md).
    if slow == "sync-1500" and world.deployment.layout.synced and "segment.ms" in loaded.topic.configs:
        raise Skip
    finish_moves(world)
    world.await_replicas()
    repair(world)
    abort_all(world)
    before = world.insist("doctor", lambda: diagnose(world))

    with suppress(Skip):
        members.join_group(world, topic, protocol)
    nodes = list(world.deployment.nodes.values())
    affected = nodes if slow_on == "all" else [chance.choice(nodes)]

    with Spins(nodes) as spins:
        with traffic.producers(world, loaded.topic) as await_progress:
            await_progress()
            with slowed(world, slow, affected):
                for _ in range(bursts):
                    running = run_burst(world, chance, loaded, affected if slow == "lookup-fails" else [])
                    await_progress()
                    for command in running:
                        command.await_end()
                    scratch.await_metadata()
                    for command in running:
                        command.conclude()
                    finish_moves(world)
                    world.await_replicas()

        world.await_replicas()
        members.finish(world)
        checks.data(world)
        world.expect("doctor", lambda: check_doctor(world, before))
        check_spins(world, spins)
    scratch.clear()
