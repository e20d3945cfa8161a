"""Runs the workloads: all brokers stay up and take turns, so that drift of the machine hits them alike."""
import argparse
import mmap
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path

from harness.node import binary, resident_mib

from . import brokers, floor, neighbors, report
from .brokers import KAFKA, Broker
from .generator import Generator, Window
from .report import FLOOR, OURS, Results
from .rows import DEFAULTS, KEYED, LOADS, LONG, ROWS, Row, Setup
from .warmth import choose_runs, is_steady

PARTS = {"workloads", "load", "long"}
WARM_UP_SECONDS = 5
"""One step of a warm-up."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--rows", default=",".join(row.name for row in ROWS), help="of the workloads")
    parser.add_argument("--also", action="append", default=[], metavar="NAME=BINARY",
                        help="another Vltava binary to run the workloads on")
    parser.add_argument("--producers", type=int, default=DEFAULTS["producers"], help="of each workload")
    parser.add_argument("--seconds", type=float, default=10, help="of one run of a workload")
    parser.add_argument("--warm-up-max", type=float, default=180, metavar="SECONDS", help="for each workload")
    parser.add_argument("--long-minutes", type=int, default=10)
    parser.add_argument("--plot", type=Path, metavar="FILE", help="of latency against load (.png or .svg)")


def check_arguments(parser: argparse.ArgumentParser, args: argparse.Namespace) -> None:
    known = [row.name for row in ROWS]
    for name in set(args.rows.split(",")) - set(known):
        parser.error(f"--rows: no workload {name!r}; there are {', '.join(known)}")
    for given in args.also:
        name, _, path = given.partition("=")
        if name in ("", OURS, KAFKA, FLOOR) or not Path(path).is_file():
            parser.error(f"--also {given}: expected a new name, '=' and the path of a binary")
    if args.seconds < 1 or args.long_minutes < 1 or args.producers < 1:
        parser.error("--seconds, --producers and --long-minutes must be at least 1")


def touch_memory(gigabytes: float) -> None:
    """A hypervisor maps free memory at its first use, which would count as the broker's CPU."""
    if gigabytes > 0:
        mmap.mmap(-1, int(gigabytes * 1e9), mmap.MAP_PRIVATE | mmap.MAP_POPULATE).close()


class Bench:
    def __init__(self, args: argparse.Namespace, root: Path, generator: Generator) -> None:
        self.args, self.root, self.generator = args, root, generator
        wanted = args.brokers.split(",")
        self.programs: dict[str, Path | None] = {OURS: binary()} if OURS in wanted else {}
        for name, _, path in (given.partition("=") for given in args.also):
            self.programs[name] = Path(path).resolve()
        if KAFKA in wanted:
            self.programs[KAFKA] = None

    @contextmanager
    def running(self, setup: Setup) -> Iterator[list[Broker]]:
        with ExitStack() as stack:
            stack.callback(shutil.rmtree, self.root / setup, ignore_errors=True)
            started = []
            for number, (name, program) in enumerate(self.programs.items()):
                started.append(brokers.start(name, program, setup, self.root / setup / str(number)))
                stack.callback(started[-1].stop)
            yield started

    @contextmanager
    def warmed(self, all_brokers: list[Broker], row: Row) -> Iterator[None]:
        # Kafka first: its long warm-up is the client's too.
        for broker in reversed(all_brokers):
            self.generator.open(broker, replace(row, settings=row.settings | {"producers": self.args.producers}))
            windows = [self.generator.run(broker, row.rate, WARM_UP_SECONDS if broker.name == KAFKA else 2, 0)]
            if broker.name != KAFKA:
                continue
            while not is_steady(windows) and len(windows) * WARM_UP_SECONDS < self.args.warm_up_max:
                windows.append(self.generator.run(broker, row.rate, WARM_UP_SECONDS, 0))
            state = "steady" if is_steady(windows) else "NOT STEADY"
            print(f"  {row.name}: Kafka is {state} after {len(windows) * WARM_UP_SECONDS} s; CPU + compiler:",
                  *(f"{w.cpu:.0f}+{w.compiling:.0f}" for w in windows), flush=True)
        yield
        for broker in all_brokers:
            self.generator.close(broker)

    def medians(self, all_brokers: list[Broker], row: Row, seconds: float) -> Results:
        windows: dict[str, list[Window]] = {broker.name: [] for broker in all_brokers}
        for _ in range(self.args.runs):
            for broker in all_brokers:
                touch_memory(self.args.touch_gb)
                with neighbors.beside(row, broker):
                    windows[broker.name].append(self.generator.run(broker, row.rate, seconds))
            if row.has_floor and OURS in windows:
                ours = windows[OURS][-1]
                touch_memory(self.args.touch_gb)
                windows.setdefault(FLOOR, []).append(replace(ours, cpu=floor.measure(row, ours, seconds, self.root)))
        for name, found in windows.items():
            print(f"  {row.name} at {row.rate}/s: {name}: CPU", *(f"{w.cpu:.1f}" for w in found), "%", end="")
            print("" if name == FLOOR else f", p99 {' '.join(f'{w.p99:.1f}' for w in found)} ms, "
                  f"{found[-1].requests:.0f} requests and {found[-1].fetches:.0f} fetches a second", flush=True)
        return {name: report.median([found[run] for run in choose_runs(found)]) for name, found in windows.items()}

    def load(self, all_brokers: list[Broker]) -> str:
        with self.warmed(all_brokers, replace(KEYED, name="load")):
            rows = [Row("load", f"keyed, {rate:,}/s", rate) for rate in LOADS]
            results = [(row, self.medians(all_brokers, row, max(self.args.seconds / 2, 1))) for row in rows]
        if self.args.plot:
            report.plot(results, self.args.plot)
        return report.table(results)

    def long(self, all_brokers: list[Broker]) -> str:
        """One window for each broker, so that its percentiles are those of the whole run."""
        results, notes = {}, []
        all_brokers = [broker for broker in all_brokers if broker.name in (OURS, KAFKA)]
        with self.warmed(all_brokers, LONG):
            for broker in all_brokers:
                results[broker.name] = window = self.generator.run(broker, LONG.rate, self.args.long_minutes * 60)
                segments = sorted((broker.data or Path()).glob(f"{LONG.name}-0/*.log"))
                notes.append(f"{broker.name}: p99.9 {window.p999:.1f} ms, {resident_mib(broker.pids[0]):.0f} MiB "
                             f"resident; partition 0 has {len(segments)} segments from offset "
                             f"{int(segments[0].stem):,}.")
        return "\n".join([report.table([(LONG, results)]), *notes])


def measure(args: argparse.Namespace, parts: set[str], root: Path) -> str:
    """The Markdown of these parts."""
    rows = [row for row in ROWS if "workloads" in parts and row.name in args.rows.split(",")]
    setups: list[Setup] = ["one"] if parts & {"load", "long"} else []
    generator, results, sections = Generator(root / "generator.log"), [], []
    try:
        bench = Bench(args, root, generator)
        for setup in dict.fromkeys(setups + [row.setup for row in rows]):
            with bench.running(setup) as running:
                for row in (row for row in rows if row.setup == setup):
                    with bench.warmed(running, row):
                        results.append((row, bench.medians(running, row, args.seconds)))
                if setup == "one" and "load" in parts:
                    sections.append(bench.load(running))
                if setup == "one" and "long" in parts:
                    sections.append(bench.long(running))
    finally:
        generator.stop()
    return "\n\n".join([report.table(results), *sections] if results else sections)
