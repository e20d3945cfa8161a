"""A stand-in for Strimzi's cluster operator: it creates the same objects, and makes the same checks."""

import json
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any

from harness.node import ROOT, until
from security.pki import CA, LEAF, Identity

from ..control_plane import ApiError, Json
from ..kubelet import Kubelet, Pod
from ..release import PARTITIONS, SIGNING, TIMEOUT_SECONDS, Client, Release, wait
from . import images, resources
from .resources import NAME, Node

#: The operator's default for controller.quorum.fetch.timeout.ms.
FETCH_TIMEOUT_MS = 2000
#: The operator compares neither of them.
IGNORED_KEYS = {"broker.id", "advertised.listeners", "broker.rack"}
PASSWORD = "alice-secret"
#: Less than Kafka waits for a controlled shutdown without a quorum.
MOVE_SECONDS = 280


class RequestError(Exception):
    pass


def install_crd(kubelet: Kubelet) -> None:
    """Only what move-controllers needs of the kind Kafka."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    kubelet.plane.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {
        "metadata": {"name": "kafkas.kafka.strimzi.io"},
        "spec": {"group": "kafka.strimzi.io", "scope": "Namespaced", "names": {"plural": "kafkas", "kind": "Kafka"},
                 "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}]}})
    done = kubelet.plane.run("kubectl", "wait", "--for=condition=Established", "crd/kafkas.kafka.strimzi.io")
    assert done.returncode == 0, done.stderr


class Cluster(Release):
    """`nodes`, `image` and `config` are what the user has declared."""

    name = NAME

    def __init__(self, kubelet: Kubelet, namespace: str) -> None:
        super().__init__(kubelet, namespace)
        self.nodes: list[Node] = []
        self.image = "vltava"
        self.config: dict[str, str] = {}
        self.ca = self.new_ca()
        self.trusted = [self.ca]
        self.operator = self.issue_internal("cluster-operator")
        self.requests = images.start_java(Path(__file__).with_name("Requests.java"), log=kubelet.directory / f"{namespace}.log")

        self.put("serviceaccounts", {"metadata": {"name": resources.SERVICE_ACCOUNT}})
        self.put("services", {"metadata": {"name": resources.BROKERS_SERVICE}, "spec": {
            "clusterIP": "None", "publishNotReadyAddresses": True, "ports": [{"port": 9091}],
            "selector": {"strimzi.io/cluster": NAME}}})
        self.put("services", {"metadata": {"name": resources.BOOTSTRAP_SERVICE}, "spec": {
            "ports": [{"name": "tcp-replication", "port": 9091}], "selector": {"strimzi.io/broker-role": "true"}}})
        self.put("rolebindings", {
            "metadata": {"name": NAME}, "roleRef": {"kind": "Role", "name": NAME},
            "subjects": [{"kind": "ServiceAccount", "name": resources.SERVICE_ACCOUNT, "namespace": namespace}]})
        self.kafkas = f"/apis/kafka.strimzi.io/v1/namespaces/{namespace}/kafkas"
        self.plane.call("POST", self.kafkas, {"apiVersion": "kafka.strimzi.io/v1", "kind": "Kafka", "metadata": {"name": NAME}})

    def close(self) -> None:
        self.requests.kill()
        self.requests.wait()
        for pod in self.pods():
            self.plane.call("DELETE", pod.path, {"gracePeriodSeconds": 0})

    def put(self, kind: str, body: Json) -> None:
        group = f"/apis/rbac.authorization.k8s.io/v1/namespaces/{self.namespace}" if kind.startswith("role") else self.core
        try:
            self.plane.call("PUT", f"{group}/{kind}/{body['metadata']['name']}", body)
        except ApiError:
            self.plane.call("POST", f"{group}/{kind}", body)

    def new_ca(self) -> Identity:
        with SIGNING:
            return self.pki.issue("/O=io.strimzi/CN=cluster-ca", None, *CA)

    def issue_internal(self, name: str, *extensions: str) -> Identity:
        with SIGNING:
            return self.pki.issue(f"/O=io.strimzi/CN={name}", self.ca, LEAF, *extensions)

    def add_pool(self, pool: str, roles: str, ids: range, volumes: tuple[int, ...] = (0,)) -> list[Node]:
        added = [Node(self.namespace, pool, number, roles, volumes) for number in ids]
        self.nodes += added
        return added

    def settings(self, node: Node) -> dict[str, str]:
        return resources.settings(node, self.nodes, self.config)

    def allow(self, secrets: list[str]) -> None:
        self.put("roles", {"metadata": {"name": NAME}, "rules": [
            {"apiGroups": [""], "resources": ["secrets"], "verbs": ["get"], "resourceNames": secrets}]})

    def write_objects(self, node: Node) -> None:
        self.allow([resources.TRUST_BUNDLE, *(other.name for other in self.nodes)])
        self.set_secret(resources.TRUST_BUNDLE, {"clients-ca.crt": self.pki.ca.certificate.read_text(),
                                                 "cluster-ca.crt": "".join(ca.certificate.read_text() for ca in self.trusted)})
        hosts = [node.host, f"{node.host}.cluster.local", f"{resources.BOOTSTRAP_SERVICE}.{self.namespace}.svc"]
        own = self.issue_internal(f"{NAME}-kafka", "subjectAltName=" + ",".join(f"DNS:{host}" for host in hosts))
        self.set_secret(node.name, {f"{node.name}.crt": own.certificate.read_text(), f"{node.name}.key": own.key.read_text()})

        data = {"server.config": "".join(f"{key}={value}\n" for key, value in self.settings(node).items()),
                "cluster.id": resources.CLUSTER_ID, "metadata.version": resources.METADATA_VERSION, "rack.id": f"zone-{node.id % 3}"}
        self.put("configmaps", {"metadata": {"name": node.name}, "data": data})
        wait("the kubelet's copy", lambda: self.kubelet.config_maps.get((self.namespace, node.name), {}).get("data") == data)

    def pod_of(self, node: Node) -> Pod:
        return self.pod(f"{node.pool}-{node.id}")

    def remove_pod(self, node: Node) -> None:
        for pod in [pod for pod in self.pods() if pod.name == node.name]:
            self.delete(pod)
        wait(f"the end of {node.name}", lambda: all(pod.name != node.name for pod in self.pods()))

    def create_pod(self, node: Node) -> Pod:
        self.plane.call("POST", f"{self.core}/pods", resources.pod(node, self.image))
        return self.pod_of(node)

    def replace_pod(self, node: Node) -> Pod:
        self.write_objects(node)
        self.remove_pod(node)
        return self.create_pod(node)

    def await_ready(self, *nodes: Node) -> None:
        for node in nodes or self.nodes:
            pod = self.pod_of(node)
            wait(f"{node.name} is ready", lambda: pod.is_ready)  # noqa: B023 - called within the iteration.

    def start(self) -> None:
        for node in self.nodes:
            self.replace_pod(node)
        self.await_ready()

    def ask(self, request: str, to_controllers: bool = False, **fields: object) -> Any:
        kind, port = ("controllers", 9090) if to_controllers else ("servers", 9091)
        nodes = [node for node in self.nodes if (node.is_controller if to_controllers else node.is_broker)]
        client = {f"bootstrap.{kind}": ",".join(f"{node.host}:{port}" for node in nodes), "security.protocol": "SSL",
                  "ssl.truststore.type": "PEM", "ssl.keystore.type": "PEM", "ssl.keystore.key": self.operator.key.read_text(),
                  "ssl.truststore.certificates": "".join(ca.certificate.read_text() for ca in self.trusted),
                  "ssl.keystore.certificate.chain": self.operator.certificate.read_text()}

        assert self.requests.stdin and self.requests.stdout
        print(json.dumps({"request": request, "client": client} | fields), file=self.requests.stdin, flush=True)
        # The JVM's default logger writes its errors there too.
        response = json.loads(next(line for line in self.requests.stdout if line.startswith("{")))
        if "error" in response:
            raise RequestError(f"{request}: {response['error']}")
        return response["result"]

    def describe(self, node: Node) -> dict[str, list[str | None]]:
        """The value, source and type of each key."""
        return self.ask("configs", not node.is_broker, name=node.id)

    def differences(self, node: Node) -> dict[str, object]:
        """What the operator would take for a change. It has Kafka's list of keys; here that is the keys with a type."""
        desired, described = self.settings(node), self.describe(node)
        found: dict[str, object] = {key: "not described" for key in desired.keys() - described.keys()}
        for key, (value, source, kind) in described.items():
            is_compared = kind != "UNKNOWN" and key not in IGNORED_KEYS and not key.startswith(("listener.name.", "vltava."))
            if is_compared and (value != desired[key] if key in desired else source != "DEFAULT_CONFIG"):
                found[key] = value, source
        return found

    def assert_nothing_to_do(self) -> None:
        for node in self.nodes:
            assert not (found := self.differences(node)), f"{node.name}: {found}"

    def quorum_survives_without(self, node: Node) -> bool:
        quorum = self.ask("quorum", True)
        times = {int(voter): time for voter, time in quorum["caughtUp"].items()}
        others = [voter for voter, time in times.items()
                  if voter != node.id and time >= 0 and times[quorum["leader"]] - time < FETCH_TIMEOUT_MS]
        return len(times) == 1 or len(others) > len(times) // 2

    def partitions_survive_without(self, node: Node) -> bool:
        least = int(self.settings(node)["min.insync.replicas"])
        return all(len(set(partition["isr"]) - {node.id}) >= least for partition in self.ask("partitions")
                   if node.id in partition["replicas"] and len(partition["replicas"]) > least)

    def can_restart(self, node: Node) -> bool:
        return (not node.is_controller or self.quorum_survives_without(node)) and \
            (not node.is_broker or self.partitions_survive_without(node))

    def roll(self, *nodes: Node) -> None:
        """Controllers first, and each only while the others can do without it."""
        for node in sorted(nodes or self.nodes, key=lambda node: not node.is_controller):
            until(lambda: self.can_restart(node), TIMEOUT_SECONDS, f"{node.name} can restart", pause=0.2)  # noqa: B023
            self.replace_pod(node)
            self.await_ready(node)

    def update_status(self) -> None:
        """The condition Ready follows a pause only once each node has responded."""
        kafka = self.plane.call("GET", f"{self.kafkas}/{NAME}")
        is_paused = "strimzi.io/pause-reconciliation" in kafka["metadata"].get("annotations", {})
        status = {"conditions": [{"type": "ReconciliationPaused" if is_paused else "Ready", "status": "True"}]}
        if status == kafka.get("status"):
            return

        if not is_paused and "status" in kafka:
            self.assert_nothing_to_do()
        self.kubectl("patch", "kafka", NAME, "--type=merge", "--patch", json.dumps({"status": status}))

    def move_controllers(self, way: str) -> tuple[int, str]:
        environment = {"PATH": f"{Path(__file__).parent}:{os.environ['PATH']}", "HOME": str(self.plane.directory),
                       "KUBECONFIG": str(self.plane.kubeconfig), "REAL_KUBECTL": shutil.which("kubectl") or "",
                       "PODS_DIRECTORY": str(self.kubelet.directory)}
        log = self.kubelet.directory / f"{self.namespace}.move-controllers.log"
        with open(log, "w") as output:
            script = subprocess.Popen([ROOT / "packaging" / "strimzi" / "move-controllers", self.namespace, NAME, way],
                                      env=environment, stdout=output, stderr=output)

        def has_ended() -> bool:
            self.update_status()
            return script.poll() is not None

        until(has_ended, MOVE_SECONDS, f"move-controllers (see {log})", pause=0.3)
        return script.returncode, log.read_text()

    def tool(self, node: Node, *words: str) -> str:
        code, output = self.pod_of(node).exec("vltava-admin", *words, seconds=TIMEOUT_SECONDS)
        assert code == 0, output
        return output

    def create_application(self) -> None:
        """As the Topic Operator and the User Operator do."""
        self.ask("topic", name="orders", partitions=PARTITIONS)
        self.ask("user", name="alice", password=PASSWORD)

    def application(self, password: str = PASSWORD, cas: list[Identity] | None = None) -> Client:
        client = self.client(",".join(f"{node.host}:9094" for node in self.nodes if node.is_broker), ("alice", password))
        client.settings["ssl.ca.location"] = str(self.pki.concatenate(*(ca.certificate for ca in cas or self.trusted)))
        return client
