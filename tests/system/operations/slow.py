"""Slow disks, slow names and real networks, for the nodes of one run. The run must have its own namespaces."""
import errno
import fcntl
import os
import select
import struct
import subprocess
import threading
import time
from collections import deque
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from ipaddress import IPv4Address
from random import Random

from harness.cluster import Cluster, Node, run
from pressure.network import IFF_TUN_NO_PI, OUTSIDE, TUNSETIFF, NameServer, address_of
from pressure.syncs import SyncGate

LINK, TABLE = "slow", 100
#: An IPv6 router that does not exist, and its MAC address.
NO_ROUTER, NO_MAC = "fe80::1", "02:00:00:00:00:01"


class Disks:
    def __init__(self, cluster: Cluster) -> None:
        self.gates = {number: SyncGate(number) for number in cluster.nodes}

    @contextmanager
    def delayed(self, nodes: Collection[Node], seconds: float) -> Iterator[None]:
        for node in nodes:
            self.gates[node.id].delay = seconds
        try:
            yield
        finally:
            for node in nodes:
                self.gates[node.id].delay = 0

    def count_hits(self) -> int:
        return sum(gate.delayed for gate in self.gates.values())


class Names:
    """The nodes find the controllers by name. Brokers advertise addresses, by which the model knows them."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        address = address_of(OUTSIDE, 4)
        run("ip", "address", "add", address, "dev", "lo")
        run("ip", "-n", cluster.net.router, "route", "add", address, "via", cluster.net.outside)
        self.server = NameServer((4,), cluster.folder)

        # It takes each host as a distance from its own subnet.
        subnet = int(IPv4Address(address_of(0, 4)))
        self.server.hosts = {f"node-{node.id}.test": int(IPv4Address(node.host)) - subnet for node in cluster.controllers()}
        self.voters = ",".join(f"{node.id}@node-{node.id}.test:{node.controller_address[1]}" for node in cluster.controllers())

    @contextmanager
    def delayed(self, nodes: Collection[Node], seconds: float, fails: bool = False) -> Iterator[None]:
        self.server.affected, self.server.delay, self.server.fails = {node.id for node in nodes}, seconds, fails
        try:
            yield
        finally:
            self.server.affected = set()

    def count_hits(self) -> int:
        return self.server.hits.total()

    @contextmanager
    def with_silent_ipv6(self, nodes: Collection[Node]) -> Iterator[None]:
        """The names also get IPv6 addresses, which `nodes` prefer, and to which their packets vanish."""
        spaces = {node.id: self.cluster.net.namespace(node.id) for node in nodes}
        for number, space in spaces.items():
            run("ip", "-n", space, "address", "add", address_of(number, 6), "dev", "eth0", "nodad")
            run("ip", "-n", space, "neighbour", "replace", NO_ROUTER, "lladdr", NO_MAC, "dev", "eth0")
            run("ip", "-n", space, "-6", "route", "add", "default", "via", NO_ROUTER, "dev", "eth0")
        self.server.versions = (4, 6)
        try:
            yield
        finally:
            self.server.versions = (4,)
            for number, space in spaces.items():
                run("ip", "-n", space, "-6", "route", "del", "default")
                run("ip", "-n", space, "address", "del", address_of(number, 6), "dev", "eth0")

    def count_ipv6_packets(self) -> int:
        """The unicast packets that the nodes have sent."""
        total = 0
        for number in self.cluster.nodes:
            command = ["nsenter", f"--net=/run/netns/{self.cluster.net.namespace(number)}", "cat", "/proc/net/snmp6"]
            counters = dict(line.split() for line in subprocess.check_output(command, text=True).splitlines())
            total += int(counters["Ip6OutRequests"]) - int(counters["Ip6OutMcastPkts"])
        return total


class Links:
    """The router sends the affected packets between nodes through a TUN device, because not every kernel has netem.
    `pressure.network.Router` does the same for three fixed hosts, and cannot cut links."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.round_trip = 0.0
        self.loss = 0.0
        self.hits = 0

        self.device = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(self.device, TUNSETIFF, struct.pack("16sH22x", LINK.encode(), IFF_TUN_NO_PI))
        run("ip", "link", "set", LINK, "netns", cluster.net.router)
        run("nsenter", f"--net=/run/netns/{cluster.net.router}", "sysctl", "-qw", "net.ipv4.conf.all.rp_filter=0",
            f"net.ipv4.conf.{LINK}.rp_filter=0")
        self.configure("link", "set", LINK, "up")
        self.configure("route", "add", "default", "dev", LINK, "table", TABLE)
        threading.Thread(target=self.serve, daemon=True).start()

    def configure(self, *words: object) -> None:
        run("ip", "-n", self.cluster.net.router, *words)

    def serve(self) -> None:
        try:
            self.forward()
        except OSError as error:
            # The device ends with the cluster.
            if error.errno != errno.EBADFD:
                raise

    def forward(self) -> None:
        chance = Random(1)
        queue: deque[tuple[float, bytes]] = deque()
        while True:
            if select.select([self.device], [], [], max(queue[0][0] - time.monotonic(), 0) if queue else None)[0]:
                packet = os.read(self.device, 2048)
                self.hits += 1
                if chance.random() >= self.loss:
                    queue.append((time.monotonic() + self.round_trip / 2, packet))
            while queue and queue[0][0] <= time.monotonic():
                os.write(self.device, queue.popleft()[1])

    @contextmanager
    def impaired(self, nodes: Collection[Node], round_trip: float = 0, loss: float = 0) -> Iterator[None]:
        self.round_trip, self.loss = round_trip, loss
        everyone = self.cluster.nodes.values()
        for source, target in ((a, b) for a in everyone for b in everyone if a is not b and (a in nodes or b in nodes)):
            self.configure("rule", "add", "iif", f"n{source.id}", "to", target.host, "table", TABLE)
        try:
            yield
        finally:
            self.configure("rule", "flush", "table", TABLE)

    def count_hits(self) -> int:
        return self.hits
