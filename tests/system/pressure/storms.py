"""Pressures of clients that start: handshakes, authentication and metadata."""
import asyncio
import hashlib
import hmac
import ssl
import subprocess
from base64 import b64encode
from collections.abc import Callable
from secrets import token_hex
from typing import ClassVar

from harness import packages
from harness.probe import string

from . import wire
from .connection import Connection, connect
from .deployment import NODES, retry
from .load import Pressure
from .wire import Address, Request, compact


class MetadataStorm(Pressure):
    """200 clients repeat Metadata for 20,000 partitions."""

    name = "metadata"
    clients = 200
    can_saturate = True
    #: Of a partition with one replica, in version 8.
    PARTITION_BYTES = 34

    def prepare(self) -> None:
        topics = [f"{self.name}-{number}" for number in range(self.scaled(20))]
        for topic in topics:
            self.nodes.create_topic(topic, [[NODES[partition % len(NODES)]] for partition in range(1000)])

        request = Request(3, 8, wire.array(map(string, topics)) + bytes(3))
        self.frame = self.encode(request)
        self.size_min = len(topics) * 1000 * self.PARTITION_BYTES

    async def run_client(self, number: int) -> None:
        async with connect(self.nodes.target) as connection:
            while self.continues(number):
                await connection.send(self.frame)
                size = await connection.read_size()
                await connection.discard(size)

                # A topic with an error has no partitions.
                if size < self.size_min:
                    raise OSError("a Metadata response lacks partitions")
                self.count(number)


class TlsStorm(Pressure):
    """1,500 clients reconnect with a full TLS handshake for each request."""

    name = "tls-storm"
    clients = 1500
    unit = "connections"
    can_saturate = True
    STARTED_TOGETHER = 50

    def configure(self) -> None:
        # With RSA the server has most of the work.
        key, certificate, keystore = (self.nodes.directory / name for name in ["key.pem", "certificate.pem", "keystore.pem"])
        packages.debian("openssl")
        subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:4096", "-noenc", "-subj", "/CN=node", "-keyout", key, "-out", certificate,
                        "-addext", f"subjectAltName=IP:{self.nodes.target[0]}"], check=True, capture_output=True)
        keystore.write_text(key.read_text() + certificate.read_text())

        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.context.load_verify_locations(certificate)
        self.address = self.nodes.add_listener("SSL")
        self.nodes.configure({"ssl.keystore.type": "PEM", "ssl.keystore.location": str(keystore)})

    async def shake_hands(self) -> None:
        async with connect(self.address) as connection:
            await connection.start_tls(self.context, self.address[0])
            wire.check("ApiVersions", (await connection.request(self.encode(wire.API_VERSIONS))).take("h"))

    async def press(self) -> None:
        # The hellos cost this one thread seconds. If all clients connected first, the last would be silent past
        # the broker's handshake timeout on a busy host, which separate clients are not.
        clients = []
        for number in range(self.clients):
            clients.append(asyncio.create_task(self.retry_client(number)))
            if number % self.STARTED_TOGETHER == 0:
                await asyncio.sleep(0)
        await asyncio.gather(*clients)

    async def run_client(self, number: int) -> None:
        while self.continues(number):
            await self.shake_hands()
            self.count(number)


class ScramUser:
    MECHANISM = "SCRAM-SHA-256"
    ITERATIONS = 4096
    SALT = "pressure"
    #: Of a broker with the listener SASL_PLAINTEXT.
    SETTINGS: ClassVar = {
        "sasl.enabled.mechanisms": MECHANISM,
        "listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config": "org.apache.kafka.common.security.scram.ScramLoginModule required;"}

    def __init__(self, name: str, address: Address) -> None:
        self.name = name
        self.address = address

    def create(self, send: Callable[[Request], object]) -> None:
        """Returns when it can authenticate."""
        salted = hashlib.pbkdf2_hmac("sha256", b"password", self.SALT.encode(), self.ITERATIONS)
        self.client_key = hmac.digest(salted, b"Client Key", "sha256")

        # AlterUserScramCredentials, with no deletion and one upsertion.
        upsertion = compact(self.name) + b"\1" + wire.int32(self.ITERATIONS) + compact(self.SALT) + wire.varint(len(salted) + 1) + salted
        send(Request(51, 0, b"\1\2" + upsertion + b"\0\0", is_flexible=True))
        retry(lambda: asyncio.run(self.authenticate()))

    async def exchange(self, connection: Connection, message: str) -> str:
        response = await connection.request(Request(36, 1, wire.sized(message.encode())).frame(self.name))
        wire.check("SaslAuthenticate", response.take("h"))
        response.string()
        return response.raw(response.take("i")).decode()

    async def authenticate(self) -> None:
        async with connect(self.address) as connection:
            response = await connection.request(Request(17, 1, string(self.MECHANISM)).frame(self.name))
            wire.check("SaslHandshake", response.take("h"))

            first = f"n={self.name},r={token_hex()}"
            challenge = await self.exchange(connection, f"n,,{first}")

            final = f"c=biws,{challenge.partition(',')[0]}"
            signature = hmac.digest(hashlib.sha256(self.client_key).digest(), f"{first},{challenge},{final}".encode(), "sha256")
            proof = bytes(a ^ b for a, b in zip(self.client_key, signature, strict=True))
            await self.exchange(connection, f"{final},p={b64encode(proof).decode()}")


class ScramStorm(Pressure):
    """1,000 clients reconnect and authenticate with SCRAM, again and again."""

    name = "scram-storm"
    clients = 1000
    unit = "connections"
    can_saturate = True

    def configure(self) -> None:
        self.user = ScramUser(self.name, self.nodes.add_listener("SASL_PLAINTEXT"))
        self.nodes.configure(ScramUser.SETTINGS)

    def prepare(self) -> None:
        self.user.create(self.nodes.request)

    async def run_client(self, number: int) -> None:
        while self.continues(number):
            await self.user.authenticate()
            self.count(number)
