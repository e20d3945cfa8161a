import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.ConnectException;
import java.net.SocketTimeoutException;
import java.net.URI;
import java.net.URLConnection;
import java.nio.file.Files;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.config.ConfigResource;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import vltava.testing.VltavaCluster;
import vltava.testing.VltavaException;
import vltava.testing.junit.Vltava;

@Vltava(topics = "orders", config = "num.partitions=4")
class ClusterTest {
    private static VltavaCluster shared;
    private static VltavaCluster ofOneMethod;

    @BeforeAll
    static void remember(VltavaCluster cluster) {
        shared = cluster;
    }

    @AfterAll
    static void onlyTheMethodsClusterHasEnded() {
        assertFalse(Files.exists(ofOneMethod.directory()));
        assertEquals(1, shared.leader("orders", 3));
    }

    @Test
    void topicOptionsReachTheBroker(VltavaCluster cluster) throws Exception {
        cluster.createTopic("prices", 2, 1, Map.of("retention.ms", "1234"));

        try (Admin admin = Admin.create(cluster.clientConfig())) {
            assertEquals(2, admin.describeTopics(List.of("prices")).allTopicNames().get().get("prices").partitions().size());
            var topic = new ConfigResource(ConfigResource.Type.TOPIC, "prices");
            assertEquals("1234", admin.describeConfigs(List.of(topic)).all().get().get(topic).get("retention.ms").value());
        }
    }

    @Test
    @Vltava(secure = true, apply = "users.yaml", topics = {"orders", "salaries"})
    void aMethodGetsItsOwnSecureCluster(VltavaCluster cluster) throws Exception {
        ofOneMethod = cluster;
        assertNotSame(shared, cluster);

        var config = cluster.clientConfig();
        try (Admin admin = Admin.create(config)) {
            assertTrue(admin.listTopics().names().get().containsAll(Set.of("orders", "salaries")));
        }

        config.put("sasl.mechanism", cluster.users().get("shop").mechanism());
        config.put("sasl.jaas.config", "org.apache.kafka.common.security.scram.ScramLoginModule required username=shop "
            + "password=\"" + cluster.users().get("shop").password() + "\";");
        try (Admin admin = Admin.create(config)) {
            assertEquals(Set.of("orders"), admin.listTopics().names().get());
        }
    }

    @Test
    void aPausedNodeRespondsOnlyAfterResumeAndAStoppedOneNotAtAll() throws Exception {
        VltavaCluster cluster = VltavaCluster.builder().start();
        try (cluster) {
            cluster.pause(1);
            assertThrows(SocketTimeoutException.class, () -> get(cluster.consoleUrl(), 300));

            cluster.resume(1);
            assertEquals("[]", get(cluster.registryUrl() + "/subjects", 60_000));

            cluster.stop(1);
            assertThrows(ConnectException.class, () -> get(cluster.consoleUrl(), 60_000));
            assertTrue(Files.exists(cluster.nodes().get(0).logFile()));
        }
        assertEquals("The cluster is closed", assertThrows(VltavaException.class, () -> cluster.kill(1)).getMessage());
    }

    @Test
    void anInterruptedRequestDoesNotAnswerTheNext(VltavaCluster cluster) {
        Thread.currentThread().interrupt();
        assertThrows(VltavaException.class, () -> cluster.kill(7));
        assertTrue(Thread.interrupted());

        assertEquals(1, cluster.leader("orders", 0));
    }

    @Test
    void aFailedStartNamesItsCause() {
        var builder = VltavaCluster.builder().config("num.partitions", "many");
        assertTrue(assertThrows(VltavaException.class, builder::start).getMessage().contains("num.partitions"));
    }

    @Nested
    class Inner {
        @Test
        void sharesTheCluster(VltavaCluster cluster) {
            assertSame(shared, cluster);
        }
    }

    private static String get(String url, int timeoutMs) throws Exception {
        URLConnection connection = URI.create(url).toURL().openConnection();
        connection.setReadTimeout(timeoutMs);
        try (var body = connection.getInputStream()) {
            return new String(body.readAllBytes());
        }
    }
}
