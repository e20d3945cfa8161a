package vltava.testing;

/** The cluster failed to start, has exited, or rejected a request; a wait timed out; or a fault never fired. */
public class VltavaException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    VltavaException(String message) {
        super(message);
    }

    VltavaException(String message, Throwable cause) {
        super(message, cause);
    }
}
