"""A real etcd, kube-apiserver and kube-controller-manager on loopback, and helm and kubectl for them."""

import http.client
import json
import os
import secrets
import shutil
import ssl
import subprocess
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

from harness import packages
from harness.node import CACHE, ROOT, NotRun, free_ports, until
from security.pki import LEAF, Pki

from .addresses import Addresses

Json = dict[str, Any]

CHART = ROOT / "packaging" / "helm" / "vltava"
PACKAGES = ["kubernetes-helm=4.2.0", "kubernetes-server=1.34.3", "kubernetes-client=1.34.3", "etcd=3.4.16"]
PROGRAMS = ["helm", "kubectl", "kube-apiserver", "kube-controller-manager", "etcd"]
CONTROLLERS = "statefulset,endpointslice,disruption,garbagecollector,root-ca-cert-publisher"


def install() -> None:
    """Puts the programs on PATH."""
    if shutil.which("micromamba"):
        prefix = CACHE / "-".join(["kubernetes", *(package.split("=")[1] for package in PACKAGES)])
        with packages.lock():
            if not (prefix / ".complete").exists():
                shutil.rmtree(prefix, ignore_errors=True)
                packages.fetch("micromamba", "micromamba", "create", "-y", "-q", "--no-deps", "-p", prefix,
                               "--override-channels", "-c", "conda-forge", *PACKAGES)
                packages.complete(prefix)
        os.environ["PATH"] = f"{prefix / 'bin'}:{os.environ['PATH']}"
    if missing := [program for program in PROGRAMS if not shutil.which(program)]:
        raise NotRun(f"{', '.join(missing)} not found: put them on PATH, or install micromamba")


class ApiError(Exception):
    def __init__(self, status: int, text: str) -> None:
        super().__init__(f"{status}: {text}")
        self.status = status


class ControlPlane:
    def __init__(self, directory: Path, pki: Pki, is_ipv6: bool = False) -> None:
        directory.mkdir()
        self.addresses = Addresses(is_ipv6)
        self.directory, self.pki, self.token = directory, pki, secrets.token_hex(16)
        self.port, self.etcd_port, self.peer_port = free_ports(3)
        self.processes: list[subprocess.Popen[bytes]] = []
        self.context = ssl.create_default_context(cafile=pki.ca.certificate)
        self.kubeconfig = directory / "kubeconfig"
        self.kubeconfig.touch(0o600)
        self.kubeconfig.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": f"https://127.0.0.1:{self.port}",
                                                      "certificate-authority": str(pki.ca.certificate)}}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}))

    def _spawn(self, program: str, *arguments: str) -> None:
        with open(self.directory / f"{program}.log", "wb") as log:
            self.processes.append(subprocess.Popen([program, *arguments], stdout=log, stderr=log,
                                                   stdin=subprocess.DEVNULL))

    def start(self) -> None:
        etcd, peer = (f"http://127.0.0.1:{port}" for port in (self.etcd_port, self.peer_port))
        self._spawn("etcd", f"--data-dir={self.directory}/etcd", f"--listen-client-urls={etcd}",
                    f"--advertise-client-urls={etcd}", f"--listen-peer-urls={peer}",
                    f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}")
        serving = self.pki.issue("kubernetes", self.pki.ca, LEAF, f"subjectAltName=IP:127.0.0.1,IP:{self.addresses.api_service}")
        signing = self.pki.generate_key("RSA-2048")
        tokens = self.pki.write("csv", f"{self.token},admin,admin,system:masters\n")
        self._spawn("kube-apiserver", f"--etcd-servers={etcd}", "--bind-address=127.0.0.1",
                    f"--secure-port={self.port}", f"--advertise-address={self.addresses.api_service}",
                    "--endpoint-reconciler-type=none", f"--service-cluster-ip-range={self.addresses.services}",
                    f"--tls-cert-file={serving.certificate}", f"--tls-private-key-file={serving.key}",
                    f"--token-auth-file={tokens}", "--authorization-mode=RBAC",
                    "--service-account-issuer=https://kubernetes.default.svc",
                    f"--service-account-key-file={signing}", f"--service-account-signing-key-file={signing}",
                    "--enable-priority-and-fairness=false")
        until(self._is_ready, 120, f"kube-apiserver (logs in {self.directory})",
              lambda: all(process.poll() is None for process in self.processes), pause=0.1)
        self._spawn("kube-controller-manager", f"--kubeconfig={self.kubeconfig}", "--leader-elect=false",
                    "--secure-port=0", f"--controllers={CONTROLLERS}", f"--root-ca-file={self.pki.ca.certificate}",
                    "--kube-api-qps=200", "--kube-api-burst=400")

    def _is_ready(self) -> bool:
        try:
            return bool(self._open("GET", "/readyz").read())
        except (OSError, ApiError):
            return False

    def stop(self) -> None:
        for process in reversed(self.processes):
            process.kill()
            process.wait()

    def _open(self, method: str, path: str, body: Json | None = None) -> http.client.HTTPResponse:
        connection = http.client.HTTPSConnection("127.0.0.1", self.port, context=self.context)
        kind = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
        connection.request(method, path, None if body is None else json.dumps(body),
                           {"Authorization": f"Bearer {self.token}", "Content-Type": kind})
        response = connection.getresponse()
        if response.status >= 300:
            raise ApiError(response.status, response.read().decode())
        return response

    def call(self, method: str, path: str, body: Json | None = None) -> Json:
        return json.load(self._open(method, path, body))

    def watch(self, path: str, on_change: Callable[[], None]) -> dict[tuple[str, str], Json]:
        """The objects by namespace and name, kept up to date."""
        objects: dict[tuple[str, str], Json] = {}
        response = self._open("GET", f"{path}?watch=true&resourceVersion=0")

        def follow() -> None:
            for line in response:
                event = json.loads(line)
                assert event["type"] != "ERROR", event
                metadata = event["object"]["metadata"]
                key = metadata["namespace"], metadata["name"]
                if event["type"] == "DELETED":
                    del objects[key]
                else:
                    objects[key] = event["object"]
                on_change()

        threading.Thread(target=follow, daemon=True).start()
        return objects

    def create_namespace(self, name: str) -> None:
        labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}
        self.call("POST", "/api/v1/namespaces", {"metadata": {"name": name, "labels": labels}})

    def run(self, program: str, *arguments: object, text: str = "") -> subprocess.CompletedProcess[str]:
        """Runs helm or kubectl, which see no other cluster and none of the user's settings."""
        environment = {"PATH": os.environ["PATH"], "HOME": str(self.directory)}
        return subprocess.run([program, f"--kubeconfig={self.kubeconfig}", *map(str, arguments)], input=text,
                              capture_output=True, text=True, env=environment, timeout=300, check=False)

    def helm(self, verb: str, release: str, namespace: str, values: Json,
             *options: str) -> subprocess.CompletedProcess[str]:
        return self.run("helm", verb, release, CHART, f"--namespace={namespace}", "--values=-", *options,
                        text=json.dumps(values))
