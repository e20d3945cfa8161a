package vltava.testing.spring;

import org.springframework.test.context.TestContext;
import org.springframework.test.context.TestExecutionListener;
import org.springframework.util.ClassUtils;

/** Prints the log of the context's brokers after a failed test. */
final class FailureLogListener implements TestExecutionListener {
    private static final String BROKER_INTERFACE = "org.springframework.kafka.test.EmbeddedKafkaBroker";

    @Override
    public void afterTestMethod(TestContext test) {
        if (test.getTestException() != null && test.hasApplicationContext() && hasBrokerInterface()) {
            for (EmbeddedVltavaBroker broker : test.getApplicationContext().getBeansOfType(EmbeddedVltavaBroker.class).values()) {
                System.err.println(broker.getCluster().logs());
            }
        }
    }

    /** Spring loads this listener for every test: also without spring-kafka-test, or with one before 3.1. */
    private static boolean hasBrokerInterface() {
        ClassLoader loader = FailureLogListener.class.getClassLoader();
        return ClassUtils.isPresent(BROKER_INTERFACE, loader) && ClassUtils.resolveClassName(BROKER_INTERFACE, loader).isInterface();
    }
}
