"""Containers without a container engine: an overlay of the unpacked image, Linux namespaces and
Docker's default capabilities. A network has no route to this machine or beyond it. Needs root."""
import contextlib
import ctypes
import json
import os
import secrets
import shutil
import signal
import socket
import subprocess
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

from harness.node import until

LIBC = ctypes.CDLL(None, use_errno=True)
NEW_MOUNTS, NEW_UTS, NEW_NET = 0x20000, 0x4000000, 0x40000000
READ_ONLY, REMOUNT, BIND, RECURSIVE, PRIVATE, DETACH = 1, 32, 4096, 16384, 1 << 18, 2
CAPABILITIES = "-all,+chown,+dac_override,+fowner,+fsetid,+kill,+setgid,+setuid,+net_bind_service,+sys_chroot"
GATEWAY = "10.89.0.1"


def checked(result: int, what: str) -> None:
    if result:
        raise OSError(ctypes.get_errno(), f"{what}: {os.strerror(ctypes.get_errno())}")


def mount(source: str | Path, target: str | Path, kind: str = "", flags: int = 0, options: str = "") -> None:
    words = map(os.fsencode, [source, target, kind])
    checked(LIBC.mount(*words, ctypes.c_ulong(flags), options.encode()), f"mount {target}")


def isolate() -> None:
    """Gives this process mounts of its own, which end with it. Call it before any thread starts."""
    checked(LIBC.unshare(NEW_MOUNTS), "unshare")
    mount("none", "/", flags=RECURSIVE | PRIVATE)


def in_thread[T](action: Callable[[], T]) -> T:
    """Namespaces are changed per thread, and the threads and processes that it starts inherit them."""
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(action).result()


def in_namespace[T](net: Path, action: Callable[[], T]) -> T:
    def enter() -> T:
        with open(net) as namespace:
            checked(LIBC.setns(namespace.fileno(), NEW_NET), "setns")
        return action()
    return in_thread(enter)


def ip(net: Path, *lines: str) -> None:
    subprocess.run(["nsenter", f"--net={net}", "ip", "-batch", "-"], input="\n".join(lines), text=True, check=True)


def inside(root: Path, path: str) -> Path:
    """Resolves `path` as a process with this root would, so that no link leads out of it."""
    done: list[str] = []
    rest, links = path.split("/"), 0
    while rest:
        part = rest.pop(0)
        if part == "..":
            done = done[:-1]
        elif root.joinpath(*done, part).is_symlink() and part not in ("", "."):
            target, links = os.readlink(root.joinpath(*done, part)), links + 1
            if links > 40:
                raise RuntimeError(f"{path}: too many links")
            done, rest = [] if target.startswith("/") else done, target.split("/") + rest
        elif part not in ("", "."):
            done.append(part)
    return root.joinpath(*done)


class Image:
    """What `build.unpack` left in a directory."""

    def __init__(self, directory: Path) -> None:
        self.root = directory.resolve() / "rootfs"
        self.config = json.loads((directory / "config.json").read_text())
        self.health_check: list[str] = self.config["Healthcheck"]["Test"][1:]

    def new_volume(self, directory: Path, target: str) -> Path:
        """A volume begins as a copy of its mount point."""
        if not directory.exists():
            directory.parent.mkdir(parents=True, exist_ok=True)
            if inside(self.root, target).is_dir():
                subprocess.run(["cp", "-a", inside(self.root, target), directory], check=True)
            else:
                directory.mkdir(0o755)
        return directory


@dataclass
class Host:
    """A network namespace with a host name."""
    name: str
    address: str
    net: Path
    uts: Path


class Network:
    """A bridge. `outside` stands for the machine that runs the containers: ports are published there."""

    def __init__(self, directory: Path) -> None:
        self.directory, self.hosts_file = directory, directory / "hosts"
        self.mounts: list[Path] = []
        self.sockets: list[socket.socket] = []
        self.containers: list[Container] = []
        self.names = {"localhost": "127.0.0.1", "host.docker.internal": GATEWAY}
        self.published: dict[int, Host] = {}
        self.count = 0
        directory.mkdir(parents=True)
        self.outside = self._namespaces("outside", GATEWAY)
        ip(self.outside.net, "link set lo up", "link add bridge0 type bridge", "link set bridge0 up",
           f"address add {GATEWAY}/24 dev bridge0")

    def _namespaces(self, name: str, address: str) -> Host:
        host = Host(name, address, self.directory / f"net-{address}", self.directory / f"uts-{address}")

        def create() -> None:
            checked(LIBC.unshare(NEW_NET | NEW_UTS), "unshare")
            socket.sethostname(name)
            for kind, path in [("net", host.net), ("uts", host.uts)]:
                path.touch()
                mount(f"/proc/thread-self/ns/{kind}", path, flags=BIND)
                self.mounts.append(path)
        in_thread(create)
        self.names.setdefault(name, address)
        return host

    def add_host(self, name: str | None, aliases: list[str]) -> Host:
        self.count += 1
        host = self._namespaces(name or secrets.token_hex(6), f"10.89.0.{self.count + 1}")
        ip(self.outside.net, f"link add port{self.count} type veth peer name eth0 netns {host.net}",
           f"link set port{self.count} master bridge0 up")
        ip(host.net, "link set lo up", f"address add {host.address}/24 dev eth0", "link set eth0 up")
        self.names.update((alias, host.address) for alias in aliases if alias != "localhost")
        self.write_hosts()
        return host

    def write_hosts(self) -> None:
        self.hosts_file.write_text("".join(f"{address} {name}\n" for name, address in self.names.items()))

    def publish(self, port: int, host: Host, target: int) -> None:
        def copy(source: socket.socket, sink: socket.socket) -> None:
            with contextlib.suppress(OSError):
                while data := source.recv(65536):
                    sink.sendall(data)
            with contextlib.suppress(OSError):
                sink.shutdown(socket.SHUT_RDWR)

        def serve(listener: socket.socket) -> None:
            with contextlib.suppress(OSError):
                while True:
                    client, server = listener.accept()[0], socket.socket()
                    self.sockets += [client, server]
                    if server.connect_ex((host.address, target)):
                        client.close()
                        continue
                    for ends in [(client, server), (server, client)]:
                        ends[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                        threading.Thread(target=copy, args=ends, daemon=True).start()

        def listen() -> None:
            self.sockets.append(socket.create_server(("", port)))
            threading.Thread(target=serve, args=[self.sockets[-1]], daemon=True).start()
        in_namespace(self.outside.net, listen)
        self.published[port] = host

    def close(self) -> None:
        for container in self.containers:
            container.stop(signal.SIGKILL)
        for connection in self.sockets:
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
            connection.close()
        for path in reversed(self.mounts):
            LIBC.umount2(os.fsencode(path), DETACH)


@dataclass
class Options:
    """The options of `docker run`."""
    environment: dict[str, str] = field(default_factory=dict)
    entrypoint: list[str] | None = None
    command: list[str] | None = None
    user: str | None = None
    working_dir: str | None = None
    #: Source on this machine, and whether it is read-only, by target.
    mounts: dict[str, tuple[Path, bool]] = field(default_factory=dict)
    read_only: bool = False
    no_new_privileges: bool = False


class Container:
    def __init__(self, image: Image, network: Network, host: Host, options: Options) -> None:
        self.image, self.host, self.options = image, host, options
        self.directory = network.directory / f"container-{secrets.token_hex(4)}"
        self.root = self.directory / "root"
        self.process: subprocess.Popen[bytes] | None = None
        self.pid = 0
        for name in ["root", "upper", "work"]:
            (self.directory / name).mkdir(parents=True)
        layers = f"lowerdir={image.root},upperdir={self.directory / 'upper'},workdir={self.directory / 'work'}"
        mount("overlay", self.root, "overlay", options=layers)
        network.mounts.append(self.root)
        network.containers.append(self)
        self._mount_all(network)
        self.environment = dict(pair.split("=", 1) for pair in image.config["Env"])
        self.environment.update({"HOSTNAME": host.name, "HOME": "/", **options.environment})

    def _mount_all(self, network: Network) -> None:
        for name in ["proc", "dev", "etc"]:
            (self.root / name).mkdir(exist_ok=True)
        mount("tmpfs", self.root / "dev", "tmpfs", options="mode=755")
        (self.root / "dev/shm").mkdir()
        (self.root / "dev/shm").chmod(0o1777)
        for name, target in [("fd", "fd"), ("stdin", "fd/0"), ("stdout", "fd/1"), ("stderr", "fd/2")]:
            (self.root / "dev" / name).symlink_to(f"/proc/self/{target}")
        inside(self.root, "/etc/resolv.conf").write_text("")
        mounts = {f"/dev/{name}": (Path("/dev") / name, False) for name in ["null", "zero", "random", "urandom"]}
        mounts["/etc/hosts"] = (network.hosts_file, False)
        for target in self.image.config["Volumes"].keys() - self.options.mounts.keys():
            mounts[target] = (self.image.new_volume(self.directory / secrets.token_hex(4), target), False)
        for target, (source, read_only) in sorted({**mounts, **self.options.mounts}.items()):
            point = inside(self.root, target)
            (point if source.is_dir() else point.parent).mkdir(parents=True, exist_ok=True)
            if not point.exists():
                point.touch()
            mount(source, point, flags=BIND)
            if read_only:
                mount("none", point, flags=BIND | REMOUNT | READ_ONLY)
        if self.options.read_only:
            # A new mount has no writers. The first can: a child of another thread holds our files until its exec.
            mount(self.root, self.root, flags=BIND | RECURSIVE)
            network.mounts.append(self.root)
            mount("none", self.root, flags=BIND | REMOUNT | READ_ONLY)

    def _ids(self, user: str) -> tuple[str, str]:
        def row(file: str, name: str) -> list[str]:
            path = inside(self.root, f"/etc/{file}")
            rows = [line.split(":") for line in path.read_text().splitlines()] if path.exists() else []
            return next((row for row in rows if name in (row[0], row[2])), [name, "", name, "0"])
        name, _, group = user.partition(":")
        return row("passwd", name)[2], row("group", group)[2] if group else row("passwd", name)[3]

    def _confined(self, words: list[str], user: str | None, variables: dict[str, str]) -> list[str]:
        uid, gid = self._ids(user or self.options.user or self.image.config["User"])
        directory = self.options.working_dir or self.image.config.get("WorkingDir") or "/"
        # The last step before the image is this machine's program, and must not load the container's libraries.
        variables = {name: value for name, value in variables.items() if not name.startswith("LD_")}
        return ["setpriv", f"--bounding-set={CAPABILITIES}", "--inh-caps=-all",
                *(["--no-new-privs"] if self.options.no_new_privileges else []),
                "env", "-i", *(f"{name}={value}" for name, value in variables.items()),
                shutil.which("unshare") or "unshare", f"--root={self.root}", f"--wd={directory}",
                f"--setuid={uid}", f"--setgid={gid}", "--", *words]

    def start(self) -> None:
        options, config = self.options, self.image.config
        entrypoint = options.entrypoint if options.entrypoint is not None else config.get("Entrypoint") or []
        words = entrypoint + (options.command or ([] if options.entrypoint else config["Cmd"]))
        with open(self.directory / "stdout", "wb") as out, open(self.directory / "stderr", "wb") as errors:
            self.process = process = subprocess.Popen(
                ["nsenter", f"--net={self.host.net}", f"--uts={self.host.uts}", "unshare", "--mount", "--pid",
                 "--fork", f"--mount-proc={self.root}/proc", *self._confined(words, None, self.environment)],
                stdin=subprocess.DEVNULL, stdout=out, stderr=errors, start_new_session=True)
        children = Path(f"/proc/{process.pid}/task/{process.pid}/children")

        def has_started() -> bool:
            with contextlib.suppress(OSError, ValueError):
                self.pid = int(children.read_text())
                return Path(f"/proc/{self.pid}/root/dev/shm").samefile(self.root / "dev/shm")
            return process.poll() is not None
        until(has_started, 30, "the container's first process")

    def execute(self, *words: str, user: str | None = None, variables: dict[str, str] | None = None,
                timeout: float = 60) -> tuple[int, str]:
        """As `docker exec`: the exit code and the output."""
        command = self._confined(list(words), user, variables or self.environment)
        done = subprocess.run(["nsenter", f"--target={self.pid}", "--mount", "--pid", "--net", "--uts",
                               *command], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, errors="replace", timeout=timeout, check=False,
                              start_new_session=True)
        return done.returncode, done.stdout

    def put(self, path: str, content: bytes, mode: int) -> None:
        """As `docker cp`: the file belongs to root, and appears at once."""
        target = inside(self.root, path)
        partial = target.with_name(".partial")
        partial.write_bytes(content)
        partial.chmod(mode)
        shutil.move(partial, target)

    def exit_code(self) -> int | None:
        return self.process.poll() if self.process else None

    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def output(self, *streams: str) -> str:
        files = [self.directory / name for name in streams or ["stdout", "stderr"]]
        return "".join(file.read_text(errors="replace") for file in files if file.exists())

    def node(self) -> Path | None:
        """The /proc directory of the node in this container."""
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if os.readlink(process / "ns/pid") == os.readlink(f"/proc/{self.pid}/ns/pid"):
                    program, *words = (process / "cmdline").read_text().split("\0")
                    is_server = "kafka-server-start" in program or words[:2] == ["server", "start"]
                    if is_server or words[:2] in (["container", ""], ["container", "--edited-config"]):
                        return process
        return None

    def stop(self, number: int = signal.SIGTERM) -> int | None:
        if self.process and self.is_running():
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid or self.process.pid, number)
            self.process.wait(60)
        return self.exit_code()
