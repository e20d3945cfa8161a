package vltava.testing.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.core.annotation.AliasFor;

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
    @AliasFor("count")
    int value() default 1;

    /** The number of brokers. */
    @AliasFor("value")
    int count() default 1;

    /** The number of partitions of each topic. */
    int partitions() default 2;

    String[] topics() default {};

    /** See {@link EmbeddedVltavaBroker#kafkaPorts}. */
    int[] ports() default {};

    /** Broker configs, each as {@code key=value}. */
    String[] brokerProperties() default {};

    /** A resource with more broker configs, such as {@code classpath:broker.properties}. The others override them. */
    String brokerPropertiesLocation() default "";

    /** The system property that gets the brokers' addresses, beside {@code spring.embedded.kafka.brokers}. */
    String bootstrapServersProperty() default "spring.kafka.bootstrap-servers";

    /** The timeout of topic creation, in seconds. */
    int adminTimeout() default 10;

    /** Allows {@link vltava.testing.VltavaCluster#next}, which fails single requests. */
    boolean faults() default false;

    /** Broker ids begin at 0, as in Spring's broker, instead of at 1. */
    boolean brokerZero() default false;

    /** Has no effect: {@code stop} is always a controlled shutdown, and {@code kill} never. */
    boolean controlledShutdown() default false;

    /** Has no effect, as there is no ZooKeeper. */
    boolean kraft() default true;

    /** Has no effect. */
    int zookeeperPort() default 0;

    /** Has no effect. */
    int zkConnectionTimeout() default 18_000;

    /** Has no effect. */
    int zkSessionTimeout() default 18_000;
}
