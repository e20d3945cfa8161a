"""The files that `scripts/release` writes and `scripts/publish` reads.

The packaged chart is the only record of where a release goes, so it cannot name another image than the one that is pushed."""
import argparse
import hashlib
import json
import re
import shutil
import tarfile
import tempfile
from dataclasses import dataclass
from pathlib import Path

from harness.node import ROOT

from .build import Buildah, call

CHART = ROOT / "packaging/helm/vltava"
#: The line of values.yaml with image.repository.
REPOSITORY_LINE = re.compile(r'^  repository: "?([^"\n]*)"?$', re.MULTILINE)
#: The grammar of the OCI distribution specification. A first part without a dot or a port would mean Docker Hub.
REPOSITORY = re.compile(r"(?=localhost/|[^/]*[.:])[a-z0-9]+([.-]+[a-z0-9]+)*(:\d+)?(/[a-z0-9]+((\.|__?|-+)[a-z0-9]+)*)+")


@dataclass(frozen=True)
class Release:
    version: str
    repository: str
    chart: Path
    #: By architecture.
    images: dict[str, Path]


def parse_repository(text: str) -> str:
    """Registries take only lower case, and GitHub's owners and repositories may have capitals."""
    if not REPOSITORY.fullmatch(text.lower()):
        raise argparse.ArgumentTypeError(f"invalid repository {text!r}: use HOST[:PORT]/PATH without a tag, in which each part of "
                                         "PATH begins and ends with a letter or digit")
    return text.lower()


def write_chart(repository: str | None, version: str, into: Path) -> None:
    with tempfile.TemporaryDirectory(prefix="vltava-chart-") as work:
        chart = shutil.copytree(CHART, Path(work) / CHART.name)
        if repository:
            values = chart / "values.yaml"
            text, count = REPOSITORY_LINE.subn(f"  repository: {json.dumps(repository)}", values.read_text())
            assert count == 1, "values.yaml has one repository"
            values.write_text(text)
        call("helm", "package", chart, "--version", version, "--app-version", version, "--destination", into)


def write_image(buildah: Buildah, image: str, version: str, architecture: str, into: Path) -> Path:
    archive = into / f"vltava-{version}-linux-{architecture}.image.tar"
    # OCI's own archive format has no health check.
    buildah("push", image, f"docker-archive:{archive}:vltava:{version}")
    call("gzip", archive)
    return Path(f"{archive}.gz")


def sha256(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def write_checksums(directory: Path) -> None:
    sums = [f"{sha256(path)}  {path.name}\n" for path in sorted(directory.iterdir())]
    (directory / "SHA256SUMS").write_text("".join(sums))


def read(directory: Path) -> Release:
    """SHA256SUMS says which files belong to the release, so a lost image is an error and not a smaller index."""
    if not (directory / "SHA256SUMS").is_file():
        raise RuntimeError(f"{directory} has no SHA256SUMS: pass the output directory of scripts/release")
    sums = {name: digest for digest, name in re.findall(r"^(\w{64})  (.+)$", (directory / "SHA256SUMS").read_text(), re.MULTILINE)}

    def verified(name: str) -> Path:
        path = directory / name
        if name not in sums or not path.is_file() or sha256(path) != sums[name]:
            raise RuntimeError(f"{path} is missing or does not match SHA256SUMS: copy the release's files again")
        return path

    images = [match for name in sums if (match := re.fullmatch(r"vltava-(.+)-linux-(\w+)\.image\.tar\.gz", name))]
    if not images:
        raise RuntimeError(f"{directory}/SHA256SUMS lists no image: pass the output directory of scripts/release")
    version = images[0][1]
    chart = verified(f"vltava-{version}.tgz")

    with tarfile.open(chart) as archive:
        values = archive.extractfile("vltava/values.yaml")
        assert values, "values.yaml is a regular file"
        (repository,) = REPOSITORY_LINE.findall(values.read().decode())
    if not REPOSITORY.fullmatch(repository):
        raise RuntimeError(f"{chart} names the image {repository!r}, which is in no registry: "
                           "build the release with scripts/release --image HOST/PATH")
    return Release(version, repository, chart, {match[2]: verified(match[0]) for match in images})
