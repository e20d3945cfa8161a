"""The results as Markdown tables and as a plot."""
import statistics
import sys
from dataclasses import astuple
from pathlib import Path

from harness import packages
from harness.node import CACHE

from .brokers import KAFKA
from .generator import Window
from .rows import Row
from .warmth import COLD_NOTE, is_compiler_quiet

OURS, FLOOR = "vltava", "floor"
MATPLOTLIB = "matplotlib==3.11.2"
Results = dict[str, Window]
"""By the name of the broker."""


def median(windows: list[Window]) -> Window:
    return Window(*map(statistics.median, zip(*map(astuple, windows), strict=True)))


def is_sustained(window: Window, rate: int) -> bool:
    return rate == 0 or (window.rate >= 0.97 * rate and window.p99 < 1000)


def _cost(row: Row, window: Window) -> float:
    """Peak rates differ between brokers, so their CPU is compared by the bytes produced."""
    return window.cpu if row.rate else window.cpu * 1e7 / window.bytes


def _is_cold(results: Results) -> bool:
    return KAFKA in results and not is_compiler_quiet([results[KAFKA]])


def _line(*cells: str) -> str:
    return f"| {' | '.join(cells)} |"


def table(results: list[tuple[Row, Results]]) -> str:
    names = [name for name in results[0][1] if name != FLOOR]
    head = ["workload", *(f"CPU {name}" for name in names), FLOOR, "Kafka / Vltava", "goal",
            *(f"p50, p99 {name}" for name in names)]
    lines = [_line(*head), _line(*["---"] * len(head))]
    for row, by in results:
        cpu = [f"{_cost(row, by[n]):.1f}" + ("" if is_sustained(by[n], row.rate) else ", saturated") for n in names]
        cpu.append(f"{_cost(row, by[FLOOR]):.1f}" if FLOOR in by else "")
        ratio = f"{_cost(row, by[KAFKA]) / _cost(row, by[OURS]):.1f}" if {KAFKA, OURS} <= set(by) else ""
        latencies = [f"{by[n].p50:.1f}, {by[n].p99:.1f}" for n in names]
        if _is_cold(by):
            column = names.index(KAFKA)
            cpu[column], latencies[column], ratio = f"[{cpu[column]}]", f"[{latencies[column]}]", ratio and f"[{ratio}]"
        lines.append(_line(row.title, *cpu, ratio, f"{row.goal:g}" if row.goal else "", *latencies))

    lines += ["", "CPU: percent of a core. Latency: milliseconds, end to end."]
    if any(_is_cold(by) for _, by in results):
        lines.append(COLD_NOTE)
    return "\n".join(lines)


def plot(results: list[tuple[Row, Results]], path: Path) -> None:
    """Latency and CPU against the rate. A cross marks a rate that was not sustained."""
    folder = CACHE / f"{MATPLOTLIB.replace('==', '-')}-{sys.implementation.cache_tag}"
    if not (folder / "matplotlib").exists():
        packages.fetch("pip", sys.executable, "-m", "pip", "install", "-q", "--target", folder, MATPLOTLIB)
    sys.path.insert(0, str(folder))
    from matplotlib.figure import Figure

    figure = Figure(figsize=(11, 3.6), layout="constrained")
    rates = [row.rate for row, _ in results]
    panels = {"p50": "p50 latency, ms", "p99": "p99 latency, ms", "cpu": "broker CPU, % of a core"}
    for axes, (field, label) in zip(figure.subplots(1, len(panels)), panels.items(), strict=True):
        for name in results[0][1]:
            values = [getattr(by[name], field) for _, by in results]
            axes.plot(rates, values, marker="o", markersize=4, label=name)
            for (row, by), value in zip(results, values, strict=True):
                if not is_sustained(by[name], row.rate):
                    axes.plot(row.rate, value, "kx", markersize=10)
        axes.set(xscale="log", xlabel="thousand records a second", title=label)
        axes.set_xticks(rates, [f"{rate / 1000:g}" for rate in rates])
        axes.set_ylim(bottom=0)
        axes.minorticks_off()
        axes.grid(alpha=0.3)
        axes.legend()
    figure.savefig(path, dpi=100)
