"""Signals and starts at any point of a node's life. None of them loses data."""
import math
import signal
from functools import partial
from random import Random

from harness.cluster import Node

from ..model import Pending, Violation
from ..world import World

FAULTY_MAX = 2


def log_uniform(chance: Random, least: float, most: float) -> float:
    return math.exp(chance.uniform(math.log(least), math.log(most)))


class Turmoil:
    """It watches the nodes that it has hit in place of the world, until `settle`."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.hit: set[Node] = set()
        self.down: set[Node] = set()
        self.stopping: set[Node] = set()
        #: These may be stopping too.
        self.frozen: set[Node] = set()

    def strike(self, node: Node, roll: float) -> None:
        """Does one of the things that are possible in the node's state. `roll`, from 0 to 1, chooses it."""
        self.check()
        faulty = self.down | self.stopping | self.frozen
        if node not in faulty and len(faulty) >= FAULTY_MAX:
            node = min(faulty, key=lambda other: other.id)

        if node in self.down:
            actions = [self.start]
        elif node in self.frozen:
            actions = [self.thaw, self.thaw, self.kill]
        elif node in self.stopping:
            actions = [self.restart, self.restart, self.kill, self.freeze]
        else:
            actions = [self.kill, self.kill, self.stop, self.stop, self.freeze]

        self.hit.add(node)
        self.world.stop_watching([node])
        actions[int(roll * len(actions))](node)

    def start(self, node: Node) -> None:
        self.world.log(f"start: node {node.id}")
        self.world.deployment.start(node)
        self.down.remove(node)

    def kill(self, node: Node) -> None:
        self.world.log(f"kill: node {node.id}")
        node.kill()
        self.note_exit(node, -signal.SIGKILL)

    def stop(self, node: Node) -> None:
        self.world.log(f"stop: node {node.id}")
        node.signal(signal.SIGTERM)
        self.stopping.add(node)

    def freeze(self, node: Node) -> None:
        self.world.log(f"freeze: node {node.id}")
        node.signal(signal.SIGSTOP)
        self.frozen.add(node)

    def thaw(self, node: Node) -> None:
        self.world.log(f"thaw: node {node.id}")
        node.signal(signal.SIGCONT)
        self.frozen.remove(node)

    def restart(self, node: Node) -> None:
        """Its stop must end whatever state the other nodes are in."""
        self.world.insist("stop", partial(self.check_stopped, node), seconds=self.world.patience + 30)
        self.start(node)

    def check_stopped(self, node: Node) -> None:
        self.check()
        if node in self.stopping:
            raise Pending("stuck-stop", f"node {node.id} still runs after SIGTERM")

    def check(self) -> None:
        for node in self.hit - self.down:
            if not node.alive():
                self.note_exit(node)

    def note_exit(self, node: Node, *expected: int) -> None:
        # A node whose decommission has ended is not let in again.
        if node.id in self.world.leaving:
            expected += (0, 1)
        # SIGTERM itself ends a process that has no handler yet.
        if (code := node.process.wait()) not in [*expected, *([0, -signal.SIGTERM] if node in self.stopping else [])]:
            tail = (node.folder / "console.log").read_text(errors="replace").splitlines()[-3:]
            kind = "stop-fails" if node in self.stopping and code == 1 else "node-exited"
            self.world.report(Violation(kind, "\n".join([f"node {node.id}, with code {code}", *tail])))

        self.down.add(node)
        self.stopping.discard(node)
        self.frozen.discard(node)

    def forget(self, nodes: set[Node]) -> None:
        for group in (self.hit, self.down, self.stopping, self.frozen):
            group.difference_update(nodes)

    def revive(self) -> None:
        self.check()
        for node in sorted(self.frozen, key=lambda node: node.id):
            self.thaw(node)
        for node in sorted(self.down, key=lambda node: node.id):
            self.start(node)
        for node in sorted(self.stopping, key=lambda node: node.id):
            self.restart(node)

    def settle(self) -> None:
        """After `revive`: all nodes become ready, and none has had a panic."""
        self.world.await_ready(self.hit)
        self.hit = set()
        for node in self.world.deployment.nodes.values():
            _, panic, rest = (node.folder / "console.log").read_text(errors="replace").partition("panicked")
            if panic:
                self.world.report(Violation("panic", f"node {node.id} {panic}{rest[:300]}"))
