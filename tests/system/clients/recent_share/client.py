"""The requests that the cases send, encoded by Kafka's own schemas."""
import socket
import struct
import subprocess
import uuid
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from clients.reported import stage, wire
from harness.node import ROOT
from harness.probe import _exact as exact
from security.rights.messages import Messages

NONE, UNKNOWN_PARTITION, INVALID_GROUP_ID, UNSUPPORTED_VERSION = 0, 3, 24, 35
INVALID_CONFIG, INVALID_REQUEST, OUT_OF_ORDER_SEQUENCE, INVALID_PRODUCER_EPOCH = 40, 42, 45, 47
CONCURRENT_TRANSACTIONS, NON_EMPTY_GROUP, GROUP_ID_NOT_FOUND = 51, 68, 69
FENCED_LEADER_EPOCH, UNKNOWN_TOPIC_ID, INVALID_RECORD_STATE = 74, 100, 121
SESSION_NOT_FOUND, FENCED_STATE_EPOCH, INVALID_REGULAR_EXPRESSION = 122, 124, 128
GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
TOPIC, BROKER, GROUP = 2, 4, 32
SECONDS = 60
#: A group or transactional ID on each of the two partitions of an internal topic.
PROBES = ["probe-a", "probe-b"]

#: First offset, last offset, and the delivery count or the acknowledgement type.
Range = tuple[int, int, int]


class Target(NamedTuple):
    """The broker under test. `program` is None for Apache Kafka."""
    at: tuple[str, int]
    messages: Messages
    folder: Path
    program: Path | None


class Connection:
    def __init__(self, target: Target, ids: dict[str, bytes]) -> None:
        self.messages, self.ids = target.messages, ids
        self.socket = socket.create_connection(target.at, SECONDS)

    def call(self, key: int, version: int, **body: Any) -> dict:
        frame = self.messages.request(key, version, body, self.ids)
        self.socket.sendall(struct.pack(">i", len(frame)) + frame)
        return self.messages.answer(key, version, exact(self.socket, struct.unpack(">i", exact(self.socket, 4))[0]))


class Client:
    """One case's connections, topics and failed expectations. `name` is its group and transactional ID."""

    def __init__(self, target: Target, case: str) -> None:
        self.target, self.name = target, f"{case[:30]}-{uuid.uuid4().hex[:8]}"
        self.ids: dict[str, bytes] = {}
        self.failures: list[str] = []
        self.connections: list[Connection] = []
        self.call = self.connect().call

    def connect(self) -> Connection:
        self.connections.append(Connection(self.target, self.ids))
        return self.connections[-1]

    def close(self) -> None:
        for connection in self.connections:
            connection.socket.close()

    def expect(self, what: str, got: object, wanted: object) -> None:
        if got != wanted:
            self.failures.append(f"{what}: {got!r:.500}, not {wanted!r:.500}")

    @staticmethod
    def until(what: str, probe: Callable[[], Any]) -> Any:
        return stage.until(probe, what, SECONDS, pause=0.05)

    def await_coordinators(self) -> None:
        """Creates the three internal topics and waits until each of their partitions is loaded."""
        for kind in [0, 1]:
            self.call(10, 6, KeyType=kind, CoordinatorKeys=[self.name])
        self.until("the transaction coordinators",
                   lambda: all(wire.producer(self.target.at, key)[0] == NONE for key in PROBES))
        self.topic()

    def topic(self, partitions: int = 1, prefix: str = "", configs: dict[str, str] | None = None) -> str:
        name = f"{prefix}{self.name}-{len(self.ids)}"
        rows = [{"Name": key, "Value": value} for key, value in (configs or {}).items()]
        topic = {"Name": name, "NumPartitions": partitions, "ReplicationFactor": 1, "Configs": rows}
        created, = self.call(19, 7, Topics=[topic], timeoutMs=SECONDS * 1000)["Topics"]
        stage.equal(created["ErrorCode"], NONE, f"the creation of {name}")
        self.ids[name] = created["TopicId"]
        self.await_leaders(name, partitions)
        self.await_coordinators_know(name)
        return name

    def await_coordinators_know(self, topic: str) -> None:
        """Kafka publishes metadata to its coordinators after its replicas."""
        for group in PROBES:
            self.until(f"the coordinators know {topic}", partial(self.is_initialized, topic, group))

    def is_initialized(self, topic: str, group: str) -> bool:
        return self.alter_offsets({topic: {0: 0}}, group) == (NONE, [NONE])

    def await_leaders(self, topic: str, partitions: int) -> None:
        def is_led() -> bool:
            found, = self.call(61, 0, Topics=[{"Name": topic, "PartitionIndexes": list(range(partitions))}])["Topics"]
            return all(row["ErrorCode"] == NONE for row in found["Partitions"])
        self.until(f"the leaders of {topic}", is_led)

    def delete_topic(self, topic: str) -> None:
        self.call(20, 5, TopicNames=[topic], TimeoutMs=SECONDS * 1000)
        self.until(f"the deletion of {topic}", lambda: self.call(
            3, 12, Topics=[{"Name": topic}], AllowAutoTopicCreation=False)["Topics"][0]["ErrorCode"] == UNKNOWN_PARTITION)

    def produce(self, topic: str, count: int = 1, producer: wire.Producer | None = None, version: int = 12,
                partition: int = 0, **more: Any) -> int:
        """One batch: the error code."""
        producer = producer or wire.Producer()
        records = wire.batch([f"v{n}" for n in range(count)], producer=producer, **more)
        data = [{"Name": topic, "PartitionData": [{"Index": partition, "Records": records}]}]
        response = self.call(0, version, TransactionalId=producer.transaction, Acks=-1, TimeoutMs=30_000, TopicData=data)
        return response["Responses"][0]["PartitionResponses"][0]["ErrorCode"]

    def write(self, topic: str, count: int = 1, producer: wire.Producer | None = None, **more: Any) -> None:
        stage.equal(self.produce(topic, count, producer, **more), NONE, "the produce request")

    def queue(self, *batches: int, configs: dict[str, str] | None = None) -> str:
        """A topic with batches of these sizes, which the group reads from offset 0 with these configs."""
        topic = self.topic()
        for count in batches:
            self.write(topic, count)
        stage.equal(self.alter_offsets({topic: {0: 0}}), (NONE, [NONE]), "setting the start offset")
        if configs:
            self.configure(GROUP, self.name, configs)
        return topic

    def alter_config(self, kind: int, name: str, configs: dict, dry_run: bool = False) -> int:
        """A value of None deletes the key."""
        rows = [{"Name": key, "Value": value, "ConfigOperation": int(value is None)} for key, value in configs.items()]
        resource = {"ResourceType": kind, "ResourceName": name, "Configs": rows}
        return self.call(44, 1, Resources=[resource], ValidateOnly=dry_run)["Responses"][0]["ErrorCode"]

    def describe_config(self, kind: int, name: str) -> dict[str, dict]:
        resource = {"ResourceType": kind, "ResourceName": name, "ConfigurationKeys": None}
        return {row["Name"]: row for row in self.call(32, 4, Resources=[resource])["Results"][0]["Configs"]}

    def configure(self, kind: int, name: str, configs: dict[str, str]) -> None:
        stage.equal(self.alter_config(kind, name, configs), NONE, f"setting {configs}")

        def is_described() -> bool:
            found = self.describe_config(kind, name)
            return all(found.get(key, {}).get("Value") == value for key, value in configs.items())
        self.until(f"the description of {configs}", is_described)

    def alter_offsets(self, offsets: dict[str, dict[int, int]], group: str | None = None) -> tuple[int, list[int]]:
        topics = [{"TopicName": topic, "Partitions": [{"PartitionIndex": p, "StartOffset": at} for p, at in rows.items()]}
                  for topic, rows in offsets.items()]
        response = self.call(91, 0, GroupId=group or self.name, Topics=topics)
        return response["ErrorCode"], [p["ErrorCode"] for topic in response["Responses"] for p in topic["Partitions"]]

    def offsets(self) -> dict[tuple[str, int], tuple[int, int]]:
        """The group's start offset and lag by partition."""
        group, = self.call(90, 1, Groups=[{"GroupId": self.name, "Topics": None}])["Groups"]
        stage.equal(group["ErrorCode"], NONE, "describing the offsets")
        return {(topic["TopicName"], p["PartitionIndex"]): (p["StartOffset"], p["Lag"])
                for topic in group["Topics"] for p in topic["Partitions"]}

    def describe(self, group: str | None = None) -> dict:
        return self.call(77, 1, GroupIds=[self.name if group is None else group])["Groups"][0]

    def tool(self, name: str, *words: object) -> stage.Done:
        program, (host, port) = self.target.program, self.target.at
        command = [str(program or ROOT / "scripts/peer/kafka-tool"), name]
        done = subprocess.run([*command, "--bootstrap-server", f"{host}:{port}", *map(str, words)], text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, stdin=subprocess.DEVNULL,
                              timeout=300, check=False)
        return stage.Done(done.returncode, done.stdout, 0)


class Member:
    """A share consumer of partition 0 of one topic, on a connection of its own."""

    def __init__(self, client: Client, topic: str, member_id: str | None = None) -> None:
        self.client, self.topic, self.id = client, topic, member_id or uuid.uuid4().hex[:22]
        self.connection = client.connect()
        self.epoch = self.session_epoch = 0
        self.assigned: dict[bytes, list[int]] = {}

    def heartbeat(self, topics: list[str] | None = None, epoch: int | None = None) -> dict:
        response = self.connection.call(76, 1, GroupId=self.client.name, MemberId=self.id, SubscribedTopicNames=topics,
                                        MemberEpoch=self.epoch if epoch is None else epoch)
        if response["ErrorCode"] == NONE:
            self.epoch = response["MemberEpoch"]
            if response["Assignment"] is not None:
                rows = response["Assignment"]["TopicPartitions"]
                self.assigned = {row["TopicId"]: sorted(row["Partitions"]) for row in rows}
        return response

    def await_assignment(self, partitions: dict[str, list[int]]) -> None:
        wanted = {self.client.ids[topic]: rows for topic, rows in partitions.items()}
        self.client.until(f"the assignment {partitions}", lambda: self.heartbeat() and self.assigned == wanted)

    def join(self) -> Member:
        stage.equal(self.heartbeat([self.topic])["ErrorCode"], NONE, "joining")
        self.await_assignment({self.topic: [0]})
        return self

    def send(self, key: int, acks: Sequence[Range], version: int = 2, **fields: Any) -> dict:
        batches = [{"FirstOffset": first, "LastOffset": last, "AcknowledgeTypes": [kind]} for first, last, kind in acks]
        topics = [{"TopicId": self.topic, "Partitions": [{"PartitionIndex": 0, "AcknowledgementBatches": batches}]}]
        body: dict[str, Any] = {"GroupId": self.client.name, "MemberId": self.id,
                                "ShareSessionEpoch": self.session_epoch, "Topics": topics} | fields
        response = self.connection.call(key, version, **body)
        if response["ErrorCode"] == NONE:
            self.session_epoch = body["ShareSessionEpoch"] + 1
        return response

    def request(self, acks: Sequence[Range] = (), **fields: Any) -> dict:
        """ShareFetch."""
        defaults = {"MaxWaitMs": 0, "MinBytes": 1, "MaxBytes": 1 << 20, "MaxRecords": 500, "BatchSize": 500}
        return self.send(78, acks, **defaults | fields)

    def poll(self, wait_ms: int = 300, **fields: Any) -> list[Range]:
        response = self.request(MaxWaitMs=wait_ms, **fields)
        stage.equal([response["ErrorCode"], *(p["ErrorCode"] for p in partitions_of(response) if p["ErrorCode"])],
                    [NONE], "the errors of the fetch")
        return [(row["FirstOffset"], row["LastOffset"], row["DeliveryCount"])
                for partition in partitions_of(response) for row in partition["AcquiredRecords"]]

    def fetch(self, **fields: Any) -> list[Range]:
        """Polls until records are acquired."""
        return self.client.until("acquired records", lambda: self.poll(**fields))

    def acknowledge(self, *acks: Range, **fields: Any) -> int:
        response = self.send(79, acks, **fields)
        return response["ErrorCode"] or next((p["ErrorCode"] for p in partitions_of(response)), NONE)

    def close_session(self) -> None:
        stage.equal(self.acknowledge(ShareSessionEpoch=-1), NONE, "closing the session")


def partitions_of(response: dict) -> list[dict]:
    return [partition for topic in response["Responses"] for partition in topic["Partitions"]]
