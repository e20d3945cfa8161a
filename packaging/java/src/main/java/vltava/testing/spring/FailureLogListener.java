package vltava.testing.spring;

import java.util.Collection;
import java.util.List;
import org.springframework.test.context.TestContext;
import org.springframework.test.context.TestExecutionListener;
import org.springframework.util.ClassUtils;

/** Prints the log of the context's brokers after a failed test, and reports the faults that never fired. */
final class FailureLogListener implements TestExecutionListener {
    private static final String BROKER_INTERFACE = "org.springframework.kafka.test.EmbeddedKafkaBroker";

    @Override
    public void afterTestMethod(TestContext test) {
        if (test.getTestException() != null) {
            for (EmbeddedVltavaBroker broker : brokers(test)) {
                System.err.println(broker.getCluster().logs());
            }
        }
    }

    /** A cached context closes only with the JVM, when no test can fail any more. */
    @Override
    public void afterTestClass(TestContext test) {
        for (EmbeddedVltavaBroker broker : brokers(test)) {
            broker.clearFaults();
        }
    }

    private static Collection<EmbeddedVltavaBroker> brokers(TestContext test) {
        if (!test.hasApplicationContext() || !hasBrokerInterface()) {
            return List.of();
        }
        return test.getApplicationContext().getBeansOfType(EmbeddedVltavaBroker.class, false, false).values();
    }

    /** Spring loads this listener for every test: also without spring-kafka-test, or with one before 3.1. */
    private static boolean hasBrokerInterface() {
        ClassLoader loader = FailureLogListener.class.getClassLoader();
        return ClassUtils.isPresent(BROKER_INTERFACE, loader) && ClassUtils.resolveClassName(BROKER_INTERFACE, loader).isInterface();
    }
}
