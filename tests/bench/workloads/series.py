"""What the benchmarks share in which several brokers stay up and take turns."""
import argparse
import os
import resource
import shutil
import signal
import statistics
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from harness.node import binary

from . import brokers
from .brokers import KAFKA, Broker
from .report import OURS
from .rows import Setup

#: A run begins when all brokers together use less.
QUIET_CORES = 0.3
QUIET_WAIT_SECONDS = 10

#: Binaries by name; `None` stands for Apache Kafka.
Programs = dict[str, Path | None]


def parse_with_programs(parser: argparse.ArgumentParser) -> argparse.Namespace:
    """Adds the options that choose the brokers. The result has them as `programs`."""
    parser.add_argument("--also", action="append", default=[], metavar="NAME=BINARY", help="another Vltava binary")
    parser.add_argument("--no-kafka", action="store_true")
    args = parser.parse_args()

    args.programs = {OURS: binary()}
    for given in args.also:
        name, _, path = given.partition("=")
        if name in ("", KAFKA, *args.programs) or not Path(path).is_file():
            parser.error(f"--also {given}: expected a new name, '=' and the path of a binary")
        args.programs[name] = Path(path).resolve()
    if not args.no_kafka:
        args.programs[KAFKA] = None
    return args


def prepare_process() -> None:
    # Told to end, it still stops its brokers.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))

    # The CPU of a compiler thread that has ended would count as the broker's.
    os.environ["KAFKA_OPTS"] = f"-XX:-UseDynamicNumberOfCompilerThreads {os.environ.get('KAFKA_OPTS', '')}"


def start_all(stack: ExitStack, setup: Setup, programs: Programs, folder: Path, settings: dict[str, str] | None = None) -> list[Broker]:
    stack.callback(shutil.rmtree, folder, ignore_errors=True)
    running = []
    for number, (name, program) in enumerate(programs.items()):
        running.append(brokers.start(name, program, setup, folder / str(number), settings))
        stack.callback(running[-1].stop)
    return running


def await_quiet(running: Sequence[Broker]) -> None:
    """A JVM goes on compiling after its run, which would take a core from the next broker."""
    deadline = time.monotonic() + QUIET_WAIT_SECONDS
    while time.monotonic() < deadline:
        before = sum(sum(broker.cpu()) for broker in running)
        time.sleep(0.25)
        if sum(sum(broker.cpu()) for broker in running) - before < 0.25 * QUIET_CORES:
            return
    print(f"the brokers are NOT QUIET after {QUIET_WAIT_SECONDS} s", file=sys.stderr)


def order_turns[T](items: Sequence[T], run: int) -> list[T]:
    """Every second run reverses the one before, so that each of any two brokers goes first equally often."""
    first = run // 2 % len(items)
    rotated = [*items[first:], *items[:first]]
    return rotated[::-1] if run % 2 else rotated


def describe_ratios(ratios: Sequence[float]) -> str:
    return f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"
