"""How two answers are compared: line by line, with what differs from run to run masked."""
import difflib
import json
import re
from dataclasses import dataclass

LOG = r"\[\d{4}-\d\d-\d\d [\d:,]+\] "
#: What is not the tool's own.
NOISE = re.compile("^(" + "|".join([
    # Logs of Java's client, with exceptions; and what is left of the tool's own logs around an exception.
    LOG + r"\w+ .*\((?!org.apache.kafka.tools)[\w.$]+\)(\n\S*Exception.*)?(\n\s+at .*)*",
    r"\s*\([\w.$]+\)", r"SLF4J: .*",
    # Kafka's tools do not say what they could not see.
    r"Warning: the result is incomplete: .*",
    # What Kafka recommends.
    r"The consumer rebalance protocol .*",
    # How `Tools.java` ends a tool, and what some make of it.
    r"Error while executing ACL command: null\n.*Tools\$Left.*(\n\s+at .*)*\n", r"(null\n)?.*Tools\$Left.*(\n\s+at .*)*", r"\n?Error: Executing .* failed due to null",
]) + r")\n", re.M)
#: An exception, and where in Java's code it was. The tools print its text before that.
TRACE = re.compile(r"^(\S.*\n)(\s+at [\w.$/<> ]+\(.*\).*\n|\s+\.\.\. \d+ more\n|Caused by: .*\n( at .*\n)?|"
                   r"\s+Suppressed: .*\n| at \[Source.*\n)+\n?", re.M)
#: From here on a mistake is followed by the manual.
MANUAL = [re.compile(r"^Option.* +Description", re.M), re.compile(r"^\s*(Usage|usage): ", re.M),
          re.compile(r"^For more information, try", re.M)]
#: What a message is about: options and what stands in quotes or brackets.
NAMES = re.compile(r"--([a-z][\w.-]+)|['\"`\[]+([\w.-]+)['\"`\]]|(\S+) is not a recognized option")

#: Stands for each time; a number, so that JSON stays JSON.
TIME = "1" + "0" * 12


@dataclass(frozen=True)
class Answer:
    code: int
    out: str
    err: str
    #: What tools say afterwards.
    left: str


def masked(text, words, case):
    """`text` without what is not the tool's, and what differs between clusters and between runs."""
    text = NOISE.sub("", text)
    # The table of --print-metrics: only the names are compared.
    text = re.sub(r"^(Metric Name) +Value$|^([\w-]+:[\w-]+:\{.*\}) *: .*$", r"\1\2", text, flags=re.M)
    text = text.replace(words["dir"].removesuffix("/files"), "FOLDER")
    for name in ["b", "c", "silent", "refused"]:
        text = text.replace(words[name].rsplit(":", 1)[1], f"{name[0].upper()}PORT")
    text = re.sub(r"(127\.0\.0\.[23]:)\d+", r"\1PORT", text)
    text = re.sub(r"(?<![\w-])[\w-]{21}[AQgw](?![\w-])", "I" * 22, text)
    text = re.sub(r"\b1[6789]\d{11}\b", TIME, text)
    # The notice is due after a second, as is the request's timeout: either may come first.
    text = re.sub(r"^(waiting for .* s): .* did not respond within 1000 ms$", r"\1", text, flags=re.M)
    for pattern, put in case.masks.items():
        text = re.sub(pattern, put, text, flags=re.M)
    return text


def lines(text, sort=False):
    # Records of internal topics come without ends of lines.
    text = without_traces(text).replace('}}{"key":', '}}\n{"key":')
    found = [canonical(line) for line in text.splitlines()]
    return sorted(found) if sort else found


def canonical(line):
    """JSON with its keys and lists in order: Kafka's tools print them in that of a hash table."""
    def ordered(value):
        if isinstance(value, dict):
            return {k: ordered(v) for k, v in sorted(value.items())}
        return sorted(map(ordered, value), key=repr) if isinstance(value, list) else value
    try:
        return json.dumps(ordered(json.loads(line))) if line[:1] in "{[" else line
    except ValueError:
        return line


def without_traces(text):
    rest = TRACE.sub("", text)
    # An exception that nothing was said of before tells by itself.
    return rest if rest.strip() else TRACE.sub(r"\1", text)


def message(err):
    """What standard error tells: the mistake, without the manual that follows it or stands before it."""
    kept = re.sub(LOG + r"(\w+ .*?)(\s*\([\w.$]+\))?$", r"\1", without_traces(err), flags=re.M)
    if found := re.search(r"^[\w.-]+: +error: +(.*)", kept, re.M | re.S):
        return " ".join(found[1].split())
    at = min([m.start() for pattern in MANUAL if (m := pattern.search(kept))], default=len(kept))
    return (kept[:at] or kept).strip()


def means_the_same(theirs, ours):
    """Whether both give a reason, and ours names all that theirs does."""
    if not theirs or not ours:
        return theirs == ours
    if theirs in ours or ours in theirs:
        return True
    names = {"".join(found).strip("-").lower() for found in NAMES.findall(theirs)}
    return bool(names) and all(name in ours.lower() for name in names)


def options(text):
    """The options that a help lists."""
    return set(re.findall(r"^\s*(?:-\w(?: \w+)?, *)?(--[a-z][\w.-]*\w)", text, re.M))


def differences(case, theirs, ours):
    """Lines that tell how `ours` differs: `<` is what Kafka's tool says, `>` what ours does."""
    if case.args.endswith("--help"):
        wanted = options(theirs.out + theirs.err) - {"--version"}
        missing = sorted(wanted - options(ours.out + ours.err))
        return [f"< {option}" for option in missing] + code(theirs, ours)
    out = code(theirs, ours)
    for name, sort in [("out", case.sort), ("left", False)]:
        a, b = (lines(getattr(answer, name), sort) for answer in (theirs, ours))
        if "Metric Name" in b:
            # Kafka's client has more metrics. Each of ours must be one of them.
            a = [line for line in a if line in b or not re.match(r"[\w-]+:[\w-]+:\{", line)]
        told = difflib.unified_diff(a, b, lineterm="", n=0)
        out += [f"{'<' if line[0] == '-' else '>'} {line[1:]}" for line in list(told)[2:] if line[0] in "-+"]
    a, b = message(theirs.err), message(ours.err)
    if a != b and not means_the_same(a, b):
        out += [f"<err {line}" for line in a.splitlines() if line not in b]
        out += [f">err {line}" for line in b.splitlines() if line not in a]
    return out


def code(theirs, ours):
    return [] if theirs.code == ours.code else [f"< exit {theirs.code}", f"> exit {ours.code}"]
