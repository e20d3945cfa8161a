//! Which topics exist after a recovery, and under which names.
//!
//! The surviving metadata may be older than the disks: topics were deleted, created again or
//! restored under another name since. But a disk may also be older than the metadata, if its broker
//! was down. So a directory that contradicts the metadata counts as newer, unless
//!
//! * the metadata lists its replica as out of sync, or
//! * its node has older metadata of the same history, which explains the directory.
//!
//! Among the directories of a topic a trashed one wins, unless a live one of the same partition was
//! written in a later leader epoch. No choice here removes data: a topic that counts as deleted can
//! be restored, and its expiry is on hold.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{replicas::Replica, survey::Survey, topics::Holders};
use crate::{
    base::{NodeId, Uuid},
    metadata::{History, Image, PartitionRegistration, configs::Properties},
};

/// Leaves room for a suffix.
const NAME_CHARS_MAX: usize = 230;

/// What becomes of a topic.
#[derive(Debug)]
pub(super) enum TopicOutcome {
    /// `name` differs from `wanted` if another topic has that name.
    Live {
        name: Arc<str>,
        wanted: Arc<str>,
    },
    Deleted {
        name: Arc<str>,
    },
}

impl TopicOutcome {
    fn live(name: &str) -> Self {
        Self::Live { name: name.into(), wanted: name.into() }
    }
}

/// A topic as the surviving metadata has it.
pub(super) struct Known {
    pub(super) name: Arc<str>,
    pub(super) is_deleted: bool,
    pub(super) configs: Arc<Properties>,
    pub(super) partitions: Vec<Arc<PartitionRegistration>>,
}

impl Known {
    pub(super) fn of(image: &Image, id: Uuid) -> Option<Self> {
        let live = image.topics().by_id(id).map(|topic| Self {
            name: Arc::clone(&topic.name),
            is_deleted: false,
            configs: image.configs().topic(&topic.name),
            partitions: topic.partitions.iter().cloned().collect(),
        });
        live.or_else(|| {
            image.management().deleted().get(&id).map(|kept| Self {
                name: Arc::clone(&kept.topic.name),
                is_deleted: true,
                configs: Arc::clone(&kept.topic.configs),
                partitions: kept.partitions.iter().cloned().collect(),
            })
        })
    }

    fn explains(&self, replica: &Replica) -> bool {
        self.is_deleted == replica.is_shelved && (self.is_deleted || *self.name == *replica.topic)
    }

    /// Whether `node` was in sync for the partition of `replica`; `None` if it had no replica.
    fn is_in_sync(&self, node: NodeId, replica: &Replica) -> Option<bool> {
        let p = self.partitions.get(usize::try_from(replica.partition).ok()?)?;
        let mut complete = p.isr.iter().chain(p.elr()).chain(p.last_known_elr());
        p.has_replica(node).then(|| complete.any(|id| *id == node))
    }
}

/// The metadata of each node that has an earlier state of the history of `image`.
fn older_images(image: &Image, surveys: &[Survey]) -> Result<BTreeMap<NodeId, Image>, String> {
    let mut older = BTreeMap::new();
    for survey in surveys.iter().filter(|survey| survey.position.1 < image.position.offset) {
        let own = survey.image()?;
        if History::of(&own) == History::of(image) {
            older.insert(NodeId(survey.node), own);
        }
    }
    Ok(older)
}

/// The directories of a topic that agree with `known`, or are newer.
fn current<'a>(
    id: Uuid,
    known: Option<&Known>,
    older: &BTreeMap<NodeId, Image>,
    holders: &Holders<'a>,
) -> Vec<(NodeId, &'a Replica)> {
    let before: BTreeMap<_, _> =
        older.iter().filter_map(|(node, own)| Some((*node, Known::of(own, id)?))).collect();
    let is_current = |(node, replica): &(NodeId, &Replica)| {
        known.is_some_and(|known| known.explains(replica))
            || (known.and_then(|known| known.is_in_sync(*node, replica)) != Some(false)
                && !before.get(node).is_some_and(|before| before.explains(replica)))
    };
    holders.values().flatten().copied().filter(is_current).collect()
}

/// The fate of one topic, as if no other wanted its name.
fn by_directories(known: Option<&Known>, current: &[(NodeId, &Replica)]) -> Option<TopicOutcome> {
    let (trashed, live): (Vec<_>, Vec<_>) =
        current.iter().map(|(_, replica)| *replica).partition(|replica| replica.is_shelved);
    let mut trashed_epochs = BTreeMap::new();
    for replica in &trashed {
        let epoch = trashed_epochs.entry(replica.partition).or_insert(replica.last_epoch);
        *epoch = replica.last_epoch.max(*epoch);
    }
    let is_restored = live.iter().any(|replica| {
        trashed_epochs.get(&replica.partition).is_some_and(|epoch| replica.last_epoch > *epoch)
    });
    if let Some(first) = trashed.first().filter(|_| !is_restored) {
        let name = known.map_or_else(|| first.topic.as_str().into(), |k| Arc::clone(&k.name));
        return Some(TopicOutcome::Deleted { name });
    }
    let is_news = |replica: &Replica| known.is_none_or(|known| !known.explains(replica));
    let newest = live.into_iter().max_by_key(|replica| (is_news(replica), replica.last_epoch));
    newest.map(|replica| TopicOutcome::live(&replica.topic))
}

/// The fate of every topic in `image` or on a disk.
pub(super) fn decide(
    image: &Image,
    surveys: &[Survey],
    on_disk: &BTreeMap<Uuid, Holders<'_>>,
) -> Result<BTreeMap<Uuid, TopicOutcome>, String> {
    let older = older_images(image, surveys)?;
    let mut outcomes: BTreeMap<_, _> =
        image.topics().iter().map(|topic| (topic.id, TopicOutcome::live(&topic.name))).collect();
    // The directories of the topics that want a name which the metadata does not give them.
    let mut claims = BTreeMap::new();
    for (id, holders) in on_disk {
        let known = Known::of(image, *id);
        let current = current(*id, known.as_ref(), &older, holders);
        let outdated = || {
            let (_, first) = holders.values().flatten().next().filter(|_| known.is_none())?;
            Some(TopicOutcome::Deleted { name: first.topic.as_str().into() })
        };
        let Some(fate) = by_directories(known.as_ref(), &current).or_else(outdated) else {
            continue;
        };
        if let TopicOutcome::Live { name, .. } = &fate
            && image.topics().id_of(name) != Some(*id)
        {
            claims.insert(*id, (Arc::clone(name), current));
        }
        outcomes.insert(*id, fate);
    }
    for (name, directories) in claims.values() {
        let Some(owner) = image.topics().id_of(name).filter(|id| !claims.contains_key(id)) else {
            continue;
        };
        // Names are unique, so a newer topic of this name proves that the owner was deleted.
        let is_newer = !on_disk.contains_key(&owner)
            || Known::of(image, owner).is_some_and(|known| {
                directories.iter().any(|(node, r)| known.is_in_sync(*node, r) == Some(true))
            });
        if is_newer {
            outcomes.insert(owner, TopicOutcome::Deleted { name: Arc::clone(name) });
        }
    }
    let name_of = |fate: &TopicOutcome| match fate {
        TopicOutcome::Live { name, .. } => Some(Arc::clone(name)),
        TopicOutcome::Deleted { .. } => None,
    };
    let unchanged = outcomes.iter().filter(|(id, _)| !claims.contains_key(*id));
    let mut taken: BTreeSet<_> = unchanged.filter_map(|(_, fate)| name_of(fate)).collect();
    for (id, (wanted, _)) in claims {
        let stem: String = wanted.chars().take(NAME_CHARS_MAX).collect();
        let others = (1..).map(|n| Arc::from(format!("{stem}-recovered-{n}")));
        let mut names = std::iter::once(Arc::clone(&wanted)).chain(others);
        let name = names.find(|name| taken.insert(Arc::clone(name))).unwrap_or_default();
        outcomes.insert(id, TopicOutcome::Live { name, wanted });
    }
    Ok(outcomes)
}
