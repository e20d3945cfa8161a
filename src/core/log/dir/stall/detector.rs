//! Decides from the operations in flight whether a disk is stalled. Time is counted in ticks of the
//! monitor thread, so that a pause of the whole process counts as one tick.

use std::ops::DerefMut;

/// Ticks in `vltava.log.dir.stall.timeout.ms`.
pub(super) const TIMEOUT_TICKS: u32 = 8;
const TIMEOUT: u64 = TIMEOUT_TICKS as u64;
/// The limit for operations that are legitimately slow on a busy disk.
const LONG_TIMEOUT: u64 = 15 * TIMEOUT;

/// What an operation says about the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::log::dir) enum Kind {
    /// A write to the page cache: normally fast, and evidence of progress.
    Write,
    /// The monitor's probe: normally fast, but it does not reach the device.
    Probe,
    /// Takes as long as there is data to write back.
    Sync,
    /// Anything else. May wait for the device or the journal.
    Other,
}

#[derive(Debug)]
struct Operation<T> {
    kind: Kind,
    began: u64,
    owner: Option<T>,
}

/// The state of one directory. `T` identifies the task behind an operation.
#[derive(Debug)]
pub(super) struct Detector<T> {
    in_flight: Vec<Option<Operation<T>>>,
    now: u64,
    last_write: u64,
    last_sync: u64,
    /// While stalled: the last tick at which an operation was slow.
    last_slow: Option<u64>,
}

impl<T> Default for Detector<T> {
    fn default() -> Self {
        Self { in_flight: Vec::new(), now: 0, last_write: 0, last_sync: 0, last_slow: None }
    }
}

impl<T> Detector<T> {
    /// Returns the id to pass to [`Detector::end`].
    pub(super) fn begin(&mut self, kind: Kind, owner: Option<T>) -> usize {
        let id = self.in_flight.iter().position(Option::is_none).unwrap_or_else(|| {
            self.in_flight.push(None);
            self.in_flight.len() - 1
        });
        self.in_flight[id] = Some(Operation { kind, began: self.now, owner });
        id
    }

    pub(super) fn end(&mut self, id: usize) {
        match self.in_flight[id].take().map(|op| op.kind) {
            Some(Kind::Write) => self.last_write = self.now,
            Some(Kind::Sync) => self.last_sync = self.now,
            _ => {}
        }
    }

    /// Advances time and returns whether the disk is stalled. A stall ends after a whole timeout
    /// without a slow operation, and only if it `may_end`.
    pub(super) fn tick(&mut self, may_end: bool) -> bool {
        self.now += 1;
        let is_slow = |op: &Operation<T>| match (self.last_slow, op.kind) {
            (Some(_), _) => self.now - op.began > TIMEOUT / 2,
            (None, Kind::Sync) => self.now - op.began.max(self.last_sync) > LONG_TIMEOUT,
            (None, _) if self.now - op.began > LONG_TIMEOUT => true,
            (None, Kind::Write | Kind::Probe) => self.now - op.began.max(self.last_write) > TIMEOUT,
            (None, Kind::Other) => false,
        };
        if self.in_flight.iter().flatten().any(is_slow) {
            self.last_slow = Some(self.now);
        } else if may_end {
            self.last_slow.take_if(|at| self.now - *at >= TIMEOUT);
        }
        self.last_slow.is_some()
    }

    /// [`Detector::tick`] for detectors that each see some of the operations on one disk.
    pub(super) fn tick_all(all: &mut [impl DerefMut<Target = Self>], may_end: bool) -> bool {
        let last_write = all.iter().map(|one| one.last_write).max().unwrap_or(0);
        let last_sync = all.iter().map(|one| one.last_sync).max().unwrap_or(0);
        for one in all.iter_mut() {
            (one.last_write, one.last_sync) = (last_write, last_sync);
            one.tick(may_end);
        }
        let last_slow = all.iter().filter_map(|one| one.last_slow).max();
        all.iter_mut().for_each(|one| one.last_slow = last_slow);
        last_slow.is_some()
    }

    /// How many tasks have an operation in flight.
    pub(super) fn tasks(&self) -> usize {
        self.in_flight.iter().flatten().filter(|op| op.owner.is_some()).count()
    }

    /// The tasks that hang on the stalled disk.
    pub(super) fn hanging(&self) -> impl Iterator<Item = &T> {
        let hangs = |op: &&Operation<T>| self.last_slow.is_some() && self.now - op.began > 1;
        self.in_flight.iter().flatten().filter(hangs).filter_map(|op| op.owner.as_ref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ticks until the verdict is `stalled`, completing an operation of kind `busy` in each.
    fn ticks_until(detector: &mut Detector<u8>, stalled: bool, busy: Kind) -> Option<u64> {
        (1..1000).find(|_| {
            let id = detector.begin(busy, None);
            detector.end(id);
            detector.tick(true) == stalled
        })
    }

    #[test]
    fn a_busy_disk_is_not_stalled() {
        for (hanging, completing, expected) in [
            (Kind::Probe, Kind::Other, Some(TIMEOUT + 1)),
            (Kind::Write, Kind::Probe, Some(TIMEOUT + 1)),
            (Kind::Write, Kind::Write, Some(LONG_TIMEOUT + 1)),
            (Kind::Other, Kind::Probe, Some(LONG_TIMEOUT + 1)),
            (Kind::Sync, Kind::Write, Some(LONG_TIMEOUT + 1)),
            (Kind::Sync, Kind::Sync, None),
        ] {
            let mut detector = Detector::default();
            detector.begin(hanging, None);
            let ticks = ticks_until(&mut detector, true, completing);
            assert_eq!(ticks, expected, "{hanging:?} beside {completing:?}");
        }
    }

    #[test]
    fn a_stall_ends_only_after_a_quiet_period() {
        let mut detector = Detector::default();
        let id = detector.begin(Kind::Write, Some(7));
        assert!(!detector.tick(true) && !detector.tick(true));
        assert_eq!(detector.hanging().count(), 0);
        ticks_until(&mut detector, true, Kind::Probe).unwrap();
        assert_eq!(detector.hanging().collect::<Vec<_>>(), [&7]);
        assert_eq!(ticks_until(&mut detector, false, Kind::Write), None);
        detector.end(id);
        assert!((1..TIMEOUT).all(|_| detector.tick(true)));
        assert!(detector.tick(false), "deferred jobs finish first");
        assert!(!detector.tick(true));
    }

    #[test]
    fn shards_share_progress_and_the_verdict() {
        let (mut hung, mut busy) = (Detector::default(), Detector::default());
        let id = hung.begin(Kind::Write, Some(7));
        let stalled_after = (1..1000).find(|_| {
            let id = busy.begin(Kind::Write, None);
            busy.end(id);
            Detector::tick_all(&mut [&mut hung, &mut busy], true)
        });
        assert_eq!(stalled_after, Some(LONG_TIMEOUT + 1));
        busy.begin(Kind::Other, Some(8));
        assert!((0..2).all(|_| Detector::tick_all(&mut [&mut hung, &mut busy], true)));
        assert_eq!(busy.hanging().collect::<Vec<_>>(), [&8]);
        hung.end(id);
        busy.end(0);
        let ended_after =
            (1..1000).find(|_| !Detector::tick_all(&mut [&mut hung, &mut busy], true));
        assert_eq!(ended_after, Some(TIMEOUT));
    }
}
