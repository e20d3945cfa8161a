"""kafka-python."""
import logging

from kafka import KafkaConsumer, KafkaProducer
from kafka.errors import KafkaTimeoutError
from kafka.net.sasl.oauth import AbstractTokenProvider

import cell


class Token(AbstractTokenProvider):
    def __init__(self, text):
        super().__init__()
        self.text = text

    def token(self):
        return self.text


def settings(login):
    keys = {"bootstrap_servers": login["servers"], "security_protocol": login["protocol"],
            "ssl_cafile": login["ca"]}
    if "certificate" in login:
        keys |= {"ssl_certfile": login["certificate"], "ssl_keyfile": login["key"]}
    if "mechanism" in login:
        keys |= {"sasl_mechanism": login["mechanism"]}
    if "token" in login:
        keys |= {"sasl_oauth_token_provider": Token(login["token"])}
    elif "password" in login:
        keys |= {"sasl_plain_username": login["user"], "sasl_plain_password": login["password"]}
    return keys


def produce(login, topic, values):
    producer = KafkaProducer(**settings(login))
    sent = [producer.send(topic, value.encode(), key=value.encode()) for value in values]
    for future in sent:
        future.get(cell.PATIENCE)
    producer.close()


def consume(login, topic, group, values):
    consumer = KafkaConsumer(topic, group_id=group, auto_offset_reset="earliest", **settings(login))
    # kafka-python 3.0 can lose its assignment if a poll times out during a join.
    cell.take(lambda: [r.value.decode() for records in consumer.poll(cell.PATIENCE * 1000).values() for r in records], values)
    consumer.close()


def refusal(login, topic):
    said = []
    logging.getLogger("kafka.net.manager").addFilter(lambda line: said.append(line.getMessage()) or True)
    try:
        KafkaProducer(**settings(login), bootstrap_timeout_ms=3000).partitions_for(topic)
    except KafkaTimeoutError as error:
        # It drops an answer that comes together with the connection's end (`_sock_recv` of net/transport.py).
        told = ["SaslAuthenticationFailedError", "certificate required", "socket disconnected"]
        for line in said:
            if any(words in line for words in told):
                raise cell.Unsupported(f"a refusal is a time-out to its user; its log says: {line}") from error
        raise
    raise AssertionError("the login was not refused")


cell.run("kafka-python", produce, consume, refusal)
