"""Requests that together exceed a broker's request memory."""
import socket
import struct
from concurrent.futures import ThreadPoolExecutor
from threading import Barrier

import pytest

from harness import probe
from harness.cluster import Cluster


def produce_request(topic: str, size: int) -> bytes:
    """The records are invalid, which the broker sees only when it has read them."""
    header = struct.pack(">hhi", 0, 3, 7) + probe.string("test")
    body = struct.pack(">hhii", -1, 1, 30_000, 1) + probe.string(topic) + struct.pack(">iii", 1, 0, size) + bytes(size)
    return struct.pack(">i", len(header) + len(body)) + header + body


@pytest.mark.parametrize(("senders", "size"), [(30, 5_000_000), (40, 30_000_000)])
def test_large_requests_at_once_all_get_a_response(cluster: Cluster, senders: int, size: int) -> None:
    cluster.create_topic("large")
    request = memoryview(produce_request("large", size))
    all_have_begun = Barrier(senders, timeout=60)

    def send(_: int) -> bytes:
        with socket.create_connection(cluster.node(1).address, 60) as connection:
            connection.sendall(request[:100_000])
            all_have_begun.wait()
            connection.sendall(request[100_000:])
            return connection.makefile("rb").read(8)[4:]

    with ThreadPoolExecutor(senders) as pool:
        assert list(pool.map(send, range(senders))) == [struct.pack(">i", 7)] * senders
