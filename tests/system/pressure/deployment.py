"""Three combined nodes of Vltava or of Apache Kafka, and the requests that set a case up."""
import resource
import shutil
import subprocess
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

from harness import packages, probe
from harness.bench_cluster import ThreeKafka
from harness.cluster import Cluster, Node
from harness.node import NotRun, free_ports, properties, until

from . import cgroups, wire
from .wire import Address, Request

NODES = (1, 2, 3)
#: The node that all pressures aim at.
TARGET = 1
KAFKA = "kafka"
SETUP_SECONDS = 180
GROUP, TRANSACTION = 0, 1

#: Vltava's defaults for three nodes, and the shipped file's backlog, which Kafka needs to be told.
SETTINGS = {"default.replication.factor": "3", "min.insync.replicas": "2", "transaction.state.log.min.isr": "2",
            "share.coordinator.state.topic.replication.factor": "3", "share.coordinator.state.topic.min.isr": "2",
            "socket.listen.backlog.size": "1024"}
HTTP = build_opener(ProxyHandler({}))


def retry[T](action: Callable[[], T], seconds: float = SETUP_SECONDS) -> T:
    deadline = time.monotonic() + seconds
    while True:
        try:
            return action()
        except OSError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.1)


class Deployment(ABC):
    """Pressures and conditions change `settings` and `launchers` before `start`."""

    def __init__(self, directory: Path, cleanup: ExitStack, addresses: dict[int, Address], controllers: dict[int, int]) -> None:
        self.directory = directory
        #: What is added before `start` is undone after the nodes have ended.
        self.cleanup = cleanup
        self.addresses = addresses

        self.settings = {node: dict(SETTINGS) for node in NODES}
        self.launchers: dict[int, list[str]] = {node: [] for node in NODES}
        self.ports = {node: {"PLAINTEXT": addresses[node][1], "CONTROLLER": controllers[node]} for node in NODES}
        self.cgroups: dict[tuple[int, str], cgroups.Cgroup] = {}
        #: Nodes that are slow on purpose. The quiet topic has no replica there.
        self.slow_nodes: set[int] = set()

    @property
    def target(self) -> Address:
        return self.addresses[TARGET]

    @property
    def bootstrap(self) -> str:
        return ",".join(f"{host}:{port}" for host, port in self.addresses.values())

    @abstractmethod
    def start(self, seconds: float = SETUP_SECONDS) -> None: ...

    @abstractmethod
    def start_node(self, node: int) -> None:
        """Does not wait for it."""

    @abstractmethod
    def is_alive(self, node: int) -> bool: ...

    @abstractmethod
    def pid(self, node: int) -> int: ...

    @abstractmethod
    def data(self, node: int) -> Path: ...

    @abstractmethod
    def log(self, node: int) -> Path: ...

    def as_vltava(self, feature: str) -> VltavaNodes:
        if not isinstance(self, VltavaNodes):
            raise NotRun(f"Kafka has no built-in {feature}")
        return self

    def configure(self, settings: dict[str, str]) -> None:
        for own in self.settings.values():
            own.update(settings)

    def use_names(self, names: dict[int, str], listeners: str) -> None:
        """For nodes on hosts of their own, with `listeners` on the ports 9092 and 9093."""
        voters = ",".join(f"{node}@{name}:9093" for node, name in names.items())
        for node, name in names.items():
            self.addresses[node] = (name, 9092)
            self.settings[node] |= {"listeners": listeners, "controller.quorum.voters": voters,
                                    "advertised.listeners": f"PLAINTEXT://{name}:9092,CONTROLLER://{name}:9093"}

    def add_listener(self, protocol: str) -> Address:
        """Returns the target's address."""
        for node, (host, _) in self.addresses.items():
            self.ports[node][protocol], = free_ports(1, host)
            listeners = ",".join(f"{name}://{host}:{port}" for name, port in self.ports[node].items())
            self.settings[node] |= {"listeners": listeners, "advertised.listeners": listeners}
        return self.target[0], self.ports[TARGET][protocol]

    def cgroup(self, node: int, controller: str) -> cgroups.Cgroup:
        """A group that the node starts in. With version 2 it has one for all controllers."""
        parent = cgroups.find_parent(controller)
        key = (node, "" if parent.is_v2 else controller)
        if key not in self.cgroups:
            self.cgroups[key] = self.cleanup.enter_context(parent.child())
            self.launchers[node] += self.cgroups[key].launcher

        group = self.cgroups[key]
        if group.is_v2 and controller not in ["freezer", *group.read("cgroup.controllers").split()]:
            raise NotRun(f"{group.path.parent} does not delegate the {controller} controller")
        return group

    def request(self, request: Request, address: Address | None = None) -> probe.Reader:
        return probe.ask(address or self.target, request.key, request.version, request.body, SETUP_SECONDS, request.is_flexible)

    def create_topic(self, name: str, replicas: Sequence[Sequence[int]], configs: dict[str, str] | None = None) -> None:
        """`replicas` has a row for each partition, with the leader first. Returns when the leaders serve it."""
        wire.check_named("CreateTopics", self.request(wire.create_topic(name, replicas, configs or {})))
        last_partitions = {nodes[0]: partition for partition, nodes in enumerate(replicas)}
        retry(lambda: [probe.offset(self.addresses[node], name, partition) for node, partition in last_partitions.items()])
        until(lambda: all(name in probe.metadata(address, [name], SETUP_SECONDS)[2] for address in self.addresses.values()),
              SETUP_SECONDS, f"the topic {name} on all nodes", pause=0.05)

    def fill(self, topic: str, partitions: Iterable[int], batch: bytes, count: int = 1) -> None:
        request = wire.produce(topic, partitions, batch, acks=-1)
        for _ in range(count):
            retry(lambda: wire.check_produce(self.request(request)))

    def find_coordinator(self, key: str, kind: int = GROUP) -> Address:
        def find() -> Address:
            response = self.request(Request(10, 2, probe.string(key) + bytes([kind])))
            wire.check("FindCoordinator", response.take("ih")[1])
            response.string()
            return self.addresses[response.take("i")]
        return retry(find)

    def choose_key(self, prefix: str, kind: int = GROUP) -> str:
        """A group id or transactional id that the target coordinates, if it coordinates any."""
        keys = (f"{prefix}-{number}" for number in range(50))
        return next((key for key in keys if self.find_coordinator(key, kind) == self.target), prefix)

    def read_io(self, counter: str) -> int:
        """A counter of the target, from /proc/PID/io."""
        lines = Path(f"/proc/{self.pid(TARGET)}/io").read_text().splitlines()
        return int(dict(line.split(": ") for line in lines)[counter])

    def remove_data(self) -> None:
        for path in [*map(self.data, NODES), self.directory / "bucket"]:
            shutil.rmtree(path, ignore_errors=True)


class VltavaNodes(Deployment):
    def __init__(self, directory: Path, cleanup: ExitStack, binary: str) -> None:
        self.cluster = Cluster.make(directory, combined=3, program=binary, namespaces=False)
        nodes = self.cluster.nodes.values()
        super().__init__(directory, cleanup, {node.id: node.address for node in nodes},
                         {node.id: node.controller_address[1] for node in nodes})

        self.http = {node.id: (node.host, free_ports(1, node.host)[0]) for node in nodes}
        for node, (host, port) in self.http.items():
            self.settings[node]["vltava.http.listener"] = f"{host}:{port}"

    def start(self, seconds: float = SETUP_SECONDS) -> None:
        for node in self.cluster.nodes.values():
            node.row["host"], node.row["port"] = self.addresses[node.id]
            settings = properties(node.config) | self.settings[node.id]
            node.config.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        self.cluster.format()

        self.cleanup.callback(self.remove_data)
        for node in self.cluster.nodes.values():
            self.cleanup.callback(node.kill)
            self.start_node(node.id)
        self.cluster.up(seconds)

    def start_node(self, node: int) -> None:
        self.cluster.node(node).start(self.launchers[node])

    def is_alive(self, node: int) -> bool:
        return self.cluster.node(node).alive()

    def pid(self, node: int) -> int:
        return self.cluster.node(node).pid

    def data(self, node: int) -> Path:
        return self.cluster.node(node).data

    def log(self, node: int) -> Path:
        return self.cluster.node(node).folder / "console.log"

    def add_broker(self, number: int, host: str, launcher: list[str]) -> None:
        """Formats a broker-only node on a host of its own, for `start_node`. Needs `start`."""
        folder = self.cluster.folder / f"node-{number}"
        folder.mkdir()
        node = Node(self.cluster, {"id": number, "roles": "broker", "host": host, "port": 9092, "folder": str(folder), "data": str(folder / "data")})
        listener = f"PLAINTEXT://{host}:9092"
        settings = properties(self.cluster.node(TARGET).config) | {
            "node.id": number, "process.roles": node.roles, "log.dirs": node.data, "listeners": listener, "advertised.listeners": listener}
        node.config.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))

        self.cluster.nodes[number], self.launchers[number] = node, launcher
        self.cluster.format()
        self.cleanup.callback(shutil.rmtree, node.data, ignore_errors=True)
        self.cleanup.callback(node.kill)

    def add_bucket(self) -> None:
        (self.directory / "bucket").mkdir(exist_ok=True)
        self.configure({"vltava.remote.storage.url": f"file://{self.directory}/bucket"})

    def run_tool(self, *words: str, launcher: Sequence[str] = ()) -> str:
        done = subprocess.run([*launcher, self.cluster.program, *words, "--bootstrap-server", self.bootstrap],
                              capture_output=True, text=True, timeout=SETUP_SECONDS, check=False)
        if done.returncode:
            raise OSError(f"vltava {' '.join(words)}: {done.stdout[-300:]}{done.stderr[-300:]}")
        return done.stdout

    def get(self, node: int, path: str) -> tuple[int | None, str]:
        """The status is None without a response in 5 s."""
        host, port = self.http[node]
        try:
            with HTTP.open(f"http://{host}:{port}{path}", timeout=5) as response:
                return response.status, response.read().decode()
        except HTTPError as error:
            return error.code, error.read().decode()
        except OSError as error:
            return None, str(error)

    def read_metrics(self, node: int) -> dict[str, float]:
        status, text = self.get(node, "/metrics?detail=node")
        if status != 200:
            raise OSError(f"/metrics of node {node}: {status} {text}")
        rows = (line.rpartition(" ") for line in text.splitlines() if line.startswith("vltava_"))
        return {name: float(value) for name, _, value in rows}

    def read_overloaded(self, node: int) -> set[str]:
        return {name.split('"')[1] for name, value in self.read_metrics(node).items() if name.startswith("vltava_overloaded{") and value}


class KafkaNodes(Deployment):
    def __init__(self, directory: Path, cleanup: ExitStack) -> None:
        packages.need("java", "mvn")
        self.three = ThreeKafka(directory)
        super().__init__(directory, cleanup, self.three.addresses(), self.three.controllers)

    def start(self, seconds: float = SETUP_SECONDS) -> None:
        self.cleanup.callback(self.remove_data)
        self.cleanup.callback(self.three.stop)
        for node in NODES:
            self.start_node(node)

        def list_each_other() -> bool:
            return all(len(probe.metadata(address, [])[0]) == len(NODES) for address in self.addresses.values())
        until(lambda: retry(list_each_other, seconds), seconds, "all brokers of Kafka", pause=0.2)

    def start_node(self, node: int) -> None:
        # The last process may remain as a zombie.
        (self.directory / str(node) / "kafka.pid").unlink(missing_ok=True)
        self.three.start_node(node, self.settings[node], self.launchers[node])

    def is_alive(self, node: int) -> bool:
        return not self.three._ended(node)

    def pid(self, node: int) -> int:
        return self.three.pid_of(node)

    def data(self, node: int) -> Path:
        return self.directory / str(node) / "data"

    def log(self, node: int) -> Path:
        return self.directory / str(node) / "logs" / "server.log"


def lay_out(server: str, directory: Path, cleanup: ExitStack) -> Deployment:
    """`server` is the path of a binary, or `KAFKA`."""
    # For the thousands of connections of a pressure.
    _, descriptors_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors_max, descriptors_max))

    directory.mkdir(parents=True, exist_ok=True)
    return KafkaNodes(directory, cleanup) if server == KAFKA else VltavaNodes(directory, cleanup, server)
