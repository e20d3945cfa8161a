class VltavaError(Exception):
    """The cluster failed to start, has exited, or rejected a request; a wait timed out; or a fault never fired."""


class UnsupportedPlatformError(VltavaError):
    """This installation has no binary for the platform."""
