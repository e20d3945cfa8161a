"""Runs the table in programs.py."""
import json
import os
import subprocess
from dataclasses import asdict

import pytest

from harness.node import ROOT

from .programs import Program
from .results import of_output


def test_program(program: Program, request: pytest.FixtureRequest) -> None:
    log = request.config.option.logs / f"{program.name}.log"
    with log.open("w") as output:
        code = subprocess.call(program.command, shell=True, cwd=ROOT, stdout=output, stderr=output)

    step = of_output(program.name, code, log.read_text(errors="replace"))
    step.cpu_seconds = os.times().children_user + os.times().children_system
    request.node.user_properties.append(("step", json.dumps(asdict(step))))

    if step.failed:
        pytest.fail(f"{program.command}\n{step.details}\nlog: {log}", pytrace=False)
    if step.skipped:
        pytest.skip(f"{program.name}: {step.passed} passed, but not run: {'; '.join(step.skipped)}")
