"""What all cases share: the binary, Kafka's jars, certificates, the client JVM, and the processes started."""

import json
import os
import random
import shutil
import socket
import subprocess
from collections.abc import Callable
from contextlib import ExitStack
from functools import cache, cached_property
from pathlib import Path
from typing import Any

from harness.node import ROOT, binary
from security.pki import LEAF, LOCALHOST, Pki

PEER = ROOT / "scripts" / "peer"
JAVA_OPTIONS = ["-Xmx384M", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData",
                "-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote"]
PATIENCE = 120


def expect(condition: object, message: str) -> None:
    if not condition:
        raise RuntimeError(message)


@cache
def jars(version: str) -> Path:
    done = subprocess.run([PEER / "resolve"], env=os.environ | {"KAFKA_VERSION": version}, text=True,
                          capture_output=True, check=False)
    expect(done.returncode == 0, f"no jars of Kafka {version}: {done.stderr[-300:]}")
    return Path(done.stdout.splitlines()[-1]) / "lib"


@cache
def java_for(version: str) -> list[str]:
    """The start of a command that runs this version of Kafka. An old one needs an older Java."""
    done = subprocess.run([PEER / "which-java"], env=os.environ | {"KAFKA_VERSION": version}, text=True,
                          capture_output=True, check=False)
    expect(done.returncode == 0, done.stderr.strip())
    return [done.stdout.strip(), *JAVA_OPTIONS]


def is_listening(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


class Lab:
    def __init__(self, directory: Path, seed: int, cleanup: ExitStack) -> None:
        self.directory, self.seed, self.cleanup = directory, seed, cleanup
        #: Ends with the running case.
        self.case = ExitStack()
        self.fixtures: dict[str, Any] = {}
        self.pki = Pki(directory / "pki")
        self.next_port = random.randrange(10_000, 28_000, 10)
        # A copy, because some nodes run as a user who may not enter the checkout.
        directory.chmod(0o755)
        (directory / "bin").mkdir()
        shutil.copy(binary(), directory / "bin" / "vltava")

    def fixture(self, name: str, build: Callable[[], Any]) -> Any:
        """Built once. The processes that it starts outlive the case."""
        if name not in self.fixtures:
            self.fixtures[name] = None
            self.fixtures[name] = build()
            self.cleanup.enter_context(self.case.pop_all())
        expect(self.fixtures[name], f"the set-up {name} failed in an earlier case")
        return self.fixtures[name]

    def ports(self) -> int:
        """The first of ten free ports. They are below the ephemeral range, because `plan` picks a neighbour."""
        while True:
            self.next_port += 10
            with ExitStack() as held:
                try:
                    for port in range(self.next_port, self.next_port + 10):
                        held.enter_context(socket.socket()).bind(("127.0.0.1", port))
                except OSError:
                    continue
            return self.next_port

    def spawn(self, command: list[Any], log: Path, **options: Any) -> subprocess.Popen[bytes]:
        with log.open("ab") as file:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, **options)
        self.case.callback(process.wait)
        self.case.callback(process.kill)
        return process

    @cached_property
    def keystore(self) -> Path:
        return self.pki.convert("JKS", self.pki.server)

    @cached_property
    def second_keystore(self) -> Path:
        return self.pki.convert("JKS", self.pki.issue("localhost", self.pki.ca, LEAF, LOCALHOST, key="RSA-2048"))

    @cached_property
    def truststore(self) -> Path:
        return self.pki.keytool_truststore("JKS")

    @cached_property
    def jvm(self) -> subprocess.Popen[bytes]:
        classpath = ":".join([f"{jars('4.4.0')}/*", *map(str, jars("2.8.2").glob("zookeeper*.jar"))])
        command = [*java_for("4.4.0"), f"-Dlog4j2.configurationFile={PEER}/log4j2-tools.xml", "-cp", classpath,
                   str(Path(__file__).with_name("Client.java"))]
        with (self.directory / "client.log").open("wb") as log:
            jvm = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        self.cleanup.enter_context(jvm)
        self.cleanup.callback(jvm.kill)
        return jvm

    def ask(self, request: str, **arguments: object) -> Any:
        """Calls the method of Client.java that has this name."""
        assert self.jvm.stdin and self.jvm.stdout
        self.jvm.stdin.write(json.dumps({"do": request, **arguments}).encode() + b"\n")
        self.jvm.stdin.flush()
        answer = json.loads(self.jvm.stdout.readline() or '{"error": "the JVM ended: see client.log"}')
        expect("error" not in answer, f"Kafka's client, {request}: {answer.get('error')}")
        return answer["result"]
