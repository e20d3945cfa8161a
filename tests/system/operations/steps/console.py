"""The web console's forms: submitted at once, submitted late, and submitted again."""
from contextlib import suppress
from dataclasses import dataclass

from .. import browser, checks
from ..client import EARLIEST
from ..model import Pending, Topic, Violation
from ..script import TOPICS, Skip, step
from ..world import World
from .producers import Producers, new_records
from .topics import note_deletion, unprotect

REMOVALS = ["empty-topic", "delete-topic"]


@dataclass
class Tab:
    form: browser.Form
    #: The topic that the user saw.
    topic: Topic
    has_run: bool


class Tabs:
    def __init__(self, _: World) -> None:
        self.open: list[Tab] = []


def open_form(world: World, topic: Topic, action: str, typed: dict[str, str]) -> browser.Form:
    node = world.sound_brokers()[0]
    return browser.open_form(f"http://{node.host}:{node.row['http_port']}/topic?name={topic.name}", action, typed)


def submit(world: World, topic: Topic, action: str, typed: dict[str, str]) -> None:
    form = open_form(world, topic, action, typed)
    page = browser.request(form.url, form.fields)
    if not page.reports_success:
        raise OSError(f"{action}: HTTP {page.status}")
    world.part(Tabs).open.append(Tab(form, topic, has_run=True))


@step("console", 2, topic=TOPICS)
def console_produce(world: World, topic: str) -> None:
    """A form that fails may have written its record, so the next has another."""
    partition = world.partition(topic, 0)

    def attempt() -> int:
        name = world.part(Producers).name("console")
        (record,) = new_records(world, partition, name, [name])
        submit(world, partition.topic, "produce", {"key": name, "value": "v", "headers": f"{record.id}=", "partition": "0",
                                                   "key-format": "text", "value-format": "text"})
        return record.id

    record = partition.records[world.insist("console", attempt)]
    scan = checks.records(world, partition)
    if scan and record.offset is None and scan.stable == scan.end and not record.has_expired:
        raise Violation("lost", f"the console has written record {record.id} to {partition}, which does not have it")


@step("console", 3, topic=TOPICS)
def console_empty(world: World, topic: str) -> None:
    target = world.topic(topic)
    if target.is_compacted:
        raise Skip
    unprotect(world)
    world.insist("console", lambda: submit(world, target, "empty-topic", {"confirm": topic}))

    def compare() -> None:
        for partition in target.partitions:
            start = world.client.offset(world.client.leader(topic, partition.index).address, topic, partition.index, EARLIEST)
            if any(offset >= start and record.at_risk_in is None for offset, record in partition.promised()):
                raise Pending("deleted-returns", f"the console has emptied {partition}, which starts at {start}")
            partition.deleted_before = max(start, partition.deleted_before)
    world.insist("read", compare)


@step("console", 2, topic=TOPICS)
def console_delete(world: World, topic: str) -> None:
    target = world.topic(topic)
    world.insist("metadata", world.refresh)
    unprotect(world)
    world.need_controller()

    def attempt() -> None:
        # An attempt that failed may have taken effect.
        if topic in world.client.metadata().topics:
            submit(world, target, "delete-topic", {"confirm": topic})

    world.deleting.add(topic)
    world.insist("console", attempt)
    world.deleting.remove(topic)
    note_deletion(world, target)


@step("console", 1, topic=TOPICS, action=REMOVALS)
def leave_form_open(world: World, topic: str, action: str) -> None:
    target = world.topic(topic)
    unprotect(world)
    form = world.insist("console", lambda: open_form(world, target, action, {"confirm": topic}))
    world.part(Tabs).open.append(Tab(form, target, has_run=False))


@step("console", 4)
def submit_old_forms(world: World) -> None:
    """Neither a form that has run changes anything, nor one whose topic has been replaced."""
    tabs = [tab for tab in world.part(Tabs).open if tab.has_run or tab.topic.is_deleted]
    if not tabs or world.has_fault(["freeze"]):
        raise Skip
    for tab in tabs:
        with suppress(OSError):
            browser.request(tab.form.url, tab.form.fields)

    try:
        world.await_topics()
        checks.data(world)
    except Violation as violation:
        raise Violation(f"form-{violation.kind}", str(violation)) from None
