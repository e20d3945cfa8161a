package vltava.testing;

import java.time.Duration;
import java.util.HashMap;
import java.util.Map;

/** Selects requests, from {@link VltavaCluster#next}. Nothing happens before one of the methods that return a {@link Fault}. */
public final class Requests {
    private final Control control;
    private final Map<String, Object> fields = new HashMap<>();

    Requests(Control control, String api) {
        this.control = control;
        fields.put("api", api);
    }

    public Requests topic(String name) {
        return with("topic", name);
    }

    public Requests group(String id) {
        return with("group", id);
    }

    /** By {@code client.id}. */
    public Requests client(String id) {
        return with("client", id);
    }

    public Requests transactionalId(String id) {
        return with("transactionalId", id);
    }

    /** The number of requests; by default 1. */
    public Requests count(int count) {
        return with("count", count);
    }

    /** They take no effect, and get this error of Kafka's protocol, such as {@code NOT_ENOUGH_REPLICAS}. */
    public Fault fail(String error) {
        return add("error", error);
    }

    /** They reach the broker so much later. */
    public Fault delay(Duration delay) {
        return add("delayMs", delay.toMillis());
    }

    /** They take effect, and the connection closes in place of the response. */
    public Fault loseResponse() {
        return add("loseResponse", true);
    }

    private Requests with(String field, Object value) {
        fields.put(field, value);
        return this;
    }

    private Fault add(String action, Object value) {
        Map<String, Object> rule = new HashMap<>(fields);
        rule.put(action, value);
        return new Fault(control, control.request("addFault", rule).getInt("fault"));
    }
}
