"""Real object stores on the loopback interface, with static test keys, and a proxy in front of one."""
import asyncio
import base64
import email.utils
import hashlib
import hmac
import os
import random
import socket
import subprocess
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from harness import packages
from harness.node import CACHE, free_ports, until

KEY, SECRET, BUCKET = "testkey", "testsecret", "tier"
PREFIX = "vltava.remote.storage."


@dataclass
class Store:
    port: int
    scheme: str
    #: The secret key, or for Google Cloud the file of a service account.
    secret: str
    #: What follows the port in the endpoint.
    path: str = ""
    #: The names of all objects, where the server's files show them.
    objects: Callable[[], list[str]] = list
    wrong_secret: str = "d3Jvbmc="

    @property
    def secret_key(self) -> str:
        return "credentials.file" if self.scheme == "gs" else "secret.access.key"

    def keys(self, port: int | None = None) -> dict[str, str]:
        keys = {"url": f"{self.scheme}://{BUCKET}/cluster", "endpoint": f"http://127.0.0.1:{port or self.port}{self.path}",
                self.secret_key: self.secret} | ({} if self.scheme == "gs" else {"access.key.id": KEY})
        return {PREFIX + key: value for key, value in keys.items()}


def conda(name: str, package: str) -> Path:
    folder = CACHE / f"conda-{name}"
    with packages.lock():
        if not (folder / ".complete").exists():
            packages.need("micromamba")
            packages.fetch("micromamba", "micromamba", "create", "-y", "-q", "-p", folder, "-c", "conda-forge", package)
            packages.complete(folder)
    return folder / "bin"


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def server(folder: Path, port: int, words: list[str | Path], env: dict[str, str]) -> Iterator[None]:
    with open(folder / "store.log", "w") as log:
        process = subprocess.Popen(words, env={**os.environ, **env}, stdout=log, stderr=log, stdin=subprocess.DEVNULL)
    try:
        until(lambda: listens(port), 60, "the object store", lambda: process.poll() is None, pause=0.05)
        yield
    finally:
        process.kill()
        process.wait()


def send(request: urllib.request.Request) -> bool:
    try:
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=10).close()
        return True
    except OSError:
        return False


@contextmanager
def minio(folder: Path) -> Iterator[Store]:
    data, (port,) = folder / "minio", free_ports(1)
    (data / BUCKET).mkdir(parents=True)
    env = {"MINIO_ROOT_USER": KEY, "MINIO_ROOT_PASSWORD": SECRET, "MINIO_UPDATE": "off", "MINIO_BROWSER": "off",
           "MINIO_CALLHOME_ENABLE": "off"}

    def objects() -> list[str]:
        # Each object is a directory with this file.
        walked = os.walk(data / BUCKET / "cluster")
        return sorted(os.path.relpath(at, data / BUCKET / "cluster") for at, _, files in walked if "xl.meta" in files)

    with server(folder, port, [conda("minio", "minio-server") / "minio", "server", data, "--address", f"127.0.0.1:{port}"], env):
        ready = urllib.request.Request(f"http://127.0.0.1:{port}/minio/health/cluster")
        until(lambda: send(ready), 60, "MinIO", pause=0.1)
        yield Store(port, "s3", SECRET, objects=objects)


@contextmanager
def azurite(folder: Path) -> Iterator[Store]:
    secret, (port,), home = base64.b64encode(SECRET.encode()).decode(), free_ports(1), CACHE / "azurite-3.38.0"
    env = {"APPLICATION_INSIGHTS_NO_STATSBEAT": "true", "AZURITE_ACCOUNTS": f"{KEY}:{secret}"}
    packages.need("node", "npm")
    if not (home / ".complete").exists():
        packages.fetch("npm", "npm", "install", "--prefix", home, "azurite@3.38.0", env=env)
        packages.complete(home)
    words: list[str | Path] = [home / "node_modules/.bin/azurite-blob", "--blobHost", "127.0.0.1", "--blobPort", str(port),
                               "--location", folder, "--disableTelemetry", "--skipApiVersionCheck", "--silent"]
    with server(folder, port, words, env):
        headers = {"x-ms-date": email.utils.formatdate(usegmt=True), "x-ms-version": "2021-08-06"}
        signed = "PUT" + "\n" * 12 + "".join(f"{name}:{value}\n" for name, value in headers.items())
        signed += f"/{KEY}/{KEY}/{BUCKET}\nrestype:container"
        signature = base64.b64encode(hmac.digest(SECRET.encode(), signed.encode(), hashlib.sha256)).decode()
        headers["Authorization"] = f"SharedKey {KEY}:{signature}"
        url = f"http://127.0.0.1:{port}/{KEY}/{BUCKET}?restype=container"
        if not send(urllib.request.Request(url, headers=headers, method="PUT")):
            raise RuntimeError("Azurite did not create the container")
        yield Store(port, "az", secret, f"/{KEY}")


class Proxy:
    """Delays each request, and for some drops the response or sends a 503 in its place."""

    def __init__(self, target: int) -> None:
        self.target, (self.port,) = target, free_ports(1)
        #: Seconds, and the parts of all requests.
        self.delay, self.dropped, self.refused = (0.0, 0.0), 0.0, 0.0
        #: Of all requests together, and when the link is free again.
        self.bytes_per_second, self.busy_until = float("inf"), 0.0
        #: Its own, so that the number of requests does not change the faults that a seed selects.
        self.rng = random.Random(random.random())
        threading.Thread(target=asyncio.run, args=[self.serve()], daemon=True).start()
        until(lambda: listens(self.port), 10, "the proxy")

    async def serve(self) -> None:
        await (await asyncio.start_server(self.relay, "127.0.0.1", self.port, limit=1 << 20)).serve_forever()

    async def relay(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        store_reader, store_writer = await asyncio.open_connection("127.0.0.1", self.target, limit=1 << 20)
        is_dropped = False

        async def requests() -> None:
            nonlocal is_dropped
            while data := await reader.read(1 << 20):
                if data.startswith((b"GET /", b"PUT /", b"POST /", b"DELETE /", b"HEAD /")):
                    await asyncio.sleep(self.rng.uniform(*self.delay))
                    is_dropped = self.rng.random() < self.dropped
                    if self.rng.random() < self.refused:
                        writer.write(b"HTTP/1.1 503 Slow Down\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
                        return
                self.busy_until = max(self.busy_until, time.monotonic()) + len(data) / self.bytes_per_second
                await asyncio.sleep(self.busy_until - time.monotonic())
                store_writer.write(data)
                await store_writer.drain()

        async def responses() -> None:
            while (data := await store_reader.read(1 << 20)) and not is_dropped:
                writer.write(data)
                await writer.drain()

        tasks = [asyncio.create_task(requests()), asyncio.create_task(responses())]
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        for task, end in zip(tasks, [writer, store_writer], strict=True):
            task.cancel()
            with suppress(OSError, asyncio.CancelledError):
                await task
            end.close()
