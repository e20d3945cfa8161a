"""What the rounds of takeovers and of mirrors share: nodes that are Apache Kafka's or Vltava's on the same
directories, the load, and the verdict.
"""
import json
import os
import random
import re
import shutil
import signal
import subprocess
import time
from pathlib import Path

from . import probe, txn_logs
from .node import CLUSTER_ID, ROOT, Kafka, example, until

LIVE_SECONDS = 120


def micros():
    return time.clock_gettime_ns(time.CLOCK_MONOTONIC) // 1000


class Node(Kafka):
    """One node, which is Apache Kafka's or Vltava's."""

    def __init__(self, folder, number, program, ports, voters, version, heap=512):
        super().__init__(folder)
        self.number, self.program, self.process = number, program, None
        self.port, self.controller_port = ports
        self.address, self.bootstrap = ("127.0.0.1", self.port), f"127.0.0.1:{self.port}"
        self.environment = {
            **os.environ, "KAFKA_VERSION": version, "KAFKA_NODE_ID": str(number), "KAFKA_VOTERS": voters,
            "KAFKA_RF": str(min(3, voters.count("@"))), "KAFKA_CONTROLLER_PORT": str(self.controller_port),
            "KAFKA_HEAP_OPTS": f"-Xmx{heap}M -Xms{heap}M", "KAFKA_START_TIMEOUT": "0",
            # These JVMs live for a minute, and would spend most of it in the optimizing compiler.
            "KAFKA_JVM_PERFORMANCE_OPTS": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"}
        self.config = self.folder / "server.properties"
        # Snapshots are soon due, so that they are read as well.
        self.changes = ["log.segment.delete.delay.ms=1000",
                        "metadata.log.max.record.bytes.between.snapshots=20000"]

    def format_dynamic(self):
        """Formats the directory for a quorum of this node, which records its voters."""
        self.changes += ["controller.quorum.voters=",
                         f"controller.quorum.bootstrap.servers=127.0.0.1:{self.controller_port}"]
        self.folder.mkdir(parents=True)
        keys = [f"node.id={self.number}", "process.roles=broker,controller", f"log.dirs={self.log_dir}",
                f"listeners=PLAINTEXT://{self.bootstrap},CONTROLLER://127.0.0.1:{self.controller_port}",
                "controller.listener.names=CONTROLLER", *self.changes]
        self.config.write_text("\n".join(keys))
        subprocess.run([ROOT / "scripts" / "peer" / "kafka-tool", "storage", "format", "--standalone", "-t",
                        CLUSTER_ID, "-c", self.config], env=self.environment, check=True, capture_output=True)

    def begin(self, system):
        self.folder.mkdir(parents=True, exist_ok=True)
        self.began_ms = time.time() * 1000
        with open(self.folder / "starts.txt", "a") as starts:
            starts.write(f"{system} from {txn_logs.clock(self.began_ms)}\n")

        if system == "kafka":
            subprocess.run([ROOT / "scripts" / "peer" / "start-kafka", str(self.port), self.folder,
                            *self.changes], env=self.environment, check=True, capture_output=True)
            return
        with open(self.folder / "vltava.log", "ab") as log:
            self.process = subprocess.Popen([self.program, "server", "start", self.config], stdout=log,
                                            stderr=log, stdin=subprocess.DEVNULL, start_new_session=True)

    @property
    def pid(self):
        return self.process.pid if self.process else super().pid

    def is_gone(self):
        if self.process and self.process.poll() is not None:
            self.process = None
            return True
        if self.process or self.alive():
            return False
        try:
            # Its first thread ends before those that hold its files.
            return len(os.listdir(f"/proc/{self.pid}/task")) <= 1
        except OSError:
            return True

    def takeover(self, *words):
        return subprocess.run([self.program, "takeover", *words, "-c", self.config], capture_output=True,
                              text=True)

    def exchange(self, command, given):
        """Runs the exchange, killed at random moments until it comes to its end; how often it was."""
        words = [self.program, "takeover", command, "-c", self.config, *given]
        # Drawn first, so that the number of kills does not change later draws.
        delays = [random.uniform(0.001, 0.06) for _ in range(4)]
        for kills, seconds in enumerate([*delays, 60]):
            process = subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
            try:
                said, _ = process.communicate(timeout=seconds)
            except subprocess.TimeoutExpired:
                process.kill()
                process.communicate()
                continue
            if process.returncode:
                raise RuntimeError(f"takeover {command} on node {self.number}: {said.strip()}")
            return kills
        raise RuntimeError("the exchange did not end within 60 s")


def live(nodes, topics, running):
    """Waits until every partition of the load is led and written to, by clients that are all `running` still."""
    before = {}

    def moves():
        try:
            rows = probe.metadata(nodes[0].address, topics)[2]
            for topic in topics:
                for p, row in rows[topic].items():
                    leader = next(n for n in nodes if n.number == row["leader"])
                    end = probe.offset(leader.address, topic, p)
                    if end <= before.setdefault((topic, p), end):
                        return False
            return bool(before)
        except (OSError, KeyError, IndexError, StopIteration):
            return False
    until(moves, LIVE_SECONDS, "every partition written to",
          lambda: all(load.poll() is None for load in running), pause=0.05)


def loads(nodes, folder, args):
    """The loads, which end when their input does. They begin once the nodes know of each other: topics with a
    replica on each could not be made before."""
    def are_known():
        try:
            return len(probe.metadata(("127.0.0.1", nodes[0].port))[0]) == len(nodes)
        except OSError:
            return False
    until(are_known, LIVE_SECONDS, "every broker", pause=0.05)
    bootstrap, replicas = ",".join(n.bootstrap for n in nodes), str(min(3, len(nodes)))
    common = ["--debug", args.debug, "--replicas", replicas, "--min-isr", str(min(2, len(nodes)))]
    commands = {
        "cluster_load": ["--topic", "orders", "--partitions", "4", "--rate", "1000", "--keyed"],
        "bank_load": ["--topic", "bank", "--partitions", "4", "--tellers", "2", "--clerks", "1",
                      "--patience", "150", "--with-kafka", "--seed", str(args.seed)],
    }
    if args.stop:
        del commands["bank_load"]
    for name, words in commands.items():
        with open(folder / f"{name}.stderr", "w") as errors:
            yield subprocess.Popen([example(name), "load", "--bootstrap", bootstrap, *common, *words,
                                    "--history", folder / f"{name}.jsonl"], stdin=subprocess.PIPE,
                                   stdout=subprocess.DEVNULL, stderr=errors)


def last_words(folder):
    """What each load said last on standard error, for those who see nothing but the output."""
    said = ""
    for file in sorted(folder.glob("*_load.stderr")):
        # With RUST_BACKTRACE set, the frames would displace the error.
        lines = file.read_text(errors="replace").partition("\nStack backtrace:")[0].splitlines()
        said += "".join(f"  {file.stem}: {line[:400]}\n" for line in lines[-6:])
    return said


def lines_with(folder: Path, pattern: str, text: str) -> list[str]:
    return [line for file in sorted(folder.glob(pattern))
            for line in file.read_text(errors="replace").splitlines() if text in line]


def skipped_by_kafka(folder: Path) -> list[str]:
    """What Apache Kafka logged when it skipped the markers of a transaction."""
    return lines_with(folder, "*/logs/server.log", "Couldn't find leader endpoint for partitions")


def evidence(folder: Path, failure: str) -> str:
    """About 20 lines on the first transaction of `bank_load` that `failure` names: CI keeps no files."""
    named = re.search(r"bank/([\w-]+)\.\d+:\d+", failure)
    if not named:
        return ""

    txn, transactional_id = named[0], named[1]
    lines = [f"{file.parent.name}: {', '.join(file.read_text().splitlines())}"
             for file in sorted(folder.glob("*/starts.txt"))]
    lines += lines_with(folder, "bank_load.jsonl", f'"txn":"{txn}"')[-7:]
    lines += txn_logs.describe(sorted(folder.glob("*/data")), txn)
    lines += [line for line in skipped_by_kafka(folder) if f" {transactional_id}," in line][-2:]
    return "".join(f"  {line}\n" for line in lines)


def end(nodes, number):
    """Sends the signal to all, and waits until they are gone. A combined node of Apache Kafka that has lost
    its majority waits for minutes to be let go: as operators do, it is killed then."""
    for node in nodes:
        os.kill(node.pid, number)
    for node in nodes:
        try:
            until(node.is_gone, 15, "the end", pause=0.02)
        except RuntimeError:
            os.kill(node.pid, signal.SIGKILL)
            until(node.is_gone, 15, "the end", pause=0.02)


def exchange(nodes, system, folder):
    """Exchanges what stopped nodes have of the metadata, and gives them the newest of all; gives the other
    system, and how often that was killed."""
    given = []
    if len(nodes) > 1:
        shutil.rmtree(folder / "told", ignore_errors=True)
        for node in nodes:
            # Alone it can do nothing yet, and says so; the file is what counts.
            node.takeover("plan", "--output", folder / "told")
        given = [word for file in sorted((folder / "told").iterdir()) for word in ["--from", file]]
    command, other = ("run", "vltava") if system == "kafka" else ("rollback", "kafka")
    return other, sum(node.exchange(command, given) for node in nodes)


def add_partitions(node, count):
    """Makes so many partitions that nobody writes to, and waits until they have directories."""
    for first in range(0, count, 1000):
        names = [(f"many-{n}", 20) for n in range(first // 20, (first + 1000) // 20)]
        if wrong := set(probe.create_topics(node.address, names, 1).values()) - {0}:
            raise RuntimeError(f"partitions cannot be made: error codes {wrong}")
    until(lambda: sum(1 for _ in node.log_dir.glob("many-*")) >= count, LIVE_SECONDS, "their directories", pause=0.5)


def read_by_kafka(node):
    """Apache Kafka's own tool reads the metadata that was written for it."""
    newest = max((node.log_dir / "__cluster_metadata-0").glob("*.checkpoint"))
    done = subprocess.run([ROOT / "scripts" / "peer" / "kafka-tool", "dump-log", "--cluster-metadata-decoder",
                           "--files", newest], env=node.environment, capture_output=True, text=True)
    if done.returncode or "SnapshotFooter" not in done.stdout:
        raise RuntimeError(f"kafka-dump-log.sh on {newest.name}: {(done.stderr or done.stdout)[-800:]}")


def read_back(nodes, folder, args):
    """The last word on what is there, through the first node."""
    scans = [("cluster_load", "scan", ["--topic", "orders"]),
             ("cluster_load", "scan", ["--topic", "orders-keys", "--keyed"])]
    if not args.stop:
        scans += [("bank_load", "audit", ["--topic", "bank", "--partitions", "4", "--clerks", "1"])]
    for number, (program, command, words) in enumerate(scans):
        done = subprocess.run([example(program), command, "--bootstrap", nodes[0].bootstrap, *words,
                               "--name", f"end-{number}", "--history", folder / f"end-{number}.jsonl"],
                              capture_output=True, text=True)
        if done.returncode:
            raise RuntimeError(f"{program} {command}: {done.stderr.strip()[-800:]}")


def looked_through(nodes):
    """Kafka must not have thrown epochs away, nor either of them partitions."""
    for node in nodes:
        for log in [*node.folder.glob("logs/server.log*"), node.folder / "vltava.log"]:
            text = log.read_text(errors="replace") if log.exists() else ""
            if "caused truncation" in text:
                raise RuntimeError(f"{log}: leader epochs were thrown away")
        if strays := [*node.log_dir.glob("*-stray")]:
            raise RuntimeError(f"strays: {strays}")


def judge(program, folder):
    done = subprocess.run([program, "histcheck", *sorted(folder.glob("*.jsonl"))], capture_output=True,
                          text=True)
    (folder / "verdict.txt").write_text(done.stdout + done.stderr)
    if done.returncode:
        told = [line for line in done.stdout.splitlines() if line.startswith("violation")][:4]
        raise RuntimeError("\n  ".join(["histcheck:", *told, done.stderr.strip()]))
    return done.stdout.strip().splitlines()[-1]
