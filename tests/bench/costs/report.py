"""The results as a Markdown table."""
import statistics
from dataclasses import dataclass

from workloads.brokers import KAFKA
from workloads.report import OURS
from workloads.series import describe_ratios
from workloads.warmth import COLD_NOTE, find_quiet_runs, is_warm

from .rows import Row
from .server import Cost


@dataclass(frozen=True)
class Result:
    row: Row
    #: By broker, in the order of the runs.
    costs: dict[str, list[Cost]]
    #: The brokers whose warm-up did not reach a steady cost.
    unsteady: set[str]

    def is_valid(self, name: str) -> bool:
        return name not in self.unsteady and is_warm(self.costs[name])

    def choose_runs(self, name: str) -> list[int]:
        return find_quiet_runs(self.costs[name]) if self.is_valid(name) else list(range(len(self.costs[name])))

    def compare(self, name: str) -> list[float]:
        """Our cost over that broker's, run by run."""
        return [self.costs[OURS][run].cpu / self.costs[name][run].cpu for run in self.choose_runs(name)]

    def describe(self) -> list[str]:
        cells = [f"`{self.row.name}`: {self.row.title}", self.row.unit]
        for name, costs in self.costs.items():
            figures = [f"{statistics.median(costs[run].cpu for run in self.choose_runs(name)):,.1f}"]
            if name != OURS:
                figures.append(describe_ratios(self.compare(name)))
            cells += figures if self.is_valid(name) else [f"[{figure}]" for figure in figures]

        if KAFKA in self.costs:
            cells.append(f"{len(find_quiet_runs(self.costs[KAFKA]))} of {len(self.costs[KAFKA])}")
        return cells


def format_table(results: list[Result]) -> str:
    """Sorts by the ratio to the last broker, which is Kafka if it ran."""
    names = list(results[0].costs)
    head = ["path", "unit", f"{OURS}, CPU µs"]
    for name in names[1:]:
        head += [name, f"{OURS} / {name} (range)"]
    if KAFKA in names:
        head.append("runs with a quiet compiler")

    ordered = sorted(results, key=lambda result: -statistics.median(result.compare(names[-1])))
    rows = [head, ["---"] * 2 + ["--:"] * (len(head) - 2), *(result.describe() for result in ordered)]
    lines = [f"| {' | '.join(cells)} |" for cells in rows]
    if not all(result.is_valid(names[-1]) for result in results):
        lines += ["", COLD_NOTE]
    return "\n".join(lines)
