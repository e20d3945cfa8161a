"""A takeover of transactions whose markers Apache Kafka skipped, and whose producers then continued.

Kafka skips markers for some 50 ms of a shutdown. To get those files every time, the markers are cut off the logs of
the stopped node. Each case has a producer and a topic of its own."""
import signal
import struct
import time
from argparse import Namespace
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from . import coordinators, probe, replicas, txn_logs
from .node import answers_api_versions, free_ports, until
from .takeover import Node, end, exchange

#: Errors of leaders and coordinators that are not ready, and CONCURRENT_TRANSACTIONS.
RETRIABLE = {3, 5, 6, 14, 15, 16, 19, 51}
PARTITIONS = 2


@dataclass
class Case:
    """Steps: `+01` adds partitions 0 and 1, `a01` writes the record `a` to them; `COMMIT`, `ABORT`, `INIT`."""
    kafka: str
    vltava: str
    #: By partition: the committed records.
    committed: list[str]
    is_skipped: bool = True


CASES = {
    "last-decision": Case("+01 a01 COMMIT", "+0 b0 ABORT", ["a", "a"]),
    "new-epoch": Case("+01 a01 COMMIT INIT", "+0 b0 ABORT", ["a", "a"]),
    "other-partition": Case("+0 a0 COMMIT +1 b1", "+0 b0 ABORT", ["a", ""]),
    "same-partition": Case("+01 a01 COMMIT +0", "b0 ABORT", ["a", "a"]),
    "fenced": Case("+01 a01 COMMIT +01 b01 COMMIT +0", "INIT +1 c1 COMMIT", ["ab", "abc"]),
    "skipped-abort": Case("+0 a0 COMMIT +01 b01 ABORT +01", "c01 COMMIT", ["ac", "c"]),
    "two-decisions": Case("+01 a01 COMMIT +0 ABORT", "+01 b01 COMMIT", ["ab", "ab"]),
    "healthy-commit": Case("+01 a01 COMMIT +01 b0", "b1 ABORT", ["a", "a"], is_skipped=False),
    "healthy-abort": Case("+01 a01 ABORT +01 b0", "b1 COMMIT", ["b", "b"], is_skipped=False),
}


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F63B78 * (crc & 1))
    return crc ^ 0xFFFFFFFF


class Producer:
    """Keeps its epoch from one transaction to the next, as librdkafka does."""

    def __init__(self, node: Node, name: str) -> None:
        self.node = node
        self.name = probe.string(name)
        self.init()

    def ask(self, key: int, version: int, body: bytes, after_error: int = 0) -> bytes:
        """Retries quickly, to arrive before the coordinator is ready. Returns the bytes after the error code."""
        deadline = time.monotonic() + 120
        while time.monotonic() < deadline:
            with suppress(ConnectionRefusedError):
                tail = probe.ask(self.node.address, key, version, self.name + body, 60).data[-after_error - 2:]
                error, = struct.unpack_from(">h", tail)
                if not error:
                    return tail[2:]
                if error not in RETRIABLE:
                    raise probe.Refused(f"API {key} for {self.name[2:].decode()}", error)
            time.sleep(0.005)
        raise RuntimeError(f"API {key} for {self.name[2:].decode()} timed out")

    def init(self) -> None:
        self.id_and_epoch = self.ask(22, 1, struct.pack(">i", 600_000), after_error=10)
        self.sequences = [0] * PARTITIONS

    def only(self, partition: int) -> bytes:
        return struct.pack(">i", 1) + self.name + struct.pack(">ii", 1, partition)

    def write(self, partition: int, letter: str) -> None:
        # An event time that is older than every decision.
        ms = int(time.time() - 3600) * 1000
        batch = struct.pack(">hiqq", 0x10, 0, ms, ms) + self.id_and_epoch
        batch += struct.pack(">ii", self.sequences[partition], 1) + b"\x0e\0\0\0\1\2" + letter.encode() + b"\0"
        batch = struct.pack(">qiibI", 0, len(batch) + 9, -1, 2, crc32c(batch)) + batch

        body = struct.pack(">hi", -1, 30_000) + self.only(partition) + struct.pack(">i", len(batch)) + batch
        self.ask(0, 7, body, after_error=28)
        self.sequences[partition] += 1

    def run(self, steps: str) -> None:
        for step in steps.split():
            if step == "INIT":
                self.init()
            elif step in ("COMMIT", "ABORT"):
                # The repetition succeeds once the markers are written.
                for _ in range(2):
                    self.ask(26, 1, self.id_and_epoch + bytes([step == "COMMIT"]))
            elif step[0] == "+":
                for partition in step[1:]:
                    self.ask(24, 0, self.id_and_epoch + self.only(int(partition)))
            else:
                for partition in step[1:]:
                    self.write(int(partition), step[0])


def cut_markers(partition: Path) -> None:
    """Removes the markers at the end of a log, and the files that were derived from them."""
    batches = [data for *_, data in replicas.batches(partition)]
    while batches and batches[-1][22] & txn_logs.CONTROL:
        batches.pop()
    max(partition.glob("*.log")).write_bytes(b"".join(batches))
    for derived in [*partition.glob("*index"), *partition.glob("*.snapshot")]:
        derived.unlink()


def committed(node: Node, partition: str) -> str:
    decided = undecided = ""
    for batch in txn_logs.read([node.log_dir], partition):
        if batch.marker == "COMMIT":
            decided += undecided
        undecided = "" if batch.marker else undecided + batch.records[0][1].decode()
    return f"{decided}, open: {undecided}" if undecided else decided


def play(args: Namespace, program: Path, folder: Path) -> str:
    ports = free_ports(2)
    node = Node(folder / "node-1", 1, program, ports, f"1@127.0.0.1:{ports[1]}", args.kafka)
    node.begin("kafka")
    try:
        until(lambda: answers_api_versions(node.port), 120, "Apache Kafka", pause=0.05)
        probe.create_topics(node.address, [(name, PARTITIONS) for name in CASES], 1)
        with suppress(probe.Refused):
            coordinators.find(node.address, "creates the topic", coordinators.TRANSACTION, 60)
        producers = {name: Producer(node, name) for name in CASES}
        for name, case in CASES.items():
            producers[name].run(case.kafka)
    finally:
        end([node], signal.SIGTERM)

    for name, case in CASES.items():
        if case.is_skipped:
            for index in range(PARTITIONS):
                cut_markers(node.log_dir / f"{name}-{index}")
    for file in [".kafka_cleanshutdown", "recovery-point-offset-checkpoint", "replication-offset-checkpoint"]:
        (node.log_dir / file).unlink(missing_ok=True)

    exchange([node], "kafka", folder)
    node.begin("vltava")
    try:
        with ThreadPoolExecutor(len(CASES)) as pool:
            list(pool.map(lambda name: producers[name].run(CASES[name].vltava), CASES))
    finally:
        end([node], signal.SIGTERM)

    found = {name: [committed(node, f"{name}-{index}") for index in range(PARTITIONS)] for name in CASES}
    wrong = [f"{name}: {found[name]}, not {case.committed}" for name, case in CASES.items()
             if found[name] != case.committed]
    if wrong:
        raise RuntimeError("\n  ".join(["committed records by partition:", *wrong]))
    return f"{len(CASES)} producers' transactions ended as decided"
