"""Producers. Each run has a topic of its own, so that a long warm-up does not fill the disk."""
import struct
from collections import deque
from dataclasses import dataclass
from functools import partial

from harness.node import until
from harness.probe import string
from pressure import wire
from pressure.connection import Connection, connect
from pressure.deployment import NODES, SETUP_SECONDS, TRANSACTION, retry
from pressure.groups import NO_TAGS
from pressure.wire import Request, compact, compact_array, int32, varint

from .records import (
    CODECS,
    TRANSACTIONAL,
    Consumer,
    build_batch,
    encode_batch,
    encode_records,
)
from .server import CLIENT_ID, PARTITIONS, Runs, Server, expect


async def produce(server: Server, codec: str, topic_codec: str | None = None) -> Runs:
    records = 100
    batch = build_batch(records, codec)

    async with connect(server.address) as connection:
        async def send(frame: bytes) -> int:
            wire.check_produce(await connection.request(frame))
            return len(PARTITIONS)

        while True:
            topic = server.create_topic({"compression.type": topic_codec or "producer"})
            frame = wire.produce(topic, PARTITIONS, batch).frame(CLIENT_ID)
            # A broker may create its files only now.
            batches = await send(frame)
            cost = await server.repeat(partial(send, frame))

            expect("end offsets", server.find_ends(topic), {(batches + cost.units) * records / len(PARTITIONS)})
            consumer = Consumer(connection, topic)
            await consumer.fetch()
            expect("stored codecs", consumer.codecs, {list(CODECS).index(topic_codec or codec)})

            server.delete_topics()
            yield cost


async def produce_replicated(server: Server) -> Runs:
    batch = build_batch(3400)
    rounds = server.scaled(30)

    async with connect(server.address) as connection:
        async def send(frames: list[bytes]) -> None:
            for frame in frames:
                wire.check_produce(await connection.request(frame))

        while True:
            topic = server.create_topic({"min.insync.replicas": "3"}, NODES)
            frames = [wire.produce(topic, [partition], batch, acks=-1).frame(CLIENT_ID) for partition in PARTITIONS]
            # Waits until the followers fetch.
            await send(frames)
            with server.measure() as cost:
                await send(frames * rounds)
                cost.units = rounds * len(frames) * len(batch) / 1e6

            for node in NODES:
                expect(f"bytes on node {node}", server.count_log_bytes(topic, node), (rounds + 1) * len(frames) * len(batch))
            server.delete_topics()
            yield cost


@dataclass
class Producer:
    transactional_id: str
    id: int
    epoch: int


class Transactions:
    """Of version 2 (KIP-890), as Kafka's Java client runs them. Each writes one batch to each partition."""

    #: They take turns, so that none has to wait for the markers of its last transaction.
    PRODUCERS = 32

    def __init__(self, server: Server, connection: Connection, records: int) -> None:
        self.server = server
        self.connection = connection
        self.count = records
        self.records = encode_records([b""] * records)
        self.producers = deque(retry(partial(self.register, server.choose_name())) for _ in range(self.PRODUCERS))
        #: As `Consumer.aborted`.
        self.aborted: set[tuple[int, int]] = set()

    def register(self, name: str) -> Producer:
        self.server.await_coordinator(name, TRANSACTION)
        _, code, producer_id, epoch = self.server.request(Request(22, 1, string(name) + int32(wire.TIMEOUT_MS))).take("ihqh")
        wire.check("InitProducerId", code)
        return Producer(name, producer_id, epoch)

    async def run(self, topic: str, commits: bool = True) -> int:
        self.producers.rotate()
        producer = self.producers[0]
        offsets = await self.write(producer, topic)
        if not commits:
            self.aborted.update(offsets.items())

        body = compact(producer.transactional_id) + struct.pack(">qh?", producer.id, producer.epoch, commits) + NO_TAGS
        response = await self.connection.request(Request(26, 5, body, is_flexible=True).frame(CLIENT_ID))
        response.tags()
        _, code, producer.id, producer.epoch = response.take("ihqh")
        wire.check("EndTxn", code)
        return 1

    async def write(self, producer: Producer, topic: str) -> dict[int, int]:
        """Returns the base offset in each partition."""
        # Each transaction has a new epoch, so its sequence starts at 0.
        batch = encode_batch(self.records, self.count, TRANSACTIONAL, (producer.id, producer.epoch, 0))
        rows = compact_array(int32(partition) + varint(len(batch) + 1) + batch + NO_TAGS for partition in PARTITIONS)
        topics = compact_array([compact(topic) + rows + NO_TAGS])
        body = compact(producer.transactional_id) + struct.pack(">hi", -1, wire.TIMEOUT_MS) + topics + NO_TAGS
        response = await self.connection.request(Request(0, 12, body, is_flexible=True).frame(CLIENT_ID))

        response.tags()
        response.varint()
        response.compact_string()
        offsets = {}
        for _ in range(response.varint() - 1):
            partition, code, base, _, _ = response.take("ihqqq")
            wire.check("Produce", code)
            offsets[partition] = base
            response.varint()
            response.compact_string()
            response.tags()
        return offsets

    def await_markers(self, topic: str, transactions: int) -> int:
        """Returns the end offset."""
        end = transactions * (self.count + 1)
        until(lambda: self.server.find_ends(topic) == {end}, SETUP_SECONDS, f"the last stable offset {end}", pause=0.05)
        return end


async def transact(server: Server) -> Runs:
    async with connect(server.address) as connection:
        transactions = Transactions(server, connection, records=1)
        while True:
            topic = server.create_topic()
            count = await transactions.run(topic)
            cost = await server.repeat(partial(transactions.run, topic))
            count += int(cost.units)

            consumer = Consumer(connection, topic, is_committed=True)
            await consumer.read_to(transactions.await_markers(topic, count))
            expect("records", consumer.records, count * len(PARTITIONS))
            expect("aborted transactions", consumer.aborted, set())

            server.delete_topics()
            yield cost
