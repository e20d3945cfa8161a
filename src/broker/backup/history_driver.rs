//! Finds the points that something else has deleted, such as a lifecycle rule. The brokers go on
//! writing, so the newest point alone would show nothing.
//!
//! Points have consecutive numbers, and each says whether the oldest went before their time. An
//! operator's expiry looks the same, so it leaves an object that tells the two apart. Only the
//! check reads that object: no deletion depends on it.

use super::Bucket;
use crate::net::bucket::StoreError;

const EXPIRED: &str = "vltava/expired";

/// The last `backup expire --execute`.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Expired {
    pub(super) before: u64,
    /// No point was left, so the numbers may begin again at 1.
    pub(super) is_all: bool,
}

impl Expired {
    fn parse(content: &[u8]) -> Option<Self> {
        let (before, is_all) = str::from_utf8(content).ok()?.trim_end().split_once(' ')?;
        Some(Self { before: before.parse().ok()?, is_all: is_all.parse().ok()? })
    }

    /// The point before which all were deleted on purpose, or 0.
    fn boundary(self, newest: u64) -> u64 {
        if self.before <= newest { self.before } else { u64::from(self.is_all) }
    }
}

/// The point after the last one that is lost. `numbers` are listed, and the newest point says that
/// they begin at `oldest`, and that those before `shortened` went early.
fn first_after_loss(numbers: &[u64], oldest: u64, shortened: u64, expired: Expired) -> Option<u64> {
    let boundary = expired.boundary(*numbers.last()?);
    let lacks_parent = |number: &u64| {
        *number > oldest.max(boundary).max(1) && numbers.binary_search(&(number - 1)).is_err()
    };
    let after_gap = numbers.iter().copied().rfind(lacks_parent);
    after_gap.or_else(|| (shortened > boundary).then_some(shortened.max(oldest)))
}

impl Bucket<'_> {
    pub(super) async fn put_expired(self, expired: Expired) -> Result<(), StoreError> {
        let content = format!("{} {}\n", expired.before, expired.is_all);
        self.0.store.put(EXPIRED, content.into()).await
    }

    /// A line for the operator, if points are lost that should still be kept.
    pub(super) async fn lost_history(self) -> Result<Option<String>, StoreError> {
        // In this order: whatever allows a deletion is written before it.
        let numbers = self.numbers().await?;
        let Some(newest) = self.newest().await?.point else { return Ok(None) };
        let expired = match self.0.store.get(EXPIRED, None).await {
            Ok(content) => Expired::parse(&content).unwrap_or_default(),
            Err(failed @ StoreError::Failed(..)) => return Err(failed),
            Err(_) => Expired::default(),
        };

        let shortened = newest.body.shortened.map_or(0, |shortened| shortened.before);
        let first = first_after_loss(&numbers, newest.header.oldest, shortened, expired);
        Ok(first.map(|number| {
            format!(
                "restore points from before number {number} were deleted before their time: \
                 check the bucket's lifecycle rules. To give up that history, run `vltava backup \
                 expire --before {number} --execute`"
            )
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_retention_and_operators_may_delete_points() {
        let before = |before| Expired { before, is_all: false };

        assert_eq!(first_after_loss(&[2, 5, 6], 5, 0, before(0)), None, "during a sweep");
        assert_eq!(first_after_loss(&[5, 7, 8], 5, 0, before(0)), Some(7));
        for (oldest, shortened) in [(5, 0), (7, 7)] {
            assert_eq!(first_after_loss(&[7, 8], oldest, shortened, before(6)), Some(7));
            assert_eq!(first_after_loss(&[7, 8], oldest, shortened, before(7)), None);
        }

        assert_eq!(first_after_loss(&[1], 1, 1, before(9)), Some(1));
        assert_eq!(first_after_loss(&[1], 1, 1, Expired { before: 9, is_all: true }), None);
    }
}
