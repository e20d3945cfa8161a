"""What restore points cost: the delay of commits, the time of a restore, and memory."""
import argparse
import statistics
import subprocess
import time
import urllib.request
from contextlib import ExitStack
from pathlib import Path

from harness.cluster import Cluster, find_program
from harness.node import resident_mib

from .applications import kill
from .common import check, produce, running, tool
from .doubles import S3, s3
from .drill import vltava
from .stores import PREFIX, Proxy

#: No point is due, so each is asked for.
ON_REQUEST = {PREFIX + "backup.age.ms": "3600000"}
#: With an age of five minutes.
POINTS_IN_A_WEEK = 7 * 24 * 24


def directory(folder: Path) -> dict[str, str]:
    (folder / "bucket").mkdir(parents=True)
    return {PREFIX + "url": f"file://{folder}/bucket"}


def gauge(cluster: Cluster, name: str) -> float:
    """The highest of all nodes."""
    def of(host: str, port: int) -> float:
        with urllib.request.urlopen(f"http://{host}:{port}/metrics", timeout=30) as page:
            return next((float(line.split()[1]) for line in page.read().decode().splitlines() if line.startswith(f"{name} ")), 0)
    return max(of(node.host, node.row["http_port"]) for node in cluster.nodes.values())


def create(cluster: Cluster, partitions: int) -> None:
    tool(cluster.bootstrap, f"topics --create --topic slow --partitions {partitions}")
    produce(cluster.bootstrap, "slow", partitions * 3, 100, "batch.size=1")
    tool(cluster.bootstrap, "backup enable")


def commit_delay(folder: Path, _: argparse.Namespace) -> None:
    with running(folder / "cluster", 3, directory(folder) | ON_REQUEST) as cluster, ExitStack() as stack:
        create(cluster, 1000)
        tool(cluster.bootstrap, "topics --create --topic busy --partitions 12")
        for number in range(4):
            words = [find_program(), "producer-perf-test", "--topic", "busy", "--num-records", "100000000", "--record-size", "100",
                     "--throughput", "500", "--transactional-id", f"t{number}", "--transaction-duration-ms", "50",
                     "--producer-props", f"bootstrap.servers={cluster.bootstrap}"]
            stack.callback(kill, subprocess.Popen(words, stdout=subprocess.DEVNULL))
        time.sleep(5)
        delays = []
        for _point in range(200):
            tool(cluster.bootstrap, "backup now")
            delays.append(1000 * gauge(cluster, "vltava_restore_point_commit_delay_seconds"))
    print(f"  200 exact points delayed commits by {statistics.median(delays):.1f} ms; p99 {sorted(delays)[197]:.1f} ms")


def week(folder: Path, args: argparse.Namespace) -> None:
    """Every point has new records in each of 1,000 partitions."""
    with s3(S3()) as store:
        with running(folder / "old", 1, store.keys() | {PREFIX + "backup.age.ms": "200", PREFIX + "backup.retention.ms": "5000"}) as old:
            create(old, 1000)
            while (number := gauge(old, "vltava_restore_point_number")) < args.points:
                produce(old.bootstrap, "slow", 3000, 100, "batch.size=1")
            ends = tool(old.bootstrap, "get-offsets --topic slow")
            tool(old.bootstrap, "backup now")
        proxy = Proxy(store.port)
        proxy.delay = (0.025, 0.025)
        with running(folder / "new", 1, store.keys(proxy.port) | ON_REQUEST) as new:
            began = time.monotonic()
            vltava("restore", "run", "-c", new.node(1).config, "--bootstrap-server", new.bootstrap, "--force")
            seconds = time.monotonic() - began
            check(tool(new.bootstrap, "get-offsets --topic slow") == ends, "the restored partitions end elsewhere")
    print(f"  {number:.0f} points of 1,000 partitions, where a week has {POINTS_IN_A_WEEK}: restored in {seconds:.0f} s at 25 ms a request")


def slow_link(folder: Path, _: argparse.Namespace) -> None:
    """Eight uploads share the link, so each outlasts the timeout of a request without progress."""
    with s3(S3()) as store:
        proxy = Proxy(store.port)
        proxy.bytes_per_second = 10e6 / 8
        with running(folder, 1, store.keys(proxy.port) | ON_REQUEST) as cluster:
            tool(cluster.bootstrap, "topics --create --topic large --partitions 8")
            produce(cluster.bootstrap, "large", 72_000, 1000)
            began = time.monotonic()
            tool(cluster.bootstrap, "backup enable")
            tool(cluster.bootstrap, "backup now")
            seconds = time.monotonic() - began
            verified = vltava("restore", "verify", "-c", cluster.node(1).config)
            check("verified: 72000 records" in verified, verified)
    print(f"  72 MB in 8 partitions at 10 Mbit/s: a point after {seconds:.0f} s")


def point_memory(folder: Path, _: argparse.Namespace) -> None:
    for partitions in [1000, 10_000]:
        with running(folder / str(partitions), 1, directory(folder / f"of-{partitions}")) as cluster:
            tool(cluster.bootstrap, f"topics --create --topic slow --partitions {partitions}")
            produce(cluster.bootstrap, "slow", partitions * 3, 100, "batch.size=1")
            before = resident_mib(cluster.node(1).pid, "VmHWM")
            tool(cluster.bootstrap, f"configs --alter --entity-type brokers --entity-default --add-config {PREFIX}backup.age.ms=3600000")
            tool(cluster.bootstrap, "backup enable")
            for _point in range(15):
                produce(cluster.bootstrap, "slow", partitions * 3, 100, "batch.size=1")
                tool(cluster.bootstrap, "backup now")
            more = resident_mib(cluster.node(1).pid, "VmHWM") - before
        print(f"  {partitions} partitions: 16 points raise the peak by {more:.0f} MiB", flush=True)
