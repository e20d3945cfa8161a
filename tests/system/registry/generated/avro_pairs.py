"""Avro: texts and verdicts must equal those of `AvroSchema` in Confluent's Java client (Apache 2.0)."""
import json
import subprocess
from random import Random
from typing import Any

from harness import packages

from . import malformed
from .checks import HERE, Checks

DEFAULTS: dict[str, list[Any]] = {
    "null": [None], "boolean": [True, False], "int": [0, -2**31], "long": [7, 2**63 - 1],
    "float": [1, 0.5, 0.123456789012], "double": [0, -0.0, 1e7, 1.25e-4],
    "bytes": ["", "\0a\xff"], "string": ["", 'ž"\n'],
}
DOCS = ["", "a doc", 'a "b" \\ / \t\n\b\x1f\x7f', "Vltava – řeka 🌊\u2028"]
VALUES = [*DOCS, None, True, -3, 2**40, 1.5, 1e10, 1e-5, 100.0, [], [2, "a"], {"z": 1, "a": [{"y": None, "b": 0.5}]}]
SPACES = ["a", "a.b", "z"]


def oracle() -> list[str]:
    packages.need("java", "javac", "mvn")
    folder, ready = packages.place("registry-avro-oracle", HERE / "AvroOracle.java", HERE / "pom.xml")
    if not ready:
        packages.fetch("mvn", "mvn", "-B", "-q", "-f", HERE / "pom.xml", f"-DoutputDirectory={folder}",
                       "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies")
        packages.fetch("javac", "javac", "-proc:none", "-d", folder, "-cp", f"{folder}/*", HERE / "AvroOracle.java")
        packages.complete(folder)
    return ["java", "-Xmx256M", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dfile.encoding=UTF-8",
            "-Dstdout.encoding=UTF-8", "-cp", f"{folder}:{folder}/*", "AvroOracle"]


def logical(r: Random, kind: str) -> dict[str, Any]:
    """Maybe the properties of a logical type, which may be unknown or invalid."""
    fitting = {"int": ["date", "time-millis"], "long": ["timestamp-millis", "time-micros", "local-timestamp-micros"],
               "string": ["uuid"], "bytes": ["decimal"], "fixed": ["decimal"]}
    name = r.choice(["", "", "unknown", "date", *fitting.get(kind, []) * 3])
    digits = {"precision": r.randint(1, 5), "scale": r.randrange(3)} if name == "decimal" else {}
    return {"logicalType": name, **digits} if name else {}


class Generator:
    """Each decision depends only on the seed and its place, so a mutation is the same schema with a few
    decisions made again, and its defaults and references stay valid."""

    def __init__(self, seed: int, changed: list[str]) -> None:
        self.seed, self.changed = seed, changed
        self.places: list[str] = []
        self.names: list[str] = []
        self.text = json.dumps(self.type("", "", 0)[0], indent=seed % 2 or None, ensure_ascii=seed % 3 == 0)

    def at(self, place: str) -> Random:
        self.places.append(place)
        return Random(f"{self.seed} {place} {place in self.changed}")

    def annotate(self, place: str, node: dict[str, Any]) -> dict[str, Any]:
        r = Random(f"{self.seed} {place} {len(self.changed)}")
        items = [*node.items(), *[("doc", r.choice(DOCS))] * (r.random() < 0.3)]
        items += [(key, r.choice(VALUES)) for key in ["z", "B", "connect.name", "é"] if r.random() < 0.1]
        return dict(r.sample(items, len(items)))

    def type(self, place: str, space: str, depth: int, in_union: bool = False) -> tuple[Any, str, list[Any]]:
        """Returns a type, its name in a union, and valid defaults."""
        kinds = ["enum", "fixed"] + ["primitive"] * (1 + 2 * depth) + ["reference"] * 2 * bool(self.names)
        if depth < 4:
            kinds += ["array", "map"] + ["record"] * (2 if depth else 20) + ["union"] * 3 * (not in_union)
        kind, r = self.at(place + "k").choice(kinds), self.at(place)
        if kind == "primitive":
            name = r.choice([*DEFAULTS, "int", "long"])
            node = self.annotate(place, {"type": name} | logical(r, name))
            return r.choice([name, name, node]), name, DEFAULTS[name]
        if kind == "reference":
            name = r.choice(self.names)
            # In an object, Java does not find a name without a namespace from inside a namespace.
            return r.choice([name, {"type": name} if "." in name else name, name.removeprefix(space + ".")]), name, []
        if kind == "union":
            branches = [self.type(f"{place}u{i}", space, depth + 1, True) for i in range(r.randint(1, 3))]
            unique: dict[str, Any] = {"null": ("null", [None])} if r.random() < 0.5 else {}
            for branch, name, defaults in branches:
                unique.setdefault(name, (branch, defaults))
            return [branch for branch, _ in unique.values()], kind, next(iter(unique.values()))[1]
        if kind in ("array", "map"):
            inner, _, defaults = self.type(place + "i", space, depth + 1)
            node = self.annotate(place, {"type": kind, "items" if kind == "array" else "values": inner})
            return node, kind, [[], defaults] if kind == "array" else [{}, dict(zip("za", defaults))]
        return self.named(place, space, depth, kind)

    def named(self, place: str, space: str, depth: int, kind: str) -> tuple[Any, str, list[Any]]:
        r = self.at(place + "n")
        simple, own = r.choice("AB") + place, r.choice([space] * 6 + SPACES * 2 + [""])
        name = f"{own}.{simple}".lstrip(".")
        spellings = [{"name": simple, "namespace": own}] + [{"name": simple}] * (own == space)
        spellings += [{"name": name}, {"name": name, "namespace": "ignored"}] * bool(own)
        node: dict[str, Any] = {"type": kind, **r.choice(spellings)}
        if r.random() < 0.4:
            node["aliases"] = r.choices([s + n + place for s in ["", "a.", "z."] for n in "AB"], k=r.randrange(5))
        self.names.append(name)
        r = self.at(place)
        defaults: list[Any]
        if kind == "fixed":
            node |= {"size": r.randint(1, 3)} | logical(r, kind)
            defaults = ["x" * node["size"]]
        elif kind == "enum":
            node["symbols"] = defaults = r.sample("XYZ_", r.randint(1, 4))
            node |= r.choice([{}, {"default": defaults[-1]}])
        else:
            fields = [self.field(place, letter, own, depth) for letter in r.sample("pqrs", r.randint(depth == 0, 4))]
            node |= {"fields": fields, "type": r.choice(["record"] * 15 + ["error"])}
            defaults = [{}] * all("default" in field for field in fields)
        return self.annotate(place, node), name, defaults

    def field(self, record: str, letter: str, space: str, depth: int) -> dict[str, Any]:
        of, _, defaults = self.type(record + letter, space, depth + 1)
        r = self.at(record + letter + "f")
        node = {"name": letter + r.choice(["", "", "2"]), "type": of}
        if defaults and r.random() < 0.5:
            node["default"] = r.choice(defaults + ["1.5", "NaN", "-Infinity"] * (of in ("float", "double")))
        if r.random() < 0.3:
            # Java's comparison throws an exception on a field that has its own name as an alias.
            node["aliases"] = [a for a in r.sample([letter, letter + "2", "old", "p"], 2) if a != node["name"]]
        if r.random() < 0.1:
            node["order"] = r.choice(["ascending", "descending", "IGNORE"])
        return self.annotate(record + letter + "f", node)


def pair(seed: int) -> list[str]:
    first, r = Generator(seed, []), Random(seed)
    return [first.text, Generator(seed, r.choices(first.places, k=r.choice([1, 1, 2]))).text]


def check_pairs(checks: Checks, seeds: range) -> None:
    pairs = [pair(seed) for seed in seeds]
    lines = subprocess.run(oracle(), input="\n".join(map(json.dumps, pairs)).encode(), stdout=subprocess.PIPE,
                           check=True).stdout.splitlines()
    for seed, texts, line in zip(seeds, pairs, lines, strict=True):
        checks.case, java = f"seed {seed}", json.loads(line)
        if not all(java):
            checks.seen["invalid in Java"] += 1
            text = texts[java.index({})]
            status, _ = checks.call(f"{checks.new_subject()}/versions", text)
            checks.expect("what Java refuses is refused", status == 422, text)
            continue
        # Java's normalization changes the meaning: it moves a type without a namespace into the outer one.
        normalizes = java[1]["normalized"] and '"namespace":""' not in java[1]["canonical"]
        for own, form in enumerate(["canonical", "normalized" if normalizes else "canonical"]):
            if subject := checks.register(texts[own], "?normalize=true" * (form == "normalized")):
                checks.seen[form] += 1
                got, reader = checks.text(subject), java[1 - own]
                checks.expect(f"the {form} text is Java's", got == java[own][form], got, java[own][form])
                agrees = checks.verdict(texts[1 - own], subject) != bool(reader["problems"])
                # Java throws if a field's aliases match two fields, even in an unrelated branch of a union.
                if not agrees and any(problem.startswith("Unexpected exception") for problem in reader["problems"]):
                    checks.seen["passed where Java throws"] += 1
                    continue
                checks.expect("the verdict is Java's", agrees, f"Java: {reader['problems']}",
                              f"reader: {reader['canonical']}", f"writer: {got}")
    checks.expect("few pairs pass where Java throws", checks.seen["passed where Java throws"] <= 4 + len(seeds) / 500)


def damaged(r: Random) -> str:
    return malformed.damage_json(r, Generator(r.getrandbits(32), []).text)
