"""Consumers of old records."""
import os
from pathlib import Path

from pressure.connection import connect

from .connections import connect_with_tls
from .records import Consumer, build_batch, fill
from .server import PARTITIONS, Cost, Runs, Server, WorkNotDone, expect
from .writes import Transactions

#: Of a topic that a run reads once.
MEGABYTES = 200
ABORT_EVERY = 5


async def read_repeatedly(server: Server, records: int) -> Runs:
    """Each fetch gets the 10 MB that the last one got."""
    batch = build_batch(records)
    topic = server.create_topic()
    end = await fill(server, topic, batch, 10)

    async with connect(server.address) as connection:
        consumer = Consumer(connection, topic, batch)

        async def read() -> float:
            consumer.rewind()
            return await consumer.read_to(end)

        while True:
            await server.let_records_age()
            yield await server.repeat(read)


async def read_once(server: Server, consumer: Consumer, end: int) -> Cost:
    consumer.rewind()
    await server.let_records_age()
    with server.measure() as cost:
        cost.units = await consumer.read_to(end)
    return cost


async def read_first(server: Server, records: int, uses_tls: bool = False) -> Runs:
    batch = build_batch(records)
    topic = server.create_topic()
    end = await fill(server, topic, batch, server.scaled(MEGABYTES))

    async with connect_with_tls(server) if uses_tls else connect(server.address) as connection:
        consumer = Consumer(connection, topic, batch)
        while True:
            yield await read_once(server, consumer, end)


def evict(segment: Path) -> None:
    with segment.open("rb") as file:
        # Dirty pages would stay.
        os.fdatasync(file)
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def count_disk_megabytes(server: Server) -> float:
    lines = Path(f"/proc/{server.broker.pids[0]}/io").read_text().splitlines()
    return int(dict(line.split(": ") for line in lines)["read_bytes"]) / 1e6


async def read_cold(server: Server) -> Runs:
    batch = build_batch(100)
    topic = server.create_topic()
    end = await fill(server, topic, batch, server.scaled(MEGABYTES))

    async with connect(server.address) as connection:
        consumer = Consumer(connection, topic, batch)
        while True:
            consumer.rewind()
            await server.let_records_age()
            for segment in server.list_segments(topic):
                evict(segment)

            with server.measure() as cost:
                before = count_disk_megabytes(server)
                cost.units = await consumer.read_to(end)

            from_disk = count_disk_megabytes(server) - before
            if from_disk < 0.8 * cost.units and not server.is_warming_up:
                raise WorkNotDone(f"only {from_disk:.0f} of {cost.units:.0f} MB came from the disk: set TMPDIR to a directory on one")
            yield cost


async def read_committed(server: Server) -> Runs:
    records = 100
    count = server.scaled(MEGABYTES * 1e6 / len(build_batch(records)) / len(PARTITIONS))
    topic = server.create_topic()

    async with connect(server.address) as connection:
        transactions = Transactions(server, connection, records)
        for number in range(count):
            await transactions.run(topic, commits=number % ABORT_EVERY != 0)
        end = transactions.await_markers(topic, count)

        consumer = Consumer(connection, topic, is_committed=True)
        while True:
            cost = await read_once(server, consumer, end)
            expect("records", consumer.records, count * records * len(PARTITIONS))
            expect("aborted transactions", consumer.aborted, transactions.aborted)
            yield cost
