"""Shell commands that run as they would in a user's terminal."""
import contextlib
import os
import signal
import subprocess
import tempfile
from pathlib import Path

from .pages import Mismatch


class Terminal:
    """Starts the commands in a process group of their own, and kills that group when its `with` block ends."""

    def __init__(self, commands: str, directory: Path, environment: dict[str, str]) -> None:
        descriptor, name = tempfile.mkstemp(dir=directory.parent, suffix=".log")
        self.log = Path(name)
        self.process = subprocess.Popen(
            ["bash", "-e", "-o", "pipefail", "-c", commands], cwd=directory, env=environment,
            stdin=subprocess.DEVNULL, stdout=descriptor, stderr=descriptor, start_new_session=True,
            # A script's background jobs inherit an ignored SIGINT.
            preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL))  # noqa: PLW1509
        os.close(descriptor)

    def __enter__(self) -> Terminal:  # noqa: PYI034
        return self

    def __exit__(self, *_exception: object) -> None:
        # `vltava dev` needs a moment to stop its nodes.
        with contextlib.suppress(Mismatch):
            self.interrupt()
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def output(self) -> str:
        return self.log.read_text(errors="replace")

    def is_running(self) -> bool:
        return self.process.poll() is None

    def wait(self, seconds: float) -> int:
        try:
            return self.process.wait(seconds)
        except subprocess.TimeoutExpired:
            raise Mismatch(f"still running after {seconds} s:\n{self.output()}") from None

    def interrupt(self) -> int:
        """Presses Ctrl-C, and returns the exit code."""
        if self.is_running():
            os.killpg(self.process.pid, signal.SIGINT)
        return self.wait(60)
