"""A moderate, mixed load in which nothing keeps its name, to find what grows with time."""
import asyncio
import itertools
import statistics
from collections.abc import Iterator

from harness import probe
from harness.probe import string

from . import wire
from .connection import connect
from .deployment import NODES, SETUP_SECONDS, TRANSACTION
from .groups import ClassicMember, ConsumerMember, ShareMember
from .load import Pressure
from .storms import ScramStorm, TlsStorm
from .watch import count_descriptors, read_usage
from .wire import MIB, Request

COORDINATOR_LOAD_IN_PROGRESS = 14
#: State must expire early in the first half, or it would look like a leak.
EXPIRIES = {
    "offsets.retention.minutes": "1", "offsets.retention.check.interval.ms": "10000",
    "transactional.id.expiration.ms": "60000", "transaction.remove.expired.transaction.cleanup.interval.ms": "10000",
    "producer.id.expiration.ms": "60000", "producer.id.expiration.check.interval.ms": "10000",
    # Kept topics would grow for a day, like a leak.
    "vltava.topic.undelete.ms": "0",
    "log.retention.check.interval.ms": "10000", "log.segment.delete.delay.ms": "1000",
}
#: From the third quarter to the fourth, a median may grow by this share and this amount.
GROWTH_MAX = 0.03
NOISE = {"MiB": 4, "threads": 2, "descriptors": 8}


class Churn(Pressure):
    """Clients, groups, transactional ids and topics come and go. Memory, threads and descriptors must level off."""

    name = "churn"
    clients = 40
    unit = "lifetimes"

    def configure(self) -> None:
        self.nodes.configure(EXPIRIES)
        self.tls = TlsStorm(self.nodes)
        self.scram = ScramStorm(self.nodes)
        self.tls.configure()
        self.scram.configure()

    def prepare(self) -> None:
        self.scram.prepare()
        self.nodes.create_topic(self.name, [NODES] * 4, {"segment.bytes": str(8 * MIB), "retention.bytes": str(32 * MIB)})
        self.batches = [wire.plain_batch(200), wire.plain_batch(100_000), wire.text_batch(100, is_gzip=True)]
        self.serials = itertools.count()
        self.samples: dict[tuple[int, str], list[float]] = {(node, kind): [] for node in NODES for kind in NOISE}

    async def press(self) -> None:
        clients = asyncio.create_task(super().press())
        with (self.nodes.directory / "usage.csv").open("w", buffering=1) as file:
            print("seconds", "node", *NOISE, sep=",", file=file)
            while self.is_on:
                for node in NODES:
                    usage = read_usage(self.nodes.pid(node))
                    values = [round(usage.memory_mib, 1), usage.threads, count_descriptors(self.nodes.pid(node))]
                    print(round(usage.at), node, *values, sep=",", file=file)
                    for kind, value in zip(NOISE, values, strict=True):
                        self.samples[node, kind].append(value)
                await asyncio.sleep(1)
        await clients

    async def run_client(self, number: int) -> None:
        jobs = [self.use_records, self.use_classic_group, self.use_consumer_group, self.use_share_group, self.use_transactional_id,
                self.use_secure_listeners]
        job = jobs[number % len(jobs)] if number else self.use_topic
        while self.continues(number):
            await job(f"{self.name}-{next(self.serials)}")
            self.count(number)
            await asyncio.sleep(0.5)

    async def use_records(self, name: str) -> None:
        partition = next(self.serials) % 4
        offset = await asyncio.to_thread(probe.offset, self.nodes.target, self.name, partition, timeout=SETUP_SECONDS)
        async with connect(self.nodes.target) as connection:
            for batch in self.batches:
                wire.check_produce(await connection.request(wire.produce(self.name, [partition], batch, acks=-1).frame(name)))
            await connection.fetch(wire.fetch(self.name, [partition], offset).frame(name))

    async def use_topic(self, name: str) -> None:
        await asyncio.to_thread(self.nodes.create_topic, name, [NODES] * 2)
        await asyncio.to_thread(self.nodes.fill, name, range(2), self.batches[0])
        deletion = Request(20, 3, wire.array([string(name)]) + wire.int32(wire.TIMEOUT_MS))
        wire.check_named("DeleteTopics", await asyncio.to_thread(self.nodes.request, deletion))

    async def use_classic_group(self, name: str) -> None:
        async with connect(await asyncio.to_thread(self.nodes.find_coordinator, name)) as connection:
            member = ClassicMember(connection, name, self.name)
            await member.join()
            await member.leave()
            wire.check_commit(await connection.request(wire.commit(name, self.name, range(4)).frame(name)))

    async def use_consumer_group(self, name: str) -> None:
        async with connect(await asyncio.to_thread(self.nodes.find_coordinator, name)) as connection:
            await self.visit(ConsumerMember(connection, name, self.name))
            wire.check_commit(await connection.request(wire.commit(name, self.name, range(4)).frame(name)))

    async def use_share_group(self, name: str) -> None:
        async with connect(await asyncio.to_thread(self.nodes.find_coordinator, name)) as connection:
            await self.visit(ShareMember(connection, name, self.name))
            # Share groups do not expire.
            wire.check_named("DeleteGroups", await connection.request(Request(42, 1, wire.array([string(name)])).frame(name)))

    async def visit(self, member: ConsumerMember) -> None:
        while not member.has_partitions:
            await member.heartbeat()
            await asyncio.sleep(0.5)
        await member.leave()

    async def use_transactional_id(self, name: str) -> None:
        frame = Request(22, 1, string(name) + wire.int32(60_000)).frame(name)
        async with connect(await asyncio.to_thread(self.nodes.find_coordinator, name, TRANSACTION)) as connection:
            # That is also the response while the broker waits for a block of producer ids.
            while (code := (await connection.request(frame)).take("ih")[1]) == COORDINATOR_LOAD_IN_PROGRESS:
                await asyncio.sleep(0.1)
            wire.check("InitProducerId", code)

    async def use_secure_listeners(self, _: str) -> None:
        await self.tls.shake_hands()
        await self.scram.user.authenticate()

    def summarize(self, node: int, kind: str) -> list[float]:
        """The median of each quarter."""
        values = self.samples[node, kind]
        return [statistics.median(values[len(values) * quarter // 4:len(values) * (quarter + 1) // 4 + 1]) for quarter in range(4)]

    def describe(self) -> Iterator[str]:
        yield from super().describe()
        for node in NODES:
            rows = (f"{kind} {' '.join(f'{value:.0f}' for value in self.summarize(node, kind))}" for kind in NOISE)
            yield f"node {node} by quarter: {'; '.join(rows)}"

    def find_problems(self) -> Iterator[str]:
        yield from super().find_problems()
        for node, kind in self.samples:
            _, _, third, fourth = self.summarize(node, kind)
            if fourth > third * (1 + GROWTH_MAX) + NOISE[kind]:
                yield f"node {node} grew from {third:.0f} to {fourth:.0f} {kind} in the second half"
