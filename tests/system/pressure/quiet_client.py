"""The quiet client's process: BOOTSTRAP GROUP TRANSACTIONAL_ID normal|slow. See `quiet.py`.

It responds to each line of its input with a line of JSON. Records are sent at a fixed rate, whatever the responses
do, so a pause of the broker counts for each record that it delays.
"""
import json
import os
import struct
import sys
import threading
import time
from collections.abc import Callable
from functools import partial
from typing import Any

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)

from .quiet import OPERATIONS, PARTITIONS, TOPIC, TRANSACTION_TOPIC

RECORDS_PER_SECOND = 100
#: Coprime to the partitions, so that each gets large records.
LARGE_EVERY = 40
ABORT_EVERY = 5
PAUSE_SECONDS = 0.1
READ_TIMEOUT_SECONDS = 30
SLOWDOWN = 15
SLOW_TIMEOUT_MS = 900_000


def encode(number: int, topic: str) -> bytes:
    size = 100_000 if topic == TOPIC and number % LARGE_EVERY == 0 else 100
    return struct.pack(">i", number) * (size // 4)


def decode(message: Any) -> int:
    """The number of a record, or -1 if its value is corrupt."""
    number = int.from_bytes(message.value()[:4], "big", signed=True)
    return number if message.value() == encode(number, message.topic()) else -1


class Client:
    def __init__(self, bootstrap: str, group: str, transactional_id: str, pace: str) -> None:
        is_slow = pace == "slow"
        self.slowdown = SLOWDOWN if is_slow else 1
        # By default the client would add up to 10 s of its own to a pause.
        patient = {"message.timeout.ms": SLOW_TIMEOUT_MS, "transaction.timeout.ms": SLOW_TIMEOUT_MS, "reconnect.backoff.max.ms": 1000} if is_slow else {}
        self.config = {"bootstrap.servers": bootstrap, "client.id": "quiet", "socket.nagle.disable": True}
        self.producer = Producer(self.config | patient | {"acks": "all", "enable.idempotence": True, "linger.ms": 0})
        self.transactor = Producer(self.config | patient | {"transactional.id": transactional_id, "linger.ms": 0})
        self.config |= {"group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest", "check.crcs": True}
        self.consumer = Consumer(self.config | {"on_commit": self.finish_commit})

        self.is_running = True
        self.problems: list[str] = []
        #: What a failover may cause.
        self.disturbances: set[str] = set()
        #: For each operation, when it began and how long it took.
        self.timings: dict[str, list[tuple[float, float]]] = {operation: [] for operation in OPERATIONS}
        self.sent_at: list[float] = []
        #: Record numbers by partition and offset.
        self.acknowledged: dict[tuple[int, int], int] = {}
        self.delivered: dict[tuple[int, int], int] = {}
        #: By partition: the last record that the group has received, and the offset after it.
        self.last_delivered = [-1] * PARTITIONS
        self.positions = [0] * PARTITIONS
        self.is_committing = False
        self.commit_began = 0.0
        self.committed_offsets = [0] * PARTITIONS
        self.committed_transactions: list[int] = []

        self.threads = [threading.Thread(target=self.guard, args=[job], name=job.__name__, daemon=True)
                        for job in [self.produce, self.transact, self.consume]]
        for thread in self.threads:
            thread.start()

    def guard(self, job: Callable[[], None]) -> None:
        try:
            job()
        except KafkaException as error:
            self.problems.append(f"failed to {job.__name__}: {error}")

    def record(self, operation: str, began: float) -> None:
        self.timings[operation].append((began, time.monotonic() - began))

    def produce(self) -> None:
        began = time.monotonic()
        while self.is_running:
            number = len(self.sent_at)
            self.sent_at.append(time.monotonic())
            self.producer.produce(TOPIC, encode(number, TOPIC), partition=number % PARTITIONS, on_delivery=partial(self.acknowledge, number))
            while (rest := began + (number + 1) * self.slowdown / RECORDS_PER_SECOND - time.monotonic()) > 0:
                self.producer.poll(max(rest, 0.001))
        self.producer.flush()

    def acknowledge(self, number: int, error: Any, message: Any) -> None:
        if error:
            self.problems.append(f"failed to produce: {error}")
            return

        self.record("produce", self.sent_at[number])
        if self.acknowledged.setdefault((message.partition(), message.offset()), number) != number:
            self.problems.append("two records were acknowledged with one offset")

    def consume(self) -> None:
        self.consumer.subscribe([TOPIC], on_revoke=lambda *_: self.disturbances.add("the group lost its partitions"))
        while self.threads[0].is_alive() or len(self.delivered) < len(self.acknowledged) or self.is_committing:
            self.commit_if_due()
            if (message := self.consumer.poll(0.1)) is None:
                continue
            if message.error():
                self.problems.append(f"failed to consume: {message.error()}")
                continue

            number = decode(message)
            partition = message.partition()
            if number <= self.last_delivered[partition]:
                self.disturbances.add("the group received a record again or out of order")

            self.record("delivery", self.sent_at[number])
            self.delivered[partition, message.offset()] = number
            self.last_delivered[partition] = number
            self.positions[partition] = message.offset() + 1

    def commit_if_due(self) -> None:
        """Asynchronous, because a consumer that waits for a commit cannot poll, not even in another thread."""
        now = time.monotonic()
        if self.is_running and not self.is_committing and all(self.positions) and now > self.commit_began + PAUSE_SECONDS * self.slowdown:
            self.is_committing = True
            self.commit_began = now
            self.consumer.commit(offsets=[TopicPartition(TOPIC, *row) for row in enumerate(self.positions)], asynchronous=True)

    def finish_commit(self, error: Any, rows: list[Any]) -> None:
        self.is_committing = False
        if error := error or next((row.error for row in rows if row.error), None):
            self.disturbances.add(f"failed to commit: {error}")
            return

        self.record("commit", self.commit_began)
        for row in rows:
            self.committed_offsets[row.partition] = row.offset

    def transact(self) -> None:
        self.transactor.init_transactions()
        number = 0
        while self.is_running:
            number += 1
            began = time.monotonic()
            self.transactor.begin_transaction()
            for partition in range(PARTITIONS):
                self.transactor.produce(TRANSACTION_TOPIC, encode(number, TRANSACTION_TOPIC), partition=partition)

            if number % ABORT_EVERY:
                self.transactor.commit_transaction()
                self.committed_transactions.append(number)
            else:
                self.transactor.flush()
                self.transactor.abort_transaction()
            self.record("transaction", began)
            time.sleep(PAUSE_SECONDS * self.slowdown)

    def await_progress(self, seconds: float) -> list[str]:
        began = time.monotonic()
        sent = len(self.sent_at)
        while True:
            stuck = [operation for operation, rows in self.timings.items() if not rows or rows[-1][0] < began]
            stuck += [f"{TOPIC}-{partition}" for partition, number in enumerate(self.last_delivered) if number < sent]
            if not stuck or time.monotonic() > began + seconds:
                return stuck
            time.sleep(0.02)

    def find_pause(self, start: float, end: float) -> float:
        took = dict(self.timings["produce"])
        return max((took.get(sent, time.monotonic() - sent) for sent in self.sent_at if start <= sent < end), default=0)

    def read_back(self, topic: str, expected: int) -> dict[tuple[int, int], int]:
        reader = Consumer(self.config | {"isolation.level": "read_committed", "enable.partition.eof": True, "fetch.wait.max.ms": 50})
        reader.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in range(PARTITIONS)])

        records: dict[tuple[int, int], int] = {}
        ended: set[int] = set()
        # The markers of the last transaction may still be under way at the first end.
        while (len(ended) < PARTITIONS or len(records) < expected) and (message := reader.poll(READ_TIMEOUT_SECONDS)) is not None:
            if not message.error():
                records[message.partition(), message.offset()] = decode(message)
            elif message.error().code() == KafkaError._PARTITION_EOF:
                ended.add(message.partition())
            else:
                raise KafkaException(message.error())
        reader.close()
        return records

    def verify(self) -> None:
        for source, records in [("the log", self.read_back(TOPIC, len(self.acknowledged))), ("the group", dict(self.delivered))]:
            lost = dict(self.acknowledged).items() - records.items()
            if lost or len(records) != len(self.acknowledged):
                self.problems.append(f"{source} has {len(records)} records, and lacks {len(lost)} of {len(self.acknowledged)} acknowledged")

        records = self.read_back(TRANSACTION_TOPIC, PARTITIONS * len(self.committed_transactions))
        for partition in range(PARTITIONS):
            if [number for (own, _), number in records.items() if own == partition] != self.committed_transactions:
                self.problems.append(f"{TRANSACTION_TOPIC}-{partition} does not have exactly the committed transactions")

        stored = self.consumer.committed([TopicPartition(TOPIC, partition) for partition in range(PARTITIONS)], READ_TIMEOUT_SECONDS)
        if (offsets := [row.offset for row in stored]) != self.committed_offsets:
            self.problems.append(f"the group's offsets are {offsets}, but it committed {self.committed_offsets}")

    def finish(self, seconds: float) -> dict[str, object]:
        self.is_running = False
        deadline = time.monotonic() + seconds
        for thread in self.threads:
            thread.join(max(0, deadline - time.monotonic()))
            if thread.is_alive():
                self.problems.append(f"still waits to {thread.name} after {seconds:.0f} s")

        self.guard(self.verify)
        return {"timings": self.timings, "problems": list(dict.fromkeys(self.problems)), "disturbances": sorted(self.disturbances)}


def main() -> None:
    client = Client(*sys.argv[1:])
    for command, *numbers in map(str.split, sys.stdin):
        print(json.dumps(getattr(client, command)(*map(float, numbers))), flush=True)

    # The destructors would wait for the brokers.
    os._exit(0)


if __name__ == "__main__":
    main()
