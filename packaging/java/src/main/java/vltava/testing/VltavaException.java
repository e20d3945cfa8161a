package vltava.testing;

/**
 * The cluster failed to start, has exited, or rejected a request; a wait timed out; or a fault never fired. Its base
 * class is what Spring's broker throws for a failed start.
 */
public class VltavaException extends IllegalStateException {
    private static final long serialVersionUID = 1L;

    VltavaException(String message) {
        super(message);
    }

    VltavaException(String message, Throwable cause) {
        super(message, cause);
    }
}
