"""A script from a seed, and a shorter script from one that fails."""
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import replace
from random import Random

from hypothesis import HealthCheck, Phase, find, given, seed, settings
from hypothesis import strategies as st
from hypothesis.configuration import set_hypothesis_home_dir
from hypothesis.errors import NoSuchExample
from hypothesis.internal.conjecture import engine

from harness.node import CACHE

from .script import STEPS, TOPICS, Call, Layout, Script, Value
from .steps.defaults import ON_FEW_BROKERS
from .steps.degraded_reports import STATES
from .steps.disturbed import BROKERS_MIN
from .steps.overlap import SLOW_DISKS, SLOW_NETWORKS

# Not in the working directory.
set_hypothesis_home_dir(CACHE / "hypothesis")
SETTINGS = settings(database=None, deadline=None, suppress_health_check=list(HealthCheck))


def features() -> list[str]:
    return sorted({step.feature for step in STEPS.values() if step.feature and step.weight})


@st.composite
def layouts(draw: st.DrawFn, enabled: Collection[str | None]) -> Layout:
    controllers, nodes = draw(st.sampled_from([(3, 3), (3, 4), (3, 4), (3, 5), (1, 4), (1, 4), (1, 5), (1, 6)]))
    stores = ["s3", "s3", "directory"] if "bucket" in enabled and "cuts" not in enabled else ["directory"]
    layout = Layout(
        controllers,
        nodes,
        last_disk_mib=draw(st.sampled_from([48, 24])),
        directories=draw(st.sampled_from([1, 2])),
        store=draw(st.sampled_from(stores)),
        synced=draw(st.sampled_from([0, 0, 1])),
        fs="ext4" if "power" in enabled else draw(st.sampled_from(["tmpfs", "ext4"])),
        secured=int("access" in enabled),
        offsets_replicas=draw(st.sampled_from([3, 3, 1])),
        fetch_kib=draw(st.sampled_from([1024, 1, 1])),
        backup=draw(st.sampled_from(["rare", "often", "off"])) if "bucket" in enabled else "off",
    )
    return replace(layout, holds=int(layout.fs == "ext4" and layout.directories == 1))


@st.composite
def scripts(draw: st.DrawFn, required: Collection[str], length: int, adds_features: bool) -> Script:
    """Swarm testing: a few features in each script, so that their steps meet often. For the same reason each argument
    has a favorite value, which all steps with that argument share."""
    count = max(draw(st.integers(4, 6)) - len(required), 0) if adds_features else 0
    enabled = {None, *required, *(draw(st.sampled_from(features())) for _ in range(count))}
    names = [name for name, step in sorted(STEPS.items()) if step.feature in enabled for _ in range(step.weight)]
    favorites: dict[str, Value] = {"topic": TOPICS[0]}

    def value(key: str, values: Sequence[Value]) -> Value:
        drawn = draw(st.sampled_from(values))
        favorite = favorites.setdefault(key, drawn)
        return favorite if favorite in values and draw(st.booleans()) else drawn

    def call(name: str, **fixed: Value) -> Call:
        return Call(name, {key: value(key, values) for key, values in STEPS[name].choices.items()} | fixed)

    layout = draw(layouts(enabled))
    calls = [call(name, topic=topic) for topic in reversed(TOPICS) for name in ["create", "produce"]]
    return Script(layout, calls + [call(draw(st.sampled_from(names))) for _ in range(length)])


def generate(number: int, required: Collection[str], length: int, adds_features: bool) -> Script:
    drawn: list[Script] = []

    # Hypothesis begins with the simplest example. The second is random.
    @seed(number)
    @settings(SETTINGS, max_examples=2, phases=[Phase.generate])
    @given(scripts(required, length, adds_features))
    def collect(script: Script) -> None:
        drawn.append(script)

    collect()
    return drawn[-1]


def add_defaults(script: Script) -> Script:
    """The same steps in a cluster that has chosen nothing about safety. It grows from one or two brokers first, and
    loses disks. The script itself seeds what is added."""
    chance, old = Random(str(script)), script.layout

    def call(name: str, **fixed: Value) -> Call:
        return Call(name, {key: chance.choice(values) for key, values in STEPS[name].choices.items()} | fixed)

    # A controller of its own, or a majority of three.
    late = old.nodes - chance.choice([2, 2, 3] if old.controllers == 1 else [2, 2, old.nodes])
    layout = replace(old, defaults=1, late=late, offsets_replicas=Layout.offsets_replicas, synced=0, holds=0, fetch_kib=Layout.fetch_kib)

    first, rest = list(script.calls[:2 * len(TOPICS)]), list(script.calls[2 * len(TOPICS):])
    plain = chance.choice(TOPICS)
    first = [replace(c, arguments={**c.arguments, "kind": "plain", "retention": "default"})
             if c.name == "create" and c.arguments["topic"] == plain else c for c in first]

    early = [name for name in ON_FEW_BROKERS if name != "join_broker" for _ in range(max(STEPS[name].weight, 2))]
    for _ in range(min(late, 2)):
        first += [*(call(chance.choice(early)) for _ in range(5)), call("join_broker")]
    for followers in STEPS["lose_disk"].choices["followers"]:
        rest.insert(chance.randint(0, len(rest)), call("lose_disk", followers=followers))
    return Script(layout, first + rest)


def add_overlap(script: Script) -> Script:
    """Inserts the steps that no seed draws. The script itself seeds their places and arguments."""
    chance, calls = Random(str(script)), list(script.calls)

    def insert(name: str, **fixed: Value) -> None:
        arguments = {key: chance.choice(values) for key, values in STEPS[name].choices.items()}
        # After the first topics exist.
        calls.insert(chance.randint(min(2 * len(TOPICS), len(calls)), len(calls)), Call(name, arguments | fixed))

    conditions = SLOW_DISKS + (SLOW_NETWORKS if script.layout.store == "directory" else [])
    slow = chance.choice(["none", chance.choice(conditions)])
    insert("overlap", slow=slow, **({} if slow == "none" else {"bursts": 1}))

    has_bucket = any(STEPS[call.name].feature == "bucket" for call in calls)
    is_possible = {"failing-bucket": has_bucket, "hidden-topics": script.layout.secured}
    # It starts over a hundred processes, and has few variants.
    if chance.randrange(3) == 0:
        insert("report_degraded", state=chance.choice([state for state in STATES if is_possible.get(state, True)]))

    # Few scripts have a bucket, so those mostly restore.
    brokers = script.layout.nodes - (script.layout.controllers == 1)
    weights = {"disturb_promotion": 1, "disturb_decommission": 2 * (brokers >= BROKERS_MIN), "disturb_cluster_restore": 6 * has_bucket,
               "disturb_topic_restore": 9 * (has_bucket and script.layout.backup != "off")}
    insert(chance.choices(list(weights), list(weights.values()))[0])

    layout = replace(script.layout, slow_disks=script.layout.slow_disks | (slow in SLOW_DISKS),
                     slow_network=script.layout.slow_network | (slow in SLOW_NETWORKS))
    # A follower that gets 1 KiB for each slow sync or round trip copies less than the clients write.
    if slow.startswith(("trip", "loss")) or (slow in SLOW_DISKS and layout.synced):
        layout = replace(layout, fetch_kib=Layout.fetch_kib)
    return Script(layout, calls)


def subsequences(indexes: Sequence[int]) -> st.SearchStrategy[tuple[int, ...]]:
    """Most draws keep nearly all. Each half has its own switch, so that the shrinker can drop many steps in one run."""
    middle = len(indexes) // 2
    halves = [subsequences(indexes[:middle]), subsequences(indexes[middle:])] if middle else [st.just(tuple(indexes))]
    return st.tuples(st.integers(0, 100), *halves).map(lambda drawn: sum(drawn[1:], ()) if drawn[0] else ())


def shrink(script: Script, replay: Callable[[Script], Sequence[int] | None], seconds: float) -> Script:
    """`replay` returns the indexes of the steps that ran if the failure recurs. A run is expensive, so only parts of
    the shortest failure are run, each once, and none is begun after `seconds`."""
    deadline = time.monotonic() + seconds
    best, passed = tuple(range(len(script.calls))), set[tuple[int, ...]]()
    # Until Hypothesis has drawn the whole script, nothing is run.
    is_shrinking = False

    def fails(kept: tuple[int, ...]) -> bool:
        nonlocal best
        if set(kept) >= set(best):
            return True
        kept = tuple(index for index in kept if index in best)
        if not is_shrinking or not kept or any(set(kept) <= set(other) for other in passed) or time.monotonic() > deadline:
            return False
        ran = replay(Script(script.layout, [script.calls[index] for index in kept]))
        if ran is None:
            passed.add(kept)
        else:
            best = tuple(kept[index] for index in ran)
        return ran is not None

    def condition(kept: tuple[int, ...]) -> bool:
        nonlocal is_shrinking
        has_failed = fails(kept)
        is_shrinking |= has_failed
        return has_failed

    # Hypothesis documents this constant as the way to allow more than its five minutes.
    engine.MAX_SHRINKING_SECONDS = int(seconds) + 600
    if best:
        with suppress(NoSuchExample):
            find(subsequences(best), condition, random=Random(0),
                 settings=settings(SETTINGS, max_examples=2000, phases=[Phase.generate, Phase.shrink]))
    return Script(script.layout, [script.calls[index] for index in best])
