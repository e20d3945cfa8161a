"""Pressures that produce."""
import asyncio
from collections.abc import Iterator
from contextlib import suppress

from harness import probe

from . import wire
from .connection import connect
from .deployment import NODES, SETUP_SECONDS, TARGET
from .load import Pressure
from .wire import KIB, MIB


class Producers(Pressure):
    """Each client repeats one of `frames`."""

    frames: list[bytes]

    def choose_pause(self, number: int) -> float:
        return 0

    async def run_client(self, number: int) -> None:
        frame = self.frames[number % len(self.frames)]
        async with connect(self.nodes.target) as connection:
            while self.continues(number):
                wire.check_produce(await connection.request(frame))
                self.count(number, len(frame) / 1e6 if self.unit == "MB" else 1)
                await asyncio.sleep(self.choose_pause(number))

    def spread(self, partitions: int, batch: bytes, acks: int = 1, configs: dict[str, str] | None = None) -> None:
        self.nodes.create_topic(self.name, [NODES] * partitions, configs)
        self.frames = [self.encode(wire.produce(self.name, [partition], batch, acks)) for partition in range(partitions)]


class GzipProducers(Producers):
    """100 producers send gzip batches of 2 MB of text."""

    name = "gzip-producers"
    clients = 100
    unit = "MB"
    can_saturate = True

    def prepare(self) -> None:
        self.spread(10, wire.text_batch(2000, is_gzip=True))


class Recompression(Producers):
    """100 producers send 900 KB of text to a topic that compresses it with gzip."""

    name = "recompression"
    clients = 100
    unit = "MB"
    can_saturate = True

    def prepare(self) -> None:
        self.spread(10, wire.text_batch(900), configs={"compression.type": "gzip"})


class DepartingProducers(Producers):
    """100 producers send five batches with acks=0 to a topic that compresses them, and close. All must arrive."""

    name = "departing-producers"
    clients = 100
    unit = "records"
    BATCHES = 5
    RECORDS = 100

    def prepare(self) -> None:
        self.spread(1, wire.text_batch(self.RECORDS), acks=0, configs={"compression.type": "gzip"})

    async def press(self) -> None:
        while self.holds():
            await super().press()
            while await asyncio.to_thread(probe.offset, self.nodes.target, self.name, 0, timeout=SETUP_SECONDS) < self.amount:
                await asyncio.sleep(0.05)

    async def run_client(self, number: int) -> None:
        async with connect(self.nodes.target) as connection:
            await connection.send(self.frames[0] * self.BATCHES)
        self.count(number, self.BATCHES * self.RECORDS)


class SharedPartition(Producers):
    """300 small producers share a partition with four whose large batches are recompressed."""

    name = "shared-partition"
    clients = 304
    SLOW_PRODUCERS = 4

    def prepare(self) -> None:
        self.spread(1, wire.text_batch(900), configs={"compression.type": "gzip"})
        small = self.encode(wire.produce(self.name, [0], wire.batch([(b"k", bytes(100))], is_gzip=True)))
        self.frames = self.frames * self.SLOW_PRODUCERS + [small] * self.clients

    def choose_pause(self, number: int) -> float:
        return 0 if number < self.SLOW_PRODUCERS else 0.1


class SlowFollower(Producers):
    """150 producers of 900 KB wait with acks=all for a follower whose fetches take 400 ms."""

    name = "slow-follower"
    clients = 150
    unit = "MB"
    FOLLOWER = 3
    DELAY_MS = 400

    def configure(self) -> None:
        # Only replication is slow: a slow link or process would also delay the node's controller.
        self.nodes.slow_nodes.add(self.FOLLOWER)
        self.nodes.settings[self.FOLLOWER] |= {"replica.fetch.min.bytes": str(1024 * MIB), "replica.fetch.wait.max.ms": str(self.DELAY_MS)}

    def prepare(self) -> None:
        self.spread(8, wire.plain_batch(900_000), acks=-1)

    def find_problems(self) -> Iterator[str]:
        yield from super().find_problems()

        # A fetch takes one batch of each partition.
        rate_max = sum(map(len, self.frames)) / 1000 / self.DELAY_MS
        if self.rate > 2 * rate_max:
            yield f"the follower was not slow: it took {self.rate:.0f} MB/s"


class LargeRequests(Pressure):
    """30 producers send 5 MB at once and at the same pace, in rounds."""

    name = "large-requests"
    clients = 30
    unit = "MB"
    largest_request = 5_000_000
    SLICE_BYTES = 64 * KIB
    SLICE_PAUSE_SECONDS = 0.002

    def prepare(self) -> None:
        partitions = range(self.largest_request // 1_000_000)
        self.nodes.create_topic(self.name, [[TARGET]] * len(partitions))
        self.frame = memoryview(self.encode(wire.produce(self.name, partitions, wire.plain_batch(1_000_000))))

    async def press(self) -> None:
        await super().press()
        while self.is_on:
            await asyncio.sleep(0.5)
            await super().press()

    async def run_client(self, number: int) -> None:
        async with connect(self.nodes.target) as connection:
            for start in range(0, len(self.frame), self.SLICE_BYTES):
                await connection.send(self.frame[start:start + self.SLICE_BYTES])
                await asyncio.sleep(self.SLICE_PAUSE_SECONDS)
            wire.check_produce(await connection.read_response())
        self.count(number, len(self.frame) / 1e6)


class HugeRequests(LargeRequests):
    """The same with 12 producers of 30 MB."""

    name = "huge-requests"
    clients = 12
    largest_request = 30_000_000


class SlowSenders(LargeRequests):
    """200 producers take three seconds for each request of 1 MB, and together exceed the request memory."""

    name = "slow-senders"
    clients = 200
    largest_request = 1_000_000
    SLICE_PAUSE_SECONDS = 0.2


class SilentSenders(Pressure):
    """120 producers fall silent before the end of a request of 1 MB, and return a second after they are disconnected."""

    name = "silent-senders"
    clients = 120

    def prepare(self) -> None:
        self.nodes.create_topic(self.name, [[TARGET]])
        self.frame = memoryview(self.encode(wire.produce(self.name, [0], wire.plain_batch(1_000_000))))

    async def press(self) -> None:
        clients = asyncio.create_task(super().press())
        while self.holds() and not clients.done():
            await asyncio.sleep(0.1)

        clients.cancel()
        with suppress(asyncio.CancelledError):
            await clients

    async def run_client(self, number: int) -> None:
        while True:
            async with connect(self.nodes.target) as connection:
                wire.check("ApiVersions", (await connection.request(self.encode(wire.API_VERSIONS))).take("h"))
                # This much fits into the sockets' buffers, also if the broker does not read.
                await connection.send(self.frame[:64 * KIB])
                self.count(number)

                with suppress(ConnectionError):
                    await connection.send(self.frame[64 * KIB:950_000])
                    await connection.read(1)
                    raise OSError("the broker responded to a partial request")
            await asyncio.sleep(1)


class ManySilentSenders(SilentSenders):
    """The same with 800, which exceed the whole memory budget."""

    name = "many-silent-senders"
    clients = 800
