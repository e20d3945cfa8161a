"""The record viewer: lines, downloads, the tail, replays and drafts. On the node of `actions.py`."""
import csv
import io
import json
import re
import struct
from base64 import b64encode
from http.client import IncompleteRead

from harness.node import until

from .records import SCRIPT, cells, equal
from .session import Session

ORDER = {"id": 2**63 + 1, "note": SCRIPT, "items": [{"name": "tea", "paid": True}]}
NUMBERS = 3000


def lines(s: Session) -> None:
    s.tool("topics --create --topic shop --config retention.ms=-1")
    s.produce("shop", [
        {"key": "k", "value": json.dumps(ORDER), "headers": [("trace", "a")], "timestamp": 10**12},
        {"key": "=1+1", "value": '@SUM(1),"x"\r\nend'},
        {"key": struct.pack(">d", 1.5), "value": b"\xff\0\1", "headers": [("b", b"\xfe"), ("b", None)]},
        {"key": "", "value": None}])
    s.browser.devtools("Emulation.setTimezoneOverride", timezoneId="Asia/Kolkata")
    s.shows("lines", "2001-09-09 07:16:40.000 +05:30", page="messages?topic=shop&order=oldest")
    heights = s.browser.run("return [...document.querySelectorAll('.record')].map(e => e.offsetHeight)")
    s.visit.check("a record takes one line", len(heights) == 4 and max(heights) < 35, heights)

    s.press(".record summary")
    s.visit.sees("record-opened", str(ORDER["id"]), "trace")
    equal(s.visit, "opened JSON is indented and colored", (s.browser.text(".folded .string"), cells(s.visit, ".folded")),
          (json.dumps(SCRIPT), [json.dumps(ORDER, indent=2)]))
    s.press(".children .bracket")
    s.visit.check("JSON folds by keyboard", '"items": []' in s.browser.text(".folded"), s.browser.text(".folded"))

    s.shows("decoders", "1 found", "ff0001", page="messages?topic=shop&key-as=float&value-as=hex&find=1.5")
    s.shows("wrong-decoder", "key-as=x is invalid", page="messages?topic=shop&key-as=x")
    s.shows("named-parts", "1 found", page="messages?topic=shop&as=json&find=@key=k+and+@header.trace=a")
    s.shows("misread-query", "The search is invalid", page="messages?topic=shop&as=json&find=city=Praha+not+paid")


def downloads(s: Session) -> None:
    equal(s.visit, "JSON Lines has exact values", [(r["value"], r["valueEncoding"]) for r in s.download("topic=shop")],
          [(ORDER, "text"), ('@SUM(1),"x"\r\nend', "text"), (b64encode(b"\xff\0\1").decode(), "base64"), (None, "null")])
    s.browser.open(s.home + "messages?topic=shop&find=sum")
    link = s.browser.run("return document.querySelector('a[href*=csv]').href")
    with s.get(link.removeprefix(s.home)) as response:
        rows = list(csv.DictReader(io.StringIO(response.read().decode(), newline="")))
    equal(s.visit, "CSV has the matches, and no formula", [(r["key"], r["value"]) for r in rows],
          [("'=1+1", '\'@SUM(1),"x"\r\nend')])
    folder = s.node.folder / "downloads"
    s.browser.devtools("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(folder))
    s.press("a[href*=jsonl]")
    until((folder / "shop.jsonl").exists, 30, "the browser's download", pause=0.05)

    s.become("tenant")
    for name, page in [("download", "download?format=csv"), ("tail", "messages?tail=1"), ("resend", "do/produce?from=0-0")]:
        s.shows(f"{name}-tenant", "needs Read on the topic shop", page=f"{page}&topic=shop")
    s.become("admin")
    s.shows("download-undecided", "Nothing was downloaded", "could not decode",
            page="download?topic=shop&format=csv&key-as=uuid&find=absent")

    # More than the sockets hold, so the node is still reading when the permission ends.
    s.tool("topics --create --topic large")
    s.tool("producer-perf-test --topic large --throughput -1 --record-size 100000 --num-records 300")
    permission = "--allow-principal User:tenant --operation Read --topic large"
    s.tool(f"acls --add {permission}")
    with s.get("download?topic=large&format=jsonl", "tenant") as response:
        s.tool(f"acls --remove --force {permission}")
        try:
            outcome = f"complete with {len(response.read())} bytes"
        except IncompleteRead:
            outcome = "failed"
    equal(s.visit, "a download fails visibly when its ACL is removed", outcome, "failed")


def drafts(s: Session) -> None:
    def resend(topic: str, offset: int) -> None:
        s.browser.open(f"{s.home}messages?topic={topic}&partition=0&offset={offset}&single=1")
        s.visit.goes_to("/do/produce")

    for offset in range(4):
        resend("shop", offset)
        s.browser.follow("button[value=run]")
    found = [(r["key"], r["value"], r["headers"]) for r in s.download("topic=shop&key-as=hex&value-as=hex")]
    equal(s.visit, "a record that is resent unedited has the same bytes", found[4:], found[:4])

    fields = [{"name": "note", "type": "string"}, {"name": "day", "type": {"type": "int", "logicalType": "date"}}]
    s.browser.open(s.home + "do/register-schema?subject=shop-value")
    s.fill({"schema": json.dumps({"type": "record", "name": "Sale", "fields": fields})})
    s.browser.follow("button[value=run]")
    s.shows("produce-sample", "shop-value, version 1", page="do/produce?topic=shop")
    s.browser.follow("button[value=run]")
    resend("shop", 8)
    s.fill({"value": s.browser.text("textarea").replace('""', '"edited"')})
    s.browser.follow("button[value=run]")
    equal(s.visit, "the sample and its edit are written with the schema",
          [(r["value"]["note"], r["valueEncoding"][:4]) for r in s.download("topic=shop&offset=8")],
          [("", "Avro"), ("edited", "Avro")])
    s.visit.goes_to("/messages", "/schemas?id=")
    s.visit.sees("schema-of-a-record", '"Sale"')


def tail(s: Session) -> None:
    s.tool("topics --create --topic numbers --partitions 2")
    s.browser.open(s.home + "messages?topic=numbers&tail=1")
    s.press("#pause")
    s.produce("numbers", [{"value": json.dumps({"n": n}), "partition": n % 2} for n in range(NUMBERS)])
    s.visit.sees("tail-paused", "Paused", "Resume")
    equal(s.visit, "a paused tail adds nothing", cells(s.visit, ".record"), [])

    s.press("#pause")
    gaps = re.findall(r"offsets (\d+) to (\d+) of partition (\d)", s.browser.text(".gap"))
    s.visit.sees("tail-gap", "Gap")
    marked = [2 * at + int(partition) for first, last, partition in gaps for at in range(int(first), int(last) + 1)]
    shown = [json.loads(text)["n"] for text in cells(s.visit, "summary code:last-child")]
    s.visit.check("every record is either shown or in a gap", shown and sorted(marked + shown) == [*range(NUMBERS)], gaps)


def replays(s: Session) -> None:
    def await_result() -> None:
        until(lambda: not cells(s.visit, "progress"), 60, "the end of the replay", pause=0.1)

    s.tool("topics --create --topic again")
    s.browser.open(s.home + "messages?topic=numbers&as=json&find=n>=1000")
    s.visit.goes_to("/do/replay")
    s.browser.follow("button[value=preview]")
    s.visit.sees("replay-without-target", "it is no dead letter")
    s.fill({"target": "again"})
    s.browser.follow("button[value=preview]")
    s.visit.sees("replay-count", "2 000 committed records")
    s.produce("numbers", [{"value": json.dumps({"n": NUMBERS})}])
    s.browser.follow("button[value=run]")
    await_result()
    s.browser.call("POST", "/refresh", {})
    s.visit.sees("replay-done", "Replayed 2 000 records to again")
    equal(s.visit, "a replay writes what it has counted, once and in order",
          [r["value"]["n"] for r in s.download("topic=again")], [*range(1000, NUMBERS, 2), *range(1001, NUMBERS, 2)])

    s.become("tenant")
    s.browser.open(s.home + "do/replay?topic=dead&target=again")
    s.browser.follow("button[value=preview]")
    s.visit.sees("replay-tenant", "needs Write on the topic again")
    s.become("admin")

    # The user's quota makes this one take minutes.
    s.tool("configs --alter --user admin --add-config producer_byte_rate=200000")
    s.browser.open(s.home + "do/replay?topic=large&target=again")
    s.browser.follow("button[value=preview]")
    s.browser.follow("button[value=run]")
    s.visit.sees("replay-progress", "of 300 records are written")
    s.visit.goes_to("/do/stop-replay")
    s.visit.sees("stop-replay")
    s.browser.follow("button[value=run]")
    s.visit.goes_to("/do/replay")
    await_result()
    written = f"The replay is incomplete: {len(s.download('topic=again&offset=2000'))} of 300 records"
    s.visit.sees("replay-stopped", written)
    log = (s.node.folder / "audit.log").read_text()
    s.visit.check("replays are audited", all(part in log for part in ["Replayed 2", "Started to replay 300", written]))
    s.tool("configs --alter --user admin --delete-config producer_byte_rate")


PARTS = [lines, downloads, drafts, tail, replays]
