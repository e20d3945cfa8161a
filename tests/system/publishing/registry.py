"""A container registry on loopback, with TLS and a password as a public one has."""
import base64
import json
import shutil
import ssl
import subprocess
import tempfile
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

from harness import packages
from harness.node import CACHE, free_ports, until
from releasing.build import call
from security.pki import Pki

USER = "publisher"
PASSWORD = "registry-secret"
PASSWORD_BCRYPT = "$2b$04$LzIiv.S6rreXnvqqF.Vq/eONQ43ged1KMysKWbHCQzQ7EWPhxn5Ki"
MANIFEST_TYPES = ", ".join(f"application/vnd.docker.distribution.manifest.{kind}+json" for kind in ["list.v2", "v2"])


def find_program() -> Path:
    """Unpacked and not installed: the Debian package would start a registry on all of the host's addresses."""
    directory = CACHE / "docker-registry"
    if not (directory / ".complete").exists():
        packages.need("apt-get")
        shutil.rmtree(directory, ignore_errors=True)
        CACHE.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix="vltava-download-") as work:
            packages.fetch("apt-get", "apt-get", "update", "-q")
            packages.fetch("apt-get", "apt-get", "download", "docker-registry", cwd=work)
            call("dpkg-deb", "--extract", *Path(work).glob("*.deb"), directory)
        packages.complete(directory)
    return directory / "usr/bin/docker-registry"


class Registry:
    def __init__(self, directory: Path) -> None:
        program = find_program()
        pki = Pki(directory)
        self.host = f"127.0.0.1:{free_ports(1)[0]}"
        self.ca = pki.ca.certificate
        self.context = ssl.create_default_context(cafile=self.ca)

        config = pki.write("yml", json.dumps({
            "version": "0.1",
            "storage": {"filesystem": {"rootdirectory": str(directory / "data")}},
            "auth": {"htpasswd": {"realm": "test", "path": str(pki.write("htpasswd", f"{USER}:{PASSWORD_BCRYPT}\n"))}},
            "http": {"addr": self.host, "tls": {"certificate": str(pki.server.certificate), "key": str(pki.server.key)}}}))
        self.log = directory / "registry.log"
        with self.log.open("wb") as log:
            self.process = subprocess.Popen([program, "serve", config], stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def wait_ready(self) -> None:
        def responds() -> bool:
            try:
                return bool(self.get(""))
            except OSError:
                return False

        try:
            until(responds, 60, "the registry", lambda: self.process.poll() is None, pause=0.05)
        except RuntimeError as error:
            raise RuntimeError(f"{error}\n{self.log.read_text()[-1500:]}") from None

    def get(self, path: str) -> bytes:
        credentials = base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
        request = urllib.request.Request(f"https://{self.host}/v2/{path}",
                                         headers={"Authorization": f"Basic {credentials}", "Accept": MANIFEST_TYPES})
        with urllib.request.urlopen(request, context=self.context, timeout=60) as response:
            return response.read()

    def get_json(self, path: str) -> Any:
        return json.loads(self.get(path))

    def tags(self, name: str) -> set[str]:
        try:
            return set(self.get_json(f"{name}/tags/list")["tags"] or [])
        except urllib.error.HTTPError as error:
            if error.code == 404:
                return set()
            raise

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()
