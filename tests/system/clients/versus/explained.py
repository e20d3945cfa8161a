"""Why some answers differ, and are to. A difference that no row fits has no reason.
A row only gives the reason: `accepted.json` has each case's exit codes and differing lines, exactly."""
import json
import re
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path


class Accepted:
    """The exact difference of each case that may differ."""

    FILE = Path(__file__).with_name("accepted.json")

    def __init__(self):
        self.cases = json.loads(self.FILE.read_text())

    @staticmethod
    def of(case, theirs, ours, found):
        # What Kafka's tool writes to standard error varies with its JVM and its timing.
        lines = [line for line in found if not line.startswith(("<err", "< exit", "> exit"))]
        # Member ids and checksums are new in each run, and so is the metadata log after its first record.
        lines = [re.sub(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|0x[0-9a-f]+", "HEX", line) for line in lines]
        # Kafka's client words a timeout by the step at which it strikes.
        lines = [re.sub(r"^(< .*?TimeoutException): .*", r"\1", line) for line in lines]
        if (case.tool, case.name) == ("dump-log", "metadata"):
            lines = lines[:2]
        return {"Kafka's exit code": theirs.code, "exit code": ours.code, "lines": lines}

    def record(self, case, theirs, ours, found):
        # Anything else is a crash or a timeout.
        if ours.code in (0, 1, 2):
            self.cases[f"{case.tool}: {case.name}"] = self.of(case, theirs, ours, found)

    def changes(self, case, theirs, ours, found):
        """Lines that say how the difference departs from the accepted one."""
        accepted, now = self.cases.get(f"{case.tool}: {case.name}", {}), self.of(case, theirs, ours, found)
        return [f"{key}: accepted {accepted.get(key)!r}, found {value!r}"
                for key, value in now.items() if accepted.get(key) != value]

    def save(self):
        self.FILE.write_text(json.dumps(self.cases, indent=1, sort_keys=True, ensure_ascii=False) + "\n")


@dataclass(frozen=True)
class Reason:
    #: Which tools and cases, as in file names.
    tool: str
    case: str
    #: Which lines of the differences, from their beginning: `<` is Kafka's, `>` ours, `err` standard error.
    line: str
    why: str

    def fits(self, case, line):
        return (fnmatchcase(case.tool, self.tool) and fnmatchcase(case.name, self.case)
                and re.match(self.line, line) is not None)


WORDS = "the same mistake in other words"
NOTHING_DONE = "Kafka's tool gives 0 though nothing was done; ours gives 1, and the reason alone"
FAILED = "Kafka's tool gives 0 though a group or a partition failed"
UNREAD = "Kafka's tool gives 0 though it could not read"
TRACE = "Kafka's tool shows the exception, too"
EXPLAINED = [Reason(*row) for row in [
    ("*", "*--help", r"[<>] exit [01]", "asking for help is no failure here"),
    ("metadata-quorum", "* --help", r"< --bootstrap-controller", "it stands in the help of the tool itself"),
    ("dump-log", "--help", r"< --remote-log-metadata-decoder", "there is no __remote_log_metadata here"),
    ("*", "a server that *", r"([<>]|[<>]err) .*(Timed out waiting|waiting for|TimeoutException|Timeout waiting"
     r"|METADATA failed|Failed to find brokers|not present in metadata|terminating consumer)",
     "ours says what it waits for, and what went wrong last"),
    ("*", "*", r"<err .*(too few arguments|is required|Exactly one of the following|Missing required|is required when"
     r"|cannot be specified together|must include exactly one|validating the bootstrap address|This tool helps"
     r"|invalid choice|Invalid value for|takes one of these|can't be used with)", WORDS),
    ("*", "*", r">err (error: |  ?--|  ?\[(subcommands|possible values): |  tip: |$)", WORDS),
    ("*", "*a file that is not there*", r"([<>]|[<>]err) .*(No such file|NoSuchFile|Unable to read|does not exist)", WORDS),
    ("*", "a file that is no JSON", r"([<>]|[<>]err) .*(not a valid JSON|expected value|Unrecognized token|REDACTED)",
     "ours says where the mistake is"),
    ("*", "*", r"<err (Caused by: |ERROR )?(java|org\.apache\.kafka)\.[\w.$]+Exception", TRACE),

    ("*", "degraded: an offline partition", r"([<>]|[<>]err) .*split-1.*(Timeout|LeaderNotAvailable)Exception",
     "ours names the cause of the timeout"),
    ("consumer-groups", "degraded: no coordinator", r"([<>]|[<>]err) .*(FIND_COORDINATOR|COORDINATOR_NOT_AVAILABLE)",
     "ours names the cause of the timeout"),
    *[(tool, "degraded: *", r"< exit 0|> exit 1", "an answer that an outage left incomplete fails")
      for tool in ["consumer-groups", "log-dirs"]],
    ("console-*consumer", "degraded: *", r"< exit 0|> exit 1", UNREAD),
    ("console-share-consumer", "Kafka 3.9: no share groups", r"< exit 124|> exit 1|>err ",
     "Kafka's tool waits forever; ours names the version that share groups need"),
    ("console-*consumer", "Kafka 3.9: *", r"< exit 0|> exit 1", UNREAD),

    ("topics", "an option cut short", r"[<>]", "a clear beginning of an option is enough"),
    ("topics", "a word too much", r">err .*ignoring unexpected argument", "ours says what it passes over"),
    ("topics", "an address without a port", r"[<>]err ", "ours names the address"),
    ("topics", "describe by id", r"[<>] \tTopic: orders", "Kafka's tool asks for eligible leaders by name only"),
    ("topics", "describe a wrong id", r"[<>] Error while", WORDS),
    ("topics", "create with a word for partitions", r"< Error while", WORDS),
    ("configs", "two passwords", r"([<>] |<err )", "ours sets one after the other, as a cluster wants it"),
    ("configs", "half a password", r"[<>]err Invalid credential", "ours does not repeat what may be a password"),
    ("acls", "add *", r"[<>]err ResourceType TOPIC only supports", "Kafka's tool lists them in no order"),
    ("acls", "an unknown pattern", r"(< |>err )", WORDS),
    ("delegation-tokens", "describe", r"[<>] ", "Kafka's tool asks for the tokens of nobody, and says it would show all"),
    ("delegation-tokens", "renew what is no HMAC", r"[<>]err ", WORDS),
    ("delegation-tokens", "no server", r">err Missing required", WORDS),
    ("acls", "remove, and somebody is asked", r"([<>] exit|< Error while)", "Kafka's tool reads an answer on a terminal only"),
    ("reassign-partitions", "generate for unknown brokers", r"[<>] ", "ours names the broker"),
    ("leader-election", "no server", r">err Missing required", WORDS),

    ("*-groups", "reset a topic that is not there", r"[<>] Error: ", "ours names the topic"),
    ("consumer-groups", "reset *", r"([<>] exit|< (Error: .*)?$|<err (WARN: No action|Option)|>err )", NOTHING_DONE),
    ("*-groups", "*", r"< exit 0|> exit 1", FAILED),
    ("delete-records", "*", r"< exit 0|> exit 1", FAILED),
    ("get-offsets", "*", r"< exit 0|> exit 1", FAILED),
    ("consumer-groups", "validate a bad pattern", r"[<>] The regular expression", WORDS),
    ("*-groups", "two actions", r">err Command must include", WORDS),
    ("delete-records", "a topic that is not there", r"[<>] partition: none-0",
     "Kafka's tool waits for the topic to come"),
    ("delete-records", "a server that refuses", r"([<>] exit|< )", NOTHING_DONE),
    ("transactions", "producers of a topic that is not there", r"[<>]err ", "Kafka's tool waits for the topic to come"),
    ("transactions", "no server", r">err Missing required", WORDS),

    ("console-producer", "*", r"< exit 0|> exit 1", "Kafka's tool gives 0 though a record was not sent"),
    ("console-consumer", "a server that refuses", r"< exit 0|> exit 1", UNREAD),
    ("console-producer", "*", r">err ERROR Error when sending", "Kafka's tool is silent about what it could not send"),
    ("console-producer", "an unknown reader", r">err --line-reader", "no Java class is loaded here"),
    ("console-*consumer", "*", r"([<>]err ERROR (Error processing message|Unknown error when running)"
     r"|>err Invalid value)", "the log says why in other words"),
    ("console-consumer", "numbers, with errors skipped", r"> null", "Kafka's tool reads the word null as a number"),
    ("console-consumer", "the log's formatter", r">err CreateTime", "the tools have no log to turn on"),
    ("console-consumer", "group metadata", r'[<>] .*"members"',
     "ours reads what members of classic groups tell each other, too"),
    ("console-consumer", "two groups", r"[<>]err The group ids", "ours names the options that are not deprecated"),
    ("consumer-perf-test", "a bad date format", r"< start.time", "ours looks at the format before it begins"),
    ("verifiable-consumer", "*", r'[<>] .*"records_consumed"', "Kafka's tool counts records that it does not take"),

    ("dump-log", "numbers", r"([<>] exit|[<>] \| offset)", "Kafka's tool breaks off where a value is no number"),
    ("dump-log", "an unknown decoder", r"(< Dumping|>err )", "no Java class is loaded here"),
    ("dump-log", "metadata", r"([<>] exit|[<>] )", "Kafka's tool cannot read the records of this cluster's quorum"),
    ("dump-log", "a*", r">err FOLDER/files/(damaged|short)/.*log: ", "ours says where the damage is"),
    ("dump-log", "an index that does not fit", r"([<>] |>err )", "Kafka's tool breaks off at the first mistake"),
    ("storage", "format with standalone and voters", r"([<>] (exit|Formatting|Bootstrap metadata)|<err You cannot specify)",
     "ours lets --standalone pass where controller.quorum.voters names this node alone"),
    ("storage", "no command", r">err The Kafka storage tool", WORDS),
]]
