"""A function runs in a process with network, mount and PID namespaces of its own.

Runs side by side then share no port, link or mount, and everything that a run has started ends with it, or with this
program. The process is forked, which saves the imports, so the caller must have no threads.
"""
import ctypes
import os
import signal
import sys
import traceback
from collections.abc import Callable
from multiprocessing.connection import Connection, Pipe
from typing import NoReturn

from harness import disk
from harness.node import NotRun

CLONE_NEWNS, CLONE_NEWPID, CLONE_NEWNET = 0x20000, 0x20000000, 0x40000000
PR_SET_PDEATHSIG = 1
LIBC = ctypes.CDLL(None, use_errno=True)


class Isolated[T]:
    """It is readable, for `select`, when it has ended."""

    def __init__(self, action: Callable[[], T]) -> None:
        self.receiver, sender = Pipe(duplex=False)
        sys.stdout.flush()
        self.pid = os.fork()
        if not self.pid:
            _run(action, sender)
        sender.close()

    def fileno(self) -> int:
        return self.receiver.fileno()

    def result(self) -> T:
        """Waits until all its processes are gone. Raises `NotRun` as the function did, and else `ChildProcessError`."""
        try:
            outcome = self.receiver.recv()
        except EOFError:
            outcome = ChildProcessError("the run was killed")
        self.receiver.close()
        os.waitpid(self.pid, 0)

        if isinstance(outcome, Exception):
            raise outcome
        return outcome


def _run(action: Callable[[], object], sender: Connection) -> NoReturn:
    try:
        _enter_namespaces()
        sender.send(action())
    except NotRun as reason:
        sender.send(reason)
    except Exception:  # noqa: BLE001 - the parent reports it
        sender.send(ChildProcessError(traceback.format_exc()))
    finally:
        os._exit(0)


def _enter_namespaces() -> None:
    LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    if LIBC.unshare(CLONE_NEWNS | CLONE_NEWPID | CLONE_NEWNET):
        raise NotRun(f"unshare: {os.strerror(ctypes.get_errno())}")

    # Only a child is in the new PID namespace.
    if child := os.fork():
        os.waitpid(child, 0)
        os._exit(0)
    LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    # Linux may divide the CPU among sessions, and each node has one. In a shared session the steps and tools of all
    # runs would starve, while their idle nodes use the CPU up.
    os.setsid()

    disk.run("mount", "--make-rprivate", "/")
    disk.run("mount", "-t", "proc", "proc", "/proc")
    disk.run("mount", "-t", "tmpfs", "tmpfs", "/run")
    disk.run("ip", "link", "set", "lo", "up")
