"""Restore points. Every kept one is restored, and compared with what the model promised around it."""
import re

from .. import checks
from ..deployment import run
from ..model import Partition, Pending, Violation
from ..script import Skip, step
from ..world import World
from .bucket import BACKUP_AGE, Bucket, claim_if_advised, settle
from .mirror import Copy
from .restores import must_restore, saved, spare, twin
from .topics import configure_broker, printed_id

#: Where a point is written every second, so many are restored besides the marked ones.
SAMPLE = 3


class Marks:
    def __init__(self, _: World) -> None:
        #: What the model promised at the points that `mark_point` has written.
        self.partitions: dict[int, list[Partition]] = {}


@step("bucket", 1)
def enable_points(world: World) -> None:
    """Turns the backup on in a running cluster."""
    def enable() -> None:
        if not (done := world.tool("backup", "enable")).is_ok:
            claim_if_advised(world)
            raise Pending("no-point", done.text)

    if (bucket := world.part(Bucket)).has_points:
        raise Skip
    settle(world)
    configure_broker(world, "", {BACKUP_AGE: "2000"})
    bucket.has_points = True
    world.insist("points", enable)


def write_point(world: World) -> int:
    def write() -> int:
        if not (done := world.tool("backup", "now")).is_ok:
            claim_if_advised(world)
            raise Pending("no-point", done.text)
        return int(re.findall(r"number (\d+)", done.text)[0])

    return world.insist("points", write)


@step("bucket", 4)
def mark_point(world: World) -> None:
    if not world.part(Bucket).has_points or not world.model.live():
        raise Skip
    settle(world)
    checks.data(world)
    world.part(Marks).partitions[write_point(world)] = [twin(partition) for partition in saved(world)]


def promised_around(marks: dict[int, list[Partition]], number: int) -> list[tuple[Partition, set[tuple[int, int]]]]:
    """The records that were promised both before and after a point, with their offsets."""
    def records(partition: Partition) -> set[tuple[int, int]]:
        return {(offset, record.id) for offset, record in partition.promised() if not partition.may_be_deleted(offset, record, offset + 1)}

    def key(partition: Partition) -> tuple[str, str]:
        return printed_id(partition.topic), str(partition)

    before = marks.get(max((other for other in marks if other < number), default=0), [])
    after = {key(partition): partition for partition in marks.get(min((other for other in marks if other > number), default=0), [])}
    return [(partition, records(partition) & records(after[key(partition)])) for partition in before if key(partition) in after]


def check_point(world: World, number: int) -> None:
    restored, marks = spare(world), world.part(Marks).partitions
    restored.create(world.part(Bucket).store.keys | {"vltava.remote.storage.read.only": "true"})
    done = must_restore(restored, "--point", str(number))
    for partition in marks.get(number, []):
        checks.records(world, twin(partition), restored.client)
    for partition, wanted in promised_around(marks, number) if number not in marks else []:
        # Another name or a shorter retention can have come and gone between the marks.
        if f"\n{partition} " in done.text:
            scan = world.insist("read", lambda p=partition: restored.client.scan(p.topic.name, p.index))  # type: ignore[misc]
            if lost := wanted - {(entry.offset, entry.id) for entry in scan.entries}:
                world.report(Violation("point-lacks-record", f"point {number} lacks {min(lost)} of {partition}"))
    restored.discard()


def finish(world: World) -> None:
    if not world.part(Bucket).has_points or not world.model.live():
        return
    if (mirror := world.part(Copy)).exists:
        mirror.discard()
    mark_point(world)
    listed = run("restore", "list", "-c", world.sound_brokers()[0].config).text
    numbers, marks = [int(number) for number in re.findall(r"^ *(\d+)  ", listed, re.MULTILINE)], world.part(Marks).partitions
    missing = set(marks) - set(numbers)
    if max(missing, default=-1) >= world.part(Bucket).expired_before:
        world.report(Violation("point-gone", f"{sorted(missing)} are not listed: {listed}"))
    if world.deployment.layout.backup != "rare":
        numbers = sorted({*marks, *numbers[::len(numbers) // SAMPLE + 1]} - missing)
    for number in numbers:
        check_point(world, number)
    world.log(f"restored {len(numbers)} points")
