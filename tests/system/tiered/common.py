"""What the parts of scripts/tiered-rounds share."""
import hashlib
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness import probe
from harness.cluster import Cluster, find_program
from harness.node import free_ports, until

#: Everything happens within a second.
QUICK = {"remote.log.manager.task.interval.ms": "300", "log.retention.check.interval.ms": "300",
         "log.segment.delete.delay.ms": "1000"}


def check(is_true: object, what: str) -> None:
    if not is_true:
        raise RuntimeError(what)


def attempt(bootstrap: str, line: str) -> subprocess.CompletedProcess[str]:
    words = [str(find_program()), *line.split(), "--bootstrap-server", bootstrap]
    return subprocess.run(words, capture_output=True, text=True, timeout=300, check=False)


def tool(bootstrap: str, line: str) -> str:
    done = attempt(bootstrap, line)
    check(done.returncode == 0, f"{line}: {done.stdout}{done.stderr}")
    return done.stdout


def offsets(bootstrap: str, topic: str, kind: str) -> list[int]:
    """By partition; empty while any is unknown."""
    done = attempt(bootstrap, f"get-offsets --topic {topic} --time {kind}")
    # Not by standard error, which also has a notice when a response takes over a second.
    return [int(line.rsplit(":", 1)[1]) for line in done.stdout.splitlines()] if done.returncode == 0 else []


def await_remote(bootstrap: str, topic: str, seconds: int = 120) -> list[int]:
    """Waits until no partition has local records, and `seconds` for each advance. Returns their ends.

    The backlog has a segment for each roll, so it grows with the time that the test's earlier steps took."""
    uploaded, is_remote = -1, False

    def has_advanced() -> bool:
        nonlocal uploaded, is_remote
        ends, starts = offsets(bootstrap, topic, "latest"), offsets(bootstrap, topic, "earliest-local")
        before, uploaded, is_remote = uploaded, max(uploaded, sum(starts)), bool(ends) and starts == ends
        return is_remote or uploaded > before
    while not is_remote:
        until(has_advanced, seconds, f"the upload of {topic}", pause=0.3)
    return offsets(bootstrap, topic, "latest")


def produce(bootstrap: str, topic: str, count: int, size: int, *properties: str) -> None:
    subprocess.run([find_program(), "producer-perf-test", "--topic", topic, "--num-records", str(count), "--record-size",
                    str(size), "--throughput", "-1", "--producer-props", f"bootstrap.servers={bootstrap}", *properties],
                   check=True, capture_output=True)


def digest(bootstrap: str, topic: str) -> tuple[int, str]:
    """The number of committed records, and a hash of them with their offsets, as kcat reads them."""
    done = subprocess.run(["kcat", "-C", "-b", bootstrap, "-t", topic, "-e", "-q", "-o", "beginning", "-X", "check.crcs=true",
                           "-f", "%p %o %T %s\n"], capture_output=True, timeout=120, check=True)
    lines = sorted(done.stdout.splitlines())
    return len(lines), hashlib.sha256(b"".join(lines)).hexdigest()


@contextmanager
def running(folder: Path, nodes: int, keys: dict[str, str]) -> Iterator[Cluster]:
    cluster = Cluster.make(folder, combined=nodes, changes=QUICK | keys, namespaces=False)
    for node in cluster.nodes.values():
        (node.row["http_port"],) = free_ports(1, node.host)
        with open(node.config, "a") as config:
            config.write(f"vltava.http.listener={node.host}:{node.row['http_port']}\n")
    try:
        cluster.up()
        until(lambda: len(cluster.ask(probe.metadata)[0]) == nodes, 30, "all brokers")
        yield cluster
    finally:
        for node in cluster.nodes.values():
            node.kill()
        cluster.down()
