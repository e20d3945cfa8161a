//! Resets the offsets of a group. It commits the offsets that its preview has shown, so a reset to the
//! end does not skip what has arrived since.

use std::collections::{BTreeMap, BTreeSet};

use vltava_search::{
    number::parse_grouped,
    time::{TIME_RULE, parse_time},
};

use super::{
    Action, Binding, Call, Needs, Outcome,
    form::{
        Input::{Choice, Line},
        optional, quote, required,
    },
};
use crate::{
    admin::{
        AdminError,
        groups::Committed,
        partitions::{EARLIEST, LATEST, Offsets, TopicPartition, found},
    },
    base::{ErrorCode, civil::Civil},
    layout::{count, number},
    metadata::acls::{Operation, ResourceKind},
    now_ms,
    query::{Query, link},
    table::{
        Cell,
        Column::{Number, Text},
        whole_table,
    },
};

pub(super) const ACTIONS: &[Action] = &[Action {
    name: "reset-offsets",
    title: "Reset offsets",
    section: "/groups",
    needs: Needs::Group(Operation::Read),
    fields: &[
        required("group", "Group", Line("")),
        optional("topic", "Topic, or topic:0,1", Line("all with committed offsets")),
        required("to", "To", Choice(&["earliest", "latest", "time", "offset", "shift"])),
        optional(
            "value",
            "The time, offset or shift",
            Line("2h, 2026-01-31 14:30 (UTC), 1200, -50"),
        ),
    ],
    danger: Some("The group skips records, or processes them again."),
    binding: Binding::None,
    has_preview: true,
    command,
    run: |call| Box::pin(reset(call)),
}];

fn command(q: &Query) -> String {
    let scope = q
        .given("topic")
        .map_or_else(|| " --all-topics".to_owned(), |_| q.option("--topic", "topic"));
    let amount =
        parse_grouped(q.get("value")).map_or_else(|| q.word("value"), |n: i64| n.to_string());
    let target = match q.get("to") {
        "time" => {
            let time = parse_time(q.get("value").trim(), now_ms())
                .map(|ms| Civil::from_unix_ms(ms).to_string().replace(' ', "T").replace(',', "."));
            format!("--to-datetime {}", quote(time.as_deref().unwrap_or("TIME")))
        }
        "offset" => format!("--to-offset {amount}"),
        "shift" => format!("--shift-by {amount}"),
        end => format!("--to-{end}"),
    };
    format!(
        "vltava consumer-groups --reset-offsets --group {}{scope} {target} --execute",
        q.word("group")
    )
}

async fn reset(call: &mut Call<'_>) -> Result<Outcome, AdminError> {
    let group = call.input.get("group");
    let old = call.admin.committed(group).await?;
    let Some(plan) = call.plan else { return preview(call, &old).await };
    let (planned, ids): (Vec<(String, i32, i64)>, Vec<String>) =
        serde_json::from_str(plan).map_err(|_| AdminError::usage("Preview the reset again."))?;
    let new: BTreeMap<_, _> = planned
        .into_iter()
        .map(|(topic, partition, offset)| {
            (TopicPartition { topic, partition }, Committed { offset, ..Committed::default() })
        })
        .collect();
    // A broker would commit the topics that it allows.
    for tp in new.keys() {
        call.viewer.require(Operation::Read, ResourceKind::Topic, &tp.topic)?;
    }
    if topic_ids(call, &new.keys().cloned().collect()).await? != ids {
        return Err(AdminError::usage(
            "Nothing was changed: a topic was deleted since the preview. Preview the reset again.",
        ));
    }
    call.admin.commit(group, &new).await.map_err(|e| match e.code() {
        Some(ErrorCode::UnknownMemberId | ErrorCode::RebalanceInProgress) => {
            AdminError::usage("Nothing was changed: the group has members. Stop them first.")
        }
        Some(ErrorCode::GroupIdNotFound) => {
            AdminError::usage("For a share group, use vltava share-groups --reset-offsets.")
        }
        _ => e,
    })?;
    let stored = call.admin.committed(group).await?;
    if let Some((tp, _)) =
        new.iter().find(|(tp, at)| stored.get(tp).is_none_or(|stored| stored.offset != at.offset))
    {
        return Err(AdminError::Usage(format!(
            "The offset of {tp} was overwritten at once: a consumer is running."
        )));
    }
    Ok(Outcome::Done(
        format!("Reset {} of {group}.", count(new.len(), "offset")),
        link("/group", &[("id", group)]),
    ))
}

/// Offsets mean nothing in another topic of the same name.
async fn topic_ids(
    call: &mut Call<'_>,
    all: &BTreeSet<TopicPartition>,
) -> Result<Vec<String>, AdminError> {
    let names: BTreeSet<_> = all.iter().map(|tp| tp.topic.as_str()).collect();
    let topics = call.admin.metadata(Some(&names)).await?.topics;
    let ids: BTreeMap<_, _> =
        topics.into_iter().map(|t| (t.name, t.topic_id.to_string())).collect();
    Ok(ids.into_values().collect())
}

pub(super) async fn partitions(
    call: &mut Call<'_>,
    text: &str,
) -> Result<BTreeSet<TopicPartition>, AdminError> {
    let (name, chosen) =
        text.split_once(':').map_or((text, None), |(name, list)| (name, Some(list)));
    let all: Vec<_> =
        call.topic(name).await?.partitions.iter().map(|p| p.partition_index).collect();
    let parse = |text: &str| {
        text.trim()
            .parse()
            .ok()
            .filter(|p| all.contains(p))
            .ok_or_else(|| AdminError::Usage(format!("{name} has no partition {text}.")))
    };
    let chosen =
        chosen.map_or_else(|| Ok(all.clone()), |list| list.split(',').map(parse).collect())?;
    Ok(chosen.into_iter().map(|partition| TopicPartition::new(name, partition)).collect())
}

async fn preview(
    call: &mut Call<'_>,
    old: &BTreeMap<TopicPartition, Committed>,
) -> Result<Outcome, AdminError> {
    let (to, value) = (call.input.get("to"), call.input.get("value").trim());
    let all = match call.input.given("topic") {
        Some(text) => partitions(call, text).await?,
        None if old.is_empty() => {
            return Err(AdminError::usage("The group has no committed offsets: name a topic."));
        }
        None => old.keys().cloned().collect(),
    };
    let given = match to {
        "time" => parse_time(value, now_ms()).ok_or(TIME_RULE),
        "offset" | "shift" => parse_grouped(value).ok_or("use a whole number"),
        _ => value.is_empty().then_some(0).ok_or("leave it empty"),
    };
    let given = given.map_err(|rule| {
        AdminError::Usage(format!("Invalid value \"{value}\" for {to}: {rule}."))
    })?;
    let ids = topic_ids(call, &all).await?;
    let (starts, ends) = (
        found(call.admin.offsets(&all, EARLIEST).await?)?,
        found(call.admin.offsets(&all, LATEST).await?)?,
    );
    let timed =
        if to == "time" { found(call.admin.offsets(&all, given).await?)? } else { Offsets::new() };
    let (mut rows, mut plan) = (Vec::new(), Vec::new());
    for ((tp, &start), &end) in starts.iter().zip(ends.values()) {
        let current = old.get(tp).map(|at| at.offset);
        let new = match to {
            "earliest" => start,
            "offset" => given,
            "shift" => current
                .ok_or_else(|| {
                    AdminError::Usage(format!("{tp} has no committed offset to shift."))
                })?
                .saturating_add(given),
            _ => timed.get(tp).copied().filter(|offset| *offset >= 0).unwrap_or(end),
        };
        let new = new.min(end).max(start);
        plan.push((&tp.topic, tp.partition, new));
        rows.push([
            Cell::text(tp),
            Cell::text(current.map_or_else(|| "none".to_owned(), number)),
            Cell::amount(new, number),
            Cell::amount(end - new, number),
        ]);
    }
    let shown = whole_table(
        [Text("Partition"), Number("Committed"), Number("New offset"), Number("New lag")],
        rows,
    );
    Ok(Outcome::Preview(shown, serde_json::json!([plan, ids]).to_string()))
}
