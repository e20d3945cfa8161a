"""Each scenario has a namespace of its own, and yields a line for each check that has passed."""

import hashlib
import http.client
import json
import ssl
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack

from security.oauth import jaas
from security.pki import Identity
from security.provider import ISSUER, Provider, SigningKey

from ..addresses import join
from ..kubelet import Pod
from ..release import Client, wait
from . import resources
from .cluster import FETCH_TIMEOUT_MS, Cluster
from .resources import Node

METADATA_LOG = "kafka-log0/__cluster_metadata-0"
OAUTH = "io.strimzi.kafka.oauth.server"
ONE_REPLICA = {"offsets.topic.replication.factor": "1", "offsets.topic.num.partitions": "1"}
THREE_REPLICAS = {"default.replication.factor": "3", "min.insync.replicas": "2", "offsets.topic.num.partitions": "3"}
#: Keys with and without an effect here, of each type, and keys of plug-ins.
VARIED = {
    "auto.create.topics.enable": "false", "compression.type": "lz4", "log.cleaner.min.cleanable.ratio": "0.25",
    "log.cleanup.policy": "delete", "log.retention.hours": "72", "num.io.threads": "4", "queued.max.requests": "200",
    "replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector",
    "metric.reporters": "org.apache.kafka.common.metrics.JmxReporter", "metrics.num.samples": "3",
    "metrics.recording.level": "DEBUG", "remote.log.storage.system.enable": "false", "remote.log.reader.threads": "5",
    "share.coordinator.threads": "2", "ssl.enabled.protocols": "TLSv1.3,TLSv1.2", "listener.name.tls-9093.max.connections": "100",
    "cruise.control.metrics.topic": "strimzi.cruisecontrol.metrics", "prometheus.metrics.reporter.listener": "http://:9404",
}


def get(cluster: Cluster, node: Node, port: int, path: str, identity: Identity | None = None) -> tuple[int, str]:
    connection = http.client.HTTPConnection(node.host, port, timeout=10)
    if port == 8443:
        context = ssl.create_default_context(cafile=cluster.ca.certificate)
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        if identity:
            context.load_cert_chain(identity.certificate, identity.key)
        connection = http.client.HTTPSConnection(f"{node.host}.cluster.local", port, timeout=10, context=context)
    connection.request("GET", path)
    response = connection.getresponse()
    return response.status, response.read().decode()


def await_failure(pod: Pod, *words: str) -> None:
    wait(f"{pod.name} exits", lambda: pod.restarts)
    assert not pod.is_ready and all(word in pod.log for word in words), pod.log[-2000:]


def digest(cluster: Cluster, node: Node) -> dict[str, str]:
    volumes = cluster.kubelet.directory.glob(f"{cluster.namespace}.data-*-{node.name}")
    return {str(path): hashlib.sha256(path.read_bytes()).hexdigest() if path.is_file() else ""
            for volume in volumes for path in volume.rglob("*")}


def assert_runs(cluster: Cluster, program: str, *nodes: Node) -> None:
    first = "tini" if program == "java" else program
    for node in nodes or cluster.nodes:
        pod = cluster.pod_of(node)
        wait(f"{node.name} runs {program}", lambda: pod.exec("cat", "/proc/1/comm")[1].strip() == first)  # noqa: B023
    cluster.await_ready(*nodes)


def move_controllers(cluster: Cluster, way: str) -> None:
    code, output = cluster.move_controllers(way)
    assert code == 0, output
    assert all(cluster.pod_of(node).is_ready for node in cluster.nodes), output
    assert_runs(cluster, "vltava" if way == "run" else "java", *(node for node in cluster.nodes if node.is_controller))


def set_by_user(cluster: Cluster, node: Node) -> dict[str, list[str | None]]:
    """Kafka's broker does not know super.users, and hides it. Vltava has always shown it, and adds one key of its own."""
    ignored = "super.users", "vltava.quorum.fixed.voters"
    described = cluster.describe(node).items()
    return {key: entry for key, entry in described if entry[1] != "DEFAULT_CONFIG" and key not in ignored}


def assert_same(ours: dict[str, list[str | None]], kafkas: dict[str, list[str | None]]) -> None:
    differing = {key: (ours.get(key), kafkas.get(key)) for key in ours.keys() | kafkas.keys() if ours.get(key) != kafkas.get(key)}
    assert not differing, f"Vltava's and Kafka's answers: {differing}"


def pools(cluster: Cluster) -> Iterator[str]:
    """Day two of a new cluster with separate controllers."""
    cluster.config = THREE_REPLICAS | VARIED
    brokers = cluster.add_pool("broker", "broker", range(3), volumes=(0, 1))
    controllers = cluster.add_pool("controller", "controller", range(3, 6))
    cluster.start()
    assert cluster.ask("brokers") == {"0": "zone-0", "1": "zone-1", "2": "zone-2"}
    cluster.assert_nothing_to_do()
    yield "three brokers with JBOD and racks, and three controllers, are ready, and equal their files"

    status, state = get(cluster, brokers[0], 8443, "/v1/broker-state/", cluster.operator)
    assert (status, json.loads(state)) == (200, {"brokerState": 3})
    for stranger in (None, cluster.issue("/O=io.strimzi/CN=cluster-operator")):
        try:
            raise AssertionError(get(cluster, brokers[0], 8443, "/v1/broker-state/", stranger))
        except OSError:
            pass
    assert "kafka_server_" in get(cluster, brokers[0], 9404, "/metrics")[1]
    assert "kafka_controller_" in get(cluster, controllers[0], 9404, "/metrics")[1]
    yield "the broker state needs a certificate of the cluster's CA, and metrics are on port 9404"

    assert "4.3-IV0" in cluster.tool(controllers[0], "features", "describe")
    for words, reason in [("decommission 3", "vltava.quorum.fixed.voters"),
                          ("features upgrade --feature kraft.version=1", "vltava.quorum.fixed.voters"),
                          ("features upgrade --release-version 4.4", "spec.kafka.metadataVersion")]:
        code, output = cluster.pod_of(brokers[0]).exec("vltava-admin", *words.split())
        assert code and reason in output, output
    yield "a tool in a pod authenticates as its node, and cannot change what the operator manages"

    time.sleep(2 * FETCH_TIMEOUT_MS / 1000)
    assert all(cluster.quorum_survives_without(node) for node in controllers), cluster.ask("quorum", True)
    cluster.remove_pod(controllers[0])
    wait("a lagging controller", lambda: not cluster.quorum_survives_without(controllers[1]))
    cluster.create_pod(controllers[0])
    yield "an idle controller may restart, but not while another is down"

    cluster.create_application()
    assert "AUTHENTICATION" in cluster.application("wrong").rejection()
    assert "AUTHORIZATION" in cluster.application().rejection()
    new_ca = cluster.new_ca()
    client = cluster.application(cas=[cluster.ca, new_ca])
    with client.load():
        cluster.config["max.connections"] = "5000"
        cluster.ask("set", True, name="", key="max.connections", value="5000")
        wait("the new value", lambda: not any(cluster.differences(node) for node in cluster.nodes))
        yield "a dynamic change reaches brokers and controllers without a restart"

        cluster.config["num.partitions"] = "4"
        assert list(cluster.differences(brokers[0])) == ["num.partitions"]
        cluster.trusted.append(new_ca)
        cluster.roll()
        cluster.ca = new_ca
        cluster.operator = cluster.issue_internal("cluster-operator")
        cluster.roll()
        cluster.trusted = [new_ca]
        cluster.roll()
        cluster.assert_nothing_to_do()
        yield "three rolling updates change a read-only key and replace the cluster's CA"

        (added,) = cluster.add_pool("broker", "broker", range(6, 7))
        cluster.replace_pod(added)
        cluster.await_ready(added)
        wait("the new broker", lambda: "6" in cluster.ask("brokers"))
        cluster.ask("set", name=0, key="cordoned.log.dirs", value="*")
        cluster.tool(added, "decommission", "0")
        cluster.tool(added, "decommission", "--cancel", "0")
        assert list(cluster.differences(brokers[0])) == ["cordoned.log.dirs"]
        assert all(sorted(partition["replicas"]) == [1, 2, 6] for partition in cluster.ask("partitions"))
        cluster.remove_pod(brokers[0])
        cluster.nodes.remove(brokers[0])
        cluster.ask("unregister", name=0)
        wait("its removal", lambda: "0" not in cluster.ask("brokers"))
    cluster.assert_clean()
    yield f"a broker joins, one with replicas leaves, and all {client.verify()} acknowledged records are there"


def oauth(cluster: Cluster) -> Iterator[str]:
    """A listener of type `custom` with Strimzi's OAuth handler, as Strimzi's guide configures it."""
    with ExitStack() as cleanup:
        provider = Provider(cluster.pki, cleanup)
        front = cluster.plane.addresses.load_balancers[-1], 80
        cluster.kubelet.network.expose(front, ("127.0.0.1", provider.port))
        keys = provider.publish({"keys": [provider.key.jwk()]}, f"http://{join(*front)}")

        cluster.config = ONE_REPLICA | {"principal.builder.class": f"{OAUTH}.OAuthKafkaPrincipalBuilder"}
        (node,) = cluster.add_pool("dual", "broker,controller", range(1))
        node.custom_listener = {
            "sasl.enabled.mechanisms": "OAUTHBEARER",
            "oauthbearer.sasl.server.callback.handler.class": f"{OAUTH}.JaasServerOauthValidatorCallbackHandler",
            "oauthbearer.sasl.jaas.config": jaas({"unsecuredLoginStringClaim_sub": "unused", "oauth.valid.issuer.uri": ISSUER,
                                                  "oauth.jwks.endpoint.uri": keys})}
        cluster.start()
        cluster.create_application()
        cluster.assert_nothing_to_do()

        def holder(key: SigningKey) -> Client:
            token = key.token(typ="Bearer")
            return Client(cluster.application().settings | {
                "bootstrap.servers": f"{node.host}:9095", "sasl.mechanism": "OAUTHBEARER",
                "oauth_cb": lambda _: (token, time.time() + 3600)})

        assert "AUTHENTICATION" in holder(provider.unpublished).rejection()
        client = holder(provider.key)
        assert "AUTHORIZATION" in client.rejection()
        with client.load():
            pass
        yield f"a forged token is rejected, and a valid one has its user's ACLs for {client.verify()} records"


def failures(cluster: Cluster) -> Iterator[str]:
    """What keeps a node from starting."""
    cluster.config = dict(ONE_REPLICA)
    (node,) = cluster.add_pool("dual", "broker,controller", range(1), volumes=(0, 1))
    cluster.image = "both"
    await_failure(cluster.replace_pod(node), "this controller has no metadata")
    assert not any(digest(cluster, node).values())
    cluster.image = "vltava"
    yield "the image with both servers formats no controller"

    api_service = cluster.plane.addresses.api_service
    node.environment["KUBERNETES_SERVICE_PORT"] = "444"
    pod = cluster.replace_pod(node)
    wait("the reason", lambda: f"from the Kubernetes API server at https://{join(api_service, 444)}" in pod.log)
    began = time.monotonic()
    pod = cluster.replace_pod(node)
    assert time.monotonic() - began < 20, "SIGTERM did not end the wait"

    wait("three attempts", lambda: pod.log.count("waiting: ") >= 3)
    cluster.kubelet.network.alias((api_service, 444), (api_service, 443))
    cluster.await_ready()
    assert not pod.restarts, pod.events
    yield "a node waits for the API server, says why, and can be stopped meanwhile"

    cluster.remove_pod(node)
    cluster.allow([node.name])
    await_failure(cluster.create_pod(node), f"Secret failures/{resources.TRUST_BUNDLE} is forbidden")
    cluster.write_objects(node)
    cluster.plane.call("DELETE", f"{cluster.core}/secrets/{node.name}")
    cluster.remove_pod(node)
    await_failure(cluster.create_pod(node), f"Secret failures/{node.name} does not exist")
    cluster.write_objects(node)
    cluster.set_secret(resources.TRUST_BUNDLE, {"cluster-ca.crt": cluster.ca.certificate.read_text()})
    cluster.remove_pod(node)
    await_failure(cluster.create_pod(node), "has no key clients-ca.crt")
    yield "a forbidden or missing Secret, and a missing key, are named"

    cluster.config["authorizer.class.name"] = "io.strimzi.kafka.oauth.server.authorizer.KeycloakAuthorizer"
    pod = cluster.replace_pod(node)
    await_failure(pod, "[change spec.kafka.authorization")
    del cluster.config["authorizer.class.name"]
    yield "a custom authorizer stops the start, with its field"

    wait("the pause before a restart", lambda: pod.exec("cat", "/proc/1/cmdline")[1].startswith("vltava-holding"))
    assert pod.exec("vltava-hold", "on") == (0, "")
    pod = cluster.replace_pod(node)
    wait("the hold", lambda: "This node is on hold" in pod.log)
    assert pod.exec("vltava-hold", "off") == (0, "")
    cluster.await_ready()
    cluster.remove_pod(node)
    yield "a node in a crash loop can be put on hold, which outlasts its pod"

    before = digest(cluster, node)
    node.metadata_volume = 1
    await_failure(cluster.replace_pod(node), "kraftMetadata")
    assert digest(cluster, node) == before
    yield "another volume for the metadata stops the start, and deletes nothing"

    logs = [cluster.kubelet.directory / f"failures.data-{number}-{node.name}" / METADATA_LOG for number in node.volumes]
    subprocess.run(["cp", "-a", *logs], check=True)
    node.metadata_volume = 0
    pod = cluster.replace_pod(node)
    await_failure(pod, "move the outdated __cluster_metadata-0")
    wait("the hold", lambda: pod.exec("vltava-hold", "on")[0] == 0)
    assert pod.exec("mv", f"/var/lib/kafka/data-1/{METADATA_LOG}", "/var/lib/kafka/data-1/") == (0, "")
    assert pod.exec("vltava-hold", "off") == (0, "")
    cluster.await_ready()
    yield "a second metadata log stops the start, and the advice restores the node"

    assert not any("-----BEGIN" in pod.log or "Bearer" in pod.log for pod in cluster.history())
    yield "no log has a key, a certificate or a token"


def single(cluster: Cluster) -> Iterator[str]:
    """A single node moves from Kafka and back. Kafka is the control for DescribeConfigs."""
    cluster.config, cluster.image = ONE_REPLICA | VARIED, "kafka"
    (node,) = cluster.add_pool("dual", "broker,controller", range(1), volumes=(0, 1))
    cluster.start()
    cluster.create_application()
    cluster.assert_nothing_to_do()
    kafkas, version = set_by_user(cluster, node), cluster.ask("metadata.version")
    client = cluster.application()
    with client.load():
        code, output = cluster.move_controllers("run")
        assert code and "is not running the image with both servers" in output, output

    cluster.remove_pod(node)
    before = digest(cluster, node)
    cluster.image = "vltava"
    await_failure(cluster.replace_pod(node), "was written by Apache Kafka", "Set spec.kafka.image back")
    assert digest(cluster, node) == before
    yield "a plain change of the image stalls with the reason, and touches no file"

    cluster.image = "both"
    cluster.replace_pod(node)
    assert_runs(cluster, "java")
    move_controllers(cluster, "run")
    assert_same(set_by_user(cluster, node), kafkas)
    assert cluster.ask("metadata.version") == version
    yield f"after the move, DescribeConfigs equals Kafka's in all {len(kafkas)} keys that are set"

    restarts = cluster.pod_of(node).restarts
    move_controllers(cluster, "run")
    assert cluster.pod_of(node).restarts == restarts
    with client.load():
        pass
    move_controllers(cluster, "rollback")
    yield f"a second move stops no node, and after the rollback Kafka has all {client.verify()} acknowledged records"


def moved(cluster: Cluster) -> Iterator[str]:
    """A cluster with separate controllers moves from Kafka and back, under load."""
    cluster.config, cluster.image = THREE_REPLICAS | VARIED, "kafka"
    brokers = cluster.add_pool("broker", "broker", range(3))
    controllers = cluster.add_pool("controller", "controller", range(3, 6))
    cluster.start()
    cluster.create_application()
    kafkas = {node.id: set_by_user(cluster, node) for node in cluster.nodes}

    def roll(image: str, joins: bool, *nodes: Node) -> None:
        cluster.image = image
        for broker in brokers:
            broker.environment = {"VLTAVA_TAKEOVER_JOIN": "true"} if joins else {}
        cluster.roll(*nodes)

    client = cluster.application()
    with client.load():
        cluster.image = "vltava"
        await_failure(cluster.replace_pod(controllers[0]), "Set spec.kafka.image back")
        wait("a lagging controller", lambda: not any(cluster.can_restart(node) for node in controllers[1:]))
        cluster.image = "kafka"
        cluster.replace_pod(controllers[0])
        assert_runs(cluster, "java")
        yield "a plain change of the image stalls at the first controller, and changing it back heals it"

        roll("both", False)
        code, output = cluster.move_controllers("run")
        assert code and "lacks VLTAVA_TAKEOVER_JOIN=true" in output, output
        roll("both", True, *brokers)
        move_controllers(cluster, "run")
        roll("vltava", False)
        for node in cluster.nodes:
            assert_same(set_by_user(cluster, node), kafkas[node.id])
        yield "brokers, then controllers move to Vltava, and DescribeConfigs equals Kafka's on each"

        roll("both", True)
        move_controllers(cluster, "rollback")
        roll("both", False, *brokers)
        assert_runs(cluster, "java")
    yield f"they move back, and Kafka has all {client.verify()} acknowledged records"


def combined(cluster: Cluster) -> Iterator[str]:
    """Three combined nodes move from Kafka and back."""
    cluster.config, cluster.image = dict(THREE_REPLICAS), "kafka"
    cluster.add_pool("dual", "broker,controller", range(3))
    cluster.start()
    cluster.create_application()

    client = cluster.application()
    with client.load():
        cluster.image = "both"
        cluster.roll()
    move_controllers(cluster, "run")
    with client.load():
        cluster.image = "vltava"
        cluster.roll()
        cluster.assert_nothing_to_do()
        cluster.image = "both"
        cluster.roll()
    move_controllers(cluster, "rollback")
    yield f"they move and come back, and Kafka has all {client.verify()} acknowledged records"


Scenario = Callable[[Cluster], Iterator[str]]
SAMPLE: list[Scenario] = [single, pools, failures, oauth]
ALL: list[Scenario] = [*SAMPLE, moved, combined]
