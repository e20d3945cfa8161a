"""A client connection on asyncio's selector. Unlike asyncio's streams, it reads and buffers nothing by itself."""
import asyncio
import socket
import ssl
import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass

from harness.probe import Reader

from .wire import KIB, MIB, Address, check

#: Never written: with MSG_TRUNC, Linux discards the bytes of a TCP socket without copying them.
DISCARDED = bytearray(4 * MIB)


@dataclass
class Fetched:
    record_bytes: int = 0
    high_watermark: int = 0


class Connection:
    def __init__(self) -> None:
        self.socket = socket.socket()
        self.socket.setblocking(False)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    async def wait(self, to_write: bool = False) -> None:
        loop = asyncio.get_running_loop()
        descriptor = self.socket.fileno()
        ready = asyncio.Event()

        (loop.add_writer if to_write else loop.add_reader)(descriptor, ready.set)
        try:
            await ready.wait()
        finally:
            (loop.remove_writer if to_write else loop.remove_reader)(descriptor)

    async def start_tls(self, context: ssl.SSLContext, host: str) -> None:
        secured = context.wrap_socket(self.socket, server_hostname=host, do_handshake_on_connect=False)
        self.socket = secured
        while True:
            try:
                return secured.do_handshake()
            except (ssl.SSLWantReadError, ssl.SSLWantWriteError) as error:
                await self.wait(to_write=isinstance(error, ssl.SSLWantWriteError))

    async def send(self, data: bytes | memoryview) -> None:
        rest = memoryview(data)
        while rest:
            try:
                rest = rest[self.socket.send(rest):]
            except (BlockingIOError, ssl.SSLWantWriteError):
                await self.wait(to_write=True)

    async def receive(self, buffer: memoryview, flags: int = 0) -> None:
        while buffer:
            try:
                count = self.socket.recv_into(buffer, len(buffer), flags)
            except (BlockingIOError, ssl.SSLWantReadError):
                await self.wait()
                continue

            if not count:
                raise ConnectionError("the broker closed the connection")
            buffer = buffer[count:]

    async def read(self, count: int) -> bytes:
        data = bytearray(count)
        await self.receive(memoryview(data))
        return bytes(data)

    async def discard(self, count: int) -> None:
        for rest in range(count, 0, -len(DISCARDED)):
            await self.receive(memoryview(DISCARDED)[:rest], socket.MSG_TRUNC)
            # The broker may take a client for stalled while a long response to another keeps the selector from it.
            await asyncio.sleep(0)

    async def read_size(self) -> int:
        """Reads a response's size and correlation id, and returns the size of the rest."""
        await self.wait()
        return struct.unpack(">ii", await self.read(8))[0] - 4

    async def read_response(self) -> Reader:
        return Reader(await self.read(await self.read_size()))

    async def request(self, frame: bytes) -> Reader:
        await self.send(frame)
        return await self.read_response()

    async def fetch(self, frame: bytes, stops_at_records: bool = False) -> Fetched:
        """Checks each partition of the response to a `wire.fetch`, and discards its records."""
        await self.send(frame)
        await self.read_size()

        fetched = Fetched()
        _, topics = struct.unpack(">ii", await self.read(8))
        for _ in range(topics):
            name_bytes, = struct.unpack(">h", await self.read(2))
            partitions, = struct.unpack_from(">i", await self.read(name_bytes + 4), name_bytes)
            for _ in range(partitions):
                _, code, fetched.high_watermark, _, _, size = struct.unpack(">ihqqii", await self.read(30))
                check("Fetch", code)
                fetched.record_bytes += max(size, 0)
                if stops_at_records and size > 0:
                    return fetched
                await self.discard(size)
        return fetched


@asynccontextmanager
async def connect(address: Address, has_small_buffers: bool = False) -> AsyncIterator[Connection]:
    connection = Connection()
    try:
        if has_small_buffers:
            # With loopback's segments of 64 KiB, the broker's send buffer would take megabytes of a response.
            connection.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1460)
            connection.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 * KIB)
        await asyncio.get_running_loop().sock_connect(connection.socket, address)
        yield connection
    finally:
        connection.socket.close()
