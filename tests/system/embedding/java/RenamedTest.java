import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.InvalidRecordException;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.errors.TopicAuthorizationException;
import org.junit.jupiter.api.Test;
import org.springframework.context.annotation.Configuration;
import org.springframework.kafka.test.condition.EmbeddedKafkaCondition;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.kafka.test.utils.KafkaTestUtils;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.ContextConfiguration;
import org.springframework.test.context.TestContextManager;
import vltava.testing.VltavaCluster;
import vltava.testing.VltavaException;
import vltava.testing.spring.EmbeddedVltava;
import vltava.testing.spring.EmbeddedVltavaBroker;

@EmbeddedVltava(value = 3, ports = 0, partitions = 1, topics = "prices", controlledShutdown = true, kraft = false, zookeeperPort = 1,
    zkConnectionTimeout = 1, zkSessionTimeout = 1, brokerPropertiesLocation = "file:broker.properties",
    brokerProperties = "num.partitions=1", faults = true, brokerZero = true)
class RenamedTest {
    @Configuration
    @ContextConfiguration(classes = Cached.class)
    @EmbeddedVltava(faults = true)
    static class Cached {
    }

    @Configuration
    @ContextConfiguration(classes = Dirtied.class)
    @DirtiesContext(classMode = DirtiesContext.ClassMode.AFTER_EACH_TEST_METHOD)
    @EmbeddedVltava(faults = true)
    static class Dirtied {
    }

    @Test
    void allThatSpringOffersIsThere(EmbeddedVltavaBroker broker) throws Exception {
        for (var attribute : EmbeddedKafka.class.getDeclaredMethods()) {
            assertEquals(attribute.getReturnType(), EmbeddedVltava.class.getMethod(attribute.getName()).getReturnType());
        }
        assertSame(broker, EmbeddedKafkaCondition.getBroker());
        try (var admin = Admin.create(broker.getCluster().clientConfig())) {
            assertEquals(List.of(0, 1, 2), admin.describeCluster().nodes().get().stream().map(Node::id).sorted().toList());
        }
    }

    @Test
    void clientsOutlastFaultsAndAReset(EmbeddedVltavaBroker broker) throws Exception {
        VltavaCluster cluster = broker.getCluster();
        try (var producer = new KafkaProducer<Integer, String>(KafkaTestUtils.producerProps(broker));
             var consumer = new KafkaConsumer<Integer, String>(KafkaTestUtils.consumerProps(broker, "audit", false))) {
            cluster.next("Produce").topic("prices").fail("INVALID_RECORD");
            var rejected = producer.send(new ProducerRecord<>("prices", 1, "rejected"));
            assertInstanceOf(InvalidRecordException.class, assertThrows(ExecutionException.class, rejected::get).getCause());

            var delay = cluster.next("Produce").count(2).delay(Duration.ofMillis(1));
            producer.send(new ProducerRecord<>("prices", 1, "old")).get();
            producer.send(new ProducerRecord<>("prices", 1, "new")).get();
            delay.await();
            cluster.compact("prices");
            broker.consumeFromAnEmbeddedTopic(consumer, "prices");
            cluster.awaitAssigned("audit");
            assertEquals("new", KafkaTestUtils.getSingleRecord(consumer, "prices").value());

            // By now this client would be in a fetch session, whose requests name no topic.
            cluster.next("Fetch").topic("prices").fail("TOPIC_AUTHORIZATION_FAILED");
            assertThrows(TopicAuthorizationException.class, () -> consumer.poll(Duration.ofSeconds(60)));

            assertThrows(VltavaException.class, () -> cluster.awaitCaughtUp("audit", Duration.ZERO));
            cluster.next("OffsetCommit").group("audit").topic("prices").loseResponse();
            consumer.commitSync();
            cluster.awaitCaughtUp("audit");

            cluster.kill(3);
            cluster.reset();
            producer.send(new ProducerRecord<>("prices", 1, "next")).get();
            assertEquals("next", KafkaTestUtils.getSingleRecord(consumer, "prices").value());
            cluster.expire("prices");
            assertEquals(consumer.endOffsets(consumer.assignment()), consumer.beginningOffsets(consumer.assignment()));
        }
    }

    @Test
    void aFaultThatNeverFiredFailsItsClassAfterItsContextHasClosed() throws Exception {
        var manager = new TestContextManager(Dirtied.class);
        var test = manager.getTestContext();
        test.getApplicationContext().getBean(EmbeddedVltavaBroker.class).getCluster().next("EndTxn").loseResponse();

        manager.afterTestMethod(new Dirtied(), Object.class.getMethod("toString"), null);
        assertFalse(test.hasApplicationContext());
        assertTrue(assertThrows(VltavaException.class, manager::afterTestClass).getMessage().contains("never fired"));
    }

    @Test
    void aFaultThatNeverFiredFailsItsClassOrItsCluster() {
        var manager = new TestContextManager(Cached.class);
        VltavaCluster cluster = manager.getTestContext().getApplicationContext().getBean(EmbeddedVltavaBroker.class).getCluster();

        cluster.next("EndTxn").loseResponse();
        assertTrue(assertThrows(VltavaException.class, manager::afterTestClass).getMessage().contains("never fired"));
        cluster.next("EndTxn").loseResponse();
        assertTrue(assertThrows(VltavaException.class, cluster::close).getMessage().contains("never fired"));
    }
}
