"""Runs each test in a pytest process of its own, in its own namespaces: several at a time, then `timing` tests alone.

pytest-xdist keeps a worker for many tests, and cannot run one alone.
"""
import json
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

import pytest

from . import isolation


class Relay:
    """In a test's process: saves the reports for the scheduler."""

    def __init__(self, config: pytest.Config) -> None:
        self.config = config

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        with self.config.option.relay.open("a") as file:
            print(json.dumps(self.config.hook.pytest_report_to_serializable(config=self.config, report=report)), file=file)


class Scheduler:
    def __init__(self, config: pytest.Config) -> None:
        self.config = config
        self.processes: list[subprocess.Popen[bytes]] = []
        self.why_not_isolated: str | None = None

    def pytest_runtestloop(self, session: pytest.Session) -> bool | None:
        if session.testsfailed or self.config.option.collectonly:
            return None

        shared: list[pytest.Item] = []
        alone: list[pytest.Item] = []
        for item in session.items:
            if item.get_closest_marker("in_process") or item.get_closest_marker("skip"):
                item.ihook.pytest_runtest_protocol(item=item, nextitem=None)
            else:
                (alone if item.get_closest_marker("timing") else shared).append(item)

        if shared or alone:
            self.why_not_isolated = isolation.why_unavailable()
        self.run_all(session, shared, 1 if self.why_not_isolated else self.config.option.jobs)
        self.run_all(session, alone, 1)
        return True

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if self.why_not_isolated:
            terminalreporter.line(f"not run: isolation, so tests ran one at a time on the host: {self.why_not_isolated}")

    def run_all(self, session: pytest.Session, items: list[pytest.Item], jobs: int) -> None:
        pool = ThreadPoolExecutor(jobs)
        try:
            futures = {pool.submit(self.run, item, min(jobs, len(items)) > 1): item for item in items}
            for future in as_completed(futures):
                item = futures[future]
                item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
                for report in future.result():
                    item.ihook.pytest_runtest_logreport(report=report)
                item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)

                if session.shouldfail:
                    raise session.Failed(session.shouldfail)
        finally:
            pool.shutdown(wait=False, cancel_futures=True)
            for process in self.processes:
                isolation.kill(process)

    def command(self, item: pytest.Item, shares_host: bool, directory: Path) -> list[str]:
        options = self.config.option
        return [
            "env", f"TEST_SHARES_HOST={int(shares_host)}", "PYTHONHASHSEED=0", "PYTHONUNBUFFERED=1",
            sys.executable, "-m", "pytest", "--quiet", f"{item.path}::{item.nodeid.partition('::')[2]}",
            f"--relay={directory / 'reports'}", f"--basetemp={directory / 'tmp'}", f"--logs={options.logs}", f"--seed={options.seed}",
            *(["--full"] if options.full else []), *(f"--step={step}" for step in options.step),
        ]

    def run(self, item: pytest.Item, shares_host: bool) -> list[pytest.TestReport]:
        options = self.config.option
        options.logs.mkdir(parents=True, exist_ok=True)
        directory = Path(tempfile.mkdtemp(prefix="test-", dir=options.logs))
        start = isolation.on_host if self.why_not_isolated else isolation.isolated

        began = time.monotonic()
        with (directory / "output.log").open("wb") as output, start(self.command(item, shares_host, directory), output) as process:
            self.processes.append(process)
            try:
                ending = f"exited with {process.wait(options.test_timeout)}"
            except subprocess.TimeoutExpired:
                ending = f"was killed after --test-timeout={options.test_timeout} s"

        reports = self.read_reports(directory / "reports")
        if reports and reports[-1].when == "teardown":
            return reports

        text = (directory / "output.log").read_text(errors="replace")
        cause = f"The test's process {ending}, without a result. Logs: {options.logs}\n{text[-4000:]}"
        return [pytest.TestReport(item.nodeid, item.location, {}, "failed", cause, "call", duration=time.monotonic() - began),
                pytest.TestReport(item.nodeid, item.location, {}, "passed", None, "teardown")]

    def read_reports(self, file: Path) -> list[pytest.TestReport]:
        lines = file.read_text().splitlines() if file.exists() else []
        reports = [self.config.hook.pytest_report_from_serializable(config=self.config, data=json.loads(line)) for line in lines]
        for report in reports:
            # JSON has no tuples, and pytest expects one for a skip.
            if isinstance(report.longrepr, list):
                report.longrepr = tuple(report.longrepr)
        return reports
