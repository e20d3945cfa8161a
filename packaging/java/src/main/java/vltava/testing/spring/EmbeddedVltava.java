package vltava.testing.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;

/**
 * Replaces {@code @EmbeddedKafka}: it starts an {@link EmbeddedVltavaBroker}, and prints its log if a test fails. With
 * a Spring context that is the bean {@code embeddedKafka}, and without one a parameter of the test's methods. Topics
 * and broker properties may have placeholders.
 */
@Documented
@ExtendWith(BrokerExtension.class)
@Inherited
@Retention(RetentionPolicy.RUNTIME)
@Target(ElementType.TYPE)
public @interface EmbeddedVltava {
    /** The number of brokers. */
    int count() default 1;

    /** The number of partitions of each topic. */
    int partitions() default 2;

    String[] topics() default {};

    /** See {@link EmbeddedVltavaBroker#kafkaPorts}. */
    int[] ports() default {};

    /** Broker configs, each as {@code key=value}. */
    String[] brokerProperties() default {};

    /** The system property that gets the brokers' addresses, beside {@code spring.embedded.kafka.brokers}. */
    String bootstrapServersProperty() default "spring.kafka.bootstrap-servers";

    /** The timeout of topic creation, in seconds. */
    int adminTimeout() default 10;
}
