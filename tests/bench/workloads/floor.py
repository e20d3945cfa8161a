"""Runs `floor.c` with the requests that the Java clients made in a window."""
import subprocess
from pathlib import Path

from .generator import Window
from .rows import DEFAULTS, Row


def measure(row: Row, window: Window, seconds: float, folder: Path) -> float:
    """CPU in percent of a core."""
    program, settings = folder / "floor", DEFAULTS | row.settings
    if not program.exists():
        source = Path(__file__).with_suffix(".c")
        subprocess.run(["cc", "-std=c23", "-O3", "-Wall", "-Wextra", "-Werror", "-o", program, source], check=True)
    shape = [3 if row.setup == "three" else 1, settings["partitions"], window.requests, window.fetches,
             window.bytes / window.batch_bytes, round(window.batch_bytes), settings.get("topic.flush.messages", 0), seconds]
    return float(subprocess.check_output([program, folder, *map(str, shape)]))
