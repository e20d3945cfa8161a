"""`vltava schemas`, and the web console's subjects and decoded records."""
import html
import re
from functools import partial
from urllib.parse import quote

from clients.reported import wire
from harness.node import free_ports

from .lab import Api, Lab, avro, compact, eventually, framed
from .migration import BASKET, PROTO

MARKUP = "\"'></title><blink id=x>&lt;"


def schemas(lab: Lab) -> None:
    api = lab.broker().api
    run = partial(lab.tool, "schemas", "--url", api.url)
    first, second = lab.file("1.avsc", avro("amount")), lab.file("2.avsc", avro("amount", "discount"))
    breaking = lab.file("3.avsc", compact({"type": "record", "name": "Order", "fields": [{"name": "tax", "type": "int"}]}))
    lab.contains("check of a new subject", run("check", "orders-value", first), "is valid")
    lab.contains("register", run("register", "orders-value", first), "Schema 1", "version 1")
    lab.contains("check", run("check", "orders-value", second), "is compatible")
    for action in ["check", "register"]:
        lab.contains(f"{action} names the field", run(action, "orders-value", breaking, code=1), "tax")
    run("check", "new-value", lab.file("4.avsc", "{"), code=1)
    lab.equal("checks change nothing", list(api.versions()), [("orders-value", 1)])
    with_file = run("diff", "orders-value", 1, second)
    run("register", "orders-value", second)
    lab.check("diff marks the new field", re.search(r"^\+.*discount", with_file, re.MULTILINE), with_file)
    lab.equal("diff of versions", run("diff", "orders-value", 1), with_file)
    lab.equal("get by id", run("get", "--id", 1), run("get", "orders-value", 1))
    lab.equal("get prints what can be registered", api.register("orders-value", run("get", "orders-value")), 2)
    run("register", "baskets-value", lab.file("basket.avsc", BASKET), "--reference", "Order=orders-value@1")
    for name, text, kind in [("item.proto", PROTO, "PROTOBUF"), ("note.json", '{"type":"object"}', "JSON")]:
        run("register", f"shop/{name}", lab.file(name, text))
        lab.contains("the type follows the extension", run("list", f"shop/{name}"), kind)
    lab.equal("list", run("list").split(), ["baskets-value", "orders-value", "shop/item.proto", "shop/note.json"])
    lab.contains("config", run("config", "orders-value", "--compatibility", "NONE"), "NONE", "READWRITE")
    run("check", "orders-value", breaking)
    run("delete", "orders-value", 1, code=1)
    run("delete", "baskets-value", "--permanent", code=1)
    run("delete", "baskets-value")
    lab.equal("a soft delete", ["baskets" in run("list", *flags) for flags in [[], ["--deleted"]]], [False, True])
    run("delete", "baskets-value", "--permanent")
    lab.contains("a missing subject", run("get", "baskets-value", code=1), "baskets-value")
    run("config", "--mode", "READONLY")
    run("register", "orders-value", breaking, code=1)
    closed = f"http://127.0.0.1:{free_ports(1)[0]}"
    lab.contains("no registry", lab.tool("schemas", "--url", closed, "list", code=1), "cannot reach")
    lab.contains("the second URL", lab.tool("schemas", "--url", f"{closed},{api.url}", "config", "--mode", "READWRITE"), "READWRITE")
    lab.tool("schemas", "--url", f"{closed},{api.url}", "delete", "shop/note.json")


def console(lab: Lab) -> None:
    web = Api("127.0.0.1", free_ports(1)[0])
    node = lab.broker({"vltava.http.listener": f"127.0.0.1:{web.port}", "vltava.http.page": "true"})
    eventually("the console", lambda: web.get("/schemas").status == 200)

    def page(path: str, *parts: str, status: int = 200) -> str:
        response = web.get(path)
        lab.equal(f"{path}: status and foreign markup", (response.status, "<blink" in response.text), (status, False))
        lab.contains(path, html.unescape(re.sub(r"<[^>]*>", "", response.text)), *parts)
        return response.text

    api = node.api
    api.register(MARKUP, avro("amount"))
    api.register(MARKUP, avro("amount", "discount"))
    basket = api.register("baskets-value", BASKET, references=[{"name": "Order", "subject": MARKUP, "version": 2}])
    item = api.register("items-value", PROTO.replace("id", "stock"), schemaType="PROTOBUF")
    note = api.register("notes-value", compact({"properties": {"<blink>": {"type": "string"}}}), schemaType="JSON")
    links = re.findall(r'href="(/schemas\?subject=[^"]*blink[^"]*)"', page("/schemas", MARKUP, "items-value", "PROTOBUF"))
    shown = page(html.unescape(links[0]), MARKUP, "compared with version 1", "BACKWARD")
    lab.check("the new field is marked", re.search(r"<ins>[^<]*discount", shown), shown)
    lab.check("the search filters", "items-value" not in page(f"/schemas?find={quote(MARKUP)}", MARKUP), "it lists items-value")
    page("/schemas?subject=baskets-value", f"Refers to {MARKUP}")
    page("/schemas?subject=notes-value", "<blink>")
    page(f"/schemas?subject=missing{quote(MARKUP)}", status=404)
    node.create("mixed")
    wire.produce(node.address, "mixed", [framed(basket, b"\2" + wire.varint(424242)), framed(item, b"\0\x08\7"),
                                         framed(note, b'{"<blink>":"text"}'), framed(9999), b"no schema"])
    page("/messages?topic=mixed", '"order"', '"discount"', "424242", '"stock"', '"<blink>"', "no schema")


CASES = [schemas, console]
