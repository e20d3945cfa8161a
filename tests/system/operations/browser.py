"""What a browser does with the console's forms. A failure raises `OSError`."""
import urllib.error
import urllib.request
from collections.abc import Mapping
from html.parser import HTMLParser
from http.client import HTTPException
from typing import NamedTuple
from urllib.parse import urlencode, urljoin, urlsplit


class Form(NamedTuple):
    url: str
    fields: Mapping[str, str]


class Page(HTMLParser):
    """The links of a page, and the values that its forms would submit, by their target."""

    def __init__(self, url: str, status: int, text: str) -> None:
        super().__init__()
        self.url = url
        self.status = status
        self.links: list[str] = []
        self.forms: dict[str, dict[str, str]] = {}
        #: Whether it has a status message, as opposed to an alert.
        self.reports_success = False
        self._fields: dict[str, str] = {}
        self._select = ""
        self.feed(text)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        found = {key: value or "" for key, value in attrs}
        name, value = found.get("name", ""), found.get("value", "")
        self.reports_success |= self.status == 200 and found.get("role") == "status"
        if tag == "a":
            self.links.append(urljoin(self.url, found.get("href", "")))
        elif tag == "form":
            self._fields = self.forms[urljoin(self.url, found.get("action", ""))] = {}
        elif tag == "select":
            self._select = name
        elif tag == "option" and ("selected" in found or self._select not in self._fields):
            self._fields[self._select] = value
        elif tag in ("input", "textarea", "button") and name:
            # Enter presses the first button.
            self._fields.setdefault(name, value)


def request(url: str, fields: Mapping[str, str] | None = None) -> Page:
    """A GET, or a POST of `fields`. It follows redirects."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    body = None if fields is None else urlencode(fields).encode()
    headers = {} if fields is None else {"Origin": f"http://{urlsplit(url).netloc}"}
    try:
        with opener.open(urllib.request.Request(url, body, headers), timeout=40) as response:
            return Page(response.url, response.status, response.read().decode())
    except urllib.error.HTTPError as error:
        return Page(error.url, error.code, error.read().decode())
    except HTTPException as error:
        raise OSError(repr(error)) from error


def open_form(url: str, action: str, typed: Mapping[str, str]) -> Form:
    """Follows the link to `action` on the page at `url`, and fills the form in."""
    def is_action(target: str) -> bool:
        return urlsplit(target).path == f"/do/{action}"

    page = request(url)
    link = next(filter(is_action, page.links), None)
    if link is None:
        raise OSError(f"{url} has no link to {action}: HTTP {page.status}")

    page = request(link)
    target = next(filter(is_action, page.forms), None)
    if target is None:
        raise OSError(f"{link} has no form: HTTP {page.status}")
    return Form(target, page.forms[target] | dict(typed))
