"""Copies of all disks meet the bucket: a clone beside the cluster, and the cluster itself on older disks."""
import time
from contextlib import ExitStack
from pathlib import Path

from harness import disk
from harness.cluster import Cluster

from .. import checks
from ..client import BROKER, Client, ok
from ..deployment import Deployment
from ..model import Pending
from ..script import TOPICS, Skip, step
from ..world import World
from .bucket import (
    ROLL_SECONDS,
    SWEEP_SECONDS,
    Bucket,
    await_offload,
    await_uploads,
    check_kept,
    expires_soon,
    offloaded,
    segments,
    write_unpromised,
)
from .disks import clear, copy
from .mirror import Copy
from .placement import finish_moves
from .producers import write
from .recovery import run_recovery
from .restores import saved
from .topics import UNKNOWN_TOPIC_ID, unprotect

GRACE = "vltava.remote.storage.delete.grace.ms"
#: More uploads than the old disks have missed, with fewer records.
STALE_WRITES = 4


def copy_disks(deployment: Deployment) -> dict[Path, Path]:
    """Returns the copy of each disk and metadata directory."""
    folder = deployment.scratch / "disks"
    clear(folder)
    paths = [node.data for node in deployment.nodes.values()] + [deployment.disks[node.id] for node in deployment.brokers()]
    for path in paths:
        copy(path, folder / path.name)
    return {path: folder / path.name for path in paths}


def start_clone(world: World, copies: dict[Path, Path], stack: ExitStack) -> Client:
    """On other ports. Its metadata has the original's addresses until its brokers have registered."""
    deployment, layout = world.deployment, world.deployment.layout
    combined = 3 if layout.controllers == 3 else 0
    clone = Cluster.make(deployment.folder / "clone", combined, layout.controllers - combined, layout.nodes - layout.controllers,
                         changes=deployment.settings, namespaces=False)
    nodes = [clone.nodes[number] for number in deployment.nodes]
    for node in nodes:
        metadata = copies[deployment.nodes[node.id].data]
        deployment.configure(node, {"metadata.log.dir": metadata, "log.dirs": metadata})
        if node.broker:
            folders = [str(copies[deployment.disks[node.id]] / path.name) for path in deployment.log_dirs(node.id)]
            deployment.configure(node, {**world.part(Bucket).keys, "vltava.topic.undelete.ms": 0, "log.dirs": ",".join(folders)})
        stack.callback(node.kill)
        node.start()
    brokers = {node.id: node.address for node in nodes if node.broker}
    client = Client(world.client.messages, lambda: list(brokers.values()))

    def check() -> None:
        for address in brokers.values():
            if (found := client.metadata(address).brokers) != brokers:
                raise Pending("copy-not-ready", f"the clone has the brokers {found}, not {brokers}")

    world.insist("clone", check)
    return client


@step("bucket", 1, topic=TOPICS)
def delete_in_clone(world: World, topic: str) -> None:
    """A snapshot of all disks starts beside the cluster, and the topic is deleted there."""
    def end_grace() -> None:
        """Only the rule of one writer keeps the objects then. Older versions have no grace period."""
        if client.configs(client.addresses()[0], BROKER, str(deployment.brokers()[0].id), [GRACE]):
            client.alter_configs(BROKER, "", {GRACE: "0"})

    def delete() -> None:
        row, = client.change(20, 6, Topics=[{"Name": None, "TopicId": partition.topic.id}], TimeoutMs=20_000)["Responses"]
        if row["ErrorCode"] != UNKNOWN_TOPIC_ID:
            ok("DeleteTopics", row)

    # The clone has only the usual listeners.
    if world.deployment.layout.secured:
        raise Skip
    deployment, store, partition = world.deployment, world.part(Bucket).store, offloaded(world, topic)
    unprotect(world)
    finish_moves(world)
    world.await_replicas()
    before = segments(store, partition)
    disk.halt([node.pid for node in deployment.nodes.values()])
    copies = copy_disks(deployment)
    deployment.cluster.heal()
    with ExitStack() as stack:
        client = start_clone(world, copies, stack)
        client.ids = world.client.ids
        world.insist("configs", end_grace)
        world.insist("delete", delete)
        time.sleep(SWEEP_SECONDS)
        check_kept(world, store, partition, before)
        world.await_topics()
        checks.data(world)
        offloaded(world, topic)


@step("bucket", 1, topic=TOPICS)
def start_from_old_disks(world: World, topic: str) -> None:
    """All nodes go back by one segment, and take writes. `doctor` objects, and `recover` brings the segment back."""
    def is_reported() -> None:
        if (done := world.tool("doctor")).is_ok or "recover" not in done.text:
            raise Pending("unreported-old-disks", done.text)

    deployment, store, partition = world.deployment, world.part(Bucket).store, offloaded(world, topic)
    # Retention would delete the segment that the old disks lack, and its offsets would then be assigned again.
    if expires_soon(world, partition):
        return
    finish_moves(world)
    world.await_replicas()
    checks.data(world)
    nodes = list(deployment.nodes.values())
    world.stop(nodes, hands_over=False)
    copies = copy_disks(deployment)
    world.start(nodes)
    world.await_replicas()
    write(world, partition, ["k0", "k1", "k2"] * STALE_WRITES)
    await_offload(world, partition)
    await_uploads(world, saved(world))
    before = segments(store, partition)
    world.stop(nodes, hands_over=False)
    for path, old in copies.items():
        copy(old, path)
    mirror = world.part(Copy)
    mirror.has_forked = mirror.exists
    world.start(nodes)
    for _ in range(STALE_WRITES):
        write_unpromised(world, world.client, partition)
        time.sleep(ROLL_SECONDS)
    check_kept(world, store, partition, before)
    world.expect("doctor", is_reported)
    world.stop(nodes, hands_over=False)
    run_recovery(world, replaces_records=True)
    offloaded(world, partition.topic.name)
