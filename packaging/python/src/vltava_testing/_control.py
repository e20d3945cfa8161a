"""A `vltava dev --control` process: one JSON line when it is ready, then one for each request."""
import collections
import contextlib
import json
import os
import subprocess
import threading
from typing import Any

from ._binary import find_binary
from ._errors import VltavaError

PROTOCOL_VERSION = 1
EXIT_TIMEOUT_SECONDS = 60
NOTES_KEPT = 200
UNFIRED_FAULT_STATUS = 3


def milliseconds(seconds: float | None) -> int | None:
    return None if seconds is None else round(seconds * 1000)


class Control:
    def __init__(self, options: list[str]) -> None:
        binary = find_binary()
        # Such variables would override the configuration of every node.
        environment = {key: value for key, value in os.environ.items() if not key.startswith("VLTAVA_")}
        try:
            # In its own session it survives Ctrl-C in a debugger, and cleans up after a kill of the process group.
            self._process = subprocess.Popen(
                [binary, "dev", "--control", *options], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                stderr=subprocess.PIPE, encoding="utf-8", errors="replace", env=environment, start_new_session=True)
        except OSError as error:
            raise VltavaError(f"Failed to run {binary}: {error.strerror}. It must be an executable file, on a file "
                              "system without noexec. VLTAVA_BINARY selects another.") from error

        assert self._process.stdin and self._process.stdout and self._process.stderr
        self._requests = self._process.stdin
        self._responses = self._process.stdout
        self._errors = self._process.stderr
        self.is_closed = False
        self._owner_pid = os.getpid()
        self._notes: collections.deque[str] = collections.deque(maxlen=NOTES_KEPT)
        self._note_reader = threading.Thread(target=self._read_notes, name="vltava-stderr", daemon=True)
        self._note_reader.start()

        #: Guards the two pipes and `_unanswered`.
        self._lock = threading.Lock()
        #: Above 0 between requests only if one was interrupted, as by a test's timeout.
        self._unanswered = 0

    def await_ready(self) -> dict[str, Any]:
        ready = self._read()
        if ready.get("version") != PROTOCOL_VERSION:
            raise VltavaError(f"The binary has control protocol {ready.get('version')}, and this package needs "
                              f"{PROTOCOL_VERSION}. Unset VLTAVA_BINARY, or use a build of the package's version.")
        return ready

    def request(self, request: str, **fields: object) -> dict[str, Any]:
        if self.is_closed:
            raise VltavaError("The cluster is closed")

        present = {key: value for key, value in fields.items() if value is not None}
        line = json.dumps({"request": request, **present}) + "\n"

        with self._lock:
            # If the process has exited, the read reports why.
            with contextlib.suppress(BrokenPipeError):
                self._requests.write(line)
                self._requests.flush()
            self._unanswered += 1
            while self._unanswered:
                response = self._read()
                self._unanswered -= 1

        if not response["ok"]:
            raise VltavaError(response["error"])
        return response

    def notes(self) -> str:
        return "".join(self._notes.copy())

    def close(self) -> None:
        self.is_closed = True
        # A forked child unwinds through the same `with` block, but the cluster is its parent's.
        if os.getpid() != self._owner_pid:
            return

        # Closing the pipe would not do: a forked child keeps it open.
        self._process.terminate()
        self._await_exit()
        with self._lock, contextlib.suppress(BrokenPipeError):
            self._responses.close()
            self._requests.close()

        if self._process.returncode == UNFIRED_FAULT_STATUS:
            raise VltavaError(self.notes().rstrip())

    def _read(self) -> dict[str, Any]:
        if line := self._responses.readline():
            message: dict[str, Any] = json.loads(line)
            return message

        self._await_exit()
        raise VltavaError(f"vltava dev exited with status {self._process.returncode}:\n{self.notes()}".rstrip())

    def _read_notes(self) -> None:
        with self._errors:
            for line in self._errors:
                self._notes.append(line)

    def _await_exit(self) -> None:
        try:
            self._process.wait(EXIT_TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        self._note_reader.join(EXIT_TIMEOUT_SECONDS)
