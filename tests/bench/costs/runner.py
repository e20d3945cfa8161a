"""Warms the brokers up for each path, and lets them take turns."""
import argparse
import asyncio
import os
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import AsyncExitStack, ExitStack, aclosing
from itertools import groupby
from pathlib import Path

from workloads import series
from workloads.brokers import KAFKA
from workloads.measure import WARM_UP_SECONDS, touch_memory
from workloads.warmth import is_steady

from .report import Result, format_table
from .rows import ROWS, Nodes, Row
from .server import Cost, Runs, Server, WorkNotDone

#: Ends a path whose records never come, and judges no speed.
RUN_SECONDS_MAX = 600


class PathFailed(Exception):
    pass


async def run_once(server: Server, runs: Runs) -> Cost:
    try:
        async with asyncio.timeout(RUN_SECONDS_MAX):
            return await anext(runs)
    except (WorkNotDone, OSError, RuntimeError) as error:
        raise PathFailed(f"on {server.broker.name}: {error!r}") from error


async def warm_up(server: Server, runs: Runs, seconds_max: float) -> bool:
    """Returns whether the cost has become steady."""
    await run_once(server, runs)
    if server.broker.name != KAFKA:
        return True

    steps: list[Cost] = []
    deadline = time.monotonic() + seconds_max
    while not is_steady(steps) and time.monotonic() < deadline:
        step_end = min(time.monotonic() + WARM_UP_SECONDS, deadline)
        steps.append(await run_once(server, runs))
        while time.monotonic() < step_end:
            steps[-1] += await run_once(server, runs)

    print(f"  Kafka is {'steady' if is_steady(steps) else 'NOT STEADY'} after its warm-up:", describe(steps), file=sys.stderr)
    return is_steady(steps)


def describe(costs: list[Cost]) -> str:
    return " ".join(f"{cost.cpu:.1f}" + (f"+{cost.compiling:.1f}" if cost.compiling else "") for cost in costs)


async def measure(row: Row, servers: list[Server], args: argparse.Namespace) -> Result:
    print(f"{row.name}, in µs per {row.unit} (+ the compiler's):", file=sys.stderr)
    result = Result(row, {server.broker.name: [] for server in servers}, set())

    async with AsyncExitStack() as stack:
        runs = {server: await stack.enter_async_context(aclosing(row.start(server))) for server in servers}
        # Kafka first: the others would close connections that idle through its warm-up.
        for server in reversed(servers):
            server.is_warming_up = True
            is_warm = await warm_up(server, runs[server], args.warm_up_max) if row.can_warm_up else server.broker.name != KAFKA
            server.is_warming_up = False
            if not is_warm:
                result.unsteady.add(server.broker.name)

        for run in range(args.runs):
            for server in series.order_turns(servers, run):
                result.costs[server.broker.name].append(await run_once(server, runs[server]))

    for name, costs in result.costs.items():
        print(f"  {name}: {describe(costs)}", file=sys.stderr)
    return result


def measure_on(nodes: Nodes, rows: list[Row], args: argparse.Namespace) -> Iterator[Result]:
    """Reports a path that fails, and continues with the next."""
    with tempfile.TemporaryDirectory(prefix="vltava-paths-") as root, ExitStack() as stack:
        running = series.start_all(stack, nodes.setup, args.programs, Path(root) / "nodes", nodes.settings)

        def settle() -> None:
            series.await_quiet(running)
            touch_memory(args.touch_gb)

        servers = [Server(broker, args.scale, settle) for broker in running]
        for row in rows:
            try:
                yield asyncio.run(measure(row, servers, args))
            except PathFailed as error:
                print(f"FAIL {row.name} {error}", file=sys.stderr)
            for server in servers:
                server.delete_topics()


def parse_arguments(description: str) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=description)
    names = [row.name for row in ROWS]
    parser.add_argument("--rows", nargs="+", choices=names, default=names, metavar="PATH", help=", ".join(names))
    parser.add_argument("--runs", type=int, default=6)
    parser.add_argument("--scale", type=float, default=1, help="of the length of runs, the data, and the partitions of `metadata`")
    parser.add_argument("--warm-up-max", type=float, default=180, metavar="SECONDS", help="of Kafka, for each path")
    parser.add_argument("--touch-gb", type=float, default=1, help="memory to map before each run")
    args = series.parse_with_programs(parser)
    if args.runs < 1 or not 0 < args.scale <= 10:
        parser.error("--runs must be at least 1, and --scale above 0 and at most 10")
    return args


def main(description: str) -> None:
    args = parse_arguments(description)
    series.prepare_process()
    chosen = [row for row in ROWS if row.name in args.rows]

    results: list[Result] = []
    try:
        for nodes, rows in groupby(chosen, lambda row: row.nodes):
            results.extend(measure_on(nodes, list(rows), args))
    finally:
        if results:
            print(f"Medians of {args.runs} runs at scale {args.scale:g}, on {os.cpu_count()} cores.\n\n{format_table(results)}")

    if len(results) < len(chosen):
        sys.exit(f"{len(chosen) - len(results)} of {len(chosen)} paths failed: see the lines with FAIL")
