"""Consumer groups and share groups."""
import asyncio
import struct
from contextlib import AsyncExitStack

from harness.probe import Reader, string
from pressure import wire
from pressure.connection import connect
from pressure.deployment import retry
from pressure.groups import EMPTY_ARRAY, NO_TAGS, ClassicMember, ShareMember
from pressure.wire import MIB, Request, array, compact, compact_array, int32

from .records import Consumer, build_batch, fill
from .server import (
    CLIENT_ID,
    GROUP_CONFIG,
    PARTITIONS,
    Runs,
    Server,
    WorkNotDone,
    expect,
)

GROUPS = 50
#: Produce requests between two commits of a group.
COMMIT_EVERY = 20
ACCEPT = b"\1"


def fetch_offsets(server: Server, group: str, topic: str) -> set[int]:
    response = server.request(Request(9, 1, string(group) + array([string(topic) + array(map(int32, PARTITIONS))])))
    response.take("i")
    response.string()

    offsets = set()
    for _ in range(response.take("i")):
        offsets.add(response.take("iq")[1])
        response.string()
        wire.check("OffsetFetch", response.take("h"))
    return offsets


def choose_group(server: Server, topic: str) -> str:
    """A new one, whose coordinator has loaded."""
    group = server.choose_name()
    server.await_coordinator(group)
    retry(lambda: fetch_offsets(server, group, topic))
    return group


async def commit_offsets(server: Server) -> Runs:
    topic = server.create_topic()
    group = choose_group(server, topic)
    offset = 0

    async with connect(server.address) as connection:
        async def commit() -> int:
            nonlocal offset
            offset += 1
            wire.check_commit(await connection.request(wire.commit(group, topic, PARTITIONS, offset).frame(CLIENT_ID)))
            return 1

        while True:
            cost = await server.repeat(commit)
            expect("committed offsets", fetch_offsets(server, group, topic), {offset})
            yield cost


async def fan_out(server: Server) -> Runs:
    """Each group has one member, which reads all partitions after each produce request."""
    records = 10
    batch = build_batch(records)
    topic = server.create_topic()
    frame = wire.produce(topic, PARTITIONS, batch).frame(CLIENT_ID)
    groups = [choose_group(server, topic) for _ in range(GROUPS)]
    end = 0

    async with AsyncExitStack() as stack:
        producer = await stack.enter_async_context(connect(server.address))
        consumers = [Consumer(await stack.enter_async_context(connect(server.address)), topic, batch) for _ in groups]
        members = [ClassicMember(consumer.connection, group, topic) for consumer, group in zip(consumers, groups, strict=True)]

        async def commit(member: ClassicMember) -> None:
            request = wire.commit(member.group, topic, PARTITIONS, end, member.generation, member.id)
            wire.check_commit(await member.connection.request(request.frame(CLIENT_ID)))
            await member.heartbeat()

        async def deliver() -> float:
            nonlocal end
            megabytes = 0.0
            for _ in range(COMMIT_EVERY):
                end += records
                reads = asyncio.gather(*(consumer.read_to(end) for consumer in consumers))
                # Sends the fetches first: consumers that keep up wait in the broker.
                await asyncio.sleep(0)
                wire.check_produce(await producer.request(frame))
                megabytes += sum(await reads)

            await asyncio.gather(*map(commit, members))
            return megabytes

        while True:
            await asyncio.gather(*(member.join() for member in members))
            cost = await server.repeat(deliver)

            # Their sessions would expire during another broker's warm-up.
            for member in members:
                await member.leave()
                member.id = ""
                expect("committed offsets", fetch_offsets(server, member.group, topic), {end})
            yield cost


class ShareSession:
    """Accepts records with the next fetch, as Kafka's Java client does. Each must come once, and in order."""

    MAX_RECORDS = 500
    CLOSING_EPOCH = -1

    def __init__(self, member: ShareMember, record_bytes: float) -> None:
        self.member = member
        self.topic_id = member.assignment[1:17]
        self.record_bytes = record_bytes
        self.epoch = 0
        self.acquired = dict.fromkeys(PARTITIONS, 0)
        self.accepted = dict(self.acquired)

    def encode_partition(self, partition: int) -> bytes:
        first, end = self.accepted[partition], self.acquired[partition]
        ranges = [struct.pack(">qq", first, end - 1) + compact_array([ACCEPT]) + NO_TAGS] if first < end else []
        return int32(partition) + compact_array(ranges) + NO_TAGS

    async def fetch(self) -> None:
        changed = [partition for partition in PARTITIONS if self.epoch == 0 or self.accepted[partition] < self.acquired[partition]]
        topics = compact_array([self.topic_id + compact_array(map(self.encode_partition, changed)) + NO_TAGS])
        limits = struct.pack(">iiiiii", self.epoch, 500, 1, 50 * MIB, self.MAX_RECORDS, self.MAX_RECORDS)
        body = compact(self.member.group) + compact(self.member.id) + limits + topics + EMPTY_ARRAY + NO_TAGS
        response = await self.member.connection.request(Request(78, 1, body, is_flexible=True).frame(CLIENT_ID))
        self.accepted = dict(self.acquired)
        self.epoch += 1

        response.tags()
        wire.check("ShareFetch", response.take("ih")[1])
        response.compact_string()
        response.take("i")
        for _ in range(response.varint() - 1):
            response.raw(len(self.topic_id))
            response.compact_array(lambda: self.read_partition(response))
            response.tags()

    def read_partition(self, response: Reader) -> None:
        partition = response.take("i")
        for what in ["ShareFetch", "the acknowledgement"]:
            wire.check(what, response.take("h"))
            response.compact_string()
        response.take("ii")
        response.tags()
        size = len(response.raw(max(response.varint() - 1, 0)))

        for (first, last, deliveries), _ in response.compact_array(lambda: (response.take("qqh"), response.tags())):
            expect("the first acquired offset and its deliveries", (first, deliveries), (self.acquired[partition], 1))
            self.acquired[partition] = last + 1
        response.tags()

        if size < round((self.acquired[partition] - self.accepted[partition]) * self.record_bytes):
            raise WorkNotDone("a ShareFetch response lacks acquired records")

    async def close(self) -> None:
        self.epoch = self.CLOSING_EPOCH
        await self.fetch()


async def share(server: Server) -> Runs:
    """In each run a new group works through the same backlog."""
    records = 10
    batch = build_batch(records)
    topic = server.create_topic()
    end = await fill(server, topic, batch, server.scaled(100))

    while True:
        group = choose_group(server, topic)
        server.set_config(GROUP_CONFIG, group, "share.auto.offset.reset", "earliest")
        await server.let_records_age()

        async with connect(server.address) as connection:
            member = ShareMember(connection, group, topic)
            while not member.has_partitions:
                await asyncio.sleep(0.1)
                await member.heartbeat()

            session = ShareSession(member, len(batch) / records)
            with server.measure() as cost:
                while min(session.acquired.values()) < end:
                    await session.fetch()
                await session.close()
                cost.units = sum(session.accepted.values()) / 1000
            await member.leave()
        yield cost
