"""Builds the Dockerfile's targets with buildah, without a registry, and unpacks them."""
import json
import os
import subprocess
import tomllib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from harness import packages
from harness.node import CACHE, ROOT

SUITE = "bookworm"
VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
#: Debian's and OCI's name of each architecture of a release, and the kernel's.
MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}


def call(*command: str | Path, **variables: str) -> str:
    done = subprocess.run(command, text=True, capture_output=True, env={**os.environ, **variables},
                          stdin=subprocess.DEVNULL, check=False)
    if done.returncode:
        raise RuntimeError(f"{' '.join(map(str, command))}: {(done.stdout + done.stderr).strip()[-1500:]}")
    return done.stdout.strip()


@packages.lock("debian-base")
def debian_base(suite: str, architecture: str, *more: str) -> Path:
    """The packages of debian:SUITE-slim and `more` as a tar file, from this machine's Debian mirror."""
    archive = CACHE / "-".join(["debian", suite, architecture, *more, "slim.tar"])
    if not archive.exists():
        packages.debian("mmdebstrap")
        mirrors = call("apt-get", "indextargets", "--format", "$(REPO_URI)", f"Codename: {SUITE}",
                       "Origin: Debian").split()
        CACHE.mkdir(parents=True, exist_ok=True)
        partial = CACHE / f"partial-{os.getpid()}.tar"
        excluded = [f"--dpkgopt=path-exclude=/usr/share/{name}/*" for name in ["doc", "info", "locale", "man"]]
        call("mmdebstrap", "--quiet", "--variant=minbase", "--dpkgopt=force-unsafe-io", *excluded,
             "--dpkgopt=path-include=/usr/share/doc/*/copyright", f"--architectures={architecture}",
             *(f"--include={name}" for name in more), "--skip=check/qemu",
             '--customize-hook=truncate --size=0 "$1/etc/hostname" "$1/etc/resolv.conf"', suite, partial, *mirrors[:1])
        partial.rename(archive)
    return archive


Buildah = Callable[..., str]
BUILD = ["bud", "--isolation", "chroot", "--format", "docker", "--pull-never", "--tag", "vltava"]


@contextmanager
def storage(work: Path) -> Iterator[Buildah]:
    """A buildah with its images and cache mounts in `work`."""
    packages.debian("buildah")
    work.mkdir(parents=True, exist_ok=True)

    def buildah(*words: str | Path) -> str:
        return call("buildah", "--storage-driver", "overlay", "--root", work / "storage", "--runroot",
                    work / "run", *words, TMPDIR=str(work))

    try:
        yield buildah
    finally:
        buildah("rm", "--all")
        subprocess.run(["umount", work / "storage" / "overlay"], capture_output=True, check=False)


def add_base(buildah: Buildah, archive: Path, *config: str) -> None:
    """Makes a tar file the image localhost/base."""
    base = buildah("from", "scratch")
    buildah("config", *config, base)
    call("tar", "-xf", archive, "-C", buildah("mount", base))
    buildah("commit", "--rm", "--format", "docker", base, "localhost/base")


@contextmanager
def image(target: str, binary: Path, work: Path, architecture: str, **arguments: str) -> Iterator[Buildah]:
    """Builds a target as `vltava`, and gives the buildah whose storage has it."""
    work = work / f"build-{target}"
    call(ROOT / "scripts" / "install", "--image", work / "stage" / "rootfs", VLTAVA_BINARY=str(binary))
    with storage(work) as buildah:
        if target == "default":
            add_base(buildah, debian_base(SUITE, architecture), "--arch", architecture)
        # Without --target, the Dockerfile must give the default image.
        buildah(*BUILD, *(["--target", target] if target != "default" else []), "--build-arg", "BASE=localhost/base",
                "--arch", architecture, *(f"--build-arg={name}={value}" for name, value in arguments.items()),
                "--build-context", f"build={work / 'stage'}", "--file", ROOT / "Dockerfile", ROOT)
        yield buildah


def unpack(target: str, binary: Path, work: Path, into: Path) -> float:
    """Builds a target into `into`/rootfs and `into`/config.json, and returns its size in MiB."""
    with image(target, binary, work, call("dpkg", "--print-architecture")) as buildah:
        into.mkdir(parents=True)
        call("cp", "-a", buildah("mount", buildah("from", "vltava")), into / "rootfs")
        config = json.loads(buildah("inspect", "--type", "image", "vltava"))["Docker"]["config"]
    (into / "config.json").write_text(json.dumps(config, indent=1))
    if "BEGIN CERTIFICATE" not in (into / "rootfs/etc/ssl/certs/ca-certificates.crt").read_text():
        raise RuntimeError("the image has no CA roots")
    return int(call("du", "-sb", into / "rootfs").split()[0]) / 2**20
