"""What the scenarios share: a REST client, nodes that serve the registry, the tools, and the count of checks."""
import base64
import json
import ssl
import subprocess
import time
import uuid
from collections.abc import Callable, Mapping
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote

from clients.reported import wire
from harness import probe
from harness.cluster import Cluster
from harness.node import Vltava, free_ports

TOPIC, LISTENER, PROTECTION = "_schemas", "vltava.registry.listener", "vltava.registry.protection"
#: Only a failing run waits so long.
PATIENCE_SECONDS = 40
SETTINGS = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1",
            "group.initial.rebalance.delay.ms": "0", "auto.create.topics.enable": "false"}


def compact(value: object) -> str:
    return json.dumps(value, separators=(",", ":"))


def avro(*fields: str, name: str = "Order") -> str:
    """In canonical form. All fields have defaults, so any two schemas of one name are compatible."""
    return compact({"type": "record", "name": name, "fields": [{"name": f, "type": "int", "default": 0} for f in fields]})


def framed(schema_id: int, payload: bytes = b"\2") -> bytes:
    return b"\0" + schema_id.to_bytes(4, "big") + payload


def eventually(what: str, attempt: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while time.monotonic() < deadline:
        try:
            if last := attempt():
                return
        except OSError as error:
            last = error
        time.sleep(0.03)
    raise RuntimeError(f"{what}: not within {PATIENCE_SECONDS} s: {last}")


class Response(NamedTuple):
    status: int
    text: str

    @property
    def json(self) -> Any:
        if self.status != 200:
            raise OSError(f"HTTP {self.status}: {self.text}")
        return json.loads(self.text)

    @property
    def code(self) -> int:
        """The registry's error code, or the status of a success."""
        return self.status if self.status < 300 else json.loads(self.text)["error_code"]


@dataclass(frozen=True)
class Api:
    """Sends each request once, on a connection of its own."""
    host: str
    port: int
    headers: Mapping[str, str] = field(default_factory=dict)
    tls: ssl.SSLContext | None = None
    timeout: float = PATIENCE_SECONDS

    @property
    def url(self) -> str:
        return f"{'https' if self.tls else 'http'}://{self.host}:{self.port}"

    def connect(self) -> HTTPConnection:
        if self.tls:
            return HTTPSConnection(self.host, self.port, timeout=self.timeout, context=self.tls)
        return HTTPConnection(self.host, self.port, timeout=self.timeout)

    def send(self, method: str, path: str, body: object = None) -> Response:
        headers = {"Content-Type": "application/vnd.schemaregistry.v1+json", **self.headers}
        with closing(self.connect()) as connection:
            try:
                connection.request(method, path, None if body is None else compact(body), headers)
                response = connection.getresponse()
                return Response(response.status, response.read().decode())
            except HTTPException as error:
                raise OSError(repr(error)) from error

    def get(self, path: str) -> Response:
        return self.send("GET", path)

    def post(self, subject: str, schema: str, **more: object) -> Response:
        return self.send("POST", f"/subjects/{quote(subject, safe='')}/versions", {"schema": schema, **more})

    def register(self, subject: str, schema: str, **more: object) -> int:
        return self.post(subject, schema, **more).json["id"]

    def versions(self, deleted: bool = False) -> dict[tuple[str, int], tuple[int, str]]:
        """The id and text by subject and version, in all contexts."""
        found = self.get(f"/schemas?subjectPrefix=:*:&limit=-1&deleted={deleted}").json
        return {(row["subject"], row["version"]): (row["id"], row["schema"]) for row in found}


class Broker(Vltava):
    """A cluster of one node."""

    def __init__(self, folder: Path, program: Path) -> None:
        super().__init__(folder, program=program)
        self.address, self.api = ("127.0.0.1", self.port), Api("127.0.0.1", free_ports(1)[0])
        self.listener = f"127.0.0.1:{self.api.port}"

    def create(self, topic: str, **configs: object) -> None:
        error, message = wire.create(self.address, topic, 1, 1, **configs)
        if error:
            raise RuntimeError(f"failed to create {topic}: {message}")
        eventually(f"a leader of {topic}", lambda: self.end(topic) == 0)

    def end(self, topic: str) -> int:
        return probe.offset(self.address, topic, 0, timeout=PATIENCE_SECONDS)

    def restart(self) -> None:
        self.stop()
        self.start()
        if LISTENER in self.changes:
            eventually("the registry", lambda: self.api.get("/"))

    def log(self) -> str:
        return (self.folder / "console.log").read_text(errors="replace")


@dataclass
class Lab:
    folder: Path
    program: Path
    cleanup: ExitStack
    rounds: int = 0
    passed: int = 0
    failed: int = 0

    def check(self, what: str, holds: object, detail: object) -> None:
        if holds:
            self.passed += 1
        else:
            self.failed += 1
            print(f"FAIL {what}: {str(detail)[-2000:]}", flush=True)

    def equal(self, what: str, got: object, expected: object) -> None:
        self.check(what, got == expected, f"got {got!r}, expected {expected!r}")

    def contains(self, what: str, text: str, *parts: str) -> None:
        self.check(what, all(part in text for part in parts), f"{text!r} lacks one of {parts}")

    def responds(self, what: str, response: Response, code: int, part: str = "") -> None:
        holds = code in (response.status, response.code) and part in response.text
        self.check(what, holds, f"got {response}, expected {code} {part}")

    def check_logs(self) -> None:
        lines = [line for log in self.folder.rglob("console.log") for line in log.read_text(errors="replace").splitlines()]
        self.equal("no node panics", [line for line in lines if "panicked" in line], [])

    def file(self, name: str, text: str) -> Path:
        (self.folder / name).write_text(text)
        return self.folder / name

    def tool(self, *words: object, code: int = 0, stdin: str = "") -> str:
        """Both output streams of a command that must exit with `code`."""
        command = [str(word) for word in words]
        done = subprocess.run([self.program, *command], input=stdin, capture_output=True, text=True,
                              timeout=2 * PATIENCE_SECONDS, check=False)
        text = done.stdout + done.stderr
        self.check(f"vltava {' '.join(command)} exits with {code}", done.returncode == code, f"{done.returncode}: {text}")
        return text

    def formatted(self, settings: Mapping[str, str] | None = None) -> Broker:
        """With a cluster id of its own. The settings go into its file, where tools find them too."""
        node = Broker(self.folder / f"broker-{len(list(self.folder.glob('broker-*')))}", self.program)
        node.configure()
        with node.config.open("a") as file:
            file.writelines(f"{key}={value}\n" for key, value in {**SETTINGS, **(settings or {})}.items())
        cluster_id = base64.urlsafe_b64encode(b"\1" + uuid.uuid4().bytes[1:]).decode().rstrip("=")
        subprocess.run([self.program, "storage", "format", "-t", cluster_id, "-c", node.config], stdout=subprocess.DEVNULL,
                       check=True)
        self.cleanup.callback(node.kill)
        return node

    def broker(self, settings: Mapping[str, str] | None = None, serves: bool = True) -> Broker:
        node = self.formatted(settings)
        if serves:
            node.changes[LISTENER] = node.listener
        node.restart()
        return node

    def cluster(self, serving: int, settings: Mapping[str, str], namespaces: bool | None) -> tuple[Cluster, list[Api]]:
        """Three nodes, of which the first `serving` have the listener."""
        cluster = Cluster.make(self.folder / "cluster", 3, program=self.program, changes={**SETTINGS, **settings},
                               namespaces=namespaces)
        self.cleanup.callback(cluster.down)
        apis = []
        for node in cluster.brokers():
            self.cleanup.callback(node.kill)
            if node.id <= serving:
                apis.append(Api(node.host, 8081 if cluster.net else free_ports(1, node.host)[0]))
                with node.config.open("a") as file:
                    file.write(f"{LISTENER}={node.host}:{apis[-1].port}\n")
        cluster.up()
        eventually("three brokers", lambda: all(len(probe.metadata(node.address)[0]) == 3 for node in cluster.brokers()))
        eventually("the registries", lambda: all(api.get("/") for api in apis))
        return cluster, apis
