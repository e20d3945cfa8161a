"""A Helm release on the test cluster, and librdkafka clients for it."""

import base64
import contextlib
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)

from harness.node import until
from security.pki import LEAF, Identity

from .addresses import join
from .control_plane import ApiError, Json
from .kubelet import Kubelet, Pod

TIMEOUT_SECONDS = 120
PARTITIONS = 6
#: The scenarios share the CA's serial number file.
SIGNING = threading.Lock()
#: The only difference from a user's values: the test waits less between probes and between pods.
PACE: Json = {"minReadySeconds": 0, "startupProbe": {"periodSeconds": 1}, "readinessProbe": {"periodSeconds": 1}}


def wait(what: str, condition: Callable[[], object]) -> None:
    until(condition, TIMEOUT_SECONDS, what, pause=0.05)


def merged(old: Json, new: Json) -> Json:
    return old | {k: merged(old[k], v) if isinstance(old.get(k), dict) else v for k, v in new.items()}


class Release:
    """The release `kafka`, in a namespace of its own."""

    name = "kafka-vltava"

    def __init__(self, kubelet: Kubelet, namespace: str) -> None:
        self.kubelet, self.plane, self.pki, self.namespace = kubelet, kubelet.plane, kubelet.plane.pki, namespace
        self.values = PACE
        self.core, self.apps = f"/api/v1/namespaces/{namespace}", f"/apis/apps/v1/namespaces/{namespace}"
        self.host = f"{self.name}.{namespace}.svc.cluster.local"
        self.domain = f"{self.name}-headless.{namespace}.svc.cluster.local"
        self.plane.create_namespace(namespace)

    def set_secret(self, name: str, data: dict[str, str]) -> None:
        body = {"metadata": {"name": name}, "data": {k: base64.b64encode(v.encode()).decode() for k, v in data.items()}}
        try:
            self.plane.call("PUT", f"{self.core}/secrets/{name}", body)
        except ApiError:
            self.plane.call("POST", f"{self.core}/secrets", body)

    def issue(self, subject: str, *extensions: str) -> Identity:
        with SIGNING:
            return self.pki.issue(subject, self.pki.ca, LEAF, *extensions)

    def issue_certificate(self, *hosts: str) -> Identity:
        """Into the Secret `tls`. Without a subject or a final newline, both of which cert-manager allows."""
        names = [f"DNS:{host}" for host in (f"*.{self.domain}", self.host, *hosts)]
        names += [f"IP:{address}" for address in self.plane.addresses.load_balancers]
        own = self.issue("/", f"subjectAltName=critical,{','.join(names)}")
        self.set_secret("tls", {"tls.crt": own.certificate.read_text(), "tls.key": own.key.read_text().strip(),
                                "ca.crt": self.pki.ca.certificate.read_text()})
        return own

    def apply(self, changes: Json) -> None:
        self.values = merged(self.values, changes)
        done = self.plane.helm("upgrade", "kafka", self.namespace, self.values, "--install")
        assert done.returncode == 0 and not done.stderr, done.stderr

    def rejects(self, changes: Json, *words: str) -> str:
        done = self.plane.helm("upgrade", "kafka", self.namespace, merged(self.values, changes))
        assert done.returncode and all(word in done.stderr for word in words), f"{changes}: {done.stderr}"
        return done.stderr

    def kubectl(self, *arguments: str) -> None:
        done = self.plane.run("kubectl", f"--namespace={self.namespace}", *arguments)
        assert done.returncode == 0, done.stderr

    def uninstall(self) -> None:
        done = self.plane.run("helm", "uninstall", "kafka", f"--namespace={self.namespace}")
        assert done.returncode == 0, done.stderr
        wait("the end of all pods", lambda: not self.pods())

    def history(self) -> list[Pod]:
        return [pod for pod in self.kubelet.runs.copy().values() if pod.namespace == self.namespace]

    def pods(self) -> list[Pod]:
        return [pod for pod in self.history() if not pod.is_gone]

    def pod(self, suffix: object) -> Pod:
        """The latest one of that name."""
        name = f"{self.name}-{suffix}"
        wait(name, lambda: any(pod.name == name for pod in self.pods()))
        return [pod for pod in self.history() if pod.name == name][-1]

    def delete(self, pod: Pod) -> None:
        self.plane.call("DELETE", pod.path)

    def evict(self, pod: Pod) -> None:
        self.plane.call("POST", f"{pod.path}/eviction",
                        {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod.name}})

    def wait_ready(self) -> None:
        """Until `kubectl rollout status` would return, and no pod is being deleted."""
        def is_complete() -> bool:
            sets = self.plane.call("GET", f"{self.apps}/statefulsets")["items"]
            pods = [pod for (where, _), pod in self.kubelet.pods.copy().items() if where == self.namespace]
            return all(s["status"].get("observedGeneration") == s["metadata"]["generation"] and
                       {s["status"].get(key) for key in ("replicas", "updatedReplicas", "availableReplicas")} ==
                       {s["spec"]["replicas"]} for s in sets) and \
                not any("deletionTimestamp" in pod["metadata"] for pod in pods)

        until(lambda: all(pod.is_ready for pod in self.pods()) and is_complete(), TIMEOUT_SECONDS, "the rollout",
              pause=0.1)

    def admin(self, arguments: str) -> str:
        code, output = self.pod(0).exec("/chart/admin.sh", *arguments.split())
        assert code == 0, f"{arguments}: {output}"
        return output

    def create_topic(self, options: str = "") -> None:
        self.admin(f"topics --create --topic orders --partitions {PARTITIONS} {options}")

    def assert_clean(self) -> None:
        """No container has crashed, been killed or given up on safe-to-stop."""
        for pod in self.history():
            assert not pod.restarts and not (pod.is_gone and pod.exit_code), f"{pod.name}: {pod.events}"
            assert not any("FailedPreStopHook" in event for event in pod.events), f"{pod.name}: {pod.events}"

    def client(self, bootstrap: str = "", scram: tuple[str, str] | None = None, tls: bool = True,
               identity: Identity | None = None) -> Client:
        settings: Json = {"bootstrap.servers": bootstrap or f"{self.host}:9092", "log_level": 0,
                          "reconnect.backoff.max.ms": 500,
                          "security.protocol": ("SASL_" if scram else "") + ("SSL" if tls else "PLAINTEXT")}
        if tls:
            settings["ssl.ca.location"] = str(self.pki.ca.certificate)
        if scram:
            settings |= {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": scram[0], "sasl.password": scram[1]}
        if identity:
            settings |= {"ssl.certificate.location": str(identity.certificate), "ssl.key.location": str(identity.key)}
        return Client(settings)


class Client:
    def __init__(self, settings: Json) -> None:
        self.settings = settings
        self.acknowledged: list[bytes] = []
        self.failed: list[str] = []

    def _delivered(self, error: KafkaError | None, message: Any) -> None:
        if error:
            self.failed.append(error.name())
        else:
            self.acknowledged.append(message.value())

    def brokers(self) -> dict[int, str]:
        brokers = Producer(self.settings).list_topics(timeout=TIMEOUT_SECONDS).brokers
        return {id_: join(broker.host, broker.port) for id_, broker in brokers.items()}

    def rejection(self) -> str:
        """Why a write fails: an error of authentication, TLS or authorization. Empty if it succeeds."""
        outcomes: list[str] = []

        def on_error(error: KafkaError) -> None:
            if error.code() in (KafkaError._AUTHENTICATION, KafkaError._SSL) or "alert" in error.str():
                outcomes.append(f"{error.name()}: {error.str()}")

        producer = Producer(self.settings | {"error_cb": on_error})
        producer.produce("probe", b"", on_delivery=lambda error, _: outcomes.append(error.name() if error else ""))
        wait("the outcome of a write", lambda: producer.poll(0) >= 0 and outcomes)
        producer.purge()
        return outcomes[0]

    @contextlib.contextmanager
    def load(self) -> Iterator[None]:
        """Writes about 1,000 records a second with acks=all, from before the block until after it."""
        producer = Producer(self.settings | {"enable.idempotence": True, "message.timeout.ms": 30_000, "linger.ms": 20})
        stop, first = threading.Event(), len(self.acknowledged)

        def write() -> None:
            number = first
            while not stop.wait(0.02):
                for _ in range(20):
                    producer.produce("orders", b"%100d" % number, partition=number % PARTITIONS,
                                     on_delivery=self._delivered)
                    number += 1
                producer.poll(0)

        def wait_for_more() -> None:
            count = len(self.acknowledged)
            wait("acknowledgements", lambda: len(self.acknowledged) > count + 100 or self.failed)

        writer = threading.Thread(target=write)
        writer.start()
        try:
            wait_for_more()
            yield
            wait_for_more()
        finally:
            stop.set()
            writer.join()
        assert producer.flush(TIMEOUT_SECONDS) == 0
        assert not self.failed, f"{len(self.failed)} writes failed: {set(self.failed)}"

    def verify(self) -> int:
        """Compares the topic with what was acknowledged, and returns the number of records."""
        consumer = Consumer(self.settings | {"group.id": "verify", "enable.auto.commit": False,
                                             "enable.partition.eof": True, "fetch.wait.max.ms": 10})
        consumer.assign([TopicPartition("orders", partition, 0) for partition in range(PARTITIONS)])
        found: list[bytes] = []
        ended: set[int] = set()
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while len(ended) < PARTITIONS and time.monotonic() < deadline:
            for message in consumer.consume(10_000, 0.05):
                if not (error := message.error()):
                    found.append(message.value())
                elif error.code() == KafkaError._PARTITION_EOF:
                    ended.add(message.partition())
                else:
                    raise KafkaException(error)
        consumer.close()
        assert sorted(found) == sorted(self.acknowledged), f"read {len(found)} of {len(self.acknowledged)} records"
        return len(found)
