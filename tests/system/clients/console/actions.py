"""Every form of the console in the browser: denied for a tenant, then carried out by an administrator."""
import json
import struct
import subprocess
import uuid
from pathlib import Path
from typing import Any

from harness.node import Vltava, free_ports, until

from . import pages, tasks, viewer
from .records import SCRIPT, open_records
from .session import Session

SCHEMA = json.dumps({"type": "record", "name": "Order", "fields": [{"name": "note", "type": "string"}]})
#: Ends a text area and an attribute, too.
TEXT = f"</textarea>\"'>{SCRIPT}"


def start(node: Vltava) -> None:
    clients = f"PLAINTEXT://{node.bootstrap},SAFE://127.0.0.1:{free_ports(1)[0]}"
    node.changes |= {
        "listeners": f"{clients},CONTROLLER://127.0.0.1:{node.controller_port}", "advertised.listeners": clients,
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SAFE:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN", "listener.name.safe.plain.sasl.jaas.config":
            "org.apache.kafka.common.security.plain.PlainLoginModule required user_admin=p user_tenant=p;",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS;User:admin", "vltava.http.page": "true", "vltava.http.page.writes": "true",
        "vltava.registry.listener": f"127.0.0.1:{free_ports(1)[0]}", "vltava.topic.undelete.ms": "600000",
        "vltava.log.file": str(node.folder / "audit.log")}
    node.format().start()


def records(s: Session) -> None:
    s.act("topics", "create-topic", {"topic": "orders", "partitions": "2", "configs": "segment.ms=70000"}, "Created topic")
    s.act("topic?name=orders", "produce", {"key": TEXT, "value": f"{TEXT}\nline", "headers": f"h={TEXT}", "partition": "0"},
          "Produced offset 0 of orders-0")
    s.browser.call("POST", "/refresh", {})
    s.visit.sees("produce-reloaded", "Produced offset 0 of orders-0")
    s.shows("produced", f"{TEXT}\nline")
    s.act("schemas", "register-schema", {"subject": "orders-value", "schema": SCHEMA}, "Schema 1 is registered")
    s.act("topic?name=orders", "produce", {"value": '{"note": "tea"}', "value-format": "schema", "partition": "0"}, "offset 1")
    s.shows("produced-with-schema", "tea", "Avro, schema 1")
    s.tool("topics --create --topic own")
    s.tool("acls --add --allow-principal User:tenant --operation Read --topic own")
    subprocess.run([s.node.program, "console-producer", "--topic", "own", "--bootstrap-server", s.node.bootstrap],
                   input=b"\0\0\0\0\1\6tea\n", check=True)
    denial = "--deny-principal User:tenant --operation All --topic orders"
    s.tool(f"acls --add {denial}")
    for user, shown in [("tenant", "Not decoded (schema 1)"), ("admin", "Avro, schema 1")]:
        s.become(user)
        s.shows(f"schema-of-another-topic-{user}", shown, page="messages?topic=own")
    s.tool(f"acls --remove --force {denial}")

    s.tool("topics --create --topic dead")
    key = uuid.UUID(int=0xFEED << 100)
    spring = {"kafka_dlt-original-topic": "orders", "kafka_dlt-original-partition": struct.pack(">i", 1), "trace": "kept",
              "kafka_dlt-original-offset": struct.pack(">q", 4711), "kafka_dlt-original-timestamp": struct.pack(">q", 10 ** 12)}
    connect = {"__connect.errors.topic": "orders", "__connect.errors.partition": "1", "__connect.errors.offset": "8"}
    letters = [{"key": key.bytes, "value": struct.pack(">q", -1234), "headers": spring}, {"value": "skipped"},
               {"value": '{"total": 900}', "headers": connect}]
    s.produce("dead", letters)
    s.shows("comparison", "1 found", page="messages?topic=dead&as=json&find=total>800+and+total<1000")
    s.shows("invalid-query", "The search is invalid", page="messages?topic=dead&as=json&find=total=>800")
    s.browser.open(s.home + "messages?topic=dead")
    open_records(s.visit)
    s.visit.sees("dead-letters", str(key), "-1234", "2001-09-09", "orders-1, offset 4711", "orders-1, offset 8")
    for position in ["0-0", "0-2"]:
        s.browser.click(f"input[name='{position}']")
    s.browser.follow("#copy button")
    s.act("", "copy", {}, "Copied 2 records to orders")
    s.browser.open(s.home + "messages?topic=orders&partition=1")
    open_records(s.visit)
    s.visit.sees("replayed", "2 records of partition 1", str(key), "kept")
    s.visit.check("a replay drops the headers of the failure", "kafka_dlt" not in s.browser.text())


def topics(s: Session) -> None:
    s.browser.open(s.home + "topics?find=D")
    s.browser.follow("th.n a")
    s.visit.check("a filter ignores case, and a column sorts", s.browser.text("tbody td") == "orders", s.browser.text())
    s.tool("consumer-groups --reset-offsets --group billing --topic orders --to-latest --execute")
    s.act("group?id=billing", "reset-offsets", {"to": "shift", "value": "-1"}, "Reset 2 offsets", "billing")
    s.has("consumer-groups --describe --group billing --output json", '"currentOffset":1')
    s.act("topic?name=orders", "configure-topic", {"configs": "retention.ms=5000000", "reset": "segment.ms", "partitions": "3"},
          "Configured topic", "orders")
    s.has("topics --describe --topic orders", "retention.ms=5000000")
    s.act("topic?name=orders", "delete-topic", {}, "Deleted topic", "orders")
    s.has("topics --list", "orders", False)
    s.shows("maintenance", "Restore", page="maintenance")
    s.act("maintenance", "undelete-topic", {}, "exists again")
    s.act("topic?name=orders", "empty-topic", {}, "Deleted all records", "orders")
    s.has("get-offsets --topic orders --time earliest", "orders:0:2\norders:1:2\norders:2:0")


def access(s: Session) -> None:
    s.act("users", "set-user", {"user": TEXT, "password": "hush-hush"}, "Set the password", TEXT)
    s.visit.check("no password is shown or logged", "hush" not in s.browser.text() + (s.node.folder / "audit.log").read_text())
    s.act("users", "delete-user", {}, "Deleted user", TEXT)
    s.has("configs --describe --entity-type users", "SCRAM", False)
    s.act("acls", "add-acl", {"principal": f"User:{TEXT}", "resource": "or", "pattern": "PREFIXED"}, "Added the ACL")
    s.act("acls?find=script", "delete-acl", {}, "Deleted the ACL", f"User:{TEXT}")
    s.has("acls --list", "script", False)
    s.act("quotas", "set-quota", {"client-id": TEXT, "limit": "2048"}, "is now 2048")
    s.has("configs --describe --entity-type clients", "producer_byte_rate=2048")
    s.act("schemas?subject=orders-value", "configure-subject", {"level": "FULL"}, "is FULL")
    s.shows("subject", "FULL")
    s.act("schemas?subject=orders-value", "delete-schema", {}, "Soft-deleted", "orders-value")
    s.shows("no-subject", "None.")


def refusals(s: Session) -> None:
    def submit(form: str, name: str, why: str) -> None:
        s.fill({"confirm": name})
        s.browser.follow("button[value=run]")
        s.visit.sees(f"{form}-refused", why)

    s.browser.open(s.home + "do/reset-offsets?group=billing&topic=own&to=latest")
    s.browser.follow("button[value=preview]")
    s.tool("topics --delete --topic own")
    s.tool("topics --create --topic own")
    submit("reset-offsets", "billing", "a topic was deleted since the preview")

    source = Vltava(s.node.folder / "source")
    try:
        source.format().start()
        Session(s.visit, source).tool("topics --create --topic copied")
        s.tool(f"mirror create --source {source.bootstrap} --topics copied --allow-used-cluster")
        until(lambda: "copied" in s.tool("topics --list"), 30, "the mirror creates the topic", pause=0.2)
        for form in ["empty-topic", "configure-topic"]:
            s.browser.open(f"{s.home}do/{form}?topic=copied&partitions=2")
            submit(form, "copied", "copied is mirrored")
    finally:
        source.kill()


def check(visit: Any, folder: Path, console: dict[str, str]) -> None:
    node = Vltava(folder, **console)
    try:
        start(node)
        session = Session(visit, node)
        session.tool("acls --add --allow-principal User:tenant --operation Describe --topic * --group * --cluster")
        session.tool("acls --add --allow-principal User:tenant --operation Read --topic dead")
        for user in ["tenant", "admin"]:
            session.become(user)
        for part in [records, topics, access, refusals, *pages.PARTS, *viewer.PARTS, *tasks.PARTS]:
            part(session)
    finally:
        node.kill()
