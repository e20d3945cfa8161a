package vltava.testing.spring;

import org.springframework.test.context.TestContext;
import org.springframework.test.context.TestExecutionListener;
import org.springframework.util.ClassUtils;

/** Prints the log of the context's brokers after a failed test. */
final class FailureLogListener implements TestExecutionListener {
    /** Spring loads this listener for every test. */
    private static final boolean HAS_SPRING_KAFKA = ClassUtils.isPresent(
        "org.springframework.kafka.test.EmbeddedKafkaBroker", FailureLogListener.class.getClassLoader());

    @Override
    public void afterTestMethod(TestContext test) {
        if (HAS_SPRING_KAFKA && test.getTestException() != null && test.hasApplicationContext()) {
            for (EmbeddedVltavaBroker broker : test.getApplicationContext().getBeansOfType(EmbeddedVltavaBroker.class).values()) {
                System.err.println(broker.getCluster().logs());
            }
        }
    }
}
