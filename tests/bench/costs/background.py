"""Work that no client waits for. Its end is read from the files, because polling a broker would cost it CPU."""
import filecmp
from collections.abc import Sequence
from functools import cache, partial
from pathlib import Path

from harness import probe
from harness.node import until
from pressure import wire
from pressure.connection import connect
from pressure.deployment import SETUP_SECONDS, TARGET, retry
from pressure.groups import NO_TAGS
from pressure.wire import Request, compact, compact_array, int32

from .records import Consumer, build_batch, encode_batch, encode_records, fill
from .server import CLIENT_ID, PARTITIONS, TOPIC_CONFIG, Cost, Runs, Server, expect

FOLLOWER = 2
BATCH_KEYS = 100


def reassign(server: Server, topic: str, replicas: Sequence[int]) -> None:
    rows = compact_array(int32(partition) + compact_array(map(int32, replicas)) + NO_TAGS for partition in PARTITIONS)
    body = int32(wire.TIMEOUT_MS) + compact_array([compact(topic) + rows + NO_TAGS]) + NO_TAGS
    wire.check("AlterPartitionReassignments", server.request(Request(45, 0, body, is_flexible=True)).take("ih")[1])


async def rebuild_replica(server: Server, records: int) -> Runs:
    batch = build_batch(records)
    topic = server.create_topic({"min.insync.replicas": "1"})
    end = await fill(server, topic, batch, server.scaled(200))
    size = end // records * len(batch) * len(PARTITIONS)

    def is_in_sync() -> bool:
        return all(FOLLOWER in row["isr"] for row in probe.metadata(server.address, [topic], SETUP_SECONDS)[2][topic].values())

    while True:
        await server.let_records_age()
        with server.measure() as cost:
            reassign(server, topic, [TARGET, FOLLOWER])
            until(lambda: server.count_log_bytes(topic, FOLLOWER) >= size, SETUP_SECONDS, "the new replicas", pause=0.02)
            until(is_in_sync, SETUP_SECONDS, "the expansion of the ISR", pause=0.1)
            cost.units = size / 1e6

        pairs = zip(server.list_segments(topic), server.list_segments(topic, FOLLOWER), strict=True)
        expect("segments that differ", [copy for original, copy in pairs if not filecmp.cmp(original, copy, shallow=False)], [])

        reassign(server, topic, [TARGET])
        server.await_deletion(topic, [FOLLOWER])
        yield cost


@cache
def build_updates(keys: int) -> list[bytes]:
    """All keys, and then every second one again, so that the cleaner cannot just drop whole batches."""
    names = [b"key-%09d" % key for key in [*range(keys), *range(0, keys, 2)]]
    return [encode_batch(encode_records(names[first:first + BATCH_KEYS]), BATCH_KEYS) for first in range(0, len(names), BATCH_KEYS)]


def has_shrunk(segment: Path, size: int) -> bool:
    try:
        return segment.stat().st_size < size
    except FileNotFoundError:
        return False  # It is being replaced.


async def compact_log(server: Server) -> Runs:
    # A segment has at least 1 MiB.
    keys = max(server.scaled(2500), 25) * 2 * BATCH_KEYS
    batches = build_updates(keys)
    size = sum(map(len, batches))

    async with connect(server.address) as connection:
        while True:
            # One more batch closes the segment.
            topic = server.create_topic({"segment.bytes": str(size)}, partitions=range(1))
            for batch in [*batches, batches[0]]:
                wire.check_produce(await connection.request(wire.produce(topic, [0], batch).frame(CLIENT_ID)))
            segment = server.list_segments(topic)[0]
            await server.let_records_age()

            with server.measure() as cost:
                server.set_config(TOPIC_CONFIG, topic, "cleanup.policy", "compact")
                until(partial(has_shrunk, segment, size), SETUP_SECONDS, "the compaction", pause=0.01)
                cost.units = size / 1e6

            consumer = Consumer(connection, topic, partitions=range(1))
            await consumer.read_to((len(batches) + 1) * BATCH_KEYS)
            expect("records after the compaction", consumer.records, keys + BATCH_KEYS)

            server.delete_topics()
            yield cost


async def recover(server: Server) -> Runs:
    """All CPU of the new process, until each partition has taken a write: a broker may open its logs only then."""
    records = 10
    batch = build_batch(records)

    while True:
        topic = server.create_topic()
        server.settle()
        end = await fill(server, topic, batch, server.scaled(200))

        server.broker.kill_and_restart()
        expect("end offsets", retry(partial(server.find_ends, topic)), {end})
        wire.check_produce(server.request(wire.produce(topic, PARTITIONS, batch)))
        cost = Cost(1, *server.broker.cpu())

        async with connect(server.address) as connection:
            await Consumer(connection, topic, batch).read_to(end + records)
        server.delete_topics()
        yield cost
