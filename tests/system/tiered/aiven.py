"""Apache Kafka with Aiven's plug-in on a directory: a takeover, the way back, and a second takeover."""
import argparse
import signal
import subprocess
from contextlib import ExitStack, suppress
from pathlib import Path

from harness import packages, probe, takeover
from harness.cluster import find_program
from harness.node import CACHE, example, free_ports, until

from .common import QUICK, await_remote, check, digest, offsets, produce, tool

#: The plug-in does not run under 4.4.
VERSION = "4.3.1"
PLUGIN = "io.aiven.kafka.tieredstorage"


def plugin_keys(root: Path) -> dict[str, str]:
    jars = CACHE / "aiven-1.0.0"
    if not (jars / ".complete").exists():
        packages.fetch("Maven", "mvn", "-B", "-q", "-f", Path(__file__).with_name("pom.xml"),
                       "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies", "-DincludeScope=runtime",
                       "-DexcludeGroupIds=org.apache.kafka,org.slf4j", f"-DoutputDirectory={jars}")
        packages.complete(jars)
    root.mkdir()
    return QUICK | {
        "remote.log.storage.system.enable": "true", "remote.log.metadata.manager.listener.name": "PLAINTEXT",
        "log.initial.task.delay.ms": "1000", "rlmm.config.remote.log.metadata.topic.replication.factor": "1",
        "rlmm.config.remote.log.metadata.topic.min.isr": "1", "rlmm.config.remote.log.metadata.topic.num.partitions": "7",
        "remote.log.storage.manager.class.path": f"{jars}/*", "remote.log.storage.manager.class.name": f"{PLUGIN}.RemoteStorageManager",
        "rsm.config.storage.backend.class": f"{PLUGIN}.storage.filesystem.FileSystemStorage",
        "rsm.config.storage.root": str(root), "rsm.config.chunk.size": str(4 << 20),
    }


def begin(node: takeover.Node, system: str) -> None:
    node.begin(system)
    until(lambda: probe.answers(node.address), 120, system, pause=0.2)


def kill(node: takeover.Node) -> None:
    with suppress(OSError):
        takeover.end([node], signal.SIGKILL)


def one_node(folder: Path, keys: dict[str, str], stack: ExitStack, heap: int = 512) -> takeover.Node:
    ports = free_ports(2)
    node = takeover.Node(folder / "kafka", 1, find_program(), ports, f"1@127.0.0.1:{ports[1]}", VERSION, heap)
    node.changes += [f"{key}={value}" for key, value in keys.items()]
    stack.callback(kill, node)
    return node


def transact(node: takeover.Node, folder: Path, topic: str) -> None:
    """Transactions that commit and abort across segments."""
    words = [example("bank_load"), "load", "--bootstrap", node.bootstrap, "--topic", topic, "--partitions", "2", "--replicas", "1",
             "--min-isr", "1", "--tellers", "3", "--clerks", "0", "--with-kafka", "--history", folder / f"{topic}.jsonl"]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as load:
        until(lambda: offsets(node.bootstrap, topic, "latest"), 60, "the topic", pause=0.2)
        tool(node.bootstrap, f"configs --alter --topic {topic} --add-config internal.segment.bytes=8000")
        until(lambda: min(offsets(node.bootstrap, topic, "latest") or [0]) > 1500, 90, "transactions", pause=0.3)
        load.communicate(timeout=150)


def takeover_and_back(folder: Path, args: argparse.Namespace) -> None:
    root = folder / "bucket"
    keys = plugin_keys(root) | {"rsm.config.key.prefix": "prod-", "rsm.config.compression.enabled": "true", "rsm.config.chunk.size": "100000"}
    tiered = "remote.storage.enable=true,local.retention.ms=500"
    topics: list[str] = ["events"]
    with ExitStack() as stack:
        node = one_node(folder, keys, stack)
        begin(node, "kafka")
        tool(node.bootstrap, "topics --create --topic events --partitions 2 --config segment.bytes=3000000")
        tool(node.bootstrap, f"configs --alter --topic events --add-config {tiered}")

        def state() -> list[tuple[list[int], tuple[int, str], list[int]]]:
            return [(offsets(node.bootstrap, t, "earliest"), digest(node.bootstrap, t), offsets(node.bootstrap, t, "1")) for t in topics]

        system = "kafka"
        for turn in range(3):
            produce(node.bootstrap, "events", 8000, 1000)
            topics.append(f"bank-{turn}")
            transact(node, folder, topics[-1])
            cut = folder / "cut.json"
            cut.write_text(f'{{"version":1,"partitions":[{{"topic":"events","partition":0,"offset":{(turn + 1) * 123}}}]}}')
            tool(node.bootstrap, f"delete-records --offset-json-file {cut}")
            local = digest(node.bootstrap, topics[-1])
            tool(node.bootstrap, f"configs --alter --topic {topics[-1]} --add-config {tiered}")
            for topic in topics:
                await_remote(node.bootstrap, topic)
            before = state()
            check(all(starts and by_time for starts, _, by_time in before), f"{system} did not list its offsets: {before}")
            check(before[-1][1] == local, f"{system} reads other records from the bucket than from its disk")
            takeover.end([node], signal.SIGTERM)
            objects = {path: path.stat().st_mtime_ns for path in root.glob("prod-bank*/*/*")}
            if turn == 0:
                refusals(node, f"file://{root}/prod-*")
            system, _ = takeover.exchange([node], system, folder)
            begin(node, system)
            until(lambda was=before: all(offsets(node.bootstrap, t, "1") == w[2] for t, w in zip(topics, was, strict=True)), 120,
                  f"the offsets {[w[2] for w in before]} of the remote log under {system}", pause=0.5)
            check(state() == before, f"{system} has {state()}, not {before}")
            check(objects == {path: path.stat().st_mtime_ns for path in objects if path.exists()}, "objects have moved")
            print(f"  {system} serves the same {sum(row[1][0] for row in before)} records", flush=True)


def refusals(node: takeover.Node, url: str) -> None:
    """Ends with the line in the file that the plan has asked for."""
    text, line = node.config.read_text(), f"vltava.remote.storage.url={url}"
    for more, cause in [("", f"add {line} "), ("rsm.config.encryption.enabled=true", "they are encrypted"),
                        (f"{line}\nrsm.config.segment.format=iceberg", "Iceberg"), (line.replace("prod-", "x"), "neither local nor")]:
        node.config.write_text(f"{text}\n{more}\n")
        done = node.takeover("plan")
        check(done.returncode != 0 and cause in done.stdout, f"with {more!r}: {done.stdout}{done.stderr}")
    node.config.write_text(f"{text}\n{line}\n")
    node.changes.append(line)
