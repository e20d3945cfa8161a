import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.fail;

import java.io.PrintStream;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import org.junit.platform.launcher.listeners.SummaryGeneratingListener;
import org.springframework.context.annotation.Configuration;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;
import vltava.testing.junit.Vltava;
import vltava.testing.spring.EmbeddedVltava;

/** Runs tests that fail. The harness looks for the broker's log in what they print. */
class FailureLogTest {
    @Vltava
    static class WithJunit {
        @Test
        void fails() {
            fail();
        }
    }

    @Vltava
    static class WithFactory {
        @TestFactory
        DynamicTest fails() {
            return DynamicTest.dynamicTest("fails while interrupted", () -> {
                Thread.currentThread().interrupt();
                fail();
            });
        }
    }

    @SpringJUnitConfig
    @EmbeddedVltava
    @DirtiesContext(classMode = DirtiesContext.ClassMode.AFTER_EACH_TEST_METHOD)
    static class WithSpring {
        @Configuration
        static class Application {
        }

        @Test
        void fails() {
            fail();
        }
    }

    @Test
    void junit() throws Exception {
        run(WithJunit.class, "target/junit-failure.log");
    }

    @Test
    void factory() throws Exception {
        run(WithFactory.class, "target/factory-failure.log");
    }

    @Test
    void spring() throws Exception {
        run(WithSpring.class, "target/spring-failure.log");
    }

    private static void run(Class<?> tests, String file) throws Exception {
        var request = LauncherDiscoveryRequestBuilder.request().selectors(DiscoverySelectors.selectClass(tests)).build();
        var listener = new SummaryGeneratingListener();
        PrintStream original = System.err;
        try (var output = new PrintStream(file)) {
            System.setErr(output);
            LauncherFactory.create().execute(request, listener);
        } finally {
            System.setErr(original);
        }
        assertEquals(1, listener.getSummary().getTestsFailedCount());
    }
}
