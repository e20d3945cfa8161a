"""Malformed and extreme schemas. Each must be refused or served, quickly."""
import json
import re
from random import Random
from typing import Any

from harness.node import cpu_seconds

from .checks import Checks

#: The manual's limit for the comparisons of a request. It counts the node's CPU time, as machines are shared.
SECONDS_MAX = 5
TOKENS = ['"', "'", "\\", "{", "}", "[", "<", "(", "/*", "//", "\0", "\ufeff", "🌊", "-", ".", "0", "-1", "1e999",
          "2147483647", "9" * 30, "0x", "-inf", r'"\ud800"', r'"\777"', r'"\xff"', r'"\U00110000"', '""']
ODD: list[Any] = [None, True, -1, 0, 1e308, 2**64, "", ".", "#", "#/%ff", "(", "record", [], [[]], {}, {"$ref": "#"}]
PROTO = """syntax = "proto2"; package p; import "confluent/meta.proto"; option java_package = "x";
message M {
  option (confluent.message_meta) = { doc: "d" params: [{ key: "k", value: "v" }] };
  reserved 20 to 30; reserved "old"; extensions 100 to max;
  required double a = 1 [default = -1.5, json_name = "A", (confluent.field_meta).doc = "d"];
  map<string, M> b = 2; repeated CEntry c = 3; optional E e = 4 [default = X];
  message CEntry { option map_entry = true; optional int32 key = 1; optional bytes value = 2; }
  oneof o { bytes d = 5 [default = "x"]; group G = 6 { repeated int32 n = 1 [packed = true]; } }
}
enum E { option allow_alias = true; X = 0; Y = 0; reserved 5 to 9; }
extend M { optional int32 x = 100; } service S { rpc R (stream M) returns (M); }"""


def send(checks: Checks, text: str) -> None:
    def call(path: str, schema: str | None = None) -> tuple[int, Any]:
        began = cpu_seconds(checks.pid)
        status, answer = checks.call(path, schema)
        seconds = cpu_seconds(checks.pid) - began
        checks.expect("an odd schema gets a quick 2xx or 4xx", status // 100 in (2, 4) and seconds < SECONDS_MAX,
                      f"{path}: {status} after {seconds:.1f} s: {answer!s:.200}", repr(text[:1000]))
        return status, answer

    subject = checks.new_subject()
    status, _ = call(f"{subject}/versions", text)
    checks.seen["odd ones accepted" if status == 200 else "odd ones refused"] += 1
    if status == 200:
        status, answer = call(f"{subject}/versions/1?format=serialized")
        checks.expect("an accepted schema is served", status == 200, answer, repr(text))
        # An equal schema would not be compared.
        changed = text + " message Z {}" if checks.schema_type == "PROTOBUF" else text.replace("{", '{"x":1,', 1)
        call(f"/compatibility{subject}/versions/1?normalize=true", changed)


def damage_text(r: Random, text: str) -> str:
    tokens = re.findall(r'"(?:[^"\\]|\\.)*"|[\w.+-]+|\S', text)
    for _ in range(r.randint(1, 2)):
        at = r.randrange(len(tokens))
        # A token of the same class gets past the parser more often.
        alike = [t for t in tokens + TOKENS if all(
            test(t[:1]) == test(tokens[at][:1]) for test in (str.isalpha, str.isdigit, '"'.__eq__))]
        tokens[at] = r.choice(r.choice([alike, alike, alike, TOKENS, [""]]))
    return " ".join(tokens)


def damage_json(r: Random, text: str) -> str:
    if r.random() < 0.4:
        return damage_text(r, text)
    root = [json.loads(text)]

    def slots(node: Any) -> list[tuple[Any, Any]]:
        keys = node if isinstance(node, dict) else range(len(node)) if isinstance(node, list) else []
        return [slot for key in keys for slot in [(node, key), *slots(node[key])]]

    parent, key = r.choice(slots(root))
    parent[key] = r.choice(ODD)
    return json.dumps(root[0])


def many(template: str, count: int, separator: str = ",") -> str:
    """`@` counts from 1, and `~` from 0."""
    return separator.join(template.replace("@", str(n + 1)).replace("~", str(n)) for n in range(count))


def nested(head: str, core: str, tail: str, limit: int) -> dict[str, str]:
    return {f"{n} levels of {head}": many(head, n, "") + core + tail * n for n in (limit - 2, limit + 1, 10_000)}


def documents() -> dict[str, str]:
    return {
        "empty": "", "blanks": " \n" * 100_000 + '{"type":"string"}', "too large": '"' + "x" * 2**20 + '"',
        "comments": "/**/" * 50_000 + '{"type":"string"}', "open brackets": "[" * 200_000,
        "long number": '{"type":"string","maximum":' + "9" * 50_000 + "}",
        "exponent": '{"type":"string","const":1e999999999999,"multipleOf":1e-999}',
        "repeated key": "{" + many('"type":"string"', 10_000) + "}",
        **nested('{"type":"array","items":', '{"type":"string"}', "}", 200),
    }


def avro() -> dict[str, str]:
    start = '[{"type":"record","name":"R0","fields":[]},'
    link = '{"type":"record","name":"R@","fields":[{"name":"a","type":"R~"},{"name":"b","type":"R~"}]}'
    record = '{"type":"record","name":"R","fields":['
    return documents() | {
        "doubling records": start + many(link, 300) + "]",
        "doubling defaults": start + many(link.replace('~"', '~","default":{}'), 60) + "]",
        "endless default": record + '{"name":"a","type":"R","default":{}}]}',
        "huge fixed": record + '{"name":"a","type":{"type":"fixed","name":"F","size":2147483647},"default":""}]}',
        "fields": record + many('{"name":"f@","type":"int"}', 3000) + "]}",
        "types": "[" + many('{"type":"fixed","name":"F@","size":1}', 5001) + "]",
        "symbols": '{"type":"enum","name":"E","symbols":[' + many('"S@"', 10_000) + "]}",
        "long name": '{"type":"fixed","size":1,"name":"' + "ž." * 10_000 + 'a"}',
    }


def json_schema() -> dict[str, str]:
    def chain(link: str, count: int) -> str:
        links = many('"@":' + link.replace("REF", '{"$ref":"#/$defs/~"}'), count)
        return f'{{"$ref":"#/$defs/{count}","$defs":{{"0":{{"type":"string"}},{links}}}}}'

    patterns = ["(" * 10_000, "((a{999}){999}){999}", r"^(a*)*\1b", "(?=" * 60 + ")" * 60]
    return documents() | nested('{"not":', "{}", "}", 200) | {
        "loop": '{"$ref":"#"}', "negated loop": '{"enum":[1],"not":{"$ref":"#"}}', "chain": chain("REF", 2000),
        "doubling anyOf": chain('{"anyOf":[REF,REF]}', 40), "doubling allOf": chain('{"allOf":[REF,REF]}', 40),
        "values": '{"enum":[' + many("@", 5000) + "]}",
        "properties": '{"properties":{' + many('"p@":{}', 3000) + "}}",
        "patterns": '{"patternProperties":{' + many('"p@":{}', 1000) + "}}",
        **{f"pattern {p:.20}": json.dumps({"pattern": p, "enum": ["a" * 50]}) for p in patterns},
    }


def protobuf() -> dict[str, str]:
    custom = ('import "google/protobuf/descriptor.proto"; message O { O o = 1; map<int32, O> m = 2; } '
              "extend google.protobuf.FileOptions { O o = 5000; } option (o)")
    entries = ["", "int32 key = 1;", "M key = 1; M value = 2;", "int32 key = 1; AEntry value = 2;",
               "int32 value = 2; int32 key = 1;", "repeated int32 key = 1; M value = 2;"]
    members = ["reserved 2147483647;", "reserved 9 to 1;", "int32 a = 536870912;", "oneof o {}", "enum E {}",
               "map<M, M> a = 1;", "option uninterpreted_option = {};", "option deprecated.a = 1;",
               "option (google.protobuf.MessageOptions.map_entry) = true;", "option (a) = -9223372036854775809;",
               *(f"{label} AEntry a = 1; message AEntry {{ option map_entry = true; {entry} }}"
                 for entry in entries for label in ("", "repeated"))]
    bodies = {
        **{f"run of {run!r}": run * 50_000 + "message M {}" for run in [" ", "\n", "//\n", "/**/", ";", "}", "/*"]},
        **{member: f"message M {{ {member} }}" for member in members},
        **nested("message M {", "", "}", 32),
        **{name: f"{custom} = {text};" for name, text in nested("{ o: ", "{}", "}", 32).items()},
        **{f"option {tail:.20}": f"{custom}{tail};" for tail in
           [".o" * 30 + " = {}", "  .  o" * 10_000 + " = {}", ".m.key = 1", ".m = {}", " = " + "-" * 10_000]},
        "adjacent strings": "option java_package = " + '"a" ' * 20_000 + ";",
        "long package": "package a" + "  .  a" * 10_000 + ";",
        "fields": "message M {" + many("int32 f@ = @;", 2000, "") + "}",
        "equal numbers": "message M {" + many("int32 f@ = 1;", 2000, "") + "}",
        "ranges": "message M { reserved " + many("@", 2000) + "; }",
        "aliases": "enum E { option allow_alias = true;" + many("V@ = 0;", 2000, "") + "}",
        "messages": many("message M@ {}", 5001, ""),
        "imports": 'import public "google/protobuf/any.proto";' * 2000,
    }
    return {"empty": "", "edition": 'edition = "2023";', "all constructs": PROTO, "open groups": "e3t7" * 50_000,
            "empty messages": "IgAiACIA" * 5000} | {name: 'syntax = "proto3";' + b for name, b in bodies.items()}


EXTREMES = {"avro": avro, "protobuf": protobuf, "json": json_schema}
