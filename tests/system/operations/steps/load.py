"""Clients that write while an operator works."""
import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress

import confluent_kafka

from clients.reported import wire
from harness.cluster import Node

from ..client import TIMEOUT_SECONDS, Client, encode, ok
from ..model import Partition, Pending, Record, Violation
from ..script import TOPICS, Skip, step
from ..watch import STALL_SECONDS, Stopwatch
from ..world import World, micros, now_ms
from .producers import Producers, new_records

#: The acks of each concurrent producer.
ACKS = {"none": [], "acks1": [1, 1], "mixed": [1, -1, 1]}
LOADS = list(ACKS)
#: Each writer has ids of its own, so that it needs no lock.
RECORDS_MAX = 2000
#: With this padding, each batch takes a fetch of its own if the layout has `fetch_kib=1`.
BACKLOG_PADDING, BACKLOG_RECORDS = 500, 400


class Writer(threading.Thread):
    """A producer without retries, on one connection to the leader. Only `merge` touches the model."""

    def __init__(self, world: World, partition: Partition, acks: int, padding: int = 0) -> None:
        super().__init__()
        self.client = Client(world.client.messages, world.client.addresses)
        self.partition = partition
        self.acks = acks
        self.padding = padding
        self.prefix = world.part(Producers).name("load")
        self.first_id = world.model.record_count
        world.model.record_count += RECORDS_MAX
        self.records: list[Record] = []
        self.is_over = threading.Event()

    def run(self) -> None:
        while not self.is_over.is_set() and len(self.records) < RECORDS_MAX:
            # It slows down, so that its records last for a long operation.
            self.write(RECORDS_MAX, lambda: self.is_over.wait(0.05 * (len(self.records) / RECORDS_MAX) ** 2))
            self.is_over.wait(0.05)

    def write(self, count: int, is_enough: Callable[[], bool]) -> None:
        """Until it has sent `count` records in all, or a request fails."""
        # A failed request may still arrive after later ones, so each connection is another producer.
        producer = f"{self.prefix}-{len(self.records)}"
        name, index = self.partition.topic.name, self.partition.index
        with suppress(OSError):
            leader = self.client.leader(name, index)
            with closing(socket.create_connection(leader.address, TIMEOUT_SECONDS)) as connection:
                while len(self.records) < count and not is_enough():
                    self.send(connection, producer, leader.epoch)

    def send(self, connection: socket.socket, producer: str, epoch: int) -> None:
        number = self.first_id + len(self.records)
        record = Record(number, producer, f"load-{number}", now_ms(), acks=self.acks, sent=(micros(), micros()))
        self.records.append(record)

        batch = encode([record], self.padding, wire.Producer())
        data = [{"Name": self.partition.topic.name, "PartitionData": [{"Index": self.partition.index, "Records": batch}]}]
        response = self.client.exchange(connection, 0, 11, TransactionalId=None, Acks=self.acks, TimeoutMs=2000, TopicData=data)
        record.offset = ok("Produce", response["Responses"][0]["PartitionResponses"][0])["BaseOffset"]
        record.at_risk_in = epoch if self.acks == 1 else None
        record.sent = record.sent[0], micros()

    def merge(self) -> None:
        self.partition.records |= {record.id: record for record in self.records}


def has_space(world: World) -> bool:
    return all(world.deployment.used_percent(node.id) < 50 for node in world.deployment.brokers())


@contextmanager
def concurrent_clients(world: World, load: str) -> Iterator[None]:
    """They write to the partition that was used last. Nothing may compare it meanwhile."""
    partition = world.focus
    if not partition or partition not in world.model.partitions() or not has_space(world):
        yield
        return

    writers = [Writer(world, partition, acks) for acks in ACKS[load]]
    for writer in writers:
        writer.start()
    try:
        yield
    finally:
        for writer in writers:
            writer.is_over.set()
        for writer in writers:
            writer.join()
            writer.merge()
    if writers:
        world.log(f"acknowledged meanwhile: {[sum(record.offset is not None for record in writer.records) for writer in writers]}")


@contextmanager
def librdkafka_producer(world: World, partition: Partition, bootstrap: Node) -> Iterator[Callable[[Stopwatch | None], None]]:
    """Yields a function that writes a record, within the manual's bound if it is given a stopwatch."""
    host, port = bootstrap.address
    producer = confluent_kafka.Producer({"bootstrap.servers": f"{host}:{port}", "enable.idempotence": True, "log_level": 0})
    name = world.part(Producers).name("librdkafka")

    def send(pause: Stopwatch | None) -> None:
        (record,) = new_records(world, partition, name, [name])
        began = micros()

        def note(error: object, message: confluent_kafka.Message) -> None:
            record.offset = None if error else message.offset()
            record.sent = began, micros()

        def await_delivery() -> None:
            if not producer.flush(0.2):
                return
            if pause and world.is_settled and pause.exceeds(STALL_SECONDS):
                raise Violation("client-not-redirected", f"librdkafka writes nothing to {partition}, which has enough replicas")
            raise Pending("stuck-write", f"librdkafka writes nothing to {partition}")

        producer.produce(partition.topic.name, b"", record.key, partition.index, on_delivery=note,
                         timestamp=record.timestamp_ms, headers=[(str(record.id), None)])
        world.insist("write", await_delivery, heals=pause is None)

    try:
        yield send
    finally:
        producer.purge()
        producer.flush(0)


@step("degraded", 5, topic=TOPICS)
def produce_backlog(world: World, topic: str) -> None:
    """With acks=1, which a partition accepts below min ISR too: the records are then above its high watermark."""
    writer = Writer(world, world.partition(topic, 0), 1, BACKLOG_PADDING)
    if not has_space(world):
        raise Skip

    deadline = time.monotonic() + TIMEOUT_SECONDS
    while len(writer.records) < BACKLOG_RECORDS and time.monotonic() < deadline:
        writer.write(BACKLOG_RECORDS, lambda: False)
        time.sleep(0.05)
    writer.merge()
