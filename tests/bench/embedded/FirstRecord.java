import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.EmbeddedKafkaKraftBroker;
import vltava.testing.spring.EmbeddedVltavaBroker;

/** {@code FirstRecord vltava|kafka NODES CLUSTERS}: the Java side of tests/bench/embedded-start. */
final class FirstRecord {
    public static void main(String[] arguments) throws Exception {
        // Kafka's server leaves threads behind, which would keep the JVM alive after a failure.
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });

        boolean isKafka = arguments[0].equals("kafka");
        int nodes = Integer.parseInt(arguments[1]);

        for (int left = Integer.parseInt(arguments[2]); left > 0; left--) {
            long began = System.nanoTime();
            EmbeddedKafkaBroker broker = isKafka
                ? new EmbeddedKafkaKraftBroker(nodes, 1, "orders")
                : new EmbeddedVltavaBroker(nodes, 1, "orders");
            broker.adminTimeout(60).afterPropertiesSet();
            try {
                System.out.println("milliseconds " + (awaitFirstRecord(broker.getBrokersAsString()) - began) / 1_000_000);
            } finally {
                broker.destroy();
            }
        }

        System.exit(0);
    }

    /** The value of {@code nanoTime} when the record has arrived. */
    private static long awaitFirstRecord(String servers) throws Exception {
        Map<String, Object> forProducer = Map.of("bootstrap.servers", servers);
        try (var producer = new KafkaProducer<>(forProducer, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("orders", "one coffee")).get();
        }

        Map<String, Object> forConsumer = Map.of("bootstrap.servers", servers, "group.id", "billing", "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(forConsumer, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            if (consumer.poll(Duration.ofSeconds(60)).isEmpty()) {
                throw new IllegalStateException("No record within 60 s");
            }
            return System.nanoTime();
        }
    }
}
