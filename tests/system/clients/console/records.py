"""Search, tail, transactions, lag and decoding in the console, on the records of `producer.py`."""
import json
import re
import shutil
import ssl
import subprocess
import sys
import time
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from harness import packages
from harness.node import Vltava, free_ports, until

from .registry import HERE, TOKEN, USER_INFO, Registry

SCRIPT = "<script>window.obeyed=1</script>"
KEYS = "vltava.http.page.schema.registry."
DOWN = "The schema registry is unavailable"


def install() -> Path:
    """A Python with the serializers."""
    folder, ready = packages.place(f"serializers-{sys.implementation.cache_tag}", HERE / "requirements.txt")
    python: Path = folder / "bin" / "python"
    if not ready:
        shutil.rmtree(folder, ignore_errors=True)
        packages.fetch("python3 -m venv", sys.executable, "-m", "venv", "--without-pip", folder)
        packages.fetch("pip", sys.executable, "-m", "pip", "--python", python, "install", "-q", "--no-compile",
                       "--only-binary", ":all:", "-r", HERE / "requirements.txt")
        packages.complete(folder)
    return python


def produce(node: Vltava, registry: Registry, running: list[subprocess.Popen[str]]) -> int:
    """Returns the time of the first event. The producer is added to `running`."""
    command = [install(), HERE / "producer.py", node.bootstrap, registry.url, USER_INFO, node.folder]
    process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    running.append(process)
    assert process.stdout
    return int(process.stdout.readline())


def open_records(visit: Any) -> None:
    visit.browser.run("document.querySelectorAll('.record details').forEach(e => e.open = true)")


def cells(visit: Any, selector: str) -> list[str]:
    if selector.startswith((".key", ".value")):
        open_records(visit)
    found: list[str] = visit.browser.run(
        f"return [...document.querySelectorAll({json.dumps(selector)})].map(e => e.innerText.trim())")
    return found


def row(visit: Any, name: str) -> list[str]:
    """The cells of the first row that has one with this text."""
    rows = [[cell.strip() for cell in text.split("\t")] for text in cells(visit, "tbody tr")]
    return next((found for found in rows if name in found), [])


def equal(visit: Any, name: str, found: object, expected: object) -> None:
    visit.check(name, found == expected, f"expected {expected}\n        found    {found}")


def read_pages(visit: Any, selector: str) -> tuple[list[str], int]:
    """The cells of this page and of all that follow it, and the number of pages."""
    found, pages = cells(visit, selector), 1
    while cells(visit, "a[rel=next]") and pages < 50:
        visit.browser.follow("a[rel=next]")
        found, pages = found + cells(visit, selector), pages + 1
    return found, pages


def await_search(visit: Any) -> None:
    until(lambda: not cells(visit, "#searching"), 120, "the end of the search", pause=0.05)


def check_long_search(visit: Any) -> None:
    """The page's requests are held back until the test has stopped the search."""
    browser = visit.browser
    hold = """const send = fetch, released = new Promise(resolve => window.release = resolve);
              window.fetch = address => released.then(() => send(address)).finally(() => window.isAnswered = true);"""
    script = browser.devtools("Page.addScriptToEvaluateOnNewDocument", source=hold)
    browser.open(f"{visit.home}messages?topic=bulky&find=needle&order=oldest")
    browser.devtools("Page.removeScriptToEvaluateOnNewDocument", **script)
    browser.press("#stop")
    browser.run("release()")
    until(lambda: browser.run("return window.isAnswered"), 60, "the request that was under way", pause=0.05)
    visit.sees("search-stopped", "Resume", "offsets are not searched yet")
    visit.check("a search shows its progress", 0 < browser.run("return document.querySelector('progress').value") < 1)
    browser.press("#stop")

    for order in ["oldest", "newest"]:
        if order == "newest":
            browser.open(f"{visit.home}messages?topic=bulky&find=needle")
        await_search(visit)
        visit.sees(f"search-finished-{order}", "4 found in 160 records", "The search is complete")
        equal(visit, f"a search of 80 MB finishes by itself and misses nothing, {order} first",
              sorted(int(re.split("[- ]", text)[1]) for text in cells(visit, ".value pre")), [0, 53, 106, 159])


def check_search(visit: Any, first: int) -> None:
    browser = visit.browser
    browser.open(f"{visit.home}topic?name=events")
    visit.goes_to("/messages?topic=events")
    visit.sees("browse", "50 records of 3 partitions", "Older")
    equal(visit, "all partitions are paged, newest first", read_pages(visit, ".key pre")[0],
          [f"event-{n}" for n in reversed(range(300))])
    browser.fill("input[name='time']", f"{datetime.fromtimestamp(first / 1000 + 400, UTC):%Y-%m-%d %H:%M:%S}")
    visit.searches("json", "kind=refund")
    browser.click("#coverage summary")
    visit.sees("search-from-time", "50 found", "of 3 partitions", "offsets are not searched yet", "Continue search")
    equal(visit, "a search from a time finds each match once, in order", read_pages(visit, ".key pre")[0],
          [f"event-{n}" for n in range(40, 300, 4)])
    visit.sees("search-complete", "The search is complete")
    browser.fill("input[name='time']", "yesterday")
    browser.follow("button")
    visit.sees("search-wrong-time", "Time yesterday is invalid")
    check_long_search(visit)
    browser.open(f"{visit.home}messages?topic=bulky&partition=0&offset=0&order=oldest")
    browser.click(".record summary")
    browser.follow(".record a[href*='single']")
    equal(visit, "a single record is shown whole", [len(text) for text in cells(visit, ".value pre")], [500_009])


def check_tail(visit: Any, load: Any) -> None:
    browser = visit.browser
    browser.open(f"{visit.home}messages?topic=clicks&find=wanted")
    browser.follow("a[href*='tail=1']")
    values = "summary code:last-child"
    for expected in [["wanted 1"], [f"wanted 2 {SCRIPT}", "wanted 1"]]:
        load.run("console-producer", "--topic", "clicks", text=f"other\n{expected[0]}\n")
        until(lambda latest=expected[0]: latest in cells(visit, values), 30, "the tail's record", pause=0.1)
        equal(visit, f"the tail shows match {len(expected)} by itself", cells(visit, values), expected)
    visit.sees("tail", "Live", "that match wanted", "Pause")


def check_transactions(visit: Any) -> None:
    expected = {"was-committed": "", "was-aborted": "aborted", "is-open": "open transaction",
                "committed-after-open": "", "aborted-after-open": "aborted"}

    def outcomes(query: str) -> dict[str, str]:
        visit.browser.open(f"{visit.home}messages?topic=ledger&{query}")
        tags = cells(visit, ".outcome")
        return dict(zip(cells(visit, ".value pre"), tags, strict=True))

    def is_finished() -> bool:
        visit.browser.open(f"{visit.home}transactions")
        return "CompleteAbort" in row(visit, "late-given-up")

    until(is_finished, 30, "the last marker", pause=0.1)
    equal(visit, "only an open transaction is open for a time",
          [re.sub(r"\d+ (s|min)", "time", " ".join(row(visit, name)[1:3]))
           for name in ["finished", "given-up", "unfinished"]],
          ["CompleteCommit –", "CompleteAbort –", "Ongoing time"])
    for order in ["oldest", "newest"]:
        equal(visit, f"aborted and open records are marked, {order} first", outcomes(f"order={order}"), expected)
    visit.sees("aborted", "aborted", "open transaction")


def check_sizes_and_lag(visit: Any, node: Vltava, first: int) -> None:
    before = time.time()
    visit.browser.open(f"{visit.home}topic?name=events")
    # The fourth record of partition 1 is the first unread one.
    events = [n for n in range(300) if n * n % 7 % 3 == 1]
    ages = [int(now - first / 1000 - events[3] * 10) for now in [before, time.time()]]
    consumer = row(visit, "auditors")
    seconds = int(re.sub(r"\D", "", consumer[4].partition("s")[0]))
    visit.check("a topic lists its consumers, with the lag in records and in time",
                consumer[3:4] == [str(len(events) - 3)] and ages[0] <= seconds <= ages[1] and not row(visit, "billing"),
                f"{consumer}, {ages}")
    visit.sees("topic-consumers", "Consumers", "Time lag", "Size on disk")
    visit.goes_to("/topics")
    size = sum(log.stat().st_size for log in node.log_dir.glob("events-*/*.log"))
    equal(visit, "a topic's size is that of its segments", re.sub(r"\s", "", row(visit, "events")[6]), f"{size}B")


def check_decoding(visit: Any, registry: Registry) -> None:
    browser = visit.browser

    def values(query: str) -> list[Any]:
        browser.open(f"{visit.home}messages?order=oldest&{query}")
        return [json.loads(text) for text in cells(visit, ".value pre")]

    invoice = {"id": 9001, "total": 99.95, "issued": "2026-01-31T14:30:00.000Z", "state": "PAID",
               "address": {"city": "Český Krumlov"}, "tags": ["a", "b"], "note": SCRIPT}
    equal(visit, "Avro with a reference is decoded and searched", values("topic=invoices&as=json&find=id%3D9001"),
          [invoice])
    equal(visit, "Avro decimals keep their sign", [v["total"] for v in values("topic=invoices")], [-0.05, 99.95, 199.95])
    visit.sees("avro", '"inv-1"', "Avro, schema")
    typo = f"{visit.home}messages?order=oldest&topic=invoices&as=json&find=state%3DPAYED"
    browser.open(typo)
    visit.sees("unknown-symbol", "The search is invalid", "They have OPEN, PAID")
    browser.open(f"{typo}&at=0-1")
    visit.sees("unknown-symbol-on-a-later-page", "0 found in", "Check state=PAYED", "They have OPEN, PAID")
    shipment = {"id": 2**63 + 1, "state": "SENT", "parcels": [{"label": SCRIPT, "kilograms": 1.5}],
                "postage": {"currency": "CZK", "cents": -8900}, "sent_at": "2026-01-31T14:30:00.000000000Z",
                "stops": {"Brno": 2}, "locker": "L-7"}
    equal(visit, "Protobuf with an import and message indexes is decoded", values("topic=shipments&as=json"),
          [{"name": "by river"}, shipment, {"label": "nested", "kilograms": 0}])
    visit.sees("protobuf", "Protobuf, schema")
    equal(visit, "JSON Schema's frame is removed", values("topic=profiles"), [{"name": "Libuše"}])
    registry.lookups.clear()
    values("topic=invoices")
    equal(visit, "schemas are cached", registry.lookups, [])
    browser.open(f"{visit.home}messages?topic=binary&find=nothing")
    visit.sees("only-framed", "0 found in 200 records", "could not decode 200 records")
    equal(visit, "200 unknown ids cause 4 lookups", len(registry.lookups), 4)
    browser.open(f"{visit.home}messages?topic=malformed&as=json&order=oldest")
    reasons = cells(visit, ".value .tag")
    visit.check("records and schemas beyond the limits are named, and the others shown",
                len(reasons) == 4 and "the last record" in cells(visit, ".value pre")
                and all(part in why for part, why in zip(["steps", "200 levels", "recursion", "nesting"], reasons,
                                                         strict=True)), reasons)


def check_failure(visit: Any, name: str, topic: str, *parts: str) -> None:
    """The page has the records, and one message with these parts."""
    visit.browser.open(f"{visit.home}messages?topic={topic}")
    notices = cells(visit, ".notice")
    visit.check(name, len(notices) == 1 and all(part in notices[0] for part in [DOWN, *parts])
                and cells(visit, ".value pre") and "registry-secret" not in visit.browser.text(), notices)


def check_registry_down(visit: Any, registry: Registry) -> None:
    registry.stop()
    check_failure(visit, "a registry that is down gives one message", "binary", "refused", f"correct {KEYS}url")
    visit.sees("registry-down", "only looks framed")
    visit.browser.open(f"{visit.home}messages?topic=invoices")
    visit.check("cached schemas still decode", "Český Krumlov" in visit.browser.text() and not cells(visit, ".notice"))


def check_registry_settings(visit: Any, node: Vltava, registry: Registry) -> None:
    """Restarts the node with other settings, which also empties its cache."""
    def restart(settings: dict[str, object]) -> None:
        node.kill()
        node.changes = {key: value for key, value in node.changes.items() if not key.startswith(KEYS)}
        node.changes |= {KEYS + key: value for key, value in settings.items()}
        node.start()

        def is_served() -> bool:
            visit.browser.open(f"{visit.home}messages?topic=invoices&as=hex")
            return bool(cells(visit, ".value pre"))

        until(is_served, 30, "the console", pause=0.05)

    both = node.folder / "registry.pem"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                    "-subj", "/CN=registry", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", both,
                    "-out", trusted := node.folder / "trusted.pem"], check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(trusted, both)
    secure = Registry(free_ports(1)[0], context)
    secure.schemas, secure.subjects, secure.accepted = registry.schemas, registry.subjects, f"Bearer {TOKEN}"
    secure.start()
    try:
        restart({"url": secure.url, "bearer.auth.token": TOKEN})
        check_failure(visit, "an untrusted registry is named", "invoices", "SSL handshake failed", f"{KEYS}ssl.*")
        restart({"url": secure.url, "basic.auth.user.info": USER_INFO, "ssl.truststore.location": trusted})
        check_failure(visit, "rejected credentials are named", "invoices", "401", "basic.auth.user.info")
        restart({"url": secure.url, "bearer.auth.token": TOKEN, "ssl.truststore.location": trusted})
        visit.browser.open(f"{visit.home}messages?topic=invoices")
        visit.check("a truststore and a bearer token are used", "Český Krumlov" in visit.browser.text())
        visit.goes_to("/brokers", "/broker?")
        visit.check("the token is not shown", row(visit, f"{KEYS}bearer.auth.token")[1:2] == ["hidden"]
                    and TOKEN not in visit.browser.run("return document.body.innerHTML"))
        secure.awake.clear()
        check_failure(visit, "a registry that hangs is given up", "shipments", "no response within 3 s")
    finally:
        secure.stop()
    node.kill()
    for name, settings, message in [
        ("an unreadable truststore", {"ssl.truststore.location": node.folder / "absent.pem"}, "absent.pem"),
        ("credentials in the URL", {"url": f"https://{USER_INFO}@127.0.0.1"}, "must not contain credentials"),
        ("a truststore without https", {"url": registry.url}, "needs an https:// URL"),
        ("two kinds of credentials", {"basic.auth.user.info": USER_INFO}, "cannot be combined"),
        ("a URL without a scheme", {"url": "127.0.0.1:8081"}, "must be one http://"),
    ]:
        changes = node.changes | {KEYS + key: value for key, value in settings.items()}
        overrides = [word for key, value in changes.items() for word in ["--override", f"{key}={value}"]]
        done = subprocess.run([node.program, "server", "start", node.config, *overrides], capture_output=True,
                              text=True, timeout=60, check=False)
        output = done.stdout + done.stderr
        visit.check(f"{name} stops the start", done.returncode and message in output and KEYS in output
                    and "registry-secret" not in output and TOKEN not in output, output)


def check_access_pages(visit: Any, load: Any) -> None:
    """On a node without an authorizer."""
    load.run("configs", "--alter", "--entity-type", "users", "--entity-name", "bob", "--add-config",
             "SCRAM-SHA-512=[iterations=8192,password=bobs-password]")
    load.run("configs", "--alter", "--entity-type", "users", "--entity-name", "bob", "--entity-type", "clients",
             "--entity-name", SCRIPT, "--add-config", "producer_byte_rate=1048576,request_percentage=50")
    load.run("configs", "--alter", "--entity-type", "ips", "--entity-default", "--add-config",
             "connection_creation_rate=5000")

    def has_quotas() -> bool:
        visit.browser.open(f"{visit.home}quotas")
        return len(cells(visit, "tbody tr")) == 3

    until(has_quotas, 30, "the quotas", pause=0.1)
    visit.sees("quotas", "bob", SCRIPT, "producer_byte_rate", "KiB/s", "default", "5000/s")
    visit.goes_to("/users")
    visit.sees("users", "bob", "SCRAM-SHA-512, 8192 iterations")
    visit.goes_to("/acls")
    visit.sees("acls-without-authorizer", "no authorizer")
