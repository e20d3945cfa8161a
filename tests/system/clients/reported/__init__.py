"""Public reports of people who ran Kafka, each as a short scenario with what must come out. One file a
theme; `tests/system/clients/reports` runs them."""
from typing import Callable, NamedTuple

from harness.node import NotRun  # noqa: F401  (scenarios raise it)


class Report(NamedTuple):
    """A scenario: the theme that it belongs to, its name, the public report, and what people saw."""
    theme: str
    name: str
    source: str
    saw: str
    slow: bool
    run: Callable

    @property
    def link(self):
        if self.source.startswith("KAFKA-"):
            return f"https://issues.apache.org/jira/browse/{self.source}"
        return "https://github.com/" + self.source.replace("#", "/issues/")


REPORTS: list[Report] = []


def report(source, saw, slow=False):
    """Marks a scenario. `source`: `KAFKA-1` or `owner/name#1`. `slow`: not for the quick set."""
    def mark(function):
        theme, name = function.__module__.rsplit(".", 1)[1], function.__name__.replace("_", "-")
        REPORTS.append(Report(theme, name, source, saw, slow, function))
        return function
    return mark
