"""Encodes record batches and the requests of the pressures."""
import gzip
import random
import struct
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from harness.probe import Reader, Refused, string

KIB, MIB = 1 << 10, 1 << 20
#: Long enough that a slow response is not an error.
TIMEOUT_MS = 300_000

Address = tuple[str, int]


@dataclass(frozen=True)
class Request:
    key: int
    version: int
    body: bytes = b""
    is_flexible: bool = False

    def frame(self, client_id: str) -> bytes:
        header = struct.pack(">hhi", self.key, self.version, 7) + string(client_id) + (b"\0" if self.is_flexible else b"")
        return sized(header + self.body)


API_VERSIONS = Request(18, 0)


def check(api: str, code: int) -> None:
    if code:
        raise Refused(api, code)


def int32(value: int) -> bytes:
    return struct.pack(">i", value)


def sized(data: bytes) -> bytes:
    return int32(len(data)) + data


def array(items: Iterable[bytes]) -> bytes:
    encoded = list(items)
    return int32(len(encoded)) + b"".join(encoded)


def varint(value: int) -> bytes:
    encoded = bytearray()
    while value > 127:
        encoded.append(value & 127 | 128)
        value >>= 7
    encoded.append(value)
    return bytes(encoded)


def compact(text: str) -> bytes:
    return varint(len(text) + 1) + text.encode()


def compact_array(items: Iterable[bytes]) -> bytes:
    encoded = list(items)
    return varint(len(encoded) + 1) + b"".join(encoded)


def crc_of_byte(crc: int) -> int:
    for _ in range(8):
        crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc


CRC_TABLE = [crc_of_byte(byte) for byte in range(256)]


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc = CRC_TABLE[crc & 255 ^ byte] ^ crc >> 8
    return crc ^ 0xFFFFFFFF


def record(index: int, key: bytes, value: bytes) -> bytes:
    body = b"\0\0" + varint(2 * index) + varint(2 * len(key)) + key + varint(2 * len(value)) + value + b"\0"
    return varint(2 * len(body)) + body


def batch(pairs: Sequence[tuple[bytes, bytes]], is_gzip: bool = False) -> bytes:
    records = b"".join(record(index, key, value) for index, (key, value) in enumerate(pairs))
    now = int(time.time() * 1000)
    header = struct.pack(">hiqqqhii", int(is_gzip), len(pairs) - 1, now, now, -1, -1, -1, len(pairs))

    checked = header + (gzip.compress(records, 1) if is_gzip else records)
    return bytes(8) + sized(struct.pack(">ibI", -1, 2, crc32c(checked)) + checked)


def plain_batch(size: int) -> bytes:
    """One record, in a batch of about this size."""
    return batch([(b"k", random.Random(size).randbytes(size - 71))])


def text_batch(records: int, is_gzip: bool = False) -> bytes:
    """Records of 1,000 bytes, which compress to about a quarter."""
    choices = random.Random(records)
    words = [choices.randbytes(5).hex()[:9].encode() + b" " for _ in range(500)]
    return batch([(b"k", b"".join(choices.choices(words, k=100))) for _ in range(records)], is_gzip)


def produce(topic: str, partitions: Iterable[int], records: bytes, acks: int = 1) -> Request:
    rows = array(int32(partition) + sized(records) for partition in partitions)
    return Request(0, 7, struct.pack(">hhi", -1, acks, TIMEOUT_MS) + array([string(topic) + rows]))


def check_produce(response: Reader) -> None:
    response.take("i")
    response.string()
    for _ in range(response.take("i")):
        check("Produce", response.take("ihqqq")[1])


def fetch(topic: str, partitions: Iterable[int], offset: int, max_bytes: int = MIB, min_bytes: int = 1, wait_ms: int = 500) -> Request:
    return fetch_from(topic, dict.fromkeys(partitions, offset), max_bytes, min_bytes, wait_ms)


def fetch_from(topic: str, offsets: dict[int, int], max_bytes: int = MIB, min_bytes: int = 1, wait_ms: int = 500, is_committed: bool = False) -> Request:
    """The defaults are those of Kafka's consumer. `max_bytes` applies to each partition."""
    rows = array(struct.pack(">iqi", partition, offset, max_bytes) for partition, offset in offsets.items())
    return Request(1, 4, struct.pack(">iiiib", -1, wait_ms, min_bytes, 50 * MIB, is_committed) + array([string(topic) + rows]))


def commit(group: str, topic: str, partitions: Iterable[int], offset: int = 0, generation: int = -1, member: str = "") -> Request:
    rows = array(struct.pack(">iq", partition, offset) + string("") for partition in partitions)
    return Request(8, 5, string(group) + int32(generation) + string(member) + array([string(topic) + rows]))


def check_commit(response: Reader) -> None:
    response.take("ii")
    response.string()
    for _ in range(response.take("i")):
        check("OffsetCommit", response.take("ih")[1])


def create_topic(name: str, replicas: Sequence[Sequence[int]], configs: dict[str, str]) -> Request:
    assignments = array(int32(partition) + array(map(int32, nodes)) for partition, nodes in enumerate(replicas))
    pairs = array(string(key) + string(value) for key, value in configs.items())
    return Request(19, 4, array([string(name) + struct.pack(">ih", -1, -1) + assignments + pairs]) + int32(TIMEOUT_MS) + b"\0")


def check_named(api: str, response: Reader) -> None:
    """For a response with a throttle time, and one name with its error code."""
    response.take("ii")
    response.string()
    check(api, response.take("h"))
