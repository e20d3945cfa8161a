"""The checked-in lists of classes and of expected outcomes, and the comparison with results."""

import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

HERE = Path(__file__).resolve().parent
REASON = re.compile(r"(fail|may-fail|skip|may-skip) "
                    r"(fault|difference|wording|unreleased|internals|plug-in|setup): (.+\.)")
#: A report shows this much of a result's detail. The journal has all of it.
SHOWN_LENGTH = 600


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
    #: Must be found in the result's detail.
    cause: re.Pattern[str]


#: Those of one case, by outcome.
Reasons = dict[str, Reason]


class Result(NamedTuple):
    #: PASS, FAIL, SKIP, or ERROR for what is never expected: a panic, a crash, a hung worker.
    outcome: str
    case: str
    seconds: float
    detail: str

    @classmethod
    def parse(cls, line: str) -> Result:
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
    return parse_expected(read_lines("expected.txt"))


def parse_expected(lines: Iterable[str]) -> dict[str, Reasons]:
    expected: dict[str, Reasons] = {}
    heading = None
    reason = None
    for line in lines:
        if match := REASON.fullmatch(line):
            heading = match
            reason = None
        elif heading and line.startswith("cause: "):
            outcome, kind, sentence = heading.groups()
            reason = Reason(outcome.removeprefix("may-").upper(), kind, sentence,
                            may_pass=outcome.startswith("may-"),
                            cause=parse_cause(line.removeprefix("cause: ")))
        elif re.fullmatch(r"  \S+", line):
            case = line.strip()
            if reason is None:
                raise ValueError(f"expected.txt: {case} has no cause: add 'cause: REGEX' above it")
            if reason.outcome in expected.setdefault(case, {}):
                raise ValueError(f"expected.txt: {case} is listed twice as {reason.outcome}")
            expected[case][reason.outcome] = reason
        else:
            raise ValueError(f"expected.txt: not a reason, its cause or a case: {line}")
    return expected


def parse_cause(pattern: str) -> re.Pattern[str]:
    try:
        cause = re.compile(pattern)
    except re.error as error:
        raise ValueError(f"expected.txt: invalid cause {pattern!r}: {error}") from error

    if cause.search("[SomeTest:1] org.opentest4j.AssertionFailedError: expected: <a> but was: <b>"):
        raise ValueError(f"expected.txt: the cause {pattern!r} matches any failed assertion")
    return cause


def find_problem(result: Result, reasons: Reasons) -> str | None:
    """Why the result fails the run, if it does."""
    if result.outcome == "PASS":
        return None if all(reason.may_pass for reason in reasons.values()) else "passes: remove it from expected.txt"

    if reason := reasons.get(result.outcome):
        if reason.cause.search(result.detail):
            return None
        listed = f"listed with another cause ({reason.cause.pattern})"
    else:
        listed = f"listed as {' or '.join(reasons)}" if reasons else "not in expected.txt"
    return f"{result.outcome}, {listed}: {result.detail[:SHOWN_LENGTH]}"
