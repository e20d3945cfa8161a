//! What `vltava backup` and `vltava restore` have a broker do. An order can outlast any request, so
//! it runs as a task, and the command polls for it by a ticket.

use std::{sync::Arc, time::Duration};

use tokio::time::{sleep, timeout};

use super::{
    Bucket, Service,
    history_driver::Expired,
    point::{Point, is_exact},
    schedule,
    status::{fork_notes, last_copies_note},
    sweep::{Keep, Swept},
    sweep_driver::named_sizes,
    writer_driver::{Trigger, Written},
};
use crate::{
    base::civil::rfc3339,
    config::tier::BACKUP_AGE,
    log::gate::Reason,
    metadata::backup::Backups,
    pb::backup::{
        Order, Report, change,
        order::{Expire, Kind, Now},
    },
    tier::points_driver::Points as _,
};

/// A request waits so long for its order.
const POLL_WAIT: Duration = Duration::from_secs(5);
const POLL_EVERY: Duration = Duration::from_millis(10);
/// Longer than another broker's round should take, and than the wait after a restart of all.
const WRITE_TIMEOUT: Duration = Duration::from_secs(300);
/// Orders that run, or whose reports nobody has fetched.
const ORDERS_MAX: usize = 16;

fn text(error: impl ToString) -> String {
    error.to_string()
}

impl Service {
    /// Carries out `order`, or begins to.
    ///
    /// # Errors
    /// The message for the operator.
    pub(crate) async fn obey(self: &Arc<Self>, order: Order) -> Result<Report, String> {
        let ticket = match order.kind.ok_or("the order is unknown to this version")? {
            Kind::Change(change) => {
                // The others are the brokers' own.
                return match change.kind {
                    Some(
                        change::Kind::Start(_)
                        | change::Kind::Begin(_)
                        | change::Kind::SkipDefects(_)
                        | change::Kind::Abort(_),
                    ) => self.host.submit(change).await.map(|()| Report::default()),
                    _ => Err("this change cannot be ordered".to_owned()),
                };
            }
            Kind::Poll(ticket) => ticket,
            Kind::Now(now) => {
                let service = Arc::clone(self);
                self.begin(async move { service.back_up_now(now).await })?
            }
            Kind::Expire(expire) => {
                let service = Arc::clone(self);
                self.begin(async move { service.expire(expire).await })?
            }
        };

        let ended = async {
            loop {
                let found = self.memory.lock().orders.get(&ticket).cloned();
                match found {
                    None => return Err("the broker has restarted: run this again".to_owned()),
                    Some(None) => sleep(POLL_EVERY).await,
                    Some(Some(report)) => return report,
                }
            }
        };
        timeout(POLL_WAIT, ended)
            .await
            .unwrap_or_else(|_| Ok(Report { ticket, ..Report::default() }))
    }

    fn begin(
        self: &Arc<Self>,
        order: impl Future<Output = Result<Report, String>> + Send + 'static,
    ) -> Result<u64, String> {
        let ticket = self.tier.entropy.u64().max(1);
        {
            let orders = &mut self.memory.lock().orders;
            if orders.len() >= ORDERS_MAX {
                orders.retain(|_, report| report.is_none());
            }
            if orders.len() >= ORDERS_MAX {
                return Err(format!("{ORDERS_MAX} backup commands are running: wait for them"));
            }
            orders.insert(ticket, None);
        }

        let service = Arc::clone(self);
        self.spawn(async move {
            let report = order.await;
            service.memory.lock().orders.insert(ticket, Some(report));
        });
        Ok(ticket)
    }

    /// Writes points until one is complete, or one has uploaded nothing.
    async fn back_up_now(self: &Arc<Self>, order: Now) -> Result<Report, String> {
        self.check_enabled(&self.host.image()).map_err(text)?;
        let mut report = Report::default();
        if let Some(point) = self.refresh().await.map_err(text)?.point {
            let number = point.header.number;
            for (key, defects) in self.audit(&point, order.verifies).await.map_err(text)? {
                let name = self.name_of(key);
                report.lines.extend(defects.first().map(|defect| {
                    format!(
                        "{name} is uploaded again. Point {number}, and perhaps earlier ones, \
                         cannot restore it: {defect}"
                    )
                }));
            }
        }

        let mut trigger = if order.rewrites { Trigger::Rewrite(None) } else { Trigger::Manual };
        let mut behind_before = usize::MAX;
        let (point, overdue) = loop {
            let written = self.write_now(trigger, WRITE_TIMEOUT).await.map_err(text)?;
            let Written { point, uploaded_bytes } = written.ok_or("no point was written")?;
            let overdue = if order.rewrites { point.overdue() } else { 0 };
            let behind = overdue + point.header.behind as usize;

            // Partitions that are offline stay behind, however much the others upload.
            let is_blocked = !point.body.doubts.is_empty() && behind >= behind_before;
            if behind == 0 || uploaded_bytes == 0 || is_blocked {
                break (point, overdue);
            }
            behind_before = behind;
            if order.rewrites {
                trigger = Trigger::Rewrite(Some(point.body.erase_before_ms));
            }
        };

        let header = &point.header;
        let (number, time) = (header.number, rfc3339(header.taken_ms));
        let kind = if is_exact(header) { "an exact" } else { "an inexact" };
        report.lines.push(format!("wrote {kind} restore point: number {number}, as of {time}"));
        report.problems = super::status::flaws(&point);
        report.problems.extend(self.check_written(&point, order.verifies).await);
        if overdue > 0 {
            report.problems.push(format!("{overdue} partitions are not rewritten: run this again"));
            report.problems.extend(point.body.doubts.iter().filter(|_| is_exact(header)).cloned());
        } else if order.rewrites {
            report.lines.push(format!(
                "to erase deleted records from the bucket, run `vltava backup expire --before \
                 {number}`"
            ));
            report.problems.extend(match self.unerased(&point).await {
                Ok(lines) => lines.iter().map(|line| format!("not erased: {line}")).collect(),
                Err(why) => vec![format!("the erasure cannot be checked: {why}")],
            });
            report.lines.extend(self.version_notes().await);
        }
        Ok(report)
    }

    /// What a restore could not read of the new `point`. With `reads`, the content of its tiered
    /// segments is checked too.
    async fn check_written(&self, point: &Point, reads: bool) -> Vec<String> {
        let bucket = Bucket(&self.tier);
        let of_tier = match bucket.tier_defects(point, reads).await {
            Ok(defects) => defects.first().map(|defect| {
                format!("it is not whole: {defect}. Put that back, or see `vltava bucket repair`")
            }),
            Err(why) => Some(format!("its tiered segments cannot be read: {why}")),
        };

        let of_chains = bucket.probe_oldest(&named_sizes(point)).await.err().map(|why| {
            format!(
                "its records cannot be read: {why}. To upload archived ones again, run `vltava \
                 backup now --verify`"
            )
        });
        of_tier.into_iter().chain(of_chains).collect()
    }

    /// For `vltava bucket clean`: the metadata and offsets of the backup before the points. With the
    /// backup off they are written again, for the tiered topics.
    pub(crate) async fn clean_superseded(&self, executes: bool) -> Result<Option<String>, String> {
        if !self.has_replaced_old_backup() || self.check_enabled(&self.host.image()).is_err() {
            return Ok(None);
        }

        let names = self.tier.superseded_objects().await.map_err(text)?;
        if executes && !names.is_empty() {
            self.tier.delete_objects("backup", &names, Reason::Cleaned).await.map_err(text)?;
        }
        let (verb, count) = (if executes { "removed" } else { "would remove" }, names.len());
        Ok((count > 0).then(|| format!("{verb} {count} objects of the backup before the points")))
    }

    async fn expire(self: &Arc<Self>, order: Expire) -> Result<Report, String> {
        let image = self.host.image();
        let bucket = Bucket(&self.tier);
        self.tier.check_deleter(image.tiers()).await.map_err(text)?;
        if Backups::of(image.tiers()).state().is_none() {
            return Err("this cluster has no restore points".to_owned());
        }
        if order.before == 0 && self.memory.lock().on_since.is_some() {
            return Err(format!("--all needs the backup to be off: remove {BACKUP_AGE} first"));
        }

        let mut numbers = bucket.numbers().await.map_err(text)?;
        if order.before > 0 {
            numbers.retain(|number| *number < order.before);
            // It is what will be left.
            let kept = bucket.point(order.before).await.map_err(|e| {
                format!("point {} cannot be kept: {e}. See `vltava restore list`", order.before)
            })?;
            // Without earlier points this only acknowledges their loss.
            if !numbers.is_empty() && !kept.is_complete() {
                return Err(format!(
                    "point {} lacks partitions or group offsets that earlier ones may have: {}. \
                     Keep a later one, once `vltava backup now` succeeds",
                    order.before,
                    super::status::flaws(&kept).join("; ")
                ));
            }
            // The earlier points may have the only intact copy of a piece, which a listing cannot
            // show.
            let reads = order.executes;
            let defects = bucket.audit(&kept.body.partitions, reads).await.map_err(text)?;
            let of_tier = bucket.tier_defects(&kept, false).await.map_err(text)?;
            if let Some(defect) = defects.values().flatten().chain(&of_tier).next() {
                return Err(format!(
                    "point {} is not whole: {defect}. Write another with `vltava backup now \
                     --verify`",
                    order.before
                ));
            }
        }
        let keep = if order.before == 0 { Keep::None } else { Keep::From(order.before) };
        // A restore may have begun during that check.
        self.host.catch_up().await?;
        self.check_unneeded(keep)?;

        let mut report = Report::default();
        let ends: Vec<_> = numbers.first().into_iter().chain(numbers.last()).copied().collect();
        let times = bucket.headers(&ends).await.into_iter();
        let times = times.map(|header| {
            header.map_or_else(|_| "an unknown time".into(), |h| rfc3339(h.taken_ms))
        });
        let history = match (&ends[..], &times.collect::<Vec<_>>()[..]) {
            ([first, last], [from, to]) => {
                format!(
                    "{} points ({first} to {last}): the history from {from} to {to}",
                    numbers.len()
                )
            }
            _ => "no point".to_owned(),
        };
        let known = self.refresh().await.map_err(text)?;
        let last_exact = known.point.as_ref().map(|point| point.header.last_exact);
        if let Some(number) = last_exact.filter(|last| order.before > 0 && numbers.contains(last)) {
            let loss = format!(
                "none of the points after {number} is exact: wait until `vltava backup now` \
                 succeeds, or pass --discard-last-exact"
            );
            if order.executes && !order.discards_last_exact {
                return Err(loss);
            }
            report.lines.extend((!order.discards_last_exact).then(|| format!("note: {loss}")));
        }
        if image.tiers().heads().values().any(|head| !head.is_backup) {
            let tier =
                "note: the tiered segments that only they name follow after file.delete.delay.ms";
            report.lines.push(tier.to_owned());
        }
        if let Some(point) = &known.point {
            let before = numbers.last().map_or(0, |last| last + 1);
            let forks = fork_notes(point, before).filter(|_| !order.executes);
            let notes = forks.chain(last_copies_note(point, &numbers));
            report.lines.extend(notes.map(|line| format!("note: {line}")));
        }
        if !order.executes {
            report.lines.push(format!("would delete {history}"));
            report.lines.push("To do that, add --execute.".to_owned());
            return Ok(report);
        }

        let is_all = order.before == 0;
        let before = if is_all { known.number + 1 } else { order.before };
        let expired = Expired { before, is_all };
        if is_all {
            bucket.delete_marker().await.map_err(text)?;
        }
        let is_recorded = bucket.put_expired(expired).await.is_ok();
        let Swept { objects, .. } = self.sweep(keep).await.map_err(text)?;
        // A full store takes an object only after the deletion.
        if !is_recorded && let Err(why) = bucket.put_expired(expired).await {
            report.lines.push(format!(
                "note: `vltava backup status` reports these points as lost until you run this \
                 again: {why}"
            ));
        }

        // So that no broker waits for those points, or advises them. The next regular one does too.
        if self.write_now(Trigger::Manual, POLL_WAIT).await.is_err() {
            self.announce(&schedule::members(&image), 0, 0).await;
        }

        let left = bucket.numbers().await.map_err(text)?;
        if let Some(number) = left.iter().find(|number| numbers.binary_search(number).is_ok()) {
            return Err(format!("point {number} is still in the bucket: run this again"));
        }
        report.lines.push(format!("deleted {history}, and {objects} objects with records"));
        report.lines.extend(self.version_notes().await);
        Ok(report)
    }
}
