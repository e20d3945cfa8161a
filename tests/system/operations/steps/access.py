"""ACLs and a quota of one tenant, and a policy that protects a topic."""
from collections.abc import Callable

from harness.probe import Refused

from .. import checks
from ..client import POLICY_VIOLATION, TOPIC, Client, ok
from ..deployment import TENANT
from ..model import PROTECTED, Topic, Violation
from ..script import TOPICS, Skip, step
from ..world import CUTS, World
from .topics import await_policy, configure_broker

LITERAL, READ, ALLOW = 3, 3, 3


def set_acl(world: World, name: str, is_allowed: bool) -> None:
    acl = {"ResourceType": TOPIC, "ResourceName": name, "Principal": f"User:{TENANT}", "Host": "*"}
    rule = {"Operation": READ, "PermissionType": ALLOW}

    def create() -> None:
        ok("CreateAcls", world.client.change(30, 3, Creations=[acl | rule | {"ResourcePatternType": LITERAL}])["Results"][0])

    def delete() -> None:
        pattern = {f"{key}Filter": value for key, value in (acl | {"PatternType": LITERAL}).items()}
        ok("DeleteAcls", world.client.change(31, 3, Filters=[pattern | rule])["FilterResults"][0])

    world.need_controller()
    world.insist("access", create if is_allowed else delete)


def set_tenant_quota(world: World, rate: int | None) -> None:
    entry = {"Entity": [{"EntityType": "user", "EntityName": TENANT}],
             "Ops": [{"Key": "producer_byte_rate", "Value": rate or 0, "Remove": rate is None}]}
    world.need_controller()
    world.insist("access", lambda: ok("AlterClientQuotas", world.client.change(49, 1, Entries=[entry])["Entries"][0]))


def restore_access(world: World) -> None:
    """The operator sets the model's ACLs and quota again."""
    if world.deployment.layout.secured:
        for name in TOPICS:
            set_acl(world, name, name in world.model.readable)
        set_tenant_quota(world, world.model.quota)


def is_rejected(request: Callable[[], object]) -> bool:
    try:
        request()
    except Refused as error:
        if error.code != POLICY_VIOLATION:
            raise
        return True
    return False


def try_removal(client: Client, topic: Topic, how: str) -> bool:
    """Tries to remove the records of a protected topic. Returns whether the policy has prevented that."""
    def delete() -> None:
        ok("DeleteTopics", client.change(20, 6, Topics=[{"Name": topic.name}], TimeoutMs=20_000)["Responses"][0])

    def empty() -> None:
        topics = [{"Name": topic.name, "Partitions": [{"PartitionIndex": 0, "Offset": -1}]}]
        response = client.call(client.leader(topic.name, 0).address, 21, 2, Topics=topics, TimeoutMs=2000)
        ok("DeleteRecords", response["Topics"][0]["Partitions"][0])

    def shorten() -> None:
        # Less would be invalid beside a tiered topic's local.retention.ms, whatever the policy says.
        client.alter_configs(TOPIC, topic.name, {"retention.ms": "500"})

    return is_rejected({"delete": delete, "empty": empty, "shorten": shorten}[how])


@step("access", 4, topic=TOPICS, access=["grant", "grant", "revoke"])
def change_acl(world: World, topic: str, access: str) -> None:
    if not world.deployment.layout.secured or (topic in world.model.readable) == (access == "grant"):
        raise Skip
    set_acl(world, topic, access == "grant")
    world.model.readable ^= {topic}
    checks.access(world)


@step("access", 2, rate=[1 << 20, 1 << 24])
def change_quota(world: World, rate: int) -> None:
    if not world.deployment.layout.secured:
        raise Skip
    set_tenant_quota(world, rate)
    world.model.quota = rate
    checks.access(world)


@step("policies", 4, topic=TOPICS)
def protect(world: World, topic: str) -> None:
    """Until a step needs to delete something."""
    world.topic(topic)
    if world.model.protected:
        raise Skip
    configure_broker(world, "", {PROTECTED: topic})
    await_policy(world)


@step("policies", 3, removal=["delete", "empty", "shorten"])
def trust_protection(world: World, removal: str) -> None:
    topic = world.topic(world.model.protected or "")
    # A leader that is cut off has not heard of the policy, and retention deletes nothing of a compacted topic.
    if world.has_fault({*CUTS, "freeze"}) or (topic.is_compacted and removal != "delete"):
        raise Skip
    world.need_controller()

    def attempt() -> bool:
        await_policy(world)
        return try_removal(world.client, topic, removal)

    if not world.insist("policy", attempt):
        raise Violation("unprotected", f"the policy protects {topic.name}, and has allowed this: {removal}")
