"""Kafka's requests and answers in all their versions, by the descriptions that kafka-clients has in its
jar. Values are given and returned by the names of the fields; what is not given has its default."""
import json
import re
import struct
import zipfile
from functools import cache
from pathlib import Path

from harness.probe import Reader
from clients.reported.wire import uvarint

NUMBERS = {"bool": "?", "int8": "b", "int16": "h", "uint16": "H", "int32": "i", "uint32": "I", "int64": "q",
           "float64": "d"}


@cache
def _within(versions, version):
    """Whether `3+`, `0-12`, `4` or `none` has the version in it."""
    if versions in (None, "none"):
        return False
    first, _, last = versions.partition("-")
    return int(first.rstrip("+")) <= version and \
        (version <= int(last) if last else first.endswith("+") or version == int(first))


class Messages:
    """The messages of one release of Kafka. `jar`: its kafka-clients."""

    def __init__(self, jar):
        self.requests, self.answers = {}, {}
        with zipfile.ZipFile(jar) as files:
            for name in files.namelist():
                if re.fullmatch(r"common/message/\w+(Request|Response)\.json", name):
                    text = re.sub(r"^\s*//.*$", "", files.read(name).decode(), flags=re.M)
                    message = json.loads(text)
                    table = self.requests if message["type"] == "request" else self.answers
                    table[message["apiKey"]] = message

    def name(self, key):
        return self.requests[key]["name"].removesuffix("Request")

    def request(self, key, version, body, ids):
        """A frame without its length. `ids`: topic ids by name, for fields that are given a name."""
        message = self.requests[key]
        flexible = _within(message["flexibleVersions"], version)
        head = struct.pack(">hhih", key, version, 7, 6) + b"matrix" + (b"\0" if flexible else b"")
        return head + _Writer(message, version, flexible, ids).fields(message["fields"], body)

    def answer(self, key, version, frame):
        message = self.answers[key]
        flexible = _within(message["flexibleVersions"], version)
        reader = Reader(frame)
        if reader.take("i") != 7:
            raise ValueError("another correlation id")
        if flexible and key != 18:
            reader.tags()
        found = _Parser(message, version, flexible, reader).fields(message["fields"])
        if reader.at != len(frame):
            raise ValueError(f"{len(frame) - reader.at} bytes behind the answer")
        return found


class _Codec:
    def __init__(self, message, version, flexible):
        self.version, self.flexible = version, flexible
        self.structs = {s["name"]: s["fields"] for s in message.get("commonStructs", [])}
        # The message keeps its lists of fields alive, so their ids stay valid.
        self.splits = message.setdefault(("splits", version), {})

    def split(self, fields):
        """Those that this version has: in place, and tagged."""
        if id(fields) not in self.splits:
            present = [f for f in fields if _within(f["versions"], self.version)]
            tagged = [f for f in present if _within(f.get("taggedVersions"), self.version)]
            self.splits[id(fields)] = [f for f in present if f not in tagged], tagged
        return self.splits[id(fields)]

    def inner(self, field, kind):
        return field.get("fields") or self.structs[kind]

    def nullable(self, field):
        return _within(field.get("nullableVersions"), self.version)


class _Writer(_Codec):
    def __init__(self, message, version, flexible, ids):
        super().__init__(message, version, flexible)
        self.ids = ids

    def fields(self, fields, body):
        plain, tagged = self.split(fields)
        out = b"".join(self.value(f, f["type"], body[f["name"]] if f["name"] in body else self.default(f)) for f in plain)
        if self.flexible:
            given = sorted((f["tag"], self.value(f, f["type"], body[f["name"]])) for f in tagged if f["name"] in body)
            out += uvarint(len(given)) + b"".join(uvarint(t) + uvarint(len(v)) + v for t, v in given)
        return out

    @staticmethod
    def default(field):
        kind, default = field["type"], field.get("default")
        if default == "null" or kind.startswith("[]"):
            return None if default == "null" else []
        if kind == "bool":
            return str(default).lower() == "true"
        if kind in NUMBERS:
            return float(default or 0) if kind == "float64" else int(str(default or 0), 0)
        return {"string": default or "", "bytes": b"", "records": b"", "uuid": None}.get(kind, {})

    def length(self, count, form):
        """Of a text, bytes or an array; -1 for null."""
        return uvarint(count + 1) if self.flexible else struct.pack(form, count)

    def value(self, field, kind, value):
        if kind in NUMBERS:
            return struct.pack(">" + NUMBERS[kind], value)
        if kind == "uuid":
            return bytes(16) if value is None else self.ids.get(value, b"not a known id!!")
        if kind.startswith("[]"):
            if value is None:
                return self.length(-1, ">i")
            return self.length(len(value), ">i") + b"".join(self.value(field, kind[2:], v) for v in value)
        if kind in ("string", "bytes", "records"):
            form = ">h" if kind == "string" else ">i"
            if value is None:
                return self.length(-1, form)
            data = value.encode() if isinstance(value, str) else value
            return self.length(len(data), form) + data
        mark = b""
        if self.nullable(field) and not field["type"].startswith("[]"):
            if value is None:
                return b"\xff"
            mark = b"\1"
        return mark + self.fields(self.inner(field, kind), value)


class _Parser(_Codec):
    def __init__(self, message, version, flexible, reader):
        super().__init__(message, version, flexible)
        self.r = reader

    def fields(self, fields):
        plain, tagged = self.split(fields)
        out = {f["name"]: self.value(f, f["type"]) for f in plain}
        if self.flexible:
            known = {f["tag"]: f for f in tagged}
            for _ in range(self.r.varint()):
                tag, length = self.r.varint(), self.r.varint()
                end = self.r.at + length
                if tag in known:
                    out[known[tag]["name"]] = self.value(known[tag], known[tag]["type"])
                self.r.at = end
        return out

    def length(self, form):
        return self.r.varint() - 1 if self.flexible else self.r.take(form)

    def value(self, field, kind):
        if kind in NUMBERS:
            return self.r.take(NUMBERS[kind])
        if kind == "uuid":
            return self.r.raw(16)
        if kind.startswith("[]"):
            count = self.length("i")
            return None if count < 0 else [self.value(field, kind[2:]) for _ in range(count)]
        if kind in ("string", "bytes", "records"):
            length = self.length("h" if kind == "string" else "i")
            data = None if length < 0 else self.r.raw(length)
            return data.decode() if data is not None and kind == "string" else data
        if self.nullable(field) and not field["type"].startswith("[]") and self.r.take("b") < 0:
            return None
        return self.fields(self.inner(field, kind))


@cache
def of_kafka(folder):
    """The messages of the Kafka whose jars are in `folder` (`scripts/peer/resolve`)."""
    jar, = Path(folder).glob("lib/kafka-clients-*.jar")
    return Messages(jar)
