package vltava.testing.spring;

import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.CreateTopicsOptions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.TopicPartition;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.util.Assert;
import vltava.testing.VltavaCluster;
import vltava.testing.VltavaException;

/** Spring's {@link EmbeddedKafkaBroker} on a Vltava cluster. Declare it as a bean, or use {@link EmbeddedVltava}. */
public final class EmbeddedVltavaBroker implements EmbeddedKafkaBroker {
    /** The system property that gets the schema registry's URL. */
    public static final String REGISTRY_URL_PROPERTY = "vltava.registry.url";

    private static final Duration ASSIGNMENT_TIMEOUT = Duration.ofSeconds(60);

    private final int count;
    private final int partitions;
    private final Set<String> topics = ConcurrentHashMap.newKeySet();
    private final Map<String, String> properties = new HashMap<>();
    private int[] ports = {};
    private String brokerListProperty = "spring.kafka.bootstrap-servers";
    private int adminTimeoutSeconds = DEFAULT_ADMIN_TIMEOUT;
    private boolean hasFaults;
    private boolean hasBrokerZero;
    private volatile VltavaCluster cluster;
    /** From {@link #destroy}, whose exceptions Spring only logs. */
    private VltavaException unfiredFaults;

    /** Takes the arguments of {@code EmbeddedKafkaKraftBroker}. */
    public EmbeddedVltavaBroker(int count, int partitions, String... topics) {
        this.count = count;
        this.partitions = partitions;
        if (topics != null) {
            this.topics.addAll(List.of(topics));
        }
        properties.put("num.partitions", Integer.toString(partitions));
    }

    /** One port for each broker; 0 for a free one. */
    @Override
    public EmbeddedVltavaBroker kafkaPorts(int... ports) {
        this.ports = ports.clone();
        return this;
    }

    /** Of {@code listeners} and {@code port} only the port is used. Log directories are ignored. */
    @Override
    public EmbeddedVltavaBroker brokerProperties(Map<String, String> properties) {
        this.properties.putAll(properties);
        return this;
    }

    public EmbeddedVltavaBroker brokerProperty(String key, Object value) {
        properties.put(key, value.toString());
        return this;
    }

    @Override
    public EmbeddedVltavaBroker brokerListProperty(String property) {
        brokerListProperty = property;
        return this;
    }

    @Override
    public EmbeddedVltavaBroker adminTimeout(int seconds) {
        adminTimeoutSeconds = seconds;
        return this;
    }

    /** Allows {@link VltavaCluster#next}, which fails single requests. */
    public EmbeddedVltavaBroker faults(boolean faults) {
        hasFaults = faults;
        return this;
    }

    /** Broker ids begin at 0, as in Spring's broker, instead of at 1. */
    public EmbeddedVltavaBroker brokerZero(boolean brokerZero) {
        hasBrokerZero = brokerZero;
        return this;
    }

    /** Starts the cluster, unless it runs. */
    @Override
    public synchronized void afterPropertiesSet() {
        if (cluster != null) {
            return;
        }

        cluster = BrokerProperties.translate(count, ports, properties).faults(hasFaults).brokerZero(hasBrokerZero).start();
        try {
            topics.forEach(topic -> cluster.createTopic(topic, partitions, count, Map.of()));
        } catch (RuntimeException error) {
            destroy();
            throw new KafkaException(error);
        }
        setSystemProperties();
    }

    synchronized void setSystemProperties() {
        System.setProperty(SPRING_EMBEDDED_KAFKA_BROKERS, cluster.bootstrapServers());
        System.setProperty(REGISTRY_URL_PROPERTY, cluster.registryUrl());
        if (!brokerListProperty.isBlank()) {
            System.setProperty(brokerListProperty, cluster.bootstrapServers());
        }
    }

    synchronized void clearFaults() {
        VltavaException unreported = unfiredFaults;
        unfiredFaults = null;
        if (unreported != null) {
            throw unreported;
        }
        if (hasFaults && cluster != null) {
            cluster.clearFaults();
        }
    }

    @Override
    public synchronized void destroy() {
        VltavaCluster running = cluster;
        cluster = null;
        try {
            if (running != null) {
                running.close();
            }
        } catch (VltavaException error) {
            unfiredFaults = error;
            throw error;
        }
    }

    /** The running cluster, with its registry, logs, failures, waits and reset. */
    public VltavaCluster getCluster() {
        VltavaCluster running = cluster;
        if (running == null) {
            throw new IllegalStateException(BROKER_NEEDED);
        }
        return running;
    }

    @Override
    public String getBrokersAsString() {
        return getCluster().bootstrapServers();
    }

    @Override
    public Set<String> getTopics() {
        return new HashSet<>(topics);
    }

    @Override
    public int getPartitionsPerTopic() {
        return partitions;
    }

    @Override
    public void addTopics(String... names) {
        throwFirst(addTopicsWithResults(names));
    }

    @Override
    public void addTopics(NewTopic... newTopics) {
        throwFirst(addTopicsWithResults(newTopics));
    }

    @Override
    public Map<String, Exception> addTopicsWithResults(String... names) {
        Assert.notNull(cluster, BROKER_NEEDED);
        return create(describe(names));
    }

    @Override
    public Map<String, Exception> addTopicsWithResults(NewTopic... newTopics) {
        Assert.notNull(cluster, BROKER_NEEDED);
        for (NewTopic topic : newTopics) {
            Assert.isTrue(!topics.contains(topic.name()), "topic already exists: " + topic);
            Assert.isTrue(topic.replicationFactor() <= count, "Embedded kafka does not support the requested replication factor: " + topic);
        }
        return create(newTopics);
    }

    private static void throwFirst(Map<String, Exception> results) {
        for (Exception error : results.values()) {
            if (error != null) {
                throw new KafkaException(error);
            }
        }
    }

    /** Uses Kafka's client, because callers inspect its exceptions, and a topic may have a replica assignment. */
    private Map<String, Exception> create(NewTopic... newTopics) {
        Map<String, Exception> results = new HashMap<>();
        try (Admin admin = Admin.create(getCluster().clientConfig())) {
            CreateTopicsOptions options = new CreateTopicsOptions().timeoutMs(adminTimeoutSeconds * 1000);
            admin.createTopics(Arrays.stream(newTopics).map(this::withOwnIds).toList(), options).values()
                .forEach((topic, created) -> results.put(topic, awaitFailure(created).orElse(null)));
        }

        // As in Spring's broker, also those that failed: the application may have created them first.
        topics.addAll(results.keySet());
        return results;
    }

    /** In a replica assignment that was written for Spring's broker, 0 stands for the last broker. */
    private NewTopic withOwnIds(NewTopic topic) {
        if (hasBrokerZero || topic.replicasAssignments() == null) {
            return topic;
        }

        Map<Integer, List<Integer>> assignments = new HashMap<>();
        topic.replicasAssignments().forEach((partition, replicas) ->
            assignments.put(partition, replicas.stream().map(id -> id == 0 ? count : id).toList()));
        return new NewTopic(topic.name(), assignments).configs(topic.configs());
    }

    @Override
    public void consumeFromAllEmbeddedTopics(Consumer<?, ?> consumer) {
        consumeFromAllEmbeddedTopics(consumer, false);
    }

    @Override
    public void consumeFromAllEmbeddedTopics(Consumer<?, ?> consumer, boolean seekToEnd) {
        consumeFromEmbeddedTopics(consumer, seekToEnd, topics.toArray(String[]::new));
    }

    @Override
    public void consumeFromAnEmbeddedTopic(Consumer<?, ?> consumer, String topic) {
        consumeFromEmbeddedTopics(consumer, false, topic);
    }

    @Override
    public void consumeFromAnEmbeddedTopic(Consumer<?, ?> consumer, boolean seekToEnd, String topic) {
        consumeFromEmbeddedTopics(consumer, seekToEnd, topic);
    }

    @Override
    public void consumeFromEmbeddedTopics(Consumer<?, ?> consumer, String... names) {
        consumeFromEmbeddedTopics(consumer, false, names);
    }

    @Override
    public void consumeFromEmbeddedTopics(Consumer<?, ?> consumer, boolean seekToEnd, String... names) {
        List<String> unknown = Arrays.stream(names).filter(name -> !topics.contains(name)).toList();
        Assert.state(unknown.isEmpty(), "topic(s):'" + unknown + "' are not in embedded topic list");

        // A consumer keeps its partitions during an incremental rebalance, so they do not show that it has ended.
        AssignmentListener listener = new AssignmentListener();
        listener.isCurrent = consumer.subscription().containsAll(List.of(names));
        consumer.subscribe(List.of(names), listener);

        long deadline = System.nanoTime() + ASSIGNMENT_TIMEOUT.toNanos();
        // The first poll also gives up the partitions of an earlier subscription.
        do {
            if (System.nanoTime() - deadline > 0) {
                throw new IllegalStateException("Failed to be assigned partitions from the embedded topics " + List.of(names)
                    + " within " + ASSIGNMENT_TIMEOUT.toSeconds() + " s: another member of its group may have them all");
            }
            consumer.poll(Duration.ofMillis(10));
        } while (!listener.isCurrent
            || consumer.assignment().stream().noneMatch(partition -> List.of(names).contains(partition.topic())));

        Set<TopicPartition> assigned = consumer.assignment();
        if (seekToEnd) {
            consumer.seekToEnd(assigned);
        } else {
            consumer.seekToBeginning(assigned);
        }
        // A seek is lazy: without this, the end would be looked up after the test has produced.
        assigned.forEach(consumer::position);
    }

    /** Called only within {@code poll}, on the caller's thread. */
    private static final class AssignmentListener implements ConsumerRebalanceListener {
        private boolean isCurrent;

        @Override
        public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
            isCurrent |= !partitions.isEmpty();
        }

        @Override
        public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
        }
    }

    private NewTopic[] describe(String... names) {
        return Arrays.stream(names).distinct().map(name -> new NewTopic(name, partitions, (short) count)).toArray(NewTopic[]::new);
    }

    private static Optional<Exception> awaitFailure(KafkaFuture<Void> future) {
        try {
            future.get();
            return Optional.empty();
        } catch (ExecutionException error) {
            return Optional.of(error);
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
            return Optional.of(error);
        }
    }
}
