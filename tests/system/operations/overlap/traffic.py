"""Producers of librdkafka that never give up. No fault that keeps the data may end them."""
import itertools
import json
import logging
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial

from confluent_kafka import KafkaError, KafkaException, Message, Producer

from ..client import ok
from ..model import Outcome, Partition, Pending, Record, Topic, Transaction, Violation
from ..steps.producers import Producers
from ..world import World, micros, now_ms

#: Each sender has ids of its own, so that it needs no lock.
IDS = 100_000
UNANSWERED_MAX = 20
#: Every fourth transaction is aborted.
COMMITS = [True, True, True, False]


class Sender(threading.Thread):
    """Only `merge` touches the model."""

    def __init__(self, world: World, topic: Topic, name: str, settings: dict[str, object]) -> None:
        super().__init__(name=name, daemon=True)
        self.partitions = topic.partitions[:2]
        self.first_id = world.model.record_count
        world.model.record_count += IDS
        self.records: list[tuple[Partition, Record]] = []
        #: Acknowledged records, or committed transactions.
        self.successes = 0
        self.failure: Violation | None = None
        self.is_over = threading.Event()
        self.statistics = "{}"

        logger = logging.getLogger(name)
        # Only its debug log has the errors that it retries.
        logger.setLevel(logging.DEBUG)
        logger.addHandler(handler := logging.FileHandler(world.deployment.folder / "producers-log.txt"))
        handler.setFormatter(logging.Formatter("%(asctime)s %(message)s"))
        self.producer = Producer({"bootstrap.servers": world.deployment.servers(), "client.id": name, "linger.ms": 0,
                                  "reconnect.backoff.max.ms": 500, "error_cb": self.note_error, "logger": logger,
                                  "statistics.interval.ms": 5000, "stats_cb": self.note_statistics, "debug": "broker", **settings})

    def run(self) -> None:
        try:
            self.work()
        except KafkaException as error:
            self.fail("client-fatal", error)

    def work(self) -> None:
        raise NotImplementedError

    def fail(self, kind: str, error: object) -> None:
        self.failure = self.failure or Violation(kind, f"{self.name}: {error}")

    def note_statistics(self, text: str) -> None:
        self.statistics = text

    def describe_queues(self) -> str:
        """They show whether it waits for a broker, or for itself."""
        state = json.loads(self.statistics)
        brokers = [{key: row[key] for key in ["nodeid", "state", "outbuf_cnt", "waitresp_cnt", "txidle"]} for row in state.get("brokers", {}).values()]
        partitions = [{key: row[key] for key in ["partition", "broker", "leader", "msgq_cnt", "xmit_msgq_cnt", "msgs_inflight"]}
                      for topic in state.get("topics", {}).values() for row in topic["partitions"].values() if row["msgs"]]
        return f"{self.name}: {state.get('msg_cnt')} records wait, {partitions}, {brokers}, {state.get('eos')}"

    def note_error(self, error: KafkaError) -> None:
        if error.fatal():
            self.fail("client-fatal", error)

    def note_delivery(self, record: Record, error: KafkaError | None, message: Message) -> None:
        record.sent = record.sent[0], micros()
        if not error:
            record.offset = message.offset()

    def send(self, transaction: Transaction | None = None) -> None:
        number = self.first_id + len(self.records)
        partition = self.partitions[number % len(self.partitions)]
        record = Record(number, self.name, f"load-{number}", now_ms(), transaction=transaction, sent=(micros(), micros()))
        self.records.append((partition, record))
        self.producer.produce(partition.topic.name, b"", record.key, partition.index, timestamp=record.timestamp_ms,
                              on_delivery=partial(self.note_delivery, record), headers=[(str(number), None)])

    def rest(self, seconds: float) -> bool:
        """Whether to go on. The pause grows, so that a long step does not fill the disks."""
        return not self.is_over.wait(seconds * (1 + (len(self.records) / 500) ** 2)) and not self.failure

    def merge(self, world: World) -> None:
        for partition, record in self.records:
            partition.records[record.id] = record
        world.log(f"{self.name}: {len(self.records)} records, {self.successes} successes")


class Idempotent(Sender):
    """It keeps several batches in flight."""

    def __init__(self, world: World, topic: Topic) -> None:
        super().__init__(world, topic, world.part(Producers).name("librdkafka"), {"enable.idempotence": True, "message.timeout.ms": 0})

    def work(self) -> None:
        while self.rest(0.005):
            self.producer.poll(0)
            if len(self.producer) < UNANSWERED_MAX:
                self.send()
        while self.producer.flush(0.2) and not self.failure:
            pass

    def note_delivery(self, record: Record, error: KafkaError | None, message: Message) -> None:
        super().note_delivery(record, error, message)
        if error:
            self.fail("client-gives-up", error)
        else:
            self.successes += 1


class Transactional(Sender):
    def __init__(self, world: World, topic: Topic) -> None:
        name = world.part(Producers).name("librdkafka-transactions")
        super().__init__(world, topic, name, {"transactional.id": name, "transaction.timeout.ms": 900_000})

    def work(self) -> None:
        self.complete(self.producer.init_transactions)
        for number, commits in enumerate(itertools.cycle(COMMITS)):
            if not self.rest(0.03):
                return
            transaction = Transaction(f"{self.name}-{number}", -1)
            self.producer.begin_transaction()
            self.send(transaction)
            self.send(transaction)
            # An abort would discard them unsent.
            while self.producer.flush(0.2) and not self.failure:
                pass

            began = micros()
            if commits and self.complete(self.producer.commit_transaction):
                transaction.outcome = Outcome.COMMITTED
                self.successes += 1
            else:
                while not self.complete(self.producer.abort_transaction):
                    pass
                transaction.outcome = Outcome.ABORTED
            transaction.ended = began, micros()

    @staticmethod
    def complete(call: Callable[[float], object]) -> bool:
        """Repeats it as librdkafka's manual says. False if the transaction must be aborted."""
        while True:
            try:
                call(60)
                return True
            except KafkaException as error:
                if error.args[0].txn_requires_abort():
                    return False
                if not error.args[0].retriable():
                    raise

    def merge(self, world: World) -> None:
        """A restore cuts transactions by the producer id of their markers."""
        def describe() -> int:
            response = world.part(Producers).coordinate(self.name, 65, 0, TransactionalIds=[self.name])
            return ok("DescribeTransactions", response["TransactionStates"][0])["ProducerId"]

        producer_id = world.insist("transaction", describe)
        for _, record in self.records:
            assert record.transaction
            record.transaction.producer_id = producer_id
        super().merge(world)


def await_senders(world: World, senders: list[Sender], is_done: Callable[[Sender], bool]) -> None:
    def check() -> None:
        for sender in senders:
            if sender.failure:
                raise sender.failure
        if stuck := [sender.describe_queues() for sender in senders if not is_done(sender)]:
            raise Pending("stuck-write", f"no progress of {stuck}, although all nodes run")

    world.insist("write", check)


@contextmanager
def producers(world: World, topic: Topic) -> Iterator[Callable[[], None]]:
    """Yields a function that waits until each of them has succeeded again. Nothing may compare the topic meanwhile."""
    def await_progress() -> None:
        before = {sender: sender.successes for sender in senders}
        await_senders(world, senders, lambda sender: sender.successes > before[sender])

    senders = [Idempotent(world, topic), Transactional(world, topic)]
    for sender in senders:
        sender.start()
    try:
        yield await_progress
    finally:
        for sender in senders:
            sender.is_over.set()

    await_senders(world, senders, lambda sender: not sender.is_alive())
    for sender in senders:
        sender.merge(world)
        sender.producer.close()
