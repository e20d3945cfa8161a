"""What Strimzi's cluster operator generates for a node: its file and its Pod. Read from Strimzi 1.2.0."""

from dataclasses import dataclass, field

from ..control_plane import Json

NAME = "my-cluster"
#: Strimzi's ids can begin with a dash.
CLUSTER_ID = "-kU3OEVBNTcwNTJENDM2Qg"
METADATA_VERSION = "4.3-IV0"
SERVICE_ACCOUNT = f"{NAME}-kafka"
BROKERS_SERVICE = f"{NAME}-kafka-brokers"
BOOTSTRAP_SERVICE = f"{NAME}-kafka-bootstrap"
TRUST_BUNDLE = f"{NAME}-trustbundle"
#: The listeners of the resource, with their protocols.
LISTENERS = {"TLS-9093": "SSL", "SCRAM-9094": "SASL_SSL"}
#: The probes' periods are the test's own.
PROBE = {"periodSeconds": 1, "timeoutSeconds": 5, "failureThreshold": 3}


@dataclass
class Node:
    namespace: str
    pool: str
    id: int
    roles: str
    volumes: tuple[int, ...] = (0,)
    metadata_volume: int = 0
    #: template.kafkaContainer.env of its pool.
    environment: dict[str, str] = field(default_factory=dict)
    #: The listenerConfig of a listener with TLS, SASL and authentication of type `custom`, if the resource has one.
    custom_listener: dict[str, str] = field(default_factory=dict)

    @property
    def name(self) -> str:
        return f"{NAME}-{self.pool}-{self.id}"

    @property
    def host(self) -> str:
        return f"{self.name}.{BROKERS_SERVICE}.{self.namespace}.svc"

    @property
    def is_broker(self) -> bool:
        return "broker" in self.roles

    @property
    def is_controller(self) -> bool:
        return "controller" in self.roles


def listener_settings(node: Node) -> dict[str, str]:
    def secret(name: str, key: str) -> str:
        return f"${{strimzisecrets:{node.namespace}/{name}:{key}}}"

    def trusting(ca: str) -> dict[str, str]:
        return {"ssl.truststore.certificates": secret(TRUST_BUNDLE, ca), "ssl.truststore.type": "PEM",
                "ssl.client.auth": "required"}

    own = {"ssl.keystore.certificate.chain": secret(node.name, f"{node.name}.crt"),
           "ssl.keystore.key": secret(node.name, f"{node.name}.key"), "ssl.keystore.type": "PEM"}
    by_listener = {"controlplane-9090": trusting("cluster-ca.crt")}
    protocols = {"CONTROLPLANE-9090": "SSL"}
    if node.is_broker:
        protocols |= {"REPLICATION-9091": "SSL"} | LISTENERS
        by_listener |= {"replication-9091": trusting("cluster-ca.crt"), "tls-9093": trusting("clients-ca.crt"), "scram-9094": {
            "scram-sha-512.sasl.jaas.config": "org.apache.kafka.common.security.scram.ScramLoginModule required ;",
            "sasl.enabled.mechanisms": "SCRAM-SHA-512"}}
    if node.custom_listener:
        protocols["CUSTOM-9095"] = "SASL_SSL"
        by_listener["custom-9095"] = node.custom_listener

    bound = [name for name in protocols if node.is_controller or name != "CONTROLPLANE-9090"]
    return {f"listener.name.{name}.{key}": value for name, keys in by_listener.items() for key, value in (keys | own).items()} | {
        "listener.security.protocol.map": ",".join(f"{name}:{protocol}" for name, protocol in protocols.items()),
        "listeners": ",".join(f"{name}://0.0.0.0:{name[-4:]}" for name in bound),
        "advertised.listeners": ",".join(f"{name}://{node.host}:{name[-4:]}" for name in bound),
        "sasl.enabled.mechanisms": "", "ssl.endpoint.identification.algorithm": "HTTPS",
    } | ({"inter.broker.listener.name": "REPLICATION-9091"} if node.is_broker else {})


def provider_settings(node: Node) -> dict[str, str]:
    kafkas = "org.apache.kafka.common.config.provider"
    providers = {"strimzienv": {"class": f"{kafkas}.EnvVarConfigProvider", "param.allowlist.pattern": ".*"},
                 "strimzisecrets": {"class": "io.strimzi.kafka.KubernetesSecretConfigProvider"}}
    if node.is_broker:
        providers |= {"strimzifile": {"class": f"{kafkas}.FileConfigProvider", "param.allowed.paths": "/opt/kafka"},
                      "strimzidir": {"class": f"{kafkas}.DirectoryConfigProvider", "param.allowed.paths": "/opt/kafka"}}
    return {"config.providers": ",".join(providers)} | {
        f"config.providers.{name}.{key}": value for name, keys in providers.items() for key, value in keys.items()}


def settings(node: Node, nodes: list[Node], config: dict[str, str]) -> dict[str, str]:
    """Of a resource with a rack and simple authorization. `config` is its spec.kafka.config."""
    def directory(volume: int) -> str:
        return f"/var/lib/kafka/data-{volume}/kafka-log{node.id}"

    components = ["kafka", "entity-topic-operator", "entity-user-operator", "kafka-exporter", "cruise-control"]
    users = [*(f"{NAME}-{component}" for component in components), "cluster-operator"]
    return {
        "node.id": str(node.id), "process.roles": node.roles, "controller.listener.names": "CONTROLPLANE-9090",
        "controller.quorum.voters": ",".join(f"{n.id}@{n.host}:9090" for n in nodes if n.is_controller),
        "metadata.log.dir": directory(node.metadata_volume), "log.dirs": ",".join(map(directory, node.volumes)),
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": ";".join(f"User:CN={user},O=io.strimzi" for user in users),
    } | ({"broker.rack": "${strimzidir:/opt/kafka/init:rack.id}"} if node.is_broker else {}) | \
        listener_settings(node) | provider_settings(node) | {"min.insync.replicas": "1"} | config


def pod(node: Node, image: str) -> Json:
    """A ConfigMap stands in for the init container that writes the rack."""
    volumes: dict[str, Json] = {f"/var/lib/kafka/data-{number}": {"persistentVolumeClaim": {"claimName": f"data-{number}-{node.name}"}}
                                for number in node.volumes}
    volumes |= {"/tmp": {"emptyDir": {}}, "/opt/kafka/custom-config": {"configMap": {"name": node.name}},
                "/opt/kafka/init": {"configMap": {"name": node.name, "items": [{"key": "rack.id", "path": "rack.id"}]}}}

    environment = {"KAFKA_JMX_EXPORTER_ENABLED": "true", "KAFKA_CLUSTER_NAME": NAME, "KAFKA_HEAP_OPTS": "-Xms128M"}
    if image != "vltava":
        # Strimzi's image sets it.
        environment["KAFKA_VERSION"] = "4.4.0"
    labels = {"cluster": NAME, "component-type": "kafka", "broker-role": str(node.is_broker).lower(),
              "controller-role": str(node.is_controller).lower()}
    return {
        "metadata": {"name": node.name, "labels": {f"strimzi.io/{key}": value for key, value in labels.items()}},
        "spec": {
            "hostname": node.name, "subdomain": BROKERS_SERVICE, "serviceAccountName": SERVICE_ACCOUNT,
            "enableServiceLinks": False, "terminationGracePeriodSeconds": 30,
            "securityContext": {"runAsUser": 1001, "runAsGroup": 0, "fsGroup": 0, "runAsNonRoot": True,
                                "seccompProfile": {"type": "RuntimeDefault"}},
            "volumes": [{"name": f"volume-{number}"} | source for number, source in enumerate(volumes.values())],
            "containers": [{
                "name": "kafka", "image": image, "command": ["/opt/kafka/kafka_run.sh"],
                "env": [{"name": name, "value": value} for name, value in (environment | node.environment).items()],
                "volumeMounts": [{"name": f"volume-{number}", "mountPath": path} for number, path in enumerate(volumes)],
                "securityContext": {"readOnlyRootFilesystem": True, "allowPrivilegeEscalation": False,
                                    "capabilities": {"drop": ["ALL"]}},
                "livenessProbe": PROBE | {"exec": {"command": ["/opt/kafka/kafka_liveness.sh"]}},
                "readinessProbe": PROBE | {"exec": {"command": ["/opt/kafka/kafka_readiness.sh"]}}}]}}
