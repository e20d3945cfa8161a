"""Finds the binary that the wheel carries."""
import os
import platform
import sys
from pathlib import Path

from ._errors import UnsupportedPlatformError


def find_binary() -> str:
    if chosen := os.environ.get("VLTAVA_BINARY"):
        return chosen

    bundled = Path(__file__).parent / "bin" / "vltava"
    if bundled.exists():
        return str(bundled)

    raise UnsupportedPlatformError(
        f"This wheel of vltava-testing has no binary for {platform.system()} on {platform.machine()}. Those for "
        "Linux with glibc 2.28 or later and for macOS, on x86_64 and arm64, have one. On Windows, run the tests in WSL 2. "
        "Elsewhere, run the container image `vltava` (docs/container.md), or set VLTAVA_BINARY to your own build.")


def main() -> None:
    """The `vltava` command."""
    try:
        binary = find_binary()
    except UnsupportedPlatformError as error:
        sys.exit(str(error))

    environment = {key: value for key, value in os.environ.items() if key != "VLTAVA_BINARY"}
    try:
        os.execvpe(binary, ["vltava", *sys.argv[1:]], environment)
    except OSError as error:
        sys.exit(f"Failed to run {binary}: {error.strerror}")
