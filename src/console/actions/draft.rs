//! What the produce form starts with: a record to edit and resend, or a sample of the topic's schema.

use std::time::Duration;

use maud::{Markup, html};
use tokio::time::timeout;
use vltava_registry::{document::Document, subject::escape};

use super::{schemas::registry_error, writer::NewRecord};
use crate::{
    Page, Viewer,
    admin::{AdminError, partitions::TopicPartition},
    cluster::{Cluster, leaders, unavailable},
    query::{Query, link},
    records::{decoder::hex, parse_positions, pretty, readable_topic, with_record},
    schemas::{sample::sample, split_frame},
    worker,
};

/// With every byte escaped, it still fits a form.
const RECORD_BYTES_MAX: usize = 1 << 20;
/// Text can be produced while the registry is down, so the form does not wait for it.
const REGISTRY_WITHIN: Duration = Duration::from_secs(2);
const PARTS: [&str; 2] = ["key", "value"];

/// `bytes` as text, if a field sends them back unchanged. `controls` are those that it keeps.
fn as_text<'a>(bytes: &'a [u8], controls: &str) -> Option<&'a str> {
    let is_lost = |c: char| c.is_control() && !controls.contains(c);
    str::from_utf8(bytes).ok().filter(|text| !text.contains(is_lost))
}

fn fill(input: &mut Query, part: &str, format: &str, text: &str) {
    // A key has a single line.
    let indented = if (part, format) == ("value", "schema") { pretty(text) } else { None };
    input.set(part, indented.as_deref().unwrap_or(text));
    input.set(&format!("{part}-format"), format);
}

fn fill_headers(input: &mut Query, record: &NewRecord) -> Result<(), AdminError> {
    let mut as_hex = String::new();
    let mut as_plain = Some(String::new());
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
        as_hex += &format!("{name}={}\n", value.as_deref().map_or_else(|| "null".to_owned(), hex));
        let text = value.as_deref().and_then(|value| as_text(value, "\t"));
        as_plain = as_plain.zip(text).map(|(lines, text)| lines + &format!("{name}={text}\n"));
    }

    match as_plain {
        Some(lines) => fill(input, "headers", "text", &lines),
        None => fill(input, "headers", "hex", &as_hex),
    }
    Ok(())
}

impl Page {
    /// Fills in the form, unless its link has chosen the formats.
    pub(super) async fn draft(&self, viewer: &Viewer, input: &mut Query) -> Result<(), AdminError> {
        if input.given("from").is_some() {
            return Box::pin(self.draft_from_record(viewer, input)).await;
        }

        for part in PARTS {
            if input.given(&format!("{part}-format")).is_some() {
                continue;
            }
            let Some(version) = self.latest(viewer, input.get("topic"), part).await? else {
                continue;
            };
            input.set(&format!("{part}-format"), "schema");
            if input.given(part).is_none() {
                let format = version.format().map_err(AdminError::Usage)?;
                let schema = self.compile(viewer, version).await?;
                let json = worker::run(move || sample(format, &schema)).await;
                fill(input, part, "schema", &json.map_err(AdminError::Usage)?);
            }
        }
        Ok(())
    }

    async fn draft_from_record(
        &self,
        viewer: &Viewer,
        input: &mut Query,
    ) -> Result<(), AdminError> {
        let name = input.get("topic").to_owned();
        let from = input.get("from");
        let invalid = |why: &str| AdminError::Usage(format!("Record {from} of {name}: {why}."));
        let Ok(&[(partition, offset)]) = parse_positions(from).as_deref() else {
            return Err(invalid("use PARTITION-OFFSET, as in 0-17"));
        };

        let cluster = Cluster::open(self).await?;
        let leaders = leaders([&readable_topic(&cluster, viewer, &name).await?]);
        let tp = TopicPartition::new(&name, partition);
        let read = with_record(&cluster, &leaders, &tp, offset, |record| {
            NewRecord::copy_of(record, Some(&name))
        });
        let record = read.await.flatten().map_err(|why| invalid(&why))?;
        if record.size() > RECORD_BYTES_MAX {
            return Err(invalid("only records up to 1 MiB can be edited"));
        }

        fill_headers(input, &record)?;
        input.set("partition", &partition.to_string());
        for (part, bytes) in PARTS.into_iter().zip([record.key, record.value]) {
            let Some(bytes) = bytes else {
                fill(input, part, "null", "");
                continue;
            };
            // As text, an empty key would mean null.
            let text = match part {
                "key" => as_text(&bytes, "\t").filter(|text| !text.is_empty()),
                _ => as_text(&bytes, "\t\n"),
            };
            match (self.as_latest(viewer, &name, part, &bytes).await, text) {
                (Some(json), _) => fill(input, part, "schema", &json),
                (None, Some(text)) => fill(input, part, "text", text),
                (None, None) => fill(input, part, "hex", &hex(&bytes)),
            }
        }
        Ok(())
    }

    /// Framed `bytes` as JSON, if the subject's latest schema can write that.
    async fn as_latest(
        &self,
        viewer: &Viewer,
        topic: &str,
        part: &str,
        bytes: &[u8],
    ) -> Option<String> {
        let (id, payload) = split_frame(bytes)?;
        let registry = self.registry.as_ref().filter(|registry| registry.is_own())?;
        let found = Box::pin(registry.lookup(id)).await;
        let written = registry.authorized(id, found, viewer.registry_user()).await.ok()?;

        // With another schema id, a key would be another key.
        let version = self.latest(viewer, topic, part).await.ok()?;
        let version = version.filter(|version| part == "value" || version.id == id)?;
        let latest = self.compile(viewer, version).await.ok()?;

        let payload = payload.to_vec();
        let json = worker::run(move || {
            let json = written.decode(&payload).ok()?;
            // JSON does not tell every union branch and message apart.
            let is_exact = written.encode_shown(json.as_bytes()).ok()? == payload;
            let again = latest.encode_shown(json.as_bytes()).ok()?;
            let is_same_type = latest.record_name(&again) == written.record_name(&payload);
            // Nor a string and bytes. The latest schema may only add fields at the end.
            (is_exact && is_same_type && again.starts_with(&payload)).then_some(json)
        });
        json.await.ok()?
    }

    /// The latest schema of a topic's keys or values in the built-in registry.
    async fn latest(
        &self,
        viewer: &Viewer,
        topic: &str,
        part: &str,
    ) -> Result<Option<Document>, AdminError> {
        if self.own_registry.is_none() {
            return Ok(None);
        }
        let path = format!("/subjects/{}/versions/latest", escape(&format!("{topic}-{part}")));
        let call = self.call_registry(viewer, "GET", &path, String::new());
        let late = |_| unavailable("The schema is unknown: the registry did not respond.".into());
        match timeout(REGISTRY_WITHIN, call).await.map_err(late)? {
            Err(e) if e.status() == 404 => Ok(None),
            other => other.map(Some).map_err(registry_error),
        }
    }

    pub(super) async fn current_schemas(
        &self,
        viewer: &Viewer,
        topic: &str,
    ) -> Result<Markup, AdminError> {
        let mut shown = Vec::new();
        for part in PARTS {
            let Some(version) = self.latest(viewer, topic, part).await? else { continue };
            let subject = format!("{topic}-{part}");
            let section = worker::run(move || {
                html! {
                    h2 {
                        a href=(link("/schemas", &[("subject", &subject)])) { (subject) }
                        ", version " (version.version)
                    }
                    pre { (version.to_lines()) }
                }
            });
            shown.push(section.await.map_err(AdminError::Usage)?);
        }

        Ok(html! {
            @if self.registry.as_ref().is_some_and(|registry| !registry.is_own()) { p.notice {
                "This form does not use the external schema registry. If the topic has a schema "
                "there, its consumers will fail on text."
            } }
            @for section in shown { (section) }
        })
    }
}
