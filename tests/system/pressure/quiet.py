"""Starts the quiet client: an idempotent producer with acks=all, a consumer group that commits, and transactions."""
import json
import math
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness import packages

from .deployment import NODES, SETUP_SECONDS, TRANSACTION, Deployment

TOPIC, TRANSACTION_TOPIC = "quiet", "quiet-transactions"
PARTITIONS = 3
#: Each with the replicated writes that it waits for in a row. A delivery lasts from the send to the group's poll.
OPERATIONS = {"produce": 1, "delivery": 1, "commit": 1, "transaction": 3}


@dataclass(frozen=True)
class Latency:
    """In milliseconds."""

    p50: float
    p99: float
    max: float


class QuietClient:
    def __init__(self, nodes: Deployment, is_slow: bool = False) -> None:
        """Returns when every operation has succeeded. A slow client uses little CPU, and outlasts long pauses."""
        hosts = [node for node in NODES if node not in nodes.slow_nodes]
        for topic in [TOPIC, TRANSACTION_TOPIC]:
            nodes.create_topic(topic, [hosts[partition:] + hosts[:partition] for partition in range(PARTITIONS)])

        self.timings: dict[str, list[tuple[float, float]]] = {}
        self.log = nodes.directory / "quiet.log"
        command = [packages.python(), "-m", "pressure.quiet_client", nodes.bootstrap, nodes.choose_key(TOPIC), nodes.choose_key(TOPIC, TRANSACTION)]
        command.append("slow" if is_slow else "normal")
        with self.log.open("w") as log:
            # Linux may schedule by session, and the pressures must not take this one's share.
            self.process = subprocess.Popen(command, cwd=Path(__file__).parents[1], text=True, start_new_session=True,
                                            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        nodes.cleanup.enter_context(self.process)
        nodes.cleanup.callback(self.process.kill)

        if stuck := self.await_progress(SETUP_SECONDS):
            raise RuntimeError(f"the quiet client did not start: no progress of {stuck}; see {self.log}")

    def call(self, command: str, *numbers: float) -> Any:
        assert self.process.stdin and self.process.stdout
        print(command, *numbers, file=self.process.stdin, flush=True)
        if not (line := self.process.stdout.readline()):
            raise RuntimeError(f"the quiet client ended: {self.log.read_text()[-2000:]}")
        return json.loads(line)

    def await_progress(self, seconds: float) -> list[str]:
        """Waits for a new success of each operation and partition. Returns those without one."""
        return self.call("await_progress", seconds)

    def find_pauses(self, intervals: dict[str, tuple[float, float]]) -> dict[str, float]:
        """The longest wait for an acknowledgement, also an outstanding one, of the records sent in each interval."""
        return {name: self.call("find_pause", *interval) for name, interval in intervals.items()}

    def finish(self, allows_failover: bool = False) -> list[str]:
        """Reads everything back, and returns the errors and differences."""
        result = self.call("finish", 30)
        self.timings = result["timings"]
        return result["problems"] + ([] if allows_failover else result["disturbances"])

    def summarize(self, start: float, end: float) -> dict[str, Latency]:
        """Of the operations that were under way in this interval of `time.monotonic`. Needs `finish`."""
        def summarize_one(rows: list[tuple[float, float]]) -> Latency:
            times = sorted(1000 * took for began, took in rows if start <= began + took and began <= end) or [math.inf]
            return Latency(*(times[math.ceil(share * len(times)) - 1] for share in [0.5, 0.99, 1]))
        return {operation: summarize_one(rows) for operation, rows in self.timings.items()}
