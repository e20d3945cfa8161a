//! One live writer for each bucket: the rules. `keeper` and `owner_driver` apply them.
//!
//! The owner is the cluster whose *token*, which is in its metadata, is in the newest object of
//! `vltava/owner`. A copy of the cluster's disks has that token too, so it cannot be enough.
//!
//! What a copy cannot inherit is a running process. So a token *covers* only the broker epochs that
//! were registered when it was made, and only a covered broker writes or deletes. One covered
//! broker, the *keeper*, writes a heartbeat to the bucket, and replaces the token whenever a broker
//! has restarted. If no broker is covered, the cluster was either down or is a copy. The keeper then
//! watches the heartbeat: if that goes on, the cluster is a copy, and records so for good.
//!
//! Invariants:
//! - A token is committed before its object is created, and names that object. So a crash between
//!   the two is distinguished from another cluster's claim.
//! - A token that begins a lineage because the owner object was lost names the token of the last
//!   heartbeat. So the bucket stays this cluster's while the store rejects the new object.
//! - A cluster with restore points replaces its first token once that has its object. So a later
//!   token distinguishes an emptied bucket from one that has rejected the first write.
//! - A copy that starts while the original is down is known by its directory (`disk_driver`). One
//!   that is not replaces the token, which the original notices.
//! - A snapshot on another host or device looks like a disk that has moved. Both go on uploading,
//!   under tokens that are marked as *moved*, and delete nothing until an operator's claim.
//! - A cluster that starts from old disks finds a newer backup of its metadata, and stops too.
//! - No clocks are compared: a heartbeat states its period, and is silent if it does not change.
//!
//! A token that changes with every heartbeat would need no epochs, but would write metadata all the
//! time, and a copy that is started within one period could win the race for the next.

use std::fmt;

use bytes::Bytes;

use crate::{
    base::{Mono, Uuid},
    metadata::{Image, tiers::Tiers},
};

/// The longest period of a heartbeat.
pub(crate) const PERIOD_MS_MAX: i64 = 10_000;
/// The ids of tokens that name no object, as the metadata has them.
const COPY: &str = "copy";
const RECOVERED: &str = "recovered";
const BEHIND: &str = "behind";
/// In an id, between its unique part and that of the token which it succeeds.
const SUCCEEDS: char = '~';
/// Begins the id of a token that is marked as moved. To 0.6.0 it is part of the unique id.
const MOVED: &str = "moved+";
/// What such a token means, and the fix.
pub const MOVED_NOTICE: &str = "this cluster has started on another host or device, as a disk \
    snapshot of it would, so it uploads but deletes nothing from the bucket. If it has only moved, \
    run `vltava bucket claim`; if it is a copy, set vltava.remote.storage.read.only=true";

/// Whether the cluster must delete nothing from its bucket before a claim.
#[must_use]
pub fn has_moved(tiers: &Tiers) -> bool {
    tiers.owner().is_some_and(|token| Token::parse(token).is_moved())
}

/// Whether nothing is deleted from the bucket automatically.
pub(crate) fn holds_objects(image: &Image) -> bool {
    image.holds_deletion() || has_moved(image.tiers())
}

/// The unique part of a new token's id.
pub(super) fn unique_id(random: Uuid, is_moved: bool) -> String {
    format!("{}{random}", if is_moved { MOVED } else { "" })
}

/// What a cluster's token says of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TokenState {
    /// No keeper has made it. It covers every broker.
    Initial,
    /// A keeper has made it, and it names an owner object.
    Issued,
    /// The cluster has seen another with its lineage alive, or runs on a copy of its files.
    Copy,
    /// Its metadata was recovered, and may have missed any number of tokens.
    Recovered,
    /// Its metadata is older than its own backup. It stands as a fork.
    Behind,
}

/// The parts of `TierRecord::Owner`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Token<'a> {
    /// Stays until a restore or a claim.
    pub lineage: &'a str,
    /// The number of its object; 0 if it names none.
    pub generation: u64,
    /// Unique. Empty in a token that no keeper has made.
    pub id: &'a str,
    /// The highest broker epoch that may write.
    pub covers: i64,
}

impl<'a> Token<'a> {
    /// A token of one word is from an older version, the controller, a restore or a takeover.
    #[must_use]
    pub fn parse(text: &'a str) -> Self {
        let parts = || {
            let mut parts = text.split('.');
            Some(Self {
                lineage: parts.next()?,
                generation: parts.next()?.parse().ok()?,
                id: parts.next()?,
                covers: parts.next()?.parse().ok()?,
            })
        };
        parts().unwrap_or(Self { lineage: text, generation: 0, id: "", covers: i64::MAX })
    }

    /// See [`TokenState`].
    #[must_use]
    pub fn state(&self) -> TokenState {
        match self.id {
            "" => TokenState::Initial,
            COPY => TokenState::Copy,
            RECOVERED => TokenState::Recovered,
            BEHIND => TokenState::Behind,
            _ => TokenState::Issued,
        }
    }

    /// See [`TokenState::Copy`].
    #[must_use]
    pub(crate) const fn of_copy(self) -> Self {
        Self { generation: 0, id: COPY, covers: -1, ..self }
    }

    /// See [`TokenState::Behind`].
    #[must_use]
    pub(crate) const fn of_old_metadata(self) -> Self {
        Self { id: BEHIND, ..self.of_copy() }
    }

    /// That of recovered metadata. A copy stays one.
    #[must_use]
    pub fn of_recovery(self) -> Self {
        if self.is_copy() { self } else { Self { id: RECOVERED, ..self.of_copy() } }
    }

    /// See [`TokenState::Copy`].
    #[must_use]
    pub fn is_copy(&self) -> bool {
        self.state() == TokenState::Copy
    }

    /// See [`has_moved`].
    pub(super) fn is_moved(&self) -> bool {
        self.id.starts_with(MOVED)
    }

    /// Whether the bucket may never have had an owner object of this cluster.
    pub(super) fn is_first(&self) -> bool {
        self.state() == TokenState::Initial || self.generation == 1
    }

    fn unique(&self) -> &'a str {
        self.id.split_once(SUCCEEDS).map_or(self.id, |(unique, _)| unique)
    }

    /// The id for a token that succeeds this one in another lineage.
    pub(super) fn successor_id(&self, unique: impl fmt::Display) -> String {
        format!("{unique}{SUCCEEDS}{}", self.unique())
    }

    /// Whether its id is a [`Token::successor_id`] of `last`.
    pub(super) fn succeeds(&self, last: &Token<'_>) -> bool {
        self.id.split_once(SUCCEEDS).is_some_and(|(_, id)| !id.is_empty() && id == last.unique())
    }

    /// What the `newest` owner object, with its number, means for this token.
    #[must_use]
    pub fn ownership(&self, newest: Option<(u64, &str)>) -> Ownership {
        let Some((generation, text)) = newest.filter(|(_, text)| !text.is_empty()) else {
            return Ownership::Lost;
        };
        let owner = Token::parse(text);
        let is_recovered = self.state() == TokenState::Recovered;
        if owner == *self || (is_recovered && owner.lineage == self.lineage) {
            Ownership::Owner
        } else if generation + 1 == self.generation && owner.lineage == self.lineage {
            Ownership::Pending
        } else if generation < self.generation {
            Ownership::Lost
        } else if owner.lineage == self.lineage {
            Ownership::Forked
        } else {
            Ownership::Foreign
        }
    }
}

impl fmt::Display for Token<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { lineage, generation, id, covers } = self;
        match id.is_empty() {
            true => f.write_str(lineage),
            false => write!(f, "{lineage}.{generation}.{id}.{covers}"),
        }
    }
}

/// How a token stands with the bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ownership {
    /// The newest object has it.
    Owner,
    /// Its object is the next to be created.
    Pending,
    /// Its object is missing or corrupt, or it never had one.
    Lost,
    /// A copy of this cluster, or a later state of it, has replaced it.
    Forked,
    /// Another cluster owns the bucket.
    Foreign,
}

/// The content of a heartbeat.
pub(super) fn heartbeat(token: &str, period_ms: i64, unique: impl fmt::Display) -> Bytes {
    format!("{token} {period_ms} {unique}\n").into()
}

/// The token and the period in a heartbeat.
pub(super) fn parse_heartbeat(content: &[u8]) -> Option<(Token<'_>, i64)> {
    let mut words = str::from_utf8(content).ok()?.split(' ');
    let token = Token::parse(words.next()?);
    Some((token, words.next()?.parse::<i64>().ok()?.clamp(0, PERIOD_MS_MAX)))
}

/// For how long a heartbeat with this period must not change to be silent.
pub(super) const fn silence_ms(period_ms: i64) -> i64 {
    3 * period_ms + 1000
}

/// Whether the owner runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Liveness {
    /// Its heartbeat goes on.
    Alive,
    /// It has missed three.
    Silent,
    /// It is silent if nothing changes for so many milliseconds more.
    Unknown(i64),
}

/// Reads of the heartbeat.
#[derive(Debug)]
pub(super) struct Watch {
    content: Option<Bytes>,
    since: Mono,
    read_at: Mono,
    changes: u32,
}

impl Watch {
    /// Takes a read that ran from `began` to `now`. A heartbeat that is missing or corrupt has
    /// `default_period_ms`.
    pub(super) fn observe(
        watch: &mut Option<Self>,
        content: Option<Bytes>,
        (began, now): (Mono, Mono),
        default_period_ms: i64,
    ) -> Liveness {
        let period = content.as_deref().and_then(parse_heartbeat).map(|(_, period)| period);
        let silence_ms = silence_ms(period.unwrap_or(default_period_ms));
        // A change since a read of long ago says nothing about now.
        watch.take_if(|w| w.read_at.after_ms(silence_ms) < began);
        let fresh = || Self { content: content.clone(), since: now, read_at: now, changes: 0 };
        let watch = watch.get_or_insert_with(fresh);
        if watch.content != content {
            (watch.content, watch.since, watch.changes) = (content, now, watch.changes + 1);
        }
        watch.read_at = now;
        let silent_at = watch.since.after_ms(silence_ms);
        if silent_at <= began {
            watch.changes = 0;
            Liveness::Silent
        } else if watch.changes > 1 {
            // One change can be the last request of a process that was killed.
            Liveness::Alive
        } else {
            Liveness::Unknown(i64::try_from(silent_at.since(began).as_millis()).unwrap_or(0))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_stands_by_its_own_object() {
        for (token, newest, ownership) in [
            ("a", Some((1, "a")), Ownership::Owner),
            ("a", None, Ownership::Lost),
            ("a", Some((2, "a.2.x.7")), Ownership::Forked),
            ("a.1.x.7", None, Ownership::Lost),
            ("a.3.x.7", Some((2, "a")), Ownership::Pending),
            ("a.3.x.7", Some((3, "a.3.x.7")), Ownership::Owner),
            ("a.3.x.7", Some((3, "a.3.y.7")), Ownership::Forked),
            ("a.3.x.7", Some((3, "")), Ownership::Lost),
            ("a.3.x.7", Some((2, "b")), Ownership::Lost),
            ("a.3.x.7", Some((4, "b")), Ownership::Foreign),
            ("a.0.recovered.-1", Some((9, "a.9.z.50")), Ownership::Owner),
            ("a.0.recovered.-1", Some((9, "b.9.z.50")), Ownership::Foreign),
        ] {
            assert_eq!(Token::parse(token).ownership(newest), ownership, "{token} {newest:?}");
            assert_eq!(Token::parse(token).to_string(), token);
        }
        assert!(Token::parse("a.3.x.7").of_copy().of_recovery().is_copy());
    }

    #[test]
    fn a_successor_names_one_token_and_no_later_one() {
        let last = Token::parse("a.3.x~w.7");
        let text = format!("b.1.{}.7", last.successor_id("y"));
        let next = Token::parse(&text);

        assert_eq!(text, "b.1.y~x.7");
        assert!(next.succeeds(&last));
        assert!(!next.succeeds(&Token::parse("a.4.z.9")) && !next.succeeds(&next));
        assert!(!next.of_copy().succeeds(&last));
    }

    #[test]
    fn a_moved_token_of_format_16_is_an_issued_one() {
        let moved = Token::parse("a.4.moved+AAAAAAAAAAAAAAAAAAAAAA.7");
        assert_eq!(moved.id, unique_id(Uuid::ZERO, true));
        assert!(moved.is_moved() && moved.state() == TokenState::Issued);

        let id = moved.successor_id(unique_id(Uuid::ZERO, false));
        let next = Token { id: &id, ..moved };
        assert!(next.succeeds(&moved) && !next.is_moved());
    }

    #[test]
    fn a_heartbeat_is_alive_after_two_changes_and_silent_after_three_periods() {
        let mut watch = None;
        let mut read = |ms, n| {
            let at = Mono(0).after_ms(ms);
            Watch::observe(&mut watch, Some(heartbeat("a", 1000, n)), (at, at), 0)
        };
        assert_eq!(read(0, 1), Liveness::Unknown(4000));
        assert_eq!(read(1000, 2), Liveness::Unknown(4000));
        assert_eq!(read(4000, 2), Liveness::Unknown(1000));
        assert_eq!(read(5000, 2), Liveness::Silent);
        assert_eq!(read(6000, 3), Liveness::Unknown(4000));
        assert_eq!(read(7000, 4), Liveness::Alive);
        assert_eq!(read(60_000, 5), Liveness::Unknown(4000));
    }
}
