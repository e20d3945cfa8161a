"""What a case works with: its group, its topics, and members of each protocol that send raw requests."""
import struct
from collections.abc import Iterable
from typing import Any

from clients.reported import wire
from clients.reported.stage import equal, until
from harness.probe import Reader, string

from .cluster import Cluster, Fields

NONE, ILLEGAL_GENERATION, INCONSISTENT_GROUP_PROTOCOL, UNKNOWN_MEMBER_ID = 0, 22, 23, 25
REBALANCE_IN_PROGRESS, INVALID_CONFIG, INVALID_REQUEST, GROUP_ID_NOT_FOUND = 27, 40, 42, 69
MEMBER_ID_REQUIRED, GROUP_MAX_SIZE_REACHED, GROUP_SUBSCRIBED_TO_TOPIC, UNKNOWN_TOPIC_ID = 79, 81, 86, 100
UNRELEASED_INSTANCE_ID, STALE_MEMBER_EPOCH = 111, 113
BROKER_RESOURCE, GROUP_RESOURCE = 4, 32
#: The longest assignment interval that a group may set: no case takes that long.
LONG_INTERVAL_MS = 15_000

#: Partitions, or tasks, as pairs of a topic or subtopology and a number.
Partitions = set[tuple[str, int]]


def grouped(partitions: Iterable[tuple[str, int]]) -> dict[str, list[int]]:
    out: dict[str, list[int]] = {}
    for name, number in partitions:
        out.setdefault(name, []).append(number)
    return out


def whole(name: str, count: int) -> Partitions:
    return {(name, number) for number in range(count)}


class Stage:
    def __init__(self, cluster: Cluster, group: str) -> None:
        self.cluster, self.group, self.at, self.ask = cluster, group, cluster.at, cluster.ask

    def topic(self, suffix: str = "in", partitions: int = 1) -> str:
        name = f"{self.group}-{suffix}"
        self.cluster.create(name, [1] * partitions)
        return name

    def topics(self) -> set[str]:
        return {topic["Name"] for topic in self.ask("Metadata", 12, Topics=None)["Topics"]}

    def alter(self, key: str, value: object) -> int:
        """Sets a config of the group: the error code."""
        return int(wire.alter(self.at, GROUP_RESOURCE, self.group, **{key: value})[0])

    def configure(self, key: str, value: object) -> None:
        equal(self.alter(key, value), NONE, f"setting {key}")
        until(lambda: self.configs().get(key) == str(value), f"the new {key}")

    def configs(self) -> dict[str, str]:
        resource = {"ResourceType": GROUP_RESOURCE, "ResourceName": self.group, "ConfigurationKeys": None}
        result, = self.ask("DescribeConfigs", 4, Resources=[resource])["Results"]
        return {entry["Name"]: entry["Value"] for entry in result["Configs"]}

    def commit(self, topic: str, offset: int = 1, partition: int = 0, member: str = "", epoch: int = -1,
               version: int = 9, **more: Any) -> int:
        row = {"PartitionIndex": partition, "CommittedOffset": offset}
        response = self.ask("OffsetCommit", version, GroupId=self.group, MemberId=member,
                            GenerationIdOrMemberEpoch=epoch, **more,
                            Topics=[{"Name": topic, "TopicId": topic, "Partitions": [row]}])
        return int(response["Topics"][0]["Partitions"][0]["ErrorCode"])

    def keep(self, topic: str) -> None:
        """Commits an offset without membership: an empty group without offsets expires."""
        equal(self.commit(topic), NONE, "a commit without membership")

    def fetch(self, topic: str, partition: int = 0, version: int = 9) -> tuple[int, int]:
        """The error code and the committed offset."""
        asked = {"Name": topic, "TopicId": topic, "PartitionIndexes": [partition]}
        group, = self.ask("OffsetFetch", version, Groups=[{"GroupId": self.group, "Topics": [asked]}])["Groups"]
        row = group["Topics"][0]["Partitions"][0]
        return row["ErrorCode"], row["CommittedOffset"]

    def delete_offset(self, topic: str) -> int:
        response = self.ask("OffsetDelete", 0, GroupId=self.group,
                            Topics=[{"Name": topic, "Partitions": [{"PartitionIndex": 0}]}])
        return int(response["ErrorCode"] or response["Topics"][0]["Partitions"][0]["ErrorCode"])

    def listed(self) -> tuple[str, str] | None:
        """The group's type and state."""
        groups = self.ask("ListGroups", 5)["Groups"]
        return next(((g["GroupType"].lower(), g["GroupState"]) for g in groups if g["GroupId"] == self.group), None)

    def describe(self, api: str = "ConsumerGroupDescribe") -> Fields:
        group, = self.ask(api, 1, GroupIds=[self.group])["Groups"]
        equal(group["ErrorCode"], NONE, api)
        return dict(group)

    def named(self, assignment: Fields) -> Partitions:
        names = {topic_id: name for name, topic_id in list(self.cluster.ids.items())}
        return {(names[t["TopicId"]], p) for t in assignment["TopicPartitions"] for p in t["Partitions"]}

    def tool(self, name: str, words: str) -> tuple[int, str]:
        return self.cluster.tool(name, words.split())


class Consumer:
    """A member with the consumer protocol (KIP-848)."""

    def __init__(self, stage: Stage, name: str, topics: list[str], instance: str | None = None) -> None:
        self.stage, self.id, self.topics, self.instance = stage, name, topics, instance
        self.epoch = 0
        self.assigned: Partitions = set()

    def send(self, **fields: Any) -> int:
        """A heartbeat: the error code."""
        body = {"GroupId": self.stage.group, "MemberId": self.id, "MemberEpoch": self.epoch,
                "InstanceId": self.instance} | fields
        self.response = self.stage.ask("ConsumerGroupHeartbeat", 1, **body)
        if self.response["ErrorCode"] == NONE:
            self.epoch = self.response["MemberEpoch"]
            if self.response["Assignment"] is not None:
                self.assigned = self.stage.named(self.response["Assignment"])
        return int(self.response["ErrorCode"])

    def beat(self, **fields: Any) -> Consumer:
        equal(self.send(**fields), NONE, f"the heartbeat of {self.id}")
        return self

    def try_join(self, **fields: Any) -> int:
        return self.send(MemberEpoch=0, RebalanceTimeoutMs=60_000, SubscribedTopicNames=self.topics,
                         TopicPartitions=[], **fields)

    def join(self, **fields: Any) -> Consumer:
        equal(self.try_join(**fields), NONE, f"the join of {self.id}")
        return self

    def acknowledge(self, owned: Partitions | None = None) -> Consumer:
        """Reports that it owns `owned`, by default its assignment."""
        topics = grouped(self.assigned if owned is None else owned).items()
        return self.beat(TopicPartitions=[{"TopicId": name, "Partitions": numbers} for name, numbers in topics])

    def settle(self, count: int, *others: Consumer) -> Consumer:
        """It and `others` reconcile until it has `count` partitions and the group is stable."""
        def stable() -> bool:
            for member in (*others, self):
                member.acknowledge()
            return len(self.assigned) == count and self.stage.describe()["GroupState"] == "Stable"
        until(stable, f"{count} partitions for {self.id}")
        return self


def subscription(topics: list[str]) -> bytes:
    """ConsumerProtocolSubscription, version 0."""
    return bytes(struct.pack(">h", 0) + wire.array([string(topic) for topic in topics]) + struct.pack(">i", -1))


def assignment(partitions: Iterable[tuple[str, int]]) -> bytes:
    """ConsumerProtocolAssignment, version 0, in the order given."""
    rows = [string(name) + wire.array([struct.pack(">i", n) for n in numbers])
            for name, numbers in grouped(partitions).items()]
    return bytes(struct.pack(">h", 0) + wire.array(rows) + struct.pack(">i", -1))


class Classic:
    """A member with the classic protocol."""

    def __init__(self, stage: Stage, metadata: bytes, instance: str | None = None) -> None:
        self.stage, self.metadata, self.instance = stage, metadata, instance
        self.id, self.generation = "", -1

    def ask(self, api: str, version: int, **fields: Any) -> Fields:
        return self.stage.ask(api, version, GroupId=self.stage.group, MemberId=self.id,
                              GroupInstanceId=self.instance, **fields)

    def try_join(self) -> int:
        response = self.ask("JoinGroup", 9, SessionTimeoutMs=60_000, RebalanceTimeoutMs=60_000,
                            ProtocolType="consumer", Protocols=[{"Name": "range", "Metadata": self.metadata}])
        if response["ErrorCode"] in (NONE, MEMBER_ID_REQUIRED):
            self.id, self.generation = response["MemberId"], response["GenerationId"]
        return self.try_join() if response["ErrorCode"] == MEMBER_ID_REQUIRED else int(response["ErrorCode"])

    def join(self) -> Classic:
        equal(self.try_join(), NONE, "JoinGroup")
        return self

    def sync(self, own: Iterable[tuple[str, int]] = ()) -> Partitions:
        """SyncGroup; a leader assigns `own` to itself. Returns the member's assignment."""
        response = self.ask("SyncGroup", 5, GenerationId=self.generation, ProtocolType="consumer",
                            ProtocolName="range", Assignments=[{"MemberId": self.id, "Assignment": assignment(own)}])
        equal(response["ErrorCode"], NONE, "SyncGroup")
        reader = Reader(response["Assignment"])
        reader.take("h")
        topics = reader.array(lambda: (reader.string(), reader.array(lambda: reader.take("i"))))
        return {(name, number) for name, numbers in topics for number in numbers}

    def heartbeat(self) -> int:
        return int(self.ask("Heartbeat", 4, GenerationId=self.generation)["ErrorCode"])

    def leave(self) -> None:
        equal(self.ask("LeaveGroup", 2)["ErrorCode"], NONE, "LeaveGroup")


def subtopology(sources: Iterable[str] = (), name: str = "0", changelogs: Iterable[str] = (),
                sinks: Iterable[str] = (), repartitions: Iterable[str] = ()) -> Fields:
    return {"SubtopologyId": name, "SourceTopics": list(sources), "RepartitionSinkTopics": list(sinks),
            "StateChangelogTopics": [{"Name": topic} for topic in changelogs],
            "RepartitionSourceTopics": [{"Name": topic} for topic in repartitions]}


class Streams:
    """A member with the streams protocol (KIP-1071), in a process of its own."""
    ROLES = ("ActiveTasks", "StandbyTasks", "WarmupTasks")

    def __init__(self, stage: Stage, name: str, *subtopologies: Fields, instance: str | None = None) -> None:
        self.stage, self.id, self.instance = stage, name, instance
        self.topology = {"Epoch": 0, "Subtopologies": list(subtopologies)}
        self.epoch, self.endpoint_epoch = 0, -1
        self.tasks: dict[str, list[Fields]] = {role: [] for role in self.ROLES}
        #: The active partitions by the port of each endpoint, as last received.
        self.endpoints: dict[int, Partitions] = {}

    def send(self, version: int = 1, **fields: Any) -> int:
        """A heartbeat: the error code."""
        body = {"GroupId": self.stage.group, "MemberId": self.id, "MemberEpoch": self.epoch,
                "InstanceId": self.instance, "EndpointInformationEpoch": self.endpoint_epoch} | fields
        response = self.response = self.stage.ask("StreamsGroupHeartbeat", version, **body)
        if response["ErrorCode"] == NONE:
            self.epoch, self.endpoint_epoch = response["MemberEpoch"], response["EndpointInformationEpoch"]
            if response["ActiveTasks"] is not None:
                self.tasks = {role: response[role] for role in self.ROLES}
            if response["PartitionsByUserEndpoint"] is not None:
                self.endpoints = {
                    e["UserEndpoint"]["Port"]: {(t["Topic"], p) for t in e["ActivePartitions"] for p in t["Partitions"]}
                    for e in response["PartitionsByUserEndpoint"]}
        return int(response["ErrorCode"])

    def beat(self, **fields: Any) -> Streams:
        equal(self.send(**fields), NONE, f"the heartbeat of {self.id}")
        return self

    def try_join(self, **fields: Any) -> int:
        first: Fields = {"MemberEpoch": 0, "RebalanceTimeoutMs": 60_000, "Topology": self.topology,
                         "ProcessId": self.instance or self.id, "ClientTags": [], **{role: [] for role in self.ROLES}}
        return self.send(**first | fields)

    def join(self, **fields: Any) -> Streams:
        equal(self.try_join(**fields), NONE, f"the join of {self.id}")
        return self

    def acknowledge(self) -> Streams:
        return self.beat(**self.tasks)

    def held(self, role: str = "ActiveTasks") -> Partitions:
        return {(task["SubtopologyId"], p) for task in self.tasks[role] for p in task["Partitions"]}

    def statuses(self) -> list[int]:
        return [status["StatusCode"] for status in self.response["Status"]]

    def settle(self, count: int, *others: Streams) -> Streams:
        """It and `others` reconcile until it has `count` active tasks and the group is stable."""
        def stable() -> bool:
            for member in (*others, self):
                member.acknowledge()
            return len(self.held()) == count and self.stage.listed() == ("streams", "Stable")
        until(stable, f"{count} tasks for {self.id}")
        return self
