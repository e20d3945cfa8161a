"""The quorum is lost, and the operator follows "A lost quorum" in docs/runbook.md."""
import time
from functools import partial
from pathlib import Path

from .. import checks
from ..client import BROKER, TOPIC, Metadata
from ..deployment import run
from ..model import PROTECTED, Violation
from ..script import Skip, step
from ..world import World, now_ms
from .access import restore_access
from .bucket import Bucket, claim_if_advised
from .disks import Damage, clear, copy, repair
from .placement import finish_moves
from .producers import Producers
from .topics import CONFIG_LAG_SECONDS, TOPIC_KEYS, configure_broker, remove_topics

#: The operator takes longer to check the configs than retention and the cleaner take to act on them.
CHECKING_SECONDS = 2


class Backup:
    """Of the metadata directory of node 1."""

    def __init__(self, world: World) -> None:
        self.path = world.deployment.scratch / "backup"
        #: The nodes that its metadata knows; none without a backup.
        self.nodes: set[int] = set()
        self.lacks_claim = False


@step("recovery", 4)
def back_up_metadata(world: World) -> None:
    backup, node = world.part(Backup), world.deployment.nodes[1]
    if backup.nodes:
        raise Skip
    finish_moves(world)
    world.await_replicas()
    world.stop([node])
    copy(node.data, backup.path)
    world.start([node])
    backup.nodes = set(world.deployment.nodes)
    backup.lacks_claim = False


@step("recovery", 2, survivor=["backup", "backup", "node"])
def recover(world: World, survivor: str) -> None:
    """Only the backup survives, or only the metadata of the last node."""
    deployment, backup = world.deployment, world.part(Backup)
    if survivor == "backup" and backup.nodes != set(deployment.nodes):
        raise Skip
    repair(world)
    finish_moves(world)
    world.await_replicas()
    if survivor == "backup" and backup.nodes != set(deployment.nodes):
        return
    checks.data(world)
    nodes = list(deployment.nodes.values())
    world.stop(nodes, hands_over=False)
    for node in nodes if survivor == "backup" else nodes[:-1]:
        clear(node.data)
        if survivor == "backup" and node.id == 1:
            copy(backup.path, node.data)
        deployment.format(node)
    if survivor == "backup" and backup.lacks_claim:
        world.part(Bucket).lost_claim = True
    run_recovery(world)


def surveys_of(world: World) -> Path:
    """The directory with the surveys of the last recovery."""
    return world.deployment.scratch / "surveys"


def run_recovery(world: World, replaces_records: bool = False) -> None:
    """All nodes are stopped. If it `replaces_records` that were acknowledged, the plan must say so."""
    backup, nodes, surveys = world.part(Backup), list(world.deployment.nodes.values()), surveys_of(world)
    clear(surveys)
    advised: list[str] = []
    for action, node in [("plan", node) for node in nodes] + [("run", node) for node in nodes if node.controller]:
        done = run("recover", action, "-c", node.config, "--dir", surveys, *(advised if action == "run" else []))
        if not done.is_ok:
            raise Violation("recover-refused", f"{action} on node {node.id}: {done.text}")
        if action == "plan":
            advised = [flag for flag in ["--replace-records"] if flag in done.text]
    if replaces_records and not advised:
        raise Violation("recover-unwarned", done.text)
    world.log(done.text)
    world.start(nodes)
    done = world.tool("recover", "verify", "--dir", surveys)
    if not done.is_ok and "run `vltava doctor`" in done.text:
        claim_if_advised(world)
        done = world.tool("recover", "verify", "--dir", surveys)
    if not done.is_ok:
        raise Violation("recover-unverified", done.text)
    time.sleep(CHECKING_SECONDS)
    # Older copies belong to the history before the recovery.
    backup.nodes, world.part(Damage).copied, world.part(Producers).leaders = set(), [], {}
    world.model.allow_purge()
    # Older metadata may have a protection that was lifted since.
    if PROTECTED in world.model.broker_configs.get("", {}):
        configure_broker(world, "", {PROTECTED: None})
    adopt_topics(world, world.insist("metadata", world.client.metadata))
    restore_configs(world)
    restore_access(world)
    if "confirm" in run("recover", "--help").text and not (done := world.tool("recover", "confirm", "--yes")).is_ok:
        raise Violation("recover-refused", done.text)
    claim_if_advised(world)
    world.await_replicas()
    checks.data(world)


def adopt_topics(world: World, metadata: Metadata) -> None:
    """Topics may be renamed, lose what was never written, or be back after their deletion."""
    names = {topic.id: name for name, topic in metadata.topics.items() if not name.startswith("_")}
    for topic in world.model.live():
        name = names.pop(topic.id, None)
        count = len(metadata.topics[name].partitions) if name else 0
        if any(next(partition.promised(), None) for partition in topic.partitions[count:]):
            raise Violation("lost", f"{topic.name} has {count} of its {len(topic.partitions)} partitions after the recovery")
        if name != topic.name and topic.name in metadata.topics:
            world.report(Violation("deleted-topic-takes-name", f"{topic.name} is an older topic, and the live one is {name}"))
        del topic.partitions[count:]
        if name:
            topic.name, topic.replication = name, len(metadata.topics[name].partitions[0].replicas)
        else:
            world.model.topics.remove(topic)
    if names:
        remove_topics(world, list(names))
    world.await_topics()


def restore_configs(world: World) -> None:
    for topic in world.model.topics:
        topic.may_lack_configs = topic.is_deleted
    for topic in world.model.live():
        configs = dict.fromkeys(TOPIC_KEYS) | topic.configs
        world.insist("configs", partial(world.client.alter_configs, TOPIC, topic.name, configs))
        checks.configs(world, topic)
    for name, values in world.model.broker_configs.items():
        if not name or int(name) in world.deployment.nodes:
            world.insist("configs", partial(world.client.alter_configs, BROKER, name, values))
    time.sleep(CONFIG_LAG_SECONDS)
    world.model.expire(now_ms())
