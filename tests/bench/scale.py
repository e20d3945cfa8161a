"""The steps of `scripts/bench-scale` that need records, HTTP or the tools."""
import re
import struct
import subprocess
import time
import urllib.request
from collections import defaultdict

from harness import probe
from harness.cluster import Cluster, Node
from harness.node import cpu_seconds, free_ports, resident_mib, until

Rows = list[tuple[str, str]]
LEADERS = "kafka_server_replicamanager_leadercount"
UNDER_REPLICATED = "kafka_server_replicamanager_underreplicatedpartitions"
POLICY_VIOLATION = 44
PARTITIONS_MAX = 2_000_000


def serve_http(cluster: Cluster) -> None:
    """Turns metrics and console on, as their cost is part of an idle node's."""
    for node in cluster.nodes.values():
        node.row["http"] = f"{node.host}:{free_ports(1, node.host)[0]}"
        with node.config.open("a") as config:
            config.write(f"vltava.http.listener={node.row['http']}\nvltava.http.page=true\n")


def _get(node: Node, path: str) -> str:
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(f"http://{node.row['http']}{path}", timeout=120) as response:
        return str(response.read().decode())


def total(cluster: Cluster, metric: str) -> int | None:
    """The sum over the running brokers; `None` if one does not report it."""
    found = [re.search(rf"^{metric} (\d+)", _get(node, "/metrics?detail=node"), re.MULTILINE)
             for node in cluster.brokers() if node.alive()]
    return sum(int(match[1]) for match in found if match) if all(found) else None


def await_in_sync(cluster: Cluster, partitions: int) -> None:
    until(lambda: total(cluster, UNDER_REPLICATED) == 0 and (total(cluster, LEADERS) or 0) >= partitions,
          900, "all replicas in sync", pause=2)


def await_leaders(cluster: Cluster, dead: Node, topics: list[str]) -> None:
    """Until no running broker names `dead` as a leader of `topics`."""
    def moved(node: Node, topic: str) -> bool:
        rows = probe.metadata(node.address, [topic], 60)[2][topic]
        return all(row["leader"] not in (dead.id, -1) for row in rows.values())
    for node in cluster.brokers():
        for topic in topics if node is not dead else []:
            until(lambda node=node, topic=topic: moved(node, topic), 300, f"new leaders of {topic}", pause=0.05)


def last_topics(cluster: Cluster, topics: list[str], count: int = 20) -> list[str]:
    """The topics with the highest ids. The controller moves leaders in the order of these."""
    def topic_id(topic: str) -> bytes:
        name = bytes([len(topic) + 1]) + topic.encode()
        body = b"\2" + bytes(16) + name + b"\0\0\0\0"
        data: bytes = probe.ask(cluster.brokers()[0].address, 3, 12, body, 60, flexible=True).data
        return data[data.rindex(name) + len(name):][:16]
    return sorted(topics, key=topic_id)[-count:]


def _crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def _batch(producer_id: int) -> bytes:
    """One record of an idempotent producer, so that the partition has producer state to save."""
    now, record = int(time.time() * 1000), b"\0\0\0\1\2x\0"
    body = struct.pack(">hiqqqhii", 0, 0, now, now, producer_id, 0, 0, 1) + bytes([len(record) * 2]) + record
    return struct.pack(">qiibI", 0, len(body) + 9, -1, 2, _crc32c(body)) + body


def write(cluster: Cluster, topics: list[str]) -> int:
    """Writes a record with acks=all to each partition of `topics`. Returns their number."""
    batch, written = _batch(1), 0
    for topic in topics:
        brokers, _, found = probe.metadata(cluster.brokers()[0].address, [topic], 60)
        led = defaultdict(list)
        for number, row in found[topic].items():
            led[row["leader"]].append(number)
        for leader, numbers in led.items():
            data = b"".join(struct.pack(">ii", number, len(batch)) + batch for number in numbers)
            body = struct.pack(">hhii", -1, -1, 60_000, 1) + probe.string(topic) + struct.pack(">i", len(numbers))
            response = probe.ask(brokers[leader], 0, 3, body + data, 70)
            response.take("i"), response.string(), response.take("i")
            for number, code, _, _ in (response.take("ihqq") for _ in numbers):
                if code:
                    raise probe.Refused(f"Produce to {topic}-{number}", code)
            written += len(numbers)
    return written


def idle(cluster: Cluster, seconds: float, rows: Rows) -> None:
    nodes = list(cluster.nodes.values())
    before = [cpu_seconds(node.pid) for node in nodes]
    time.sleep(seconds)
    cpu = [(cpu_seconds(node.pid) - was) / seconds for node, was in zip(nodes, before, strict=True)]
    rows.append((f"idle for {seconds:g} s", ", ".join(f"{share:.1%}" for share in cpu) + " of a core"))
    memory(cluster, "resident then", rows)


def memory(cluster: Cluster, title: str, rows: Rows) -> None:
    alive = [node.pid for node in cluster.nodes.values() if node.alive()]
    rows.append((title, ", ".join(f"{resident_mib(pid):,.0f}" for pid in alive) + " MiB; peak "
                 + ", ".join(f"{resident_mib(pid, 'VmHWM'):,.0f}" for pid in alive)))


def usability(cluster: Cluster, rows: Rows) -> None:
    node = cluster.brokers()[0]
    for path in ["/metrics", "/healthz", "/", "/topics", "/topic?name=scale-0", "/brokers"]:
        began = time.monotonic()
        size = len(_get(node, path))
        rows.append((f"GET {path}", f"{time.monotonic() - began:.2f} s, {size / 1e6:.1f} MB"))
    for line in ["topics --list", "topics --describe --topic scale-0", "topics --describe --under-replicated-partitions",
                 "get-offsets --topic scale-0", "log-dirs --describe --topic-list scale-0"]:
        began = time.monotonic()
        done = subprocess.run([cluster.program, *line.split(), "--bootstrap-server", cluster.bootstrap],
                              capture_output=True, text=True, check=False)
        if done.returncode:
            raise RuntimeError(f"vltava {line}: {done.stderr or done.stdout[-500:]}")
        rows.append((line, f"{time.monotonic() - began:.2f} s"))


def past_the_limit(cluster: Cluster, rows: Rows) -> None:
    began = time.monotonic()
    code = cluster.ask(lambda address: probe.create_topics(address, [("one-more", 1)], 1))["one-more"]
    if code != POLICY_VIOLATION:
        raise RuntimeError(f"CreateTopics past the limit: error code {code}")
    rows.append(("one more partition", f"POLICY_VIOLATION after {time.monotonic() - began:.3f} s"))
