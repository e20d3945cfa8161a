"""A script: the layout of a cluster and the steps to run on it, one per line as `name key=value ...`."""
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict, dataclass
from typing import Any

Value = int | str
Action = Callable[..., None]

#: Nodes are named by their role for the topic that was used last, so that a script survives other elections.
#: A written script can also name the `coordinator` of the consumer group.
NODES = ["leader", "leader", "follower", "last", "controller"]
TOPICS = ["a", "b"]


class Skip(Exception):
    """The step does not apply in this state, and has changed nothing."""


@dataclass(frozen=True)
class Step:
    action: Action
    #: The step occurs in the seeds that enable this feature; in all seeds if it is None.
    feature: str | None
    #: 0: no seed draws it, so it changes no script. `search.add_overlap` and `add_defaults` insert those.
    weight: int
    #: The values of each argument. A script may omit the first.
    choices: Mapping[str, Sequence[Value]]


STEPS: dict[str, Step] = {}


def step(feature: str | None, weight: int, **choices: Sequence[Value]) -> Callable[[Action], Action]:
    """Registers `action(world, **arguments)` under its name."""
    def register(action: Action) -> Action:
        STEPS[action.__name__] = Step(action, feature, weight, choices)
        return action
    return register


@dataclass(frozen=True)
class Layout:
    #: 3: nodes 1 to 3 are both brokers and controllers. 1: node 1 is only a controller.
    controllers: int = 3
    nodes: int = 3
    disk_mib: int = 48
    last_disk_mib: int = 48
    #: Log directories of each broker, on one file system.
    directories: int = 1
    #: Of the bucket, if a step needs one: `directory`, or `s3`, which excludes cuts.
    store: str = "directory"
    #: 1: every append is flushed, which goes through the journal.
    synced: int = 0
    #: Of the brokers' disks: `tmpfs`, or `ext4`, where a power cut loses what was not synced.
    fs: str = "tmpfs"
    #: 1: appends are held back at any rate, which takes one log directory on ext4.
    holds: int = 0
    #: 1: an authorizer, and SCRAM between the brokers. Steps and tools are super users.
    secured: int = 0
    offsets_replicas: int = 3
    #: What a follower fetches at a time. With 1, a few records keep it behind for a while.
    fetch_kib: int = 1024
    #: If a step needs a bucket. `off`: only tiered topics are in it. `often`: a restore point every second.
    #: `rare`: only those that a step or a stop asks for.
    backup: str = "off"
    #: 1: the nodes have the minimum memory budget.
    min_memory: int = 0
    #: 1: the clients of `overload` run beside all steps.
    pressure: int = 0
    #: 1: a step can delay the syncs of the nodes.
    slow_disks: int = 0
    #: 1: a step can delay look-ups, and delay or drop packets between nodes. Like cuts, it excludes `s3`.
    slow_network: int = 0
    #: 1: no file or topic sets a replication factor or a min ISR, and undelete has its default.
    defaults: int = 0
    #: With `defaults`: so many of the last nodes join only later.
    late: int = 0


@dataclass(frozen=True)
class Call:
    name: str
    arguments: Mapping[str, Value]

    def __str__(self) -> str:
        choices = STEPS[self.name].choices
        return _line(self.name, {key: value for key, value in self.arguments.items() if value != choices[key][0]})


@dataclass(frozen=True)
class Script:
    layout: Layout
    calls: Sequence[Call]

    def __str__(self) -> str:
        layout = {key: value for key, value in asdict(self.layout).items() if value != getattr(Layout, key)}
        return "\n".join([_line("cluster", layout), *map(str, self.calls)]) + "\n"

    @classmethod
    def parse(cls, text: str) -> Script:
        layout, calls = Layout(), []
        for line in text.splitlines():
            if not (words := line.partition("#")[0].split()):
                continue
            name, arguments = words[0], dict(map(_argument, words[1:]))
            if name == "cluster" and arguments.keys() <= asdict(layout).keys():
                layout = Layout(**arguments)
            elif name in STEPS and arguments.keys() <= STEPS[name].choices.keys():
                calls.append(Call(name, {key: values[0] for key, values in STEPS[name].choices.items()} | arguments))
            else:
                raise ValueError(f"unknown step or argument: {line}")
        return cls(layout, calls)


def _line(name: str, arguments: Mapping[str, Value]) -> str:
    return " ".join([name, *(f"{key}={value}" for key, value in arguments.items())])


def _argument(word: str) -> tuple[str, Any]:
    key, _, value = word.partition("=")
    return key, int(value) if value.removeprefix("-").isdigit() else value
