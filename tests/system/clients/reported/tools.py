"""The tools, as guides and scripts call them."""
import re

from harness.node import free_ports
from harness.timing import is_alone

from . import report
from .stage import check, equal, says


@report("subhnet/chat-app#19", "a guide says --zookeeper: 'is not a recognized option', and a stack trace")
def zookeeper_option(s):
    done = s.tool("kafka-topics.sh", "--create", "--topic", "t", "--zookeeper", "localhost:2181")
    check(done.code != 0, "it was taken")
    says(done.text, "--zookeeper", "--bootstrap-server")


@report("RADAR-base/RADAR-Kubernetes#211", "a dead address: silence for a minute, then 'node assignment'")
def dead_address(s):
    port, = free_ports(1)
    try:
        done = s.tool("kafka-topics.sh", "--bootstrap-server", f"127.0.0.1:{port}", "--list", seconds=4)
        told = done.text
    except AssertionError as late:
        told = str(late).split("\n", 1)[1]
    says(told, f"127.0.0.1:{port}")


@report("bitnami/containers#24486", "seven seconds to print a help text")
def help_at_once(s):
    done = s.tool("kafka-topics.sh", "--help")
    says(done.text, "--bootstrap-server", "--create", "--replication-factor")
    check(done.seconds < 1 or not is_alone(), f"it took {done.seconds:.1f} s")


@report("confluentinc/cp-all-in-one#108", "one cluster id in 64 begins with a dash, and format takes it for an option")
def cluster_ids_with_a_dash(s):
    ids = {s.tool("kafka-storage.sh", "random-uuid").text.strip() for _ in range(60)}
    equal([i for i in ids if not re.fullmatch(r"[A-Za-z0-9_][A-Za-z0-9_-]{21}", i)], [], "such ids")
    node = s.node(formatted=False)
    # Clusters of ZooKeeper's time may have one, and keep it.
    equal(node.format_again(cluster="-Yh6XyBIQ9CeAlMwJ8f7Hg").code, 0, "format -t -Yh6…")
    node.boot()


@report("bitnami/containers#29027", "KAFKA_KRAFT_CLUSTER_ID=my-cluster is formatted, and then nothing starts")
def cluster_id_in_words(s):
    node = s.node(formatted=False)
    equal(node.format_again(cluster="my-cluster").code, 0, "format, as Kafka 4.3 does")
    node.boot()
    done = s.tool("kafka-cluster.sh", "cluster-id", "--bootstrap-server", node.bootstrap)
    says(done.text, "Cluster ID: my-cluster")


@report("tulios/kafkajs#1521", "a job makes its topics at every start, and fails at those that are there")
def made_if_it_is_not_there(s):
    name = s.new_name()
    words = ["--bootstrap-server", "{0}:{1}".format(*s.at), "--create", "--topic", name, "--partitions", "2"]
    equal(s.tool("kafka-topics.sh", *words).code, 0, "the first time")
    again = s.tool("kafka-topics.sh", *words)
    equal(again.code, 1, "the second time")
    says(again.text, "already exists")
    equal(s.tool("kafka-topics.sh", *words, "--if-not-exists").code, 0, "with --if-not-exists")


@report("redpanda-data/redpanda#671", "people compare what --describe prints with what Kafka prints")
def output_of_describe(s):
    name = s.topic(partitions=2, retention_ms=1000)
    done = s.tool("kafka-topics.sh", "--bootstrap-server", "{0}:{1}".format(*s.at), "--describe", "--topic", name)
    first, *rest = [line.strip("\t") for line in done.text.splitlines()]
    check(re.match(rf"Topic: {name}\tTopicId: \S{{22}}\tPartitionCount: 2\tReplicationFactor: 1\tConfigs: .*"
                   "retention.ms=1000", first), f"the first line: {first!r}")
    equal([line.split("\t")[:5] for line in rest],
          [[f"Topic: {name}", f"Partition: {p}", "Leader: 1", "Replicas: 1", "Isr: 1"] for p in (0, 1)], "the rest")


@report("KAFKA-18674", "spaces between servers in place of commas: only the first was used, later an exception")
def servers_with_spaces(s):
    port, = free_ports(1)
    good = "{0}:{1}".format(*s.at)
    done = s.tool("kafka-topics.sh", "--bootstrap-server", f"127.0.0.1:{port}, {good}", "--list")
    equal(done.code, 0, f"a comma and a space: {done.text}")
    done = s.tool("kafka-topics.sh", "--bootstrap-server", f"{good} 127.0.0.1:{port}", "--list")
    check(done.code != 0, "spaces alone were taken")
    says(done.text, "bootstrap")


@report("a0x8o/kafka#63", "a file with a client's properties is given, and the tool can't find its server")
def client_properties(s):
    name = s.topic()
    file = s.folder / "client.properties"
    file.write_bytes('\ufeffsecurity.protocol="PLAINTEXT" \r\nrequest.timeout.ms=5000\r\n'.encode())
    done = s.tool("kafka-topics.sh", "--bootstrap-server", "{0}:{1}".format(*s.at), "--command-config", file,
                  "--list")
    equal(done.code, 0, done.text)
    says(done.text, name)


@report("confluentinc/cp-docker-images#466", "an address of ZooKeeper, with its path, is given for the brokers'")
def address_with_a_path(s):
    done = s.tool("kafka-topics.sh", "--bootstrap-server", "127.0.0.1:2181/kafka", "--list", seconds=5)
    check(done.code != 0, "it was taken")
    says(done.text, "2181/kafka")
