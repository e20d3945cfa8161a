package shim;

/** The comparison of --lenient, with which a test gets past a known difference. */
public final class Lenient {
    private static final boolean ENABLED = Boolean.getBoolean("shim.lenient");
    private static final String IGNORED =
        "(errorMessage|statusDetail)=(null|'.*?'(?=[,)]))|heartbeatIntervalMs=\\d+";

    /** Whether two responses differ only in error messages and the heartbeat interval. */
    public static boolean areEqual(Object expected, Object actual) {
        return ENABLED && expected != null && actual != null && expected.toString().contains("=")
            && strip(expected).equals(strip(actual));
    }

    private static String strip(Object response) {
        return response.toString().replaceAll(IGNORED, "");
    }
}
