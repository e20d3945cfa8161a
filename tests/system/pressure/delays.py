"""Slow disks, slow names and real networks delay writes, but never stop them. Needs root.

  tests/bench/delays sync-0.4s@all 'lookup-*' --server ./vltava
"""
import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from fnmatch import fnmatch
from pathlib import Path
from textwrap import indent

from harness import packages
from harness.cluster import find_program
from harness.node import ROOT

from .delay_cases import CASES
from .deployment import KAFKA, lay_out

#: All processes, mounts and links of a case end with it, or with this program.
ISOLATE = ["setpriv", "--pdeathsig", "KILL", "unshare", "--net", "--pid", "--mount-proc", "--kill-child"]


def run_inside(name: str, server: str, directory: str, patience: str) -> None:
    assert os.getpid() == 1, "a case needs its own namespaces"
    kind, amount = CASES[name]
    with ExitStack() as cleanup:
        try:
            problems = kind(lay_out(server, Path(directory), cleanup), amount, not name.endswith("@one"), float(patience)).run()
        except (OSError, RuntimeError) as error:
            problems = [f"the case did not finish: {error}"]
    for problem in problems:
        print(problem.splitlines()[0])
    sys.exit(bool(problems))


def run(name: str, args: argparse.Namespace) -> bool:
    directory = Path(tempfile.mkdtemp(prefix=f"vltava-delays-{name}-"))
    program = "import sys, pressure.delays; pressure.delays.run_inside(*sys.argv[1:])"
    with (directory / "case.log").open("w") as log:
        # Linux may schedule by session, and the router needs a share like that of a node.
        done = subprocess.run([*ISOLATE, sys.executable, "-c", program, name, args.server, str(directory), str(args.patience)],
                              stdout=subprocess.PIPE, stderr=log, text=True, start_new_session=True, check=False)

    report = done.stdout or (directory / "case.log").read_text()
    if done.returncode or args.keep:
        report += f"logs: {directory}\n"
    else:
        shutil.rmtree(directory)
    print(f"{'FAIL' if done.returncode else 'ok'} {name}\n{indent(report, '  ')}", end="", flush=True)
    return not done.returncode


def main() -> int:
    parser = argparse.ArgumentParser(prog="tests/bench/delays", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter,
                                     epilog="\n  ".join(["cases:", *CASES]))
    option = parser.add_argument
    option("cases", nargs="*", default=["*"], help="names or patterns (default: all)")
    option("--server", help=f"a binary, or `{KAFKA}` (default: $NODE_BINARY, or the newest build)")
    option("--jobs", type=int, help="cases at a time (default: 9; for Kafka 1)")
    option("--patience", type=float, default=300, help="seconds after which a wait is an outage (default: 300)")
    option("--keep", action="store_true", help="keep the logs of cases that pass too")
    args = parser.parse_intermixed_args()

    for pattern in args.cases:
        if not any(fnmatch(name, pattern) for name in CASES):
            parser.error(f"no case matches {pattern}: see --help")
    names = [name for name in CASES if any(fnmatch(name, pattern) for pattern in args.cases)]
    args.server = args.server or str(find_program())

    # The cases cannot download anything.
    packages.python()
    if args.server == KAFKA:
        subprocess.run([ROOT / "scripts/peer/resolve"], stdout=subprocess.DEVNULL, check=True)

    # An interrupt must not wait for the running cases.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    with ThreadPoolExecutor(args.jobs or (1 if args.server == KAFKA else 9)) as pool:
        passed = sum(pool.map(lambda name: run(name, args), names))
    print(f"{passed} passed, {len(names) - passed} failed")
    return int(passed < len(names))


if __name__ == "__main__":
    sys.exit(main())
