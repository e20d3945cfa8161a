"""Topics and groups whose writes and reads are recorded for `vltava histcheck`. Requests are sent
directly, so that every replica is read and no client library hides an error."""

import hashlib
import itertools
import struct
import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from clients.reported import wire
from harness import probe
from harness.cluster import Cluster

Event = dict[str, dict[str, Any]]
Address = tuple[str, int]

TIMEOUT = 30
INTERNAL_PARTITIONS = 10
BATCH_RECORDS = 4
#: A segment has six batches in two pages, and several index entries.
CONFIGS = {"internal.segment.bytes": "7000", "index.interval.bytes": "1024"}
COMPACTION = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01"}


def micros() -> int:
    return time.monotonic_ns() // 1000


def retry[T](attempt: Callable[[], T]) -> T:
    deadline, pause = time.monotonic() + TIMEOUT, 0.005
    while True:
        try:
            return attempt()
        except OSError:
            if time.monotonic() > deadline:
                raise
            time.sleep(pause)
            pause = min(2 * pause, 0.25)


def check(what: str, error: int) -> None:
    if error:
        raise probe.Refused(what, error)


def partition_state(cluster: Cluster, topic: str, partition: int = 0) -> dict[str, Any]:
    state: dict[str, Any] = (
        cluster.ask(lambda at: probe.metadata(at, [topic]))[2].get(topic, {}).get(partition)
    )
    if not state or state["leader"] < 0:
        raise OSError(f"{topic}-{partition} has no leader")
    return state


def coordinator(cluster: Cluster, key: str, transaction: bool = False) -> Address:
    error, _, (host, port) = cluster.ask(lambda at: wire.coordinator(at, key, transaction))
    check(f"FindCoordinator {key}", error)
    return host, port


def init_producer(cluster: Cluster, name: str, transactional: bool) -> wire.Producer:
    producer: wire.Producer
    error, producer = wire.producer(
        coordinator(cluster, name, True), name if transactional else None
    )
    check(f"InitProducerId {name}", error)
    return producer


def identify(key: bytes | None, value: bytes | None, timestamp: int) -> str:
    return hashlib.sha256(repr((key, value, timestamp)).encode()).hexdigest()[:16]


def decode(read: wire.Read) -> Iterator[tuple[int, list[wire.Record]]]:
    """Each batch's next offset, and the records that a consumer would return."""
    pending, data = list(read.aborted), read.data
    while len(data) >= 61:
        base, length, _, _, _, attributes, delta, _, _, producer = struct.unpack_from(
            ">qiibIhiqqq", data
        )
        batch, data = data[: 12 + length], data[12 + length :]
        aborted = [txn for txn in pending if txn[0] == producer and txn[1] <= base + delta]
        if attributes & 32:
            pending = [txn for txn in pending if txn not in aborted]
        yield base + delta + 1, [] if aborted else wire.records(batch)


class Topic:
    """One partition and its producer."""

    def __init__(self, cluster: Cluster, name: str, flavor: str, replicas: int) -> None:
        self.cluster, self.name, self.flavor, self.replicas = cluster, name, flavor, replicas
        self.tp = [name, 0]
        self.start = 0
        self.first_timestamp = wire.now_ms() + 1_800_000  # Later than the markers of the run.
        self.sends: list[dict[str, Any]] = []
        self.last_batch = b""
        #: Whether the only copy of some records was destroyed, and the offsets that said so.
        self.may_fail = False
        self.failed: set[int] = set()
        min_isr, compacted = min(replicas, 2), flavor == "compacted"
        self.events: list[Event] = [
            {
                "topic": {
                    "name": name,
                    "replicas": replicas,
                    "min_isr": min_isr,
                    "compacted": compacted,
                }
            }
        ]
        configs = (
            CONFIGS | (COMPACTION if compacted else {}) | {"min.insync.replicas": str(min_isr)}
        )
        check(
            "CreateTopics",
            cluster.ask(lambda at: probe.create_topics(at, [(name, 1)], replicas, configs.items()))[
                name
            ],
        )
        self.producer = retry(partial(init_producer, cluster, name, flavor == "transactional"))

    def leader(self) -> Address:
        host, port = self.cluster.node(partition_state(self.cluster, self.name)["leader"]).address
        return host, port

    def send_last_batch(self) -> int:
        written = wire.produce(self.leader(), self.name, self.last_batch, producer=self.producer)
        check(f"Produce to {self.name}", written.error)
        return int(written.offset)

    def write(self) -> None:
        """Writes two batches: as one transaction, of which every other is aborted."""
        began, number = micros(), len(self.sends) // (2 * BATCH_RECORDS)
        txn = self.producer.transaction and f"{self.name}/{number}"
        at = partial(coordinator, self.cluster, self.name, True)
        if txn:
            retry(lambda: check("AddPartitionsToTxn", wire.enlist(at(), self.producer, self.name)))
        for _ in range(2):
            numbers = range(len(self.sends), len(self.sends) + BATCH_RECORDS)
            # A quarter of the keys is overwritten, and some of those are deleted.
            keys = [f"{self.name}/{n if n % 4 else n % 28}".encode() for n in numbers]
            values = [None if n % 20 == 16 else b"v" * (250 - len(self.name)) for n in numbers]
            times = [self.first_timestamp + n for n in numbers]
            self.last_batch = wire.batch(
                values, keys, times, self.producer._replace(sequence=numbers[0])
            )
            base = retry(self.send_last_batch)
            for i, n in enumerate(numbers):
                send = {"p": self.name, "n": n, "tp": self.tp, "t": [began, micros()], "txn": txn}
                if self.flavor == "compacted":
                    send |= {"k": keys[i].decode(), "tombstone": values[i] is None}
                self.sends.append(
                    send | {"v": identify(keys[i], values[i], times[i]), "ok": base + i}
                )
        if txn:
            began, end = micros(), ("abort", "commit")[number % 2]
            retry(lambda: check("EndTxn", wire.finish(at(), self.producer, end == "commit")))
            self.events.append(
                {"txn": {"txn": txn, "p": self.name, "t": [began, micros()], "end": end}}
            )

    def delete_before(self, offset: int) -> None:
        began, self.start = micros(), offset
        retry(
            lambda: check("DeleteRecords", wire.delete_records(self.leader(), self.name, offset)[0])
        )
        self.events.append(
            {
                "delete_records": {
                    "tp": self.tp,
                    "before": offset,
                    "t": [began, micros()],
                    "ok": offset,
                }
            }
        )

    def check_derived_state(self) -> None:
        """Uses the time index and the producer's state."""
        for send in self.sends[1::16]:  # Their keys are not overwritten.
            if send["ok"] >= self.start:
                found = probe.offset(self.leader(), self.name, 0, self.first_timestamp + send["n"])
                if found != send["ok"]:
                    raise RuntimeError(f"the timestamp of offset {send['ok']} leads to {found}")
        if (
            not self.producer.transaction
            and self.send_last_batch() != self.sends[-BATCH_RECORDS]["ok"]
        ):
            raise RuntimeError("a retried batch was appended again")

    def scan(self, node: int | None, committed: bool) -> list[Event]:
        """Reads one replica, or the leader, up to the leader's high watermark."""
        leader, began = self.leader(), micros()
        at = self.cluster.node(node).address if node else leader
        start, end = (
            probe.offset(leader, self.name, 0, which) for which in (wire.EARLIEST, wire.LATEST)
        )
        offset, records = start, []
        while offset < end:
            read = wire.fetch(at, self.name, offset, committed=committed)
            if read.error == wire.CORRUPT and self.may_fail:
                if committed and offset not in self.failed:
                    records += self.undecided(offset)
                else:
                    self.failed.add(offset)
                offset += 1
                continue
            check(f"Fetch of offset {offset} from {at}", read.error)
            batches = list(decode(read))
            if not batches or batches[-1][0] <= offset:
                raise OSError(
                    f"{at} returns neither records nor an error at offset {offset} of {end}; its last stable offset is {read.stable}"
                )
            records += [
                [r.offset, identify(r.key, r.value, r.time)]
                for _, batch in batches
                for r in batch
                if r.offset >= offset
            ]
            offset = batches[-1][0]
        scan = {"s": f"{node or 'leader'}/{committed}", "tp": self.tp}
        return [
            {"ends": {"tp": self.tp, "t": [began, micros()], "start": start, "end": end}},
            {"scan": scan | {"committed": committed, "r": records}},
            {"scanned": scan | {"start": start, "end": end}},
        ]

    def undecided(self, offset: int) -> list[list[int | str]]:
        """At read_committed an intact record may fail too, if its transaction reaches into a corrupt
        range. Returns what the error stands for in the scan."""
        for txn in (event["txn"] for event in self.events if "txn" in event):
            values = {s["ok"]: s["v"] for s in self.sends if s["txn"] == txn["txn"]}
            if offset in values and self.failed & {*values, max(values) + 1}:
                return [[offset, values[offset]]] if txn["end"] == "commit" else []
        raise RuntimeError(
            f"offset {offset} fails at read_committed, but its transaction is intact"
        )

    def scans(self, nodes: list[int | None]) -> list[Event]:
        levels = [False, True] if self.producer.transaction else [False]
        return [
            e for node in nodes for level in levels for e in retry(partial(self.scan, node, level))
        ]

    def history(self) -> list[Event]:
        """A record may be missing only if a fetch of its very offset failed, or if compaction
        replaced it by such a record."""
        newest = {s["k"]: s["ok"] for s in self.sends if "k" in s and s["ok"] in self.failed}
        superseded = {s["ok"] for s in self.sends if s["ok"] < newest.get(s.get("k"), 0)}
        missing = self.failed | superseded
        excused = {"ok": None, "info": "CORRUPT_MESSAGE"}
        return self.events + [
            {"send": s | excused if s["ok"] in missing else s} for s in self.sends
        ]


def internal_partition(key: str) -> int:
    code = 0
    for character in key:
        code = (31 * code + ord(character) + 2**31) % 2**32 - 2**31
    return abs(code) % INTERNAL_PARTITIONS


class Coordinated:
    """Groups and transactional ids in one partition of the internal topics. Each is written once, so
    that the loss of any record shows."""

    def __init__(self, cluster: Cluster, partition: int, topic: str) -> None:
        self.cluster, self.topic = cluster, topic
        self.names = (
            f"id-{n}" for n in itertools.count() if internal_partition(f"id-{n}") == partition
        )
        self.producer_ids: dict[str, int] = {}
        self.events: list[Event] = []

    def write(self) -> None:
        name, began = next(self.names), micros()
        retry(
            lambda: check(
                "OffsetCommit",
                wire.commit(
                    coordinator(self.cluster, name), name, self.topic, 0, metadata="m" * 1000
                ),
            )
        )
        self.events.append(
            {"commit": {"group": name, "tp": [self.topic, 0], "offset": 0, "t": [began, micros()]}}
        )
        self.producer_ids[name] = retry(partial(init_producer, self.cluster, name, True)).id

    def read(self, name: str) -> Event:
        if init_producer(self.cluster, name, True).id != self.producer_ids[name]:
            raise RuntimeError(f"transactional id {name} was forgotten")
        began = micros()
        error, offset = wire.committed(coordinator(self.cluster, name), name, self.topic)
        check(f"OffsetFetch {name}", error)
        return {
            "fetched": {
                "group": name,
                "tp": [self.topic, 0],
                "offset": offset,
                "t": [began, micros()],
            }
        }

    def history(self) -> list[Event]:
        return self.events + [retry(partial(self.read, name)) for name in self.producer_ids]
