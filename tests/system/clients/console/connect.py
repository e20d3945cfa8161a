"""Kafka Connect in the console: always behind nginx, and by keyboard alone."""
import json
import os
import subprocess
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from unittest.mock import patch
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import Request, urlopen

from harness.java_tools import java_source
from harness.node import Vltava, free_ports, until
from tiered.applications import KAFKA, file_connectors, small_jvm, write_properties

from . import actions, proxy
from .connect_double import SECRET, USER_INFO, Worker
from .records import SCRIPT, cells, equal, row
from .session import Session

ODD_NAME = f"../a b?c#%2e{SCRIPT}"
SINK = "connector?cluster=shop&name=sink"


def read(s: Session, page: str, *parts: str, user: str = "admin") -> None:
    """Checks the HTML, so also what a browser would not display."""
    try:
        response = s.get(page, user)
    except HTTPError as error:
        response = error
    with response:
        html = response.read().decode()
    is_clean = SECRET not in html and "deadlock" not in html
    s.visit.check(f"{page} has {parts[0]!r}, and no secret", is_clean and all(part in html for part in parts), html)


def submit(s: Session, form: str, name: str, result: str, **fields: str) -> None:
    s.browser.open(f"{s.home}do/{form}?" + urlencode({"cluster": "shop", "connector": "sink", **fields}))
    s.browser.follow("button[value=run]")
    s.visit.sees(name, result)


def writes(*workers: Worker) -> list[str]:
    return [request for worker in workers for request in worker.requests if not request.startswith("GET")]


def views(s: Session, first: Worker, second: Worker) -> None:
    for page in ["connect", SINK]:
        read(s, page, "needs DescribeConfigs on the cluster", user="tenant")
    read(s, "connector?cluster=shop&name=..", "No URL can name")
    read(s, f"connector?cluster={first.url}&name=sink", "No Connect cluster is named")
    equal(s.visit, "a rejected request reaches no worker", first.requests + second.requests, [])

    s.visit.goes_to("/connect")
    s.visit.sees("connectors", ODD_NAME, "The connectors are unknown. Failed to query Connect cluster files")
    equal(s.visit, "tasks are counted by state", row(s.visit, "RUNNING"), ["sink", "sink", "RUNNING", "3", "1", "2"])
    s.visit.goes_to("/" + SINK)
    s.press(".trace summary")
    s.visit.sees("connector", "No suitable driver found for [hidden]", "(JdbcSinkTask.java:91)", "Not shown: 4 settings")
    read(s, SINK, "java.sql.SQLException: password authentication failed: [hidden]")
    read(s, "connector?cluster=shop&name=absent", "has no such connector")

    s.tool("acls --add --allow-principal User:tenant --operation DescribeConfigs --cluster")
    s.become("tenant")
    s.shows("connector-read-only", "FAILED", page=SINK)
    equal(s.visit, "without Alter no form is offered", cells(s.visit, "a[href*='/do/']"), [])
    s.become("admin")


def changes(s: Session, first: Worker, second: Worker) -> None:
    s.act(SINK, "restart-task", {}, "1 task FAILED and 2 tasks RUNNING", has_command=False)
    s.browser.call("POST", "/refresh", {})
    submit(s, "pause-connector", "pause-incomplete", "but the connector is PAUSED, with 1 task FAILED")
    submit(s, "restart-failed", "restart-failed", "and the connector is PAUSED, with 3 tasks PAUSED")
    submit(s, "resume-connector", "resume-odd-name", "and the connector is RUNNING", connector=ODD_NAME)
    equal(s.visit, "each form sends one request, and the tenant's none", len(writes(first, second)), 4)


def failures(s: Session, first: Worker, second: Worker) -> None:
    first.states["slow"] = ["STOPPED"]
    submit(s, "resume-connector", "resume-stopped", "but the connector is RUNNING, with 1 task FAILED", connector="slow")
    for new in [first, second]:
        with patch.object(new, "states", {}):
            read(s, "connect", "slow")

    first.states["sink"][1] = "FAILED"
    first.failures = second.failures = {"POST": 500, "/config": 409}
    before = len(writes(first, second))
    submit(s, "restart-connector", "restart-unknown", "The outcome is unknown")
    equal(s.visit, "a failed write is not repeated", len(writes(first, second)), before + 1)
    s.visit.check("no secret is in the error or the log",
                  SECRET not in s.browser.text() + (s.node.folder / "audit.log").read_text())
    read(s, SINK, "The settings are unknown", "java.sql.SQLException: [hidden]")

    first.failures = {"GET": 307}
    second.failures = {"GET": 200}
    read(s, "connect", "redirects are not followed", "not that of Kafka Connect")
    s.visit.check("no redirect is followed", "GET /redirected" not in first.requests)

    first.stop()
    second.failures = {}
    read(s, SINK, "com.example.JdbcSink")


def real_worker(s: Session, stack: ExitStack, url: str) -> None:
    def call(method: str, path: str, body: object = None) -> Any:
        data = json.dumps(body).encode() if body else None
        try:
            with urlopen(Request(url + path, data, {"Content-Type": "application/json"}, method=method), timeout=90) as response:
                return json.loads(response.read() or "{}")
        except OSError:
            return {}

    def states() -> list[str]:
        status = call("GET", path + "/status")
        return [part["state"] for part in [status["connector"], *status["tasks"]]] if status else []

    folder = s.node.folder
    keys = {"bootstrap.servers": s.node.bootstrap, "group.id": "workers", "listeners": url, "config.providers": "file",
            "config.providers.file.class": "org.apache.kafka.common.config.provider.FileConfigProvider",
            "plugin.path": str(file_connectors()), "plugin.discovery": "service_load"}
    for kind in ["config", "offset", "status"]:
        keys |= {f"{kind}.storage.topic": f"connect-{kind}", f"{kind}.storage.replication.factor": "1"}
    keys |= {f"{part}.converter": "org.apache.kafka.connect.storage.StringConverter" for part in ["key", "value"]}
    with patch.dict(os.environ, KAFKA_VERSION=KAFKA), (folder / "connect.log").open("w") as log:
        command = small_jvm(java_source("org.apache.kafka.connect.cli.ConnectDistributed"))
        process = subprocess.Popen([*command, write_properties(folder / "worker.properties", keys)], stdout=log, stderr=log)
    stack.enter_context(process)
    stack.callback(process.kill)
    until(lambda: call("GET", "/health"), 240, "the Connect worker", lambda: process.poll() is None, pause=0.5)

    # The task fails until this directory exists, whose name only the config provider knows.
    secrets = write_properties(folder / "secrets.properties", {"path": f"{folder}/{SECRET}/out"})
    path = "/connectors/to%20file"
    page = "connector?cluster=files&name=to+file"
    call("PUT", path + "/config", {"connector.class": "FileStreamSink", "topics": "orders", "file": f"${{file:{secrets}:path}}"})
    until(lambda: states() == ["RUNNING", "FAILED"], 90, "the failure of the task", pause=0.2)
    s.visit.check("Connect's own trace has the secret", SECRET in str(call("GET", path + "/status")))
    read(s, "connect", "to file")
    read(s, page, "java.nio.file.NoSuchFileException: [hidden]", "find or create", "FileStreamSinkTask.start(")
    read(s, "connector?cluster=files&name=absent", "has no such connector")
    submit(s, "restart-failed", "fails-again", "but the connector is RUNNING, with 1 task FAILED", cluster="files", connector="to file")

    (folder / SECRET).mkdir()
    for form, state in [("restart-failed", "RUNNING"), ("pause-connector", "PAUSED"), ("restart-task", "PAUSED"),
                        ("resume-connector", "RUNNING"), ("restart-connector", "RUNNING")]:
        s.act(page, form, {}, f"and the connector is {state}, with 1 task {state}", has_command=False)
        equal(s.visit, f"Connect agrees after {form}", states(), [state, state])


def check(visit: Any, folder: Path, is_full: bool) -> None:
    states = {"sink": ["RUNNING", "FAILED", "FAILED", "RUNNING"], ODD_NAME: ["PAUSED", "PAUSED"]}
    real = f"http://127.0.0.1:{free_ports(1)[0]}"
    with ExitStack() as stack:
        first = Worker(states)
        stack.callback(first.stop)
        second = Worker(states)
        stack.callback(second.stop)

        node = Vltava(folder, vltava_http_page_connect_urls=f"shop={first.url},shop={second.url},files={real}",
                      vltava_http_page_connect_basic_auth_user_info=USER_INFO, **proxy.start(stack, folder, strips_prefix=False))
        stack.callback(node.kill)
        actions.start(node)
        s = Session(visit, node)
        for user in ["tenant", "admin"]:
            s.become(user)

        stack.enter_context(patch.object(visit.browser, "has_mouse", False))
        for part in [views, changes, failures]:
            part(s, first, second)
        if is_full:
            second.ignores_changes = True
            submit(s, "resume-connector", "resume-ignored", "but so far the connector is PAUSED")
            real_worker(s, stack, real)
