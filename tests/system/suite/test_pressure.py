"""A busy broker stays up, and a quiet client does not notice. The package `pressure` has the cases."""
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

import pytest

from harness import probe
from harness.cluster import find_program
from harness.node import NotRun, until
from harness.timing import is_alone
from pressure import cases, runner
from pressure.deployment import NODES, VltavaNodes, retry
from pressure.freezer import Freezer
from pressure.quiet import TOPIC, QuietClient


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "case" not in metafunc.fixturenames:
        return

    options = metafunc.config.option
    matrix = [pytest.param(case, marks=[pytest.mark.step(step), pytest.mark.timing])
              for step, names in cases.MATRIX.items() if options.full or step in options.step for case in names]
    metafunc.parametrize("case", matrix or cases.SAMPLE)


@contextmanager
def skip_if_not_run() -> Iterator[None]:
    try:
        yield
    except NotRun as reason:
        pytest.skip(str(reason))


def test_pressure(case: str, tmp_path: Path, request: pytest.FixtureRequest) -> None:
    options = runner.Options(seconds=15 if request.config.option.full else 5, is_timed=is_alone())
    with skip_if_not_run():
        result = runner.run(case, str(find_program()), tmp_path, options)

    if result.problems:
        pytest.fail(f"{case}\n{result}\nThe logs are in {tmp_path}", pytrace=False)
    print(result)


@pytest.mark.parametrize("role", ["active-controller", "standby-controller"])
def test_a_node_with_a_frozen_request_path_gives_up_its_partitions(role: str, tmp_path: Path) -> None:
    with skip_if_not_run(), ExitStack() as cleanup:
        nodes = VltavaNodes(tmp_path, cleanup, str(find_program()))
        freezers = {node: Freezer(nodes, node) for node in NODES}
        nodes.start()
        quiet = QuietClient(nodes)

        active = retry(nodes.cluster.active_controller)
        frozen = next(node for node in NODES if (node == active) == (role == "active-controller"))
        witness = next(address for node, address in nodes.addresses.items() if node != frozen)

        def is_in_sync() -> list[bool]:
            partitions = retry(lambda: probe.metadata(witness, [TOPIC]))[2][TOPIC]
            return [frozen in row["isr"] for row in partitions.values()]

        with freezers[frozen].frozen():
            until(lambda: not probe.answers(nodes.addresses[frozen]), 10, "the freeze", pause=0.1)
            # Less than replica.lag.time.max.ms, after which the other leaders would remove it anyway.
            until(lambda: not any(is_in_sync()), 25, f"the removal of node {frozen} from all ISRs", pause=0.1)
            until(lambda: nodes.get(frozen, "/livez")[0] != 200, 60, "a failure of /livez", pause=0.2)

            partitions = retry(lambda: probe.metadata(witness, [TOPIC]))[2][TOPIC]
            for partition, row in partitions.items():
                retry(partial(probe.offset, nodes.addresses[row["leader"]], TOPIC, partition), 30)

        until(lambda: all(nodes.get(frozen, path)[0] == 200 for path in ["/livez", "/readyz"]), 60, "passing probes", pause=0.2)
        until(lambda: all(is_in_sync()), 60, f"the return of node {frozen} to all ISRs", pause=0.1)
        assert quiet.await_progress(60) == []

        # A failover may disturb the group, but not the records.
        assert quiet.finish(allows_failover=True) == []
