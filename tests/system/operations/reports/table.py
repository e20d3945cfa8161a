"""A new command fails every run with reports until it is here."""
import re
import tempfile
from dataclasses import dataclass
from pathlib import Path

from ..deployment import run
from ..model import Violation
from .fixture import COMMITTED, END, SPREAD, WIDE

NAMES = rf"{SPREAD}|{WIDE}|seen-[a-z]+(?:-\d+)?"
OFFSETS = rf"{NAMES}|\b(?:{END}|{COMMITTED})\b"
HOSTS = r"\b\d+\.\d+\.\d+\.\d+\b"
BROKERS = r'(?:[Bb]roker |"(?:broker|name|entityName)":"?)\d+'
ID = r"(?<![\w-])[\w-]{22}(?![\w-])"
BOTH = f"{SPREAD}|{WIDE}"
GROUPS = "--group seen-group-0 --group seen-group-1"


@dataclass(frozen=True)
class Report:
    #: `{up}` is a broker that keeps running, and `{config}` its file. `{away}` is the one that fails. `{tenant}` connects by SASL.
    line: str
    #: A pattern for standard output. Each match is a fact, and counts as often as it occurs.
    facts: str = NAMES
    #: It must fail or warn under these troubles: `broker`, `fenced`, `quorum`, `bucket`, `hidden`.
    alarms: str = ""
    #: A verdict may be negative in the healthy cluster too.
    is_verdict: bool = False
    #: What the run must have: `bucket`, `lists`, `points`, `mirror`, `acls`, `sasl` or `surveys`.
    needs: str = ""
    #: Troubles that it does not mention, by "Incomplete results" in docs/tools.md.
    overlooks: str = ""


REPORTS = [
    Report("topic list"),
    Report(f"topic describe {SPREAD}"),
    Report("group list"),
    Report("group describe seen-group-0", OFFSETS, overlooks="hidden"),
    Report(f"group reset seen-group-0 --topic {SPREAD} --to latest", OFFSETS),
    Report("user list", ""),
    Report("user describe broker", "SCRAM-SHA-256", needs="sasl"),
    Report("delegation-tokens --describe {tenant}", needs="sasl"),
    Report("acl list", needs="acls"),
    Report("topics --list"),
    Report("topics --describe"),
    Report(f"topics --describe --topic {BOTH}"),
    Report("topics --describe --under-replicated-partitions", "", alarms="hidden"),
    Report("configs --describe --entity-type topics"),
    Report("configs --describe --entity-type brokers", BROKERS),
    Report("configs --describe --entity-type brokers --entity-name {away} --all", r"log\.dirs"),
    Report("configs --describe --entity-type groups"),
    Report("get-offsets"),
    Report(f"get-offsets --topic {BOTH}", OFFSETS),
    Report("log-dirs --describe"),
    Report("groups --list"),
    Report("consumer-groups --list"),
    Report("consumer-groups --describe --all-groups", OFFSETS, overlooks="hidden"),
    Report("consumer-groups --describe --all-groups --state"),
    Report(f"consumer-groups --describe {GROUPS}", OFFSETS, overlooks="hidden"),
    Report(f"consumer-groups --reset-offsets {GROUPS} --topic {SPREAD} --to-latest --dry-run", OFFSETS),
    Report("share-groups --list"),
    Report("share-groups --describe --all-groups --state"),
    Report("streams-groups --list"),
    Report("streams-groups --describe --all-groups --state"),
    Report(f"streams-application-reset --application-id seen-group-0 --input-topics {SPREAD},{WIDE} --to-latest --dry-run", OFFSETS),
    Report("transactions list"),
    Report("transactions describe --transactional-id seen-transaction-0"),
    Report("transactions describe --transactional-id seen-transaction-1"),
    Report(f"transactions describe-producers --topic {SPREAD} --partition 0", rf"\b{END - 1}\b"),
    Report("transactions find-hanging --broker-id {away}", "", alarms="broker"),
    Report(f"transactions find-hanging --topic {SPREAD}", "", alarms="broker"),
    Report("reassign-partitions --list", "", alarms="quorum"),
    Report("reassign-partitions --generate --broker-list {up} --topics-to-move-json-file {plan}"),
    Report("reassign-partitions --verify --preserve-throttles --reassignment-json-file {plan}"),
    Report("features describe", r"metadata\.version"),
    Report("client-metrics --list", ""),
    Report("metadata-quorum describe --status", r"(?i)leader_?id", alarms="quorum"),
    Report("metadata-quorum describe --replication", r"Leader|Follower", alarms="quorum"),
    Report("cluster cluster-id", ID),
    Report("cluster list-endpoints --include-fenced-brokers", HOSTS),
    Report("cluster api-versions", r"\bInitProducerId\b"),
    Report("broker-api-versions", r"\bInitProducerId\b"),
    Report("acls --list", needs="acls"),
    Report(f"acl explain User:seen-user Read topic:{SPREAD}", r"(?i)allowed", needs="acls"),
    Report("acl learn", "", needs="acls"),
    Report("balance status", "", alarms="fenced quorum"),
    Report("balance plan", "", alarms="fenced quorum"),
    # It prints "<hidden>" for a name.
    Report("undelete", ID),
    Report("safe-to-stop {up} --allow-unavoidable", "", alarms="quorum hidden", is_verdict=True),
    Report("doctor", "", alarms="broker quorum bucket hidden", is_verdict=True),
    Report(f"scrub --topic {WIDE}", "", alarms="broker hidden"),
    Report("config diff {config}", "", is_verdict=True),
    Report("export"),
    Report("apply -f {files} --dry-run --prune topics=scratch-(spread|wide|new)", WIDE),
    Report(f"consume {SPREAD}", r"seen-record"),
    Report("takeover verify --bootstrap-server {servers}"),
    # A recovery restarts all nodes, so only a run that has had one has surveys.
    Report("recover verify --dir {surveys} --wait 0 --bootstrap-server {servers}", r'has a leader|"ok": ?true', needs="surveys"),
    Report("recover confirm --bootstrap-server {servers}", "", is_verdict=True),
    Report("schemas list", "orders-value"),
    Report("schemas get orders-value", r"\bf\d+\b"),
    Report("schemas config", "READWRITE"),
    Report("schemas check orders-value {schema}", "", is_verdict=True),
    Report("schemas diff orders-value {schema}", r"\bf\d+\b", is_verdict=True),
    Report("schemas export {directory}", ""),
    # It reports only on the topics that the mirror has found at the source so far.
    Report("mirror status --bootstrap-server {mirror}", SPREAD, alarms="broker", needs="mirror", is_verdict=True),
    Report("backup status", "", alarms="broker bucket", needs="points", is_verdict=True),
    Report("backup now", "", alarms="broker bucket", needs="points", is_verdict=True),
    Report("backup expire --before {point}", "", alarms="bucket", needs="points", is_verdict=True),
    # Without lists of segments it has nothing to ask the brokers.
    Report("bucket repair", "", alarms="broker bucket", needs="lists", is_verdict=True),
    Report("bucket clean", "", alarms="bucket", needs="bucket", is_verdict=True),
    Report("restore list -c {config}", "", alarms="bucket", needs="points", is_verdict=True),
    Report("restore plan -c {config}", alarms="bucket", needs="points", is_verdict=True),
    Report("restore verify -c {config}", "", alarms="bucket", needs="points", is_verdict=True),
]

NO_REPORTS = {
    # These run or stop nodes.
    "dev", "server start", "server stop", "container",
    # These ask no cluster.
    "tools", "completions", "man", "histcheck", "dump-log", "config docs", "config check", "takeover plan", "recover plan",
    "features version-mapping", "features feature-dependencies",
    *(f"profile {action}" for action in ["set", "use", "delete", "list", "show"]),
    *(f"storage {action}" for action in ["format", "init", "accept-copy", "info", "random-uuid", "version-mapping", "feature-dependencies"]),
    # These change something.
    "topic create", "topic alter", "topic delete", "group delete", "user create", "user alter", "user delete", "acl add", "acl remove",
    "takeover run", "takeover rollback", "recover run", "restore run", "decommission",
    "backup enable", "bucket claim", "delete-records", "leader-election", "connect-internal-topics create",
    "mirror create", "mirror promote", "mirror failover", "mirror delete", "schemas register", "schemas import", "schemas delete",
    "cluster unregister", "cluster unregister-controller", "metadata-quorum add-controller", "metadata-quorum remove-controller",
    "features upgrade", "features downgrade", "features disable", "transactions abort", "transactions forceTerminateTransaction",
    # These are clients: what they print has no end that they could miss.
    "produce", "console-share-consumer", "e2e-latency", "share-consumer-perf-test",
    *(f"{kind}-{role}" for role in ["producer", "consumer"]
      for kind in ["console", "avro-console", "protobuf-console", "json-schema-console", "verifiable"]),
    "producer-perf-test", "consumer-perf-test",
}


def list_commands() -> set[str]:
    """The leaves of the tree, by its man pages."""
    with tempfile.TemporaryDirectory() as folder:
        if not (done := run("man", folder)).is_ok:
            raise RuntimeError(f"failed to write the man pages: {done.text}")
        pages = {page.stem: page.read_text().replace("\\-", "-") for page in Path(folder).iterdir()}

    def leaves(words: list[str]) -> set[str]:
        name = "-".join(["vltava", *words])
        children = re.findall(rf"^{name}-(\S+)\(1\)$", pages[name], re.MULTILINE)
        return {leaf for child in children for leaf in leaves([*words, child])} or {" ".join(words)}

    return leaves([])


def check_classified() -> None:
    commands = list_commands()
    reporting = {name for name in commands if any(f"{report.line} ".startswith(f"{name} ") for report in REPORTS)}
    if unknown := commands - reporting - NO_REPORTS:
        raise Violation("unclassified-command", f"add {sorted(unknown)} to REPORTS or NO_REPORTS in operations/reports/table.py")
    if stale := NO_REPORTS - (commands - reporting):
        raise Violation("unclassified-command", f"{sorted(stale)} are no commands, or are in REPORTS too")
