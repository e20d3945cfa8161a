//! An ordered map by topic and partition, for the lookups of every request.
//!
//! A `BTreeMap` of pairs compares the topic again at each of its steps. Here a topic's partitions lie
//! in sorted runs, and only the runs are in the tree. An array by partition would be faster still,
//! but a client chooses the numbers in its fetch session.

use std::collections::BTreeMap;

use crate::base::PartitionId;

/// A run has the partitions that differ only in so many low bits, which bounds an insertion.
const RUN_BITS: u32 = 7;

type Run<V> = Vec<(PartitionId, V)>;

#[derive(Debug)]
pub(super) struct PartitionMap<T, V> {
    /// None is empty.
    runs: BTreeMap<(T, PartitionId), Run<V>>,
    len: usize,
}

impl<T, V> Default for PartitionMap<T, V> {
    fn default() -> Self {
        Self { runs: BTreeMap::new(), len: 0 }
    }
}

fn search<V>(run: &Run<V>, partition: PartitionId) -> Result<usize, usize> {
    let without_gaps = partition.cast_unsigned() as usize % (1 << RUN_BITS);
    match run.get(without_gaps) {
        Some((found, _)) if *found == partition => Ok(without_gaps),
        _ => run.binary_search_by_key(&partition, |(other, _)| *other),
    }
}

impl<T: Ord + Clone, V> PartitionMap<T, V> {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, (topic, partition): (T, PartitionId)) -> Option<&V> {
        let run = self.runs.get(&(topic, partition >> RUN_BITS))?;
        search(run, partition).ok().map(|at| &run[at].1)
    }

    pub(super) fn get_mut(&mut self, (topic, partition): (T, PartitionId)) -> Option<&mut V> {
        let run = self.runs.get_mut(&(topic, partition >> RUN_BITS))?;
        search(run, partition).ok().map(|at| &mut run[at].1)
    }

    /// Returns the value that it replaces.
    pub(super) fn insert(&mut self, (topic, partition): (T, PartitionId), value: V) -> Option<V> {
        let entry = self.runs.entry((topic, partition >> RUN_BITS));
        let run = entry.or_insert_with(|| Vec::with_capacity(1));
        match search(run, partition) {
            Ok(at) => return Some(std::mem::replace(&mut run[at].1, value)),
            Err(at) => run.insert(at, (partition, value)),
        }
        self.len += 1;
        None
    }

    pub(super) fn remove(&mut self, (topic, partition): (T, PartitionId)) -> Option<V> {
        let key = (topic, partition >> RUN_BITS);
        let run = self.runs.get_mut(&key)?;
        let (_, value) = run.remove(search(run, partition).ok()?);
        if run.is_empty() {
            self.runs.remove(&key);
        }
        self.len -= 1;
        Some(value)
    }

    /// The values from this key on, in order.
    pub(super) fn values_from(&self, (topic, first): (T, PartitionId)) -> impl Iterator<Item = &V> {
        self.runs.range((topic.clone(), first >> RUN_BITS)..).flat_map(move |((of, _), run)| {
            let before = run.partition_point(|(partition, _)| *of == topic && *partition < first);
            run[before..].iter().map(|(_, value)| value)
        })
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = ((T, PartitionId), &mut V)> {
        self.runs.iter_mut().flat_map(|((topic, _), run)| {
            run.iter_mut().map(|(partition, value)| ((topic.clone(), *partition), value))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_behaves_like_a_map_of_pairs() {
        let partitions = [i32::MIN, -129, -1, 0, 1, 2, 3, 127, 128, 129, 256, i32::MAX];
        let (mut map, mut model, mut random) = (PartitionMap::default(), BTreeMap::new(), 1_u64);
        for step in 0..3000 {
            random = random * 48_271 % 0x7fff_ffff;
            let key = (random % 3, partitions[(random / 3 % 12) as usize]);
            assert_eq!(map.get(key), model.get(&key));
            assert_eq!(map.get_mut(key), model.get_mut(&key));
            match random / 36 % 2 {
                0 => assert_eq!(map.insert(key, step), model.insert(key, step)),
                _ => assert_eq!(map.remove(key), model.remove(&key)),
            }
            assert_eq!(map.len(), model.len());
            assert!(map.values_from(key).eq(model.range(key..).map(|(_, value)| value)));
            assert!(map.iter_mut().eq(model.iter_mut().map(|(key, value)| (*key, value))));
        }
    }
}
