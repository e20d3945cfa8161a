package vltava.testing.spring;

import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.IntStream;
import org.springframework.util.Assert;
import vltava.testing.VltavaCluster;

/** Translates the ports and properties that tests give to Spring's embedded broker. */
final class BrokerProperties {
    /** Spring's KRaft broker calls its listener EXTERNAL. */
    private static final Pattern LOCAL_LISTENER =
        Pattern.compile("(?:PLAINTEXT|EXTERNAL)://(?:localhost|127\\.0\\.0\\.1|0\\.0\\.0\\.0|):(\\d{1,5})");
    private static final String PROTOCOLS = "listener.security.protocol.map";
    /** Between the brokers, if only the first has a given port, as with {@code vltava dev --port}. */
    private static final int PORT_DISTANCE = 3;

    private BrokerProperties() {
    }

    static VltavaCluster.Builder translate(int count, int[] ports, Map<String, String> properties) {
        Map<String, String> configs = new HashMap<>(properties);
        // Each node has a directory of its own, as in Spring's broker.
        configs.remove("log.dir");
        configs.remove("log.dirs");
        if (Arrays.stream(configs.getOrDefault(PROTOCOLS, "").split(",")).allMatch(pair -> pair.strip().endsWith(":PLAINTEXT"))) {
            configs.remove(PROTOCOLS);
        }

        String listeners = configs.remove("listeners");
        String legacyPort = configs.remove("port");
        boolean hasPorts = Arrays.stream(ports).anyMatch(port -> port != 0);
        if (!hasPorts && listeners == null && legacyPort != null) {
            listeners = "PLAINTEXT://:" + legacyPort.strip();
        }
        int first = listeners == null ? 0 : listenerPort(listeners);

        VltavaCluster.Builder builder = VltavaCluster.builder().nodes(count);
        configs.forEach(builder::config);
        if (hasPorts) {
            Assert.isTrue(ports.length == count, "A port must be provided for each instance [" + count + "], provided: "
                + Arrays.toString(ports) + ", use 0 for a random port");
            builder.ports(ports);
        } else if (first != 0) {
            builder.ports(IntStream.range(0, count).map(index -> first + PORT_DISTANCE * index).toArray());
        }
        return builder;
    }

    private static int listenerPort(String listeners) {
        List<String> forClients = Arrays.stream(listeners.split(","))
            .map(String::strip)
            .filter(listener -> !listener.startsWith("CONTROLLER://"))
            .toList();

        Matcher matcher = LOCAL_LISTENER.matcher(String.join(",", forClients));
        if (!matcher.matches()) {
            throw new IllegalArgumentException("Invalid listeners '" + listeners + "': the embedded broker has one "
                + "listener for clients, PLAINTEXT://localhost:PORT");
        }
        return Integer.parseInt(matcher.group(1));
    }
}
