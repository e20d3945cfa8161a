"""Commands that change something while nodes fail. A success has made its change, and a definite failure has not.

Most work on a scratch topic of their own, so that the model need not know which of them took effect.
"""
import json
import re
import signal
import subprocess
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from harness.cluster import find_program

from ..model import Partition, Pending, Violation
from ..scratch import Scratch
from ..steps.declared import declare
from ..steps.placement import spare_brokers
from ..world import World

#: A failure with one of these leaves the outcome open. Every other failure is definite.
INDEFINITE = re.compile(r"outcome is unknown|timed out|TimeoutException|disconnected", re.IGNORECASE)
PROGRESS = re.compile(r"^waiting for .*", re.MULTILINE)
#: Some of Kafka's tools exit with 0 after such a line.
ERROR = re.compile(r"^Error", re.MULTILINE)


@dataclass
class Change:
    words: list[object]
    #: None if it leaves nothing to observe, and may be rejected.
    is_applied: Callable[[], bool] | None = None


def write_file(world: World, name: str, text: str) -> Path:
    path = world.deployment.folder / f"{name}.json"
    path.write_text(text)
    return path


def create(world: World, _: Partition) -> Change:
    name = world.part(Scratch).name()
    return Change(["topics", "--create", "--topic", name, "--partitions", 2, "--replication-factor", 2],
                  lambda: name in world.client.metadata().topics)


def apply(world: World, _: Partition) -> Change:
    name = world.part(Scratch).name()
    file = write_file(world, name, declare("KafkaTopic", name, partitions=1, replicas=2))
    return Change(["apply", "-f", file], lambda: name in world.client.metadata().topics)


def delete(world: World, _: Partition) -> Change:
    name = world.part(Scratch).create()
    return Change(["topics", "--delete", "--topic", name], lambda: name not in world.client.metadata().topics)


def undelete(world: World, _: Partition) -> Change:
    name = world.part(Scratch).create()
    world.part(Scratch).remove([name])
    return Change(["undelete", name], lambda: name in world.client.metadata().topics)


def grow(world: World, _: Partition) -> Change:
    name = world.part(Scratch).create()
    return Change(["topics", "--alter", "--topic", name, "--partitions", 3], lambda: (name, 2) in world.client.metadata().states())


def configure(world: World, _: Partition) -> Change:
    name = world.part(Scratch).create()
    return Change(["configs", "--alter", "--topic", name, "--add-config", "max.message.bytes=54321"],
                  lambda: world.part(Scratch).config(name, "max.message.bytes") == "54321")


def reset_offsets(world: World, _: Partition) -> Change:
    name = world.part(Scratch).create()
    return Change(["consumer-groups", "--reset-offsets", "--group", name, "--topic", name, "--to-earliest", "--execute"],
                  lambda: bool(world.client.committed(name, name)))


def plan_move(world: World, topic: str, index: int, spare: list[int]) -> Change:
    """The first replica moves to a spare broker, or else to the end of the list."""
    def replicas() -> list[int]:
        return world.client.metadata().states()[topic, index].replicas

    before = world.insist("metadata", replicas)
    spare = [number for number in spare if number not in before]
    target = [*before[1:], spare[0] if spare else before[0]]
    file = write_file(world, world.part(Scratch).name(), json.dumps({"partitions": [{"topic": topic, "partition": index, "replicas": target}]}))
    words: list[object] = ["reassign-partitions", "--execute", "--additional", "--reassignment-json-file", file]
    return Change(words, None if world.model.is_auto or target == before else lambda: replicas() != before)


def move(world: World, loaded: Partition) -> Change:
    world.insist("metadata", world.refresh)
    return plan_move(world, loaded.topic.name, loaded.index, spare_brokers(world, loaded))


def move_new(world: World, _: Partition) -> Change:
    return plan_move(world, world.part(Scratch).create(), 0, [node.id for node in world.sound_brokers()])


def elect(_world: World, _: Partition) -> Change:
    return Change(["leader-election", "--election-type", "preferred", "--all-topic-partitions"])


def balance(world: World, _: Partition) -> Change:
    world.model.allow_purge()
    return Change(["balance", "run", "--no-wait"])


#: Each prepares a change in the healthy cluster. It gets the partition that the clients write to.
CHANGES = [create, apply, delete, undelete, grow, configure, reset_offsets, move, move_new, elect, balance]
#: After `balance`, the place of a replica says nothing about these.
MOVES = {move, move_new}


class Background:
    """A command that runs while the step goes on."""

    def __init__(self, world: World, words: Sequence[object], servers: str) -> None:
        self.world = world
        self.command = [find_program(), *map(str, words), "--bootstrap-server", servers]
        self.line = " ".join(["vltava", *map(str, words)])
        self.output = world.deployment.folder / f"{world.part(Scratch).name()}.txt"
        #: An earlier attempt was killed, or has left its outcome open.
        self.is_open = False
        self.process = self.launch()

    def launch(self) -> subprocess.Popen[bytes]:
        self.world.log(f"begins: {self.line}")
        with open(self.output, "wb") as output:
            return subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    def await_end(self, seconds: float = 0) -> None:
        def check() -> None:
            try:
                self.process.wait(1)
            except subprocess.TimeoutExpired:
                self.follow_advice()
                raise Pending("command-hangs", f"{self.line}, although all nodes run: {self.output.read_text()}") from None
        self.world.insist("command", check, seconds=seconds)

    def follow_advice(self) -> None:
        """A decommission waits for the last copy of a deleted topic."""
        for topic in set(re.findall(r"run `vltava undelete --purge (\S+)`", self.output.read_text())):
            self.world.tool("undelete", "--purge", topic)

    def read_outcome(self, *expected: int) -> str:
        """What it has printed, once it has ended. `expected`: exit codes besides 0 and 1."""
        code, text = self.process.returncode, self.output.read_text().strip()
        outcome = f"{self.line} has exited with {code}: {text}"
        self.world.log(outcome)
        if code not in (0, 1, *expected) or "panicked" in text:
            raise Violation("command-crashes", outcome)
        return text


class Command(Background):
    def __init__(self, world: World, change: Change) -> None:
        super().__init__(world, change.words, world.deployment.servers())
        self.change = change

    def kill_and_repeat(self) -> None:
        self.process.kill()
        if self.process.wait() == -signal.SIGKILL:
            self.world.log(f"killed: {self.line}")
            self.is_open = True
            self.process = self.launch()

    def judge(self) -> bool:
        """Once it has ended, and all brokers have the controller's metadata. Returns whether nothing is left to do."""
        code, text = self.process.returncode, self.read_outcome()
        outcome = f"{self.line} has exited with {code}: {text}"
        if not self.change.is_applied:
            return True

        is_applied = self.world.insist("command", self.change.is_applied)
        has_failed = code or ERROR.search(text)
        self.is_open |= bool(has_failed and INDEFINITE.search(PROGRESS.sub("", text)))
        if not has_failed and not is_applied:
            self.world.report(Violation("false-success", f"nothing has changed, but {outcome}"))
        # An undelete also fails, and says so, if its topic is back but gets no leader in time.
        if has_failed and is_applied and not self.is_open and "exists again" not in text:
            self.world.report(Violation("false-failure", f"the change was made, but {outcome}"))
        return is_applied

    def conclude(self) -> None:
        """The operator repeats it until the change is made."""
        def repeat() -> None:
            self.process = self.launch()
            self.await_end()
            self.world.part(Scratch).await_metadata()
            if not self.judge():
                raise Pending("command-never-succeeds", f"{self.line}: {self.output.read_text()}")

        if not self.judge():
            self.world.expect("command", repeat)
