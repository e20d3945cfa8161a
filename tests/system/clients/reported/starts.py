"""Start, restart, stop, and what lies in the directories."""
import os
import shutil
import signal
import socket
import time

from harness.node import NotRun, free_ports
from harness.timing import is_alone

from . import report, wire
from .stage import REFUSAL_SECONDS, check, equal, run, says, surroundings, until

OTHER_CLUSTER = "p1KOEOoTTSKN8kjc0mhoTA"


@report("strimzi/strimzi-kafka-operator#1307", "a fresh ext4 volume has a lost+found, and the broker ends at it")
def lost_and_found(s):
    node = s.node()
    (node.log_dir / "lost+found").mkdir()
    (node.log_dir / "notes.txt").write_text("left by somebody")
    node.boot()
    name = s.topic(node.at)
    equal(wire.produce(node.at, name, ["a"]).error, wire.NONE, "produce")
    check((node.log_dir / "lost+found").exists(), "lost+found is gone")


@report("bitnami/charts#16044", "after a crash the .lock file is still there, and no broker starts again")
def lock_file_after_a_crash(s):
    node = s.node().boot()
    name = s.topic(node.at)
    wire.produce(node.at, name, ["kept"])
    node.kill()
    check((node.log_dir / ".lock").exists(), "the scenario needs the file")
    node.boot()
    s.led(node.at, name)
    equal(wire.fetch(node.at, name).values, ["kept"], "records after kill -9")


@report("wurstmeister/kafka-docker#477", "a second broker on the same directory: who is the other one?")
def second_broker_on_a_directory(s):
    node = s.node().boot()
    other = s.node(formatted=False)
    other.set(log_dirs=node.log_dir)
    says(other.refusal(), str(node.log_dir), ("another process", "in use", "locked", "is using"))
    check(node.alive(), "the first broker ended")


@report("conduktor/kafka-stack-docker-compose#105", "'The Cluster ID doesn't match': which two, and what now?")
def another_clusters_directory(s):
    node = s.node()
    extra = node.folder / "second"
    node.set(log_dirs=f"{node.log_dir},{extra}")
    extra.mkdir()
    text = (node.log_dir / "meta.properties").read_text()
    cluster = text.split("cluster.id=")[1].split()[0]
    lines = [line for line in text.splitlines() if "directory.id" not in line]
    (extra / "meta.properties").write_text("\n".join(lines).replace(cluster, OTHER_CLUSTER) + "\n")
    says(node.refusal(), cluster, OTHER_CLUSTER, str(extra))


@report("bitnami/charts#2746", "a volume of broker 0 is mounted for broker 1")
def another_nodes_directory(s):
    node = s.node()
    node.rewrite(lambda text: text.replace("node.id=1", "node.id=2").replace("voters=1@", "voters=2@"))
    told = node.refusal()
    says(told, ("node.id", "node id"), str(node.log_dir), "1", "2")


@report("apache/kafka#10279", "'No meta.properties found': a new user does not know that directories are formatted")
def not_formatted(s):
    node = s.node(formatted=False)
    told = node.refusal()
    says(told, "format", str(node.config), "random-uuid")


@report("basharat-j/kafka-kraft-docker#2", "a container formats at every start, and the second start fails")
def formatted_again(s):
    node = s.node().boot()
    name = s.topic(node.at)
    wire.produce(node.at, name, ["kept"])
    node.stop()
    done = node.format_again()
    check(done.code != 0, "a directory with data was formatted again")
    says(done.text, "already formatted", "ignore-formatted")
    equal(node.format_again("--ignore-formatted").code, 0, "format --ignore-formatted")
    node.boot()
    s.led(node.at, name)
    equal(wire.fetch(node.at, name).values, ["kept"], "records")


@report("confluentinc/kafka-images#132", "root owns the volume: 'all log dirs have failed', and not why")
def directory_of_another_user(s):
    if os.geteuid() != 0:
        raise NotRun("needs root, to start the node as somebody else")
    node = s.node()
    shown = [s.folder, *s.folder.parents]
    closed = [p for p in shown if not os.stat(p).st_mode & 0o001]
    for folder in closed:
        folder.chmod(folder.stat().st_mode | 0o055)
    # The program may lie where only root goes.
    program = shutil.copy(node.program, s.folder / "vltava")
    done = run(program, "server", "start", node.config, user=65534, group=65534, extra_groups=[],
               env=surroundings(), cwd="/", seconds=REFUSAL_SECONDS)
    check(done.code != 0, "it started")
    says(done.text, str(node.log_dir), "permission denied")


@report("linkedin/kafka#401", "a power cut leaves checkpoint files empty or torn, and the broker ends at them")
def torn_checkpoints(s):
    node = s.node().boot()
    name = s.topic(node.at)
    wire.produce(node.at, name, ["kept"])
    node.kill()
    for file in ["recovery-point-offset-checkpoint", "replication-offset-checkpoint",
                 "log-start-offset-checkpoint"]:
        (node.log_dir / file).write_bytes(b"")
    (node.log_dir / f"{name}-0" / "leader-epoch-checkpoint").write_bytes(b"\0" * 12)
    (node.log_dir / f"{name}-0" / "partition.metadata").write_bytes(b"")
    node.boot()
    s.led(node.at, name)
    equal(wire.fetch(node.at, name).values, ["kept"], "records")


@report("linkedin/kafka#395", "a power cut corrupts other files, too, and the messages speak of something else")
def torn_meta_properties(s):
    node = s.node().boot()
    name = s.topic(node.at)
    wire.produce(node.at, name, ["kept"])
    node.stop()
    (node.log_dir / "meta.properties").write_bytes(b"\0" * 90)
    told = node.refusal()
    says(told, str(node.log_dir / "meta.properties"))
    check("zookeeper" not in told.lower(), f"it speaks of ZooKeeper:\n{told}")
    done = node.format_again("--ignore-formatted")
    check(done.code != 0 or node.boot() and wire.fetch(node.at, name).values == ["kept"],
          f"format has nothing to say about it:\n{done.text}")


@report("rawmind0/rancher-kafka#6", "a node comes back on another host, with its volume, and does not start")
def moved_with_its_data(s):
    node = s.node().boot()
    name = s.topic(node.at)
    wire.produce(node.at, name, ["kept"])
    node.stop()
    place = node.folder / "elsewhere"
    node.log_dir.rename(place)
    old, (node.port, node.controller_port) = (node.port, node.controller_port), free_ports(2)
    node.rewrite(lambda text: text.replace(str(old[0]), str(node.port)).replace(
        str(old[1]), str(node.controller_port)).replace(str(node.log_dir), str(place)))
    node.boot()
    s.led(node.at, name)
    equal(wire.fetch(node.at, name).values, ["kept"], "records")


@report("rawmind0/alpine-kafka#21", "'Found a corrupted index file' after every crash")
def torn_indexes(s):
    node = s.node().boot()
    name = s.topic(node.at, index_interval_bytes=0)
    for n in range(20):
        wire.produce(node.at, name, [str(n)], times=[wire.now_ms()])
    node.kill()
    for file in (node.log_dir / f"{name}-0").glob("*index"):
        file.write_bytes(b"\xff" * 100)
    node.boot()
    s.led(node.at, name)
    equal(wire.fetch(node.at, name, 10).values, [str(n) for n in range(10, 20)], "records from 10")


@report("helm/charts#2682", "a probe kills the broker while it starts, again and again, until its data is broken")
def killed_at_every_start(s):
    node = s.node().boot()
    name = s.topic(node.at)
    wire.produce(node.at, name, ["a", "b"])
    node.kill()
    for pause in range(8):
        try:
            node.start(seconds=0.01 * pause + 0.005, env=surroundings())
        except RuntimeError:
            pass
        node.kill()
    node.boot()
    s.led(node.at, name)
    equal(wire.fetch(node.at, name).values, ["a", "b"], "records")


@report("KAFKA-16369", "the port is taken: a stack trace, and a broker that neither runs nor ends")
def port_in_use(s):
    node = s.node()
    with socket.socket() as taken:
        taken.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        taken.bind(("127.0.0.1", node.port))
        taken.listen()
        told = node.refusal()
    says(told, str(node.port), "in use", str(os.getpid()))
    equal(told.lower().count("in use"), 1, "times that it says so")


@report("openimsdk/open-im-server#2903", "a version finds the metadata of another one and cannot read it")
def directories_of_another_system(s):
    node = s.node()
    folder = node.log_dir / "__cluster_metadata-0"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    partition = node.log_dir / "orders-0"
    partition.mkdir()
    (partition / "00000000000000000000.log").write_bytes(wire.batch(["precious"]))
    (node.log_dir / ".kafka_cleanshutdown").write_text('{"version":0,"brokerEpoch":7}')
    # As Apache Kafka has it: a control record with the snapshot's header, then records without keys.
    (folder / "00000000000000000120-0000000003.checkpoint").write_bytes(
        wire.batch([b"\0" * 11], keys=[b"\0\0\0\3"], control=True) + wire.batch([b"\1\2\0\2t"]))
    before = sorted(p.relative_to(node.log_dir) for p in node.log_dir.rglob("*"))
    says(node.refusal(), str(folder), ("another system", "apache kafka"))
    after = sorted(p.relative_to(node.log_dir) for p in node.log_dir.rglob("*") if p.name != ".lock")
    equal(after, [p for p in before if p.name != ".lock"], "files after the refusal")


@report("mojaloop/project#4259", "after an unexpected restart the cluster's metadata is damaged")
def damaged_metadata(s):
    node = s.node(metadata_log_max_snapshot_interval_ms=100).boot()
    folder = node.log_dir / "__cluster_metadata-0"

    def images():
        return [f for f in folder.glob("*.checkpoint") if not f.name.startswith("0" * 20)]
    until(lambda: s.topic(node.at) and images(), "a checkpoint", pause=0.1)
    node.stop()
    # Only the checkpoints have what the log began with, and none is whole.
    (folder / f"{0:020}.log").unlink()
    for file in images():
        file.write_bytes(file.read_bytes()[:-20])
    before = sorted(p.name for p in node.log_dir.iterdir())
    says(node.refusal(), str(folder), "is corrupt")
    equal(sorted(p.name for p in node.log_dir.iterdir()), before, "folders after the refusal")


@report("strimzi/strimzi-kafka-operator#2137", "meta.properties is lost from a volume that is full of data")
def meta_properties_lost(s):
    node = s.node().boot()
    name = s.topic(node.at)
    wire.produce(node.at, name, ["kept"])
    node.stop()
    (node.log_dir / "meta.properties").unlink()
    says(node.refusal(), str(node.log_dir), "format")
    equal(node.format_again("--ignore-formatted").code, 0, "format")
    node.boot()
    s.led(node.at, name)
    equal(wire.fetch(node.at, name).values, ["kept"], "records")


@report("helm/charts#14132", "the stop takes too long and is cut short, and the next pod finds a mess")
def stop_with_many_partitions(s):
    node = s.node().boot()
    wire.create(node.at, "wide", 300)
    s.led(node.at, "wide", 300)
    began = time.monotonic()
    node.process.send_signal(signal.SIGTERM)
    # Impatient people send it twice.
    node.process.send_signal(signal.SIGTERM)
    equal(node.process.wait(20), 0, "exit code after SIGTERM")
    took = time.monotonic() - began
    check(took < 10 or not is_alone(), f"it took {took:.1f} s to stop")
