"""The clusters under test, and the CPU time of their processes."""
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from clients.logins.authority import Authority
from harness.bench_cluster import SETTINGS, ThreeKafka
from harness.cluster import Cluster
from harness.node import Kafka, Vltava, free_ports

from .rows import Setup

KAFKA = "kafka"
COMMON = {"log.segment.delete.delay.ms": "1000", "log.retention.check.interval.ms": "30000",
          "group.initial.rebalance.delay.ms": "0"}


@dataclass
class Broker:
    """One node or three, running."""
    name: str
    pids: list[int]
    bootstrap: str
    stop: Callable[[], object]
    data: Path | None = None
    client: dict[str, str] = field(default_factory=dict)
    """Configs of producers and consumers, if `bootstrap` is not all that they need."""

    def cpu(self) -> tuple[float, float]:
        """CPU seconds so far: without a JVM's compiler threads, and of those threads."""
        # The clock id that clock_getcpuclockid(3) returns. Unlike /proc/PID/stat it is not rounded to ticks.
        total = sum(time.clock_gettime(~pid << 3 | 2) for pid in self.pids)
        compiling = sum(map(_compiler_seconds, self.pids)) if self.name == KAFKA else 0.0
        return total - compiling, compiling


def _compiler_seconds(pid: int) -> float:
    seconds = 0.0
    for task in Path(f"/proc/{pid}/task").iterdir():
        try:
            if "CompilerThre" in (task / "comm").read_text():
                seconds += int((task / "schedstat").read_text().split()[0]) / 1e9
        except OSError:
            continue  # The thread has ended.
    return seconds


def start(name: str, program: Path | None, setup: Setup, folder: Path) -> Broker:
    """`program` is a Vltava binary; `None` stands for Apache Kafka."""
    if setup == "three":
        return _three(name, program, folder)
    node: Kafka | Vltava = Kafka(folder) if program is None else Vltava(folder, program=program)
    node.changes |= COMMON
    client = _secure(node, folder.with_name(f"{folder.name}-ca")) if setup == "secure" else {}
    node.format().start()
    return Broker(name, [node.pid], node.bootstrap, node.stop, node.log_dir, client)


def _three(name: str, program: Path | None, folder: Path) -> Broker:
    if program is None:
        kafka = ThreeKafka(folder)
        try:
            kafka.start()
        except RuntimeError:
            kafka.stop()
            raise
        return Broker(name, [kafka.pid_of(n) for n in kafka.addresses()], kafka.bootstrap, kafka.stop)
    cluster = Cluster.make(folder, combined=3, program=program, changes=SETTINGS, namespaces=False)
    try:
        cluster.up()
    except RuntimeError:
        cluster.down()
        raise
    return Broker(name, [node.pid for node in cluster.brokers()], cluster.bootstrap, cluster.down)


def _secure(node: Kafka | Vltava, folder: Path) -> dict[str, str]:
    """Adds a listener with mutual TLS and the authorizer. Returns the configs of a client of it."""
    authority = Authority(folder)
    own, theirs = authority.certificate("node", "127.0.0.1")[2], authority.certificate("client")[2]
    address = f"127.0.0.1:{free_ports(1)[0]}"
    listeners = f"PLAINTEXT://{node.bootstrap},SAFE://{address}"
    stores = {"ssl.keystore.type": "PEM", "ssl.truststore.type": "PEM", "ssl.truststore.location": str(authority.ca)}
    node.changes |= stores | {
        "listeners": f"{listeners},CONTROLLER://127.0.0.1:{node.controller_port}",
        "advertised.listeners": listeners,
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SAFE:SSL",
        "ssl.keystore.location": str(own), "ssl.client.auth": "required",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS"}
    return stores | {"bootstrap.servers": address, "security.protocol": "SSL", "ssl.keystore.location": str(theirs)}
