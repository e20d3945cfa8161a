"""A real Kafka-compatible cluster for tests: `Cluster`, and the pytest fixtures `vltava` and `vltava_session`."""
from ._cluster import Cluster, Node, User
from ._errors import UnsupportedPlatformError, VltavaError
from ._fault import Fault

__all__ = ["Cluster", "Fault", "Node", "UnsupportedPlatformError", "User", "VltavaError"]
