package vltava.testing.spring;

import java.util.List;
import java.util.Optional;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.jupiter.api.extension.TestInstanceFactoryContext;
import org.junit.jupiter.api.extension.TestInstancePreConstructCallback;
import org.junit.platform.commons.support.AnnotationSupport;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.core.env.StandardEnvironment;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.condition.EmbeddedKafkaCondition;
import org.springframework.test.context.junit.jupiter.SpringExtension;
import org.springframework.test.util.ReflectionTestUtils;
import org.springframework.util.ReflectionUtils;

/** Implements {@link EmbeddedVltava} for a JUnit test without a Spring context. */
final class BrokerExtension
    implements BeforeAllCallback, TestInstancePreConstructCallback, AfterEachCallback, AfterAllCallback, ParameterResolver {

    private static final ExtensionContext.Namespace NAMESPACE = ExtensionContext.Namespace.create(BrokerExtension.class);
    private static final String KEY = "broker";
    private static final String CONDITION_FIELD = "BROKERS";

    private record Started(String contextId, EmbeddedVltavaBroker broker) {
    }

    @Override
    public void beforeAll(ExtensionContext context) {
        start(context);
    }

    /** With one instance for the class, its constructor comes before {@code beforeAll}. */
    @Override
    public void preConstructTestInstance(TestInstanceFactoryContext instance, ExtensionContext context) {
        start(context);
    }

    @Override
    public void afterEach(ExtensionContext context) {
        EmbeddedVltavaBroker broker = find(context);
        if (broker != null && context.getExecutionException().isPresent()) {
            System.err.println(broker.getCluster().logs());
        }
    }

    @Override
    public void afterAll(ExtensionContext context) {
        // Unlike get, remove does not look at the parent.
        Started own = context.getStore(NAMESPACE).remove(KEY, Started.class);
        if (own != null) {
            Optional.ofNullable(find(context)).ifPresent(EmbeddedVltavaBroker::setSystemProperties);
            shareWithCondition(find(context));
            own.broker().destroy();
        }
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return EmbeddedKafkaBroker.class.isAssignableFrom(parameter.getParameter().getType()) && find(context) != null;
    }

    @Override
    public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
        return find(context);
    }

    private static EmbeddedVltavaBroker find(ExtensionContext context) {
        Started started = context.getStore(NAMESPACE).get(KEY, Started.class);
        return started == null ? null : started.broker();
    }

    private static void start(ExtensionContext context) {
        Started started = context.getStore(NAMESPACE).get(KEY, Started.class);
        if (hasSpringContext(context) || (started != null && started.contextId().equals(context.getUniqueId()))) {
            return;
        }

        context.getElement().map(element -> AnnotatedElementUtils.findMergedAnnotation(element, EmbeddedVltava.class)).ifPresent(options -> {
            EmbeddedVltavaBroker broker = new BrokerCustomizer(options).configure(new StandardEnvironment());
            broker.afterPropertiesSet();
            context.getStore(NAMESPACE).put(KEY, new Started(context.getUniqueId(), broker));
            shareWithCondition(broker);
        });
    }

    /** Tests call {@code EmbeddedKafkaCondition.getBroker()}, which has no setter. Only that fails if Spring drops the field. */
    @SuppressWarnings("unchecked")
    private static void shareWithCondition(EmbeddedKafkaBroker broker) {
        if (ReflectionUtils.findField(EmbeddedKafkaCondition.class, CONDITION_FIELD, ThreadLocal.class) != null) {
            ((ThreadLocal<EmbeddedKafkaBroker>) ReflectionTestUtils.getField(EmbeddedKafkaCondition.class, CONDITION_FIELD)).set(broker);
        }
    }

    private static boolean hasSpringContext(ExtensionContext context) {
        List<ExtendWith> extensions = AnnotationSupport.findRepeatableAnnotations(context.getElement(), ExtendWith.class);
        return extensions.stream().anyMatch(extension -> List.of(extension.value()).contains(SpringExtension.class))
            || context.getParent().filter(BrokerExtension::hasSpringContext).isPresent();
    }
}
