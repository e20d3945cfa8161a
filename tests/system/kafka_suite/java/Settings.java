package shim;

import java.net.InetAddress;
import java.util.*;
import java.util.stream.Collectors;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.security.auth.*;
import org.apache.kafka.common.utils.Time;

/**
 * Turns a test's KafkaConfig into the properties of a node. Listeners get fixed ports, and a
 * broker gets one more listener for {@link Queries}. A test that needs a Java plug-in, or names a
 * host other than this one, is skipped.
 */
final class Settings {
    static final String LISTENER = "SHIM", USER = "shim";
    private static final String BUILDER = "principal.builder.class";
    private static final String AUTHORIZER = "authorizer.class.name";
    private static final String OAUTH_PACKAGE = "org.apache.kafka.common.security.oauthbearer.";
    private static final String LOCAL = ".*://(localhost|127\\.0\\.0\\.1|0\\.0\\.0\\.0|):\\d+\\s*";
    private static final List<String> PLUGIN_SUFFIXES = List.of(
        "metric.reporters", "kafka.metrics.reporters", "create.topic.policy.class.name",
        "alter.config.policy.class.name", "client.quota.callback.class",
        "remote.log.storage.manager.class.name", "config.providers", "security.providers",
        "callback.handler.class", "sasl.login.class", "." + BUILDER);

    final Map<String, String> values = new TreeMap<>();
    final List<Relay> relays = new ArrayList<>();
    private final NodeProcess node;
    private final List<String> listeners = new ArrayList<>();
    private final Map<String, String> advertised = new LinkedHashMap<>();
    private final Map<String, String> protocols = new TreeMap<>();

    Settings(NodeProcess node) throws Exception {
        this.node = node;
        if (node.shared.time() != Time.SYSTEM) throw Skip.because("internals: a mock clock");
        node.config.originals().forEach((key, value) -> {
            if (value != null) values.put(key, format(value));
        });
        // The SCRAM tests name an authorizer, and a principal that it allows everything.
        if (values.getOrDefault(BUILDER, "").endsWith("ReturningAuthorized")) {
            values.keySet().removeAll(Set.of(BUILDER, AUTHORIZER));
        }
        values.forEach((key, value) -> {
            if (isPlugin(key, value)) throw Skip.because("a Java plug-in: " + key);
        });
        KafkaPrincipalBuilder builder = takePrincipalBuilder();
        setListeners(builder);
        setVoters();
        allowUnsecuredTokens();
        if (node.hasAuthorizer()) {
            String users = "User:" + USER + (builder == null ? "" : ";User:ANONYMOUS");
            values.merge("super.users", users, (old, own) -> old.isBlank() ? own : old + ";" + own);
        }
        // The tests format only the metadata directory of a controller.
        if (!node.isBroker && !values.containsKey("log.dirs") && !values.containsKey("log.dir")) {
            values.put("log.dirs", values.get("metadata.log.dir"));
        }
        // Vltava always persists share state, so its topic has to fit a single broker.
        if ("".equals(values.get("group.share.persister.class.name"))) {
            for (String key : List.of("replication.factor", "min.isr", "num.partitions")) {
                values.putIfAbsent("share.coordinator.state.topic." + key, "1");
            }
        }
        setKafkasDefaults();
    }

    /** The tests expect these values, where Vltava's own defaults are safer. */
    private void setKafkasDefaults() {
        values.putIfAbsent("min.insync.replicas", "1");
        // A broker's own factor would override the controller's for the topics that it creates.
        if (!node.isBroker || node.isCombined) {
            values.putIfAbsent("default.replication.factor", "1");
            values.putIfAbsent("vltava.topic.undelete.ms", "0");
        }
        if (!node.isBroker) return;

        values.putIfAbsent("offsets.retention.minutes", "10080");
        values.putIfAbsent("offsets.topic.replication.factor", "3");
        for (String topic : List.of("transaction.state.log", "share.coordinator.state.topic")) {
            values.putIfAbsent(topic + ".replication.factor", "3");
            values.putIfAbsent(topic + ".min.isr", "2");
        }
    }

    private static String format(Object value) {
        if (value instanceof Password password) return password.value();
        if (value instanceof Class<?> type) return type.getName();
        if (value instanceof Collection<?> list) {
            return list.stream().map(Object::toString).collect(Collectors.joining(","));
        }
        return value.toString();
    }

    private static boolean isPlugin(String key, String value) {
        if (value.isBlank() || value.startsWith(OAUTH_PACKAGE)) return false;
        if (key.equals(AUTHORIZER)) {
            return !value.equals("org.apache.kafka.metadata.authorizer.StandardAuthorizer");
        }
        if (key.endsWith(".assignors") || key.equals("replica.selector.class")) {
            return value.matches(".*(Test|Custom).*");
        }
        return PLUGIN_SUFFIXES.stream().anyMatch(key::endsWith);
    }

    /** Returns the builder if a {@link Relay} can replace it, and null if none is needed. */
    private KafkaPrincipalBuilder takePrincipalBuilder() throws ReflectiveOperationException {
        String name = values.remove(BUILDER);
        if (name == null || name.endsWith(".DefaultKafkaPrincipalBuilder")) return null;
        if (!name.contains("AuthorizerIntegrationTest") || name.contains("Group")) {
            throw Skip.because("a Java plug-in: " + BUILDER);
        }
        return (KafkaPrincipalBuilder) Class.forName(name).getConstructor().newInstance();
    }

    private static List<String> split(String list) {
        return Arrays.stream(list.split(",")).map(String::trim).filter(s -> !s.isEmpty()).toList();
    }

    private static String nameOf(String entry) {
        return entry.substring(0, entry.indexOf(':')).trim().toUpperCase(Locale.ROOT);
    }

    private static String afterLastColon(String entry) {
        return entry.substring(entry.lastIndexOf(':') + 1).trim();
    }

    private void setListeners(KafkaPrincipalBuilder builder) {
        String bound = values.get("listeners");
        String published = values.getOrDefault("advertised.listeners", "");
        for (String entry : split(bound + "," + published)) {
            if (!entry.matches(LOCAL)) throw Skip.because("names another host: " + entry);
        }
        for (String entry : split(node.config.getString("listener.security.protocol.map"))) {
            protocols.put(nameOf(entry), afterLastColon(entry));
        }
        node.controllerListeners().forEach(name -> protocols.putIfAbsent(name, "PLAINTEXT"));
        for (String entry : split(bound)) {
            String name = nameOf(entry);
            int port = Integer.parseInt(afterLastColon(entry));
            if (port > 0) node.ports.set(name, port);
            if (node.controllerListeners().contains(name)) listeners.add(address(name, name));
            else if (builder == null) addBrokerListener(name, name);
            else addRelayedListener(name, builder);
        }
        for (String entry : split(published)) {
            if (!entry.endsWith(":0")) advertised.put(nameOf(entry), entry);
        }
        if (node.isBroker) {
            addBrokerListener(LISTENER, LISTENER);
            requirePlain(LISTENER, USER);
            values.put("advertised.listeners", String.join(",", advertised.values()));
        }
        values.put("listeners", String.join(",", listeners));
        values.put("listener.security.protocol.map", format(protocols.entrySet().stream()
            .map(entry -> entry.getKey() + ":" + entry.getValue()).toList()));
    }

    private String address(String name, String portName) {
        return name + "://localhost:" + node.ports.port(portName);
    }

    private void addBrokerListener(String name, String boundPortName) {
        advertised.put(name, address(name, name));
        listeners.add(address(name, boundPortName));
    }

    private void addRelayedListener(String name, KafkaPrincipalBuilder builder) {
        var context = new PlaintextAuthenticationContext(InetAddress.getLoopbackAddress(), name);
        String user = builder.build(context).getName(), target = name + "-relayed";
        addBrokerListener(name, target);
        requirePlain(name, user);
        relays.add(new Relay(node.ports.port(name), node.ports.port(target), user));
        if (name.equals(node.config.interBrokerListenerName().value())) {
            values.put("inter.broker.listener.name", LISTENER);
            values.put("sasl.mechanism.inter.broker.protocol", "PLAIN");
        }
    }

    private void requirePlain(String listener, String user) {
        String prefix = "listener.name." + listener.toLowerCase(Locale.ROOT);
        protocols.put(listener, "SASL_PLAINTEXT");
        values.put(prefix + ".sasl.enabled.mechanisms", "PLAIN");
        values.put(prefix + ".plain.sasl.jaas.config", String.format(
            "org.apache.kafka.common.security.plain.PlainLoginModule required"
                + " username=\"%1$s\" password=\"%2$s\" user_%1$s=\"%2$s\";", user, Wire.PASSWORD));
    }

    /** Kafka accepts unsigned tokens by default, and Vltava only if the class is named. */
    private void allowUnsecuredTokens() {
        if (!values.getOrDefault("sasl.enabled.mechanisms", "").contains("OAUTHBEARER")) return;
        protocols.forEach((name, protocol) -> {
            if (!protocol.startsWith("SASL") || name.equals(LISTENER)) return;
            values.putIfAbsent("listener.name." + name.toLowerCase(Locale.ROOT)
                    + ".oauthbearer.sasl.server.callback.handler.class",
                OAUTH_PACKAGE + "internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler");
        });
        // A single Kafka broker starts without a token for other brokers, and Vltava does not.
        if (values.values().stream().anyMatch(v -> v.endsWith("OAuthBearerLoginModule required ;"))) {
            values.put("inter.broker.listener.name", LISTENER);
            values.put("sasl.mechanism.inter.broker.protocol", "PLAIN");
        }
    }

    /** Some tests give the voters port 0, and pass the real ports in memory. */
    private void setVoters() throws Exception {
        if (!values.getOrDefault("controller.quorum.voters", "").endsWith(":0")) return;
        List<String> voters = new ArrayList<>();
        if (node.isBroker) {
            node.shared.controllerQuorumVotersFuture().get()
                .forEach((id, address) -> voters.add(id + "@localhost:" + address.getPort()));
        } else {
            voters.add(node.id + "@localhost:" + node.controllerPort());
        }
        values.put("controller.quorum.voters", String.join(",", voters));
    }
}
