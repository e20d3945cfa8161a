"""Sorting and paging, refresh, units, offers and the deletion of groups. On the node of `actions.py`."""
from .records import cells, equal, read_pages
from .session import Session


def lists(s: Session) -> None:
    names = [f"many-{n:03}" for n in range(105)]
    s.produce(names[-1], [{"value": "large"}], create=names)
    s.shows("paged", "1 – 100 of 105 rows", page="topics?find=many")
    equal(s.visit, "pages have every row once", read_pages(s.visit, "td:first-child"), (names, 2))
    s.browser.follow("th:nth-child(7) a")
    equal(s.visit, "sorting covers all pages", s.browser.text("tbody td"), names[-1])


def refresh(s: Session) -> None:
    def state_after_refresh() -> object:
        return s.browser.run("""return import(document.scripts[0].src).then(script => script.refresh()).then(() => [
            document.querySelector('.figures dd').innerText, document.querySelector('details').open,
            document.activeElement.tagName, getSelection().toString()])""")

    s.browser.open(s.home + "topic?name=many-000")
    s.press("summary")
    s.browser.run("getSelection().selectAllChildren(document.querySelector('.figures dd'))")
    s.tool("topics --alter --topic many-000 --partitions 2")
    equal(s.visit, "a refresh waits for a selection", state_after_refresh(), ["1", True, "SUMMARY", "1"])
    s.browser.run("getSelection().removeAllRanges()")
    equal(s.visit, "a refresh keeps the focus and what is open", state_after_refresh(), ["2", True, "SUMMARY", ""])


def forms(s: Session) -> None:
    cluster = s.tool("cluster cluster-id").split()[-1]
    s.shows("current-values", cluster, "3 partitions", "5000000 (5000s)", page="do/configure-topic?topic=orders")
    for name, configs, result in [("no-unit", "retention.ms=7", "needs a unit"),
                                  ("units", "retention.ms=8d\nretention.bytes=10GiB", "Configured topic")]:
        s.fill({"configs": configs, "confirm": "orders"})
        s.browser.follow("button[value=run]")
        s.visit.sees(name, result, cluster)
    s.shows("units-applied", "691200000 (8d)", "10737418240 (10GiB)")

    s.tool("acls --add --allow-principal User:tenant --operation Write --topic many-000")
    s.become("tenant")
    offered = []
    for page in ["topics", "topic?name=orders", "topic?name=many-000", "group?id=billing", "acls"]:
        s.browser.open(s.home + page)
        offered += cells(s.visit, "a[href*='/do/']")
    equal(s.visit, "a tenant is offered only what the ACLs allow", offered, ["Produce"])
    s.become("admin")


def groups(s: Session) -> None:
    s.tool("consumer-groups --reset-offsets --group old --topic orders --to-latest --execute")
    s.act("group?id=old", "delete-offsets", {"topic": "orders:0,2"}, "Deleted 2 offsets", "old")
    s.browser.open(s.home + "group?id=old")
    equal(s.visit, "the other offset stays", cells(s.visit, "td a[href*='/topic']"), ["orders-1"])
    s.act("group?id=old", "delete-group", {}, "Deleted group old", "old")
    s.tool("share-groups --reset-offsets --group old-share --topic orders --to-latest --execute")
    s.act("share-group?id=old-share", "delete-share-group", {}, "Deleted group old-share", "old-share")
    s.has("groups --list", "old", False)


PARTS = [lists, refresh, forms, groups]
