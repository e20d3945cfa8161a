// Creates a topic, produces three orders, and consumes them in a group.
import { Kafka, Partitioners, logLevel } from "kafkajs";

const topic = "orders-javascript";
const orders = [
  { key: "alice", value: "tea" },
  { key: "bob", value: "coffee" },
  { key: "carol", value: "water" },
];

const servers = process.env.BOOTSTRAP_SERVERS ?? "127.0.0.1:9092";
// KafkaJS also logs the errors that it retries. Those that it gives up on are thrown.
const kafka = new Kafka({ brokers: servers.split(","), logLevel: logLevel.NOTHING });

async function createTopic() {
  const admin = kafka.admin();
  await admin.connect();
  // Returns false if the topic exists.
  await admin.createTopics({ topics: [{ topic, numPartitions: 1 }] });
  await admin.disconnect();
}

async function produce() {
  // Idempotence implies acks=all, and keeps a retry from writing a duplicate.
  const producer = kafka.producer({ idempotent: true, createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
  await producer.send({ topic, messages: orders });
  await producer.disconnect();
}

async function consume() {
  // A disconnect waits for the pending fetch, which takes 5 s by default.
  const consumer = kafka.consumer({ groupId: "kitchen-javascript", maxWaitTimeInMs: 500 });
  await consumer.connect();
  await consumer.subscribe({ topics: [topic], fromBeginning: true });

  let remaining = orders.length;
  await new Promise((resolve, reject) => {
    consumer.on(consumer.events.CRASH, ({ payload }) => payload.restart || reject(payload.error));

    // KafkaJS commits an offset after its handler has returned: a crash repeats an order instead of losing it.
    const running = consumer.run({
      eachMessage: async ({ message }) => {
        console.log(`offset ${message.offset}: ${message.key} ordered ${message.value}`);
        remaining -= 1;
        if (remaining === 0) resolve(undefined);
      },
    });
    running.catch(reject);
  });
  await consumer.disconnect();
}

await createTopic();
await produce();
await consume();
