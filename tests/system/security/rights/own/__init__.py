"""What Kafka lacks and so cannot be compared with: gRPC, HTTP, `vltava.*` keys, VltavaScrub, VltavaManage and VltavaTier.

Each case states its exact expected response.
"""
from pathlib import Path

from clients.logins.authority import Authority

from ..messages import Messages
from . import console, grpc, keys
from .node import SecuredNode

PARTS = {"http": console.cases, "grpc": grpc.cases, "vltavascrub": keys.scrub_cases,
         "vltavamanage": keys.manage_cases, "vltavatier": keys.tier_cases, "keys": keys.cases}


def run(folder: Path, messages: Messages, authority: Authority, only: set[str], full: bool) -> tuple[int, int]:
    """Runs the parts in `only`, or all. Returns the numbers of cases and of failures."""
    parts = [name for name in PARTS if not only or name in only]
    if not parts:
        return 0, 0
    node, count, failed = SecuredNode(folder, messages, authority), 0, 0
    try:
        node.up()
        for part in parts:
            before = count
            for name, expected, found in PARTS[part](node):
                count, failed = count + 1, failed + (found != expected)
                if full or found != expected:
                    print(f"{part}: {name}\n    expected {expected}\n    found    {found}")
            print(f"{part}: {count - before} cases", flush=True)
    finally:
        node.down()
    return count, failed
