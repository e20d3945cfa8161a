"""The bucket of one run: a directory, or the double of S3, which can answer with a chosen status."""
import os
import re
import shutil
from collections.abc import Callable
from pathlib import Path

from harness import disk
from tiered import doubles
from tiered.stores import PREFIX

from .deployment import Deployment

URL = PREFIX + "url"
SEGMENT = re.compile(r".*-(?P<topic>[\w-]{22})/(?P<index>\d+)/(?P<base>\d{20})-[\w-]{22}\.log")


def segment_of(name: str) -> tuple[str, int, int] | None:
    """The topic id, partition and base offset, if the object has the records of a segment."""
    found = SEGMENT.fullmatch(name)
    return (found["topic"], int(found["index"]), int(found["base"])) if found else None


class Directory:
    def __init__(self, path: Path) -> None:
        self.path, self.keys = path, {URL: f"file://{path}"}

    def names(self) -> list[str]:
        # Unlike `rglob`, `walk` ignores a folder that a broker removes meanwhile.
        return sorted(str(Path(folder, name).relative_to(self.path)) for folder, _, names in os.walk(self.path) for name in names)

    def remove(self, folder: str) -> None:
        shutil.rmtree(self.path / folder, ignore_errors=True)

    def set_writable(self, is_writable: bool) -> None:
        disk.run("mount", "-o", "remount,rw" if is_writable else "remount,ro", self.path)

    def set_readable(self, is_readable: bool) -> None:
        """Otherwise it is like the empty mount point of a network file system."""
        if is_readable:
            disk.run("umount", "--lazy", self.path)
        else:
            disk.run("mount", "-t", "tmpfs", "-o", "ro", "tmpfs", self.path)

    def export(self, target: Path) -> None:
        shutil.copytree(self.path, target)


class S3(doubles.S3):
    """On loopback, so nodes in network namespaces cannot reach it."""

    def __init__(self, deployment: Deployment) -> None:
        super().__init__()
        #: Uploads of these objects fail.
        self.rejects: Callable[[str], bool] | None = None
        self.is_readable = True
        self.keys = deployment.stack.enter_context(doubles.s3(self)).keys()
        self.prefix = self.keys[URL].rpartition("/")[2] + "/"

    def admit(self, request: doubles.Request) -> None:
        super().admit(request)
        if not self.is_readable or (request.method == "PUT" and self.rejects and self.rejects(request.key)):
            raise doubles.Rejection(403, "AccessDenied", "Access Denied")

    def contents(self) -> dict[str, bytes]:
        with self.lock:
            return {key.removeprefix(self.prefix): content for key, content in self.objects.items()}

    def names(self) -> list[str]:
        return sorted(self.contents())

    def remove(self, folder: str) -> None:
        with self.lock:
            self.objects = {key: content for key, content in self.objects.items() if not key.startswith(f"{self.prefix}{folder}/")}

    def set_writable(self, is_writable: bool) -> None:
        self.is_full = not is_writable

    def set_readable(self, is_readable: bool) -> None:
        self.is_readable = is_readable

    def export(self, target: Path) -> None:
        for name, content in self.contents().items():
            (target / name).parent.mkdir(parents=True, exist_ok=True)
            (target / name).write_bytes(content)
