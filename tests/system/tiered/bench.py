"""Catch-up reads beside Apache Kafka, with a slow bucket, memory with many remote segments, and the requests of a backup."""
import argparse
import statistics
import subprocess
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

from harness.node import cpu_seconds, resident_mib

from . import aiven
from .common import await_remote, check, produce, running, tool
from .doubles import S3, s3
from .stores import PREFIX, Proxy, minio

RECORD_BYTES = 10_000
#: S3 Standard in us-east-1, for 1,000 requests: PUT, POST and LIST, and GET. Deletions are free.
WRITE_DOLLARS, READ_DOLLARS = 0.005, 0.0004


def fill(bootstrap: str, megabytes: int) -> None:
    tool(bootstrap, "topics --create --topic old --config remote.storage.enable=true --config local.retention.ms=1000 "
                    f"--config segment.bytes={128 << 20}")
    produce(bootstrap, "old", megabytes * 100, RECORD_BYTES, "batch.size=131072")
    await_remote(bootstrap, "old", 600)


def catch_up(bootstrap: str, pid: int, megabytes: int) -> tuple[float, float]:
    """One consumer: MB/s, and the broker's CPU seconds for each GB."""
    began, cpu = time.monotonic(), cpu_seconds(pid)
    # Its queue must not be what it waits for.
    done = subprocess.run(["kcat", "-C", "-b", bootstrap, "-t", "old", "-o", "beginning", "-c", str(megabytes * 100), "-q", "-f", ".",
                           "-X", "queued.max.messages.kbytes=2000000"], capture_output=True, timeout=600, check=True)
    check(len(done.stdout) == megabytes * 100, "records are missing")
    return megabytes / (time.monotonic() - began), (cpu_seconds(pid) - cpu) * 1000 / megabytes


def report(name: str, runs: list[tuple[float, float]]) -> tuple[float, float]:
    rate, cpu = (statistics.median(values) for values in zip(*runs, strict=True))
    print(f"  {name}: {rate:.0f} MB/s, {cpu:.2f} CPU seconds a GB (median of {len(runs)})", flush=True)
    return rate, cpu


def reads(folder: Path, args: argparse.Namespace) -> None:
    size = args.megabytes
    (folder / "own").mkdir()
    with ExitStack() as stack:
        # The plug-in's own advice: a cache with prefetching. It gets as much memory as ours.
        cache = {"class": f"{aiven.PLUGIN}.fetch.cache.MemoryChunkCache", "size": str(96 << 20), "prefetch.max.size": str(16 << 20)}
        keys = aiven.plugin_keys(folder / "bucket") | {f"rsm.config.fetch.chunk.cache.{key}": value for key, value in cache.items()}
        kafka = aiven.one_node(folder, keys, stack, heap=2048)
        del kafka.environment["KAFKA_JVM_PERFORMANCE_OPTS"]
        aiven.begin(kafka, "kafka")
        ours = stack.enter_context(running(folder / "cluster", 1, {PREFIX + "url": f"file://{folder}/own"}))
        brokers = {"Kafka": (kafka.bootstrap, kafka.pid), "Vltava": (ours.bootstrap, ours.node(1).pid)}
        for bootstrap, _ in brokers.values():
            fill(bootstrap, size)
        # The first five warm up.
        runs = [{name: catch_up(*broker, size) for name, broker in brokers.items()} for _ in range(10)][5:]
        theirs, own = (report(name, [run[name] for run in runs]) for name in brokers)
        print(f"  {own[0] / theirs[0]:.1f} times as fast, at {own[1] / theirs[1]:.0%} of the CPU")


def latency(folder: Path, args: argparse.Namespace) -> None:
    with minio(folder) as store:
        proxy = Proxy(store.port)
        with running(folder / "cluster", 1, store.keys(proxy.port)) as cluster:
            pid = cluster.node(1).pid
            idle = resident_mib(pid)
            fill(cluster.bootstrap, args.megabytes)
            proxy.delay = (0.1, 0.1)
            rate, _ = report("with 100 ms a request", [catch_up(cluster.bootstrap, pid, args.megabytes) for _ in range(3)])
            print(f"  at most {resident_mib(pid, 'VmHWM') - idle:.0f} MiB more than when idle")
            check(rate >= 100, "below 100 MB/s")


def memory(folder: Path, args: argparse.Namespace) -> None:
    (folder / "bucket").mkdir()
    with running(folder / "cluster", 1, {PREFIX + "url": f"file://{folder}/bucket"}) as cluster:
        bootstrap, pid = cluster.bootstrap, cluster.node(1).pid
        tool(bootstrap, "topics --create --topic old --partitions 10 --config remote.storage.enable=true "
                        "--config local.retention.ms=1 --config internal.segment.bytes=11000")
        idle, count = resident_mib(pid), 0
        while count < args.segments:
            produce(bootstrap, "old", 2000, RECORD_BYTES, "batch.size=1")
            await_remote(bootstrap, "old", 600)
            count += 2000
            if count in (args.segments // 10, args.segments):
                catch_up(bootstrap, pid, count // 100)
                more = resident_mib(pid, "VmHWM") - idle
                print(f"  {count} remote segments, written and read: at most {more:.0f} MiB more than when idle", flush=True)
                check(more <= 256, "above 256 MiB")


def requests(folder: Path, args: argparse.Namespace) -> None:
    """A backup age of five minutes, with every timer --speed times as fast."""
    double, age, interval, partitions = S3(), 300 / args.speed, 30 / args.speed, 1000
    timers = {PREFIX + "backup.age.ms": age, "remote.log.manager.task.interval.ms": interval, "log.segment.delete.delay.ms": 2 * interval}

    def load(seconds: float) -> None:
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            produce(cluster.bootstrap, "slow", partitions * 3, 100, "batch.size=1")
            time.sleep(interval)
    with s3(double) as store, running(folder, 1, store.keys() | {key: str(int(s * 1000)) for key, s in timers.items()}) as cluster:
        tool(cluster.bootstrap, f"topics --create --topic slow --partitions {partitions}")
        # Until the surveys of a new leader are over.
        load(60 + age)
        began, first, listings = time.monotonic(), len(double.methods), double.listings
        load(2 * age)
        scale = 3600 / args.speed / (time.monotonic() - began)
        counts = Counter(double.methods[first:]) + Counter(LIST=double.listings - listings)
    counts["GET"] -= counts["LIST"]
    dollars = scale * ((counts["PUT"] + counts["LIST"]) * WRITE_DOLLARS + counts["GET"] * READ_DOLLARS) / 1000
    print(f"  an hour: {', '.join(f'{count * scale:.0f} {method}' for method, count in sorted(counts.items()))}; ${dollars:.3f}")
