"""Protobuf: descriptors must survive printing, and what is called compatible must read the other's data,
as judged by Google's library."""
import copy
from base64 import b64decode, b64encode
from difflib import unified_diff
from random import Random
from typing import Any

from google.protobuf import (
    descriptor_pb2,
    descriptor_pool,
    message_factory,
    text_format,
    timestamp_pb2,
)
from google.protobuf.message import DecodeError

from . import malformed
from .checks import Checks

File, Field = descriptor_pb2.FileDescriptorProto, descriptor_pb2.FieldDescriptorProto
KEYS = [number for name, number in Field.Type.items() if name.endswith(("32", "64", "BOOL", "STRING"))]
#: The manual lets widths, and string and bytes, interchange. So data has only values that fit all of them.
SAMPLES = {Field.TYPE_STRING: "ž", Field.TYPE_BYTES: "ž".encode(), Field.TYPE_BOOL: True}
TEXTS = ["plain", 'a "b" \'c\' \\ \n\t\x01', "{[<ž🌊>]} // /* #"]
DEFAULTS = {Field.TYPE_STRING: ["", *TEXTS], Field.TYPE_BYTES: ["", r"a\000\377\"\\\n"], Field.TYPE_BOOL: ["true"],
            Field.TYPE_DOUBLE: ["-1.5", "inf", "-inf", "nan"], Field.TYPE_INT64: [str(-2**63)],
            Field.TYPE_UINT64: [str(2**64 - 1)], Field.TYPE_ENUM: ["ONE"], Field.TYPE_FLOAT: ["0.25"]}


class Generator:
    """Each decision depends only on the seed and its place, so a mutation is the same file with a few
    decisions made again."""

    def __init__(self, seed: int, changed: list[str]) -> None:
        self.seed, self.changed, r = seed, changed, Random(seed)
        self.places: list[str] = []
        self.file = file = File(name="test.proto", package=r.choice([None, "p", "p.q"]),
                                syntax=r.choice([None, "proto3"]), dependency=[timestamp_pb2.DESCRIPTOR.name])
        scope = f".{file.package}".rstrip(".")
        self.messages, self.enums = [".google.protobuf.Timestamp"], list[str]()
        self.enum(r, file, scope)
        for name in "BA"[:r.randint(1, 2)]:
            self.message(file.message_type.add(name=name), scope, 0)
        if r.random() < 0.3:
            file.public_dependency.append(0)
            file.options.java_package, file.options.optimize_for = r.choice(TEXTS), file.options.CODE_SIZE
            file.service.add(name="S").method.add(
                name="Call", input_type=f"{scope}.B", output_type=self.messages[0], client_streaming=True,
                server_streaming=r.choice([None, True]), options=r.choice([None, {"deprecated": True}]))
        if not file.syntax and r.random() < 0.3:
            file.message_type[0].extension_range.add(start=1000, end=r.choice([1001, 2000, 2**29]))
            r.choice([file, file.message_type[-1]]).extension.add(
                name="more", number=1000, extendee=f"{scope}.B", type=Field.TYPE_INT32, label=Field.LABEL_OPTIONAL)

    def at(self, place: str) -> Random:
        self.places.append(place)
        return Random(f"{self.seed} {place} {place in self.changed}")

    def enum(self, r: Random, parent: Any, scope: str) -> None:
        enum = parent.enum_type.add(name="E", value=[{"name": "ZERO", "number": 0}, {"name": "ONE", "number": 1}])
        self.enums.append(f"{scope}.E")
        if r.random() < 0.3:
            enum.options.allow_alias = True
            enum.value.add(name="LOW", number=-2**31)
            enum.value.add(name="ALIAS", number=1, options={"deprecated": True})
            enum.reserved_range.add(start=5, end=r.choice([5, 6, 2**31 - 1]))

    def message(self, message: Any, scope: str, depth: int) -> None:
        name = f"{scope}.{message.name}"
        self.messages.append(name)
        r = self.at(name)
        if r.random() < 0.2:
            self.enum(r, message, name)
            message.reserved_range.add(start=20, end=r.choice([21, 30]))
            message.reserved_name.append("gone")
        numbers = r.sample([1, 2, 3, 4, 999], r.randint(1, 4 - depth))
        oneofs = {number: self.at(f"{name} {number} oneof").choice(["", "", "", "x", "x", "y"]) for number in numbers}
        order = r.sample(["", "x", "y"], 3)
        for number in sorted(numbers, key=lambda n: order.index(oneofs[n])):
            field = message.field.add(number=number, label=Field.LABEL_OPTIONAL)
            if all(oneof.name != oneofs[number] for oneof in message.oneof_decl):
                if depth < 2 and r.random() < 0.1:
                    self.message(message.nested_type.add(name=f"N{number}"), name, depth + 1)
                if oneofs[number]:
                    message.oneof_decl.add(name=oneofs[number])
            if oneofs[number]:
                field.oneof_index = len(message.oneof_decl) - 1
            self.field(field, message, name, depth)
        for field in message.field:
            if field.proto3_optional:
                field.oneof_index = len(message.oneof_decl)
                message.oneof_decl.add(name=f"_{field.name}")

    def set_type(self, field: Any, r: Random) -> None:
        field.type = r.choice([*KEYS, *DEFAULTS, *[Field.TYPE_MESSAGE] * 5])
        if names := {Field.TYPE_MESSAGE: self.messages, Field.TYPE_ENUM: self.enums}.get(field.type):
            field.type_name = r.choice(names)

    def field(self, field: Any, message: Any, scope: str, depth: int) -> None:
        r, types = self.at(f"{scope} {field.number}"), self.at(f"{scope} {field.number} type")
        field.name = r.choice(["f", "my_field", "message_"]) + str(field.number)
        shape = "" if field.HasField("oneof_index") else r.choice(["", "", "repeated", "map", "explicit"])
        if shape in ("repeated", "map"):
            field.label = Field.LABEL_REPEATED
        if shape == "map":
            entry = message.nested_type.add(name=field.name.title().replace("_", "") + "Entry",
                                            options={"map_entry": True})
            entry.field.add(name="key", number=1, label=Field.LABEL_OPTIONAL, type=r.choice(KEYS))
            self.set_type(entry.field.add(name="value", number=2, label=Field.LABEL_OPTIONAL), types)
            field.type, field.type_name = Field.TYPE_MESSAGE, f"{scope}.{entry.name}"
        elif not self.file.syntax and depth < 2 and types.random() < 0.1:
            group = message.nested_type.add(name=f"G{field.number}")
            field.name, field.type, field.type_name = group.name.lower(), Field.TYPE_GROUP, f"{scope}.{group.name}"
            self.message(group, scope, depth + 1)
        else:
            self.set_type(field, types)
        if shape == "explicit" and self.file.syntax:
            field.proto3_optional = True
        elif shape == "explicit" and not field.type_name:
            field.label = Field.LABEL_REQUIRED
        elif shape == "repeated" and field.type in KEYS and field.type != Field.TYPE_STRING:
            field.options.packed = r.random() < 0.5
        elif not shape and not self.file.syntax and field.type in DEFAULTS:
            field.default_value = r.choice(DEFAULTS[field.type])
        if r.random() < 0.1:
            field.json_name, field.options.deprecated = f"json ž{field.number}", True


def encode(file: Any) -> str:
    return b64encode(file.SerializeToString()).decode()


def load(file: Any) -> Any:
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
    pool.Add(file)
    return pool


def parts(message: Any) -> list[Any]:
    found = [message]
    for field, value in message.ListFields():
        if field.message_type:
            found += [part for item in (value if field.is_repeated else [value]) for part in parts(item)]
    return found


def essence(file: Any) -> str:
    """Without the file's name, and with implied values spelled out."""
    file = copy.deepcopy(file)
    file.name, file.syntax = "", file.syntax or "proto2"
    for part in parts(file):
        if isinstance(part, Field) and not part.json_name:
            first, *rest = part.name.split("_")
            part.json_name = first + "".join(map(str.capitalize, rest))
    return text_format.MessageToString(file)


def is_map(field: Any) -> bool:
    return bool(field.message_type and field.message_type.GetOptions().map_entry)


def fill(r: Random, message: Any, depth: int) -> None:
    fields = list(message.DESCRIPTOR.fields)
    for field in r.sample(fields, len(fields)):
        if not field.is_required and (depth > 2 or r.random() < 0.25):
            continue
        slot = getattr(message, field.name)
        if is_map(field):
            key, value = field.message_type.fields
            if value.message_type:
                fill(r, slot[SAMPLES.get(key.type, 1)], depth + 1)
            else:
                slot[SAMPLES.get(key.type, 1)] = SAMPLES.get(value.type, 1)
        elif field.message_type:
            fill(r, slot.add() if field.is_repeated else slot, depth + 1)
        elif field.is_repeated:
            slot.append(SAMPLES.get(field.type, 1))
        else:
            setattr(message, field.name, SAMPLES.get(field.type, 1))


def values(message: Any) -> dict[int, list[Any]]:
    return {field.number: [part for key in value for part in (key, value[key])] if is_map(field)
            else list(value) if field.is_repeated else [value] for field, value in message.ListFields()}


def agrees(written: Any, read: Any) -> bool:
    """Whether each written field whose number the reader knows has arrived."""
    if not (hasattr(written, "DESCRIPTOR") and hasattr(read, "DESCRIPTOR")):
        return written == read or all(side in ("ž", "ž".encode()) for side in (written, read))
    got = values(read)
    return all(len(items) == len(got.get(number, [])) and all(map(agrees, items, got[number]))
               for number, items in values(written).items() if number in read.DESCRIPTOR.fields_by_number)


def unreadable(r: Random, writer: Generator, reader: Generator) -> str:
    pools = load(writer.file), load(reader.file)
    for name in writer.messages[1:] * 5:
        try:
            written, read = (message_factory.GetMessageClass(p.FindMessageTypeByName(name[1:]))() for p in pools)
            fill(r, written, 0)
            read.ParseFromString(written.SerializeToString())
        except (KeyError, DecodeError) as error:
            return f"{name}: {error}"
        if not (read.IsInitialized() and agrees(written, read)):
            return f"{name}: wrote {written}, read {read}"
    return ""


def check_pairs(checks: Checks, seeds: range) -> None:
    for seed in seeds:
        checks.case, r = f"seed {seed}", Random(seed)
        first = second = Generator(seed, [])
        while second.file == first.file:
            second = Generator(seed, r.choices(first.places, k=r.choice([1, 1, 1, 2])))
            if r.random() < 0.02:
                second.file.message_type.add(name="Added")
        if not (subject := checks.register(encode(first.file))):
            continue
        text = checks.text(subject)
        if from_text := checks.register(text):
            back = File.FromString(b64decode(checks.text(from_text, "?format=serialized")))
            changes = list(unified_diff(essence(first.file).splitlines(), essence(back).splitlines(), lineterm=""))
            checks.expect("a descriptor survives as text", not changes, text, "\n".join(changes))
        annotated = copy.deepcopy(first.file)
        annotated.message_type[0].options.deprecated = True
        checks.expect("an annotation is compatible", checks.reads(encode(annotated), subject), text)
        if checks.verdict(encode(second.file), subject):
            why = unreadable(r, first, second)
            checks.expect("a compatible schema reads the data", not why, why, text, encode(second.file))


def damaged(r: Random) -> str:
    if r.random() < 0.4:
        return malformed.damage_text(r, malformed.PROTO)
    file = Generator(r.getrandbits(32), []).file
    if r.random() < 0.2:
        data = bytearray(file.SerializeToString())
        data[r.randrange(len(data))] = r.randrange(256)
        return b64encode(data).decode()
    for part in r.choices(parts(file), k=r.randint(1, 3)):
        field = r.choice(part.DESCRIPTOR.fields)
        odd: list[Any] = [-1, 0, 1, 19000, 2**31 - 1, -2**31]
        if field.enum_type:
            odd = list(field.enum_type.values_by_number)
        elif field.type == Field.TYPE_STRING:
            odd = ["", ".", "B", "key", "proto3", "a b", "} message X {", *TEXTS]
        elif field.type == Field.TYPE_BOOL:
            odd = [True, False]
        if field.message_type and field.is_repeated and r.random() < 0.5:
            getattr(part, field.name).add()
        elif field.message_type:
            part.ClearField(field.name)
        elif field.is_repeated:
            getattr(part, field.name).append(r.choice(odd))
        else:
            setattr(part, field.name, r.choice(odd))
    return b64encode(file.SerializePartialToString()).decode()
