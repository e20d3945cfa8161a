"""Releases that run. Each scenario yields the name of a check when it has passed."""

import re
import shlex
import shutil
import ssl
import urllib.error
import urllib.request
from collections.abc import Iterator
from functools import partial

from .addresses import join
from .control_plane import ApiError
from .network import EXTERNAL_DNS
from .release import Release, merged, wait
from .rendering import SCRAM, SECURE, SINGLE, TLS, render

#: Breaks careless quoting in a shell, in properties, in JAAS and in --add-config.
AWKWARD = "a b\"c'd\\e,f=[g];$(h)${i}%s&#é "
DECLARED = """
apiVersion: v1
kind: List
items:
  - {apiVersion: kafka.strimzi.io/v1, kind: KafkaTopic, metadata: {name: probe}, spec: {replicas: 3}}
  - {apiVersion: vltava/v1, kind: Schema, metadata: {name: probe-value}, spec: {schema: '"string"'}}
  - apiVersion: kafka.strimzi.io/v1
    kind: KafkaUser
    metadata: {name: shop}
    spec:
      authentication: {type: scram-sha-512}
      authorization: {acls: [{resource: {type: topic, name: probe}, operations: [Write]}]}
"""


def restart_all(release: Release, changes: dict[str, object]) -> None:
    """By a change of values. Each pod must have been replaced with the consent of safe-to-stop."""
    before = release.pods()
    release.apply(changes)
    for pod in sorted(before, key=lambda pod: pod.name, reverse=True):
        wait(f"the end of {pod.name}", partial(getattr, pod, "is_gone"))
    release.wait_ready()
    for pod in before:
        assert "safe-to-stop: yes" in pod.log, f"{pod.name} did not ask safe-to-stop"


def secure(release: Release) -> Iterator[str]:
    """Three combined nodes with TLS, SCRAM, ACLs, racks and load balancers."""
    release.issue_certificate()
    release.set_secret("nodes", {"password": AWKWARD})
    release.set_secret("users", {"admin": AWKWARD, "alice": "first\r\n", "bob": "bob"})
    release.set_secret("shop", {"password": "declared"})
    release.kubectl("create", "configmap", "declared", f"--from-literal=all.yaml={DECLARED}")
    release.apply({**SECURE, "rack": {"enabled": True}, "external": {"type": "LoadBalancer"},
                   "apply": {"configMap": "declared", "secrets": ["shop"]}, "schemaRegistry": {"enabled": True},
                   "config": {"log.retention.bytes": 10_000_000_000}})
    release.wait_ready()
    endpoints = release.admin("cluster list-endpoints")
    assert re.findall(r"^(\d) .* (zone-\w)", endpoints, re.MULTILINE) == \
        [("0", "zone-a"), ("1", "zone-b"), ("2", "zone-c")], endpoints
    configs = release.admin("configs --describe --broker 0 --all")
    assert "log.retention.bytes=10000000000 " in configs
    assert f"vltava.memory.budget.bytes={256 << 20} " in configs
    yield "three nodes form a cluster, each in the rack of its Kubernetes node"

    release.create_topic()
    assert release.client(scram=("shop", "declared")).rejection() == ""
    assert "+ schema probe-value" in release.pod(0).log
    yield "a topic, a user and a schema of the ConfigMap exist when the pods are ready"

    release.admin("acls --add --allow-principal User:alice --producer --topic probe")
    admin = release.client(scram=("admin", AWKWARD))
    assert admin.rejection() == "" and release.client(scram=("alice", "first")).rejection() == ""
    assert "AUTHENTICATION" in release.client(scram=("alice", "wrong")).rejection()
    assert release.client(scram=("bob", "bob")).rejection() == "TOPIC_AUTHORIZATION_FAILED"
    for port in (9091, 9093):
        refused = release.client(f"{release.name}-0.{release.domain}:{port}", ("admin", AWKWARD)).rejection()
        assert "AUTHENTICATION" in refused and "PLAIN" in refused, refused
    yield "SCRAM and ACLs apply; no user can authenticate on the inter-broker or controller listener"

    def balancer(name: str) -> str:
        service = release.plane.call("GET", f"{release.core}/services/{name}-external")
        return join(service["status"]["loadBalancer"]["ingress"][0]["ip"], 9094)

    outside = release.client(balancer(release.name), ("admin", AWKWARD))
    assert outside.brokers() == {id_: balancer(f"{release.name}-{id_}") for id_ in range(3)}
    assert outside.rejection() == ""
    yield "each broker advertises its load balancer, and takes writes there"

    renewed = ssl.PEM_cert_to_DER_cert(release.issue_certificate().certificate.read_text())
    release.set_secret("users", {"admin": AWKWARD, "alice": "second", "carol": ""})
    wait("the new password", lambda: release.client(scram=("alice", "second")).rejection() == "")
    wait("the deletion of bob", lambda: "AUTHENTICATION" in release.client(scram=("bob", "bob")).rejection())
    wait("the error", lambda: "Failed to set the password of carol" in release.pod(0).log)
    release.set_secret("users", {"admin": AWKWARD, "alice": "second"})
    for pod in release.pods():
        def is_renewed(address: str = pod.address) -> bool:
            return ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate((address, 9092))) == renewed

        wait("the new certificate", is_renewed)
    assert len(release.history()) == 3
    yield "a new certificate, a new password and a deleted user apply without a restart"

    release.set_secret("metrics", {"token": "scraper\n"})
    with admin.load():
        restart_all(release, {"config": {"num.partitions": 4}, "auth": {"metricsSecret": "metrics"}})
    assert len({pod.address for pod in release.history()}) == 6
    assert "num.partitions=4 " in release.admin("configs --describe --broker 0 --all")
    yield f"rolling restart under load, with new addresses: {admin.verify()} records, none lost, no failed write"

    url = f"https://{release.name}-0.{release.domain}:9644/metrics"
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}),
                                         urllib.request.HTTPSHandler(context=release.plane.context))
    try:
        opener.open(url)
    except urllib.error.HTTPError as error:
        status = error.code
    else:
        status = 200
    assert status == 401, status
    scrape = urllib.request.Request(url, headers={"Authorization": "Bearer scraper"})
    assert b"kafka_server_replicamanager_partitioncount" in opener.open(scrape).read()
    release.assert_clean()
    yield "metrics need the token, and are served over TLS under the ServiceMonitor's server name"


def disruptions(release: Release) -> Iterator[str]:
    """Three combined nodes with the default values."""
    release.apply({})
    release.wait_ready()
    release.create_topic()
    client = release.client(tls=False)
    first, second, missing = release.pod(2), release.pod(1), (release.namespace, f"{release.name}-2")
    budget = f"/apis/policy/v1/namespaces/{release.namespace}/poddisruptionbudgets/{release.name}"
    with client.load():
        release.kubelet.unschedulable.add(missing)
        wait("the budget", lambda: release.plane.call("GET", budget)["status"]["disruptionsAllowed"])
        release.evict(first)
        wait("the eviction", lambda: first.is_gone)
        try:
            release.evict(second)
            raise AssertionError("a second pod was evicted")
        except ApiError as error:
            assert error.status == 429, error
        yield "the disruption budget allows one eviction and not a second"

        release.delete(second)
        wait("the hook", lambda: "Waiting for safe-to-stop: no" in second.log)
        count = len(client.acknowledged)
        wait("writes while the hook waits", lambda: len(client.acknowledged) > count + 500)
        assert not second.is_gone
        release.kubelet.unschedulable.remove(missing)
        wait("the second stop", lambda: second.is_gone)
        release.wait_ready()
    assert "safe-to-stop: yes" in second.log
    yield f"a deleted pod serves until the missing one is back: {client.verify()} records, no failed write"

    described = release.admin("topics --describe --topic orders")
    assert "ReplicationFactor: 3" in described, described
    assert "min.insync.replicas=2 " in release.admin("configs --describe --topic orders --all")
    old = release.pod(2)
    release.kubelet.unschedulable.add(missing)
    release.delete(old)
    wait("the stop", lambda: old.is_gone)
    shutil.rmtree(old.volumes["data"])
    release.kubelet.unschedulable.remove(missing)
    wait("the new pod", lambda: release.pod(2) is not old)
    release.wait_ready()
    yield f"a topic has three replicas and needs two; a lost volume loses none of {client.verify()} records"

    timers = {"log.retention.check.interval.ms": 200, "log.initial.task.delay.ms": 0}
    restart_all(release, {"config": {"min.insync.replicas": 2, **timers}})
    release.admin("topics --create --topic pair --replication-factor 2")
    wait("the topic", lambda: "pair" in release.admin("topics --list"))
    assert "min.insync.replicas=2 " in release.admin("configs --describe --topic pair --all")
    yield "min.insync.replicas applies when it is added to config"

    for name, options in (("pay.v1", ""), ("pay-v1", ""), ("brief", "--config retention.ms=1")):
        release.admin(f"topics --create --topic {name} {options}")
        wait("the topic", lambda: name in release.admin("topics --list").split())  # noqa: B023 - called within the iteration.
        line = shlex.quote('{"value": "old", "timestamp": 1700000000000}')
        code, output = release.pod(0).exec("/bin/bash", "-c", f"/chart/admin.sh produce {name} --format jsonl --keep timestamp <<< {line}")
        assert code == 0, output
    wait("a retention check", lambda: "brief:0:1" in release.admin("get-offsets --topic brief --time earliest"))
    release.admin("topics --delete --topic pay.v1")
    release.admin("undelete pay.v1")
    for name in ("pay.v1", "pay-v1"):
        assert "old" in release.admin(f"consume {name}"), name
    yield "a fresh record with an old timestamp stays; a deletion takes only its topic, and can be undone"

    before = release.pods()
    release.kubectl("scale", f"statefulset/{release.name}", "--replicas=0")
    wait("the end of all pods", lambda: not release.pods())
    assert all("Stopping without waiting" in pod.log for pod in before)
    release.kubectl("scale", f"statefulset/{release.name}", "--replicas=3")
    release.wait_ready()
    client.verify()
    yield "scaling to 0 does not wait, and a start of all pods has all records"

    release.rejects({"controller": {"replicas": 1}}, "keep roles=combined and controller.replicas=3")
    release.rejects({"clusterId": "A" * 22}, "set clusterId=")
    release.rejects(TLS, "from PLAINTEXT to SSL", "delete statefulset")
    manifests = render(release.plane, "kafka", merged(release.values, {"controller": {"replicas": 1}}),
                       release.namespace)
    done = release.plane.run("kubectl", "apply", "--server-side", "--force-conflicts", "--dry-run=server",
                             "--filename=-", text=manifests)
    assert done.returncode and "Forbidden: updates to statefulset spec" in done.stderr, done.stderr
    yield "an upgrade that would break the cluster is rejected, also through helm template"

    before = release.pods()
    release.uninstall()
    assert all("Stopping without waiting" in pod.log for pod in before)
    release.assert_clean()
    yield "uninstall does not wait for safe-to-stop"


def separate(release: Release) -> Iterator[str]:
    """Three controllers and three brokers with mutual TLS and node ports."""
    release.issue_certificate("*.kafka.test")
    release.set_secret("nodes", {"password": "secret\n"})
    release.apply({**TLS, "roles": "separate", "auth": {"type": "mtls", "nodeSecret": "nodes"},
                   "acls": {"enabled": True, "superUsers": ["User:CN=alice"]},
                   "external": {"type": "NodePort", "nodePort": 30000, "host": "b{id}.kafka.test",
                                "bootstrapAnnotations": {EXTERNAL_DNS: "all.kafka.test"},
                                "brokerAnnotations": {EXTERNAL_DNS: "b{id}.kafka.test"}}})
    release.wait_ready()
    voters = re.findall(r"CurrentVoters:.*", release.admin("metadata-quorum describe --status"))[0]
    assert re.findall(r'"id": ?(\d+)', voters) == ["1000", "1001", "1002"], voters
    release.create_topic()
    client = release.client("all.kafka.test:30000", identity=release.issue("alice"))
    assert client.brokers() == {id_: f"b{id_}.kafka.test:{30001 + id_}" for id_ in range(3)}
    for bootstrap in ("all.kafka.test:30000", ""):
        assert "certificate required" in release.client(bootstrap).rejection()
    yield "separate roles form a cluster; node ports and the client listener need a certificate"

    with client.load():
        restart_all(release, {"podAnnotations": {"restarted": "once"}})
    release.assert_clean()
    yield f"rolling restart of both roles under load: {client.verify()} records, none lost, no failed write"


def single(release: Release) -> Iterator[str]:
    """One node."""
    release.apply({**SINGLE, "external": {"type": "NodePort", "nodePort": 30010}})
    release.wait_ready()
    release.create_topic()
    nodes = release.plane.addresses.nodes
    client = release.client(join(nodes["worker-b"], 30010), tls=False)
    assert client.brokers() == {0: join(nodes["worker-a"], 30011)}
    with client.load():
        first = release.pod(0)
        restart_all(release, {"podAnnotations": {"restarted": "once"}})
    assert "unavoidable impact" in first.log
    client.verify()
    release.assert_clean()
    yield "a single node advertises its Kubernetes node, and restarts without waiting"

    release.set_secret("backups", {"encryptionKey": AWKWARD * 2 + "\n"})
    release.apply({"tieredStorage": {"url": "file:///tier", "encryptionSecret": "backups"},
                   "extraVolumes": [{"name": "tier", "emptyDir": {}}], "extraVolumeMounts": [{"name": "tier", "mountPath": "/tier"}],
                   "config": {"remote.log.manager.task.interval.ms": 200, "vltava.remote.storage.max.age.ms": 0}})
    release.wait_ready()
    release.admin("configs --alter --topic orders --add-config remote.storage.enable=true")
    wait("the uploads", lambda: re.search(r"orders-0 +0 +[1-9]", release.pod(0).exec("vltava", "restore", "plan")[1]))
    _, said = release.pod(0).exec("/bin/bash", "-c", "unset VLTAVA_REMOTE_STORAGE_ENCRYPTION_KEY; vltava restore plan")
    assert "it is encrypted" in said, said
    yield "a tiered topic is uploaded, with the key of the Secret"

    release.uninstall()
    release.apply({"broker": {"replicas": 3}, "controller": {"replicas": 3}})
    wait("the error", lambda: "roles=combined and controller.replicas=1: restore" in release.pod(0).log)
    assert not any(pod.is_ready for pod in release.pods())
    yield "a volume of another quorum stops the start"
    release.uninstall()


def scaling(release: Release) -> Iterator[str]:
    """Adding and removing a broker, a slow replica, and a stop that never becomes safe."""
    release.apply({"safeToStopTimeoutSeconds": 2})
    release.wait_ready()
    release.create_topic()
    client = release.client(tls=False)
    release.apply({"broker": {"replicas": 4}})
    release.wait_ready()
    assert sorted(client.brokers()) == [0, 1, 2, 3] and len(release.history()) == 4
    release.rejects({"broker": {"replicas": 3}}, "ids from 3", "broker.allowScaleDown=true")
    release.apply({"broker": {"replicas": 3, "allowScaleDown": True}})
    release.wait_ready()
    release.admin("cluster unregister --id 3")
    assert len(release.history()) == 4
    release.assert_clean()
    yield "a broker is added and, after a confirmation, removed; no other pod restarts"

    good = release.pod(2)
    release.apply({"config": {"num.partitions": "many"}})
    wait("the first stop", lambda: good.is_gone)
    bad = release.pod(2)
    wait("the error", lambda: "num.partitions=many" in bad.log)
    release.apply({"config": {"num.partitions": None}})
    wait("the replacement", lambda: bad.is_gone)
    release.wait_ready()
    assert len(release.history()) == 6
    yield "a bad config value halts the rollout at one pod, and its removal repairs that pod"

    old, missing = release.pod(2), (release.namespace, f"{release.name}-2")
    release.kubelet.unschedulable.add(missing)
    release.delete(old)
    wait("the stop", lambda: old.is_gone)
    release.admin("configs --alter --topic orders --add-config leader.replication.throttled.replicas=*")
    release.admin("configs --alter --broker-defaults --add-config leader.replication.throttled.rate=1")
    with client.load():
        release.kubelet.unschedulable.remove(missing)
        wait("the probe", lambda: any("is not in sync yet" in event for event in release.pod(2).events))
        assert not release.pod(2).is_ready
        release.admin("configs --alter --broker-defaults --delete-config leader.replication.throttled.rate")
        release.wait_ready()
    yield "a restarted broker is not ready until its replicas are in sync"

    first, second = release.pod(2), release.pod(1)
    release.kubelet.unschedulable.add(missing)
    release.delete(first)
    wait("the first stop", lambda: first.is_gone)
    release.delete(second)
    wait("the second stop", lambda: second.is_gone)
    assert second.exit_code == 0 and any("FailedPreStopHook: chart: Stopping although" in e for e in second.events)
    release.kubelet.unschedulable.remove(missing)
    release.wait_ready()
    client.verify()
    yield "after safeToStopTimeoutSeconds the hook fails, and the node still stops cleanly"
    release.uninstall()


def securing(release: Release) -> Iterator[str]:
    """Turning security on step by step, and changing the nodes' password."""
    def switch(changes: dict[str, object]) -> None:
        release.kubectl(*shlex.split(re.findall(r"`kubectl (.*)`", release.rejects(changes))[0]))
        release.apply(changes)

    release.issue_certificate()
    release.apply(TLS)
    release.wait_ready()
    release.create_topic()
    client = release.client()
    with client.load():
        for port in (9091, 9093):
            assert "certificate required" in release.client(f"{release.name}-0.{release.domain}:{port}").rejection()
    yield "with TLS alone, the inter-broker and controller listeners need a certificate"

    release.set_secret("users", {"admin": "secret"})
    release.set_secret("nodes", {"other": "old"})
    switch({"auth": SCRAM})
    wait("the error", lambda: "auth.nodeSecret has no key password" in release.pod(0).log)
    assert not any(pod.is_ready for pod in release.pods())
    release.set_secret("nodes", {"password": "old"})
    release.wait_ready()
    client.settings = release.client(scram=("admin", "secret")).settings
    client.verify()
    yield "SCRAM is turned on as the error says, and the data stays; a missing password stops the start"

    with client.load():
        release.set_secret("nodes", {"password": "old", "next": "new"})
        restart_all(release, {"podAnnotations": {"restarted": "once"}})
        restart_all(release, {"auth": {"nodeSecretKey": "next"}})
        release.set_secret("nodes", {"next": "new"})
        restart_all(release, {"podAnnotations": {"restarted": "twice"}})
    yield f"the nodes' password changes under load: {client.verify()} records, none lost, no failed write"

    switch({"tls": {"enabled": False, "secret": ""}, "auth": {"allowWithoutTls": True}})
    release.wait_ready()
    client.settings = release.client(scram=("admin", "secret"), tls=False).settings
    client.verify()
    yield "SCRAM works without TLS where that is allowed"

    release.uninstall()
    release.apply({"rack": {"enabled": True, "topologyKey": "example.com/rack"}})
    wait("the error", lambda: "has no label example.com/rack" in release.pod(0).log)
    assert not any(pod.is_ready for pod in release.pods())
    yield "a Kubernetes node without the rack label stops the start"
    release.uninstall()


SAMPLE = [secure, disruptions, separate, single]
ALL = [*SAMPLE, scaling, securing]
