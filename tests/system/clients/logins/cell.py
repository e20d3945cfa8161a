"""What the legs in Python share: the cells that they are given, and the lines that
`tests/system/clients/client-matrix --security` reads:
`RESULT <tab> cell <tab> ok|partly|fail|unsupported <tab> detail <tab> seconds`.
Partly: records go in and out, and who is refused is not told so by the client."""
import json
import os
import sys
import time

#: Seconds that anything may take.
PATIENCE = 30


class Unsupported(Exception):
    """The client itself cannot do it; the text is what it says."""


def take(poll, wanted):
    """Calls `poll`, which waits and gives values, until all that are wanted were there."""
    missing, end = set(wanted), time.monotonic() + PATIENCE
    while missing:
        if time.monotonic() > end:
            raise AssertionError(f"{len(missing)} of {len(wanted)} records not within {PATIENCE} s")
        missing -= set(poll())


def run(client, produce, consume, refusal):
    """argv: the file of the cells. `produce(login, topic, values)`; `consume(login, topic, group, values)`
    returns when it has read them; `refusal(login, topic)` gives the client's own error of a login that
    is refused."""
    with open(sys.argv[1]) as file:
        cells = json.load(file)
    for cell in cells:
        began, verdict, detail = time.monotonic(), "unsupported", ""
        try:
            values = [f"{client} {n}" for n in range(20)]
            produce(cell["login"], cell["topic"], values)
            consume(cell["login"], cell["topic"], f"{cell['topic']}-{client}", values)
            verdict = "partly"
            if cell["wrong"]:
                detail = "refused: " + refusal(cell["wrong"], cell["topic"])
            verdict = "ok"
        except Unsupported as reason:
            detail = str(reason)
        except Exception as error:
            verdict, detail = "fail", f"{type(error).__name__}: {error}"
        took = time.monotonic() - began
        print("RESULT", cell["name"], verdict, " ".join(detail.split()), f"{took:.1f}", sep="\t", flush=True)
    # A client's background threads must not keep the leg alive.
    os._exit(0)
