"""Every gRPC method of `proto/`, on each kind of controller listener."""
import os
import re
import select
import socket
import ssl
import struct
import subprocess
from typing import NamedTuple

from harness.node import ROOT
from harness.packages import debian

from ..cases import create
from .node import ELSEWHERE, LOCAL, Results, SecuredNode

CLOSED, REJECTED = "closed without a response", "authentication failed"
#: Each handler first checks the cluster id, so this shows that it ran, and nothing changes.
HANDLED = "9 INCONSISTENT_CLUSTER_ID"


class Caller(NamedTuple):
    #: `None` if it is admitted.
    refusal: str | None
    listener: str
    user: str | None = None
    password: str | None = None
    address: str = LOCAL


CALLERS = {
    "super user": Caller(None, "sasl", "root"),
    "ClusterAction": Caller(None, "sasl", "node"),
    "no ACL": Caller(CLOSED, "sasl", "nobody"),
    "all but ClusterAction": Caller(CLOSED, "sasl", "denied"),
    "the ACL's host": Caller(None, "sasl", "remote", address=ELSEWHERE),
    "another host": Caller(CLOSED, "sasl", "remote"),
    "a wrong password": Caller(REJECTED, "sasl", "root", "toor"),
    "no SASL": Caller(CLOSED, "sasl", address=ELSEWHERE),
    "anonymous": Caller(CLOSED, "open"),
    "anonymous with ClusterAction": Caller(None, "open", address=ELSEWHERE),
    "a certificate": Caller(None, "tls", "carol"),
    "a certificate that says root": Caller(CLOSED, "tls", "root"),
    "no certificate": Caller(CLOSED, "tls", address=ELSEWHERE),
}


def list_methods() -> dict[str, bytes | None]:
    """Each with its request. Streams get none: curl fails if a response overtakes its upload."""
    methods, names = {}, {}
    for file in sorted((ROOT / "proto").glob("*.proto")):
        pattern = r"(?m)^\s*(package|service|rpc) ([\w.]+)(\(stream )?"
        for word, name, is_stream in re.findall(pattern, file.read_text()):
            names[word] = name
            if word == "rpc":
                methods["/{package}.{service}/{rpc}".format(**names)] = None if is_stream else b""
    return methods


def sized(data: bytes) -> bytes:
    return struct.pack(">I", len(data)) + data


def relay(one: socket.socket, other: socket.socket) -> bool:
    """Until either side closes. Returns whether `one` sent anything."""
    responded = False
    one.setblocking(False)
    while ready := select.select([one, other], [], [], 60)[0]:
        try:
            data = ready[0].recv(65536)
            (other if ready[0] is one else one).sendall(data)
        except ssl.SSLWantReadError:  # Only a session ticket arrived.
            continue
        except OSError:
            return responded
        if not data:
            return responded
        responded |= ready[0] is one
    raise TimeoutError("neither a response nor a close")


def call(node: SecuredNode, caller: Caller, method: str, message: bytes | None, cluster: str = "") -> str:
    """curl speaks HTTP/2 through a relay, because it cannot do the SASL exchange that comes first."""
    port = {"sasl": node.node.controller_port, "open": node.open, "tls": node.mutual}[caller.listener]
    line = node.connect(port, caller.address)
    if caller.listener == "tls":
        line = node.tls(caller.user).wrap_socket(line, server_hostname=LOCAL)
    with line, socket.create_server((LOCAL, 0)) as server:
        if caller.listener == "sasl" and caller.user:
            proof = f"\0{caller.user}\0{caller.password or caller.user}".encode()
            line.sendall(b"NODE" + sized(b"PLAIN") + sized(proof))
            if line.recv(5)[0] == 2:
                return REJECTED
        server.settimeout(60)
        command = ["curl", "-s", "--noproxy", LOCAL, "--http2-prior-knowledge", "-D", "-", "-o", "/dev/null",
                   "-H", "content-type: application/grpc", "-H", f"vltava-cluster-id:{cluster}",
                   *(["-X", "POST"] if message is None else ["--data-binary", "@-"]),
                   f"http://{LOCAL}:{server.getsockname()[1]}{method}"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as curl:
            assert curl.stdin and curl.stdout
            curl.stdin.write(b"" if message is None else b"\0" + sized(message))
            curl.stdin.close()
            with server.accept()[0] as accepted:
                server.close()
                responded = relay(line, accepted)
            headers = curl.stdout.read().decode()
    return " ".join(sorted(re.findall(r"grpc-(?:status|message): (\w+)", headers))) if responded else CLOSED


def cases(node: SecuredNode) -> Results:
    debian("curl")
    for name, caller in CALLERS.items():
        for method, message in list_methods().items():
            yield f"{method}, {name}", caller.refusal or HANDLED, call(node, caller, method, message, "other")
        node.root(*create("doomed"))
        # SubmitRequest { delete_topics { topic_ids }, request_id }
        message = b"\x2a\x12\x0a\x10" + node.ids["doomed"] + b"\xa2\x06\x10" + os.urandom(16)
        status = call(node, caller, "/vltava.controller.Controller/Submit", message)
        # The controller decides this, so the broker's metadata cannot be behind.
        was_deleted = node.root(*create("doomed"))["Topics"][0]["ErrorCode"] == 0
        yield f"deleting a topic, {name}", (caller.refusal or "0", not caller.refusal), (status, was_deleted)
