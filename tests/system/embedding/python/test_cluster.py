"""Runs in a project that has installed the wheel."""
import os
import signal
import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from confluent_kafka import admin as kafka_admin
from confluent_kafka.admin import AdminClient
from vltava_testing import Cluster, VltavaError

pytestmark = pytest.mark.vltava(topics=["orders"])


def accepts_connections(cluster: Cluster) -> bool:
    host, port = cluster.bootstrap_servers.split(":")
    with socket.socket() as client:
        return client.connect_ex((host, int(port))) == 0


@pytest.mark.vltava(config={"num.partitions": 4, "log.cleanup.policy": "compact,delete"})
def test_markers_combine_and_options_reach_the_broker(vltava: Cluster) -> None:
    vltava.create_topic("prices", partitions=2, replication_factor=1, configs={"retention.ms": 1234})

    admin = AdminClient({"bootstrap.servers": vltava.bootstrap_servers})
    topics = admin.list_topics(timeout=60).topics
    assert (len(topics["orders"].partitions), len(topics["prices"].partitions)) == (4, 2)
    prices = kafka_admin.ConfigResource("topic", "prices")  # type: ignore[attr-defined]
    [described] = admin.describe_configs([prices]).values()
    assert described.result()["retention.ms"].value == "1234"
    assert described.result()["cleanup.policy"].value == "compact,delete"


def test_a_node_stops_and_restarts(vltava: Cluster) -> None:
    for end in [vltava.stop, vltava.kill]:
        end(1)
        assert not accepts_connections(vltava)
        vltava.restart(1)
        assert accepts_connections(vltava)


def test_a_paused_node_responds_only_after_resume(vltava: Cluster) -> None:
    admin = AdminClient({"bootstrap.servers": vltava.bootstrap_servers})
    vltava.pause(1)
    with pytest.raises(Exception, match="Failed to get metadata"):
        admin.list_topics(timeout=0.3)

    vltava.resume(1)
    assert "orders" in admin.list_topics(timeout=60).topics


@pytest.mark.vltava(secure=True, apply=Path("users.yaml"), topics=["orders", "salaries"])
def test_a_user_of_a_secure_cluster_sees_only_its_topics(vltava: Cluster) -> None:
    admin = AdminClient({
        "bootstrap.servers": vltava.bootstrap_servers,
        "security.protocol": vltava.client_config["security.protocol"],
        "sasl.mechanism": vltava.users["shop"].mechanism,
        "sasl.username": "shop",
        "sasl.password": vltava.users["shop"].password,
    })
    assert list(admin.list_topics(timeout=60).topics) == ["orders"]


def test_a_rejected_request_leaves_the_cluster_usable(vltava_session: Cluster) -> None:
    with pytest.raises(VltavaError, match="7"):
        vltava_session.kill(7)
    with pytest.raises(VltavaError, match="no spaces"):
        vltava_session.create_topic("no spaces")
    assert accepts_connections(vltava_session)


def test_an_interrupted_request_does_not_answer_the_next(vltava: Cluster) -> None:
    control_process = vltava._control._process
    previous = signal.signal(signal.SIGALRM, signal.default_int_handler)
    control_process.send_signal(signal.SIGSTOP)
    try:
        with pytest.raises(KeyboardInterrupt):
            signal.setitimer(signal.ITIMER_REAL, 0.5)
            vltava.kill(7)
    finally:
        control_process.send_signal(signal.SIGCONT)
        signal.signal(signal.SIGALRM, previous)

    assert vltava.leader("orders") == 1


def test_a_failed_start_names_its_cause(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(VltavaError, match="num.partitions"):
        Cluster(config={"num.partitions": "many"})

    monkeypatch.setenv("VLTAVA_BINARY", __file__)
    with pytest.raises(VltavaError, match="Permission denied.*noexec"):
        Cluster()


def test_a_cluster_outlives_the_thread_that_started_it() -> None:
    with ThreadPoolExecutor() as pool:
        cluster = pool.submit(Cluster).result()
    with cluster:
        cluster.restart(1)
        assert cluster.nodes[0].log_file.exists()

    assert not cluster.directory.exists()
    with pytest.raises(VltavaError, match="closed"):
        cluster.kill(1)


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_child_neither_ends_the_cluster_nor_keeps_it() -> None:
    parent_end, child_end = socket.socketpair()
    with parent_end, child_end, Cluster() as cluster:
        child = os.fork()
        if child == 0:
            parent_end.close()
            cluster.close()
            child_end.send(b"!")
            child_end.recv(1)
            os._exit(0)

        parent_end.recv(1)
        cluster.create_topic("orders")
        cluster.close()
        assert not cluster.directory.exists()
    os.waitpid(child, 0)


def test_a_named_directory_keeps_the_data(tmp_path: Path) -> None:
    Cluster(directory=tmp_path / "my data", topics=["kept"]).close()
    with Cluster(directory=tmp_path / "my data") as cluster:
        assert cluster.leader("kept") == 1


def test_a_misspelt_config_is_a_warning_and_a_list_an_error() -> None:
    with pytest.warns(UserWarning, match="auto.create.topics.enable"):
        Cluster(config={"auto.create.topic.enable": False}).close()
    with pytest.raises(TypeError, match="log.cleanup.policy"):
        Cluster(config={"log.cleanup.policy": ["compact"]})  # type: ignore[dict-item]
