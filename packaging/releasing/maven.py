"""What Maven Central asks of the Java test package: a group that the publisher owns, a description, and signatures."""
import argparse
import email.utils
import hashlib
import re
import shutil
import subprocess
import sys
from dataclasses import asdict, dataclass
from xml.sax.saxutils import escape

DEFAULT_GROUP = "vltava"


@dataclass(frozen=True)
class Publisher:
    """All but the group are empty for files that only go into a local repository."""
    group: str
    url: str
    developer: str
    key: str

    def arguments(self) -> list[str]:
        return [f"--maven-{name}={value}" for name, value in asdict(self).items()]

    def pom_elements(self) -> str:
        if not self.key:
            return ""
        url = escape(self.url)
        name, address = map(escape, email.utils.parseaddr(self.developer))
        return (f"  <url>{url}</url>\n"
                f"  <scm><url>{url}</url><connection>scm:git:{url}</connection>"
                f"<developerConnection>scm:git:{url}</developerConnection></scm>\n"
                f"  <developers><developer><name>{name}</name><email>{address}</email></developer></developers>\n")

    def proofs(self, content: bytes) -> dict[str, bytes]:
        """The checksums and the signature of a file, by their suffix."""
        proofs = {name: hashlib.new(name, content, usedforsecurity=False).hexdigest().encode() for name in ["md5", "sha1"]}
        if self.key:
            command = ["gpg", "--batch", "--armor", "--detach-sign", "--local-user", self.key]
            signed = subprocess.run(command, input=content, capture_output=True, check=False)
            if signed.returncode:
                raise OSError(f"gpg cannot sign with {self.key}: {signed.stderr.decode(errors='replace').strip()}")
            proofs["asc"] = signed.stdout
        return proofs


def choose_languages(publisher: Publisher) -> list[str]:
    """The test packages that this host can build. Only a release that names a publisher or a group needs Maven."""
    if shutil.which("mvn") and shutil.which("javac"):
        return ["python", "node", "java"]
    if publisher.key or publisher.group != DEFAULT_GROUP:
        raise RuntimeError("the Maven artifacts need mvn and javac: install them, or leave out the --maven options")

    print("warning: the release will lack the Maven artifacts, which need mvn and javac", file=sys.stderr)
    return ["python", "node"]


def add_options(parser: argparse.ArgumentParser) -> None:
    options = parser.add_argument_group("Maven artifacts", "With all four, the ZIP file is a bundle for Maven Central.")
    options.add_argument("--maven-group", default=DEFAULT_GROUP, metavar="GROUP", help="such as io.github.NAME (default: %(default)s)")
    options.add_argument("--maven-url", default="", metavar="URL", help="the public Git repository")
    options.add_argument("--maven-developer", default="", metavar="'NAME <ADDRESS>'")
    options.add_argument("--maven-key", default="", metavar="ID", help="the GnuPG key that signs")


def parse_publisher(parser: argparse.ArgumentParser, args: argparse.Namespace) -> Publisher:
    publisher = Publisher(args.maven_group, args.maven_url, args.maven_developer, args.maven_key)
    if not re.fullmatch(r"[\w-]+(\.[\w-]+)*", publisher.group, re.ASCII):
        parser.error(f"--maven-group: '{publisher.group}' is not a group such as io.github.NAME")
    if not (publisher.url or publisher.developer or publisher.key):
        return publisher

    for is_met, need in [
        ("." in publisher.group, "--maven-group with a namespace that you own, such as io.github.NAME"),
        (publisher.url.startswith("https://"), "--maven-url https://HOST/PATH"),
        (all(email.utils.parseaddr(publisher.developer)), "--maven-developer 'NAME <ADDRESS>'"),
        (bool(publisher.key and shutil.which("gpg")), "--maven-key, and gpg"),
    ]:
        if not is_met:
            parser.error(f"Maven Central needs {need}")

    # A wrong key must not fail a release only after its build.
    try:
        publisher.proofs(b"")
    except OSError as error:
        parser.error(str(error))
    return publisher
