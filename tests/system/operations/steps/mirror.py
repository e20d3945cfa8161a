"""A second cluster mirrors the first. After "Done" it is held to the same model, and then discarded."""
import copy
import shutil
from collections.abc import Mapping

from harness.node import Vltava

from .. import checks
from ..client import TOPIC, Client
from ..deployment import SETTINGS, Deployment, Output, run
from ..model import Partition, Violation, milliseconds
from ..script import Skip, step
from ..world import World
from .producers import abort_all

COPY_ID = "AAAAAAAAAAAAAAAAAAAACA"


class Copy:
    """A cluster of one node, whose log is kept with those of the others."""

    def __init__(self, world: World) -> None:
        self.world, deployment = world, world.deployment
        self.node = Vltava(deployment.folder / "copy", deployment.scratch / "copy", deployment.cluster.program)
        self.client = Client(world.client.messages, lambda: [("127.0.0.1", self.node.port)])
        self.exists = False
        # The source has gone back to old disks, and may have other records at offsets that were copied.
        self.has_forked = False
        self.was_stopped = False
        deployment.stack.callback(self.node.kill)

    def create(self, keys: Mapping[str, str]) -> None:
        self.node.configure()
        Deployment.configure(self.node, {**SETTINGS, **keys})
        if not (done := run("storage", "format", "-t", COPY_ID, "-c", self.node.config)).is_ok:
            raise RuntimeError(f"failed to format the copy: {done.text}")
        self.exists = True
        self.start()

    def start(self) -> None:
        if not self.node.alive():
            self.node.start(self.world.patience)

    def discard(self) -> None:
        self.node.kill()
        shutil.rmtree(self.node.log_dir)
        self.exists = self.has_forked = self.was_stopped = False

    def tool(self, *words: object) -> Output:
        done = run(*words, "--bootstrap-server", self.node.bootstrap)
        self.world.log(f"vltava {' '.join(map(str, words))}: {done.text}")
        return done


@step("mirror", 4)
def start_mirror(world: World) -> None:
    def create() -> None:
        done = mirror.tool("mirror", "create", "--source", ",".join(f"{host}:{port}" for host, port in world.client.addresses()))
        if not done.is_ok and "already exists" not in done.text:
            raise OSError(done.text)

    mirror = world.part(Copy)
    if mirror.exists:
        raise Skip
    mirror.create({})
    world.insist("mirror", create)


@step("mirror", 3)
def stop_mirror(world: World) -> None:
    """Once it has caught up, or has had some time for it. It starts again for its promotion."""
    def check() -> None:
        for partition in world.model.partitions():
            name, index = partition.topic.name, partition.index
            if mirror.client.scan(name, index).end < world.client.scan(name, index).end:
                raise OSError(f"the copy of {partition} is behind")

    mirror = world.part(Copy)
    if not mirror.exists or not mirror.node.alive():
        raise Skip
    try:
        world.insist("mirror", check, heals=False, seconds=5)
    except Violation as behind:
        world.log(str(behind))
    mirror.node.kill()
    mirror.was_stopped = True


@step("mirror", 1)
def promote_mirror(world: World) -> None:
    """It may name differences. If it says "Done", there are none."""
    mirror = world.part(Copy)
    if not mirror.exists:
        raise Skip
    world.await_replicas()
    abort_all(world)
    checks.data(world)
    mirror.start()
    world.insist("mirror", mirror.client.metadata)
    done = mirror.tool("mirror", "promote", "--quiet", 1, "--timeout", int(world.patience))
    if done.is_ok:
        for topic in world.model.live():
            # What a read of the copy shows must not become a promise about the source.
            for partition, twin in zip(topic.partitions, copy.deepcopy(topic).partitions, strict=True):
                if partition not in world.spoiled:
                    checks.records(world, twin, mirror.client)
                    compare_retention(world, partition, mirror.client)
            checks.group_offsets(world, topic, mirror.client)
    elif mirror.has_forked and "does not end at the same offset" in done.text:
        world.log("the copy of a source that went back is not promoted")
    elif "the source may have deleted its marker" in done.text and mirror.was_stopped:
        world.log("a copy that has missed a marker is not promoted")
    elif "differs:" not in done.text and not any(topic.is_deleted for topic in world.model.topics):
        world.report(Violation("promote-without-end", done.text))
    mirror.discard()


def compare_retention(world: World, partition: Partition, client: Client) -> None:
    name, keys = partition.topic.name, ["retention.ms"]
    source = world.insist("configs", lambda: world.client.configs(world.client.leader(name, partition.index).address, TOPIC, name, keys))
    mirrored = world.insist("configs", lambda: client.configs(None, TOPIC, name, keys))
    if milliseconds(mirrored[keys[0]]) < milliseconds(source[keys[0]]):
        world.report(Violation("copy-retention", f"{partition} has {source} on its leader, and {mirrored} in the copy"))


def finish(world: World) -> None:
    if world.part(Copy).exists:
        promote_mirror(world)
