package vltava.testing.junit;

import java.nio.file.Path;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.DynamicTestInvocationContext;
import org.junit.jupiter.api.extension.ExtensionConfigurationException;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.InvocationInterceptor;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolutionException;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.platform.commons.support.AnnotationSupport;
import org.opentest4j.TestAbortedException;
import vltava.testing.VltavaCluster;

/** Implements {@link Vltava}. A context without the annotation finds its parent's cluster through the store. */
final class VltavaExtension
    implements BeforeAllCallback, BeforeEachCallback, AfterEachCallback, AfterAllCallback, InvocationInterceptor, ParameterResolver {

    private static final ExtensionContext.Namespace NAMESPACE = ExtensionContext.Namespace.create(VltavaExtension.class);
    private static final String KEY = "cluster";

    @Override
    public void beforeAll(ExtensionContext context) {
        start(context);
    }

    @Override
    public void beforeEach(ExtensionContext context) {
        start(context);
    }

    @Override
    public void afterEach(ExtensionContext context) {
        finish(context);
    }

    @Override
    public void afterAll(ExtensionContext context) {
        finish(context);
    }

    /** The failure of a dynamic test does not reach the callbacks of its factory. */
    @Override
    public void interceptDynamicTest(Invocation<Void> invocation, DynamicTestInvocationContext test, ExtensionContext context)
        throws Throwable {
        try {
            invocation.proceed();
        } catch (Throwable error) {
            printLogs(context, error);
            throw error;
        }
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.getParameter().getType() == VltavaCluster.class;
    }

    @Override
    public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
        VltavaCluster cluster = find(context);
        if (cluster == null) {
            throw new ParameterResolutionException("No cluster runs yet for " + parameter.getDeclaringExecutable()
                + ": take it as a parameter of a test or of a @BeforeAll or @BeforeEach method");
        }
        return cluster;
    }

    private static VltavaCluster find(ExtensionContext context) {
        return context.getStore(NAMESPACE).get(KEY, VltavaCluster.class);
    }

    private static void start(ExtensionContext context) {
        AnnotationSupport.findAnnotation(context.getElement(), Vltava.class)
            .ifPresent(options -> context.getStore(NAMESPACE).put(KEY, configure(options).start()));
    }

    private static VltavaCluster.Builder configure(Vltava options) {
        VltavaCluster.Builder builder = VltavaCluster.builder()
            .nodes(options.nodes())
            .topics(options.topics())
            .faults(options.faults())
            .secure(options.secure());
        if (!options.apply().isEmpty()) {
            builder.apply(Path.of(options.apply()));
        }

        for (String config : options.config()) {
            String[] parts = config.split("=", 2);
            if (parts.length != 2) {
                throw new ExtensionConfigurationException("Invalid config '" + config + "' in @Vltava: use key=value");
            }
            builder.config(parts[0], parts[1]);
        }
        return builder;
    }

    private static void printLogs(ExtensionContext context, Throwable error) {
        VltavaCluster cluster = find(context);
        if (cluster != null && !(error instanceof TestAbortedException)) {
            System.err.println(cluster.logs());
        }
    }

    private static void finish(ExtensionContext context) {
        context.getExecutionException().ifPresent(error -> printLogs(context, error));

        // Unlike get, remove does not look at the parent.
        VltavaCluster own = context.getStore(NAMESPACE).remove(KEY, VltavaCluster.class);
        if (own != null) {
            own.close();
        }
    }
}
