"""Pinned programs from conda-forge."""
import os
import shutil

from harness import packages
from harness.node import CACHE, NotRun

#: The package of each program.
PACKAGES = {"actionlint": "actionlint=1.7.12", "crane": "crane=0.21.6", "helm": "kubernetes-helm=4.2.0",
            "shellcheck": "shellcheck=0.11.0"}


@packages.lock("micromamba")
def install(*programs: str) -> None:
    """Puts the programs on PATH. Without micromamba, they must be there already."""
    if shutil.which("micromamba"):
        pins = [PACKAGES[program] for program in programs]
        prefix = CACHE / "-".join(pins).replace("=", "-")
        if not (prefix / ".complete").exists():
            shutil.rmtree(prefix, ignore_errors=True)
            packages.fetch("micromamba", "micromamba", "create", "-y", "-q", "-p", prefix, "--override-channels",
                           "-c", "conda-forge", *pins)
            packages.complete(prefix)
        os.environ["PATH"] = f"{prefix / 'bin'}:{os.environ['PATH']}"

    if missing := [program for program in programs if not shutil.which(program)]:
        raise NotRun(f"{', '.join(missing)} not found: put them on PATH, or install micromamba")
