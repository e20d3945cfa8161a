"""What all pressures share: clients on one selector in a thread, and the proof that they were served."""
import asyncio
import threading
import time
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Iterator

from .deployment import Deployment
from .wire import MIB, Request

#: How long the last responses may take. It ends a deadlock, and judges no speed.
DRAIN_SECONDS = 240


class Pressure(ABC):
    """In order: `configure`, the nodes' start, `prepare`, `start`, `stop`, `join` and `find_problems`.

    Every client must be served at least once, and none may meet an error.
    """

    #: Also that of its topic, and its client id.
    name: str
    clients: int
    #: Of `amount`.
    unit = "requests"
    largest_request = MIB
    #: Whether all clients repeat one request as fast as they can, so that enough of them saturate a node.
    can_saturate = False

    def __init__(self, nodes: Deployment, scale: float = 1, is_paired: bool = False) -> None:
        self.nodes = nodes
        self.scale = scale
        self.is_paired = is_paired
        self.clients = self.scaled(self.clients)

        self.is_on = False
        self.deadline = float("inf")
        self.amount = 0.0
        self.seconds = 0.0
        self.cpu_seconds = 0.0
        self.served: set[int] = set()
        self.errors: Counter[str] = Counter()

    def configure(self) -> None:
        """Changes the nodes' settings, where the defaults lack a feature or would wait for minutes."""

    def prepare(self) -> None:
        """Creates topics and records, and encodes the requests."""

    @abstractmethod
    async def run_client(self, number: int) -> None:
        """Calls `count` for what succeeds. After an OSError it is called again."""

    def scaled(self, count: int) -> int:
        return max(1, round(count * self.scale))

    def encode(self, request: Request) -> bytes:
        return request.frame(self.name)

    def count(self, number: int, amount: float = 1) -> None:
        self.served.add(number)
        self.amount += amount

    def continues(self, number: int) -> bool:
        return self.is_on or number not in self.served

    def holds(self) -> bool:
        """For clients that press by staying: one that left would make room for those that still wait."""
        return self.is_on or (len(self.served) < self.clients and not self.errors)

    def start(self) -> None:
        self.is_on = True
        self.deadline = float("inf")
        self.amount = 0
        self.served.clear()
        self.thread = threading.Thread(target=lambda: asyncio.run(self.supervise()), name=self.name, daemon=True)
        self.thread.start()

    def stop(self, drain_seconds: float = DRAIN_SECONDS) -> None:
        self.is_on = False
        self.deadline = time.monotonic() + drain_seconds

    def join(self) -> None:
        self.thread.join()

    async def supervise(self) -> None:
        began = time.monotonic()
        task = asyncio.create_task(self.press())
        while not task.done() and time.monotonic() < self.deadline:
            await asyncio.wait([task], timeout=0.2)

        self.seconds = time.monotonic() - began
        self.cpu_seconds = time.thread_time()
        if not task.done():
            self.errors["clients were still waiting at the deadline"] += 1
        elif error := task.exception():
            self.errors[repr(error)] += 1

    async def press(self) -> None:
        await asyncio.gather(*map(self.retry_client, range(self.clients)))

    async def retry_client(self, number: int) -> None:
        while True:
            try:
                return await self.run_client(number)
            except OSError as error:
                self.errors[str(error)] += 1

            await asyncio.sleep(0.5)
            if not self.is_on:
                return None

    @property
    def rate(self) -> float:
        return self.amount / self.seconds

    def find_problems(self) -> Iterator[str]:
        if len(self.served) < self.clients:
            yield f"only {len(self.served)} of {self.clients} clients were served"
        for error, count in self.errors.most_common(3):
            yield f"{error} ({count} times)"

    def describe(self) -> Iterator[str]:
        yield (f"{self.name}: {self.rate:,.1f} {self.unit}/s for {self.seconds:.1f} s, "
               f"by {self.clients} clients that used {self.cpu_seconds / self.seconds:.0%} of a core")
