package vltava.testing.spring;

import java.util.Collection;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import org.springframework.test.context.TestContext;
import org.springframework.test.context.TestExecutionListener;
import org.springframework.util.ClassUtils;

/** Prints the log of the context's brokers after a failed test, and reports the faults that never fired. */
final class FailureLogListener implements TestExecutionListener {
    private static final String BROKER_INTERFACE = "org.springframework.kafka.test.EmbeddedKafkaBroker";
    private static final String USED_BROKERS = FailureLogListener.class.getName() + ".brokers";

    @Override
    public void afterTestMethod(TestContext test) {
        usedBrokers(test).addAll(brokers(test));
        if (test.getTestException() != null) {
            for (EmbeddedVltavaBroker broker : brokers(test)) {
                System.err.println(broker.getCluster().logs());
            }
        }
    }

    /** A cached context closes only with the JVM, when no test can fail any more. */
    @Override
    public void afterTestClass(TestContext test) {
        Set<EmbeddedVltavaBroker> used = usedBrokers(test);
        test.removeAttribute(USED_BROKERS);
        used.addAll(brokers(test));
        for (EmbeddedVltavaBroker broker : used) {
            broker.clearFaults();
        }
    }

    /** Those of the class so far. With {@code @DirtiesContext}, each test may have had its own. */
    private static Set<EmbeddedVltavaBroker> usedBrokers(TestContext test) {
        return test.computeAttribute(USED_BROKERS, name -> new HashSet<EmbeddedVltavaBroker>());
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
