"""with_kafka.py python|tools URL BOOTSTRAP BINARY: Confluent's Python client, or Vltava's console tools.
Their records pass through the broker. See ../clients for the jobs."""
import json
import subprocess
import sys
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import (
    Schema,
    SchemaRegistryClient,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import (
    ProtobufDeserializer,
    ProtobufSerializer,
)
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import (
    descriptor_pb2,
    descriptor_pool,
    json_format,
    message_factory,
)

Job = dict[str, Any]
NAME, URL, BOOTSTRAP, BINARY = sys.argv[1:]
TOOLS = {"AVRO": "avro", "PROTOBUF": "protobuf", "JSON": "json-schema"}
producer = Producer({"bootstrap.servers": BOOTSTRAP, "linger.ms": 0})
registry = SchemaRegistryClient({"url": URL})


def produce(topic: str, value: bytes, headers: Any = None) -> int:
    """Returns the offset. The broker validates the record against its schema."""
    reports = []
    producer.list_topics(topic, 30)  # Otherwise librdkafka looks for a new topic only once a second.
    producer.produce(topic, value, headers=headers, on_delivery=lambda *report: reports.append(report))
    producer.flush(30)
    error, record = reports[0]
    assert error is None, error
    return record.offset()


def last_record(topic: str) -> Any:
    # A new consumer fetches at once, whereas a reassigned one can idle for a second.
    config = {"bootstrap.servers": BOOTSTRAP, "group.id": NAME, "enable.auto.commit": False, "fetch.wait.max.ms": 10}
    with Consumer(config) as consumer:
        _, end = consumer.get_watermark_offsets(TopicPartition(topic, 0), 30)
        consumer.assign([TopicPartition(topic, 0, end - 1)])
        record = consumer.poll(30)
    assert record is not None and not record.error(), "no record"
    return record


def message_class(job: Job) -> Any:
    pool = descriptor_pool.DescriptorPool()
    for file in descriptor_pb2.FileDescriptorSet.FromString(Path(job["descriptors"]).read_bytes()).file:
        pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(job["message"]))


def serialize(job: Job, config: dict[str, Any], headers: Any = None) -> bytes:
    registry.clear_caches()
    context = SerializationContext(job["topic"], MessageField.VALUE, headers)
    if job["format"] == "PROTOBUF":
        kind = message_class(job)
        return ProtobufSerializer(kind, registry, config)(json_format.ParseDict(job["value"], kind()), context)
    *imports, main = job["schemas"]
    for entry in imports:
        registry.register_schema(entry["subject"], Schema.from_dict(entry))
    kind = AvroSerializer if job["format"] == "AVRO" else JSONSerializer
    serializer = kind(schema_registry_client=registry, schema_str=Schema.from_dict(main), conf=config)
    return serializer(job["value"], context)


def python_write(job: Job) -> bytes:
    framed = serialize(job, {})
    # A second time by a lookup and with the GUID in a header, which hex cannot carry to the other clients.
    headers: list[Any] = []
    config = {"auto.register.schemas": False, "schema.id.serializer": header_schema_id_serializer}
    produce(job["topic"], serialize(job, config, headers), headers)
    record = last_record(job["topic"])
    value = python_read(job, record.value(), record.headers())
    assert value == job["value"], f"by GUID: {value}"
    return framed


def python_read(job: Job, data: bytes, headers: Any = None) -> Any:
    registry.clear_caches()
    context = SerializationContext(job["topic"], MessageField.VALUE, headers)
    if job["format"] == "PROTOBUF":
        return json_format.MessageToDict(ProtobufDeserializer(message_class(job), {}, registry)(data, context))
    kind = AvroDeserializer if job["format"] == "AVRO" else JSONDeserializer
    return kind(schema_registry_client=registry, schema_str=None)(data, context)


def vltava(*words: str, stdin: str = "") -> str:
    done = subprocess.run([BINARY, *words], input=stdin, encoding="utf-8", capture_output=True, timeout=60, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def console(job: Job, role: str) -> list[str]:
    return [f"{TOOLS[job['format']]}-console-{role}", "--bootstrap-server", BOOTSTRAP, "--topic", job["topic"],
            "--reader-property" if role == "producer" else "--formatter-property", f"schema.registry.url={URL}"]


def tools_write(job: Job) -> bytes:
    *imports, main = job["schemas"]
    for entry in imports:
        registry.register_schema(entry["subject"], Schema.from_dict(entry))
    properties = {"schema": main["schema"], "refs": json.dumps(main["references"])}
    if job["format"] == "PROTOBUF":
        properties["schema.full.name"] = job["message"]
    options = [f"--reader-property=value.{key}={value}" for key, value in properties.items()]
    vltava(*console(job, "producer"), "--sync", "--timeout=0", *options, stdin=json.dumps(job["value"]) + "\n")
    return last_record(job["topic"]).value()


def tools_read(job: Job, data: bytes) -> Any:
    offset = produce(job["topic"], data)
    return json.loads(vltava(*console(job, "consumer"), "--partition=0", f"--offset={offset}", "--max-messages=1"))


def run(job: Job) -> Any:
    if "hex" in job:
        return (tools_read if NAME == "tools" else python_read)(job, bytes.fromhex(job["hex"]))
    return (tools_write if NAME == "tools" else python_write)(job).hex()


for line in sys.stdin:
    try:
        print(json.dumps({"result": run(json.loads(line))}), flush=True)
    except Exception as failure:  # noqa: BLE001 (the runner reports it)
        print(json.dumps({"error": repr(failure)}), flush=True)
