package shim;

/**
 * Ends a test that needs what a separate process cannot offer. Tests catch errors and retry, so
 * the first reason is also kept for the {@link Worker}.
 */
public final class Skip extends Error {
    static volatile String firstReason;

    private Skip(String reason) {
        super(reason);
    }

    public static Error because(String reason) {
        if (firstReason == null) firstReason = reason;
        return new Skip(reason);
    }
}
