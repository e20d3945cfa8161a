"""The three images of a move, as files that the stand-in kubelet mounts."""

import os
import shutil
import subprocess
from pathlib import Path

from harness import packages
from harness.node import CACHE, ROOT

from ..kubelet import Image

HERE = Path(__file__).parent
OURS = ROOT / "packaging" / "container" / "strimzi"
PROVIDER = CACHE / "strimzi-provider-1.2.2"
PROGRAMS = ("bash", "mktemp", "stat", "sync", "tar", "tini")


def install() -> None:
    """Needs the network, so it runs before the test isolates itself."""
    packages.need("java", "mvn")
    packages.debian("tini")
    os.environ["KAFKA_HOME_DIR"] = packages.fetch("Apache Kafka", ROOT / "scripts" / "peer" / "resolve").strip()
    if not (PROVIDER / ".complete").exists():
        packages.fetch("Strimzi's provider", "mvn", "-B", "-q", "-f", HERE / "pom.xml", "-DincludeScope=runtime",
                       "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies",
                       "-DexcludeGroupIds=org.apache.kafka,org.slf4j", f"-DoutputDirectory={PROVIDER}")
        packages.complete(PROVIDER)


def kafka_jars() -> Path:
    return Path(os.environ["KAFKA_HOME_DIR"]) / "lib"


def java_home() -> Path:
    return Path(os.path.realpath(shutil.which("java") or "")).parent.parent


def start_java(*arguments: object, log: Path) -> subprocess.Popen[str]:
    with open(log, "w") as errors:
        return subprocess.Popen([java_home() / "bin" / "java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp",
                                 f"{kafka_jars()}/*", *map(str, arguments)],
                                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors, text=True)


def by_name() -> dict[str, Image]:
    tools = {f"/image/{script.name}": script for script in OURS.glob("vltava-*")}
    ours = tools | {f"/opt/kafka/{script.name}": script for script in OURS.glob("kafka_*.sh")}

    # Debian's JDK has its configuration in /etc.
    kafka = {str(path): path for path in Path("/etc").glob("java-*")} | {
        "/jdk": java_home(), "/opt/kafka/libs": kafka_jars(), "/opt/kafka/provider": PROVIDER,
        "/opt/kafka/kafka_run.sh": HERE / "kafka_run.sh", "/opt/kafka/kafka_readiness.sh": HERE / "kafka_readiness.sh",
        "/opt/kafka/kafka_liveness.sh": Path("/usr/bin/true")}

    # As packaging/strimzi/Dockerfile makes it.
    both = kafka | tools | {"/opt/kafka/kafka_run.strimzi.sh": HERE / "kafka_run.sh",
                            "/opt/kafka/kafka_run.sh": OURS / "kafka_run.sh"}
    return {name: Image(files, PROGRAMS) for name, files in [("vltava", ours), ("kafka", kafka), ("both", both)]}
