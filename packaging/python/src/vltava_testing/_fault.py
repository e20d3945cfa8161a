from ._control import Control, milliseconds


class Fault:
    """A rule for the next requests of one kind. If it never fires, the cluster's `reset` or `close` raises."""

    def __init__(self, control: Control, **rule: object) -> None:
        self._control = control
        self._id = control.request("addFault", **rule)["fault"]

    @property
    def fired(self) -> int:
        """The number of requests that it has hit so far."""
        return int(self._control.request("countFault", fault=self._id)["fired"])

    def wait(self, *, timeout: float | None = None) -> None:
        """Returns when it has fired `count` times. The timeout is in seconds; by default 30."""
        self._control.request("awaitFault", fault=self._id, timeoutMs=milliseconds(timeout))

    def cancel(self) -> None:
        """Ends it, whether or not it has fired."""
        self._control.request("cancelFault", fault=self._id)
