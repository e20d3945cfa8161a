"""Control groups, of version 1 or 2, for the processes of one test."""
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from secrets import token_hex

from harness.node import NotRun, until


@dataclass(frozen=True)
class Cgroup:
    path: Path

    @property
    def is_v2(self) -> bool:
        return (self.path / "cgroup.controllers").exists()

    @property
    def launcher(self) -> list[str]:
        return ["sh", "-c", 'echo $$ > "$0" && exec "$@"', str(self.path / "cgroup.procs")]

    def has(self, file: str) -> bool:
        return (self.path / file).exists()

    def read(self, file: str) -> str:
        return (self.path / file).read_text()

    def write(self, file: str, value: object) -> None:
        (self.path / file).write_text(str(value))

    def try_remove(self) -> bool:
        with suppress(OSError):
            self.path.rmdir()
        return not self.path.exists()

    @contextmanager
    def child(self) -> Iterator[Cgroup]:
        """Its processes must have ended when the context does."""
        child = Cgroup(self.path / f"vltava-pressure-{token_hex(4)}")
        try:
            child.path.mkdir()
        except OSError as error:
            raise NotRun(f"cannot create a cgroup in {self.path}: {error.strerror}") from None

        try:
            yield child
        finally:
            until(child.try_remove, 30, f"the removal of {child.path}", pause=0.05)


def find_own(controller: str) -> Cgroup | None:
    """The group of this process in a hierarchy of version 1, or with an empty name in that of version 2."""
    rows = (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines())
    own = next((Path(path) for _, names, path in rows if controller in names.split(",")), None)

    for line in Path("/proc/self/mountinfo").read_text().splitlines():
        _, _, _, root, mount, *_, kind, _, options = line.split()
        is_hierarchy = kind == "cgroup" and controller in options.split(",") if controller else kind == "cgroup2"
        if own and is_hierarchy and own.is_relative_to(root):
            return Cgroup(mount / own.relative_to(root))
    return None


def find_parent(controller: str) -> Cgroup:
    """The nearest group whose children have this controller, so that the limits above it still apply."""
    if group := find_own(controller):
        return group

    # In version 2 every group can freeze, but one with processes cannot give its children a memory limit.
    group = find_own("")
    while group and group.is_v2:
        if controller == "freezer" or controller in group.read("cgroup.subtree_control").split():
            return group
        group = Cgroup(group.path.parent)
    raise NotRun(f"no cgroup of this process delegates the {controller} controller")
