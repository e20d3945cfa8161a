//! Orders to the brokers' backup, and the wait for a restore that they carry out.

use std::{collections::BTreeSet, time::Duration};

use futures::{Stream, StreamExt as _, stream::FuturesUnordered};
use prost::Message as _;
use tokio::time::{Instant, sleep};
use vltava_client::admin::{Admin, AdminError, partitions::address};

use crate::{
    metadata::backup::{Restore, Stage},
    net::resolver,
    pb::backup::{Change, Order, Report, Status, change, order},
    tier::{NotOwner, SKIP_DEFECTS},
    tools::output,
    wire::{
        api::metadata::DescribeClusterBroker,
        tier::{TierRequest, TierResponse, action},
    },
};

const POLL_PAUSE: Duration = Duration::from_millis(100);
/// A broker waits 5 s for its bucket.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(6);
const REPORT_EVERY: Duration = Duration::from_secs(5);
/// Longer than a failover, and than the store's retries.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);
/// In one line of progress.
const PROBLEMS_MAX: usize = 3;

type BrokerResponse = (DescribeClusterBroker, Result<TierResponse, String>);

fn text(error: impl ToString) -> String {
    error.to_string()
}

/// The responses of all live brokers to `action`, as they arrive. One that has just died or frozen
/// is still listed, and must not hold up the others. Fenced ones are reported as gaps.
pub(crate) async fn call_each(
    admin: &mut Admin,
    action: i8,
) -> Result<impl Stream<Item = BrokerResponse> + use<>, String> {
    send_to_each(admin, TierRequest { action, ..Default::default() }).await
}

/// As [`call_each`], for any `request`.
pub(super) async fn send_to_each(
    admin: &mut Admin,
    request: TierRequest,
) -> Result<impl Stream<Item = BrokerResponse> + use<>, String> {
    let limit = if request.action == action::PROBE { 2 * REQUEST_TIMEOUT } else { REQUEST_TIMEOUT };
    let brokers = output::accept(admin.all_nodes().await.map_err(text)?);
    let send = |broker: DescribeClusterBroker| {
        let mut manager = admin.manager();
        let request = request.clone();
        async move {
            // A first look-up can take longer than the limit. The request reports its failure.
            _ = resolver::resolve(&broker.host, 0).await;

            let steps = manager.steps();
            let response = async {
                let response = manager.call_node(&address(&broker)?, &request).await?;
                AdminError::check(response.error_code, response.error_message.clone())
                    .map(|()| response)
            };
            let response = match steps.within(limit, Box::pin(response)).await {
                Ok(response) => response.map_err(text),
                Err(_) => Err(format!("no response within {} s", limit.as_secs())),
            };
            (broker, response)
        }
    };
    Ok(brokers.into_iter().map(send).collect::<FuturesUnordered<_>>())
}

/// Has one broker carry out `kind`, and waits for the end.
pub(crate) async fn order(admin: &mut Admin, kind: order::Kind) -> Result<Report, String> {
    // The first that responds: an order is not repeated elsewhere, as it may have begun.
    let mut states = call_each(admin, action::STATUS).await?;
    let (mut chosen, mut failure) = (None, "the cluster has no live broker".to_owned());
    while let Some((broker, state)) = states.next().await {
        match state {
            Ok(state) if state.problem.is_empty() && !state.backup.is_empty() => {
                chosen = Some((broker, state));
                break;
            }
            Ok(state) => chosen = Some((broker, state)),
            Err(why) => failure = format!("broker {}: {why}", broker.broker_id),
        }
    }
    let (broker, state) = chosen.ok_or(failure)?;
    let address = address(&broker).map_err(text)?;
    // The response has no field for this wait, so its note is picked from the others.
    let waiting = NotOwner::Waiting.to_string();
    if matches!(kind, order::Kind::Now(_)) && state.notes.contains(&waiting) {
        output::note(&waiting);
    }

    // The broker holds each poll, which the client would report as a broker that does not respond.
    let (mut manager, mut kind) = (admin.manager().silent(), kind);
    let mut notice = Some(format!("Waiting for broker {} to finish", broker.broker_id));
    loop {
        let backup = Order { kind: Some(kind) }.encode_to_vec().into();
        let request = TierRequest { action: action::BACKUP_ORDER, backup, ..Default::default() };
        let response = manager.call_node(&address, &request).await.map_err(text)?;
        if let Err(refused) = AdminError::check(response.error_code, response.error_message.clone())
        {
            return Err(response.error_message.unwrap_or_else(|| text(refused)));
        }
        match Report::decode(response.backup).map_err(text)? {
            report @ Report { ticket: 0, .. } => return Ok(report),
            Report { ticket, .. } => kind = order::Kind::Poll(ticket),
        }
        if let Some(notice) = notice.take() {
            output::note(&notice);
        }
    }
}

pub(crate) async fn change(admin: &mut Admin, kind: change::Kind) -> Result<(), String> {
    order(admin, order::Kind::Change(Change { kind: Some(kind) })).await.map(drop)
}

/// Of the brokers that respond; at least one.
pub(super) async fn statuses(admin: &mut Admin) -> Result<Vec<Status>, String> {
    let responses: Vec<_> = call_each(admin, action::BACKUP_STATUS).await?.collect().await;
    let (mut all, mut failure) = (Vec::new(), "the cluster has no live broker".to_owned());
    for (broker, response) in responses {
        match response {
            Ok(response) => all.push(Status::decode(response.backup).map_err(text)?),
            Err(why) => failure = format!("broker {}: {why}", broker.broker_id),
        }
    }
    if all.is_empty() { Err(failure) } else { Ok(all) }
}

/// The restore that any broker knows to be unfinished, with its topics.
pub(super) fn unfinished(statuses: Vec<Status>) -> Option<(Restore, Vec<String>)> {
    let restores = statuses.into_iter().filter_map(|status| Some((status.restore?, status.topics)));
    restores
        .into_iter()
        .find(|(restore, _)| !matches!(restore.stage(), Stage::Done | Stage::Aborted))
}

/// `None` once all brokers that respond know that the restore `id` is done.
fn progress(id: u64, statuses: &[Status]) -> Result<Option<String>, String> {
    let own =
        || statuses.iter().filter_map(|s| Some((s.restore.as_ref().filter(|r| r.id == id)?, s)));
    if let Some((restore, _)) = own().find(|(restore, _)| restore.stage() == Stage::Aborted) {
        let why = if restore.failure.is_empty() { "by an operator" } else { &restore.failure };
        return Err(format!("the restore was aborted: {why}"));
    }
    if let Some((restore, _)) = own().find(|(restore, _)| !restore.failure.is_empty()) {
        return Err(format!("the restore has ended, but {}", restore.failure));
    }
    if own().filter(|(restore, _)| restore.stage() == Stage::Done).count() == statuses.len() {
        return Ok(None);
    }

    let mut blocked =
        own().filter(|(restore, s)| !restore.skips_defects && !s.restore_defect.is_empty());
    if let Some((_, status)) = blocked.next() {
        return Err(format!(
            "{}: put it back, or {SKIP_DEFECTS} or --abort",
            status.restore_defect
        ));
    }

    let mib = statuses.iter().map(|status| status.loaded_bytes).sum::<u64>() >> 20;
    let line = match own().max_by_key(|(restore, _)| restore.stage).map(|(r, s)| (r.stage(), s)) {
        Some((Stage::Claiming, _)) | None => "taking the bucket".to_owned(),
        Some((Stage::Creating, _)) => "creating topics, ACLs and group offsets".to_owned(),
        Some((_, status)) => format!("{mib} MiB copied, {} partitions left", status.loading),
    };
    Ok(Some(line))
}

/// Waits for the end of the restore `id`, and prints its progress. Returns whether any run has
/// allowed it to skip objects.
pub(super) async fn wait(admin: &mut Admin, id: u64) -> Result<bool, String> {
    let (mut last, mut changed_at, mut reported_at) =
        (String::new(), Instant::now(), Instant::now());
    loop {
        let problem = match statuses(admin).await {
            Ok(all) => {
                let Some(line) = progress(id, &all)? else {
                    return Ok(all.iter().flat_map(|s| &s.restore).any(|r| r.skips_defects));
                };
                if line != last {
                    (last, changed_at) = (line, Instant::now());
                }
                let problems = all.into_iter().map(|status| status.restore_problem);
                let problems: BTreeSet<_> = problems.filter(|why| !why.is_empty()).collect();
                problems.into_iter().take(PROBLEMS_MAX).reduce(|all, next| all + "; " + &next)
            }
            Err(why) => Some(why),
        };

        let line = problem.map_or_else(|| last.clone(), |why| format!("{last} ({why})"));
        if changed_at.elapsed() > STALL_TIMEOUT {
            return Err(format!(
                "the restore has made no progress for {} s: {line}. The brokers keep trying: see \
                 `vltava doctor`, and run this again to wait, or with --abort",
                STALL_TIMEOUT.as_secs()
            ));
        } else if reported_at.elapsed() > REPORT_EVERY {
            eprintln!("Restoring: {line}");
            reported_at = Instant::now();
        }
        sleep(POLL_PAUSE).await;
    }
}

/// `vltava restore run --abort`.
pub(crate) async fn abort(admin: &mut Admin) -> Result<String, String> {
    let (restore, _) = unfinished(statuses(admin).await?).ok_or("no restore is under way")?;
    let abort = change::Abort { restore: restore.id, failure: String::new() };
    change(admin, change::Kind::Abort(abort)).await?;
    Ok(match restore.is_whole {
        true => {
            "aborted: the unfinished topics are removed, and the points are as they were. This \
                 cluster writes no backup: restore into a newly formatted one\n"
        }
        false => "aborted: the unfinished topic is removed\n",
    }
    .to_owned())
}
