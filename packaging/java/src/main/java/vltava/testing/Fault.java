package vltava.testing;

import java.time.Duration;
import java.util.Map;

/** A rule for the next requests of one kind. If it never fires, the cluster's {@code reset} or {@code close} throws. */
public final class Fault {
    private final Control control;
    private final int id;

    Fault(Control control, int id) {
        this.control = control;
        this.id = id;
    }

    /** The number of requests that it has hit so far. */
    public int fired() {
        return control.request("countFault", Map.of("fault", id)).getInt("fired");
    }

    /** Waits up to 30 s until it has fired as often as it was meant to. */
    public void await() {
        control.request("awaitFault", Map.of("fault", id));
    }

    public void await(Duration timeout) {
        control.request("awaitFault", Map.of("fault", id, "timeoutMs", timeout.toMillis()));
    }

    /** Ends it, whether or not it has fired. */
    public void cancel() {
        control.request("cancelFault", Map.of("fault", id));
    }
}
