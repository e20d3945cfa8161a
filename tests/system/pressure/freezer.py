"""Freezes the request path of a node, while its main thread, its control threads and its watchdog run."""
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from .deployment import Deployment

REQUEST_THREAD = "vltava"


class Freezer:
    def __init__(self, nodes: Deployment, node: int) -> None:
        """Before the nodes start."""
        self.nodes = nodes
        self.node = node
        self.frozen_threads: set[str] = set()
        self.group = nodes.cleanup.enter_context(nodes.cgroup(node, "freezer").child())
        if self.group.is_v2:
            self.group.write("cgroup.type", "threaded")

    def set_frozen(self, is_frozen: bool) -> None:
        if self.group.is_v2:
            self.group.write("cgroup.freeze", int(is_frozen))
        else:
            self.group.write("freezer.state", "FROZEN" if is_frozen else "THAWED")

    def capture(self, stopped: threading.Event) -> None:
        """Also takes the threads that replace the frozen ones."""
        pid = str(self.nodes.pid(self.node))
        while not stopped.wait(0.005):
            with suppress(FileNotFoundError, ProcessLookupError):
                for task in Path(f"/proc/{pid}/task").iterdir():
                    if task.name != pid and task.name not in self.frozen_threads and (task / "comm").read_text().strip() == REQUEST_THREAD:
                        self.group.write("cgroup.threads" if self.group.is_v2 else "tasks", task.name)
                        self.frozen_threads.add(task.name)

    @contextmanager
    def frozen(self) -> Iterator[None]:
        stopped = threading.Event()
        thread = threading.Thread(target=self.capture, args=[stopped])
        self.set_frozen(True)
        thread.start()
        try:
            yield
        finally:
            stopped.set()
            thread.join()
            self.set_frozen(False)
