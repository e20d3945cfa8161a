package shim;

import java.lang.reflect.*;
import java.util.*;
import java.util.concurrent.Callable;
import javassist.util.proxy.ProxyFactory;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.server.authorizer.Authorizer;
import org.objenesis.ObjenesisHelper;
import scala.Option;
import scala.jdk.javaapi.CollectionConverters;

/**
 * Stands in for one of Kafka's internal objects. It takes on the type that the method which
 * returns it declares. A call that it does not support skips the test.
 */
interface Fake {
    Object UNSUPPORTED = new Object();

    Object call(String method, Object[] args) throws Exception;

    /** Gives a lambda its type where an Object is expected. */
    static Fake of(Fake fake) {
        return fake;
    }

    static Fake withMethod(String name, Callable<Object> result) {
        return (method, args) -> method.equals(name) ? result.call() : UNSUPPORTED;
    }

    default <T> T as(Class<T> type) {
        ProxyFactory factory = new ProxyFactory();
        if (type.isInterface()) factory.setInterfaces(new Class<?>[] {type});
        else factory.setSuperclass(type);
        factory.setFilter(method -> Modifier.isPublic(method.getModifiers())
            && !Set.of("hashCode", "equals").contains(method.getName()));
        Object proxy = ObjenesisHelper.newInstance(factory.createClass());
        ((javassist.util.proxy.Proxy) proxy).setHandler((self, method, original, args) -> {
            if (method.getName().equals("toString")) return type.getSimpleName();
            Object result = call(method.getName(), args);
            if (result == UNSUPPORTED) {
                throw Skip.because("internals: " + type.getSimpleName() + "." + method.getName());
            }
            return convert(result, method.getGenericReturnType());
        });
        return type.cast(proxy);
    }

    /** Converts a result to the declared type, which may be a Scala one. */
    static Object convert(Object value, Type declared) {
        Type raw = declared instanceof ParameterizedType generic ? generic.getRawType() : declared;
        Class<?> type = raw instanceof Class<?> known ? known : Object.class;
        if (value instanceof Fake fake) return fake.as(type);
        if (value instanceof Optional<?> optional) {
            Object content = optional.isEmpty() ? null : convert(
                optional.get(), ((ParameterizedType) declared).getActualTypeArguments()[0]);
            return type == Option.class ? Option.apply(content) : Optional.ofNullable(content);
        }
        if (value instanceof Authorizer && type == Plugin.class) {
            return Plugin.wrapInstance(value, null, "");
        }
        if (value instanceof List<?> list && type.getName().startsWith("scala.")) {
            return CollectionConverters.asScala(list).toSeq();
        }
        if (value instanceof Map<?, ?> map && type == Properties.class) {
            Properties properties = new Properties();
            properties.putAll(map);
            return properties;
        }
        return value;
    }
}
