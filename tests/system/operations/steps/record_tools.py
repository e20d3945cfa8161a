"""`vltava produce` and `vltava consume`: under a fault they may fail, but exit code 0 promises every record."""
import json

from .. import checks
from ..client import EARLIEST
from ..model import Outcome, Partition, Violation
from ..script import TOPICS, step
from ..world import HEAL_AFTER_SECONDS, World, micros, now_ms
from .producers import Producers, new_records


def run_tool(world: World, *words: object) -> str:
    done = world.tool(*words, "--timeout", HEAL_AFTER_SECONDS)
    if not done.is_ok:
        raise OSError(done.text)
    return done.stdout


@step("console", 2, topic=TOPICS)
def tool_produce(world: World, topic: str) -> None:
    """An attempt that fails may have written some records, so the next has others."""
    partition = world.partition(topic, 0)
    file = world.deployment.folder / "records.jsonl"

    def attempt() -> list[int]:
        name = world.part(Producers).name("tool")
        records = new_records(world, partition, name, [f"{name}-{n}" for n in range(3)])
        file.write_text("\n".join(json.dumps({"key": r.key, "value": "v", "headers": [{"name": str(r.id)}]}) for r in records))

        began = micros()
        try:
            run_tool(world, "produce", topic, "--file", file, "--format=jsonl", "--partition=0")
        finally:
            for record in records:
                record.sent = began, micros()
        return [record.id for record in records]

    written = [partition.records[number] for number in world.insist("produce", attempt)]
    scan = checks.records(world, partition)
    lost = [record.id for record in written if record.offset is None and not record.has_expired]
    if lost and scan and scan.stable == scan.end:
        raise Violation("lost", f"vltava produce has written the records {lost} to {partition}, which does not have them")


def compare(world: World, partition: Partition, printed: list[int], stable: int) -> None:
    """`stable`: a last stable offset from before the tool started."""
    visible = {number for number, r in partition.records.items() if r.outcome in (Outcome.COMMITTED, Outcome.UNKNOWN)}
    if len(visible.intersection(printed)) != len(printed):
        raise Violation("consume-extra", f"it has printed {printed} of {partition}, which has {sorted(visible)}")

    name, index = partition.topic.name, partition.index
    start = world.insist("read", lambda: world.client.offset(world.client.leader(name, index).address, name, index, EARLIEST))
    world.model.expire(now_ms())
    for offset, record in partition.promised():
        if offset < stable and record.id not in printed and not partition.may_be_deleted(offset, record, start):
            raise Violation("consume-incomplete", f"record {record.id} at {partition}@{offset} is missing, with exit code 0")


def known_stable_offset(partition: Partition) -> int:
    """Without a request, which would wait until the cluster has recovered. Any transaction may still lack its marker."""
    records = partition.records.values()
    doubtful = [r.offset or 0 for r in records if r.transaction or r.at_risk_in is not None]
    return min(doubtful, default=max((r.offset or 0 for r in records), default=0) + 1)


@step("console", 3, topic=TOPICS)
def tool_consume(world: World, topic: str) -> None:
    stable = {p: known_stable_offset(p) for p in world.topic(topic).partitions if p not in world.spoiled}
    output = world.insist("consume", lambda: run_tool(world, "consume", topic, "--value-as=base64"))

    lines = [json.loads(line) for line in output.splitlines()]
    for partition, offset in stable.items():
        compare(world, partition, [int(line["headers"][0]["name"]) for line in lines if line["partition"] == partition.index], offset)
