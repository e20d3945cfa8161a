"""Options, markers and fixtures of the system tests."""
import os
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path
from secrets import token_hex

import pytest

from harness.cluster import Cluster
from suite.programs import OTHER_TESTS, programs
from suite.scheduler import Relay, Scheduler


def pytest_addoption(parser: pytest.Parser) -> None:
    option = parser.getgroup("vltava").addoption
    option("--full", action="store_true", help="all programs, with whole matrices and more rounds")
    option("--seed", type=int, default=1, help="of all random choices (default: 1)")
    option("--step", action="append", default=[], help="only this step of `scripts/test --list`; may be repeated")
    option("--jobs", type=int, help="tests at a time (default: two more than the cores, at most 8; with --full 1)")
    option("--test-timeout", type=int, help="seconds until a test is killed (default: 1800; with --full or --step 7200)")
    option("--logs", type=Path, help="directory for logs (default: a new temporary one)")
    option("--relay", type=Path, help="run the tests in this process, and write their reports to this file")


def pytest_configure(config: pytest.Config) -> None:
    options = config.option
    options.jobs = options.jobs or (1 if options.full else min(len(os.sched_getaffinity(0)) + 2, 8))
    options.test_timeout = options.test_timeout or (7200 if options.full or options.step else 1800)
    options.logs = (options.logs or Path(tempfile.gettempdir(), f"vltava-test-{token_hex(3)}")).resolve()
    config.pluginmanager.register(Relay(config) if options.relay else Scheduler(config))


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "program" not in metafunc.fixturenames:
        return

    options = metafunc.config.option
    metafunc.parametrize("program", [
        pytest.param(program, id=program.name, marks=[getattr(pytest.mark, name) for name in program.markers.split()])
        for program in programs(options.full, options.seed, options.logs, with_slow=options.full or bool(options.step))])


def step_of(item: pytest.Item) -> str:
    if marker := item.get_closest_marker("step"):
        return marker.args[0]

    parameters = item.callspec.params if hasattr(item, "callspec") else {}
    return parameters["program"].name if "program" in parameters else OTHER_TESTS


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if config.option.step:
        items[:] = [item for item in items if step_of(item) in config.option.step]

    for item in items:
        if item.get_closest_marker("root") and os.geteuid() != 0:
            item.add_marker(pytest.mark.skip(reason="needs root"))
        if item.get_closest_marker("jvm") and not all(map(shutil.which, ["java", "mvn"])):
            item.add_marker(pytest.mark.skip(reason="needs java and mvn on PATH"))


@pytest.fixture
def seed(request: pytest.FixtureRequest) -> int:
    return request.config.option.seed


@pytest.fixture
def cluster(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Cluster]:
    """Three running nodes that list each other. `@pytest.mark.cluster(...)` takes the arguments of `Cluster.make`."""
    marker = request.node.get_closest_marker("cluster")
    cluster = Cluster.make(tmp_path / "cluster", **{"combined": 3, **(marker.kwargs if marker else {})})
    try:
        cluster.up()
        yield cluster
    finally:
        cluster.down()
        for node in cluster.nodes.values():
            shutil.rmtree(node.data, ignore_errors=True)
        print(f"The nodes' logs are in {cluster.folder}")
