"""The broker refuses records that lack a registered schema, and treats all others as it does without validation."""
import socket
import struct
import uuid
from collections.abc import Sequence
from functools import partial

from clients.reported import wire
from harness import probe

from .lab import PATIENCE_SECONDS, Broker, Lab, avro, eventually, framed

VALIDATED = {"confluent_value_schema_validation": "true"}
PROTO = 'syntax = "proto3"; package shop; message First { string text = 1; } message Second { int32 id = 1; }'
UNKNOWN, NOT_ENOUGH_REPLICAS = 9999, 19


def with_header(name: str, header: bytes, value: bytes) -> bytes:
    """A batch of one record without a key."""
    def sized(data: bytes) -> bytes:
        return wire.varint(len(data)) + data
    body = wire.batch([value])[21:61] + sized(b"\0\0\0\1" + sized(value) + b"\2" + sized(name.encode()) + sized(header))
    return struct.pack(">qiibI", 0, len(body) + 9, -1, 2, wire.crc32c(body)) + body


def expect(lab: Lab, node: Broker, topic: str, what: str, values: bytes | Sequence[bytes | None], reason: str = "",
           **more: object) -> None:
    """The batch is refused as a whole if there is a `reason`, and otherwise appended."""
    end = node.end(topic)
    written = wire.produce(node.address, topic, values, **more)
    holds = (written.error, node.end(topic) > end) == ((wire.INVALID_RECORD, False) if reason else (0, True))
    lab.check(f"{topic}: {what}", holds and reason in (written.message or ""), f"got {written}, expected {reason or 'success'}")


def ids(lab: Lab, node: Broker) -> None:
    node.create("orders", **VALIDATED)
    api, produce = node.api, partial(expect, lab, node, "orders")
    produce("before the registry has a topic", [framed(1)], "not registered")
    own, other = api.post("orders-value", avro("a")).json, api.register("orders-key", avro("b"))
    good, guid = framed(own["id"]), b"\1" + uuid.UUID(own["guid"]).bytes
    produce("an id, a GUID, a null and any payload", [good, guid + b"\2", None, good + b"rest"])
    for value in [b"plain text", b"", b"\0\0\0", guid[:9]]:
        produce(repr(value), [value], "no schema id")
    for value in [framed(UNKNOWN), framed(other), framed(0xFFFFFFFF), b"\1" * 18]:
        produce(f"{value!r} among valid records", [good, value, good], "orders-value")
    produce("a GUID in the header", with_header("__value_schema_id", guid, b"\2"))
    produce("an id in the header", with_header("__value_schema_id", good[:5], b"\2"))
    produce("the header wins, as in deserializers", with_header("__value_schema_id", framed(other, b""), good), "not registered")
    produce("the key's header", with_header("__key_schema_id", guid, b"\2"), "no schema id")
    for count in [2, 3000]:
        produce(f"{count} compressed", [good + bytes(400)] * count, squeezed=True)
        produce(f"{count} compressed and one more", [good + bytes(400)] * count + [b"x"], "no schema id", squeezed=True)
    foreign = api.post(":.test:orders-value", avro("context")).json["guid"]
    produce("another context", [b"\1" + uuid.UUID(foreign).bytes + b"\2"], "not registered")
    wire.alter(node.address, wire.TOPIC, "orders", confluent_key_schema_validation="true")
    eventually("validation of keys", lambda: wire.produce(node.address, "orders", [good], keys=["x"]).error == wire.INVALID_RECORD)
    produce("keys", [good, good], keys=[framed(other), None])
    produce("the value's id in a key", [good], "orders-key", keys=[good])
    api.send("DELETE", "/subjects/orders-value")
    produce("a deleted schema", [good], "not registered")
    wire.alter(node.address, wire.TOPIC, "orders", confluent_value_schema_validation=None)
    eventually("the end of validation", lambda: wire.produce(node.address, "orders", ["x"]).error == 0)


def strategies(lab: Lab, node: Broker) -> None:
    for topic, prefix in [("RecordName", ""), ("TopicRecordName", "TopicRecordName-")]:
        strategy = f"io.confluent.kafka.serializers.subject.{topic}Strategy"
        node.create(topic, **VALIDATED, confluent_value_subject_name_strategy=strategy)
        produce, schema = partial(expect, lab, node, topic), avro("a", name="shop.Paid")
        produce("under the topic's name", [framed(node.api.register(f"{topic}-value", schema))], f"{prefix}shop.Paid")
        produce("under the record's name", [framed(node.api.register(f"{prefix}shop.Paid", schema))])
        number = node.api.register(f"{prefix}shop.Second", PROTO, schemaType="PROTOBUF")
        produce("the second message", [framed(number, b"\2\2")])
        produce("another message with that id", [framed(number, b"\2\2"), framed(number, b"\0")], "shop.First")
    lab.equal("an unknown strategy", wire.create(node.address, "x", confluent_value_subject_name_strategy="Own")[0],
              wire.INVALID_CONFIG)


def payloads(lab: Lab, node: Broker) -> None:
    for kind, schema, good, bad in [
        ("AVRO", avro("a", "b"), b"\2\4", [b"\2", b"\2\4\6", b"\xff" * 12]),
        ("PROTOBUF", PROTO, b"\0\x0a\2hi", [b"\0\x0a\5hi", b"\0\x0a\1\xff", b"\2\x08"]),
        ("JSON", '{"properties":{"id":{"type":"integer"}},"required":["id"]}', b'{"id":1}',
         [b"{}", b'{"id":"1"}', b"{", b"[" * 5000 + b"]" * 5000]),
    ]:
        node.create(kind, **VALIDATED, vltava_schema_validation_payload="true")
        number = node.api.register(f"{kind}-value", schema, schemaType=kind)
        expect(lab, node, kind, "a matching payload", [framed(number, good)])
        for payload in bad:
            expect(lab, node, kind, repr(payload[:12]), [framed(number, good), framed(number, payload)], "does not match")


def transactions(lab: Lab, node: Broker) -> None:
    node.create("paid", **VALIDATED, vltava_schema_validation_payload="true")
    at, good = node.address, framed(node.api.register("paid-value", avro("paid")))
    eventually("a coordinator", lambda: wire.coordinator(at, "t", transaction=True)[0] == wire.producer(at, "t")[0] == 0)
    producer = wire.producer(at, "t")[1]
    eventually("the partition in the transaction", lambda: wire.enlist(at, producer, "paid") == 0)
    produce = partial(expect, lab, node, "paid")
    produce("a transaction's first batch", [framed(UNKNOWN)], "not registered", producer=producer)
    produce("its sequence number is still free", [good], producer=producer)
    produce("a later batch", [b"x"], "no schema id", producer=producer._replace(sequence=1))
    lab.equal("the commit", wire.finish(at, producer, True), 0)
    eventually("the marker", lambda: wire.fetch(at, "paid", committed=True).stable == 2)
    lab.equal("committed records", [record.value for record in wire.fetch(at, "paid", committed=True).records], [good])


def pipelining(lab: Lab, node: Broker) -> None:
    """A batch whose schema must be compiled or looked for takes a slower path, where the next must not overtake it."""
    node.create("ordered", **VALIDATED, vltava_schema_validation_payload="true")
    numbers = [node.api.register("ordered-value", avro(f"p{n}")) for n in range(10)]
    sequence = [each for number in numbers for each in [number, numbers[0], UNKNOWN, numbers[0]]]
    batches = [(number, framed(number, wire.varint(n))) for n, number in enumerate(sequence)]

    def request(correlation: int, value: bytes) -> bytes:
        data = wire.array([probe.string("ordered") + wire.array([bytes(4) + wire.sized(wire.batch([value]))])])
        return wire.sized(struct.pack(">hhihhhi", 0, 8, correlation, -1, -1, -1, 30_000) + data)

    with socket.create_connection(node.address, PATIENCE_SECONDS) as peer, peer.makefile("rb") as stream:
        peer.sendall(b"".join(request(n, value) for n, (_, value) in enumerate(batches)))
        responses = [probe.Reader(stream.read(int.from_bytes(stream.read(4), "big"))) for _ in batches]
    lab.equal("responses in order", [(r.take("ii")[0], r.string(), r.take("iih")[2]) for r in responses],
              [(n, "ordered", wire.INVALID_RECORD if number == UNKNOWN else 0) for n, number in enumerate(sequence)])
    lab.equal("records in order", [record.value for record in wire.fetch(node.address, "ordered").records],
              [value for number, value in batches if number != UNKNOWN])


def one_broker(lab: Lab) -> None:
    node = lab.broker()
    for part in [ids, strategies, payloads, transactions, pipelining]:
        part(lab, node)


def without_listener(lab: Lab) -> None:
    cluster, (api,) = lab.cluster(1, {}, namespaces=False)
    at = cluster.node(3).address
    lab.tool("topics", "--bootstrap-server", cluster.bootstrap, "--create", "--topic", "orders", "--replica-assignment", 3,
             "--config", "confluent.value.schema.validation=true", "--config", "min.insync.replicas=1")
    eventually("a leader", lambda: probe.offset(at, "orders", 0) == 0)
    errors = [wire.produce(at, "orders", [framed(api.register("orders-value", avro(f"f{n}")))]).error for n in range(10)]
    lab.equal("an id is valid as soon as it is acknowledged", errors, [0] * 10)
    lab.equal("an unknown id", wire.produce(at, "orders", [framed(UNKNOWN)]).error, wire.INVALID_RECORD)
    for number in [1, 2]:
        cluster.node(number).kill()
    lab.equal("a known id without a quorum", wire.produce(at, "orders", [framed(1)]).error, 0)
    lab.equal("an unknown id is then retried", wire.produce(at, "orders", [framed(UNKNOWN)], timeout=PATIENCE_SECONDS).error,
              NOT_ENOUGH_REPLICAS)


CASES = [one_broker, without_listener]
