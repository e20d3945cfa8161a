"""The cluster against the model: records, offsets, configs, disks, and what health and `doctor` say."""
from itertools import product

from harness.cluster import Node
from harness.probe import Refused

from .client import CORRUPT_MESSAGE, TOPIC, Client
from .deployment import size
from .model import Partition, Pending, Scan, Topic, Violation, milliseconds
from .world import World, now_ms

GROUP_ID = "readers"
HELD_BYTES = "vltava_log_directory_held_bytes"
UNCLEAN_ELECTIONS = "kafka_controller_controllerstats_uncleanleaderelections_total"


def records(world: World, partition: Partition, client: Client | None = None) -> Scan | None:
    """Reads a partition and compares it. `client`: of a copy of the cluster, whose violations are named `copy-`."""
    def compare() -> Scan:
        try:
            scan = (client or world.client).scan(partition.topic.name, partition.index)
        except Refused as error:
            if error.code == CORRUPT_MESSAGE:
                world.report(Violation("corrupt-read", f"{error}, although a replica is intact"))
            raise
        world.model.expire(now_ms(), [partition.topic])
        partition.observe(scan)
        return scan

    if partition in world.spoiled:
        return None
    try:
        return world.insist("read", compare)
    except Violation as violation:
        world.report(Violation(f"copy-{violation.kind}", str(violation)) if client else violation)
        if not client:
            world.spoiled.add(partition)
        return None


def group_offsets(world: World, topic: Topic, client: Client | None = None) -> None:
    def compare() -> None:
        found = (client or world.client).committed(GROUP_ID, topic.name)
        wanted = {partition.index: partition.committed for partition in topic.partitions if partition.committed >= 0}
        if found != wanted:
            raise Pending("copy-group-offset" if client else "group-offset", f"{topic.name} has {found}, not {wanted}")

    # A request would create the offsets topic, and some runs should be without it.
    if any(partition.committed >= 0 for other in world.model.topics for partition in other.partitions):
        world.expect("group", compare)


def configs(world: World, topic: Topic) -> None:
    def compare() -> None:
        for node in world.sound_brokers():
            found = world.client.configs(node.address, TOPIC, topic.name, list(topic.configs))
            if found != topic.configs:
                raise Pending("config-differs", f"{topic.name} has {found} on broker {node.id}, not {topic.configs}")
    world.expect("configs", compare)


def data(world: World) -> None:
    """Everything that clients can observe."""
    for topic in world.model.live():
        for partition in topic.partitions:
            records(world, partition)
        group_offsets(world, topic)
        configs(world, topic)


def replication(world: World) -> None:
    """After all moves have ended."""
    def compare() -> None:
        world.refresh()
        for partition in world.model.partitions():
            if len(partition.replicas) != partition.topic.replication:
                raise Pending("replication-changed", f"{partition} is on {partition.replicas}")
    world.expect("metadata", compare)


def healthy(world: World) -> None:
    """Without a fault no node reports one, and no space is held in silence."""
    def health() -> None:
        for node in world.deployment.nodes.values():
            is_full = node.broker and world.deployment.live_percent(node.id) > 85
            status, text = world.deployment.get(node, "/healthz")
            if status != 200 and not is_full:
                raise Pending("false-alarm", f"/healthz of node {node.id}: {text}")

    def strays() -> None:
        for node in world.deployment.brokers():
            paths = [path for path in world.deployment.disks[node.id].glob("log-*/*-stray") if size(path)]
            if paths and "stray" not in world.tool("doctor").text:
                raise Pending("unreported-stray", f"doctor does not mention {paths[0]}")

    def quarantine() -> None:
        for node, partition in product(world.deployment.brokers(), world.model.partitions()):
            for path in world.deployment.disks[node.id].glob(f"log-*/{partition}/quarantine-*"):
                retention = milliseconds(partition.topic.configs.get("retention.ms", -1))
                if retention < 1000 * world.patience / 2 and not partition.topic.is_compacted:
                    raise Pending("quarantine-outlives-retention", str(path))
                if not metric(world, node, HELD_BYTES, 'kind="quarantine"') and path.stat().st_size:
                    raise Pending("unreported-quarantine", f"no metric counts {path}")

    for check in [health, strays, quarantine]:
        world.expect("health", check)


def fault_is_reported(world: World) -> None:
    def disk() -> None:
        assert fault
        status, text = world.deployment.get(fault.node, "/healthz?disk")
        if status == 200 and (fault.name == "break_directory" or world.deployment.used_percent(fault.node.id) > 99):
            raise Pending("unreported-disk", f"after {fault.name}, node {fault.node.id} says {text.strip()}")

    def node() -> None:
        assert fault
        if any(fault.node.id in state.replicas for state in world.client.metadata().states().values()):
            status, text = world.deployment.get(world.sound_brokers()[0], "/healthz")
            if status == 200 or world.tool("doctor").is_ok:
                raise Pending("unreported-node", f"health or doctor is content while node {fault.node.id} is down: {text}")

    fault = world.fault
    if fault and fault.name in ("break_directory", "fill"):
        world.expect("health", disk, heals=False)
    elif fault and fault.name in ("kill", "stop") and fault.node.broker:
        world.expect("health", node, heals=False)


def metric(world: World, node: Node, name: str, label: str = "") -> float:
    lines = world.deployment.get(node, "/metrics?detail=node")[1].splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith(name) and label in line)


def unclean_elections(world: World) -> dict[int, float]:
    """By the process id of each controller."""
    controllers = [node for node in world.deployment.nodes.values() if node.controller]
    return world.insist("metrics", lambda: {node.pid: metric(world, node, UNCLEAN_ELECTIONS) for node in controllers})
