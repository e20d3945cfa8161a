"""The registry's topic survives what operators and clients can do to other topics."""
from clients.reported import wire
from harness import admin, probe

from .lab import LISTENER, PROTECTION, TOPIC, Lab, avro, eventually

SETTINGS = {"log.retention.check.interval.ms": "100", "log.initial.task.delay.ms": "0", "log.cleaner.backoff.ms": "100",
            "log.cleaner.dedupe.buffer.size": str(4 << 20)}
EXPIRING = {"cleanup_policy": "delete", "retention_ms": 1, "retention_bytes": 1, "segment_ms": 1, "delete_retention_ms": 0,
            "min_cleanable_dirty_ratio": 0}


def topic(lab: Lab) -> None:
    node = lab.broker(SETTINGS)
    api, at = node.api, node.address
    lab.equal("a read creates no topic", (api.get("/subjects").json, TOPIC in probe.metadata(at)[2]), ([], False))
    api.register("kept-value", avro("a"))
    for key, value in [(PROTECTION, "exclusive"), ("cleanup.policy", "compact"), ("flush.messages", "1")]:
        lab.equal(key, wire.describe(at, wire.TOPIC, TOPIC, key)[0], value)
    lab.check("it stays compacted", wire.alter(at, wire.TOPIC, TOPIC, **EXPIRING)[0], "no error")
    for key in [PROTECTION, "cleanup.policy"]:
        lab.check(f"it keeps {key}", admin.alter(at, TOPIC, key, None, 10), "no error")
    lab.equal("other configs can change", wire.alter(at, wire.TOPIC, TOPIC, **EXPIRING | {"cleanup_policy": "compact"})[0], 0)
    end = node.end(TOPIC)
    errors = {"DeleteTopics": admin.delete(at, TOPIC, 10), "DeleteRecords": wire.delete_records(at, TOPIC, end)[0],
              "CreatePartitions": wire.grow(at, TOPIC, 2)[0], "Produce": wire.produce(at, TOPIC, ["{}"], keys=["{}"]).error,
              "Produce with acks=1": wire.produce(at, TOPIC, ["{}"], acks=1, keys=["{}"]).error}
    for request, error in errors.items():
        lab.check(f"{request} is refused", error, "no error")
    lab.equal("the log is unchanged", (node.end(TOPIC), len(probe.metadata(at)[2][TOPIC])), (end, 1))
    lab.contains("the tool says why", lab.tool("topics", "--bootstrap-server", node.bootstrap, "--delete", "--topic", TOPIC,
                                               code=1), PROTECTION)

    highest = api.register("gone-value", avro("erased"))
    for query in ["", "?permanent=true"]:
        lab.responds("a subject is deleted", api.send("DELETE", f"/subjects/gone-value{query}"), 200)
    # An ordinary topic with the same configs shows when retention has run.
    node.create("ordinary", **EXPIRING)
    wire.produce(at, "ordinary", ["x"])
    eventually("retention", lambda: probe.offset(at, "ordinary", 0, wire.EARLIEST) == 1)

    def is_compacted() -> bool:
        # The active segment is never compacted, and these records roll it without taking an id.
        api.register(f"roll-{node.end(TOPIC)}", avro("a"))
        return not any(b"erased" in (record.value or b"") for offset in range(node.end(TOPIC))
                       for record in wire.fetch(at, TOPIC, offset).records)

    eventually("compaction", is_compacted)
    before = api.versions(deleted=True)
    node.restart()
    lab.equal("retention has deleted nothing", api.versions(deleted=True), before)
    lab.responds("a hard delete lasts", api.get(f"/schemas/ids/{highest}"), 40403)
    new = api.register("new-value", avro("b"))
    lab.check("a compacted id is not given again", new > highest, new)

    del node.changes[LISTENER]
    node.restart()
    lab.check("the protection outlasts the listener", admin.delete(at, TOPIC, 10), "no error")
    lab.equal("the way back to another registry", admin.alter(at, TOPIC, PROTECTION, "off", 10), 0)
    eventually("a client's write", lambda: wire.produce(at, TOPIC, ["{}"], keys=["{}"]).error == 0)
    lab.equal("then the topic can be deleted", admin.delete(at, TOPIC, 10), 0)


CASES = [topic]
