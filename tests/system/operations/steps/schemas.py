"""Clients register schemas. Every broker then serves each under its id, and no id is given twice."""
from harness.node import free_ports
from registry.scenarios.lab import LISTENER, Api, avro

from ..model import Violation
from ..script import step
from ..world import HEAL_AFTER_SECONDS, World

SUBJECT = "orders-value"


class Registry:
    def __init__(self, world: World) -> None:
        self.apis: dict[int, Api] = {}
        #: The acknowledged ids and schemas, in the order of their versions.
        self.versions: list[tuple[int, str]] = []


def enable(world: World) -> None:
    """Before the brokers start. The registry creates its topic with the first schema."""
    for node in world.deployment.brokers():
        port = 8081 if world.deployment.cluster.net else free_ports(1, node.host)[0]
        world.part(Registry).apis[node.id] = Api(node.host, port, timeout=HEAL_AFTER_SECONDS)
        world.deployment.configure(node, {LISTENER: f"{node.host}:{port}"})


@step("registry", 4, broker=[0, 1, 2])
def register(world: World, broker: int) -> None:
    """A repeated registration returns the first one's id, so a retry makes its outcome known."""
    registry, nodes = world.part(Registry), world.sound_brokers()
    api, schema = registry.apis[nodes[broker % len(nodes)].id], avro(f"f{len(registry.versions)}")
    number = world.insist("register", lambda: api.register(SUBJECT, schema))
    if number in dict(registry.versions):
        raise Violation("schema-id-reused", f"{schema} has the id {number} of {dict(registry.versions)[number]}")
    registry.versions.append((number, schema))
    check(world)


def check(world: World) -> None:
    """A broker may fail to respond for a while, but its first response must be complete."""
    registry = world.part(Registry)
    wanted = {(SUBJECT, version): entry for version, entry in enumerate(registry.versions, 1)}
    for node in world.sound_brokers() if wanted else []:
        if (found := world.insist("schemas", registry.apis[node.id].versions)) != wanted:
            raise Violation("schemas-differ", f"broker {node.id} has {found}, not {wanted}")
