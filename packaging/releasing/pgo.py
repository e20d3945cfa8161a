"""Profile-guided optimization: an instrumented build runs the benchmarks, and its counts guide a second build."""
import os
import shutil
from collections.abc import Callable, Mapping
from pathlib import Path

from harness import packages
from harness.node import ROOT, target

from .build import call

#: Compiles with these environment variables, and returns the binary.
Compile = Callable[[Mapping[str, str]], Path]

#: Code that none of them runs is optimized for size, so they cover every codec and kind of client.
TRAINING = [
    ["tests/bench/capacity", "--no-kafka", "--rows", "replicated", "paced", "single", "synced", "tls"],
    ["tests/bench/bench-vs-kafka", "--brokers=vltava", "--only=workloads", "--producers=4",
     "--rows=keyed,peak,zstd,gzip,lz4,snappy,share,cold,transactions,secure,replicated"],
]
BRIEFLY = ["--runs=1", "--seconds=2", "--touch-gb=0"]
#: The crates on the path of records.
GUIDED = ["core", "sched", "transport", "broker"]


def optimize(compile_with: Compile, triple: str) -> Path:
    merger = find_merger()
    # They are part of the flags: with paths that stay the same, a second attempt need not compile everything again.
    raw = target().resolve() / "pgo/counts"
    merged = raw.with_name("vltava.profdata")

    # The counts do not depend on LTO, but the symbols depend on whether cargo asks for it.
    instrumented = compile_with(host_tools(triple) | with_flags(f"-Cprofile-generate={raw} -Clto=off -Clinker-plugin-lto=no"))
    shutil.rmtree(raw, ignore_errors=True)
    for benchmark in TRAINING:
        call(ROOT / "tests/system/run", *benchmark, *BRIEFLY, NODE_BINARY=str(instrumented))
    call(merger, "merge", "-o", merged, *raw.glob("*.profraw"))

    binary = compile_with(with_flags(f"-Cprofile-use={merged}"))
    check_guided(binary.with_name("build"))
    return binary


def with_flags(flags: str) -> dict[str, str]:
    """A request passes through three crates, and only LTO inlines its hot calls across them."""
    return {"RUSTFLAGS": f"{os.environ.get('RUSTFLAGS', '')} {flags}", "CARGO_PROFILE_RELEASE_LTO": "thin"}


def host_tools(triple: str) -> dict[str, str]:
    """Zig cannot link the profiler. A plain `cargo build` could, but would give the functions other symbols than
    `cargo zigbuild` does, so that no count would apply. The host's OpenSSL saves compiling one."""
    packages.openssl_headers()
    name = triple.replace("-", "_")
    return {f"CC_{name}": "cc", f"CXX_{name}": "c++", f"CARGO_TARGET_{name.upper()}_LINKER": "cc",
            "OPENSSL_NO_VENDOR": "1"}


def find_merger() -> Path:
    """The format of the counts changes with LLVM's version, so the tool must be the toolchain's own."""
    merger = Path(call("rustc", "--print=target-libdir")).with_name("bin") / "llvm-profdata"
    if not merger.exists():
        packages.need("rustup")
        packages.fetch("rustup component add llvm-tools", "rustup", "component", "add", "llvm-tools")
    return merger


def check_guided(build_directory: Path) -> None:
    """The compiler silently ignores counts of other symbols. Where it has used some, they are in the bitcode."""
    for crate in GUIDED:
        libraries = list(build_directory.glob(f"vltava-{crate}/*/out/libvltava_{crate}-*.rlib"))
        if not libraries:
            raise RuntimeError(f"{build_directory} has no library of vltava-{crate}: this cargo lays out its build directory "
                               "differently. Use the toolchain of rust-toolchain.toml, or leave out --pgo")

        newest = max(libraries, key=lambda library: library.stat().st_mtime)
        if b"function_entry_count" not in newest.read_bytes():
            raise RuntimeError(f"the counts of the training did not apply to {newest}: both builds must give cargo the "
                               "same profile and features. Leave out --pgo for a build without them")
