"""The result of a step, from its exit code and its output or JUnit report."""
import re
from dataclasses import dataclass, field
from xml.etree.ElementTree import Element

CLOSING_LINE = re.compile(r"^(\d+) passed, (?:.*, )?(\d+) failed(?:, (\d+) skipped)?", re.MULTILINE)
NOT_RUN = re.compile(r"^ *not run:? +(.*)", re.MULTILINE)


@dataclass
class Step:
    name: str
    passed: int = 0
    failed: int = 0
    seconds: float = 0
    cpu_seconds: float = 0
    #: A reason for each.
    skipped: list[str] = field(default_factory=list)
    #: What to print of the failures.
    details: str = ""

    def add_case(self, case: Element) -> None:
        problems = [*case.iter("failure"), *case.iter("error")]
        output = case.findtext("system-err", "")
        reasons = [skip.get("message", "") for skip in case.iter("skipped")] + NOT_RUN.findall(output)

        if problems:
            self.failed += 1
            self.details += f"FAILED {case.get('name')}\n{tail(problems[0].text or problems[0].get('type') or output)}\n"
        elif reasons:
            self.skipped.append(reasons[0])
        else:
            self.passed += 1


def tail(text: str) -> str:
    return "\n".join(line[:400] for line in text.splitlines()[-40:])


def of_output(name: str, code: int, output: str) -> Step:
    """Counts the tests that the closing line names, or else the program as one."""
    step = Step(name, skipped=NOT_RUN.findall(output))
    if closing := CLOSING_LINE.findall(output):
        step.passed, step.failed, skipped = (int(count or 0) for count in closing[-1])
        step.skipped += ["see its log"] * (skipped - len(step.skipped))
    elif code == 0 and not step.skipped:
        step.passed = 1

    is_skip = code == 77 and step.skipped
    has_run_nothing = not (step.passed or step.skipped)
    if step.failed or has_run_nothing or (code != 0 and not is_skip):
        step.failed = max(step.failed, 1)
        step.details = f"{tail(output)}\nexit code {code}"
    return step
