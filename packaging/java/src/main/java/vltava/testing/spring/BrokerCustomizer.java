package vltava.testing.spring;

import java.io.IOException;
import java.io.StringReader;
import java.io.UncheckedIOException;
import java.util.Arrays;
import java.util.Properties;
import org.springframework.beans.factory.support.DefaultListableBeanFactory;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.Environment;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.MergedContextConfiguration;

/** Implements {@link EmbeddedVltava}. As a record, it lets tests with equal options share a cached context. */
record BrokerCustomizer(EmbeddedVltava options) implements ContextCustomizer {
    @Override
    public void customizeContext(ConfigurableApplicationContext context, MergedContextConfiguration configuration) {
        // It starts before any bean, because those read its address from the system properties.
        EmbeddedVltavaBroker broker = configure(context.getEnvironment());
        broker.afterPropertiesSet();

        String name = EmbeddedVltavaBroker.BEAN_NAME;
        DefaultListableBeanFactory beans = (DefaultListableBeanFactory) context.getBeanFactory();
        beans.registerBeanDefinition(name, new RootBeanDefinition(EmbeddedVltavaBroker.class, () -> broker));
        // Beans are destroyed in reverse order, so the broker outlives its clients. It also ends if the refresh fails.
        beans.registerDisposableBean(name, broker);
    }

    EmbeddedVltavaBroker configure(Environment environment) {
        String[] topics = Arrays.stream(options.topics()).map(environment::resolvePlaceholders).toArray(String[]::new);
        EmbeddedVltavaBroker broker = new EmbeddedVltavaBroker(options.count(), options.partitions(), topics)
            .kafkaPorts(options.ports())
            .brokerListProperty(options.bootstrapServersProperty())
            .adminTimeout(options.adminTimeout());

        Properties properties = new Properties();
        try {
            properties.load(new StringReader(environment.resolvePlaceholders(String.join("\n", options.brokerProperties()))));
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        properties.stringPropertyNames().forEach(key -> broker.brokerProperty(key, properties.getProperty(key)));
        return broker;
    }
}
