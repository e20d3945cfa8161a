"""Replays a compose file with our image in place of Kafka's, and round-trips records through every
advertised listener. Services with a ZooKeeper image get a real ZooKeeper; all others are left out.

The key `x-test`, in the file or in FILE.x-test beside it, can say more:

  environment  variables for ${...}
  properties   client properties by listener name, for listeners with TLS or SASL
  listeners    advertised listeners, for a node that `vltava container` did not start
  denied       listeners whose clients must fail authorization
  skip         services that are not started
  prints       by service, texts that its output must have
  fails        by service, the text of the one line with which it must exit
  run          commands for running services: service, command, and prints or fails
  recreate     true: the records must survive new containers on the same volumes
"""
import contextlib
import importlib
import os
import re
import shlex
import shutil
import signal
import socket
import struct
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from harness import packages
from harness.node import CACHE, ROOT, until

from .engine import Container, Host, Image, Network, Options, in_namespace

Document = dict[str, Any]
KAFKA = re.compile(r"(^|/)(vltava|kafka(-native)?|cp-kafka|cp-server|cp-enterprise-kafka|confluent-local)([:@]|$)")
PYYAML = "PyYAML==6.0.5"
ZOOKEEPER_FROM = "3.9.2"
PATIENCE = 90
RECORDS = 20


def read_yaml(path: Path) -> Document:
    """Scalars stay text, as compose takes `yes` and `9092:9092`."""
    directory = CACHE / f"{PYYAML}-{sys.implementation.cache_tag}"
    with packages.lock():
        if not (directory / ".complete").exists():
            packages.fetch("pip", sys.executable, "-m", "pip", "install", "-q", "--upgrade", "--target",
                           directory, PYYAML)
            packages.complete(directory)
        if str(directory) not in sys.path:
            sys.path.insert(0, str(directory))
        yaml = importlib.import_module("yaml")
    resolvers = {first: [pair for pair in pairs if pair[0].endswith((":null", ":merge"))]
                 for first, pairs in yaml.SafeLoader.yaml_implicit_resolvers.items()}
    loader = type("Loader", (yaml.SafeLoader,), {"yaml_implicit_resolvers": resolvers})
    return yaml.load(path.read_text(), loader)


def interpolate(value: Any, variables: dict[str, str]) -> Any:
    def substitute(found: re.Match[str]) -> str:
        name, operator, other = found[1] or found[2], found[3], found[4]
        if not name:
            return "$"
        is_set = bool(variables.get(name)) or (name in variables and operator == "-")
        return interpolate(other, variables) if operator in ("-", ":-") and not is_set else variables.get(name, "")
    if isinstance(value, dict):
        return {key: interpolate(item, variables) for key, item in value.items()}
    if isinstance(value, list):
        return [interpolate(item, variables) for item in value]
    pattern = r"\$\$|\$([A-Za-z_]\w*)|\$\{(\w+)(?:(:?[-?])((?:[^{}]|\{[^}]*\})*))?\}"
    return re.sub(pattern, substitute, value) if isinstance(value, str) else value


def variables_of(given: Document | list[str] | None) -> dict[str, str]:
    if isinstance(given, list):
        return dict(entry.split("=", 1) for entry in given if "=" in entry)
    return {name: value for name, value in (given or {}).items() if value is not None}


def env_file(path: Path) -> dict[str, str]:
    lines = [line for line in path.read_text().splitlines() if not line.startswith("#")] if path.exists() else []
    return {name: value.strip("\"'") for name, value in variables_of(lines).items()}


def load(path: Path) -> Document:
    document, beside = read_yaml(path), path.with_name(f"{path.name}.x-test")
    test = read_yaml(beside) if beside.exists() else document.get("x-test", {})
    variables = {**env_file(path.parent / ".env"), **test.get("environment", {})}
    return {"services": interpolate(document["services"], variables), "x-test": test,
            "secrets": document.get("secrets", {}), "configs": interpolate(document.get("configs", {}), variables)}


def words_of(given: str | list[str] | None) -> list[str] | None:
    return shlex.split(given) if isinstance(given, str) else given


def zookeeper_jars() -> str:
    with packages.lock():
        found = packages.fetch("Apache Kafka", ROOT / "scripts/peer/resolve", env={"KAFKA_VERSION": ZOOKEEPER_FROM})
    return f"{found.splitlines()[-1]}/lib/*"


def responds_to_anonymous(net: Path, address: str, port: int) -> bool:
    """Whether a Metadata request without TLS or SASL gets its response."""
    def ask() -> bool:
        with socket.create_connection((address, port), PATIENCE) as connection:
            connection.sendall(struct.pack(">ihhihi", 14, 3, 1, 28, -1, 0))
            with contextlib.suppress(ConnectionResetError):
                return connection.recv(8, socket.MSG_WAITALL)[4:] == struct.pack(">i", 28)
        return False
    return in_namespace(net, ask)


class Project:
    """`top`: relative mounts below it are copied; no other path of this machine is ever mounted."""

    def __init__(self, document: Document, base: Path, top: Path, images: dict[str, Image], work: Path) -> None:
        self.document, self.base, self.top, self.images, self.work = document, base, top.resolve(), images, work
        self.test = document.get("x-test", {})
        everything = {name: service for name, service in document["services"].items()
                      if name not in self.test.get("skip", [])}
        self.services = {name: s for name, s in everything.items() if KAFKA.search(s.get("image", ""))}
        self.zookeeper_services = {name: s for name, s in everything.items()
                                   if "zookeeper" in s.get("image", "") and name not in self.services}
        self.network = Network(work / "network")
        self.hosts: dict[str, Host] = {}
        self.containers: dict[str, Container] = {}
        self.zookeepers: list[subprocess.Popen[bytes]] = []
        self.states: dict[str, str] = {}

    def connect(self, name: str, service: Document) -> Host:
        if service.get("network_mode") == "host":
            self.network.write_hosts()
            return self.network.outside
        networks = service.get("networks")
        joined = networks.values() if isinstance(networks, dict) else []
        aliases = [alias for network in joined for alias in (network or {}).get("aliases", [])]
        host = self.network.add_host(service.get("hostname"), [name, service.get("container_name", name), *aliases])
        for port in service.get("ports", []):
            pair = [port.get("published", ""), port["target"]] if isinstance(port, dict) else port.split(":")[-2:]
            if len(pair) == 2 and all(str(number).isdigit() for number in pair):
                self.network.publish(int(pair[0]), host, int(pair[1]))
        return host

    def copy_of(self, source: str) -> Path:
        """As with Docker, a missing path becomes a directory of root's."""
        path = (self.base / source).resolve()
        is_ours = source.startswith(".") and path.is_relative_to(self.top) and path.exists()
        copy = self.work / "binds" / re.sub(r"\W", "_", str(path))
        if not copy.exists():
            copy.parent.mkdir(exist_ok=True)
            if is_ours:
                subprocess.run(["cp", "-a", path, copy], check=True)
            else:
                copy.mkdir(0o755)
        return copy

    def mounts(self, name: str, service: Document) -> dict[str, tuple[Path, bool]]:
        out = {}
        for number, volume in enumerate(service.get("volumes", [])):
            if isinstance(volume, dict):
                source, target = volume.get("source"), volume["target"]
                read_only = volume.get("read_only") == "true"
            else:
                source, target, *flags = volume.split(":") if ":" in volume else (None, volume)
                read_only = "ro" in ",".join(flags).split(",")
            if source and source[0] in "./~":
                path = self.copy_of(source)
            else:
                directory = self.work / "volumes" / (source or f"{name}-{number}")
                path = self.image(service).new_volume(directory, target)
            out[os.path.normpath(target)] = (path, read_only)
        for kind, directory_name in [("secrets", "/run/secrets"), ("configs", "/")]:
            for entry in service.get(kind, []):
                entry = entry if isinstance(entry, dict) else {"source": entry}
                definition = self.document[kind][entry["source"]]
                path = self.work / f"{kind}-{entry['source']}"
                if "file" in definition:
                    path = self.copy_of(definition["file"])
                else:
                    path.write_text(definition["content"])
                    path.chmod(int(entry.get("mode", "444").replace("o", ""), 8))
                out[os.path.join(directory_name, entry.get("target") or entry["source"])] = (path, True)
        return out

    def image(self, service: Document) -> Image:
        return self.images["minimal" if service["image"] == "vltava:minimal" else "default"]

    def create(self, name: str) -> Container:
        service, variables = self.services[name], {}
        files = service.get("env_file", [])
        for file in [files] if isinstance(files, str) else files:
            variables.update(env_file(self.copy_of(f"./{file}")))
        options = Options(
            environment={**variables, **variables_of(service.get("environment"))},
            entrypoint=words_of(service.get("entrypoint")), command=words_of(service.get("command")),
            user=service.get("user"), working_dir=service.get("working_dir"), mounts=self.mounts(name, service),
            read_only=service.get("read_only") == "true",
            no_new_privileges=any("no-new-privileges" in option for option in service.get("security_opt", [])))
        return Container(self.image(service), self.network, self.hosts[name], options)

    def start_zookeeper(self, name: str, service: Document) -> None:
        port = variables_of(service.get("environment")).get("ZOOKEEPER_CLIENT_PORT", "2181")
        with open(self.work / f"{name}.log", "wb") as log:
            self.zookeepers.append(subprocess.Popen(
                ["nsenter", f"--net={self.hosts[name].net}", "java", "-Xmx128M", "-XX:TieredStopAtLevel=1",
                 "-XX:+UseSerialGC", "-Dzookeeper.admin.enableServer=false", "-cp", zookeeper_jars(),
                 "org.apache.zookeeper.server.ZooKeeperServerMain", str(int(port)), self.work / f"{name}-data"],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True))

    def is_healthy(self, name: str) -> bool:
        container, test = self.containers[name], self.services[name].get("healthcheck", {}).get("test")
        test = ["CMD-SHELL", test] if isinstance(test, str) else test
        checks = [container.image.health_check]
        if test and test[0] != "NONE":
            checks.append(["/bin/sh", "-c", *test[1:]] if test[0] == "CMD-SHELL" else test[1:])
        for check in checks:
            code, said = container.execute(*check)
            if code:
                self.states[f"{name}'s health check"] = said[-300:]
                return False
        return True

    def wait_for(self, name: str, condition: str) -> None:
        wanted = {"service_healthy": ["healthy"], "service_completed_successfully": ["done"]}.get(
            condition, ["started", "healthy", "done"])
        until(lambda: self.states.get(name) in wanted, 2 * PATIENCE, f"{name}: {condition}",
              lambda: "failed" not in self.states.values(), pause=0.02)

    def bring_up(self, name: str) -> None:
        """Starts a service after its dependencies, and waits until it is healthy or has exited."""
        service, container = self.services[name], self.containers[name]
        needs = service.get("depends_on", {})
        for other in needs.keys() & self.services if isinstance(needs, dict) else set(needs) & set(self.services):
            condition = needs[other]["condition"] if isinstance(needs, dict) else "service_started"
            self.wait_for(other, condition)
        container.start()
        self.states[name] = "started"
        until(lambda: not container.is_running() or self.is_healthy(name), PATIENCE, f"{name} is healthy",
              lambda: "failed" not in self.states.values(), pause=0.2)
        expected, said = self.test.get("fails", {}).get(name), container.output("stderr")
        if expected and not (container.exit_code() == 1 and expected in said and said.count("\n") == 1):
            raise RuntimeError(f"{name} must exit with 1 and one line with {expected!r}")
        if container.exit_code() and not expected:
            raise RuntimeError(f"{name} exited with {container.exit_code()}")
        self.states[name] = "healthy" if container.is_running() else "done"

    def up(self, names: list[str]) -> None:
        errors = []

        def attempt(name: str) -> None:
            try:
                self.bring_up(name)
            except (OSError, RuntimeError, subprocess.SubprocessError) as error:
                errors.append(error)
                self.states[name] = "failed"
        for name in names:
            self.containers[name] = self.create(name)
            self.states.pop(name, None)
        with ThreadPoolExecutor(len(names)) as pool:
            list(pool.map(attempt, names))
        if errors:
            raise errors[0]

    def settings(self, container: Container) -> dict[str, str]:
        """The configuration of a running node."""
        node = container.node()
        if not node:
            raise RuntimeError("a healthy container has no node")
        variables = variables_of((node / "environ").read_text().split("\0"))
        code, said = container.execute("vltava", "container", "--write-config", "/dev/shm/settings", user="0",
                                       variables=variables)
        if code:
            raise RuntimeError(f"--write-config: {said}")
        text = (container.root / "dev/shm/settings").read_text()
        return {key: re.sub(r"\\n|\\|\s", "", value) for key, value in variables_of(text.splitlines()).items()}

    def client(self, broker: Container, host: Host, properties: str, script: str) -> str:
        options = Options(command=["bash", "-ec", f'printf %s "$CLIENT" > /dev/shm/client\n{script}'], user="0",
                          environment={"CLIENT": properties}, mounts=broker.options.mounts)
        client = Container(self.images["default"], self.network, host, options)
        client.start()
        until(lambda: not client.is_running(), 2 * PATIENCE, "the client's end", pause=0.02)
        if client.exit_code():
            raise RuntimeError(f"the client exited with {client.exit_code()}: {client.output()[-1000:]}")
        return client.output("stdout")

    def round_trips(self, write: bool) -> list[str]:
        """Reads records through each listener of each cluster's first broker, from a topic on all brokers."""
        running = {name: c for name, c in self.containers.items() if c.is_running()}
        if "listeners" in self.test:
            nodes = [(c, {"advertised.listeners": self.test["listeners"]}) for c in running.values()]
        else:
            nodes = [(container, self.settings(container)) for container in running.values()]
        brokers = [(c, s) for c, s in nodes if "broker" in s.get("process.roles", "broker")]
        if not brokers:
            raise RuntimeError("no broker runs")
        clusters: dict[str, list[tuple[Container, dict[str, str]]]] = {}
        for broker, settings in brokers:
            quorum = settings.get("zookeeper.connect") or settings.get("controller.quorum.voters", "")
            is_alone = "localhost" in quorum and broker.host != self.network.outside
            clusters.setdefault(broker.host.address if is_alone else quorum, []).append((broker, settings))
        return [name for nodes in clusters.values() for name in self.round_trip(*nodes[0], len(nodes), write)]

    def round_trip(self, broker: Container, settings: dict[str, str], count: int, write: bool) -> list[str]:
        default = f"PLAINTEXT://{settings.get('advertised.host.name', '')}:{settings.get('advertised.port', 9092)}"
        listeners = settings.get("advertised.listeners") or settings.get("listeners") or default
        protocols = dict(e.split(":") for e in settings.get("listener.security.protocol.map", "").split(",") if e)
        done = []
        for listener in listeners.split(","):
            name, address = listener.split("://")
            if name in settings.get("controller.listener.names", "CONTROLLER").split(","):
                continue
            host_name, port = address.rsplit(":", 1)
            host_name = host_name or broker.host.name
            # Unless it is published, a port on localhost serves only `docker exec`.
            is_published = self.network.published.get(int(port)) == broker.host
            is_private = host_name in ("localhost", "127.0.0.1") and not is_published
            host = broker.host if is_private else self.network.outside
            is_open = protocols.get(name, name) == "PLAINTEXT"
            if responds_to_anonymous(host.net, self.network.names.get(host_name, host_name), int(port)) != is_open:
                raise RuntimeError(f"{listener} {'rejects' if is_open else 'admits'} a client without credentials")
            tool = f"--bootstrap-server {host_name}:{port} --command-config /dev/shm/client --topic trip-{name}"
            script = [f"kafka-topics {tool} --create --partitions {count} --replication-factor {count} 1>&2",
                      (f"seq {RECORDS} | sed 's/.*/&\\t&/' | kafka-console-producer {tool} "
                       "--reader-property parse.key=true")] if write else []
            script.append(f"kafka-console-consumer {tool} --from-beginning --max-messages {RECORDS} "
                          f"--timeout-ms {PATIENCE * 1000}")
            properties = self.test.get("properties", {}).get(name, "")
            if name in self.test.get("denied", []):
                if "Authorization failed" not in self.client(broker, host, properties, f"! {script[0].removesuffix('1>&2')} 2>&1"):
                    raise RuntimeError(f"{listener} does not deny its client")
                continue
            records = self.client(broker, host, properties, "\n".join(script)).split()
            if sorted(records) != sorted(str(n + 1) for n in range(RECORDS)):
                raise RuntimeError(f"{listener}: read {records}")
            done.append(name)
        return done

    def run_command(self, step: dict[str, str]) -> None:
        code, said = self.containers[step["service"]].execute("bash", "-c", step["command"])
        if bool(code) != ("fails" in step) or (step.get("fails") or step["prints"]) not in said:
            raise RuntimeError(f"{step['command']}: exit code {code}: {said[-600:]}")

    def run_commands(self) -> None:
        for step in self.test.get("run", []):
            self.run_command(step)
        for name, texts in self.test.get("prints", {}).items():
            for text in texts:
                if text not in self.containers[name].output():
                    raise RuntimeError(f"{name} did not print {text!r}")

    def stop_nodes(self) -> list[str]:
        """SIGTERM must end a node that is its container's first process. Brokers stop before controllers."""
        names = [name for name, container in self.containers.items() if container.is_running()]
        for name in sorted(names, key=lambda name: "controller" in name):
            container = self.containers[name]
            is_first = container.node() == Path(f"/proc/{container.pid}") and len(names) == 1
            code = container.stop(signal.SIGTERM if is_first else signal.SIGKILL)
            if is_first and code:
                raise RuntimeError(f"{name} exited with {code} on SIGTERM")
        return names

    def play(self) -> str:
        if not self.services:
            raise RuntimeError("no service has a Kafka image")
        for name, service in {**self.zookeeper_services, **self.services}.items():
            self.hosts[name] = self.connect(name, service)
        for name, service in self.zookeeper_services.items():
            self.start_zookeeper(name, service)
        self.up(list(self.services))
        has_nodes = any(container.is_running() for container in self.containers.values())
        listeners = self.round_trips(write=True) if has_nodes or "fails" not in self.test else []
        self.run_commands()
        names = self.stop_nodes()
        if self.test.get("recreate") == "true":
            self.up(names)
            self.round_trips(write=False)
        done = sum(state == "done" for state in self.states.values())
        return f"{len(names)} healthy, {done} exited as expected, records by {', '.join(listeners) or 'none'}"


def replay(document: Document, base: Path, top: Path, images: dict[str, Image], work: Path) -> str:
    """Returns a summary; raises if anything fails."""
    project = Project(document, base, top, images, work)
    try:
        return project.play()
    except (OSError, RuntimeError, subprocess.SubprocessError) as error:
        checks = "".join(f"\n{name}: {said}" for name, said in project.states.items() if "'s" in name)
        logs = "".join(f"\n--- {name}\n{c.output()[-1200:]}" for name, c in project.containers.items())
        raise RuntimeError(f"{error}{checks}{logs}") from None
    finally:
        for zookeeper in project.zookeepers:
            zookeeper.kill()
            zookeeper.wait()
        project.network.close()
        shutil.rmtree(work, ignore_errors=True)
