"""Clusters whose nodes are Apache Kafka's or Vltava's on the same directories, and the data that they start with."""

import os
import shutil
import subprocess
import tempfile
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

from harness.node import CLUSTER_ID, until
from security.model import Settings, run, write_properties
from security.pki import store

from .compare import Snapshot
from .lab import PATIENCE, PEER, Lab, expect, is_listening, jars, java_for

PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required"
DIGEST = "org.apache.zookeeper.server.auth.DigestLoginModule required"
BROKER_JAAS = f"""KafkaServer {{
  {PLAIN} username="admin" password="admin-secret" user_admin="admin-secret" user_alice="alice-secret";
  {SCRAM};
}};
"""
ZOOKEEPER_JAAS = f"""Server {{ {DIGEST} user_kafka="zookeeper-secret"; }};
Client {{ {DIGEST} username="kafka" password="zookeeper-secret"; }};
"""
STANDARD_AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
SMALL = {"offsets.topic.num.partitions": "2", "transaction.state.log.num.partitions": "2",
         "transaction.state.log.min.isr": "1", "group.initial.rebalance.delay.ms": "0", "num.network.threads": "1",
         "log.cleaner.dedupe.buffer.size": "2097152", "auto.create.topics.enable": "false"}
ACLS = ["ALLOW User:alice READ TOPIC LITERAL inbox-open", "ALLOW User:alice READ TOPIC LITERAL inbox-closed",
        "ALLOW User:alice WRITE TOPIC PREFIXED inbox-", "DENY User:alice WRITE TOPIC LITERAL inbox-closed",
        "ALLOW User:* DESCRIBE GROUP LITERAL *"]
RIGHTS = {"inbox-open\tread": True, "inbox-open\twrite": True, "inbox-closed\tread": True,
          "inbox-closed\twrite": False, "inbox-secret\tread": False}


def release(version: str) -> tuple[int, ...]:
    return tuple(map(int, version.split(".")[:2]))


@dataclass(frozen=True)
class Shape:
    """Versions before 3.0 use ZooKeeper."""
    version: str
    brokers: int = 1
    #: Brokers and administrators use the first. Without any, `port` and `host.name` are set and the id is generated.
    listeners: tuple[str, ...] = ("PLAINTEXT", "SASL_SSL")
    zookeeper_sasl: bool = False
    zookeeper_tls: bool = False
    scram: bool = True
    settings: Settings = field(default_factory=dict)


class Node:
    def __init__(self, lab: Lab, directory: Path, number: int) -> None:
        self.lab, self.directory, self.id = lab, directory, number
        first = lab.ports()
        self.ports = {"PLAINTEXT": first, "SASL_SSL": first + 3, "CONTROLLER": first + 6}
        self.data, self.config = directory / "data", directory / "config" / "server.properties"
        self.log = directory.with_suffix(".log")
        self.process: subprocess.Popen[bytes] | None = None
        #: The account of the service, if it is not the caller's.
        self.user: int | None = None
        self.java_option = f"-Djava.security.auth.login.config={directory}/jaas.conf"
        self.environment = os.environ | {"KAFKA_OPTS": self.java_option,
                                         "PATH": f"{lab.directory}/bin:{os.environ['PATH']}"}
        self.config.parent.mkdir(parents=True)

    def address(self, listener: str) -> str:
        return f"127.0.0.1:{self.ports[listener]}"

    def set(self, changes: dict[str, str | None]) -> None:
        """Edits the configuration file. None removes a key."""
        kept = [line for line in self.config.read_text().splitlines() if line.partition("=")[0].strip() not in changes]
        added = [f"{key}={value}" for key, value in changes.items() if value is not None]
        self.config.write_text("\n".join([*kept, *added, ""]))

    def shell(self, line: str) -> subprocess.CompletedProcess[str]:
        done = subprocess.run(line, shell=True, cwd=self.directory, env=self.environment, text=True, check=False,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=PATIENCE)
        with self.log.open("a") as log:
            log.write(f"$ {line}\n{done.stdout}[exit code {done.returncode}]\n")
        return done

    def must(self, line: str) -> str:
        done = self.shell(line)
        expect(done.returncode == 0, f"{line}: exit code {done.returncode}\n{done.stdout}")
        return done.stdout

    def java(self, version: str, *arguments: object) -> list[str]:
        return [*java_for(version), self.java_option, f"-Dlog4j2.configurationFile={PEER}/log4j2-tools.xml",
                "-cp", f"{jars(version)}/*", *map(str, arguments)]

    def start_kafka(self, version: str) -> None:
        self.process = self.lab.spawn(self.java(version, "kafka.Kafka", self.config), self.log, cwd=self.directory)

    def start_vltava(self, line: str = "") -> None:
        command = (line or f"vltava server start {self.config}").split()
        self.process = self.lab.spawn(command, self.log, cwd=self.directory, env=self.environment, user=self.user,
                                      group=self.user)

    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def terminate(self) -> None:
        assert self.process
        self.process.terminate()

    def wait(self, seconds: int = PATIENCE) -> None:
        assert self.process
        self.process.wait(seconds)

    def kill(self) -> None:
        assert self.process
        self.process.kill()
        self.wait()

    def stop(self) -> None:
        self.terminate()
        self.wait()


class Cluster:
    def __init__(self, lab: Lab, shape: Shape) -> None:
        self.lab, self.shape, self.release = lab, shape, release(shape.version)
        self.directory = Path(tempfile.mkdtemp(prefix=f"{shape.version}-", dir=lab.directory))
        self.directory.chmod(0o755)
        numbers = range(1, shape.brokers + 1) if shape.listeners else [1001]
        self.nodes = [Node(lab, self.directory / f"node-{number}", number) for number in numbers]
        self.first = self.nodes[0]
        self.listener = shape.listeners[0] if shape.listeners else "PLAINTEXT"
        self.address = self.first.address(self.listener)
        self.has_zookeeper = self.release < (3, 0)
        self.has_scram = shape.scram and bool(shape.listeners) and (self.has_zookeeper or self.release >= (3, 5))
        self.zookeeper_port = lab.ports()
        self.zookeeper = f"127.0.0.1:{self.zookeeper_port + shape.zookeeper_tls}/kafka"
        for node in self.nodes:
            shutil.copy(lab.keystore, node.directory / "keystore.jks")
            (node.directory / "jaas.conf").write_text(BROKER_JAAS + ZOOKEEPER_JAAS * shape.zookeeper_sasl)
            write_properties(node.config, self.settings(node) | shape.settings)

    def settings(self, node: Node) -> Settings:
        shape, replicas = self.shape, str(self.shape.brokers)
        stores = store("keystore", node.directory / "keystore.jks", "JKS") | store("truststore", self.lab.truststore, "JKS")
        # A relative path, so that the brokers' files differ in nothing but ids and addresses.
        settings = SMALL | {"log.dirs": "data" if shape.brokers > 1 else str(node.data),
                            "offsets.topic.replication.factor": replicas,
                            "transaction.state.log.replication.factor": replicas,
                            "super.users": "User:admin" if self.listener == "SASL_SSL" else "User:ANONYMOUS"}
        listeners = ",".join(f"{name}://{node.address(name)}" for name in shape.listeners)
        if listeners:
            settings |= stores | {"listeners": listeners, "advertised.listeners": listeners,
                                  "security.inter.broker.protocol": self.listener,
                                  "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256" if self.has_scram else "PLAIN",
                                  "sasl.mechanism.inter.broker.protocol": "PLAIN"}
        if not self.has_zookeeper:
            return settings | {
                "node.id": str(node.id), "process.roles": "broker,controller", "controller.listener.names": "CONTROLLER",
                "controller.quorum.voters": ",".join(f"{n.id}@{n.address('CONTROLLER')}" for n in self.nodes),
                "listeners": f"{listeners},CONTROLLER://{node.address('CONTROLLER')}",
                "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL",
                "authorizer.class.name": STANDARD_AUTHORIZER,
                **({"share.coordinator.state.topic.num.partitions": "1", "share.coordinator.state.topic.min.isr": "1",
                    "share.coordinator.state.topic.replication.factor": "1"} if self.release >= (4, 2) else {})}
        if shape.zookeeper_tls:
            settings |= {f"zookeeper.{key}": value for key, value in stores.items()} | {
                "zookeeper.ssl.client.enable": "true",
                "zookeeper.clientCnxnSocket": "org.apache.zookeeper.ClientCnxnSocketNetty"}
        authorizer = "auth.SimpleAclAuthorizer" if self.release < (2, 4) else "authorizer.AclAuthorizer"
        return settings | {
            "zookeeper.connect": self.zookeeper, "zookeeper.set.acl": str(shape.zookeeper_sasl).lower(),
            "zookeeper.session.timeout.ms": "18000", "controlled.shutdown.retry.backoff.ms": "100",
            "authorizer.class.name": f"kafka.security.{authorizer}",
            **({"broker.id": str(node.id)} if listeners else
               {"host.name": "127.0.0.1", "port": str(node.ports["PLAINTEXT"])})}

    def start_zookeeper(self) -> None:
        settings = {"dataDir": str(self.directory / "zookeeper"), "clientPort": str(self.zookeeper_port),
                    "clientPortAddress": "127.0.0.1", "admin.enableServer": "false", "forceSync": "no",
                    "preAllocSize": "1024", "authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"}
        if self.shape.zookeeper_tls:
            settings |= {"secureClientPort": str(self.zookeeper_port + 1), "secureClientPortAddress": "127.0.0.1",
                         "serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory"}
            for role, path in {"keyStore": self.lab.keystore, "trustStore": self.lab.truststore}.items():
                settings |= store(role, path, "JKS")
        config = write_properties(self.directory / "zoo.cfg", settings)
        command = self.first.java(self.shape.version, "org.apache.zookeeper.server.ZooKeeperServerMain", config)
        self.zookeeper_process = self.lab.spawn(command, self.directory / "zookeeper.log")
        until(partial(is_listening, self.zookeeper_port + self.shape.zookeeper_tls), PATIENCE, "ZooKeeper",
              lambda: self.zookeeper_process.poll() is None, 0.05)

    def start_kafka(self) -> Cluster:
        """The first start."""
        if self.has_zookeeper:
            self.start_zookeeper()
        for node in self.nodes:
            if not self.has_zookeeper:
                run(*node.java(self.shape.version, "kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c",
                               node.config), cwd=node.directory)
            node.start_kafka(self.shape.version)
        self.await_ready()
        return self

    def await_ready(self) -> None:
        for node in self.nodes:
            try:
                until(partial(is_listening, node.ports[self.listener]), PATIENCE, "start", node.is_running, 0.02)
            except RuntimeError as error:
                raise RuntimeError(f"node {node.id}, {error}\n{node.log.read_text(errors='replace')[-800:]}") from None
        self.ask("ready", brokers=len(self.nodes))

    def login(self, user: str) -> Settings:
        if self.listener == "PLAINTEXT" and (user == "admin" or not self.shape.listeners):
            return {"bootstrap.servers": self.address}
        module, mechanism = (SCRAM, "SCRAM-SHA-256") if user == "alice" and self.has_scram else (PLAIN, "PLAIN")
        return store("truststore", self.lab.truststore, "JKS") | {
            "bootstrap.servers": self.first.address("SASL_SSL"), "security.protocol": "SASL_SSL",
            "sasl.mechanism": mechanism, "sasl.jaas.config": f'{module} username="{user}" password="{user}-secret";'}

    def ask(self, request: str, **arguments: object) -> Any:
        return self.lab.ask(request, login=self.login("admin"), **arguments)

    def snapshot(self) -> Snapshot:
        return Snapshot(**self.ask("snapshot", restricted=self.login("alice")))

    def create(self, topic: str, records: int, partitions: int = 1, configs: Settings | None = None,
               **options: object) -> None:
        self.ask("create", topic=topic, partitions=partitions, replicas=len(self.nodes), configs=configs or {})
        self.ask("write", topic=topic, count=records, **options)

    def rejects(self, exception: str, **record: object) -> bool:
        try:
            self.ask("write", count=1, **record)
        except RuntimeError as error:
            if exception not in str(error):
                raise
            return True
        return False

    def transact(self, commit: bool) -> None:
        self.ask("begin", id="teller", topic="ledger", count=6)
        self.ask("end", id="teller", commit=commit)

    def fill(self) -> None:
        self.create("orders", 100, 2, {"retention.ms": "2592000000"}, settings={"compression.type": "gzip"})
        self.create("ledger", 4, 2)
        self.create("emptied", 10)
        self.ask("truncate", topic="emptied")
        for topic in ["inbox-open", "inbox-closed", "inbox-secret"]:
            self.create(topic, 1)
        for commit in [True, False, True]:
            self.transact(commit)
        self.ask("commit", group="billing", topic="orders", offset=17)
        self.ask("commit", group="billing", topic="emptied", offset=10)
        if self.release >= (4, 2):
            self.ask("share", group="workers", topic="orders", offset=23)
        if self.release >= (2, 7):
            self.ask("quota", entity={"user": "alice"}, rate=5_000_000)
            if self.has_scram:
                self.ask("scram", user="alice", password="alice-secret")
        elif self.has_scram:
            # These versions have no API for SCRAM users.
            run(*self.first.java(self.shape.version, "kafka.admin.ConfigCommand", "--zookeeper",
                                 f"127.0.0.1:{self.zookeeper_port}/kafka", "--alter", "--entity-type", "users",
                                 "--entity-name", "alice", "--add-config",
                                 "SCRAM-SHA-256=[password=alice-secret],producer_byte_rate=5000000"))
        for rule in ACLS:
            self.ask("acl", rule=rule)

    def baseline(self) -> Snapshot:
        """A snapshot of a filled cluster, checked so that a comparison with it means something."""
        snapshot = self.snapshot()
        expect(snapshot.facts["records\tledger\t0"].startswith("8 in 0..14"), "the transactions are not as written")
        expect(snapshot.facts.get("group\tbilling\torders-0"), "the group's offset is missing")
        rights = {probe: snapshot.facts[f"may\t{probe}"] == "yes" for probe in RIGHTS}
        expect(rights == RIGHTS or not self.shape.listeners, f"the ACLs are not in force: {rights}")
        return snapshot
