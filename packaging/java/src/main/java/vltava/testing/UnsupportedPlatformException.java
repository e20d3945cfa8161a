package vltava.testing;

/** The class path has no binary for the platform. */
public final class UnsupportedPlatformException extends VltavaException {
    private static final long serialVersionUID = 1L;

    UnsupportedPlatformException(String reason) {
        super(reason + " Otherwise run the container image `vltava` (docs/container.md), or set VLTAVA_BINARY to your own build.");
    }
}
