"""Members of a consumer group, which join and leave while other steps run. Together they get every record."""
import subprocess
import sys
from pathlib import Path

from .. import checks
from ..model import Outcome, Pending, Topic, Violation
from ..script import TOPICS, Skip, step
from ..world import World, now_ms
from .producers import Producers, abort_all

PROGRAM = Path(__file__).parents[1] / "member.py"
MEMBERS_MAX = 2


class Group:
    """There is one at a time, for one topic."""

    def __init__(self, world: World) -> None:
        self.name = ""
        self.topic: Topic | None = None
        self.protocol = ""
        #: `World.outages` and the number of deletions when the first member joined.
        self.era = (0, 0)
        self.members: list[subprocess.Popen[bytes]] = []
        self.output = world.deployment.folder / "members.txt"
        self.log = world.deployment.folder / "members-log.txt"
        world.deployment.stack.callback(self.kill)

    def kill(self) -> None:
        while self.members:
            member = self.members.pop()
            member.kill()
            member.wait()

    def delivered(self) -> set[tuple[int, ...]]:
        """Partition, offset and record id."""
        return {tuple(map(int, line.split())) for line in self.output.read_text().split("\n")[:-1]}


def era(world: World) -> tuple[int, int]:
    return world.outages, world.model.deletions


def finish(world: World) -> None:
    """Once they have read everything, the members leave."""
    group = world.part(Group)
    if not (topic := group.topic):
        return

    def compare() -> None:
        if any(member.poll() is not None for member in group.members):
            # The lines of librdkafka's log begin with a percent sign.
            errors = [line for line in group.log.read_text().splitlines() if not line.startswith("%")]
            raise Violation("client-fatal", f"a member has ended: {errors[-1:]}")
        delivered = group.delivered()
        world.model.expire(now_ms())
        for partition in set(topic.partitions) - world.spoiled:
            for index, offset, number in delivered:
                record = partition.records.get(number)
                if index == partition.index and (not record or record.outcome == Outcome.ABORTED):
                    raise Violation("member-misread", f"{partition}@{offset} is record {number}, which was not committed there")
            for offset, record in partition.promised():
                if (partition.index, offset, record.id) not in delivered and not partition.may_be_deleted(offset, record, offset + 1):
                    raise Pending("member-skips", f"no member got record {record.id} at {partition}@{offset}")

    # A consumer cannot tell that its topic was replaced, or that its position was rolled back.
    if group.era == era(world):
        abort_all(world)
        checks.data(world)
        world.expect("group", compare)
    for member in group.members:
        member.terminate()
    for member in group.members if not world.faults else []:
        member.wait(world.patience)
    group.kill()
    group.topic = None


@step("groups", 3, topic=TOPICS, protocol=["classic", "consumer"])
def join_group(world: World, topic: str, protocol: str) -> None:
    """A second member takes the topic and the protocol of the first."""
    group = world.part(Group)
    if len(group.members) == MEMBERS_MAX or (group.topic and group.era != era(world)):
        raise Skip
    if not group.topic:
        group.topic = world.topic(topic)
        group.name = world.part(Producers).name("members")
        group.protocol = protocol
        group.era = era(world)
        group.output.write_text("")

    with open(group.output, "ab") as output, open(group.log, "ab") as log:
        command = [sys.executable, "-P", str(PROGRAM), world.deployment.servers(), group.name, group.topic.name, group.protocol]
        group.members.append(subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=log))


@step("groups", 1, ending=["leave", "crash"])
def lose_member(world: World, ending: str) -> None:
    """The other member takes over its partitions."""
    group = world.part(Group)
    # The session of the consumer protocol is the broker's, and is long.
    if len(group.members) < 2 or (group.protocol == "consumer" and (ending == "crash" or world.faults)):
        raise Skip
    member = group.members[0]
    if ending == "leave" and not world.faults:
        member.terminate()
    else:
        member.kill()
    member.wait(world.patience)
    group.members.remove(member)


@step("groups", 1)
def drain_group(world: World) -> None:
    if not world.part(Group).topic:
        raise Skip
    finish(world)
