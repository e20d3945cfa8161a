"""The rows of tests/bench/capacity, and one timed window of `fleet.c`."""
import json
import os
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

from harness import packages, probe
from harness.node import binary, until
from pressure import wire

from .brokers import Broker
from .generator import Window
from .rows import Setup
from .series import order_turns

VALUE_BYTES = 200
LEAD_SECONDS = 1
LOGS_PER_REQUEST = 100


@dataclass(frozen=True)
class Row:
    name: str
    title: str
    setup: Setup
    rate: int = 0
    """Records a second; 0 for as many as the brokers take."""
    partitions: int = 99
    producers: int = 32
    batches: int = 4
    """In each request, with one record each."""
    topic_configs: tuple[str, ...] = ()
    has_many_logs: bool = False
    """Whether a warm-up is too short to write to all partitions."""


ROWS = [
    Row("replicated", "three nodes, RF 3, saturated", "three"),
    Row("paced", "three nodes, RF 3, 5,000 a second", "three", rate=5000),
    Row("single", "one node, saturated", "one"),
    Row("synced", "one node, `flush.messages=1`", "one", topic_configs=("flush.messages=1",)),
    Row("connections", "one node, 1,000 connections", "one", producers=1000),
    Row("partitions", "one node, 10,000 partitions", "one", partitions=10_000, has_many_logs=True),
    Row("tls", "one node, mutual TLS", "secure"),
]


def create_topic(broker: Broker, row: Row) -> None:
    def run(tool: str, *words: str) -> str:
        command = [binary(), tool, "--bootstrap-server", broker.bootstrap, "--topic", row.name, *words]
        return subprocess.check_output(command, text=True)

    configs = [word for config in row.topic_configs for word in ("--config", config)]
    run("topics", "--create", "--partitions", str(row.partitions), "--replication-factor", str(len(broker.pids)), *configs)
    # The load generator does not retry, so every leader must have opened its logs.

    def has_leaders() -> bool:
        try:
            return len(run("get-offsets").splitlines()) == row.partitions
        except subprocess.CalledProcessError:
            return False  # That broker does not know the topic yet.

    until(has_leaders, 60, "the leaders", pause=0.05)
    if broker.client:
        run("acls", "--add", "--allow-principal", "User:CN=client", "--operation", "All")
        # Kafka responds before its broker has applied it.
        until(lambda: "CN=client" in run("acls", "--list"), 30, "the client's ACL", pause=0.05)


def create_logs(single_nodes: list[Broker], row: Row) -> None:
    """Vltava creates a log at its first write, which costs many appends and must not fall into a run.

    The brokers alternate, so that none has the older files and kernel cache entries."""
    batch = wire.plain_batch(VALUE_BYTES)
    for turn, first in enumerate(range(0, row.partitions, LOGS_PER_REQUEST)):
        request = wire.produce(row.name, range(row.partitions)[first:first + LOGS_PER_REQUEST], batch)
        for broker in order_turns(single_nodes, turn):
            wire.check_produce(probe.ask(broker.address, request.key, request.version, request.body, wire.TIMEOUT_MS / 1000))

    # Or the kernel would write the new directories back during one broker's run.
    os.sync()


class Fleet:
    def __init__(self, folder: Path) -> None:
        packages.openssl_headers()
        self.program = folder / "fleet"
        flags = ["-std=c23", "-O2", "-march=native", "-Wall", "-Wextra", "-Werror"]
        subprocess.run(["cc", *flags, "-o", self.program, Path(__file__).with_suffix(".c"), "-lssl", "-lcrypto"], check=True)

    def until_failure(self, bootstrap: str, row: Row, topic: str) -> subprocess.Popen[str]:
        """Starts a load that goes on until a broker fails it."""
        host, port = bootstrap.split(",")[0].split(":")
        load = [row.producers, row.batches, VALUE_BYTES, row.rate, 3600, 1]
        return subprocess.Popen([self.program, host, port, topic, *map(str, load)], stdout=subprocess.PIPE, text=True)

    @staticmethod
    def acknowledged(load: subprocess.Popen[str]) -> dict[int, int]:
        """The end offset of each partition, once the load has failed."""
        lines = [line.split() for line in load.communicate()[0].splitlines() if line.startswith("acknowledged ")]
        ends = {int(partition): int(end) for _, partition, end in lines}
        if not any(ends.values()):
            raise RuntimeError("no record was acknowledged")
        return ends

    def run(self, broker: Broker, row: Row, seconds: float) -> Window:
        host, port = broker.client.get("bootstrap.servers", broker.bootstrap).split(",")[0].split(":")
        tls_files = [broker.client["ssl.truststore.location"], broker.client["ssl.keystore.location"]] if broker.client else []
        load = [row.producers, row.batches, VALUE_BYTES, row.rate, LEAD_SECONDS, seconds]

        with subprocess.Popen([self.program, host, port, row.name, *map(str, load), *tls_files], stdout=subprocess.PIPE) as process:
            def next_line() -> bytes:
                if not (line := process.stdout.readline() if process.stdout else b""):
                    raise RuntimeError(f"the load generator failed on {broker.name}, in the row {row.name}")
                return line

            next_line()
            before = broker.cpu()
            began = time.monotonic()
            next_line()
            after = broker.cpu()
            took = time.monotonic() - began

            cpu, compiling = ((end - start) / took * 100 for start, end in zip(before, after, strict=True))
            return Window(cpu, compiling, **json.loads(next_line()))
