//! Copies or replays selected records.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Action, Binding, Call, Needs, Outcome,
    form::{Input::Line, optional, required},
    topics::TOPIC,
    writer::{NewRecord, Writer, with_progress},
};
use crate::{
    admin::{AdminError, partitions::TopicPartition},
    cluster::{Cluster, leaders},
    layout::count,
    metadata::acls::{Operation, ResourceKind},
    query::{Query, link},
    records::{entry_at, parse_positions},
    table::{Cell, Column::Text, whole_table},
};

const COPIES_MAX: usize = 200;
const COPY_BYTES_MAX: usize = 32 << 20;

pub(super) const ACTIONS: &[Action] = &[Action {
    name: "copy",
    title: "Copy or replay records",
    section: "/topics",
    needs: Needs::Target,
    fields: &[
        TOPIC,
        required("records", "Records, as PARTITION-OFFSET", Line("0-17 1-4")),
        optional("target", "To the topic", Line("the one that each dead letter came from")),
    ],
    danger: None,
    binding: Binding::Topic,
    has_preview: true,
    command: copy_command,
    run: |call| Box::pin(copy(call)),
}];

/// The checkboxes of a list of records are named after their positions.
pub(super) fn with_selection(query: &Query) -> Query {
    let chosen: BTreeSet<_> =
        query.iter().filter_map(|(name, _)| parse_positions(name).ok()).flatten().collect();
    let mut query = query.clone();
    if !chosen.is_empty() {
        query.set(
            "records",
            &chosen
                .iter()
                .map(|(partition, offset)| format!("{partition}-{offset}"))
                .collect::<Vec<_>>()
                .join(" "),
        );
    }
    query
}

/// In the order of each partition.
fn selection(q: &Query) -> Result<BTreeSet<(i32, i64)>, AdminError> {
    let all = parse_positions(&q.get("records").split_whitespace().collect::<Vec<_>>().join("."))
        .ok()
        .filter(|all| (1..=COPIES_MAX).contains(&all.len()));
    all.map(BTreeSet::from_iter).ok_or_else(|| {
        AdminError::Usage(format!("Name 1 to {COPIES_MAX} records, as in 0-17 1-4."))
    })
}

/// One after the other, so that a failure leaves a known number of them.
async fn send(call: &mut Call<'_>, records: &[NewRecord]) -> Result<(), AdminError> {
    let mut writer = Writer::new(&call.page)?;
    for (sent, record) in records.iter().enumerate() {
        if let Err(e) = writer.write(std::slice::from_ref(record)).await {
            let progress = format!(
                "Of the {} in the preview, the first {sent} were produced: leave them out when \
                 you try again. The next one was for {}.",
                count(records.len(), "record"),
                record.topic
            );
            return Err(with_progress(&e, &progress));
        }
        let so_far = count(sent + 1, "record");
        *call.partial = Some(format!("Produced {so_far}, the last one to {}.", record.topic));
    }
    Ok(())
}

fn copy_command(q: &Query) -> String {
    let (partition, offset) =
        selection(q).ok().and_then(|mut all| all.pop_first()).unwrap_or_default();
    format!(
        "# for each record; this keeps all headers\n\
         vltava consume {} -p {partition} --offset {offset} -n 1 --key-as base64 \
         --value-as base64 |\n  vltava produce {} --key-schema none --value-schema none",
        q.word("topic"),
        q.word("target"),
    )
}

async fn copy(call: &mut Call<'_>) -> Result<Outcome, AdminError> {
    let (name, target, chosen) =
        (call.input.get("topic"), call.input.given("target"), selection(call.input)?);
    call.viewer.require(Operation::Read, ResourceKind::Topic, name)?;
    let (source, mut records, mut bytes) = (call.seen_topic().await?.0, Vec::new(), 0);
    let (cluster, leaders) = (Cluster::open(&call.page).await?, leaders([&source]));
    for (partition, offset) in &chosen {
        let tp = TopicPartition::new(name, *partition);
        let read = entry_at(&cluster, &leaders, &tp, *offset).await.and_then(|entry| {
            let copy = entry.copy(target)?;
            bytes += copy.size();
            if bytes > COPY_BYTES_MAX { Err("a copy may have 32 MiB".to_owned()) } else { Ok(copy) }
        });
        records.push(read.map_err(|why| {
            AdminError::Usage(format!("Nothing was copied. Offset {offset} of {tp}: {why}."))
        })?);
    }
    drop(cluster);
    let mut sizes = BTreeMap::new();
    let mut plan = source.topic_id.to_string();
    for record in &mut records {
        if !sizes.contains_key(&record.topic) {
            call.viewer.require(Operation::Write, ResourceKind::Topic, &record.topic)?;
            let target = call.topic(&record.topic).await?;
            sizes.insert(record.topic.clone(), target.partitions.len());
            plan += &format!(" {}", target.topic_id);
        }
        record.fit(sizes[&record.topic]);
    }
    // Whoever wrote a dead letter chose its topic, so that is shown first.
    let targets = sizes.into_keys().collect::<Vec<_>>().join(", ");
    if call.plan != Some(&plan) {
        let rows = chosen.iter().zip(&records).map(|((partition, offset), record)| {
            let to = record.partition.map_or_else(|| "by the key".to_owned(), |n| n.to_string());
            [format!("{partition}-{offset}"), record.topic.clone(), to].map(Cell::text)
        });
        return Ok(Outcome::Preview(
            whole_table(["Record", "To the topic", "Partition"].map(Text), rows),
            plan,
        ));
    }
    send(call, &records).await?;
    Ok(Outcome::Done(
        format!("Copied {} to {targets}.", count(records.len(), "record")),
        link("/messages", &[("topic", &records[0].topic)]),
    ))
}
