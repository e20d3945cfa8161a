"""Runs Apache Kafka's integration tests against $NODE_BINARY or a release build, and compares the
outcomes with kafka_suite/expected.txt. Needs Java 25, Maven and root.
LOG_LEVEL sets the log level of the Java side."""

import argparse
import queue
import random
import shutil
import signal
import tempfile
import threading
from collections import Counter
from pathlib import Path

from harness.node import NotRun, binary

from .build import build_class_path
from .journal import Journal
from .lists import Reasons, Result, TestClass, find_problem, read_classes, read_expected
from .worker import Worker, check_namespaces

#: A sample takes only classes this short, so that its time is bounded for every seed.
SAMPLE_CLASS_SECONDS = 20


def parse_part(text: str) -> slice:
    number, count = map(int, text.split("/"))
    if not 1 <= number <= count:
        raise argparse.ArgumentTypeError(f"{text}: K must be from 1 to N")
    return slice(number - 1, None, count)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--only", metavar="CLASS[#REGEX]", nargs="+",
                       help="these classes, or those of their methods that match")
    which.add_argument("--sample", metavar="N", type=int,
                       help=f"N random classes of at most {SAMPLE_CLASS_SECONDS} s")
    which.add_argument("--part", metavar="K/N", type=parse_part, default=slice(None),
                       help="the Kth of N parts that take about the same time")
    parser.add_argument("--seed", default=str(random.randrange(10**6)),
                        help="seed of --sample (default: random)")
    parser.add_argument("--jobs", type=int, default=2, help="classes at a time (default: 2)")
    parser.add_argument("--results", metavar="DIR", type=Path,
                        help="keep results and logs here, and resume from those that it has")
    parser.add_argument("--kafka", action="store_true",
                        help="a control on Kafka's own servers; every case must pass")
    parser.add_argument("--lenient", action="store_true", help="ignore error messages and "
                        "heartbeat intervals in comparisons of responses; every case must pass")
    args = parser.parse_args()
    if args.jobs < 1 or (args.sample is not None and args.sample < 1):
        parser.error("--jobs and --sample must be at least 1")
    return args


def select_named(classes: list[TestClass], pattern: str) -> list[TestClass]:
    name, _, methods = pattern.partition("#")
    found = [test for test in classes if name in (test.name, test.simple_name)]
    if not found:
        raise SystemExit(f"{name} is not in kafka_suite/classes.txt")
    if not methods:
        return found
    return [test._replace(methods=f"(?=(?:{test.methods})$)(?:{methods})") for test in found]


def select(classes: list[TestClass], args: argparse.Namespace) -> list[TestClass]:
    if args.only:
        named = [test for pattern in args.only for test in select_named(classes, pattern)]
        if len({test.name for test in named}) < len(named):
            raise SystemExit("--only names a class twice: join its methods with |")
        return named
    if args.sample:
        print(f"--sample {args.sample} --seed {args.seed}", flush=True)
        classes = [c for c in classes if c.seconds <= SAMPLE_CLASS_SECONDS]
        classes = random.Random(args.seed).sample(classes, min(args.sample, len(classes)))
    # The longest come first, so that the workers end together.
    return sorted(classes, key=lambda test: -test.seconds)[args.part]


def run_classes(journals: list[Journal], java_options: list[str], logs: Path, jobs: int) -> None:
    pending: queue.SimpleQueue[Journal | None] = queue.SimpleQueue()
    for entry in [*journals, *[None] * jobs]:
        pending.put(entry)
    workers: list[Worker] = []
    stopping = threading.Event()

    def work() -> None:
        worker = None
        while (journal := pending.get()) and not stopping.is_set():
            if worker is None:
                worker = Worker(java_options, logs)
                workers.append(worker)
            try:
                for result in worker.run(journal.remainder()):
                    journal.add(result)
                    print(f"{result.outcome:6}{result.case} {result.seconds} s", flush=True)
                journal.finish()
            except OSError as error:
                print(f"{journal.test.simple_name} was aborted: {error}", flush=True)
                worker.close()
                worker = None

    threads = [threading.Thread(target=work, daemon=True) for _ in range(jobs)]
    try:
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    finally:
        stopping.set()
        for worker in workers:
            worker.close()


def find_gaps(journals: list[Journal], classes: list[TestClass],
              expected: dict[str, Reasons]) -> dict[str, str]:
    """Classes that gave no or only some results, and listed cases that their class lacks."""
    gaps = {journal.test.name: "did not finish" if not journal.is_complete else "has no such case"
            for journal in journals if not (journal.is_complete and journal.results)}
    whole = {journal.test for journal in journals if journal.is_complete}
    unchecked = {test.simple_name for test in classes if test not in whole}
    seen = {result.case for journal in journals for result in journal.results}
    return gaps | {case: "is in expected.txt, but does not exist" for case in expected
                   if case not in seen and case.partition(".")[0] not in unchecked}


def report(results: list[Result], gaps: dict[str, str], expected: dict[str, Reasons]) -> int:
    """Prints the problems and the counts. Returns the number of problems."""
    problems = gaps | {result.case: problem for result in results
                       if (problem := find_problem(result, expected.get(result.case, {})))}
    for case, problem in sorted(problems.items()):
        print(f"FAILED {case}: {problem}")
    good = [result for result in results if result.case not in problems]
    reasons = [listed.get(result.outcome) or next(iter(listed.values()))
               for result in good if (listed := expected.get(result.case))]
    parts = []
    for outcome, title in [("FAIL", "expected failures"), ("SKIP", "expected skips")]:
        kinds = Counter(reason.kind for reason in reasons if reason.outcome == outcome)
        counts = ", ".join(f"{kind} {count}" for kind, count in kinds.most_common())
        parts.append(f"{title}: {kinds.total()}" + (f" ({counts})" if counts else ""))
    print("; ".join(parts))
    print(f"{len(good) - len(reasons)} passed, {len(problems)} failed")
    return len(problems)


def main() -> int:
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # So that the workers are stopped.
    args, classes = parse_arguments(), read_classes()
    expected = {} if args.kafka or args.lenient else read_expected()
    selected = select(classes, args)
    try:
        check_namespaces()
        options = ["-cp", build_class_path(patched=not args.kafka)]
    except NotRun as reason:
        print(f"not run: {reason}\n0 passed, 0 failed, 1 skipped")
        return 0
    if not args.kafka:
        options += [f"-Dshim.binary={binary()}", f"-Dshim.lenient={args.lenient}"]
    directory = (args.results or Path(tempfile.mkdtemp(prefix="vltava-kafka-tests-"))).resolve()
    (directory / "logs").mkdir(parents=True, exist_ok=True)
    journals = [Journal(directory, test) for test in selected]
    try:
        run_classes([j for j in journals if not j.is_complete], options, directory / "logs",
                    args.jobs)
    except KeyboardInterrupt:
        print(f"interrupted: resume with --results {directory}")
        return 130
    print(f"{len(selected)} of {len(classes)} classes")
    print(f"results and logs, kept after a failure or with --results: {directory}")
    results = [result for journal in journals for result in journal.results]
    failed = report(results, find_gaps(journals, classes, expected), expected)
    if not failed and not args.results:
        shutil.rmtree(directory)
    return int(failed > 0)
