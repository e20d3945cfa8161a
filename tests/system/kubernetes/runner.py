"""Runs the scenarios of a test with pods, in namespaces of its own."""

import os
import subprocess
import sys
import time
import traceback
from collections.abc import Iterator
from pathlib import Path

from harness import packages
from harness.cluster import find_program
from harness.node import NotRun

from .kubelet import Kubelet

#: Everything that the test starts ends with it, and can reach nothing else.
ISOLATE = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]


class Results:
    def __init__(self) -> None:
        self.passed: list[str] = []
        self.failed: list[str] = []
        self.began = time.monotonic()

    def run(self, name: str, checks: Iterator[str], kubelet: Kubelet | None = None) -> None:
        try:
            for check in checks:
                self.passed.append(check)
                print(f"ok    {time.monotonic() - self.began:5.1f} s  {name}: {check}\n", end="", flush=True)
        except Exception:  # noqa: BLE001 - reported as a failure, while the other scenarios continue.
            self.failed.append(name)
            pods = [pod for pod in kubelet.runs.copy().values() if pod.namespace == name] if kubelet else []
            states = "".join(f"{pod.log_file}: {pod.events[-1:]}\n{pod.log[-600:]}\n" for pod in pods[-3:])
            print(f"FAIL  {name}\n{states}{traceback.format_exc()}", flush=True)


def isolate() -> None:
    """Starts this program again in its own namespaces, with librdkafka's Python."""
    packages.need("unshare", "nsenter")
    if os.geteuid() != 0 or subprocess.run([*ISOLATE, "true"], capture_output=True, check=False).returncode:
        raise NotRun("pods need namespaces: run as root, outside an unprivileged container")
    for program, package in [("ip", "iproute2"), ("curl", "curl")]:
        packages.debian(program, package)
    os.environ["NODE_BINARY"] = str(Path(find_program()).resolve())
    os.execvp(ISOLATE[0], [*ISOLATE, str(packages.python()), *sys.argv, "--isolated"])
