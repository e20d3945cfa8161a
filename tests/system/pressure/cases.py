"""The cases by name: PRESSURE[+PRESSURE...][@CONDITION...]."""
from . import background, consumers, groups, producers, storms
from .conditions import CONDITIONS, Condition
from .load import Pressure
from .soak import Churn

KINDS: list[type[Pressure]] = [
    consumers.CatchUp, consumers.CatchUpLargeBatches, consumers.ImpatientConsumers, consumers.ColdReads,
    consumers.StalledConsumers, consumers.StalledTieredConsumers, consumers.WaitingFetch,
    producers.GzipProducers, producers.Recompression, producers.SharedPartition, producers.SlowFollower,
    producers.LargeRequests, producers.HugeRequests, producers.SilentSenders, producers.ManySilentSenders,
    producers.SlowSenders, producers.DepartingProducers,
    groups.Committers, groups.PipelinedCommitters, groups.ClassicRebalances, groups.ConsumerRebalance, groups.ShareGroups,
    storms.MetadataStorm, storms.TlsStorm, storms.ScramStorm,
    background.Compaction, background.Restore, background.ConsoleSearches,
    Churn,
]
PRESSURES = {kind.name: kind for kind in KINDS}
SINGLES = [name for name in PRESSURES if name != Churn.name]

#: Pressures that compete for one resource, or of which one holds what the other needs.
PAIRS = [
    "catch-up+shared-partition", "catch-up-16k+classic-rebalances", "gzip-producers+console-searches",
    "recompression+committers", "silent-senders+large-requests", "slow-follower+huge-requests",
    "stalled-tiered+many-silent-senders", "stalled-consumers+metadata", "stalled-tiered+compaction",
    "cold-reads+tls-storm", "restore+cold-reads", "scram-storm+consumer-rebalances", "share-groups+committers",
]
THREAD_LIMITS = [f"{name}@{limit}" for name in ["shared-partition", "share-groups", "cold-reads"] for limit in ["128-threads", "no-new-threads"]]

#: What CI runs.
SAMPLE = ["catch-up", "shared-partition", "silent-senders+large-requests", "stalled-tiered"]

#: By step of scripts/test.
MATRIX = {
    "pressure": SINGLES + THREAD_LIMITS,
    "pressure-pairs": PAIRS,
    **{f"{step}-{limit}": [f"{name}@{limit}" for name in names]
       for step, names in [("pressure", SINGLES), ("pressure-pairs", PAIRS)] for limit in ["quarter-core", "512-mib"]},
}


def parse(case: str) -> tuple[list[type[Pressure]], list[type[Condition]]]:
    """Raises KeyError for an unknown name."""
    pressures, *conditions = case.split("@")
    return [PRESSURES[name] for name in pressures.split("+")], [CONDITIONS[name] for name in conditions]
