"""Runs a command in network, pid and mount namespaces of its own.

Its ports, processes and mounts cannot collide with another test's, and end with it, also when the runner is killed.
Files are shared, for the download caches. Tests install their clients as a user would, so slirp4netns gives them an
uplink. A veth pair would need root, and rules in the host's firewall.
"""
import os
import shutil
import signal
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cache
from pathlib import Path
from typing import IO
from urllib.request import getproxies

ENTER = str(Path(__file__).with_name("enter-namespaces"))
UNSHARE = ["setpriv", "--pdeathsig", "KILL", "unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
#: Not mapped to root: tests would then try what only the host's root can do.
AS_USER = ["--map-current-user", "--keep-caps"]


def kill(process: subprocess.Popen[bytes]) -> None:
    if process.returncode is None:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)


@contextmanager
def on_host(command: list[str], output: IO[bytes], stdin: int = subprocess.DEVNULL) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(command, stdin=stdin, stdout=output, stderr=output, start_new_session=True) as process:
        try:
            yield process
        finally:
            kill(process)


@contextmanager
def isolated(command: list[str], output: IO[bytes]) -> Iterator[subprocess.Popen[bytes]]:
    """If the namespaces cannot be set up, the process fails, and `output` has the cause."""
    unshare = UNSHARE if os.geteuid() == 0 else UNSHARE + AS_USER
    outside, inside = socket.socketpair()

    with ExitStack() as stack:
        with inside:
            process = stack.enter_context(on_host([*unshare, ENTER, *command], output, inside.fileno()))

        with outside:
            if outside.recv(1):
                uplink = ["slirp4netns", "--configure", "--mtu=65520", "--disable-host-loopback", "--exit-fd=0",
                          f"--ready-fd={outside.fileno()}", str(process.pid), "uplink"]
                stack.enter_context(subprocess.Popen(uplink, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=output,
                                                     pass_fds=[outside.fileno()]))
        yield process


@cache
def why_unavailable() -> str | None:
    for program in ["setpriv", "unshare", "slirp4netns"]:
        if shutil.which(program) is None:
            return f"{program} is not installed"

    proxies = [url for scheme, url in getproxies().items() if scheme != "no"]
    if any(host in url for url in proxies for host in ["localhost", "127.0.0.", "[::1]"]):
        return "the proxy is on this host's loopback interface, which a namespace cannot reach"

    with tempfile.TemporaryFile() as output, isolated(["true"], output) as process:
        if process.wait() == 0:
            return None
        output.seek(0)
        return " ".join(output.read().decode(errors="replace").split()) or f"exit code {process.returncode}"
