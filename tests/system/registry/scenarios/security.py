"""Who reaches the registry of a secured node, what the ACLs let them do, and what the audit log says."""
import socket
import ssl
import struct
from base64 import b64encode
from dataclasses import replace

from clients.logins.authority import AUDIENCE, ISSUER
from clients.reported import wire
from harness import admin, probe
from harness.node import free_ports
from security.pki import Identity, Pki
from security.provider import SigningKey
from security.wire import SASL_HANDSHAKE, Connection

from .lab import (
    LISTENER,
    PATIENCE_SECONDS,
    TOPIC,
    Api,
    Broker,
    Lab,
    avro,
    compact,
    eventually,
    framed,
)
from .migration import BASKET, REFERENCES, schema_record

JAVA = "org.apache.kafka.common.security"
TOPIC_KIND, CLUSTER_KIND, LITERAL, ALLOW = 2, 4, 3, 3
ALL, READ, WRITE, DELETE, DESCRIBE, CLUSTER_ACTION, ALTER_CONFIGS = 2, 3, 4, 6, 8, 9, 11
SCHEMAS_API, CLUSTER_AUTHORIZATION_FAILED = 22095, 31
#: The one operation that each user has on the topic `orders`.
ON_ORDERS = {"describer": DESCRIBE, "reader": READ, "writer": WRITE, "deleter": DELETE, "configurer": ALTER_CONFIGS}
USERS = [*ON_ORDERS, "operator", "stranger"]
LISTERS, READERS = {"describer", "reader", "writer", "deleter"}, {"reader", "writer"}
KNOWN, LEVEL = {"schema": avro("a")}, {"compatibility": "FULL"}
#: Requests, and the users who may send them.
TABLE: list[tuple[str, str, object, set[str]]] = [
    ("GET", "/subjects/orders-value/versions", None, LISTERS),
    ("GET", "/config/orders-value?defaultToGlobal=true", None, LISTERS | {"configurer"}),
    ("GET", "/subjects/orders-value/versions/1", None, READERS),
    ("GET", "/subjects/orders-value/versions/latest/schema", None, READERS),
    ("GET", "/schemas/ids/1", None, READERS),
    ("GET", "/schemas/ids/1?subject=own-value", None, READERS),
    ("POST", "/subjects/orders-value", KNOWN, READERS),
    ("POST", "/compatibility/subjects/orders-value/versions/latest", KNOWN, READERS),
    ("POST", "/subjects/orders-key/versions", KNOWN, {"writer"}),
    ("POST", "/subjects/orders/versions", KNOWN, {"writer"}),
    ("POST", "/subjects/:.test:orders-value/versions", KNOWN, set()),
    ("GET", "/subjects/missing-value/versions", None, set()),
    ("DELETE", "/subjects/orders-key/versions/1", None, {"deleter"}),
    ("DELETE", "/subjects/orders", None, {"deleter"}),
    ("PUT", "/config/orders-value", LEVEL, {"configurer"}),
    ("PUT", "/mode/orders-value", {"mode": "READWRITE"}, {"configurer"}),
    ("PUT", "/config", LEVEL, {"operator"}),
    ("PUT", "/config/:.test:", LEVEL, {"operator"}),
    ("PUT", "/mode/:.test:", {"mode": "IMPORT"}, {"operator"}),
]


def signed(api: Api, user: str, password: str = "") -> Api:
    pair = f"{user}:{password or user + '-secret'}"
    return replace(api, headers={"Authorization": f"Basic {b64encode(pair.encode()).decode()}"})


class Secured:
    """The test administers the node as `User:ANONYMOUS`, a super user: that must not open the registry."""

    def __init__(self, lab: Lab) -> None:
        self.pki = pki = Pki(lab.folder / "pki")
        self.key, (self.sasl_port, tls_port, console_port) = SigningKey(pki, "ES256"), free_ports(3)
        passwords = " ".join(f'user_{user}="{user}-secret"' for user in [*USERS, "admin", "peer"])
        sasl = {"plain.sasl.jaas.config": f"{JAVA}.plain.PlainLoginModule required {passwords};",
                "scram-sha-256.sasl.jaas.config": f"{JAVA}.scram.ScramLoginModule required;",
                "oauthbearer.sasl.jaas.config": f"{JAVA}.oauthbearer.OAuthBearerLoginModule required;",
                "oauthbearer.sasl.server.callback.handler.class": f"{JAVA}.oauthbearer.OAuthBearerValidatorCallbackHandler"}
        self.node: Broker = lab.formatted()
        node, self.console = self.node, Api("127.0.0.1", console_port)
        listeners = f"PLAINTEXT://{node.bootstrap},SASL_PLAINTEXT://127.0.0.1:{self.sasl_port},SSL://127.0.0.1:{tls_port}"
        node.changes = {
            "listeners": f"{listeners},CONTROLLER://127.0.0.1:{node.controller_port}", "advertised.listeners": listeners,
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:ANONYMOUS;User:admin", "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,OAUTHBEARER",
            "sasl.oauthbearer.jwks.endpoint.url": pki.write("json", compact({"keys": [self.key.jwk()]})).as_uri(),
            "sasl.oauthbearer.expected.audience": AUDIENCE, "sasl.oauthbearer.expected.issuer": ISSUER,
            **{f"listener.name.sasl_plaintext.{key}": value for key, value in sasl.items()},
            "ssl.client.auth": "required", **pki.pem_keystore(pki.server), **pki.pem_truststore(pki.ca),
            "vltava.http.listener": f"127.0.0.1:{console_port}", "vltava.http.page": "true", LISTENER: f"https://{node.listener}"}
        node.api = self.over_tls(None)
        node.restart()
        self.admin = signed(node.api, "admin")

    def over_tls(self, identity: Identity | None) -> Api:
        context = ssl.create_default_context(cafile=self.pki.ca.certificate)
        if identity:
            context.load_cert_chain(identity.certificate, identity.key)
        return replace(self.node.api, tls=context)

    def allow(self, user: str, operation: int, topic: str | None) -> None:
        """CreateAcls v1; on the cluster if there is no topic."""
        row = bytes([TOPIC_KIND if topic else CLUSTER_KIND]) + probe.string(topic or "kafka-cluster") + bytes([LITERAL])
        row += probe.string(f"User:{user}") + probe.string("*") + bytes([operation, ALLOW])
        if error := probe.ask(self.node.address, 30, 1, wire.array([row]), PATIENCE_SECONDS).take("iih")[2]:
            raise probe.Refused("CreateAcls", error)


def authentication(lab: Lab, secured: Secured) -> None:
    node, pki, api = secured.node, secured.pki, secured.node.api
    for method, path, body, _ in TABLE[::4]:
        lab.responds(f"{method} {path} without credentials", api.send(method, path, body), 401)
    lab.responds("the route that serializers probe", api.get("/associations/resources/-/orders"), 404)
    lab.responds("a wrong password", signed(api, "admin", "guess").get("/subjects"), 401)
    for name, token, code in [("valid", secured.key.token(sub="reader"), 200), ("stranger's", secured.key.token(), 403),
                              ("expired", secured.key.token(sub="reader", iat=-7200, exp=-3600), 401),
                              ("unsigned", secured.key.token({"alg": "none"}, sub="reader"), 401)]:
        bearer = replace(api, headers={"Authorization": f"Bearer {token}"})
        lab.responds(f"{name} token", bearer.get("/subjects/orders-value/versions/1"), code)
    lab.responds("a certificate", secured.over_tls(pki.alice).get("/schemas/ids/1"), 200)
    lab.responds("its principal", secured.over_tls(pki.alice).post("orders-value", avro("z")), 403, "CN=alice")
    try:
        status = secured.over_tls(pki.impostor).get("/subjects").status
    except OSError:
        status = None
    lab.check("a certificate of another CA", status in (None, 401), status)

    def set_password(password: str) -> None:
        lab.tool("configs", "--bootstrap-server", node.bootstrap, "--alter", "--entity-type", "users", "--entity-name", "carol",
                 "--add-config", f"SCRAM-SHA-256=[password={password}]")
        eventually("a SCRAM user", lambda: signed(api, "carol", password).get("/subjects").status == 200)

    set_password("first-secret")
    set_password("second-secret")
    lab.responds("a replaced password", signed(api, "carol", "first-secret").get("/subjects"), 401)
    trust = "".join(f"schema.registry.{key}={value}\n" for key, value in pki.pem_truststore(pki.ca).items())
    for line, code, part in [("basic.auth.user.info=reader:reader-secret", 0, "orders-value"), ("", 1, "basic.auth.user.info")]:
        config = lab.file("client.properties", trust + line)
        lab.contains("the tool", lab.tool("schemas", "--url", api.url, "--command-config", config, "list", code=code), part)


def authorization(lab: Lab, secured: Secured) -> None:
    users = {user: signed(secured.node.api, user) for user in USERS}
    for method, path, body, allowed in TABLE:
        lab.equal(f"{method} {path}", {user: api.send(method, path, body).status for user, api in users.items()},
                  {user: 200 if user in allowed else 403 for user in users})
    stranger = users["stranger"]
    lab.equal("lists are filtered", [users[user].get("/subjects").json for user in ["describer", "stranger"]],
              [["orders-value"], []])
    lab.equal("Describe shows no text", users["describer"].versions(), {})
    lab.equal("an id shows only visible subjects", users["reader"].get("/schemas/ids/1/subjects").json, ["orders-value"])
    lab.responds("a reference needs Read", stranger.post("own-value", BASKET, references=REFERENCES), 403)
    lab.responds("IMPORT needs the cluster", stranger.send("PUT", "/mode/own-key", {"mode": "IMPORT"}), 403)
    lab.responds("IMPORT by a super user", secured.admin.send("PUT", "/mode/own-key", {"mode": "IMPORT"}), 200)
    lab.responds("an explicit id needs the cluster", stranger.post("own-key", '"int"', id=500, version=1), 403)
    lab.responds("an alias needs its target", stranger.send("PUT", "/config/own-value", {"alias": "orders-value"}), 403)
    lab.responds("an alias is set", secured.admin.send("PUT", "/config/own-value", {"alias": "orders-value"}), 200)
    lab.responds("and followed", secured.admin.get("/subjects/own-value/versions/1"), 200, "orders-value")
    lab.responds("an alias grants no read", stranger.get("/subjects/own-value/versions/1"), 403)
    lab.responds("an alias grants no write", stranger.post("own-value", avro("z")), 403)
    stranger.send("DELETE", "/subjects/own-value")
    lab.equal("an alias grants no deletion", secured.admin.get("/subjects/orders-value/versions").text, "[1]")
    lab.equal("the console follows the ACLs", [signed(secured.console, user).get("/schemas?subject=orders-value").status
                                               for user in ["reader", "stranger"]], [200, 403])


def validation(lab: Lab, secured: Secured) -> None:
    node, schema = secured.node, compact({"type": "record", "name": "Salary", "fields": [{"name": "bonus", "type": "string"}]})
    strategy = "io.confluent.kafka.serializers.subject.RecordNameStrategy"
    node.create("own", confluent_value_schema_validation="true", vltava_schema_validation_payload="true",
                confluent_value_subject_name_strategy=strategy)
    ids = [secured.admin.register("Salary", schema), secured.admin.register("staff-value", schema.replace("Salary", "Layoffs"))]

    def reason(user: str, number: int) -> bytes:
        with socket.create_connection(("127.0.0.1", secured.sasl_port), PATIENCE_SECONDS) as peer:
            connection = Connection(peer)
            connection.checked(SASL_HANDSHAKE, probe.string("PLAIN"))
            connection.send(f"\0{user}\0{user}-secret")
            partition = struct.pack(">i", 0) + wire.sized(wire.batch([framed(number, b"\x7e")]))
            topic = probe.string("own") + wire.array([partition])
            return connection.request(0, 8, struct.pack(">hhi", -1, -1, 10_000) + wire.array([topic]))

    for number, name in zip(ids, [b"bonus", b"Layoffs"], strict=True):
        lab.equal(f"who learns {name!r}", [name in reason(user, number) for user in ["admin", "stranger"]], [True, False])
        lab.check("the others learn what they lack", b"need Read or Write" in reason("stranger", number), number)


def internal_api(lab: Lab, secured: Secured) -> None:
    node = secured.node
    key, value = schema_record("forged-value", 1, 900, '"int"')
    end, topic_id = node.end(TOPIC), bytes.fromhex(admin.topic_id(node.address, TOPIC, 10))

    def send(user: str, action: int) -> int:
        with socket.create_connection(("127.0.0.1", secured.sasl_port), PATIENCE_SECONDS) as peer:
            connection = Connection(peer)
            connection.checked(SASL_HANDSHAKE, probe.string("PLAIN"))
            connection.send(f"\0{user}\0{user}-secret")
            body = struct.pack(">b16siqi", action, topic_id, 0, end, 0) + wire.compact(wire.batch([value], [key]))
            # The zeros are the tagged fields of the header and of the body.
            return struct.unpack_from(">xh", connection.request(SCHEMAS_API, 0, b"\0" + body + b"\0"))[0]

    lab.equal("all rights on the topic are not enough", [send("stranger", action) for action in range(4)],
              [CLUSTER_AUTHORIZATION_FAILED] * 4)
    lab.equal("nothing was appended", node.end(TOPIC), end)
    lab.equal("ClusterAction is enough", send("peer", 0), 0)


def audit(lab: Lab, secured: Secured) -> None:
    secured.admin.register('last" principal="User:forged', '"int"')
    eventually("the last audit line", lambda: "Subject:last" in secured.node.log())
    log = secured.node.log()
    for parts in [("RegisterSchema", "Subject:orders-key", "SUCCESS", "User:writer", "127.0.0.1", "audit::changes"),
                  ("DeleteSchemas", "Subject:orders-key", "User:deleter", "audit::changes"),
                  ("AlterSchemaConfigs", "User:configurer", "FULL", "audit::changes"),
                  ("RegisterSchema", "Subject:orders-key", "User:reader", "audit::rejected"),
                  ("User:admin", "audit::authentication")]:
        lab.equal(f"lines with {parts}", sum(all(part in line for part in parts) for line in log.splitlines()), 1)
    lab.equal("no password or forged field", [part for part in ["-secret", 'principal="User:forged'] if part in log], [])


def secured_node(lab: Lab) -> None:
    secured = Secured(lab)
    for user, operation in ON_ORDERS.items():
        secured.allow(user, operation, "orders")
    for grant in [("operator", ALTER_CONFIGS, None), ("peer", CLUSTER_ACTION, None), ("stranger", ALL, "own"),
                  ("stranger", ALL, TOPIC), ("CN=alice", READ, "orders")]:
        secured.allow(*grant)
    # This creates the topic, so the node has then applied the earlier ACLs too.
    for subject in ["orders-value", "hidden-value"]:
        secured.admin.register(subject, avro("a"))
    for part in [authentication, authorization, validation, internal_api, audit]:
        part(lab, secured)
    secured.node.changes["vltava.registry.anonymous"] = "acls"
    secured.node.restart()
    lab.responds("anonymous access on request", secured.node.api.get("/schemas/ids/1"), 200)


def open_node(lab: Lab) -> None:
    """An open registry on a developer's machine is within the reach of every web site."""
    node = lab.broker()
    api = node.api
    for headers, code in [({"Origin": "http://other.example"}, 403), ({"Origin": "null"}, 403),
                          ({"Origin": "http://other.example", "Host": "other.example"}, 403),
                          ({"Accept-Language": "en", "Host": "other.example"}, 403), ({"Origin": api.url}, 200),
                          ({"Accept-Language": "*", "User-Agent": "Mozilla/5.0", "Host": "other.example"}, 403),
                          ({"Sec-Fetch-Site": "same-origin", "Host": "other.example"}, 403),
                          ({"Host": "registry.example"}, 200), ({"Accept-Language": "*", "Host": "registry.example"}, 200)]:
        lab.responds(str(headers), replace(api, headers=headers).post(f"s{code}", '"int"'), code)
    lab.equal("a refused request changes nothing", api.get("/subjects").json, ["s200"])
    eventually("the audit line", lambda: "Subject:s200" in node.log())
    lab.contains("it has the client's address", node.log().partition("Subject:s200")[2].splitlines()[0], 'address="127.0.0.1"')


CASES = [secured_node, open_node]
