"""Topics that exist within one step, and that the model does not know."""
from collections.abc import Collection, Mapping, Sequence

from .client import TOPIC, Address, ok
from .model import Pending
from .steps.mirror import Copy
from .steps.topics import TOPIC_EXISTS, remove_topics
from .world import SCRATCH, World


class Scratch:
    def __init__(self, world: World) -> None:
        self.world = world
        self.count = 0

    def name(self) -> str:
        self.count += 1
        return f"{SCRATCH}{self.count}"

    def create(self, name: str = "", assignments: Sequence[Sequence[int]] = (), configs: Mapping[str, str] | None = None) -> str:
        """By default with one partition on two brokers."""
        name, brokers = name or self.name(), [node.id for node in self.world.sound_brokers()]
        assignments = assignments or [[brokers[(self.count + n) % len(brokers)] for n in range(2)]]
        row = {"Name": name, "NumPartitions": -1, "ReplicationFactor": -1,
               "Assignments": [{"PartitionIndex": index, "BrokerIds": list(ids)} for index, ids in enumerate(assignments)],
               "Configs": [{"Name": key, "Value": value} for key, value in (configs or {}).items()]}

        def attempt() -> None:
            created, = self.world.client.change(19, 7, Topics=[row], timeoutMs=20_000)["Topics"]
            if created["ErrorCode"] != TOPIC_EXISTS:
                ok("CreateTopics", created)

        self.world.insist("create", attempt)
        self._await_topics([name], True)
        return name

    def config(self, topic: str, key: str, at: Address | None = None) -> str:
        return self.world.client.configs(at, TOPIC, topic, [key])[key]

    def await_metadata(self) -> None:
        """Until every broker has all that the controller has accepted so far: each applies the changes in order."""
        def compare() -> None:
            for node in self.world.sound_brokers():
                if self.config(topic, key, node.address) != value:
                    raise Pending("config-differs", f"broker {node.id} lacks the last change of {topic}")

        self.count += 1
        topic, key, value = f"{SCRATCH}clock", "max.message.bytes", str(1_000_000 + self.count)
        if topic not in self.world.insist("metadata", self.world.client.metadata).topics:
            self.create(topic)
        self.world.insist("configs", lambda: self.world.client.alter_configs(TOPIC, topic, {key: value}))
        self.world.insist("configs", compare)

    def clear(self) -> None:
        """A mirror keeps what its source has deleted, and would not be promoted with it."""
        self.remove([name for name in self.world.insist("metadata", self.world.client.metadata).topics if name.startswith(SCRATCH)])
        if self.world.has_part(Copy) and (copy := self.world.part(Copy)).exists and copy.node.alive():
            copy.tool("topics", "--delete", "--if-exists", "--topic", f"{SCRATCH}.*")

    def remove(self, names: Collection[str]) -> None:
        topics = self.world.insist("metadata", self.world.client.metadata).topics
        remove_topics(self.world, [topics[name].id for name in names])
        self._await_topics(names, False)

    def _await_topics(self, names: Collection[str], exist: bool) -> None:
        def compare() -> None:
            for node in self.world.sound_brokers():
                topics = self.world.client.metadata(node.address).topics
                if any((name in topics) != exist for name in names):
                    raise Pending("topics-differ", f"broker {node.id} {'lacks' if exist else 'still has'} one of {names}")
        self.world.insist("metadata", compare)
