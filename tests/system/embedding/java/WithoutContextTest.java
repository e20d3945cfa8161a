import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotSame;

import java.util.Map;
import org.apache.kafka.clients.consumer.CooperativeStickyAssignor;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.utils.KafkaTestUtils;
import vltava.testing.spring.EmbeddedVltava;

@EmbeddedVltava(partitions = 1, topics = {"orders", "prices"})
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
class WithoutContextTest {
    private final EmbeddedKafkaBroker outer;

    WithoutContextTest(EmbeddedKafkaBroker outer) {
        this.outer = outer;
    }

    @AfterAll
    void thePropertiesNameTheOuterBrokerAgain() {
        assertEquals(outer.getBrokersAsString(), System.getProperty("spring.embedded.kafka.brokers"));
    }

    @Nested
    @EmbeddedVltava
    class Inner {
        @Test
        void hasItsOwnBroker(EmbeddedKafkaBroker broker) {
            assertNotSame(outer, broker);
        }
    }

    @Test
    void aTopicIsAddedToAConsumerOfTheNewProtocol(EmbeddedKafkaBroker broker) {
        addTopic(broker, "group.protocol", "consumer");
    }

    @Test
    void aTopicIsAddedToACooperativeConsumer(EmbeddedKafkaBroker broker) {
        addTopic(broker, "partition.assignment.strategy", CooperativeStickyAssignor.class.getName());
    }

    private static void addTopic(EmbeddedKafkaBroker broker, String key, String value) {
        Map<String, Object> config = KafkaTestUtils.consumerProps(broker, key, false);
        config.remove("session.timeout.ms");
        config.put(key, value);

        try (var consumer = new KafkaConsumer<Integer, String>(config)) {
            broker.consumeFromAnEmbeddedTopic(consumer, true, "orders");
            broker.consumeFromEmbeddedTopics(consumer, true, "orders", "prices");
            assertEquals(2, consumer.assignment().size());
        }
    }
}
