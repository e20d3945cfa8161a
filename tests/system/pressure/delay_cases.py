"""The cases of `delays`: a fault, a kill of the active controller, and a rolling restart."""
import os
import random
import signal
import subprocess
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from harness import probe
from harness.node import until

from . import wire
from .deployment import NODES, TARGET, Deployment, VltavaNodes, retry
from .network import (
    NAMES,
    NXDOMAIN,
    OUTSIDE,
    SPARE,
    NameServer,
    Router,
    address_of,
    enter,
)
from .quiet import QuietClient
from .syncs import SyncGate

#: Before each disruption.
STEADY_SECONDS = 3
#: How long after a node's start DNS still fails, or is stale.
DNS_LAG_SECONDS = 10
CHART_LISTENERS = "PLAINTEXT://:9092,CONTROLLER://:9093"
STRIMZI_LISTENERS = "PLAINTEXT://0.0.0.0:9092,CONTROLLER://0.0.0.0:9093"


class Case(ABC):
    versions: tuple[int, ...] = (4,)
    listeners = CHART_LISTENERS
    #: What `count_hits` counts.
    evidence: str

    def __init__(self, nodes: Deployment, amount: float, is_on_all: bool, patience: float) -> None:
        self.nodes = nodes
        self.amount = amount
        self.patience = patience
        self.affected = set(NODES if is_on_all else [])
        self.phases: dict[str, tuple[float, float]] = {}
        self.running = set(NODES)
        self.problems: list[str] = []
        self.router = Router(self.versions)
        self.dns = NameServer(self.versions, nodes.directory)

        nodes.use_names(NAMES, self.listeners)
        nodes.configure({"offsets.topic.num.partitions": "3", "transaction.state.log.num.partitions": "3"})
        nodes.launchers = {node: enter(node) for node in NODES}
        self.prepare()

    def prepare(self) -> None:
        """Before the nodes start."""

    def apply(self) -> None:
        """When the client runs."""

    @abstractmethod
    def count_hits(self, node: int) -> int: ...

    def wait(self, is_done: Callable[[], object], what: str) -> None:
        def check() -> bool:
            if ended := [node for node in self.running if not self.nodes.is_alive(node)]:
                raise RuntimeError(f"node {ended[0]} exited during the wait for {what}")
            try:
                return bool(is_done())
            except (OSError, subprocess.TimeoutExpired):
                return False
        until(check, self.patience, what, pause=1)

    def is_whole(self) -> bool:
        views = (probe.metadata(address, None, 10) for address in self.nodes.addresses.values())
        return all(len(brokers) == len(NODES) and all(len(row["isr"]) == len(NODES) for rows in topics.values() for row in rows.values())
                   for brokers, _, topics in views)

    def await_safe_stop(self, node: int) -> None:
        nodes = self.nodes
        if isinstance(nodes, VltavaNodes):
            self.wait(lambda: nodes.run_tool("safe-to-stop", str(node)) is not None, f"safe-to-stop {node}")
        else:
            self.wait(self.is_whole, "full ISRs")

    def find_controller(self) -> int:
        return self.find_controller_and_epoch()[0]

    def find_controller_and_epoch(self) -> tuple[int, int]:
        try:
            return retry(lambda: probe.quorum(self.nodes.target, 30)[:2], self.patience)
        except OSError as error:
            raise RuntimeError(f"no active controller in {self.patience:.0f} s: {error}") from error

    def stop(self, node: int, how: signal.Signals) -> None:
        self.running.remove(node)
        os.kill(self.nodes.pid(node), how)
        self.wait(lambda: not self.nodes.is_alive(node), f"the end of node {node}")

    def start(self, node: int) -> None:
        self.nodes.start_node(node)
        self.running.add(node)

    @contextmanager
    def phase(self, name: str, quiet: QuietClient) -> Iterator[None]:
        began = time.monotonic()
        print(f"{time.strftime('%T')} {name}", file=sys.stderr)
        try:
            yield
            if stuck := quiet.await_progress(self.patience):
                raise RuntimeError(f"no progress of {', '.join(stuck)} in {self.patience:.0f} s")
            time.sleep(STEADY_SECONDS)
        except (OSError, RuntimeError) as error:
            raise RuntimeError(f"{name}: {error}") from error
        finally:
            self.phases[name] = (began, time.monotonic())

    def disrupt(self, quiet: QuietClient) -> None:
        with self.phase("fault", quiet):
            # A standby, so that the election after the kill depends on it.
            self.affected = self.affected or {min(set(NODES) - {self.find_controller()})}
            self.apply()
        with self.phase("kill", quiet):
            self.wait(self.is_whole, "full ISRs")
            killed = self.find_controller()
            self.stop(killed, signal.SIGKILL)
        with self.phase("return", quiet):
            self.start(killed)
            self.wait(self.is_whole, "full ISRs")
        with self.phase("roll", quiet):
            for node in NODES:
                self.await_safe_stop(node)
                self.stop(node, signal.SIGTERM)
                self.start(node)
            self.wait(self.is_whole, "full ISRs")

    def run(self) -> list[str]:
        """Prints the measurements, and returns the problems."""
        self.nodes.start(self.patience)
        self.wait(self.is_whole, "all brokers")
        quiet = QuietClient(self.nodes, is_slow=True)
        outages = []
        try:
            self.disrupt(quiet)
        except RuntimeError as error:
            outages.append(str(error))

        print("longest pause of writes:", ", ".join(f"{name} {seconds:.1f} s" for name, seconds in quiet.find_pauses(self.phases).items()))
        hits = {node: self.count_hits(node) for node in sorted(self.affected)}
        print(f"{self.evidence} by node: {hits}; the router lagged by up to {self.router.lag:.2f} s")
        self.problems += [f"the fault did not reach node {node}" for node in hits if not hits[node]]
        # A cluster that is down cannot be read back.
        return (outages or quiet.finish(allows_failover=True)) + self.problems


class SlowSyncs(Case):
    evidence = "delayed syncs"

    def prepare(self) -> None:
        self.gates = {node: SyncGate(node) for node in NODES}
        for node, gate in self.gates.items():
            self.nodes.launchers[node] += gate.launcher

    def apply(self) -> None:
        for node in self.affected:
            self.gates[node].delay = self.amount

    def count_hits(self, node: int) -> int:
        return self.gates[node].delayed


class NameCase(Case):
    def count_hits(self, node: int) -> int:
        return self.dns.hits[node]


class SlowLookups(NameCase):
    evidence = "delayed queries"

    def apply(self) -> None:
        self.dns.affected, self.dns.delay = self.affected, self.amount


class FailingLookups(NameCase):
    """From each stop until after the next start: a new process cannot join without any answer."""

    evidence = "failed queries"

    def stop(self, node: int, how: signal.Signals) -> None:
        self.dns.affected, self.dns.fails = self.affected, True
        super().stop(node, how)

    def start(self, node: int) -> None:
        super().start(node)
        time.sleep(DNS_LAG_SECONDS)
        self.dns.affected = set()


class AdmissionByHost(NameCase):
    """With an authorizer, a controller listener without authentication admits nodes by the names of their hosts."""

    listeners = f"{CHART_LISTENERS},INTERNAL://:9094"

    def prepare(self) -> None:
        # Replication needs ClusterAction, so brokers authenticate to each other.
        self.nodes.configure({
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "allow.everyone.if.no.acl.found": "true",
            "super.users": "User:broker",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,INTERNAL:SASL_PLAINTEXT",
            "inter.broker.listener.name": "INTERNAL",
            "sasl.enabled.mechanisms": "PLAIN",
            "sasl.mechanism.inter.broker.protocol": "PLAIN",
            "listener.name.internal.plain.sasl.jaas.config":
                'org.apache.kafka.common.security.plain.PlainLoginModule required username="broker" password="b" user_broker="b";'})
        for node, name in NAMES.items():
            self.nodes.settings[node]["advertised.listeners"] += f",INTERNAL://{name}:9094"

    def disrupt(self, quiet: QuietClient) -> None:
        if isinstance(self.nodes, VltavaNodes):
            # The cluster's first ACL ends ClusterAction for everybody else. Kafka's nodes would need one each.
            self.nodes.run_tool("acls", "--add", "--cluster", "--operation", "All", "--allow-principal", "User:ANONYMOUS",
                                "--allow-host", address_of(OUTSIDE, 4))
            time.sleep(STEADY_SECONDS)
        super().disrupt(quiet)


class SlowLookupsWithAuthorizer(AdmissionByHost, SlowLookups):
    pass


class FailingLookupsWithAuthorizer(AdmissionByHost, FailingLookups):
    pass


class MissingNamesWithAuthorizer(FailingLookupsWithAuthorizer):
    """As when the resolver falls back to a public server, which lacks the cluster's zone."""

    def prepare(self) -> None:
        super().prepare()
        self.dns.failure = NXDOMAIN


class SwappedAddresses(NameCase):
    """Of the standby controllers, while the active one keeps running."""

    evidence = "queries while DNS was stale"

    def disrupt(self, quiet: QuietClient) -> None:
        with self.phase("swap", quiet):
            first, second = self.affected = set(NODES) - {self.find_controller()}
            moves = {first: second, second: first}
            for node in moves:
                self.stop(node, signal.SIGKILL)
            self.dns.affected = self.affected
            for node, host in moves.items():
                self.nodes.launchers[node] = enter(host)
                self.start(node)

            time.sleep(DNS_LAG_SECONDS)
            self.dns.hosts |= {NAMES[node]: host for node, host in moves.items()}
            self.dns.affected = set()
            # librdkafka does not notice a wrong broker, and would keep its connections.
            subprocess.run(["ss", "--kill", "--tcp", "dport", "9092"], capture_output=True, check=False)
            self.wait(self.is_whole, "full ISRs")
        super().disrupt(quiet)


class LinkCase(Case):
    def count_hits(self, node: int) -> int:
        return self.router.hits[node]


class LongRoundTrips(LinkCase):
    evidence = "delayed packets"

    def apply(self) -> None:
        self.router.affected, self.router.round_trip = self.affected, self.amount


class PacketLoss(LinkCase):
    evidence = "dropped packets"

    def apply(self) -> None:
        self.router.affected, self.router.loss = self.affected, self.amount


class DistanceWithLoss(LinkCase):
    """TCP takes seconds to repeat a packet that is lost twice, which must not look like a dead peer."""

    evidence = "delayed or dropped packets"
    LOSS = 0.05
    WATCH_SECONDS = 90
    #: One election with a split vote: the timeouts have yet to grow when the fault begins.
    NEW_EPOCHS_MAX = 2

    def prepare(self) -> None:
        # As failover.md says for such links: CUBIC carries only about 25 kB/s there.
        self.nodes.configure({"vltava.listener.tcp.congestion.control": "bbr"})

    def disrupt(self, quiet: QuietClient) -> None:
        with self.phase("steady", quiet):
            _, before = self.find_controller_and_epoch()
            self.router.affected, self.router.round_trip, self.router.loss = self.affected, self.amount, self.LOSS
            time.sleep(self.WATCH_SECONDS)
            _, after = self.find_controller_and_epoch()
            print(f"quorum epoch: {before}, and {after} after {self.WATCH_SECONDS} s")
            if after - before > self.NEW_EPOCHS_MAX:
                self.problems.append(f"the quorum's epoch rose by {after - before} while all nodes were running")
            self.check_doctor()
        super().disrupt(quiet)

    def check_doctor(self) -> None:
        if isinstance(self.nodes, VltavaNodes):
            self.wait(self.is_whole, "full ISRs")
            try:
                self.nodes.run_tool("doctor", launcher=enter(SPARE))
            except (OSError, subprocess.TimeoutExpired) as error:
                self.problems.append(" ".join(str(error).split()))


class ThinLink(LinkCase):
    """One fetch response, and one batch of metadata, each take longer to arrive than their timeouts."""

    evidence = "packets on limited links"
    TOPIC = "backlog"
    #: With a megabyte each, more than replica.fetch.response.max.bytes.
    PARTITIONS = 12

    def grow_metadata(self) -> None:
        """By three batches of about 800 kB."""
        chance = random.Random(1)
        replicas = ",".join(f"{partition}:{chance.randrange(10_000)}" for partition in range(2000))
        for batch in range(3):
            topics = [(f"large-{batch}-{number}", 1) for number in range(40)]
            codes = probe.create_topics(self.nodes.target, topics, len(NODES), [("leader.replication.throttled.replicas", replicas)], self.patience)
            for code in codes.values():
                wire.check("CreateTopics", code)

    def has_caught_up(self, node: int) -> bool:
        if node == SPARE:
            brokers, _, topics = probe.metadata((address_of(SPARE, 4), 9092), [self.TOPIC])
            return node in brokers and self.TOPIC in topics
        partitions = probe.metadata(self.nodes.target, [self.TOPIC], 10)[2][self.TOPIC]
        return all(node in row["isr"] for row in partitions.values())

    def await_catch_up(self) -> None:
        began = time.monotonic()
        behind = set(self.affected)

        def is_done() -> bool:
            for node in sorted(behind):
                if self.has_caught_up(node):
                    print(f"node {node} caught up in {time.monotonic() - began:.0f} s")
                    behind.remove(node)
            return not behind

        try:
            self.wait(is_done, "the transfers")
        finally:
            self.problems += [f"node {node} did not catch up" for node in sorted(behind)]

    def disrupt(self, quiet: QuietClient) -> None:
        with self.phase("backlog", quiet):
            self.grow_metadata()
            self.nodes.create_topic(self.TOPIC, [NODES] * self.PARTITIONS)
            follower = max(set(NODES) - {TARGET, self.find_controller()})
            self.affected = {follower}
            self.stop(follower, signal.SIGTERM)
            self.nodes.fill(self.TOPIC, range(self.PARTITIONS), wire.plain_batch(100_000), count=10)
        with self.phase("catch-up", quiet):
            if isinstance(self.nodes, VltavaNodes):
                self.nodes.add_broker(SPARE, address_of(SPARE, 4), enter(SPARE))
                self.affected.add(SPARE)
            self.router.affected, self.router.rate = self.affected, self.amount
            for node in self.affected:
                self.start(node)
            self.await_catch_up()
            if SPARE in self.running:
                self.stop(SPARE, signal.SIGTERM)
        super().disrupt(quiet)


class SilentIpv4(LinkCase):
    """Each name has both addresses, and a firewall drops the preferred one from the first start."""

    versions = (4, 6)
    listeners = "PLAINTEXT://[::]:9092,CONTROLLER://[::]:9093"
    evidence = "dropped IPv4 packets"

    def prepare(self) -> None:
        self.affected = self.affected or {NODES[-1]}
        self.router.affected, self.router.silent_version = self.affected, 4


class ChartOnIpv6(NameCase):
    versions = (6,)
    evidence = "queries over IPv6"

    def apply(self) -> None:
        self.dns.affected = self.affected


class StrimziOnIpv6(ChartOnIpv6):
    listeners = STRIMZI_LISTENERS


FAULTS: dict[str, tuple[type[Case], float]] = {
    **{f"sync-{seconds}s": (SlowSyncs, seconds) for seconds in [5, 1.5, 0.4, 0.1]},
    **{f"lookup-{seconds}s": (SlowLookups, seconds) for seconds in [15, 5, 1]},
    "lookup-fails": (FailingLookups, 0),
    **{f"round-trip-{ms}ms": (LongRoundTrips, ms / 1000) for ms in [300, 50]},
    "loss-5-percent": (PacketLoss, 0.05),
    "silent-ipv4": (SilentIpv4, 0),
}
CASES: dict[str, tuple[type[Case], float]] = {
    **{f"{name}@{scope}": fault for name, fault in FAULTS.items() for scope in ["all", "one"]},
    **{f"lookup-{seconds}s-authorizer": (SlowLookupsWithAuthorizer, seconds) for seconds in [15, 5]},
    "lookup-fails-authorizer": (FailingLookupsWithAuthorizer, 0),
    "lookup-missing-authorizer": (MissingNamesWithAuthorizer, 0),
    "distance-with-loss": (DistanceWithLoss, 0.3),
    "thin-link": (ThinLink, 2_000_000 / 8),
    "swapped-addresses": (SwappedAddresses, 0),
    "ipv6-only-chart": (ChartOnIpv6, 0),
    "ipv6-only-strimzi": (StrimziOnIpv6, 0),
}
