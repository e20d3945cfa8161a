"""Who connects, with what, and how many."""
import os
import resource
import socket
import struct

from harness import probe
from harness.node import free_ports
from harness.timing import is_alone

from . import report, wire
from .stage import check, equal, says, surroundings, until


def talk(port, data, seconds=5.0):
    """Sends bytes as they are; gives what comes until the other side closes, which it must."""
    with socket.create_connection(("127.0.0.1", port), seconds) as s:
        s.settimeout(seconds)
        s.sendall(data)
        got = b""
        try:
            while part := s.recv(65536):
                got += part
        except ConnectionResetError:
            pass
        except TimeoutError:
            raise AssertionError(f"the connection stays open {seconds:g} s after {data[:20]!r}") from None
        return got


def serves(node):
    """A client that behaves still writes and reads."""
    name = f"served-{wire.now_ms()}"
    wire.create(node.at, name, 1)
    until(lambda: wire.produce(node.at, name, ["a"]).error == wire.NONE, "a produce")
    equal(wire.fetch(node.at, name).values[:1], ["a"], "a fetch")


@report("quarkusio/quarkus-quickstarts#1088", "a browser asks the Kafka port: 'Invalid receive (size = 1195725856'")
def http_at_the_kafka_port(s):
    node = s.node().boot()
    for _ in range(50):
        talk(node.port, b"GET / HTTP/1.1\r\nHost: localhost:9092\r\n\r\n")
    serves(node)
    check(node.log.count("\n") < 40, f"50 wrong requests make {node.log.count(chr(10))} lines of log")


@report("sitewhere/sitewhere#891", "TLS at a plain port: 'Invalid receive (size = 369295616'")
def tls_at_a_plain_port(s):
    node = s.node().boot()
    hello = bytes.fromhex("16030100c8010000c40303") + b"\0" * 196
    talk(node.port, hello)
    serves(node)
    says(node.log, ("TLS", "SSL"))


@report("apache/kafka#3359", "a few bytes of a broken client make the broker allocate gigabytes")
def lengths_that_lie(s):
    node = s.node().boot()
    head = struct.pack(">hhih", 3, 8, 1, 1) + b"x"
    for body in [struct.pack(">i", 2**31 - 1), struct.pack(">i", 10**8) + b"\0" * 8]:
        talk(node.port, struct.pack(">i", len(head + body)) + head + body)
    talk(node.port, struct.pack(">i", 2**31 - 1))
    serves(node)
    size = int((open(f"/proc/{node.pid}/statm").read()).split()[1]) * resource.getpagesize()
    check(size < 256 << 20, f"{size >> 20} MiB resident")


@report("pinterest/secor#233", "a client leaks connections until the broker, out of descriptors, falls over")
def leaked_connections(s):
    node = s.node()
    node.start(env=surroundings(), preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (256, 256)))
    wire.create(node.at, "before", 1)
    s.led(node.at, "before")
    descriptors = len(os.listdir(f"/proc/{node.pid}/fd"))
    with socket.create_connection(node.at) as old:
        leaked = []
        for _ in range(400):
            try:
                leaked.append(socket.create_connection(node.at, 0.2))
            except OSError:
                break
        # The one that was there first is served all the while.
        for n in range(20):
            data = wire.batch([str(n)])
            body = struct.pack(">hhi", -1, -1, 5000) + wire.array(
                [probe.string("before") + wire.array([struct.pack(">i", 0) + wire.sized(data)])])
            head = struct.pack(">hhi", 0, 8, n) + probe.string("old")
            old.settimeout(10)
            old.sendall(wire.sized(head + body))
            size = struct.unpack(">i", probe._exact(old, 4))[0]
            answer = probe.Reader(probe._exact(old, size))
            answer.take("ii"), answer.string(), answer.take("ii")
            equal(answer.take("h"), wire.NONE, f"produce {n} while others leak")
        for connection in leaked:
            connection.close()
    check(node.alive(), "the node ended")
    until(lambda: probe.answers(node.at), "new clients are served again")
    # One free descriptor is enough for that probe, but not for a new topic and its clients.
    until(lambda: len(os.listdir(f"/proc/{node.pid}/fd")) < descriptors + 20, "the node closes the leaked connections")
    equal(wire.fetch(node.at, "before").end, 20, "records")
    serves(node)


@report("bitnami/containers#33922", "tools are pointed at the controllers' port: 'LIST_GROUPS which is not enabled'")
def client_at_the_controllers(s):
    node = s.node().boot()
    done = s.tool("kafka-topics.sh", "--bootstrap-server", f"127.0.0.1:{node.controller_port}", "--list",
                  seconds=70)
    check(done.code != 0, "it lists topics")
    check(done.seconds < 10 or not is_alone(), f"it took {done.seconds:.0f} s to say so")
    says(done.text, "controller")
    serves(node)


@report("KAFKA-4260", "a broker that listens on 0.0.0.0 tells clients to connect to 0.0.0.0")
def advertised_everywhere(s):
    node = s.node()
    node.rewrite(lambda text: "".join(
        line for line in text.replace("PLAINTEXT://127.0.0.1", "PLAINTEXT://0.0.0.0").splitlines(True)
        if not line.startswith("advertised.listeners")))
    node.set(advertised_listeners=f"PLAINTEXT://0.0.0.0:{node.port}")
    says(node.refusal(), "advertised.listeners", "0.0.0.0")


@report("wurstmeister/kafka-docker#17", "clients inside and outside of the containers need different addresses")
def address_by_listener(s):
    node = s.node()
    inside, = free_ports(1)
    node.rewrite(lambda text: text.replace(
        "listeners=PLAINTEXT://", f"listeners=INSIDE://127.0.0.1:{inside},PLAINTEXT://", 1))
    node.set(advertised_listeners=f"INSIDE://kafka.internal:9092,PLAINTEXT://127.0.0.1:{node.port}",
             inter_broker_listener_name="PLAINTEXT",
             listener_security_protocol_map="INSIDE:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT")
    node.boot()
    equal(probe.metadata(("127.0.0.1", inside))[0], {1: ("kafka.internal", 9092)}, "who asks inside")
    equal(probe.metadata(node.at)[0], {1: node.at}, "who asks outside")


@report("streamnative/kop#176", "a client newer than the broker asks for its versions and is cut off")
def api_versions_of_the_future(s):
    body = wire.compact("client") + wire.compact("99") + b"\0"
    head = struct.pack(">hhi", 18, 99, 7) + probe.string("new") + b"\0"
    with socket.create_connection(s.at, 5) as c:
        c.sendall(wire.sized(head + body))
        answer = probe.Reader(probe._exact(c, struct.unpack(">i", probe._exact(c, 4))[0]))
        equal(answer.take("ih"), (7, wire.UNSUPPORTED_VERSION), "the answer")
        ranges = {key: (low, high) for key, low, high in answer.array(lambda: answer.take("hhh"))}
        check(18 in ranges, f"the range to fall back to: {ranges}")
        # And the connection is good for the next try.
        c.sendall(wire.sized(struct.pack(">hhi", 18, 0, 8) + probe.string("new")))
        answer = probe.Reader(probe._exact(c, struct.unpack(">i", probe._exact(c, 4))[0]))
        equal(answer.take("ih"), (8, wire.NONE), "the second answer")


@report("bitnami/charts#18200", "credentials are set for a listener that knows none, and the client just hangs")
def sasl_at_a_plain_port(s):
    r = probe.ask(s.at, 17, 1, probe.string("SCRAM-SHA-256"))
    equal(r.take("h"), 34, "ILLEGAL_SASL_STATE")
    equal(r.array(r.string), [], "mechanisms")


@report("KAFKA-2614", "one address reaches max.connections.per.ip, and nobody there ever connects again")
def connections_of_one_address(s):
    node = s.node().boot()
    equal(wire.alter(node.at, wire.BROKER, "", max_connections_per_ip=5)[0], wire.NONE, "the change")

    def answered():
        """How many of 12 connections at a time are."""
        several, good = [socket.create_connection(node.at, 5) for _ in range(12)], 0
        for c in several:
            try:
                c.settimeout(2)
                c.sendall(wire.sized(struct.pack(">hhi", 18, 0, 8) + probe.string("x")))
                good += len(c.recv(4)) == 4
            except OSError:
                pass
        for c in several:
            c.close()
        return good
    until(lambda: 1 <= answered() <= 5, "the limit holds", pause=0.2)
    until(lambda: probe.answers(node.at), "the next one, after all are closed, is answered")
