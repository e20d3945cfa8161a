"""Clients from the package registries, kept in `node.CACHE` under a name that their pins give. Standard
library only."""
import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path

from .node import CACHE, ROOT, NotRun

MATRIX = ROOT / "tests" / "system" / "clients" / "matrix"
#: These write to one directory for the whole host.
SHARED_INSTALLERS = {"apt-get", "mvn", "micromamba"}
_held = threading.local()


@contextmanager
def lock(name: str = "packages") -> Iterator[None]:
    """Serializes installations, among threads and among the steps that scripts/test runs concurrently. Reentrant."""
    if getattr(_held, name, False):
        yield
        return

    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / f".{name}.lock").open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        setattr(_held, name, True)
        try:
            yield
        finally:
            setattr(_held, name, False)


def need(*programs):
    for program in programs:
        if shutil.which(program) is None:
            raise NotRun(f"{program} is not installed")


def fetch(what, *command, cwd=None, env=None):
    """Runs a package client; its failure is the reason why a leg is not run."""
    with lock(command[0]) if command[0] in SHARED_INSTALLERS else nullcontext():
        done = subprocess.run(command, cwd=cwd, env={**os.environ, **(env or {})}, text=True,
                              stdin=subprocess.DEVNULL, capture_output=True)
    if done.returncode:
        last = (done.stderr.strip() or done.stdout.strip()).splitlines()[-1:]
        raise NotRun(f"{what}: {' '.join(last)}")
    return done.stdout


def place(kind, *files):
    """The cache folder for what these files of `scripts/matrix` pin, and whether it is complete."""
    pins = hashlib.sha256(b"".join((MATRIX / f).read_bytes() for f in files)).hexdigest()[:12]
    folder = CACHE / f"{kind}-{pins}"
    return folder, (folder / ".complete").exists()


def complete(folder):
    (folder / ".complete").touch()


def debian(program, package=None):
    """Installs the Debian package with this program where it is missing and may be installed.
    `package`: its name, if that is not the program's."""
    with lock():
        if shutil.which(program) is None:
            _install(package or program)


def openssl_headers():
    """What clients in C that speak TLS are built with."""
    with lock():
        if not Path("/usr/include/openssl/ssl.h").exists():
            _install("libssl-dev")


def _install(package):
    if os.geteuid() != 0 or shutil.which("apt-get") is None:
        raise NotRun(f"{package} is not installed")
    fetch("apt-get", "apt-get", "update", "-q")
    fetch("apt-get", "apt-get", "install", "-y", "-q", "--no-install-recommends", package)


def kcat():
    debian("kcat")


def python():
    """A Python with the clients of `requirements.txt`."""
    with lock():
        folder, ready = place(f"python-{sys.implementation.cache_tag}", "requirements.txt")
        if not ready:
            shutil.rmtree(folder, ignore_errors=True)
            fetch("python3 -m venv", sys.executable, "-m", "venv", folder)
            fetch("pip", folder / "bin" / "pip", "install", "-q", "--only-binary", ":all:", "-r",
                  MATRIX / "requirements.txt")
            complete(folder)
    return folder / "bin" / "python"


@lock("npm")
def node_modules():
    """The environment in which Node finds the packages of `package.json`."""
    need("node", "npm")
    folder, ready = place("kafkajs", "package.json", "package-lock.json")
    folder.mkdir(parents=True, exist_ok=True)
    if not ready:
        for name in ["package.json", "package-lock.json"]:
            shutil.copy(MATRIX / name, folder)
        fetch("npm", "npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", cwd=folder)
        complete(folder)
    return {"NODE_PATH": str(folder / "node_modules"), "KAFKAJS_NO_PARTITIONER_WARNING": "1"}


@lock("go")
def go_program(name, at, sources, *files):
    """A program that is built from `sources` in the folder `at`; `files` are all that it depends on."""
    need("go")
    folder, ready = place(name, *files)
    folder.mkdir(parents=True, exist_ok=True)
    if not ready:
        fetch("go", "go", "build", "-mod=readonly", "-buildvcs=false", "-o", folder / name, *sources, cwd=at,
              env={"GOTOOLCHAIN": "local"})
        complete(folder)
    return folder / name


def kafka_go() -> Path:
    """The leg of segmentio/kafka-go."""
    files = [f"kafkago/{name}" for name in ["go.mod", "go.sum", "main.go"]]
    return go_program("kafkago", MATRIX / "kafkago", ["."], *files)


def enter_python():
    """Begins this program again under that Python; where it cannot be had, returns."""
    try:
        path = python()
    except NotRun as reason:
        print(f"without Python's clients: {reason}", flush=True)
        return
    if sys.prefix != str(path.parent.parent):
        os.execv(path, [path, *sys.argv])
