"""Checks that start no pod: lint, rejected values, and server-side dry runs."""

import re
from collections.abc import Iterator

from harness.node import ROOT, until

from .control_plane import CHART, ControlPlane, Json

TLS: Json = {"tls": {"enabled": True, "secret": "tls"}}
SCRAM: Json = {"type": "scram", "usersSecret": "users", "nodeSecret": "nodes"}
SECURE: Json = {**TLS, "auth": SCRAM, "acls": {"enabled": True, "superUsers": ["User:admin"]}}
SINGLE: Json = {"broker": {"replicas": 1}, "controller": {"replicas": 1}}

#: Values, and the words of the error: the cause and the fix.
REJECTED: list[tuple[Json, str, str]] = [
    ({"tls": {"enable": True}}, "enable", "not allowed"),
    ({"auth": {"type": "SCRAM"}}, "type", "scram"),
    ({"clusterId": "my-cluster"}, "clusterId", "pattern"),
    ({"config": {"a\nlisteners": "x"}}, "listeners", "pattern"),
    ({"broker": {"replicas": 1}}, "exceeds broker.replicas=1", "1 for a single node"),
    ({"controller": {"replicas": 2}}, "controller.replicas=2", "odd number"),
    ({"tls": {"enabled": True}}, "needs a certificate", "set tls.secret"),
    ({"tls": {"secret": "tls"}}, "unencrypted", "set tls.enabled=true"),
    ({"auth": {"usersSecret": "users"}}, "checks no passwords", "set auth.type=scram"),
    ({"auth": {"nodeSecret": "nodes"}}, "checks no passwords", "set auth.type"),
    ({"auth": SCRAM}, "password unencrypted", "auth.allowWithoutTls=true"),
    ({"auth": {"type": "mtls", "nodeSecret": "nodes"}}, "needs TLS", "set tls.enabled=true"),
    ({**TLS, "auth": {"type": "mtls"}}, "between nodes", "set auth.nodeSecret"),
    ({**TLS, "auth": {**SCRAM, "usersSecret": ""}}, "needs users", "set auth.usersSecret"),
    ({**TLS, "auth": {**SCRAM, "usersSecret": "nodes"}}, "same Secret", "use two"),
    ({**SECURE, "serviceMonitor": {"enabled": True}}, "needs a token", "set auth.metricsSecret"),
    ({**TLS, "auth": {**SCRAM, "metricsSecret": "nodes"}}, "would be a password", "of its own"),
    ({"auth": {"metricsSecret": "metrics", "allowAnonymousMetrics": True}}, "asks for no token", "remove one"),
    ({"acls": {"enabled": True}}, "needs authenticated clients", "set auth.type"),
    ({"acls": {"superUsers": ["User:admin"]}}, "full access", "set acls.enabled=true"),
    ({"external": {"host": "kafka.test"}}, "no external listener", "NodePort or LoadBalancer"),
    ({"external": {"type": "LoadBalancer", "host": "kafka.test"}}, "same for all brokers", "include {id}"),
    ({"external": {"type": "NodePort", "loadBalancerSourceRanges": ["10.0.0.0/8"]}}, "restricts nothing", "remove it"),
    ({"config": {"listeners": "PLAINTEXT://:9092"}}, "config has listeners", "tls, auth and external"),
    ({**TLS, "config": {"listener.name.internal.ssl.client.auth": "none"}}, "the chart sets", "values auth"),
    ({"config": {"ssl.enabled.protocols": "TLSv1.3"}}, "tls.enabled=false", "set tls.enabled=true"),
    ({"config": {"sasl.oauthbearer.expected.issuer": "x"}}, "no SASL", "set auth.type=scram"),
    ({"config": {"allow.everyone.if.no.acl.found": False}}, "full access", "set acls.enabled=true"),
    ({"config": {"default.replication.factor": 4}}, "exceeds broker.replicas=3", "add brokers"),
    ({"config": {"num": {"partitions": 6}}}, "is a map", "with its dots"),
    ({"config": {"log.retention.ms": 2**63 - 1}}, "would round", "in quotes"),
    ({"extraEnv": [{"name": "KAFKA_LISTENERS", "value": "x"}]}, "KAFKA_LISTENERS", "set the key in config"),
    ({"tieredStorage": {"credentialsSecret": "keys"}}, "names no bucket", "set tieredStorage.url"),
    ({"config": {"vltava.remote.storage.secret.access.key": "x"}}, "the chart sets", "values tieredStorage"),
    ({"config": {"vltava.http.page.oidc.client.secret": "x"}}, "annotations would show", "config.providers"),
    ({"podLabels": {"app.kubernetes.io/name": "x"}}, "selects its pods", "another label"),
]

#: Release names and values.
ACCEPTED: dict[str, tuple[str, Json]] = {
    "defaults": ("kafka", {}),
    "one node without a volume": ("123", {
        "broker": {"replicas": 1, "persistence": {"enabled": False}}, "controller": {"replicas": 1},
        "podDisruptionBudget": {"enabled": False}, "fullnameOverride": "true"}),
    "security, racks, load balancers and a ServiceMonitor": ("kafka", {
        **SECURE, "rack": {"enabled": True}, "serviceMonitor": {"enabled": True, "labels": {"release": "metrics"}},
        "auth": {**SCRAM, "metricsSecret": "metrics"},
        "external": {"type": "LoadBalancer", "loadBalancerClass": "example.com/lb", "externalTrafficPolicy": "Local",
                     "loadBalancerSourceRanges": ["10.0.0.0/8"], "brokerAnnotations": {"a": "{id}"}}}),
    "separate roles, node ports and the longest name": ("1." + "long-" * 10 + "x", {
        **TLS, "roles": "separate", "broker": {"replicas": 11}, "auth": {"type": "mtls", "nodeSecret": "nodes"},
        "external": {"type": "NodePort", "nodePort": 30020}}),
    "Google Cloud Storage": ("kafka", {
        "roles": "separate", "tieredStorage": {"url": "gs://logs", "credentialsSecret": "keys"},
        "serviceAccount": {"annotations": {"example.com/role": "a: b"}}}),
    "S3": ("kafka", {"tieredStorage": {"url": "s3://logs/prod", "endpoint": "https://minio.test", "region": "eu",
                                       "credentialsSecret": "keys", "encryptionSecret": "keys"}}),
    "scheduling, extras and users assigned by the platform": ("kafka", {
        "broker": {"nodeSelector": {"disk": "ssd"}, "tolerations": [{"operator": "Exists"}],
                   "persistence": {"storageClass": "-"}, "affinity": {"nodeAffinity": {}},
                   "topologySpreadConstraints": [{"topologyKey": "a", "maxSkew": 1, "labelSelector": {},
                                                  "whenUnsatisfiable": "ScheduleAnyway"}]},
        "image": {"digest": "sha256:" + "0" * 64, "pullSecrets": ["registry"]}, "priorityClassName": "high",
        "podSecurityContext": dict.fromkeys(["runAsUser", "runAsGroup", "fsGroup"]),
        "podLabels": {"team": "1"}, "podAnnotations": {"note": "a: 'b'\n#c"},
        "extraEnv": [{"name": "TZ", "value": "UTC"}], "extraVolumes": [{"name": "x", "emptyDir": {}}],
        "extraVolumeMounts": [{"name": "x", "mountPath": "/x"}]}),
}


def fields(**properties: Json) -> Json:
    return {"type": "object", "properties": properties}


def define_service_monitors(plane: ControlPlane) -> None:
    """The part of Prometheus Operator's API that the chart uses."""
    text = {"type": "string"}
    endpoint = fields(port=text, path=text, interval=text, scheme=text,
                      authorization=fields(credentials=fields(name=text, key=text)),
                      tlsConfig=fields(serverName=text, ca=fields(secret=fields(name=text, key=text))))
    spec = fields(jobLabel=text, endpoints={"type": "array", "items": endpoint},
                  selector=fields(matchLabels={"type": "object", "additionalProperties": text}))
    path, name = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", "servicemonitors.monitoring.coreos.com"
    plane.call("POST", path, {"metadata": {"name": name}, "spec": {
        "group": "monitoring.coreos.com", "scope": "Namespaced",
        "names": {"plural": "servicemonitors", "kind": "ServiceMonitor"},
        "versions": [{"name": "v1", "served": True, "storage": True,
                      "schema": {"openAPIV3Schema": fields(spec=spec)}}]}})
    until(lambda: any((c["type"], c["status"]) == ("Established", "True")
                      for c in plane.call("GET", f"{path}/{name}")["status"]["conditions"] or []),
          60, "the ServiceMonitor definition", pause=0.1)


def render(plane: ControlPlane, release: str, values: Json, namespace: str = "dry") -> str:
    done = plane.helm("template", release, namespace, values)
    assert done.returncode == 0, done.stderr
    return done.stdout


def offline(plane: ControlPlane) -> Iterator[str]:
    done = plane.run("helm", "lint", "--strict", CHART)
    assert done.returncode == 0, done.stdout + done.stderr
    version = re.findall(r'^version = (".*")', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[0]
    assert f"appVersion: {version}" in (CHART / "Chart.yaml").read_text(), f"appVersion is not {version}"
    yield "helm lint; appVersion is the product's"

    for values, cause, fix in REJECTED:
        done = plane.helm("template", "kafka", "dry", values)
        assert done.returncode and done.stderr.count("Error:") == 1, f"{values} is accepted"
        assert cause in done.stderr and fix in done.stderr, f"{values}: {done.stderr}"
    yield f"{len(REJECTED)} sets of bad values get one error with the cause and the fix"

    first, again, other = (render(plane, "kafka", SECURE, namespace) for namespace in ("a", "a", "b"))
    ids = [re.findall(r"cluster-id: (.*)", text) for text in (first, other)]
    assert first == again and ids[0] != ids[1], ids
    yield "helm template is repeatable, and the cluster id differs between namespaces"

    assert "name: CHART_METRICS_CLOSED" in first
    opened: list[Json] = [{}, {**TLS, "auth": {**SCRAM, "allowAnonymousMetrics": True}}]
    assert all("name: CHART_METRICS" not in render(plane, "kafka", values) for values in opened)
    monitored = render(plane, *ACCEPTED["security, racks, load balancers and a ServiceMonitor"])
    for holder in ("secretKeyRef", "credentials"):
        assert f'{holder}: {{name: "metrics", key: token}}' in monitored, holder
    yield "authentication closes /metrics, and the ServiceMonitor has the pods' token"

    # The other checks choose node ports up to 30085, as values.yaml advises: they share an API server, which
    # gives any higher port to a load balancer at random. The default stays, because clients of a release use it.
    ports = re.findall(r"nodePort: (\d+)", render(plane, "kafka", {"external": {"type": "NodePort"}}))
    assert sorted(ports) == ["30090", "30091", "30092", "30093"], ports
    yield "the default node ports are 30090 to 30093"


def dry_runs(plane: ControlPlane) -> Iterator[str]:
    plane.create_namespace("dry")
    define_service_monitors(plane)

    def errors(manifests: str) -> str:
        done = plane.run("kubectl", "create", "--dry-run=server", "--validate=strict", "--warnings-as-errors",
                         "--filename=-", text=manifests)
        return done.stderr or f"exit code {done.returncode}" if done.returncode else ""

    for name, (release, values) in ACCEPTED.items():
        manifests = render(plane, release, values)
        assert not (found := errors(manifests)), f"{name}: {found}"
        # The API server accepts a longer name, and then no pod can get its controller-revision-hash label.
        sets = re.findall(r'kind: StatefulSet\nmetadata:\n  name: "(.*)"', manifests)
        assert sets and max(map(len, sets)) <= 52, sets
        yield f"server-side dry run: {name}"

    found = errors(render(plane, "kafka", {"broker": {"tolerations": [{"operatr": "Exists"}]}}))
    assert "unknown field" in found, found
    found = errors(render(plane, "kafka", {"securityContext": {"allowPrivilegeEscalation": True}}))
    assert 'PodSecurity "restricted' in found, found
    yield "the dry run rejects a misspelt field, and a pod that is not restricted"
