"""kafka-consumer-groups and kafka-streams-groups."""
from clients.reported import wire
from clients.reported.stage import check, equal, says, until

from . import case
from .cluster import DEGRADED
from .stage import NONE, Classic, Stage, Streams, subscription, subtopology, whole


def rows(s: Stage, tool: str, words: str, expected_code: int = 0) -> list[list[str]]:
    """The table rows that the tool prints for the group, without their first column."""
    code, text = s.tool(tool, f"{words} --group {s.group}")
    found = [line.split()[1:] for line in text.splitlines() if line.startswith(s.group + " ")]
    check(code == expected_code and found, f"exit code {code}, or no rows:\n{text[:600]}")
    return found


def filled(s: Stage, suffix: str = "in", partitions: int = 1) -> str:
    """A topic with five records in partition 0."""
    topic = s.topic(suffix, partitions)
    equal(wire.produce(s.at, topic, ["v"] * 5)[0], NONE, "Produce")
    return topic


def stopped_application(s: Stage, partitions: int = 1) -> tuple[str, str]:
    """An empty streams group with offset 1 in partition 0 of its source and its repartition topic."""
    source, inner = filled(s, "in", partitions), filled(s, "by-key-repartition", partitions)
    s.keep(source)
    s.keep(inner)
    parts = subtopology([source], sinks=[inner]), subtopology(name="1", repartitions=[inner])
    Streams(s, "m", *parts).join().settle(2 * partitions).beat(MemberEpoch=-1)
    return source, inner


@case("KAFKA-19435")
def describe_with_a_leaderless_partition(s: Stage) -> None:
    for partition in (0, 1):
        equal(s.commit(DEGRADED, 2, partition), NONE, "the commit")
    # Kafka's tool exits with 0 although the answer is incomplete.
    found = [row[:5] for row in rows(s, "consumer-groups", "--describe --timeout 5000", 0 if s.cluster.java else 1)]
    equal(found, [[DEGRADED, "0", "2", "5", "3"], [DEGRADED, "1", "2", "-", "-"]], "the rows")


@case("KAFKA-19500")
def reset_with_a_leaderless_partition(s: Stage) -> None:
    reset = "--reset-offsets --to-latest --execute --timeout 5000 --topic"
    says(s.tool("consumer-groups", f"{reset} {DEGRADED} --group {s.group}")[1], f'"{DEGRADED}-1" have no leader')
    equal(s.fetch(DEGRADED), (NONE, -1), "the offset after the failed reset")
    equal(rows(s, "consumer-groups", f"{reset} {DEGRADED}:0"), [[DEGRADED, "0", "5"]], "the partition with a leader")


@case("4.1.0 to 4.3.1")
def streams_reset_with_a_leaderless_partition(s: Stage) -> None:
    s.keep(DEGRADED)
    Streams(s, "m", subtopology([DEGRADED])).join().beat(MemberEpoch=-1)
    reset = f"--reset-offsets --to-latest --execute --timeout 5000 --input-topic {DEGRADED} --group {s.group}"
    code, text = s.tool("streams-groups", reset)
    says(text, f'"{DEGRADED}-1" have no leader')
    equal((code, s.fetch(DEGRADED)), (1, (NONE, 1)), "the exit code and the offset")


@case("4.0.0 to 4.3.1")
def reset_of_a_partition_that_does_not_exist(s: Stage) -> None:
    topic = s.topic()
    reset = f"--reset-offsets --to-latest --execute --topic {topic}:0,7 --group {s.group}"
    says(s.tool("consumer-groups", reset)[1], f'"{topic}-7" do not exist')
    equal(s.fetch(topic), (NONE, -1), "the offset")


@case("4.0.0 to 4.3.1")
def list_rejects_types_of_other_tools(s: Stage) -> None:
    for kind in ("share", "streams"):
        code, text = s.tool("consumer-groups", f"--list --type {kind}")
        says(text, f"Invalid types list '{kind}'")
        equal(code, 1, "the exit code")


@case("4.0.0 to 4.3.1")
def partitions_are_sorted_by_topic_and_number(s: Stage) -> None:
    first, second = s.topic("a", 11), s.topic("b")
    Classic(s, subscription([first, second]), "one").join().sync([(second, 0), (first, 10), (first, 2)])
    found = [row[:2] for row in rows(s, "consumer-groups", "--describe")]
    equal(found, [[first, "2"], [first, "10"], [second, "0"]], "the rows")
    member, = rows(s, "consumer-groups", "--describe --members --verbose")
    check(f"{first}:2,10;{second}:0" in member, f"the assignment in {member}")


@case("4.0.0 to 4.3.1")
def deleted_groups_are_quoted_one_by_one(s: Stage) -> None:
    topic, other = s.topic(), Stage(s.cluster, f"{s.group}-2")
    s.keep(topic)
    other.keep(topic)
    text = s.tool("consumer-groups", f"--delete --group {s.group} --group {other.group}")[1]
    says(text, (f"('{s.group}', '{other.group}') was successful", f"('{other.group}', '{s.group}') was successful"))


@case("4.0.0 to 4.3.1")
def delete_offsets_reports_each_partition(s: Stage) -> None:
    topic = s.topic()
    s.keep(topic)
    text = s.tool("consumer-groups", f"--delete-offsets --group {s.group} --topic {topic} --topic absent")[1]
    says(text, f"Request succeeded for deleting offsets from group {s.group}.")
    table = [line.split()[:3] for line in text.splitlines()]
    check([topic, "0", "Successful"] in table and ["absent", "-", "Error:"] in table, text)


@case("4.0.0 to 4.1.0")
def streams_lag_counts_from_the_log_start(s: Stage) -> None:
    topic = filled(s)
    equal(wire.delete_records(s.at, topic, 3), (NONE, 3), "DeleteRecords")
    Streams(s, "m", subtopology([topic])).join().settle(1)
    equal(rows(s, "streams-groups", "--describe"), [[topic, "0", "2"]], "the lag without a committed offset")


@case("4.1.0 to 4.3.1")
def streams_lag_of_a_repartition_topic(s: Stage) -> None:
    source, inner = stopped_application(s)
    Streams(s, "m", subtopology([source], sinks=[inner]), subtopology(name="1", repartitions=[inner])).join().settle(2)
    equal(sorted(rows(s, "streams-groups", "--describe")), [[inner, "0", "4"], [source, "0", "4"]], "the lags")


@case("4.1.0 to 4.3.1")
def streams_reset_of_all_input_topics_spares_internal_ones(s: Stage) -> None:
    source, inner = stopped_application(s)
    rows(s, "streams-groups", "--reset-offsets --all-input-topics --to-latest --execute")
    equal((s.fetch(source), s.fetch(inner)), ((NONE, 5), (NONE, 1)), "the offsets")


@case("KAFKA-19244")
def streams_shift_skips_partitions_without_an_offset(s: Stage) -> None:
    source, _ = stopped_application(s, partitions=2)
    shifted = rows(s, "streams-groups", "--reset-offsets --all-input-topics --shift-by 2 --execute")
    equal((shifted, s.fetch(source)), ([[source, "0", "3"]], (NONE, 3)), "the rows and the offset")


@case("4.1.0 to 4.3.1")
def streams_delete_rejects_a_dry_run(s: Stage) -> None:
    stopped_application(s)
    code, _ = s.tool("streams-groups", f"--delete --dry-run --group {s.group}")
    equal((code, s.listed()), (1, ("streams", "Empty")), "the exit code and the group")


@case("KAFKA-19244")
def streams_delete_spares_a_source_topic_that_is_a_changelog(s: Stage) -> None:
    table, store = s.topic("table-changelog"), s.topic("store-changelog")
    s.keep(table)
    member = Streams(s, "m", subtopology([table], changelogs=[store, table])).join().settle(1)
    equal(member.held(), whole("0", 1), "the tasks")
    member.beat(MemberEpoch=-1)
    text = s.tool("streams-groups", f"--delete --delete-all-internal-topics --group {s.group}")[1]
    until(lambda: store not in s.topics(), "the deletion of the store's changelog")
    check(table in s.topics(), "the source topic was deleted")
    says(text, f"internal topics of the streams groups ('{s.group}') was successful")
