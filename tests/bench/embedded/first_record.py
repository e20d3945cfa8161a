"""first_record.py NODES CLUSTERS: the Python side of tests/bench/embedded-start."""
import sys
import time

from confluent_kafka import Consumer, Producer
from vltava_testing import Cluster


def measure(nodes: int) -> float:
    began = time.perf_counter()
    with Cluster(nodes=nodes, topics=["orders"]) as cluster:
        client = {"bootstrap.servers": cluster.bootstrap_servers}
        producer = Producer(client)
        producer.produce("orders", b"one coffee")
        assert producer.flush(60) == 0

        consumer = Consumer({**client, "group.id": "billing", "auto.offset.reset": "earliest"})
        consumer.subscribe(["orders"])
        record = consumer.poll(60)
        elapsed = time.perf_counter() - began

        assert record is not None and record.value() == b"one coffee"
        consumer.close()
    return elapsed


if __name__ == "__main__":
    for _ in range(int(sys.argv[2])):
        print(f"milliseconds {measure(int(sys.argv[1])) * 1000:.1f}", flush=True)
