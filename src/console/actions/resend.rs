//! Fills the produce form from a record. A dead letter starts as a replay would write it: for its
//! original topic and partition, and without the headers about the failure.

use maud::{Markup, html};
use vltava_schema::Schema;
use vltava_search::{
    dead_letters::{self, Origin},
    text::to_escaped,
};

use super::{
    TOPIC_ID,
    draft::{PARTS, fill},
    schemas::encode_shown,
    writer::NewRecord,
};
use crate::{
    Page, Viewer,
    admin::{AdminError, partitions::TopicPartition},
    cluster::{Cluster, leaders},
    query::{Query, link},
    records::{Entry, entry_at, parse_positions, readable_topic},
    schemas::split_frame,
    worker,
};

/// With every byte escaped, it still fits a form.
const RECORD_BYTES_MAX: usize = 1 << 20;
/// In the link: JSON is wanted even if it does not determine the record.
const INEXACT: &str = "inexact";

/// `bytes` as text, if a field sends them back unchanged. `controls` are those that it keeps.
fn as_text<'a>(bytes: &'a [u8], controls: &str) -> Option<&'a str> {
    let is_lost = |c: char| c.is_control() && !controls.contains(c);
    str::from_utf8(bytes).ok().filter(|text| !text.contains(is_lost))
}

fn fill_headers(input: &mut Query, record: &NewRecord) -> Result<(), AdminError> {
    let mut escaped = String::new();
    let mut plain = Some(String::new());
    for (name, value) in &record.headers {
        let Some(name) =
            as_text(name, "").filter(|name| !name.contains('=') && name.trim() == *name)
        else {
            return Err(AdminError::Usage(format!(
                "Header {:?} cannot be edited: a name must have no =, control character or outer \
                 space. Copy the record instead.",
                String::from_utf8_lossy(name)
            )));
        };
        escaped += &format!("{name}={}\n", to_escaped(value.as_deref()));
        let text = value.as_deref().and_then(|value| as_text(value, "\t"));
        plain = plain.zip(text).map(|(lines, text)| lines + &format!("{name}={text}\n"));
    }

    match plain {
        Some(lines) => fill(input, "headers", "text", &lines),
        None => fill(input, "headers", "escaped", &escaped),
    }
    Ok(())
}

fn fill_without_schema(input: &mut Query, part: &str, bytes: &[u8]) {
    // As text, an empty key would mean null.
    let text = match part {
        "key" => as_text(bytes, "\t").filter(|text| !text.is_empty()),
        _ => as_text(bytes, "\t\n"),
    };
    match (text, bytes.try_into().map(i64::from_be_bytes)) {
        (Some(text), _) => fill(input, part, "text", text),
        (None, Ok(number)) if part == "key" => fill(input, part, "int64", &number.to_string()),
        (None, _) => fill(input, part, "hex", &hex::encode(bytes)),
    }
}

/// A decoded Protobuf message ends with the numbers of its unknown fields, which cannot be encoded.
fn without_unknown_fields(json: &str) -> String {
    const MEMBER: &str = "\"(unknown fields)\":[";
    let mut pieces = json.split(MEMBER);
    let mut kept = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let rest = piece.trim_start_matches(|c: char| c.is_ascii_digit() || c == ',');
        if rest.starts_with("]}") {
            kept.truncate(kept.trim_end_matches(',').len());
            kept.push_str(&rest[1..]);
        } else {
            kept.extend([MEMBER, piece]);
        }
    }
    kept
}

/// A key or a value under its own schema.
struct Editable {
    json: String,
    /// The id, and the name of a Protobuf message.
    schema: String,
    /// Whether it is written as the same record, unless it is edited.
    is_exact: bool,
}

impl Editable {
    fn new(schema: &Schema, id: i32, payload: &[u8], is_key: bool) -> Option<Self> {
        // Such a value is often a dead letter because it is invalid.
        if schema.format_name() == "JSON Schema" && !is_key {
            let json = as_text(payload, "\t\r\n\x7f")?.to_owned();
            return Some(Self { json, schema: id.to_string(), is_exact: true });
        }

        let json = schema.decode_short(payload).or_else(|| schema.decode(payload).ok());
        let json = json.filter(|json| !json.contains(['\r', '\n']))?;
        let message = schema.record_name(payload).filter(|_| schema.format_name() == "Protobuf");
        let mut again = encode_shown(schema, &json, message.as_deref()).ok();
        let has_unknown_fields = message.is_some() && again.is_none();
        let json = if has_unknown_fields { without_unknown_fields(&json) } else { json };

        let mut original = payload.to_vec();
        // Protobuf's fields and maps have no order. But a key with other bytes is another key.
        if message.is_some() && !is_key {
            again.iter_mut().chain([&mut original]).for_each(|bytes| bytes.sort_unstable());
        }

        let schema = message.map_or_else(|| id.to_string(), |name| format!("{id} {name}"));
        Some(Self { json, schema, is_exact: again == Some(original) })
    }
}

async fn read_entry(
    cluster: &Cluster<'_>,
    viewer: &Viewer,
    tp: &TopicPartition,
    offset: i64,
) -> Result<Entry, AdminError> {
    let leaders = leaders([&readable_topic(cluster, viewer, &tp.topic).await?]);
    let entry = entry_at(cluster, &leaders, tp, offset).await;
    entry.map_err(|why| AdminError::Usage(format!("Offset {offset} of {tp}: {why}.")))
}

/// The record that `input` names as it is to be sent, and for a dead letter what that means.
async fn read_record(
    cluster: &Cluster<'_>,
    viewer: &Viewer,
    input: &Query,
) -> Result<(NewRecord, Option<String>), AdminError> {
    let name = input.get("topic");
    let from = input.get("from");
    let invalid = |why: &str| AdminError::Usage(format!("Record {from} of {name}: {why}."));
    let Ok(&[(partition, offset)]) = parse_positions(from).as_deref() else {
        return Err(invalid("use PARTITION-OFFSET, as in 0-17"));
    };
    let in_place = |entry: &Entry, tp: &TopicPartition| {
        let copy = entry.copy(Some(&tp.topic))?;
        Ok(NewRecord { partition: Some(tp.partition), ..copy })
    };

    let tp = TopicPartition::new(name, partition);
    let entry = read_entry(cluster, viewer, &tp, offset).await?;
    let record = entry.record().ok_or_else(|| invalid("it is corrupt"))?;
    let is_empty = record.key.is_none() && record.value.is_none();
    let (copy, note) = match dead_letters::origin(&record) {
        None => (in_place(&entry, &tp), None),
        // By default a share group writes only the headers.
        Some(Origin { topic, partition: Some(partition), offset: Some(offset) }) if is_empty => {
            let tp = TopicPartition::new(topic, partition);
            let note = format!("The dead letter is empty, so this is offset {offset} of {tp}.");
            (in_place(&read_entry(cluster, viewer, &tp, offset).await?, &tp), Some(note))
        }
        Some(Origin { topic, .. }) => {
            let note = format!(
                "This dead letter from {name} goes back to {topic}, without the headers about its \
                 failure."
            );
            (entry.copy(None), Some(note))
        }
    };

    let mut copy = copy.map_err(|why: String| invalid(&why))?;
    if copy.size() > RECORD_BYTES_MAX {
        return Err(invalid("only records up to 1 MiB can be edited"));
    }

    // The form reports a topic that is hidden or missing.
    if viewer.can_see_topic(&copy.topic)
        && let Ok(target) = Box::pin(cluster.topic(&copy.topic)).await
    {
        copy.fit(target.partitions.len());
    }
    Ok((copy, note))
}

impl Page {
    /// Returns what the user should know before sending it.
    pub(super) async fn draft_from_record(
        &self,
        viewer: &Viewer,
        input: &mut Query,
    ) -> Result<Markup, AdminError> {
        let (record, note) = read_record(&Cluster::open(self).await?, viewer, input).await?;
        let same = ["topic", TOPIC_ID, "from"].map(|name| (name, input.get(name)));
        let anyway = link("/do/produce", &[&same[..], &[(INEXACT, "1")]].concat());
        let wants_json = input.given(INEXACT).is_some();

        fill_headers(input, &record)?;
        input.set("topic", &record.topic);
        input.set(TOPIC_ID, "");
        input.set("partition", &record.partition.map(|n| n.to_string()).unwrap_or_default());

        let mut inexact = Vec::new();
        for (part, bytes) in PARTS.into_iter().zip([record.key, record.value]) {
            let Some(bytes) = bytes else {
                fill(input, part, "null", "");
                continue;
            };
            let editable = self.as_editable(viewer, &record.topic, part, &bytes).await;
            inexact.extend(editable.as_ref().filter(|found| !found.is_exact).map(|_| part));
            match editable.filter(|found| found.is_exact || wants_json) {
                Some(Editable { json, schema, .. }) => {
                    fill(input, part, "schema", &json);
                    input.set(&format!("{part}-schema"), &schema);
                }
                None => fill_without_schema(input, part, &bytes),
            }
        }

        Ok(html! {
            @if let Some(note) = note { p.notice { (note) } }
            @for part in inexact { p.notice {
                "As JSON the " (part) " gets other bytes: unknown fields are lost, and a union "
                "takes its first matching branch. "
                @if !wants_json { a href=(anyway) { "Edit it as JSON anyway" } }
            } }
        })
    }

    async fn as_editable(
        &self,
        viewer: &Viewer,
        topic: &str,
        part: &str,
        bytes: &[u8],
    ) -> Option<Editable> {
        let (id, payload) = split_frame(bytes)?;
        let registry = self.registry.as_ref()?;
        let is_key = part == "key";
        if is_key && bytes.len() == size_of::<i64>() {
            let ids = Box::pin(registry.ids_of(&format!("{topic}-key"))).await;
            ids.ok().filter(|ids| ids.contains(&id))?;
        }

        let schema = Box::pin(registry.for_writing(id, viewer.registry_user())).await.ok()?;
        let payload = payload.to_vec();
        worker::run(move || Editable::new(&schema, id, &payload, is_key)).await.ok()?
    }
}
