"""Pressures one after the other on the same nodes, so that a JVM warms up once and stays warm."""
import time
from contextlib import ExitStack
from pathlib import Path

from .cases import PRESSURES
from .deployment import lay_out
from .quiet import QuietClient
from .runner import Options, Result, press

#: For what the preparation or the last pressure has left to do.
SETTLING_SECONDS = 2


def run(names: list[str], server: str, directory: Path, options: Options) -> dict[str, Result]:
    """Measures the latencies and checks the records, but does not watch the nodes. The settings of all pressures apply."""
    results = {name: Result() for name in names}
    intervals: dict[str, tuple[float, float]] = {}

    with ExitStack() as cleanup:
        nodes = lay_out(server, directory, cleanup)
        pressures = [PRESSURES[name](nodes, options.scale) for name in names]
        for pressure in pressures:
            pressure.configure()
            cleanup.callback(pressure.stop, 0)
        nodes.start()
        quiet = QuietClient(nodes)
        time.sleep(options.warm_up_seconds)

        for pressure in pressures:
            print(f"  {pressure.name}", flush=True)
            result = results[pressure.name]
            try:
                pressure.prepare()
            except OSError as error:
                result.problems.append(f"the preparation failed: {error}")
                continue
            time.sleep(SETTLING_SECONDS)

            began = time.monotonic()
            result.problems += press([pressure], quiet, [], options)
            intervals[pressure.name] = (began, time.monotonic())
            result.notes += pressure.describe()

        results[names[-1]].problems += [f"quiet client, in the whole series: {problem}" for problem in quiet.finish()]
        for name, interval in intervals.items():
            results[name].latencies = quiet.summarize(*interval)
    return results
