"""`tests/system/clients/client-matrix --kerberos`: clients log in by Kerberos (GSSAPI), Java's and librdkafka: tickets of a KDC of MIT Kerberos, which is started
here, let them in; those that must not are refused, and the node's log says why.

Debian's packages are installed where they are missing. The program is $NODE_BINARY, or the newest build.
"""
import json
import shutil
import socket
import struct
import tempfile
import threading
from pathlib import Path

from harness import legs, packages
from harness.java_tools import java_source
from harness.kdc import HOME, OTHER, Kdc
from harness.node import CACHE, ROOT, NotRun, Vltava, free_ports, until

SERVICE = f"kafka/localhost@{HOME}"
MODULE = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true"
RULES = "RULE:[1:$1@$0](guest@.*)s/@.*//,DEFAULT"


class Stage:
    """A KDC, one an hour ago, and a node."""

    def __init__(self, folder):
        self.kdc, self.past = Kdc(folder / "kdc").create(), Kdc(folder / "kdc", hours=2)
        self.folder = folder
        self.own = self.kdc.keytab(SERVICE, folder / "kafka.keytab")
        self.users = folder / "users.keytab"
        for user in [f"alice@{HOME}", f"guest@{OTHER}", f"carol@{OTHER}"]:
            self.kdc.keytab(user, self.users)
        self.port, = free_ports(1)
        self.node = Vltava(folder / "node")
        self.node.format()
        self.node.changes = self.settings()
        self.node.changes["listeners"] = (
            f"PLAINTEXT://127.0.0.1:{self.node.port},KERBEROS://127.0.0.1:{self.port},"
            f"CONTROLLER://127.0.0.1:{self.node.controller_port}")
        self.node.changes["advertised.listeners"] = (
            f"PLAINTEXT://127.0.0.1:{self.node.port},KERBEROS://localhost:{self.port}")

    def settings(self):
        own = "listener.name.kerberos"
        return {
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,KERBEROS:SASL_PLAINTEXT",
            "inter.broker.listener.name": "PLAINTEXT", f"{own}.sasl.enabled.mechanisms": "GSSAPI",
            f"{own}.gssapi.sasl.jaas.config": f'{MODULE} keyTab="{self.own}" principal="{SERVICE}";',
            "sasl.kerberos.service.name": "kafka", "sasl.kerberos.principal.to.local.rules": RULES,
            "group.initial.rebalance.delay.ms": "0"}

    def start(self):
        self.kdc.start()
        self.past.start()
        self.node.start()

    def stop(self):
        self.node.kill()
        self.past.stop()
        self.kdc.stop()

    def log(self):
        return (self.node.folder / "console.log").read_text()

    def kcat(self, ticket, *args, port=None):
        """librdkafka, with a ticket that is there."""
        return self.kdc.run(
            "kcat", "-b", f"localhost:{port or self.port}", "-m", "4", "-X", "security.protocol=SASL_PLAINTEXT", "-X",
            "sasl.mechanism=GSSAPI", "-X", "sasl.kerberos.service.name=kafka", "-X", "sasl.kerberos.kinit.cmd=true",
            "-X", "broker.address.family=v4", *args, KRB5CCNAME=f"FILE:{ticket}")

    def refused(self, why, ticket):
        """Nobody gets in by `ticket`, and the log says why."""
        try:
            self.kcat(ticket, "-L")
        except RuntimeError:
            assert why in self.log(), f"\"{why}\" is not in the node's log"
            return
        raise AssertionError("it was let in")

    def refused_of_the_past(self, why, lasts):
        """A client whose clock is two hours behind does not get in."""
        ticket = self.past.ticket(f"alice@{HOME}", self.users, lasts)
        token = self.past.token("kafka@localhost", ticket)
        with socket.create_connection(("127.0.0.1", self.port), 10) as client:
            answers = client.makefile("rb")
            for key, version, body in [(17, 1, b"\0\6GSSAPI"), (36, 0, struct.pack(">i", len(token)) + token)]:
                frame = struct.pack(">hhih", key, version, 0, -1) + body
                client.sendall(struct.pack(">i", len(frame)) + frame)
                answer = answers.read(struct.unpack(">i", answers.read(4))[0])
        code, = struct.unpack(">h", answer[4:6])
        assert code == 58, f"SASL_AUTHENTICATION_FAILED is 58, not {code}"
        assert why in self.log(), f"\"{why}\" is not in the node's log"


class Tap:
    """Forwards connections to a port, and keeps the frames that the first client sent."""

    def __init__(self, port):
        self.to, self.sent, self.server = port, b"", socket.create_server(("127.0.0.1", 0))
        self.port = self.server.getsockname()[1]
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self):
        first = True
        while True:
            near, far = self.server.accept()[0], socket.create_connection(("127.0.0.1", self.to))
            for source, sink, kept in [(near, far, first), (far, near, False)]:
                threading.Thread(target=self._copy, args=(source, sink, kept), daemon=True).start()
            first = False

    def _copy(self, source, sink, kept):
        try:
            while data := source.recv(65536):
                if kept:
                    self.sent += data
                sink.sendall(data)
            sink.shutdown(socket.SHUT_WR)
        except OSError:
            pass

    def repeat(self):
        """Sends the frames again, each after the answer to the one before; gives the API key of the one that was
        not answered."""
        rest, key = self.sent, None
        with socket.create_connection(("127.0.0.1", self.to), 10) as again:
            answers = again.makefile("rb")
            while rest:
                end = 4 + struct.unpack(">i", rest[:4])[0]
                key, = struct.unpack(">h", rest[4:6])
                again.sendall(rest[:end])
                rest = rest[end:]
                size = answers.read(4)
                if len(size) < 4:
                    return key
                answers.read(struct.unpack(">i", size)[0])
        return None


# What is tried. ---------------------------------------------------------------------------------

def librdkafka(stage):
    ticket, file = stage.kdc.ticket(f"alice@{HOME}", stage.users), stage.folder / "lines"
    file.write_text("".join(f"line {n}\n" for n in range(20)))
    stage.kcat(ticket, "-P", "-t", "librdkafka", "-l", file)
    got = stage.kcat(ticket, "-C", "-t", "librdkafka", "-e", "-q", "-o", "beginning")
    assert got == file.read_text(), got


def java(stage):
    """And one whom no rule knows is told so by the client."""
    def login(user):
        jaas = f'{MODULE} keyTab="{stage.users}" principal="{user}" serviceName="kafka";'
        return {"servers": [f"localhost:{stage.port}"], "protocol": "SASL_PLAINTEXT", "ca": "", "mechanism": "GSSAPI",
                "jaas": jaas}
    cells = stage.folder / "cells.json"
    cells.write_text(json.dumps([{"name": "GSSAPI", "topic": "java", "login": login(f"alice@{HOME}"),
                                  "wrong": login(f"carol@{OTHER}")}]))
    env = {"SCRATCH": str(stage.folder), "JAVA_TOOL_OPTIONS": f"-Djava.security.krb5.conf={stage.kdc.config}"}
    results = legs.run(lambda: (java_source(ROOT / "tests" / "system" / "clients" / "logins" / "Logins.java"), {}), [str(cells)], env)
    if isinstance(results, str):
        raise NotRun(results)
    verdict, detail = results.get("GSSAPI", ("fail", results["."][2]))
    assert verdict == "ok" and "SaslAuthenticationException" in detail, detail


def another_realm(stage):
    stage.kcat(stage.kdc.ticket(f"guest@{OTHER}", stage.users), "-L")
    stage.refused(f"to carol@{OTHER}; DEFAULT applies only to realm {HOME}",
                  stage.kdc.ticket(f"carol@{OTHER}", stage.users))


def an_old_ticket(stage):
    stage.refused_of_the_past(f"the ticket of alice@{HOME} expired ", "1h")


def a_wrong_clock(stage):
    stage.refused_of_the_past(f"the clock of alice@{HOME} differs by 7", "9h")


def a_repeated_login(stage):
    tap = Tap(stage.port)
    stage.kcat(stage.kdc.ticket(f"alice@{HOME}", stage.users), "-L", port=tap.port)
    assert tap.repeat() == 36, "SaslAuthenticate is not answered"
    assert f"the authentication request of alice@{HOME} is a replay" in stage.log()
    stage.node.stop()
    stage.node.start()
    # The replay cache is empty now, as Kafka's is, but the recording has no proof of the node's new subkey.
    assert tap.repeat() is not None, "the connection is closed after a restart, too"
    assert "the client failed to prove ownership of the ticket of alice" in stage.log()


def renew(stage, keytab):
    """Has the node take new keys while it runs."""
    known = len(stage.log())
    keytab.replace(stage.own)
    until(lambda: "Reloaded the keytab" in stage.log()[known:], 20, "the new keytab", pause=0.1)


def an_old_keytab(stage):
    """It is refused until the node has the new one."""
    new = stage.kdc.keytab(SERVICE, stage.folder / "new.keytab")
    ticket = stage.kdc.ticket(f"alice@{HOME}", stage.users)
    stage.refused(f"key version 3 of {SERVICE}, but the keytab has version 2: export the keytab again", ticket)
    renew(stage, new)
    stage.kcat(ticket, "-L")


def aes_with_sha2(stage):
    new = stage.kdc.keytab(SERVICE, stage.folder / "new.keytab", "-e", "aes256-sha2:normal")
    ticket = stage.kdc.ticket(f"alice@{HOME}", stage.users)
    stage.refused("encrypted with aes256-cts-hmac-sha384-192, but the keytab has no such key", ticket)
    renew(stage, new)
    stage.kcat(ticket, "-L")


def a_foreign_keytab(stage):
    """The node does not start with it."""
    stage.node.stop()
    shutil.copy(stage.users, stage.own)
    try:
        stage.node.start()
    except RuntimeError as error:
        assert f"no key for {SERVICE}, only for alice@{HOME}" in str(error), error
        return
    raise AssertionError("it started")


CASES = [librdkafka, java, another_realm, an_old_ticket, a_wrong_clock, a_repeated_login, an_old_keytab,
         aes_with_sha2, a_foreign_keytab]


def main(keep):
    """Runs all cases; gives the exit code. `keep`: the folder with the logs stays."""
    CACHE.mkdir(parents=True, exist_ok=True)
    Kdc.install()
    packages.kcat()
    with packages.lock():
        if not list(Path("/usr/lib").glob("*/sasl2/libgssapiv2.so")):
            packages.fetch("apt-get", "apt-get", "install", "-y", "-q", "libsasl2-modules-gssapi-mit")
    folder, passed, failed = Path(tempfile.mkdtemp(prefix="vltava-kerberos-")), 0, 0
    stage = Stage(folder)
    try:
        stage.start()
        for case in CASES:
            name = case.__name__.replace("_", " ")
            try:
                case(stage)
                passed += 1
                print(f"ok    {name}", flush=True)
            except (AssertionError, RuntimeError, OSError, NotRun) as error:
                failed += 1
                print(f"FAIL  {name}: {error}", flush=True)
    finally:
        stage.stop()
    if failed:
        print(f"the logs are kept: {folder}")
    elif not keep:
        shutil.rmtree(folder)
    print(f"{passed} passed, {failed} failed")
    return 1 if failed else 0
