"""The console of the last of three nodes, after one was killed and one froze."""
import re
import signal
import subprocess
import time
from pathlib import Path
from typing import Any
from urllib.error import URLError
from urllib.request import urlopen

from harness.cluster import Cluster
from harness.node import binary, until
from harness.timing import is_alone

from .proxy import home
from .records import cells, equal, row

WARNING = "No controller quorum"
#: A page that waited for a frozen broker or for the controllers would take longer.
PROMPT_SECONDS = 4
#: Their hashes differ by one, so each has another coordinator.
GROUPS = ["group-a", "group-b", "group-c"]


class Outage:
    """Node 1 serves the console. `spread` has a partition on each broker, and `lost` one on broker 2 only."""

    def __init__(self, folder: Path, console: dict[str, str]) -> None:
        self.cluster = Cluster.make(folder, combined=3, program=binary(), namespaces=False, changes={
            "offsets.topic.num.partitions": "3", "group.initial.rebalance.delay.ms": "0"})
        self.home = home(console)
        with self.cluster.node(1).config.open("a") as config:
            config.writelines(f"{key}={value}\n" for key, value in console.items())
        self.producers: list[subprocess.Popen[bytes]] = []
        self.before = ""

    def command(self, tool: str, *words: str) -> list[Any]:
        return [self.cluster.program, tool, "--bootstrap-server", "{}:{}".format(*self.cluster.node(1).address), *words]

    def get(self, path: str) -> str:
        try:
            with urlopen(self.home + path, timeout=60) as response:
                return str(response.read().decode())
        except URLError:
            return ""

    def begin(self) -> None:
        """Takes about as long as the checks on the single node, so it runs beside them."""
        self.cluster.up()
        until(lambda: self.get("brokers").count(">active<") == 3, 60, "three brokers", pause=0.1)
        for topic, replicas in [("spread", "1:2:3,2:3:1,3:1:2"), ("lost", "2")]:
            subprocess.run(self.command("topics", "--create", "--topic", topic, "--replica-assignment", replicas),
                           check=True, capture_output=True)
            self.producers.append(subprocess.Popen(
                self.command("producer-perf-test", "--topic", topic, "--throughput", "200", "--record-size", "20",
                             "--num-records", "100000000"), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
        until(lambda: "Older" in self.get("messages?topic=spread&partition=0"), 60, "records", pause=0.2)
        for group in GROUPS:
            subprocess.run(self.command("consumer-groups", "--reset-offsets", "--group", group, "--topic", "spread",
                                        "--to-earliest", "--execute"), check=True, capture_output=True)
        until(lambda: len(re.findall("now <b>[1-9]", self.get("topic?name=lost"))) == 2, 60, "a rate and a size", pause=0.5)
        self.before = self.get("")
        self.cluster.node(3).signal(signal.SIGSTOP)
        self.cluster.node(2).kill()
        self.end_load()

    def end_load(self) -> None:
        for producer in self.producers:
            producer.kill()
            producer.wait()

    def end(self) -> None:
        self.end_load()
        for node in self.cluster.nodes.values():
            node.kill()

    def check(self, visit: Any) -> None:
        visit.check("a healthy cluster has no warning", "Cluster id" in self.before and "notice" not in self.before,
                    self.before)
        until(lambda: WARNING in self.get("quotas"), 60, "the warning", pause=0.2)
        until(lambda: ">unknown<" in self.get("topic?name=lost").partition("<figcaption>")[2].partition("</fig")[0],
              60, "a sample of the outage", pause=0.2)
        slowest = 0.0

        def sees(name: str, path: str, *parts: str) -> None:
            nonlocal slowest
            began = time.monotonic()
            visit.browser.open(self.home + path)
            slowest = max(slowest, time.monotonic() - began)
            visit.sees(f"outage-{name}", WARNING, "Brokers 2, 3 do not respond", *parts)

        sees("overview", "", "now unknown", "ago;", "there is no active controller", "not responding")
        equal(visit, "brokers that are down are counted", cells(visit, "main > .figures dd")[:2], ["3", "2"])
        visit.check("an earlier all-clear is not shown", not cells(visit, "#health .good"), visit.browser.text("#health"))
        sees("brokers", "brokers")
        equal(visit, "no broker is shown as active", cells(visit, "tbody td:nth-child(4)"),
              ["responding", *["not responding"] * 2])
        sees("broker", "broker?id=3", "Broker 3 does not respond")
        sees("topics", "topics")
        equal(visit, "what a dead broker holds is unknown", row(visit, "lost")[3:8], ["1", "1", *["unknown"] * 3])
        visit.check("sums over some partitions are lower bounds", row(visit, "spread")[6].startswith("≥"),
                    row(visit, "spread"))
        sees("topic", "topic?name=spread", "2, not responding", "unknown")
        sees("messages", "messages?topic=spread", "Records of partition 1 are missing", "partition 2 are missing")
        sees("search", "messages?topic=lost&find=a", "0 found")
        visit.check("a search without its partitions is not complete", "is complete" not in visit.browser.text())
        visit.browser.open(f"{self.home}download?topic=lost&format=csv")
        visit.sees("outage-download", "Nothing was downloaded", "Partition 0 cannot be read")
        sees("groups", "groups")
        lags = cells(visit, "tbody td:nth-child(4)")
        visit.check("no lag is shown as complete", lags and all(lag[0] in "≥u" for lag in lags), lags)
        listed = cells(visit, "tbody td:first-child")
        sees("group", f"group?id={listed[0]}", "unknown")
        sees("group-unavailable", f"group?id={min(set(GROUPS) - set(listed))}", "coordinator is unavailable")
        for path in ["transactions", "acls", "users", "quotas"]:
            sees(path, path)
        if is_alone():
            visit.check(f"every page loads within {PROMPT_SECONDS} s", slowest < PROMPT_SECONDS, slowest)
        self.cluster.node(3).signal(signal.SIGCONT)
        self.cluster.node(2).start()

    def check_recovery(self, visit: Any) -> None:
        def is_healthy() -> bool:
            page = self.get("brokers")
            return page.count(">active<") == 3 and "notice" not in page

        until(is_healthy, 60, "the recovery", pause=0.2)
        visit.browser.open(f"{self.home}brokers")
        equal(visit, "the warnings end with the outage", cells(visit, ".notice"), [])
