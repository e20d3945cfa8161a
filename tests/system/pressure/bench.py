"""Runs cases of the pressure suite on three nodes of each server in turn. Exits with 1 if the first server fails one.

  tests/bench/pressure catch-up --server ./vltava --seconds 5 --no-recovery
  tests/bench/pressure pressure --server ./vltava --server ./vltava-0.5.0 --server kafka --runs 3
  tests/bench/pressure --saturate gzip-producers metadata
  tests/bench/pressure --soak 120
"""
import argparse
import itertools
import shutil
import signal
import statistics
import sys
import tempfile
import traceback
from collections import defaultdict
from pathlib import Path

from harness.cluster import find_program
from harness.node import NotRun

from . import cases, runner, saturation, series
from .conditions import CONDITIONS
from .deployment import KAFKA
from .runner import Options, Result

SETS = {"sample": cases.SAMPLE, **cases.MATRIX}


def parse_arguments() -> argparse.Namespace:
    pressures = "\n".join(f"  {name:21} {kind.__doc__}" for name, kind in cases.PRESSURES.items())
    parser = argparse.ArgumentParser(prog="tests/bench/pressure", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter,
                                     epilog=f"pressures:\n{pressures}\n\nconditions: {', '.join(CONDITIONS)}\nsets: {', '.join(SETS)}")
    option = parser.add_argument
    option("cases", nargs="*", help="PRESSURE[+PRESSURE][@CONDITION], or a set (default: sample)")
    option("--server", action="append", help=f"a binary, or `{KAFKA}`; may be repeated (default: $NODE_BINARY, or the newest build)")
    option("--seconds", type=float, default=10, help="of pressure; then the clients finish what they have begun (default: 10)")
    option("--warm-up", type=float, help="seconds before it (default: 1; for Kafka 30)")
    option("--drain", type=float, default=Options.drain_seconds, help="seconds in which the clients must finish (default: %(default)s)")
    option("--runs", type=int, default=1)
    option("--scale", type=float, default=1, help="factor for the clients and the data")
    option("--no-recovery", action="store_true", help="do not wait 10 s to check that all is normal")
    option("--keep", action="store_true", help="keep the logs of cases that pass too")
    mode = parser.add_mutually_exclusive_group().add_argument
    mode("--saturate", action="store_true", help="ten times the saturating clients must keep 80 %% of the throughput")
    mode("--series", action="store_true", help="only measure single pressures, one after the other on the same nodes")
    mode("--soak", type=float, metavar="MINUTES", help="run the pressure `churn` for this long")
    args = parser.parse_intermixed_args()

    saturating = [name for name, kind in cases.PRESSURES.items() if kind.can_saturate]
    names = args.cases or (saturating if args.saturate else ["churn" if args.soak else "sample"])
    args.cases = [case for name in names for case in SETS.get(name, [name])]
    for case in args.cases:
        try:
            cases.parse(case)
        except KeyError as name:
            parser.error(f"no pressure or condition is named {name}: see --help")
        if args.series and case not in cases.PRESSURES:
            parser.error(f"--series takes single pressures without a condition, not {case}")
        if args.saturate and case.partition("@")[0] not in saturating:
            parser.error(f"--saturate takes one of {', '.join(saturating)}")

    args.server = args.server or [str(find_program())]
    for server in args.server:
        if server != KAFKA and not Path(server).is_file():
            parser.error(f"--server {server}: no such file")
    return args


def run(names: list[str], server: str, args: argparse.Namespace) -> dict[str, Result]:
    """On one cluster: a case, or a series."""
    warm_up = args.warm_up if args.warm_up is not None else 30 if server == KAFKA else 1
    options = Options(60 * args.soak if args.soak else args.seconds, warm_up, args.scale, checks_recovery=not args.no_recovery,
                      drain_seconds=args.drain)
    directory = Path(tempfile.mkdtemp(prefix="vltava-pressure-"))
    print(f"{', '.join(names)} on {server}, in {directory}", flush=True)

    try:
        if args.series:
            results = series.run(names, server, directory, options)
        else:
            results = {names[0]: (saturation.run if args.saturate else runner.run)(names[0], server, directory, options)}
    except NotRun as reason:
        print(f"  not run: {reason}", flush=True)
        shutil.rmtree(directory)
        return {}
    except (OSError, RuntimeError) as error:
        traceback.print_exc()
        results = {name: Result([f"the case did not finish: {error}"]) for name in names}

    print(*results.values(), sep="\n", flush=True)
    if not (any(result.problems for result in results.values()) or args.keep or args.soak):
        shutil.rmtree(directory)
    return results


def compare(results: dict[tuple[str, str], list[Result]], args: argparse.Namespace) -> list[str]:
    """Prints the median p99 of the quiet producer. Returns the cases in which the first server's is above Kafka's."""
    print(f"\n| p99 of produce, ms | {' | '.join(args.server)} |\n|---|{'--:|' * len(args.server)}")
    slower = []
    for case in args.cases:
        medians = {server: statistics.median(values) for server in args.server
                   if (values := [result.latencies["produce"].p99 for result in results[case, server] if result.latencies])}
        cells = (f"{medians[server]:.0f}" if server in medians else "none" for server in args.server)
        print(f"| {case} | {' | '.join(cells)} |")
        if KAFKA in medians and medians.get(args.server[0], 0) > medians[KAFKA]:
            slower.append(case)
    return slower


def main() -> int:
    args = parse_arguments()
    # The nodes and their cgroups are removed on the way out.
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    results: dict[tuple[str, str], list[Result]] = defaultdict(list)
    by_cluster = [args.cases] if args.series else [[case] for case in args.cases]
    for names, number in itertools.product(by_cluster, range(args.runs)):
        for server in reversed(args.server) if number % 2 else args.server:
            for case, result in run(names, server, args).items():
                results[case, server].append(result)

    slower = [] if args.saturate else compare(results, args)
    for case in slower:
        print(f"FAIL {case}: the p99 is above Kafka's")

    failures = [bool(result.problems) or case in slower for case in args.cases for result in results[case, args.server[0]]]
    print(f"{failures.count(False)} passed, {failures.count(True)} failed")
    return int(any(failures) or not failures)


if __name__ == "__main__":
    sys.exit(main())
