"""kafka-share-groups and kafka-transactions."""
from clients.reported import wire
from clients.reported.stage import Done

from . import case
from .client import NONE, Client
from .transactions import describe, init


def share_groups(c: Client, *words: object) -> Done:
    return c.tool("share-groups", "--group", c.name, *words)


def expect_output(c: Client, done: Done, code: int, text: str) -> None:
    c.expect(f"exit code and {text!r} in {done.text[:300]!r}", (done.code, text in done.text), (code, True))


@case("KAFKA-19662")
def a_group_is_reset_before_it_exists(c: Client) -> None:
    topic = c.topic()
    c.write(topic, 5)
    expect_output(c, share_groups(c, "--reset-offsets", "--topic", topic, "--to-offset", 2, "--execute"), 0, "NEW-OFFSET")
    c.expect("offsets", c.offsets(), {(topic, 0): (2, 3)})


@case("KAFKA-20524")
def resetting_a_consumer_group_names_the_cause(c: Client) -> None:
    topic = c.topic()
    c.expect("commit", wire.commit(c.target.at, c.name, topic, 0), NONE)
    done = share_groups(c, "--reset-offsets", "--topic", topic, "--to-current", "--execute")
    expect_output(c, done, 1 if c.target.program else 0, f"Group {c.name} is not a share group.")


@case("KIP-1323")
def offsets_are_reset_from_a_file(c: Client) -> None:
    topic, plan = c.topic(2), c.target.folder / f"{c.name}.csv"
    c.write(topic, 5)
    plan.write_text(f"{topic},0,3\n{topic},1,9\n")
    expect_output(c, share_groups(c, "--reset-offsets", "--from-file", plan, "--execute"), 0, "NEW-OFFSET")
    c.expect("offsets", c.offsets(), {(topic, 0): (3, 2), (topic, 1): (0, 0)})


@case("KIP-1323")
def a_file_and_a_topic_contradict_each_other(c: Client) -> None:
    topic, plan = c.queue(5), c.target.folder / f"{c.name}.csv"
    plan.write_text(f"{topic},0,3\n")
    done = share_groups(c, "--reset-offsets", "--from-file", plan, "--topic", c.topic(), "--execute")
    expect_output(c, done, 1, "can't be used with")
    c.expect("offsets", c.offsets(), {(topic, 0): (0, 5)})


@case("4.3.1 to 4.4.0")
def delete_takes_no_topics(c: Client) -> None:
    c.queue()
    expect_output(c, share_groups(c, "--delete", "--all-topics"), 1, "does not take the option")
    c.expect("the group is still there", c.describe()["ErrorCode"], NONE)


@case("4.0.0 to 4.1.0")
def a_group_that_is_named_twice_is_deleted_once(c: Client) -> None:
    c.queue()
    expect_output(c, share_groups(c, "--delete", "--group", c.name), 0, f"('{c.name}') was successful")


@case("KAFKA-19944")
def a_group_without_offsets_is_described(c: Client) -> None:
    c.delete_topic(c.queue())
    expect_output(c, share_groups(c, "--describe"), 0, "has no offset information")


@case("KAFKA-19003")
def an_open_transaction_is_terminated(c: Client) -> None:
    producer = init(c)
    c.write(c.topic(), 1, producer)
    expect_output(c, c.tool("transactions", "forceTerminateTransaction", "--transactionalId", c.name), 0, "")
    state = describe(c)
    c.expect("state", (state["TransactionState"], state["ProducerEpoch"]), ("Empty", producer.epoch + 2))
