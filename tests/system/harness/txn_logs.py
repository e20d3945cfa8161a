"""Transactions as the log files have them: the coordinator's states, and each producer's batches and markers.
For nodes that share a clock, and uncompressed batches. Standard library only."""
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from .probe import Reader
from .replicas import batches

STATES = ["Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"]
CONTROL = 0x20


@dataclass
class Batch:
    offset: int
    leader_epoch: int
    ms: int
    producer: int
    epoch: int
    sequence: int
    marker: str | None
    records: list[tuple[bytes, bytes]]


@dataclass
class State:
    """A record of `__transaction_state`."""
    name: str
    leader_epoch: int
    ms: int
    producer: int
    epoch: int
    partitions: list[str]


def records(data: bytes) -> Iterator[tuple[bytes, bytes]]:
    """The keys and values of a batch; null reads as empty."""
    def sized(reader: Reader) -> bytes:
        return reader.raw(reader.varint() >> 1)

    batch = Reader(data[57:])
    for _ in range(batch.take("i")):
        record = Reader(sized(batch))
        for _ in ("attributes", "timestamp delta", "offset delta"):
            record.varint()
        yield sized(record), sized(record)


def read(log_dirs: list[Path], partition: str) -> list[Batch]:
    """The batches of the longest replica."""
    replicas = [list(batches(folder / partition)) for folder in log_dirs]
    found = []
    for offset, _, leader_epoch, data in max(replicas, key=len):
        attributes, _, _, ms, producer, epoch, sequence = struct.unpack_from(">hiqqqhi", data, 21)
        pairs = list(records(data))
        marker = ["ABORT", "COMMIT"][pairs[0][0][3]] if attributes & CONTROL and pairs else None
        found.append(Batch(offset, leader_epoch, ms, producer, epoch, sequence, marker, pairs))
    return found


def partitions_of(log_dirs: list[Path], topic: str) -> list[str]:
    return sorted({path.name for folder in log_dirs for path in folder.glob(f"{topic}-[0-9]*")})


def decode_state(value: bytes, leader_epoch: int) -> State:
    reader = Reader(value)
    is_flexible, producer, epoch, _, state = reader.take("hqhib")
    array = reader.compact_array if is_flexible else reader.array

    def topic() -> list[str]:
        name = reader.compact_string() if is_flexible else reader.string()
        indexes = array(lambda: reader.take("i"))
        if is_flexible:
            reader.tags()
        return [f"{name}-{index}" for index in indexes]

    partitions = sorted(name for names in array(topic) for name in names)
    return State(STATES[state], leader_epoch, reader.take("q"), producer, epoch, partitions)


def states(log_dirs: list[Path]) -> dict[str, list[State]]:
    """By transactional id, oldest first."""
    found: dict[str, list[State]] = {}
    for partition in partitions_of(log_dirs, "__transaction_state"):
        for batch in read(log_dirs, partition):
            for key, value in batch.records:
                if value:
                    found.setdefault(key[4:].decode(), []).append(decode_state(value, batch.leader_epoch))
    return found


def label(batch: Batch) -> str:
    """The marker, or the name of the transaction of `bank_load`."""
    return batch.marker or batch.records[0][1].partition(b";")[0].decode()


def merged(log_dirs: list[Path], since_ms: float) -> list[str]:
    """Where a transaction of `bank_load` that wrote after `since_ms` is followed by the next without a marker."""
    found = []
    for partition in partitions_of(log_dirs, "bank"):
        last: dict[int, Batch] = {}
        for batch in read(log_dirs, partition):
            before = last.get(batch.producer, batch)
            if before.ms >= since_ms and not before.marker and not batch.marker and label(before) != label(batch):
                found.append(f"{label(before)} and {label(batch)} in {partition}")
            last[batch.producer] = batch
    return found


def clock(ms: float) -> str:
    return datetime.fromtimestamp(ms / 1000).astimezone().strftime("%H:%M:%S.%f")[:-3]


def describe(log_dirs: list[Path], txn: str) -> list[str]:
    """A transaction of `bank_load` and what its producer did next: a line per partition, and the coordinator's."""
    lines = []
    firsts = []
    for partition in partitions_of(log_dirs, "bank"):
        log = read(log_dirs, partition)
        if first := next((batch for batch in log if label(batch) == txn), None):
            firsts.append(first)
            own = [batch for batch in log if batch.producer == first.producer and batch.offset >= first.offset]
            lines.append(f"{partition}: " + " | ".join(
                f"{clock(b.ms)} @{b.offset} {label(b)} x{len(b.records)} epoch {b.epoch} sequence {b.sequence} "
                f"leader epoch {b.leader_epoch}" for b in own[:4]))
    if not firsts:
        return [f"no batch of {txn}"]

    first = min(firsts, key=lambda batch: batch.ms)
    later = [s for log in states(log_dirs).values() for s in log if s.producer == first.producer and s.ms >= first.ms]
    return lines + [f"{clock(s.ms)} {s.name} {s.partitions} epoch {s.epoch} leader epoch {s.leader_epoch}"
                    for s in later[:7]]
