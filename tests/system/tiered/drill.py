"""The restore of docs/backup.md, step by step: a cluster with Streams, Connect, users and ACLs loses every disk under load.

The clients authenticate with SCRAM. Only the nodes and the test's own readers use the plaintext listener.
"""
import argparse
import json
import random
import shutil
import signal
import subprocess
import time
from collections import Counter
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from harness import probe
from harness.cluster import Cluster, find_program
from harness.node import free_ports, until
from harness.streams import Instance, application

from .applications import (
    KAFKA,
    LINE_BYTES,
    Feed,
    Record,
    Witness,
    Worker,
    login,
    read,
    small_jvm,
    worker_login,
    write_properties,
)
from .common import attempt, check, tool
from .doubles import S3, s3
from .stores import PREFIX

AGE_SECONDS = 12
KEYS = {
    PREFIX + "encryption.key": "0123456789abcdef" * 2, "remote.log.manager.task.interval.ms": "2000",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:admin;User:ANONYMOUS",
    "listener.name.sasl_plaintext.sasl.enabled.mechanisms": "SCRAM-SHA-512", "auto.create.topics.enable": "false",
    "listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config": "org.apache.kafka.common.security.scram.ScramLoginModule required;",
    "offsets.topic.num.partitions": "5", "transaction.state.log.num.partitions": "5",
    # So that changelogs and Connect's offsets are compacted while they are backed up.
    "log.roll.ms": "8000", "log.cleaner.backoff.ms": "1000",
}
ACLS = {
    "feeder": ["--producer --topic left --topic right"],
    "streams": ["--operation Read --topic left --topic right", "--operation Write --topic counts --topic joined",
                "--operation All --resource-pattern-type prefixed --topic rounds --group rounds --transactional-id rounds"],
    "connect": ["--operation All --topic lines", "--operation All --resource-pattern-type prefixed --topic connect- --group connect-"],
    "guest": [],
}
TOPICS = {"left": 3, "right": 3, "counts": 3, "joined": 3, "lines": 1}
COMPACTED = ["rounds-counts-changelog", "connect-config", "connect-offset", "connect-status"]
#: The application counts numbers by their remainder.
WORDS = 20


@dataclass
class Site:
    cluster: Cluster
    #: The listeners with SCRAM.
    bootstrap: str
    folder: Path

    def admin(self, line: str) -> str:
        return tool(self.bootstrap, f"{line} --command-config {self.folder}/admin.properties")

    def read(self, topic: str) -> list[Record]:
        return read(self.cluster.bootstrap, topic)

    def numbers(self, topic: str) -> Counter[int]:
        return Counter(int(record.value) for record in self.read(topic))

    def joined(self) -> Counter[int]:
        return Counter(int(record.key) for record in self.read("joined"))

    def settings(self) -> dict[str, list[str]]:
        topics = [name for name in self.cluster.ask(probe.metadata)[2] if not name.startswith("__")]
        entities = ["--entity-type users", "--entity-type brokers --entity-default", *(f"--topic {name}" for name in topics)]
        lines = ["acls --list", *(f"configs --describe {entity}" for entity in entities)]
        return {line: sorted(self.admin(line).splitlines()) for line in lines}


@dataclass
class Loss:
    """What the old cluster had when it was lost."""
    at: float
    witnesses: dict[str, Witness]
    settings: dict[str, list[str]]
    connectors: dict[str, dict[str, str]]
    #: How many numbers the load had written.
    sent: int

    def promised(self, topic: str) -> list[Record]:
        return self.witnesses[topic].before(self.at - AGE_SECONDS)


def vltava(*words: object) -> str:
    done = subprocess.run([find_program(), *map(str, words)], capture_output=True, text=True, timeout=300, check=False)
    check(done.returncode == 0, f"{words}: {done.stdout}{done.stderr}")
    return done.stdout


def start_cluster(stack: ExitStack, folder: Path, name: str, keys: dict[str, str]) -> Site:
    cluster = Cluster.make(folder / name, combined=3, changes=KEYS | keys, namespaces=False)
    stack.callback(cluster.down)
    cluster_id, addresses = vltava("storage", "random-uuid").strip(), []
    for node in cluster.nodes.values():
        addresses.append(f"{node.host}:{free_ports(1, node.host)[0]}")
        node.config.write_text(node.config.read_text().replace("listeners=", f"listeners=SASL_PLAINTEXT://{addresses[-1]},"))
        vltava("storage", "format", f"--cluster-id={cluster_id}", "-c", node.config, "--add-scram", "SCRAM-SHA-512=[name=admin,password=admin-secret]")
    cluster.up()
    until(lambda: len(cluster.ask(probe.metadata)[0]) == len(addresses), 30, "all brokers")
    return Site(cluster, ",".join(addresses), folder)


def start_streams(stack: ExitStack, site: Site) -> Instance:
    settings = [f"{key}={value}" for key, value in login("streams").items()]
    instance = Instance(site.folder, 1, small_jvm(application(KAFKA)), site.bootstrap, settings)
    shutil.rmtree(instance.state, ignore_errors=True)
    instance.start()
    stack.callback(instance.kill)
    return instance


def last_counts(records: list[Record]) -> Counter[int]:
    return Counter({int(record.key): int(record.value) for record in records})


def count_words(numbers: Counter[int]) -> Counter[int]:
    return Counter(number % WORDS for number in numbers.elements())


def check_denials(site: Site) -> None:
    for user, line, cause in [("guest", "console-consumer --topic left --partition 0 --timeout-ms 10000", "authoriz"),
                              ("feeder", "topics --delete --topic left", "authoriz"), ("unknown", "topics --list", "authentication")]:
        done = attempt(site.bootstrap, f"{line} --command-config {site.folder}/{user}.properties")
        check(cause in (done.stdout + done.stderr).lower(), f"{user} was not denied `{line}`: {done.stdout}{done.stderr}")


def set_up(site: Site) -> None:
    site.admin(f"configs --alter --entity-type brokers --entity-default --add-config {PREFIX}backup.age.ms={AGE_SECONDS * 1000}")
    for topic, partitions in TOPICS.items():
        site.admin(f"topics --create --topic {topic} --partitions {partitions}")
    for user, acls in ACLS.items():
        site.admin(f"configs --alter --user {user} --add-config SCRAM-SHA-512=[password={user}-secret]")
        for acl in acls:
            site.admin(f"acls --add --allow-principal User:{user} {acl}")
    site.admin("configs --alter --user guest --add-config producer_byte_rate=1000000")


def run_and_lose(folder: Path, keys: dict[str, str]) -> Loss:
    with ExitStack() as stack:
        site = start_cluster(stack, folder, "old", keys)
        set_up(site)
        feed, streams = Feed(stack, site.bootstrap, folder), start_streams(stack, site)
        worker = Worker(stack, site.bootstrap, folder, worker_login("connect"))
        worker.await_start()
        for name, topic_key in [("source", "topic"), ("sink", "topics")]:
            config = {"connector.class": f"FileStream{name.title()}", "file": str(folder / f"{name}.txt"), topic_key: "lines"}
            worker.call("PUT", f"/connectors/{name}/config", config)
        until(streams.running, 180, "the Streams application", pause=0.2)
        check_denials(site)
        witnesses = {topic: Witness(stack, site.cluster.bootstrap, topic) for topic in [*TOPICS, *COMPACTED]}
        settings, connectors, sent = site.settings(), worker.configs(), 0

        def send() -> bool:
            nonlocal sent
            feed.send(range(sent, sent + 10))
            sent += 10
            return all(witness.seen for witness in witnesses.values())
        until(send, 120, "records in every topic", streams.running, pause=0.05)
        end = time.monotonic() + AGE_SECONDS * random.uniform(3, 4)
        until(lambda: send() and time.monotonic() > end, 120, "the load", streams.running, pause=0.05)
        loss = Loss(time.monotonic(), witnesses, settings, connectors, sent)
        for node in site.cluster.nodes.values():
            node.signal(signal.SIGKILL)
    shutil.rmtree(folder / "old")
    return loss


def check_age(site: Site, loss: Loss) -> None:
    ages = []
    for topic, witness in loss.witnesses.items():
        records = site.read(topic)
        restored = set(records)
        newest = {(r.partition, r.key): r.offset for r in records} if topic in COMPACTED else {}
        lost = [(loss.at - at, r) for at, r in witness.seen if r not in restored and newest.get((r.partition, r.key), -1) <= r.offset]
        check(loss.promised(topic), f"{topic} had no record older than the backup's age")
        check(all(age < AGE_SECONDS for age, _ in lost), f"{topic} lacks a record that is older than {AGE_SECONDS} s: {lost[:1]}")
        ages += [age for age, _ in lost]
    total = sum(len(witness.seen) for witness in loss.witnesses.values())
    print(f"  {len(ages)} of {total} records are lost, the oldest {max(ages, default=0):.1f} s old; {AGE_SECONDS} s are allowed")


def check_streams(site: Site, streams: Instance) -> None:
    """Without a reset, all restored and new input counts exactly once."""
    left, right = site.numbers("left"), site.numbers("right")
    exact, pairs = count_words(left), +Counter({number: times * right[number] for number, times in left.items()})

    def is_exact() -> bool:
        return last_counts(site.read("counts")) == exact and site.joined() == pairs
    until(lambda: streams.running() and is_exact(), 180, "the exact results", pause=1)
    check(all(streams.ask(f"ask {word}") == f"count {count}" for word, count in exact.items()), "the state store differs from the input")
    streams.stop()
    check(is_exact(), "the results changed after all input was processed")
    print(f"  Streams resumed: {left.total()} records counted and {pairs.total()} pairs joined exactly once")


def check_connect(site: Site, loss: Loss, worker: Worker, fresh: Counter[int]) -> None:
    def written() -> Counter[int]:
        return Counter(int(line) for line in (site.folder / "sink.txt").read_text().split("\n")[:-1])
    worker.await_start()
    check(worker.configs() == loss.connectors, f"the connectors are {worker.configs()}, not {loss.connectors}")
    until(lambda: written() >= fresh, 180, "new lines through both connectors", pause=0.5)
    position = json.loads(loss.promised("connect-offset")[-1].value)["position"]
    lines, copied = site.numbers("lines"), written()
    check(all(lines[number] == 1 for number in [*range(position // LINE_BYTES), *fresh]), "the source did not resume at its offset")
    check(copied[0] == 1, "the sink did not resume at its offset")
    everything = set(range(loss.sent)) | set(fresh)
    check(set(lines) == set(copied) == everything, "lines are missing")
    print(f"  Connect resumed: all {len(everything)} lines are in the topic and the sink, and {lines.total() - len(lines)} were repeated")


def drill(folder: Path, _: argparse.Namespace) -> None:
    for user in ["admin", "unknown", *ACLS]:
        write_properties(folder / f"{user}.properties", login(user))
    with s3(S3()) as store, ExitStack() as stack:
        loss = run_and_lose(folder, store.keys())
        site = start_cluster(stack, folder, "new", store.keys())
        config = site.cluster.node(1).config
        vltava("restore", "verify", "-c", config)
        (folder / "restore.txt").write_text(site.admin(f"restore run -c {config}"))
        settings = site.settings()
        for line, before in loss.settings.items():
            check(settings.get(line) == before, f"`{line}` prints {settings.get(line)}, not {before}")
        check_denials(site)
        check_age(site, loss)
        feed, streams = Feed(stack, site.bootstrap, folder), start_streams(stack, site)
        worker = Worker(stack, site.bootstrap, folder, worker_login("connect"))
        fresh = range(loss.sent, loss.sent + 2000)
        feed.send(fresh)
        feed.finish()
        check_streams(site, streams)
        check_connect(site, loss, worker, Counter(fresh))
        # The new cluster is protected in its turn.
        vltava("restore", "verify", "-c", config)
