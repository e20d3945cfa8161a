//! How a check ends, and what all checks together come to.
//!
//! A check passes, and adds nothing; or it finds a problem; or it is inconclusive, and says why.
//! The all-clear needs the first of all of them. [`Check::conclude`] is the only way from a
//! request's error to the output, so no error can pass for a pass.
//!
//! The exit code tells two kinds of gaps apart. A request that failed or was denied gives 1. What is
//! merely out of reach, such as a Kafka broker or a hidden topic, gives 0 unless `--strict` is set:
//! monitoring scripts run with few permissions, on clusters that are well. Both kinds are warned of
//! on standard error, and neither is `healthy` in JSON, whose `ok` follows the exit code.

use std::{
    collections::BTreeMap,
    fmt::{Display, Write as _},
};

use serde_json::{Value, json};

use crate::{
    admin::AdminError,
    base::ErrorCode,
    client::{
        diagnosis::{Diagnosis, Problem},
        partial::Gap,
    },
};

const ALL_CLEAR: &str = "nothing is wrong";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Kind {
    /// Worth knowing, and nothing wrong.
    Note,
    /// A note on topics with a single replica, with its fix. It qualifies the all-clear.
    Unreplicated(String),
    /// With its fix.
    Problem(String),
    /// A check that should have run, and did not.
    Failed,
    /// A check that this client, or that node, is not able to run.
    OutOfReach,
}

/// A line of the output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Finding {
    pub(super) what: String,
    pub(super) kind: Kind,
}

impl Finding {
    pub(super) fn new(what: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { what: what.into(), kind: Kind::Problem(fix.into()) }
    }

    pub(super) fn note(what: impl Into<String>) -> Self {
        Self { what: what.into(), kind: Kind::Note }
    }

    pub(super) const fn unreplicated(what: String, fix: String) -> Self {
        Self { what, kind: Kind::Unreplicated(fix) }
    }

    pub(super) fn failed(subject: impl Display, why: impl Display) -> Self {
        Self { what: format!("not checked: {subject}: {why}"), kind: Kind::Failed }
    }

    pub(super) fn out_of_reach(subject: impl Display, why: impl Display) -> Self {
        Self { kind: Kind::OutOfReach, ..Self::failed(subject, why) }
    }

    pub(super) fn to_gap(&self) -> Option<Gap> {
        match self.kind {
            Kind::Failed => Some(Gap::Other(self.what.clone())),
            Kind::OutOfReach => Some(Gap::OutOfReach(self.what.clone())),
            Kind::Note | Kind::Unreplicated(_) | Kind::Problem(_) => None,
        }
    }

    pub(super) const fn is_problem(&self) -> bool {
        matches!(self.kind, Kind::Problem(_))
    }
}

/// A check that sends requests.
#[derive(Debug, Clone, Copy)]
pub(super) struct Check<'a> {
    pub(super) subject: &'a str,
    /// Its permissions.
    pub(super) needs: &'a str,
}

impl<'a> Check<'a> {
    /// One that needs Describe on the cluster.
    pub(super) const fn of(subject: &'a str) -> Self {
        Self { subject, needs: "Describe on the cluster" }
    }

    /// Returns the value of `result`, or records in `out` why there is none.
    pub(super) fn conclude<T>(
        self,
        result: Result<T, AdminError>,
        out: &mut Vec<Finding>,
    ) -> Option<T> {
        result.map_err(|error| out.push(self.gap(&error))).ok()
    }

    /// Records the findings of `result`, or why there are none.
    pub(super) fn record(
        self,
        result: Result<impl IntoIterator<Item = Finding>, AdminError>,
        out: &mut Vec<Finding>,
    ) {
        let findings = self.conclude(result, out);
        out.extend(findings.into_iter().flatten());
    }

    fn gap(self, error: &AdminError) -> Finding {
        let Self { subject, needs } = self;
        if matches!(error, AdminError::Unsupported(_)) {
            return Finding::out_of_reach(subject, error);
        }
        match error.code() {
            Some(ErrorCode::UnsupportedVersion) => Finding::out_of_reach(subject, error),
            Some(ErrorCode::ClusterAuthorizationFailed | ErrorCode::TopicAuthorizationFailed) => {
                Finding::failed(subject, format_args!("{error} (it needs {needs})"))
            }
            _ => Finding::failed(subject, error),
        }
    }
}

/// What to print, and whether to exit with 0.
#[derive(Debug)]
pub(super) struct Verdict {
    pub(super) text: String,
    pub(super) is_success: bool,
}

/// Sorts `findings` by kind. One dead broker affects every topic, so problems are grouped by fix.
pub(super) fn summarize(findings: &[Finding]) -> Diagnosis {
    let mut diagnosis = Diagnosis::default();
    let mut positions = BTreeMap::new();
    for Finding { what, kind } in findings {
        let lines = match kind {
            Kind::Note => &mut diagnosis.notes,
            Kind::Unreplicated(fix) => {
                let problem = Problem { findings: Vec::new(), fix: fix.clone() };
                &mut diagnosis.unreplicated.get_or_insert(problem).findings
            }
            Kind::Failed | Kind::OutOfReach => &mut diagnosis.unchecked,
            Kind::Problem(fix) => {
                let at = *positions.entry(fix).or_insert_with(|| {
                    diagnosis.problems.push(Problem { findings: Vec::new(), fix: fix.clone() });
                    diagnosis.problems.len() - 1
                });
                &mut diagnosis.problems[at].findings
            }
        };
        lines.push(what.clone());
    }
    diagnosis
}

pub(super) fn verdict(findings: &[Finding], is_strict: bool) -> Verdict {
    let Diagnosis { problems, unchecked, notes, unreplicated, .. } = summarize(findings);
    let mut text = String::new();
    for note in notes {
        _ = writeln!(text, "note: {note}");
    }
    if let Some(Problem { findings, fix }) = &unreplicated {
        _ = writeln!(text, "note: {}\n  fix: {fix}", findings.join("\n"));
    }
    for Problem { findings, fix } in &problems {
        _ = writeln!(text, "{}\n  fix: {fix}", findings.join("\n"));
    }
    for gap in &unchecked {
        _ = writeln!(text, "{gap}");
    }

    let summary = match (problems.is_empty(), unchecked.is_empty()) {
        (true, true) if unreplicated.is_some() => {
            format!("{ALL_CLEAR}, but one lost disk would destroy the topics above\n")
        }
        (true, true) => format!("{ALL_CLEAR}\n"),
        (true, false) => "incomplete: the checks that ran found no problem\n".to_owned(),
        (false, _) => String::new(),
    };
    let is_success = findings.iter().all(|finding| match finding.kind {
        Kind::Note | Kind::Unreplicated(_) => true,
        Kind::OutOfReach => !is_strict,
        Kind::Problem(_) | Kind::Failed => false,
    });
    Verdict { text: text + &summary, is_success }
}

pub(super) fn to_json(findings: &[Finding], verdict: &Verdict) -> Value {
    let result = if findings.iter().any(Finding::is_problem) {
        "problems"
    } else if findings.iter().all(|finding| finding.to_gap().is_none()) {
        "healthy"
    } else {
        "incomplete"
    };

    let objects = findings.iter().map(|Finding { what, kind }| {
        let (kind, fix) = match kind {
            Kind::Note => ("note", None),
            Kind::Unreplicated(fix) => ("note", Some(fix)),
            Kind::Problem(fix) => ("problem", Some(fix)),
            Kind::Failed => ("checkFailed", None),
            Kind::OutOfReach => ("outOfReach", None),
        };
        json!({ "kind": kind, "message": what, "fix": fix })
    });
    json!({ "ok": verdict.is_success, "result": result, "findings": objects.collect::<Value>() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::frame::ApiKey;

    #[test]
    fn no_error_of_a_check_gives_the_all_clear() {
        let refused = |code| AdminError::Rejected { code, message: None };
        for (error, is_success) in [
            (AdminError::Unsupported(ApiKey::VltavaTier), true),
            (refused(ErrorCode::BrokerNotAvailable), false),
            (refused(ErrorCode::ClusterAuthorizationFailed), false),
            (refused(ErrorCode::RequestTimedOut), false),
            (AdminError::usage("unreadable"), false),
        ] {
            let mut out = Vec::new();
            Check::of("it").record(Err::<Vec<Finding>, _>(error), &mut out);

            let lenient = verdict(&out, false);
            assert!(lenient.text.starts_with("not checked: it: "), "{lenient:?}");
            assert!(!lenient.text.contains(ALL_CLEAR), "{lenient:?}");
            assert_eq!(lenient.is_success, is_success, "{lenient:?}");
            assert!(!verdict(&out, true).is_success);
            assert!(out[0].to_gap().is_some());
            assert_eq!(to_json(&out, &lenient)["result"], "incomplete");
        }
    }

    #[test]
    fn a_fix_is_printed_once() {
        let all = [Finding::new("a", "f"), Finding::new("b", "g"), Finding::new("c", "f")];
        assert_eq!(verdict(&all, false).text, "a\nc\n  fix: f\nb\n  fix: g\n");
    }

    #[test]
    fn notes_and_problems_keep_their_released_form() {
        let well = verdict(&[Finding::note("n")], true);
        assert_eq!((&*well.text, well.is_success), ("note: n\nnothing is wrong\n", true));

        let ill = verdict(&[Finding::new("p", "f"), Finding::note("n")], false);
        assert_eq!((&*ill.text, ill.is_success), ("note: n\np\n  fix: f\n", false));
    }
}
