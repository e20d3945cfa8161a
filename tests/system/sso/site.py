"""A node behind nginx whose ACLs name groups, and its clients."""
import re
import socket
import struct
import subprocess
from contextlib import ExitStack, closing
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import urlencode, urlsplit

from clients.console import proxy
from harness.node import Vltava, free_ports, until
from harness.probe import string

from .double import CLIENT, SECRET

OIDC = "vltava.http.page.oidc."
TOPICS = {"dev-orders", "dev-payroll", "ledger"}


@dataclass
class Response:
    status: int
    location: str
    text: str


class Visitor:
    """As much of a browser as a sign-in needs. It follows no redirect."""

    def __init__(self, home: str) -> None:
        self.home = home
        self.cookies: dict[str, str] = {}

    def request(self, target: str, form: dict[str, str] | None = None, **headers: str) -> Response:
        url = urlsplit(target if "://" in target.partition("?")[0] else self.home + target)
        headers["Cookie"] = "; ".join(f"{name}={value}" for name, value in self.cookies.items())
        if form is not None:
            headers.setdefault("Origin", f"http://{url.netloc}")

        with closing(HTTPConnection(url.netloc, timeout=60)) as connection:
            connection.request("GET" if form is None else "POST", f"{url.path}?{url.query}", urlencode(form or {}), headers)
            response = connection.getresponse()
            for cookie in response.headers.get_all("Set-Cookie", []):
                assert f"; Path={proxy.PREFIX}; HttpOnly; SameSite=Lax" in cookie, cookie
                name, _, value = cookie.partition(";")[0].partition("=")
                self.cookies[name] = value
            return Response(response.status, response.headers.get("Location", ""), response.read().decode())

    def topics(self, **headers: str) -> set[str] | None:
        """None without a session."""
        page = self.request("topics", None, **headers)
        assert page.status in (200, 401), page
        return {name for name in TOPICS if name in page.text} if page.status == 200 else None

    def create(self, topic: str, **headers: str) -> Response:
        ticket, = re.findall(r'name="ticket" value="([^"]+)"', self.request("do/create-topic").text)
        return self.request("do/create-topic", {"topic": topic, "ticket": ticket, "step": "run"}, **headers)


class KafkaClient:
    """One connection to the OAUTHBEARER listener."""

    def __init__(self, port: int, cleanup: ExitStack) -> None:
        self.stream = cleanup.enter_context(socket.create_connection(("127.0.0.1", port), 60)).makefile("rwb")

    def call(self, key: int, version: int, body: bytes) -> bytes:
        frame = struct.pack(">hhih", key, version, 0, -1) + body
        self.stream.write(struct.pack(">i", len(frame)) + frame)
        self.stream.flush()
        return self.stream.read(int.from_bytes(self.stream.read(4), "big"))[4:]

    def authenticate(self, token: str) -> bool:
        assert self.call(17, 1, string("OAUTHBEARER"))[:2] == b"\0\0"
        message = f"n,,\1auth=Bearer {token}\1\1".encode()
        response = self.call(36, 1, struct.pack(">i", len(message)) + message)
        return response[:2] == b"\0\0" and b"invalid_token" not in response

    def topics(self) -> set[str]:
        response = self.call(3, 1, struct.pack(">i", -1))
        return {name for name in TOPICS if name.encode() in response}

    def create_delegation_token(self) -> int:
        return int.from_bytes(self.call(38, 1, struct.pack(">iq", 0, -1))[:2], "big")


class Site:
    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        self.cleanup = cleanup
        self.node = Vltava(folder / "node", **proxy.start(cleanup, folder, strips_prefix=True))
        self.home = proxy.home(self.node.changes)
        self.oauth_port, = free_ports(1)

    def start(self, issuer: str, jwks: str, more: dict[str, str]) -> None:
        node = self.node
        listeners = f"PLAINTEXT://{node.bootstrap},OAUTH://127.0.0.1:{self.oauth_port}"
        node.changes |= {
            "listeners": f"{listeners},CONTROLLER://127.0.0.1:{node.controller_port}", "advertised.listeners": listeners,
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OAUTH:SASL_PLAINTEXT",
            "listener.name.oauth.sasl.enabled.mechanisms": "OAUTHBEARER",
            "listener.name.oauth.oauthbearer.sasl.server.callback.handler.class":
                "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
            "sasl.oauthbearer.jwks.endpoint.url": jwks, "sasl.oauthbearer.expected.issuer": issuer,
            "sasl.oauthbearer.expected.audience": "kafka", "vltava.sasl.oauthbearer.groups.claim.name": "groups",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:ANONYMOUS;User:root;Group:ops", "delegation.token.secret.key": "k",
            "vltava.http.page.writes": "true", OIDC + "issuer": issuer, OIDC + "client.id": CLIENT, OIDC + "client.secret": SECRET,
            OIDC + "sub.claim.name": "email", OIDC + "groups.claim.name": "groups", OIDC + "allowed.groups": "dev,ops,guests", **more,
        }
        self.cleanup.callback(node.kill)
        node.format().start()
        until(lambda: Visitor(self.home).request("sign-in").status == 200, 60, "the console", node.alive, 0.05)

        for topic in TOPICS:
            self.tool(f"topics --create --topic {topic}")
        self.tool("acls --add --allow-principal Group:dev --operation All --topic dev- --resource-pattern-type prefixed")
        self.tool("acls --add --deny-principal Group:guests --operation All --topic dev-pay --resource-pattern-type prefixed")

    def restart(self, keys: dict[str, str]) -> None:
        """With these keys for single sign-on, apart from those that lead to the provider."""
        node = self.node
        kept = {OIDC + name for name in ["issuer", "client.id", "client.secret", "ssl.truststore.location"]}
        node.changes = keys | {key: value for key, value in node.changes.items() if key in kept or not key.startswith(OIDC)}
        node.stop()
        node.start()
        until(lambda: Visitor(self.home).request("sign-in").status == 200, 60, "the console", node.alive, 0.05)

    def tool(self, line: str) -> str:
        return subprocess.check_output([self.node.program, *line.split(), "--bootstrap-server", self.node.bootstrap], text=True)

    def connect(self, token: str) -> KafkaClient:
        client = KafkaClient(self.oauth_port, self.cleanup)
        assert client.authenticate(token), "the token was rejected"
        return client
