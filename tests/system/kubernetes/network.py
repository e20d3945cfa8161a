"""Stand-ins for the CNI plug-in, the cluster DNS, kube-proxy and a load balancer.

The test runs in network and mount namespaces of its own. It is the router between the pods and has every
other address, so no packet leaves it.
"""

import contextlib
import itertools
import os
import random
import socket
import subprocess
import threading
from pathlib import Path

from harness.cluster import run

from .control_plane import API_SERVICE, ControlPlane, Json

GATEWAY = "10.99.0.1"
NODES = {f"worker-{zone}": f"10.98.0.{number}" for number, zone in enumerate("abc", 1)}
LOAD_BALANCERS = [f"10.97.0.{number}" for number in range(1, 17)]
HOSTS_BYTES = 16384
EXTERNAL_DNS = "external-dns.alpha.kubernetes.io/hostname"

Address = tuple[str, int]


def ip(*commands: str, namespace: str = "") -> None:
    subprocess.run(["ip", *(["-n", namespace] if namespace else []), "-batch", "-"], input="\n".join(commands),
                   text=True, check=True)


def copy(source: socket.socket, sink: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            sink.sendall(data)
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)


class Network:
    def __init__(self, directory: Path, plane: ControlPlane) -> None:
        self.plane, self.numbers, self.balancers = plane, itertools.count(2), iter(LOAD_BALANCERS)
        self.hosts, self.nsswitch = directory / "hosts", directory / "nsswitch.conf"
        self.hosts.write_text("127.0.0.1 localhost\n")
        self.nsswitch.write_text("hosts: files\n")
        run("mount", "--bind", self.hosts, "/etc/hosts")
        run("mount", "--bind", self.nsswitch, "/etc/nsswitch.conf")
        Path("/run/netns").mkdir(exist_ok=True)
        run("mount", "-t", "tmpfs", "netns", "/run/netns")
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        # The address of a deleted pod is silent, and refuses nothing.
        ip("link set lo up", "route add blackhole 10.99.0.0/16",
           *(f"route add local 10.{net}.0.0/24 dev lo" for net in (96, 97, 98)))
        self.routes: dict[Address, list[Address]] = {}
        self.fixed: dict[Address, list[Address]] = {(API_SERVICE, 443): [("127.0.0.1", plane.port)]}
        self.listening: set[Address] = set()
        self.assigned: dict[str, str] = {}
        self.changed = threading.Event()

    def start(self) -> None:
        self.services = self.plane.watch("/api/v1/services", self.changed.set)
        self.slices = self.plane.watch("/apis/discovery.k8s.io/v1/endpointslices", self.changed.set)
        threading.Thread(target=self._follow, daemon=True).start()

    def attach(self) -> tuple[str, str]:
        """A new network namespace, and its address, which no pod has had before."""
        number = next(self.numbers)
        name, address = f"pod{number}", f"10.99.{number // 250}.{number % 250 + 2}"
        ip(f"netns add {name}", f"link add {name} type veth peer name eth0 netns {name}",
           f"addr add {GATEWAY}/32 dev {name}", f"link set {name} up", f"route add {address} dev {name}")
        ip("link set lo up", f"addr add {address}/32 dev eth0", "link set eth0 up",
           f"route add {GATEWAY} dev eth0 scope link", f"route add default via {GATEWAY}", namespace=name)
        return name, address

    def detach(self, name: str) -> None:
        ip(f"link del {name}", f"netns del {name}")

    def alias(self, front: Address, of: Address) -> None:
        """From now on `front` leads where `of` does."""
        threading.Thread(target=self._accept, args=(of, socket.create_server(front)), daemon=True).start()

    def expose(self, front: Address, backend: Address) -> None:
        """Lets pods reach a server of the test."""
        self.fixed[front] = [backend]
        self.changed.set()

    def _endpoints(self, namespace: str, service: str) -> list[tuple[Json, dict[str, int]]]:
        """Those that the EndpointSlice controller calls ready, each with its ports by name."""
        return [(endpoint, {port["name"]: port["port"] for port in part["ports"] or []})
                for (where, _), part in self.slices.copy().items()
                if (where, part["metadata"]["labels"]["kubernetes.io/service-name"]) == (namespace, service)
                for endpoint in part["endpoints"] or [] if endpoint["conditions"]["ready"]]

    def _balancer(self, service: Json) -> str:
        metadata = service["metadata"]
        if metadata["uid"] not in self.assigned:
            address = self.assigned[metadata["uid"]] = next(self.balancers)
            self.plane.call("PATCH", f"/api/v1/namespaces/{metadata['namespace']}/services/{metadata['name']}/status",
                            {"status": {"loadBalancer": {"ingress": [{"ip": address}]}}})
        return self.assigned[metadata["uid"]]

    def _follow(self) -> None:
        while self.changed.wait():
            self.changed.clear()
            hosts = ["127.0.0.1 localhost"]
            routes = self.fixed.copy()
            for (namespace, name), service in self.services.copy().items():
                spec, domain = service["spec"], f"{name}.{namespace}.svc.cluster.local"
                endpoints = self._endpoints(namespace, name)
                if spec["clusterIP"] == "None":
                    # A pod's search path also resolves the name without the cluster's domain.
                    hosts += [f"{e['addresses'][0]} {e['hostname']}.{domain} {e['hostname']}.{name}.{namespace}.svc"
                              for e, _ in endpoints if "hostname" in e]
                elif "selector" in spec:
                    hosts.append(f"{spec['clusterIP']} {domain} {name}.{namespace}.svc")
                    for port in spec["ports"]:
                        fronts = [(spec["clusterIP"], port["port"])]
                        if spec["type"] == "NodePort":
                            fronts += [(node, port["nodePort"]) for node in NODES.values()]
                        elif spec["type"] == "LoadBalancer":
                            fronts.append((self._balancer(service), port["port"]))
                        backends = [(e["addresses"][0], ports[port["name"]]) for e, ports in endpoints]
                        routes |= dict.fromkeys(fronts, backends)
                    if host := service["metadata"].get("annotations", {}).get(EXTERNAL_DNS):
                        hosts.append(f"{fronts[-1][0]} {host}")
            self.routes = routes
            for front in routes.keys() - self.listening:
                self.listening.add(front)
                threading.Thread(target=self._accept, args=(front, socket.create_server(front)), daemon=True).start()
            # The file is mounted, so it cannot be replaced. One write of a fixed size never leaves it empty.
            with open(self.hosts, "r+b") as file:
                os.pwrite(file.fileno(), ("\n".join(hosts) + "\n#").ljust(HOSTS_BYTES).encode() + b"\n", 0)

    def _accept(self, front: Address, listener: socket.socket) -> None:
        while True:
            threading.Thread(target=self._forward, args=(front, listener.accept()[0]), daemon=True).start()

    def _forward(self, front: Address, client: socket.socket) -> None:
        with client, contextlib.suppress(OSError):
            if backends := self.routes.get(front):
                with socket.create_connection(random.choice(backends)) as backend:
                    for side in (client, backend):
                        side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    threading.Thread(target=copy, args=(backend, client), daemon=True).start()
                    copy(client, backend)
