"""What set-ups are built from, each started on first use, and the table that they register in."""

import json
import os
import re
import subprocess
from collections.abc import Callable
from contextlib import ExitStack
from functools import cached_property
from pathlib import Path

from harness import packages
from harness.java_tools import java_source
from harness.kdc import Kdc
from harness.node import binary

from .model import (
    ALICE,
    REJECTED,
    Probe,
    Settings,
    Setup,
    Target,
    run,
    write_properties,
)
from .pki import Pki
from .provider import Provider


class Lab:
    def __init__(self, directory: Path, cleanup: ExitStack) -> None:
        self.directory, self.cleanup = directory, cleanup
        self.program: Path = binary()
        self.pki = Pki(directory / "pki")
        self._kdc = Kdc(directory / "kdc")

    @cached_property
    def kdc(self) -> Kdc:
        Kdc.install()
        with packages.lock():
            if not any(Path("/usr/lib").glob("*/sasl2/libgssapiv2.so")):
                packages.fetch("apt-get", "apt-get", "install", "-y", "-q", "libsasl2-modules-gssapi-mit")
        self.cleanup.callback(self._kdc.stop)
        self._kdc.create().start()
        return self._kdc

    @cached_property
    def provider(self) -> Provider:
        return Provider(self.pki, self.cleanup)

    @cached_property
    def _jvm(self) -> subprocess.Popen[bytes]:
        java, *arguments = java_source(Path(__file__).with_name("Probe.java"))
        command = [java, f"-Djava.security.krb5.conf={self._kdc.config}", *arguments]
        with (self.directory / "client.log").open("wb") as log:
            jvm = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        self.cleanup.enter_context(jvm)
        self.cleanup.callback(jvm.kill)
        return jvm

    def java(self, properties: Settings) -> Probe:
        """Apache Kafka's admin client."""
        def probe(target: Target) -> str:
            assert self._jvm.stdin and self._jvm.stdout
            request = properties | {"bootstrap.servers": f"localhost:{target.port}"}
            self._jvm.stdin.write(json.dumps(request).encode() + b"\n")
            self._jvm.stdin.flush()
            if not (line := self._jvm.stdout.readline()):
                raise RuntimeError("the client JVM ended: see client.log")
            return str(json.loads(line))
        return probe

    def tool(self, properties: Settings, jaas: str | None = None) -> Probe:
        """Our command-line client. `jaas`: the KafkaClient entry of a file named in KAFKA_OPTS."""
        config = write_properties(self.pki.path("properties"), properties)
        options = f"-Djava.security.krb5.conf={self._kdc.config}"
        if jaas:
            file = self.pki.write("conf", f"KafkaClient {{\n  {jaas}\n}};\n")
            options += f" -Djava.security.auth.login.config={file}"

        def probe(target: Target) -> str:
            try:
                output = run(self.program, "delegation-tokens", "--bootstrap-server", f"localhost:{target.port}",
                             "--command-config", config, "--create", "--max-life-time-period", -1,
                             env=self._kdc.env | {"KAFKA_OPTS": options})
            except RuntimeError as error:
                if "Authentication failed" in str(error) or "received fatal alert" in str(error):
                    return REJECTED
                raise
            owner = re.search(r"User:\S+", output)
            return owner[0] if owner else output
        return probe

    def kcat(self, properties: Settings, environment: Settings | None = None) -> Probe:
        """librdkafka. It has no token API, so alice is recognised as the client who may describe a topic."""
        packages.kcat()
        properties = properties | {"security.protocol": "SASL_PLAINTEXT", "broker.address.family": "v4"}
        options = [f"-X{key}={value}" for key, value in properties.items()]

        def probe(target: Target) -> str:
            try:
                output = run("kcat", "-b", f"localhost:{target.port}", *options, "-C", "-e", "-t", "absent",
                             "-m", 10, env=os.environ | (environment or {}))
            except RuntimeError as error:
                output = str(error)
            if "Unknown topic or partition" in output:
                return ALICE
            return REJECTED if "SASL authentication error" in output else output
        return probe


Builder = Callable[[Lab], Setup]
TABLE: dict[str, Builder] = {}
#: Set-ups that affect a whole broker or JVM, and so cannot share a Kafka with others.
DEDICATED: set[str] = set()


def setup(name: str, dedicated: bool = False) -> Callable[[Builder], Builder]:
    def register(builder: Builder) -> Builder:
        assert name not in TABLE, name
        TABLE[name] = builder
        if dedicated:
            DEDICATED.add(name)
        return builder
    return register
