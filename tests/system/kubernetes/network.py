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

from .addresses import Address
from .control_plane import ControlPlane, Json

HOSTS_BYTES = 16384
EXTERNAL_DNS = "external-dns.alpha.kubernetes.io/hostname"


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
        self.addresses = plane.addresses
        self.plane, self.numbers, self.balancers = plane, itertools.count(2), iter(self.addresses.load_balancers)
        self.hosts, self.nsswitch = directory / "hosts", directory / "nsswitch.conf"
        self.hosts.write_text("127.0.0.1 localhost\n")
        self.nsswitch.write_text("hosts: files\n")
        run("mount", "--bind", self.hosts, "/etc/hosts")
        run("mount", "--bind", self.nsswitch, "/etc/nsswitch.conf")
        Path("/run/netns").mkdir(exist_ok=True)
        run("mount", "-t", "tmpfs", "netns", "/run/netns")
        if self.addresses.is_ipv6:
            # A local route does not suffice for a bind, and duplicate address detection would delay each new link.
            for key, value in {"conf/all/forwarding": "1", "ip_nonlocal_bind": "1", "conf/default/accept_dad": "0"}.items():
                Path("/proc/sys/net/ipv6", key).write_text(value)
        else:
            Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        # The address of a deleted pod is silent, and refuses nothing.
        ip("link set lo up", f"route add blackhole {self.addresses.pods}",
           *(f"route add local {net} dev lo" for net in self.addresses.local))
        self.routes: dict[Address, list[Address]] = {}
        self.fixed: dict[Address, list[Address]] = {(self.addresses.api_service, 443): [("127.0.0.1", plane.port)]}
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
        name, address = f"pod{number}", str(self.addresses.pods[number])
        gateway = self.addresses.gateway
        flags = "nodad" if self.addresses.is_ipv6 else ""
        ip(f"netns add {name}", f"link add {name} type veth peer name eth0 netns {name}",
           f"addr add {gateway} dev {name} {flags}", f"link set {name} up", f"route add {address} dev {name}")
        ip("link set lo up", f"addr add {address} dev eth0 {flags}", "link set eth0 up",
           f"route add {gateway} dev eth0 scope link", f"route add default via {gateway}", namespace=name)
        return name, address

    def detach(self, name: str) -> None:
        ip(f"link del {name}", f"netns del {name}")

    def alias(self, front: Address, of: Address) -> None:
        """From now on `front` leads where `of` does."""
        threading.Thread(target=self._accept, args=(of, self._listen(front)), daemon=True).start()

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
                            fronts += [(node, port["nodePort"]) for node in self.addresses.nodes.values()]
                        elif spec["type"] == "LoadBalancer":
                            fronts.append((self._balancer(service), port["port"]))
                        backends = [(e["addresses"][0], ports[port["name"]]) for e, ports in endpoints]
                        routes |= dict.fromkeys(fronts, backends)
                    if host := service["metadata"].get("annotations", {}).get(EXTERNAL_DNS):
                        hosts.append(f"{fronts[-1][0]} {host}")
            self.routes = routes
            for front in routes.keys() - self.listening:
                self.listening.add(front)
                threading.Thread(target=self._accept, args=(front, self._listen(front)), daemon=True).start()
            # The file is mounted, so it cannot be replaced. One write of a fixed size never leaves it empty.
            with open(self.hosts, "r+b") as file:
                os.pwrite(file.fileno(), ("\n".join(hosts) + "\n#").ljust(HOSTS_BYTES).encode() + b"\n", 0)

    def _listen(self, front: Address) -> socket.socket:
        return socket.create_server(front, family=self.addresses.family)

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
