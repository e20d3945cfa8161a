//! What `doctor`'s checks have found. The tools run them, and the web console shows the result.

/// The result of one run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Diagnosis {
    /// The most urgent first.
    pub problems: Vec<Problem>,
    /// A line for each check that was inconclusive.
    pub unchecked: Vec<String>,
    /// Worth knowing, and nothing wrong.
    pub notes: Vec<String>,
    /// Topics with a single replica among several brokers. That may have been chosen.
    pub unreplicated: Option<Problem>,
    /// `None` if the cluster is no mirror.
    pub mirror: Option<MirrorLag>,
    /// The topics that the lines may name.
    pub topics: Vec<String>,
}

/// The findings that share a fix.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    pub findings: Vec<String>,
    pub fix: String,
}

/// The records at the source that a mirror has yet to copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MirrorLag {
    Exact(i64),
    /// The lag of some partitions or topics is unknown.
    AtLeast(i64),
    Unknown,
}
