package vltava.testing;

import com.grack.nanojson.JsonObject;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/** A cluster on loopback ports. It ends with {@link #close()}, or with the JVM. Failures are {@link VltavaException}s. */
public final class VltavaCluster implements AutoCloseable {
    public record Node(int id, String bootstrapServer, Path logFile) {
    }

    public record User(String mechanism, String password) {
    }

    private final Control control;
    private final JsonObject ready;

    private VltavaCluster(Control control, JsonObject ready) {
        this.control = control;
        this.ready = ready;
    }

    public static Builder builder() {
        return new Builder();
    }

    /** The value for a client's {@code bootstrap.servers}. */
    public String bootstrapServers() {
        return ready.getString("bootstrapServers");
    }

    public String registryUrl() {
        return ready.getString("registryUrl");
    }

    public String consoleUrl() {
        return ready.getString("consoleUrl");
    }

    public Path directory() {
        return Path.of(ready.getString("directory"));
    }

    public List<Node> nodes() {
        return ready.getArray("nodes").stream()
            .map(JsonObject.class::cast)
            .map(node -> new Node(node.getInt("id"), node.getString("bootstrapServer"), Path.of(node.getString("logFile"))))
            .toList();
    }

    /** A new, mutable map with {@code bootstrap.servers} and, in a secure cluster, the super user's credentials. */
    public Map<String, Object> clientConfig() {
        Map<String, Object> config = new HashMap<>(ready.getObject("clientConfig"));
        config.put("bootstrap.servers", bootstrapServers());
        return config;
    }

    /** The credentials of each user, by name. */
    public Map<String, User> users() {
        JsonObject described = ready.getObject("users");
        Map<String, User> users = new HashMap<>();
        for (String name : described.keySet()) {
            JsonObject user = described.getObject(name);
            users.put(name, new User(user.getString("mechanism"), user.getString("password")));
        }
        return users;
    }

    /** Creates a topic with the broker's defaults, and returns when every partition has a leader. */
    public void createTopic(String name) {
        control.request("createTopic", Map.of("name", name));
    }

    public void createTopic(String name, int partitions) {
        control.request("createTopic", Map.of("name", name, "partitions", partitions));
    }

    public void createTopic(String name, int partitions, int replicationFactor, Map<String, String> configs) {
        control.request("createTopic",
            Map.of("name", name, "partitions", partitions, "replicationFactor", replicationFactor, "configs", configs));
    }

    /** The id of the node that leads the partition. */
    public int leader(String topic, int partition) {
        return control.request("leader", Map.of("topic", topic, "partition", partition)).getInt("node");
    }

    /** Shuts the node down cleanly. */
    public void stop(int node) {
        control.request("stop", Map.of("node", node));
    }

    /** Ends the node with SIGKILL. */
    public void kill(int node) {
        control.request("kill", Map.of("node", node));
    }

    /** Freezes the node: its connections stay open, and it does not respond. */
    public void pause(int node) {
        control.request("pause", Map.of("node", node));
    }

    /** Lets a paused node continue. */
    public void resume(int node) {
        control.request("resume", Map.of("node", node));
    }

    /**
     * Starts a running, stopped or killed node again. Returns when it is ready, or at once if it must wait for a majority
     * of the controllers.
     */
    public void restart(int node) {
        control.request("restart", Map.of("node", node));
    }

    /** The next requests of an API, such as {@code Produce}, to give them a fault. It needs {@link Builder#faults}. */
    public Requests next(String api) {
        return new Requests(control, api);
    }

    /** Ends all faults, and throws if one has never fired. */
    public void clearFaults() {
        if (!control.isClosed()) {
            control.request("clearFaults", Map.of());
        }
    }

    /** Waits up to 30 s until the group is stable and has all partitions of its topics. */
    public void awaitAssigned(String group) {
        control.request("awaitAssigned", Map.of("group", group));
    }

    /** Waits until the group is stable, with all partitions and with exactly so many members. */
    public void awaitAssigned(String group, int members, Duration timeout) {
        control.request("awaitAssigned", Map.of("group", group, "members", members, "timeoutMs", timeout.toMillis()));
    }

    /** Waits up to 30 s until the group has committed all present records of these topics, or else of its own. */
    public void awaitCaughtUp(String group, String... topics) {
        control.request("awaitCaughtUp", Map.of("group", group, "topics", List.of(topics)));
    }

    public void awaitCaughtUp(String group, Duration timeout, String... topics) {
        control.request("awaitCaughtUp", Map.of("group", group, "topics", List.of(topics), "timeoutMs", timeout.toMillis()));
    }

    /** Returns when only the last record of each key is left. */
    public void compact(String topic) {
        control.request("compact", Map.of("topic", topic));
    }

    /** Deletes the topic's records, as if their retention time had passed. */
    public void expire(String topic) {
        control.request("expire", Map.of("topic", topic));
    }

    /** Removes all records, empty groups and faults, and brings all nodes back. Topics and schemas stay. */
    public void reset() {
        control.request("reset", Map.of());
    }

    /** The last lines of each node's log, or the reason why there are none. */
    public String logs() {
        // A test that has timed out may have left its thread interrupted.
        boolean wasInterrupted = Thread.interrupted();
        try {
            String logs = control.request("logs", Map.of()).getString("logs");
            return control.notes() + logs;
        } catch (VltavaException error) {
            return error.getMessage();
        } finally {
            if (wasInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    /** Ends all nodes, and removes the temporary directory. Then throws if a fault has never fired. */
    @Override
    public void close() {
        control.close();
    }

    public static final class Builder {
        private final Map<String, Object> options = new LinkedHashMap<>();
        private final Map<String, String> configs = new LinkedHashMap<>();
        private final List<String> topics = new ArrayList<>();
        private final Map<String, Boolean> switches = new LinkedHashMap<>();
        private int[] ports = {};

        private Builder() {
        }

        /** The number of nodes; by default 1. */
        public Builder nodes(int count) {
            options.put("nodes", count);
            return this;
        }

        /** Topics to create, with the broker's defaults. */
        public Builder topics(String... names) {
            topics.addAll(List.of(names));
            return this;
        }

        /** A broker config. */
        public Builder config(String key, String value) {
            configs.put(key, value);
            return this;
        }

        /** A YAML file or directory with topics, users and schemas, as for {@code vltava apply}. */
        public Builder apply(Path files) {
            options.put("apply", files);
            return this;
        }

        /** Requires authentication, and enforces ACLs. */
        public Builder secure(boolean secure) {
            switches.put("secure", secure);
            return this;
        }

        /** Keeps data and logs here, instead of in a temporary directory. */
        public Builder directory(Path directory) {
            options.put("dir", directory);
            return this;
        }

        /** The first node's port, instead of a free one. Each node takes three in a row. */
        public Builder port(int port) {
            options.put("port", port);
            return this;
        }

        /** The client port of each node, and no others; 0 for a free one. */
        public Builder ports(int... ports) {
            this.ports = ports.clone();
            return this;
        }

        /** Allows {@link VltavaCluster#next}. */
        public Builder faults(boolean faults) {
            switches.put("faults", faults);
            return this;
        }

        /** Gives the last node the broker id 0, for Spring's ids. This class still numbers the nodes from 1. */
        public Builder brokerZero(boolean brokerZero) {
            switches.put("broker-zero", brokerZero);
            return this;
        }

        /** Returns when the cluster is ready. */
        public VltavaCluster start() {
            List<String> arguments = new ArrayList<>();
            options.forEach((name, value) -> arguments.add("--" + name + "=" + value));
            configs.forEach((key, value) -> arguments.add("--config=" + key + "=" + value));
            topics.forEach(name -> arguments.add("--topic=" + name));
            Arrays.stream(ports).forEach(port -> arguments.add("--ports=" + port));
            switches.keySet().stream().filter(switches::get).forEach(name -> arguments.add("--" + name));

            Control control = new Control(arguments);
            try {
                JsonObject ready = control.awaitReady();
                for (Object warning : ready.getArray("warnings")) {
                    System.getLogger(VltavaCluster.class.getName()).log(System.Logger.Level.WARNING, warning);
                }
                return new VltavaCluster(control, ready);
            } catch (RuntimeException error) {
                control.close();
                throw error;
            }
        }
    }
}
