"""`vltava container` with the variables of a ZooKeeper-mode broker, beside a real ZooKeeper."""

import shutil
import subprocess
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path

from harness.node import until

from .cluster import Cluster, Shape
from .lab import Lab, expect
from .stopped import ZOOKEEPER

TIMEOUT = 60
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"


class Broker:
    def __init__(self, lab: Lab, zookeeper: str, number: int | None) -> None:
        self.lab, self.directory = lab, Path(tempfile.mkdtemp(dir=lab.directory))
        self.data, self.log = self.directory / "data", self.directory / "log"
        self.port = lab.ports()
        self.address = f"127.0.0.1:{self.port}"
        # The default controller port may be taken on this host.
        self.variables = {
            "KAFKA_ZOOKEEPER_CONNECT": zookeeper, "KAFKA_LOG_DIRS": str(self.data),
            "KAFKA_LISTENERS": f"PLAINTEXT://{self.address},CONTROLLER://127.0.0.1:{self.port + 1}",
            **({} if number is None else {"KAFKA_BROKER_ID": str(number)})}

    def command(self, *words: str) -> list[str]:
        return [str(self.lab.directory / "bin" / "vltava"), *words]

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(self.command(*words), env=self.variables, text=True, check=False, timeout=TIMEOUT,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def start(self) -> Broker:
        self.log.write_text("")
        self.process = self.lab.spawn(self.command("container"), self.log, env=self.variables)
        return self

    def is_running(self) -> bool:
        return self.process.poll() is None

    def is_healthy(self) -> bool:
        return self.run("container", "--check").returncode == 0

    def await_health(self) -> None:
        until(lambda: not self.is_running() or self.is_healthy(), TIMEOUT, "a healthy broker", pause=0.05)
        expect(self.is_running(), self.log.read_text())

    def await_rejection(self, cause: str) -> str:
        code, said = self.process.wait(TIMEOUT), self.log.read_text()
        expect(code == 1 and cause in said, f"exit code {code}, expected {cause!r}: {said}")
        return said

    def stop(self) -> None:
        self.process.terminate()
        expect(self.process.wait(TIMEOUT) == 0, self.log.read_text())

    def topics(self, *words: str) -> str:
        done = self.run("topics", "--bootstrap-server", self.address, *words)
        expect(done.returncode == 0, done.stdout)
        return done.stdout


def zookeeper(lab: Lab, chroot: str) -> str:
    def start() -> Cluster:
        cluster = Cluster(lab, Shape(ZOOKEEPER))
        cluster.start_zookeeper()
        return cluster
    return f"127.0.0.1:{lab.fixture('empty ZooKeeper', start).zookeeper_port}/{chroot}"


def second_broker(has_ids: bool, lab: Lab) -> None:
    address = zookeeper(lab, f"second/{has_ids}")
    brokers = [Broker(lab, address, number if has_ids else None).start() for number in (1, 2, 3)]
    until(lambda: sum(broker.is_running() for broker in brokers) <= 1, TIMEOUT, "two rejections", pause=0.05)
    *others, first = sorted(brokers, key=Broker.is_running)
    first.await_health()
    expect("starts as a single KRaft node" in first.log.read_text(), first.log.read_text())
    first.topics("--create", "--topic", "orders")
    for other in others:
        other.await_rejection("KAFKA_CONTROLLER_QUORUM_VOTERS=")
        expect(not other.data.exists(), "a rejected broker has formatted its volume")
    first.process.kill()
    first.process.wait()
    others[0].start().await_rejection(f"the broker at {first.address}")
    first.start().await_health()
    expect(first.topics("--list") == "orders\n", "the topic is gone after a restart")


def printed_quorum(lab: Lab) -> None:
    address = zookeeper(lab, "quorum")
    first, second = Broker(lab, address, 1), Broker(lab, address, 2)
    first.start().await_health()
    said = second.start().await_rejection("separate cluster")
    lines = dict(line.split("=", 1) for line in said.splitlines() if line.startswith("KAFKA_"))
    first.stop()
    shutil.rmtree(first.data)
    for number, broker in enumerate((first, second)):
        # The printed ports may be taken on this host.
        settings = {name: value.replace(":9093", f":{first.port + 1}").replace(":9094", f":{second.port + 1}")
                    for name, value in lines.items()}
        broker.variables = {"KAFKA_LOG_DIRS": str(broker.data), **settings}
        if number == 0:
            broker.variables |= {"KAFKA_NODE_ID": "1",
                                 "KAFKA_LISTENERS": f"PLAINTEXT://{first.address},CONTROLLER://:{first.port + 1}"}
        broker.start()
    first.await_health()
    second.await_health()
    first.topics("--create", "--topic", "both", "--replication-factor", "2")


def replacement(lab: Lab) -> None:
    address = zookeeper(lab, "replacement")
    old = Broker(lab, address, 1).start()
    old.await_health()
    old.stop()
    new = Broker(lab, address, 1).start()
    new.await_health()
    expect("Waiting" not in new.log.read_text(), new.log.read_text())


def same_id(lab: Lab) -> None:
    address = zookeeper(lab, "same-id")
    Broker(lab, address, 1).start().await_health()
    Broker(lab, address, 1).start().await_rejection("KAFKA_NODE_ID=2")


def late_zookeeper(lab: Lab) -> None:
    """A broker with data does not wait for ZooKeeper, and stops when it finds another broker there."""
    old = Broker(lab, zookeeper(lab, "late"), 1).start()
    old.await_health()
    old.stop()
    cluster = Cluster(lab, Shape(ZOOKEEPER))
    new = Broker(lab, f"127.0.0.1:{cluster.zookeeper_port}", 2).start()
    until(lambda: "Waiting to check" in new.log.read_text(), TIMEOUT, "the line about waiting", new.is_running, 0.05)
    expect(not new.data.exists(), "the volume was formatted before the check")
    old.variables["KAFKA_ZOOKEEPER_CONNECT"] = new.variables["KAFKA_ZOOKEEPER_CONNECT"]
    old.start().await_health()
    cluster.start_zookeeper()
    until(lambda: not (old.is_running() and new.is_running()), TIMEOUT, "the end of one broker", pause=0.05)
    rejected, running = sorted((old, new), key=Broker.is_running)
    rejected.await_rejection("separate cluster")
    running.await_health()


def topics_of_kafka(lab: Lab) -> None:
    address = zookeeper(lab, "kafka")
    # It creates the chroot, which `znodes` replaces.
    first = Broker(lab, address, 1).start()
    first.await_health()
    first.stop()
    tree = {"/kafka": None, "/kafka/brokers": None, "/kafka/brokers/topics": None,
            "/kafka/brokers/topics/orders": '{"version": 1, "partitions": {"0": [1]}}'}
    lab.ask("znodes", address=address.partition("/")[0], root="/kafka", tree=tree)
    Broker(lab, address, 1).start().await_rejection("VLTAVA_TAKEOVER=true")


def secured(lab: Lab) -> None:
    """The added controller listener is no way around SASL."""
    broker = Broker(lab, zookeeper(lab, "secured"), 1)
    controller = f"127.0.0.1:{broker.port + 1}"
    broker.variables |= {
        "KAFKA_LISTENERS": f"IN://{broker.address},CONTROLLER://{controller}",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "IN:SASL_PLAINTEXT", "KAFKA_INTER_BROKER_LISTENER_NAME": "IN",
        "KAFKA_SASL_ENABLED_MECHANISMS": "PLAIN", "KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "PLAIN",
        "KAFKA_LISTENER_NAME_IN_PLAIN_SASL_JAAS_CONFIG": f'{PLAIN} username="admin" password="a" user_admin="a";',
        "KAFKA_AUTHORIZER_CLASS_NAME": "kafka.security.authorizer.AclAuthorizer", "KAFKA_SUPER_USERS": "User:admin"}
    broker.start().await_health()
    client = broker.directory / "client.properties"
    client.write_text("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"
                      f'sasl.jaas.config={PLAIN} username="admin" password="a";\n')
    done = broker.run("features", "--bootstrap-controller", controller, "--command-config", str(client), "describe")
    expect(done.returncode != 0 and "Invalid username or password" in done.stdout, done.stdout)
    broker.topics("--command-config", str(client), "--create", "--topic", "orders")


QUICK: dict[str, Callable[[Lab], str | None]] = {
    "containers/second-broker": partial(second_broker, True),
    "containers/second-broker-without-id": partial(second_broker, False),
    **{f"containers/{case.__name__.replace('_', '-')}": case
       for case in (printed_quorum, replacement, late_zookeeper, topics_of_kafka, secured)}}
#: A broker with the same id is rejected only after a session would have expired.
CASES = QUICK | {"containers/same-id": same_id}
