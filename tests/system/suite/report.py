"""Prints the lines of scripts/test. Exits with 1 if what it reports has failed.

python3 -m suite.report LOGS NAME EXIT_CODE   a step, from NAME.log, NAME.time and NAME.xml in the directory LOGS
python3 -m suite.report LOGS                  the longest steps, what was skipped, and the totals
"""
import json
import os
import re
import sys
from collections import Counter
from dataclasses import asdict
from pathlib import Path
from textwrap import indent
from xml.etree import ElementTree

from .results import NOT_RUN, Step, of_output, tail


def of_program(logs: Path, name: str, case: ElementTree.Element) -> Step:
    recorded = case.find("properties/property[@name='step']")
    if recorded is not None:
        step = Step(**json.loads(recorded.attrib["value"]))
    else:
        step = Step(name)
        step.add_case(case)
        if (log := logs / f"{name}.log").exists():
            step.details += tail(log.read_text(errors="replace"))
    step.seconds = float(case.attrib["time"])
    return step


def read_steps(logs: Path, name: str, code: int) -> list[Step]:
    """A run of pytest has a step for each program, and one for the rest."""
    output = (logs / f"{name}.log").read_text(errors="replace")
    seconds, user, system = map(float, (logs / f"{name}.time").read_text().split()[-3:])
    junit = logs / f"{name}.xml"

    own = Step(name) if junit.exists() else of_output(name, code, output)
    own.seconds = seconds
    own.cpu_seconds = user + system
    if not junit.exists():
        return [own]

    programs = []
    own_seconds = 0.0
    for case in ElementTree.parse(junit).iter("testcase"):
        if program := re.fullmatch(r"test_program\[(.*)]", case.get("name", "")):
            programs.append(of_program(logs, program[1], case))
        else:
            own.add_case(case)
            own_seconds += float(case.get("time", 0))

    if programs:
        own.seconds = own_seconds
        own.cpu_seconds = max(own.cpu_seconds - sum(step.cpu_seconds for step in programs), 0)
    own.skipped += [reason for reason in NOT_RUN.findall(output) if reason.startswith("isolation")]
    if code != 0 and not any(step.failed for step in [own, *programs]):
        own.failed = 1
        own.details = tail(output)
    return [step for step in [*programs, own] if step.passed or step.failed or step.skipped]


def record(logs: Path, steps: list[Step]) -> None:
    for step in steps:
        if os.environ.get("CI") and step.skipped and not step.failed:
            step.failed = 1
            step.details = f"CI installs what it needs, so nothing may be skipped: {step.skipped[0]}"

        print(f"{step.name:<28} {step.passed:5} passed {step.failed:3} failed {len(step.skipped):3} skipped  {step.seconds:4.0f} s")
        if step.failed:
            print(indent(step.details.rstrip()[:20_000], "  "))
        with (logs / "steps.jsonl").open("a") as file:
            print(json.dumps(asdict(step)), file=file)


def summarize(steps: list[Step]) -> None:
    if len(steps) > 10:
        print("The longest steps, which overlap:")
        for step in sorted(steps, key=lambda step: -step.seconds)[:10]:
            print(f"  {step.name:<26} {step.seconds:5.0f} s, {step.cpu_seconds:5.0f} s of CPU")

    skips = Counter(f"skipped in {step.name}: {reason}" for step in steps for reason in step.skipped)
    for line, count in skips.items():
        print(line + (f" ({count} times)" if count > 1 else ""))
    if failures := [step.name for step in steps if step.failed]:
        print("failed:", *failures)

    totals = f"{sum(step.passed for step in steps)} passed, {sum(step.failed for step in steps)} failed"
    print(totals + (f", {skips.total()} skipped" if skips else ""))


def main() -> int:
    logs = Path(sys.argv[1])
    if len(sys.argv) > 2:
        steps = read_steps(logs, sys.argv[2], int(sys.argv[3]))
        record(logs, steps)
    else:
        steps = [Step(**json.loads(line)) for line in (logs / "steps.jsonl").read_text().splitlines()]
        summarize(steps)
    return int(any(step.failed for step in steps))


if __name__ == "__main__":
    sys.exit(main())
