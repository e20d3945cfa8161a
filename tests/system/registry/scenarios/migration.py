"""Ids survive every way into the registry: another registry's topic, a mirror, a restore, and import and export."""
import json
import struct
import subprocess
from collections.abc import Sequence

from clients.reported import wire
from harness import admin, probe

from .lab import LISTENER, PROTECTION, TOPIC, Broker, Lab, avro, compact, eventually

Record = tuple[str, str | None]
READ_ONLY, SKIPPED_IDS, HOUR_MS = 42205, 10_000, 3_600_000
ID_CYCLE = 1 << 24
PROTO = 'syntax = "proto3";\n\nmessage Item {\n  int32 id = 1;\n}\n'
BASKET = compact({"type": "record", "name": "Basket", "fields": [{"name": "order", "type": "Order"}]})
REFERENCES = [{"name": "Order", "subject": "orders-value", "version": 1}]


def schema_record(subject: str, version: int, number: int, schema: str, **more: object) -> Record:
    return (compact({"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1}),
            compact({"subject": subject, "version": version, "id": number, "schema": schema, "deleted": False, **more}))


def other_record(kind: str, name: str | None, **value: object) -> Record:
    return compact({"keytype": kind, "subject": name, "magic": 0}), compact(value)


def write(node: Broker, records: Sequence[Record], age_ms: int = HOUR_MS) -> None:
    keys, values = zip(*records, strict=True)
    if (written := wire.produce(node.address, TOPIC, values, keys=keys, times=[wire.now_ms() - age_ms] * len(keys))).error:
        raise RuntimeError(f"failed to write to {TOPIC}: {written}")


#: Not canonical: a GUID is the hash of the text as it was stored.
SPACED = json.dumps(json.loads(avro("a", "b")))
HISTORY = [
    schema_record("orders-value", 1, 11, avro("a")),
    schema_record("orders-value", 2, 12, SPACED),
    schema_record("orders-value", 3, 13, avro("c")),
    schema_record("orders-value", 3, 13, avro("c"), deleted=True),
    schema_record("baskets-value", 1, 21, BASKET, references=REFERENCES),
    schema_record("items-value", 1, 31, PROTO, schemaType="PROTOBUF", futureField=1),
    schema_record("broken-value", 1, 32, "{not a schema"),
    schema_record("old-value", 1, 41, '"string"'),
    other_record("DELETE_SUBJECT", "old-value", subject="old-value", version=1),
    other_record("CONFIG", None, compatibilityLevel="FULL"),
    other_record("CONFIG", "items-value", compatibilityLevel="NONE"),
    other_record("MODE", "baskets-value", mode="READONLY"),
    other_record("FUTURE", "orders-value", anything=1),
    (compact({"keytype": "NOOP", "magic": 0}), None),
    schema_record("erased-value", 1, 50, '"long"'),
]
LIVE = {("orders-value", 1): (11, avro("a")), ("orders-value", 2): (12, SPACED), ("baskets-value", 1): (21, BASKET),
        ("items-value", 1): (31, PROTO), ("broken-value", 1): (32, "{not a schema")}


def serves(lab: Lab, records: list[Record], *more: Record) -> None:
    """`records`: `HISTORY` in one registry's spelling. The last of them is hard-deleted."""
    node = lab.broker(serves=False)
    node.create(TOPIC, cleanup_policy="compact")
    write(node, [*records, (records[-1][0], None), *more])
    node.changes[LISTENER], api = node.listener, node.api
    node.restart()
    lab.equal("live versions", api.versions(), LIVE)
    lab.equal("soft-deleted versions", set(api.versions(deleted=True)) - set(LIVE), {("orders-value", 3), ("old-value", 1)})
    for path, part in [("/schemas/ids/31", "PROTOBUF"), ("/schemas/ids/13", "Order"), ("/config", "FULL"),
                       ("/config/items-value", "NONE"), ("/subjects/orders-value/versions/1/referencedby", "[21]"),
                       ("/schemas/guids/095d71cf-1255-6b9d-5e33-0ad575b3df5d", "string")]:
        lab.responds(path, api.get(path), 200, part)
    lab.responds("a hard-deleted id", api.get("/schemas/ids/50"), 40403)
    lab.responds("a subject's mode", api.post("baskets-value", avro(name="Basket")), READ_ONLY)
    lab.equal("producers keep their ids", [api.register("orders-value", text) for text in [avro("a"), SPACED, avro("a", "b")]],
              [11, 12, 12])
    new = api.post("orders-value", avro("d")).json
    lab.check("the next id and version", new["id"] > 50 + SKIPPED_IDS and new["version"] == 4, new)
    lab.check("the first write shuts others out", wire.produce(node.address, TOPIC, ["{}"], keys=["{}"]).error, "no error")
    for query in ["", "?permanent=true"]:
        lab.responds("a subject is deleted", api.send("DELETE", f"/subjects/items-value{query}"), 200)
    compacted = {record.key: record.value for record in wire.fetch(node.address, TOPIC).records}
    lab.equal("every spelling of its key has a tombstone",
              [key for key, value in compacted.items() if value and b"items-value" in key and b'"SCHEMA"' in key], [])


def confluent(lab: Lab) -> None:
    serves(lab, HISTORY, ("no JSON", "at all"))


def karapace(lab: Lab) -> None:
    def spelled(key: str) -> str:
        fields = json.loads(key)
        return compact({name: fields[name] for name in ["subject", "version", "magic", "keytype"] if name in fields})
    serves(lab, [(spelled(key), value) for key, value in HISTORY])


def redpanda(lab: Lab) -> None:
    def spelled(offset: int, record: Record) -> Record:
        return compact({**json.loads(record[0]), "seq": offset, "node": 0}), record[1]
    # A writer that has lost the race for its offset leaves a record that does not count.
    serves(lab, [spelled(*pair) for pair in enumerate(HISTORY)], spelled(0, schema_record("loser-value", 1, 11, '"int"')))


def elect(node: Broker) -> wire.Member:
    """Joins as another registry does. Version 2 of JoinGroup needs no second request for the member id."""
    member = wire.Member(node.address, "schema-registry")

    def join() -> bool:
        wire.coordinator(node.address, member.group)
        body = probe.string(member.group) + struct.pack(">ii", 300_000, 300_000) + probe.string("") + probe.string("sr")
        response = probe.ask(node.address, 11, 2, body + wire.array([probe.string("v0") + wire.sized(b"{}")]), 20)
        _, error, member.generation = response.take("ihi")
        _, _, member.id = (response.string() for _ in range(3))
        return error == 0

    eventually("the election", join)
    member.sync()
    return member


def beside_another_registry(lab: Lab) -> None:
    node = lab.broker()
    node.create(TOPIC, cleanup_policy="compact")
    write(node, HISTORY[:1])
    member, api = elect(node), node.api
    eventually("the protection", lambda: admin.describe(node.address, TOPIC, PROTECTION) == "shared")
    lab.responds("the other's level is unknown", api.get("/config"), 200, "FULL_TRANSITIVE")
    lab.check("a shared topic cannot be deleted", admin.delete(node.address, TOPIC, 10), "no error")
    lab.responds("a new schema", api.post("orders-value", avro("z")), READ_ONLY, member.group)
    lab.responds("a deletion", api.send("DELETE", "/subjects/orders-value"), READ_ONLY)
    lab.equal("a known schema", api.register("orders-value", avro("a")), 11)
    write(node, HISTORY[1:2])
    lab.responds("the other's write is served at once", api.get("/schemas/ids/12"), 200)
    lab.equal("the other leaves", member.leave(), 0)
    new = api.register("orders-value", avro("z"))
    lab.check("then ours writes", new > 12 + SKIPPED_IDS, new)


def after_a_recent_write(lab: Lab) -> None:
    node = lab.broker()
    node.create(TOPIC, cleanup_policy="compact")
    write(node, HISTORY[:1], age_ms=0)
    lab.responds("a new schema", node.api.post("orders-value", avro("z")), READ_ONLY, "another program")


def continues(lab: Lab, copy: Broker, highest: int) -> None:
    new = copy.api.register("orders-value", avro("new"))
    lab.check("new ids skip those that the copy may lack", new >= highest + SKIPPED_IDS, new)
    copy.restart()
    lab.equal("they skip once", copy.api.register("orders-value", avro("newer")), new + 1)
    lab.check("the copy is protected", admin.delete(copy.address, TOPIC, 10), "no error")
    lab.check("and closed to clients", wire.produce(copy.address, TOPIC, ["{}"], keys=["{}"]).error, "no error")


def mirror(lab: Lab) -> None:
    source, copy = lab.broker(), lab.broker()
    source.api.register("orders-value", avro("a"))
    source.create("orders", confluent_value_schema_validation="true")
    lab.tool("mirror", "create", "--bootstrap-server", copy.bootstrap, "--source", source.bootstrap)
    lab.responds("read-only from the start", copy.api.post("orders-value", avro("z")), READ_ONLY, "mirror")
    highest = source.api.register("orders-value", avro("b"))
    eventually("the copy", lambda: copy.api.versions() == source.api.versions())
    lab.responds("read-only with the topic", copy.api.post("orders-value", avro("z")), READ_ONLY, "promote")
    lab.equal("a known schema", copy.api.register("orders-value", avro("b")), highest)
    promote = ("mirror", "promote", "--bootstrap-server", copy.bootstrap, "--quiet", 0)
    refusal = lab.tool(*promote, code=1)
    lab.check("validation that only the source has is a difference", "schema.validation is true" in refusal, refusal)
    lab.tool("topic", "alter", "orders", "-c", "confluent.value.schema.validation=true", "-b", copy.bootstrap)
    lab.tool(*promote)
    continues(lab, copy, highest)


def restore(lab: Lab) -> None:
    (bucket := lab.folder / "bucket").mkdir()
    settings = {"vltava.remote.storage.url": f"file://{bucket}", "remote.log.manager.task.interval.ms": "200",
                "vltava.remote.storage.backup.age.ms": "1000"}
    source = lab.broker(settings)
    source.create("orders", confluent_value_schema_validation="true")
    highest = max(source.api.register("orders-value", avro(field)) for field in "ab")
    before, end = source.api.versions(), str(source.end(TOPIC))

    def is_saved() -> bool:
        plan = subprocess.run([lab.program, "restore", "plan", "-c", source.config], capture_output=True, text=True, check=False)
        return any(TOPIC in line and end in line.split() for line in plan.stdout.splitlines())

    eventually("the backup", is_saved)
    plan = lab.tool("restore", "plan", "-c", source.config, "--topic", "orders", "--as", "before")
    lab.contains("a validated copy needs an alias", plan, 'PUT /config/before-value with {"alias": "orders-value"}')
    source.kill()
    drill = lab.broker({**settings, "vltava.remote.storage.read.only": "true"})
    lab.tool("restore", "run", "-c", drill.config, "--bootstrap-server", drill.bootstrap)
    taken = drill.api.register("orders-value", avro("drill"))
    drill.kill()

    copy = lab.broker(settings)
    lab.equal("the new cluster is empty", copy.api.versions(), {})
    lab.tool("restore", "run", "-c", copy.config, "--bootstrap-server", copy.bootstrap, "--force")
    lab.equal("the restored schemas", copy.api.versions(), before)
    continues(lab, copy, highest)
    lab.responds("the id of another restore stays unused", copy.api.get(f"/schemas/ids/{taken}"), 40403)


def import_and_export(lab: Lab) -> None:
    source, direct, indirect, taken = (lab.broker().api for _ in range(4))
    for field in "abc":
        source.register("orders-value", avro(field))
    # These sort before the subjects that they refer to.
    source.register("baskets-value", BASKET, references=REFERENCES)
    source.register("shop/item.proto", PROTO, schemaType="PROTOBUF")
    source.register("carts-value", 'syntax = "proto3"; import "shop/item.proto"; message Cart { Item item = 1; }',
                    schemaType="PROTOBUF", references=[{"name": "shop/item.proto", "subject": "shop/item.proto", "version": 1}])
    source.register("notes-value", '{"type":"string"}', schemaType="JSON", metadata={"properties": {"owner": "shop"}})
    source.register(":.test:orders-value", avro("other"))
    for subject in ["carts-value", "shop%2Fitem.proto", "orders-value/versions/2"]:
        lab.responds("a soft delete", source.send("DELETE", f"/subjects/{subject}"), 200)
    for path, level in [("/config", "FULL"), ("/config/orders-value", "NONE")]:
        lab.responds("a config", source.send("PUT", path, {"compatibility": level}), 200)

    lab.contains("a dry run", lab.tool("schemas", "--url", direct.url, "import", source.url, "--dry-run"),
                 "from BACKWARD to FULL")
    lab.equal("a dry run writes nothing", direct.versions(deleted=True), {})
    lab.tool("schemas", "--url", direct.url, "import", source.url)
    highest = source.register("orders-value", avro("late"))
    lab.contains("a second run copies the rest", lab.tool("schemas", "--url", source.url, "export", direct.url), "the 1 that")
    lab.tool("schemas", "--url", source.url, "export", lab.folder / "export")
    lab.tool("schemas", "--url", indirect.url, "import", lab.folder / "export")
    new_ids = []
    for copy in [direct, indirect]:
        for deleted in [False, True]:
            lab.equal(f"versions with deleted={deleted}", copy.versions(deleted), source.versions(deleted))
        for path in ["/config", "/config/orders-value", "/mode", "/mode/:.test:?defaultToGlobal=true",
                     "/subjects/notes-value/versions/1", "/subjects/baskets-value/versions/1"]:
            lab.equal(path, copy.get(path).json, source.get(path).json)
        new_ids.append(copy.register("orders-value", avro("new")))
    lab.check("new ids skip those that the source may give",
              all(0 < new - highest - SKIPPED_IDS <= ID_CYCLE for new in new_ids), new_ids)
    lab.check("two imports continue with different ids", new_ids[0] != new_ids[1], new_ids)

    indirect.send("PUT", "/config/orders-value", {"compatibility": "FULL"})
    again = ["schemas", "--url", indirect.url, "import", source.url]
    lab.contains("a level of the target", lab.tool(*again, code=1), "orders-value from FULL to NONE")
    for flag, level in [("--keep-configs", "FULL"), ("--overwrite-configs", "NONE")]:
        lab.tool(*again, flag)
        lab.responds(flag, indirect.get("/config/orders-value"), 200, level)

    taken.register("mine-value", '"string"')
    saved = (lab.folder / "export/schemas.json").read_text()
    lab.contains("an export of other schemas", lab.tool("schemas", "--url", taken.url, "export", lab.folder / "export", code=1),
                 "which this export lacks")
    lab.equal("leaves the earlier one", (lab.folder / "export/schemas.json").read_text(), saved)
    lab.tool("schemas", "--url", source.url, "export", lab.folder / "export")
    lab.responds("the mode after an interruption", indirect.send("PUT", "/mode/:.test:?force=true", {"mode": "IMPORT"}), 200)
    lab.contains("is named", lab.tool("schemas", "--url", indirect.url, "import", lab.folder / "export"),
                 "config :.test: --mode READWRITE")
    lab.contains("the defaults of one context", lab.tool("schemas", "--url", indirect.url, "config", "--mode", "READONLY"), ":.test:")
    lab.contains("a taken id", lab.tool("schemas", "--url", taken.url, "import", source.url, code=1), "id 1", "mine-value")
    lab.equal("a conflict changes nothing", (list(taken.versions(deleted=True)), taken.get("/mode").json),
              ([("mine-value", 1)], {"mode": "READWRITE"}))
    source.register("orders-value", avro("diverged"))
    lab.contains("a taken version", lab.tool("schemas", "--url", direct.url, "import", source.url, code=1), "version 5")


CASES = [confluent, karapace, redpanda, beside_another_registry, after_a_recent_write, mirror, restore, import_and_export]
