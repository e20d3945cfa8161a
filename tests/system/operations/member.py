"""A member of a consumer group, as a process: `member.py SERVERS GROUP TOPIC PROTOCOL`.

It prints the partition, offset and id of each record before it commits it, and leaves the group on SIGTERM.
A fatal error ends it with code 1.
"""
import os
import signal
import sys
import threading

from confluent_kafka import Consumer, KafkaError


def main(servers: str, group: str, topic: str, protocol: str) -> None:
    is_over = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: is_over.set())
    timers = {"session.timeout.ms": 6000, "heartbeat.interval.ms": 500} if protocol == "classic" else {}
    consumer = Consumer({"bootstrap.servers": servers, "group.id": group, "group.protocol": protocol, "auto.offset.reset": "earliest",
                         "enable.auto.offset.store": False, "auto.commit.interval.ms": 200, "socket.timeout.ms": 3000,
                         "topic.metadata.refresh.interval.ms": 1000, "reconnect.backoff.max.ms": 500, "debug": "broker,cgrp",
                         # As docs/compatibility.md advises: seed 975052 hung while the client bootstrapped again.
                         "metadata.recovery.strategy": "none", **timers})

    consumer.subscribe([topic])
    while not is_over.is_set():
        if (message := consumer.poll(0.2)) is None:
            continue
        if (error := message.error()) and (error.fatal() or error.code() == KafkaError._FATAL):
            sys.exit(str(error))
        if not error:
            # Members share the file, and an unbuffered `print` would write each part by itself.
            os.write(sys.stdout.fileno(), f"{message.partition()} {message.offset()} {message.headers()[0][0]}\n".encode())
            consumer.store_offsets(message)
    consumer.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
