package vltava.testing.spring;

import java.io.IOException;
import java.io.InputStream;
import java.io.StringReader;
import java.util.Arrays;
import java.util.Properties;
import org.springframework.beans.factory.support.DefaultListableBeanFactory;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.Environment;
import org.springframework.core.io.DefaultResourceLoader;
import org.springframework.core.io.Resource;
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
            .faults(options.faults())
            .brokerZero(options.brokerZero())
            .adminTimeout(options.adminTimeout());

        if (!options.brokerPropertiesLocation().isBlank()) {
            load(environment.resolvePlaceholders(options.brokerPropertiesLocation()))
                .forEach((key, value) -> broker.brokerProperty((String) key, environment.resolvePlaceholders((String) value)));
        }

        Properties properties = new Properties();
        for (String pair : options.brokerProperties()) {
            try {
                properties.load(new StringReader(environment.resolvePlaceholders(pair)));
            } catch (IOException | IllegalArgumentException error) {
                throw new IllegalStateException("Failed to load broker property from [" + pair + "]", error);
            }
        }
        properties.forEach((key, value) -> broker.brokerProperty((String) key, value));
        return broker;
    }

    private static Properties load(String location) {
        Resource resource = new DefaultResourceLoader().getResource(location);
        try (InputStream input = resource.getInputStream()) {
            Properties properties = new Properties();
            properties.load(input);
            return properties;
        } catch (IOException error) {
            String cause = resource.exists() ? "" : ": resource does not exist.";
            throw new IllegalStateException("Failed to load broker properties from [" + resource + "]" + cause, error);
        }
    }
}
