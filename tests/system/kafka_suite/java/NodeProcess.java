package shim;

import java.io.*;
import java.net.*;
import java.nio.file.*;
import java.time.*;
import java.util.*;
import java.util.concurrent.*;
import kafka.server.*;

/**
 * The process behind a test's node, on the directories that the test formatted. The broker and
 * the controller of a combined node have one SharedServer, and so one process.
 */
final class NodeProcess {
    private static final int START_SECONDS = 60, STOP_SECONDS = 40;
    private static final Map<SharedServer, NodeProcess> ALL =
        Collections.synchronizedMap(new IdentityHashMap<>());
    /** The exit value of a process that a signal ended is this plus the signal. */
    private static final int SIGNALED = 128;
    private static final int SIGTERM = 15;
    /** The node id of each process, until the shim kills it or {@link #takeCrash} sees its end. */
    private static final Map<Process, Integer> WATCHED = new ConcurrentHashMap<>();
    /** Where the current case keeps the properties and logs of its nodes. */
    static volatile Path caseDirectory;

    final SharedServer shared;
    final KafkaConfig config;
    final int id;
    final boolean isBroker, isCombined;
    final Ports ports;
    private final List<Closeable> relays = new ArrayList<>();
    private volatile Process process;
    private volatile boolean ready;
    private Path log;

    private NodeProcess(SharedServer shared, KafkaConfig config) {
        this.shared = shared;
        this.config = config;
        id = config.nodeId();
        isBroker = config.getList("process.roles").contains("broker");
        isCombined = config.getList("process.roles").size() == 2;
        ports = shared.socketFactory() instanceof Ports reserved ? reserved : new Ports();
    }

    static NodeProcess of(SharedServer shared, KafkaConfig config) {
        return ALL.computeIfAbsent(shared, key -> new NodeProcess(shared, config));
    }

    static NodeProcess of(SharedServer shared) {
        return ALL.get(shared);
    }

    static List<NodeProcess> all() {
        return new ArrayList<>(ALL.values());
    }

    static void killAll() {
        all().forEach(node -> node.stop(true));
        ALL.clear();
        Ports.releaseAll();
    }

    /** Describes a node that a signal ended since the last call. Its log may not show that. */
    static Optional<String> takeCrash() {
        String crash = null;
        for (Process watched : WATCHED.keySet()) {
            if (watched.isAlive()) continue;
            Integer id = WATCHED.remove(watched);
            int signal = watched.exitValue() - SIGNALED;
            if (id != null && signal > 0 && signal != SIGTERM) {
                crash = "node " + id + " was ended by signal " + signal;
            }
        }
        return Optional.ofNullable(crash);
    }

    boolean wasStarted() {
        return process != null;
    }

    boolean isAlive() {
        return process != null && process.isAlive();
    }

    boolean isReady() {
        return ready && isAlive();
    }

    boolean hasAuthorizer() {
        Object name = config.originals().getOrDefault("authorizer.class.name", "");
        return !String.valueOf(name).isBlank();
    }

    List<String> logDirs() {
        return Objects.requireNonNullElse(config.getList("log.dirs"), config.getList("log.dir"));
    }

    List<String> controllerListeners() {
        return config.getList("controller.listener.names");
    }

    int controllerPort() {
        return ports.port(controllerListeners().get(0));
    }

    Queries queries() {
        return new Queries(ports.port(Settings.LISTENER));
    }

    /** Queries this node if it is a running broker, and else another broker of its cluster. */
    Queries anyBroker() {
        if (isBroker && isAlive()) return queries();
        return all().stream()
            .filter(node -> node.isBroker && node.isReady())
            .filter(node -> node.shared.clusterId().equals(shared.clusterId()))
            .findFirst()
            .orElseThrow(() -> Skip.because("internals: asks a controller while no broker runs"))
            .queries();
    }

    /** Starts the process unless it runs, and waits until the role serves. */
    void start(boolean asBroker) throws Exception {
        launch();
        Instant deadline = Instant.now().plusSeconds(START_SECONDS);
        while (!serves(asBroker)) {
            if (!isAlive() || Instant.now().isAfter(deadline)) {
                String problem = isAlive() ? " was not ready in time: " : " did not start: ";
                List<String> lines = Files.readAllLines(log);
                List<String> last = lines.subList(Math.max(0, lines.size() - 2), lines.size());
                stop(true);
                throw new RuntimeException("node " + id + problem + String.join(" | ", last));
            }
            Thread.sleep(15);
        }
        if (asBroker || !isCombined) ready = true;
    }

    private boolean serves(boolean asBroker) {
        try {
            if (asBroker) return queries().hasBroker(id);
            new Socket(InetAddress.getLoopbackAddress(), controllerPort()).close();
            return true;
        } catch (IOException notYet) {
            return false;
        }
    }

    private synchronized void launch() throws Exception {
        if (isAlive()) return;
        stop(true);
        Settings settings = new Settings(this);
        if (!isBroker && !wasStarted()) storeDirectoryIds();
        for (Relay relay : settings.relays) relays.add(relay.open());
        Properties properties = new Properties();
        properties.putAll(settings.values);
        Path file = Files.createDirectories(caseDirectory).resolve(id + ".properties");
        try (OutputStream output = Files.newOutputStream(file)) {
            properties.store(output, null);
        }
        log = caseDirectory.resolve(id + ".log");
        ProcessBuilder builder = new ProcessBuilder(
                System.getProperty("shim.binary"), "server", "start", file.toString())
            .redirectErrorStream(true)
            .redirectOutput(ProcessBuilder.Redirect.appendTo(log.toFile()));
        StringJoiner options = new StringJoiner(" ");
        for (String key : List.of("java.security.auth.login.config", "java.security.krb5.conf")) {
            String path = System.getProperty(key, "");
            if (new File(path).isFile()) options.add("-D" + key + "=" + path);
        }
        builder.environment().put("KAFKA_OPTS", options.toString());
        process = builder.start();
        WATCHED.put(process, id);
    }

    /** The test kit formats a directory with one id, and gives its server another in memory. */
    private void storeDirectoryIds() throws IOException {
        for (var directory : shared.metaPropsEnsemble().logDirProps().entrySet()) {
            Path file = Path.of(directory.getKey(), "meta.properties");
            var id = directory.getValue().directoryId();
            if (id.isEmpty() || !Files.exists(file)) continue;
            Files.writeString(file, Files.readString(file)
                .replaceAll("directory\\.id=.*", "directory.id=" + id.get()));
        }
    }

    private Process kill() {
        WATCHED.remove(process);
        return process.destroyForcibly();
    }

    synchronized void stop(boolean kill) {
        ready = false;
        // JUnit interrupts a test that timed out, and its nodes still have to end.
        boolean interrupted = Thread.interrupted();
        try {
            if (isAlive()) {
                if (kill) kill();
                else process.destroy();
                if (!process.waitFor(STOP_SECONDS, TimeUnit.SECONDS)) {
                    System.err.println("Killing node " + id + ": it did not stop in time");
                    kill().waitFor();
                }
            }
            for (Closeable relay : relays) relay.close();
            relays.clear();
        } catch (IOException | InterruptedException error) {
            kill();
        }
        if (interrupted) Thread.currentThread().interrupt();
    }
}
