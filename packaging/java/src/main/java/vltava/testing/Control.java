package vltava.testing;

import com.grack.nanojson.JsonObject;
import com.grack.nanojson.JsonParser;
import com.grack.nanojson.JsonParserException;
import com.grack.nanojson.JsonWriter;
import java.io.BufferedReader;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.regex.Pattern;

/** A {@code vltava dev --control} process: one JSON line when it is ready, then one for each request. */
final class Control {
    private static final int PROTOCOL_VERSION = 1;
    private static final int EXIT_TIMEOUT_SECONDS = 60;
    private static final int UNFIRED_FAULT_STATUS = 3;
    private static final int NOTES_KEPT = 200;
    private static final int SPAWN_ATTEMPTS = 50;
    private static final Pattern TEXT_FILE_BUSY = Pattern.compile("error[=:] ?26\\b");

    private final Process process;
    private final Thread noteReader;
    /** Guarded by itself. */
    private final Deque<String> notes = new ArrayDeque<>();
    /** Ends with an empty element. A read of the pipe itself could not be interrupted by a test's timeout. */
    private final BlockingQueue<Optional<String>> responses = new LinkedBlockingQueue<>();
    /** Guarded by this. Above 0 between requests only if one was interrupted. */
    private int unanswered;
    private volatile boolean isClosed;

    Control(List<String> options) {
        process = spawn(options);
        noteReader = readLines(process.errorReader(StandardCharsets.UTF_8), this::addNote, () -> { });
        readLines(process.inputReader(StandardCharsets.UTF_8), line -> responses.add(Optional.of(line)),
            () -> responses.add(Optional.empty()));
    }

    JsonObject awaitReady() {
        JsonObject ready = read();
        if (ready.getInt("version") != PROTOCOL_VERSION) {
            throw new VltavaException("The binary has control protocol " + ready.get("version") + ", and this artifact "
                + "needs " + PROTOCOL_VERSION + ". Unset VLTAVA_BINARY, or use a build of the artifact's version.");
        }
        return ready;
    }

    synchronized JsonObject request(String request, Map<String, ?> fields) {
        if (isClosed) {
            throw new VltavaException("The cluster is closed");
        }

        Map<String, Object> message = new HashMap<>(fields);
        message.put("request", request);
        try {
            process.getOutputStream().write((JsonWriter.string(message) + "\n").getBytes(StandardCharsets.UTF_8));
            process.getOutputStream().flush();
        } catch (IOException exited) {
            // The read reports why.
        }

        unanswered++;
        JsonObject response;
        do {
            response = read();
            unanswered--;
        } while (unanswered > 0);

        if (!response.getBoolean("ok")) {
            throw new VltavaException(response.getString("error"));
        }
        return response;
    }

    boolean isClosed() {
        return isClosed;
    }

    String notes() {
        synchronized (notes) {
            return String.join("", notes);
        }
    }

    void close() {
        boolean isFirst = !isClosed;
        isClosed = true;
        // Process.destroy() would also close the pipes, to which the process may still write.
        process.toHandle().destroy();
        try {
            awaitExit();
            if (isFirst && process.exitValue() == UNFIRED_FAULT_STATUS) {
                throw new VltavaException(notes().strip());
            }
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
    }

    private static Process spawn(List<String> options) {
        String binary = Binary.find();
        List<String> command = new ArrayList<>(List.of(binary, "dev", "--control"));
        command.addAll(options);
        ProcessBuilder builder = new ProcessBuilder(command);
        // Such variables would override the configuration of every node.
        builder.environment().keySet().removeIf(key -> key.startsWith("VLTAVA_"));

        for (int attempt = 1; ; attempt++) {
            try {
                return builder.start();
            } catch (IOException error) {
                // A child that another thread forked during the extraction holds the file open until its exec.
                if (attempt == SPAWN_ATTEMPTS || !TEXT_FILE_BUSY.matcher(String.valueOf(error.getMessage())).find()) {
                    throw new VltavaException("Failed to run " + binary + ": " + error.getMessage() + ". It must be an "
                        + "executable file, on a file system without noexec. VLTAVA_BINARY selects another.", error);
                }
            }

            try {
                Thread.sleep(100);
            } catch (InterruptedException error) {
                throw interrupted(error);
            }
        }
    }

    private static Thread readLines(BufferedReader reader, Consumer<String> onLine, Runnable onEnd) {
        Thread thread = new Thread(() -> {
            try (reader) {
                for (String line = reader.readLine(); line != null; line = reader.readLine()) {
                    onLine.accept(line);
                }
            } catch (IOException closed) {
                // The process has exited.
            } finally {
                onEnd.run();
            }
        }, "vltava-output");
        thread.setDaemon(true);
        thread.start();
        return thread;
    }

    private static VltavaException interrupted(InterruptedException cause) {
        Thread.currentThread().interrupt();
        return new VltavaException("Interrupted while waiting for vltava dev", cause);
    }

    private JsonObject read() {
        try {
            Optional<String> line = responses.take();
            if (line.isPresent()) {
                return JsonParser.object().from(line.get());
            }

            // Later requests must find the end too.
            responses.add(line);
            awaitExit();
            throw new VltavaException(("vltava dev exited with status " + process.exitValue() + ":\n" + notes()).strip());
        } catch (InterruptedException error) {
            throw interrupted(error);
        } catch (JsonParserException error) {
            throw new VltavaException("vltava dev wrote a line that is not JSON: " + error.getMessage(), error);
        }
    }

    private void addNote(String line) {
        synchronized (notes) {
            notes.addLast(line + "\n");
            if (notes.size() > NOTES_KEPT) {
                notes.removeFirst();
            }
        }
    }

    private void awaitExit() throws InterruptedException {
        if (!process.waitFor(EXIT_TIMEOUT_SECONDS, TimeUnit.SECONDS)) {
            process.destroyForcibly().waitFor();
        }
        noteReader.join(TimeUnit.SECONDS.toMillis(EXIT_TIMEOUT_SECONDS));
    }
}
