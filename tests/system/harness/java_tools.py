"""Apache Kafka's own command-line tools, one after the other in one JVM (`scripts/matrix/Tools.java`)."""
import json
import subprocess

from . import packages
from .node import ROOT
from .packages import complete, fetch, need, place

T = "org.apache.kafka.tools"
#: Where a class moved between versions of Kafka, the first that the jars have is run.
CLASSES = {
    "acls": [f"{T}.AclCommand", "kafka.admin.AclCommand"],
    "broker-api-versions": [f"{T}.BrokerApiVersionsCommand", "kafka.admin.BrokerApiVersionsCommand"],
    "client-metrics": [f"{T}.ClientMetricsCommand"],
    "cluster": [f"{T}.ClusterTool", "kafka.tools.ClusterTool"],
    "configs": [f"{T}.ConfigCommand", "kafka.admin.ConfigCommand"],
    "console-consumer": [f"{T}.consumer.ConsoleConsumer"],
    "console-producer": [f"{T}.ConsoleProducer"],
    "console-share-consumer": [f"{T}.consumer.ConsoleShareConsumer"],
    "consumer-groups": [f"{T}.consumer.group.ConsumerGroupCommand"],
    "consumer-perf-test": [f"{T}.ConsumerPerformance"],
    "connect-internal-topics": [f"{T}.ConnectInternalTopics"],
    "delegation-tokens": [f"{T}.DelegationTokenCommand"],
    "delete-records": [f"{T}.DeleteRecordsCommand"],
    "dump-log": [f"{T}.DumpLogSegments", "kafka.tools.DumpLogSegments"],
    "e2e-latency": [f"{T}.EndToEndLatency"],
    "features": [f"{T}.FeatureCommand"],
    "get-offsets": [f"{T}.GetOffsetShell"],
    "groups": [f"{T}.GroupsCommand"],
    "leader-election": [f"{T}.LeaderElectionCommand"],
    "log-dirs": [f"{T}.LogDirsCommand"],
    "metadata-quorum": [f"{T}.MetadataQuorumCommand"],
    "producer-perf-test": [f"{T}.ProducerPerformance"],
    "reassign-partitions": [f"{T}.reassign.ReassignPartitionsCommand"],
    "share-consumer-perf-test": [f"{T}.ShareConsumerPerformance"],
    "share-groups": [f"{T}.consumer.group.ShareGroupCommand"],
    "storage": [f"{T}.StorageTool", "kafka.tools.StorageTool"],
    "streams-application-reset": [f"{T}.StreamsResetter"],
    "streams-groups": [f"{T}.streams.StreamsGroupCommand"],
    "topics": [f"{T}.TopicCommand"],
    "transactions": [f"{T}.TransactionsCommand"],
    "verifiable-consumer": [f"{T}.VerifiableConsumer"],
    "verifiable-producer": [f"{T}.VerifiableProducer"],
}

#: Tools that do a part of their work when the JVM ends.
NEEDS_ITS_END = {"verifiable-producer"}


def _home():
    """Where Kafka's jars lie. For who holds the lock."""
    need("java", "javac", "mvn")
    return fetch("mvn", ROOT / "scripts" / "peer" / "resolve").strip().splitlines()[-1]


def _java(classpath, what):
    log4j = ROOT / "scripts" / "peer" / "log4j2-tools.xml"
    return ["java", "-Xmx512M", "-XX:TieredStopAtLevel=1", f"-Dlog4j2.configurationFile=file:{log4j}",
            "--enable-native-access=ALL-UNNAMED", "--sun-misc-unsafe-memory-access=allow",
            "-cp", classpath, what]


def java_source(path):
    """The command that compiles a source file in memory and runs it with Kafka's jars."""
    with packages.lock():
        return _java(f"{_home()}/lib/*", path)


def java_command(name):
    """The command that runs a class of `scripts/matrix` with Kafka's jars."""
    with packages.lock():
        home = _home()
        folder, ready = place("java", "Scenarios.java", "Tools.java")
        folder.mkdir(parents=True, exist_ok=True)
        if not ready:
            fetch("javac", "javac", "-proc:none", "-d", folder, "-cp", f"{home}/lib/*",
                  packages.MATRIX / "Scenarios.java", packages.MATRIX / "Tools.java")
            complete(folder)
    return _java(f"{folder}:{home}/lib/*", name)


class JavaTools:
    """A JVM that runs tools. `command`: as `java_command("Tools")` gives it."""

    def __init__(self, command):
        self.command, self.jvm = [str(word) for word in command], None

    def run(self, tool, args, stdin="", seconds=60):
        """Its exit code (124: it did not end in time), standard output and standard error."""
        if tool in NEEDS_ITS_END:
            return self._alone(tool, args, stdin, seconds)
        if self.jvm is None or self.jvm.poll() is not None:
            self.jvm = subprocess.Popen(self.command, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                        text=True)
        request = {"class": CLASSES[tool], "args": [str(a) for a in args], "stdin": stdin,
                   "seconds": seconds}
        self.jvm.stdin.write(json.dumps(request) + "\n")
        self.jvm.stdin.flush()
        line = self.jvm.stdout.readline()
        if not line:
            raise RuntimeError(f"kafka-{tool}: the JVM ended")
        answer = json.loads(line)
        if answer["code"] in (-1, 124):
            # The tool ended the JVM, or hangs in it.
            answer["code"] = self.jvm.wait()
        return answer["code"], answer["out"], answer["err"]

    def _alone(self, tool, args, stdin, seconds):
        try:
            done = subprocess.run([*self.command[:-1], CLASSES[tool][0], *map(str, args)], input=stdin,
                                  text=True, capture_output=True, timeout=seconds)
            return done.returncode, done.stdout, done.stderr
        except subprocess.TimeoutExpired:
            return 124, "", ""

    def end(self):
        if self.jvm is not None:
            self.jvm.stdin.close()
            self.jvm.wait()
