"""Failures of single requests, and proxies in front of the nodes."""
import socket
import time

import pytest
from confluent_kafka import KafkaException, TopicPartition
from kafka_clients import consumer, listener, producer, read, send
from vltava_testing import Cluster, VltavaError

pytestmark = pytest.mark.vltava(faults=True, topics=["orders", "prices"])


@pytest.mark.vltava(nodes=3, secure=True)
def test_an_error_hits_only_so_many_of_the_chosen_requests_and_never_the_nodes_own(vltava: Cluster) -> None:
    fetch = vltava.fail("Fetch", "CORRUPT_MESSAGE")
    fault = vltava.fail("Produce", "INVALID_RECORD", topic="orders", client="shop", count=2)
    shop = producer(vltava, client_id="shop")
    assert send(shop, "prices", "a") == send(producer(vltava), "orders", "b") == []
    assert [send(shop, "orders", value) for value in "cde"] == [["INVALID_RECORD"], ["INVALID_RECORD"], []]

    assert (fault.fired, fetch.fired) == (2, 0)
    fetch.cancel()
    assert read(vltava, "orders") == ["b", "e"]


def test_a_commit_fails_for_one_of_its_topics_or_takes_effect_unseen(vltava: Cluster) -> None:
    both = [TopicPartition("orders", 0, 5), TopicPartition("prices", 0, 5)]
    with consumer(vltava) as client, consumer(vltava) as observer:
        vltava.fail("OffsetCommit", "OFFSET_METADATA_TOO_LARGE", group="billing", topic="orders")
        with pytest.raises(KafkaException, match="OFFSET_METADATA_TOO_LARGE"):
            client.commit(offsets=both, asynchronous=False)
        assert [result.offset == 5 for result in observer.committed(both, 60)] == [False, True]

        lost = vltava.lose_response("OffsetCommit", group="billing")
        retry = vltava.fail("OffsetCommit", "OFFSET_METADATA_TOO_LARGE")
        with pytest.raises(KafkaException):
            client.commit(offsets=both, asynchronous=False)
        retry.cancel()
        assert lost.fired == 1
        assert [result.offset for result in observer.committed(both, 60)] == [5, 5]


@pytest.mark.parametrize(("api", "config"), [("Heartbeat", {"heartbeat_interval_ms": 20}),
                                             ("ConsumerGroupHeartbeat", {"group_protocol": "consumer"})])
def test_a_member_recovers_from_failed_heartbeats_and_fetches(vltava: Cluster, api: str, config: dict[str, object]) -> None:
    with listener(vltava, "orders", **config) as values:
        vltava.wait_until_assigned("billing")
        vltava.fail(api, "NOT_COORDINATOR", group="billing").wait()
        vltava.lose_response(api, group="billing").wait()
        vltava.fail("Fetch", "NOT_LEADER_OR_FOLLOWER", topic="orders", count=2).wait()

        send(producer(vltava), "orders", "a")
        vltava.wait_until_caught_up("billing")
        assert values == ["a"]


def test_a_transaction_commits_once_or_not_at_all(vltava: Cluster) -> None:
    client = producer(vltava, transactional_id="till")
    client.init_transactions(60)
    vltava.lose_response("EndTxn", transactional_id="till")
    client.begin_transaction()
    send(client, "orders", "a")
    client.commit_transaction(60)

    vltava.fail("EndTxn", "PRODUCER_FENCED")
    client.begin_transaction()
    send(client, "orders", "b")
    with pytest.raises(KafkaException, match="FENCED"):
        client.commit_transaction(60)
    assert read(vltava, "orders") == ["a"]


def test_a_delayed_request_takes_effect_unless_a_reset_comes_first(vltava: Cluster) -> None:
    client = producer(vltava, retries=0)
    vltava.delay("Produce", 0.3)
    began = time.monotonic()
    assert send(client, "orders", "a") == []
    assert time.monotonic() - began >= 0.3

    fault = vltava.delay("Produce", 3600)
    client.produce("orders", b"b")
    fault.wait()
    vltava.reset()
    assert client.flush(60) == 0
    assert read(vltava, "orders") == []


def test_a_fault_that_never_fired_is_reported_with_what_came_instead(vltava: Cluster) -> None:
    fault = vltava.lose_response("Produce", topic="odrers")
    send(producer(vltava), "orders", "a")
    with pytest.raises(VltavaError, match="timed out.*odrers.*the last request had topic=orders"):
        fault.wait(timeout=0)
    with pytest.raises(VltavaError, match="odrers.*never fired"):
        vltava.reset()

    vltava.create_topic("small", configs={"max.message.bytes": 100})
    vltava.lose_response("Produce")
    assert send(producer(vltava), "small", "a" * 200) == ["MSG_SIZE_TOO_LARGE"]
    with pytest.raises(VltavaError, match="never fired: the last request failed on the node"):
        vltava.clear_faults()

    vltava.delay("EndTxn", 1)
    with pytest.raises(VltavaError, match="never fired: no further EndTxn request"):
        vltava.close()


def test_impossible_faults_are_rejected(vltava: Cluster, vltava_session: Cluster) -> None:
    for add, cause in [
        (lambda: vltava_session.lose_response("Produce"), "faults are off"),
        (lambda: vltava.lose_response("produce"), "use Produce, Fetch"),
        (lambda: vltava.lose_response("Fetch", group="billing"), "name no group: select them by topic or client"),
        (lambda: vltava.lose_response("Fetch", count=0), "field count"),
        (lambda: vltava.fail("Fetch", "NONE"), "NONE is no error"),
        (lambda: vltava.delay("Fetch", -1), "field delayMs"),
    ]:
        with pytest.raises(VltavaError, match=cause):
            add()  # type: ignore[no-untyped-call]


def test_the_proxy_passes_acks_0_and_outlasts_garbage_and_a_restart(vltava: Cluster) -> None:
    host, port = vltava.bootstrap_servers.split(":")
    for garbage in [b"GET ", b"\0\0\0\1\0"]:
        with socket.create_connection((host, int(port)), 60) as stranger:
            stranger.sendall(garbage)
            assert stranger.recv(1) == b""

    vltava.restart(1)
    client = producer(vltava, acks=0)
    assert send(client, "orders", "a") == send(client, "orders", "b") == []
    with consumer(vltava) as reader:
        reader.subscribe(["orders"])
        assert [record.value() for record in reader.consume(2, 60)] == [b"a", b"b"]


@pytest.mark.parametrize("faults", [False, True])
def test_only_clients_use_the_advertised_address(faults: bool) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        port = silent.getsockname()[1]
        advertised = f"PLAINTEXT://127.0.0.1:0,PLAINTEXT://127.0.0.1:{port}"
        with Cluster(nodes=2, faults=faults, topics=["orders"], config={"advertised.listeners": advertised}) as cluster:
            cluster.restart(2)
            cluster.reset()
            brokers = producer(cluster).list_topics(timeout=60).brokers
            assert (f"{brokers[1].host}:{brokers[1].port}", brokers[2].port) == (cluster.nodes[0].bootstrap_server, port)

        with pytest.raises(VltavaError, match="for each of the 3 node"):
            Cluster(nodes=3, config={"advertised.listeners": advertised})
