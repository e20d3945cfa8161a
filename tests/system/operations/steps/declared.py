"""`vltava export` and `vltava apply`, beside whatever else goes on."""
import json

from ..model import Pending, Violation
from ..script import TOPICS, Skip, step
from ..world import World
from .placement import finish_moves


@step("files", 2)
def apply_export(world: World) -> None:
    """An export declares all that there is, so pruning by it changes nothing."""
    if world.fault or not world.model.live():
        raise Skip

    def attempt() -> None:
        folder = world.deployment.folder / "export"
        for file in folder.glob("*.yaml"):
            file.unlink()
        exported = world.tool("export", "--dir", folder)
        done = world.tool("apply", "-f", folder, "--prune", "topics=.*", "--prune", "topic-configs=.*")
        if "matches the files" not in done.text:
            raise Pending("export-differs", exported.text + done.text)

    world.insist("apply", attempt)


@step("files", 3, topic=TOPICS)
def raise_replicas(world: World, topic: str) -> None:
    target = world.topic(topic)
    brokers = world.sound_brokers()
    if target.replication >= min(3, len(brokers)) or world.fault or world.leaving \
            or any(world.deployment.used_percent(node.id) > 40 for node in brokers):
        raise Skip
    finish_moves(world)
    world.await_replicas()
    file = world.deployment.folder / "topic.yaml"
    file.write_text(json.dumps({"apiVersion": "kafka.strimzi.io/v1", "kind": "KafkaTopic", "metadata": {"name": topic},
                                "spec": {"replicas": target.replication + 1}}))
    done = world.tool("apply", "-f", file)
    if not done.is_ok and "corrupt" in done.text:
        raise Skip
    if not done.is_ok:
        raise Violation("apply-failed", done.text)
    target.replication += 1
    world.insist("metadata", world.refresh)
