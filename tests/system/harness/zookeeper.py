"""`scripts/takeover-rounds --zookeeper`: a real ZooKeeper, and a real Apache Kafka that keeps its metadata there, taken over in place: topics, records,
committed offsets, users, limits and ACLs are as before.
"""
import os
import signal
import subprocess
import tempfile
import time
from pathlib import Path

from . import probe
from .cluster import find_program
from .node import ROOT, NotRun, answers_api_versions, free_ports, until

RECORDS = 5000


class World:
    """Processes in a folder, and what our tools say of the node at `bootstrap`."""

    def __init__(self, folder, version):
        self.folder, self.program, self.running = folder, find_program(), {}
        done = subprocess.run([ROOT / "scripts" / "peer" / "resolve"], capture_output=True, text=True,
                              env={**os.environ, "KAFKA_VERSION": version})
        if done.returncode:
            raise NotRun(f"no jars of Apache Kafka {version}: {done.stderr.strip()[-300:]}")
        self.jars = f"{done.stdout.strip().splitlines()[-1]}/lib/*"
        self.zookeeper_port, self.port, self.controller_port = free_ports(3)
        self.bootstrap = f"127.0.0.1:{self.port}"
        self.zookeeper = f"127.0.0.1:{self.zookeeper_port}/kafka"
        self.config = folder / "server.properties"

    def begin(self, name, *command):
        with open(self.folder / f"{name}.log", "ab") as log:
            self.running[name] = subprocess.Popen(command, stdout=log, stderr=log, stdin=subprocess.DEVNULL,
                                                  cwd=self.folder, start_new_session=True)

    def java(self, name, *words):
        log4j = ROOT / "scripts" / "peer" / "log4j2-server.xml"
        self.begin(name, "java", "-Xmx512M", f"-Dlog4j2.configurationFile=file:{log4j}",
                   f"-Dkafka.logs.dir={self.folder}", "-cp", self.jars, *words)

    def end(self, name, number=signal.SIGTERM):
        process = self.running.pop(name)
        process.send_signal(number)
        process.wait(60)

    def up(self, name):
        alive = lambda: self.running[name].poll() is None
        until(lambda: answers_api_versions(self.port), 90, name, alive, pause=0.05)

    def tool(self, *words, given=None):
        done = subprocess.run([self.program, *map(str, words)], capture_output=True, text=True, input=given)
        if done.returncode:
            raise RuntimeError(f"vltava {' '.join(map(str, words))}: {done.stderr.strip()[-800:]}")
        return done.stdout

    def ask(self, *words, given=None):
        return self.tool(words[0], "--bootstrap-server", self.bootstrap, *words[1:], given=given)

    def takeover(self, command):
        return subprocess.run([self.program, "takeover", command, "-c", self.config, "--zookeeper",
                               self.zookeeper], capture_output=True, text=True)

    def seen(self):
        """What must be the same before and after."""
        return [self.ask("get-offsets", "--topic", "a"),
                self.ask("consumer-groups", "--describe", "--group", "g"),
                self.ask("configs", "--describe", "--entity-type", "users"),
                self.ask("configs", "--describe", "--entity-type", "topics"),
                self.ask("acls", "--list")]


def fill(world):
    world.ask("topics", "--create", "--topic", "a", "--partitions", 3, "--config", "segment.bytes=1048576")
    world.ask("console-producer", "--topic", "a", given="".join(f"{n}\n" for n in range(RECORDS)))
    world.ask("consumer-groups", "--group", "g", "--topic", "a", "--reset-offsets", "--to-offset", 100, "--execute")
    world.ask("configs", "--alter", "--add-config", "SCRAM-SHA-256=[password=x]", "--entity-type", "users",
              "--entity-name", "al ice")
    world.ask("configs", "--alter", "--add-config", "producer_byte_rate=1000000", "--entity-type", "users",
              "--entity-default")
    world.ask("acls", "--add", "--allow-principal", "User:alice", "--operation", "Read", "--topic", "a",
              "--resource-pattern-type", "prefixed")


def play(world):
    zookeeper = world.folder / "zoo.cfg"
    zookeeper.write_text(f"dataDir={world.folder / 'zookeeper'}\nclientPort={world.zookeeper_port}\n"
                         "clientPortAddress=127.0.0.1\nadmin.enableServer=false\n")
    old = (f"broker.id=1\nzookeeper.connect={world.zookeeper}\nlisteners=PLAINTEXT://{world.bootstrap}\n"
           f"log.dirs={world.folder / 'data'}\noffsets.topic.replication.factor=1\n"
           "offsets.topic.num.partitions=5\nsuper.users=User:ANONYMOUS\n")
    world.config.write_text(f"{old}authorizer.class.name=kafka.security.authorizer.AclAuthorizer\n")
    world.java("ZooKeeper", "org.apache.zookeeper.server.quorum.QuorumPeerMain", zookeeper)
    time.sleep(2)
    world.java("kafka", "kafka.Kafka", world.config)
    world.up("kafka")
    # Kafka responds before its controller has told it of any broker, itself included.
    until(lambda: probe.metadata(("127.0.0.1", world.port))[0], 30, "Kafka's registration", pause=0.05)
    fill(world)
    before = world.seen()
    world.end("kafka")
    controller = f"127.0.0.1:{world.controller_port}"
    world.config.write_text(
        f"{old}authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n"
        f"process.roles=broker,controller\nnode.id=1\ncontroller.listener.names=CONTROLLER\n"
        f"listeners=PLAINTEXT://{world.bootstrap},CONTROLLER://{controller}\n"
        f"controller.quorum.voters=1@{controller}\n")
    # An ended broker is known until its session is over.
    until(lambda: not world.takeover("plan").returncode, 30, "the end of the broker's session", pause=0.5)
    done = world.takeover("run")
    if done.returncode:
        raise RuntimeError(f"takeover run: {done.stdout}{done.stderr}")
    world.begin("vltava", world.program, "server", "start", world.config)
    world.up("vltava")
    if before != (after := world.seen()):
        raise RuntimeError(f"before:\n{''.join(before)}\nafter:\n{''.join(after)}")
    # Before the upgrade the cluster has only classic groups.
    read = world.ask("console-consumer", "--topic", "a", "--from-beginning", "--max-messages", RECORDS,
                     "--timeout-ms", 30000)
    if sorted(map(int, read.split())) != list(range(RECORDS)):
        raise RuntimeError(f"{len(read.split())} records of {RECORDS} were read")
    world.ask("features", "upgrade", "--release-version", "4.3")


def main(version):
    """Runs it against this version of Apache Kafka; gives the exit code."""
    world = None
    with tempfile.TemporaryDirectory(prefix="vltava-zookeeper-", ignore_cleanup_errors=True) as folder:
        try:
            world = World(Path(folder), version)
            play(world)
        except NotRun as reason:
            print(f"not run: {reason}\n0 passed, 0 failed, 1 skipped")
            return 0
        except (RuntimeError, OSError, subprocess.SubprocessError) as error:
            logs = "".join(log.read_text(errors="replace")[-600:] for log in Path(folder).glob("*.log"))
            print(f"FAIL {error}\n{logs}\n0 passed, 1 failed")
            return 1
        finally:
            for name in list(world.running) if world else []:
                world.end(name, signal.SIGKILL)
    print(f"Apache Kafka {version} with ZooKeeper was taken over\n1 passed, 0 failed")
    return 0

