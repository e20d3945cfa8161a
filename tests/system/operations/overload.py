"""Clients that overload the brokers while the steps run.

Silent senders fill the request memory of every broker, because steps change leaders faster than pressure builds up.
Large requests, catch-up fetches and stalled consumers follow the leader of the partition that was used last.

They change nothing that the model knows, so every check applies as without them. Their large requests name a topic
that does not exist: those take request memory like any other, but records would fill the small disks in seconds.
The large writes of the steps compete with them for that memory.

This is a switch of the layout, because a new step or feature would change the script of every seed.
"""
import asyncio
import threading
from collections import Counter
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass

from harness.cluster import Node
from pressure import wire
from pressure.connection import Connection, connect

from . import checks
from .client import EARLIEST, Client
from .model import Pending
from .world import World

CLIENT_ID = "overload"
REQUEST_BYTES = 1_000_000
#: For each broker. The minimum budget has room for at most 12 of their requests.
SILENT_SENDERS = 14
#: Of each other kind. They are few and they pause, because the nodes need the same CPUs.
CLIENTS, PAUSE_SECONDS = 2, 0.25
#: Longer than a broker tolerates a connection that withholds memory.
STALL_SECONDS = 5
USED_BYTES, OVERLOADED = "vltava_memory_used_bytes", "vltava_overloaded"
REQUEST_MEMORY = 'resource="request_memory"'


@dataclass(frozen=True)
class Target:
    node: Node
    #: Reads the partition from its start. None while there is no partition with a sound leader.
    fetch: bytes | None = None


Behavior = Callable[[Connection, Target], Awaitable[None]]


class Overload:
    """The clients share one thread, which only reads the world."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.brokers = {node.id: node for node in world.deployment.brokers()}
        self.client = Client(world.client.messages, world.client.addresses)
        self.target = Target(world.sound_brokers()[0])
        self.produce = memoryview(wire.produce("no-such-topic", [0], wire.plain_batch(REQUEST_BYTES)).frame(CLIENT_ID))
        #: For the trace.
        self.counts = Counter[str]()
        self.is_over = threading.Event()

        executor = world.deployment.stack.enter_context(ThreadPoolExecutor(1))
        world.deployment.stack.callback(self.is_over.set)
        self.outcome = executor.submit(asyncio.run, self.run())

    def stop(self) -> None:
        """Raises what ended a client early."""
        self.is_over.set()
        self.outcome.result()

    async def run(self) -> None:
        behaviors = [self.send_large_request, self.catch_up, self.stop_reading] * CLIENTS
        tasks = [asyncio.create_task(self.repeat(behavior)) for behavior in behaviors]
        for node in self.brokers.values():
            tasks += [asyncio.create_task(self.repeat(self.fall_silent, Target(node))) for _ in range(SILENT_SENDERS)]

        while not self.is_over.is_set():
            with suppress(OSError):
                self.target = await asyncio.to_thread(self.find_target)
            await asyncio.sleep(PAUSE_SECONDS)

        for task in tasks:
            task.cancel()
        for task in tasks:
            with suppress(asyncio.CancelledError):
                await task

    def is_up(self, node: Node) -> bool:
        return node.id in self.world.running and self.world.is_sound(node.id)

    def find_target(self) -> Target:
        node = next(filter(self.is_up, [self.target.node, *self.brokers.values()]), None)
        partition = self.world.focus
        if not node or not partition:
            return Target(node or self.target.node)

        name, index = partition.topic.name, partition.index
        state = self.client.metadata(node.address).states().get((name, index))
        leader = self.brokers.get(state.leader) if state else None
        if not leader or not self.is_up(leader):
            return Target(node)

        start = self.client.offset(leader.address, name, index, EARLIEST)
        return Target(leader, wire.fetch(name, [index], start, 4 * wire.MIB).frame(CLIENT_ID))

    async def repeat(self, behavior: Behavior, fixed_target: Target | None = None) -> None:
        while not self.is_over.is_set():
            target = fixed_target or self.target
            if self.is_up(target.node):
                # Faults cause errors of all kinds. The timeout frees a client from a broker that is frozen or cut off.
                with suppress(OSError, asyncio.TimeoutError):
                    await asyncio.wait_for(self.run_once(behavior, target), STALL_SECONDS)
            await asyncio.sleep(PAUSE_SECONDS)

    async def run_once(self, behavior: Behavior, target: Target) -> None:
        async with connect(target.node.address, has_small_buffers=behavior == self.stop_reading) as connection:
            # As real clients do. Before its first request, a connection does not use the share of its principal.
            await connection.request(wire.API_VERSIONS.frame(CLIENT_ID))
            await behavior(connection, target)

    async def fall_silent(self, connection: Connection, _: Target) -> None:
        await connection.send(self.produce[:-1])
        self.counts["partial requests"] += 1
        await connection.wait()

    async def send_large_request(self, connection: Connection, _: Target) -> None:
        await connection.send(self.produce)
        await connection.read_response()
        self.counts["large requests"] += 1

    async def catch_up(self, connection: Connection, target: Target) -> None:
        if target.fetch:
            fetched = await connection.fetch(target.fetch)
            self.counts["fetched bytes"] += fetched.record_bytes

    async def stop_reading(self, connection: Connection, target: Target) -> None:
        if target.fetch and (await connection.fetch(target.fetch, stops_at_records=True)).record_bytes:
            self.counts["unread responses"] += 1
            await asyncio.sleep(STALL_SECONDS)


def begin(world: World) -> None:
    """With the minimum budget it waits until memory is short, so that a run cannot pass for lack of pressure."""
    def check_full() -> None:
        for node in world.sound_brokers():
            if not checks.metric(world, node, OVERLOADED, REQUEST_MEMORY):
                raise Pending("unreported-overload", f"broker {node.id} does not report a lack of request memory")

    world.part(Overload)
    if world.deployment.layout.min_memory:
        world.insist("metrics", check_full)


def finish(world: World) -> None:
    """Whatever happened to their connections, clients that have left hold no memory."""
    def check_released() -> None:
        for node in world.sound_brokers():
            if used := checks.metric(world, node, USED_BYTES):
                raise Pending("memory-not-released", f"requests and responses hold {used:.0f} bytes on broker {node.id}")

    overload = world.part(Overload)
    overload.stop()
    world.log(f"overload: {dict(overload.counts)}")
    world.expect("metrics", check_released)
