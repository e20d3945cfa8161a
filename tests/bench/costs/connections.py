"""Clients that start: connections, authentication and metadata."""
import asyncio
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import cache

from harness import probe
from pressure import wire
from pressure.connection import Connection, connect
from pressure.deployment import SETUP_SECONDS
from pressure.storms import ScramUser
from pressure.wire import Request

from .server import CLIENT_ID, PARTITIONS, Runs, Server, expect


@cache
def load_context(truststore: str) -> ssl.SSLContext:
    return ssl.create_default_context(cafile=truststore)


@asynccontextmanager
async def connect_with_tls(server: Server) -> AsyncIterator[Connection]:
    """With a full handshake."""
    address = server.broker.listeners["SSL"]
    async with connect(address) as connection:
        await connection.start_tls(load_context(server.broker.client["ssl.truststore.location"]), address[0])
        yield connection


async def reconnect(server: Server, uses_tls: bool = False) -> Runs:
    frame = wire.API_VERSIONS.frame(CLIENT_ID)

    async def request_versions() -> int:
        async with connect_with_tls(server) if uses_tls else connect(server.address) as connection:
            wire.check("ApiVersions", (await connection.request(frame)).take("h"))
        return 1

    while True:
        yield await server.repeat(request_versions)


async def authenticate_with_scram(server: Server) -> Runs:
    user = ScramUser(CLIENT_ID, server.broker.listeners["SASL_PLAINTEXT"])
    await asyncio.to_thread(user.create, server.request)

    async def authenticate() -> int:
        await user.authenticate()
        return 1

    while True:
        yield await server.repeat(authenticate)


async def request_metadata(server: Server) -> Runs:
    # By name, because the brokers' internal topics differ.
    topics = [server.create_topic() for _ in range(server.scaled(200))]
    described = probe.metadata(server.address, topics, SETUP_SECONDS)[2]
    expect("partitions", sum(map(len, described.values())), len(topics) * len(PARTITIONS))
    frame = Request(3, 8, wire.array(map(probe.string, topics)) + bytes(3)).frame(CLIENT_ID)

    async with connect(server.address) as connection:
        size = len((await connection.request(frame)).data)

        async def request() -> int:
            expect("the size of a Metadata response", len((await connection.request(frame)).data), size)
            return 1

        while True:
            yield await server.repeat(request)
