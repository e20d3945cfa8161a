"""Schemas with records for them, in the form that Confluent's Python serializers take.

The branches of an Avro union differ in their JSON. Where they do not, as in ["int", "long"], only the raw bytes of a
line tell them apart: `clients/tool-records` checks that.
"""
import json
import math
import struct
from collections.abc import Callable
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from random import Random
from typing import Any
from uuid import UUID

from confluent_kafka.schema_registry.confluent.types import decimal_pb2
from google.protobuf import (
    any_pb2,
    descriptor_pool,
    duration_pb2,
    empty_pb2,
    field_mask_pb2,
    message_factory,
    struct_pb2,
    timestamp_pb2,
    wrappers_pb2,
)
from google.protobuf.descriptor_pb2 import FieldDescriptorProto as Field
from google.protobuf.descriptor_pb2 import FileDescriptorProto

Draw = Callable[[], Any]
TEXTS = ["", "null", "NaN", "12", 'a "b" \\ /', "Šárka 🌊\u2028", "\0\t\r\n\x7f", "2026-01-31 14:30", "aGk="]
#: Those of Protobuf's own fields make a Struct look like its other notation.
KEYS = ["", "a", "a.b", "ž", "fields", "values", "value", "string_value", "number_value"]
WELL_KNOWN = [any_pb2, decimal_pb2, duration_pb2, empty_pb2, field_mask_pb2, struct_pb2, timestamp_pb2, wrappers_pb2]
SCALARS = [kind for kind in Field.Type.values() if kind not in (Field.TYPE_GROUP, Field.TYPE_MESSAGE, Field.TYPE_ENUM)]
MAP_KEYS = [Field.TYPE_STRING, Field.TYPE_BOOL, Field.TYPE_SINT32, Field.TYPE_INT64, Field.TYPE_FIXED32, Field.TYPE_UINT64]


def integer(r: Random, bits: int, is_signed: bool = True) -> int:
    low = -2 ** (bits - 1) if is_signed else 0
    return int(r.choice([0, 1, low, low + 2 ** bits - 1, r.randrange(low, low + 2 ** bits), r.randrange(1000)]))


def real(r: Random, code: str = "d", is_finite: bool = False) -> float:
    """`code` is that of `struct`."""
    greatest = struct.unpack(">" + code, b"\x7f\x7f\xff\xff" if code == "f" else b"\x7f\xef" + b"\xff" * 6)[0]
    drawn = struct.unpack(code, r.randbytes(struct.calcsize(code)))[0]
    special = [] if is_finite else [math.nan, math.inf, -math.inf]
    return float(r.choice([0.0, 3.0, 0.1, r.random(), greatest, drawn if math.isfinite(drawn) else -1.0, *special]))


def plain_json(r: Random, depth: int = 0) -> Any:
    kind = r.randrange(7 if depth < 3 else 4)
    if kind == 4:
        return [plain_json(r, depth + 1) for _ in range(r.randrange(3))]
    if kind > 4:
        return {key: plain_json(r, depth + 1) for key in r.sample(KEYS, r.randrange(3))}
    return [r.choice([None, True, False]), r.choice(TEXTS), real(r, is_finite=True), integer(r, 64)][kind]


class Avro:
    def __init__(self, seed: int) -> None:
        self.r = Random(seed)
        self.count = 0
        schema, self.draw = self.record(0)
        self.text = json.dumps({**schema, "namespace": f"avro{seed}"})

    def name(self) -> str:
        self.count += 1
        return f"N{self.count}"

    def any(self, depth: int) -> tuple[Any, Draw]:
        kinds: list[Callable[[int], tuple[Any, Draw]]] = [self.number, self.string, self.logical, self.logical]
        if depth < 3:
            kinds += [self.array, self.map, self.record, self.union, self.union]
        return self.r.choice(kinds)(depth + 1)

    def number(self, _: int) -> tuple[Any, Draw]:
        r = self.r
        return r.choice([("int", lambda: integer(r, 32)), ("long", lambda: integer(r, 64)),
                         ("float", lambda: real(r, "f")), ("double", lambda: real(r))])

    def string(self, _: int) -> tuple[Any, Draw]:
        r = self.r
        return r.choice([("string", lambda: r.choice(TEXTS)), ("bytes", lambda: r.randbytes(r.randrange(5))),
                         ({"type": "enum", "name": self.name(), "symbols": ["A", "null"]}, lambda: r.choice(["A", "null"])),
                         ({"type": "fixed", "name": self.name(), "size": 3}, lambda: r.randbytes(3))])

    def logical(self, _: int) -> tuple[Any, Draw]:
        r = self.r
        precision = r.choice([4, 18, 38])
        digits = {"precision": precision, "scale": r.randrange(5)}

        def decimal() -> Decimal:
            return Decimal(f"{r.choice([0, -128, r.randrange(1 - 10 ** precision, 10 ** precision)])}e-{digits['scale']}")

        def moment() -> datetime:
            return datetime(r.choice([3, 1969, 2026, 9998]), 1, 1, tzinfo=UTC) + timedelta(microseconds=r.randrange(10 ** 13))

        kinds: list[tuple[str, dict[str, Any], Draw]] = [
            ("decimal", {"type": "bytes", **digits}, decimal),
            ("decimal", {"type": "fixed", "name": self.name(), "size": 17, **digits}, decimal),
            ("date", {"type": "int"}, lambda: date.fromordinal(r.randint(1, date.max.toordinal()))),
            ("time-micros", {"type": "long"}, lambda: moment().time()),
            ("uuid", {"type": "string"}, lambda: UUID(bytes=r.randbytes(16))),
            *((f"timestamp-{unit}", {"type": "long"}, moment) for unit in ["millis", "micros"]),
            ("local-timestamp-micros", {"type": "long"}, lambda: moment().replace(tzinfo=None))]
        name, schema, draw = r.choice(kinds)
        return {**schema, "logicalType": name}, draw

    def array(self, depth: int) -> tuple[Any, Draw]:
        schema, draw = self.any(depth)
        return {"type": "array", "items": schema}, lambda: [draw() for _ in range(self.r.randrange(3))]

    def map(self, depth: int) -> tuple[Any, Draw]:
        schema, draw = self.any(depth)
        return {"type": "map", "values": schema}, lambda: {key: draw() for key in self.r.sample(KEYS, self.r.randrange(3))}

    def record(self, depth: int) -> tuple[Any, Draw]:
        fields = {f"f{n}": self.any(depth) for n in range(self.r.randint(1, 3) if depth else 8)}
        schema = {"type": "record", "name": self.name(), "fields": [{"name": n, "type": t} for n, (t, _) in fields.items()]}
        return schema, lambda: {name: draw() for name, (_, draw) in fields.items()}

    def union(self, depth: int) -> tuple[Any, Draw]:
        r = self.r
        branches: list[tuple[Any, Draw]] = [
            ("null", lambda: None), ("boolean", lambda: r.random() < 0.5), self.array(depth),
            r.choice([self.map, self.record])(depth), r.choice([self.number, self.string, self.logical])(depth)]
        chosen = r.sample(branches, r.randint(2, 4))
        return [schema for schema, _ in chosen], lambda: r.choice(chosen)[1]()


class Protobuf:
    def __init__(self, seed: int) -> None:
        self.r = r = Random(seed)
        package = f"proto{seed}"
        file = FileDescriptorProto(name=f"{package}.proto", package=package, syntax="proto3",
                                   dependency=[module.DESCRIPTOR.name for module in WELL_KNOWN])
        file.enum_type.add(name="State", value=[{"name": "NEW", "number": 0}, {"name": "PAID", "number": 3}])
        known = [f".{message.full_name}" for module in WELL_KNOWN for message in module.DESCRIPTOR.message_types_by_name.values()]
        known += [".google.protobuf.Struct", ".google.protobuf.Value"] * 2 + [f".{package}.M0", f".{package}.M1"]

        def kind() -> dict[str, Any]:
            return r.choice([{"type": r.choice(SCALARS)}] * 3 + [{"type": Field.TYPE_ENUM, "type_name": f".{package}.State"}]
                            + [{"type": Field.TYPE_MESSAGE, "type_name": r.choice(known)}] * 5)

        for name in ["M0", "M1"]:
            message = file.message_type.add(name=name, oneof_decl=[{"name": "either"}])
            for number in range(1, 11):
                shape = "oneof" if number < 3 else r.choice(["single", "single", "list", "map"])
                label = Field.LABEL_REPEATED if shape in ("list", "map") else Field.LABEL_OPTIONAL
                of = kind()
                if shape == "map":
                    entry = message.nested_type.add(name=f"MyField{number}Entry", options={"map_entry": True})
                    entry.field.add(name="key", number=1, label=Field.LABEL_OPTIONAL, type=r.choice(MAP_KEYS))
                    entry.field.add(name="value", number=2, label=Field.LABEL_OPTIONAL, **of)
                    of = {"type": Field.TYPE_MESSAGE, "type_name": f".{package}.{name}.{entry.name}"}
                message.field.add(name=f"my_field{number}", number=number, label=label, oneof_index=0 if shape == "oneof" else None, **of)

        added = descriptor_pool.Default().AddSerializedFile(file.SerializeToString())
        self.kind = message_factory.GetMessageClass(added.message_types_by_name[r.choice(["M0", "M1"])])

    def draw(self) -> Any:
        message = self.kind()
        self.fill(message, 0)
        return message

    def scalar(self, field: Any) -> Any:
        r = self.r
        if field.type == Field.TYPE_BYTES:
            return r.randbytes(r.randrange(5))
        return {field.CPPTYPE_INT32: integer(r, 32), field.CPPTYPE_INT64: integer(r, 64),
                field.CPPTYPE_UINT32: integer(r, 32, False), field.CPPTYPE_UINT64: integer(r, 64, False),
                field.CPPTYPE_FLOAT: real(r, "f"), field.CPPTYPE_DOUBLE: real(r), field.CPPTYPE_BOOL: r.random() < 0.5,
                field.CPPTYPE_ENUM: r.choice([0, 3, 99]), field.CPPTYPE_STRING: r.choice(TEXTS)}[field.cpp_type]

    def fill(self, message: Any, depth: int) -> None:
        r = self.r
        message.SetInParent()
        match message.DESCRIPTOR.name:
            case "Timestamp":
                message.FromNanoseconds(r.choice([0, -1, r.randrange(-6 * 10 ** 19, 25 * 10 ** 19)]))
            case "Duration":
                message.FromNanoseconds(integer(r, 64))
            case "FieldMask":
                message.paths.extend(r.sample(["a", "a.b_c", "camelCase", "line_1"], r.randrange(3)))
            case "Decimal":
                unscaled = integer(r, 100)
                message.value = unscaled.to_bytes((unscaled if unscaled >= 0 else ~unscaled).bit_length() // 8 + 1, signed=True)
                message.precision = len(str(abs(unscaled)))
                message.scale = r.randrange(-2, 6)
            case "Struct":
                message.update({key: plain_json(r, 1) for key in r.sample(KEYS, r.randrange(3))})
            case "ListValue":
                message.extend([plain_json(r, 1) for _ in range(r.randrange(3))])
            case "Value":
                holder = struct_pb2.ListValue()
                holder.append(r.choice([plain_json(r), plain_json(r), real(r)]))
                message.CopyFrom(holder.values[0])
            case _:
                for field in message.DESCRIPTOR.fields:
                    if depth < 3 and r.random() < 0.7:
                        self.fill_field(message, field, depth + 1)

    def fill_field(self, message: Any, field: Any, depth: int) -> None:
        held = getattr(message, field.name)
        count = self.r.randrange(3)
        if field.message_type and field.message_type.GetOptions().map_entry:
            key, value = field.message_type.fields
            for _ in range(count):
                if value.message_type:
                    name = self.scalar(key)
                    held[name].Clear()
                    self.fill(held[name], depth)
                else:
                    held[self.scalar(key)] = self.scalar(value)
        elif field.is_repeated and field.message_type:
            for _ in range(count):
                self.fill(held.add(), depth)
        elif field.is_repeated:
            held.extend(self.scalar(field) for _ in range(count))
        elif field.message_type:
            self.fill(held, depth)
        else:
            setattr(message, field.name, self.scalar(field))


class Json:
    def __init__(self, seed: int) -> None:
        self.r = Random(seed)
        self.text = json.dumps({"title": f"json{seed}", "type": "object", "required": ["id"], "properties": {"id": {"type": "integer"}}})

    def draw(self) -> Any:
        return {"id": integer(self.r, 80), **{key: plain_json(self.r) for key in self.r.sample(KEYS, 4)}}
