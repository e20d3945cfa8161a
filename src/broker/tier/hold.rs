//! What restore points keep the tier from deleting. A point stores the head of a tiered partition,
//! not its records, so the tier's own deletions wait until that point has expired.
//!
//! A head's start and sequence only grow. So it is enough to know the heads of the oldest kept
//! point, and knowledge that is out of date only keeps more.

use std::{collections::BTreeMap, sync::Arc};

use crate::metadata::tiers::{Head, Key};

/// Why unknown objects are not removed.
pub(crate) const MAY_BE_IN_POINTS: &str = "restore points from before a restore, a claim or a \
     recovery may need its unknown objects: wait until those have expired, or run `vltava backup \
     now` and `vltava backup expire`";

/// What a broker knows of the kept points.
#[derive(Debug, Clone, Default)]
pub(crate) enum Kept {
    /// They are not read yet, or some are from before a restore.
    #[default]
    Unknown,
    /// There are none, and none are to come.
    None,
    /// The heads of the oldest.
    Since(Arc<BTreeMap<Key, Head>>),
}

/// What that means for one partition.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) enum Hold {
    #[default]
    Nothing,
    /// The objects of this head, and of all its successors.
    Since(Box<Head>),
    /// Unknown objects too.
    Everything,
}

impl Kept {
    /// For the partition whose head is `current`.
    pub(crate) fn hold(&self, key: Key, current: &Head) -> Hold {
        let heads = match self {
            _ if current.is_backup => return Hold::Nothing,
            Self::None => return Hold::Nothing,
            Self::Unknown => return Hold::Everything,
            Self::Since(heads) => heads,
        };
        let Some(oldest) = heads.get(&key) else {
            // It is younger than the oldest point.
            return Hold::Since(Box::new(Head::empty(&current.folder, 0, 0)));
        };

        let was_gone = oldest.gone_ms > 0;
        let has_had_no_segments = !oldest.has_segments()
            && !current.has_segments()
            && oldest.released() == current.released();
        match was_gone || has_had_no_segments {
            true => Hold::Nothing,
            false => Hold::Since(Box::new(oldest.clone())),
        }
    }
}
