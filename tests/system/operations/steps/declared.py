"""`vltava export` and `vltava apply`, beside whatever else goes on."""
import json
import shutil
from collections.abc import Mapping
from pathlib import Path

from .. import checks
from ..model import Pending, Violation
from ..script import NODES, TOPICS, Skip, step
from ..world import World
from .access import restore_access
from .all_clear import WORST, at_its_word
from .placement import finish_moves


@step("files", 2)
def apply_export(world: World) -> None:
    """An export declares all that there is, so pruning by it changes nothing."""
    if world.faults or not world.model.live():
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


def declare(kind: str, name: str, **spec: object) -> str:
    group = "kafka.strimzi.io/v1" if kind.startswith("Kafka") else "vltava/v1"
    return json.dumps({"apiVersion": group, "kind": kind, "metadata": {"name": name}, "spec": spec})


def lay_out(world: World, files: Mapping[str, str]) -> Path:
    """A name that ends in a slash is an empty directory."""
    folder = world.deployment.folder / "declared"
    shutil.rmtree(folder, ignore_errors=True)
    for name, text in files.items():
        path = folder / name
        (path if name.endswith("/") else path.parent).mkdir(parents=True, exist_ok=True)
        if not name.endswith("/"):
            path.write_text(text)
    return folder


@step("files", 3, topic=TOPICS, hidden_in=["kustomize-base", "template", "submodule"])
def trust_prune(world: World, topic: str, hidden_in: str) -> None:
    """One topic is declared where `apply` cannot read it. It may refuse the files, but not delete that topic."""
    world.topic(topic)
    world.need_controller()
    wanted = declare("KafkaTopic", topic)
    files = {f"overlay/{other.name}.yaml": declare("KafkaTopic", other.name) for other in world.model.live() if other.name != topic}
    files["overlay/cluster.yaml"] = declare("ClusterConfig", "cluster")
    files |= {
        "kustomize-base": {"base/topic.yaml": wanted, "base/kustomization.yaml": "resources: [topic.yaml]\n",
                           "overlay/kustomization.yaml": "resources: [../base, cluster.yaml]\n"},
        "template": {"overlay/template.yaml": json.dumps({"apiVersion": "template.openshift.io/v1", "kind": "Template",
                                                          "metadata": {"name": "topics"}, "objects": [json.loads(wanted)]})},
        "submodule": {"overlay/topics/": ""},
    }[hidden_in]

    done = world.tool("apply", "-f", lay_out(world, files) / "overlay", "--prune", "topics=.*")
    if done.is_ok and topic not in world.insist("metadata", world.client.metadata).topics:
        raise Violation("pruned-unread", f"{topic} is gone: {done.text}")
    world.await_topics()


@step("access", 2, node=NODES)
def trust_user_prune(world: World, node: str) -> None:
    """The files declare no user. The tenant's ACLs may go, but a broker that restarts can still authenticate."""
    if not world.deployment.layout.secured or world.leaving:
        raise Skip
    world.need_controller()
    target = world.node(node)
    done = world.tool("apply", "-f", lay_out(world, {"cluster.yaml": declare("ClusterConfig", "cluster")}), "--prune", "users=.*")
    restore_access(world)
    if not done.is_ok:
        return

    try:
        world.await_replicas()
        world.stop([target])
        world.start([target])
        world.await_replicas()
    except Violation as violation:
        raise Violation(f"pruned-{violation.kind}", f"{violation}, after {done.text}") from None
    checks.data(world)


@step("files", 3, topic=TOPICS, worst=WORST)
def raise_replicas(world: World, topic: str, worst: str) -> None:
    target = world.topic(topic)
    brokers = world.sound_brokers()
    if target.replication >= min(3, len(brokers)) or world.faults or world.leaving \
            or any(world.deployment.used_percent(node.id) > 40 for node in brokers):
        raise Skip
    finish_moves(world)
    world.await_replicas()
    folder = lay_out(world, {"topic.yaml": declare("KafkaTopic", topic, replicas=target.replication + 1)})

    with at_its_word(world, worst, "none"):
        done = world.tool("apply", "-f", folder)
        if not done.is_ok and "corrupt" in done.text:
            return
        if not done.is_ok:
            raise Violation("apply-failed", done.text)
        target.replication += 1
    world.insist("metadata", world.refresh)
