import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Properties;
import java.util.Scanner;
import org.apache.kafka.clients.consumer.ConsumerConfig;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyQueryMetadata;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StoreQueryParameters;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.kstream.StreamJoined;
import org.apache.kafka.streams.state.QueryableStoreTypes;

/**
 * One instance of a Kafka Streams application, for `tests/system/faults/streams-rounds`: counts the numbers of `left` by
 * their rest to 20 into `counts`, and joins `left` with `right` by the number into `joined`.
 * With the setting `topology=bank` it posts transfers instead.
 *
 * <p>Arguments: bootstrap servers, state directory, port of `application.server`, then key=value settings.
 * It prints `state NEW MS` at each change of state, with the milliseconds since the start, and answers lines
 * of its input: `who KEY` where the count of a key is kept, `ask KEY` what it is, `stop` ends it.
 */
public class Streams {
    public static void main(String[] args) throws Exception {
        var began = Instant.now();
        var p = new Properties();
        p.put("bootstrap.servers", args[0]);
        p.put("state.dir", args[1]);
        p.put("application.server", "localhost:" + args[2]);
        p.put("application.id", "rounds");
        p.put("group.protocol", "streams");
        p.put("processing.guarantee", "exactly_once_v2");
        p.put("commit.interval.ms", 200);
        p.put("replication.factor", -1);
        p.put(StreamsConfig.consumerPrefix(ConsumerConfig.AUTO_OFFSET_RESET_CONFIG), "earliest");
        for (int i = 3; i < args.length; i++) p.put(args[i].split("=", 2)[0], args[i].split("=", 2)[1]);

        var builder = new StreamsBuilder();
        if ("bank".equals(p.remove("topology"))) bank(builder);
        else countAndJoin(builder);

        var app = new KafkaStreams(builder.build(), p);
        app.setStateListener((now, before) ->
            say("state " + now + " " + Duration.between(began, Instant.now()).toMillis()));
        app.setUncaughtExceptionHandler(e -> {
            say("failed " + e);
            return org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler
                .StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
        });
        app.start();
        var in = new Scanner(System.in);
        while (in.hasNextLine()) {
            var words = in.nextLine().split(" ");
            if (words[0].equals("stop")) break;
            say(answer(app, words[0], words[1]));
        }
        app.close(Duration.ofSeconds(30));
        say("closed");
    }

    static void countAndJoin(StreamsBuilder builder) {
        var text = Serdes.String();
        var left = builder.stream("left", Consumed.with(Serdes.ByteArray(), text));
        left.groupBy((k, v) -> "" + Integer.parseInt(v) % 20, Grouped.with(text, text))
            .count(Materialized.as("counts"))
            .toStream().mapValues(n -> "" + n).to("counts", Produced.with(text, text));
        var right = builder.stream("right", Consumed.with(Serdes.ByteArray(), text)).selectKey((k, v) -> v);
        left.selectKey((k, v) -> v)
            .join(right, (a, b) -> a + b, JoinWindows.ofTimeDifferenceWithNoGrace(Duration.ofHours(12)),
                StreamJoined.with(text, text, text))
            .to("joined", Produced.with(text, text));
    }

    /** Posts each `NUMBER FROM TO CENTS` of `transfers` to two `balances`, and copies it to `applied`. */
    static void bank(StreamsBuilder builder) {
        var text = Serdes.String();
        var transfers = builder.stream("transfers", Consumed.with(text, text));
        transfers.to("applied", Produced.with(text, text));
        transfers.mapValues(line -> line.split(" "))
            .flatMap((k, v) -> List.of(KeyValue.pair(v[1], "-" + v[3]), KeyValue.pair(v[2], v[3])))
            .groupByKey(Grouped.with(text, text))
            .reduce((a, b) -> "" + (Long.parseLong(a) + Long.parseLong(b)), Materialized.as("balances"))
            .toStream().to("balances", Produced.with(text, text));
    }

    static String answer(KafkaStreams app, String what, String key) {
        try {
            KeyQueryMetadata at = app.queryMetadataForKey("counts", key, Serdes.String().serializer());
            if (what.equals("who")) return "who " + at.activeHost().port() + " " + at.standbyHosts().size();
            var store = app.store(StoreQueryParameters.fromNameAndType("counts",
                QueryableStoreTypes.<String, Long>keyValueStore()));
            return "count " + store.get(key);
        } catch (RuntimeException e) {
            return "error " + e;
        }
    }

    static synchronized void say(String line) {
        System.out.println(line);
        System.out.flush();
    }
}
