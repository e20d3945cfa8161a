"""A leg is a program that tries one client and prints `RESULT <tab> cell <tab> verdict <tab> detail` for
each thing that it tried. Standard library only."""
import os
import subprocess
import tempfile
import threading
import time

from .node import NotRun
from .timing import is_alone

#: Beside three other tests, a leg has a quarter of the CPU time.
LEG_SECONDS = 240 if is_alone() else 960


def run(prepare, arguments, env):
    """`prepare` fetches the client and gives (command, environment). Gives {cell: (verdict, detail)}, under
    "." how long it took, how long it was fetched, and its errors; or a string: why it was not run."""
    began = time.monotonic()
    try:
        command, more = prepare()
    except NotRun as reason:
        return str(reason)
    fetched = time.monotonic() - began
    began = time.monotonic()
    errors = tempfile.TemporaryFile("w+")
    leg = subprocess.Popen([*map(str, command), *arguments], stdout=subprocess.PIPE, stderr=errors, text=True,
                           env={**os.environ, **env, **more})
    timer = threading.Timer(LEG_SECONDS, leg.kill)
    timer.start()
    cells = {}
    for line in leg.stdout:
        words = line.rstrip("\n").split("\t")
        if words[0] == "RESULT":
            cells[words[1]] = (words[2], words[3])
    leg.wait()
    timer.cancel()
    if leg.returncode:
        cells["exit"] = ("fail", f"the leg ended with exit code {leg.returncode}")
    took = time.monotonic() - began
    errors.seek(0)
    cells["."] = (took, fetched, errors.read()[-2000:])
    return cells


def print_table(rows, columns, cell, corner="scenario"):
    widths = [max(len(r) for r in [corner, *rows]) + 1] + [max(len(c), 6) + 2 for c in columns]
    print("".join(c.ljust(w) for c, w in zip([corner, *columns], widths)))
    for row in rows:
        print("".join(c.ljust(w) for c, w in zip([row, *(cell(c, row) for c in columns)], widths)))
