"""A router and a name server between the nodes. The process must have its own network and mount namespaces.

The router copies packets between TUN devices, because not every kernel has netem.
"""
import fcntl
import heapq
import os
import random
import select
import socket
import struct
import threading
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path

from harness.cluster import run

from .deployment import NODES

#: The host of the test, its clients and the name server. Its packets and look-ups meet no fault.
OUTSIDE = 254
#: A host for a tool or a new broker, which does meet the faults.
SPARE = max(NODES) + 1
NAMES = {node: f"node-{node}.test" for node in NODES}
#: By IP version. The last byte of an address is the number of its host.
SUBNETS = {4: ("192.0.2.0", 24), 6: ("2001:db8::", 64)}
IDLE_SECONDS = 0.1
#: A link with a rate limit drops the packets that would wait longer.
QUEUE_SECONDS = 0.3
TUNSETIFF, IFF_TUN_NO_PI = 0x400454CA, 0x1001
RECORD_VERSIONS = {1: 4, 28: 6}
NOERROR, SERVFAIL, NXDOMAIN = 0, 2, 3


def address_of(host: int, version: int) -> str:
    return str(ip_address(SUBNETS[version][0]) + host)


def enter(host: int) -> list[str]:
    return [] if host == OUTSIDE else ["nsenter", f"--net=/run/netns/{host}"]


class Router:
    """Faults apply between two nodes of which one is in `affected`."""

    def __init__(self, versions: tuple[int, ...]) -> None:
        self.affected: set[int] = set()
        self.round_trip = 0.0
        self.loss = 0.0
        #: The bytes per second that each affected host can receive.
        self.rate: float | None = None
        self.busy_until: dict[int, float] = {}
        self.silent_version: int | None = None
        #: Delayed or dropped packets, by host.
        self.hits: Counter[int] = Counter()
        #: The longest time that a busy host has kept the router waiting.
        self.lag = 0.0

        run("mount", "-t", "tmpfs", "tmpfs", "/run")
        self.devices = {host: self.add_host(host, versions) for host in [*NODES, SPARE, OUTSIDE]}
        threading.Thread(target=self.forward, daemon=True).start()

    @staticmethod
    def add_host(host: int, versions: tuple[int, ...]) -> int:
        link = f"tun{host}"
        device = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", link.encode(), IFF_TUN_NO_PI))
        if host != OUTSIDE:
            run("ip", "netns", "add", host)
            run("ip", "link", "set", link, "netns", f"/run/netns/{host}")

        for name in ["lo", link]:
            run(*enter(host), "ip", "link", "set", name, "up")
        for version in versions:
            run(*enter(host), "ip", "address", "add", f"{address_of(host, version)}/{SUBNETS[version][1]}", "dev", link)
        return device

    def enqueue(self, host: int, size: int) -> float | None:
        """When the packet has passed the rate limit of `host`, or None if the queue is full."""
        now = time.monotonic()
        if not self.rate or host not in self.affected:
            return now

        start = max(now, self.busy_until.get(host, now))
        if start - now > QUEUE_SECONDS:
            return None
        self.busy_until[host] = start + size / self.rate
        return self.busy_until[host]

    def forward(self) -> None:
        hosts = {device: host for host, device in self.devices.items()}
        chance = random.Random(1)
        delayed: list[tuple[float, int, bytes]] = []
        while True:
            timeout = max(0, delayed[0][0] - time.monotonic()) if delayed else IDLE_SECONDS
            due = time.monotonic() + timeout
            for device in select.select(list(hosts), [], [], timeout)[0]:
                packet = os.read(device, 2048)
                version = packet[0] >> 4
                destination = packet[16:20] if version == 4 else packet[24:40]
                is_multicast = destination[0] >= 224
                if is_multicast or (target := self.devices.get(destination[-1])) is None:
                    continue

                ends = {hosts[device], destination[-1]}
                is_affected = OUTSIDE not in ends and ends & self.affected
                if is_affected and (version == self.silent_version or chance.random() < self.loss):
                    self.hits.update(ends)
                elif is_affected and (self.round_trip or self.rate):
                    self.hits.update(ends)
                    if (sent := self.enqueue(destination[-1], len(packet))) is not None:
                        heapq.heappush(delayed, (sent + self.round_trip / 2, target, packet))
                else:
                    os.write(target, packet)

            while delayed and delayed[0][0] <= time.monotonic():
                os.write(*heapq.heappop(delayed)[1:])
            self.lag = max(self.lag, time.monotonic() - due)


def call_later(seconds: float, action: Callable[[], object]) -> None:
    def call() -> None:
        time.sleep(seconds)
        # The node that waits for it may have ended.
        with suppress(OSError):
            action()
    threading.Thread(target=call, daemon=True).start()


class NameServer:
    """Faults apply to the queries of the nodes in `affected`."""

    def __init__(self, versions: tuple[int, ...], directory: Path) -> None:
        self.versions = versions
        self.hosts = {name: node for node, name in NAMES.items()}
        self.affected: set[int] = set()
        self.delay = 0.0
        self.fails = False
        self.failure = SERVFAIL
        #: Queries of affected nodes, by host.
        self.hits: Counter[int] = Counter()

        address = address_of(OUTSIDE, versions[0])
        self.socket = socket.socket(socket.AF_INET if versions[0] == 4 else socket.AF_INET6, socket.SOCK_DGRAM)
        self.socket.bind((address, 53))
        threading.Thread(target=self.serve, daemon=True).start()

        for name, text in {"resolv.conf": f"nameserver {address}\noptions timeout:30 attempts:1\n", "nsswitch.conf": "hosts: files dns\n"}.items():
            path = Path("/etc", name).resolve()
            if path.is_relative_to("/run"):
                # A link of systemd-resolved, into what the router has covered.
                path.parent.mkdir(parents=True, exist_ok=True)
                path.touch()
            (directory / name).write_text(text)
            run("mount", "--bind", directory / name, path)

    def serve(self) -> None:
        while True:
            self.respond(*self.socket.recvfrom(512))

    def respond(self, query: bytes, sender: tuple[str, int]) -> None:
        labels, at = [], 12
        while length := query[at]:
            labels.append(query[at + 1:at + 1 + length].decode())
            at += 1 + length
        kind, = struct.unpack_from(">H", query, at + 1)
        host = self.hosts.get(".".join(labels))

        asker = ip_address(sender[0]).packed[-1]
        is_affected = asker in self.affected
        self.hits[asker] += is_affected
        code = self.failure if is_affected and self.fails else NOERROR if host else NXDOMAIN

        record = b""
        if host and code == NOERROR and RECORD_VERSIONS.get(kind) in self.versions:
            packed = ip_address(address_of(host, RECORD_VERSIONS[kind])).packed
            record = struct.pack(">HHHIH", 0xC00C, kind, 1, 0, len(packed)) + packed
        response = query[:2] + struct.pack(">5H", 0x8180 | code, 1, bool(record), 0, 0) + query[12:at + 5] + record
        call_later(self.delay if is_affected else 0, lambda: self.socket.sendto(response, sender))
