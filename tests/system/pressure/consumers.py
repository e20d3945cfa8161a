"""Pressures that fetch."""
import asyncio
import os
import time

from harness.node import NotRun, until

from . import wire
from .connection import connect
from .deployment import SETUP_SECONDS, TARGET, retry
from .load import Pressure
from .wire import KIB, MIB


class CatchUp(Pressure):
    """200 consumers keep fetching 1 MiB of each of 50 partitions, in batches of 200 bytes."""

    name = "catch-up"
    clients = 200
    unit = "MB"
    can_saturate = True
    batch_bytes = 200
    #: librdkafka's socket.timeout.ms.
    TIMEOUT_SECONDS = 60

    def prepare(self) -> None:
        partitions = range(50)
        batch = wire.plain_batch(self.batch_bytes)
        batches = self.scaled(MIB // len(batch))
        self.nodes.create_topic(self.name, [[TARGET]] * len(partitions))
        self.nodes.fill(self.name, partitions, batch, batches)

        self.frame = self.encode(wire.fetch(self.name, partitions, 0))

    async def run_client(self, number: int) -> None:
        async with connect(self.nodes.target) as connection:
            while self.holds():
                began = time.monotonic()
                if size := (await connection.fetch(self.frame)).record_bytes:
                    self.count(number, size / 1e6)
                if time.monotonic() - began > self.TIMEOUT_SECONDS:
                    self.errors["a fetch took longer than a client waits"] += 1


class CatchUpLargeBatches(CatchUp):
    """The same in batches of 16 KB."""

    name = "catch-up-16k"
    batch_bytes = 16_000


class ImpatientConsumers(CatchUpLargeBatches):
    """200 consumers close their connections before the response to a fetch of 50 MiB, and try again."""

    name = "impatient-consumers"
    unit = "requests"
    can_saturate = False

    async def run_client(self, number: int) -> None:
        while self.continues(number):
            async with connect(self.nodes.target) as connection:
                wire.check("ApiVersions", (await connection.request(self.encode(wire.API_VERSIONS))).take("h"))
                await connection.send(self.frame)
                await asyncio.sleep(0.5)
            self.count(number)


class LargeTopic(Pressure):
    """A topic of 256 MiB, which exceeds the cache of tiered storage."""

    PARTITIONS = 16
    BATCH_BYTES = 64 * KIB

    def fill(self, configs: dict[str, str] | None = None) -> None:
        self.batches = self.scaled(256)
        self.nodes.create_topic(self.name, [[TARGET]] * self.PARTITIONS, configs)
        self.nodes.fill(self.name, range(self.PARTITIONS), wire.plain_batch(self.BATCH_BYTES), self.batches)


class ColdReads(LargeTopic):
    """100 consumers read records that are evicted from the page cache again and again."""

    name = "cold-reads"
    clients = 100
    unit = "MB"

    def prepare(self) -> None:
        self.fill()
        self.frames = [self.encode(wire.fetch(self.name, [partition], offset))
                       for partition in range(self.PARTITIONS) for offset in range(0, self.batches, MIB // self.BATCH_BYTES)]

        self.segments = list(self.nodes.data(TARGET).glob(f"{self.name}-*/*.log"))
        for path in self.segments:
            with path.open("rb") as file:
                os.fsync(file)

        self.evict()
        before = self.nodes.read_io("read_bytes")
        self.nodes.request(wire.fetch(self.name, range(self.PARTITIONS), 0))
        self.read_before = self.nodes.read_io("read_bytes")
        if self.segments and self.read_before == before:
            raise NotRun(f"the files in {self.nodes.directory} cannot be evicted from memory")

    def evict(self) -> None:
        for path in self.segments:
            with path.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    async def press(self) -> None:
        clients = asyncio.create_task(super().press())
        while not clients.done():
            await asyncio.to_thread(self.evict)
            await asyncio.wait([clients], timeout=0.2)
        await clients

        cold = (self.nodes.read_io("read_bytes") - self.read_before) / 1e6
        if cold < self.amount / 10:
            self.errors[f"only {cold:.0f} of {self.amount:.0f} MB came from the disk"] += 1

    async def run_client(self, number: int) -> None:
        position = number * len(self.frames) // self.clients
        async with connect(self.nodes.target) as connection:
            while self.continues(number):
                if size := (await connection.fetch(self.frames[position % len(self.frames)])).record_bytes:
                    position += 1
                    self.count(number, size / 1e6)


class StalledConsumers(LargeTopic):
    """200 consumers stop reading at the first record of a response of up to 50 MiB. One more keeps reading."""

    name = "stalled-consumers"
    clients = 201
    unit = "responses"

    def prepare(self) -> None:
        self.fill()

    async def run_client(self, number: int) -> None:
        # Spread over the topic and over time, so that responses share few cached records.
        partitions = [(number + index) % self.PARTITIONS for index in range(self.PARTITIONS)]
        offset = number * 37 % self.batches
        frame = self.encode(wire.fetch(self.name, partitions, offset, max_bytes=4 * MIB if number else MIB))
        await asyncio.sleep(number * 0.05)
        await (self.stall(number, frame) if number else self.keep_reading(frame))

    async def stall(self, number: int, frame: bytes) -> None:
        async with connect(self.nodes.target, has_small_buffers=True) as connection:
            while not (await connection.fetch(frame, stops_at_records=True)).record_bytes:
                await asyncio.sleep(0.1)
            self.count(number)

            # The broker may close the connection meanwhile.
            while self.holds():
                await asyncio.sleep(0.5)

    async def keep_reading(self, frame: bytes) -> None:
        async with connect(self.nodes.target) as connection:
            while self.holds():
                have_all_stalled = len(self.served | {0}) == self.clients
                if (await connection.fetch(frame)).record_bytes and have_all_stalled:
                    self.count(0)
                await asyncio.sleep(0.5)


class StalledTieredConsumers(StalledConsumers):
    """The same with records that are only in the bucket."""

    name = "stalled-tiered"

    def configure(self) -> None:
        self.nodes.as_vltava("remote storage").add_bucket()
        self.nodes.configure({"remote.log.manager.task.interval.ms": "500", "log.retention.check.interval.ms": "500"})

    def prepare(self) -> None:
        self.fill({"remote.storage.enable": "true"})
        vltava = self.nodes.as_vltava("remote storage")
        vltava.run_tool("configs", "--alter", "--topic", self.name, "--add-config", "local.retention.ms=1,segment.ms=1000")

        def is_remote() -> bool:
            starts = vltava.run_tool("get-offsets", "--topic", self.name, "--time", "earliest-local").splitlines()
            return sum(int(line.rpartition(":")[2]) >= self.batches for line in starts) == self.PARTITIONS
        until(lambda: retry(is_remote), SETUP_SECONDS, f"the upload of {self.name}", pause=0.5)


class WaitingFetch(Pressure):
    """A consumer waits up to 5 s for 1 MiB of a slow producer's records. The broker must not read them at each append."""

    name = "waiting-fetch"
    clients = 2
    unit = "MB"
    #: Received, verified and sent, and as much again.
    READS_MAX = 6
    #: For the quiet client's records and their replication.
    OTHER_MB_PER_SECOND = 2

    def prepare(self) -> None:
        self.clients = 2
        self.nodes.create_topic(self.name, [[TARGET]])

    async def press(self) -> None:
        began = time.monotonic()
        before = self.nodes.read_io("rchar")
        await super().press()

        read = (self.nodes.read_io("rchar") - before) / 1e6
        allowed = self.READS_MAX * self.amount + self.OTHER_MB_PER_SECOND * (time.monotonic() - began)
        if read > allowed and not self.is_paired:
            self.errors[f"the broker read {read:.0f} MB for {self.amount:.1f} MB of records; {allowed:.0f} are allowed"] += 1

    async def run_client(self, number: int) -> None:
        await (self.produce(number) if number else self.consume(number))

    async def produce(self, number: int) -> None:
        frame = self.encode(wire.produce(self.name, [0], wire.plain_batch(1000)))
        async with connect(self.nodes.target) as connection:
            while self.holds():
                wire.check_produce(await connection.request(frame))
                self.count(number, 0.001)
                await asyncio.sleep(0.004)

    async def consume(self, number: int) -> None:
        offset = 0
        async with connect(self.nodes.target) as connection:
            while self.continues(number):
                fetched = await connection.fetch(self.encode(wire.fetch(self.name, [0], offset, 2 * MIB, min_bytes=MIB, wait_ms=5000)))
                if fetched.record_bytes:
                    offset = fetched.high_watermark
                    self.count(number, 0)
