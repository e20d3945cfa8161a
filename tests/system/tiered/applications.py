"""The clients of the drill: a load, witnesses of what was committed, and a Connect worker."""
import json
import subprocess
import threading
import time
import urllib.request
from contextlib import ExitStack
from pathlib import Path
from typing import Any, NamedTuple

from harness import packages
from harness.cluster import find_program
from harness.java_tools import java_source
from harness.node import CACHE, free_ports, until

from .common import check

#: The file connectors of 4.4.0 could not be resolved, and these do not run under it.
KAFKA = "4.3.1"
#: Of a line of the source connector's file, whose offset is a position in bytes.
LINE_BYTES = 8


def login(user: str) -> dict[str, str]:
    module = f'org.apache.kafka.common.security.scram.ScramLoginModule required username="{user}" password="{user}-secret";'
    return {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512", "sasl.jaas.config": module}


def write_properties(path: Path, keys: dict[str, str]) -> Path:
    path.write_text("".join(f"{key}={value}\n" for key, value in keys.items()))
    return path


def small_jvm(command: list[Any]) -> list[Any]:
    return [command[0], "-Xmx256m", "-XX:+UseSerialGC", *(word for word in command[1:] if not str(word).startswith("-Xmx"))]


def kill(process: subprocess.Popen[Any]) -> None:
    process.kill()
    process.wait()


class Record(NamedTuple):
    partition: int
    offset: int
    timestamp: int
    key: str
    value: str

    @classmethod
    def parse(cls, line: bytes) -> Record:
        # Changelogs are binary, and kcat escapes only control characters.
        row = json.loads(line.decode("latin-1"))
        return cls(row["partition"], row["offset"], row["ts"], row["key"], row["payload"])


def consumer(bootstrap: str, topic: str) -> list[str]:
    return ["kcat", "-C", "-b", bootstrap, "-t", topic, "-o", "beginning", "-q", "-u", "-J",
            "-X", "isolation.level=read_committed", "-X", "check.crcs=true"]


def read(bootstrap: str, topic: str) -> list[Record]:
    done = subprocess.run([*consumer(bootstrap, topic), "-e"], capture_output=True, timeout=120, check=True)
    return [Record.parse(line) for line in done.stdout.splitlines()]


class Witness(threading.Thread):
    """When each committed record of a topic was first read."""

    def __init__(self, stack: ExitStack, bootstrap: str, topic: str) -> None:
        super().__init__(daemon=True)
        self.seen: list[tuple[float, Record]] = []
        self.process = subprocess.Popen(consumer(bootstrap, topic), stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        stack.callback(kill, self.process)
        self.start()

    def run(self) -> None:
        for line in self.process.stdout or []:
            if line.endswith(b"\n"):
                self.seen.append((time.monotonic(), Record.parse(line)))

    def before(self, moment: float) -> list[Record]:
        return [record for at, record in self.seen if at < moment]


class Feed:
    """Writes each number to `left`, to `right`, and to the source connector's file."""

    def __init__(self, stack: ExitStack, bootstrap: str, folder: Path) -> None:
        words = [find_program(), "console-producer", "--bootstrap-server", bootstrap, "--command-config", folder / "feeder.properties",
                 "--timeout", "20", "--request-timeout-ms", "30000", "--topic"]
        log = stack.enter_context((folder / "feed.log").open("a"))
        self.producers = [subprocess.Popen([*words, topic], stdin=subprocess.PIPE, stdout=log, stderr=log, text=True)
                          for topic in ["left", "right"]]
        for producer in self.producers:
            stack.callback(kill, producer)
        self.sinks = [stack.enter_context((folder / "source.txt").open("a")), *(p.stdin for p in self.producers if p.stdin)]

    def send(self, numbers: range) -> None:
        for sink in self.sinks:
            sink.write("".join(f"{number:0{LINE_BYTES - 1}}\n" for number in numbers))
            sink.flush()

    def finish(self) -> None:
        for producer in self.producers:
            producer.communicate(timeout=60)
            check(producer.returncode == 0, "a producer failed: see feed.log")


def file_connectors() -> Path:
    jars = CACHE / f"connect-file-{KAFKA}"
    with packages.lock():
        if not (jars / ".complete").exists():
            packages.fetch("Maven", "mvn", "-B", "-q", "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy",
                           f"-Dartifact=org.apache.kafka:connect-file:{KAFKA}", f"-DoutputDirectory={jars}")
            packages.complete(jars)
    return jars


def worker_login(user: str) -> dict[str, str]:
    return {client + key: value for client in ["", "producer.", "consumer.", "admin."] for key, value in login(user).items()}


class Worker:
    """A distributed Connect worker, which keeps nothing on its own disk."""

    def __init__(self, stack: ExitStack, bootstrap: str, folder: Path, settings: dict[str, str]) -> None:
        self.url = f"http://127.0.0.1:{free_ports(1)[0]}"
        keys = {"bootstrap.servers": bootstrap, "group.id": "connect-workers", "listeners": self.url,
                "plugin.path": str(file_connectors()), "plugin.discovery": "service_load", "offset.flush.interval.ms": "1000",
                "offset.storage.partitions": "3", "status.storage.partitions": "2"}
        keys |= {f"{kind}.storage.topic": f"connect-{kind}" for kind in ["config", "offset", "status"]}
        keys |= {f"{part}.converter": "org.apache.kafka.connect.storage.StringConverter" for part in ["key", "value"]}
        keys |= settings
        command = small_jvm(java_source("org.apache.kafka.connect.cli.ConnectDistributed"))
        with open(folder / "connect.log", "a") as log:
            self.process = subprocess.Popen([*command, write_properties(folder / "worker.properties", keys)], stdout=log, stderr=log)
        stack.callback(kill, self.process)

    def call(self, method: str, path: str, body: object = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, {"Content-Type": "application/json"}, method=method)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=100) as response:
            return json.loads(response.read() or "null")

    def await_start(self) -> None:
        def is_healthy() -> bool:
            try:
                return bool(self.call("GET", "/health"))
            except OSError:
                return False
        until(is_healthy, 180, "the Connect worker", lambda: self.process.poll() is None, pause=0.5)

    def configs(self) -> dict[str, dict[str, str]]:
        return {name: self.call("GET", f"/connectors/{name}/config") for name in self.call("GET", "/connectors")}
