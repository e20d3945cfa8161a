import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.*;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.Metric;
import org.apache.kafka.common.MetricName;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.serialization.*;

/**
 * Producers at a fixed rate and one consumer. One JVM serves all brokers, so that its own compiler
 * favours none. Commands on standard input, with tabs between the words:
 *
 * <pre>
 * open ID KEY=VALUE...        creates the topic and the clients; prints "ok"
 * run ID RATE LEAD SECONDS    prints "begin" after LEAD seconds, "end" SECONDS later, then the result;
 *                             a RATE of 0 is a closed loop
 * close ID                    closes the clients and deletes the topic; prints "ok"
 * </pre>
 *
 * Keys that begin with "client.", "producer.", "consumer." or "topic." are Kafka's configs.
 */
public class Load {
    static final int VALUE_BYTES = 1024;
    static final int PEAK_RATE_MAX = 1_000_000;
    static final long SECOND = 1_000_000_000L;
    static final List<byte[]> VALUES = values();

    public static void main(String[] args) throws Exception {
        Map<String, Session> sessions = new HashMap<>();
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
        try {
            for (String line; (line = in.readLine()) != null; ) {
                String[] words = line.split("\t");
                switch (words[0]) {
                    case "open" -> sessions.put(words[1], new Session(words));
                    case "close" -> sessions.remove(words[1]).close();
                    default -> sessions.get(words[1]).run(Integer.parseInt(words[2]),
                        Double.parseDouble(words[3]), Double.parseDouble(words[4]));
                }
                if (!words[0].equals("run")) System.out.println("ok");
            }
        } catch (Exception e) {
            e.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    /** JSON events. A repeated text would make every codec look free. */
    static List<byte[]> values() {
        Random random = new Random(1);
        String[] actions = {"view", "search", "add_to_cart", "checkout", "sign_in", "review"};
        List<byte[]> all = new ArrayList<>();
        while (all.size() < 4096) {
            StringBuilder text = new StringBuilder();
            while (text.length() < VALUE_BYTES) {
                text.append(String.format("{\"user\":%d,\"action\":\"%s\",\"item\":\"sku-%05d\",\"price\":%d.99},",
                    random.nextInt(1_000_000), actions[random.nextInt(actions.length)],
                    random.nextInt(50_000), random.nextInt(200)));
            }
            all.add(Arrays.copyOf(text.toString().getBytes(), VALUE_BYTES));
        }
        return all;
    }

    static class Session {
        final Map<String, String> settings = new HashMap<>();
        final String topic;
        final List<KafkaProducer<byte[], byte[]>> producers = new ArrayList<>();
        final AtomicLong sent = new AtomicLong(), received = new AtomicLong();
        final AtomicReference<Exception> failure = new AtomicReference<>();
        final Thread consumer = new Thread(this::consume);
        volatile boolean closing;
        volatile Map<MetricName, ? extends Metric> consumerMetrics = Map.of();
        /** Latencies in ns of the records that were due from `begin` on. Guarded by this. */
        long[] latencies = new long[0];
        int count;
        long begin = Long.MAX_VALUE;

        Session(String[] words) throws Exception {
            for (String word : Arrays.copyOfRange(words, 2, words.length)) {
                settings.put(word.split("=", 2)[0], word.split("=", 2)[1]);
            }
            topic = settings.get("name");
            try (Admin admin = admin()) {
                prepare(admin);
            }
            for (int n = 0; n < number("producers"); n++) {
                Map<String, Object> config = client("producer.");
                if (number("commit.ms") > 0) config.put("transactional.id", topic + "-" + n);
                producers.add(new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer()));
                if (number("commit.ms") > 0) producers.get(n).initTransactions();
                producers.get(n).partitionsFor(topic);
            }
            consumer.start();
            send(100, System.nanoTime(), SECOND);
            if (!drain(90)) throw new IllegalStateException("the consumer did not get the first records");
        }

        int number(String key) {
            return Integer.parseInt(settings.get(key));
        }

        Map<String, String> under(String prefix) {
            Map<String, String> found = new HashMap<>();
            settings.forEach((key, value) -> {
                if (key.startsWith(prefix)) found.put(key.substring(prefix.length()), value);
            });
            return found;
        }

        Map<String, Object> client(String prefix) {
            Map<String, Object> config = new HashMap<>(under("client."));
            config.putAll(under(prefix));
            return config;
        }

        Admin admin() {
            return Admin.create(Map.of("bootstrap.servers", settings.get("admin")));
        }

        void prepare(Admin admin) throws Exception {
            NewTopic created = new NewTopic(topic, number("partitions"), (short) number("replicas"));
            admin.createTopics(List.of(created.configs(under("topic.")))).all().get();
            if (number("share") > 0) {
                AlterConfigOp earliest = new AlterConfigOp(
                    new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET);
                admin.incrementalAlterConfigs(
                    Map.of(new ConfigResource(ConfigResource.Type.GROUP, topic), List.of(earliest))).all().get();
            }
            List<AclBinding> acls = new ArrayList<>();
            for (int n = 0; n < number("acls"); n++) {
                ResourceType type = n == 0 ? ResourceType.GROUP : ResourceType.TOPIC;
                acls.add(new AclBinding(new ResourcePattern(type, topic, PatternType.LITERAL),
                    new AccessControlEntry(n < 2 ? settings.get("principal") : "User:other-" + n, "*",
                        AclOperation.ALL, AclPermissionType.ALLOW)));
            }
            admin.createAcls(acls).all().get();
            // Both brokers apply ACLs and group configs a moment after they have answered.
            Thread.sleep(500);
            // A batch that arrives before its leader is ready can be overtaken by the next (KAFKA-15591).
            Map<TopicPartition, OffsetSpec> ends = new HashMap<>();
            for (int n = 0; n < number("partitions"); n++) ends.put(new TopicPartition(topic, n), OffsetSpec.latest());
            admin.listOffsets(ends).all().get();
        }

        void consume() {
            Map<String, Object> config = client("consumer.");
            config.put("group.id", topic);
            ByteArrayDeserializer bytes = new ByteArrayDeserializer();
            Duration wait = Duration.ofMillis(200);
            try {
                if (number("share") > 0) {
                    try (var member = new KafkaShareConsumer<>(config, bytes, bytes)) {
                        member.subscribe(List.of(topic));
                        while (!closing) record(member.poll(wait));
                    }
                } else {
                    config.put("auto.offset.reset", "earliest");
                    try (var member = new KafkaConsumer<>(config, bytes, bytes)) {
                        consumerMetrics = member.metrics();
                        member.subscribe(List.of(topic));
                        while (!closing) record(member.poll(wait));
                    }
                }
            } catch (Exception e) {
                failure.compareAndSet(null, e);
            }
        }

        synchronized void record(ConsumerRecords<byte[], byte[]> records) {
            long now = System.nanoTime();
            for (ConsumerRecord<byte[], byte[]> record : records) {
                long due = ByteBuffer.wrap(record.value()).getLong();
                if (due >= begin && count < latencies.length) latencies[count++] = now - due;
            }
            received.addAndGet(records.count());
        }

        List<Thread> start(int rate, long start, long length) {
            List<Thread> threads = new ArrayList<>();
            for (int n = 0; n < producers.size(); n++) {
                int number = n;
                threads.add(new Thread(() -> {
                    try {
                        produce(number, rate == 0 ? 0 : (double) SECOND / rate, start, start + length);
                    } catch (Exception e) {
                        failure.compareAndSet(null, e);
                    }
                }));
                threads.get(n).start();
            }
            return threads;
        }

        void send(int rate, long start, long length) throws InterruptedException {
            for (Thread thread : start(rate, start, length)) thread.join();
        }

        /** A record carries the time at which it was due, so that a blocked producer hides no latency. */
        void produce(int number, double interval, long start, long end) {
            KafkaProducer<byte[], byte[]> producer = producers.get(number);
            Random random = ThreadLocalRandom.current();
            long commitEvery = number("commit.ms") * 1_000_000L, commitAt = start + commitEvery;
            boolean keyed = number("keyed") > 0;
            int written = number("written"), valueBytes = number("value.bytes");
            Callback done = (metadata, e) -> failure.compareAndSet(null, e);
            if (commitEvery > 0) producer.beginTransaction();
            for (long n = number; ; n += producers.size()) {
                long due = interval == 0 ? System.nanoTime() : start + (long) (n * interval);
                if (due >= end) break;
                // Sleeping for each record would cost the cores that the broker shares.
                while (System.nanoTime() < due) LockSupport.parkNanos(Math.max(due - System.nanoTime(), 1_000_000));
                byte[] value = Arrays.copyOf(VALUES.get(random.nextInt(VALUES.size())), valueBytes);
                ByteBuffer.wrap(value).putLong(due);
                byte[] key = keyed ? ("user-" + random.nextInt(1_000_000)).getBytes() : null;
                Integer partition = written > 0 ? random.nextInt(written) : null;
                producer.send(new ProducerRecord<>(topic, partition, key, value), done);
                sent.incrementAndGet();
                if (commitEvery > 0 && System.nanoTime() >= commitAt) {
                    commitAt = System.nanoTime() + commitEvery;
                    producer.commitTransaction();
                    producer.beginTransaction();
                }
            }
            if (commitEvery > 0) producer.commitTransaction(); else producer.flush();
        }

        boolean drain(int seconds) throws Exception {
            long until = System.nanoTime() + seconds * SECOND;
            while (received.get() < sent.get() && failure.get() == null && System.nanoTime() < until) Thread.sleep(5);
            if (failure.get() != null) throw failure.get();
            return received.get() >= sent.get();
        }

        void run(int rate, double lead, double seconds) throws Exception {
            long start = System.nanoTime(), from = start + (long) (lead * SECOND), to = from + (long) (seconds * SECOND);
            synchronized (this) {
                latencies = new long[(int) ((rate == 0 ? PEAK_RATE_MAX : rate) * seconds) + producers.size()];
                count = 0;
                begin = from;
            }
            List<Thread> threads = start(rate, start, to - start);
            TimeUnit.NANOSECONDS.sleep(from - System.nanoTime());
            long before = received.get();
            double[] first = totals();
            System.out.println("begin");
            TimeUnit.NANOSECONDS.sleep(to - System.nanoTime());
            long delivered = received.get() - before;
            System.out.println("end");
            double[] last = totals();
            for (Thread thread : threads) thread.join();
            if (!drain(120)) throw new IllegalStateException(sent + " records sent, " + received + " received");
            synchronized (this) {
                Arrays.sort(latencies, 0, count);
                System.out.printf(Locale.ROOT, "{\"rate\": %.1f, \"p50\": %.3f, \"p99\": %.3f, \"p999\": %.3f, "
                    + "\"requests\": %.1f, \"bytes\": %.1f, \"fetches\": %.1f, \"batch_bytes\": %.1f}%n",
                    delivered / seconds, millis(0.5), millis(0.99), millis(0.999),
                    (last[0] - first[0]) / seconds, (last[1] - first[1]) / seconds, (last[2] - first[2]) / seconds,
                    produced("producer-metrics", "batch-size-avg") / producers.size());
            }
        }

        /** Requests, bytes of batches, and fetches so far. */
        double[] totals() {
            return new double[] {produced("producer-metrics", "request-total"), produced("producer-topic-metrics", "byte-total"),
                sum(consumerMetrics, "consumer-fetch-manager-metrics", "fetch-total")};
        }

        double produced(String group, String name) {
            return producers.stream().mapToDouble(producer -> sum(producer.metrics(), group, name)).sum();
        }

        static double sum(Map<MetricName, ? extends Metric> metrics, String group, String name) {
            return metrics.values().stream().filter(m -> m.metricName().group().equals(group) && m.metricName().name().equals(name))
                .mapToDouble(m -> (Double) m.metricValue()).sum();
        }

        double millis(double quantile) {
            return latencies[(int) ((count - 1) * quantile)] / 1e6;
        }

        void close() throws Exception {
            closing = true;
            producers.forEach(KafkaProducer::close);
            consumer.join();
            try (Admin admin = admin()) {
                admin.deleteTopics(List.of(topic)).all().get();
            }
        }
    }
}
