"""Mirrors of one running Kafka, each to a new Vltava cluster, by the commands of docs/mirror.md."""

import random
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from harness.node import until

from .cluster import Cluster, Shape
from .compare import Snapshot, compare
from .guide import commands
from .lab import PATIENCE, Lab, expect
from .rounds import OTHER_ID
from .stopped import expect_words

SOURCE = Shape("4.4.0", scram=False, settings={"log.retention.ms": "-1", "message.max.bytes": "3000000"})
#: Retention runs at once, so that a config which arrives after the records is too late.
TARGET = Shape("4.4.0", scram=False,
               settings={"log.retention.check.interval.ms": "100", "log.initial.task.delay.ms": "0"})


def start_source(lab: Lab) -> Cluster:
    source = Cluster(lab, SOURCE).start_kafka()
    source.fill()
    source.create("archive", 100, days_old=30)
    source.create("large", 1, size=2_000_000)
    expect(source.baseline().facts.get("share\tworkers\torders-0") == "23", "the share group has no offset")
    return source


class Mirror:
    def __init__(self, lab: Lab, source: Cluster | None = None) -> None:
        self.lab = lab
        self.source: Cluster = source or lab.fixture("source", lambda: start_source(lab))
        self.target = Cluster(lab, TARGET)
        self.node = self.target.first
        self.has_authorizer = True
        self.node.must(f"vltava storage format -t {OTHER_ID} -c {self.node.config}")
        self.start()

    def start(self) -> None:
        self.node.start_vltava()
        self.target.await_ready()

    def commands(self, heading: str) -> list[str]:
        return [line.replace("new:9092", self.target.address).replace("old1:9092,old2:9092", self.source.address)
                for line in commands("mirror.md", heading)]

    def await_listed(self, tool: str, text: str) -> None:
        line = f"vltava {tool} --list --bootstrap-server {self.target.address}"
        until(lambda: text in self.node.must(line), 30, f"{text} on the copy", pause=0.1)

    def create(self) -> Mirror:
        create, status = self.commands("Start")
        self.node.must(create)
        # It fails until the lag of each new topic is known.
        self.node.must(f"for _ in $(seq 100); do {status} && exit; sleep 0.3; done; exit 1")
        self.await_listed("topics", "orders")
        return self

    def promotion(self, options: str = "") -> str:
        return f"{self.commands('Planned switch')[0]} {options}"

    def compare(self, printed: str) -> Snapshot:
        expect("Done" in printed, f"promote exits 0 without Done:\n{printed}")
        compare(self.source.snapshot(), after := self.target.snapshot(), printed)
        return after

    def promote(self) -> Snapshot:
        return self.compare(self.node.must(self.promotion("--quiet 1")))


def without_authorizer(m: Mirror, rng: random.Random) -> None:
    m.node.stop()
    m.node.set({"authorizer.class.name": None})
    m.has_authorizer = False
    m.start()


def topic_on_both_sides(m: Mirror, rng: random.Random) -> None:
    """`mirror create` would refuse it, so it appears later."""
    m.target.create("twin", rng.choice([0, 3]), settings={"enable.idempotence": "false"})
    m.source.create("twin", 5)
    m.lab.case.callback(m.source.ask, "delete", topic="twin")


def broker_default_changes(m: Mirror, rng: random.Random) -> None:
    key, value = rng.choice([("log.retention.bytes", 10**9), ("message.max.bytes", 4 * 10**6), ("log.roll.ms", 10**8)])
    m.source.ask("configure", kind="BROKER", name="", configs={key: str(value + rng.randrange(1000))})


def source_goes_on(m: Mirror, rng: random.Random) -> None:
    m.source.transact(commit=rng.random() < 0.5)
    m.source.ask("commit", group="billing", topic="orders", offset=rng.randrange(50))
    m.source.ask("share", group="workers", topic="orders", offset=rng.randrange(50))
    m.source.ask("quota", entity={"client-id": "batch"}, rate=rng.randrange(10**6, 10**7))


def acl_revoked_while_down(m: Mirror, rng: random.Random) -> None:
    rule = "ALLOW User:alice READ TOPIC LITERAL inbox-secret"
    m.source.ask("acl", rule=rule)
    try:
        if m.has_authorizer:
            m.await_listed("acls", "inbox-secret")
        rng.choice([m.node.stop, m.node.kill])()
    finally:
        m.source.ask("acl", rule=rule, revoke=True)
    m.start()


def member_on_the_copy(m: Mirror, rng: random.Random) -> None:
    m.target.ask("join", group="billing", topic="orders")
    m.source.ask("commit", group="billing", topic="orders", offset=rng.randrange(50))


Disturbance = Callable[[Mirror, random.Random], None]
BEFORE: list[Disturbance] = [without_authorizer]
DURING: list[Disturbance] = [topic_on_both_sides, broker_default_changes, source_goes_on, acl_revoked_while_down,
                             member_on_the_copy]
MUST_DIFFER = {without_authorizer, topic_on_both_sides, member_on_the_copy}


def disturbed(chosen: list[Disturbance], rng: random.Random, lab: Lab) -> str:
    mirror = Mirror(lab)
    for disturb in filter(chosen.__contains__, BEFORE):
        disturb(mirror, rng)
    mirror.create()
    for disturb in filter(chosen.__contains__, DURING):
        disturb(mirror, rng)
    done = mirror.node.shell(mirror.promotion("--quiet 1"))
    if done.returncode == 0:
        expect(not MUST_DIFFER.intersection(chosen), f"promote found no difference:\n{done.stdout}")
        mirror.compare(done.stdout)
        return "same data"
    expect("differs:" in done.stdout and {*MUST_DIFFER, acl_revoked_while_down}.intersection(chosen),
           f"promote failed:\n{done.stdout}")
    mirror.compare(mirror.node.must(mirror.promotion("--quiet 1 --accept-differences")))
    return "differences listed"


def mirror_round(number: int, lab: Lab) -> str:
    rng = random.Random(f"{lab.seed} mirror {number}")
    chosen = rng.sample(BEFORE + DURING, rng.randint(1, 2))
    steps = ", ".join(disturb.__name__.replace("_", " ") for disturb in chosen)
    try:
        return f"{steps}: {disturbed(chosen, rng, lab)}"
    except RuntimeError as error:
        raise RuntimeError(f"{steps}: {error}") from None


def slow_writer(lab: Lab) -> None:
    mirror = Mirror(lab)
    mirror.source.create("trickle", 1)
    lab.case.callback(mirror.source.ask, "delete", topic="trickle")
    mirror.create()
    with ThreadPoolExecutor() as pool:
        # Earlier cases wrote at long intervals, which lengthens the wait.
        promotion = pool.submit(mirror.node.must, mirror.promotion("--timeout 110"))
        for _ in range(4):
            time.sleep(4)
            mirror.source.ask("write", topic="trickle", count=1)
        mirror.compare(promotion.result())


def fence(lab: Lab) -> None:
    mirror = Mirror(lab).create()
    source = mirror.source
    topics = {fact.split("\t")[1] for fact in source.snapshot().facts if fact.startswith("id\t")}

    def lift() -> None:
        for topic in topics:
            source.ask("configure", kind="TOPIC", name=topic, configs={"max.message.bytes": None, "compression.type": None})

    def is_fenced() -> bool:
        configs = mirror.node.must(f"vltava configs --bootstrap-server {source.address} --describe --entity-type topics")
        return configs.count(" max.message.bytes=78 ") == len(topics)

    lab.case.callback(lift)
    source.ask("begin", id="teller", topic="ledger", count=6)
    with ThreadPoolExecutor() as pool:
        promotion = pool.submit(mirror.node.must, mirror.promotion("--fence"))
        try:
            until(lambda: promotion.done() or is_fenced(), PATIENCE, "the fence", pause=0.1)
            expect(not promotion.done() or promotion.result() is None, "promote did not wait for the open transaction")
            for codec in ["none", "gzip", "zstd"]:
                expect(source.rejects("RecordTooLargeException", topic="orders", size=0, settings={"compression.type": codec}),
                       f"the fence admits an empty record with compression {codec}")
        finally:
            source.ask("end", id="teller", commit=True)
        printed = promotion.result()
    expect_words(printed, "--delete-config")
    lift()
    mirror.compare(printed)


def source_without_topic_ids(lab: Lab) -> None:
    source = Cluster(lab, Shape("2.6.0", listeners=())).start_kafka()
    source.create("orders", 10)
    mirror = Mirror(lab, source)
    done = mirror.node.shell(mirror.commands("Start")[0])
    expect(done.returncode == 1, f"not rejected:\n{done.stdout}")
    expect_words(done.stdout, r"3\.1")


def hidden_broker_config(lab: Lab) -> None:
    """Kafka lists this key without its value. All else, records included, must compare as equal."""
    key = "allow.everyone.if.no.acl.found"
    source = Cluster(lab, Shape("4.4.0", scram=False, settings={key: "true"})).start_kafka()
    source.fill()
    mirror = Mirror(lab, source).create()
    done = mirror.node.shell(mirror.promotion("--quiet 1 --compare-records"))
    differences = [line for line in done.stdout.splitlines() if line.startswith("differs:")]
    expect(done.returncode == 1 and len(differences) == 1 and key in differences[0], f"promote printed:\n{done.stdout}")


CASES = {f"rounds/mirror-{case.__name__.replace('_', '-')}": case
         for case in [slow_writer, fence, source_without_topic_ids, hidden_broker_config]}
