"""One long command, with faults inside it. The operator repeats it until it succeeds, or finds its work done."""
import re
import signal
import subprocess
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from random import Random

from ..deployment import Output
from ..model import Pending, Violation
from ..steps.mirror import Copy
from ..world import World
from .commands import Background
from .turmoil import log_uniform

PAUSE_SECONDS = (0.01, 2)


class Operation(Background):
    """`finished`: a pattern for the failure of a run that finds the work done. `withdrawn`: one for a failure that
    promises that the work will not be done."""

    def __init__(self, world: World, words: Sequence[object], servers: str, finished: str = "", withdrawn: str = "") -> None:
        super().__init__(world, words, servers)
        self.finished = finished
        self.withdrawn = withdrawn
        #: Of the last run that has ended. `is_ok`: the work is done.
        self.result = Output(False, "", "")

    def note_end(self) -> None:
        code, text = self.process.returncode, self.read_outcome(-signal.SIGKILL, -signal.SIGINT)
        was_done = bool(self.finished and re.search(self.finished, text))
        if was_done and not self.is_open:
            raise Violation("false-failure", f"{self.line} says: {text}\nThe run before it said: {self.result.text}")

        self.is_open = not (self.withdrawn and re.search(self.withdrawn, text))
        self.result = Output(code == 0 or was_done, text, text)

    def disturb(self, chance: Random, faults: Sequence[Callable[[], object]], lead: float = 0) -> None:
        """Returns as soon as the work is done, so that the caller can do the worst. Otherwise the command still runs.
        `lead`: the seconds before the first pause."""
        def interrupt() -> None:
            number = chance.choice([signal.SIGKILL, signal.SIGKILL, signal.SIGINT])
            self.world.log(f"{number.name}: {self.line}")
            self.process.send_signal(number)

        with suppress(subprocess.TimeoutExpired):
            self.process.wait(lead)
        for _ in range(chance.randint(3, 9)):
            deadline = time.monotonic() + log_uniform(chance, *PAUSE_SECONDS)
            with suppress(subprocess.TimeoutExpired):
                self.process.wait(deadline - time.monotonic())
                self.note_end()
                if self.result.is_ok:
                    return
                self.process = self.launch()
                time.sleep(max(deadline - time.monotonic(), 0))
            chance.choice([interrupt, *faults])()

    def complete(self) -> Output:
        """In the healed cluster. The run that has met the faults may fail, and gets one successor."""
        if not self.result.is_ok:
            self.await_end(2 * self.world.patience)
            self.note_end()
        if not self.result.is_ok:
            self.repeat()
        return self.result

    def repeat(self) -> None:
        self.process = self.launch()
        self.await_end(2 * self.world.patience)
        self.note_end()

    def must_complete(self) -> None:
        def attempt() -> None:
            self.repeat()
            if not self.result.is_ok:
                raise Pending("command-never-succeeds", f"{self.line}: {self.result.text}")

        if not self.complete().is_ok:
            self.world.insist("command", attempt)


def strike_copy(world: World, chance: Random) -> None:
    """The only node of the second cluster fails, and is back after a pause."""
    copy, how = world.part(Copy), chance.choice(["kill", "power-cut", "stop", "freeze"])
    process = copy.node.process
    if not copy.node.alive():
        raise Violation("node-exited", f"the copy, with code {process.returncode}")

    world.log(f"{how}: the copy")
    if how == "power-cut":
        copy.cut_power()
    elif how == "kill":
        copy.node.kill()
    elif how == "freeze":
        process.send_signal(signal.SIGSTOP)
    else:
        process.terminate()
        try:
            if code := process.wait(world.patience + 30):
                raise Violation("stop-fails", f"the copy, with code {code}")
        except subprocess.TimeoutExpired:
            raise Violation("stuck-stop", "the copy still runs after SIGTERM") from None

    time.sleep(log_uniform(chance, *PAUSE_SECONDS))
    process.send_signal(signal.SIGCONT)
    copy.start()
