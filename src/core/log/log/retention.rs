//! Which segments have had their time (`UnifiedLog.deleteOldSegments`), as a pure plan, and its
//! application.
//!
//! Unlike Kafka, a timestamp in the future does not keep a segment for ever: such a segment is as
//! old as its last append or its newest record that is not in the future, whichever is later.
//!
//! Nor does an old timestamp make a fresh record expire: a segment stays for a day after its last
//! append, or for the retention time if that is shorter. After a restart the last append is the
//! file's modification time, which a copy or a compaction renews. That only keeps records longer.
//!
//! Rejected: the append time alone, by which every copy would start the whole retention again.

use super::{Log, SegmentPaths};
use crate::{
    base::{Mutant, Now, Offset, mutant},
    log::{
        error::LogError, gate::Reason, integrity::read_back::RemoteReadBack, names,
        segment::Segment, settings::LogConfig,
    },
    record::{Retainer, Rules},
};

/// A producer's clock may be this far ahead without its records counting as in the future.
const CLOCK_SKEW_MAX_MS: i64 = 3_600_000;
/// How long after its last append a segment is kept, whatever its timestamps.
const FRESH_MS: i64 = 86_400_000;
/// A lower timestamp (before March 1973) is missing, or in seconds, and says nothing about age.
pub(in crate::log) const TIMESTAMP_MIN_MS: i64 = 100_000_000_000;

/// Why segments were deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeletionReason {
    /// They lie below the log start offset.
    LogStart,
    /// `retention.bytes`.
    Size,
    /// `retention.ms`.
    Time,
}

/// Segments that were deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Expired {
    /// How many.
    pub segments: usize,
    /// Their bytes of batches.
    pub bytes: u64,
    /// Why the last was deleted.
    pub reason: DeletionReason,
    /// The log start offset after it.
    pub log_start: Offset,
}

/// What the plan must know of a segment.
#[derive(Debug, Clone, Copy)]
struct View {
    /// Offset after its last record: the next segment's base, or the log end.
    end: Offset,
    size: u64,
    last: bool,
}

/// Bounds that the plan keeps to.
#[derive(Debug, Clone, Copy)]
struct Bounds {
    log_start: Offset,
    high_watermark: Offset,
    now_ms: i64,
}

/// How many segments go, and why. `age_of` gives a segment's last append time, in
/// milliseconds, and is only called as far as needed.
fn plan<E>(
    views: &[View],
    config: &LogConfig,
    bounds: Bounds,
    mut age_of: impl FnMut(usize) -> Result<i64, E>,
) -> Result<Option<(usize, DeletionReason)>, E> {
    let total: u64 = views.iter().map(|v| v.size).sum();
    let mut excess = match u64::try_from(config.retention_bytes) {
        Ok(keep) if config.delete && mutant(Mutant::RetentionTooEarly) => {
            total.checked_sub(keep / 2)
        }
        Ok(keep) if config.delete => total.checked_sub(keep),
        _ => None,
    };
    let mut by_start = true;
    let mut by_time = config.delete && config.retention_ms >= 0;
    let mut out = None;
    for (at, view) in views.iter().enumerate() {
        let empty_tail = view.last && view.size == 0;
        if view.end > bounds.high_watermark || empty_tail {
            break;
        }
        by_start &= !view.last && view.end <= bounds.log_start;
        excess = excess.and_then(|e| e.checked_sub(view.size));
        by_time = by_time && {
            let age = bounds.now_ms.saturating_sub(age_of(at)?);
            age > config.retention_ms
        };
        let reason = match (by_start, excess, by_time) {
            (true, ..) => DeletionReason::LogStart,
            (false, Some(_), _) => DeletionReason::Size,
            (false, None, true) => DeletionReason::Time,
            (false, None, false) => break,
        };
        out = Some((at + 1, reason));
    }
    Ok(out)
}

/// The time from which the age of `segment` counts. Uploads store it, so it also holds in the bucket.
pub(super) fn newest_ms(
    segment: &mut Segment,
    paths: SegmentPaths<'_>,
    config: &LogConfig,
    now_ms: i64,
) -> Result<i64, LogError> {
    let retention_ms = if config.retention_ms < 0 { i64::MAX } else { config.retention_ms };
    let present = now_ms.saturating_add(retention_ms.min(CLOCK_SKEW_MAX_MS));
    let (timestamp, _) = segment.max_stamp(paths)?;
    if (TIMESTAMP_MIN_MS..=present).contains(&timestamp) {
        let total_ms = config.total_retention_ms();
        if total_ms < 0 {
            return Ok(timestamp);
        }
        return Ok(timestamp.max(fresh_from(segment.appended_ms(paths)?, total_ms, now_ms)));
    }

    let mut newest = segment.appended_ms(paths)?;
    if timestamp < TIMESTAMP_MIN_MS || now_ms.saturating_sub(newest) <= config.retention_ms {
        return Ok(newest);
    }
    // The append time comes from a clock or a file time that may have been wrong, so it cannot
    // condemn the other records.
    let (mut walk, mut records) = (segment.walk(paths, segment.base)?, Retainer::default());
    walk.check_crc_from(Offset::MAX);
    while let Some((pos, h)) = segment.next_readable(paths, &mut walk)? {
        if h.max_timestamp <= present {
            newest = newest.max(h.max_timestamp);
        } else if !h.is_log_append_time() {
            let body = walk
                .body(pos, &h)
                .map_err(|e| paths.fault("reading", segment.base, names::LOG, e))?;
            let limit = Rules::STORED_DECOMPRESSED_BYTES_MAX;
            let read = records.walk(&h, body, limit, |record| {
                let at = h.base_timestamp.saturating_add(record.timestamp_delta);
                if at <= present {
                    newest = newest.max(at);
                }
                true
            });
            if read.is_err() {
                newest = newest.max(now_ms);
            }
        }
    }
    segment.appended_ms = Some(newest);
    Ok(newest)
}

impl LogConfig {
    /// Local retention of a tiered log deletes only a copy.
    fn total_retention_ms(&self) -> i64 {
        self.tier.map_or(self.retention_ms, |tier| tier.retention_ms)
    }

    /// The time from which the age of a segment counts that is written straight to the bucket.
    #[must_use]
    pub fn newest_ms_of_append(&self, max_timestamp: i64, now_ms: i64) -> i64 {
        match self.total_retention_ms() {
            _ if !(TIMESTAMP_MIN_MS..=now_ms).contains(&max_timestamp) => now_ms,
            ..0 => max_timestamp,
            total_ms => max_timestamp.max(fresh_from(now_ms, total_ms, now_ms)),
        }
    }
}

/// The time from which `retention_ms` must count to end [`FRESH_MS`] after an append, at most.
fn fresh_from(appended_ms: i64, retention_ms: i64, now_ms: i64) -> i64 {
    // A wrong file time must not stop retention.
    if appended_ms > now_ms.saturating_add(FRESH_MS) {
        return i64::MIN;
    }
    appended_ms.saturating_sub((retention_ms - FRESH_MS).max(0))
}

impl Log {
    /// Applies the local retention of a tiered log, as far as `read_back` reaches.
    ///
    /// # Errors
    /// As [`Self::delete_expired`].
    pub fn delete_read_back(
        &mut self,
        read_back: RemoteReadBack,
        now: Now,
    ) -> Result<Option<Expired>, LogError> {
        self.expire(read_back.end, Some(read_back), now)
    }

    /// Deletes the segments that settings and log start offset no longer retain, never beyond
    /// `high_watermark`. If all go, an empty one is begun first. Their files vanish after
    /// `file.delete.delay.ms`, by [`LogDir::remove_some`](crate::log::LogDir::remove_some).
    ///
    /// For a tiered log, the caller lowers `high_watermark` to where the total retention ends.
    ///
    /// # Errors
    /// `Full` if the new segment cannot be made: nothing was deleted. `Io`, `Offline`.
    pub fn delete_expired(
        &mut self,
        high_watermark: Offset,
        now: Now,
    ) -> Result<Option<Expired>, LogError> {
        self.expire(high_watermark, None, now)
    }

    fn expire(
        &mut self,
        high_watermark: Offset,
        read_back: Option<RemoteReadBack>,
        now: Now,
    ) -> Result<Option<Expired>, LogError> {
        self.dir.check()?;
        self.load(now)?;
        let views = self.views();
        let bounds = Bounds { log_start: self.log_start, high_watermark, now_ms: now.wall_ms };
        let (paths, segments) = (SegmentPaths::of(&self.dir, &self.tp), &mut self.segments);
        let planned = plan(&views, &self.config, bounds, |at| {
            let newest = newest_ms(&mut segments[at], paths, &self.config, now.wall_ms)?;
            if segments[at].holes().is_empty() || segments[at].contents.complete {
                return Ok(newest);
            }
            // Lost batches have unknown timestamps: they expire with the records after them.
            match segments.get_mut(at + 1) {
                Some(next) => Ok(newest_ms(next, paths, &self.config, now.wall_ms)?
                    .max(segments[at].max_stamp(paths)?.0.min(newest))),
                None => Ok::<_, LogError>(now.wall_ms),
            }
        })?;
        let Some((segments, reason)) = planned else { return Ok(None) };
        if segments == self.segments.len() {
            self.roll(self.end, now)?;
        }
        let bytes = views.iter().take(segments).map(|v| v.size).sum();
        let first_kept = self.segments.get(segments).map_or(self.end, |s| s.base);
        let decision = match reason {
            DeletionReason::LogStart => Reason::LogStart(self.log_start),
            _ if let Some(read_back) = read_back => Reason::LocalRetention { read_back },
            _ if self.config.tier.is_some() => Reason::TotalRetention(high_watermark),
            DeletionReason::Size => Reason::RetentionBytes(self.config.retention_bytes),
            DeletionReason::Time => Reason::RetentionMs(self.config.retention_ms),
        };
        let what = format_args!("the segments below offset {first_kept}");
        let permit = decision.permit(&self.tp, what);
        if first_kept > self.log_start {
            self.raise_start(first_kept, &permit)?;
        }
        self.delete_front(segments, &permit, now)?;
        Ok(Some(Expired { segments, bytes, reason, log_start: self.log_start }))
    }

    fn views(&self) -> Vec<View> {
        let count = self.segments.len();
        let end = |at: usize| self.segments.get(at + 1).map_or(self.end, |s| s.base);
        let view = |(at, size): (usize, u64)| View { end: end(at), size, last: at + 1 == count };
        self.segments.iter().map(|s| s.size).enumerate().map(view).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        log::{
            Recovery,
            fixture::{append, at, dir, new_log, open, sim},
        },
        testing::batches::Batch,
    };

    const DAY: i64 = 86_400_000;
    const TODAY: i64 = 20_000 * DAY;

    #[test]
    fn old_timestamps_do_not_make_a_fresh_record_expire() {
        let week = LogConfig::default;
        let cases = [
            ("last week's", week(), TODAY - 8 * DAY, DAY),
            ("compacted too", LogConfig { compact: true, ..week() }, TODAY - 8 * DAY, DAY),
            ("in seconds", week(), TODAY / 1000, 7 * DAY),
            ("an old one still counts", week(), TODAY - 4 * DAY, 3 * DAY),
            ("a short retention empties the log", config(1000, -1), TODAY - 8 * DAY, 1000),
        ];
        for (name, config, timestamp, kept_ms) in cases {
            for restarts in [false, true] {
                let fs = sim(1);
                fs.set_time_ms(TODAY);
                let mut log = new_log(&fs, &config);
                append(&mut log, &Batch::of(1, 9, timestamp), TODAY).unwrap();
                if restarts {
                    log.close_clean(at(TODAY)).unwrap();
                    drop(log);
                    log = open(&dir(&fs), &config, Recovery::Clean).unwrap();
                }

                assert_eq!(log.delete_expired(1, at(TODAY + kept_ms)).unwrap(), None, "{name}");
                let expired = log.delete_expired(1, at(TODAY + kept_ms + 1)).unwrap();
                assert!(expired.is_some(), "{name}");
            }
        }
    }

    #[test]
    fn an_append_time_far_in_the_future_does_not_stop_retention() {
        let mut log = new_log(&sim(1), &LogConfig::default());
        append(&mut log, &Batch::of(1, 9, TODAY - 8 * DAY), 2 * TODAY).unwrap();
        assert!(log.delete_expired(1, at(TODAY)).unwrap().is_some());
    }

    /// Segments of 10 offsets and 100 bytes each; the last is the active one.
    fn views(count: usize) -> Vec<View> {
        let view = |n| View { end: (n as i64 + 1) * 10, size: 100, last: n + 1 == count };
        (0..count).map(view).collect()
    }

    fn config(retention_ms: i64, retention_bytes: i64) -> LogConfig {
        LogConfig { retention_ms, retention_bytes, ..LogConfig::default() }
    }

    fn run(config: &LogConfig, log_start: i64, hw: i64, ages: &[i64]) -> Option<(usize, char)> {
        let bounds = Bounds { log_start, high_watermark: hw, now_ms: 10 * DAY };
        let actual = plan(&views(ages.len()), config, bounds, |at| Ok::<_, ()>(ages[at])).unwrap();
        actual.map(|(n, reason)| {
            let c = match reason {
                DeletionReason::LogStart => 'o',
                DeletionReason::Size => 's',
                DeletionReason::Time => 't',
            };
            (n, c)
        })
    }

    #[test]
    fn by_time_up_to_the_first_that_is_young() {
        let week = config(7 * DAY, -1);
        assert_eq!(run(&week, 0, 50, &[0, DAY, 5 * DAY, 0, 9 * DAY]), Some((2, 't')));
        assert_eq!(run(&week, 0, 19, &[0, 0, 0]), Some((1, 't')), "not beyond the high watermark");
        assert_eq!(run(&week, 0, 30, &[0, 0, 0]), Some((3, 't')), "the active one, too");
        assert_eq!(run(&config(-1, -1), 0, 30, &[0, 0, 0]), None);
        assert_eq!(run(&week, 0, 30, &[3 * DAY, 0, 0]), None, "exactly a week is kept");
    }

    #[test]
    fn by_size_down_to_the_bound_and_not_below() {
        assert_eq!(run(&config(-1, 250), 0, 50, &[0; 5]), Some((2, 's')));
        assert_eq!(run(&config(-1, 300), 0, 50, &[0; 5]), Some((2, 's')));
        assert_eq!(run(&config(-1, 500), 0, 50, &[0; 5]), None);
        assert_eq!(run(&config(-1, 0), 0, 50, &[0; 5]), Some((5, 's')));
    }

    #[test]
    fn by_log_start_whatever_the_policy() {
        let compact = LogConfig { delete: false, compact: true, ..config(1, 1) };
        assert_eq!(run(&compact, 25, 50, &[0; 5]), Some((2, 'o')));
        assert_eq!(run(&compact, 50, 50, &[0; 5]), Some((4, 'o')), "never the active one");
        assert_eq!(run(&compact, 0, 50, &[0; 5]), None, "time and size are not for compact logs");
    }

    #[test]
    fn an_empty_tail_stays() {
        let mut v = views(2);
        v[1].size = 0;
        let bounds = Bounds { log_start: 0, high_watermark: 99, now_ms: 10 * DAY };
        let actual = plan(&v, &config(1, -1), bounds, |_| Ok::<_, ()>(0)).unwrap();
        assert_eq!(actual, Some((1, DeletionReason::Time)));
    }
}
