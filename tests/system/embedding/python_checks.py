"""The wheel."""
import shlex
import sys
from pathlib import Path

from .project import BROKER_LOG, REPEATS, Project, expect, repeat_cases

PINS = "pytest==9.2.0\npytest-xdist==3.9.0\nconfluent-kafka==2.16.2\nmypy==2.5.0\n"
#: The oldest release that the wheel supports.
OLDEST_PYTHON = "3.14"
RETRY_CASES = "(False, 2), (True, 1)"
FAILING = """
def test_fails(vltava):
    assert not vltava.nodes
"""
FAILING_BLOCK = """
import pytest
from vltava_testing import Cluster
with Cluster():
    pytest.fail()
"""
MARKED_SESSION = """
import pytest
@pytest.mark.vltava(secure=True)
def test_marked(vltava_session):
    pass
"""
SLEEPING = """
import time, vltava_testing
cluster = vltava_testing.Cluster()
print("ready", flush=True)
time.sleep(600)
"""


def install(project: Project) -> None:
    project.write("pins.txt", PINS)
    # The project's user may not reach this Python through PATH or a link in root's home, and would get the system's.
    project.run(f"{shlex.quote(str(Path(sys.executable).resolve()))} -m venv venv")
    # pip reads 0 as "do not compile", which saves time.
    project.run(project.examples("sh")[0], PIP_CONSTRAINT="pins.txt", PIP_NO_COMPILE="0")


def readme_examples(project: Project) -> None:
    test, block, retries = project.examples("python")
    project.write("test_orders.py", test)
    expect(project.run("pytest"), "1 passed")

    project.write("block.py", block)
    project.run("python block.py")

    project.write("test_retries.py", repeat_cases(retries, RETRY_CASES))
    expect(project.run("pytest test_retries.py"), f" {2 * REPEATS} passed")


def interface_under_xdist(project: Project) -> None:
    project.run("pip install --no-compile -r pins.txt")
    project.copy_tests()
    project.run("pytest -n 2 -W error test_cluster.py")


def types(project: Project) -> None:
    project.run(f"mypy --strict --python-version {OLDEST_PYTHON} block.py test_cluster.py")
    project.run(f"mypy --strict --python-version {OLDEST_PYTHON} --package vltava_testing")
    project.run(f"pip install --no-index --find-links . --python-version {OLDEST_PYTHON} --no-deps --dry-run --target old "
                "vltava-testing")


def a_failure_shows_the_log(project: Project) -> None:
    project.write("test_failing.py", FAILING)
    expect(project.run("pytest test_failing.py", status=1), "Vltava at 127.0.0.1", BROKER_LOG)

    project.write("failing.py", FAILING_BLOCK)
    expect(project.run("python failing.py", status=1), BROKER_LOG)


def a_marker_without_effect_is_an_error(project: Project) -> None:
    project.write("test_marked.py", MARKED_SESSION)
    expect(project.run("pytest test_marked.py", status=1), "cannot change the cluster of vltava_session")


def command_and_notices(project: Project) -> None:
    expect(project.run("vltava --version"), r"^vltava \d")
    expect(project.run("pip show --files vltava-testing"), "licenses/LICENSE", "licenses/THIRD-PARTY-NOTICES")


def other_systems_get_their_binary_or_an_explanation(project: Project) -> None:
    install = "pip install --no-index --find-links . --no-deps vltava-testing"
    for machine in ["arm64", "x86_64"]:
        project.run(f"{install} --platform macosx_14_0_{machine} --target {machine}; test -x {machine}/vltava_testing/bin/vltava")

    project.run(f"{install} --platform win_amd64 --target windows")
    expect(project.run("python block.py", status=1, PYTHONPATH="windows"), "UnsupportedPlatformError", "WSL")


def the_cluster_ends_with_its_process(project: Project) -> None:
    project.write("sleeping.py", SLEEPING)
    project.interrupt("python sleeping.py")


CHECKS = [install, readme_examples, interface_under_xdist, types, a_failure_shows_the_log, a_marker_without_effect_is_an_error,
          command_and_notices, other_systems_get_their_binary_or_an_explanation, the_cluster_ends_with_its_process]
