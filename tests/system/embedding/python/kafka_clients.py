"""Clients for the tests of faults and waits."""
import contextlib
import threading
from collections.abc import Iterator
from typing import Any

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    Producer,
    TopicPartition,
)
from vltava_testing import Cluster

QUICK: dict[str, Any] = {"retry.backoff.ms": 10, "reconnect.backoff.ms": 10, "reconnect.backoff.max.ms": 100, "log_level": 0}


def configure(cluster: Cluster, **config: object) -> dict[str, Any]:
    return {**cluster.librdkafka_config, **QUICK, **{key.replace("_", "."): value for key, value in config.items()}}


def producer(cluster: Cluster, **config: object) -> Producer:
    return Producer(configure(cluster, **config))


def consumer(cluster: Cluster, group: str = "billing", **config: object) -> contextlib.closing[Consumer]:
    return contextlib.closing(Consumer(configure(cluster, group_id=group, auto_offset_reset="earliest", fetch_wait_max_ms=20,
                                                 fetch_error_backoff_ms=10, auto_commit_interval_ms=20, **config)))


def send(client: Producer, topic: str, *values: str) -> list[str]:
    """A value's first letter is its key. Returns the errors."""
    results: list[KafkaError | None] = []
    for value in values:
        client.produce(topic, value.encode(), value[:1].encode(), partition=0, on_delivery=lambda error, _: results.append(error))
    assert client.flush(60) == 0
    return [error.name() for error in results if error]


def read(cluster: Cluster, topic: str) -> list[str]:
    values = []
    with consumer(cluster, "reader", enable_partition_eof=True, enable_auto_commit=False) as client:
        client.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        while (record := client.poll(60)) is not None and not record.error():
            values.append((record.value() or b"").decode())
    assert record is not None and "_PARTITION_EOF" in str(record.error())
    return values


@contextlib.contextmanager
def listener(cluster: Cluster, topic: str, **config: object) -> Iterator[list[str]]:
    """A member of the group billing on a thread of its own, as in an application. Yields what it has got so far."""
    values = []
    ended = threading.Event()

    def listen() -> None:
        with consumer(cluster, "billing", **config) as client:
            client.subscribe([topic])
            while not ended.is_set():
                if (record := client.poll(0.02)) is not None and not record.error():
                    values.append((record.value() or b"").decode())
                    client.store_offsets(record)

    config["enable_auto_offset_store"] = False
    thread = threading.Thread(target=listen)
    thread.start()
    try:
        yield values
    finally:
        ended.set()
        thread.join()
