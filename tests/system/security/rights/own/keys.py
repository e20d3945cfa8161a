"""Every `vltava.*` key of docs/config.md, and every action of VltavaScrub, VltavaManage and VltavaTier."""
import re
import struct
import time
from collections.abc import Mapping

from harness.node import ROOT, free_ports
from harness.probe import _exact as exact

from ..sides import BROKER, CONTROLLER, Asker
from .node import LOCAL, USERS, Results, SecuredNode

OK, TOPIC_DENIED, CLUSTER_DENIED, INVALID_CONFIG, INVALID_REQUEST = 0, 29, 31, 40, 42
NOT_ATTEMPTED = 55
ALTER, INCREMENTAL = 33, 44
SET, DELETE = 0, 1
ALL_BROKERS, ORDERS = (4, ""), (2, "orders")
ORIGIN, AN_ORIGIN = "vltava.mirror.origin", "BwcHBwcHBwcHBwcHBwcHBw/0/0"
UNFINISHED, CAUGHT_UP = "vltava.mirror.unfinished", "vltava.mirror.caught.up"
#: Ordinary topic configs, each with a valid value.
OF_TOPICS = {"vltava.registry.protection": "off", "vltava.schema.validation.payload": "true"}
#: Without ACLs; with AlterConfigs and Create; with every ACL, so ClusterAction too; a super user.
COLUMNS = ["nobody", "configurer", "all", "root"]
SCRUB, MANAGE, TIER = 22092, 22093, 22094
#: Cluster-wide dynamic keys, each with a valid value.
DYNAMIC = {"vltava.balancer.mode": "off", "vltava.balancer.throttle.bytes.per.second": "102400",
           "vltava.balancer.dead.broker.ms": "1000", "vltava.topic.undelete.ms": "1",
           "vltava.topic.undelete.purge.early": "false", "vltava.controller.allowed.hosts": LOCAL,
           "vltava.remote.storage.max.age.ms": "1", "vltava.remote.storage.backup.age.ms": "-1",
           "vltava.remote.storage.backup.retention.ms": "1", "vltava.remote.storage.delete.grace.ms": "1", "vltava.deletion.hold": "false",
           "vltava.policy.mode": "log", "vltava.policy.topic.configs": "retention.ms:1..", "vltava.policy.topic.fixed": "segment.ms",
           **{f"vltava.policy.topic.{rule}": "1" for rule in ["name", "partitions", "replicas", "protected", "exempt"]}}


def ask(node: SecuredNode, door: str, user: str, key: int, body: dict) -> dict:
    with node.connect(node.safe if door == BROKER else node.node.controller_port) as line:
        node.call(line, 17, 1, {"Mechanism": "PLAIN"})
        node.call(line, 36, 2, {"AuthBytes": f"\0{user}\0{user}"})
        return node.call(line, key, node.versions[door][key][1], body)[0]


def alter(resource: tuple[int, str], configs: Mapping[str, str | None], dry_run: bool = True) -> dict:
    rows = [{"Name": key, "Value": value, "ConfigOperation": DELETE if value is None else SET}
            for key, value in configs.items()]
    return {"ValidateOnly": dry_run,
            "Resources": [{"ResourceType": resource[0], "ResourceName": resource[1], "Configs": rows}]}


def list_requests(mirror: dict[str, str]) -> list[tuple[str, int, dict, list[int]]]:
    """Name, API, body, and the error code for each of `COLUMNS`."""
    super_only, brokers_too = [CLUSTER_DENIED] * 3 + [OK], [CLUSTER_DENIED] * 2 + [OK] * 2
    documented = re.findall(r"^\| `(vltava\.[\w.]+)`", (ROOT / "docs/config.md").read_text(), re.MULTILINE)
    # The state of a switch: the command writes its options, and a broker the rest.
    switch = {f"vltava.mirror.{name}": brokers_too for name in ["report", "watch.until.ms", "late", "source.cluster.id"]}
    switch["vltava.mirror.promote"] = super_only
    static = sorted({*documented, "vltava.jaas.config", "vltava.oauth.overrides"}
                    - {*mirror, *switch, *DYNAMIC, *OF_TOPICS, ORIGIN, UNFINISHED, CAUGHT_UP})
    # AlterConfigs replaces all keys, and is rejected if it would remove this one.
    rows, kept = [], {"min.insync.replicas": "1"}
    for api in [ALTER, INCREMENTAL]:
        rows += [(f"set {key}", api, alter(ALL_BROKERS, {key: "1"} | kept), [CLUSTER_DENIED] + [INVALID_REQUEST] * 3)
                 for key in static]
        rows += [(f"set {key}", api, alter(ALL_BROKERS, {key: value} | kept), super_only)
                 for key, value in mirror.items()]
        rows += [(f"set {key}", api, alter(ALL_BROKERS, {key: "1"} | kept), codes) for key, codes in switch.items()]
        rows += [(f"set {key}", api, alter(ALL_BROKERS, {key: value} | kept), [CLUSTER_DENIED, OK, OK, OK])
                 for key, value in DYNAMIC.items()]
        rows += [(f"set {key}", api, alter(ORDERS, {key: value}), [TOPIC_DENIED, CLUSTER_DENIED, OK, OK])
                 for key, value in [(UNFINISHED, AN_ORIGIN), (CAUGHT_UP, "stale")]]
        rows += [(f"set {key}", api, alter(ORDERS, {key: value}), [TOPIC_DENIED, OK, OK, OK])
                 for key, value in OF_TOPICS.items()]
        rows.append((f"set {ORIGIN}", api, alter(ORDERS, {ORIGIN: AN_ORIGIN}), [TOPIC_DENIED] + [INVALID_CONFIG] * 3))
    rows += [(f"delete {key}", INCREMENTAL, alter(ALL_BROKERS, {key: None}),
              super_only if key.endswith(".topics") else brokers_too) for key in mirror]
    topic = {"Name": "copy", "NumPartitions": 1, "ReplicationFactor": 1,
             "Configs": [{"Name": ORIGIN, "Value": AN_ORIGIN}]}
    of_topic = [TOPIC_DENIED, CLUSTER_DENIED, OK, OK]
    return [*rows,
            ("end the mirror", INCREMENTAL, alter(ALL_BROKERS, {"vltava.mirror.stage": "end"}), brokers_too),
            (f"delete {ORIGIN}", INCREMENTAL, alter(ORDERS, {ORIGIN: None}), of_topic),
            (f"with {ORIGIN}", 19, {"Topics": [topic], "validateOnly": True}, of_topic)]


def cases(node: SecuredNode) -> Results:
    mirror = {"vltava.mirror.source": f"{LOCAL}:{free_ports(1)[0]}", "vltava.mirror.client": "{}",
              "vltava.mirror.topics": "copy", "vltava.mirror.stage": "copy"}
    node.settle(INCREMENTAL, alter(ALL_BROKERS, mirror, dry_run=False))
    for door in [BROKER, CONTROLLER]:
        for name, api, body, codes in list_requests(mirror):
            for user, expected in zip(COLUMNS, codes, strict=True):
                result, = ask(node, door, user, api, body)["Topics" if api == 19 else "Responses"]
                yield f"{door}: {node.messages.name(api)} {name}, {user}", expected, result["ErrorCode"]
        describe = {"Resources": [{"ResourceType": 4, "ResourceName": "", "ConfigurationKeys": list(mirror)}]}
        for user in COLUMNS:
            result, = ask(node, door, user, 32, describe)["Results"]
            described = (CLUSTER_DENIED, {}) if user == "nobody" else (OK, mirror | {"vltava.mirror.client": None})
            found = result["ErrorCode"], {row["Name"]: row["Value"] for row in result["Configs"]}
            yield f"{door}: DescribeConfigs, {user}", described, found


def scrub(node: SecuredNode, user: str, action: int) -> tuple[int, bool]:
    """The error code, and whether the response has records. Only READ names a partition that exists."""
    head = struct.pack(">hhihx", SCRUB, 0, 7, -1) + struct.pack(">bBiqB", action, 1, -1, 0, 2)
    frame = head + node.ids["orders"] + struct.pack(">iqqxx", 0 if action == 2 else 9, 0, 3)
    with node.enter(Asker(user, BROKER, user)) as line:
        line.sendall(struct.pack(">i", len(frame)) + frame)
        response = exact(line, struct.unpack(">i", exact(line, 4))[0])
    return struct.unpack_from(">h", response, 5)[0], b"the-record" in response


def scrub_cases(node: SecuredNode) -> Results:
    may_alter = dict.fromkeys(["root", "all", "denied", "alterer", "deleter"], OK)
    may_delete = may_alter | {"alterer": TOPIC_DENIED}
    nodes = ["root", "all", "node"]
    actions = {"DESCRIBE": may_alter | {"operator": OK}, "START": may_alter, "READ": dict.fromkeys(nodes, OK),
               "DIGEST": may_alter, "SKIP": may_delete, "DISTRUST": may_delete,
               "TRANSACTIONS": dict.fromkeys(nodes, OK), "an unknown action": dict.fromkeys(nodes, INVALID_REQUEST)}
    for action, (name, codes) in enumerate(actions.items()):
        for user in USERS:
            code = codes.get(user, CLUSTER_DENIED)
            found, deadline = scrub(node, user, action), time.monotonic() + 30
            # The scrub that the previous user started may still be running.
            while name == "START" and found[0] == NOT_ATTEMPTED and time.monotonic() < deadline:
                time.sleep(0.05)
                found = scrub(node, user, action)
            yield f"{name}, {user}", (code, name == "READ" and code == OK), found


def manage_cases(node: SecuredNode) -> Results:
    """No request names a node or a topic that exists, so none changes anything."""
    may_alter = ["root", "all", "denied", "alterer", "deleter"]
    for action in range(12):
        frame = struct.pack(">hhihx", MANAGE, 0, 7, -1) + struct.pack(">bi16sBq?x", action, 999, b"", 1, 0, False)
        for user in USERS:
            with node.enter(Asker(user, BROKER, user)) as line:
                line.sendall(struct.pack(">i", len(frame)) + frame)
                response = exact(line, struct.unpack(">i", exact(line, 4))[0])
            is_allowed = user in may_alter or (action < 2 and user == "operator")
            yield f"action {action}, {user}", is_allowed, struct.unpack_from(">h", response, 5)[0] != CLUSTER_DENIED


def tier_cases(node: SecuredNode) -> Results:
    """The backup is no valid message and the node has no bucket, so nothing changes."""
    may_look = ["root", "all", "denied", "alterer", "deleter", "operator"]
    for action in range(10):
        frame = struct.pack(">hhihx", TIER, 0, 7, -1) + struct.pack(">bBBx", action, 2, 0xff)
        for user in USERS:
            with node.enter(Asker(user, BROKER, user)) as line:
                line.sendall(struct.pack(">i", len(frame)) + frame)
                response = exact(line, struct.unpack(">i", exact(line, 4))[0])
            allowed, code = (may_look, OK) if action < 2 else (["root", "all"], INVALID_REQUEST)
            if action in (6, 8):  # Brokers send each other the backup's status and steps, and have only ClusterAction.
                allowed = [*allowed, "node"]
            yield f"action {action}, {user}", code if user in allowed else CLUSTER_DENIED, struct.unpack_from(">h", response, 5)[0]
