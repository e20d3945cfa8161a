//! The health of the cluster, as far as a user may see it. Synchronous.

use std::{sync::Arc, time::Duration};

use maud::{Markup, html};
use vltava_client::diagnosis::{Diagnosis, MirrorLag, Problem};

use super::Backup;
use crate::{
    Viewer,
    layout::{count, duration, figures, needs, number},
    metadata::acls::{CLUSTER, Operation, ResourceKind},
};

const FINDINGS_NEED: &str =
    "Describe and DescribeConfigs on the cluster and all topics for the findings";
const PROBLEMS_MAX: usize = 10;
/// Of one problem, of the notes, and of the inconclusive checks.
const LINES_MAX: usize = 5;

pub(crate) struct Health {
    /// With its age. `None` until a run has ended.
    pub(super) latest: Option<(Duration, Arc<Diagnosis>)>,
    pub(super) backup: Backup,
}

impl Health {
    pub(crate) const fn is_pending(&self) -> bool {
        self.latest.is_none()
    }

    /// Whether `viewer` gets the findings themselves. `topics` are all that exist now.
    pub(crate) fn is_open_to<'a>(
        &'a self,
        viewer: &Viewer,
        topics: impl Iterator<Item = &'a str>,
    ) -> bool {
        let Some((_, diagnosis)) = &self.latest else { return false };
        let reads_configs = |kind, name| viewer.may(Operation::DescribeConfigs, kind, name);
        let mut topics = topics.chain(diagnosis.topics.iter().map(String::as_str));

        viewer.is_unrestricted()
            || reads_configs(ResourceKind::Cluster, CLUSTER)
                && topics.all(|t| viewer.can_see_topic(t) && reads_configs(ResourceKind::Topic, t))
    }

    /// `is_calm`: the page itself, which is newer than the checks, has found nothing wrong.
    pub(crate) fn render(&self, is_open: bool, is_calm: bool) -> Markup {
        let verdict = ("Health", self.verdict(is_calm));
        let backup = ("Backup age", backup_age(self.backup));
        let Some((age, diagnosis)) = &self.latest else {
            return html! { #health { (figures([verdict, backup])) } };
        };

        let age = duration(age.as_secs().try_into().unwrap_or(i64::MAX));
        let has_findings = !diagnosis.problems.is_empty()
            || !diagnosis.unchecked.is_empty()
            || diagnosis.unreplicated.is_some();
        html! {
            #health {
                @match diagnosis.mirror.filter(|_| is_open) {
                    Some(lag) => (figures([verdict, backup, ("Mirror lag", mirror_lag(lag))])),
                    None => (figures([verdict, backup])),
                }
                @if is_open {
                    (findings(diagnosis))
                } @else if has_findings {
                    (needs(FINDINGS_NEED))
                }
                details {
                    summary { "Checked " (age) " ago" }
                    p.quiet { "These are the checks of " code { "vltava doctor" } "." }
                    @if is_open { (lines(&diagnosis.notes, "quiet", 2 * LINES_MAX)) }
                }
            }
        }
    }

    fn verdict(&self, is_calm: bool) -> Markup {
        let is_backed_up = match self.backup {
            Backup::Point { age_ms, limit_ms } => age_ms <= limit_ms,
            Backup::Off | Backup::NoPoint => true,
        };

        let (class, text) = match self.latest.as_ref().map(|(_, diagnosis)| diagnosis) {
            None => ("unknown", "checking…".to_owned()),
            Some(d) if !d.problems.is_empty() => ("bad", count(d.problems.len(), "problem")),
            Some(_) if !is_calm || !is_backed_up => ("bad", "needs attention".to_owned()),
            Some(d) if !d.unchecked.is_empty() => ("unknown", "not fully checked".to_owned()),
            Some(d) if d.unreplicated.is_some() => ("unknown", "not all replicated".to_owned()),
            Some(_) if self.backup == Backup::NoPoint => ("unknown", "not backed up".to_owned()),
            Some(_) => ("good", "no problem found".to_owned()),
        };
        html! { span class=(class) { (text) } }
    }
}

fn backup_age(backup: Backup) -> Markup {
    let seconds = |ms: u64| duration(ms.div_ceil(1000).try_into().unwrap_or(i64::MAX));
    html! {
        @match backup {
            Backup::Off => span.quiet { "no backup" },
            Backup::NoPoint => span.unknown { "no restore point" },
            Backup::Point { age_ms, limit_ms } => {
                @if age_ms > limit_ms {
                    span.bad { (seconds(age_ms)) ", over the limit of " (seconds(limit_ms)) }
                } @else { (seconds(age_ms)) }
            }
        }
    }
}

fn mirror_lag(lag: MirrorLag) -> Markup {
    html! {
        @match lag {
            MirrorLag::Exact(1) => "1 record",
            MirrorLag::Exact(records) => { (number(records)) " records" }
            MirrorLag::AtLeast(records) => span.unknown { "≥\u{a0}" (number(records)) " records" },
            MirrorLag::Unknown => span.unknown { "unknown" },
        }
    }
}

fn findings(diagnosis: &Diagnosis) -> Markup {
    let Diagnosis { problems, unchecked, unreplicated, .. } = diagnosis;
    html! {
        @for Problem { findings, fix } in problems.iter().take(PROBLEMS_MAX) {
            .finding { (lines(findings, "bad", LINES_MAX)) p { (fix) } }
        }
        (rest(problems.len(), PROBLEMS_MAX))
        @if let Some(Problem { findings, fix }) = unreplicated {
            .finding.unchecked { (lines(findings, "unknown", LINES_MAX)) p { (fix) } }
        }
        @if !unchecked.is_empty() {
            .finding.unchecked { (lines(unchecked, "unknown", LINES_MAX)) }
        }
    }
}

fn lines(all: &[String], class: &str, max: usize) -> Markup {
    html! {
        @for line in all.iter().take(max) { p class=(class) { (line) } }
        (rest(all.len(), max))
    }
}

fn rest(all: usize, shown: usize) -> Markup {
    html! {
        @if all > shown {
            p.quiet { "And " (all - shown) " more, which " code { "vltava doctor" } " lists." }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WELL: &str = "no problem found";

    fn render(diagnosis: Option<Diagnosis>, backup: Backup, is_calm: bool) -> String {
        let latest = diagnosis.map(|diagnosis| (Duration::ZERO, Arc::new(diagnosis)));
        Health { latest, backup }.render(true, is_calm).into_string()
    }

    #[test]
    fn the_all_clear_needs_every_check_and_a_calm_present() {
        let passed = || Some(Diagnosis::default());
        let timed_out = Diagnosis { unchecked: vec!["late".to_owned()], ..Diagnosis::default() };
        let late = Backup::Point { age_ms: 2_000, limit_ms: 1_000 };

        assert!(render(passed(), Backup::Off, true).contains(WELL));
        assert!(!render(None, Backup::Off, true).contains(WELL));
        assert!(!render(Some(timed_out), Backup::Off, true).contains(WELL));
        assert!(!render(passed(), Backup::Off, false).contains(WELL));
        assert!(!render(passed(), late, true).contains(WELL));
        assert!(!render(passed(), Backup::NoPoint, true).contains(WELL));
    }

    #[test]
    fn topics_with_a_single_replica_get_no_all_clear() {
        let problem = Problem { findings: vec!["orders".to_owned()], fix: "alter".to_owned() };
        let diagnosis = Diagnosis { unreplicated: Some(problem), ..Diagnosis::default() };
        let page = render(Some(diagnosis), Backup::Off, true);

        assert!(!page.contains(WELL) && page.contains("orders") && page.contains("alter"));
    }

    #[test]
    fn findings_are_bounded_and_stay_text() {
        let problem = Problem { findings: vec!["<b>".to_owned(); 1_000], fix: "<i>".to_owned() };
        let diagnosis = Diagnosis { problems: vec![problem; 30], ..Diagnosis::default() };
        let page = render(Some(diagnosis), Backup::Off, true);

        assert_eq!(page.matches("&lt;b&gt;").count(), PROBLEMS_MAX * LINES_MAX);
        assert!(page.contains("And 995 more") && page.contains("And 20 more"), "{page}");
        assert!(!page.contains("<i>"));
    }
}
