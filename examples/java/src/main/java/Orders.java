import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Creates a topic, produces three orders, and consumes them in a group. */
public final class Orders {
    private static final String SERVERS = System.getenv().getOrDefault("BOOTSTRAP_SERVERS", "127.0.0.1:9092");
    private static final String TOPIC = "orders-java";
    private static final List<ProducerRecord<String, String>> ORDERS = List.of(
            new ProducerRecord<>(TOPIC, "alice", "tea"),
            new ProducerRecord<>(TOPIC, "bob", "coffee"),
            new ProducerRecord<>(TOPIC, "carol", "water"));

    public static void main(String[] args) throws ExecutionException, InterruptedException {
        createTopic();
        produce();
        consume();
    }

    private static void createTopic() throws ExecutionException, InterruptedException {
        try (var admin = Admin.create(Map.of("bootstrap.servers", SERVERS))) {
            // One partition, with the cluster's default replication factor.
            var topic = new NewTopic(TOPIC, Optional.of(1), Optional.empty());
            admin.createTopics(List.of(topic)).all().get();
        } catch (ExecutionException e) {
            if (!(e.getCause() instanceof TopicExistsException)) {
                throw e;
            }
        }
    }

    private static void produce() throws ExecutionException, InterruptedException {
        // By default the producer is idempotent, and waits for all in-sync replicas.
        Map<String, Object> config = Map.of("bootstrap.servers", SERVERS);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            // Queue all records before waiting for any, so that they share a batch.
            var results = ORDERS.stream().map(producer::send).toList();
            for (var result : results) {
                result.get();
            }
        }
    }

    private static void consume() {
        Map<String, Object> config = Map.of(
                "bootstrap.servers", SERVERS,
                "group.id", "kitchen-java",
                "group.protocol", "consumer",
                "auto.offset.reset", "earliest",
                "enable.auto.commit", false);
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(TOPIC));
            int remaining = ORDERS.size();
            while (remaining > 0) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    System.out.printf("offset %d: %s ordered %s%n", record.offset(), record.key(), record.value());
                    remaining--;
                }

                // Commit after processing: a crash then repeats an order instead of losing it.
                consumer.commitSync();
            }
        }
    }
}
