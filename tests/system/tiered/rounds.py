"""Faults under load, and a restore, on a real object store."""
import argparse
import random
import shutil
import subprocess
import time
import urllib.request
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack
from pathlib import Path

from harness import probe, takeover
from harness.cluster import Cluster, find_program
from harness.node import example, until

from .common import attempt, await_remote, check, digest, produce, running, tool
from .doubles import google
from .stores import PREFIX, Proxy, Store, azurite, minio

TIERED = "remote.storage.enable=true,local.retention.ms=500,segment.ms=1500"
STORES: dict[str, Callable[[Path], AbstractContextManager[Store]]] = {"s3": minio, "azure": azurite, "gs": google}
LOADS = {
    "cluster_load": ["--topic", "orders", "--partitions", "4", "--rate", "1000"],
    "bank_load": ["--topic", "bank", "--partitions", "4", "--tellers", "2", "--clerks", "1", "--patience", "150"],
}


def topics(cluster: Cluster) -> list[str]:
    return [name for name in cluster.ask(probe.metadata)[2] if not name.startswith("__")]


def settle(cluster: Cluster) -> None:
    def is_whole() -> bool:
        try:
            all_rows = cluster.ask(probe.metadata)[2].values()
            return all(len(row["isr"]) == len(row["replicas"]) for rows in all_rows for row in rows.values())
        except OSError:
            return False
    until(is_whole, 120, "all replicas in sync", pause=0.2)


def strike(cluster: Cluster, proxy: Proxy, fault: str) -> None:
    node = random.choice(cluster.brokers())
    print(f"  {fault}, node {node.id}", flush=True)
    if fault == "outage":
        refused, proxy.refused = proxy.refused, 1
        time.sleep(4)
        proxy.refused = refused
        return
    node.stop() if fault == "stop" else node.kill()
    time.sleep(random.uniform(1, 3))
    if fault == "lost partitions":
        for folder in [*node.data.glob("orders-*"), *node.data.glob("bank*-[0-9]")]:
            shutil.rmtree(folder)
    node.start()
    node.wait_ready()
    settle(cluster)
    attempt(cluster.bootstrap, "leader-election --election-type preferred --all-topic-partitions")


def listed(cluster: Cluster) -> int:
    """The remote segments that the leaders know."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    pages = [opener.open(f"http://{node.host}:{node.row['http_port']}/metrics", timeout=10).read().decode() for node in cluster.brokers()]
    return sum(int(float(line.split()[-1])) for page in pages for line in page.splitlines() if "remotelogmetadatacount{" in line)


def check_no_orphans(cluster: Cluster, store: Store, partitions: int) -> None:
    def counts() -> list[int]:
        names = store.objects()
        return [sum(name.endswith(suffix) for name in names) for suffix in [".log", ".indexes", ".rsm-manifest", ".root"]]

    def is_clean() -> bool:
        # A killed leader's upload stays until an operator removes it.
        attempt(cluster.bootstrap, "bucket clean --execute --discard-records")
        return counts() == [listed(cluster)] * 3 + [partitions]
    try:
        until(is_clean, 90, "the deletions", pause=0.5)
    except RuntimeError:
        raise RuntimeError(f"orphans: {counts()} objects for {listed(cluster)} segments of {partitions} partitions") from None
    print(f"  no orphan beside {listed(cluster)} segments")


def faults(folder: Path, args: argparse.Namespace) -> None:
    with ExitStack() as stack:
        store = stack.enter_context(minio(folder))
        proxy = Proxy(store.port)
        cluster = stack.enter_context(running(folder / "cluster", 3, store.keys(proxy.port)))
        loads = []
        for name, words in LOADS.items():
            errors = stack.enter_context(open(folder / f"{name}.stderr", "w"))
            command = [example(name), "load", "--bootstrap", cluster.bootstrap, *words, "--history", folder / f"{name}.jsonl"]
            if name == "bank_load":
                command += ["--seed", str(args.seed)]
            loads.append(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=errors))
            stack.callback(loads[-1].kill)
        histories = [folder / f"{name}.jsonl" for name in LOADS]
        until(lambda: all(h.exists() and h.stat().st_size > 10_000 for h in histories), 60, "the loads", pause=0.1)
        for topic in topics(cluster):
            tool(cluster.bootstrap, f"configs --alter --topic {topic} --add-config {TIERED}")
        proxy.delay, proxy.dropped, proxy.refused = (0, 0.1), 0.03, 0.03
        kinds = ["kill", "lost partitions", "outage", "stop"]
        for number in range(args.rounds):
            time.sleep(random.uniform(2, 4))
            strike(cluster, proxy, kinds[number % len(kinds)])
        for load in loads:
            load.communicate(timeout=200)
            check(load.returncode == 0, takeover.last_words(folder))
        ends = [end for topic in topics(cluster) for end in await_remote(cluster.bootstrap, topic)]
        # Now every record comes from the bucket, through the bad proxy.
        for name, words in [("cluster_load", ["scan", "--topic", "orders"]),
                            ("bank_load", ["audit", "--topic", "bank", "--partitions", "4", "--clerks", "1"])]:
            done = subprocess.run([example(name), *words, "--bootstrap", cluster.bootstrap, "--name", f"end-{name}", "--history",
                                   folder / f"end-{name}.jsonl"], capture_output=True, text=True, check=False)
            check(done.returncode == 0, f"{name}: {done.stderr[-800:]}")
        print(f"  {takeover.judge(find_program(), folder)}")
        proxy.delay, proxy.dropped, proxy.refused = (0, 0), 0, 0
        check_no_orphans(cluster, store, sum(end > 0 for end in ends))


def bad_input(folder: Path, store: Store) -> None:
    wrong = [(store.secret_key, store.wrong_secret, "access is denied"), ("url", f"{store.scheme}://absent/x", "the bucket does not exist")]
    for key, value, cause in wrong:
        with running(folder / "wrong", 1, store.keys() | {PREFIX + key: value}) as cluster:
            said = attempt(cluster.bootstrap, "doctor").stdout
            check(cause in said and f"{store.scheme}://" in said and "d3Jvbmc" not in said, f"with a wrong {key}: {said}")


def restore(folder: Path, args: argparse.Namespace) -> None:
    # Replication does not depend on the store, so the double saves the time.
    nodes = 1 if args.store == "gs" else 3
    with STORES[args.store](folder) as store:
        bad_input(folder, store)
        keys = store.keys() | {PREFIX + "encryption.key": "0123456789abcdef" * 2, PREFIX + "max.age.ms": "3000"}
        with running(folder / "old", nodes, keys) as old:
            tool(old.bootstrap, "topics --create --topic events --partitions 2 --config remote.storage.enable=true --config local.retention.ms=2000")
            # Enough for uploads in parts.
            produce(old.bootstrap, "events", 4000, 10_000, "batch.size=200000")
            tool(old.bootstrap, "console-consumer --topic events --group readers --from-beginning --max-messages 1500")
            await_remote(old.bootstrap, "events")
            # Offsets are uploaded apart from the records, and the nodes are about to be killed.
            plan = [str(find_program()), "restore", "plan", "-c", str(old.node(1).config)]
            until(lambda: " 1 groups " in subprocess.run(plan, capture_output=True, text=True, check=False).stdout,
                  60, "the upload of the group's offsets", pause=0.3)
            before = digest(old.bootstrap, "events")
        shutil.rmtree(folder / "old")
        with running(folder / "new", nodes, keys) as new:
            print("  " + tool(new.bootstrap, f"restore run -c {new.node(1).config}").strip().replace("\n", "\n  "))
            check(before[0] == 4000 and digest(new.bootstrap, "events") == before, "the records differ")
            rest = tool(new.bootstrap, "console-consumer --topic events --group readers --timeout-ms 6000")
            check(len(rest.splitlines()) == 2500, f"the group read {len(rest.splitlines())} more records, not 2500")
            print("  4000 records at their offsets; the group resumed after 1500")
