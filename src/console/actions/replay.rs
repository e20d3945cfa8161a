//! Replays everything that a search matches.
//!
//! The preview counts the matches, and its plan fixes the offsets and the target topics. The run
//! searches those offsets again rather than keep the records, and succeeds only if the brokers have
//! acknowledged as many as were counted. It is the only action without a time limit.

use std::{collections::BTreeMap, time::Duration};

use maud::html;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use vltava_search::decoder::Decoder;

use super::{
    Action, Binding, Call, Needs, Outcome,
    form::{
        Input::{Choice, Line},
        optional, required,
    },
    topics::TOPIC,
    writer::{NewRecord, Writer, with_progress},
};
use crate::{
    admin::AdminError,
    base::ErrorCode,
    cluster::Cluster,
    layout::{count, number},
    metadata::acls::{Operation, ResourceKind},
    query::link,
    records::{
        Entry, Output,
        walk::{Selection, Span, Walk},
    },
    table::{
        Cell,
        Column::{Number, Text},
        table,
    },
};

pub(super) const NAME: &str = "replay";
/// Below the limit of a page.
const COUNT_WITHIN: Duration = Duration::from_secs(18);
/// What is in flight at a time, and so in doubt after a failure.
const ROUND_RECORDS: usize = 500;
const ROUND_BYTES: usize = 256 << 10;

pub(super) const ACTIONS: &[Action] = &[
    Action {
        name: NAME,
        title: "Replay all matches",
        section: "/topics",
        needs: Needs::Target,
        fields: &[
            TOPIC,
            optional("target", "To the topic", Line("the one that each dead letter came from")),
            optional("find", "Find", Line("all records")),
            optional("as", "As", Choice(&["text", "json", "hex"])),
            optional("exception", "Exception of the dead letters", Line("any")),
            optional("undecodable", "Undecodable records", Choice(&["fail", "skip"])),
            optional("partition", "Partition, or a range", Line("all")),
            optional("time", "From time (UTC)", Line("the start")),
            optional("until", "To time (UTC)", Line("the end")),
            optional("offset", "From offset", Line("the start")),
            optional("key-as", "Key decoder for the search", Choice(Decoder::NAMES)),
            optional("value-as", "Value decoder for the search", Choice(Decoder::NAMES)),
        ],
        danger: None,
        binding: Binding::Topic,
        has_preview: true,
        command: |_| String::new(),
        run: |call| Box::pin(replay(call)),
    },
    Action {
        name: "stop-replay",
        title: "Stop a replay",
        section: "/topics",
        needs: Needs::Target,
        fields: &[required("replay", "Replay", Line(""))],
        danger: None,
        binding: Binding::None,
        has_preview: false,
        command: |_| String::new(),
        run: |call| Box::pin(std::future::ready(stop(call))),
    },
];

#[derive(Serialize, Deserialize)]
struct Plan {
    spans: Vec<Span>,
    targets: BTreeMap<String, Target>,
    records: usize,
}

#[derive(Serialize, Deserialize)]
struct Target {
    id: String,
    partitions: usize,
    records: usize,
}

fn stop(call: &Call<'_>) -> Result<Outcome, AdminError> {
    let ticket = call.input.get("replay");
    let pending = call.node.tickets.find(NAME, ticket, &call.viewer.principal);
    let unknown = || AdminError::Usage(format!("You have no replay {ticket} on this node."));
    pending.ok_or_else(unknown)?.request_stop();

    let text = "The replay was told to stop. Its result says what it has written.";
    Ok(Outcome::Done(text.to_owned(), super::result_link(NAME, ticket)))
}

async fn replay(call: &mut Call<'_>) -> Result<Outcome, AdminError> {
    call.viewer.require(Operation::Read, ResourceKind::Topic, call.input.get("topic"))?;
    let selection = Selection::new(call.seen_topic().await?.0, call.input)?;
    if let Some(plan) = call.plan {
        let plan =
            serde_json::from_str(plan).map_err(|_| AdminError::usage("Preview it again."))?;
        return Box::pin(run(call, selection, &plan)).await;
    }

    let why = match timeout(COUNT_WITHIN, Box::pin(preview(call, selection))).await {
        Ok(Err(e)) if e.code() == Some(ErrorCode::BrokerNotAvailable) => e.to_string(),
        Ok(outcome) => return outcome,
        Err(_) => format!(
            "Counting takes over {} s: choose fewer partitions, or a later time or offset.",
            COUNT_WITHIN.as_secs()
        ),
    };
    Err(AdminError::Usage(format!("The number of matches is unknown. {why}")))
}

fn copy_of(call: &Call<'_>, partition: i32, entry: &Entry) -> Result<NewRecord, AdminError> {
    entry.copy(call.input.given("target")).map_err(|why| {
        AdminError::Usage(format!("Offset {} of partition {partition}: {why}.", entry.offset))
    })
}

async fn look_up(call: &mut Call<'_>, name: &str) -> Result<Target, AdminError> {
    call.viewer.require(Operation::Write, ResourceKind::Topic, name)?;
    let topic = call.topic(name).await?;
    Ok(Target { id: topic.topic_id.to_string(), partitions: topic.partitions.len(), records: 0 })
}

async fn preview(call: &mut Call<'_>, selection: Selection) -> Result<Outcome, AdminError> {
    // After the last stable offset, a transaction could end between the count and the run.
    let mut spans = selection.spans(&Cluster::open(&call.page).await?).await?;
    let mut unstable = 0;
    for Span { offsets, stable_end, .. } in &mut spans {
        let end = offsets.end.min(*stable_end).max(offsets.start);
        unstable += offsets.end - end;
        offsets.end = end;
    }

    let mut walk = Walk::new(call.node, selection, &spans, Output::Committed)?;
    let mut plan = Plan { spans, targets: BTreeMap::new(), records: 0 };
    while let Some(matches) = Box::pin(walk.step(call.node, &call.page, call.viewer)).await? {
        for (partition, entry) in &matches.entries {
            let name = copy_of(call, *partition, entry)?.topic;
            let target = match plan.targets.remove(&name) {
                Some(known) => known,
                None => look_up(call, &name).await?,
            };
            plan.targets.insert(name, Target { records: target.records + 1, ..target });
            plan.records += 1;
            // This thread also serves Kafka clients.
            tokio::task::coop::consume_budget().await;
        }
    }

    let skipped = (walk.skipped() > 0).then(|| {
        format!(" It skips {} that the search could not decode.", count(walk.skipped(), "record"))
    });
    if plan.records == 0 {
        let none = "No committed record before the last stable offset matches.".to_owned();
        return Err(AdminError::Usage(none + &skipped.unwrap_or_default()));
    }

    let mut offline = Vec::new();
    for name in plan.targets.keys() {
        let topic = call.topic(name).await?;
        let leaderless = topic.partitions.iter().filter(|p| p.leader_id < 0);
        offline.extend(leaderless.map(|p| format!("{name}-{}", p.partition_index)));
    }

    let targets = table([Text("To the topic"), Number("Records")], &plan.targets, |(name, to)| {
        [Cell::text(name), Cell::integer(to.records)]
    });
    let shown = html! {
        p {
            "This replays " b { (count(plan.records, "committed record")) }
            ", and none that arrive from now on."
        }
        @if let Some(text) = skipped { p.notice { (text) } }
        @if let Some(first) = offline.first() { p.notice {
            "The target has " (count(offline.len(), "offline partition")) ", such as " (first)
            ". A record for one stops the replay midway, and a second replay duplicates the others."
        } }
        @if unstable > 0 { p.notice {
            "A transaction is open: the last " (number(unstable)) " offsets are left out."
        } }
        (targets)
    };
    Ok(Outcome::Preview(shown, serde_json::json!(plan).to_string()))
}

/// A replay that is writing.
struct Replay<'a> {
    plan: &'a Plan,
    writer: Writer,
    position: Position,
}

/// How far a replay is, in partitions and offsets of the topic that it reads.
#[derive(Default)]
struct Position {
    /// Up to here, all matches are written.
    settled: Option<(i32, i64)>,
    /// The matches after that which were sent in a round that has failed.
    in_doubt: Vec<(i32, i64)>,
}

async fn run(
    call: &mut Call<'_>,
    selection: Selection,
    plan: &Plan,
) -> Result<Outcome, AdminError> {
    require_targets(call, plan).await?;
    let walk = Walk::new(call.node, selection, &plan.spans, Output::Committed)?;
    let mut replay =
        Replay { plan, writer: Writer::new(&call.page)?, position: Position::default() };
    let names: Vec<_> = plan.targets.keys().map(String::as_str).collect();

    if let Err(e) = Box::pin(replay.write_all(call, walk)).await {
        let progress = replay.describe(&names.join(", "));
        *call.partial = (replay.writer.acknowledged > 0).then(|| progress.clone());
        return Err(with_progress(&e, &progress));
    }
    Ok(Outcome::Done(
        format!("Replayed {} to {}.", count(plan.records, "record"), names.join(", ")),
        link("/messages", &[("topic", names.first().copied().unwrap_or_default())]),
    ))
}

async fn require_targets(call: &mut Call<'_>, plan: &Plan) -> Result<(), AdminError> {
    for (name, target) in &plan.targets {
        if look_up(call, name).await?.id != target.id {
            return Err(AdminError::Usage(format!("{name} was deleted since the preview.")));
        }
    }
    Ok(())
}

impl Replay<'_> {
    async fn write_all(&mut self, call: &mut Call<'_>, mut walk: Walk) -> Result<(), AdminError> {
        let changed = || AdminError::usage("The matches have changed since they were counted.");
        self.report(call)?;
        while let Some(matches) = Box::pin(walk.step(call.node, &call.page, call.viewer)).await? {
            self.report(call)?;
            if self.writer.acknowledged + matches.entries.len() > self.plan.records {
                return Err(changed());
            }

            let mut round = Vec::new();
            let mut bytes = 0;
            for (index, (partition, entry)) in matches.entries.iter().enumerate() {
                let mut record = copy_of(call, *partition, entry)?;
                record.fit(self.plan.targets.get(&record.topic).ok_or_else(changed)?.partitions);
                bytes += record.size();
                round.push(record);

                let is_last = index + 1 == matches.entries.len();
                if is_last || round.len() == ROUND_RECORDS || bytes >= ROUND_BYTES {
                    let sources = &matches.entries[index + 1 - round.len()..=index];
                    self.write(call, &round, sources).await?;
                    self.report(call)?;
                    round.clear();
                    bytes = 0;
                }
            }
        }
        if self.writer.acknowledged == self.plan.records { Ok(()) } else { Err(changed()) }
    }

    async fn write(
        &mut self,
        call: &mut Call<'_>,
        round: &[NewRecord],
        sources: &[(i32, Entry)],
    ) -> Result<(), AdminError> {
        require_targets(call, self.plan).await?;
        self.position.in_doubt = sources.iter().map(|(p, entry)| (*p, entry.offset)).collect();
        self.writer.write(round).await?;
        self.position = Position { settled: self.position.in_doubt.pop(), in_doubt: Vec::new() };
        Ok(())
    }

    /// Fails if the user has stopped the replay before its last record.
    fn report(&self, call: &Call<'_>) -> Result<(), AdminError> {
        let Some(runner) = call.runner else { return Ok(()) };
        runner.report(self.writer.acknowledged, self.plan.records);
        match runner.is_stop_requested() && self.writer.acknowledged < self.plan.records {
            true => Err(AdminError::usage("You have stopped it.")),
            false => Ok(()),
        }
    }

    fn describe(&self, targets: &str) -> String {
        format!(
            "The replay is incomplete: {} of {} records were written to {targets}.{}",
            self.writer.acknowledged,
            self.plan.records,
            self.position.describe(&self.plan.spans)
        )
    }
}

impl Position {
    fn describe(&self, spans: &[Span]) -> String {
        let mut text = String::new();
        if let Some((partition, offset)) = self.settled {
            text += &format!(
                " It has finished partition {partition} up to offset {offset}, and all lower \
                 partitions."
            );
        }

        let first_span = spans.iter().find(|span| !span.offsets.is_empty());
        let start = first_span.map(|span| (span.partition, span.offsets.start));
        let unfinished = start.filter(|_| self.settled.is_none());
        if let Some((partition, offset)) = self.in_doubt.first().copied().or(unfinished) {
            text += &format!(" It stopped at offset {offset} of partition {partition}.");
        }

        if let Some((partition, offset)) = self.in_doubt.last() {
            text += &format!(
                " From there to offset {offset} of partition {partition}, it is unknown which \
                 matches were written; the count includes those that were acknowledged."
            );
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incomplete_replay_names_where_it_stopped() {
        let span = |partition, offsets| Span { partition, offsets, stable_end: 900 };
        let spans = [span(0, 4..4), span(1, 7..900), span(2, 0..900)];
        let describe = |settled, in_doubt| Position { settled, in_doubt }.describe(&spans);

        assert_eq!(describe(None, vec![]), " It stopped at offset 7 of partition 1.");
        let in_first_round = describe(None, vec![(1, 9), (1, 10), (2, 30)]);
        let range =
            " It stopped at offset 9 of partition 1. From there to offset 30 of partition 2";
        assert!(in_first_round.starts_with(range), "{in_first_round}");

        let finished = " It has finished partition 1 up to offset 506, and all lower partitions.";
        assert_eq!(describe(Some((1, 506)), vec![]), finished);
        let later = describe(Some((1, 506)), vec![(1, 510), (1, 800)]);
        assert!(later.starts_with(&format!("{finished} It stopped at offset 510 ")), "{later}");
    }
}
