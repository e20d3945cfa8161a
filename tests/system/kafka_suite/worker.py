"""A JVM that runs test classes (`java/Worker.java`).

It has a network namespace with only a loopback interface, so that workers cannot take each other's
ports and no test reaches another host. Its nodes are in its process group, and end with it.
"""

import contextlib
import os
import select
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from harness import packages

from .build import HERE, QUICK_START
from .lists import Result, TestClass

#: JUnit ends a test, and then its teardown, after 150 s each.
SILENCE_SECONDS = 330
IN_NAMESPACE = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
OPENED = ["java.security.jgss/sun.security.krb5", "java.base/java.lang", "java.base/java.util"]


def check_namespaces() -> None:
    packages.need("unshare", "ip")
    packages.fetch("a network namespace needs root", *IN_NAMESPACE, "true")


class Worker:
    def __init__(self, java_options: list[str], logs: Path) -> None:
        self.scratch = tempfile.mkdtemp(prefix="vltava-kafka-worker-")
        java = ["java", "-Xmx512m", QUICK_START, "-XX:+UseSerialGC", "-XX:-UsePerfData",
                f"-Djava.io.tmpdir={self.scratch}",
                f"-Dlog4j2.configurationFile=file:{HERE}/log4j2.properties",
                *(f"--add-opens={package}=ALL-UNNAMED" for package in OPENED),
                *java_options, "shim.Worker", str(logs)]
        environment = {k: v for k, v in os.environ.items() if not k.lower().endswith("_proxy")}
        with tempfile.NamedTemporaryFile(dir=logs, prefix="worker-", delete=False) as errors:
            self.process = subprocess.Popen(
                [*IN_NAMESPACE, *java], cwd=self.scratch, env=environment, process_group=0,
                bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors)

    def run(self, test: TestClass) -> Iterator[Result]:
        """Raises OSError if the JVM ends or hangs."""
        requests, responses = self.process.stdin, self.process.stdout
        assert requests and responses
        requests.write(f"{test.name} {test.methods}\n".encode())
        while select.select([responses], [], [], SILENCE_SECONDS)[0]:
            line = responses.readline().decode(errors="replace")
            if line == "END\n":
                return
            if not line:
                raise OSError("the JVM ended")
            if line.startswith(("PASS\t", "FAIL\t", "SKIP\t", "ERROR\t")):
                yield Result.parse(line.rstrip("\n"))
        raise OSError(f"no result for {SILENCE_SECONDS} s")

    def close(self) -> None:
        if self.process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()
        shutil.rmtree(self.scratch, ignore_errors=True)
