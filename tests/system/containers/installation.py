"""Installs the files of a release outside the checkout, and writes and reads a record with each."""
import functools
import json
import re
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from harness import packages
from releasing.build import SUITE, call, debian_base

#: Only supported releases: the mirrors drop the others. The archive's check covers older versions of glibc.
SUITES = ["bookworm", "trixie"]
#: Only nss-myhostname resolves it: a name below .localhost, without a line in /etc/hosts.
MODULE_NAME = "broker.localhost"
#: Its own network and process namespaces leave port 9092 free, and end the node with the shell.
ISOLATED = ["unshare", "--net", "--pid", "--mount", "--fork", "--kill-child", "sh", "-ec"]
ENTER = """ip link set lo up
[ "$0" = / ] || mount --rbind /dev "$0/dev"
mount -t proc proc "$0/proc"
exec chroot "$0" sh -ec "$@"
"""
ROUND_TRIP = """"$0" --version
"$0" dev --dir "$2" >&2 &
at="--bootstrap-server $1:9092 --topic t"
"$0" topics --create $at >&2
echo record | "$0" console-producer $at
"$0" console-consumer $at --from-beginning --max-messages 1
"""
#: The container boots into this unit, and ends with it.
CHECK_UNIT = """[Unit]
SuccessAction=exit-force
FailureAction=exit-force
[Service]
Type=oneshot
ExecStart=/service.sh
StandardOutput=file:/output
"""


class Files(NamedTuple):
    architecture: str
    archive: Path
    deb: Path
    image: Path


def round_trip(root: Path, binary: Path | str, version: str, host: str = "127.0.0.1", data: Path | str = "/tmp/data") -> None:
    lines = call("timeout", "--signal=KILL", "300", *ISOLATED, ENTER, root, ROUND_TRIP, binary, host, data).splitlines()
    if not lines[0].startswith(f"vltava {version} ") or "unknown" in lines[0] or lines[1:] != ["record"]:
        raise RuntimeError(f"unexpected output: {lines}")


def under_systemd(files: Files, root: Path) -> None:
    packages.debian("systemd-nspawn", "systemd-container")
    call("tar", "-xf", debian_base(SUITE, files.architecture, "adduser", "systemd"), "-C", root)
    call("cp", files.deb, root / "vltava.deb")
    call("cp", Path(__file__).with_name("service.sh"), root)
    # Debian's installer writes this file; no package has it.
    (root / "etc/hosts").write_text("127.0.0.1 localhost\n")
    (root / "etc/systemd/system/check.service").write_text(CHECK_UNIT)
    try:
        call("timeout", "300", "systemd-nspawn", "--directory", root, "--private-network", "--register=no",
             "--keep-unit", "--link-journal=no", "--boot", "systemd.unit=check.service")
    except RuntimeError:
        if not (root / "output").exists():
            raise
    if not (output := (root / "output").read_text()).endswith("\npassed\n"):
        raise RuntimeError(output[-6000:])


def checks(files: Files, version: str, glibc: str, is_native: bool) -> Iterator[tuple[str, Callable[[Path], None]]]:
    def archive(root: Path) -> None:
        call("tar", "-xf", files.archive, "-C", root, "--strip-components=1")
        needed = re.findall(r"GLIBC_2\.(\d+)", call("readelf", "--version-info", root / "bin/vltava"))
        if not needed or max(map(int, needed)) > int(glibc.split(".")[1]):
            raise RuntimeError(f"the binary is static, or needs a glibc newer than {glibc}")
        round_trip(Path("/"), root / "bin/vltava", version, data=root / "data")

    def image(root: Path) -> None:
        call("tar", "-xf", files.image, "-C", root)
        (manifest,) = json.loads((root / "manifest.json").read_text())
        config = json.loads((root / manifest["Config"]).read_text())
        found = config["architecture"], config["config"]["Labels"]["org.opencontainers.image.version"]
        if found != (files.architecture, version):
            raise RuntimeError(f"the image is labelled {found}")
        for layer in manifest["Layers"]:
            call("tar", "-xf", root / layer, "-C", root)
        round_trip(root, "/usr/bin/vltava", version)

    def deb(suite: str, root: Path) -> None:
        call("tar", "-xf", debian_base(suite, files.architecture, "adduser", "libnss-myhostname"), "-C", root)
        call("cp", files.deb, root / "vltava.deb")
        call("chroot", root, "dpkg", "--install", "/vltava.deb")
        round_trip(root, "/usr/bin/vltava", version, MODULE_NAME)

    yield "archive", archive
    yield "image", image
    for suite in SUITES if is_native else []:
        yield f"package on Debian {suite}", functools.partial(deb, suite)
    if is_native:
        yield "package under systemd", functools.partial(under_systemd, files)


def check(files: Files, version: str, glibc: str, is_native: bool) -> Iterator[bool]:
    for name, action in checks(files, version, glibc, is_native):
        with tempfile.TemporaryDirectory(prefix="vltava-installation-") as root:
            try:
                action(Path(root))
                problem = ""
            except (OSError, RuntimeError) as error:
                problem = f"\n{error}"
        print(f"{'FAIL' if problem else 'ok':7} {files.architecture} {name}{problem}", flush=True)
        yield not problem
