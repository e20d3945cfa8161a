"""Two more clusters and their cases: a degraded one of ours, and an Apache Kafka 3.9."""
import os
import socket
from pathlib import Path
from typing import Any
from unittest import mock

from harness.cluster import Cluster, find_program
from harness.node import Kafka, free_ports, until

from .admin import TO
from .case import CASES, Case
from .data import EVENTS, NUMBERS
from .stage import Asked

DEGRADED, OLD = "degraded", "Kafka 3.9"
OLD_VERSION = "3.9.2"
BRIEF = "--command-config {dir}/brief.properties"
FILES = {
    "brief.properties": "default.api.timeout.ms=4000\nrequest.timeout.ms=3000\n",
    "producer.properties": "delivery.timeout.ms=3000\nrequest.timeout.ms=2000\n",
    "delete.json": '{"version":1,"partitions":[{"topic":"split","partition":1,"offset":1}]}',
    "topics.json": '{"version":1,"topics":[{"topic":"whole"}]}',
    "plan.json": '{"version":1,"partitions":[{"topic":"whole","partition":0,"replicas":[1]}]}',
}


class Small(Asked):
    """What both clusters have: the files, and the words that every comparison masks."""

    def __init__(self, folder: Path, broker: str, controller: str) -> None:
        self.program, self.files = str(find_program()), folder / "files"
        self.silent = socket.create_server(("127.0.0.1", 0))
        self.words = {"b": broker, "c": controller, "dir": str(self.files), "refused": f"127.0.0.1:{free_ports(1)[0]}",
                      "silent": f"127.0.0.1:{self.silent.getsockname()[1]}"}
        self.files.mkdir(parents=True)
        for name, text in FILES.items():
            (self.files / name).write_text(text)

    def fill(self, topic: str, placement: str) -> None:
        self.must(f"topics {{b}} --create --topic {topic} --replica-assignment {placement}")
        self.must(f"console-producer {{b}} --topic {topic} --reader-property parse.key=true",
                  "".join(f"{n}\t{topic} {n}\n" for n in range(8)))


class Degraded(Small):
    """Three nodes, of which node 3 is dead. `whole` is under-replicated, `strict` is below its minimum ISR, and
    partition 1 of `split` is offline. Group {alive} has a coordinator and group {orphan} has none."""

    def __init__(self, folder: Path) -> None:
        changes = {"offsets.topic.num.partitions": "3", "offsets.topic.replication.factor": "1",
                   "group.initial.rebalance.delay.ms": "0", "group.consumer.assignment.interval.ms": "0",
                   "min.insync.replicas": "1"}
        self.cluster = Cluster.make(folder / "cluster", 3, changes=changes, namespaces=False)
        node = self.cluster.node(1)
        super().__init__(folder, "{}:{}".format(*node.address), "{}:{}".format(*node.controller_address))

    def up(self) -> None:
        self.cluster.up()
        self.fill("whole", "3:1:2")
        self.fill("split", "1,3")
        self.fill("strict", "1:3 --config min.insync.replicas=2")
        # These names hash to the three partitions of the offsets topic, which are on three nodes.
        for group in ["ga", "gb", "gc"]:
            self.must(f"consumer-groups {{b}} --reset-offsets --group {group} --topic whole --topic split "
                      "--to-earliest --execute")
            state = self.must(f"consumer-groups {{b}} --describe --group {group} --state")
            self.words["orphan" if "(3)" in state else "alive"] = group
        self.cluster.node(3).kill()
        until(lambda: "split" in self.must("topics {b} --describe --unavailable-partitions"), 60, "fencing", pause=0.2)

    def down(self) -> None:
        self.silent.close()
        self.cluster.down()


class Old(Small):
    """One node of Apache Kafka 3.9, which has only classic groups."""

    def __init__(self, folder: Path) -> None:
        self.node = Kafka(folder / "node", offsets_topic_num_partitions=1, group_initial_rebalance_delay_ms=0,
                          transaction_state_log_num_partitions=1)
        super().__init__(folder, self.node.bootstrap, f"127.0.0.1:{self.node.controller_port}")

    def up(self) -> None:
        # The tools stay those of the default version.
        with mock.patch.dict(os.environ, KAFKA_VERSION=OLD_VERSION):
            self.node.start(240)
        self.fill("whole", "1")
        self.fill("split", "1,1")
        self.must("console-consumer {b} --topic whole --group readers --from-beginning --max-messages 3")

    def down(self) -> None:
        self.silent.close()
        self.node.stop()


def add(stage: str, name: str, line: str, **more: Any) -> None:
    """`line` is a tool and its arguments, without the bootstrap server."""
    tool, _, args = line.partition(" ")
    args = f"{args} {TO}" if tool == "cluster" else f"{TO} {args}"
    CASES.append(Case(tool, f"{stage}: {name}", args.strip(), stage=stage, fresh=True, seconds=90, **more))


GONE = (f"topics {TO} --delete --topic made --if-exists",)
READ = "console-consumer --from-beginning"
for report in ["under-replicated", "unavailable", "under-min-isr", "at-min-isr"]:
    add(DEGRADED, report, f"topics --describe --exclude-internal --{report}-partitions", sort=True)
add(DEGRADED, "describe", "topics --describe --exclude-internal", sort=True)
add(DEGRADED, "create with three replicas", "topics --create --topic made --replication-factor 3", before=GONE)
add(DEGRADED, "an under-replicated topic", "get-offsets --topic whole")
add(DEGRADED, "an offline partition", f"get-offsets --topic split {BRIEF}")
add(DEGRADED, "all brokers", f"log-dirs --describe --topic-list split {BRIEF}")
add(DEGRADED, "the dead broker", f"log-dirs --describe --broker-list 3 {BRIEF}")
add(DEGRADED, "the dead broker", f"configs --describe --broker 3 {BRIEF}")
add(DEGRADED, "endpoints", "cluster list-endpoints --include-fenced-brokers", sort=True)
add(DEGRADED, "preferred", "leader-election --election-type preferred --topic whole --partition 0")
add(DEGRADED, "unclean", "leader-election --election-type unclean --topic split --partition 1")
add(DEGRADED, "an offline partition", f"delete-records --offset-json-file {{dir}}/delete.json {BRIEF}")
add(DEGRADED, "list", f"consumer-groups --list {BRIEF}", sort=True)
add(DEGRADED, "an offline partition", f"consumer-groups --describe --group {{alive}} {BRIEF}", sort=True)
add(DEGRADED, "no coordinator", "consumer-groups --describe --group {orphan} --timeout 4000")
add(DEGRADED, "an under-replicated topic", f"{READ} --topic whole --group {{alive}} --max-messages 8 "
    "--command-property enable.auto.commit=False")
add(DEGRADED, "beside an offline partition", f"{READ} --topic split --group {{alive}} --max-messages 2 "
    "--command-property enable.auto.commit=False")
add(DEGRADED, "an offline partition", f"{READ} --topic split --partition 1 --timeout-ms 3000")
# Which group it is depends on the random placement of the offsets topic.
add(DEGRADED, "no coordinator", f"{READ} --topic whole --group {{orphan}} --timeout-ms 3000",
    masks={r"group g[abc]\b": "group ORPHAN"})
add(DEGRADED, "too few replicas", "console-producer --topic strict --request-required-acks all", stdin="x\n")

add(OLD, "describe", "topics --describe --exclude-internal", sort=True)
add(OLD, "list by look-ahead", "topics -list -topic (?!__|w).*")
add(OLD, "create", "topics --create --topic made --partitions 2 --config preallocate=False", before=GONE)
add(OLD, "describe a topic", "configs --describe --topic whole --all")
add(OLD, "alter a quota", "configs --alter --client c --add-config producer_byte_rate=1000")
add(OLD, "all topics", "configs --describe --entity-type topics", sort=True)
# Not right after the change: Kafka responds before its broker has applied it.
add(OLD, "the altered quota", "configs --describe --client c")
add(OLD, "latest", "get-offsets --exclude-internal-topics")
add(OLD, "describe", "log-dirs --describe --topic-list whole")
add(OLD, "generate", "reassign-partitions --generate --topics-to-move-json-file {dir}/topics.json --broker-list 1")
add(OLD, "verify", "reassign-partitions --verify --reassignment-json-file {dir}/plan.json")
add(OLD, "delete", "delete-records --offset-json-file {dir}/delete.json")
add(OLD, "describe", "features describe", masks={r"Epoch: \d+": "Epoch: N"})
add(OLD, "status", "metadata-quorum describe --status", masks=NUMBERS)
add(OLD, "endpoints", "cluster list-endpoints")
add(OLD, "list", "transactions list")
add(OLD, "list", "groups --list")
add(OLD, "list with states", "consumer-groups --list --state")
add(OLD, "describe", "consumer-groups --describe --group readers")
add(OLD, "state", "consumer-groups --describe --group readers --state")
add(OLD, "describe what is not there", "consumer-groups --describe --group none")
add(OLD, "reset", "consumer-groups --reset-offsets --group readers --topic whole --to-offset 3 --execute")
add(OLD, "by look-ahead", f"{READ} --include (?=w).* --max-messages 8")
add(OLD, "in a group", f"{READ} --topic whole --group once --max-messages 2",
    before=(f"consumer-groups {TO} --delete --group once",), after=(f"consumer-groups {TO} --describe --group once",))
add(OLD, "the consumer protocol", f"{READ} --topic whole --max-messages 1 --command-property group.protocol=consumer")
add(OLD, "no share groups", "console-share-consumer --topic whole --max-messages 1")
add(OLD, "records", "verifiable-consumer --topic whole --group-id v --max-messages 8", masks=EVENTS,
    before=(f"consumer-groups {TO} --delete --group v",))
add(OLD, "transactions", "producer-perf-test --topic split --num-records 50 --record-size 9 --throughput -1 "
    "--transactional-id t --print-metrics", masks=NUMBERS)
add(OLD, "metrics", "consumer-perf-test --topic whole --num-records 8 --timeout 60000 --print-metrics", masks=NUMBERS)
