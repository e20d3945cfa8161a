"""The paths. Neighbors with the same nodes share them, so that Kafka stays warm."""
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from workloads.rows import Setup

from pressure.storms import ScramUser

from . import background, connections, groups, reads, writes
from .records import CODECS
from .server import Runs, Server


@dataclass(frozen=True)
class Nodes:
    setup: Setup
    settings: dict[str, str]


#: Each run waits for the deletion of its topic. By default Kafka deletes nothing in its first 30 s.
PROMPT_DELETION = {"log.segment.delete.delay.ms": "500", "log.initial.task.delay.ms": "500",
                   "vltava.topic.undelete.ms": "0"}
ONE = Nodes("listeners", PROMPT_DELETION | ScramUser.SETTINGS)
THREE = Nodes("three", PROMPT_DELETION)
#: Has no internal topics, which would be compacted and recovered too.
BARE = Nodes("one", PROMPT_DELETION | {"log.cleaner.backoff.ms": "100"})


@dataclass(frozen=True)
class Row:
    name: str
    title: str
    unit: str
    start: Callable[[Server], Runs]
    nodes: Nodes = ONE
    can_warm_up: bool = True


BATCHES = {1: "batches of one record", 100: "batches of 100 records"}
ROWS = [
    *(Row(f"reread-{records}", f"catching up, further readers, {batches}", "MB", partial(reads.read_repeatedly, records=records))
      for records, batches in BATCHES.items()),
    *(Row(f"read-{records}", f"catching up, first read, {batches}", "MB", partial(reads.read_first, records=records))
      for records, batches in BATCHES.items()),
    Row("read-cold", "first read from the disk", "MB", reads.read_cold),
    *(Row(f"produce-{codec}", f"producing 100 records, compression {codec}", "batch", partial(writes.produce, codec=codec))
      for codec in CODECS),
    Row("recompress", "producing 100 records, which the broker compresses with zstd", "batch",
        partial(writes.produce, codec="none", topic_codec="zstd")),
    Row("transactions", "transactions of 10 records in 10 partitions", "transaction", writes.transact),
    Row("read-committed", "first read with `read_committed`, a fifth aborted", "MB", reads.read_committed),
    Row("commits", "committing 10 offsets", "request", groups.commit_offsets),
    Row("groups", f"{groups.GROUPS} groups at the end of one topic", "MB delivered", groups.fan_out),
    Row("share", "a share group with a backlog", "1,000 records", groups.share),
    Row("connect", "connecting, and ApiVersions", "connection", connections.reconnect),
    Row("connect-scram", "SCRAM authentication", "connection", connections.authenticate_with_scram),
    Row("connect-tls", "TLS handshake, and ApiVersions", "connection", partial(connections.reconnect, uses_tls=True)),
    Row("read-tls", "first read over TLS", "MB", partial(reads.read_first, records=100, uses_tls=True)),
    Row("metadata", "Metadata of 2,000 partitions", "request", connections.request_metadata),
    Row("compaction", "compaction that removes a third", "MB", background.compact_log, BARE),
    Row("recovery", "recovery of 200 MB after `kill -9`", "restart", background.recover, BARE, can_warm_up=False),
    Row("replicated", "batches of 500 KB, three replicas", "MB", writes.produce_replicated, THREE),
    *(Row(f"rebuild-{records}", f"rebuilding a replica, {batches}", "MB", partial(background.rebuild_replica, records=records), THREE)
      for records, batches in BATCHES.items()),
]
