"""Confluent's Python client with its serializers."""
import os
import sys
from pathlib import Path

from harness.packages import complete, fetch, lock, place

PROGRAMS = Path(__file__).resolve().parent / "client_programs"


def enter_python() -> None:
    """Restarts this program under a Python that has the pinned packages."""
    pins = PROGRAMS / "requirements.txt"
    with lock("registry-python"):
        folder, ready = place(f"registry-python-{sys.implementation.cache_tag}", pins)
        if not ready:
            fetch("venv", sys.executable, "-m", "venv", "--clear", folder)
            fetch("pip", folder / "bin/pip", "install", "-q", "--only-binary", ":all:", "-r", pins)
            complete(folder)
    if Path(sys.prefix).resolve() != folder.resolve():
        os.execv(folder / "bin/python", [folder / "bin/python", *sys.argv])
