"""Kafka requests, encoded by Kafka's own schemas. Each is sent once; a failure raises `OSError`."""
import socket
import struct
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from clients.reported import wire
from harness.probe import Reader, Refused
from harness.probe import _exact as exact
from security.rights.messages import Messages

from .model import Entry, Marker, Record, Scan

Address = tuple[str, int]
Response = dict[str, Any]

TOPIC, BROKER, GROUP = 2, 4, 32
GROUP_COORDINATOR, TRANSACTION_COORDINATOR = 0, 1
EARLIEST_LOCAL, EARLIEST, LATEST = -4, -2, -1
OFFSET_OUT_OF_RANGE, CORRUPT_MESSAGE, NOT_ENOUGH_REPLICAS, POLICY_VIOLATION = 1, 2, 19, 44
TIMEOUT_SECONDS = 3.0
TRANSACTIONAL, CONTROL = 16, 32


class PartitionState(NamedTuple):
    leader: int
    epoch: int
    replicas: list[int]
    isr: list[int]


class TopicState(NamedTuple):
    id: str
    partitions: dict[int, PartitionState]


class Metadata(NamedTuple):
    brokers: dict[int, Address]
    topics: dict[str, TopicState]

    def states(self) -> dict[tuple[str, int], PartitionState]:
        return {(name, index): state for name, topic in self.topics.items() for index, state in topic.partitions.items()}


class Leader(NamedTuple):
    id: int
    epoch: int
    address: Address


def ok(what: str, row: Response) -> Response:
    if row["ErrorCode"]:
        raise Refused(f"{what} {row.get('ErrorMessage') or ''}".strip(), row["ErrorCode"])
    return row


class Client:
    """`addresses` returns the brokers that a request for the whole cluster may go to."""

    def __init__(self, messages: Messages, addresses: Callable[[], list[Address]]) -> None:
        self.messages, self.addresses = messages, addresses
        self.ids: dict[str, bytes] = {}
        self.turn = 0

    def exchange(self, connection: socket.socket, key: int, version: int, **body: Any) -> Response:
        frame = self.messages.request(key, version, body, self.ids)
        connection.sendall(struct.pack(">i", len(frame)) + frame)
        return self.messages.answer(key, version, exact(connection, struct.unpack(">i", exact(connection, 4))[0]))

    def call(self, at: Address | None, key: int, version: int, timeout: float = TIMEOUT_SECONDS, **body: Any) -> Response:
        if at is None:
            self.turn += 1
            addresses = self.addresses()
            at = addresses[self.turn % len(addresses)]
        with socket.create_connection(at, timeout) as connection:
            return self.exchange(connection, key, version, **body)

    def change(self, key: int, version: int, **body: Any) -> Response:
        """A request for the controller. One that was given up too early could take effect during a later step."""
        return self.call(None, key, version, 30, **body)

    def metadata(self, at: Address | None = None) -> Metadata:
        response = self.call(at, 3, 12, Topics=None, AllowAutoTopicCreation=False)
        self.ids |= {row["TopicId"].hex(): row["TopicId"] for row in response["Topics"]}
        topics = {row["Name"]: TopicState(row["TopicId"].hex(), {
            p["PartitionIndex"]: PartitionState(p["LeaderId"], p["LeaderEpoch"], p["ReplicaNodes"], p["IsrNodes"])
            for p in row["Partitions"]}) for row in response["Topics"]}
        return Metadata({row["NodeId"]: (row["Host"], row["Port"]) for row in response["Brokers"]}, topics)

    def leader(self, topic: str, index: int, at: Address | None = None) -> Leader:
        metadata = self.metadata(at)
        state = metadata.states().get((topic, index))
        if state is None or state.leader not in metadata.brokers:
            raise OSError(f"{topic}-{index} has no leader: {state}")
        return Leader(state.leader, state.epoch, metadata.brokers[state.leader])

    def coordinator(self, kind: int, key: str) -> Address:
        row = ok("FindCoordinator", self.call(None, 10, 4, KeyType=kind, CoordinatorKeys=[key])["Coordinators"][0])
        return row["Host"], row["Port"]

    def configs(self, at: Address | None, kind: int, name: str, keys: Sequence[str]) -> dict[str, str]:
        resource = {"ResourceType": kind, "ResourceName": name, "ConfigurationKeys": list(keys)}
        result = ok("DescribeConfigs", self.call(at, 32, 4, Resources=[resource])["Results"][0])
        return {row["Name"]: row["Value"] for row in result["Configs"]}

    def alter_configs(self, kind: int, name: str, configs: Mapping[str, str | None]) -> None:
        rows = [{"Name": key, "Value": value, "ConfigOperation": int(value is None)} for key, value in configs.items()]
        resource = {"ResourceType": kind, "ResourceName": name, "Configs": rows}
        at = self.metadata().brokers.get(int(name)) if kind == BROKER and name else None
        ok("IncrementalAlterConfigs", self.call(at, 44, 1, 30, Resources=[resource])["Responses"][0])

    def reassignments(self) -> list[Response]:
        return ok("ListPartitionReassignments", self.change(46, 0, TimeoutMs=10_000, Topics=None))["Topics"]

    def produce(self, at: Address, topic: str, index: int, batch: bytes, acks: int, transactional_id: str | None = None,
                version: int = 12) -> int:
        data = [{"Name": topic, "PartitionData": [{"Index": index, "Records": batch}]}]
        response = self.call(at, 0, version, TransactionalId=transactional_id, Acks=acks, TimeoutMs=2000, TopicData=data)
        return ok(f"Produce {topic}-{index}", response["Responses"][0]["PartitionResponses"][0])["BaseOffset"]

    def readable(self) -> set[str]:
        """The topic names of all ACLs."""
        response = self.call(None, 29, 3, ResourceTypeFilter=1, ResourceNameFilter=None, PatternTypeFilter=1, PrincipalFilter=None,
                             HostFilter=None, Operation=1, PermissionType=1)
        return {row["ResourceName"] for row in ok("DescribeAcls", response)["Resources"]}

    def quota(self) -> int | None:
        """The value of the only quota."""
        entries = ok("DescribeClientQuotas", self.call(None, 48, 1, Components=[]))["Entries"]
        return next((int(value["Value"]) for entry in entries for value in entry["Values"]), None)

    def offset(self, at: Address, topic: str, index: int, timestamp: int, is_committed: bool = False) -> int:
        topics = [{"Name": topic, "Partitions": [{"PartitionIndex": index, "Timestamp": timestamp}]}]
        response = self.call(at, 2, 8, ReplicaId=-1, IsolationLevel=int(is_committed), Topics=topics)
        return ok(f"ListOffsets {topic}-{index}", response["Topics"][0]["Partitions"][0])["Offset"]

    def committed(self, group: str, topic: str) -> dict[int, int]:
        response = self.call(self.coordinator(GROUP_COORDINATOR, group), 9, 7, GroupId=group, Topics=None)
        return {p["PartitionIndex"]: ok("OffsetFetch", p)["CommittedOffset"]
                for row in ok("OffsetFetch", response)["Topics"] if row["Name"] == topic for p in row["Partitions"]}

    def scan(self, topic: str, index: int) -> Scan:
        leader = self.leader(topic, index)
        start = position = self.offset(leader.address, topic, index, EARLIEST)
        entries: list[Entry] = []
        markers: list[Marker] = []
        while True:
            wanted = {"Partition": index, "CurrentLeaderEpoch": leader.epoch, "FetchOffset": position, "PartitionMaxBytes": 4 << 20}
            response = self.call(leader.address, 1, 12, 30, MaxBytes=4 << 20, IsolationLevel=1,
                                 Topics=[{"Topic": topic, "Partitions": [wanted]}])
            row = ok(f"Fetch {topic}-{index}@{position}", ok("Fetch", response)["Responses"][0]["Partitions"][0])
            if position >= row["LastStableOffset"]:
                return Scan(max(start, row["LogStartOffset"]), position, row["HighWatermark"], leader.epoch, entries, markers)
            found, end = committed_entries(row["Records"] or b"", row["AbortedTransactions"] or [])
            if end <= position:
                raise OSError(f"Fetch {topic}-{index}@{position} returns nothing below {row['LastStableOffset']}")
            entries += [entry for entry in found if entry.offset >= position]
            markers += markers_in(row["Records"])
            position = end


def encode(records: Sequence[Record], padding: int, producer: wire.Producer) -> bytes:
    """One batch. The records have the same timestamp, and their id as the key of their only header."""
    def sized(data: bytes | None) -> bytes:
        return wire.varint(-1) if data is None else wire.varint(len(data)) + data

    rows = b"".join(sized(b"\0\0" + wire.varint(delta) + sized(record.key.encode())
                          + sized(None if record.is_tombstone else bytes(padding))
                          + wire.varint(1) + sized(str(record.id).encode()) + sized(None))
                    for delta, record in enumerate(records))
    time = records[0].timestamp_ms
    body = struct.pack(">hiqqqhii", TRANSACTIONAL if producer.transaction else 0, len(records) - 1, time, time,
                       producer.id, producer.epoch, producer.sequence, len(records)) + rows
    return struct.pack(">qiibI", 0, len(body) + 9, -1, 2, wire.crc32c(body)) + body


def batches(data: bytes) -> Iterator[bytes]:
    """The whole ones."""
    at = 0
    while at + 12 <= len(data) and at + 61 <= (end := at + 12 + struct.unpack_from(">i", data, at + 8)[0]) <= len(data):
        yield data[at:end]
        at = end


def markers_in(data: bytes) -> list[Marker]:
    headers = (struct.unpack_from(">q13xh20xq", batch) for batch in batches(data))
    return [Marker(base, producer) for base, attributes, producer in headers if attributes & CONTROL]


def committed_entries(data: bytes, aborted: list[Response]) -> tuple[list[Entry], int]:
    """What Kafka's consumer makes of a read_committed response, and the offset that it fetches next."""
    waiting = sorted((row["FirstOffset"], row["ProducerId"]) for row in aborted)
    aborting, entries, end = set[int](), list[Entry](), -1
    for batch in batches(data):
        base, _, _, _, crc, attributes, last, _, _, producer, _, _, count = struct.unpack_from(">qiibIhiqqqhii", batch)
        if crc != wire.crc32c(batch[21:]):
            raise Refused(f"the checksum of the batch at {base}", CORRUPT_MESSAGE)
        end, reader = base + last + 1, Reader(batch[61:])
        while waiting and waiting[0][0] < end:
            aborting.add(waiting.pop(0)[1])
        for _ in range(count):
            _signed(reader), reader.take("b"), _signed(reader)
            offset, key, _ = base + _signed(reader), _field(reader), _field(reader)
            headers = [(_field(reader), _field(reader)) for _ in range(_signed(reader))]
            if attributes & CONTROL:
                if key == bytes(4):
                    aborting.discard(producer)
            elif not (attributes & TRANSACTIONAL and producer in aborting):
                entries.append(Entry(offset, int(headers[0][0])))
    return entries, end


def _signed(reader: Reader) -> int:
    number = reader.varint()
    return number >> 1 ^ -(number & 1)


def _field(reader: Reader) -> bytes:
    return reader.raw(max(_signed(reader), 0))
