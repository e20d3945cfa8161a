"""The load generator's JVM (`Load.java`), and one timed window of it."""
import json
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

from harness.java_tools import java_source

from .brokers import Broker
from .rows import DEFAULTS, Row


@dataclass(frozen=True)
class Window:
    cpu: float
    """Percent of a core, summed over the broker's nodes, without a JVM's compiler threads."""
    compiling: float
    """The same of those threads."""
    rate: float
    """Records a second that reached the consumer."""
    p50: float
    """Milliseconds from the time when a record was due to its delivery."""
    p99: float
    p999: float
    requests: float
    """Of the producers, a second."""
    bytes: float
    """Of their batches, a second."""
    batch_bytes: float
    fetches: float
    """Of the consumer, a second."""


class Generator:
    def __init__(self, log: Path) -> None:
        # The tools' flags keep to the first compiler, whose code is too slow for these rates.
        command = [word for word in java_source(Path(__file__).with_name("Load.java")) if "Tiered" not in str(word)]
        command[1:2] = ["-Xmx1G", "-Xms1G", "-Xmn768M", "-XX:+UseSerialGC", "-XX:+AlwaysPreTouch"]
        self.log = log
        with log.open("w") as errors:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors,
                                            text=True)

    def _send(self, *words: object) -> None:
        print(*words, sep="\t", file=self.process.stdin, flush=True)

    def _line(self) -> str:
        line: str = self.process.stdout.readline() if self.process.stdout else ""
        if not line:
            raise RuntimeError(f"the load generator failed:\n{self.log.read_text()[-3000:]}")
        return line

    def open(self, broker: Broker, row: Row) -> None:
        client = {"bootstrap.servers": broker.bootstrap} | broker.client
        settings = DEFAULTS | row.settings | {f"client.{key}": value for key, value in client.items()} | {
            "name": row.name, "admin": broker.bootstrap, "replicas": len(broker.pids), "principal": "User:CN=client"}
        self._send("open", broker.name, *(f"{key}={value}" for key, value in settings.items()))
        self._line()

    def run(self, broker: Broker, rate: int, seconds: float, lead: float = 1.0) -> Window:
        """The load starts `lead` seconds before the window."""
        self._send("run", broker.name, rate, lead, seconds)
        self._line()
        before, began = broker.cpu(), time.monotonic()
        self._line()
        after, took = broker.cpu(), time.monotonic() - began
        cpu, compiling = ((b - a) / took * 100 for a, b in zip(before, after, strict=True))
        return Window(cpu, compiling, **json.loads(self._line()))

    def close(self, broker: Broker) -> None:
        self._send("close", broker.name)
        self._line()

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()
