//! Produces one record.
//!
//! Java's clients and librdkafka put most keys into different partitions, and a tombstone deletes
//! its key only in its own. Where they differ, the form asks for a partitioner before it writes a
//! tombstone, and can write it to both.

use serde_json::json;
use vltava_client::partitioner::{of_key, of_key_in_librdkafka};
use vltava_search::{
    number::parse_grouped,
    text::{parse_escaped, parse_hex},
};

use super::{
    Action, Binding, Call, Needs, Outcome,
    draft::PARTS,
    form::{
        Input::{Choice, Line, Lines},
        optional, quote, required,
    },
    topics::TOPIC,
    writer::{Headers, NewRecord, Writer, Written, with_progress},
};
use crate::{
    admin::AdminError,
    metadata::acls::Operation,
    query::{Query, link},
};

const FORMATS: &[&str] = &["text", "schema", "hex", "int64", "null"];
const PARTITIONERS: &[&str] = &["auto", "java", "librdkafka", "both"];

pub(super) const ACTIONS: &[Action] = &[Action {
    name: "produce",
    title: "Produce a record",
    section: "/topics",
    needs: Needs::Topic(&[Operation::Write]),
    fields: &[
        TOPIC,
        optional("key", "Key", Line("null")),
        required("key-format", "Key format", Choice(FORMATS)),
        optional("key-schema", "Schema id of the key", Line("the latest of TOPIC-key")),
        optional("value", "Value", Lines("")),
        required("value-format", "Value format (schema takes JSON)", Choice(FORMATS)),
        optional("value-schema", "Schema id of the value", Line("the latest of TOPIC-value")),
        optional("headers", "Headers, one per line", Lines("name=value")),
        optional("headers-format", "Format of header values", Choice(&["text", "escaped", "hex"])),
        optional("partition", "Partition", Line("by the key")),
        optional("partitioner", "Partitioner, without a partition", Choice(PARTITIONERS)),
    ],
    danger: None,
    binding: Binding::Topic,
    has_preview: false,
    command,
    run: |call| Box::pin(produce(call)),
}];

/// Browsers send every line break as CRLF.
fn text_of(q: &Query, part: &str) -> String {
    q.get(part).replace("\r\n", "\n")
}

/// The id, and the Protobuf message that may follow it.
fn chosen_schema<'a>(q: &'a Query, part: &str) -> Option<(&'a str, Option<&'a str>)> {
    let text = q.given(&format!("{part}-schema"))?;
    Some(text.split_once(' ').map_or((text, None), |(id, message)| (id, Some(message.trim()))))
}

fn command(q: &Query) -> String {
    let mut line = json!({ "value": null });
    let mut options = q.option("--partition", "partition");
    for part in PARTS {
        let text = text_of(q, part);
        let format = q.get(&format!("{part}-format"));
        if format == "null" || (format == "text" && part == "key" && text.is_empty()) {
            continue;
        }

        let (encoding, (schema, message)) = match format {
            "schema" => ("text", chosen_schema(q, part).unwrap_or(("latest", None))),
            other => (other, ("none", None)),
        };
        line[part] = text.into();
        line[format!("{part}Encoding")] = encoding.into();
        options += &format!(" --{part}-schema {}", quote(schema));
        options.extend(message.map(|name| format!(" --{part}-message {}", quote(name))));
    }

    let header = |(name, value): (Vec<u8>, Option<Vec<u8>>)| {
        let name = String::from_utf8_lossy(&name);
        match value.map(String::from_utf8).transpose() {
            Ok(text) => json!({ "name": name, "value": text }),
            Err(raw) => {
                json!({ "name": name, "value": hex::encode(raw.as_bytes()), "encoding": "hex" })
            }
        }
    };
    if let Some(all) = headers(q).ok().filter(|all| !all.is_empty()) {
        line["headers"] = all.into_iter().map(header).collect();
    }

    let note = match (q.given("partition"), q.get("partitioner")) {
        (None, "librdkafka" | "both") => "# the tool has Java's partitioner: add --partition\n",
        _ => "",
    };
    format!(
        "{note}printf '%s\\n' {} |\n  vltava produce {} --format jsonl{options}",
        quote(&line.to_string()),
        q.word("topic")
    )
}

fn headers(q: &Query) -> Result<Headers, AdminError> {
    let parse = |(name, value): (&str, &str)| {
        let value = match q.get("headers-format") {
            "hex" if value.trim() == "null" => Ok(None),
            "hex" => parse_hex(value).map(Some),
            "escaped" => parse_escaped(value),
            _ => Ok(Some(value.into())),
        };
        Ok((name.trim().into(), value.map_err(AdminError::Usage)?))
    };
    q.pairs("headers")?.into_iter().map(parse).collect()
}

async fn bytes_of(call: &Call<'_>, part: &str) -> Result<Option<Vec<u8>>, AdminError> {
    let q = call.input;
    let text = text_of(q, part);
    let invalid = |rule: &str| AdminError::Usage(format!("The {part} is invalid: {rule}."));
    Ok(match (q.get(&format!("{part}-format")), chosen_schema(q, part)) {
        ("null", _) if !text.is_empty() => {
            return Err(AdminError::Usage(format!("A null {part} must be left empty.")));
        }
        ("null", _) => None,
        ("schema", None) => Some(call.encode(&format!("{}-{part}", q.get("topic")), text).await?),
        ("schema", Some((id, message))) => {
            let id = id.parse().map_err(|_| invalid("its schema id must be a number"))?;
            Some(call.encode_by_id(id, message, text).await?)
        }
        (_, Some(_)) => return Err(invalid("choose the format schema, or remove its schema id")),
        ("hex", _) => Some(parse_hex(&text).map_err(AdminError::Usage)?),
        ("int64", _) => {
            let number: i64 = parse_grouped(&text).ok_or_else(|| invalid("use a whole number"))?;
            Some(number.to_be_bytes().into())
        }
        _ => (part == "value" || !text.is_empty()).then(|| text.into_bytes()),
    })
}

/// The partitions for a key, and a remark for the result. Clients disagree about them, and a
/// tombstone in another partition than its key deletes nothing.
fn place(
    partitioner: &str,
    key: &[u8],
    is_tombstone: bool,
    count: usize,
) -> Result<(Vec<i32>, String), AdminError> {
    let java = of_key(key, count);
    let librdkafka = of_key_in_librdkafka(key, count);
    let difference = format!(
        " Java's clients put this key into partition {java}, and librdkafka's (Python, .NET, kcat) \
         into {librdkafka}."
    );

    let chosen = match partitioner {
        "both" if !is_tombstone => {
            return Err(AdminError::usage(
                "Only a tombstone can go to both: choose a partitioner.",
            ));
        }
        _ if java == librdkafka => vec![java],
        "java" => vec![java],
        "librdkafka" => vec![librdkafka],
        "both" => vec![java, librdkafka],
        _ if is_tombstone => {
            return Err(AdminError::Usage(format!(
                "Nothing was produced: a tombstone deletes its key only in its own \
                 partition.{difference} Choose a partitioner, or both, or name the partition."
            )));
        }
        _ => return Ok((vec![java], difference)),
    };
    Ok((chosen, String::new()))
}

async fn produce(call: &mut Call<'_>) -> Result<Outcome, AdminError> {
    let q = call.input;
    let name = q.get("topic");
    let all = call.seen_topic().await?.0.partitions;
    let partition = q.number("partition")?;
    if let Some(n) = partition.filter(|n| all.iter().all(|p| p.partition_index != *n)) {
        return Err(AdminError::Usage(format!("{name} has no partition {n}.")));
    }

    let mut record = NewRecord {
        topic: name.to_owned(),
        partition,
        headers: headers(q)?,
        key: bytes_of(call, "key").await?,
        value: bytes_of(call, "value").await?,
    };
    let (partitions, remark) = match (&record.key, partition) {
        (Some(key), None) => place(q.get("partitioner"), key, record.value.is_none(), all.len())?,
        _ => (Vec::from_iter(partition), String::new()),
    };

    let mut writer = Writer::new(&call.page)?;
    record.partition = partitions.first().copied();
    let Written { partition, offset, .. } = writer.write(std::slice::from_ref(&record)).await?;
    let mut text = format!("Produced offset {offset} of {name}-{partition}.{remark}");

    if let Some(second) = partitions.get(1) {
        *call.partial = Some(text.clone());
        record.partition = Some(*second);
        let written = writer.write(&[record]).await.map_err(|e| with_progress(&e, &text))?;
        text += &format!(" Produced offset {} of {name}-{second}.", written.offset);
    }

    let place = [
        ("topic", name),
        ("partition", &partition.to_string()),
        ("offset", &offset.to_string()),
        ("single", "1"),
    ];
    Ok(Outcome::Done(text, link("/messages", &place)))
}
