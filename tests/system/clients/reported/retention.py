"""What is deleted, and when: retention, clocks, compaction."""
import time

from harness import packages, probe

from . import report, wire
from .stage import Stage, check, equal, run, until

DAY = 86_400_000


def cleaner(s):
    """A node that looks for old segments, and for something to compact, all the time."""
    return s.node(log_retention_check_interval_ms=100, log_cleaner_backoff_ms=50,
                  log_segment_delete_delay_ms=0, log_initial_task_delay_ms=0).boot()


def starts_at(node, name):
    return probe.offset(node.at, name, 0, wire.EARLIEST)


@report("karafka/karafka#2452", "retention.ms=1000 has no effect for the newest segment, and so for small topics")
def small_topic_expires(s):
    node = cleaner(s)
    name = s.topic(node.at, retention_ms=500)
    wire.produce(node.at, name, ["old"] * 3)
    until(lambda: starts_at(node, name) == 3, "the records are gone")
    equal(wire.produce(node.at, name, ["new"]).offset, 3, "the offset of the next")


@report("KAFKA-6482", "a producer counts in microseconds: its records lie in the future and never expire")
def microseconds(s):
    name = s.topic()
    told = wire.produce(s.at, name, ["a"], times=[wire.now_ms() * 1000])
    equal(told.error, wire.INVALID_TIMESTAMP, "a time 50,000 years ahead")
    equal(wire.produce(s.at, name, ["b"], times=[wire.now_ms() + 60_000]).error, wire.NONE, "a minute ahead")


@report("KAFKA-18929", "one record from a clock that is ahead keeps all segments before it")
def future_records_expire(s):
    node = cleaner(s)
    name = s.topic(node.at, retention_ms=500, message_timestamp_after_max_ms=10 * DAY)
    equal(wire.produce(node.at, name, ["a"], times=[wire.now_ms() + 5 * DAY]).error, wire.NONE, "produce")
    until(lambda: starts_at(node, name) == 1, "the record is gone, though its time lies ahead")


@report("confluentinc/librdkafka#1238", "time(NULL) gives seconds: the records of 1970 are deleted at once")
def seconds_in_place_of_milliseconds(s):
    node = cleaner(s)
    name = s.topic(node.at, message_timestamp_before_max_ms=DAY)
    told = wire.produce(node.at, name, ["a"], times=[int(time.time())])
    equal(told.error, wire.INVALID_TIMESTAMP, "with a bound, the producer is told")
    late = s.topic(node.at, message_timestamp_type="LogAppendTime")
    equal(wire.produce(node.at, late, ["a"], times=[int(time.time())]).error, wire.NONE, "LogAppendTime")
    plain = s.topic(node.at)
    equal(wire.produce(node.at, plain, ["a"], times=[int(time.time())]).error, wire.NONE, "by default")
    old = s.topic(node.at)
    equal(wire.produce(node.at, old, ["a"], times=[wire.now_ms() - 8 * DAY]).error, wire.NONE, "last week's")
    time.sleep(0.5)
    equal([starts_at(node, plain), starts_at(node, old)], [0, 0], "the starts of topics without configs")
    equal(starts_at(node, late), 0, "the start of a topic with the broker's time")
    check(abs(wire.fetch(node.at, late).data and wire.now_ms() -
              int.from_bytes(wire.fetch(node.at, late).data[35:43], "big")) < 60_000, "the stored time")


@report("influxdata/kapacitor#2239", "records without a time are gone within minutes, though they may stay a week")
def records_without_a_time(s):
    node = cleaner(s)
    name = s.topic(node.at, retention_ms=DAY)
    equal(wire.produce(node.at, name, ["a"], times=[-1]).error, wire.NONE, "produce")
    gone = s.topic(node.at, retention_ms=300)
    wire.produce(node.at, gone, ["b"], times=[-1])
    until(lambda: starts_at(node, gone) == 1, "what may stay 300 ms is gone")
    equal(wire.fetch(node.at, name).values, ["a"], "what may stay a day")


@report("redpanda-data/redpanda#6138", "retention.bytes is set, and the topic grows on")
def retention_by_size(s):
    node = cleaner(s)
    name = s.topic(node.at, retention_bytes=20_000, segment_bytes=1_048_576)
    for _ in range(6):
        wire.produce(node.at, name, ["z" * 400_000])
    until(lambda: starts_at(node, name) >= 2, "old segments are gone")
    check(wire.fetch(node.at, name, 5).values, "the newest record is gone, too")


@report("sky-uk/kafka-message-scheduler#36", "old values and tombstones stay on a compacted topic")
def compaction(s):
    node = cleaner(s)
    name = s.topic(node.at, cleanup_policy="compact", segment_ms=200, min_cleanable_dirty_ratio="0.01",
                   delete_retention_ms=200)
    for n in range(10):
        wire.produce(node.at, name, [f"a{n}", f"b{n}"], keys=["a", "b"])
    wire.produce(node.at, name, [None], keys=["b"])

    def kept():
        # The newest segment is never compacted: something new ends it.
        wire.produce(node.at, name, ["tick"], keys=["tick"])
        return [(r.key, r.value) for r in wire.fetch(node.at, name).records if r.key != b"tick"]
    until(lambda: kept() == [(b"a", b"a9")], "one value of a, and nothing of b", pause=0.25)


@report("segmentio/kafka-go#874", "kafka-go panics on a compacted topic with empty batches")
def kafka_go_after_restarts(s: Stage) -> None:
    program = packages.kafka_go()
    node = cleaner(s)
    name = s.topic(node.at, cleanup_policy="compact")
    for n in range(5):
        if n:
            # Each restart begins a leader epoch, whose first batch compaction then empties.
            equal(node.stop(), 0, "the exit code")
            s.led(node.boot().at, name)
        equal(wire.produce(node.at, name, [str(n)], keys=["k"]).error, wire.NONE, "produce")
    eager = {"segment_ms": 200, "min_cleanable_dirty_ratio": "0.01"}
    equal(wire.alter(node.at, wire.TOPIC, name, **eager)[0], wire.NONE, "the new configs")

    def is_compacted() -> bool:
        wire.produce(node.at, name, ["tick"], keys=["tick"])
        return wire.fetch(node.at, name).values[:1] == ["4"]
    until(is_compacted, "the old values are gone", pause=0.25)
    done = run(program, node.bootstrap, "--read", name, seconds=40)
    equal(done.code, 0, f"the exit code of kafka-go ({done.text[:300]})")
    lines = done.text.splitlines()
    equal((lines[0], set(lines[1:])), ("k=4", {"tick=tick"}), "the records")


@report("karafka/karafka#2608", "the first record was compacted away, and a search by time gives -1")
def search_by_time_after_compaction(s):
    node = cleaner(s)
    name = s.topic(node.at, cleanup_policy="compact", segment_ms=200, min_cleanable_dirty_ratio="0.01")
    base = wire.now_ms() - 60_000
    for n in range(5):
        wire.produce(node.at, name, [str(n)], keys=["k"], times=[base + n])

    def first():
        wire.produce(node.at, name, ["tick"], keys=["tick"])
        return wire.fetch(node.at, name).records[0].offset
    until(lambda: first() == 4, "the old values are gone", pause=0.25)
    equal(probe.offset(node.at, name, 0, base), 4, "the first record at or after the oldest time")


@report("KAFKA-9254", "a broker's default changes, and topics lose what they had set themselves")
def defaults_keep_overrides(s):
    node = cleaner(s)
    name = s.topic(node.at, retention_ms=-1)
    wire.produce(node.at, name, ["kept"])
    plain = s.topic(node.at)
    wire.produce(node.at, plain, ["goes"])
    for ms in (3_600_000, 400):
        equal(wire.alter(node.at, wire.BROKER, "", log_retention_ms=ms)[0], wire.NONE, "the default")
    until(lambda: starts_at(node, plain) == 1, "the default holds for the topic without a setting")
    equal(starts_at(node, name), 0, "the start of the topic that keeps for ever")
