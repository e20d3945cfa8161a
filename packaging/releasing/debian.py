"""Builds the Debian package with dpkg-deb, so that packaging a binary compiles nothing."""
import email.utils
import getpass
import gzip
import hashlib
import os
import re
import shutil
import socket
import tempfile
from pathlib import Path

from harness import packages
from harness.node import ROOT

from .build import VERSION, call

#: A tilde sorts a pre-release before its release.
PACKAGE_VERSION = f"{VERSION.replace('-', '~')}-1"
CONFIG = "etc/vltava/server.properties"
CONTROL = """\
Package: vltava
Version: {version}
Architecture: {architecture}
Section: database
Priority: optional
Maintainer: {maintainer}
Installed-Size: {size_kib}
Depends: adduser, libc6 (>= 2.28)
Recommends: ca-certificates
Description: Kafka-compatible, KRaft-style log cluster in one binary
 Apache Kafka's clients, server.properties files and tools work with it
 unchanged. One binary is the server and the tools.
"""
CHANGELOG = """\
vltava ({version}) unstable; urgency=medium

  * Upstream version {upstream}. changelog.gz lists the changes.

 -- {maintainer}  {date}
"""
COPYRIGHT = """\
Format: https://www.debian.org/doc/packaging-manuals/copyright-format/1.0/
Upstream-Name: vltava
Comment: THIRD-PARTY-NOTICES has the licenses of the libraries in the binary.

Files: *
Copyright: The Vltava authors
License: Apache-2.0
 The text of the license is in /usr/share/common-licenses/Apache-2.0.
"""


def find_maintainer() -> str:
    """Debian's policy requires an address. Whoever builds the package gives it, with the variables of Debian's tools."""
    given = os.environ.get("DEBEMAIL") or default_address()
    name, address = email.utils.parseaddr(given)
    if not re.fullmatch(r"[^\s@]+@[^\s@]+", address):
        raise RuntimeError(f"invalid maintainer address {given!r}: set DEBEMAIL to NAME@DOMAIN")

    name = os.environ.get("DEBFULLNAME") or name or "The Vltava maintainers"
    if re.search(r"[\n<>]", name):
        raise RuntimeError(f"invalid maintainer name {name!r}: set DEBFULLNAME to one line without < and >")
    return f"{name} <{address}>"


def default_address() -> str:
    try:
        return call("git", "-C", ROOT, "log", "-1", "--format=%ae")
    except (OSError, RuntimeError):
        # A source archive has no commits.
        return f"{getpass.getuser()}@{socket.gethostname()}"


def write_documents(directory: Path, maintainer: str) -> None:
    date = email.utils.formatdate(localtime=True)
    changelog = CHANGELOG.format(version=PACKAGE_VERSION, upstream=VERSION, maintainer=maintainer, date=date)
    (directory / "changelog.Debian.gz").write_bytes(gzip.compress(changelog.encode(), mtime=0))
    (directory / "changelog.gz").write_bytes(gzip.compress((directory / "CHANGELOG.md").read_bytes(), mtime=0))
    (directory / "copyright").write_text(COPYRIGHT)


def write_control(tree: Path, architecture: str, maintainer: str) -> None:
    files = [path for path in sorted(tree.rglob("*")) if path.is_file() and not path.is_symlink()]
    size_kib = sum(-(-path.stat().st_size // 1024) for path in files)
    sums = [f"{hashlib.md5(path.read_bytes(), usedforsecurity=False).hexdigest()}  {path.relative_to(tree)}\n"
            for path in files if path != tree / CONFIG]

    control = tree / "DEBIAN"
    control.mkdir()
    fields = CONTROL.format(version=PACKAGE_VERSION, architecture=architecture, maintainer=maintainer, size_kib=size_kib)
    (control / "control").write_text(fields, encoding="utf-8")
    (control / "conffiles").write_text(f"/{CONFIG}\n")
    (control / "md5sums").write_text("".join(sums))
    for script in ["postinst", "prerm", "postrm"]:
        call("install", "-m", "755", ROOT / "packaging" / script, control)


def build(binary: Path, architecture: str, into: Path) -> Path:
    packages.need("cargo", "dpkg-deb")
    maintainer = find_maintainer()
    package = into / f"vltava_{PACKAGE_VERSION}_{architecture}.deb"
    into.mkdir(parents=True, exist_ok=True)

    with tempfile.TemporaryDirectory(prefix="vltava-debian-") as work:
        tree = Path(work)
        call(ROOT / "scripts/install", "--package", tree, VLTAVA_BINARY=str(binary))
        units = tree / "usr/lib/systemd/system"
        units.mkdir(parents=True)
        shutil.copy(ROOT / "packaging/vltava.service", units)
        write_documents(tree / "usr/share/doc/vltava", maintainer)
        write_control(tree, architecture, maintainer)

        # The builder's umask must not reach the package.
        call("chmod", "-R", "u=rwX,go=rX", tree)
        # Ubuntu's default is zstd, which older versions of dpkg cannot read.
        call("dpkg-deb", "--build", "--root-owner-group", "-Zxz", tree, package)
    return package
