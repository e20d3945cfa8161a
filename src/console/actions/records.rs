//! Produces a record, and copies or replays selected ones.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::mpsc,
};

use maud::html;
use vltava_client::{
    ClientError,
    producer::{Outgoing, Producer},
};

use super::{
    Action, Binding, Call, Outcome,
    form::{
        Input::{Choice, Line, Lines},
        optional, quote, required,
    },
    topics::TOPIC,
};
use crate::{
    admin::{AdminError, partitions::TopicPartition},
    base::ErrorCode,
    cluster::{Cluster, leaders},
    layout::{Column::Text, count, table},
    metadata::acls::{Operation, ResourceKind},
    query::{Query, link},
    records::{dead_letters, parse_hex, parse_positions, with_record},
};

const FORMATS: &[&str] = &["text", "schema", "hex", "null"];
const COPIES_MAX: usize = 200;
const COPY_BYTES_MAX: usize = 32 << 20;

pub(super) const ACTIONS: &[Action] = &[
    Action {
        name: "produce",
        title: "Produce a record",
        section: "/topics",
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

struct NewRecord {
    topic: String,
    partition: Option<i32>,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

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
        Some(if is_null { "NULL".to_owned() } else { q.get("value").replace("\r\n", " ") }),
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
        || ["key-format", "value-format"].iter().any(|name| q.get(name) == "hex");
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
    let headers = q
        .pairs("headers")?
        .into_iter()
        .map(|(name, value)| (name.trim().into(), Some(value.into())))
        .collect();
    let record = NewRecord {
        topic: name.to_owned(),
        partition,
        key: bytes_of(call, "key").await?,
        value: bytes_of(call, "value").await?,
        headers,
    };
    let (partition, offset) = send(call, &[record]).await?;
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

/// One after the other, so that a failure leaves a known number of them. Returns the last one's place.
async fn send(call: &mut Call<'_>, records: &[NewRecord]) -> Result<(i32, i64), AdminError> {
    let limit = (2 * COPY_BYTES_MAX).to_string();
    let properties = [
        ("bootstrap.servers", &*call.page.bootstrap),
        ("max.request.size", &limit),
        ("max.block.ms", "5000"),
        ("request.timeout.ms", "5000"),
        ("delivery.timeout.ms", "10000"),
    ];
    let properties = properties.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let (results, received) = mpsc::channel();
    let producer = Producer::with_credentials(
        &properties,
        Some(call.page.credentials.clone()),
        move |delivery, _: Vec<()>| {
            _ = results.send(
                delivery
                    .base_offset
                    .map(|offset| (delivery.partition.1, offset))
                    .map_err(ClientError::clone),
            );
        },
    );
    let (mut producer, mut last) =
        (producer.map_err(|e| AdminError::Usage(e.to_string()))?, (0, 0));
    for (sent, record) in records.iter().enumerate() {
        let headers: Vec<_> =
            record.headers.iter().map(|(name, value)| (&name[..], value.as_deref())).collect();
        let outgoing = Outgoing {
            partition: record.partition,
            timestamp: None,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers,
        };
        let taken = producer.send(&record.topic, outgoing, ()).await.map_err(|(e, ())| e);
        producer.flush().await;
        let result = taken.and_then(|()| {
            received.try_recv().map_err(|e| ClientError::TimedOut(e.to_string()))?
        });
        last = result.map_err(|e| AdminError::Refused {
            code: match e {
                ClientError::Refused { code, .. } if !code.is_retriable() => code,
                _ => ErrorCode::RequestTimedOut,
            },
            message: Some(match records.len() {
                1 => e.to_string(),
                all => format!(
                    "{}. Of the {all} records in the preview, the first {sent} were produced: \
                     leave them out when you try again. The next one was for {}.",
                    e.to_string().trim_end_matches('.'),
                    record.topic
                ),
            }),
        })?;
        let so_far = count(sent + 1, "record");
        *call.partial = Some(format!("Produced {so_far}, the last one to {}.", record.topic));
    }
    Ok(last)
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
            let origin = dead_letters::origin(record).filter(|_| target.is_none());
            let topic = target
                .or_else(|| origin.as_ref().map(|origin| &*origin.topic))
                .ok_or("it is no dead letter, so name a topic")?
                .to_owned();
            // Share groups can leave the key and the value out.
            if origin.is_some() && record.key.is_none() && record.value.is_none() {
                return Err("the dead letter is empty, so copy the original record".to_owned());
            }
            let headers = record
                .headers()
                .filter(|(name, _)| origin.is_none() || !dead_letters::is_diagnostic(name));
            let headers: Vec<_> = headers
                .take(10_001)
                .map(|(name, value)| (name.to_vec(), value.map(Vec::from)))
                .collect();
            let parts = record
                .headers()
                .flat_map(|(name, value)| [Some(name), value])
                .chain([record.key, record.value]);
            bytes += parts.flatten().map(|part| part.len() + 64).sum::<usize>();
            if bytes > COPY_BYTES_MAX || headers.len() > 10_000 {
                return Err("a copy may have 32 MiB, and 10,000 headers in a record".to_owned());
            }
            Ok(NewRecord {
                topic,
                partition: origin.and_then(|origin| origin.partition),
                key: record.key.map(Vec::from),
                value: record.value.map(Vec::from),
                headers,
            })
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
        record.partition.take_if(|n| !usize::try_from(*n).is_ok_and(|n| n < sizes[&record.topic]));
    }
    // Whoever wrote a dead letter chose its topic, so that is shown first.
    let targets = sizes.into_keys().collect::<Vec<_>>().join(", ");
    if call.plan != Some(&plan) {
        let rows = chosen.iter().zip(&records).map(|((partition, offset), record)| {
            let to = record.partition.map_or_else(|| "by the key".to_owned(), |n| n.to_string());
            html! { tr { td { (partition) "-" (offset) } td { (record.topic) } td { (to) } } }
        });
        return Ok(Outcome::Preview(
            table(["Record", "To the topic", "Partition"].map(Text), rows),
            plan,
        ));
    }
    send(call, &records).await?;
    Ok(Outcome::Done(
        format!("Copied {} to {targets}.", count(records.len(), "record")),
        link("/messages", &[("topic", &records[0].topic)]),
    ))
}
