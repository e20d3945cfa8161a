"""JSON Schema: what is called compatible must accept the other's data, as judged by `jsonschema`."""
import copy
import json
from collections.abc import Callable
from random import Random
from typing import Any

from jsonschema import Draft7Validator, Draft202012Validator

from . import malformed
from .checks import Checks

#: Few names and values, so that random data meets the bounds of random schemas.
NAMES = ["a", "b", "ab"]
SCALARS = [None, True, False, -1, 0, 1, 1.0, 2, 3, 4, 6, -0.5, 0.5, 1.5, 2.5, "", "a", "b", "ab", "ba", "ž🌊", "abab"]
TYPES = ["object", "array", "string", "integer", "number", "boolean", "null"]
MODERN = {"$schema": "https://json-schema.org/draft/2020-12/schema"}
CLOSED = {"unevaluatedProperties": False, "unevaluatedItems": False}
#: Writers and readers that a small sample would miss.
RARE: list[tuple[dict[str, Any], dict[str, Any]]] = [
    ({**CLOSED, "allOf": [{"properties": {"a": {}}}]}, {**CLOSED, "allOf": [{}]}),
    ({**CLOSED, "anyOf": [{"properties": {"a": {}}}]}, CLOSED),
    ({**CLOSED, "additionalProperties": {"type": "integer"}, "items": {"type": "integer"}}, CLOSED),
    ({"const": {"a": 1}}, CLOSED),
    # From seed 6165: the manual's two exceptions must not apply under `not`.
    ({"not": {"oneOf": [{}, {}]}}, {"not": {"oneOf": [{"type": "string"}, {}]}}),
    ({"not": {"required": ["a"], "properties": {"a": {"default": 1}}}}, {"not": {"minProperties": 0}}),
]


def value(r: Random, depth: int) -> Any:
    if depth > 2 or r.random() < 0.7 * bool(depth):
        return r.choice(SCALARS)
    members = {name: value(r, depth + 1) for name in r.sample([*NAMES, "c", "ac"], r.choice([0, 1, 1, 2, 2, 3, 4]))}
    return r.choice([members, list(members.values())])


class Generator:
    """It writes no `default`, because the manual exempts a new required property that has one."""

    def __init__(self, r: Random) -> None:
        self.r, self.is_modern = r, r.random() < 0.5
        self.nodes: list[tuple[dict[str, Any], str, list[str]]] = []
        self.root = self.schema(0, ["#/definitions/d"])
        self.root["definitions"] = {"d": self.schema(2, [])}
        if self.is_modern:
            self.root |= MODERN

    def schema(self, depth: int, links: list[str], kind: str = "") -> Any:
        r = self.r
        if depth and r.random() < 0.2:
            return r.random() < 0.4
        kind = kind or r.choice(TYPES[:5] + ["object", "object", "array"] * (depth == 0))
        node: dict[str, Any] = {"type": kind} if r.random() < 0.7 else {}
        self.nodes.append((node, kind, links))
        for _ in range(r.randint(depth == 0, [4, 2, 1, 0][depth])):
            self.set_keyword(node, kind, depth, links)
        return node

    def set_keyword(self, node: dict[str, Any], kind: str, depth: int, links: list[str], key: str = "") -> None:
        """`links`: the references that do not loop here without descending into the data."""
        r = self.r

        def child() -> Any:
            return self.schema(depth + 1, ["#", "#/definitions/d"])

        def same() -> Any:
            return self.schema(depth + 1, links, r.choice([kind, kind, ""]))

        def names() -> list[str]:
            return r.sample(NAMES, r.randint(1, 2))

        makers: dict[str, Callable[[], Any]] = {
            "type": lambda: r.sample(TYPES, r.randint(1, 4)), "const": lambda: value(r, 1),
            "enum": lambda: r.sample([None, True, 1, 1.5, "a", "ab", [], {"a": 1}], r.randint(1, 5)),
            "multipleOf": lambda: r.choice([0.5, 1, 1.5, 2, 4]), "pattern": lambda: r.choice(["^a", "b$"]),
            "uniqueItems": lambda: r.random() < 0.7, "required": names, "$ref": lambda: r.choice(links),
            "properties": lambda: {name: child() for name in names()},
            "patternProperties": lambda: {p: child() for p in r.sample(["^a", "b$", "c"], r.randint(1, 2))},
            "propertyNames": lambda: self.schema(depth + 1, [], "string"),
            "dependencies": lambda: {r.choice(NAMES): r.choice([names, same])()},
            "dependentRequired": lambda: {r.choice(NAMES): names()},
            "dependentSchemas": lambda: {r.choice(NAMES): same()},
            "prefixItems": lambda: [child() for _ in names()],
            "items": lambda: child() if self.is_modern or r.random() < 0.5 else [child() for _ in names()],
            **dict.fromkeys(["allOf", "anyOf", "oneOf"], lambda: [same() for _ in range(r.randint(1, 3))]),
            **dict.fromkeys(["not", "if", "then", "else"], same),
            **dict.fromkeys(["additionalProperties", "additionalItems", "contains", "unevaluatedProperties",
                             "unevaluatedItems"], child),
        }
        keys = {
            "object": "properties " * 4 + "additionalProperties required " * 2
                      + "patternProperties propertyNames minProperties maxProperties "
                      + ("dependentRequired dependentSchemas unevaluatedProperties" if self.is_modern
                         else "dependencies"),
            "array": "items items minItems maxItems uniqueItems contains "
                     + ("prefixItems minContains maxContains unevaluatedItems" if self.is_modern
                        else "additionalItems"),
            "string": "minLength maxLength pattern",
        }.get(kind, "minimum maximum exclusiveMinimum exclusiveMaximum multipleOf")
        general = "type enum const allOf anyOf anyOf oneOf not if" + " $ref $ref" * bool(links)
        key = key or r.choice(r.choice([keys, keys, general]).split())
        node[key] = makers.get(key, lambda: r.randrange(4))()
        if key == "items" and not self.is_modern and isinstance(node[key], bool):
            # `jsonschema` raises an exception on a boolean here if there is `additionalItems`.
            node[key] = {"allOf": [node[key]]}
        if key == "if":
            node[r.choice(["then", "else"])] = same()

    def mutate(self) -> None:
        node, kind, links = self.r.choice(self.nodes + self.nodes[:1])
        key = self.r.choice(["", *(key for key in node if key not in ("$schema", "definitions"))])
        if key and self.r.random() < 0.4:
            del node[key]
        else:
            self.set_keyword(node, kind, 1, links, key)


def overlaps(error: Any) -> bool:
    """Whether an error only comes from `oneOf` branches that overlap, which the manual exempts."""
    if not error.context:
        return error.validator == "oneOf"
    branches: dict[Any, bool] = {}
    for inner in error.context:
        index = next(iter(inner.relative_schema_path), None)
        branches[index] = branches.get(index, True) and overlaps(inner)
    return any(branches.values())


def check_pair(checks: Checks, writer: dict[str, Any], reader: dict[str, Any], data: list[Any]) -> str:
    """Returns the writer's subject."""
    subject = checks.register(json.dumps(writer))
    if subject and checks.verdict(json.dumps(reader), subject):
        draft = Draft202012Validator if "$schema" in writer else Draft7Validator
        written, errors = list(filter(draft(writer).is_valid, data)), draft(reader).iter_errors
        checks.seen["values read"] += len(written)
        rejected = [item for item in written if not all(map(overlaps, errors(item)))]
        checks.expect("a compatible schema accepts the data", not rejected, f"reader: {json.dumps(reader)}",
                      f"writer: {json.dumps(writer)}", f"rejected: {json.dumps(rejected[:2])}")
    return subject


def check_pairs(checks: Checks, seeds: range) -> None:
    checks.case = "a rare pair"
    for writer, reader in RARE:
        check_pair(checks, MODERN | writer, MODERN | reader, [*SCALARS, {}, {"a": 1}, [1]])
    for seed in seeds:
        checks.case, r = f"seed {seed}", Random(seed)
        generator = Generator(r)
        first = copy.deepcopy(generator.root)
        r.choice(generator.nodes)[0]["description"] = "changed"
        annotated = json.dumps(generator.root)
        for node, _, _ in generator.nodes:
            node.pop("description", None)
        while generator.root == first or r.random() < 0.3:
            generator.mutate()
        data = SCALARS + [value(r, 0) for _ in range(80)]
        check_pair(checks, generator.root, first, data)
        if subject := check_pair(checks, first, generator.root, data):
            checks.expect("an annotation is compatible", checks.reads(annotated, subject), annotated)


def damaged(r: Random) -> str:
    return malformed.damage_json(r, json.dumps(Generator(r).root))
