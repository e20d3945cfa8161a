class VltavaError(Exception):
    """The cluster failed to start, has exited, or rejected a request."""


class UnsupportedPlatformError(VltavaError):
    """This installation has no binary for the platform."""
