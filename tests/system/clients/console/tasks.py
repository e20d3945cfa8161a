"""A developer's tasks: find a record, repair a dead letter, delete a key. On the node of `actions.py`."""
import json
import re
import struct
import subprocess
from typing import Any

from .records import await_search, cells, equal
from .session import Session

#: 2026-01-31T00:00:00Z.
MIDNIGHT_MS = 1_769_817_600_000
HOUR_MS = 3_600_000
WIDE = 1920
NAME = {"name": "name", "type": "string"}
INVALID = "com.shop.billing.InvalidNameException"


def register(s: Session, subject: str, schema: str, kind: str = "AVRO") -> bytes:
    """Returns what precedes a payload."""
    s.browser.open(f"{s.home}do/register-schema?subject={subject}&type={kind}")
    s.fill({"schema": schema})
    s.browser.follow("button[value=run]")
    return struct.pack(">bi", 0, int(re.findall(r"Schema (\d+) is", s.browser.text())[0]))


def avro(*fields: object) -> str:
    return json.dumps({"type": "record", "name": "Visit", "fields": fields})


def search(s: Session, fields: dict[str, str]) -> str:
    s.fill(fields)
    s.browser.follow(".search button")
    await_search(s.visit)
    return str(s.browser.text("#status"))


def last_record(s: Session, topic: str, partition: int) -> Any:
    return s.download(f"topic={topic}&partition={partition}")[-1]


def times(s: Session) -> None:
    s.tool("topics --create --topic visits --config retention.ms=-1")
    register(s, "visits-value", avro(NAME, {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
                                     {"name": "tags", "type": {"type": "array", "items": "string"}}))
    lines = [json.dumps({"timestamp": MIDNIGHT_MS + hour * HOUR_MS,
                         "value": {"name": "Šárka" if hour == 7 else "Ctirad", "at": f"2026-01-31T{hour:02}:00:00Z",
                                   "tags": ["web", f"t{hour}"]}}) for hour in range(24)]
    subprocess.run([s.node.program, "produce", "visits", "--format=jsonl", "--keep=timestamp", "--bootstrap-server", s.node.bootstrap,
                    "--command-property", "basic.auth.user.info=admin:p"], input="\n".join(lines), text=True, check=True)

    s.browser.devtools("Emulation.setTimezoneOverride", timezoneId="Europe/Prague")
    s.browser.open(s.home + "messages?topic=visits")
    equal(s.visit, "letter case is ignored beyond ASCII", search(s, {"find": "šárka"})[:7], "1 found")
    spellings = ['"2026-01-31 21:00"', '"2026-01-31T21:00:00Z"', '"2026-01-31T23:00:00+02:00"', "1769893200000"]
    equal(s.visit, "four spellings of a time find the same",
          [search(s, {"as": "json", "find": f"at >= {text}"})[:7] for text in spellings], ["3 found"] * 4)
    s.visit.check("a comparison without sense has no count", "found" not in search(s, {"find": "at > 5"}))
    s.visit.sees("senseless-comparison", "Cannot compare at > 5: at is a time")

    search(s, {"find": "tags = web", "time": "2026-01-31 08:00", "until": "2026-01-31 10:00", "columns": "name, tags, other"})
    s.visit.sees("columns", "To time (Europe/Prague)", "2026-01-31 08:00:00.000 +01:00")
    equal(s.visit, "times are typed as they are shown, and fields become columns", cells(s.visit, ".record .cells > span"),
          ["Šárka", "web, t7", "absent", "Ctirad", "web, t8", "absent"])
    s.browser.open(s.home + "messages?topic=visits&until=2026-01-31+02:00")
    equal(s.visit, "the time of a link stays in UTC", search(s, {})[:7], "2 found")

    s.browser.open(f"{s.home}do/reset-offsets?group=late&topic=visits&to=time&value={(MIDNIGHT_MS + 21 * HOUR_MS) // 1000}")
    s.browser.follow("button[value=preview]")
    equal(s.visit, "a reset takes epoch seconds", cells(s.visit, "td"), ["visits-0", "none", "21", "3"])
    s.browser.open(s.home + "messages?topic=numbers&partition=0")
    search(s, {"offset": "1\xa0243"})
    equal(s.visit, "an offset can be copied from the console", s.browser.text(".offset"), "1243")


def well_known_types(s: Session) -> None:
    s.tool("topics --create --topic parcels")
    register(s, "parcels-value", '''syntax = "proto3"; import "google/protobuf/struct.proto"; import "google/protobuf/wrappers.proto";
        message Parcel { google.protobuf.StringValue carrier = 1; google.protobuf.Struct place = 2; }''', "PROTOBUF")
    for carrier in ["PPL", "DHL"]:
        s.browser.open(s.home + "do/produce?topic=parcels")
        s.fill({"value": json.dumps({"carrier": carrier, "place": {"floor": 3}})})
        s.browser.follow("button[value=run]")

    s.browser.open(s.home + "messages?topic=parcels")
    queries = ["carrier.value = DHL", "carrier != DHL", "carrier = DHL and place.floor = 3"]
    equal(s.visit, "a search knows both notations of well-known types",
          [search(s, {"as": "json", "find": query})[:7] for query in queries], ["1 found"] * 3)
    s.visit.sees("well-known-types", '"carrier": "DHL"', '"floor": 3')
    s.visit.goes_to("/do/produce")
    s.fill({"value": s.browser.text("textarea").replace("3", "4")})
    s.browser.follow("button[value=run]")
    equal(s.visit, "an edited Struct keeps its shape, and a download its notation", last_record(s, "parcels", 0)["value"],
          {"carrier": {"value": "DHL"}, "place": {"fields": {"floor": {"number_value": 4}}}})

    s.browser.open(s.home + "schemas?subject=parcels-value")
    s.visit.goes_to("/do/register-schema")
    s.visit.sees("new-version", "StringValue carrier = 1")


def dead_letters(s: Session) -> None:
    s.tool("topics --create --topic bills --partitions 3")
    old = register(s, "bills-value", avro(NAME))
    register(s, "bills-value", avro({"name": "inserted", "type": "int", "default": 0}, NAME))
    proto = register(s, "other", 'syntax = "proto3"; message A {} message B { string name = 1; }', "PROTOBUF")
    # As a Long, and as {"name": "AB"}.
    key = old + b"\4AB"
    number = str(int.from_bytes(key))

    spring = {"trace": "kept", "span": b"\xfe\\", "kafka_dlt-original-topic": "bills",
              "kafka_dlt-original-partition": struct.pack(">i", 2), "kafka_dlt-original-offset": struct.pack(">q", 4711),
              "kafka_dlt-exception-fqcn": "org.springframework.kafka.listener.ListenerExecutionFailedException",
              "kafka_dlt-exception-cause-fqcn": INVALID, "kafka_dlt-exception-stacktrace": f"{INVALID}: typo\n\tat com.shop.Bills.add"}
    connect = {"__connect.errors.topic": "bills", "__connect.errors.partition": "1",
               "__connect.errors.exception.class.name": "org.apache.kafka.connect.errors.DataException"}
    share = {"__dlq.errors.topic": "bills", "__dlq.errors.partition": "0", "__dlq.errors.offset": "0",
             "__dlq.errors.message": "Offset rejected by client."}
    s.produce("bills", [{"value": old + b"\x08typo", "partition": 0}], create=["bills.DLT"])
    s.produce("bills.DLT", [
        *({"value": json.dumps({"total": 800 + n, "note": "leave at the door " * 12}), "headers": connect} for n in range(60)),
        *[{"value": '{"total": 9', "headers": connect}] * 3,
        {"key": key, "value": old + b"\x08typo", "headers": spring}, {"headers": share},
        {"value": proto + b"\2\2\n\4typo\x10\1", "headers": connect}])

    s.shows("dead-letter-lines", "InvalidNameException", "On this page", page="messages?topic=bills.DLT")
    s.browser.width(WIDE)
    width = s.browser.run("return document.querySelector('summary code:last-child').offsetWidth")
    s.visit.check("a value gets most of a wide screen", width > WIDE / 2, width)
    s.browser.width()
    s.browser.follow("a[href*=grouped]")
    s.visit.sees("dead-letter-groups", "DataException 64", f"{INVALID} 1", "Offset rejected by client. 1")
    s.browser.follow(f"a[href*='{INVALID}']")
    s.visit.sees("dead-letter-opened", "1 found", number, "4711")

    def repair(view: str, partition: int, *parts: str) -> Any:
        s.visit.sees(view, "vltava produce bills", *parts)
        s.fill({"value": s.browser.text("textarea").replace("typo", "fixed")})
        s.browser.follow("button[value=run]")
        record = last_record(s, "bills", partition)
        equal(s.visit, f"{view} writes to the original partition", record["value"], {"name": "fixed"})
        return record

    s.visit.goes_to("/do/produce")
    record = repair("repair-spring", 2, "goes back to bills", "trace=kept")
    equal(s.visit, "a repair keeps the key, the schema and the headers of the application",
          (record["key"], record["valueEncoding"], [header["value"] for header in record["headers"]]),
          (number, f"Avro, schema {int.from_bytes(old)}", ["kept", "/lw="]))
    s.browser.open(s.home + "do/produce?topic=bills.DLT&from=0-64")
    repair("repair-share", 0, "this is offset 0 of bills-0")
    s.browser.open(s.home + "do/produce?topic=bills.DLT&from=0-65")
    s.browser.follow("a[href*=inexact]")
    equal(s.visit, "a repair keeps the Protobuf message", repair("repair-connect", 1, "unknown fields are lost")["valueMessage"], "B")

    s.tool("acls --add --allow-principal User:tenant --operation Read --topic bills.DLT")
    s.become("tenant")
    s.shows("repair-tenant", "needs Read on the topic bills", page="do/produce?topic=bills.DLT&from=0-64")
    s.become("admin")


def undecodable(s: Session) -> None:
    query = "topic=bills.DLT&as=json&find=total%3E850"
    s.browser.open(f"{s.home}do/replay?{query}")
    s.browser.follow("button[value=preview]")
    s.visit.sees("replay-undecodable", "could not decode 3 records", "Choose to skip")

    s.shows("undecodable", "9 found", "could not decode 3 records", "Not valid JSON", page=f"messages?{query}")
    s.browser.follow("#skip")
    s.visit.goes_to("/do/replay")
    s.browser.follow("button[value=preview]")
    s.visit.sees("replay-skips", "9 committed records", "It skips 3 records")
    equal(s.visit, "a download can skip them too", len(s.download(f"{query}&undecodable=skip")), 9)


def tombstone(s: Session) -> None:
    s.tool("topics --create --topic people --partitions 6")
    s.produce("people", [{"key": "customer-17", "value": "from librdkafka"}])
    s.browser.open(s.home + "do/produce?topic=people")
    s.fill({"key": "customer-17", "value-format": "null"})
    s.browser.follow("button[value=run]")
    s.visit.sees("tombstone-in-doubt", "Nothing was produced", "into partition 4", "into 5")

    s.fill({"partitioner": "both"})
    s.browser.follow("button[value=run]")
    equal(s.visit, "a tombstone reaches the key of either client", [(r["partition"], r["value"]) for r in s.download("topic=people")],
          [(4, None), (5, "from librdkafka"), (5, None)])


PARTS = [times, well_known_types, dead_letters, undecodable, tombstone]
