"""Runs seeded scripts of clients, operators and faults against the model of what users were promised.

The binary is $NODE_BINARY, or the newest build. Needs root. A failure keeps a directory with the nodes' logs, a trace,
and the script for --replay.
"""
import argparse
import math
import os
import select
import shutil
import subprocess
import tempfile
import time
import traceback
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from fnmatch import fnmatch
from itertools import chain, islice, takewhile
from pathlib import Path

from harness.node import ROOT, NotRun
from security.rights.messages import Messages, of_kafka

from . import search, steps
from .deployment import Deployment
from .isolation import Isolated
from .model import Violation
from .script import STEPS, Script, Skip
from .world import World


@dataclass
class Result:
    #: The indexes of the steps that were not skipped.
    ran: list[int] = field(default_factory=list)
    violation: Violation | None = None
    known: list[Violation] = field(default_factory=list)
    seconds: float = 0
    #: Of the model, its nodes and its tools.
    cpu_seconds: float = 0


@dataclass
class Run:
    name: str
    script: Script
    folder: Path
    process: Isolated[Result]

    def fileno(self) -> int:
        return self.process.fileno()

    def result(self) -> Result:
        try:
            return self.process.result()
        except ChildProcessError as error:
            return Result(list(range(len(self.script.calls))), Violation("harness", str(error)))


@dataclass
class Runner:
    options: argparse.Namespace
    messages: Messages

    def play(self, script: Script, folder: Path, wanted: str | None = None) -> Result:
        """`wanted`: the only kind of violation that need end the run."""
        def is_known(kind: str) -> bool:
            return kind != wanted if wanted else any(fnmatch(kind, pattern) for pattern in self.options.known)

        def log(text: str) -> None:
            line = f"{time.strftime('%T', time.gmtime())} {time.monotonic() - began:7.3f} " + text.replace("\n", "\n" + " " * 21)
            print(line, file=trace, flush=True)
            if self.options.verbose:
                print(line, flush=True)

        result, began = Result(), time.monotonic()
        features = {STEPS[call.name].feature for call in script.calls}
        with open(folder / "trace.txt", "w") as trace, ExitStack() as stack:
            deployment = Deployment(folder, script.layout, "cuts" in features, stack)
            world = World(deployment, self.messages, self.options.patience, is_known, lambda text: log(f"  {text}"))
            result.known = world.known
            try:
                steps.begin(world, features)
                for index, call in enumerate(script.calls):
                    log(str(call))
                    result.ran.append(index)
                    try:
                        steps.perform(world, call)
                    except Skip:
                        result.ran.pop()
                        world.log("skipped")
                    world.check_processes()
                log("end")
                steps.end(world, features)
            except Violation as violation:
                result.violation = violation
                world.log_state()
            except (OSError, RuntimeError, subprocess.SubprocessError):
                result.violation = Violation("harness", traceback.format_exc())
            log(str(result.violation or "passed"))
        if result.violation and is_known(result.violation.kind):
            result.known.append(result.violation)
            result.violation = None
        result.seconds, result.cpu_seconds = time.monotonic() - began, sum(os.times()[:4])
        return result

    def begin(self, name: str, script: Script, wanted: str | None = None) -> Run:
        folder = Path(tempfile.mkdtemp(prefix="vltava-operations-"))
        return Run(name, script, folder, Isolated(lambda: self.play(script, folder, wanted)))

    def shrink(self, script: Script, kind: str) -> Script:
        def replay(candidate: Script) -> list[int] | None:
            run = self.begin("shrinking", candidate, kind)
            result = run.result()
            shutil.rmtree(run.folder)
            if result.violation and result.violation.kind != kind:
                result.violation = None
            print(f"  {len(candidate.calls)} steps: {'fail' if result.violation else 'pass'}", flush=True)
            return result.ran if result.violation else None
        return search.shrink(script, replay, self.options.shrink)

    def test(self, scripts: Iterator[tuple[str, Script]]) -> Iterator[bool]:
        """Whether each has passed, in the order in which they end."""
        runs: list[Run] = []
        while True:
            runs += [self.begin(name, script) for name, script in islice(scripts, self.options.jobs - len(runs))]
            if not runs:
                return
            for run in select.select(runs, [], [])[0]:
                runs.remove(run)
                yield self.conclude(run)

    def conclude(self, run: Run) -> bool:
        name, script, folder, result = run.name, run.script, run.folder, run.result()
        features = " ".join(sorted({STEPS[script.calls[index].name].feature or "" for index in result.ran})).strip()
        print(f"{'FAIL' if result.violation else 'ok':4} {name}: {len(result.ran)} steps in "
              f"{result.seconds:.0f} s, {result.cpu_seconds:.0f} s of CPU ({features})", flush=True)
        for violation in result.known:
            print(f"  known: {str(violation).splitlines()[0]}", flush=True)
        if not result.violation and not result.known:
            shutil.rmtree(folder)
            return True
        script, heading = Script(script.layout, [script.calls[index] for index in result.ran]), f"# {name}\n"
        (folder / "script.txt").write_text(heading + str(script))
        print(f"  --replay {folder / 'script.txt'}", flush=True)
        if not result.violation:
            return True
        print(f"  {result.violation}", flush=True)
        if self.options.shrink:
            script = self.shrink(script, result.violation.kind)
            (folder / "script.txt").write_text(heading + str(script))
        print("".join(f"    {line}\n" for line in str(script).splitlines()), end="", flush=True)
        return False


def seeds(text: str) -> range:
    first, _, last = text.partition("-")
    return range(int(first), int(last or first) + 1)


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", type=seeds, nargs="+", default=[], metavar="N[-M]")
    parser.add_argument("--replay", type=Path, nargs="+", default=[], metavar="FILE")
    parser.add_argument("--steps", type=int, default=40, help="drawn for each seed; those that do not apply are skipped")
    parser.add_argument("--feature", action="append", default=[], choices=search.features(),
                        help="enable this in every seed")
    parser.add_argument("--only", action="store_true", help="enable no other features")
    parser.add_argument("--overload", action="store_true",
                        help="run the same steps with the minimum memory budget, beside clients that exhaust it")
    parser.add_argument("--defaults", action="store_true",
                        help="leave replication and undelete to the defaults, let brokers join over time, and lose disks")
    parser.add_argument("--overlap", action="store_true",
                        help="add steps in which faults, commands and clients overlap, and reports of a degraded cluster")
    parser.add_argument("--jobs", type=int, default=1, metavar="N", help="scripts at a time")
    parser.add_argument("--known", action="append", default=[], metavar="KIND",
                        help="print violations of this kind (a glob) and go on")
    parser.add_argument("--shrink", type=float, default=600, metavar="SECONDS", help="for each failure; 0 for none")
    parser.add_argument("--patience", type=float, default=90, metavar="SECONDS", help="the limit of each wait")
    parser.add_argument("--minutes", type=float, default=math.inf, help="begin no script after this time")
    parser.add_argument("--print", action="store_true", help="print the scripts instead of running them")
    parser.add_argument("--verbose", action="store_true", help="print the trace")
    options = parser.parse_args()
    if not options.seeds and not options.replay:
        parser.error("pass --seeds or --replay")
    if options.jobs < 1:
        parser.error("--jobs must be at least 1")
    try:
        options.scripts = {str(file): Script.parse(file.read_text()) for file in options.replay}
    except (OSError, ValueError) as error:
        parser.error(str(error))
    return options


def generate(options: argparse.Namespace) -> Iterator[tuple[str, Script]]:
    """Each is named by the options that give it again."""
    flags = [*(f"--feature {name}" for name in options.feature), *["--only"] * options.only, f"--steps {options.steps}"]
    for number in chain(*options.seeds):
        yield " ".join([f"--seeds {number}", *flags]), search.generate(number, options.feature, options.steps, not options.only)


def add_overload(name: str, script: Script) -> tuple[str, Script]:
    return f"{name} --overload", Script(replace(script.layout, min_memory=1, pressure=1), script.calls)


def main() -> int:
    options = parse()
    scripts: Iterator[tuple[str, Script]] = chain(options.scripts.items(), generate(options))
    if options.defaults:
        scripts = ((f"{name} --defaults", search.add_defaults(script)) for name, script in scripts)
    if options.overlap:
        scripts = ((f"{name} --overlap", search.add_overlap(script)) for name, script in scripts)
    if options.overload:
        scripts = (add_overload(name, script) for name, script in scripts)
    if options.print:
        print("\n".join(f"# {name}\n{script}" for name, script in scripts), end="")
        return 0
    results: list[bool] = []
    try:
        if os.geteuid() != 0:
            raise NotRun("mounting disks needs root")
        jars = subprocess.run([ROOT / "scripts/peer/resolve"], stdout=subprocess.PIPE, text=True, check=True).stdout
        runner = Runner(options, of_kafka(jars.strip()))
        deadline = time.monotonic() + 60 * options.minutes
        results.extend(runner.test(takewhile(lambda _: time.monotonic() < deadline, scripts)))
    except NotRun as reason:
        print(f"not run: {reason}\n{results.count(True)} passed, {results.count(False)} failed, 1 skipped")
        return int(not all(results))
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return int(not results or not all(results))
