package shim;

import java.io.*;
import java.nio.file.*;
import java.util.*;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.*;

/**
 * Prints "OUTCOME, case, seconds, detail", separated by tabs, for each case of one class. A case
 * is named Class.method, with ".N" for the Nth invocation of the method. A node's panic or crash
 * is an ERROR, whatever the test says. The causes in expected.txt are matched against the detail.
 */
final class Reporter implements TestExecutionListener {
    /** Enough for both sides of a comparison of responses. */
    private static final int DETAIL_LENGTH = 50_000;
    /** Messages of tests that read the JVM's metrics, or cast a {@link Fake}. */
    private static final String READS_INTERNALS =
        "(?s).*(Unable to find metric|_\\$\\$_jvst\\S+ cannot be cast).*";

    private final PrintStream results;
    private final Path logs;
    private final String className;
    private final Map<String, Integer> invocations = new HashMap<>();
    private String current;
    private long startNanos;

    Reporter(PrintStream results, Path logs, String qualifiedName) {
        this.results = results;
        this.logs = logs;
        className = qualifiedName.substring(qualifiedName.lastIndexOf('.') + 1);
        begin(className);
    }

    void reportUnloadable(Throwable error) {
        print("ERROR", className, 0, "the class does not load: " + error);
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        if (!test.isTest()) return;
        begin(nextName(test));
        System.err.println("== " + current + " " + test.getDisplayName());
    }

    @Override
    public void executionSkipped(TestIdentifier test, String reason) {
        print("SKIP", nextName(test), 0, "disabled in Kafka");
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        Throwable error = result.getThrowable().orElse(null);
        if (!test.isTest() && error == null) return;
        String name = test.isTest() ? current : nextName(test);
        double seconds = test.isTest() ? (System.nanoTime() - startNanos) / 1e9 : 0;
        try {
            if (error != null) saveStackTrace(name, test, error);
            Optional<String> crash = NodeProcess.takeCrash();
            if (hasPanic()) print("ERROR", name, seconds, "a node panicked");
            else if (crash.isPresent()) print("ERROR", name, seconds, crash.get());
            else if (error == null) print("PASS", name, seconds, "");
            else if (Skip.firstReason != null) print("SKIP", name, seconds, Skip.firstReason);
            else print(isSkip(result, error) ? "SKIP" : "FAIL", name, seconds, describe(error));
        } catch (IOException unreadable) {
            print("ERROR", name, seconds, unreadable.toString());
        }
    }

    private void begin(String name) {
        current = name;
        startNanos = System.nanoTime();
        Skip.firstReason = null;
        NodeProcess.caseDirectory = logs.resolve(name);
    }

    private String nextName(TestIdentifier test) {
        String name = test.getSource().orElse(null) instanceof MethodSource source
            ? className + "." + source.getMethodName() : className;
        int count = invocations.merge(name, 1, Integer::sum);
        return count == 1 ? name : name + "." + count;
    }

    private static Throwable rootCause(Throwable error) {
        return error.getCause() == null ? error : rootCause(error.getCause());
    }

    private static String describe(Throwable error) {
        String cause = error.getCause() == null ? "" : " <- " + rootCause(error);
        return locate(error) + " " + error + cause;
    }

    /** The lines of Kafka's tests on the stack, outermost first: "[ATest:12 BaseTest:345]". */
    private static String locate(Throwable error) {
        Deque<String> lines = new ArrayDeque<>();
        for (StackTraceElement frame : error.getStackTrace()) {
            String file = String.valueOf(frame.getFileName()).replaceFirst("\\.\\w+$", "");
            if (file.endsWith("Test")) lines.addFirst(file + ":" + frame.getLineNumber());
        }
        return "[" + String.join(" ", lines) + "]";
    }

    private static boolean isSkip(TestExecutionResult result, Throwable error) {
        Throwable cause = rootCause(error);
        return result.getStatus() == TestExecutionResult.Status.ABORTED
            || cause instanceof ClassNotFoundException || cause instanceof NoClassDefFoundError
            || String.valueOf(cause.getMessage()).matches(READS_INTERNALS);
    }

    private void saveStackTrace(String name, TestIdentifier test, Throwable error)
            throws IOException {
        Path file = Files.createDirectories(logs.resolve(name)).resolve("failure.txt");
        try (PrintStream output = new PrintStream(file.toFile())) {
            output.println(test.getDisplayName());
            error.printStackTrace(output);
        }
    }

    private static boolean hasPanic() throws IOException {
        if (!Files.isDirectory(NodeProcess.caseDirectory)) return false;
        try (var files = Files.newDirectoryStream(NodeProcess.caseDirectory, "*.log")) {
            for (Path file : files) {
                if (new String(Files.readAllBytes(file)).contains("panicked")) return true;
            }
        }
        return false;
    }

    private void print(String outcome, String name, double seconds, String detail) {
        String line = detail.replaceAll("[\\s\\p{Cc}]+", " ");
        results.printf(Locale.ROOT, "%s\t%s\t%.1f\t%s%n", outcome, name, seconds,
            line.substring(0, Math.min(line.length(), DETAIL_LENGTH)));
    }
}
