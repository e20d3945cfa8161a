import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.errors.TopicExistsException;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.context.annotation.Configuration;
import org.springframework.kafka.test.utils.KafkaTestUtils;
import org.springframework.test.context.TestPropertySource;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;
import vltava.testing.spring.EmbeddedVltava;
import vltava.testing.spring.EmbeddedVltavaBroker;

@SpringJUnitConfig
@TestPropertySource(properties = "topic=orders")
@EmbeddedVltava(partitions = 3, topics = "${topic}", bootstrapServersProperty = "shop.brokers",
    brokerProperties = {"log.dir=/nonexistent", "listeners=PLAINTEXT://localhost:0"})
class SpringBrokerTest {
    @Configuration
    static class Application {
    }

    @Autowired
    private EmbeddedVltavaBroker broker;

    @Test
    void beansSeeTheAddresses(@Value("${shop.brokers}") String brokers, @Value("${spring.embedded.kafka.brokers}") String embedded,
                              @Value("${vltava.registry.url}") String registry) {
        assertEquals(broker.getBrokersAsString(), brokers);
        assertEquals(brokers, embedded);
        assertEquals(broker.getCluster().registryUrl(), registry);
    }

    @Test
    void topicsAreAddedWithKafkasErrors() {
        Map<String, Exception> results = broker.addTopicsWithResults("orders", "prices");
        assertInstanceOf(TopicExistsException.class, results.get("orders").getCause());
        assertNull(results.get("prices"));

        assertEquals(Set.of("orders", "prices"), broker.getTopics());
        assertEquals(1, broker.getCluster().leader("prices", 2));
        assertThrows(KafkaException.class, () -> broker.addTopics("prices"));
        assertThrows(IllegalArgumentException.class, () -> broker.addTopics(new NewTopic("prices", 1, (short) 1)));
        assertThrows(IllegalArgumentException.class, () -> broker.addTopics(new NewTopic("wide", 1, (short) 2)));
        assertThrows(IllegalArgumentException.class, () -> new EmbeddedVltavaBroker(1, 1).addTopics("early"));
        broker.addTopics(new NewTopic("assigned", Map.of(0, List.of(0), 1, List.of(1))));
    }

    @Test
    void aConsumerCanStartAtTheEnd() throws Exception {
        try (var producer = new KafkaProducer<Integer, String>(KafkaTestUtils.producerProps(broker));
             var consumer = new KafkaConsumer<Integer, String>(KafkaTestUtils.consumerProps(broker, "audit", false))) {
            assertThrows(IllegalStateException.class, () -> broker.consumeFromAnEmbeddedTopic(consumer, "unknown"));

            producer.send(new ProducerRecord<>("orders", "before")).get();
            broker.consumeFromAnEmbeddedTopic(consumer, true, "orders");
            producer.send(new ProducerRecord<>("orders", "after")).get();
            assertEquals("after", KafkaTestUtils.getSingleRecord(consumer, "orders").value());
        }
    }

    @Test
    void fixedPortsMayBeAdjacent() {
        // The harness has reserved it, with the ports after it.
        String port = System.getenv("RESERVED_PORT");
        var fixed = new EmbeddedVltavaBroker(1, 1)
            .brokerProperties(Map.of("listeners", "PLAINTEXT://localhost:" + port, "port", port))
            .brokerProperty("advertised.listeners", "PLAINTEXT://localhost:" + port);
        int next = Integer.parseInt(port) + 1;
        var adjacent = new EmbeddedVltavaBroker(2, 1).kafkaPorts(next, next + 1).brokerZero(true);

        // The test above reads the properties of the context's broker.
        var saved = (Properties) System.getProperties().clone();
        fixed.afterPropertiesSet();
        try {
            assertEquals("127.0.0.1:" + port, System.getProperty("spring.kafka.bootstrap-servers"));
            fixed.addTopics("advertised");

            adjacent.afterPropertiesSet();
            assertEquals("127.0.0.1:" + next + ",127.0.0.1:" + (next + 1), adjacent.getBrokersAsString());
            adjacent.addTopics(new NewTopic("assigned", Map.of(0, List.of(0, 1))));
            assertThrows(IllegalStateException.class, new EmbeddedVltavaBroker(1, 1).kafkaPorts(next)::afterPropertiesSet);
        } finally {
            adjacent.destroy();
            fixed.destroy();
            // In place, as the context keeps this object.
            System.getProperties().putAll(saved);
        }
    }

    @Test
    void impossibleListenersAndPortsAreRejected() {
        var encrypted = new EmbeddedVltavaBroker(1, 1).brokerProperty("listeners", "SSL://localhost:0");
        assertTrue(assertThrows(IllegalArgumentException.class, encrypted::afterPropertiesSet).getMessage().contains("SSL://"));

        var tooFew = new EmbeddedVltavaBroker(2, 1).kafkaPorts(20_000);
        assertTrue(assertThrows(IllegalArgumentException.class, tooFew::afterPropertiesSet).getMessage().contains("for each instance"));
    }
}
