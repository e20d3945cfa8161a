"""Clients (librdkafka) at full speed against their quotas, for `tests/system/clients/client-matrix --quotas`: bytes that
they send and receive, and the time of threads that their requests take. A rate of this node that is more than
5 % from its limit fails; what an Apache Kafka does with the same limits is printed beside it on demand.

By Kafka's rule a broker looks back on eleven samples of a second. What a client may do at once is used up
before the measurement begins. After that it moves in bursts, as each is forgotten eleven seconds later: a
measurement is true over a multiple of that time.

The time of threads is taken to be the broker's CPU time: the client sends much in few bytes, gzip of one
letter, which the broker has to inflate. For this the broker goes before all else that wants a core; without
the right to that (root), run it where nothing does.
"""
import json
import os
import shutil
import subprocess
import tempfile
import threading
import time
from pathlib import Path

from . import packages
from .node import Kafka, Vltava, binary, cpu_seconds, until

MOST_OFF = 0.05
MEASURED_S = 3 * 11
#: Until the first burst is over.
USED_UP_S = 15
BYTES_A_SECOND, PERCENT = 2_000_000, 10
LINGER = {"linger.ms": 5, "batch.size": 50_000}


class Client:
    """A client of librdkafka that goes on until it is closed. `counts`: what of its statistics is `moved`."""

    def __init__(self, broker, name, counts, **settings):
        self.counts, self.moved, self.ended = counts, 0, threading.Event()
        self.settings = {"bootstrap.servers": broker.bootstrap, "client.id": name,
                         "statistics.interval.ms": 50, "stats_cb": self.note, **settings}
        self.thread = threading.Thread(target=self.run, daemon=True)

    def note(self, text):
        self.moved = sum(row[self.counts] for row in json.loads(text)["brokers"].values())

    def run(self):
        raise NotImplementedError

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.ended.set()
        self.thread.join()


class Sender(Client):
    def __init__(self, broker, name, value, **settings):
        super().__init__(broker, name, "txbytes", **{"queue.buffering.max.messages": 500, **settings})
        self.value = value

    def run(self):
        from confluent_kafka import Producer
        producer = Producer(self.settings)
        while not self.ended.is_set():
            try:
                producer.produce("t", self.value)
                producer.poll(0)
            except BufferError:
                producer.poll(0.02)
        producer.purge()


class Reader(Client):
    """Reads a topic again and again."""

    def __init__(self, broker, name):
        super().__init__(broker, name, "rxbytes", **{
            "group.id": name, "enable.auto.commit": False, "enable.partition.eof": True,
            "fetch.message.max.bytes": 100_000, "queued.min.messages": 1000})

    def run(self):
        from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition
        consumer = Consumer(self.settings)
        start = [TopicPartition("t", 0, OFFSET_BEGINNING)]
        consumer.assign(start)
        while not self.ended.is_set():
            if any(message.error() for message in consumer.consume(1000, 0.02)):
                consumer.assign(start)
        consumer.close()


def limit(broker, name, key, value):
    """Sets a quota of a client id, by this project's tool."""
    subprocess.run([binary(), "configs", "--bootstrap-server", broker.bootstrap, "--alter", "--entity-type",
                    "clients", "--entity-name", name, "--add-config", f"{key}={value}"],
                   check=True, stdout=subprocess.DEVNULL)


def rate(amount, seconds):
    """How much comes a second. `amount`: what has come so far."""
    began, before = time.monotonic(), amount()
    time.sleep(seconds)
    return (amount() - before) / (time.monotonic() - began)


def settled(amount, allowed):
    """The same on average, from the end of one burst to that of another."""
    time.sleep(USED_UP_S)
    until(lambda: rate(amount, 1) > 1.5 * allowed, 60, "a burst")
    until(lambda: rate(amount, 1) < 0.8 * allowed, 60, "the end of a burst")
    return rate(amount, MEASURED_S)


def produce(broker):
    limit(broker, "sends", "producer_byte_rate", BYTES_A_SECOND)
    with Sender(broker, "sends", b"x" * 5000, **LINGER) as client:
        return BYTES_A_SECOND, settled(lambda: client.moved, BYTES_A_SECOND), "bytes/s"


def consume(broker):
    with Sender(broker, "fills", b"x" * 5000, **LINGER) as client:
        until(lambda: client.moved > 20 * BYTES_A_SECOND, 60, "a topic to read", pause=0.05)
    limit(broker, "reads", "consumer_byte_rate", BYTES_A_SECOND)
    with Reader(broker, "reads") as client:
        return BYTES_A_SECOND, settled(lambda: client.moved, BYTES_A_SECOND), "bytes/s"


def go_first(broker):
    """A broker that waits for a core counts that, too."""
    for task in Path(f"/proc/{broker.pid}/task").iterdir():
        try:
            os.sched_setscheduler(int(task.name), os.SCHED_RR, os.sched_param(1))
        except PermissionError:
            return
        except ProcessLookupError:
            pass


def requests(broker):
    """The broker's own CPU time while nobody asks does not count."""
    def spent():
        return cpu_seconds(broker.pid) * 100
    go_first(broker)
    own = rate(spent, 10)
    limit(broker, "asks", "request_percentage", PERCENT)
    heavy = {"compression.type": "gzip", "compression.level": 1, "linger.ms": 0,
             "message.max.bytes": 10_000_000, "queue.buffering.max.messages": 2}
    with Sender(broker, "asks", b"x" * 5_000_000, **heavy):
        return PERCENT, settled(spent, PERCENT) - own, "% of a thread"


ROUNDS = {"produce": produce, "consume": consume, "requests": requests}


def main(chosen, brokers):
    """The exit code. `chosen`: of `ROUNDS`, or nothing for all; `brokers`: the names of both kinds of node."""
    packages.enter_python()
    folder, failed = Path(tempfile.mkdtemp(prefix="vltava-quotas-")), 0
    try:
        for kind in [kind for kind in [Vltava, Kafka] if kind.name in brokers]:
            broker = kind(folder / kind.name).format()
            broker.start()
            try:
                for name in chosen or ROUNDS:
                    wanted, found, unit = ROUNDS[name](broker)
                    off = found / wanted - 1
                    bad = kind is Vltava and abs(off) > MOST_OFF
                    failed += bad
                    print(f"{kind.name:7} {name:9} {found:12,.1f} of {wanted:,} {unit}: {off:+.1%}"
                          f"{'  FAIL' if bad else ''}", flush=True)
            finally:
                broker.stop()
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    return 1 if failed else 0
