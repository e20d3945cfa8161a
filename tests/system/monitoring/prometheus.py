"""A Prometheus on loopback with the shipped rules, and two views of the nodes: a static job, and one that
is discovered and relabelled as in Kubernetes."""
import json
import os
import re
import shutil
import subprocess
import urllib.error
import urllib.parse
import urllib.request
from pathlib import Path

from harness import packages
from harness.node import CACHE, ROOT, free_ports

from .rules import ALERTS

NAMESPACE, RELEASE = "shop", "events"
Labels = dict[str, str]


def install() -> None:
    """Unpacks Debian's package unless its programs are there. Installing it would start a service."""
    folder = CACHE / "prometheus"
    os.environ["PATH"] += f"{os.pathsep}{folder / 'usr' / 'bin'}"
    if shutil.which("prometheus") and shutil.which("promtool"):
        return
    packages.need("apt-get")
    folder.mkdir(parents=True, exist_ok=True)
    with packages.lock():
        if os.geteuid() == 0:
            packages.fetch("apt-get", "apt-get", "update", "-q")
        packages.fetch("apt-get", "apt-get", "download", "-q", "prometheus", cwd=folder)
    for package in folder.glob("*.deb"):
        packages.fetch("dpkg-deb", "dpkg-deb", "--extract", package, folder)
        package.unlink()
    packages.need("prometheus", "promtool")


def get(url: str) -> tuple[int, str]:
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=10) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def documented_relabelling() -> str:
    block = re.search(r"```yaml\n(relabel_configs:.*?)```", (ROOT / "docs" / "operations.md").read_text(), re.DOTALL)
    if block is None:
        raise RuntimeError("docs/operations.md has no relabel_configs")
    return block[1].replace("\n", "\n    ")


class Prometheus:
    def __init__(self, folder: Path, static: list[str], pods: dict[int, str], interval: str) -> None:
        self.folder, self.address = folder, f"127.0.0.1:{free_ports(1)[0]}"
        self.discover(pods)
        config = folder / "prometheus.yml"
        # Its own metrics, such as process_resident_memory_bytes, stand for other software.
        config.write_text(f"""
global: {{scrape_interval: {interval}, evaluation_interval: {interval}}}
rule_files: [{json.dumps(str(ALERTS))}]
scrape_configs:
  - job_name: anything
    static_configs: [{{targets: {json.dumps([*static, self.address])}}}]
  - job_name: pods
    file_sd_configs: [{{files: [pods.json], refresh_interval: 1s}}]
    {documented_relabelling()}
""")
        with open(folder / "prometheus.log", "wb") as log:
            self.process = subprocess.Popen(
                ["prometheus", f"--config.file={config}", f"--storage.tsdb.path={folder / 'tsdb'}",
                 f"--web.listen-address={self.address}"], stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def discover(self, pods: dict[int, str]) -> None:
        groups = [{"targets": [address], "labels": {
            "__meta_kubernetes_namespace": NAMESPACE, "__meta_kubernetes_pod_name": f"{RELEASE}-vltava-{node}",
            "__meta_kubernetes_pod_label_app_kubernetes_io_instance": RELEASE}} for node, address in pods.items()]
        (self.folder / "pods.new").write_text(json.dumps(groups))
        (self.folder / "pods.new").replace(self.folder / "pods.json")

    def api(self, path: str, **parameters: str) -> dict:
        status, text = get(f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(parameters)}")
        if status != 200:
            raise OSError(f"{path} {parameters}: {status} {text}")
        return json.loads(text)["data"]

    def query(self, query: str) -> list[tuple[Labels, float]]:
        return [(row["metric"], float(row["value"][1])) for row in self.api("query", query=query)["result"]]

    def values(self, query: str) -> list[float]:
        return sorted(value for _, value in self.query(query))

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()
