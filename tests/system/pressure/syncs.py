"""Delays the syncs of a node with seccomp notifications, which also work for a static binary. Needs Linux 5.19.

As a program it is the launcher: SOCKET COMMAND...
"""
import ctypes
import fcntl
import os
import select
import socket
import struct
import sys
import threading
from contextlib import suppress

#: The numbers of seccomp, and of fsync, fdatasync and syncfs.
SYSTEM_CALLS = {"x86_64": (317, [74, 75, 306]), "aarch64": (277, [82, 83, 267])}
BPF_LOAD, BPF_JUMP_IF_EQUAL, BPF_RETURN = 0x20, 0x15, 0x06
RET_ALLOW, RET_USER_NOTIF = 0x7FFF0000, 0x7FC00000
SET_MODE_FILTER, NEW_LISTENER, WAIT_KILLABLE_RECV = 1, 8, 32
NOTIF_RECV, NOTIF_SEND, CONTINUE = 0xC0502100, 0xC0182101, 1


class SyncGate:
    """Concurrent syncs wait side by side."""

    def __init__(self, node: int) -> None:
        self.delay = 0.0
        self.delayed = 0
        self.launcher = [sys.executable, "-IS", __file__, f"/run/syncs-{node}"]
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.bind(self.launcher[-1])
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            threading.Thread(target=self.serve, args=socket.recv_fds(self.socket, 1, 1)[1], daemon=True).start()

    def serve(self, listener: int) -> None:
        poll = select.poll()
        poll.register(listener, select.POLLIN)
        while not poll.poll()[0][1] & select.POLLHUP:
            # ENOENT: the caller was killed.
            with suppress(FileNotFoundError):
                call = fcntl.ioctl(listener, NOTIF_RECV, bytes(80))[:8]
                if self.delay:
                    self.delayed += 1
                    threading.Timer(self.delay, self.release, [listener, call]).start()
                else:
                    self.release(listener, call)

    @staticmethod
    def release(listener: int, call: bytes) -> None:
        with suppress(FileNotFoundError):
            fcntl.ioctl(listener, NOTIF_SEND, call + struct.pack("qiI", 0, 0, CONTINUE))


def launch(path: str, *command: str) -> None:
    seccomp, syncs = SYSTEM_CALLS[os.uname().machine]
    rows = [(BPF_LOAD, 0, 0, 0), *((BPF_JUMP_IF_EQUAL, len(syncs) - index, 0, number) for index, number in enumerate(syncs)),
            (BPF_RETURN, 0, 0, RET_ALLOW), (BPF_RETURN, 0, 0, RET_USER_NOTIF)]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *row) for row in rows))
    program = struct.pack("HP", len(rows), ctypes.addressof(code))
    listener = ctypes.CDLL(None, use_errno=True).syscall(seccomp, SET_MODE_FILTER, NEW_LISTENER | WAIT_KILLABLE_RECV, program)
    if listener < 0:
        sys.exit(f"seccomp: {os.strerror(ctypes.get_errno())}")

    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as gate:
        gate.connect(path)
        socket.send_fds(gate, [b"\0"], [listener])
    os.execvp(command[0], command)


if __name__ == "__main__":
    launch(*sys.argv[1:])
