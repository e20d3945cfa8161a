"""The steps by subject, and how every script begins and ends."""
from collections.abc import Collection
from contextlib import suppress

from .. import checks, history, overload
from ..script import STEPS, TOPICS, Call, Skip
from ..world import World
from . import (
    access,
    all_clear,
    bucket,
    console,
    consumers,
    declared,
    defaults,
    degraded_reports,
    disks,
    disturbed,
    forks,
    load,
    members,
    mirror,
    nodes,
    outages,
    overlap,
    placement,
    points,
    producers,
    record_tools,
    recovery,
    restores,
    schemas,
    topics,
)

#: Importing a module registers its steps.
MODULES = [access, all_clear, bucket, console, consumers, declared, defaults, degraded_reports, disks, disturbed, forks, load, members,
           mirror, nodes, outages, overlap, placement, points, producers, record_tools, recovery, restores, schemas, topics]


def begin(world: World, features: Collection[str | None]) -> None:
    if "bucket" in features:
        world.part(bucket.Bucket)
    schemas.enable(world)
    for node in world.deployment.nodes.values():
        world.deployment.format(node)
    defaults.hold_back(world)
    world.start(world.deployment.nodes.values())
    world.await_replicas()
    if world.deployment.layout.pressure:
        defaults.join_all(world)
        overload.begin(world)


def perform(world: World, call: Call) -> None:
    if call.name not in defaults.ON_FEW_BROKERS:
        defaults.join_all(world)
    STEPS[call.name].action(world, **call.arguments)


def end(world: World, features: Collection[str | None]) -> None:
    """Everything that was begun comes to an end, and then all promises hold."""
    defaults.join_all(world)
    checks.fault_is_reported(world)
    world.heal()
    producers.abort_all(world)
    placement.finish_moves(world)
    disks.repair(world)
    for name in TOPICS:
        with suppress(Skip):
            topics.undelete(world, name)
    world.await_replicas()
    checks.data(world)
    schemas.check(world)
    checks.replication(world)
    members.finish(world)
    mirror.finish(world)
    for topic in world.model.live():
        producers.write(world, topic.partitions[0], ["last"])
    world.expect("group", lambda: world.client.committed(checks.GROUP_ID, ""))
    scans = {partition: checks.records(world, partition) for partition in world.model.partitions()}
    history.check({partition: scan for partition, scan in scans.items() if scan}, world.deployment.folder / "history.jsonl")
    checks.healthy(world)
    if world.deployment.layout.pressure:
        overload.finish(world)
    if "bucket" in features:
        points.finish(world)
