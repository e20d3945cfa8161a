//! What forms start with: a record to edit and resend, a sample of the topic's schema, or a subject's
//! latest version.

use std::time::Duration;

use maud::{Markup, html};
use tokio::time::timeout;
use vltava_registry::{document::Document, subject::escape};
use vltava_schema::diff;
use vltava_search::text::pretty;

use super::{Action, schemas::registry_error};
use crate::{
    Page, Viewer,
    admin::AdminError,
    cluster::unavailable,
    query::{Query, link},
    schemas::sample::sample,
    worker,
};

/// Text can be produced while the registry is down, so the form does not wait for it.
const REGISTRY_WITHIN: Duration = Duration::from_secs(2);
pub(super) const PARTS: [&str; 2] = ["key", "value"];

pub(super) fn fill(input: &mut Query, part: &str, format: &str, text: &str) {
    // A key has a single line.
    let indented = if (part, format) == ("value", "schema") { pretty(text) } else { None };
    input.set(part, indented.as_deref().unwrap_or(text));
    input.set(&format!("{part}-format"), format);
}

impl Page {
    /// Fills in the form, unless its link has chosen the formats. Returns notes for the user.
    pub(super) async fn draft(
        &self,
        viewer: &Viewer,
        action: &Action,
        input: &mut Query,
    ) -> Result<Markup, AdminError> {
        if input.given("from").is_some() {
            let notes = Box::pin(self.draft_from_record(viewer, input)).await?;
            // A dead letter has changed the topic.
            if action.lacks_binding(input) {
                self.bind(viewer, action, input).await?;
            }
            return Ok(notes);
        }

        for part in PARTS {
            if input.given(&format!("{part}-format")).is_some() {
                continue;
            }
            let subject = format!("{}-{part}", input.get("topic"));
            let Some(version) = self.latest(viewer, &subject).await? else { continue };
            input.set(&format!("{part}-format"), "schema");
            if input.given(part).is_none() {
                let format = version.format().map_err(AdminError::Usage)?;
                let schema = self.compile(viewer, version).await?;
                let json = worker::run(move || sample(format, &schema)).await;
                fill(input, part, "schema", &json.map_err(AdminError::Usage)?);
            }
        }
        Ok(Markup::default())
    }

    /// A new version starts as the latest. Registering needs no permission to read that, so the form
    /// may stay empty.
    pub(super) async fn draft_version(&self, viewer: &Viewer, input: &mut Query) {
        let Some(subject) = input.given("subject").filter(|_| input.given("schema").is_none())
        else {
            return;
        };
        let Ok(Some(version)) = self.latest(viewer, subject).await else { return };
        let Ok(format) = version.format() else { return };
        let Ok(text) = worker::run(move || diff::pretty(&version.schema)).await else { return };

        let lines =
            version.references.iter().map(|r| format!("{}={}@{}", r.name, r.subject, r.version));
        input.set("references", &lines.collect::<Vec<_>>().join("\n"));
        input.set("type", format.name());
        input.set("schema", &text);
    }

    /// The latest version of a subject in the built-in registry.
    async fn latest(&self, viewer: &Viewer, subject: &str) -> Result<Option<Document>, AdminError> {
        if self.own_registry.is_none() {
            return Ok(None);
        }
        let path = format!("/subjects/{}/versions/latest", escape(subject));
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
            let subject = format!("{topic}-{part}");
            let Some(version) = self.latest(viewer, &subject).await? else { continue };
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
                "This form uses the external schema registry only with a schema id. If the topic "
                "has a schema there, its consumers will fail on text."
            } }
            @for section in shown { (section) }
        })
    }
}
