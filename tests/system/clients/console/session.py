"""An administrator and a tenant in front of a console that can write."""
import json
import subprocess
from base64 import b64encode
from collections.abc import Sequence
from typing import Any
from urllib.request import Request, urlopen

from harness.node import Vltava

from . import proxy
from .records import install

PRODUCE = """
import ast, sys, confluent_kafka.admin
config = {"bootstrap.servers": sys.argv[1], "enable.idempotence": True, "log_level": 3}
if sys.argv[3:]:
    admin = confluent_kafka.admin.AdminClient(config)
    for created in admin.create_topics([confluent_kafka.admin.NewTopic(name, 1) for name in sys.argv[3:]]).values():
        created.result()
producer = confluent_kafka.Producer(config)
producer.list_topics(sys.argv[2], 30)
for record in ast.literal_eval(sys.stdin.read()):
    producer.produce(sys.argv[2], **record)
sys.exit(producer.flush(30))
"""


class Session:
    def __init__(self, visit: Any, node: Vltava) -> None:
        self.visit, self.browser, self.node = visit, visit.browser, node
        self.home = proxy.home(node.changes)
        self.cookies: dict[str, Any] = {}

    def tool(self, line: str) -> str:
        return subprocess.check_output([self.node.program, *line.split(), "--bootstrap-server", self.node.bootstrap], text=True)

    def become(self, user: str) -> None:
        self.browser.call("DELETE", "/cookie")
        if user in self.cookies:
            self.browser.call("POST", "/cookie", {"cookie": self.cookies[user]})
            return
        self.browser.open(self.home + "sign-in")
        self.fill({"user": user, "password": "p"})
        self.browser.follow("main button")
        cookie, = self.browser.call("GET", "/cookie")
        self.cookies[user] = {key: cookie[key] for key in ["name", "value", "path"]}

    def fill(self, fields: dict[str, str]) -> None:
        if not self.browser.has_mouse:
            for name, value in fields.items():
                self.browser.fill(f"main [name='{name}']", value)
            return
        self.browser.run(f"for (const [name, value] of Object.entries({json.dumps(fields)}))"
                         "document.querySelector(`main [name='${name}']`).value = value")

    def act(self, page: str, form: str, fields: dict[str, str], result: str, confirm: str = "", has_command: bool = True) -> None:
        """The form is filled in once. The tenant submits it first, and gets it back."""
        browser = self.browser
        if page:
            browser.open(self.home + page)
            self.visit.goes_to(f"/do/{form}")
        self.fill(fields)
        for user, typed, expected in [("tenant", confirm, "Access denied for User:tenant"),
                                      *([("admin", "other", "Nothing was changed")] if confirm else []), ("admin", confirm, result)]:
            self.become("admin")
            if not browser.run("return document.querySelectorAll('button[value=run]').length"):
                browser.follow("button[value=preview]")
            self.fill({"confirm": typed} if confirm else {})
            self.fill({"password": fields["password"]} if "password" in fields else {})
            self.become(user)
            browser.follow("button[value=run]")
            self.visit.sees(f"{form}-{user}{'-unconfirmed' if typed == 'other' else ''}", expected, "vltava " if has_command else "")
        lines = [line for line in (self.node.folder / "audit.log").read_text().splitlines() if f'"Console:{form}"' in line]
        self.visit.check(f"{form} is audited", 'FAILED" principal="User:tenant"' in lines[-2]
                         and 'SUCCESS" principal="User:admin"' in lines[-1], lines)

    def shows(self, name: str, *parts: str, page: str = "") -> None:
        if page:
            self.browser.open(self.home + page)
        else:
            self.browser.follow("main .actions a")
        self.visit.sees(name, *parts)

    def has(self, line: str, part: str, is_there: bool = True) -> None:
        said = self.tool(line)
        self.visit.check(f"{line}: {'' if is_there else 'no '}{part}", (part in said) == is_there, said)

    def press(self, selector: str) -> None:
        self.browser.press(selector)

    def produce(self, topic: str, records: Sequence[object], create: Sequence[str] = ()) -> None:
        subprocess.run([install(), "-c", PRODUCE, self.node.bootstrap, topic, *create], input=repr(records), text=True,
                       check=True)

    def get(self, page: str, user: str = "admin") -> Any:
        headers = {"Authorization": "Basic " + b64encode(f"{user}:p".encode()).decode()}
        return urlopen(Request(self.home + page, headers=headers), timeout=60)

    def download(self, query: str) -> list[Any]:
        with self.get(f"download?format=jsonl&{query}") as response:
            return [json.loads(line) for line in response.read().splitlines()]
