"""The first page: a backup that works and then fails, a mirror, and what users with few ACLs learn of them."""
import re
import subprocess
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from harness.node import Vltava, free_ports, until

from .proxy import home
from .records import cells, equal

NAME = "production <b>eu</b>"
SECRET = "secret-payroll"
WELL = "no problem found"
TIMEOUT_SECONDS = 90


def run(node: Vltava, line: str, given: str = "") -> None:
    done = subprocess.run([node.program, *line.split(), "-b", node.bootstrap], input=given, text=True, capture_output=True, check=False)
    if done.returncode:
        raise RuntimeError(f"{line}: {done.stderr}")


def secured(folder: Path, console: dict[str, str]) -> Vltava:
    """The tools are a super user on the first listener. `admin`, `monitor` and `tenant` sign in by the second."""
    node = Vltava(folder / "node", **console)
    clients = f"PLAINTEXT://{node.bootstrap},SAFE://127.0.0.1:{free_ports(1)[0]}"
    node.changes |= {
        "listeners": f"{clients},CONTROLLER://127.0.0.1:{node.controller_port}", "advertised.listeners": clients,
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SAFE:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "SCRAM-SHA-256", "vltava.http.page.sign.in.listeners": "SAFE",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS;User:admin",
        "vltava.remote.storage.url": f"file://{folder}/bucket", "vltava.remote.storage.backup.age.ms": "10000",
        "vltava.http.page.cluster.name": NAME, "vltava.http.page.writes": "true"}
    return node


def sign_in(visit: Any, url: str, user: str) -> None:
    visit.browser.open(url + "sign-in")
    visit.browser.fill("input[name='user']", user)
    visit.browser.fill("input[name='password']", user)
    visit.browser.follow("main button")


def await_health(visit: Any, url: str, pattern: str) -> None:
    def is_shown() -> bool:
        visit.browser.open(url)
        return bool(re.search(pattern, " ".join(visit.browser.text("#health").split())))

    try:
        until(is_shown, TIMEOUT_SECONDS, pattern, pause=0.5)
    except RuntimeError as error:
        raise RuntimeError(f"{error}\n{visit.browser.text()}") from None


def check_backup(visit: Any, url: str, folder: Path) -> None:
    await_health(visit, url, rf"{WELL} Backup age \d+ s")
    visit.sees("overview-healthy", NAME)
    equal(visit, "the title has the cluster's name", visit.browser.run("return document.title"), f"Overview · {NAME} · Vltava")
    visit.goes_to("/maintenance")
    visit.sees("maintenance-backup", "the newest restore point is number")

    (folder / "bucket").rename(folder / "away")
    (folder / "bucket").write_text("")
    await_health(visit, url, "over the limit.*cannot use its bucket")
    visit.sees("overview-broken-bucket", "problem")


def check_wildcard(visit: Any, url: str) -> None:
    visit.browser.open(url + "do/add-acl?principal=User:tenant&resource=shop.*")
    visit.browser.follow("button[value=run]")
    visit.sees("acl-wildcard", "matches no topic", "use a prefixed ACL")


def check_users(visit: Any, url: str, node: Vltava) -> None:
    run(node, f"topic alter {SECRET} -c min.insync.replicas=2")
    await_health(visit, url, f"topic {SECRET} acknowledges")

    sign_in(visit, url, "monitor")
    visit.sees("overview-monitor", "problems", "Backup age", "you need Describe and DescribeConfigs")
    visit.check("findings do not name a hidden topic", SECRET not in visit.browser.run("return document.body.innerHTML"))
    visit.goes_to("/maintenance")
    visit.check("nor does the backup", SECRET not in visit.browser.run("return document.body.innerHTML"))

    sign_in(visit, url, "tenant")
    visit.sees("overview-tenant", NAME)
    equal(visit, "a tenant gets no findings", cells(visit, "#health"), [])
    equal(visit, "a tenant has only the tabs that open", cells(visit, "nav > a"),
          ["Overview", "Brokers", "Topics", "Schemas", "Groups", "Transactions"])


def check_mirror(visit: Any, mirror: Vltava, source: Vltava) -> None:
    url = home(mirror.changes)
    run(mirror, f"mirror create --source {source.bootstrap}")
    await_health(visit, url, "Backup age no backup Mirror lag 0 records")
    visit.sees("overview-mirror")

    source.kill()
    await_health(visit, url, "Mirror lag unknown.*the source sends no response")
    visit.sees("overview-mirror-stalled", "problem")


def check(visit: Any, folder: Path, console: dict[str, str], mirror_console: dict[str, str]) -> None:
    (folder / "bucket").mkdir(parents=True)
    node = secured(folder, console)
    mirror = Vltava(folder / "mirror", **mirror_console)
    mirror.changes |= {key: node.changes[key] for key in ["authorizer.class.name", "super.users"]} | {"vltava.http.page.anonymous": "all"}

    with ExitStack() as stack:
        for each in [node, mirror]:
            stack.callback(each.kill)
            each.format().start()

        for topic in ["orders", SECRET]:
            run(node, f"topic create {topic}")
            run(node, f"produce {topic}", "a\n")
        for user in ["admin", "monitor", "tenant"]:
            run(node, f"user create {user} --password-stdin", user)
        run(node, "acl add monitor --operation Describe,DescribeConfigs --cluster")
        run(node, "acl add tenant --producer --topic orders")

        url = home(console)
        sign_in(visit, url, "admin")
        check_wildcard(visit, url)
        check_backup(visit, url, folder)
        check_users(visit, url, node)
        check_mirror(visit, mirror, node)
