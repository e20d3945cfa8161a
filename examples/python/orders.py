"""Creates a topic, produces three orders, and consumes them in a group."""
import os

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer
from confluent_kafka.admin import AdminClient, NewTopic

SERVERS = os.environ.get("BOOTSTRAP_SERVERS", "127.0.0.1:9092")
TOPIC = "orders-python"
ORDERS = {"alice": "tea", "bob": "coffee", "carol": "water"}


def create_topic() -> None:
    admin = AdminClient({"bootstrap.servers": SERVERS})
    try:
        admin.create_topics([NewTopic(TOPIC, num_partitions=1)])[TOPIC].result()
    except KafkaException as exception:
        if exception.args[0].code() != KafkaError.TOPIC_ALREADY_EXISTS:
            raise


def check_delivery(error: KafkaError | None, _message: Message) -> None:
    if error:
        raise KafkaException(error)


def produce() -> None:
    # Idempotence implies acks=all, and keeps a retry from writing a duplicate.
    producer = Producer({"bootstrap.servers": SERVERS, "enable.idempotence": True})
    for customer, item in ORDERS.items():
        # This only queues the record. The callback gets the broker's response.
        producer.produce(TOPIC, key=customer, value=item, on_delivery=check_delivery)
    producer.flush()


def consume() -> None:
    consumer = Consumer({
        "bootstrap.servers": SERVERS,
        "group.id": "kitchen-python",
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
    })
    try:
        consumer.subscribe([TOPIC])
        remaining = len(ORDERS)
        while remaining > 0:
            message = consumer.poll(timeout=1)
            if message is None:
                continue
            if message.error():
                raise KafkaException(message.error())

            customer = (message.key() or b"").decode()
            item = (message.value() or b"").decode()
            print(f"offset {message.offset()}: {customer} ordered {item}")

            # Commit after processing: a crash then repeats an order instead of losing it.
            consumer.commit(message=message, asynchronous=False)
            remaining -= 1
    finally:
        consumer.close()


if __name__ == "__main__":
    create_topic()
    produce()
    consume()
