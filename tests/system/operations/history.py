"""A run as a history for `vltava histcheck` (docs/histcheck.md), which shares no code with the model."""
import json
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from .deployment import run
from .model import Outcome, Partition, Scan, Violation

Event = dict[str, dict[str, Any]]
ENDS = {Outcome.COMMITTED: "commit", Outcome.ABORTED: "abort"}


def events(scans: Mapping[Partition, Scan]) -> Iterator[Event]:
    # The model knows which retention applied when. The checker only knows that starts may advance.
    yield {"run": {"id": "operations", "seed": 0, "replay": "see script.txt", "retention": True}}
    for topic in {partition.topic for partition in scans}:
        yield {"topic": {"name": topic.id, "replicas": topic.replication, "min_isr": 1, "compacted": topic.is_compacted,
                         "delete_retention_ms": 0}}
    records = sorted(((record, partition) for partition in scans for record in partition.records.values()),
                     key=lambda pair: pair[0].id)
    for record, partition in records:
        send = {"p": record.producer, "n": record.id, "tp": [partition.topic.id, partition.index], "v": str(record.id),
                "t": record.sent}
        # The check of compaction ignores transactions: it would expect an aborted record as the last of its key.
        is_promised = record.at_risk_in is None and (record.outcome == Outcome.COMMITTED or not partition.topic.is_compacted)
        send |= {"ok": record.offset} if is_promised and record.offset is not None else {"info": "not promised"}
        send |= {"txn": record.transaction.name} if record.transaction else {}
        send |= {"k": record.key, "tombstone": record.is_tombstone} if partition.topic.is_compacted else {}
        yield {"send": send}
    for transaction, producer in {record.transaction: record.producer for record, _ in records if record.transaction}.items():
        yield {"txn": {"txn": transaction.name, "p": producer, "t": transaction.ended, "end": ENDS.get(transaction.outcome, "info")}}
    for partition, scan in scans.items():
        read = {"s": "end", "tp": [partition.topic.id, partition.index]}
        yield {"scan": read | {"committed": True, "r": [[offset, str(number)] for offset, number in scan.entries]}}
        yield {"scanned": read | {"start": scan.start, "end": scan.stable}}


def check(scans: Mapping[Partition, Scan], file: Path) -> None:
    """`scans`: of the end of the run, when no transaction is open."""
    if not any(partition.records for partition in scans):
        return
    file.write_text("".join(json.dumps(event) + "\n" for event in events(scans)))
    done = run("histcheck", file)
    if not done.is_ok:
        raise Violation("histcheck", next((line for line in done.text.splitlines() if line.startswith("violation")), done.text))
