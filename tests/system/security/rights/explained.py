"""Why our answers differ from Kafka's where they are to. Each entry is one exact difference."""
from typing import NamedTuple


class Explained(NamedTuple):
    #: The listeners and APIs, as `broker: Metadata`.
    asked: list
    #: All lines that only Kafka answers, and all that only we answer.
    kafka: list
    ours: list
    why: str
    #: The callers, where Kafka's answer does not show whether they are authorized.
    columns: list | None = None


def both(api):
    return [f"broker: {api}", f"controller: {api}"]


ALLOWED = ["1 of 1 rules", "all rules"]
DENIED = ["no rule", "all but one", "a certificate that says root"]
SCRAM = "DescribeUserScramCredentials"
FAILS = "Kafka's controllers list the API, and fail"
NEW = "Topics[orders-new]"

EXPLAINED = [
    Explained(["broker: ApiVersions", "broker: SaslHandshake"], ["ErrorCode = 34"], ["closed without an answer"],
              "in the middle of a login Kafka says so before it closes", ["half a login"]),
    Explained(["broker: Metadata"], [f"{NEW}.ErrorCode = 3"],
              [f"{NEW}.ErrorCode = 0", f"{NEW}.Partitions[0]", f"{NEW}.Partitions[0].ErrorCode = 0"],
              "a topic that a client has made is told at once",
              ["2 of 2 rules", "rules on beginnings", "a certificate", "super user"]),
    *(Explained(both("CreateTopics"), [], [f"Topics[{topic}].Configs[vltava.mirror.origin]" for topic in topics],
                "the key is ours")
      for topics in [["made"], ["orders-absent"], ["made", "orders-absent"]]),
    Explained(["controller: IncrementalAlterConfigs"], ["Responses[4:1].ErrorCode = 0"],
              ["Responses[4:1].ErrorCode = 42"], "Kafka's controllers take any value for a broker"),
    Explained(both(SCRAM), ["no answer in time"], ["ErrorCode = 31"],
              "Kafka answers nothing where all users are asked for and none may be told", DENIED),
    Explained([f"controller: {SCRAM}"], ["no answer in time"],
              ["ErrorCode = 0", *(f"Results[{user}]{field}" for user in ["guest", "root"]
                                  for field in ["", ".CredentialInfos[]", ".ErrorCode = 0"])], FAILS, ALLOWED),
    Explained([f"controller: {SCRAM}"], ["ErrorCode = -1", "Results[].ErrorCode = -1"],
              ["ErrorCode = 31", "Results[].ErrorCode = 31"], FAILS, DENIED),
    Explained([f"controller: {SCRAM}"], ["ErrorCode = -1", "Results[]", "Results[].ErrorCode = -1"],
              ["ErrorCode = 0", "Results[none]", "Results[none].ErrorCode = 91", "Results[scram]",
               "Results[scram].ErrorCode = 91"], FAILS, ALLOWED),
    Explained(["controller: DescribeDelegationToken"], ["ErrorCode = -1"], ["ErrorCode = 64"], FAILS),
    Explained(["controller: UpdateRaftVoter"], ["ErrorCode = 127"], ["ErrorCode = 35"],
              "voters that stand in the configuration are not updated; Kafka looks for the voter first", ALLOWED),
]


def reason(asked, column, found):
    """Why exactly these lines are to differ for this caller, if that is known."""
    for e in EXPLAINED:
        expected = {f"- {line}" for line in e.kafka} | {f"+ {line}" for line in e.ours}
        if asked in e.asked and (e.columns is None or column in e.columns) and set(found) == expected:
            return e.why
    return None
