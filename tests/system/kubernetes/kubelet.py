"""A stand-in for the scheduler and the kubelet: runs each Pod of the API server as its spec says.

A container has its own network, mount and PID namespaces, the Pod's user, and a read-only root with this
machine's /usr. Only the programs in IMAGE_PROGRAMS are on its PATH.
"""

import base64
import contextlib
import http.client
import itertools
import os
import re
import shlex
import shutil
import signal
import ssl
import subprocess
import threading
import time
import traceback
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

from harness.node import until

from .addresses import NODES
from .control_plane import ApiError, ControlPlane, Json
from .network import Network

IMAGE_PROGRAMS = ["base64", "cat", "curl", "grep", "head", "mkdir", "mv", "readlink", "rm", "sed", "sha256sum", "sleep",
                  "timeout", "touch"]
ZONE = "topology.kubernetes.io/zone"
Files = dict[str, bytes]


def which(program: str) -> str:
    found = shutil.which(program, path="/usr/sbin:/usr/bin:/sbin:/bin")
    assert found, f"{program} is not installed"
    return found


@dataclass(frozen=True)
class Image:
    """What an image has beside the binary and IMAGE_PROGRAMS."""

    #: By their path in the container.
    files: dict[str, Path] = field(default_factory=dict)
    programs: tuple[str, ...] = ()


class Kubelet:
    def __init__(self, directory: Path, plane: ControlPlane, network: Network, binary: Path) -> None:
        directory.mkdir()
        self.directory, self.plane, self.network, self.binary = directory, plane, network, binary
        #: Every Pod that has run, by uid.
        self.runs: dict[str, Pod] = {}
        #: By name; any other has only the binary.
        self.images: dict[str, Image] = {}
        #: Pods, by namespace and name, that stay Pending.
        self.unschedulable: set[tuple[str, str]] = set()
        for name in NODES:
            plane.call("POST", "/api/v1/nodes", {"metadata": {
                "name": name, "labels": {ZONE: f"zone-{name[-1]}"}, "annotations": {ZONE: "not-a-label"}}})
        self.secrets = plane.watch("/api/v1/secrets", lambda: None)
        self.config_maps = plane.watch("/api/v1/configmaps", lambda: None)
        self.pods = plane.watch("/api/v1/pods", lambda: None)
        threading.Thread(target=self._schedule, daemon=True).start()

    def _schedule(self) -> None:
        while True:
            for key, pod in self.pods.copy().items():
                if pod["metadata"]["uid"] not in self.runs and key not in self.unschedulable:
                    run = self.runs[pod["metadata"]["uid"]] = Pod(self, pod)
                    threading.Thread(target=run.supervise, daemon=True).start()
            time.sleep(0.05)


class Pod:
    def __init__(self, kubelet: Kubelet, pod: Json) -> None:
        self.kubelet, self.plane, self.metadata, self.spec = kubelet, kubelet.plane, pod["metadata"], pod["spec"]
        self.namespace, self.name, self.uid = (self.metadata[key] for key in ("namespace", "name", "uid"))
        self.path = f"/api/v1/namespaces/{self.namespace}/pods/{self.name}"
        self.node = NODES[int(self.name.rsplit("-", 1)[1]) % len(NODES)]
        self.directory = kubelet.directory / f"{self.namespace}.{self.name}.{len(kubelet.runs)}"
        self.directory.mkdir()
        self.log_file = self.directory / "log"
        self.log_file.touch()
        self.context, (self.container,) = self.spec["securityContext"], self.spec["containers"]
        self.volumes: dict[str, Path] = {}
        self.projected: dict[str, Files] = {}
        self.versions = itertools.count()
        self.token, self.address, self.pid = b"", "", 0
        #: A container can write to its log before its pid is known here.
        self.starting = threading.Lock()
        self.is_ready = self.is_gone = False
        #: Failed probes, failed hooks and exits, as the kubelet would report them.
        self.events: list[str] = []
        self.restarts = 0
        self.exit_code: int | None = None

    @property
    def log(self) -> str:
        return self.log_file.read_text(errors="replace")

    def _grace_seconds(self) -> int | None:
        """None until the Pod is deleted."""
        pod = self.kubelet.pods.get((self.namespace, self.name))
        if not pod or pod["metadata"]["uid"] != self.uid:
            return 0
        return pod["metadata"].get("deletionGracePeriodSeconds")

    def _field(self, path: str) -> str:
        if match := re.fullmatch(r"metadata\.annotations\['(.*)'\]", path):
            return self.metadata["annotations"][match[1]]
        return {"metadata.name": self.name, "metadata.namespace": self.namespace, "spec.nodeName": self.node,
                "status.hostIP": self.plane.addresses.nodes[self.node]}[path]

    def _files(self, kind: str, source: Json) -> Files:
        """The content of a volume. KeyError if an object or a key is missing."""
        if kind == "projected":
            parts = (self._files(*next(iter(part.items()))) for part in source["sources"])
            return {path: content for part in parts for path, content in part.items()}
        if kind == "downwardAPI":
            return {item["path"]: self._field(item["fieldRef"]["fieldPath"]).encode() for item in source["items"]}
        if kind == "serviceAccountToken":
            account = f"/api/v1/namespaces/{self.namespace}/serviceaccounts/{self.spec['serviceAccountName']}"
            self.token = self.token or self.plane.call("POST", f"{account}/token", {"spec": {"boundObjectRef": {
                "apiVersion": "v1", "kind": "Pod", "name": self.name, "uid": self.uid}}})["status"]["token"].encode()
            return {source["path"]: self.token}
        key = self.namespace, source.get("secretName") or source["name"]
        if kind == "secret":
            files = {k: base64.b64decode(v) for k, v in self.kubelet.secrets[key].get("data", {}).items()}
        else:
            files = {k: v.encode() for k, v in self.kubelet.config_maps[key]["data"].items()}
        return {item["path"]: files[item["key"]] for item in source["items"]} if "items" in source else files

    def _project(self, name: str, files: Files, mode: int) -> None:
        """Swaps the link ..data to a new directory, as the kubelet does."""
        directory, old = self.volumes[name], self.projected.get(name, {})
        version = directory / f"..{next(self.versions)}"
        version.mkdir()
        for path, content in files.items():
            (version / path).write_bytes(content)
            (version / path).chmod(mode)
            os.chown(version / path, 0, self.context["fsGroup"])
        (directory / "..new").symlink_to(version.name)
        (directory / "..new").rename(directory / "..data")
        for path in files.keys() - old.keys():
            (directory / path).symlink_to(f"..data/{path}")
        for path in old.keys() - files.keys():
            (directory / path).unlink()
        self.projected[name] = files

    def _sync_volumes(self) -> bool:
        for volume in self.spec["volumes"]:
            name = volume["name"]
            kind, source = next(item for item in volume.items() if item[0] != "name")
            is_claim = kind == "persistentVolumeClaim"
            path = self.volumes[name] = (self.kubelet.directory / f"{self.namespace}.{source['claimName']}"
                                         if is_claim else self.directory / name)
            if not path.exists():
                path.mkdir()
                os.chown(path, 0, self.context["fsGroup"])
                path.chmod(0o2775)
                if is_claim:
                    (path / "lost+found").mkdir(0o700)
            if not is_claim and kind != "emptyDir":
                try:
                    files = self._files(kind, source)
                except KeyError:
                    return False
                if files != self.projected.get(name):
                    self._project(name, files, source["defaultMode"])
        return True

    def _environment(self, container: Json) -> dict[str, str]:
        assert self.spec["enableServiceLinks"] is False, "service links are not implemented"
        found = {"PATH": "/opt/kafka/bin:/image", "KUBERNETES_SERVICE_HOST": self.plane.addresses.api_service,
                 "KUBERNETES_SERVICE_PORT": "443", "HOSTNAME": self.name}
        for variable in container["env"]:
            source = variable.get("valueFrom", {})
            if secret := source.get("secretKeyRef"):
                value = base64.b64decode(self.kubelet.secrets[self.namespace, secret["name"]]["data"][secret["key"]]).decode()
            elif resource := source.get("resourceFieldRef"):
                kind, name = resource["resource"].split(".")
                quantity = container["resources"][kind][name]
                value = str((int(quantity[:-2]) << {"Mi": 20, "Gi": 30}[quantity[-2:]]) // int(resource["divisor"]))
            elif source:
                value = self._field(source["fieldRef"]["fieldPath"])
            else:
                value = re.sub(r"\$\((\w+)\)", lambda m: found.get(m[1], m[0]), variable.get("value", ""))
            found[variable["name"]] = value
        return found

    def _chroot(self, container: Json) -> list[str]:
        return [which("chroot"), f"--userspec={self.context['runAsUser']}:{self.context['runAsGroup']}",
                f"--groups={self.context['fsGroup']}", str(self.directory / f"root-{container['name']}")]

    def _start(self, container: Json, network: str) -> subprocess.Popen[bytes]:
        root = Path(self._chroot(container)[-1])
        assert container["securityContext"]["readOnlyRootFilesystem"], "a writable root is not implemented"
        mounts = [(Path(path), path, "bind,ro") for path in ("/usr", "/etc/hosts", "/etc/nsswitch.conf")]
        mounts += [(self.kubelet.binary, "/opt/kafka/bin/vltava", "bind,ro"), (Path("/dev"), "/dev", "rbind")]
        mounts += [(self.volumes[m["name"]], m["mountPath"], "bind,ro" if m.get("readOnly") else "bind")
                   for m in container["volumeMounts"]]
        image = self.kubelet.images.get(container["image"], Image())
        mounts += [(source, target, "bind,ro") for target, source in image.files.items()]
        if not root.exists():
            for name in ("proc", "image"):
                (root / name).mkdir(parents=True)
            for name in ("bin", "lib", "lib64"):
                (root / name).symlink_to(f"usr/{name}")
            for program in [*IMAGE_PROGRAMS, *image.programs]:
                (root / "image" / program).symlink_to(which(program))
            for source, target, _ in mounts:
                point = root / target[1:]
                point.parent.mkdir(parents=True, exist_ok=True)
                (point.mkdir if source.is_dir() else point.touch)()
        table, pid_file = self.directory / "fstab", self.directory / "pid"
        table.write_text(f"{root} {root} none bind,ro\nproc {root}/proc proc defaults\n" + "".join(
            f"{source} {root}{target} none {options}\n" for source, target, options in mounts))
        pid_file.write_text("")
        # /proc is still that of the test here, so it has the pid by which the test knows the process.
        script = (f"{which('mount')} -a -n -T {table} && read -r pid _ < /proc/self/stat && echo $pid > {pid_file} && "
                  f"exec {shlex.join([*self._chroot(container), *container['command']])}")
        os.chown(self.log_file, self.context["runAsUser"], 0)
        with open(self.log_file, "ab") as log:
            process = subprocess.Popen(
                [which("nsenter"), f"--net=/run/netns/{network}", which("unshare"), "--mount", "--pid", "--fork",
                 "--kill-child", which("sh"), "-c", script],
                env=self._environment(container), stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        until(lambda: pid_file.read_text().endswith("\n"), 60, f"the mounts of {self.name}",
              lambda: process.poll() is None or bool(pid_file.read_text()), pause=0.01)
        self.pid = int(pid_file.read_text())
        self._write_exec_script()
        return process

    def _entering(self) -> list[str]:
        return [which("nsenter"), f"--target={self.pid}", "--mount", "--net", "--pid", *self._chroot(self.container)]

    def _write_exec_script(self) -> None:
        """For the stand-in of `kubectl exec`."""
        variables = [f"{name}={value}" for name, value in self._environment(self.container).items()]
        script = self.directory / "exec"
        script.write_text(f'#!/bin/sh\nexec {shlex.join([which("env"), "-i", *variables, *self._entering()])} "$@"\n')
        script.chmod(0o755)
        script.rename(self.kubelet.directory / f"{self.namespace}.{self.name}.exec")

    def exec(self, *command: str, seconds: float = 60) -> tuple[int, str]:
        """`kubectl exec`: the exit code and the output."""
        with self.starting:
            entering = self._entering()
        try:
            done = subprocess.run(
                [*entering, *command], env=self._environment(self.container), stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=seconds, check=False)
        except subprocess.TimeoutExpired:
            return 124, "timed out"
        return done.returncode, done.stdout

    def _probe(self, kind: str) -> bool:
        probe = self.container[kind]
        if "exec" in probe:
            code, output = self.exec(*probe["exec"]["command"], seconds=probe["timeoutSeconds"])
        else:
            get, seconds = probe["httpGet"], probe["timeoutSeconds"]
            port = next(port["containerPort"] for port in self.container["ports"] if port["name"] == get["port"])
            # Like the kubelet, it does not verify the certificate.
            unverified = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            unverified.check_hostname, unverified.verify_mode = False, ssl.CERT_NONE
            connection = (http.client.HTTPSConnection(self.address, port, timeout=seconds, context=unverified)
                          if get["scheme"] == "HTTPS" else http.client.HTTPConnection(self.address, port, seconds))
            try:
                connection.request("GET", get["path"])
                response = connection.getresponse()
                code, output = int(response.status >= 400), response.read().decode()
            except (OSError, http.client.HTTPException) as error:
                code, output = 1, str(error)
        if code:
            self.events.append(f"{kind} failed: {output.strip()}")
        return code == 0

    def _report(self, phase: str, is_ready: bool) -> None:
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        self.plane.call("PATCH", f"{self.path}/status", {"status": {
            "phase": phase, "podIP": self.address, "podIPs": [{"ip": self.address}],
            "conditions": [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}]}})
        self.is_ready = is_ready

    def _watch(self, process: subprocess.Popen[bytes], has_probes: bool) -> None:
        """Until the container exits, fails its startup or liveness probe, or the Pod is deleted."""
        first = ["startupProbe"] if "startupProbe" in self.container else ["livenessProbe", "readinessProbe"]
        due, synced = dict.fromkeys(first if has_probes else [], 0.0), time.monotonic()
        failures = dict.fromkeys(["startupProbe", "livenessProbe", "readinessProbe"], 0)
        while process.poll() is None and self._grace_seconds() is None:
            if time.monotonic() > synced + 0.3:
                self._sync_volumes()
                synced = time.monotonic()
            for kind in [kind for kind, at in due.items() if at <= time.monotonic()]:
                due[kind] = time.monotonic() + self.container[kind]["periodSeconds"]
                passed = self._probe(kind)
                failures[kind] = 0 if passed else failures[kind] + 1
                has_failed = failures[kind] >= self.container[kind]["failureThreshold"]
                if kind == "readinessProbe":
                    if passed != self.is_ready and (passed or has_failed):
                        self._report("Running", passed)
                elif has_failed:
                    return
                elif kind == "startupProbe" and passed:
                    due = {"livenessProbe": 0.0, "readinessProbe": 0.0}
            time.sleep(0.05)

    def _terminate(self, process: subprocess.Popen[bytes], container: Json) -> None:
        grace = self._grace_seconds()
        deadline = time.monotonic() + (self.spec["terminationGracePeriodSeconds"] if grace is None else grace)
        if hook := container.get("lifecycle", {}).get("preStop"):
            code, output = self.exec(*hook["exec"]["command"], seconds=deadline - time.monotonic())
            if code:
                self.events.append(f"FailedPreStopHook: {output.strip()}")
        with contextlib.suppress(ProcessLookupError):
            os.kill(self.pid, signal.SIGTERM)
        try:
            process.wait(max(deadline - time.monotonic(), 2))
        except subprocess.TimeoutExpired:
            process.kill()

    def _run(self, container: Json, network: str) -> None:
        """Restarts the container until the Pod is deleted, or an init container until it succeeds."""
        is_main = container is self.container
        while self._grace_seconds() is None:
            self._sync_volumes()
            with self.starting:
                process = self._start(container, network)
            if is_main:
                self._report("Running", False)
            self._watch(process, is_main)
            if process.poll() is None:
                self._terminate(process, container)
            self.exit_code = process.wait()
            if self._grace_seconds() is not None or (not is_main and self.exit_code == 0):
                return
            self.restarts += 1
            self.events.append(f"{container['name']} exited with {self.exit_code}")
            time.sleep(1)

    def supervise(self) -> None:
        try:
            self.plane.call("POST", f"{self.path}/binding", {"metadata": {"name": self.name},
                                                             "target": {"kind": "Node", "name": self.node}})
            while not self._sync_volumes() and self._grace_seconds() is None:
                time.sleep(0.05)
            network, self.address = self.kubelet.network.attach()
            self._report("Pending", False)
            for container in [*self.spec.get("initContainers", []), self.container]:
                self._run(container, network)
            self.kubelet.network.detach(network)
            self.is_ready = False
            self.plane.call("DELETE", self.path, {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})
            self.is_gone = True
        except (ApiError, AssertionError, OSError, RuntimeError, subprocess.SubprocessError):
            self.events.append(traceback.format_exc())
