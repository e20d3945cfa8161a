package vltava.testing.spring;

import java.util.List;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.TestContextAnnotationUtils;

/** Spring loads this for every test, also without spring-kafka-test, so it must not refer to that library. */
final class BrokerCustomizerFactory implements ContextCustomizerFactory {
    @Override
    public ContextCustomizer createContextCustomizer(Class<?> testClass, List<ContextConfigurationAttributes> attributes) {
        EmbeddedVltava options = TestContextAnnotationUtils.findMergedAnnotation(testClass, EmbeddedVltava.class);
        return options == null ? null : new BrokerCustomizer(options);
    }
}
