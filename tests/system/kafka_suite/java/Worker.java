package shim;

import java.io.*;
import java.lang.reflect.Method;
import java.nio.file.Path;
import java.util.Arrays;
import org.junit.platform.engine.FilterResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.*;
import org.junit.platform.launcher.core.*;

/**
 * Reads lines "CLASS METHOD-REGEX" and runs those tests. For each it prints the lines of a
 * {@link Reporter}, and then "END". Its argument is the directory for the cases' logs.
 */
public final class Worker {
    public static void main(String[] args) throws Exception {
        PrintStream results = System.out;
        System.setOut(System.err);
        Launcher launcher = LauncherFactory.create();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; results.println("END")) {
            String[] fields = line.split(" ", 2);
            Reporter reporter = new Reporter(results, Path.of(args[0]), fields[0]);
            try {
                launcher.execute(select(Class.forName(fields[0]), fields[1]), reporter);
            } catch (ClassNotFoundException | LinkageError | RuntimeException error) {
                reporter.reportUnloadable(error);
            }
            NodeProcess.killAll();
        }
        // Tests leave threads and shutdown hooks behind.
        Runtime.getRuntime().halt(0);
    }

    private static LauncherDiscoveryRequest select(Class<?> type, String methods) {
        // A class may also have unit tests, which would pass without any server.
        boolean mixed = Arrays.stream(type.getDeclaredMethods()).anyMatch(Worker::isClusterTest);
        PostDiscoveryFilter filter = test -> FilterResult.includedIf(
            !(test.getSource().orElse(null) instanceof MethodSource source)
                || source.getMethodName().matches(methods)
                    && (!mixed || isClusterTest(source.getJavaMethod())));
        return LauncherDiscoveryRequestBuilder.request()
            .selectors(DiscoverySelectors.selectClass(type))
            .filters(filter)
            .configurationParameter("junit.jupiter.extensions.autodetection.enabled", "true")
            .configurationParameter("junit.jupiter.execution.timeout.default", "150 s")
            .build();
    }

    /** ClusterTest, ClusterTests or ClusterTemplate. */
    private static boolean isClusterTest(Method method) {
        return Arrays.stream(method.getAnnotations()).anyMatch(
            annotation -> annotation.annotationType().getSimpleName().startsWith("ClusterTe"));
    }
}
