"""The commands of a Markdown page, and the output that it promises for them."""
import re
from dataclasses import dataclass

FENCE = re.compile(r"^```(\w*)\n(.*?)^```\n", re.MULTILINE | re.DOTALL)


class Mismatch(Exception):
    """A command did not do what its page says."""


@dataclass
class Step:
    """A `sh` block."""
    heading: str
    #: The text between the previous block and this one.
    introduction: str
    commands: str
    #: The `text` block that follows directly, if any.
    output: str = ""


def steps(page: str) -> list[Step]:
    found: list[Step] = []
    heading = ""
    position = 0
    for block in FENCE.finditer(page):
        text = page[position:block.start()]
        position = block.end()
        heading = [heading, *re.findall(r"^#+ (.*)", text, re.MULTILINE)][-1]

        language, content = block.groups()
        if language == "sh":
            found.append(Step(heading, text, content))
        elif language != "text":
            raise Mismatch(f"a block under '{heading}' is neither sh nor text, so no test would run it")
        elif found and not text.strip():
            found[-1].output = content
    return found


def missing_line(promised: str, printed: str) -> str | None:
    """The first promised line that was not printed, in order. `…` matches anything, and spacing is ignored."""
    remaining = (" ".join(line.split()) for line in printed.splitlines())
    for line in promised.splitlines():
        if line.strip() == "…":
            continue

        pattern = re.escape(" ".join(line.split())).replace("…", ".*")
        if not any(re.fullmatch(pattern, candidate) for candidate in remaining):
            return line
    return None
