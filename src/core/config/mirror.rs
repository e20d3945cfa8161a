//! What `vltava mirror` writes into the cluster's configuration: the mirror itself as settings of all
//! brokers, and in each topic that is a copy a key that says of what. Uses `base`.

use std::{collections::BTreeMap, fmt, str::FromStr};

use crate::base::{LeaderEpoch, Uuid};

/// The topic's key that makes it a copy; its value is an [`Origin`].
pub const ORIGIN: &str = "vltava.mirror.origin";
/// The brokers' key with the addresses of the source.
pub const SOURCE: &str = "vltava.mirror.source";
/// The brokers' key with the source's cluster id. Vltava 0.4.0 stores it and ignores it, since it
/// resembles none of that version's keys.
pub const SOURCE_ID: &str = "vltava.mirror.source.cluster.id";
/// The brokers' key with the client properties for the source, as JSON.
pub const CLIENT: &str = "vltava.mirror.client";
/// The brokers' key with the pattern of the topics that are copied.
pub const TOPICS: &str = "vltava.mirror.topics";
/// The brokers' key with the [`Stage`].
pub const STAGE: &str = "vltava.mirror.stage";
/// The brokers' key with the options of `promote`, as JSON.
pub const PROMOTE: &str = "vltava.mirror.promote";
/// The brokers' key with the findings of `promote` or `failover`, one a line.
pub const REPORT: &str = "vltava.mirror.report";
/// The brokers' key with the time until which the source is watched after a switch.
pub const WATCH: &str = "vltava.mirror.watch.until.ms";
/// The brokers' key with the records that the source has and the former copy lacks.
pub const LATE: &str = "vltava.mirror.late";
/// The topic's key that keeps its [`Origin`] after a switch, while copied transactions may be open.
pub const UNFINISHED: &str = "vltava.mirror.unfinished";
/// The topic's key with the last time at which the copy of a compacted topic had caught up.
pub const CAUGHT_UP: &str = "vltava.mirror.caught.up";
/// Its value once the copy may have missed tombstones or transaction markers.
pub const STALE: &str = "stale";

/// Whether `key` holds the state of a mirror, which the AlterConfigs permission does not cover.
#[must_use]
pub fn is_mirror_key(key: &str) -> bool {
    key.starts_with("vltava.mirror.")
}

/// Leader epochs of a copy begin so far above the source's that its elections do not reach them, and
/// what is written here after a switch is of a higher epoch than all that came from there.
const EPOCHS: LeaderEpoch = 1_000_000;
/// The same for producer ids.
const PRODUCER_IDS: i64 = 1 << 40;

/// What a topic is a copy of, as it was when the copy began: `topic id/leader epoch/producer id`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Origin {
    /// The topic's id, there and here.
    pub topic_id: Uuid,
    /// The newest leader epoch of its partitions there.
    pub leader_epoch: LeaderEpoch,
    /// A producer id that was given out there last.
    pub producer_id: i64,
}

impl Origin {
    /// Whether half of all leader epochs and producer ids remain above those of the source.
    #[must_use]
    pub const fn leaves_headroom(&self) -> bool {
        self.leader_epoch <= LeaderEpoch::MAX / 2 && self.producer_id <= i64::MAX / 2
    }

    /// The first leader epoch of a partition here.
    #[must_use]
    pub fn first_epoch(&self) -> LeaderEpoch {
        self.leader_epoch.saturating_add(EPOCHS)
    }

    /// Whether the source gave out this producer id.
    #[must_use]
    pub fn is_copied_producer(&self, producer_id: i64) -> bool {
        self.producer_ids_from(producer_id).is_some()
    }

    /// What the next producer id here must be raised to, if `next` is not far enough above those of
    /// the source.
    #[must_use]
    pub fn producer_ids_from(&self, next: i64) -> Option<i64> {
        let from = self.producer_id.saturating_add(PRODUCER_IDS);
        // Topics come one after the other, and the source gives out more ids meanwhile.
        (next < from - PRODUCER_IDS / 2).then_some(from)
    }
}

/// Whether producer ids up to `end` were set aside before a mirror raised the cluster's `next`: the
/// source may have given them out, too.
#[must_use]
pub fn is_below_leap(end: i64, next: i64) -> bool {
    next.saturating_sub(end) >= PRODUCER_IDS / 4
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.topic_id, self.leader_epoch, self.producer_id)
    }
}

impl FromStr for Origin {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let read = || {
            let mut parts = text.splitn(3, '/');
            let topic_id: Uuid = parts.next()?.parse().ok()?;
            let leader_epoch = parts.next()?.parse().ok().filter(|n| *n >= 0)?;
            let producer_id = parts.next()?.parse().ok().filter(|n| *n >= 0)?;
            (!topic_id.is_reserved()).then_some(Self { topic_id, leader_epoch, producer_id })
        };
        read().ok_or_else(|| {
            format!("Invalid value {text} for configuration {ORIGIN}: it is set by vltava mirror")
        })
    }
}

/// How far a mirror is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// It copies.
    Copying,
    /// It copies, and ends as soon as nothing is missing.
    Promoting,
    /// It copies no more: open transactions are decided, then clients may write.
    Ending,
}

impl Stage {
    /// As the key has it.
    #[must_use]
    pub const fn text(self) -> &'static str {
        match self {
            Self::Copying => "copy",
            Self::Promoting => "promote",
            Self::Ending => "end",
        }
    }
}

/// The mirror of a cluster, as its configuration has it.
#[derive(Clone, PartialEq, Eq)]
pub struct Mirror {
    /// Addresses of the source.
    pub source: String,
    /// Client properties for the source as JSON: secrets are in them.
    pub client: String,
    /// A pattern that the names of copied topics match as a whole; empty for all.
    pub topics: String,
    /// How far it is.
    pub stage: Stage,
}

impl fmt::Debug for Mirror {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("Mirror");
        shown.field("source", &self.source).field("stage", &self.stage).finish_non_exhaustive()
    }
}

impl Mirror {
    /// The one that the settings of all brokers describe.
    #[must_use]
    pub fn of(settings: &BTreeMap<String, String>) -> Option<Self> {
        let all = [Stage::Promoting, Stage::Ending];
        let stage = settings.get(STAGE)?;
        let stage = all.into_iter().find(|s| s.text() == stage).unwrap_or(Stage::Copying);
        Some(Self::at(stage, settings))
    }

    /// The mirror that has ended, while its source is watched.
    #[must_use]
    pub fn watched(settings: &BTreeMap<String, String>) -> Option<Self> {
        let has_ended = settings.contains_key(WATCH) && !settings.contains_key(STAGE);
        has_ended.then(|| Self::at(Stage::Ending, settings))
    }

    fn at(stage: Stage, settings: &BTreeMap<String, String>) -> Self {
        let text = |key: &str| settings.get(key).cloned().unwrap_or_default();
        Self { source: text(SOURCE), client: text(CLIENT), topics: text(TOPICS), stage }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_is_text_and_back() {
        let origin = Origin { topic_id: Uuid([7; 16]), leader_epoch: 5, producer_id: 4000 };
        assert_eq!(origin.to_string().parse(), Ok(origin));
        for bad in ["", "x/1/2", "AAAAAAAAAAAAAAAAAAAAAA/1/2", "BwcHBwcHBwcHBwcHBwcHBw/-1/2"] {
            assert!(bad.parse::<Origin>().is_err(), "{bad}");
        }
    }

    #[test]
    fn numbers_of_a_copy_begin_far_above_those_of_the_source() {
        let origin = Origin { topic_id: Uuid([7; 16]), leader_epoch: 5, producer_id: 4000 };
        assert_eq!(origin.first_epoch(), 1_000_005);
        let raised = origin.producer_ids_from(3000).unwrap();
        assert!(raised > 1 << 40);
        assert!(is_below_leap(3000, raised) && !is_below_leap(raised, raised + 1_000_000));
        // The next topic finds them raised.
        let later = Origin { producer_id: 9000, ..origin };
        assert_eq!(later.producer_ids_from(raised + 1000), None);
    }
}
