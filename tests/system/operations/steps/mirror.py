"""A second cluster mirrors the first. After "Done" it is held to the same model, and then discarded."""
import copy
import shutil
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from harness.cluster import Node
from harness.node import Vltava, free_ports
from registry.scenarios.lab import LISTENER, Api, avro

from .. import checks
from ..client import TOPIC, Client
from ..deployment import AUTHORIZER, SETTINGS, Deployment, Output, run
from ..model import Outcome, Partition, Violation, milliseconds
from ..script import Skip, step
from ..world import World
from . import members
from .access import try_removal
from .disks import clear
from .producers import abort_all
from .schemas import SUBJECT, Registry

COPY_ID, STRANGER_ID = "AAAAAAAAAAAAAAAAAAAACA", "AAAAAAAAAAAAAAAAAAAADA"
#: A mirror reads the metadata, ACLs and quotas of its source several times in this period.
REFRESH_SECONDS = 15


class Copy:
    """A cluster of one node, whose log is kept with those of the others."""

    def __init__(self, world: World) -> None:
        self.world, deployment = world, world.deployment
        self.disk = deployment.add_disk("copy-disk", 512)
        self.node = Vltava(deployment.folder / "copy", self.disk / "data", deployment.cluster.program)
        self.registry = Api("127.0.0.1", free_ports(1)[0])
        self.client = Client(world.client.messages, lambda: [("127.0.0.1", self.node.port)])
        self.exists = False
        # The source has gone back to old disks, and may have other records at offsets that were copied.
        self.has_forked = False
        self.was_stopped = False
        #: The source's processes when the mirror was created.
        self.source_pids: set[int | None] = set()
        self.has_all_topics = True
        deployment.stack.callback(self.node.kill)

    def create(self, keys: Mapping[str, str]) -> None:
        self.node.configure()
        Deployment.configure(self.node, {**SETTINGS, **(AUTHORIZER if self.world.deployment.layout.secured else {}), **keys})
        if not (done := run("storage", "format", "-t", COPY_ID, "-c", self.node.config)).is_ok:
            raise RuntimeError(f"failed to format the copy: {done.text}")
        self.exists = True
        self.start()

    def start(self) -> None:
        if not self.node.alive():
            self.node.start(self.world.patience)

    def cut_power(self) -> None:
        self.world.deployment.cut_power({self.disk: self.node})

    def discard(self) -> None:
        self.node.kill()
        shutil.rmtree(self.node.log_dir)
        self.exists = self.has_forked = self.was_stopped = False

    def tool(self, *words: object) -> Output:
        done = run(*words, "--bootstrap-server", self.node.bootstrap)
        self.world.log(f"vltava {' '.join(map(str, words))}: {done.text}")
        return done


def source_pids(world: World) -> set[int | None]:
    return {node.pid for node in world.deployment.brokers()}


@step("mirror", 4, selection=["all", "all", "named"])
def start_mirror(world: World, selection: str) -> None:
    """`named`: every topic of the model, but not that of the registry."""
    def create() -> None:
        source = ",".join(f"{host}:{port}" for host, port in world.client.addresses())
        done = mirror.tool("mirror", "create", "--source", source, *([] if selection == "all" else ["--topics", "[a-z].*"]))
        if not done.is_ok and "already exists" not in done.text:
            raise OSError(done.text)

    mirror = world.part(Copy)
    if mirror.exists:
        raise Skip
    mirror.create({LISTENER: f"{mirror.registry.host}:{mirror.registry.port}"})
    mirror.has_all_topics = selection == "all"
    world.insist("mirror", create)
    mirror.source_pids = source_pids(world)


def catches_up(world: World, seconds: float) -> bool:
    def check() -> None:
        for partition in world.model.partitions():
            name, index = partition.topic.name, partition.index
            if client.scan(name, index).end < world.client.scan(name, index).end:
                raise OSError(f"the copy of {partition} is behind")
        if world.deployment.layout.secured and (client.readable(), client.quota()) != (world.model.readable, world.model.quota):
            raise OSError("the ACLs or the quota of the copy are behind")

    client = world.part(Copy).client
    try:
        world.insist("mirror", check, heals=False, seconds=seconds)
    except Violation as behind:
        world.log(str(behind))
        return False
    return True


@step("mirror", 1)
def stop_mirror(world: World) -> None:
    """Once it has caught up, or has had some time for it. It starts again for its promotion."""
    mirror = world.part(Copy)
    if not mirror.exists or not mirror.node.alive():
        raise Skip
    catches_up(world, 5)
    mirror.node.kill()
    mirror.was_stopped = True


@step("mirror", 4, worst=["nothing", "power-cut"])
def promote_mirror(world: World, worst: str) -> None:
    """It may name differences. If it says "Done", there are none, and the source is no longer needed."""
    def promote(seconds: float) -> Output:
        return mirror.tool("mirror", "promote", "--quiet", 1, "--timeout", int(seconds))

    mirror = world.part(Copy)
    if not mirror.exists:
        raise Skip
    members.finish(world)
    abort_all(world)
    mirror.start()
    world.insist("mirror", mirror.client.metadata)

    # In a degraded cluster every refusal is right.
    if not world.faults or not (done := promote(REFRESH_SECONDS)).is_ok:
        world.await_replicas()
        checks.data(world)
        done = promote(world.patience)
    conclude_promotion(world, done, worst)


def conclude_promotion(world: World, done: Output, worst: str) -> None:
    mirror = world.part(Copy)
    if done.is_ok:
        if worst == "power-cut":
            mirror.cut_power()
            mirror.start()
        compare_promoted(world)
    elif mirror.has_forked and "does not end at the same offset" in done.text:
        world.log("the copy of a source that went back is not promoted")
    elif "the source may have deleted its marker" in done.text and (mirror.was_stopped or mirror.source_pids != source_pids(world)):
        # A restart on either side outlasts delete.retention.ms.
        world.log("a copy that has missed a marker is not promoted")
    elif "differs:" not in done.text and not world.model.deletions:
        world.report(Violation("promote-without-end", done.text))
    mirror.discard()


def compare_records(world: World) -> None:
    client = world.part(Copy).client
    for topic in world.model.live():
        # What a read of the copy shows must not become a promise about the source.
        for partition, twin in zip(topic.partitions, copy.deepcopy(topic).partitions, strict=True):
            if partition not in world.spoiled:
                checks.records(world, twin, client, is_final=True)


def compare_access(world: World) -> None:
    client = world.part(Copy).client
    if world.deployment.layout.secured:
        found = world.insist("access", lambda: (client.readable(), client.quota()))
        if found != (world.model.readable, world.model.quota):
            world.report(Violation("copy-access", f"the ACLs and the quota are {found}, not {world.model.readable, world.model.quota}"))


def compare_promoted(world: World) -> None:
    mirror, model = world.part(Copy), world.model
    compare_records(world)
    compare_access(world)
    compare_schemas(world)
    for topic in model.live():
        checks.group_offsets(world, topic, mirror.client)
        for partition in set(topic.partitions) - world.spoiled:
            compare_retention(world, partition, mirror.client)

    protected = model.find(model.protected or "")
    if protected and not world.insist("policy", lambda: try_removal(mirror.client, protected, "delete")):
        world.report(Violation("copy-unprotected", f"the source protects {protected.name}, and the copy has deleted it"))


def compare_schemas(world: World) -> None:
    """The records of the copy name schemas by id, so no other schema may get one of those."""
    mirror, versions = world.part(Copy), world.part(Registry).versions
    if not versions:
        return

    if mirror.has_all_topics:
        wanted = {(SUBJECT, version): entry for version, entry in enumerate(versions, 1)}
        if (found := world.insist("schemas", mirror.registry.versions)) != wanted:
            world.report(Violation("copy-schemas-differ", f"the copy has {found}, not {wanted}"))
    number = world.insist("register", lambda: mirror.registry.register("other-value", avro("other", name="Other")))
    if number in dict(versions):
        world.report(Violation("copy-schema-id-reused", f"a new schema has the id {number} of {dict(versions)[number]}"))


@contextmanager
def stranger_at(world: World, node: Node) -> Iterator[None]:
    """An empty cluster with another id, at the address of a stopped broker."""
    own, data = node.config.read_text(), world.deployment.scratch / "stranger"
    listeners = f"PLAINTEXT://{node.host}:{node.address[1]},CONTROLLER://{node.host}:{node.controller_address[1]}"
    clear(data)
    node.config.write_text("")
    try:
        Deployment.configure(node, {
            "process.roles": "broker,controller", "node.id": node.id, "log.dirs": data, "listeners": listeners,
            "controller.listener.names": "CONTROLLER", "controller.quorum.voters": f"{node.id}@{node.host}:{node.controller_address[1]}",
            **(AUTHORIZER if world.deployment.layout.secured else {}),
        })
        if not (done := run("storage", "format", "-t", STRANGER_ID, "-c", node.config)).is_ok:
            raise RuntimeError(f"failed to format the stranger: {done.text}")
        node.start()
        node.wait_ready(world.patience)
        yield
    finally:
        node.kill()
        node.config.write_text(own)


@step("mirror", 2, source=["gone", "replaced"])
def fail_over(world: World, source: str) -> None:
    """The source is lost after the copy has caught up. The run goes on with the source, as if it had come back."""
    mirror = world.part(Copy)
    # The copy keeps a deleted topic, which hides a new one of that name.
    if not mirror.exists or mirror.has_forked or world.leaving or world.model.deletions:
        raise Skip
    abort_all(world)
    world.heal()
    checks.data(world)
    mirror.start()
    if not catches_up(world, REFRESH_SECONDS) or any(
            record.outcome == Outcome.UNKNOWN for partition in world.model.partitions() for record in partition.records.values()):
        return

    nodes = list(world.deployment.nodes.values())
    world.stop(nodes, hands_over=False)
    if source == "replaced":
        with stranger_at(world, world.deployment.brokers()[0]):
            time.sleep(REFRESH_SECONDS if world.model.readable or world.model.quota else 1)
    if mirror.tool("mirror", "failover").is_ok:
        compare_records(world)
    compare_access(world)

    mirror.discard()
    world.start(nodes)
    world.await_replicas()


def compare_retention(world: World, partition: Partition, client: Client) -> None:
    name, keys = partition.topic.name, ["retention.ms"]
    source = world.insist("configs", lambda: world.client.configs(world.client.leader(name, partition.index).address, TOPIC, name, keys))
    mirrored = world.insist("configs", lambda: client.configs(None, TOPIC, name, keys))
    if milliseconds(mirrored[keys[0]]) < milliseconds(source[keys[0]]):
        world.report(Violation("copy-retention", f"{partition} has {source} on its leader, and {mirrored} in the copy"))


def finish(world: World) -> None:
    if world.has_part(Copy) and world.part(Copy).exists:
        promote_mirror(world, "nothing")
