"""Idempotent, transactional and acks=1 producers."""
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from clients.reported import wire
from harness.probe import Refused

from ..client import TRANSACTION_COORDINATOR, Leader, Response, encode, ok
from ..model import DAY_MS, Outcome, Partition, Record, Transaction, Violation
from ..script import TOPICS, Skip, step
from ..watch import STALL_SECONDS, Stopwatch
from ..world import DOWN, World, micros, now_ms

PARTITIONS = [0, 0, 1]
#: Transactional ids. `modern` uses transaction version 2 (KIP-890), the others add their partitions themselves.
#: `hasty` has a timeout that a pause outlasts.
TRANSACTIONAL = ["modern", "classic", "hasty"]
#: After these a producer needs a new epoch: out of order sequence, invalid producer epoch, invalid transaction state,
#: invalid producer id mapping, unknown producer id, producer fenced, transaction abortable.
FATAL = {45, 47, 48, 49, 59, 90, 120}
BULK_BYTES = 512 << 10
#: How long a disk may stay full of deleted topics while a producer waits.
PURGE_SECONDS = 15


@dataclass
class Producer:
    name: str
    transactional_id: str | None
    id: int
    epoch: int
    sequences: dict[Partition, int] = field(default_factory=dict)
    transaction: Transaction | None = None


class Producers:
    def __init__(self, world: World) -> None:
        self.world = world
        self.by_id: dict[str | None, Producer] = {}
        self.count = 0
        #: Like a real client, a producer keeps a leader until a request fails.
        self.leaders: dict[Partition, Leader] = {}

    def name(self, prefix: str) -> str:
        self.count += 1
        return f"{prefix}-{self.count}"

    def coordinate(self, transactional_id: str | None, key: int, version: int, **body: Any) -> Response:
        client = self.world.client
        at = client.coordinator(TRANSACTION_COORDINATOR, transactional_id) if transactional_id else None
        return client.call(at, key, version, **body)

    def start(self, transactional_id: str | None) -> Producer:
        """As an application that starts: this aborts the open transaction of its predecessor."""
        old, began = self.by_id.get(transactional_id), micros()
        timeout = 2000 if transactional_id == "hasty" else 900_000
        row = self.world.insist("producer", lambda: ok("InitProducerId", self.coordinate(
            transactional_id, 22, 4, TransactionalId=transactional_id, TransactionTimeoutMs=timeout)))
        if old and old.transaction:
            old.transaction.ended = began, micros()
            if old.transaction.outcome == Outcome.OPEN:
                old.transaction.outcome = Outcome.ABORTED
        new = Producer(self.name(transactional_id or "idempotent"), transactional_id, row["ProducerId"], row["ProducerEpoch"])
        self.by_id[transactional_id] = new
        return new

    def get(self, transactional_id: str | None) -> Producer:
        return self.by_id.get(transactional_id) or self.start(transactional_id)

    def send(self, partition: Partition, batch: bytes, acks: int, transactional_id: str | None = None) -> tuple[int, Leader]:
        name, index = partition.topic.name, partition.index
        leader = self.leaders.pop(partition, None) or self.world.client.leader(name, index)
        version = 12 if transactional_id == "modern" else 11
        offset = self.world.client.produce(leader.address, name, index, batch, acks, transactional_id, version)
        self.leaders[partition] = leader
        return offset, leader


def new_records(world: World, partition: Partition, producer: str, keys: Sequence[str], age_ms: int = 0) -> list[Record]:
    first, timestamp = world.model.record_count, now_ms() - age_ms
    world.model.record_count += len(keys)
    records = [Record(first + n, producer, key, timestamp) for n, key in enumerate(keys)]
    partition.records |= {record.id: record for record in records}
    return records


def must_be_writable(world: World, partition: Partition) -> bool:
    """Whether the manual bounds the pause of a write: at most one node of a healthy cluster has failed."""
    deployment = world.deployment
    if not world.is_settled or world.leaving or len(world.faults) > 1 or not world.has_quorum():
        return False
    if any(fault.name not in {*DOWN, "freeze", "isolate"} for fault in world.faults) or max(deployment.peaks.values()) > 80:
        return False
    if world.has_corruption or world.model.is_auto:
        return False

    # The replicas of a move count only once they are in sync.
    try:
        state = world.client.metadata().states().get((partition.topic.name, partition.index))
    except OSError:
        return False
    return state is not None and sum(map(world.is_sound, state.isr)) >= partition.topic.min_isr


def write(world: World, partition: Partition, keys: Sequence[str], transactional_id: str | None = None, age_ms: int = 0,
          is_tombstone: bool = False, padding: int = 20) -> None:
    """One batch with acks=all, repeated until its outcome is known."""
    producers = world.part(Producers)
    producer = producers.get(transactional_id)
    if transactional_id and not producer.transaction:
        producer.transaction = Transaction(producers.name("transaction"), producer.id)
    records = new_records(world, partition, producer.name, keys, age_ms)
    for record in records:
        record.transaction, record.is_tombstone = producer.transaction, is_tombstone
    sequence, began = producer.sequences.get(partition, 0), micros()
    batch = encode(records, padding, wire.Producer(producer.id, producer.epoch, sequence, transactional_id))

    def attempt() -> int | None:
        try:
            if transactional_id and transactional_id != "modern":
                response = producers.coordinate(
                    transactional_id, 24, 3, V3AndBelowTransactionalId=transactional_id, V3AndBelowProducerId=producer.id,
                    V3AndBelowProducerEpoch=producer.epoch,
                    V3AndBelowTopics=[{"Name": partition.topic.name, "Partitions": [partition.index]}])
                if code := response["ResultsByTopicV3AndBelow"][0]["ResultsByPartition"][0]["PartitionErrorCode"]:
                    raise Refused("AddPartitionsToTxn", code)
            return producers.send(partition, batch, -1, transactional_id)[0]
        except OSError as error:
            if isinstance(error, Refused) and error.code in FATAL:
                world.log(f"{producer.name} restarts: {error}")
                return None
            if micros() - began > PURGE_SECONDS * 1e6:
                check_space(world)
            if pause and world.is_settled and pause.exceeds(STALL_SECONDS):
                raise Violation("stall", f"{partition} has enough replicas, and takes no record: {error}") from None
            raise

    is_bounded = not transactional_id and padding < BULK_BYTES and must_be_writable(world, partition)
    pause = Stopwatch(world.deployment.nodes.values()) if is_bounded else None
    offset = world.insist("write", attempt, heals=not is_bounded)
    for delta, record in enumerate(records):
        record.offset, record.sent = None if offset is None else offset + delta, (began, micros())
    producer.sequences[partition] = sequence + len(records)
    if offset is None:
        producers.start(transactional_id)


def check_space(world: World) -> None:
    for node in world.sound_brokers():
        used, deleted = world.deployment.used_percent(node.id), world.deployment.deleted_percent(node.id)
        if used > 95 and deleted > 10:
            world.report(Violation("deleted-topics-block-writes", f"disk {node.id} is {used:.0f} % full, {deleted:.0f} % with them"))


def abort_all(world: World) -> None:
    for producer in list(world.part(Producers).by_id.values()):
        if producer.transaction and producer.transactional_id:
            end_transaction(world, producer.transactional_id, "abort")


@step(None, 4, topic=TOPICS, partition=PARTITIONS, age_days=[0, 2])
def produce(world: World, topic: str, partition: int, age_days: int) -> None:
    write(world, world.partition(topic, partition), ["k0", "k1", "k2"], age_ms=age_days * DAY_MS)


@step("compaction", 4, topic=TOPICS, partition=PARTITIONS, key=["k0", "k1", "k2"])
def erase_key(world: World, topic: str, partition: int, key: str) -> None:
    write(world, world.partition(topic, partition), [key], is_tombstone=True)


@step("space", 4, topic=TOPICS, percent=[30, 60])
def produce_bulk(world: World, topic: str, percent: int) -> None:
    """Until live data takes this much of a disk. The rest of it is the cluster's to manage."""
    partitions, deployment = world.topic(topic).partitions, world.deployment
    moves = world.insist("metadata", world.client.reassignments)
    # A repair needs room for a second copy of its segment.
    if moves or world.leaving or world.has_corruption:
        raise Skip
    # The disk of a replica that is away does not show what it has yet to fetch.
    world.await_replicas()
    world.insist("metadata", world.refresh)
    world.model.allow_purge()
    scope = ("--entity-type", "brokers", "--entity-default")
    if not world.tool("configs", "--alter", *scope, "--add-config", "vltava.topic.undelete.purge.early=true").is_ok:
        raise Skip
    live = {node.id: deployment.live_percent(node.id) for node in deployment.brokers()}
    for count in range(deployment.layout.disk_mib * (1 << 20) // BULK_BYTES):
        partition = partitions[count % len(partitions)]
        # By count too: a follower that waits for a purge leaves the ISR, and its disk stops growing.
        if all(max(live[number], deployment.live_percent(number)) < percent for number in partition.replicas):
            write(world, partition, [f"bulk-{world.model.record_count}"], padding=BULK_BYTES)
            for number in partition.replicas:
                live[number] += 100 * BULK_BYTES / deployment.capacity(number)


@step("cuts", 3, topic=TOPICS, partition=PARTITIONS, seconds=[2, 3])
def produce_acks_1(world: World, topic: str, partition: int, seconds: int) -> None:
    """A steady producer without retries. It bootstraps from the isolated node, if there is one."""
    target, producers, deadline = world.partition(topic, partition), world.part(Producers), time.monotonic() + seconds
    name = producers.name("acks1")
    for fault in world.faults:
        if fault.name == "isolate" and fault.node and fault.node.broker:
            with suppress(OSError):
                producers.leaders[target] = world.client.leader(topic, target.index, fault.node.address)
    while time.monotonic() < deadline:
        (record,), began = new_records(world, target, name, [name]), micros()
        try:
            record.offset, leader = producers.send(target, encode([record], 20, wire.Producer()), 1)
            record.at_risk_in = leader.epoch
        except OSError:
            # The request may still arrive, after later ones.
            name = producers.name("acks1")
        record.sent, record.acks = (began, micros()), 1
        time.sleep(0.1)


@step("transactions", 6, topic=TOPICS, partition=PARTITIONS, producer=TRANSACTIONAL)
def produce_in_transaction(world: World, topic: str, partition: int, producer: str) -> None:
    write(world, world.partition(topic, partition), ["k0", f"t{world.model.record_count}"], producer)


@step("transactions", 5, producer=TRANSACTIONAL, how=["commit", "abort", "restart"])
def end_transaction(world: World, producer: str, how: str) -> None:
    producers = world.part(Producers)
    state = producers.by_id.get(producer)
    if not state or not (transaction := state.transaction):
        raise Skip

    def attempt() -> Response:
        row = producers.coordinate(producer, 26, 5 if producer == "modern" else 3, TransactionalId=producer,
                                   ProducerId=state.id, ProducerEpoch=state.epoch, Committed=how == "commit")
        return row if row["ErrorCode"] in FATAL else ok("EndTxn", row)

    began = micros()
    if how == "restart" or (row := world.insist("transaction", attempt))["ErrorCode"]:
        transaction.outcome = Outcome.UNKNOWN if how == "commit" else Outcome.OPEN
        producers.start(producer)
    else:
        transaction.outcome, state.transaction = Outcome.COMMITTED if how == "commit" else Outcome.ABORTED, None
        if producer == "modern":
            state.id, state.epoch, state.sequences = row["ProducerId"], row["ProducerEpoch"], {}
    transaction.ended = began, micros()
