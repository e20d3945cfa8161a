"""What users were promised, and whether a read of a partition keeps those promises. No I/O and no clock."""
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import NamedTuple

DAY_MS = 86_400_000
DEFAULT_RETENTION_MS = 7 * DAY_MS
DEFAULT_REPLICAS = 3
GROUP_ID = "readers"
MIN_ISR = "min.insync.replicas"
PROTECTED = "vltava.policy.topic.protected"


class Violation(Exception):
    """A broken promise. Failures of one `kind` count as the same failure."""

    def __init__(self, kind: str, text: str) -> None:
        super().__init__(f"{kind}: {text}")
        self.kind = kind

    def __reduce__(self) -> tuple[type[Violation], tuple[str, str]]:
        return type(self), (self.kind, str(self).removeprefix(f"{self.kind}: "))


class Pending(Violation):
    """A violation only if it lasts."""


class Outcome(Enum):
    OPEN = auto()
    COMMITTED = auto()
    ABORTED = auto()
    #: The commit was requested and not confirmed. The first read decides.
    UNKNOWN = auto()


@dataclass(eq=False)
class Transaction:
    name: str
    producer_id: int
    outcome: Outcome = Outcome.OPEN
    #: Microseconds, from the request that ended it to the response.
    ended: tuple[int, int] = (0, 0)


@dataclass(eq=False)
class Record:
    #: Unique, and sent in a header, so that a tombstone has one too.
    id: int
    producer: str
    key: str
    timestamp_ms: int
    is_tombstone: bool = False
    acks: int = -1
    transaction: Transaction | None = None
    #: Microseconds, from the first request to the last response.
    sent: tuple[int, int] = (0, 0)
    #: Known once it was acknowledged or read.
    offset: int | None = None
    #: Acknowledged with acks=1 in this leader epoch, and not read since: see `Partition.is_excused`.
    at_risk_in: int | None = None
    #: A retention that the user had set has allowed its deletion.
    has_expired: bool = False

    @property
    def outcome(self) -> Outcome:
        return self.transaction.outcome if self.transaction else Outcome.COMMITTED


class Entry(NamedTuple):
    offset: int
    id: int


class Marker(NamedTuple):
    offset: int
    producer_id: int


class Scan(NamedTuple):
    """A read_committed read from `start` to the last stable offset."""
    start: int
    stable: int
    end: int
    leader_epoch: int
    entries: list[Entry]
    markers: list[Marker]


@dataclass(eq=False)
class Partition:
    topic: Topic
    index: int
    #: As last seen, the leader first.
    replicas: list[int]
    records: dict[int, Record] = field(default_factory=dict)
    #: By DeleteRecords.
    deleted_before: int = 0
    #: Microseconds. Up to then a fault, or a stop without a successor, may have changed the leader.
    endangered_until: float = 0
    #: The consumer group's offset.
    committed: int = -1
    #: The offsets that the share group has accepted.
    accepted: set[int] = field(default_factory=set)

    def __str__(self) -> str:
        return f"{self.topic.name}-{self.index}"

    def is_excused(self, record: Record) -> bool:
        """Whether acks=1 allows its loss. A planned change of leader does not."""
        return record.at_risk_in is not None and record.sent[0] <= self.endangered_until

    def has_unconfirmed(self) -> bool:
        return any(record.at_risk_in is not None and not self.is_excused(record) for record in self.records.values())

    def promised(self) -> Iterator[tuple[int, Record]]:
        """The records that a read_committed consumer gets unless a rule has deleted them, with their offsets."""
        for record in self.records.values():
            if record.offset is not None and not self.is_excused(record) and record.outcome == Outcome.COMMITTED:
                yield record.offset, record

    def may_be_deleted(self, offset: int, record: Record, start: int) -> bool:
        if offset < self.deleted_before:
            return True
        if not self.topic.is_compacted:
            return record.has_expired and offset < start
        return record.is_tombstone or any(
            other.key == record.key and other.outcome != Outcome.ABORTED and (other.offset is None or other.offset > offset)
            for other in self.records.values())

    def cut(self, end: int, markers: list[Marker]) -> list[Transaction]:
        """A restore ends the log at `end`. Aborts and returns the transactions that are open there."""
        self.records = {number: r for number, r in self.records.items() if r.offset is None or r.offset < end}
        self.deleted_before = min(self.deleted_before, end)
        last = {r.transaction: r.offset for r in self.records.values() if r.transaction and r.offset is not None}
        spanning = [transaction for transaction, offset in last.items() if end <= next(
            (m.offset for m in markers if m.producer_id == transaction.producer_id and m.offset > offset), -1)]
        for transaction in spanning:
            transaction.outcome = Outcome.ABORTED
        return spanning

    def observe(self, scan: Scan) -> None:
        """Raises for the first promise that `scan` breaks. Otherwise what it shows is promised from now on."""
        found = self._check_entries(scan)
        for record in self.records.values():
            is_committed = record.at_risk_in == scan.leader_epoch and record.offset is not None and record.offset < scan.end
            if record.id in found or is_committed:
                record.offset, record.at_risk_in = found.get(record.id, record.offset), None
            if record.id in found and record.transaction:
                record.transaction.outcome = Outcome.COMMITTED
        for record in self.records.values():
            if (record.transaction and record.outcome == Outcome.UNKNOWN and record.offset is not None
                    and record.offset < scan.stable and not self.may_be_deleted(record.offset, record, scan.start)):
                record.transaction.outcome = Outcome.ABORTED
        is_held = any(record.outcome == Outcome.OPEN for record in self.records.values())
        if scan.stable < scan.end and not is_held:
            raise Pending("transaction-hangs", f"{self} is stable up to {scan.stable} of {scan.end}, with none open")
        if scan.start < self.deleted_before:
            raise Pending("deleted-returns", f"{self} starts at {scan.start}, below the deletion at {self.deleted_before}")
        self._check_missing(scan, found)

    def _check_entries(self, scan: Scan) -> dict[int, int]:
        found: dict[int, int] = {}
        latest: dict[str, int] = {}
        for offset, number in scan.entries:
            record, where = self.records.get(number), f"record {number} at {self}@{offset}"
            if record is None:
                raise Violation("foreign-record", f"{where} was not written to this partition")
            if number in found:
                raise Violation("duplicate", f"{where} is also at {found[number]}")
            if record.offset not in (None, offset):
                raise Violation("record-moved", f"{where} was at {record.offset}")
            if record.outcome in (Outcome.ABORTED, Outcome.OPEN):
                raise Violation("outcome-changed", f"{where} is visible, but its transaction is {record.outcome.name}")
            if latest.get(record.producer, -1) > number:
                raise Violation("order", f"{where} follows record {latest[record.producer]} of the same producer")
            found[number], latest[record.producer] = offset, number
        return found

    def _check_missing(self, scan: Scan, found: dict[int, int]) -> None:
        last_of_key = {self.records[number].key: offset for offset, number in scan.entries}
        for offset, record in self.promised():
            if record.id in found or scan.stable <= offset < scan.end:
                continue
            where = f"record {record.id} of {record.producer} at {self}@{offset}"
            if not self.may_be_deleted(offset, record, scan.start):
                kind = "expired-early" if offset < scan.start else "lost-with-acks-1" if record.acks == 1 else "lost"
                if kind == "lost" and record.transaction and offset < scan.end:
                    kind = "outcome-changed"
                # The high watermark of a new leader may still be catching up.
                severity = Pending if offset >= scan.end else Violation
                raise severity(kind, f"{where} is missing from {scan.start}..{scan.end}")
            # The cleaner may have removed both records while the scan was between them.
            if self.topic.is_compacted and offset < scan.stable and last_of_key.get(record.key, offset) < offset:
                raise Pending("deleted-returns", f"{where} is gone, and the older value of key {record.key} is not")


@dataclass(eq=False)
class Topic:
    id: str
    name: str
    configs: dict[str, str]
    replication: int
    partitions: list[Partition] = field(default_factory=list)
    is_deleted: bool = False
    #: Deleted, and nothing has happened that allows the cluster to purge it.
    must_be_restorable: bool = False
    #: It was deleted when the metadata was recovered, so the operator sets them again after an undelete.
    may_lack_configs: bool = False
    #: Nobody chose its replication factor, so it gains replicas as brokers join.
    has_default_factor: bool = False

    @property
    def min_isr(self) -> int:
        return int(self.configs.get(MIN_ISR, 2 if self.replication >= DEFAULT_REPLICAS else 1))

    @property
    def is_compacted(self) -> bool:
        return self.configs.get("cleanup.policy") == "compact"


@dataclass
class Model:
    #: Every topic that ever existed, oldest first.
    topics: list[Topic] = field(default_factory=list)
    #: Dynamic configs by broker id; those of the whole cluster under "".
    broker_configs: dict[str, dict[str, str | None]] = field(default_factory=dict)
    racks: dict[int, str] = field(default_factory=dict)
    record_count: int = 0
    #: How many topics were deleted.
    deletions: int = 0
    #: The topic names that the tenant may read, and the tenant's quota.
    readable: set[str] = field(default_factory=set)
    quota: int | None = None

    def live(self) -> list[Topic]:
        return [topic for topic in self.topics if not topic.is_deleted]

    def partitions(self) -> list[Partition]:
        return [partition for topic in self.live() for partition in topic.partitions]

    def find(self, name: str, is_deleted: bool = False) -> Topic | None:
        return next((t for t in reversed(self.topics) if t.name == name and t.is_deleted == is_deleted), None)

    @property
    def is_auto(self) -> bool:
        return self.broker_configs.get("", {}).get("vltava.balancer.mode") == "auto"

    @property
    def protected(self) -> str | None:
        """The name of the topic that a policy protects."""
        return self.broker_configs.get("", {}).get(PROTECTED)

    def retention_ms(self, topic: Topic) -> float:
        """Replicas move, so without a topic config the shortest default of any broker may apply."""
        defaults = [configs.get("log.retention.ms") for configs in self.broker_configs.values()]
        values = [topic.configs["retention.ms"]] if "retention.ms" in topic.configs else [DEFAULT_RETENTION_MS, *defaults]
        return min(milliseconds(value) for value in values if value is not None)

    def expire(self, now_ms: int, twins: Iterable[Topic] = ()) -> None:
        """Call this before a retention changes, and after a read. `twins` are topics of a copy of the cluster."""
        for topic in {*self.topics, *twins}:
            retention = self.retention_ms(topic)
            # Whatever its timestamp, a record stays for a day or for a shorter retention. No run lasts a day.
            if retention >= DAY_MS:
                continue
            oldest = now_ms - retention
            for partition in topic.partitions:
                for record in partition.records.values():
                    record.has_expired |= record.timestamp_ms <= oldest

    def allow_purge(self) -> None:
        for topic in self.topics:
            topic.must_be_restorable = False


def milliseconds(retention: object) -> float:
    value = int(str(retention))
    return float("inf") if value < 0 else value
