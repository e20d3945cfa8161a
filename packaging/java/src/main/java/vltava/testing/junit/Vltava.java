package vltava.testing.junit;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;

/**
 * Starts a cluster for a test class or a test method, and passes it to parameters of the type
 * {@link vltava.testing.VltavaCluster}. Its log is printed if a test fails.
 */
@Documented
@Inherited
@Retention(RetentionPolicy.RUNTIME)
@Target({ElementType.TYPE, ElementType.METHOD})
@ExtendWith(VltavaExtension.class)
public @interface Vltava {
    int nodes() default 1;

    /** Topics to create, with the broker's defaults. */
    String[] topics() default {};

    /** Broker configs, each as {@code key=value}. */
    String[] config() default {};

    /** A YAML file or directory with topics, users and schemas, as for {@code vltava apply}. */
    String apply() default "";

    /** Requires authentication, and enforces ACLs. */
    boolean secure() default false;

    /** Allows {@link vltava.testing.VltavaCluster#next}, which fails single requests. */
    boolean faults() default false;
}
