"""The runner isolates tests, and loses no failure and no skip."""
import fcntl
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from . import isolation
from .report import read_steps
from .results import Step, of_output

pytestmark = pytest.mark.in_process
SYSTEM = Path(__file__).resolve().parents[1]

OUTCOMES = """
import os, pytest
def test_passes(): pass
def test_fails(): assert 1 + 1 == 3
def test_skips(): pytest.skip("no such tool")
def test_vanishes(): os._exit(0)
"""
NEIGHBORS = """
import fcntl, os, pathlib, socket, subprocess, time, pytest
from harness.timing import is_alone

@pytest.mark.timing
def test_runs_alone():
    assert is_alone() and os.path.exists("a") and os.path.exists("b")

@pytest.mark.parametrize("own, other", ["ab", "ba"])
def test_shares_nothing(own, other):
    os.mkdir("/run/netns/same-name")
    lock = open("lock", "w")
    fcntl.flock(lock, fcntl.LOCK_SH)
    subprocess.Popen(["sleep", "600"], stdout=lock, start_new_session=True)
    with socket.create_server(("127.0.0.1", 9092)):
        pathlib.Path(own).touch()
        while not os.path.exists(other):
            time.sleep(0.01)
    assert not is_alone()
"""


def run(directory: Path, tests: str, *options: str) -> Step:
    for name in ["conftest.py", "pytest.ini"]:
        shutil.copy(SYSTEM / name, directory)
    (directory / "test_it.py").write_text(tests)
    (directory / "it.time").write_text("0 0 0")

    command = ["env", f"PYTHONPATH={SYSTEM}", sys.executable, "-m", "pytest", "test_it.py", "--junitxml=it.xml", "--logs=logs"]
    with (directory / "it.log").open("w") as log:
        code = subprocess.call([*command, *options], cwd=directory, stdout=log, stderr=log)
    return read_steps(directory, "it", code)[0]


def test_every_outcome_is_reported(tmp_path: Path) -> None:
    step = run(tmp_path, OUTCOMES)

    assert (step.passed, step.failed, step.skipped[0]) == (1, 2, "no such tool")
    assert "1 + 1" in step.details and "exited with 0, without a result" in step.details


def test_a_test_that_hangs_fails(tmp_path: Path) -> None:
    step = run(tmp_path, "import time\ndef test_hangs(): time.sleep(600)", "--test-timeout=1")

    assert step.failed == 1 and "was killed" in step.details


def test_neighbors_share_no_port_or_mount_and_leave_no_process(tmp_path: Path) -> None:
    if reason := isolation.why_unavailable():
        pytest.skip(f"the test of isolation: {reason}")

    step = run(tmp_path, NEIGHBORS, "--jobs=2", "--test-timeout=60")

    assert (step.passed, step.details) == (3, "")
    with (tmp_path / "lock").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)


@pytest.mark.parametrize(("code", "output", "expected"), [
    (0, "", (1, 0, [])),
    (1, "", (0, 1, [])),
    (0, "3 passed, 2 failed", (3, 2, [])),
    (1, "3 passed, 0 failed", (3, 1, [])),
    (0, "0 passed, 0 failed", (0, 1, [])),
    (0, "3 passed, 1 partly, 0 failed", (3, 0, [])),
    (0, "not run: no root\n0 passed, 0 failed, 1 skipped", (0, 0, ["no root"])),
    (0, "  not run: no root\n3 passed, 0 failed", (3, 0, ["no root"])),
    (77, "not run: no java", (0, 0, ["no java"])),
])
def test_a_program_passes_only_if_output_and_exit_code_say_so(code: int, output: str, expected: tuple[int, int, list[str]]) -> None:
    step = of_output("program", code, output)

    assert (step.passed, step.failed, step.skipped) == expected
