"""The processes of one run, their small disks, and the command-line tools. Needs root."""
import os
import shutil
import subprocess
import threading
import urllib.error
import urllib.request
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from harness import disk
from harness.cluster import UNSET_REPLICATION, Cluster, Node, find_program
from harness.node import CLUSTER_ID, Vltava, free_ports, properties

from . import slow
from .script import Layout

#: Timers are short, so that a pause of seconds outlasts each of them. Failure detection has its defaults.
SETTINGS = {
    "auto.create.topics.enable": "false",
    "vltava.balancer.dead.broker.ms": "3000",
    "replica.lag.time.max.ms": "4000",
    "log.retention.check.interval.ms": "500",
    "log.segment.delete.delay.ms": "500",
    "log.cleaner.backoff.ms": "300",
    "log.cleaner.dedupe.buffer.size": str(4 << 20),
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": "500",
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "2",
    "share.coordinator.state.topic.num.partitions": "2",
    "group.share.assignment.interval.ms": "0",
    "remote.log.manager.task.interval.ms": "300",
}
#: Unless the layout has `defaults`.
CHOICES = {"vltava.topic.undelete.ms": "3600000", "share.coordinator.state.topic.replication.factor": "3", "min.insync.replicas": "1"}
TOOL_SECONDS = 300
MIN_BUDGET_BYTES = 64 << 20
AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS;User:broker",
    "vltava.http.page.anonymous": "acls",
    "vltava.registry.anonymous": "acls",
}
#: The only user who is no super user, and the password of all users.
TENANT, PASSWORD = "alice", "only-for-this-test"


class Output(NamedTuple):
    is_ok: bool
    stdout: str
    #: Both streams.
    text: str


def run(*words: object, seconds: float | None = None) -> Output:
    """After `seconds` the operator gives up waiting, which counts as a refusal."""
    try:
        done = subprocess.run([find_program(), *map(str, words)], capture_output=True, text=True, stdin=subprocess.DEVNULL,
                              timeout=seconds or TOOL_SECONDS, check=False)
    except subprocess.TimeoutExpired as error:
        if seconds is None:
            raise
        return Output(False, "", ((error.stdout or b"") + (error.stderr or b"")).decode() + f"(interrupted after {seconds} s)")
    return Output(done.returncode == 0, done.stdout, (done.stdout + done.stderr).strip())


def size(path: os.PathLike[str]) -> int:
    """Of the files under `path`, which a node may be deleting, without preallocated space."""
    total = 0
    try:
        with os.scandir(path) as entries:
            for entry in entries:
                total += size(entry) if entry.is_dir() else entry.stat().st_size
    except OSError:
        pass
    return total


class Deployment:
    """Each broker has a file system of its own, in memory: it can be filled, and its fsync does not wait for other
    programs. The metadata directories are apart from those, and lose nothing in a power cut."""

    def __init__(self, folder: Path, layout: Layout, has_cuts: bool, stack: ExitStack) -> None:
        self.folder, self.layout, self.stack = folder, layout, stack
        has_namespaces = has_cuts or bool(layout.slow_network)
        combined = 3 if layout.controllers == 3 else 0
        self.scratch = self.mount("scratch", 2048)
        self.settings = SETTINGS | (UNSET_REPLICATION if layout.defaults else CHOICES)
        self.cluster = Cluster.make(folder / "cluster", combined, layout.controllers - combined,
                                    layout.nodes - layout.controllers, changes=self.settings, namespaces=has_namespaces,
                                    data=lambda number: self.scratch / f"metadata-{number}")
        #: Without the decommissioned ones, and those that wait.
        self.nodes: dict[int, Node] = dict(self.cluster.nodes)
        #: Formatted, and not started yet.
        self.waiting: list[Node] = []
        #: Those of ext4, by their mount point.
        self.devices: dict[Path, disk.Disk] = {}
        #: Held while a disk is not mounted, and while the use of disks is sampled.
        self.mounts = threading.Lock()
        self.disks = {node.id: self.add_disk(f"disk-{node.id}", layout.last_disk_mib if node.id == layout.nodes else layout.disk_mib)
                      for node in self.brokers()}
        stack.callback(self._kill_all)
        self.slow_disks = slow.Disks(self.cluster) if layout.slow_disks else None
        self.names = slow.Names(self.cluster) if layout.slow_network else None
        self.links = slow.Links(self.cluster) if layout.slow_network else None
        for node in self.nodes.values():
            (node.row["http_port"],) = [9644] if has_namespaces else free_ports(1, node.host)
            self.configure(node, {"vltava.http.listener": f"{node.host}:{node.row['http_port']}", "metadata.log.dir": node.data})
            if node.broker:
                self._configure_broker(node)
            if layout.secured:
                self.configure(node, AUTHORIZER | {"delegation.token.secret.key": PASSWORD})
            if layout.secured and has_namespaces:
                # The nodes do not authenticate, and the voters name only the controllers' hosts.
                self.configure(node, {"vltava.controller.allowed.hosts": ",".join(broker.host for broker in self.brokers())})
            if self.names:
                self.configure(node, {"controller.quorum.voters": self.names.voters})
            if layout.synced:
                self.configure(node, {"log.flush.interval.messages": 1})
            if layout.min_memory:
                self.configure(node, {"vltava.memory.budget.bytes": MIN_BUDGET_BYTES})
        #: The highest use of each disk since its entry was reset, in percent.
        self.peaks = dict.fromkeys(self.disks, 0.0)
        stop = threading.Event()
        watcher = threading.Thread(target=self._watch, args=[stop])
        watcher.start()
        stack.callback(watcher.join)
        stack.callback(stop.set)

    def mount(self, name: str, mib: int) -> Path:
        path = self.folder / name
        path.mkdir()
        disk.run("mount", "-t", "tmpfs", "-o", f"size={mib}m", "tmpfs", path)
        self.stack.callback(disk.run, "umount", "--lazy", path)
        return path

    def add_disk(self, name: str, mib: int) -> Path:
        if self.layout.fs == "tmpfs":
            return self.mount(name, mib)

        (self.scratch / name).mkdir()
        device = disk.Disk(self.scratch / name, mib << 20, self.folder / name)
        self.stack.callback(disk.run, "umount", "--lazy", device.root)
        self.devices[device.root] = device
        return device.root

    def write_back(self) -> None:
        """What the kernel does within half a minute."""
        for root in self.devices:
            disk.run("sync", "--file-system", root)

    def cut_power(self, machines: Mapping[Path, Node | Vltava]) -> None:
        """Of the processes and their disks at once. The disks are back when it returns. On tmpfs it is a kill."""
        devices = [self.devices[root] for root in machines if root in self.devices]
        disk.halt([node.pid for node in machines.values() if node.alive()])
        for device in devices:
            device.cut()
        for node in machines.values():
            node.kill()

        with self.mounts:
            for device in devices:
                device.reboot()

    def _configure_broker(self, node: Node) -> None:
        self.configure(node, {
            "log.dirs": ",".join(map(str, self.log_dirs(node.id))),
            "replica.fetch.max.bytes": self.layout.fetch_kib << 10,
            "vltava.http.page": "true",
            "vltava.http.page.writes": "true",
        })
        if not self.layout.defaults:
            self.configure(node, {"offsets.topic.replication.factor": self.layout.offsets_replicas})
        if self.layout.holds:
            self.configure(node, {"vltava.log.hold.appends.min.rate": 0})
        node.row["replication_port"] = node.address[1]
        if not self.layout.secured:
            return

        (port,) = [9094] if self.cluster.net else free_ports(1, node.host)
        node.row["replication_port"] = port
        listeners = f"{properties(node.config)['listeners']},INTERNAL://{node.host}:{port}"
        module = "org.apache.kafka.common.security"
        self.configure(node, {
            "listeners": listeners,
            "advertised.listeners": listeners,
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,INTERNAL:SASL_PLAINTEXT",
            "inter.broker.listener.name": "INTERNAL",
            "sasl.enabled.mechanisms": "SCRAM-SHA-256,PLAIN",
            "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-256",
            "listener.name.internal.scram-sha-256.sasl.jaas.config":
                f'{module}.scram.ScramLoginModule required username="broker" password="{PASSWORD}";',
            "listener.name.internal.plain.sasl.jaas.config": f'{module}.plain.PlainLoginModule required user_{TENANT}="{PASSWORD}";',
        })

    def _kill_all(self) -> None:
        for node in self.cluster.nodes.values():
            node.kill()
        self.cluster.down()

    def _watch(self, stop: threading.Event) -> None:
        while not stop.wait(0.05):
            with self.mounts:
                for number in self.disks:
                    self.peaks[number] = max(self.peaks[number], self.used_percent(number))

    def brokers(self) -> list[Node]:
        return [node for node in self.nodes.values() if node.broker]

    def servers(self) -> str:
        return ",".join(f"{node.host}:{node.address[1]}" for node in self.brokers())

    def start(self, node: Node) -> None:
        node.start(self.slow_disks.gates[node.id].launcher if self.slow_disks else ())

    def log_dirs(self, number: int) -> list[Path]:
        return [self.disks[number] / f"log-{index}" for index in range(self.layout.directories)]

    def capacity(self, number: int) -> int:
        return shutil.disk_usage(self.disks[number]).total

    def used_percent(self, number: int) -> float:
        usage = shutil.disk_usage(self.disks[number])
        return 100 * (usage.total - usage.free) / usage.total

    def deleted_percent(self, number: int) -> float:
        return 100 * sum(map(size, self.disks[number].glob("log-*/*-delete"))) / self.capacity(number)

    def live_percent(self, number: int) -> float:
        return 100 * size(self.disks[number]) / self.capacity(number) - self.deleted_percent(number)

    @staticmethod
    def configure(node: Node | Vltava, keys: Mapping[str, object]) -> None:
        """Applies from the next start."""
        kept = [line for line in node.config.read_text().splitlines() if line.partition("=")[0] not in keys]
        node.config.write_text("\n".join([*kept, *(f"{key}={value}" for key, value in keys.items())]) + "\n")

    def format(self, node: Node) -> None:
        users = ["--add-scram", f"SCRAM-SHA-256=[name=broker,password={PASSWORD}]"] if self.layout.secured and node.controller else []
        done = run("storage", "format", "-t", CLUSTER_ID, "-c", node.config, "--ignore-formatted", *users)
        if not done.is_ok:
            raise RuntimeError(f"failed to format node {node.id}: {done.text}")

    @staticmethod
    def get(node: Node, path: str) -> tuple[int, str]:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with opener.open(f"http://{node.host}:{node.row['http_port']}{path}", timeout=10) as response:
                return response.status, response.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()
