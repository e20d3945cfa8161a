"""The addresses of a Kubernetes cluster with one IP family. As in a real one, loopback always has both."""

import ipaddress
import socket

Address = tuple[str, int]

NODES = [f"worker-{zone}" for zone in "abc"]


class Addresses:
    def __init__(self, is_ipv6: bool) -> None:
        self.is_ipv6 = is_ipv6
        self.family = socket.AF_INET6 if is_ipv6 else socket.AF_INET

        self.pods = ipaddress.ip_network("fd00:99::/112" if is_ipv6 else "10.99.0.0/16")
        #: The ranges that the test itself serves.
        self.local = [ipaddress.ip_network(f"fd00:{net}::/120" if is_ipv6 else f"10.{net}.0.0/24") for net in (96, 97, 98)]
        self.services, balancers, nodes = self.local

        self.gateway = str(self.pods[1])
        #: Of the Service `kubernetes`.
        self.api_service = str(self.services[1])
        self.load_balancers = [str(balancers[number]) for number in range(1, 17)]
        self.nodes = {name: str(nodes[number]) for number, name in enumerate(NODES, 1)}


def join(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
