"""Pressures that no Kafka client makes: compaction, restores and the web console."""
import asyncio
import re

from harness import probe

from . import wire
from .deployment import NODES, SETUP_SECONDS, TARGET, retry
from .load import Pressure
from .wire import MIB, Request


class Compaction(Pressure):
    """All nodes compact a partition that has each of 2.2 million keys twice."""

    name = "compaction"
    clients = 1
    unit = "keys"
    BATCH_KEYS = 10_000

    def configure(self) -> None:
        self.nodes.configure({"log.cleaner.backoff.ms": "500"})

    def prepare(self) -> None:
        self.keys = self.scaled(220) * self.BATCH_KEYS
        batches = [wire.batch([(b"%d" % key, b"value") for key in range(first, first + self.BATCH_KEYS)], is_gzip=True)
                   for first in range(0, self.keys, self.BATCH_KEYS)]
        self.nodes.create_topic(self.name, [NODES], {"segment.bytes": str(4 * MIB), "min.cleanable.dirty.ratio": "0.01"})
        for batch in batches * 2:
            self.nodes.fill(self.name, [0], batch)

        # Closes the last segment with keys.
        self.nodes.fill(self.name, [0], wire.plain_batch(1_000_000), 5)

    def is_compacted(self) -> bool:
        """Whether the first record is that of the second copy."""
        return probe.offset(self.nodes.target, self.name, 0, timestamp=0, timeout=SETUP_SECONDS) >= self.keys

    async def run_client(self, number: int) -> None:
        # IncrementalAlterConfigs of a topic.
        change = probe.string("cleanup.policy") + b"\0" + probe.string("compact")
        response = self.nodes.request(Request(44, 0, wire.array([b"\2" + probe.string(self.name) + wire.array([change])]) + b"\0"))
        wire.check("IncrementalAlterConfigs", response.take("iih")[2])

        while not self.is_compacted():
            await asyncio.sleep(0.2)
        self.count(number, self.keys)


class Restore(Pressure):
    """A topic of 240 MB with three replicas is restored under new names."""

    name = "restore"
    clients = 1
    unit = "MB"
    PARTITIONS = 12
    BATCH_BYTES = 50_000

    def configure(self) -> None:
        self.vltava = self.nodes.as_vltava("restore")
        self.vltava.add_bucket()
        self.vltava.configure({"vltava.remote.storage.backup.age.ms": "3600000"})

    def prepare(self) -> None:
        self.copies = 0
        self.batches = self.scaled(400)
        self.nodes.create_topic(self.name, [NODES] * self.PARTITIONS)
        self.nodes.fill(self.name, range(self.PARTITIONS), wire.plain_batch(self.BATCH_BYTES), self.batches)
        retry(lambda: self.vltava.run_tool("backup", "now"))

    async def run_client(self, number: int) -> None:
        config = str(self.vltava.cluster.node(TARGET).config)
        while self.continues(number):
            self.copies += 1
            copy = f"{self.name}-copy-{self.copies}"
            await asyncio.to_thread(self.vltava.run_tool, "restore", "run", "-c", config, "--topic", self.name, "--as", copy)

            ends = [int(line.rpartition(":")[2]) for line in self.vltava.run_tool("get-offsets", "--topic", copy).splitlines()]
            if len(ends) != self.PARTITIONS or min(ends) < self.batches:
                raise OSError(f"the restored partitions end at {ends}, not at {self.batches}")
            self.count(number, sum(ends) * self.BATCH_BYTES / 1e6)


class ConsoleSearches(Pressure):
    """16 users of the web console search 100 MB of compressed records for a text that none has."""

    name = "console-searches"
    clients = 16
    unit = "records"

    def configure(self) -> None:
        self.address = self.nodes.as_vltava("web console").http[TARGET]
        self.nodes.configure({"vltava.http.page": "true"})

    def prepare(self) -> None:
        self.nodes.create_topic(self.name, [[TARGET]] * 10)
        self.nodes.fill(self.name, range(10), wire.text_batch(100, is_gzip=True), self.scaled(100))

    async def search(self) -> str:
        host, port = self.address
        reader, writer = await asyncio.open_connection(host, port)
        try:
            writer.write(f"GET /messages?topic={self.name}&find=refunded HTTP/1.0\r\nHost: {host}:{port}\r\n\r\n".encode())
            return (await reader.read()).decode().replace("\xa0", "")
        finally:
            writer.close()

    async def run_client(self, number: int) -> None:
        while self.continues(number):
            page = await self.search()
            if found := re.search(r"0 found</b> in (\d+) record", page):
                if examined := int(found[1]):
                    self.count(number, examined)
            elif "Other searches are running" in page:
                # A node runs only two searches at a time.
                await asyncio.sleep(0.2)
            else:
                raise OSError(f"a search returned no result: {page[:40]!r}")
