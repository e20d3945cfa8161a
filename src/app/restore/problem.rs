//! What stops a restore. Each problem names the risk of going on, so that accepting one risk does
//! not accept another that nobody has seen.

use std::{fmt, str::FromStr};

use super::Plan;
use crate::tools::output;

/// A value of `--accept`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Risk {
    /// Objects are missing or corrupt, or the point never had the records.
    MissingRecords,
    /// Objects exist, but cannot be read now.
    UnreadableObjects,
    /// An earlier point has records that a log has lost since.
    TruncatedLogs,
    /// Another cluster wrote it, before the bucket was claimed back.
    OtherCluster,
    WiderAccess,
    LowSpace,
}

impl Risk {
    const ALL: [Self; 6] = [
        Self::MissingRecords,
        Self::UnreadableObjects,
        Self::TruncatedLogs,
        Self::OtherCluster,
        Self::WiderAccess,
        Self::LowSpace,
    ];

    const fn name(self) -> &'static str {
        match self {
            Self::MissingRecords => "missing-records",
            Self::UnreadableObjects => "unreadable-objects",
            Self::TruncatedLogs => "truncated-logs",
            Self::OtherCluster => "other-cluster",
            Self::WiderAccess => "wider-access",
            Self::LowSpace => "low-space",
        }
    }

    pub(super) const fn problem(self, text: String) -> Problem {
        Problem { text, risk: Some(self) }
    }
}

impl FromStr for Risk {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|risk| risk.name() == text);
        found.ok_or_else(|| format!("give one of {}", Self::ALL.map(Self::name).join(", ")))
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Problem {
    text: String,
    risk: Option<Risk>,
}

impl Problem {
    /// One whose `text` names the option that settles it.
    pub(super) const fn with_fix(text: String) -> Self {
        Self { text, risk: None }
    }

    pub(super) const fn missing(text: String) -> Self {
        Risk::MissingRecords.problem(text)
    }

    /// `--ignore-problems` names no risk, unlike `--accept`, so the command does.
    pub(super) fn warn_ignored(&self) {
        let risk = self.risk.map(|risk| format!(" ({})", risk.name())).unwrap_or_default();
        output::note(&format!("Warning: ignoring a problem{risk}: {self}"));
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Plan {
    /// The problems that `accepted` does not cover.
    pub(crate) fn open_problems(&self, accepted: &[Risk]) -> Vec<&Problem> {
        let is_open = |problem: &&Problem| problem.risk.is_none_or(|r| !accepted.contains(&r));
        self.problems.iter().filter(is_open).collect()
    }
}

/// What the operator can do about `problems`.
pub(crate) fn advice(problems: &[&Problem]) -> String {
    let is_present = |risk: &Risk| problems.iter().any(|problem| problem.risk == Some(*risk));
    let names: Vec<_> = Risk::ALL.into_iter().filter(is_present).map(Risk::name).collect();
    match names.is_empty() {
        true => "fix these problems".to_owned(),
        false => format!("fix these problems, or pass --accept {}", names.join(",")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepting_one_risk_accepts_no_other() {
        let problems = vec![
            Risk::WiderAccess.problem("open".into()),
            Problem::missing("gone".into()),
            Problem::with_fix("expired".into()),
        ];
        let plan = Plan { problems, ..Plan::default() };

        let open = plan.open_problems(&["missing-records".parse().unwrap()]);

        assert_eq!(open, [&plan.problems[0], &plan.problems[2]]);
        assert_eq!(advice(&open), "fix these problems, or pass --accept wider-access");
    }
}
