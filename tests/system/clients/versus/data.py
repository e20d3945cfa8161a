"""Cases of the tools that carry records."""
from .admin import QUICK, REFUSED, TO
from .case import Tool
from .groups import MEMBERS

EMPTY = (f"topics {TO} --delete --topic made --if-exists", f"topics {TO} --create --topic made --partitions 1")
#: Everything that is known of the records of a topic, but when they were made.
ALL = ("records made --formatter-property print.key=true --formatter-property print.headers=true "
       "--formatter-property print.offset=true",)
#: The name of a group that nobody chose.
GROUP = {r"console-consumer-\d+": "console-consumer-N"}

producer = Tool("console-producer")
KEYS = "--reader-property parse.key=true --reader-property key.separator=:"
producer("lines", f"{TO} --topic made", EMPTY, ALL, stdin="one\n\ntwo three\nlast")
producer("keys", f"{TO} --topic made {KEYS}", EMPTY, ALL, stdin="a:1\nb:2:3\n:4\n")
producer("keys by an old option", f"{TO} --topic made --property parse.key=true", EMPTY, ALL, stdin="a\t1\n")
producer("a line without a key", f"{TO} --topic made {KEYS}", EMPTY, ALL, stdin="a:1\nb\nc:3\n")
producer("a line without a key, let through", f"{TO} --topic made {KEYS} --reader-property ignore.error=true",
         EMPTY, ALL, stdin="a:1\nb\nc:3\n")
producer("headers", f"{TO} --topic made {KEYS} --reader-property parse.headers=true", EMPTY, ALL,
         stdin="h:1,i:2\ta:1\n\tb:2\n")
producer("nulls", f"{TO} --topic made {KEYS} --reader-property null.marker=NULL", EMPTY, ALL,
         stdin="a:NULL\nNULL:1\n")
producer("codecs", f"{TO} --topic made --compression-codec zstd --sync --request-required-acks all", EMPTY, ALL,
         stdin="x\ny\n")
producer("an unknown codec", f"{TO} --topic made --compression-codec rar", stdin="x\n")
producer("a topic that is not there", f"{TO} --topic none --max-block-ms 1000", stdin="x\n")
producer("a bad topic name", f"{TO} --topic a/b --max-block-ms 1000", stdin="x\n")
producer("an unknown reader", f"{TO} --topic made --line-reader org.example.None", stdin="x\n")
producer("no topic", TO)
producer("no server", "--topic made")
producer("an old option", "--broker-list {b} --topic made", stdin="x\n")
producer("a file as Windows saves it", f"{TO} --topic made --producer.config {{dir}}/windows.properties", EMPTY, ALL,
         stdin="x\n")
producer("a server that refuses", f"{REFUSED} --topic made --max-block-ms 1000", stdin="x\n")

consumer = Tool("console-consumer")
# Cases that expect records end by their number: a timeout also covers the join, which is slow on a busy machine.
START = f"{TO} --topic events --from-beginning --max-messages 8"
SHOW = "--formatter-property"
consumer("all", f"{TO} --topic events --from-beginning --max-messages 8")
consumer("some", f"{TO} --topic events --from-beginning --max-messages 3")
consumer("none", f"{TO} --topic events --from-beginning --max-messages 0")
consumer("the newest", f"{TO} --topic events --timeout-ms 3000")
consumer("all that is known", f"{START} {SHOW} print.timestamp=true {SHOW} print.partition=true {SHOW} "
         f"print.offset=true {SHOW} print.epoch=true {SHOW} print.delivery=true {SHOW} print.headers=true {SHOW} "
         "print.key=true")
consumer("separators", f"{START} {SHOW} print.key=true {SHOW} key.separator=: {SHOW} line.separator=;")
consumer("keys alone", f"{START} {SHOW} print.key=true {SHOW} print.value=false")
consumer("nulls", f"{START} {SHOW} print.key=true {SHOW} null.literal=NONE")
consumer("by an old option", f"{START} --property print.key=true")
consumer("one partition", f"{TO} --topic orders --partition 1 --offset earliest --max-messages 3")
consumer("from an offset", f"{TO} --topic events --partition 0 --offset 2 --max-messages 2")
consumer("from beyond the end", f"{TO} --topic events --partition 0 --offset 999 --timeout-ms 3000")
consumer("by pattern", f"{TO} --include e.ents --from-beginning --max-messages 8")
consumer("by look-ahead", "-bootstrap-server PLAINTEXT://{b} -include (?=ev).* -from-beginning -max-messages 8")
consumer("in a classic group", f"{START} --command-property group.protocol=classic")
consumer("committed ones", f"{START} --isolation-level read_committed")
consumer("numbers", f"{START} --value-deserializer org.apache.kafka.common.serialization.LongDeserializer")
consumer("numbers, with errors skipped", f"{START} --skip-message-on-error --value-deserializer "
         "org.apache.kafka.common.serialization.LongDeserializer")
consumer("in a group", f"{TO} --topic events --from-beginning --max-messages 2 --group once",
         f"consumer-groups {TO} --delete --group once", f"consumer-groups {TO} --describe --group once")
consumer("with events", f"{START} --enable-systest-events")
consumer("the log's formatter", f"{START} --formatter org.apache.kafka.tools.consumer.LoggingMessageFormatter")
consumer("no formatter", f"{START} --formatter org.apache.kafka.tools.consumer.NoOpMessageFormatter")
FIRST = "--offset earliest --max-messages 10 --formatter org.apache.kafka.tools.consumer."
consumer("offsets", f"{TO} --topic __consumer_offsets --partition {{of_groups}} {FIRST}OffsetsMessageFormatter",
         fresh=True)
consumer("group metadata", f"{TO} --topic __consumer_offsets --partition {{of_groups}} {FIRST}"
         "GroupMetadataMessageFormatter", fresh=True)
consumer("states of transactions", f"{TO} --topic __transaction_state --partition {{of_transactions}} {FIRST}"
         "TransactionLogMessageFormatter", fresh=True)
consumer("an unknown formatter", f"{START} --formatter org.example.None")
consumer("a topic that is not there", f"{TO} --topic none --timeout-ms 3000")
consumer("a bad offset", f"{TO} --topic events --partition 0 --offset first")
consumer("an offset without a partition", f"{TO} --topic events --offset 1")
consumer("a partition of a group", f"{TO} --topic events --partition 0 --group g")
consumer("the beginning and an offset", f"{TO} --topic events --partition 0 --offset 1 --from-beginning")
consumer("two groups", f"{TO} --topic events --group a --consumer-property group.id=b")
consumer("a bad isolation level", f"{START} --isolation-level snapshot")
consumer("no topic", TO)
consumer("a topic and a pattern", f"{TO} --topic events --include orders")
consumer("no server", "--topic events")
consumer("ZooKeeper", "--zookeeper localhost:2181 --topic events")
consumer("a file as Windows saves it", f"{START} --consumer.config {{dir}}/windows.properties")
consumer("a server that refuses", f"{REFUSED} --topic events --timeout-ms 1000", masks=GROUP)

sharer = Tool("console-share-consumer")
AGAIN = (f"share-groups {TO} --reset-offsets --group sharers --topic events --to-earliest --execute",)
GETS = f"{TO} --topic events --group sharers"
sharer("some", f"{GETS} --max-messages 3", AGAIN)
sharer("all that is known", f"{GETS} --max-messages 2 {SHOW} print.delivery=true {SHOW} print.offset=true", AGAIN)
sharer("rejected", f"{GETS} --max-messages 2 --reject", AGAIN)
sharer("released", f"{GETS} --max-messages 2 --release", AGAIN)
sharer("rejected and released", f"{GETS} --reject --release")
sharer("nothing to come", f"{GETS} --timeout-ms 3000",
       f"share-groups {TO} --reset-offsets --group sharers --topic events --to-latest --execute")
sharer("no topic", TO)
sharer("no server", "--topic events")

# Rates, times and sizes of a run are its own.
NUMBERS = {r"-?\b\d+(\.\d+)?(E-?\d+)?\b": "N", r"\bNaN\b": "N"}
perf = Tool("producer-perf-test")
SPEED = f"{TO} --topic made --num-records 500 --throughput -1"
perf("records of a size", f"{SPEED} --record-size 100", EMPTY, f"get-offsets {TO} --topic made", masks=NUMBERS)
perf("with keys", f"{TO} --topic made --num-records 5 --throughput -1 --payload-monotonic --record-key-range 3 "
     "--key-distribution range", EMPTY, ALL, masks={r"(?<!\d)\d+\.\d+": "N", r"\d+ ms": "N ms"})
perf("keys without a range", f"{SPEED} --record-size 1 --key-distribution random")
perf("by an old option", "--topic made --num-records 500 --throughput -1 --record-size 100 --producer-props "
     "bootstrap.servers={b} acks=1", EMPTY, masks=NUMBERS)
perf("payloads of a file", f"{SPEED} --payload-file {{dir}}/payloads", EMPTY, masks=NUMBERS)
perf("numbers", f"{TO} --topic made --num-records 3 --throughput -1 --payload-monotonic", EMPTY, ALL,
     masks={r"(?<!\d)\d+\.\d+": "N", r"\d+ ms": "N ms"})
perf("transactions", f"{SPEED} --record-size 100 --transactional-id ended --transaction-duration-ms 50", EMPTY,
     masks=NUMBERS)
perf("with a warm-up", f"{SPEED} --record-size 100 --warmup-records 100", EMPTY, masks=NUMBERS)
perf("with reports", f"{TO} --topic made --num-records 300 --throughput 200 --record-size 10 --reporting-interval 500",
     # The number of reports depends on how long the run takes.
     EMPTY, masks=NUMBERS | {r"^(N records sent, .* max latency\.\n)\1+": r"\1"})
perf("metrics", f"{SPEED} --record-size 100 --print-metrics", EMPTY, masks=NUMBERS)
perf("no size", SPEED)
perf("two kinds of payload", f"{SPEED} --record-size 1 --payload-monotonic")
perf("no records", f"{TO} --topic made --num-records 0 --throughput -1 --record-size 1")
perf("no throughput", f"{TO} --topic made --num-records 1 --record-size 1")
perf("a word for a number", f"{TO} --topic made --num-records many --throughput -1 --record-size 1")
perf("a file that is not there", f"{SPEED} --payload-file {{dir}}/nothing")
perf("no server", "--topic made --num-records 1 --throughput -1 --record-size 1")

reads = Tool("consumer-perf-test")
reads("records", f"{TO} --topic orders --num-records 10", masks=NUMBERS)
reads("by an old option", f"{TO} --topic orders --messages 10", masks=NUMBERS)
# The number of lines depends on the timing, and a run that is shorter than the interval prints none.
reads("in detail", f"{TO} --topic orders --num-records 10 --show-detailed-stats --reporting-interval 1",
      masks={**NUMBERS, r"^NNN N:N:N:N, N.*\n(?=NNN )": ""})
reads("without a head", f"{TO} --topic orders --num-records 10 --hide-header", masks=NUMBERS)
reads("more than there are", f"{TO} --topic events --num-records 999 --timeout 3000", masks=NUMBERS)
reads("by pattern", f"{TO} --include orde.* --num-records 10", masks=NUMBERS)
reads("metrics", f"{TO} --topic events --num-records 8 --print-metrics", masks=NUMBERS)
reads("no number of records", f"{TO} --topic orders")
reads("no topic", f"{TO} --num-records 10")
reads("no server", "--topic orders --num-records 10")
reads("a bad date format", f"{TO} --topic orders --num-records 10 --date-format jjj")

shares = Tool("share-consumer-perf-test")
shares("records", f"{TO} --topic events --group sharers --num-records 3 --timeout 2000", AGAIN, masks=NUMBERS)
shares("metrics", f"{TO} --topic events --group sharers --num-records 3 --print-metrics", AGAIN, masks=NUMBERS)
shares("no topic", f"{TO} --num-records 10")
shares("no server", "--topic events --num-records 10")

latency = Tool("e2e-latency")
latency("records", f"{TO} --topic made --num-records 20 --producer-acks all --record-size 10", EMPTY, masks=NUMBERS)
latency("keys and headers", f"{TO} --topic made --num-records 5 --producer-acks 1 --record-size 10 "
        "--record-key-size 4 --num-headers 1 --record-header-key-size 3 --record-header-size 5", EMPTY, masks=NUMBERS)
latency("a word for acks", f"{TO} --topic made --num-records 20 --producer-acks two --record-size 10")
latency("no acks", f"{TO} --topic made --num-records 20 --record-size 10")
latency("as it was called before", "{b} made 20 all 10", EMPTY, masks=NUMBERS)
latency("no server", "--topic made --num-records 20 --producer-acks all --record-size 10")

EVENTS = {r'"avg_throughput":[\d.E]+': '"avg_throughput":0', **MEMBERS}
sends = Tool("verifiable-producer")
sends("records", f"{TO} --topic made --max-messages 3", EMPTY, ALL, masks=EVENTS)
sends("with a prefix and keys", f"{TO} --topic made --max-messages 3 --value-prefix 7 --repeating-keys 2 --acks 1 "
      "--throughput 100", EMPTY, ALL, masks=EVENTS)
sends("a bad number of acks", f"{TO} --topic made --max-messages 3 --acks 7")
sends("no topic", f"{TO} --max-messages 3")
sends("no server", "--topic made --max-messages 3")

gets = Tool("verifiable-consumer")
ANEW = f"consumer-groups {TO} --delete --group verifiers"
gets("records", f"{TO} --topic events --group-id verifiers --max-messages 3", ANEW, masks=EVENTS)
gets("each record", f"{TO} --topic events --group-id verifiers --max-messages 3 --verbose --group-protocol consumer",
     ANEW, masks=EVENTS)
gets("by itself committed", f"{TO} --topic events --group-id verifiers --max-messages 3 --enable-autocommit "
     "--reset-policy earliest --session-timeout 10000", ANEW, masks=EVENTS)
gets("a bad policy", f"{TO} --topic events --group-id verifiers --reset-policy middle")
gets("no group", f"{TO} --topic events")
gets("no server", "--topic events --group-id verifiers")
