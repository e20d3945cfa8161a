//! A result that comes with what could not be seen.
//!
//! A list from the brokers that are up looks like a complete list. So whatever queries several
//! brokers, coordinators or objects returns a [`Partial`], whose value is private: the caller gets
//! it only by passing the gaps on, or by failing if there are any. The tools pass them to
//! `output::accept`, where an [outage](Gap::is_outage) fails the command, and the web console to
//! the warnings of its page.
//!
//! A flag beside the value, or a second call that checks the first, is forgotten in the next
//! report. An error instead of the value would hide the healthy part of a cluster during an outage.

use std::{collections::BTreeSet, fmt};

use serde_json::{Value, json};

use crate::admin::{AdminError, partitions::TopicPartition};

/// How many partitions a message names.
const NAMED_MAX: usize = 10;

/// Something that a result should cover, and does not.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Gap {
    /// A broker that is fenced, or that has replicas and is not registered.
    #[error("broker {0} is down")]
    BrokerDown(i32),
    /// A fenced broker without visible replicas, such as one that was never unregistered.
    #[error("broker {0} is down, but has no replica that this user can see")]
    EmptyBrokerDown(i32),
    /// A broker that was fenced while its response was awaited.
    #[error("broker {0} was fenced before it responded")]
    BrokerFenced(i32),
    /// A broker whose request failed or timed out.
    #[error("the request to broker {id} failed: {why}")]
    Broker { id: i32, why: String },
    /// A coordinator whose partition of this internal topic has no leader.
    #[error("a partition of {0} is offline, and so is its coordinator")]
    Coordinator(String),
    /// Partitions that have no leader, or whose leader returned an error.
    #[error("no leader reports on {}", name_some(.0))]
    Partitions(BTreeSet<TopicPartition>),
    /// Resources that the client lacks a permission for.
    #[error("ACLs hide {what} (it needs {needs})")]
    Hidden { what: String, needs: String },
    /// Any other object or check, such as a bucket whose listing timed out.
    #[error("{what} could not be checked: {why}")]
    Unchecked { what: String, why: String },
    /// An outage that its report has worded already.
    #[error("{0}")]
    Other(String),
    /// What this user or command cannot see in a healthy cluster either, worded by its report.
    #[error("{0}")]
    OutOfReach(String),
}

impl Gap {
    pub fn broker(id: i32, why: impl fmt::Display) -> Self {
        Self::Broker { id, why: why.to_string() }
    }

    /// `None` if there are none.
    pub fn partitions(partitions: BTreeSet<TopicPartition>) -> Option<Self> {
        (!partitions.is_empty()).then_some(Self::Partitions(partitions))
    }

    pub fn unchecked(what: impl fmt::Display, why: impl fmt::Display) -> Self {
        Self::Unchecked { what: what.to_string(), why: why.to_string() }
    }

    /// Whether the gap ends when the cluster is healthy again.
    pub const fn is_outage(&self) -> bool {
        !matches!(self, Self::Hidden { .. } | Self::EmptyBrokerDown(_) | Self::OutOfReach(_))
    }

    /// Scripts may rely on `kind`, but not on the wording of `message`.
    pub fn to_json(&self) -> Value {
        let kind = match self {
            Self::BrokerDown(_)
            | Self::EmptyBrokerDown(_)
            | Self::BrokerFenced(_)
            | Self::Broker { .. } => "broker",
            Self::Coordinator(_) => "coordinator",
            Self::Partitions(_) => "partitions",
            Self::Hidden { .. } => "hidden",
            Self::Unchecked { .. } | Self::Other(_) | Self::OutOfReach(_) => "unchecked",
        };
        json!({ "kind": kind, "message": self.to_string() })
    }
}

fn name_some(partitions: &BTreeSet<TopicPartition>) -> String {
    let names: Vec<_> = partitions.iter().take(NAMED_MAX).map(ToString::to_string).collect();
    match partitions.len() - names.len() {
        0 => names.join(", "),
        more => format!("{} and {more} more partitions", names.join(", ")),
    }
}

/// What a result lacks. Several requests may meet the same gap, which is reported once.
pub type Gaps = BTreeSet<Gap>;

/// The error of a caller that needs the whole result.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the result is incomplete: {}", join(.0))]
pub struct Incomplete(pub Gaps);

fn join(gaps: &Gaps) -> String {
    gaps.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

impl From<Incomplete> for AdminError {
    fn from(incomplete: Incomplete) -> Self {
        Self::Usage(incomplete.to_string())
    }
}

/// What was seen, and what was not. The mirror has its own `G`, as it ranks and stores its gaps.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[must_use = "report the gaps, or fail if there are any"]
pub struct Partial<T, G = Gaps> {
    seen: T,
    gaps: G,
}

impl<T, G> Partial<T, G> {
    pub const fn with_gaps(seen: T, gaps: G) -> Self {
        Self { seen, gaps }
    }

    /// Returns what was seen, and adds the gaps to those of a larger result.
    pub fn accept<I>(self, gaps: &mut G) -> T
    where
        G: IntoIterator<Item = I> + Extend<I>,
    {
        gaps.extend(self.gaps);
        self.seen
    }
}

impl<T> Partial<T> {
    pub fn new(seen: T, gaps: impl IntoIterator<Item = Gap>) -> Self {
        Self { seen, gaps: gaps.into_iter().collect() }
    }

    pub fn is_complete(&self) -> bool {
        self.gaps.is_empty()
    }

    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Partial<U> {
        Partial { seen: convert(self.seen), gaps: self.gaps }
    }

    /// Returns the whole result, for a caller that decides something by it.
    ///
    /// # Errors
    /// There are gaps.
    pub fn complete(self) -> Result<T, Incomplete> {
        if self.is_complete() { Ok(self.seen) } else { Err(Incomplete(self.gaps)) }
    }
}

/// Collects the values, and the gaps in the place of the others.
impl<T, C: FromIterator<T>> FromIterator<Result<T, Gap>> for Partial<C> {
    fn from_iter<I: IntoIterator<Item = Result<T, Gap>>>(results: I) -> Self {
        let mut gaps = Gaps::new();
        let values = results.into_iter().filter_map(|r| r.map_err(|gap| gaps.insert(gap)).ok());
        let seen = values.collect();
        Self { seen, gaps }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_only_returned_with_its_gaps() {
        let results = [Ok(1), Err(Gap::BrokerDown(2)), Ok(3), Err(Gap::BrokerDown(2))];
        let partial: Partial<Vec<i32>> = results.into_iter().collect();

        let error = partial.clone().complete().unwrap_err();
        assert_eq!(error.to_string(), "the result is incomplete: broker 2 is down");

        let mut gaps = Gaps::new();
        assert_eq!(partial.map(|seen| seen.len()).accept(&mut gaps), 2);
        assert_eq!(gaps, error.0);
    }

    #[test]
    fn a_long_list_of_partitions_is_shortened() {
        let gap = Gap::Partitions((0..12).map(|index| TopicPartition::new("t", index)).collect());
        assert!(gap.to_string().ends_with("t-8, t-9 and 2 more partitions"), "{gap}");
    }
}
