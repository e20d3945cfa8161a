//! What `vltava bucket repair` and `clean` have a leader do. An order runs in the lane of the
//! uploads, so that no upload of this leader is in flight.

use std::{sync::Arc, time::Duration};

use super::{
    Backlog,
    plan::View,
    reupload_driver::Defect,
    survey_driver::Survey,
    worker_driver::{Worker, text},
};
use crate::{
    log::gate::Reason,
    metadata::{backup::Backups, tiers::Head},
    replica::partition::local_copy::FollowerCopy,
    tier::{
        Tier, TierError,
        hold::{Hold, MAY_BE_IN_POINTS},
        rebuild::skipped,
    },
};

/// Before the retries of an order whose head another lane has replaced meanwhile.
const CONFLICT_PAUSES_MS: [u64; 4] = [50, 200, 1000, 3000];
/// A repair uploads for so long, and leaves the rest to the surveys: its request would time out.
const REUPLOAD_MS_MAX: i64 = 10_000;
/// Unknown objects can be the only copy of records.
pub(crate) const NEEDS_DISCARD: &str =
    "that loses records which this cluster lacks, so it needs --discard-records";

/// An operator's command for one partition.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Order {
    /// Writes a list that is lost, and uploads unreadable segments again. With `skips` and
    /// `executes` it gives up those that no replica has.
    Repair { skips: bool, executes: bool },
    /// Removes the unknown objects, or without `executes` only names them.
    /// Records that the log lacks go only with `discards`.
    Clean { executes: bool, discards: bool },
}

/// Lines for the operator.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    pub(crate) notes: Vec<String>,
    pub(crate) problems: Vec<String>,
}

impl Outcome {
    fn note(line: String) -> Self {
        Self { notes: vec![line], problems: Vec::new() }
    }
}

fn removal(executes: bool, names: &[String], tier: &Tier) -> String {
    let verb = if executes { "removed" } else { "would remove" };
    let last = names.last().map(|name| tier.store.url(name)).unwrap_or_default();
    format!("{verb} {} unknown objects, such as {last}", names.len())
}

impl Worker<'_> {
    pub(super) async fn obey(
        &self,
        order: Order,
        backlog: &mut Backlog,
    ) -> Result<Outcome, String> {
        for pause in CONFLICT_PAUSES_MS {
            match Box::pin(self.try_order(order, backlog)).await {
                Err(TierError::Conflict(_)) => {
                    tokio::time::sleep(Duration::from_millis(pause)).await
                }
                done => return done.map_err(text),
            }
        }
        Box::pin(self.try_order(order, backlog)).await.map_err(text)
    }

    async fn try_order(&self, order: Order, backlog: &mut Backlog) -> Result<Outcome, TierError> {
        let Some((view, head)) = self.settled(backlog).await? else {
            return Err("its leader has changed, or has yet to list its segments".into());
        };
        // A restore uploads outside this lane, so its next segment would count as unknown.
        let is_loading = Backups::of(&self.host.tiers()).loads().contains_key(&self.key);
        if head.is_restoring || is_loading {
            return Err(
                "it is being restored: wait for `vltava restore run`, or repeat that".into()
            );
        }
        let survey = self.look(&view, &head, backlog).await?;
        // The next step looks at the result.
        backlog.is_surveyed = false;
        match order {
            Order::Repair { skips, executes } => {
                Box::pin(self.repair(view, head, survey, (skips, executes), backlog)).await
            }
            Order::Clean { executes, discards } => {
                let is_allowed = discards || survey.fork.is_none();
                let mut outcome = self.clean(&view, &head, survey, executes && is_allowed).await?;
                if !is_allowed {
                    let lines = if executes { &mut outcome.problems } else { &mut outcome.notes };
                    lines.push(NEEDS_DISCARD.to_owned());
                }
                Ok(outcome)
            }
        }
    }

    async fn repair(
        &self,
        mut view: View,
        mut head: Arc<Head>,
        mut survey: Survey,
        flags: (bool, bool),
        backlog: &mut Backlog,
    ) -> Result<Outcome, TierError> {
        let mut outcome = Outcome::default();
        let deadline = self.tier.clock.now().mono.after_ms(REUPLOAD_MS_MAX);
        self.recheck(&head, true).await?;
        while survey.fork.is_none() && self.tier.clock.now().mono < deadline {
            match self.reupload(&view, &head, &survey.own, backlog).await {
                Ok(None) => break,
                Ok(Some(done)) => {
                    outcome.notes.push(format!(
                        "uploaded offsets {} to {} again",
                        done.start,
                        done.end - 1
                    ));
                }
                Err(conflict @ TierError::Conflict(_)) => return Err(conflict),
                Err(why) => {
                    outcome.problems.push(format!("failed to upload records again: {why}"));
                    break;
                }
            }
            (view, head) = self.settled(backlog).await?.ok_or("its leader has changed")?;
            self.recheck(&head, true).await?;
            survey = self.look(&view, &head, backlog).await?;
        }

        let rest = self.repair_list(&view, &head, survey, flags).await?;
        outcome.notes.extend(rest.notes);
        outcome.problems.extend(rest.problems);
        Ok(outcome)
    }

    async fn repair_list(
        &self,
        view: &View,
        head: &Head,
        survey: Survey,
        (skips, executes): (bool, bool),
    ) -> Result<Outcome, TierError> {
        let (mut outcome, is_lost) = (Outcome::default(), survey.is_list_lost());
        let defects = self.defects(&survey.own).await?;
        let (mut list, inventory) = (survey.own.list, survey.own.inventory);
        let mut has_skipped = false;
        for Defect { index, offsets: range, mut why } in defects {
            let segment = &mut list.segments[index];
            let offsets = format!("offsets {} to {}", range.start, range.end - 1);
            let is_local = range.end > view.local_start;
            let copy = self.with(move |p, _| p.follower_copy(&range)).await?;
            if let FollowerCopy::Down(id) = copy {
                why = format!("{why} (broker {id} is down, and may have them)");
            }

            if head.is_backup {
                outcome.problems.push(format!(
                    "{offsets} of its old backup cannot be read: {why}; put it back, or give up \
                     that backup with `vltava bucket clean`"
                ));
            } else if is_local {
                let fix = "the leader has yet to upload its copy: run this again";
                outcome.problems.push(format!("the bucket lacks {offsets}: {why}; {fix}"));
            } else if let FollowerCopy::On(id) = copy {
                outcome.problems.push(format!(
                    "the bucket lacks {offsets}: {why}; broker {id} may still have them: make it \
                     the leader, and run this again"
                ));
            } else if skips && executes {
                (*segment, has_skipped) = (skipped(segment, self.tier.entropy.uuid()), true);
                outcome.notes.push(format!("gave up {offsets}: {why}"));
            } else if skips {
                outcome.notes.push(format!("would give up {offsets}: {why}"));
            } else {
                let fix = "put it back, or give them up with --skip";
                outcome.problems.push(format!("{offsets} cannot be read: {why}; {fix}"));
            }
        }
        outcome.problems.extend(survey.fork.clone());
        if survey.fork.is_none() && (is_lost || has_skipped) {
            let count = list.segments.len();
            self.replace_list(view, head, inventory.sequence(), list).await?;
            self.tier.forget_bad_objects(self.key);
            outcome.notes.extend(is_lost.then(|| format!("rebuilt the list of {count} segments")));
        } else if has_skipped {
            outcome.notes.clear();
        }
        Ok(outcome)
    }

    async fn clean(
        &self,
        view: &View,
        head: &Head,
        survey: Survey,
        executes: bool,
    ) -> Result<Outcome, TierError> {
        let has_old_backup = head.is_backup && head.has_segments();
        if has_old_backup && self.tier.needs_old_backup() {
            let note = "its old backup stays until a restore point is complete";
            return Ok(Outcome::note(note.to_owned()));
        }

        let (names, mut outcome) = (&survey.unlisted.unknown, Outcome::default());
        if !names.is_empty() && self.hold(head) == Hold::Everything {
            return Err(MAY_BE_IN_POINTS.into());
        }
        let mut next = head.again();
        if has_old_backup {
            let empty = Head::empty(&head.folder, view.local_start, next.sequence);
            next = head.followed_by(empty, head.end());
            let verb = if executes { "gave up" } else { "would give up" };
            outcome.notes.push(format!("{verb} its old backup"));
        }
        if !names.is_empty() {
            let note = match &survey.fork {
                Some(_) => ". They have records that this cluster lacks",
                None => "",
            };
            outcome.notes.push(removal(executes, names, self.tier) + note);
        }
        if executes && !outcome.notes.is_empty() {
            self.check_deleter().await?;
            self.delete_fenced(view, next, &[(names, Reason::Cleaned)]).await?;
        }
        Ok(outcome)
    }

    /// Removes the objects of a partition that has no head, and whose topic is gone or unknown.
    pub(crate) async fn clean_unknown(&self, executes: bool) -> Result<String, TierError> {
        let topic = self.tier.newest_root(self.key).await.map_err(text)?.folder;
        let prefix = crate::tier::names::PartitionPrefix { topic, key: self.key };
        let names = self.tier.unlisted(&prefix, None).await.map_err(text)?;
        if executes {
            self.check_deleter().await?;
            // The controller knows better than this broker whether the topic exists.
            self.host.commit(self.key, -1, 0, None).await?;
            self.delete(&Head::empty(&prefix.topic, 0, 1), &names, Reason::Cleaned).await?;
        }
        let what = removal(executes, &names, self.tier);
        Ok(format!("{}-{} (topic id {}): {what}", prefix.topic, self.key.1, self.key.0))
    }
}
