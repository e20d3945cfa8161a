"""An empty project outside the checkout, whose commands run as a user who is not root."""
import contextlib
import os
import platform
import re
import shutil
import signal
import subprocess
import tempfile
import time
import tomllib
from collections.abc import Iterator
from pathlib import Path

from harness import packages
from harness.node import CACHE, ROOT, binary

VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
SOURCES = Path(__file__).parent
NOBODY = 65534
IS_ROOT = os.geteuid() == 0
#: Stays between runs, for the caches of the package managers.
HOME = CACHE / "embedding-home"
TIMEOUT_SECONDS = 900
PROGRAMS = {"python": [], "node": ["node", "npm"], "java": ["mvn", "javac", "unzip"]}
#: In every node's log, and in no test runner's output.
BROKER_LOG = r"\d INFO |Z +INFO |\] INFO "
#: The headers by which `packaging/embed` knows a binary, by system and architecture.
STUBS = {
    ("Linux", "amd64"): b"\x7fELF".ljust(18, b"\0") + b"\x3e\0",
    ("Linux", "arm64"): b"\x7fELF".ljust(18, b"\0") + b"\xb7\0",
    ("Darwin", "amd64"): bytes.fromhex("cffaedfe 07000001"),
    ("Darwin", "arm64"): bytes.fromhex("cffaedfe 0c000001"),
}
#: How often the examples of a lost response run.
REPEATS = int(os.environ.get("REPEATS", "2"))


class CheckFailed(Exception):
    pass


@contextlib.contextmanager
def create_projects(languages: list[str]) -> Iterator[list[Project]]:
    # A shell's background job ignores SIGINT, and the programs that get a Ctrl-C would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    # Two runs would replace each other's artifacts in the Maven repository of HOME.
    with packages.lock("embedding"), tempfile.TemporaryDirectory(prefix="vltava-embedding-") as work:
        files = build_packages(Path(work), languages)
        try:
            yield [Project(language, Path(work), files) for language in languages]
        finally:
            remove_cached_binaries()


def remove_cached_binaries() -> None:
    """npm would keep the binary of every run."""
    shutil.rmtree(HOME / ".m2/repository/vltava", ignore_errors=True)
    for file in (HOME / ".npm/_cacache/content-v2").rglob("*"):
        if file.stat().st_size > 50 << 20:
            file.unlink()


def build_packages(work: Path, languages: list[str]) -> Path:
    """The files of a release. The other platforms get only a header, so that choosing one fails."""
    for language in languages:
        packages.need(*PROGRAMS[language])

    own = (platform.system(), "arm64" if platform.machine() in ("aarch64", "arm64") else "amd64")
    binaries = [f"--binary={own[1]}={binary()}"]
    for (system, architecture), header in STUBS.items():
        if (system, architecture) != own:
            stub = work / f"{system}-{architecture}"
            stub.write_bytes(header)
            binaries.append(f"--binary={architecture}={stub}")

    files = work / "files"
    subprocess.run([ROOT / "packaging/embed", "--fast", "--output", files, "--only", ",".join(languages),
                    *binaries], check=True, stdout=subprocess.DEVNULL)
    work.chmod(0o755)
    return files


def create_directory(path: Path) -> Path:
    path.mkdir(parents=True, exist_ok=True)
    if IS_ROOT:
        os.chown(path, NOBODY, NOBODY)
    return path


def read_examples(package: str, kind: str) -> list[str]:
    """The README's code blocks in this language."""
    readme = (ROOT / "packaging" / package / "README.md").read_text()
    return [block.replace("VERSION", VERSION) for block in re.findall(rf"```{kind}\n(.*?)```", readme, re.DOTALL)]


def repeat_cases(example: str, cases: str) -> str:
    """The example with its list of cases `REPEATS` times, so that one process runs them all."""
    expect(example, re.escape(cases))
    return example.replace(cases, ", ".join([cases] * REPEATS))


def expect(output: str, *patterns: str) -> None:
    for pattern in patterns:
        if not re.search(pattern, output):
            raise CheckFailed(f"the output does not match {pattern}:\n{output[-4000:]}")


class Project:
    def __init__(self, language: str, work: Path, files: Path) -> None:
        self.language = language
        self.directory = create_directory(work / f"{language} project")
        self.temporary = create_directory(work / f"{language} tmp")
        self.cache = create_directory(work / f"{language} cache")
        for file in files.iterdir():
            (self.directory / file.name).hardlink_to(file)

        inherited = {key: value for key, value in os.environ.items() if key != "PYTHONPATH"}
        self.environment = {
            **inherited,
            "HOME": str(create_directory(HOME)),
            "PATH": f"{self.directory}/venv/bin:{os.environ['PATH']}",
            "TMPDIR": str(self.temporary),
            "XDG_CACHE_HOME": str(self.cache),
            "PIP_CACHE_DIR": str(HOME / "pip"),
            "MAVEN_OPTS": f"-Duser.home={HOME} -XX:TieredStopAtLevel=1",
            "NO_COLOR": "1",
            # No node would start if this reached it.
            "VLTAVA_NODE_ID": "inherited",
        }

    def examples(self, kind: str) -> list[str]:
        return read_examples(self.language, kind)

    def write(self, name: str, text: str) -> None:
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)

    def copy_tests(self, into: str = ".") -> None:
        for path in [*(SOURCES / self.language).iterdir(), SOURCES / "users.yaml"]:
            if path.is_file():
                is_source = path.suffix == ".java"
                self.write(f"{into}/{path.name}" if is_source else path.name, path.read_text())

    @contextlib.contextmanager
    def start(self, script: str, **variables: str) -> Iterator[subprocess.Popen[str]]:
        user = ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups"] if IS_ROOT else []
        with subprocess.Popen([*user, "bash", "-ec", script], cwd=self.directory, env=self.environment | variables,
                              text=True, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              start_new_session=True) as process:
            try:
                yield process
            finally:
                if process.poll() is None:
                    os.killpg(process.pid, signal.SIGKILL)

    def run(self, script: str, status: int = 0, **variables: str) -> str:
        with self.start(script, **variables) as process:
            try:
                output = process.communicate(timeout=TIMEOUT_SECONDS)[0]
            except subprocess.TimeoutExpired as error:
                raise CheckFailed(f"{script}: no exit within {TIMEOUT_SECONDS} s") from error

        if process.returncode != status:
            raise CheckFailed(f"{script}: exit status {process.returncode}, not {status}:\n{output[-6000:]}")
        return output

    def interrupt(self, script: str) -> None:
        """Ends a program that has printed `ready`: by Ctrl-C, and by SIGKILL."""
        for send, number in [(os.killpg, signal.SIGINT), (os.kill, signal.SIGKILL)]:
            with self.start(f"exec {script}") as process:
                assert process.stdout
                expect(process.stdout.readline(), "^ready")
                if not self.leftovers():
                    raise CheckFailed("the running cluster is not seen")
                send(process.pid, number)
                process.wait(TIMEOUT_SECONDS)
            self.nothing_is_left()

    def leftovers(self) -> list[str]:
        """The directories of clusters, and the processes that use one."""
        found = [str(path) for path in self.temporary.glob("vltava-*")]
        for file in Path("/proc").glob("[0-9]*/cmdline"):
            with contextlib.suppress(OSError):
                if f"{self.temporary}/vltava-".encode() in file.read_bytes():
                    found.append(f"process {file.parent.name}")
        return found

    def nothing_is_left(self) -> None:
        deadline = time.monotonic() + 60
        while left := self.leftovers():
            if time.monotonic() > deadline:
                raise CheckFailed(f"left behind: {', '.join(left)}")
            time.sleep(0.05)
