"""What steps act on: the deployment, its model, and the one fault that may be in effect."""
import signal
import subprocess
import time
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, TypeVar

from harness import probe
from harness.cluster import Node
from security.rights.messages import Messages

from .client import Client, Metadata
from .deployment import Deployment, Output, run
from .model import Model, Partition, Pending, Topic, Violation
from .script import Skip

T = TypeVar("T")

#: How long a step tries under a fault before it heals it. Longer than a failover, and than a follower may lag.
HEAL_AFTER_SECONDS = 6


def micros() -> int:
    return time.monotonic_ns() // 1000


def now_ms() -> int:
    return time.time_ns() // 1_000_000


@dataclass
class Fault:
    #: The name of its step.
    name: str
    node: Node
    undo: Callable[[], object]
    began: int


class World:
    def __init__(self, deployment: Deployment, messages: Messages, patience: float,
                 is_known: Callable[[str], bool], log: Callable[[str], None]) -> None:
        self.deployment, self.patience, self.is_known, self.log = deployment, patience, is_known, log
        self.model = Model()
        self.client = Client(messages, lambda: [node.address for node in self.sound_brokers()])
        self.fault: Fault | None = None
        #: The partition whose replicas `node` names.
        self.focus: Partition | None = None
        #: Nodes that are being decommissioned.
        self.leaving: set[int] = set()
        #: Nodes whose process should run.
        self.running: set[int] = set()
        #: Violations of known kinds, which did not end the run.
        self.known: list[Violation] = []
        #: Partitions that are no longer compared, because of such a violation.
        self.spoiled: set[Partition] = set()
        self._last_output: Output | None = None
        self._parts: dict[Callable[[World], Any], Any] = {}

    def part(self, kind: Callable[["World"], T]) -> T:
        """The one instance of a class in which a module of steps keeps its state."""
        if kind not in self._parts:
            self._parts[kind] = kind(self)
        return self._parts[kind]

    def report(self, violation: Violation) -> None:
        """For a violation after which the run can go on."""
        if not self.is_known(violation.kind):
            raise violation
        if all(other.kind != violation.kind for other in self.known):
            self.log(f"known: {violation}")
            self.known.append(violation)

    def insist(self, what: str, attempt: Callable[[], T], heals: bool = True, seconds: float = 0) -> T:
        """Repeats `attempt` while it raises `OSError` or `Pending`."""
        began, pause = time.monotonic(), 0.02
        while True:
            try:
                return attempt()
            except (OSError, Pending) as error:
                self.check_processes()
                waited = time.monotonic() - began
                is_repeated = isinstance(error, Pending) and any(error.kind == other.kind for other in self.known)
                if self.fault and heals and waited > HEAL_AFTER_SECONDS:
                    self.log(f"healing for {what}: {error}")
                    self.heal()
                    began = time.monotonic()
                elif waited > (HEAL_AFTER_SECONDS if is_repeated else seconds or self.patience):
                    kind, _, text = str(error).partition(": ") if isinstance(error, Pending) else (f"stuck-{what}", "", error)
                    raise Violation(kind, f"{text}, for {waited:.0f} s") from None
            time.sleep(pause)
            pause = min(pause * 1.5, 0.4 if waited < 5 else 1)

    def expect(self, what: str, attempt: Callable[[], object], heals: bool = True) -> None:
        """As `insist`, for a check after which the run can go on."""
        try:
            self.insist(what, attempt, heals)
        except Violation as violation:
            self.report(violation)

    def check_processes(self) -> None:
        for number in self.running - self.leaving:
            node = self.deployment.nodes[number]
            if not node.alive():
                tail = (node.folder / "console.log").read_text(errors="replace").splitlines()[-3:]
                raise Violation("node-exited", "\n".join([f"node {number}", *tail]))

    def sound_brokers(self) -> list[Node]:
        return [node for node in self.deployment.brokers()
                if node.id not in self.leaving and not (self.fault and self.fault.node is node)]

    def log_state(self) -> None:
        """The disks do not outlive a failed run."""
        for address in self.client.addresses():
            with suppress(OSError):
                self.log(f"metadata of {address}: {self.client.metadata(address)}")
        with suppress(OSError, Violation, subprocess.SubprocessError):
            self.tool("doctor")

    def tool(self, *words: object) -> Output:
        servers = ",".join(f"{host}:{port}" for host, port in self.client.addresses())
        done = run(*words, "--bootstrap-server", servers)
        if done != self._last_output and ("--json" not in words or not done.is_ok):
            self.log(f"vltava {' '.join(map(str, words))}: {done.text}")
        self._last_output = done
        return done

    def topic(self, name: str) -> Topic:
        topic = self.model.find(name)
        if topic is None:
            raise Skip
        self.focus = topic.partitions[0]
        return topic

    def partition(self, name: str, index: int) -> Partition:
        partitions = self.topic(name).partitions
        self.focus = partitions[index % len(partitions)]
        return self.focus

    def node(self, role: str) -> Node:
        """See `script.NODES`."""
        self.insist("metadata", self.refresh)
        replicas = self.focus.replicas if self.focus else []
        if role == "controller":
            number = self.insist("quorum", lambda: probe.quorum(self.client.addresses()[0])[0])
        else:
            numbers = {"leader": replicas[:1], "follower": replicas[1:], "last": [max(self.deployment.nodes)]}[role]
            number = numbers[-1] if numbers else -1
        if number not in self.deployment.nodes or number in self.leaving:
            raise Skip
        return self.deployment.nodes[number]

    def refresh(self) -> Metadata:
        """Notes where replicas are."""
        metadata = self.client.metadata()
        states = metadata.states()
        for partition in self.model.partitions():
            if state := states.get((partition.topic.name, partition.index)):
                partition.replicas = [n for n in state.replicas if n == state.leader] + [n for n in state.replicas if n != state.leader]
        return metadata

    def await_topics(self) -> None:
        """Until every sound broker has the model's topics: requests name a topic, not its id."""
        def compare() -> None:
            wanted = {topic.name: topic.id for topic in self.model.live()}
            for node in self.sound_brokers():
                found = {name: topic.id for name, topic in self.client.metadata(node.address).topics.items() if name[0] != "_"}
                if found != wanted:
                    raise Pending("topics-differ", f"broker {node.id} has {found}, not {wanted}")
        self.insist("metadata", compare)

    def await_replicas(self) -> None:
        """Heals, and waits until all replicas are in sync."""
        def compare() -> None:
            for node in self.sound_brokers():
                metadata = self.client.metadata(node.address)
                if fenced := {other.id for other in self.sound_brokers()} - set(metadata.brokers):
                    raise Pending("broker-fenced", f"{fenced}")
                for (name, index), state in metadata.states().items():
                    if gone := set(state.replicas) - set(self.deployment.nodes):
                        raise Pending("replica-on-removed-node", f"{name}-{index} is assigned to {gone}")
                    if state.leader < 0 or set(state.isr) != set(state.replicas):
                        raise Pending("out-of-sync", f"{name}-{index} is {state}")
        self.heal()
        self.insist("metadata", compare)

    def need_controller(self) -> None:
        """Before a change of metadata, so that its outcome is known."""
        if self.fault and self.fault.node.controller and self.deployment.layout.controllers == 1:
            self.heal()

    def inject(self, name: str, node: Node, undo: Callable[[], object]) -> None:
        self.log(f"{name}: node {node.id}")
        self.fault = Fault(name, node, undo, micros())

    def heal(self) -> None:
        if fault := self.fault:
            self.fault = None
            fault.undo()
            self.await_topics()

    def start(self, nodes: Collection[Node]) -> None:
        def check() -> None:
            for node in nodes:
                status, text = self.deployment.get(node, "/readyz")
                if status != 200:
                    raise Pending("not-ready", f"node {node.id}: {text}")

        for node in nodes:
            node.start()
            self.running.add(node.id)
        self.insist("start", check, heals=False)

    def stop(self, nodes: Collection[Node], hands_over: bool = True) -> None:
        """Cleanly. A second signal ends the wait for other brokers to take the leaderships."""
        for node in nodes:
            self.running.discard(node.id)
            node.signal(signal.SIGTERM)
            if not hands_over:
                node.signal(signal.SIGINT)
        for node in nodes:
            try:
                node.gone(self.patience + 30)
            except RuntimeError as error:
                raise Violation("stuck-stop", str(error)) from None

    def kill(self, node: Node) -> None:
        self.running.discard(node.id)
        node.kill()
