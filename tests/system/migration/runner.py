"""Takes over and mirrors real Apache Kafka clusters. Kafka's own clients compare records, offsets, configs and
permissions before and after. The binary is $NODE_BINARY or a release build."""

import argparse
import random
import re
import shutil
import signal
import subprocess
import tempfile
import textwrap
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from . import containers, guide, mirrors, reports, rounds
from .lab import Lab
from .stopped import KRAFT, ZOOKEEPER

Cases = dict[str, Callable[[Lab], str | None]]
PARTS = ["guide", "rounds", "reports", "containers"]


def seeded_rounds(takeovers: int, versions: list[str], promotions: int) -> Cases:
    return {**{f"rounds/takeover-{n}": partial(rounds.takeover, n, versions) for n in range(1, takeovers + 1)},
            **{f"rounds/mirror-{n}": partial(mirrors.mirror_round, n) for n in range(1, promotions + 1)}}


def everything(count: int) -> Cases:
    return {**guide.CASES, **mirrors.CASES, **seeded_rounds(count, [ZOOKEEPER, KRAFT], count // 2), **reports.CASES,
            **containers.CASES}


def sample(seed: int) -> Cases:
    rng = random.Random(seed)
    single = [name for name in guide.CASES if "three" not in name]
    # The rounds and reports below start from ZooKeeper.
    trips = [rng.choice([name for name in single if "kraft" in name])]
    return {**{name: guide.CASES[name] for name in trips}, **seeded_rounds(4, [ZOOKEEPER], 1),
            **{name: reports.CASES[name] for name in reports.CHEAP}, **containers.QUICK}


def play(lab: Lab, name: str, case: Callable[[Lab], str | None]) -> bool:
    began, passed = time.monotonic(), True
    try:
        with lab.case:
            text = case(lab) or ""
    except (RuntimeError, OSError, LookupError, subprocess.SubprocessError) as error:
        passed, text = False, "\n" + textwrap.indent(f"{type(error).__name__}: {error}".strip(), " " * 7)
    lab.ask("disconnect")
    print(f"{'ok' if passed else 'FAIL':5}{name:50}{time.monotonic() - began:4.0f} s  {text}".rstrip(), flush=True)
    return passed


def main() -> int:
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # So that the servers are stopped.
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("part", nargs="?", choices=PARTS, help="only this part")
    parser.add_argument("--only", metavar="REGEX", type=re.compile, default="", help="cases whose name matches")
    parser.add_argument("--sample", action="store_true", help="a selection by the seed, for CI")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6), help="default: random")
    parser.add_argument("--rounds", metavar="N", type=int, default=20, help="N takeovers and half as many mirrors")
    parser.add_argument("--list", action="store_true", help="print the names and exit")
    parser.add_argument("--keep", action="store_true", help="keep files and logs even if all cases pass")
    args = parser.parse_args()
    cases = sample(args.seed) if args.sample else everything(args.rounds)
    cases = {name: case for name, case in cases.items() if name.startswith(args.part or "") and args.only.search(name)}
    if not cases:
        parser.error("no case is selected: see --list")
    if args.list:
        print("\n".join(cases))
        return 0
    print(f"--seed {args.seed}", flush=True)
    directory = Path(tempfile.mkdtemp(prefix="vltava-migration-"))
    with ExitStack() as cleanup:
        lab = Lab(directory, args.seed, cleanup)
        failed = sum(not play(lab, name, case) for name, case in cases.items())
    if failed or args.keep:
        print(f"files and logs: {directory}")
    else:
        shutil.rmtree(directory)
    print(f"{len(cases) - failed} passed, {failed} failed")
    return int(failed > 0)
