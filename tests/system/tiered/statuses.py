"""What S3 and Google Cloud respond with beside success. Each case has one node and its own double."""
import argparse
import re
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from harness.cluster import Cluster, find_program
from harness.node import until

from .common import attempt, await_remote, check, digest, produce, running, tool
from .doubles import S3, Google, Rejection, Request, Response, google, s3
from .stores import BUCKET, PREFIX

WAIT_SECONDS = 30
#: Of 10,000 bytes: over 8 MiB, so that the segment is uploaded in parts.
MANY_RECORDS = 900


@contextmanager
def node_on(folder: Path, double: S3, keys: dict[str, str] | None = None) -> Iterator[Cluster]:
    with s3(double) as store, running(folder, 1, store.keys() | {PREFIX + key: value for key, value in (keys or {}).items()}) as cluster:
        yield cluster


def upload(cluster: Cluster, topic: str, count: int) -> tuple[int, str]:
    """Moves one segment to the bucket. Returns its digest."""
    tool(cluster.bootstrap, f"topics --create --topic {topic} --partitions 1")
    produce(cluster.bootstrap, topic, count, 10_000, "batch.size=200000")
    before = digest(cluster.bootstrap, topic)
    check(before[0] == count, f"{before[0]} of {count} records were produced")
    tool(cluster.bootstrap, f"configs --alter --topic {topic} --add-config remote.storage.enable=true,local.retention.ms=1")
    await_remote(cluster.bootstrap, topic, WAIT_SECONDS)
    return before


def await_diagnosis(cluster: Cluster, *phrases: str) -> None:
    said = ""

    def is_said() -> bool:
        nonlocal said
        said = attempt(cluster.bootstrap, "doctor").stdout
        return all(phrase in " ".join(said.split()) for phrase in phrases)
    try:
        until(is_said, WAIT_SECONDS, "doctor", pause=0.3)
    except RuntimeError:
        raise RuntimeError(f"doctor does not say {phrases}: {said}") from None


def conflict(part: str, code: str, folder: Path) -> None:
    double = S3()
    double.conflicts[part] = code
    with node_on(folder, double) as cluster:
        before = upload(cluster, "events", 20)
        check(double.conflicted, f"no key has {part}")
        check(double.conflicted[0] in double.written, f"{double.conflicted[0]} got a 409, and was never written")
        check(digest(cluster.bootstrap, "events") == before, "the records differ")


def error_codes_in_keys(folder: Path) -> None:
    double, topic = S3(), "app.InternalError"
    with node_on(folder, double, {"url": f"s3://{BUCKET}/SlowDown"}) as cluster:
        check(upload(cluster, topic, MANY_RECORDS) == digest(cluster.bootstrap, topic), "the records differ")
        check(len(double.assembled) == 1, f"uploads in parts: {double.assembled}")
        # Its probe ends with a bulk delete, whose response has the key too.
        said = attempt(cluster.bootstrap, "doctor").stdout
        check(said and "request for" not in said, f"doctor: {said}")


def object_lock(folder: Path) -> None:
    double = S3()
    double.has_object_lock = True
    with node_on(folder / "without", double) as cluster:
        await_diagnosis(cluster, f"set {PREFIX}s3.checksum=true")
    with node_on(folder / "with", double, {"s3.checksum": "true"}) as cluster:
        check(upload(cluster, "events", MANY_RECORDS) == digest(cluster.bootstrap, "events"), "the records differ")
        check(double.assembled, "no upload in parts")


def kms(folder: Path) -> None:
    double = S3()
    double.kms_key = "arn:aws:kms:us-east-1:111122223333:key/test"
    with node_on(folder, double, {"s3.kms.key.id": double.kms_key}) as cluster:
        upload(cluster, "events", MANY_RECORDS)
        check(double.assembled, "no upload in parts")
        double.denies_kms = True
        await_diagnosis(cluster, "the KMS key cannot be used")


def archived(folder: Path) -> None:
    double = S3()
    with node_on(folder, double) as cluster:
        before = upload(cluster, "events", 20)
        # Only now: a broker keeps the segments that it cannot read back.
        double.archived_part = ".log"
        with ThreadPoolExecutor() as pool:
            reader = pool.submit(digest, cluster.bootstrap, "events")
            try:
                await_diagnosis(cluster, "the object is archived", "lifecycle rule")
            finally:
                double.archived_part = ""
            check(reader.result() == before, "the consumer skipped archived records")


def archived_point(folder: Path) -> None:
    double = S3()
    with node_on(folder, double, {"backup.age.ms": "3600000"}) as cluster:
        upload(cluster, "events", 20)
        tool(cluster.bootstrap, "topics --create --topic plain --partitions 1")
        produce(cluster.bootstrap, "plain", 20, 100)
        until(lambda: attempt(cluster.bootstrap, "backup now").returncode == 0, WAIT_SECONDS, "a point", pause=0.3)

        for part in (".log", "backup/data/"):
            double.archived_part = part
            done = subprocess.run([find_program(), "restore", "plan", "-c", cluster.node(1).config], capture_output=True, text=True, check=False)
            check(done.returncode == 1 and "the object is archived" in done.stdout + done.stderr, f"{part}: {done.stdout}{done.stderr}")


class ColdBackup(S3):
    """The records of the restore points can be archived, or slow to list."""
    DATA = "vltava/backup/data"
    is_archived = is_slow = False

    def respond(self, bucket: str, request: Request) -> Response:
        if self.is_slow and self.DATA in request.query.get("prefix", ""):
            time.sleep(5)  # Longer than a request waits for the check.
        if self.is_archived and request.method == "GET" and self.DATA in request.key:
            return Rejection(403, "InvalidObjectState").response
        return super().respond(bucket, request)


def checks_of_points(folder: Path) -> None:
    def fails(line: str, phrase: str) -> None:
        done = attempt(cluster.bootstrap, line)
        check(done.returncode == 1 and phrase in done.stdout + done.stderr, f"{line}: {done.stdout}{done.stderr}")

    double = ColdBackup()
    double.is_versioned = True
    with node_on(folder, double, {"backup.age.ms": "3600000"}) as cluster:
        tool(cluster.bootstrap, "topics --create --topic events --partitions 1")
        produce(cluster.bootstrap, "events", 20, 100)
        until(lambda: attempt(cluster.bootstrap, "backup now").returncode == 0, WAIT_SECONDS, "a point", pause=0.3)
        check("noncurrent versions" in tool(cluster.bootstrap, "backup now --rewrite"), "an erasure does not mention the versions")

        double.is_archived = True
        for line in ["backup status", "backup now", "doctor"]:
            fails(line, "is archived")

        double.is_archived, double.is_slow = False, True
        tool(cluster.bootstrap, "backup status")
        with double.lock:
            double.objects = {key: content for key, content in double.objects.items() if double.DATA not in key}
        fails("backup status", "cannot be restored")
        fails("doctor --strict", "cannot be restored")
        fails("backup status --wait 0", "incomplete")
        double.is_slow = False


def repair_of_an_archived_point(folder: Path) -> None:
    def expect(code: int, line: str, *phrases: str) -> str:
        if line.startswith("restore"):
            done = subprocess.run([find_program(), *line.split(), "-c", cluster.node(1).config], capture_output=True, text=True, check=False)
        else:
            done = attempt(cluster.bootstrap, line)
        said = done.stdout + done.stderr
        check(done.returncode == code and all(phrase in said for phrase in phrases), f"{line}: {said}")
        return said

    double = S3()
    with node_on(folder, double, {"backup.age.ms": "3600000"}) as cluster:
        tool(cluster.bootstrap, "topics --create --topic events --partitions 1")
        produce(cluster.bootstrap, "events", 20, 100)
        until(lambda: attempt(cluster.bootstrap, "backup now").returncode == 0, WAIT_SECONDS, "a point", pause=0.3)
        with double.lock:
            double.archived_part = min(key for key in double.objects if ColdBackup.DATA in key).rsplit("/", 1)[1]

        for line in ["restore plan", "restore verify"]:
            expect(1, line, "is archived", "--accept unreadable-objects")
            expect(0, f"{line} --accept unreadable-objects", "is archived")
        expect(1, "backup now", "wrote an exact restore point", "is archived", "backup now --verify")
        repaired = re.findall(r"restore point: number (\d+),", expect(0, "backup now --verify", "events-0 is uploaded again"))[0]
        expect(0, "restore verify", "verified: 20 records")

        # Only earlier points name the archived object now.
        for line in ["backup status", "doctor"]:
            expect(1, line, "is archived")
        expect(0, f"backup expire --before {repaired} --execute")
        until(lambda: attempt(cluster.bootstrap, "backup status").returncode == 0, WAIT_SECONDS, "a good status", pause=0.3)


def retention_of_a_full_store(folder: Path) -> None:
    double = S3()

    def segments() -> int:
        with double.lock:
            return sum(key.endswith(".log") for key in double.objects)
    with node_on(folder, double) as cluster:
        upload(cluster, "events", 20)
        for _ in range(2):
            produce(cluster.bootstrap, "events", 20, 10_000)
            await_remote(cluster.bootstrap, "events", WAIT_SECONDS)
        double.is_full, before = True, segments()
        tool(cluster.bootstrap, "configs --alter --topic events --add-config retention.bytes=300000")
        until(lambda: segments() < before, WAIT_SECONDS, "the deletion of expired segments", pause=0.2)
        check(20 <= digest(cluster.bootstrap, "events")[0] < 60, "the newest records are not readable")


def diagnosis(setting: str, value: object, phrase: str, folder: Path) -> None:
    double = S3()
    setattr(double, setting, value)
    with node_on(folder, double) as cluster:
        await_diagnosis(cluster, phrase)


def versions_on_google(folder: Path) -> None:
    double = Google()
    with google(folder, double) as store, running(folder / "node", 1, store.keys()) as cluster:
        said = attempt(cluster.bootstrap, "doctor").stdout
        check("PUT" in double.methods and "versioned" not in said, f"without versioning: {said}")
        double.is_versioned = True
        await_diagnosis(cluster, "the bucket is versioned")


def read_only(folder: Path) -> None:
    double = S3()
    with node_on(folder, double, {"read.only": "true"}) as cluster:
        attempt(cluster.bootstrap, "topics --create --topic events --config remote.storage.enable=true")
        check(attempt(cluster.bootstrap, "doctor").stdout, "doctor printed nothing")
        until(lambda: double.methods, WAIT_SECONDS, "a request to the bucket")
        check(set(double.methods) <= {"GET", "HEAD"}, f"it sent {set(double.methods)}")


def retries(folder: Path) -> None:
    """Also with temporary credentials."""
    double = S3()
    double.session_token = "temporary"
    with node_on(folder, double, {"session.token": "temporary"}) as cluster:
        upload(cluster, "events", 20)
        cluster.node(1).kill()
        double.timeouts = double.cuts = 2
        done = subprocess.run([find_program(), "restore", "plan", "-c", cluster.node(1).config], capture_output=True, text=True, check=False)
        check(done.returncode == 0 and double.timeouts == double.cuts == 0, f"{done.stdout}{done.stderr}")


CASES: dict[str, Callable[[Path], None]] = {
    "409 on a root": partial(conflict, ".root", "OperationAborted"),
    "409 on an index": partial(conflict, ".indexes", "OperationAborted"),
    "409 on the first claim": partial(conflict, "vltava/owner/", "ConditionalRequestConflict"),
    "409 of an unknown kind on the first claim": partial(conflict, "vltava/owner/", "Conflict"),
    "a timeout and a cut listing": retries,
    "error codes in keys": error_codes_in_keys,
    "Object Lock": object_lock,
    "SSE-KMS": kms,
    "archived objects": archived,
    "archived and slow restore points": checks_of_points,
    "an archived restore point": archived_point,
    "the repair of an archived restore point": repair_of_an_archived_point,
    "a full store": partial(diagnosis, "is_full", True, "the store is full"),
    "retention of a full store": retention_of_a_full_store,
    "If-None-Match is rejected": partial(diagnosis, "conditions", "reject", "does not support conditional writes"),
    "If-None-Match is ignored": partial(diagnosis, "conditions", "ignore", "does not support conditional writes"),
    "versioning on S3": partial(diagnosis, "is_versioned", True, "the bucket is versioned"),
    "versioning on Google Cloud": versions_on_google,
    "read-only": read_only,
}


def statuses(folder: Path, _: argparse.Namespace) -> None:
    def passes(name: str) -> bool:
        home = folder / str(list(CASES).index(name))
        home.mkdir()
        try:
            CASES[name](home)
        except (RuntimeError, OSError, subprocess.SubprocessError) as error:
            print(f"  FAIL {name}: {error}", flush=True)
            return False
        print(f"  {name}", flush=True)
        return True
    # The cases mostly wait.
    with ThreadPoolExecutor(4) as pool:
        failed = list(pool.map(passes, CASES)).count(False)
    check(not failed, f"{failed} of {len(CASES)} cases")
