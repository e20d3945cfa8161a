"""Bank transfers with exactly-once Streams under load. Someone sets `retention.ms=1`, and later all disks are lost.

The application posts each transfer to two accounts, through a repartition topic, and lists it in `applied`.
"""
import argparse
import itertools
import random
import shutil
import signal
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Iterable
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path

from harness.cluster import Cluster, find_program
from harness.node import until
from harness.streams import Instance, application

from .applications import KAFKA, kill, read, small_jvm
from .common import check, running, tool
from .doubles import S3, s3
from .drill import vltava
from .stores import PREFIX

AGE_SECONDS, ACCOUNTS = 4, 50
KEYS = {PREFIX + "backup.age.ms": str(AGE_SECONDS * 1000), "offsets.topic.num.partitions": "5",
        "transaction.state.log.num.partitions": "5", "log.roll.ms": "3000", "log.cleaner.backoff.ms": "1000"}


def feed(stack: ExitStack, bootstrap: str) -> None:
    """Writes `NUMBER FROM TO CENTS`, 200 times a second."""
    rng = random.Random(random.random())

    def send() -> None:
        for number in itertools.count():
            source, target = rng.sample(range(ACCOUNTS), 2)
            try:
                print(number, source, target, rng.randint(1, 100_000), file=producer.stdin, flush=True)
            except (OSError, ValueError):
                return
            time.sleep(0.005)
    words = [find_program(), "console-producer", "--bootstrap-server", bootstrap, "--timeout", "20", "--topic", "transfers"]
    producer = subprocess.Popen(words, stdin=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
    stack.callback(kill, producer)
    threading.Thread(target=send, daemon=True).start()


def start_streams(stack: ExitStack, cluster: Cluster, folder: Path) -> Instance:
    instance = Instance(folder, 1, small_jvm(application(KAFKA)), cluster.bootstrap, ["topology=bank"])
    shutil.rmtree(instance.state, ignore_errors=True)
    instance.start()
    stack.callback(instance.kill)
    until(instance.running, 180, "the Streams application", pause=0.2)
    return instance


def values(cluster: Cluster, topic: str) -> list[str]:
    return [record.value for record in read(cluster.bootstrap, topic)]


def ledger(transfers: Iterable[str]) -> dict[int, int]:
    balances = Counter[int]()
    for _, source, target, cents in (map(int, line.split()) for line in transfers):
        balances[source] -= cents
        balances[target] += cents
    return dict(balances)


def check_balances(folder: Path, keys: dict[str, str], *flags: str) -> tuple[list[str], list[str]]:
    """Restores a cluster, and lets the application resume. Returns the restored transfers, and the applied ones."""
    def is_balanced() -> bool:
        applied = values(cluster, "applied")
        balances = {int(record.key): int(record.value) for record in read(cluster.bootstrap, "balances")}
        return streams.running() and set(applied) >= set(transfers) and balances == ledger(applied)

    with running(folder, 3, KEYS | keys) as cluster, ExitStack() as stack:
        said = vltava("restore", "run", "-c", cluster.node(1).config, "--bootstrap-server", cluster.bootstrap, *flags)
        transfers, before = values(cluster, "transfers"), len(values(cluster, "applied"))
        streams = start_streams(stack, cluster, folder)
        until(is_balanced, 180, "balances that agree with the transfers", pause=1)
        streams.stop()
        applied = values(cluster, "applied")
    check(len(set(applied)) == len(applied), "a transfer was applied twice")
    print(f"  {said.splitlines()[1].split(':')[0]}…: {len(applied)} transfers balance, {len(applied) - before} applied after the restore")
    return transfers, applied


def bank(folder: Path, _: argparse.Namespace) -> None:
    with s3(S3()) as store:
        with running(folder / "old", 3, KEYS | store.keys()) as old, ExitStack() as stack:
            for topic in ["transfers", "applied", "balances"]:
                tool(old.bootstrap, f"topics --create --topic {topic} --partitions 3")
            feed(stack, old.bootstrap)
            start_streams(stack, old, folder)
            time.sleep(3 * AGE_SECONDS)

            early = values(old, "transfers")
            time.sleep(AGE_SECONDS)
            mistake = datetime.now(UTC).isoformat()
            tool(old.bootstrap, "configs --alter --topic transfers --add-config retention.ms=1")
            until(lambda: not set(early) & set(values(old, "transfers")), 60, "the deletion", pause=0.5)
            tool(old.bootstrap, "configs --alter --topic transfers --delete-config retention.ms")

            tool(old.bootstrap, f"restore run -c {old.node(1).config} --point {mistake} --topic transfers --as transfers-before")
            copied = values(old, "transfers-before")
            check(set(copied) >= set(early), "the copy lacks transfers that are older than the backup's age")
            time.sleep(random.uniform(2, 3) * AGE_SECONDS)
            for node in old.nodes.values():
                node.signal(signal.SIGKILL)
        shutil.rmtree(folder / "old")

        transfers, applied = check_balances(folder / "before", store.keys() | {PREFIX + "read.only": "true"}, "--point", mistake)
        check(sorted(applied) == sorted(transfers) == sorted(copied), "as of the mistake, not every transfer is applied once")
        transfers, applied = check_balances(folder / "new", store.keys())
        check(transfers and set(applied) >= set(early), "the newest point lacks transfers")
