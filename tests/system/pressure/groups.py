"""Pressures on the group coordinator."""
import asyncio
import struct
from base64 import urlsafe_b64encode
from uuid import uuid4

from harness.probe import Reader, Refused, string

from . import wire
from .connection import Connection, connect
from .deployment import NODES, retry
from .load import Pressure
from .wire import Request, array, compact, int32, sized

REBALANCE_IN_PROGRESS = 27
#: In flexible versions.
NULL, NO_TAGS, EMPTY_ARRAY = b"\0", b"\0", b"\1"


class ClassicMember:
    def __init__(self, connection: Connection, group: str, topic: str) -> None:
        self.connection = connection
        self.group = group
        self.topic = topic
        self.id = ""
        self.generation = -1
        self.is_leader = False

    async def send(self, api: str, key: int, version: int, body: bytes) -> Reader:
        response = await self.connection.request(Request(key, version, string(self.group) + body).frame(self.topic))
        wire.check(api, response.take("ih")[1])
        return response

    async def join(self) -> None:
        subscription = bytes(2) + array([string(self.topic)]) + int32(-1)
        protocols = string("consumer") + array([string("range") + sized(subscription)])
        response = await self.send("JoinGroup", 11, 3, struct.pack(">ii", 45_000, wire.TIMEOUT_MS) + string(self.id) + protocols)

        self.generation = response.take("i")
        _, leader, self.id = (response.string() for _ in range(3))
        self.is_leader = leader == self.id
        members = response.array(lambda: (response.string(), response.raw(response.take("i"))))

        assignments = array(string(member) + sized(bytes(2) + array([string(self.topic) + array([int32(partition)])]) + int32(-1))
                            for partition, (member, _) in enumerate(members))
        response = await self.send("SyncGroup", 14, 1, int32(self.generation) + string(self.id) + assignments)
        if response.take("i") <= 0:
            raise OSError("SyncGroup returned no assignment")

    async def heartbeat(self) -> None:
        await self.send("Heartbeat", 12, 1, int32(self.generation) + string(self.id))

    async def leave(self) -> None:
        await self.send("LeaveGroup", 13, 1, string(self.id))


class ConsumerMember:
    """Of KIP-848."""

    API = "ConsumerGroupHeartbeat"
    KEY = 68

    def __init__(self, connection: Connection, group: str, topic: str) -> None:
        self.connection = connection
        self.group = group
        self.topic = topic
        self.id = urlsafe_b64encode(uuid4().bytes).decode().rstrip("=")
        self.epoch = 0
        #: Encoded: a request has the same layout as a response.
        self.assignment = EMPTY_ARRAY
        self.has_partitions = False

    def encode_state(self, topics: bytes) -> bytes:
        return NULL + NULL + int32(wire.TIMEOUT_MS if self.epoch == 0 else -1) + topics + NULL + NULL + self.assignment

    async def heartbeat(self) -> None:
        topics = wire.varint(2) + compact(self.topic) if self.epoch == 0 else NULL
        body = compact(self.group) + compact(self.id) + int32(self.epoch) + self.encode_state(topics) + NO_TAGS
        response = await self.connection.request(Request(self.KEY, 1, body, is_flexible=True).frame(self.topic))

        response.tags()
        wire.check(self.API, response.take("ih")[1])
        response.compact_string()
        response.compact_string()
        self.epoch, _, has_assignment = response.take("iib")

        if has_assignment > 0:
            start = response.at
            rows = response.compact_array(lambda: (response.raw(16), response.compact_array(lambda: response.take("i")), response.tags()))
            self.assignment = response.data[start:response.at]
            self.has_partitions = any(partitions for _, partitions, _ in rows)

    async def leave(self) -> None:
        self.epoch = -1
        await self.heartbeat()


class ShareMember(ConsumerMember):
    API = "ShareGroupHeartbeat"
    KEY = 76

    def encode_state(self, topics: bytes) -> bytes:
        return NULL + topics


class GroupPressure(Pressure):
    partitions = 1000

    def prepare(self) -> None:
        self.partitions = self.scaled(self.partitions)
        self.nodes.create_topic(self.name, [[NODES[partition % len(NODES)]] for partition in range(self.partitions)])
        self.group = self.nodes.choose_key(self.name)
        self.coordinator = self.nodes.find_coordinator(self.group)

        # Waits until the coordinator has loaded.
        retry(lambda: wire.check_commit(self.nodes.request(wire.commit(self.group, self.name, [0]), self.coordinator)))


class Committers(GroupPressure):
    """500 clients commit ten offsets of one group, as fast as they can."""

    name = "committers"
    clients = 500
    can_saturate = True
    partitions = 10

    async def run_client(self, number: int) -> None:
        frame = self.encode(wire.commit(self.group, self.name, range(self.partitions)))
        async with connect(self.coordinator) as connection:
            while self.continues(number):
                wire.check_commit(await connection.request(frame))
                self.count(number)


class PipelinedCommitters(GroupPressure):
    """200 clients of one group each send five commits without waiting. The last one must count."""

    name = "pipelined-commits"
    clients = 200
    partitions = 200
    PIPELINED = 5

    async def run_client(self, number: int) -> None:
        fetch = self.encode(Request(9, 1, string(self.group) + array([string(self.name) + array([int32(number)])])))
        last = 0
        async with connect(self.coordinator) as connection:
            while self.continues(number):
                offsets = range(last + 1, last + 1 + self.PIPELINED)
                last = offsets[-1]
                await connection.send(b"".join(self.encode(wire.commit(self.group, self.name, [number], offset)) for offset in offsets))
                for _ in offsets:
                    wire.check_commit(await connection.read_response())

                response = await connection.request(fetch)
                response.take("i")
                response.string()
                if response.take("iiq")[2] != last:
                    raise OSError("an earlier commit has overwritten a later one")
                self.count(number, self.PIPELINED)


class ClassicRebalances(GroupPressure):
    """1,000 members join a classic group, whose leader starts one rebalance after the other."""

    name = "classic-rebalances"
    clients = 1000
    unit = "assignments"

    async def run_client(self, number: int) -> None:
        async with connect(self.coordinator) as connection:
            member = ClassicMember(connection, self.group, self.name)
            while self.holds():
                try:
                    await member.join()
                    self.count(number)
                    await self.stay(member)
                except Refused as error:
                    if error.code != REBALANCE_IN_PROGRESS:
                        raise
            await member.leave()

    async def stay(self, member: ClassicMember) -> None:
        while self.holds():
            await asyncio.sleep(1)
            if member.is_leader and self.is_on:
                return
            await member.heartbeat()


class ConsumerRebalance(GroupPressure):
    """1,000 members join a KIP-848 group at once. A tenth of them are replaced whenever they have a partition."""

    name = "consumer-rebalances"
    clients = 1000
    unit = "assignments"

    async def run_client(self, number: int) -> None:
        async with connect(self.coordinator) as connection:
            while self.holds():
                member = ConsumerMember(connection, self.group, self.name)
                while not member.has_partitions:
                    await member.heartbeat()
                    await asyncio.sleep(1)
                self.count(number)

                while self.holds() and (number % 10 or not self.is_on):
                    await member.heartbeat()
                    await asyncio.sleep(1)
                await member.leave()


class ShareGroups(GroupPressure):
    """2,500 new share groups at once, with one partition in each internal topic."""

    name = "share-groups"
    clients = 2500
    unit = "groups"
    partitions = 3

    def configure(self) -> None:
        self.nodes.configure({"offsets.topic.num.partitions": "1", "share.coordinator.state.topic.num.partitions": "1"})

    async def run_client(self, number: int) -> None:
        async with connect(self.coordinator) as connection:
            member = ShareMember(connection, f"{self.name}-new-{number}", self.name)
            await member.heartbeat()
            while not member.has_partitions:
                await asyncio.sleep(2)
                await member.heartbeat()

            self.count(number)
            await member.leave()
