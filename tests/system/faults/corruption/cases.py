"""The kinds of file in a data directory, the faults, and how one is injected."""

import itertools
import random
import shutil
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

FAULTS = ("flip", "zero", "truncate", "delete", "older")
STATES = ("running", "stop", "kill")
FLAVORS = ("plain", "transactional", "compacted")
METADATA = "__cluster_metadata-0/"
PAGE = 4096

#: Files with records. Only their loss may be visible, and only without another replica.
RECORDS = {
    "first-segment": "0*.log",
    "middle-segment": "0*.log",
    "active-segment": "0*.log",
    "directory": "*",
}
DERIVED = {
    "index": "0*.index",
    "timeindex": "0*.timeindex",
    "txnindex": "0*.txnindex",
    "snapshot": "0*.snapshot",
    "summary": "0*.summary",
    "epochs": "leader-epoch-checkpoint",
    "topic-id": "partition.metadata",
    "start-marker": "vltava-start-*",
}
INTERNAL = {"__consumer_offsets": "0*.log", "__transaction_state": "0*.log"}
#: Files that a node has once. "Leader" is the active controller.
NODE = {
    "identity": "meta.properties",
    "bootstrap": METADATA + "*-0000000000.checkpoint",
    "lock": ".lock",
    "manifest": ".vltava_manifest",
    "clean-marker": ".kafka_cleanshutdown",
    "clean-logs": ".vltava_clean_logs",
    "recovery-points": "recovery-point-offset-checkpoint",
    "high-watermarks": "replication-offset-checkpoint",
    "log-starts": "log-start-offset-checkpoint",
    "cleaner-points": "cleaner-offset-checkpoint",
    "metadata-segment": METADATA + "0*.log",
    "metadata-checkpoint": METADATA + "*[1-9]*.checkpoint",
    "metadata-index": METADATA + "0*index",
    "metadata-epochs": METADATA + "leader-epoch-checkpoint",
    "metadata-topic-id": METADATA + "partition.metadata",
    "vote": METADATA + "quorum-state",
    "history": METADATA + "history",
    "flushed-position": METADATA + "flushed-position",
    "image": METADATA + "image.redb",
    "image-checksum": METADATA + "image.redb.crc",
}
IMMUTABLE = ("identity", "bootstrap", "history", "topic-id", "metadata-topic-id")
CLEAN_STOP_ONLY = (
    "clean-marker",
    "clean-logs",
    "image-checksum",
    "metadata-index",
    "metadata-epochs",
)
#: In a small cluster, only nodes without the controller role have these.
BROKER_ONLY = ("image", "image-checksum")
PATTERNS = RECORDS | DERIVED | INTERNAL | NODE
#: Files that are temporary, or that nothing depends on.
SCRATCH = (
    "*.tmp",
    "*.deleted",
    "*.cleaned",
    "*.swap",
    "*.part",
    "reserve",
    ".vltava_probe",
    ".vltava_scrub_position",
    ".vltava_assigned",
    ".vltava_created",
    "vltava_must_replay_*",
    ".vltava_running",
)

#: The files of a directory at one time, by relative path.
Version = dict[Path, bytes]


class Case(NamedTuple):
    """One cell of the matrix. The role `sole` is the replica of a topic with RF 1."""

    state: str
    kind: str
    fault: str
    role: str
    flavor: str

    def __str__(self) -> str:
        return ".".join(filter(None, self))


def matrix() -> Iterator[Case]:
    for state, kind, fault in itertools.product(STATES, PATTERNS, FAULTS):
        if kind == "directory" and fault not in ("delete", "older"):
            continue
        if kind in ("lock", "start-marker") and fault != "delete":
            continue  # They are empty.
        if kind in CLEAN_STOP_ONLY and state != "stop":
            continue
        if kind in IMMUTABLE and fault == "older":
            continue
        has_topic = kind in RECORDS or kind in DERIVED
        roles = ("leader", "follower", "sole") if has_topic else ("leader", "follower")
        flavors = FLAVORS if kind in RECORDS else ("transactional" if has_topic else "",)
        for role, flavor in itertools.product(
            ("broker",) if kind in BROKER_ONLY else roles, flavors
        ):
            yield Case(state, kind, fault, role, flavor)


def unknown_files(data: Path) -> list[Path]:
    """Files of a kind that the matrix lacks."""
    known = {*PATTERNS.values(), *SCRATCH} - {"*"}
    return [p for p in data.rglob("*") if p.is_file() and not any(map(p.match, known))]


def read_files(directory: Path, *patterns: str) -> Version:
    files = {}
    for path in sorted(p for pattern in patterns for p in directory.glob(pattern)):
        with suppress(FileNotFoundError):
            files[path.relative_to(directory)] = path.read_bytes()
    return files


def inject(case: Case, directory: Path, versions: list[Version], seed: int) -> str | None:
    """Corrupts a file in place. Returns what was done, or None if there is no file to do it to."""
    rng = random.Random(f"{seed} {case}")
    if case.kind == "directory":
        shutil.rmtree(directory)
        if case.fault == "older":
            directory.mkdir(exist_ok=True)
            for name, data in rng.choice(versions[:-1]).items():
                (directory / name).write_bytes(data)
        return str(directory)
    files = read_files(directory, PATTERNS[case.kind])
    names = [name for name, data in files.items() if data] or list(files)
    by_position = {
        "first-segment": names[:1],
        "middle-segment": names[1:-1],
        "active-segment": names[-1:],
        "snapshot": names[-1:],
        "metadata-checkpoint": names[-1:],
    }
    names = by_position.get(case.kind, names)
    if not names:
        return None
    name = rng.choice(names)
    path, data = directory / name, files[name]
    if case.fault == "delete":
        path.unlink()
        return str(path)
    if case.fault == "older":
        older = [v[name] for v in versions if v.get(name, data) != data]
        # A file that is written once gets the contents of another of its kind.
        older = older or [
            old
            for v in versions
            for other, old in v.items()
            if other.match(PATTERNS[case.kind]) and old != data
        ]
        if not older:
            return None
        return f"{path}, {path.write_bytes(rng.choice(older))} bytes in place of {len(data)}"
    if not data:
        return None
    # Headers are a small part of a file, and the least protected.
    at = rng.randrange(min(len(data), rng.choice([27, len(data)])))
    with path.open("r+b") as file:
        if case.fault == "truncate":
            file.truncate(at)
        elif case.fault == "flip":
            file.seek(at)
            file.write(bytes([data[at] ^ 1 << rng.randrange(8)]))
        else:
            at = file.seek(at - at % PAGE)
            file.write(bytes(min(PAGE, len(data) - at)))
    return f"{path} at byte {at} of {len(data)}"
