"""One node of ours, or an Apache Kafka, with the topics, groups, transactional ids and rules of the matrix."""
import itertools
import re
import socket
import struct
import time
from typing import NamedTuple

from harness.node import Kafka, free_ports
from harness.probe import _exact as exact

from .cases import CASES, MEMBERS, SHARED, TOPICS, create, first, topics
from .ways import Ways

PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required"
#: As in Kafka's clients. Kafka itself takes seconds to create the ACLs, and other tests share the host.
SETUP_TIMEOUT_SECONDS = 30
KINDS = {"topic": 2, "group": 3, "cluster": 4, "txn": 5, "user": 7}
OPERATIONS = ["ALL", "READ", "WRITE", "CREATE", "DELETE", "ALTER", "DESCRIBE", "CLUSTER_ACTION", "DESCRIBE_CONFIGS",
              "ALTER_CONFIGS", "IDEMPOTENT_WRITE", "CREATE_TOKENS", "DESCRIBE_TOKENS", "TWO_PHASE_COMMIT"]
ALLOW, DENY = 3, 2
LITERAL, PREFIXED = 3, 4
BROKER, CONTROLLER = "broker", "controller"
#: CreateTopics, DeleteTopics, CreateAcls, CreateDelegationToken and AlterUserScramCredentials.
METADATA_WRITES = {19, 20, 30, 38, 51}


class Asker(NamedTuple):
    """Users log in at the broker. Controllers know only where somebody comes from: rules are about that."""
    column: str
    door: str
    user: str | None = None
    host: str = "127.0.0.1"
    rules: list = []
    #: The method of `Ways` by which they come; without one they log in by a password.
    way: str | None = None

    @property
    def is_outside(self):
        return self.column in OUTSIDE

    @property
    def comes_anew(self):
        """Whether each request has a connection of its own."""
        return self.is_outside or self.way in ("ended_token", "changed")

    @property
    def sees_hidden(self):
        """Whether a rule lets them see more than what it was made for."""
        return self == ROOT or any(
            rule["ResourceType"] == KINDS["cluster"] or rule["ResourcePatternType"] == PREFIXED or
            rule["ResourceName"] == "*" or "hidden" in rule["ResourceName"] for rule in self.rules)


ROOT = Asker("super user", BROKER, "root")
#: What those have sent of a login who are not in.
OUTSIDE = {
    "nobody yet": [],
    "half a login": [(17, 1, {"Mechanism": "PLAIN"})],
    "a wrong password": [(17, 1, {"Mechanism": "PLAIN"}), (36, 2, {"AuthBytes": b"\0root\0toor"})],
}


def acl(user, host, rule, permission=ALLOW, pattern=LITERAL):
    operation, where = rule.split(" ")
    kind, _, name = where.partition(":")
    return {"ResourceType": KINDS[kind], "ResourceName": name or "kafka-cluster", "ResourcePatternType": pattern,
            "Principal": f"User:{user}", "Host": host, "Operation": OPERATIONS.index(operation) + 2,
            "PermissionType": permission}


def askers(case, door):
    """Who sends a request: from nobody to who may do all."""
    n = CASES.index(case)
    everything = [f"ALL {kind}:*" if kind != "cluster" else "ALL cluster" for kind in KINDS]
    columns = {"no rule": [], **{f"{count} of {len(case.rules)} rules": case.rules[:count]
                                 for count in range(1, len(case.rules) + 1)}}
    if case.rules:
        columns["all but one"] = everything
    if any(":" in rule for rule in case.rules):
        columns["rules on beginnings"] = case.rules
    if door == CONTROLLER:
        columns["all rules"] = everything
    else:
        yield from (Asker(column, door) for column in OUTSIDE)
    for m, (column, rules) in enumerate(columns.items()):
        who = (f"u{n}x{m}", "*") if door == BROKER else ("ANONYMOUS", f"127.1.{n}.{m + 1}")
        pattern = PREFIXED if column == "rules on beginnings" else LITERAL
        rows = [acl(*who, rule, pattern=pattern if ":" in rule else LITERAL) for rule in rules]
        if column == "all but one":
            rows.append(acl(*who, case.rules[-1], DENY))
        yield Asker(column, door, who[0], who[1].replace("*", "127.0.0.1"), rows)
    if door == BROKER:
        yield from others(case, n)
        yield ROOT


def others(case, n):
    """Those who are not simply let in by a password."""
    for column, user, host, rules, way in [
            ("a deleted user", f"gone{n}", "127.0.0.1", case.rules, "deleted"),
            ("a certificate", "CN=carol", f"127.2.{n}.1", case.rules, "certificate"),
            ("a certificate that says root", "CN=root", f"127.2.{n}.2", [], "certificate"),
            ("root by a token that has ended", "token", "127.0.0.1", [], "ended_token"),
            ("root in the place of a guest", "guest", "127.0.0.1", [], "changed")]:
        yield Asker(column, BROKER, user, host, [acl(user, host, rule) for rule in rules], way)


class Closed(OSError):
    """There was no answer."""


class Side:
    """`kind`: `harness.node.Vltava` or `harness.node.Kafka`. Who comes in at `safe` has to log in, and at
    `sealed` to show a certificate that `authority` has signed."""

    def __init__(self, folder, kind, messages, authority):
        self.node, self.messages, self.ids = kind(folder), messages, {}
        self.versions, self.lines, self.ways = {}, {}, Ways(self, authority)
        self.safe, self.sealed = free_ports(2)
        self.markers = itertools.count(1)
        named = {asker.user for case in CASES for asker in askers(case, BROKER) if not asker.way} - {None}
        passwords = " ".join(f'user_{user}="{user}"' for user in sorted(named))
        clients = (f"PLAINTEXT://127.0.0.1:{self.node.port},SAFE://127.0.0.1:{self.safe},"
                   f"SEALED://127.0.0.1:{self.sealed}")
        self.node.changes |= {
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": f"User:{ROOT.user}", "allow.everyone.if.no.acl.found": "true",
            "delegation.token.secret.key": "not-a-secret",
            "listener.security.protocol.map":
                "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SAFE:SASL_PLAINTEXT,SEALED:SSL",
            "listener.name.safe.sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
            "listener.name.safe.plain.sasl.jaas.config": f"{PLAIN} {passwords};",
            "listener.name.safe.scram-sha-256.sasl.jaas.config": f"{SCRAM};",
            "listener.name.safe.scram-sha-256.connections.max.reauth.ms": "3600000",
            "connection.failed.authentication.delay.ms": "0",
            "listener.name.sealed.ssl.client.auth": "required",
            "ssl.keystore.type": "PEM", "ssl.keystore.location": authority.certificate("node", "127.0.0.1")[2],
            "ssl.truststore.type": "PEM", "ssl.truststore.location": authority.ca,
            "group.initial.rebalance.delay.ms": "0", "offsets.topic.num.partitions": "1",
            "transaction.state.log.num.partitions": "1", "transaction.state.log.replication.factor": "1",
            "transaction.state.log.min.isr": "1", "share.coordinator.state.topic.num.partitions": "1",
            "share.coordinator.state.topic.replication.factor": "1", "share.coordinator.state.topic.min.isr": "1",
            **{f"group.{kind}.{limit}session.timeout.ms": "1800000" for kind in ["consumer", "share"]
               for limit in ["", "max."]},
            "advertised.listeners": clients,
            "listeners": f"{clients},CONTROLLER://127.0.0.1:{self.node.controller_port}"}
        if kind is not Kafka:
            # The controller's askers differ by their address, and their ACLs are what is compared.
            self.node.changes["vltava.controller.allowed.hosts"] = "127.1.0.0/16"

    # Requests. ----------------------------------------------------------------------------------

    def connect(self, port, host="127.0.0.1"):
        """From the address `host`."""
        return socket.create_connection(("127.0.0.1", port), 5, (host, 0))

    def enter(self, asker):
        """A connection, with a login if the asker has one."""
        if asker.way:
            return getattr(self.ways, asker.way)(asker)
        line = self.connect(self.safe if asker.door == BROKER else self.node.controller_port, asker.host)
        if asker == ROOT:
            line.settimeout(SETUP_TIMEOUT_SECONDS)
        steps = []
        if asker.is_outside:
            steps = OUTSIDE[asker.column]
        elif asker.door == BROKER:
            steps = [(17, 1, {"Mechanism": "PLAIN"}), (36, 2, {"AuthBytes": f"\0{asker.user}\0{asker.user}"})]
        for key, version, body in steps:
            self.call(line, key, version, body)
        return line

    def call(self, line, key, version, body):
        """The answer, and its bytes."""
        frame = self.messages.request(key, version, body, self.ids)
        try:
            line.sendall(struct.pack(">i", len(frame)) + frame)
            answer = exact(line, struct.unpack(">i", exact(line, 4))[0])
        except TimeoutError:
            raise
        except OSError:
            raise Closed from None
        return self.messages.answer(key, version, answer), answer

    def ask(self, asker, key, version, body):
        """By a connection that is kept as long as it answers, or by a new one each time."""
        if asker.comes_anew:
            with self.enter(asker) as line:
                return self.call(line, key, version, body)
        name = asker.user, asker.host
        if name not in self.lines:
            self.lines[name] = self.enter(asker)
        try:
            return self.call(self.lines[name], key, version, body)
        except OSError:
            self.lines.pop(name).close()
            raise

    def root(self, key, body, version=None):
        version = self.versions[BROKER][key][1] if version is None else version
        answer = self.ask(ROOT, key, version, body)[0]
        if key == 19:
            self.ids |= {row["Name"]: row["TopicId"] for row in answer["Topics"] if not row["ErrorCode"]}
        if key in METADATA_WRITES and isinstance(self.node, Kafka):
            self.await_metadata()
        return answer

    def await_metadata(self) -> None:
        """Kafka's broker responds to a write before it has applied it. It applies metadata in order, so the write
        is visible once a later marker is. Vltava gets no such wait: it must show its own writes at once."""
        resource = {"ResourceType": KINDS["topic"], "ResourceName": TOPICS[1]}
        marker = {"Name": "delete.retention.ms", "Value": str(next(self.markers))}
        self.settle(44, {"Resources": [{**resource, "Configs": [marker]}]})

        until = time.monotonic() + SETUP_TIMEOUT_SECONDS
        while True:
            found = self.settle(32, {"Resources": [{**resource, "ConfigurationKeys": [marker["Name"]]}]})
            if found["Results"][0]["Configs"][0]["Value"] == marker["Value"]:
                return
            if time.monotonic() > until:
                raise RuntimeError(f"{self.node.name} has not applied {marker}: {found}")
            time.sleep(0.005)

    # What there is. -----------------------------------------------------------------------------

    def up(self):
        """Rules come last: as long as there is none, the node may make what it needs."""
        self.node.format().start()
        for asker in [ROOT, Asker("", CONTROLLER)]:
            found = self.ask(asker, 18, 3, {"ClientSoftwareName": "m", "ClientSoftwareVersion": "1"})[0]
            self.versions[asker.door] = {row["ApiKey"]: (row["MinVersion"], row["MaxVersion"])
                                         for row in found["ApiKeys"]}
        self.root(*create(*TOPICS[:2]))
        for group in ["g", "g-hidden"]:
            rows = topics(TOPICS[:2], Partitions=first(CommittedOffset=1, CommittedMetadata=""))
            self.settle(10, {"KeyType": 0, "CoordinatorKeys": [group]})
            self.settle(8, {"GroupId": group, "Topics": rows})
        for name in ["x", "x-hidden"]:
            self.settle(10, {"KeyType": 1, "CoordinatorKeys": [name]})
            self.settle(22, {"TransactionalId": name, "TransactionTimeoutMs": 60000}, version=4)
        for key, groups in [(68, MEMBERS), (76, SHARED)]:
            for group in groups[:2]:
                self.join(key, group)
        self.root(38, {"OwnerPrincipalType": "User", "OwnerPrincipalName": "other", "MaxLifetimeMs": -1})
        self.grant()

    def grant(self) -> None:
        """Creates the ACLs."""
        # What the node itself needs, as it does not log in.
        rules = [acl("ANONYMOUS", "127.0.0.1", "CLUSTER_ACTION cluster")]
        for door in [BROKER, CONTROLLER]:
            rules += [rule for case in CASES for asker in askers(case, door) for rule in asker.rules]
        self.settle(30, {"Creations": rules})

    def join(self, key, group):
        """A member that has its partitions."""
        body = {"GroupId": group, "MemberId": f"{group:A<22}", "MemberEpoch": 0, "RebalanceTimeoutMs": 60000,
                "SubscribedTopicNames": TOPICS[:2], "TopicPartitions": []}
        rows = []
        while len(rows) < 2:
            answer = self.settle(key, body)
            rows = (answer["Assignment"] or {}).get("TopicPartitions", rows)
            body |= {"MemberEpoch": answer["MemberEpoch"], "SubscribedTopicNames": None, "TopicPartitions": None}

    def settle(self, key, body, version=None):
        """Until there is no error in the answer: coordinators take a moment."""
        until = time.monotonic() + 30
        while codes := re.findall(r"ErrorCode': ([1-9-]\d*)", str(found := self.root(key, body, version))):
            if time.monotonic() > until:
                raise RuntimeError(f"{self.node.name}: {self.messages.name(key)}: {codes}: {found}")
            time.sleep(0.1)
        return found

    def down(self):
        for line in self.lines.values():
            line.close()
        self.ways.close()
        self.node.stop()
