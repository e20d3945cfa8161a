"""The comparison of the results of Kafka's tests with expected.txt. Needs no JVM and no node."""

import pytest

from kafka_suite import lists, runner

pytestmark = pytest.mark.in_process
CASE = "ATest.testOne"
CAUSE = r"cause: ATest:12\] .*but was: <NONE>"
DETAIL = "[ATest:12] AssertionFailedError: expected: <INVALID_CONFIG> but was: <NONE>"
HEADING = "fail difference: It differs."
FAIL = [HEADING, CAUSE, f"  {CASE}"]
MAY_FAIL = [f"may-{HEADING}", CAUSE, f"  {CASE}"]
SKIP = ["skip internals: It reads internals.", "cause: ^internals: ", f"  {CASE}"]


def judge(lines: list[str], outcome: str, detail: str = "") -> str:
    reasons = lists.parse_expected(lines).get(CASE, {})
    return lists.find_problem(lists.Result(outcome, CASE, 1.0, detail), reasons) or "accepted"


@pytest.mark.parametrize("lines", [FAIL, MAY_FAIL])
def test_listed_cause_is_accepted(lines: list[str]) -> None:
    assert judge(lines, "FAIL", DETAIL) == "accepted"


@pytest.mark.parametrize("lines", [FAIL, MAY_FAIL])
@pytest.mark.parametrize("detail", [DETAIL.replace(":12", ":120"), DETAIL.replace("NONE", "UNKNOWN_SERVER_ERROR"), ""])
def test_other_cause_is_reported(lines: list[str], detail: str) -> None:
    problem = judge(lines, "FAIL", detail)
    assert "another cause" in problem
    assert detail in problem


def test_other_outcome_is_reported() -> None:
    assert "listed as FAIL" in judge(FAIL, "ERROR", DETAIL)
    assert "listed as FAIL" in judge(MAY_FAIL, "SKIP", DETAIL)
    assert "not in expected.txt" in judge([], "FAIL", DETAIL)


def test_pass_needs_every_reason_to_allow_it() -> None:
    assert judge([], "PASS") == "accepted"
    assert judge(MAY_FAIL, "PASS") == "accepted"
    assert "remove it" in judge(FAIL, "PASS")
    assert "remove it" in judge(MAY_FAIL + SKIP, "PASS")


def test_each_outcome_has_its_own_cause() -> None:
    assert judge(MAY_FAIL + SKIP, "SKIP", "internals: a socket") == "accepted"
    assert "another cause" in judge(MAY_FAIL + SKIP, "SKIP", DETAIL)


def test_cause_applies_until_the_next() -> None:
    assert "another cause" in judge([HEADING, CAUSE, "  ATest.testTwo", "cause: ATest:34", f"  {CASE}"], "FAIL", DETAIL)


def test_other_cause_fails_the_run() -> None:
    assert runner.report([lists.Result("FAIL", CASE, 1.0, "timed out")], {}, lists.parse_expected(FAIL)) == 1


@pytest.mark.parametrize(("lines", "message"), [
    ([HEADING, f"  {CASE}"], "has no cause"),
    ([*FAIL, HEADING, "  ATest.testTwo"], "has no cause"),
    ([HEADING, "cause: "], "matches any"),
    ([HEADING, "cause: .+"], "matches any"),
    ([HEADING, "cause: AssertionFailedError"], "matches any"),
    ([HEADING, "cause: ("], "invalid cause"),
    ([CAUSE], "not a reason"),
    (FAIL + MAY_FAIL, "listed twice"),
])
def test_invalid_list_is_rejected(lines: list[str], message: str) -> None:
    with pytest.raises(ValueError, match=message):
        lists.parse_expected(lines)


@pytest.mark.parametrize("detail", [
    "[] java.util.concurrent.TimeoutException: testOne() timed out after 150 seconds",
    "[] java.lang.RuntimeException: node 0 did not start: Address already in use",
    "[ATest:12] java.net.ConnectException: Connection refused",
    "[ATest:12] java.lang.NoClassDefFoundError: org/example/Missing",
    "[ATest:12] org.opentest4j.AssertionFailedError: expected: <true> but was: <false>",
])
def test_checked_in_causes_reject_unrelated_failures(detail: str) -> None:
    for case, reasons in lists.read_expected().items():
        assert not any(reason.cause.search(detail) for reason in reasons.values()), case
