"""The fixtures, which pytest loads through the wheel's entry point."""
from collections.abc import Generator, Iterator
from typing import Any

import pytest

from ._cluster import Cluster, running


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "vltava(**options): the arguments of the Cluster of the vltava fixture")


@pytest.fixture
def vltava(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """A new cluster for this test. `@pytest.mark.vltava(nodes=3)` passes arguments to `Cluster`."""
    options: dict[str, Any] = {}
    for marker in request.node.iter_markers("vltava"):
        if marker.args:
            raise TypeError(f"pytest.mark.vltava takes only keyword arguments, such as nodes=3, not {marker.args}")
        # The closest marker comes first, and wins.
        options = {**marker.kwargs, **options}

    with Cluster(**options) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def vltava_session() -> Iterator[Cluster]:
    """One node that all tests of the session share; with pytest-xdist, one for each worker."""
    with Cluster() as cluster:
        yield cluster


def pytest_runtest_setup(item: pytest.Item) -> None:
    fixtures = getattr(item, "fixturenames", ())
    is_marked = any(marker.name == "vltava" for marker in item.own_markers)
    if is_marked and "vltava_session" in fixtures and "vltava" not in fixtures:
        pytest.fail("pytest.mark.vltava cannot change the cluster of vltava_session: use the fixture vltava", pytrace=False)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport() -> Generator[None, Any]:
    outcome = yield
    report = outcome.get_result()
    if report.failed:
        report.sections.extend((f"Vltava at {cluster.bootstrap_servers}", cluster.logs()) for cluster in list(running))
