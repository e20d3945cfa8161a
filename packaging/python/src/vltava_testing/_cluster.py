import os
import sys
import warnings
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Self

from ._control import Control, milliseconds
from ._errors import VltavaError
from ._fault import Fault

#: The clusters of this process, whose logs the pytest plugin adds to a failure.
running: list[Cluster] = []


@dataclass(frozen=True)
class Node:
    id: int
    bootstrap_server: str
    log_file: Path


@dataclass(frozen=True)
class User:
    mechanism: str
    password: str = field(repr=False)


class Cluster:
    """A cluster on free loopback ports, ready when the constructor returns.

    It ends with `close()`, with its `with` block, or with this process.
    """

    #: The value for a client's `bootstrap.servers`.
    bootstrap_servers: str
    registry_url: str
    console_url: str
    directory: Path
    nodes: list[Node]
    #: The Java client properties of the super user; empty unless `secure`.
    client_config: dict[str, str]
    #: All that confluent-kafka needs: `bootstrap.servers` and, if `secure`, the super user's credentials.
    librdkafka_config: dict[str, str]
    #: The credentials of each user, by name.
    users: dict[str, User]

    def __init__(
        self,
        *,
        nodes: int | None = None,
        topics: Iterable[str] = (),
        config: Mapping[str, str | int | float | bool] | None = None,
        apply: str | os.PathLike[str] | None = None,
        secure: bool = False,
        directory: str | os.PathLike[str] | None = None,
        port: int | None = None,
        ports: Iterable[int] = (),
        faults: bool = False,
    ) -> None:
        """
        :param nodes: The number of nodes; by default 1.
        :param topics: Topics to create unless they exist, with the broker's defaults.
        :param config: Broker configs.
        :param apply: A YAML file or directory with topics, users and schemas, as for `vltava apply`.
        :param secure: Require authentication, and enforce ACLs.
        :param directory: Keep data and logs here, instead of in a temporary directory.
        :param port: The first node's port, instead of a free one. Each node takes three in a row.
        :param ports: The client port of each node, and no others.
        :param faults: Allow `fail`, `delay` and `lose_response`.
        """
        if isinstance(topics, str):
            raise TypeError(f"topics must be a list of names, such as [{topics!r}], not a string")

        paths = {"apply": apply, "dir": directory}
        options = [f"--{name}={os.fspath(path)}" for name, path in paths.items() if path is not None]
        options += [f"--{name}={value}" for name, value in {"nodes": nodes, "port": port}.items() if value is not None]
        options += [f"--config={key}={value}" for key, value in _format_configs(config).items()]
        options += [f"--topic={name}" for name in topics]
        options += [f"--ports={each}" for each in ports]
        options += [f"--{name}" for name, is_set in {"secure": secure, "faults": faults}.items() if is_set]

        self._control = Control(options)
        try:
            self._await_ready()
        except BaseException:
            self._control.close()
            raise
        running.append(self)

    def create_topic(
        self,
        name: str,
        *,
        partitions: int | None = None,
        replication_factor: int | None = None,
        configs: Mapping[str, str | int | float | bool] | None = None,
    ) -> None:
        """Returns when every partition has a leader."""
        self._control.request("createTopic", name=name, partitions=partitions, replicationFactor=replication_factor,
                              configs=_format_configs(configs))

    def leader(self, topic: str, partition: int = 0) -> int:
        """The id of the node that leads the partition."""
        return int(self._control.request("leader", topic=topic, partition=partition)["node"])

    def stop(self, node: int) -> None:
        """Shuts the node down cleanly."""
        self._control.request("stop", node=node)

    def kill(self, node: int) -> None:
        """Ends the node with SIGKILL."""
        self._control.request("kill", node=node)

    def pause(self, node: int) -> None:
        """Freezes the node: its connections stay open, and it does not respond."""
        self._control.request("pause", node=node)

    def resume(self, node: int) -> None:
        """Lets a paused node continue."""
        self._control.request("resume", node=node)

    def restart(self, node: int) -> None:
        """Starts a running, stopped or killed node again.

        Returns when it is ready, or at once if it must wait for a majority of the controllers.
        """
        self._control.request("restart", node=node)

    def fail(self, api: str, error: str, *, topic: str | None = None, group: str | None = None,
             client: str | None = None, transactional_id: str | None = None, count: int = 1) -> Fault:
        """The next requests of an API, such as "Produce", take no effect and get an error, such as "NOT_ENOUGH_REPLICAS"."""
        return Fault(self._control, api=api, error=error, topic=topic, group=group, client=client,
                     transactionalId=transactional_id, count=count)

    def delay(self, api: str, seconds: float, *, topic: str | None = None, group: str | None = None,
              client: str | None = None, transactional_id: str | None = None, count: int = 1) -> Fault:
        """The next requests of an API reach the broker so much later."""
        return Fault(self._control, api=api, delayMs=milliseconds(seconds), topic=topic, group=group, client=client,
                     transactionalId=transactional_id, count=count)

    def lose_response(self, api: str, *, topic: str | None = None, group: str | None = None,
                      client: str | None = None, transactional_id: str | None = None, count: int = 1) -> Fault:
        """The next requests of an API take effect, and the connection closes in place of the response."""
        return Fault(self._control, api=api, loseResponse=True, topic=topic, group=group, client=client,
                     transactionalId=transactional_id, count=count)

    def clear_faults(self) -> None:
        """Ends all faults, and raises if one has never fired."""
        self._control.request("clearFaults")

    def wait_until_assigned(self, group: str, *, members: int | None = None, timeout: float | None = None) -> None:
        """Returns when the group is stable and has all partitions of its topics. The timeout is in seconds; by default 30."""
        self._control.request("awaitAssigned", group=group, members=members, timeoutMs=milliseconds(timeout))

    def wait_until_caught_up(self, group: str, *topics: str, timeout: float | None = None) -> None:
        """Returns when the group has committed all present records of these topics, or else of its own."""
        self._control.request("awaitCaughtUp", group=group, topics=topics, timeoutMs=milliseconds(timeout))

    def compact(self, topic: str) -> None:
        """Returns when only the last record of each key is left."""
        self._control.request("compact", topic=topic)

    def expire(self, topic: str) -> None:
        """Deletes the topic's records, as if their retention time had passed."""
        self._control.request("expire", topic=topic)

    def reset(self) -> None:
        """Removes all records, empty groups and faults, and brings all nodes back. Topics and schemas stay."""
        self._control.request("reset")

    def logs(self) -> str:
        """The last lines of each node's log, or the reason why there are none."""
        try:
            logs: str = self._control.request("logs")["logs"]
        except VltavaError as error:
            return str(error)
        return self._control.notes() + logs

    def close(self) -> None:
        """Ends all nodes, and removes the temporary directory. Then raises if a fault has never fired."""
        if not self._control.is_closed:
            running.remove(self)
            self._control.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        try:
            # pytest's failures and timeouts are not derived from Exception.
            if kind is not None and not issubclass(kind, KeyboardInterrupt | SystemExit | GeneratorExit):
                print(self.logs(), file=sys.stderr)
        finally:
            try:
                self.close()
            except VltavaError as unfired:
                if kind is None:
                    raise
                # It must not replace the test's own failure.
                print(unfired, file=sys.stderr)

    def _await_ready(self) -> None:
        ready = self._control.await_ready()
        self.bootstrap_servers = ready["bootstrapServers"]
        self.registry_url = ready["registryUrl"]
        self.console_url = ready["consoleUrl"]
        self.directory = Path(ready["directory"])
        self.nodes = [Node(node["id"], node["bootstrapServer"], Path(node["logFile"])) for node in ready["nodes"]]
        self.client_config = ready["clientConfig"]
        # VLTAVA_BINARY may name a release that does not send it.
        self.librdkafka_config = ready.get("librdkafkaConfig", {"bootstrap.servers": self.bootstrap_servers})
        self.users = {name: User(user["mechanism"], user["password"]) for name, user in ready["users"].items()}
        for warning in ready["warnings"]:
            warnings.warn(warning, stacklevel=3)


def _format_configs(configs: Mapping[str, object] | None) -> dict[str, str]:
    for key, value in (configs or {}).items():
        if not isinstance(value, str | int | float):
            raise TypeError(f"The config {key} is {value!r}, but must be a string, a number or a boolean")
    return {key: str(value).lower() if isinstance(value, bool) else str(value) for key, value in (configs or {}).items()}
