"""The clusters under test, and the CPU time of their processes."""
import os
import signal
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from clients.logins.authority import Authority
from harness.bench_cluster import SETTINGS, ThreeKafka
from harness.cluster import Cluster
from harness.node import Kafka, Vltava, free_ports, until

from .rows import Setup

KAFKA = "kafka"
COMMON = {"log.segment.delete.delay.ms": "1000", "log.retention.check.interval.ms": "30000",
          "group.initial.rebalance.delay.ms": "0", "vltava.topic.undelete.ms": "0"}


@dataclass
class Broker:
    """One node or three, running."""
    name: str
    pids: list[int]
    bootstrap: str
    stop: Callable[[], object]
    log_dirs: list[Path]
    node: Kafka | Vltava | None = None
    """If there is only one."""
    client: dict[str, str] = field(default_factory=dict)
    """Configs of producers and consumers, if `bootstrap` is not all that they need."""
    listeners: dict[str, tuple[str, int]] = field(default_factory=dict)
    """By security protocol, in the setup "listeners"."""

    @property
    def address(self) -> tuple[str, int]:
        """Of the first node."""
        host, port = self.bootstrap.split(",")[0].split(":")
        return host, int(port)

    @property
    def data(self) -> Path | None:
        return self.node.log_dir if self.node else None

    def kill_and_restart(self) -> None:
        node = self.node
        assert node, "only for a single node"
        os.kill(node.pid, signal.SIGKILL)
        until(lambda: not node.alive(), 60, f"the end of {self.name}")

        # A JVM may remain as a zombie, which its start script takes for running.
        (node.folder / "kafka.pid").unlink(missing_ok=True)
        node.start()
        self.pids = [node.pid]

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


def start(name: str, program: Path | None, setup: Setup, folder: Path, settings: dict[str, str] | None = None) -> Broker:
    """`program` is a Vltava binary; `None` stands for Apache Kafka."""
    if setup == "three":
        return _three(name, program, folder, SETTINGS | (settings or {}))

    node: Kafka | Vltava = Kafka(folder) if program is None else Vltava(folder, program=program)
    node.changes |= COMMON | (settings or {})
    broker = Broker(name, [], node.bootstrap, node.stop, [node.log_dir], node)
    certificates = folder.with_name(f"{folder.name}-ca")
    if setup == "secure":
        broker.client = _secure(node, certificates)
    elif setup == "listeners":
        authority = Authority(certificates)
        broker.listeners = _add_listeners(node, authority)
        broker.client = {"ssl.truststore.type": "PEM", "ssl.truststore.location": str(authority.ca)}

    try:
        node.format().start()
    except BaseException:
        # A JVM that is too slow to start keeps running.
        node.stop()
        raise
    broker.pids = [node.pid]
    return broker


def _three(name: str, program: Path | None, folder: Path, settings: dict[str, str]) -> Broker:
    if program is None:
        kafka = ThreeKafka(folder)
        try:
            kafka.start(settings)
        except RuntimeError:
            kafka.stop()
            raise
        log_dirs = [folder / str(n) / "data" for n in kafka.addresses()]
        return Broker(name, [kafka.pid_of(n) for n in kafka.addresses()], kafka.bootstrap, kafka.stop, log_dirs)
    cluster = Cluster.make(folder, combined=3, program=program, changes=settings, namespaces=False)
    try:
        cluster.up()
    except RuntimeError:
        cluster.down()
        raise
    nodes = cluster.brokers()
    return Broker(name, [node.pid for node in nodes], cluster.bootstrap, cluster.down, [node.data for node in nodes])


def _add_listeners(node: Kafka | Vltava, authority: Authority) -> dict[str, tuple[str, int]]:
    """One with TLS and one with SASL."""
    ports = {"PLAINTEXT": node.port, "SSL": free_ports(1)[0], "SASL_PLAINTEXT": free_ports(1)[0]}
    listeners = ",".join(f"{protocol}://127.0.0.1:{port}" for protocol, port in ports.items())
    node.changes |= {
        "listeners": f"{listeners},CONTROLLER://127.0.0.1:{node.controller_port}", "advertised.listeners": listeners,
        "ssl.keystore.type": "PEM", "ssl.keystore.location": str(authority.certificate("node", "127.0.0.1")[2])}
    return {protocol: ("127.0.0.1", port) for protocol, port in ports.items()}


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
