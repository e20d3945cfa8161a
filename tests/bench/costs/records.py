"""Batches of JSON records, and a reader that checks what it gets."""
import gzip
import json
import struct
import time
from collections.abc import Callable, Iterable
from functools import partial
from random import Random

import crc32c
import lz4.frame
import snappy
import zstandard

from harness.probe import Reader
from pressure import wire
from pressure.connection import Connection, connect

from .server import CLIENT_ID, PARTITIONS, Server, WorkNotDone, expect

#: In the order of their ids.
CODECS: dict[str, Callable[[bytes], bytes]] = {
    "none": bytes, "gzip": gzip.compress, "snappy": snappy.compress,
    "lz4": partial(lz4.frame.compress, block_linked=False, store_size=False), "zstd": zstandard.compress}
#: Bits of a batch's attributes.
CODEC_MASK, TRANSACTIONAL, CONTROL = 0x07, 0x10, 0x20
#: Base offset, length, attributes, last offset delta and record count.
HEADER = struct.Struct(">qi9xhi30xi")
#: Where the bytes begin that a batch's length counts, and those that a broker does not change.
LENGTH_END, MAGIC_AT = 12, 16


def draw_value(random: Random) -> bytes:
    return json.dumps({"order": random.getrandbits(60), "customer": f"c-{random.getrandbits(20)}", "status": "paid",
                       "total": random.random(), "city": "Lyon", "note": "leave at the door"}).encode()


VALUES = [draw_value(Random(seed)) for seed in range(1000)]


def encode_records(keys: Iterable[bytes]) -> bytes:
    return b"".join(wire.record(index, key, VALUES[index % len(VALUES)]) for index, key in enumerate(keys))


def encode_batch(records: bytes, count: int, attributes: int = 0, producer: tuple[int, int, int] = (-1, -1, -1)) -> bytes:
    """`producer` is its id, epoch and sequence. `wire.batch` has none, and its CRC is too slow for a closed loop."""
    now = int(time.time() * 1000)
    checked = struct.pack(">hiqqqhii", attributes, count - 1, now, now, *producer, count) + records
    return bytes(8) + wire.sized(struct.pack(">ibI", -1, 2, crc32c.crc32c(checked)) + checked)


def build_batch(count: int, codec: str = "none") -> bytes:
    return encode_batch(CODECS[codec](encode_records([b""] * count)), count, list(CODECS).index(codec))


async def fill(server: Server, topic: str, batch: bytes, megabytes: float) -> int:
    """Writes about so much to a new topic, and returns the end offset of its partitions."""
    requests = max(1, round(megabytes * 1e6 / len(batch) / len(PARTITIONS)))
    frame = wire.produce(topic, PARTITIONS, batch).frame(CLIENT_ID)
    async with connect(server.address) as connection:
        for _ in range(requests):
            wire.check_produce(await connection.request(frame))
    return requests * HEADER.unpack_from(batch)[-1]


class Consumer:
    """Reads a topic from its start. If that has only copies of one `batch`, it need not walk through each response."""

    def __init__(self, connection: Connection, topic: str, batch: bytes = b"", is_committed: bool = False, partitions: range = PARTITIONS) -> None:
        self.connection = connection
        self.topic = topic
        self.batch = batch
        self.is_committed = is_committed
        self.partitions = partitions
        self.buffer = memoryview(bytearray())
        self.rewind()

    def rewind(self) -> None:
        self.positions = dict.fromkeys(self.partitions, 0)
        #: Without transaction markers.
        self.records = 0
        self.codecs: set[int] = set()
        #: The partition and first offset of each aborted transaction.
        self.aborted: set[tuple[int, int]] = set()

    async def read_to(self, end: int) -> float:
        """Returns the megabytes of whole batches."""
        size = 0
        while min(self.positions.values()) < end:
            size += await self.fetch()
        expect("the consumer's positions", set(self.positions.values()), {end})
        return size / 1e6

    async def fetch(self) -> int:
        await self.connection.send(wire.fetch_from(self.topic, self.positions, is_committed=self.is_committed).frame(CLIENT_ID))
        length = await self.connection.read_size()
        if length > len(self.buffer):
            self.buffer = memoryview(bytearray(2 * length))
        await self.connection.receive(self.buffer[:length])

        response = Reader(self.buffer[:length])
        response.raw(response.take("iih")[2])
        size = 0
        for _ in range(response.take("i")):
            partition, code, _, _ = response.take("ihqq")
            wire.check("Fetch", code)
            self.aborted.update((partition, first) for _, first in response.array(lambda: response.take("qq")))

            data = response.raw(max(response.take("i"), 0))
            size += self.skip(partition, data) if self.batch else self.walk(partition, data)
        return size

    def skip(self, partition: int, data: memoryview) -> int:
        """Compares the last whole batch with what was written."""
        batches = len(data) // len(self.batch)
        if not batches:
            return 0

        size = batches * len(self.batch)
        last = bytes(data[size - len(self.batch):size])
        expect("the last batch of a response", last[MAGIC_AT:], self.batch[MAGIC_AT:])

        base, *_, count = HEADER.unpack_from(last)
        self.positions[partition] += batches * count
        self.records += batches * count
        expect("the offset after a response", base + count, self.positions[partition])
        return size

    def walk(self, partition: int, data: memoryview) -> int:
        size = 0
        while size + HEADER.size <= len(data):
            base, length, attributes, last_delta, count = HEADER.unpack_from(data, size)
            if size + LENGTH_END + length > len(data):
                break
            if base < self.positions[partition]:
                raise WorkNotDone(f"offset {base} of {self.topic}-{partition} was served twice")

            size += LENGTH_END + length
            self.positions[partition] = base + last_delta + 1
            self.records += 0 if attributes & CONTROL else count
            self.codecs.add(attributes & CODEC_MASK)
        return size
