"""Unit tests of config/alerts.yml for `promtool test rules`. A scenario describes clusters and their outages;
this module writes the series that Prometheus would have scraped, and compares all firing alerts."""
import json
import re
import subprocess
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from harness.node import ROOT

ALERTS = ROOT / "config" / "alerts.yml"
LEADER = "kafka_server_raftmetrics_current_leader"
OFFLINE = "kafka_controller_kafkacontroller_offlinepartitionscount"
UNDER_MIN_ISR = "kafka_server_replicamanager_underminisrpartitioncount"
LAG = 'vltava_consumergroup_lag_seconds_max{consumergroup="g",topic="t"}'
DAY = 24 * 60
FOREVER = 10 * DAY

#: The value at a minute; None if the series is absent.
Value = Callable[[int], float | None]


def since(minute: int, value: float | None, before: float | None = 0) -> Value:
    return lambda now: value if now >= minute else before


@dataclass
class Cluster:
    """Nodes 1 to `size`, all of them brokers; the first three are the voters. The lowest live voter leads."""

    id: str = "a"
    job: str = "kafka"
    size: int = 3
    #: Node, first minute, and the minute at which it is back.
    down: list[tuple[int, int, int]] = field(default_factory=list)
    #: With a namespace the nodes are pods: a dead one leaves service discovery, and returns at a new address.
    namespace: str = ""
    #: Series of a node that replace or add to the usual ones. Node 0 is whichever node leads.
    series: dict[tuple[int, str], Value] = field(default_factory=dict)
    unscraped: tuple[int, ...] = ()
    is_vltava: bool = True
    job_per_node: bool = False

    def scrape(self, minute: int) -> Iterator[tuple[str, float | None]]:
        nodes = range(1, self.size + 1)
        dead = {n for n, first, back in self.down if first <= minute < back}
        voters = [n for n in nodes[:3] if n not in dead]
        leader = voters[0] if 2 * len(voters) > len(nodes[:3]) else -1
        for node in nodes:
            if node in self.unscraped or (node in dead and self.namespace):
                continue
            starts = sum(n == node and back <= minute for n, _, back in self.down)
            own: dict[str, float | None] = {"up": int(node not in dead)}
            if node not in dead:
                own |= self.report(node, leader, dead) | {"process_start_time_seconds": starts - 1e6}
                wanted = (node, 0) if node == leader else (node,)
                own |= {name: value(minute) for (n, name), value in self.series.items() if n in wanted}
            job = f"{self.job}-{node}" if self.job_per_node else self.job
            address = f"10.0.{starts}.{node}" if self.namespace else f"kafka{node}"
            target = f'job="{job}",instance="{address}:9644",namespace="{self.namespace}"'
            for series, value in own.items():
                name, _, labels = series.partition("{")
                if self.is_vltava or not name.startswith("vltava_"):
                    yield f"{name}{{{target}" + (f",{labels}" if labels else "}"), value

    def report(self, node: int, leader: int, dead: set[int]) -> dict[str, float | None]:
        own: dict[str, float | None] = {
            f'vltava_node_info{{cluster_id="{self.id}",node_id="{node}"}}': 1, LEADER: leader,
            "kafka_controller_kafkacontroller_activecontrollercount": int(node == leader)}
        if leader >= 0:
            own |= {UNDER_MIN_ISR: 0, "kafka_server_replicamanager_underreplicatedpartitions": len(dead)}
            own |= {f'vltava_replicas_out_of_sync{{broker="{n}"}}': 1 for n in dead}
        if node == leader:
            nodes = range(1, self.size + 1)
            own |= {OFFLINE: 0, "kafka_controller_kafkacontroller_fencedbrokercount": len(dead)}
            own |= {f'vltava_broker_fenced{{broker="{n}"}}': int(n in dead) for n in nodes}
            own |= {f'vltava_quorum_voter_up{{voter="{n}"}}': int(n not in dead) for n in nodes[:3]}
        return own


@dataclass
class Scenario:
    name: str
    clusters: list[Cluster]
    #: By minute, all firing alerts, each a name and some labels. An empty first list also covers all before it.
    firing: dict[int, list[str]]
    #: Minutes between scrapes, and between evaluations.
    step: int = 1


def all_down(first: int = 5, back: int = FOREVER) -> list[tuple[int, int, int]]:
    return [(node, first, back) for node in (1, 2, 3)]


def outages() -> Iterator[Scenario]:
    cluster_down = 'ClusterDown cluster_id="a"'
    nodes_down = [f'NodeDown cluster_id="a",node_id="{n}"' for n in (1, 2, 3)]
    no_quorum = 'NoActiveController cluster_id="a"'
    yield Scenario("all targets are down", [Cluster(down=all_down(back=20))],
                   {6: [], 7: [cluster_down], 10: [cluster_down, *nodes_down], 20: []})
    yield Scenario("all targets have left service discovery", [Cluster(namespace="x", down=all_down(back=20))],
                   {6: [], 7: [cluster_down], 19: [cluster_down], 20: []})
    yield Scenario("targets that stay down fire for days", [Cluster(down=all_down(120)), Cluster("b", "other")],
                   {3 * DAY: [cluster_down, *nodes_down]}, step=120)
    yield Scenario("the only cluster is gone for days", [Cluster(namespace="x", down=all_down(120))],
                   {DAY - 120: [cluster_down], 2 * DAY: ["NoNodeScraped"]}, step=120)
    yield Scenario("a deleted cluster is forgotten after a day",
                   [Cluster(namespace="x", down=all_down(120)), Cluster("b", namespace="y")],
                   {DAY - 120: [cluster_down], DAY + 120: []}, step=120)
    yield Scenario("Prometheus starts during the outage", [Cluster(down=all_down(0))],
                   {4: [], 5: ["NoNodeScraped"]})
    replaced: dict[tuple[int, str], Value] = {}
    for node in (1, 2, 3):
        replaced[node, f'vltava_node_info{{cluster_id="a",node_id="{node}"}}'] = since(5, None, 1)
        replaced[node, f'vltava_node_info{{cluster_id="b",node_id="{node}"}}'] = since(5, 1, None)
    yield Scenario("a new cluster at the same addresses", [Cluster(series=replaced)], {20: []})
    for namespace, kind in [("", "target"), ("x", "pod")]:
        lost = ['FencedBroker broker="1"', 'ControllerDown voter="1"', *([] if namespace else nodes_down[:1])]
        yield Scenario(f"the {kind} of the active controller is lost",
                       [Cluster(namespace=namespace, down=[(1, 5, 20)])],
                       {9: [], 10: lost, 15: [*lost, 'UnderReplicated broker="1"'], 20: []})
        yield Scenario(f"two {kind}s are lost, and with them the quorum",
                       [Cluster(namespace=namespace, down=[(1, 5, 20), (2, 5, 20)])],
                       {5: [], 6: [no_quorum], 19: [no_quorum, *([] if namespace else nodes_down[:2])], 20: []})
        rolling = [(n, 3 * n, 3 * n + 3) for n in range(1, 7)]
        yield Scenario(f"a rolling restart of six {kind}s without a pause",
                       [Cluster(size=6, namespace=namespace, down=rolling)], {35: []})
    yield Scenario("a single node restarts", [Cluster(size=1, namespace="x", down=[(1, 5, 7)])], {15: []})
    yield Scenario("a node crashes again and again", [Cluster(down=[(3, m, m + 1) for m in (2, 4, 6, 8)])],
                   {8: [], 9: ['NodeRestartsOften instance="kafka3:9644"'], 25: []})
    yield Scenario("one node is cut off from the quorum", [Cluster(series={(3, LEADER): since(5, -1, 1)})],
                   {9: [], 10: ['NodeWithoutController instance="kafka3:9644"']})
    yield Scenario("an election takes one scrape",
                   [Cluster(series={(n, LEADER): lambda m: -1 if m == 5 else 1 for n in (1, 2, 3)})], {15: []})
    for node, role in [(1, "the active controller"), (3, "a follower")]:
        yield Scenario(f"{role} is not scraped", [Cluster(unscraped=(node,))],
                       {9: [], 10: [f'NodeNotScraped node_id="{node}"']})


def neighbors() -> Iterator[Scenario]:
    two = [(1, 5, FOREVER), (2, 5, FOREVER)]
    yield Scenario("a healthy cluster does not hide the outages of others",
                   [Cluster("a", "one"), Cluster("b", "two", down=two), Cluster("c", "three", down=all_down())],
                   {5: [], 7: ['NoActiveController cluster_id="b"', 'ClusterDown cluster_id="c"']})
    yield Scenario("clusters with one id and one job, in three namespaces",
                   [Cluster(namespace="x"), Cluster(namespace="y", down=two), Cluster(namespace="z", down=all_down())],
                   {5: [], 7: ['NoActiveController namespace="y"', 'ClusterDown namespace="z"']})
    yield Scenario("one cluster in several jobs", [Cluster(job_per_node=True)], {20: []})
    foreign = Cluster("k", "apache", is_vltava=False, down=[(3, 2, FOREVER)], series={(0, OFFLINE): since(0, 4)})
    yield Scenario("the targets of other software raise nothing", [Cluster(), foreign], {20: []})


def moving_gauges() -> Iterator[Scenario]:
    def gap(value: float) -> Value:
        return lambda minute: None if minute in (0, 1, 6) else value

    partitions = ['OfflinePartitions cluster_id="a"', 'UnderMinIsr cluster_id="a"']
    failover = [(1, 6, 8)]
    gaps = {(0, OFFLINE): gap(2)} | {(node, UNDER_MIN_ISR): gap(1) for node in (1, 2, 3)}
    yield Scenario("partition alerts survive a failover",
                   [Cluster(down=failover, series=gaps)],
                   {2: [], 3: partitions[:1], **dict.fromkeys(range(4, 10), partitions)})
    until_20: Value = since(20, 0, 1)
    yield Scenario("partition alerts do not resolve because the quorum is lost",
                   [Cluster(namespace="x", down=[(1, 5, 20), (2, 5, 20)],
                            series={(0, OFFLINE): until_20, (3, UNDER_MIN_ISR): lambda m: 1 if m < 5 else None})],
                   {4: partitions, 19: [*partitions, "NoActiveController"], 20: []})
    blip: Value = lambda minute: int(minute == 5)
    yield Scenario("partitions that recover within a minute",
                   [Cluster(series={(0, OFFLINE): blip, (2, UNDER_MIN_ISR): blip})], {15: []})
    yield Scenario("consumer lag follows the coordinator",
                   [Cluster(down=failover, series={(0, LAG): lambda m: gap(301)(m) if m < 15 else 0})],
                   {11: [], 12: ['ConsumerLag consumergroup="g",topic="t"'], 15: []})
    yield Scenario("consumer lag at the threshold", [Cluster(series={(1, LAG): since(0, 300)})], {15: []})
    rebalances = 'vltava_consumergroup_rebalances_total{consumergroup="g",reason="join"}'
    slow = [Cluster(id, id, series={(1, rebalances): lambda m: 0.8 * m}) for id in "ab"]
    yield Scenario("rebalances of two clusters are not added", slow, {30: []})


def node_faults() -> Iterator[Scenario]:
    """Each alert of one node: a value that fires, and the nearest one that does not."""
    directory = '{logDirectory="/data"}'

    def flag(name: str) -> tuple[dict[str, Value], dict[str, Value]]:
        return {name: since(0, 1)}, {name: since(0, 0)}

    def free(percent: int) -> dict[str, Value]:
        return {f"vltava_log_directory_free_bytes{directory}": since(0, percent),
                f"vltava_log_directory_total_bytes{directory}": since(0, 100)}

    def flushes(slow: float) -> dict[str, Value]:
        bucket = 'vltava_log_flush_duration_seconds_bucket{logDirectory="/data",le="%s"}'
        return {bucket % "1": lambda m: (1000 - slow) * m, bucket % "2.5": lambda m: 1000 * m,
                bucket % "+Inf": lambda m: 1000 * m}

    def bucket_errors(backups: Value) -> dict[str, Value]:
        others = [f"kafka_server_brokertopicmetrics_remote{kind}errors_total" for kind in ("fetch", "delete")]
        return {"vltava_remote_backup_errors_total": backups} | dict.fromkeys(others, since(0, 0))

    upload_lag = 'vltava_remote_copy_lag_seconds{topic="t"}'
    unsaved, backup_age = 'vltava_remote_unsaved_seconds{topic="t"}', {"vltava_remote_backup_age_seconds": since(0, 300)}
    point_age, exact_age = "vltava_restore_point_age_seconds", "vltava_restore_point_exact_age_seconds"
    problems = 'vltava_remote_problems{topic="t"}'
    corrupt = 'vltava_corrupt_range_info{topic="t",partition="0",file="0.log",offsets="3-9"}'
    repaired = "vltava_repair_segments_total"
    rebalances = 'vltava_consumergroup_rebalances_total{consumergroup="g",reason="join"}'
    refused = "kafka_server_brokertopicmetrics_failedproducerequests_total"
    expiry = 'vltava_certificate_expiry_timestamp_seconds{listener="SSL"}'
    crl_expiry = 'vltava_crl_expiry_timestamp_seconds{listener="SSL"}'
    introspections = 'vltava_oauth_introspection_failures_total{listener="SSL"}'
    registry, registry_max = "vltava_registry_bytes", {"vltava_registry_max_bytes": since(0, 100)}
    stale_topic = 'vltava_mirror_topic_stale{topic="t"}'
    behind = 'vltava_mirror_records_behind{topic="t",partition="0"}'
    overloaded = 'vltava_overloaded{resource="cpu"}'
    cases: list[tuple[str, int, dict[str, Value], dict[str, Value]]] = [
        ("LogDirectoryFailed", 0, *flag(f"kafka_log_logmanager_logdirectoryoffline{directory}")),
        ("LogDirectoryStalled", 1, *flag(f"vltava_log_directory_stalled{directory}")),
        ("LogDirectoryFull", 0, *flag(f"vltava_log_directory_full{directory}")),
        ("CorruptReplica", 2, {corrupt: since(0, 1)}, {corrupt: since(2, None, 1)}),
        ("CorruptionRepaired", 3, {repaired: since(3, 1)}, {repaired: since(0, 1)}),
        ("CorruptionRepaired", 0, {repaired: since(0, 1), "process_start_time_seconds": since(0, 0)},
         {repaired: since(0, 0), "process_start_time_seconds": since(0, 0)}),
        ("DiskNearlyFull", 5, free(9), free(10)),
        ("GroupRebalancesOften", 14, {rebalances: lambda m: 3 * m}, {rebalances: since(3, 9)}),
        ("Overloaded", 10, {overloaded: lambda m: int(m != 7)}, {overloaded: since(5, 0, 1)}),
        ("SlowFlushes", 11, flushes(20), flushes(5)),
        ("ProduceRefused", 6, {refused: lambda m: 600 * m}, {refused: since(6, 100_000)}),
        ("CertificateExpires", 60, {expiry: since(0, 13 * 86400)}, {expiry: since(0, 15 * 86400)}),
        ("CrlExpired", 6, {crl_expiry: since(0, 30)}, {crl_expiry: since(0, 86400)}),
        ("CrlReloadFailed", 5, *flag('vltava_crl_reload_failed{listener="SSL"}')),
        ("TokenIntrospectionFails", 6, {introspections: lambda m: 2 * m}, {introspections: since(6, 9)}),
        ("SchemaRegistryNearlyFull", 5, {registry: since(0, 91)} | registry_max, {registry: since(0, 90)} | registry_max),
        ("RemoteUploadsBehind", 16, {upload_lag: lambda m: 60 * m}, {upload_lag: lambda m: 60 * (m % 5)}),
        ("BackupIsTooOld", 8, {unsaved: lambda m: 60 * m} | backup_age, {unsaved: lambda m: 60 * (m % 5)} | backup_age),
        ("RestorePointIsTooOld", 8, {point_age: lambda m: 60 * m} | backup_age, {point_age: lambda m: 60 * (m % 5)} | backup_age),
        ("RestorePointsAreInexact", 21, {exact_age: lambda m: 60 * m} | backup_age, {exact_age: lambda m: 60 * (m % 15)} | backup_age),
        ("RestorePointHasLostRecords", 5, *flag("vltava_restore_point_partitions_forked")),
        ("RemoteLogFails", 5, {problems: since(0, 1)}, {problems: lambda m: int(m < 3)}),
        ("RemoteStorageFails", 11, bucket_errors(lambda m: 2 * m), bucket_errors(since(3, 9))),
        ("MirrorTopicIsStale", 5, {stale_topic: since(0, 1)}, {stale_topic: since(0, 0)}),
        ("MirrorIsSilent", 5, {behind: since(0, -1)}, {behind: since(0, 1000)}),
    ]
    for alert, minute, bad, good in cases:
        # The two clusters have the same instance names.
        clusters = [Cluster(id, id, size=1, series={(1, name): value for name, value in series.items()})
                    for id, series in [("a", bad), ("b", good)]]
        firing = [f'{alert} cluster_id="a"' if alert == "GroupRebalancesOften" else f'{alert} job="a"']
        yield Scenario(f"{alert} fires after {minute} min", clusters,
                       ({minute - 1: []} if minute else {}) | {minute: firing})
        yield Scenario(f"{alert} stays quiet", clusters[1:], {minute + 10: []})


SCENARIOS = [*outages(), *neighbors(), *moving_gauges(), *node_faults()]


def labels_in_annotations() -> dict[str, set[str]]:
    """By alert, the labels that its text shows."""
    parts = re.split(r"- alert: (\w+)", ALERTS.read_text())
    return {name: set(re.findall(r"\$labels\.(\w+)", text)) for name, text in zip(parts[1::2], parts[2::2])}


def untested() -> set[str]:
    """Alerts that fire in no scenario."""
    fired = {alert.split()[0] for s in SCENARIOS for alerts in s.firing.values() for alert in alerts}
    return set(labels_in_annotations()) - fired


def anchors(page: Path) -> set[str]:
    text = page.read_text() if page.is_file() else ""
    headings = re.findall(r"^#+ (.+)", text, re.MULTILINE)
    slugs = {re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") for heading in headings}
    return slugs | set(re.findall(r'<a id="(.+?)">', text))


def unlinked() -> set[str]:
    """Alerts whose annotation `runbook` names no section of the manual."""
    parts = re.split(r"- alert: (\w+)", ALERTS.read_text())
    links = {name: re.search(r"runbook: '(.+)#(.+)'", text) for name, text in zip(parts[1::2], parts[2::2])}
    return {name for name, link in links.items() if not link or link[2] not in anchors(ROOT / link[1])}


def input_series(scenario: Scenario) -> list[dict[str, str]]:
    minutes = range(0, max(scenario.firing) + 1, scenario.step)
    scrapes = [{name: value for cluster in scenario.clusters for name, value in cluster.scrape(minute)
                if value is not None} for minute in minutes]

    def values(name: str) -> str:
        return " ".join(str(now[name]) if name in now else "stale" if name in before else "_"
                        for before, now in zip([{}, *scrapes], scrapes))

    return [{"series": name, "values": values(name)} for name in sorted(set().union(*scrapes))]


def expectations(scenario: Scenario) -> Iterator[dict[str, Any]]:
    def count(minute: int, query: str, expected: int) -> dict[str, Any]:
        # A surplus alert is named in the failure.
        samples = [{"labels": "{}", "value": expected}] if expected else []
        return {"eval_time": f"{minute}m", "expr": f"count({query})" if expected else query, "exp_samples": samples}

    firing, shown = 'ALERTS{alertstate="firing"', labels_in_annotations()
    for minute, alerts in scenario.firing.items():
        if not alerts and minute == min(scenario.firing):
            yield count(minute, f"last_over_time({firing}}}[{minute + 1}m])", 0)
        yield count(minute, f"{firing}}}", len(alerts))
        for alert in alerts:
            name, _, labels = alert.partition(" ")
            matchers = [f'alertname="{name}"', *(f'{label}!=""' for label in shown.get(name, ())), labels]
            yield count(minute, f"{firing},{','.join(matchers)}}}", 1)


def run(folder: Path) -> Iterator[tuple[str, str]]:
    """Each scenario's name, and what promtool found wrong in it; empty if nothing."""
    # A file has one evaluation interval.
    for step in sorted({s.step for s in SCENARIOS}):
        scenarios = [s for s in SCENARIOS if s.step == step]
        if test(scenarios, folder):
            yield from ((s.name, test([s], folder)) for s in scenarios)
        else:
            yield from ((s.name, "") for s in scenarios)


def test(scenarios: list[Scenario], folder: Path) -> str:
    step, path = f"{scenarios[0].step}m", folder / "alerts-test.json"
    tests = [{"interval": step, "input_series": input_series(s), "promql_expr_test": list(expectations(s))}
             for s in scenarios]
    path.write_text(json.dumps({"rule_files": [str(ALERTS)], "evaluation_interval": step, "tests": tests}))
    done = subprocess.run(["promtool", "test", "rules", path], capture_output=True, text=True, check=False)
    return f"exit code {done.returncode}: {(done.stdout + done.stderr).strip()}" if done.returncode else ""
