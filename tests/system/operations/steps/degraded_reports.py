"""Every reporting command in a degraded cluster: it is complete, or says what it lacks."""
import json
import os
import re
import subprocess
import tempfile
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext
from functools import partial
from pathlib import Path
from typing import NamedTuple

from harness.cluster import Node, find_program
from registry.scenarios.lab import avro

from ..deployment import PASSWORD, TENANT
from ..model import Pending, Violation
from ..reports import fixture, table
from ..reports.table import Report
from ..script import Skip, step
from ..world import World
from . import schemas
from .bucket import Bucket, claim_if_advised, is_tiered
from .declared import declare
from .disks import repair
from .load import has_space
from .mirror import Copy
from .nodes import fail
from .placement import alter_assignment, assignments, finish_moves
from .points import write_point
from .recovery import surveys_of

STATES = ["below-min-isr", "no-coordinator", "no-quorum", "frozen-broker", "failing-bucket", "hidden-topics"]
WARNING = "the result is incomplete: "
#: The warnings that only an outage causes.
OUTAGE = rf"(?m){WARNING}(broker \d+ is down$|broker \d+ was fenced|the request to broker|a partition of|no leader reports)"
#: A broker can be a controller too.
DOWN = r"broker \d+|controller|quorum|leader|coordinator|in sync|cannot connect|respon[ds]|unavailable|lag of .* is unknown"
#: A failure or a warning must name one of the troubles, or what follows from it.
CAUSES = {"broker": DOWN, "fenced": DOWN, "quorum": DOWN, "bucket": r"bucket|(file|s3)://",
          "hidden": "ACL|authoriz|hidden|(needs|may) describe"}
#: Of a tool's requests. The default would only make each wait longer.
TIMEOUT_MS = 4000
#: These have a timeout of their own.
TIMEOUTS = {"consume": TIMEOUT_MS // 1000, **dict.fromkeys(["consumer-groups", "share-groups", "streams-groups"], TIMEOUT_MS)}
#: Most of them wait for that timeout.
WORKERS = 16
AS_TENANT = ("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config="
             f'org.apache.kafka.common.security.plain.PlainLoginModule required username="{TENANT}" password="{PASSWORD}";\n')


class Result(NamedTuple):
    line: str
    code: int
    stdout: str
    stderr: str

    def __str__(self) -> str:
        return f"vltava {self.line} exits with {self.code}: {self.stdout.strip()[:1000]}\n{self.stderr.strip()[:1000]}".strip()

    def facts(self, report: Report) -> Counter[str]:
        return Counter(re.findall(report.facts, self.stdout) if report.facts else [])


class Operator:
    """Has a profile, which names the cluster for the commands that take one."""

    def __init__(self, world: World, up: Node, away: Node, output: str) -> None:
        self.world = world
        self.up = up
        self.output = output
        self.folder = Path(tempfile.mkdtemp(prefix="reports-", dir=world.deployment.folder))
        self.environment = {key: value for key, value in os.environ.items() if not key.startswith("VLTAVA_")}
        self.environment["XDG_CONFIG_HOME"] = str(self.folder)

        plan = {"version": 1, "topics": [{"topic": fixture.SPREAD}], "partitions": [{"topic": fixture.SPREAD, "partition": 0, "replicas": [away.id]}]}
        files = {"plan": json.dumps(plan), "files": declare("KafkaTopic", fixture.SPREAD), "schema": avro("other")}
        for name, text in files.items():
            (self.folder / f"{name}.json").write_text(text)
        self.values = {"up": up.id, "away": away.id, "config": up.config, **{name: f"{name}.json" for name in files}}
        self.values["surveys"] = surveys_of(world)
        self.values["tenant"] = f"--bootstrap-server {up.host}:{up.row['replication_port']} --command-config tenant"
        self.write_properties("tenant", AS_TENANT)
        if world.has_part(Copy):
            self.values["mirror"] = world.part(Copy).node.bootstrap
        if world.has_part(Bucket) and world.part(Bucket).has_points:
            # `backup expire` keeps the points before an incomplete one.
            self.values["point"] = write_point(world)
        self.sign_in(up.address[1], "")

    def write_properties(self, name: str, properties: str) -> None:
        (self.folder / name).write_text(f"request.timeout.ms={TIMEOUT_MS}\ndefault.api.timeout.ms={TIMEOUT_MS}\n{properties}")

    def sign_in(self, port: int, properties: str) -> None:
        self.values["servers"] = f"{self.up.host}:{port}"
        registry = self.world.part(schemas.Registry).apis[self.up.id]
        self.write_properties("client", properties)
        for line in [f"profile set test --bootstrap-server {{servers}} --command-config client --registry-url http://{registry.host}:{registry.port}",
                     "profile use test"]:
            if (result := self.run(line)).code:
                raise RuntimeError(str(result))

    def run(self, line: str) -> Result:
        if "{servers}" in line and not line.startswith("profile"):
            line += " --command-config client"
        if timeout := TIMEOUTS.get(line.split()[0]):
            line += f" --timeout {timeout}"
        line = line.format(directory=tempfile.mkdtemp(dir=self.folder) if "{directory}" in line else "", **self.values)
        try:
            done = subprocess.run([Path(find_program()).resolve(), *line.split()], cwd=self.folder, env=self.environment, text=True,
                                  stdin=subprocess.DEVNULL, capture_output=True, timeout=self.world.patience, check=False)
        except subprocess.TimeoutExpired:
            return Result(line, -1, "", f"(no end in {self.world.patience:.0f} s)")
        return Result(line, done.returncode, done.stdout, done.stderr)

    def run_all(self, reports: list[Report]) -> dict[Report, Result]:
        lines = [f"{report.line} --output json" if self.output == "json" else report.line for report in reports]
        with ThreadPoolExecutor(WORKERS) as pool:
            results = list(pool.map(self.run, lines))
        with open(self.folder / "outputs.txt", "a") as file:
            file.writelines(f"{result}\n\n" for result in results)
        return dict(zip(reports, results, strict=True))


def applicable(world: World) -> list[Report]:
    mirror = world.part(Copy) if world.has_part(Copy) else None
    has = {"": True, "acls": world.deployment.layout.secured, "sasl": world.deployment.layout.secured,
           # A topic that was deleted since the recovery rightly fails the verification.
           "surveys": surveys_of(world).exists() and world.tool("recover", "verify", "--dir", surveys_of(world), "--wait", 0).is_ok,
           # An empty mount point rightly passes for a bucket that has never had any data.
           "bucket": world.has_part(Bucket) and any(not name.startswith(("vltava/owner", "vltava/disks", "vltava/sites"))
                                                    for name in world.part(Bucket).store.names()),
           "lists": any(map(is_tiered, world.model.partitions())),
           "points": world.has_part(Bucket) and world.part(Bucket).has_points,
           "mirror": mirror and mirror.exists and mirror.node.alive() and not mirror.has_forked}
    return [report for report in table.REPORTS if has[report.needs]]


def run_healthy(world: World, operator: Operator) -> dict[Report, Result]:
    """Each must work and show something here, or the comparison would prove nothing."""
    reports, results = applicable(world), dict[Report, Result]()

    def attempt() -> None:
        for report, result in (last := operator.run_all([report for report in reports if report not in results])).items():
            works = result.code in (0, 1) and result.stdout if report.is_verdict else not result.code and WARNING not in result.stderr
            if works and (result.facts(report) or not report.facts or result.code):
                results[report] = result
        if failed := [str(result) for report, result in last.items() if report not in results]:
            claim_if_advised(world)
            raise Pending("report-fails", "in the healthy cluster:\n" + "\n".join(failed))

    world.insist("reports", attempt)
    return results


@contextmanager
def coordinators_on(world: World, node: Node) -> Iterator[None]:
    """It has the only replica of one partition of each coordinator's topic."""
    before = {topic: replicas for (topic, index), replicas in assignments(world).items()
              if topic in ("__consumer_offsets", "__transaction_state") and index == 0}
    for topic in before:
        alter_assignment(world, topic, 0, [node.id])
    finish_moves(world)
    yield
    for topic, replicas in before.items():
        alter_assignment(world, topic, 0, replicas)
    finish_moves(world)


@contextmanager
def degraded(world: World, state: str, operator: Operator, away: Node) -> Iterator[set[str]]:
    """Yields the troubles, as `Report.alarms` names them."""
    if state == "hidden-topics":
        operator.sign_in(operator.up.row["replication_port"], AS_TENANT)
        yield {"hidden"}
    elif state == "failing-bucket":
        store = world.part(Bucket).store
        store.set_readable(False)
        world.inject("failing_bucket", None, partial(store.set_readable, True))
        yield {"bucket"}
    elif state == "frozen-broker":
        fail(world, away, "freeze")
        yield {"broker"}
    elif state == "no-quorum":
        voters = [node for node in world.deployment.nodes.values() if node.controller and node is not operator.up]
        for node in voters[:2]:
            fail(world, node, "kill")
        yield {"quorum"}
    else:
        fail(world, away, "stop")
        world.insist("metadata", partial(check_fenced, world, operator.up, away), heals=False)
        yield {"broker", "fenced"}
    world.heal()


def check_fenced(world: World, witness: Node, node: Node) -> None:
    if node.id in world.client.metadata(witness.address).brokers:
        raise Pending("not-fenced", f"broker {witness.id} still lists broker {node.id}, which has stopped")


def names_cause(healthy: Result, result: Result, troubles: set[str]) -> bool:
    """In a line that the healthy cluster did not get."""
    lines = set(f"{result.stdout}\n{result.stderr}".splitlines()) - set(f"{healthy.stdout}\n{healthy.stderr}".splitlines())
    # Progress is no result.
    said = "\n".join(line for line in lines if not line.startswith("waiting for"))
    return any(re.search(CAUSES[trouble], said, re.IGNORECASE) for trouble in troubles)


def find_fault(report: Report, healthy: Result, result: Result, troubles: set[str]) -> tuple[str, str] | None:
    """The kind of violation, and its reason."""
    if result.code not in (0, 1) or "panicked" in result.stderr:
        return "report-hangs" if result.code == -1 else "report-crashes", "it must end with a result or an error"
    is_probe = report.line == "broker-api-versions"
    if not result.code and not is_probe and "hidden" not in troubles and re.search(OUTAGE, result.stderr):
        return "incomplete-success", "an answer that an outage left incomplete must exit with 1"
    if (result.code or WARNING in result.stderr) and names_cause(healthy, result, troubles):
        return None
    if result.code > healthy.code:
        return "unexplained-failure", f"it mentions no trouble with {sorted(troubles)}"
    if troubles <= set(report.overlooks.split()):
        return None
    if lacking := healthy.facts(report) - result.facts(report):
        return "silent-gap", f"it lacks {dict(lacking)}"
    if alarms := troubles & set(report.alarms.split()):
        return "false-all-clear", f"it mentions no trouble with {sorted(alarms)}"
    return None


@step("reports", 0, state=STATES, output=["text", "json"])
def report_degraded(world: World, state: str, output: str) -> None:
    lacks = {"hidden-topics": not world.deployment.layout.secured, "failing-bucket": not world.has_part(Bucket)}
    # The balancer would move the fixture off a stopped broker.
    if lacks.get(state) or world.leaving or world.model.is_auto or len(world.deployment.brokers()) < 3 or not has_space(world):
        raise Skip
    table.check_classified()
    finish_moves(world)
    world.await_replicas()
    repair(world)

    brokers = world.deployment.brokers()[::-1]
    fixture.create(world, [node.id for node in brokers])
    if not world.part(schemas.Registry).versions:
        schemas.register(world, 0)
    operator = Operator(world, brokers[-1], brokers[0], output)

    with coordinators_on(world, brokers[0]) if state == "no-coordinator" else nullcontext():
        healthy = run_healthy(world, operator)
        with degraded(world, state, operator, brokers[0]) as troubles:
            results = operator.run_all(list(healthy))
        world.await_replicas()
    fixture.remove(world)

    world.log(f"{len(results)} reports: {sum(bool(result.code) for result in results.values())} fail, "
              f"{sum(not result.code and WARNING in result.stderr for result in results.values())} warn")
    violations = []
    for report, result in results.items():
        if fault := find_fault(report, healthy[report], result, troubles):
            command = "-".join(re.findall(r"[a-z][\w-]*", report.line)[:2])
            violations.append(Violation(f"{fault[0]}-{command}", f"with {state}, {fault[1]}: {result}"))
            world.log(str(violations[-1]))
    for violation in violations:
        world.report(violation)
