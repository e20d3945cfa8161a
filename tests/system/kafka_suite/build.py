"""Fetches Kafka's jars and compiles the shim, once for each version of their sources."""

from pathlib import Path

from harness import packages

HERE = Path(__file__).resolve().parent
QUICK_START = "-XX:TieredStopAtLevel=1"


def fetch_jars() -> str:
    directory, ready = packages.place("kafka-suite-jars", HERE / "pom.xml")
    if not ready:
        packages.fetch(
            "mvn", "mvn", "-B", "-q", "-f", HERE / "pom.xml", f"-DoutputDirectory={directory}",
            "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies",
            env={"MAVEN_OPTS": QUICK_START})
        packages.complete(directory)
    return f"{directory}/*"


def build_class_path(patched: bool) -> str:
    """Without `patched`, the tests start Kafka's own servers."""
    packages.need("java", "javac", "mvn")
    jars = fetch_jars()
    sources = sorted((HERE / "java").glob("*.java"))
    directory, ready = packages.place("kafka-suite", HERE / "pom.xml", *sources)
    plain = f"{directory}/shim:{jars}"
    if not ready:
        packages.fetch("javac", "javac", f"-J{QUICK_START}", "-nowarn", "-proc:none", "-cp", jars,
                       "-d", directory / "shim", *sources)
        packages.fetch("Patcher", "java", QUICK_START, "-cp", plain, "shim.Patcher",
                       directory / "patched")
        packages.complete(directory)
    return f"{directory}/patched:{plain}" if patched else plain
