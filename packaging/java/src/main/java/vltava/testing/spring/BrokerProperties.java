package vltava.testing.spring;

import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import vltava.testing.VltavaCluster;

/** Translates the ports and properties that tests give to Spring's embedded broker. */
final class BrokerProperties {
    private static final Pattern LOCAL_LISTENER = Pattern.compile("PLAINTEXT://(?:localhost|127\\.0\\.0\\.1|0\\.0\\.0\\.0|):(\\d{1,5})");
    /** {@code vltava dev} gives each node three adjacent ports. */
    private static final int PORTS_PER_NODE = 3;

    private BrokerProperties() {
    }

    static VltavaCluster.Builder translate(int count, int[] ports, Map<String, String> properties) {
        Map<String, String> configs = new HashMap<>(properties);
        // Each node has a directory of its own, as in Spring's broker.
        configs.remove("log.dir");
        configs.remove("log.dirs");

        String listeners = configs.remove("listeners");
        String legacyPort = configs.remove("port");
        int port = firstPort(count, ports);
        if (port == 0 && listeners == null && legacyPort != null) {
            listeners = "PLAINTEXT://:" + legacyPort.strip();
        }
        if (listeners != null) {
            int listenerPort = listenerPort(listeners);
            port = port == 0 ? listenerPort : port;
        }

        VltavaCluster.Builder builder = VltavaCluster.builder().nodes(count);
        configs.forEach(builder::config);
        return port == 0 ? builder : builder.port(port);
    }

    private static int firstPort(int count, int[] ports) {
        if (Arrays.stream(ports).allMatch(port -> port == 0)) {
            return 0;
        }

        int[] possible = new int[count];
        Arrays.setAll(possible, index -> ports[0] + PORTS_PER_NODE * index);
        if (!Arrays.equals(ports, possible)) {
            throw new IllegalArgumentException("Invalid ports " + Arrays.toString(ports) + ": give 0 for free ports, or "
                + "one for each broker, " + PORTS_PER_NODE + " apart, such as " + Arrays.toString(possible));
        }
        return ports[0];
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
