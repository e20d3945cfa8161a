"""What replaces sleeps and restarts in a test, and what survives a node."""
import json
import os
import subprocess
from pathlib import Path
from urllib.request import ProxyHandler, Request, build_opener

import pytest
from confluent_kafka.admin import AdminClient
from kafka_clients import configure, consumer, listener, producer, read, send
from vltava_testing import Cluster, VltavaError
from vltava_testing._binary import find_binary

pytestmark = pytest.mark.vltava(topics=["orders"])
COMPACTED = {"cleanup.policy": "compact", "min.compaction.lag.ms": "60000"}
POLICIES = """
apiVersion: vltava/v1
kind: ClusterConfig
metadata: {name: cluster}
spec:
  config:
    vltava.policy.topic.protected: orders
    vltava.policy.topic.fixed: min.cleanable.dirty.ratio
    vltava.policy.topic.configs: "max.compaction.lag.ms:60000.."
"""


def tool(cluster: Cluster, words: str) -> str:
    command = [find_binary(), *words.split(), "--bootstrap-server", cluster.bootstrap_servers]
    return subprocess.run(command, env={"PATH": os.environ["PATH"]}, stdout=subprocess.PIPE, text=True, check=True).stdout


def registry(cluster: Cluster, path: str, body: object = None) -> object:
    request = Request(cluster.registry_url + path, json.dumps(body).encode() if body else None, {"Content-Type": "application/json"})
    with build_opener(ProxyHandler({})).open(request, timeout=60) as response:
        return json.load(response)


@pytest.mark.vltava(config={"group.consumer.min.heartbeat.interval.ms": 200})
@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_group_catches_up_although_markers_and_aborted_records_end_the_log(vltava: Cluster, protocol: str) -> None:
    client = producer(vltava, transactional_id="till")
    client.init_transactions(60)
    with listener(vltava, "orders", group_protocol=protocol) as values:
        vltava.wait_until_assigned("billing", members=1)
        for value, end in [("a", client.commit_transaction), ("b", client.abort_transaction)]:
            client.begin_transaction()
            send(client, "orders", value)
            end(60)
            vltava.wait_until_caught_up("billing")
            assert values == ["a"]


def test_a_wait_that_times_out_says_what_it_saw(vltava: Cluster) -> None:
    send(producer(vltava), "orders", "a")
    with listener(vltava, "orders"):
        vltava.wait_until_caught_up("billing", "orders")
        with pytest.raises(VltavaError, match=r"to 2 member\(s\): it is Stable, with 1 member"):
            vltava.wait_until_assigned("billing", members=2, timeout=0)

    send(producer(vltava), "orders", "b", "c")
    with pytest.raises(VltavaError, match="orders-0 has committed 1 of 3.*it is Empty"):
        vltava.wait_until_caught_up("billing", timeout=0)
    with pytest.raises(VltavaError, match="group biling.*it does not exist"):
        vltava.wait_until_caught_up("biling", timeout=0)
    with pytest.raises(VltavaError, match="topic odrers does not exist"):
        vltava.wait_until_caught_up("billing", "odrers")


def test_a_stable_group_has_not_caught_up_while_it_has_missed_a_new_topic(vltava: Cluster) -> None:
    # With the classic protocol librdkafka does not tell the broker of a topic that does not exist.
    with consumer(vltava, group_protocol="consumer") as client:
        client.subscribe(["orders", "prices"])
        while not client.assignment():
            client.poll(0.02)
        vltava.wait_until_assigned("billing")

        vltava.create_topic("prices")
        send(producer(vltava), "prices", "a")
        with pytest.raises(VltavaError, match="timed out"):
            vltava.wait_until_caught_up("billing", timeout=0)


def test_a_share_group_catches_up(vltava: Cluster) -> None:
    tool(vltava, "configs --alter --group queue --add-config share.auto.offset.reset=earliest")
    send(producer(vltava), "orders", "a")
    assert tool(vltava, "console-share-consumer --topic orders --group queue --max-messages 1") == "a\n"
    vltava.wait_until_caught_up("queue")

    send(producer(vltava), "orders", "b")
    with pytest.raises(VltavaError, match="of 2, before unread records"):
        vltava.wait_until_caught_up("queue", timeout=0)
    vltava.reset()
    assert "queue" not in tool(vltava, "groups --list")


@pytest.mark.vltava(nodes=3)
def test_all_replicas_are_compacted_also_in_a_topic_that_was_created_again(vltava: Cluster) -> None:
    vltava.create_topic("prices", partitions=2, configs=COMPACTED)
    send(producer(vltava, acks=1), "prices", "a1", "b1", "a2", "a3")
    vltava.compact("prices")
    assert read(vltava, "prices") == ["b1", "a3"]

    tool(vltava, "topics --delete --topic prices")
    vltava.create_topic("prices", configs=COMPACTED)
    send(producer(vltava), "prices", "a1", "a2")
    vltava.compact("prices")
    vltava.stop(vltava.leader("prices"))
    assert read(vltava, "prices") == ["a2"]
    with pytest.raises(VltavaError, match="is paused or stopped, so its replica of topic prices"):
        vltava.compact("prices")


def test_policies_do_not_get_in_the_way_and_all_configs_are_restored(tmp_path: Path) -> None:
    (tmp_path / "policies.yaml").write_text(POLICIES)
    with Cluster(apply=tmp_path, topics=["orders"]) as cluster:
        cluster.create_topic("prices", configs=COMPACTED)
        questions = ["configs --describe --topic prices", "configs --describe --broker-defaults"]
        before = [tool(cluster, words) for words in questions]
        for topic in ["orders", "prices"]:
            send(producer(cluster), topic, "a1", "a2")

        for action, topic in [(cluster.compact, "orders"), (cluster.expire, "prices")]:
            with pytest.raises(VltavaError, match=f"{topic} has cleanup.policy"):
                action(topic)
        cluster.expire("orders")
        cluster.compact("prices")
        assert (read(cluster, "orders"), read(cluster, "prices")) == ([], ["a2"])

        cluster.reset()
        assert read(cluster, "prices") == []
        assert [tool(cluster, words) for words in questions] == before


@pytest.mark.vltava(nodes=3)
def test_running_clients_continue_after_a_reset(vltava: Cluster) -> None:
    registry(vltava, "/subjects/orders-value/versions", {"schema": '"string"'})
    shop = producer(vltava, enable_idempotence=True)
    abandoned = producer(vltava, transactional_id="till")
    abandoned.init_transactions(60)

    with listener(vltava, "orders") as values:
        send(shop, "orders", "a")
        vltava.wait_until_caught_up("billing")
        abandoned.begin_transaction()
        send(abandoned, "orders", "b")
        vltava.kill(2)
        vltava.pause(3)

        vltava.reset()
        assert send(shop, "orders", "c") == []
        vltava.wait_until_caught_up("billing")
        assert (values, read(vltava, "orders")) == (["a", "c"], ["c"])

    vltava.reset()
    admin = AdminClient(configure(vltava))
    assert admin.list_consumer_groups().result().valid == []
    assert registry(vltava, "/subjects") == ["orders-value"]


@pytest.mark.vltava(nodes=3)
def test_the_registry_survives_the_loss_of_any_node(vltava: Cluster) -> None:
    for node, fail in [(1, vltava.kill), (2, vltava.pause), (3, vltava.stop)]:
        fail(node)
        registry(vltava, f"/subjects/s{node}/versions", {"schema": '"string"'})
        vltava.reset()
    assert registry(vltava, "/subjects") == ["s1", "s2", "s3"]


def test_the_janitor_kills_a_paused_node_without_the_kernels_help() -> None:
    lifeline, held = os.pipe()
    with subprocess.Popen(["sh", "-c", "kill -STOP $$"], stdin=held) as node, subprocess.Popen(["cat"], stdin=subprocess.PIPE) as other:
        os.close(held)
        reports = f"started {other.pid}\nended {other.pid}\nstarted {node.pid}\n"
        try:
            subprocess.run([find_binary(), "dev", "--janitor"], input=reports.encode(), stdout=lifeline, check=True, timeout=60)
            assert (node.wait(60), other.poll()) == (-9, None)
        finally:
            node.kill()
            os.close(lifeline)
