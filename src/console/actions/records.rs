//! Produces a record, and copies or replays selected ones.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Action, Binding, Call, Needs, Outcome,
    form::{
        Input::{Choice, Line, Lines},
        optional, quote, required,
    },
    topics::TOPIC,
    writer::{NewRecord, Writer, Written, with_progress},
};
use crate::{
    admin::{AdminError, partitions::TopicPartition},
    cluster::{Cluster, leaders},
    layout::count,
    metadata::acls::{Operation, ResourceKind},
    query::{Query, link},
    records::{parse_hex, parse_positions, with_record},
    table::{Cell, Column::Text, whole_table},
};

const FORMATS: &[&str] = &["text", "schema", "hex", "null"];
const COPIES_MAX: usize = 200;
const COPY_BYTES_MAX: usize = 32 << 20;

pub(super) const ACTIONS: &[Action] = &[
    Action {
        name: "produce",
        title: "Produce a record",
        section: "/topics",
        needs: Needs::Topic(&[Operation::Write]),
        fields: &[
            TOPIC,
            optional("key", "Key", Line("null")),
            required("key-format", "Key format", Choice(FORMATS)),
            optional("value", "Value", Lines("")),
            required(
                "value-format",
                "Value format (schema: JSON in the latest TOPIC-value)",
                Choice(FORMATS),
            ),
            optional("headers", "Headers, one per line", Lines("name=value")),
            optional("headers-format", "Format of header values", Choice(&["text", "hex"])),
            optional("partition", "Partition", Line("by the key")),
        ],
        danger: None,
        binding: Binding::Topic,
        has_preview: false,
        command: produce_command,
        run: |call| Box::pin(produce(call)),
    },
    Action {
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
    },
];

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

fn produce_command(q: &Query) -> String {
    let headers: Vec<_> = q
        .pairs("headers")
        .unwrap_or_default()
        .iter()
        .map(|(name, value)| format!("{name}:{value}"))
        .collect();
    let (has_key, is_null) = (
        !q.get("key").is_empty() && q.get("key-format") != "null",
        q.get("value-format") == "null",
    );
    let parts = [
        (!headers.is_empty()).then(|| headers.join(",")),
        has_key.then(|| q.get("key").to_owned()),
        Some(if is_null { "NULL".to_owned() } else { q.get("value").replace(['\r', '\n'], " ") }),
    ];
    let parts: Vec<_> = parts.iter().flatten().map(|part| quote(part)).collect();
    let properties = [
        (!headers.is_empty(), "parse.headers=true"),
        (has_key, "parse.key=true"),
        (is_null, "null.marker=NULL"),
        (q.get("value-format") == "schema", "schema.registry.url=URL"),
        (q.get("key-format") == "schema", "key.schema.id=ID"),
    ];
    let properties: String = properties
        .iter()
        .filter(|(is_set, _)| *is_set)
        .map(|(_, pair)| format!(" --reader-property {pair}"))
        .collect();
    let is_inexact = q.given("partition").is_some()
        || q.get("value").contains('\n')
        || q.get("key").contains('\t')
        || q.get("headers").contains([',', ':', '\t'])
        || ["key-format", "value-format", "headers-format"].iter().any(|name| q.get(name) == "hex");
    let limit = if is_inexact {
        "# the tool takes no partition, hex, line break, or separator in a key or header\n"
    } else {
        ""
    };
    let uses_schema = ["key-format", "value-format"].iter().any(|name| q.get(name) == "schema");
    let notation = if uses_schema {
        "# the tool takes Avro's own JSON for bytes, decimals and times\n"
    } else {
        ""
    };
    format!(
        "{limit}{notation}printf '{}\\n' {} |\n  vltava console-producer --topic {}{properties}",
        vec!["%s"; parts.len()].join("\\t"),
        parts.join(" "),
        q.word("topic")
    )
}

async fn bytes_of(call: &Call<'_>, part: &str) -> Result<Option<Vec<u8>>, AdminError> {
    // Browsers send every line break as CRLF.
    let text = call.input.get(part).replace("\r\n", "\n");
    Ok(match call.input.get(&format!("{part}-format")) {
        "null" if !text.is_empty() => {
            return Err(AdminError::Usage(format!("A null {part} must be left empty.")));
        }
        "hex" => Some(parse_hex(&text).map_err(AdminError::Usage)?),
        "schema" => Some(call.encode(&format!("{}-{part}", call.input.get("topic")), text).await?),
        "text" if part == "value" || !text.is_empty() => Some(text.into_bytes()),
        _ => None,
    })
}

async fn produce(call: &mut Call<'_>) -> Result<Outcome, AdminError> {
    let (q, name) = (call.input, call.input.get("topic"));
    let (partitions, partition) = (call.seen_topic().await?.0.partitions, q.number("partition")?);
    if let Some(n) = partition.filter(|n| partitions.iter().all(|p| p.partition_index != *n)) {
        return Err(AdminError::Usage(format!("{name} has no partition {n}.")));
    }

    let mut headers = Vec::new();
    for (name, value) in q.pairs("headers")? {
        let value = match q.get("headers-format") {
            "hex" if value.trim() == "null" => None,
            "hex" => Some(parse_hex(value).map_err(AdminError::Usage)?),
            _ => Some(value.into()),
        };
        headers.push((name.trim().into(), value));
    }
    let record = NewRecord {
        topic: name.to_owned(),
        partition,
        key: bytes_of(call, "key").await?,
        value: bytes_of(call, "value").await?,
        headers,
    };

    let Written { partition, offset, .. } = Writer::new(&call.page)?.write(&[record]).await?;
    let place = [
        ("topic", name),
        ("partition", &partition.to_string()),
        ("offset", &offset.to_string()),
        ("single", "1"),
    ];
    Ok(Outcome::Done(
        format!("Produced offset {offset} of {name}-{partition}."),
        link("/messages", &place),
    ))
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
        "# for each record, if it is a line of text without headers\n\
         vltava console-consumer --topic {} --partition {partition} --offset {offset} \
         --max-messages 1 --formatter-property print.key=true |\n  \
         vltava console-producer --topic {} --reader-property parse.key=true",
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
        let read = with_record(&cluster, &leaders, &tp, *offset, |record| {
            let copy = NewRecord::copy_of(record, target)?;
            bytes += copy.size();
            if bytes > COPY_BYTES_MAX { Err("a copy may have 32 MiB".to_owned()) } else { Ok(copy) }
        });
        records.push(read.await.flatten().map_err(|why| {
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
