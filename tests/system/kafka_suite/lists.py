"""The checked-in lists of classes and of expected outcomes, and the comparison with results."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

HERE = Path(__file__).resolve().parent
REASON = re.compile(r"(fail|may-fail|skip|may-skip) "
                    r"(fault|difference|wording|unreleased|internals|plug-in|setup): (.+\.)")


class TestClass(NamedTuple):
    name: str
    seconds: int
    methods: str = ".*"

    @property
    def simple_name(self) -> str:
        return self.name.rpartition(".")[2]


class Reason(NamedTuple):
    outcome: str
    kind: str
    sentence: str
    #: The outcome depends on timing or on replica placement.
    may_pass: bool


#: Those of one case, by outcome.
Reasons = dict[str, Reason]


class Result(NamedTuple):
    #: PASS, FAIL, SKIP, or ERROR for what is never expected: a panic, a hung worker.
    outcome: str
    case: str
    seconds: float
    detail: str

    @classmethod
    def parse(cls, line: str) -> "Result":
        outcome, case, seconds, detail = line.split("\t", 3)
        return cls(outcome, case, float(seconds), detail)

    @property
    def method(self) -> str:
        """Empty for a result of the whole class."""
        return f"{self.case}.".split(".")[1]


def read_lines(name: str) -> Iterator[str]:
    lines = (HERE / name).read_text().splitlines()
    return (line for line in lines if line.strip() and not line.startswith("#"))


def read_classes() -> list[TestClass]:
    rows = (line.split() for line in read_lines("classes.txt"))
    return [TestClass(name, int(seconds), *methods) for seconds, name, *methods in rows]


def read_expected() -> dict[str, Reasons]:
    expected: dict[str, Reasons] = {}
    reason = None
    for line in read_lines("expected.txt"):
        if match := REASON.fullmatch(line):
            reason = Reason(match[1].removeprefix("may-").upper(), match[2], match[3],
                            may_pass=match[1].startswith("may-"))
        elif reason and re.fullmatch(r"  \S+", line) and reason.outcome not in expected.get(line.strip(), {}):
            expected.setdefault(line.strip(), {})[reason.outcome] = reason
        else:
            raise ValueError(f"expected.txt: neither a reason nor a new case: {line}")
    return expected


def find_problem(result: Result, reasons: Reasons) -> str | None:
    """Why the result fails the run, if it does."""
    if result.outcome in reasons:
        return None
    if result.outcome == "PASS":
        return None if all(reason.may_pass for reason in reasons.values()) else "passes: remove it from expected.txt"
    listed = f"listed as {' or '.join(reasons)}" if reasons else "not in expected.txt"
    return f"{result.outcome}, {listed}: {result.detail}"
