"""The system tests that are programs. Each is a step of scripts/test, and a case of `test_program`."""
import shlex
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from pressure.cases import MATRIX

#: The step of all tests that are not in this table.
OTHER_TESTS = "pytest"

RUN = "tests/system/run tests/system"
BENCH = "tests/system/run tests/bench"
MODEL = f"{RUN}/operations-model --shrink 0"
REGRESSIONS = "tests/system/operations/regressions"


@dataclass(frozen=True)
class Program:
    name: str
    #: For a shell, in the root of the checkout.
    command: str
    markers: str = ""


def choose_size(is_full: bool, sample: object, whole: object) -> object:
    return whole if is_full else sample


def regular(is_full: bool, seed: int) -> list[Program]:
    """Those that CI runs. They start in this order: the long ones first, so that none runs alone at the end."""
    size = partial(choose_size, is_full)
    seeded = f"--seed {seed}"
    return [
        Program("client-matrix", f"{RUN}/clients/client-matrix", "jvm"),
        Program("client-matrix-logins", f"{RUN}/clients/client-matrix --security", "jvm"),
        Program("security-set-ups", f"tests/system/security-setups {size('--sample 12', '')} {seeded}", "jvm"),
        # Compressing a debug build takes two minutes.
        Program("debian-package", f"{size('DPKG_DEB_COMPRESSOR_LEVEL=0', '')} scripts/package --try", "root"),
        Program("tiered-rounds", f"scripts/tiered-rounds faults restore statuses {size('--rounds 2', 'aiven --rounds 20')} {seeded}", "jvm" if is_full else ""),
        Program("operations-model", f"{MODEL} --replay {REGRESSIONS}/*.txt --seeds 7400 7402 7405", "root jvm"),
        Program("operations-model-defaults", f"{MODEL} --defaults {size('--seeds 7400 7402', f'--jobs 2 --seeds {seed}-{seed + 999} --minutes 25')}",
                "root jvm"),
        Program("helm-chart", f"{RUN}/kubernetes/chart {size('--only=values --only=manifests --only=secure', '--full')}", "root"),
        Program("page", f"{RUN}/clients/page {size('--only views', '--full')}", "jvm" if is_full else ""),
        Program("healing-rounds", f"tests/system/healing-rounds resize {seeded}"),
        Program("delays-sample", "tests/bench/delays sync-0.4s@all", "root"),
        Program("registry-rounds", f"{RUN}/registry/rounds --jobs 1 --rounds {size(3, 30)}"),
        Program("monitoring", f"{RUN}/monitoring/run {size('', '--firing')}"),
        Program("takeover-rounds", f"scripts/takeover-rounds --rounds {size(2, 10)} {seeded}", "jvm"),
        Program("corruption-rounds", f"{RUN}/faults/corruption-rounds {size('--sample 20', '')} {seeded}"),
        Program("reports", f"{RUN}/clients/reports --quick"),
        Program("authorisation-matrix", f"{RUN}/security/authorisation-matrix --newest", "jvm"),
        Program("kerberos", f"{RUN}/clients/client-matrix --kerberos", "jvm"),
        Program("skipped-markers", f"scripts/takeover-rounds --skipped-markers {seeded}", "jvm"),
        Program("publishing", f"{RUN}/publishing/publish-tests", "root"),
        Program("recent-groups", f"{RUN}/clients/recent-groups", "jvm"),
        Program("recent-share", f"{RUN}/clients/recent-share", "jvm"),
        Program("tool-consumers", f"{RUN}/clients/tool-consumers"),
        Program("tool-records", f"{RUN}/clients/tool-records"),
        Program("registry-clients", f"{RUN}/registry/serializers {size('--only python,tools', '')}", "jvm" if is_full else ""),
        Program("registry-oracles", f"{RUN}/registry/oracles --pairs {size(100, '10000 --extremes')} {seeded}", "jvm"),
        Program("registry-round-trip", f"{RUN}/registry/round-trip --schemas {size(20, 500)} {seeded}"),
        Program("registry-protos", f"{RUN}/registry/protos", "jvm"),
        Program("power-cut-rounds", f"scripts/power-rounds --rounds 3 {seeded}", "root"),
        # How soon the node is back is for a benchmark to say; here only that it is, with every record.
        Program("kill-9-rounds", f"scripts/kill-rounds --rounds 5 --preload 256 --ready-ms 30000 {seeded}"),
        Program("dev-clusters", f"{RUN}/dev-clusters --clusters {size(16, 200)} {seeded}"),
        Program("dev-requests", f"{RUN}/dev-requests"),
        Program("single-sign-on", f"{RUN}/single-sign-on"),
        Program("tutorial", f"{RUN}/manual/tutorial"),
        Program("command-line", f"{RUN}/command-line"),
        Program("quickstart-of-a-cluster", "scripts/quickstart --cluster"),
        Program("quickstart", "scripts/quickstart"),
        Program("workflows", f"{RUN}/publishing/workflows"),
        Program("book", "scripts/book"),
        # They have time limits of their own, such as one second to authenticate and join a group.
        Program("kafkas-own-tests", f"{RUN}/kafka-tests {size(f'--sample 8 {seeded}', '--part 1/4')}", "jvm timing"),
        Program("malformed-input", f"tests/system/run tests/fuzz/malformed --frames {size(5000, 20000)} {seeded}", "timing"),
        Program("saturated-kills", f"{BENCH}/saturated-kills --rounds {size(2, 200)} {seeded}", "root timing"),
        Program("cluster-fault-rounds", f"scripts/fault-rounds --rounds {size(3, 15)} {seeded}", "timing"),
        Program("bank-rounds", f"scripts/bank-rounds --rounds 2 {seeded}", "timing"),
    ]


def slow(is_full: bool, seed: int, logs: Path) -> list[Program]:
    """Those that run only with --full, or by name."""
    size = partial(choose_size, is_full)
    seeded = f"--seed {seed}"
    saturated = f"{BENCH}/saturated-kills {seeded} --fault"
    return [
        Program("image", "scripts/image", "root jvm"),
        Program("strimzi", f"{RUN}/kubernetes/strimzi-contract {size('', '--full')}", "root jvm"),
        Program("helm-chart-on-ipv6", f"{RUN}/kubernetes/chart --ipv6", "root"),
        Program("strimzi-on-ipv6", f"{RUN}/kubernetes/strimzi-contract --ipv6", "root jvm"),
        Program("test-packages", f"REPEATS={size(2, 100)} {RUN}/embedding-tests", "jvm"),
        Program("examples", f"{RUN}/manual/examples", "jvm"),
        Program("migration-guides", f"tests/system/migration-tests {size('--sample', 'guide')} {seeded}", "jvm"),
        Program("takeover-from-zookeeper", f"scripts/takeover-rounds --zookeeper {seeded}", "jvm"),
        Program("streams-rounds", f"{RUN}/faults/streams-rounds --rounds {size(1, 3)} {seeded}", "jvm"),
        Program("applications-on-defaults", f"{RUN}/clients/applications", "jvm"),
        Program("operations-model-slow", f"{MODEL} --replay {REGRESSIONS}/slow/*.txt", "root jvm"),
        Program("operations-model-bucket", f"{MODEL} --replay {REGRESSIONS}/bucket/*.txt", "root jvm"),
        Program("operations-model-overlap", f"{MODEL} --jobs 2 --replay {REGRESSIONS}/overlap/*.txt", "root jvm"),
        Program("operations-model-search", f"{MODEL} --overlap --jobs 2 --seeds {seed}-{seed + 999} --minutes 40", "root jvm"),
        Program("operations-model-overload", f"{MODEL} --overload --seeds {seed}-{seed + 999} --minutes 6", "root jvm"),
        *(Program(f"kafkas-own-tests-{part}", f"{RUN}/kafka-tests --part {part}/4", "jvm") for part in [2, 3, 4]),
        Program("migration-rounds", f"tests/system/migration-tests rounds {seeded}", "jvm"),
        Program("migration-reports", f"tests/system/migration-tests --only '^(?!guide|rounds)' {seeded}", "jvm"),
        Program("vanishing-leaders", f"tests/system/healing-rounds vanish {seeded}", "timing"),
        Program("calm-under-load", f"tests/system/healing-rounds calm {seeded}", "timing"),
        # Only that these run: their figures need a quiet machine.
        Program("scale-benchmark", "scripts/bench-scale --partitions 2000 --written 500 --idle-seconds 1"),
        Program("workload-benchmark", "scripts/bench-vs-kafka --brokers vltava --only workloads --rows secure --runs 1 --seconds 1", "jvm"),
        Program("paths-benchmark", f"{BENCH}/paths --no-kafka --runs 1 --scale 0.03 --touch-gb 0"),
        Program("stalls-benchmark", f"{BENCH}/stalls --no-kafka --runs 1 --orders vltava-first --seconds 1 --warm-up 0", "jvm"),
        Program("pressure-saturation", "tests/bench/pressure --saturate --seconds 5", "timing"),
        Program("delays", "tests/bench/delays", "root timing"),
        Program("slow-links", f"scripts/fault-rounds --only slow-follower --rounds 20 {seeded}", "root timing"),
        Program("slow-links-under-reno", f"scripts/fault-rounds --only slow-follower --rounds 5 --reno {seeded}", "root timing"),
        Program("pressure-soak", "tests/bench/pressure --soak 30", "timing"),
        Program("instructions", f"{BENCH}/instructions", "timing"),
        Program("mirror-maker", f"{RUN}/registry/mirror-maker", "jvm"),
        Program("registry-speed", f"{RUN}/registry/speed", "timing"),
        Program("embedded-start", f"{BENCH}/embedded-start", "jvm timing"),
        Program("dev-reset", f"{BENCH}/dev-reset", "timing"),
        Program("capacity", f"{BENCH}/capacity --no-kafka --runs 1", "timing"),
        Program("saturated-full-disk", f"{saturated} full-disk --rounds 6", "root timing"),
        Program("saturated-cloned-files", f"{saturated} cloned-files --rounds 2", "root timing"),
        Program("saturated-frozen-disk", f"{saturated} frozen-disk --rounds 6", "root timing"),
        Program("saturated-power-cuts", f"{saturated} power-cut --rounds 200", "root timing"),
        Program("keycloak", f"{RUN}/single-sign-on --keycloak", "jvm"),
        Program("console-speed", f"{BENCH}/console", "timing"),
        Program("apply-speed", f"{BENCH}/apply", "timing"),
        Program("follower-reads", f"{BENCH}/follower-reads", "timing"),
        Program("zones", f"{BENCH}/zones", "jvm timing"),
        Program("power-cuts-on-xfs", f"scripts/power-rounds --rounds 10 --file-system xfs {seeded}", "root"),
        Program("failover", "scripts/failover", "timing"),
        Program("handovers", "scripts/handover-rounds planned cut recut", "timing"),
        Program("compaction-rounds", f"{RUN}/faults/compaction-rounds {seeded}"),
        Program("group-churn", f"scripts/group-churn {seeded}", "timing"),
        Program("rolling-upgrade", f"tests/system/with-last-release tests/system/healing-rounds upgrade {seeded} --old"),
        Program("secure-upgrade", "tests/system/with-last-release tests/system/secure-upgrade"),
        Program("release", f"scripts/release --try --output {shlex.quote(str(logs / 'release'))}", "root jvm"),
        Program("dockerfile-stages", f"{RUN}/dockerfile-build", "root"),
        Program("restore-drill", f"scripts/tiered-rounds drill bank {seeded}", "jvm timing"),
        Program("takeover-broker-by-broker", f"scripts/takeover-rounds --rolling {seeded}", "jvm"),
        Program("tiered-storage-on-azure", f"scripts/tiered-rounds restore --store azure {seeded}"),
        Program("tiered-storage-on-google-cloud", f"scripts/tiered-rounds restore --store gs {seeded}"),
        Program("mirror", f"scripts/takeover-rounds --mirror --rounds 2 {seeded}", "jvm"),
        Program("tools-against-kafkas", f"{RUN}/clients/tools-vs-kafka", "jvm"),
        Program("tools-degraded-cluster", f"{RUN}/clients/tools-vs-kafka --degraded", "jvm"),
        Program("tools-against-kafka-3.9", f"{RUN}/clients/tools-vs-kafka --kafka-3.9", "jvm"),
        Program("groups-with-java-members", f"{RUN}/clients/tool-consumers --java --only shared", "jvm"),
    ]


def programs(is_full: bool, seed: int, logs: Path, with_slow: bool) -> list[Program]:
    return regular(is_full, seed) + (slow(is_full, seed, logs) if with_slow else [])


if __name__ == "__main__":
    print(OTHER_TESTS, *MATRIX, *(program.name for program in programs(True, 1, Path(), with_slow=True)), sep="\n")
