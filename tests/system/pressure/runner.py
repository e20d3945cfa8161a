"""Runs one case on new nodes."""
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from harness import probe

from . import verdicts
from .cases import parse
from .conditions import Condition
from .deployment import NODES, Deployment, VltavaNodes, lay_out, retry
from .load import DRAIN_SECONDS, Pressure
from .quiet import Latency, QuietClient
from .watch import NodeWatch

RECOVERY_SECONDS = 10
#: Even on a shared host, a wait this long is a blockade.
BLOCKED_SECONDS = 30


@dataclass(frozen=True)
class Options:
    #: Then the clients finish what they have begun.
    seconds: float = 10
    warm_up_seconds: float = 1
    #: Of the clients and the data.
    scale: float = 1
    is_timed: bool = True
    checks_recovery: bool = True
    drain_seconds: float = DRAIN_SECONDS


@dataclass
class Result:
    problems: list[str] = field(default_factory=list)
    #: Of the quiet client, during the pressure.
    latencies: dict[str, Latency] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)

    def __str__(self) -> str:
        times = ", ".join(f"{name} {row.p50:.0f}/{row.p99:.0f}/{row.max:.0f}" for name, row in self.latencies.items())
        lines = [f"quiet p50/p99/max ms: {times}"] if times else []
        lines += self.notes + [f"FAIL {problem}" for problem in self.problems]
        return "\n".join(f"  {line}" for line in lines)


@dataclass(frozen=True)
class Setup:
    nodes: Deployment
    pressures: list[Pressure]
    conditions: list[Condition]

    def apply_conditions(self) -> None:
        for condition in self.conditions:
            condition.apply()


@contextmanager
def set_up(case: str, server: str, directory: Path, scale: float) -> Iterator[Setup]:
    """Raises NotRun if the host or the server cannot run the case."""
    pressure_types, condition_types = parse(case)
    with ExitStack() as cleanup:
        nodes = lay_out(server, directory, cleanup)
        conditions = [kind(nodes) for kind in condition_types]
        pressures = [kind(nodes, scale, is_paired=len(pressure_types) > 1) for kind in pressure_types]
        for pressure in pressures:
            pressure.configure()

        nodes.start()
        for condition in conditions:
            condition.relax()
        for pressure in pressures:
            pressure.prepare()
            cleanup.callback(pressure.stop, 0)
        yield Setup(nodes, pressures, conditions)


def read_quorum(nodes: Deployment) -> str:
    leader, epoch, _, _ = retry(lambda: probe.quorum(nodes.addresses[NODES[-1]], 10), BLOCKED_SECONDS)
    return f"leader {leader} in epoch {epoch}"


def press(pressures: list[Pressure], quiet: QuietClient, watches: list[NodeWatch], options: Options) -> Iterator[str]:
    end = time.monotonic() + options.seconds
    for pressure in pressures:
        pressure.start()
    while time.monotonic() < end and any(pressure.thread.is_alive() for pressure in pressures) and not any(watch.has_ended for watch in watches):
        time.sleep(0.1)

    if stuck := quiet.await_progress(BLOCKED_SECONDS):
        yield f"blockade: the quiet client waited {BLOCKED_SECONDS} s for {', '.join(stuck)}"

    for pressure in pressures:
        pressure.stop(options.drain_seconds)
    for pressure in pressures:
        pressure.join()
        yield from (f"{pressure.name}: {problem}" for problem in pressure.find_problems())


def await_recovery(watches: list[NodeWatch], is_timed: bool) -> list[str]:
    deadline = time.monotonic() + (0 if is_timed else BLOCKED_SECONDS)
    while (problems := list(verdicts.judge_recovery(watches, is_timed))) and time.monotonic() < deadline:
        time.sleep(1)
    return problems


def judge_nodes(setup: Setup, watches: list[NodeWatch], quorum_before: str, is_timed: bool) -> Iterator[str]:
    events: dict[str, str] = {}
    for watch in watches:
        watch.stop()
        events = watch.events | events
        if isinstance(setup.nodes, VltavaNodes):
            yield from verdicts.judge_bounds(watch, setup.pressures)
        if watch.missed_probes and is_timed:
            yield f"liveness: node {watch.node} did not respond to /livez {watch.missed_probes} times"
    yield from events.values()

    try:
        if (quorum := read_quorum(setup.nodes)) != quorum_before:
            yield f"election: the quorum had {quorum_before}, and has {quorum}"
    except OSError as error:
        yield f"election: the quorum's leader is unknown: {error}"


def describe(pressures: list[Pressure], watches: list[NodeWatch]) -> Iterator[str]:
    for pressure in pressures:
        yield from pressure.describe()

    threads = ", ".join(f"{watch.usage[0].threads}>{watch.peak_threads}" for watch in watches)
    memory = ", ".join(f"{watch.usage[0].memory_mib:.0f}>{watch.peak_mib:.0f}" for watch in watches)
    yield f"before>peak by node: threads {threads}; MiB {memory}"
    yield from (f"node {watch.node} reported overload of {', '.join(sorted(watch.overloaded))}" for watch in watches if watch.overloaded)


def run(case: str, server: str, directory: Path, options: Options) -> Result:
    with set_up(case, server, directory, options.scale) as setup:
        nodes = setup.nodes
        quiet = QuietClient(nodes)
        time.sleep(options.warm_up_seconds)
        quorum = read_quorum(nodes)
        watches = [NodeWatch(nodes, node) for node in NODES]
        setup.apply_conditions()

        began = time.monotonic()
        problems = list(press(setup.pressures, quiet, watches, options))
        ended = time.monotonic()
        intervals = {"under pressure": (began, ended)}

        if options.checks_recovery and not any(watch.has_ended for watch in watches):
            time.sleep(RECOVERY_SECONDS)
            problems += await_recovery(watches, options.is_timed)
            time.sleep(2)
            intervals["after the recovery"] = (ended + RECOVERY_SECONDS, time.monotonic())

        problems += [f"quiet client: {problem}" for problem in quiet.finish()]
        problems += judge_nodes(setup, watches, quorum, options.is_timed)
        if options.is_timed:
            for when, interval in intervals.items():
                problems += verdicts.judge_latency(nodes, setup.conditions, quiet.summarize(*interval), when)
        return Result(problems, quiet.summarize(began, ended), list(describe(setup.pressures, watches)))
