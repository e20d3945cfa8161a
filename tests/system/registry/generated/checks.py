"""A kept connection to the registry, and the tally of one format's checks."""
import json
from collections import Counter
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from harness.node import until

HERE = Path(__file__).resolve().parent
#: One fault fails many generated cases, so only the first few of each check are printed.
PRINTED_MAX = 5


class Checks:
    def __init__(self, pid: int, port: int, schema_type: str) -> None:
        self.connection = HTTPConnection("127.0.0.1", port, timeout=60)
        self.pid, self.schema_type, self.case = pid, schema_type, "start"
        self.passed = self.subjects = 0
        self.failed: Counter[str] = Counter()
        self.seen: Counter[str] = Counter()

    def connect(self) -> None:
        def is_ready() -> bool:
            try:
                return self.call("/subjects")[0] == 200
            except ConnectionRefusedError:
                self.connection.close()
                return False
        until(is_ready, 30, "the registry", pause=0.02)
        # The node would close it as idle while a large sample is generated. The next call opens it again.
        self.connection.close()

    def expect(self, what: str, holds: bool, *details: object) -> bool:
        if holds:
            self.passed += 1
            return True
        self.failed[what] += 1
        if self.failed[what] <= PRINTED_MAX:
            print(f"FAILED {self.schema_type}, {self.case}: {what}", *(f"{d!s:.2000}" for d in details),
                  sep="\n  ", flush=True)
        return False

    def call(self, path: str, schema: str | None = None) -> tuple[int, Any]:
        """POST with a schema, or else GET."""
        body = None if schema is None else json.dumps({"schema": schema, "schemaType": self.schema_type}).encode()
        self.connection.request("POST" if body else "GET", path, body, {"Content-Type": "application/json"})
        response = self.connection.getresponse()
        return response.status, json.loads(response.read())

    def new_subject(self) -> str:
        """Each has its own context, or it could get the text of an equivalent earlier schema."""
        self.subjects += 1
        return f"/subjects/:.c{self.subjects}:s"

    def register(self, schema: str, query: str = "") -> str:
        """Returns the path of a new subject, or "" after a failure."""
        subject = self.new_subject()
        status, answer = self.call(f"{subject}/versions{query}", schema)
        return subject if self.expect("a valid schema is registered", status == 200, answer, schema) else ""

    def text(self, subject: str, query: str = "") -> str:
        return self.call(f"{subject}/versions/1{query}")[1]["schema"]

    def reads(self, schema: str, subject: str) -> bool:
        status, answer = self.call(f"/compatibility{subject}/versions/1?verbose=true", schema)
        self.expect("a verdict has reasons if it is negative",
                    status == 200 and answer["is_compatible"] != bool(answer.get("messages")), answer, schema)
        return answer.get("is_compatible", False)

    def verdict(self, schema: str, subject: str) -> bool:
        """As `reads`, and counted."""
        reads = self.reads(schema, subject)
        self.seen["compatible" if reads else "incompatible"] += 1
        return reads
