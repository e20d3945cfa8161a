"""Whether a JVM is warm, and which of its runs count."""
from collections.abc import Sequence
from typing import Protocol

COLD_NOTE = "Figures in brackets do not count: Kafka was not warm, so they flatter Vltava."


class Usage(Protocol):
    @property
    def cpu(self) -> float: ...

    @property
    def compiling(self) -> float: ...


def is_compiler_quiet(windows: Sequence[Usage]) -> bool:
    return sum(w.compiling for w in windows) <= 0.15 * sum(w.cpu for w in windows)


def is_steady(windows: Sequence[Usage]) -> bool:
    """Whether a JVM has all but stopped compiling, and its CPU has stopped falling."""
    if len(windows) < 4:
        return False
    before, last = windows[-4:-2], windows[-2:]
    falls = sum(w.cpu for w in last) < 0.97 * sum(w.cpu for w in before)
    return not falls and is_compiler_quiet(last)


def find_quiet_runs(runs: Sequence[Usage]) -> list[int]:
    return [number for number, run in enumerate(runs) if is_compiler_quiet([run])]


def is_warm(runs: Sequence[Usage]) -> bool:
    return 2 * len(find_quiet_runs(runs)) > len(runs)


def choose_runs(runs: Sequence[Usage]) -> list[int]:
    """Those with a quiet compiler. If they are too few, all: that figure does not count, but is still shown."""
    return find_quiet_runs(runs) if is_warm(runs) else list(range(len(runs)))
