"""The cluster against the model: records, offsets, configs, disks, and what health and `doctor` say."""
import socket
from itertools import product

from harness.cluster import Node
from harness.probe import Refused

from .client import CORRUPT_MESSAGE, TIMEOUT_SECONDS, TOPIC, Client, ok
from .deployment import PASSWORD, TENANT, size
from .model import (
    GROUP_ID,
    MIN_ISR,
    Partition,
    Pending,
    Scan,
    Topic,
    Violation,
    milliseconds,
)
from .world import DOWN, World, now_ms

HELD_BYTES = "vltava_log_directory_held_bytes"
UNCLEAN_ELECTIONS = "kafka_controller_controllerstats_uncleanleaderelections_total"


def records(world: World, partition: Partition, client: Client | None = None, is_final: bool = False) -> Scan | None:
    """Reads a partition and compares it. `client`: of a copy of the cluster, whose violations are named `copy-`.
    `is_final`: the first read that succeeds must have everything."""
    def compare() -> Scan:
        try:
            scan = (client or world.client).scan(partition.topic.name, partition.index)
        except Refused as error:
            if error.code == CORRUPT_MESSAGE:
                world.report(Violation("corrupt-read", f"{error}, although a replica is intact"))
            raise
        world.model.expire(now_ms(), [partition.topic])
        world.note_fences()
        try:
            partition.observe(scan)
        except Pending as violation:
            if is_final:
                raise Violation(violation.kind, str(violation).partition(": ")[2]) from None
            raise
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
            text = f"{topic.name} has {found}, not {wanted}"
            raise Violation("copy-group-offset", text) if client else Pending("group-offset", text)

    # A request would create the offsets topic, and some runs should be without it.
    if any(partition.committed >= 0 for other in world.model.topics for partition in other.partitions):
        world.expect("group", compare)


def configs(world: World, topic: Topic) -> None:
    def compare() -> None:
        for node in world.sound_brokers():
            found = world.client.configs(node.address, TOPIC, topic.name, list(wanted))
            if found != wanted:
                raise Pending("config-differs", f"{topic.name} has {found} on broker {node.id}, not {wanted}")

    wanted = {MIN_ISR: str(topic.min_isr)} | topic.configs
    world.expect("configs", compare)


def access(world: World) -> None:
    """The ACLs and the quota are there, and each broker lets the tenant see exactly the topics that they name."""
    def compare() -> None:
        found = world.client.readable(), world.client.quota()
        if found != (world.model.readable, world.model.quota):
            raise Pending("access-differs", f"the ACLs and the quota are {found}")

        for node in world.sound_brokers():
            with socket.create_connection((node.host, node.row["replication_port"]), TIMEOUT_SECONDS) as connection:
                ok("SaslHandshake", world.client.exchange(connection, 17, 1, Mechanism="PLAIN"))
                ok("SaslAuthenticate", world.client.exchange(connection, 36, 2, AuthBytes=f"\0{TENANT}\0{PASSWORD}".encode()))
                visible = {row["Name"] for row in world.client.exchange(connection, 3, 12, Topics=None)["Topics"]}
            if visible != {topic.name for topic in world.model.live()} & world.model.readable:
                raise Pending("access-differs", f"broker {node.id} shows {visible}, with ACLs for {world.model.readable}")

    if world.deployment.layout.secured:
        world.expect("access", compare)


def data(world: World) -> None:
    """Everything that clients can observe."""
    for topic in world.model.live():
        for partition in topic.partitions:
            records(world, partition)
        group_offsets(world, topic)
        configs(world, topic)
    access(world)


def after_all_clear(world: World) -> None:
    """The worst has been done. What was written below min ISR can be read only once the cluster has healed."""
    world.note_fences()
    if not world.has_quorum() or any(partition.has_unconfirmed() for partition in world.model.partitions()):
        world.heal()
    data(world)


def replication(world: World) -> None:
    """After all moves have ended."""
    def compare() -> None:
        world.refresh()
        for partition in world.model.partitions():
            if len(partition.replicas) != partition.topic.replication:
                raise Pending("replication-changed", f"{partition} is on {partition.replicas}")
    world.expect("metadata", compare)


def growth(world: World) -> None:
    """Heals. Without a choice, every topic gets the default number of replicas, and so does every internal one."""
    def compare() -> None:
        for node in world.sound_brokers():
            for (name, index), state in world.client.metadata(node.address).states().items():
                is_default = name.startswith("_") or name in names
                if is_default and (len(state.replicas) != wanted or len(state.isr) != wanted):
                    raise Pending("not-grown", f"{name}-{index} is {state}, and should have {wanted} replicas")

    topics, wanted = [topic for topic in world.model.live() if topic.has_default_factor], world.default_factor()
    names = {topic.name for topic in topics}
    world.heal()
    world.insist("growth", compare)
    for topic in topics:
        topic.replication = wanted
    world.insist("metadata", world.refresh)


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
        assert fault and fault.node
        status, text = world.deployment.get(fault.node, "/healthz?disk")
        if status == 200 and (fault.name == "break_directory" or world.deployment.used_percent(fault.node.id) > 99):
            raise Pending("unreported-disk", f"after {fault.name}, node {fault.node.id} says {text.strip()}")
        if fault.name == "break_directory" and f"of broker {fault.node.id} is offline" not in (said := world.tool("doctor").text):
            raise Pending("unreported-disk", f"doctor does not name the offline directory of broker {fault.node.id}: {said}")

    def node() -> None:
        assert fault and fault.node
        if any(fault.node.id in state.replicas for state in world.client.metadata().states().values()):
            status, text = world.deployment.get(world.sound_brokers()[0], "/healthz")
            if status == 200 or world.tool("doctor").is_ok:
                raise Pending("unreported-node", f"health or doctor is content while node {fault.node.id} is down: {text}")

    fault = world.faults[0] if len(world.faults) == 1 else None
    if fault and fault.name in ("break_directory", "fill"):
        world.expect("health", disk, heals=False)
    elif fault and fault.name in DOWN and fault.node and fault.node.broker:
        world.expect("health", node, heals=False)


def metric(world: World, node: Node, name: str, label: str = "") -> float:
    lines = world.deployment.get(node, "/metrics?detail=node")[1].splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith(name) and label in line)


def unclean_elections(world: World) -> dict[int, float]:
    """By the process id of each controller."""
    controllers = [node for node in world.deployment.nodes.values() if node.controller]
    return world.insist("metrics", lambda: {node.pid: metric(world, node, UNCLEAN_ELECTIONS) for node in controllers})
