"""Clusters that leave replication to the defaults: brokers join one by one, and disks are lost without warning."""
from contextlib import suppress

from clients.reported import wire

from .. import checks
from ..client import encode
from ..model import DEFAULT_REPLICAS, Partition
from ..script import NODES, TOPICS, Skip, step
from ..world import World, micros
from .disks import can_lose_replica, clear, repair
from .load import LOADS, concurrent_clients
from .nodes import fail
from .placement import finish_moves
from .producers import Producers, new_records

#: The other steps assume three brokers, so the waiting nodes join before them.
ON_FEW_BROKERS = ["produce", "erase_key", "produce_in_transaction", "end_transaction", "commit_offset", "register", "create",
                  "delete", "undelete", "purge", "set_retention", "delete_records", "verify", "join_broker", "lose_disk"]


def hold_back(world: World) -> None:
    deployment = world.deployment
    late = sorted(deployment.nodes)[len(deployment.nodes) - deployment.layout.late:]
    deployment.waiting = [deployment.nodes.pop(number) for number in late]


def join_all(world: World) -> None:
    while world.deployment.waiting:
        join_broker(world, "none", "none")


@step("defaults", 0, crash=["none", "last", "leader", "controller"], load=LOADS)
def join_broker(world: World, crash: str, load: str) -> None:
    """Nobody runs a command, and the topics gain a replica. Meanwhile a node may be killed and started."""
    deployment = world.deployment
    if not deployment.waiting:
        raise Skip
    with concurrent_clients(world, load):
        node = deployment.waiting.pop(0)
        deployment.nodes[node.id] = node
        world.start([node])
        if crash != "none":
            with suppress(Skip):
                world.kill(crashed := world.node(crash))
                world.start([crashed])
        checks.growth(world)

    world.await_replicas()
    checks.data(world)


def write_once(world: World, partition: Partition) -> None:
    """With acks=all and no retry. The record is promised only if it is acknowledged."""
    producers = world.part(Producers)
    name = producers.name("once")
    (record,), began = new_records(world, partition, name, [name]), micros()
    with suppress(OSError):
        record.offset = producers.send(partition, encode([record], 20, wire.Producer()), -1)[0]
    record.sent = began, micros()


@step("defaults", 0, topic=TOPICS, node=NODES, followers=["running", "stopped"])
def lose_disk(world: World, topic: str, node: str, followers: str) -> None:
    """The node is killed, and returns empty. `stopped`: it is the leader, and its followers stop first, so it alone
    would have a record that it acknowledged then."""
    deployment, partition = world.deployment, world.partition(topic, 0)
    if not can_lose_replica(world) or world.leaving:
        raise Skip
    repair(world)
    finish_moves(world)
    world.await_replicas()
    target = world.node("leader" if followers == "stopped" else node)
    others = [deployment.nodes[number] for number in partition.replicas if number != target.id]
    # Two replicas cannot survive that, and only a quorum can shrink the ISR.
    can_stop = len(partition.replicas) >= DEFAULT_REPLICAS and not any(other.controller for other in [target, *others])
    if not target.broker or (target.controller and deployment.waiting):
        raise Skip

    world.model.allow_purge()
    for other in others if followers == "stopped" and can_stop and not world.model.is_auto else []:
        fail(world, other, "stop")
        write_once(world, partition)

    fail(world, target, "kill")
    clear(deployment.disks[target.id])
    clear(target.data)
    deployment.format(target)
    world.await_replicas()
    checks.data(world)
