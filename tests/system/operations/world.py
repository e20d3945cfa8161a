"""What steps act on: the deployment, its model, and the faults that are in effect."""
import signal
import subprocess
import time
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from harness import probe
from harness.cluster import Node
from security.rights.messages import Messages

from .client import (
    GROUP_COORDINATOR,
    NOT_ENOUGH_REPLICAS,
    Client,
    Metadata,
    PartitionState,
)
from .deployment import Deployment, Output, run
from .model import (
    DEFAULT_REPLICAS,
    GROUP_ID,
    Model,
    Partition,
    Pending,
    Topic,
    Violation,
)
from .script import Skip
from .watch import Fences, Pulse

#: How long a step tries under a fault before it heals it. Longer than a failover, and than a follower may lag.
HEAL_AFTER_SECONDS = 6
#: A leader that has been isolated for this long acknowledges nothing that it can lose.
LEASE_MICROS = 1_000_000
#: These faults leave a node without a process, and `heal` starts it.
DOWN = {"kill", "stop", "power_cut"}
#: Under these a leader may go on acknowledging, and be replaced at any time, even soon after they end.
LINGERING = {"cut_one_way", "fill"}
CUTS = {"isolate", "cut_one_way", "cut_follower"}
#: The prefix of the topics of `scratch`.
SCRATCH = "scratch-"


def micros() -> int:
    return time.monotonic_ns() // 1000


def now_ms() -> int:
    return time.time_ns() // 1_000_000


@dataclass
class Fault:
    #: The name of its step.
    name: str
    #: None for a fault of the bucket.
    node: Node | None
    undo: Callable[[], object] | None
    #: Whether another fault may begin before it is healed.
    allows_second: bool


class World:
    def __init__(self, deployment: Deployment, messages: Messages, patience: float,
                 is_known: Callable[[str], bool], log: Callable[[str], None]) -> None:
        self.deployment, self.patience, self.is_known, self.log = deployment, patience, is_known, log
        self.model = Model()
        self.client = Client(messages, lambda: [node.address for node in self.sound_brokers()])
        self.faults: list[Fault] = []
        #: Whether all replicas were in sync, and no node has started or recovered since.
        self.is_settled = False
        #: A bit was flipped, and may not have been repaired yet.
        self.has_corruption = False
        #: How often all nodes have lost power, or were stopped for a recovery. Offsets may be reused after that.
        self.outages = 0
        #: The partition whose replicas `node` names.
        self.focus: Partition | None = None
        #: Nodes that are being decommissioned.
        self.leaving: set[int] = set()
        #: Topics whose deletion has an unknown outcome so far.
        self.deleting: set[str] = set()
        #: Nodes whose process should run.
        self.running: set[int] = set()
        #: Violations of known kinds, which did not end the run.
        self.known: list[Violation] = []
        #: Partitions that are no longer compared, because of such a violation.
        self.spoiled: set[Partition] = set()
        self._last_output: Output | None = None
        self._parts: dict[Callable[[World], Any], Any] = {}
        self._endangered_until: float = 0
        #: The running nodes that have become ready.
        self._serving: set[int] = set()
        self._fences = Fences(node for node in deployment.nodes.values() if node.controller)
        self._pulses = [Pulse(node, self._should_serve) for node in deployment.brokers()]
        for pulse in self._pulses:
            pulse.start()
            deployment.stack.callback(pulse.close)

    def part[T](self, kind: Callable[[World], T]) -> T:
        """The one instance of a class in which a module of steps keeps its state."""
        if kind not in self._parts:
            self._parts[kind] = kind(self)
        return self._parts[kind]

    def has_part(self, kind: Callable[[World], object]) -> bool:
        return kind in self._parts

    def report(self, violation: Violation) -> None:
        """For a violation after which the run can go on."""
        if not self.is_known(violation.kind):
            raise violation
        if all(other.kind != violation.kind for other in self.known):
            self.log(f"known: {violation}")
            self.known.append(violation)

    def insist[T](self, what: str, attempt: Callable[[], T], heals: bool = True, seconds: float = 0) -> T:
        """Repeats `attempt` while it raises `OSError` or `Pending`."""
        began, pause = time.monotonic(), 0.02
        while True:
            try:
                return attempt()
            except (OSError, Pending) as error:
                self.check_processes()
                waited = time.monotonic() - began
                is_repeated = isinstance(error, Pending) and any(error.kind == other.kind for other in self.known)
                needs_replicas = isinstance(error, probe.Refused) and error.code == NOT_ENOUGH_REPLICAS
                if self.faults and heals and (waited > HEAL_AFTER_SECONDS or needs_replicas):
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

        for pulse in self._pulses:
            if pulse.has_stalled:
                pulse.has_stalled = False
                self.report(Violation("stall", f"broker {pulse.node.id} did not respond for longer than a failover may take"))
        self.note_fences()

    def _should_serve(self, node: Node) -> bool:
        return node.id in self._serving and self.is_sound(node.id)

    def is_sound(self, number: int) -> bool:
        return (number in self.deployment.nodes and number not in self.leaving
                and not any(fault.node and fault.node.id == number for fault in self.faults))

    def has_fault(self, names: Collection[str]) -> bool:
        return any(fault.name in names for fault in self.faults)

    def has_quorum(self) -> bool:
        voters = [node for node in self.deployment.nodes.values() if node.controller]
        return 2 * sum(self.is_sound(node.id) for node in voters) > len(voters)

    def sound_brokers(self) -> list[Node]:
        return [node for node in self.deployment.brokers() if self.is_sound(node.id)]

    def default_factor(self) -> int:
        """Brokers that are down count too."""
        return min(DEFAULT_REPLICAS, len(self.deployment.brokers()) - len(self.leaving))

    def endanger(self, micros_more: float = 0) -> None:
        """An unplanned change of leader may lose what was acknowledged with acks=1, and was not read since."""
        self._endangered_until = max(self._endangered_until, micros() + micros_more)
        self.update_danger()

    def update_danger(self) -> None:
        # A leader whose log is corrupt, or whose disk is full, is replaced at once.
        is_full = any(self.deployment.used_percent(node.id) > 95 for node in self.deployment.brokers())
        until = micros() if self.has_fault(LINGERING) or self.has_corruption or is_full else self._endangered_until
        for topic in self.model.topics:
            for partition in topic.partitions:
                partition.endangered_until = max(partition.endangered_until, until)

    def note_fences(self) -> None:
        if fenced := [number for number in self._fences.take() if number in self._serving and self.is_sound(number)]:
            self.log(f"brokers {fenced} were fenced without a fault")
            self.is_settled = False
            self.endanger()
        self.update_danger()

    def log_state(self) -> None:
        """The disks do not outlive a failed run."""
        for address in self.client.addresses():
            with suppress(OSError):
                self.log(f"metadata of {address}: {self.client.metadata(address)}")
        with suppress(OSError, Violation, subprocess.SubprocessError):
            self.tool("doctor")

    def tool(self, *words: object, seconds: float | None = None) -> Output:
        servers = ",".join(f"{host}:{port}" for host, port in self.client.addresses())
        done = run(*words, "--bootstrap-server", servers, seconds=seconds)
        # After a power cut a disk can return as another loop device, as a snapshot would.
        if self.deployment.devices and "If it has only moved, run `vltava bucket claim`" in done.text:
            self.log(f"vltava bucket claim: {run('bucket', 'claim', '--bootstrap-server', servers).text}")
            done = run(*words, "--bootstrap-server", servers, seconds=seconds)
        is_data = "--json" in words or words[0] == "consume"
        if done != self._last_output and (not is_data or not done.is_ok):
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
        elif role == "coordinator":
            address = self.insist("group", lambda: self.client.coordinator(GROUP_COORDINATOR, GROUP_ID))
            number = next((node.id for node in self.deployment.brokers() if node.address == address), -1)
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
            wanted = {topic.name: topic.id for topic in self.model.live() if topic.name not in self.deleting}
            for node in self.sound_brokers():
                found = {name: topic.id for name, topic in self.client.metadata(node.address).topics.items()
                         if not name.startswith(("_", SCRATCH)) and name not in self.deleting}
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
        self.is_settled = True

    def states(self) -> dict[Partition, PartitionState]:
        found = self.insist("metadata", self.refresh).states()
        return {partition: found[key] for partition in self.model.partitions() if (key := (partition.topic.name, partition.index)) in found}

    def need_controller(self) -> None:
        """Before a change of metadata, so that its outcome is known."""
        if not self.has_quorum():
            self.heal()

    def inject(self, name: str, node: Node | None, undo: Callable[[], object] | None = None, allows_second: bool = True) -> None:
        self.log(f"{name}: node {node.id}" if node else name)
        self.faults.append(Fault(name, node, undo, allows_second))
        if name in ("freeze", "isolate"):
            self.endanger(LEASE_MICROS if name == "isolate" else 0)

    def heal(self) -> None:
        if not self.faults:
            return
        self.note_fences()
        if self.has_fault(LINGERING):
            self.endanger(2 * LEASE_MICROS)

        faults, self.faults = self.faults, []
        self.is_settled = False
        for fault in faults:
            if fault.undo:
                fault.undo()
        # Together, because none may be ready without the others.
        self.start([fault.node for fault in faults if fault.node and fault.name in DOWN])
        self.await_topics()

    def start(self, nodes: Collection[Node]) -> None:
        for node in nodes:
            self.deployment.start(node)
        self.await_ready(nodes)

    def await_ready(self, nodes: Collection[Node]) -> None:
        """From now on they must keep running."""
        def check() -> None:
            # A node whose decommission has ended is not let in again.
            for node in (node for node in nodes if node.id not in self.leaving):
                status, text = self.deployment.get(node, "/readyz")
                if status != 200:
                    raise Pending("not-ready", f"node {node.id}: {text}")

        self.is_settled = False
        self.running.update(node.id for node in nodes)
        self.insist("start", check, heals=False)
        self.note_fences()
        self._serving.update(node.id for node in nodes)

    def stop_watching(self, nodes: Collection[Node]) -> None:
        """Until `await_ready` they may be in any state."""
        numbers = {node.id for node in nodes}
        self.running -= numbers
        self._serving -= numbers
        self.is_settled = False
        self.endanger()

    def stop(self, nodes: Collection[Node], hands_over: bool = True, is_cleared: bool = False) -> None:
        """Cleanly. A second signal ends the wait for other brokers to take the leaderships. `is_cleared`: by
        `safe-to-stop`."""
        numbers = {node.id for node in nodes}
        is_planned = hands_over and (is_cleared or self._has_successors(numbers))
        self.outages += not hands_over

        self.running -= numbers
        self._serving -= numbers
        for node in nodes:
            node.signal(signal.SIGTERM)
            if not hands_over:
                node.signal(signal.SIGINT)
        for node in nodes:
            try:
                node.gone(self.patience + 30)
            except RuntimeError as error:
                raise Violation("stuck-stop", str(error)) from None
        if not is_planned:
            self.endanger()

    def _has_successors(self, numbers: set[int]) -> bool:
        """Whether each partition that these nodes lead has no other replica, or a follower that can catch up."""
        # The wait for a follower is bounded, and these followers are slow on purpose.
        if self.deployment.layout.fetch_kib == 1 and any(partition.has_unconfirmed() for partition in self.model.partitions()):
            return False
        try:
            states = self.client.metadata().states().values()
        except OSError:
            return False
        return self.has_quorum() and not self.has_fault(CUTS) and all(
            len(state.replicas) == 1 or any(self.is_sound(number) for number in set(state.isr) - numbers)
            for state in states if state.leader in numbers)

    def kill(self, node: Node, is_cleared: bool = False) -> None:
        """`is_cleared`: a tool has said that the node is no longer needed."""
        self.running.discard(node.id)
        self._serving.discard(node.id)
        node.kill()
        if not is_cleared:
            self.endanger()

    def cut_power(self, nodes: Collection[Node]) -> None:
        numbers = {node.id for node in nodes}
        self.running -= numbers
        self._serving -= numbers
        self.deployment.cut_power({self.deployment.disks.get(node.id, node.data): node for node in nodes})

        self.endanger()
