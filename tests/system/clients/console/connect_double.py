"""A Kafka Connect worker, as far as the console uses one. `connect.real_worker` checks the same requests on Kafka's."""
import json
import threading
from base64 import b64encode
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import unquote

from harness.node import free_ports

#: Every secret has this in it, except for the one that is a common word.
SECRET = "s3cr3t"
USER_INFO = f"console:{SECRET}"
CONFIG = {"connector.class": "com.example.JdbcSink", "topics": "orders", "pin": "deadlock", "token": "${file:/run/db:token}",
          "connection.url": f"jdbc:postgresql://db/shop?user=shop&password={SECRET}", f"misplaced-{SECRET}": None}
TRACE = f"""org.apache.kafka.connect.errors.ConnectException: No suitable driver found for {CONFIG["connection.url"]}
\tat com.example.JdbcSinkTask.put(JdbcSinkTask.java:91)
Caused by: java.sql.SQLException: password authentication failed: deadlock 'from.provider.{SECRET}'
\tat {SECRET} (<script>window.obeyed=1</script>)
\t... 11 more
"""


class Worker(ThreadingHTTPServer):
    def __init__(self, states: dict[str, list[str]]) -> None:
        """`states` has, for each connector, its own state and then those of its tasks."""
        super().__init__(("127.0.0.1", free_ports(1)[0]), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.states = states
        self.requests: list[str] = []
        #: The status for the requests that contain a text.
        self.failures: dict[str, int] = {}
        self.ignores_changes = False
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def stop(self) -> None:
        self.shutdown()
        self.server_close()

    def status(self, name: str) -> dict[str, Any]:
        own, *tasks = [{"state": state, "worker_id": "worker:8083", **({"trace": TRACE} if state == "FAILED" else {})}
                       for state in self.states[name]]
        return {"name": name, "type": "sink", "connector": own, "tasks": [{"id": n, **task} for n, task in enumerate(tasks)]}

    def respond(self, method: str, target: str) -> tuple[int, object]:
        request = f"{method} {target}"
        self.requests.append(request)
        for text, status in self.failures.items():
            if text in request:
                return status, {"error_code": status, "message": TRACE}
        if request == "GET /connectors?expand=status":
            return 200, {name: {"status": self.status(name)} for name in self.states}

        name, *rest = map(unquote, target.removeprefix("/connectors/").split("/"))
        if name not in self.states:
            return 404, {"error_code": 404, "message": f"No status found for connector {name}"}
        states = self.states[name].copy()
        match [method, *rest]:
            case ["GET", "status"]:
                return 200, self.status(name)
            case ["GET", "config"]:
                return 200, CONFIG
            case ["PUT", "pause"]:
                states = [state.replace("RUNNING", "PAUSED") for state in states]
            case ["PUT", "resume"] if states == ["STOPPED"]:
                states = ["RUNNING"]
                threading.Timer(2, self.states.update, [{name: ["RUNNING", "FAILED"]}]).start()
            case ["PUT", "resume"]:
                states = [state.replace("PAUSED", "RUNNING") for state in states]
            case ["POST", "restart?includeTasks=true&onlyFailed=true" | "restart?includeTasks=true&onlyFailed=false"]:
                states = [state.replace("FAILED", states[0]) for state in states]
            case ["POST", "tasks", task, "restart"]:
                states[int(task) + 1] = states[0]
            case _:
                return 405, None

        # As in Connect, the change follows the response.
        if not self.ignores_changes:
            threading.Timer(0.1, self.states.update, [{name: states}]).start()
        return 202, None


class Handler(BaseHTTPRequestHandler):
    server: Worker

    def do_GET(self) -> None:
        is_known = self.headers["Authorization"] == "Basic " + b64encode(USER_INFO.encode()).decode()
        status, body = self.server.respond(self.command, self.path) if is_known else (401, None)
        data = b"" if body is None else json.dumps(body).encode()

        self.send_response(status)
        self.send_header("Content-Length", str(len(data)))
        self.send_header("Location", f"{self.server.url}/redirected")
        self.end_headers()
        self.wfile.write(data)

    do_PUT = do_POST = do_GET

    def log_message(self, *_: Any) -> None:
        pass
