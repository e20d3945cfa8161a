"""Whether a node keeps its throughput with ten times the clients that saturate it."""
import statistics
import time
from pathlib import Path

from .runner import Options, Result, set_up

KEPT_MIN = 0.8
#: A node is saturated when neither twice nor four times the clients gain this much.
GAIN_MIN = 1.1
CLIENTS_MAX = 1024
#: A host's speed drifts by a third within a minute, so only adjacent runs are compared.
PAIRS = 5


def run(case: str, server: str, directory: Path, options: Options) -> Result:
    result = Result()
    with set_up(case, server, directory, options.scale) as setup:
        pressure, = setup.pressures

        def measure(clients: int, seconds: float) -> float:
            pressure.clients = clients
            pressure.start()
            time.sleep(seconds)
            pressure.stop()
            pressure.join()

            result.notes += pressure.describe()
            result.problems += [f"with {clients} clients: {problem}" for problem in pressure.find_problems()]
            return pressure.rate

        measure(4, options.warm_up_seconds)
        result.notes.clear()
        setup.apply_conditions()

        rates = {1: measure(1, options.seconds)}
        saturating = 1
        while (clients := 2 * max(rates)) <= min(4 * saturating, CLIENTS_MAX) and not result.problems:
            rates[clients] = measure(clients, options.seconds)
            if rates[clients] > GAIN_MIN * rates[saturating]:
                saturating = clients

        if saturating == CLIENTS_MAX:
            result.problems.append(f"{CLIENTS_MAX} clients do not saturate the node")
        if result.problems:
            return result

        best = max(rates, key=rates.__getitem__)
        ratios = [measure(10 * saturating, options.seconds) / measure(best, options.seconds) for _ in range(PAIRS)]
        kept = statistics.median(ratios)

        summary = (f"{saturating} clients saturate the node, and ten times as many keep {kept:.0%} "
                   f"({min(ratios):.0%} to {max(ratios):.0%}) of the throughput of {best}")
        (result.notes if kept >= KEPT_MIN else result.problems).append(summary)
        return result
