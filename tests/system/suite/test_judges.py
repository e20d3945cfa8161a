"""The verdicts of the system tests can fail. No test here starts a server."""
import math
import runpy
import sys
from pathlib import Path
from typing import Any

import pytest

from harness import legs
from harness.timing import is_alone

pytestmark = pytest.mark.in_process
FAULTS = Path(__file__).resolve().parents[1] / "faults"


def load(program: str) -> dict[str, Any]:
    return runpy.run_path(str(FAULTS / program))


@pytest.mark.parametrize(("times", "failures"), [
    ([30, 30, 30, 20_000, 20_000], 1),
    ([30, 30, 1001], 1),
    ([30, 30, math.inf], 1),
    ([30, 30, 1000], 0),
])
def test_failover_judges_the_longest_round(times: list[float], failures: int) -> None:
    assert load("failover")["report"]([("kill-leader", times, 1000)]) == failures


def test_failover_fails_if_nothing_was_measured() -> None:
    report = load("failover")["report"]
    assert report([]) == 1
    assert report([("cut-leader", [], 3500)]) == 1


def test_failover_counts_skipped_cases(capsys: pytest.CaptureFixture[str]) -> None:
    assert load("failover")["report"]([("kill-leader", [30], 1000), ("cut-leader", [], 3500)]) == 0
    assert capsys.readouterr().out.endswith("1 passed, 0 failed, 1 skipped\n")


def test_vanishing_leaders_are_judged_by_the_longest_round() -> None:
    measure = load("healing-rounds")["measure"]
    times = iter([900, 20_000, 900, 900, 900, 900])
    measure.__globals__["succession"] = lambda *_: next(times)
    assert measure("freeze", {}, 3, None) == 20_000


def test_a_client_that_crashes_after_a_result_has_failed() -> None:
    source = r"print('RESULT\tfirst\tok\t'); raise SystemExit(3)"
    cells = legs.run(lambda: ([sys.executable, "-c", source], {}), [], {})
    assert cells["first"][0] == "ok"
    assert cells["exit"][0] == "fail"


def test_times_are_judged_unless_the_host_is_shared(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("TEST_SHARES_HOST", raising=False)
    assert is_alone()

    monkeypatch.setenv("TEST_SHARES_HOST", "1")
    assert not is_alone()
