"""Moves nodes between two versions, and changes the quorum leader in each mixed state."""
from collections.abc import Callable, Iterator
from pathlib import Path

from .cluster import Cluster, Node
from .node import until

#: Each twice in a row, so that the successor, which may have the other version, gets the same.
CHANGES = ["kill", "kill", "transfer", "transfer"]
#: A stopping leader logs this only if it skips the transfer, or the transfer times out.
FAILED_TRANSFER = b"leadership transfer"


class Versions:
    """`find_leader` returns the quorum leader's id and epoch. `settle` waits until all replicas are in sync."""

    def __init__(self, cluster: Cluster, new: Path, find_leader: Callable[[], tuple[int, int]], settle: Callable[[], None]) -> None:
        self.cluster = cluster
        self.find_leader = find_leader
        self.settle = settle

        self.programs = {"old": cluster.program, "new": new}
        self.running = dict.fromkeys(cluster.nodes, "old")
        #: Each change that has happened, with the version of the former leader.
        self.covered: set[tuple[str, str]] = set()

    def start(self, node: Node) -> None:
        self.cluster.program = self.programs[self.running[node.id]]
        node.start()
        node.wait_ready()
        self.settle()

    def change_leader(self, change: str) -> str:
        leader, epoch = self.find_leader()
        node = self.cluster.node(leader)
        log = node.folder / "console.log"
        logged = log.stat().st_size

        (node.kill if change == "kill" else node.stop)()
        if FAILED_TRANSFER in log.read_bytes()[logged:]:
            raise RuntimeError(f"node {leader} did not transfer the quorum leadership: see {log}")

        # The other two must elect a leader by themselves.
        until(lambda: self.has_successor(leader), 60, f"a successor of node {leader}", pause=0.05)
        successor, next_epoch = self.find_leader()
        self.start(node)

        self.covered.add((change, self.running[leader]))
        return f"{change} {self.running[leader]} to {self.running[successor]} (epoch +{next_epoch - epoch})"

    def has_successor(self, former: int) -> bool:
        try:
            return self.find_leader()[0] not in (-1, former)
        except (OSError, RuntimeError):
            return False

    def upgrade_and_return(self) -> Iterator[str]:
        """Yields a line for each state."""
        for version in ["new", "old"]:
            for node in self.cluster.nodes.values():
                node.stop()
                self.running[node.id] = version
                self.start(node)

                is_mixed = len(set(self.running.values())) > 1
                outcome = ", ".join(map(self.change_leader, CHANGES)) if is_mixed else "in sync"
                yield f"{' '.join(self.running.values())}: {outcome}"

        if missed := {(change, version) for change in CHANGES for version in self.programs} - self.covered:
            raise RuntimeError(f"these changes of the leader never happened: {sorted(missed)}")
