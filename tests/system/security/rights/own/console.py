"""Every HTTP route, by every kind of user: the status, and exactly which protected texts are in the body."""
import re
from base64 import b64encode
from contextlib import closing
from http.client import HTTPSConnection
from typing import NamedTuple

from harness.node import ROOT, until

from .node import ELSEWHERE, LOCAL, Results, SecuredNode

#: Texts that need a permission.
MARKS = {
    "topic": r">orders(-0)?<", "hidden-topic": "orders-hidden", "group": ">g<", "hidden-group": r"\b[gcs]-hidden",
    "txn": ">x<", "hidden-txn": "x-hidden", "record": "the-record", "configs": r"retention\.ms",
    "quorum": "committed up to", "directories": ">online<", "lag": r'>g</a>((?!</tr>).)*class="n">\d',
    "size": r"\d\u00a0(Ki)?B<", "acl": ">User:remote<", "user": "scram-user", "quota": "quota-user",
    "secret": "scram-salt|c2NyYW0tc2FsdA",
}
FULL = "root denied"
SEE_ORDERS = "describer reader configurer"
#: For each view, the response by user; `*` stands for all others who are signed in.
VIEWS = {
    "/": {FULL: "200 group hidden-group quorum lag", "operator": "200 quorum", "*": "200"},
    "/brokers": {"*": "200"},
    "/broker?id=1": {FULL: "200 configs directories size", "operator": "200 directories size",
                     "configurer": "200 configs", "*": "200"},
    "/topics": {FULL: "200 topic hidden-topic size", SEE_ORDERS: "200 topic", "*": "200"},
    # Its consumers, with their lag in this topic only.
    "/topic?name=orders": {FULL: "200 topic group hidden-group configs lag size", "configurer": "200 topic configs",
                           "describer": "200 topic group lag", "reader": "200 topic", "*": "403"},
    "/topic?name=absent": {FULL: "404", "*": "403"},
    "/messages?topic=orders": {"root reader": "200 record", "*": "403"},
    "/messages?topic=orders&find=RECORD&time=0": {"root reader": "200 record", "*": "403"},
    "/messages?topic=orders&tail=1": {"root reader": "200 record", "*": "403"},
    "/messages?topic=orders&partition=0&offset=1&single=1": {"root reader": "200 record", "*": "403"},
    "/download?topic=orders&format=jsonl": {"root reader": "200 record", "*": "403"},
    "/download?topic=absent&format=csv": {FULL: "400", "*": "403"},
    "/messages?topic=absent": {FULL: "404", "*": "403"},
    "/groups": {FULL: "200 group hidden-group lag", "operator": "200 group hidden-group", "describer": "200 group",
                "*": "200"},
    "/group?id=g": {FULL: "200 topic hidden-topic group", "describer": "200 topic group", "*": "403"},
    # The members of these two are assigned the hidden topic.
    "/group?id=c": {FULL: "200 topic hidden-topic", "*": "403"},
    "/share-group?id=s": {FULL: "200 topic hidden-topic", "*": "403"},
    "/transactions": {FULL: "200 txn hidden-txn", "describer": "200 txn", "*": "200"},
    # ACLs name their resources.
    "/acls": {f"{FULL} operator": "200 topic group txn acl", "*": "403"},
    "/users": {f"{FULL} operator": "200 user", "*": "403"},
    "/quotas": {f"{FULL} configurer": "200 quota", "*": "403"},
    "/maintenance": {f"{FULL} operator": "200 size", "*": "403"},
    "/absent": {"*": "404"},
}
PROBES = ["/metrics", "/livez", "/readyz", "/healthz"]


class Client(NamedTuple):
    #: The user of `VIEWS` whose responses it gets; `None` if it is not authenticated.
    like: str | None
    authorization: str | None = None
    certificate: str | None = None
    address: str = LOCAL


def basic(user: str, password: str | None = None) -> str:
    return "Basic " + b64encode(f"{user}:{password or user}".encode()).decode()


def list_clients(node: SecuredNode) -> dict[str, Client]:
    token = node.authority.token
    return {
        **{user: Client(user, basic(user)) for user in f"{FULL} {SEE_ORDERS} operator nobody".split()},
        "anonymous": Client(None),
        "anonymous with an ACL": Client(None, address=ELSEWHERE),
        "a wrong password": Client(None, basic("root", "toor")),
        "a user of the inter-broker listener": Client(None, basic("internal")),
        "the ACL's host": Client("reader", basic("remote"), address=ELSEWHERE),
        "another host": Client("nobody", basic("remote")),
        "a certificate": Client("reader", certificate="carol"),
        "a certificate that says root": Client("nobody", certificate="root"),
        "a token": Client("reader", f"Bearer {token('reader')}"),
        "a token for another audience": Client(None, f"Bearer {token('root', audience='other')}"),
        "a token with another key": Client(None, f"Bearer {token('root', signed_by='stranger')}"),
    }


def get(node: SecuredNode, client: Client, path: str, host: str = LOCAL) -> str:
    headers = {"Host": host, "X-Forwarded-For": ELSEWHERE}
    if client.authorization:
        headers["Authorization"] = client.authorization
    with closing(HTTPSConnection(LOCAL, node.https, timeout=60, source_address=(client.address, 0),
                                 context=node.tls(client.certificate))) as connection:
        connection.request("GET", path, headers=headers)
        response = connection.getresponse()
        body = response.read().decode()
    return " ".join([str(response.status), *(name for name, text in MARKS.items() if re.search(text, body))])


def cases(node: SecuredNode) -> Results:
    routes = re.findall(r'"(/[\w-]*)" => [\w.:]+\(cluster', (ROOT / "src/console/lib.rs").read_text())
    yield "every view has a case", {*routes, "/download", "/absent"}, {path.split("?")[0] for path in VIEWS}
    clients = list_clients(node)
    node.settle(51, {"Upsertions": [{"Name": "scram-user", "Mechanism": 1, "Iterations": 4096, "Salt": b"scram-salt",
                                     "SaltedPassword": bytes(32)}]})
    node.settle(49, {"Entries": [{"Entity": [{"EntityType": "user", "EntityName": "quota-user"}],
                                  "Ops": [{"Key": "request_percentage", "Value": 50.0}]}]})
    until(lambda: get(node, clients["root"], "/quotas") == "200 quota", 60, "the quota", pause=0.2)
    until(lambda: get(node, clients["root"], "/") == VIEWS["/"][FULL], 60, "the lag", pause=0.2)
    for path, responses in VIEWS.items():
        by_user = {None: "401"} | {user: text for users, text in responses.items() for user in users.split()}
        for name, client in clients.items():
            yield f"{path}, {name}", by_user.get(client.like, by_user["*"]), get(node, client, path)
        yield f"{path}, another Host", "421", get(node, clients["root"], path, "other.test")
    for path in ["/sign-in", "/style.css", "/icon.svg", "/console.js", "/records.js"]:
        yield f"{path}, anonymous", "200", get(node, clients["anonymous"], path)
    for path in PROBES:
        # Metrics name all topics and groups; docs/metrics.md says so.
        expected = "200 hidden-topic hidden-group" if path == "/metrics" else "200"
        for host in [LOCAL, "other.test"]:
            yield f"{path}, Host {host}", expected, get(node, clients["anonymous"], path, host)
