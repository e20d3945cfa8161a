"""The Maven artifacts."""
import contextlib
import os
import socket
import subprocess
import tempfile
import zipfile
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

from harness.node import ROOT, free_ports

from .project import (
    BROKER_LOG,
    IS_ROOT,
    REPEATS,
    STUBS,
    CheckFailed,
    Project,
    create_directory,
    expect,
    repeat_cases,
)

TESTS = "src/test/java"
RETRY_CASES = '"false, 2", "true, 1"'
MAVEN = "mvn --batch-mode --no-transfer-progress"
#: Without JUnit, Spring or Kafka.
CLASS_PATH = '"$(find target/test-classes ~/.m2/repository/{vltava,com/grack} -name test-classes -o -name "*.jar" | paste -sd:)"'
JAVA = f'java -XX:TieredStopAtLevel=1 -Djava.io.tmpdir="$TMPDIR" -cp {CLASS_PATH}'


def install(project: Project) -> None:
    project.run("mkdir -p ~/.m2")
    project.run(project.examples("sh")[0])

    project.copy_tests(into=TESTS)
    pom = (project.directory / "pom.xml").read_text()
    project.write("pom.xml", pom.replace("<!-- The README's dependency -->", project.examples("xml")[0]))


@contextlib.contextmanager
def reserve_adjacent_ports(count: int = 3) -> Iterator[int]:
    """As `free_ports`, for a node with a fixed port. Returns the first."""
    while True:
        [first] = free_ports(1)
        with contextlib.ExitStack() as held:
            try:
                for port in range(first + 1, first + count):
                    reservation = held.enter_context(socket.socket())
                    reservation.bind(("127.0.0.1", port))
                    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            except (OSError, OverflowError):
                continue
            yield first
            return


def expect_passed(output: str, *classes: str, count: str = r"[1-9]\d*") -> None:
    expect(output, *[rf"Tests run: {count}, Failures: 0, Errors: 0, Skipped: 0.* in {name}" for name in classes])


def readme_examples(project: Project) -> None:
    for_junit, for_spring, retries = project.examples("java")
    examples = {"OrdersTest": for_junit, "InvoicesTest": for_spring, "RetriesTest": repeat_cases(retries, RETRY_CASES)}
    for name, text in examples.items():
        project.write(f"{TESTS}/{name}.java", text)

    output = project.run(f"{MAVEN} test -Dtest={','.join(examples)}")
    expect_passed(output, "OrdersTest", "InvoicesTest")
    expect_passed(output, "RetriesTest", count=str(2 * REPEATS))


def interface(project: Project) -> None:
    classes = ["ClusterTest", "SpringBrokerTest", "WithoutContextTest", "FailureLogTest", "RenamedTest"]
    with reserve_adjacent_ports() as port:
        output = project.run(f"{MAVEN} test -Dtest={','.join(classes)}", RESERVED_PORT=str(port))

    expect_passed(output, *classes)
    for name in ["junit", "factory", "spring"]:
        expect((project.directory / f"target/{name}-failure.log").read_text(), BROKER_LOG)


def notices(project: Project) -> None:
    jars = project.run("for jar in ~/.m2/repository/vltava/*-amd64/*/*.jar; do unzip -l $jar; done")
    expect(jars, "META-INF/LICENSE", "META-INF/THIRD-PARTY-NOTICES")


def processes_extract_at_once(project: Project) -> None:
    cache = create_directory(project.cache / "shared, new")
    project.run(f"{JAVA} Start & first=$!; {JAVA} Start; wait $first", XDG_CACHE_HOME=str(cache))

    files = list(cache.glob("vltava/*/*"))
    if [file.name for file in files] != ["vltava"] or "extracting" in str(files[0]):
        raise CheckFailed(f"the cache has {files}")


def a_cached_binary_that_may_be_wrong_is_not_run(project: Project) -> None:
    cache = project.cache / "shared, new"
    [binary] = cache.glob("vltava/*/vltava")
    whole = binary.stat().st_size

    for directory_mode, size in [(0o777, whole), (0o700, whole // 2)]:
        binary.unlink()
        binary.write_text("#!/bin/false\n")
        os.truncate(binary, size)
        binary.chmod(0o755)
        binary.parent.chmod(directory_mode)
        project.run(f"{JAVA} Start", XDG_CACHE_HOME=str(cache))


@contextlib.contextmanager
def unusable_directory(path: Path) -> Iterator[Path]:
    """On a file system with noexec where this user may mount one; otherwise read-only."""
    path.mkdir(mode=0o555)
    if IS_ROOT:
        subprocess.run(["mount", "-t", "tmpfs", "-o", "noexec,mode=1777", "tmpfs", path], check=True)
    try:
        yield path
    finally:
        if IS_ROOT:
            subprocess.run(["umount", path], check=True)


def an_unusable_cache_falls_back_or_explains(project: Project) -> None:
    with unusable_directory(project.cache / "unusable") as unusable:
        project.run(f"{JAVA} Start", XDG_CACHE_HOME=str(unusable))

        read_only = project.directory / TESTS if IS_ROOT else unusable
        output = project.run(f"{JAVA} Start", status=1, XDG_CACHE_HOME=str(unusable), TMPDIR=str(read_only))
        expect(output, "Failed to extract the binary.*Set XDG_CACHE_HOME")


def other_systems_get_their_binary_or_an_explanation(project: Project) -> None:
    for machine, architecture in [("aarch64", "arm64"), ("x86_64", "amd64")]:
        cache = create_directory(project.cache / machine)
        project.run(f"{JAVA} '-Dos.name=Mac OS X' -Dos.arch={machine} Start", status=1, XDG_CACHE_HOME=str(cache))
        if [file.read_bytes() for file in cache.glob("vltava/*/vltava")] != [STUBS["Darwin", architecture]]:
            raise CheckFailed(f"the binary for macOS on {machine} was not extracted")

    expect(project.run(f"{JAVA} '-Dos.name=Windows 11' Start", status=1), "UnsupportedPlatformException.*Windows 11.*WSL")


def the_bundle_meets_the_rules_of_central(_: Project) -> None:
    developer = "Test <test@example.org>"
    with tempfile.TemporaryDirectory() as name:
        work = Path(name)

        def run(*command: str | Path) -> None:
            done = subprocess.run(command, env=os.environ | {"GNUPGHOME": name}, capture_output=True, text=True, check=False)
            if done.returncode:
                raise CheckFailed(f"{command}: {done.stderr}")

        (work / "stub").write_bytes(STUBS["Linux", "amd64"])
        try:
            run("gpg", "--batch", "--passphrase=", "--quick-generate-key", developer, "ed25519")
            run(ROOT / "packaging/embed", "--only=java", f"--output={work}", f"--binary=amd64={work}/stub", "--maven-group=org.example",
                "--maven-url=https://example.org/vltava", f"--maven-developer={developer}", f"--maven-key={developer}")
        finally:
            run("gpgconf", "--kill", "gpg-agent")
        with zipfile.ZipFile(next(work.glob("*.zip"))) as bundle:
            bundle.extractall(work)

        library, binary = work.glob("org/example/*/*/*.pom")
        for pom in [library, binary]:
            elements = " ".join(f"{element.tag}={element.text}" for element in ElementTree.parse(pom).getroot())
            expect(elements, "}groupId=org.example", "}name=", "}description=", "}url=", "}licenses=", "}developers=", "}scm=")
            for file in [pom.with_name(pom.stem + suffix) for suffix in [".pom", ".jar", "-sources.jar", "-javadoc.jar"]]:
                run("gpg", "--no-autostart", "--verify", f"{file}.asc", file)
                run("ls", f"{file}.md5", f"{file}.sha1")


def the_cluster_ends_with_its_process(project: Project) -> None:
    project.interrupt(f"{JAVA} Start sleep")


CHECKS = [install, readme_examples, interface, notices, processes_extract_at_once,
          a_cached_binary_that_may_be_wrong_is_not_run,
          an_unusable_cache_falls_back_or_explains, other_systems_get_their_binary_or_an_explanation,
          the_bundle_meets_the_rules_of_central, the_cluster_ends_with_its_process]
