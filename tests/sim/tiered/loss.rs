//! The last part of a run: the bucket loses objects whose records every replica still has. No record
//! may be lost, and local retention must resume.

use super::*;
use vltava_app::tier::list::Summarized as _;

/// No broker is deaf any more at this step.
const LATE: usize = 2 * STEPS;

#[derive(Debug, Clone, Copy)]
pub enum Retention {
    On,
    Paused,
    /// A planted bug: it takes a committed head for proof of the objects.
    TrustsHead,
}

impl World {
    pub(super) fn apply_retention(&self, at: usize) {
        let mut p = self.brokers[at].0.partition.lock().unwrap();
        let uploaded = p.head().map_or(0, |head| head.end()).min(p.high_watermark());
        match self.retention {
            Retention::On => _ = p.delete_expired(self.now()).unwrap(),
            Retention::Paused => {}
            Retention::TrustsHead => _ = p.log.delete_expired(uploaded, self.now()).unwrap(),
        }
    }

    fn local_starts(&self) -> [Offset; 3] {
        [0, 1, 2].map(|at| self.brokers[at].0.partition.lock().unwrap().log.log_start_offset())
    }

    async fn write_more(&mut self) {
        for _ in 0..30 {
            self.produce(false);
            for _ in 0..4 {
                self.step(LATE, false).await;
            }
        }
    }

    /// Returns the offset after the records of the lost objects.
    async fn spoil(&mut self) -> Offset {
        let head = self.state().1;
        let prefix = PartitionPrefix::of(KEY, &head);
        let mut segments = self.leader().tier.segments_of(&prefix, &head, 0).await.unwrap();
        segments.retain(|segment| self.local_starts().iter().all(|start| *start <= segment.base));

        let mut objects = self.shared.bucket.objects.lock().unwrap();
        for segment in &segments {
            let log = prefix.object(segment, names::LOG);
            match self.rng.below(5) {
                0 => _ = objects.remove(&log),
                1 => _ = objects.remove(&prefix.object(segment, names::INDEXES)),
                2 => {
                    _ = objects.entry(log).and_modify(|bytes| *bytes = vec![7; bytes.len()].into())
                }
                3 => names::SUFFIXES
                    .iter()
                    .for_each(|suffix| _ = objects.remove(&prefix.object(segment, suffix))),
                _ => {}
            }
        }
        if self.rng.one_in(3) {
            objects.retain(|name, _| !name.starts_with(names::LISTS));
        }
        segments.last().map_or(0, |last| last.sum().end)
    }

    pub(super) async fn lose_objects(&mut self, retention: Retention) {
        // Total retention would hide a loss.
        if self.retention_bytes >= 0 {
            return;
        }
        self.retention = Retention::Paused;
        self.write_more().await;
        let mut from = self.local_starts().into_iter().fold(self.state().1.start, Offset::max);
        let end = self.spoil().await;

        // Another leader's segments end at other offsets.
        if self.rng.one_in(2) {
            let next = NODES[self.rng.below(3)];
            self.change(Some(next), self.state().0.isr.to_vec(), None);
        }
        self.retention = retention;
        self.shared.bucket.weather.lock().unwrap().is_stormy = true;
        self.write_more().await;
        self.shared.bucket.weather.lock().unwrap().is_stormy = false;

        let deadline = Instant::now() + Duration::from_secs(120);
        while self.local_starts().iter().any(|start| *start < end) {
            assert!(Instant::now() < deadline, "local retention hangs below offset {end}");
            self.step(LATE, false).await;
        }
        while from < end {
            assert!(Instant::now() < deadline, "a reader hangs at offset {from}");
            from = self.read(from);
            self.step(LATE, false).await;
        }
    }
}

#[test]
fn a_superseded_upload_does_not_replace_a_lost_segment() {
    for seed in [1_000_083, 1_001_631] {
        run(seed).unwrap();
    }
}

#[test]
fn a_lost_index_does_not_stop_read_committed_while_its_markers_are_local() {
    for seed in [1_000_559, 1_001_081, 1_001_269] {
        run(seed).unwrap();
    }
}

#[test]
fn local_retention_without_a_read_back_is_found() {
    let found = (1..=20).find_map(|seed| run_with(seed, Retention::TrustsHead).err());
    assert!(found.as_ref().is_some_and(|why| why.contains("a read at offset")), "{found:?}");
}
