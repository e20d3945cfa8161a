//! The subjects of the built-in registry, their versions, and what has changed between those.

use maud::html;
use serde::de::DeserializeOwned;
use serde_json::Value;
use vltava_registry::{Error, Request, document::Document as Version, subject::escape};
use vltava_schema::diff;

use crate::{
    Page, Viewer,
    layout::{
        Column::{Number, Text},
        Document, LISTED_MAX, document, failure, figures, finder, more, table,
    },
    query::{Query, link},
    worker,
};

fn version_link(subject: &str, version: i32) -> String {
    link("/schemas", &[("subject", subject), ("version", &version.to_string())])
}

fn type_of(version: &Version) -> &str {
    version.format().map_or(&version.schema_type, |format| format.name())
}

impl Page {
    /// As `viewer`, so the registry applies their ACLs.
    async fn ask_registry<T: DeserializeOwned>(
        &self,
        viewer: &Viewer,
        target: &str,
    ) -> Result<T, Error> {
        self.call_registry(viewer, "GET", target, String::new()).await
    }

    pub(crate) async fn call_registry<T: DeserializeOwned>(
        &self,
        viewer: &Viewer,
        method: &str,
        target: &str,
        body: String,
    ) -> Result<T, Error> {
        let off = || {
            Error::new(
                200,
                "The schema registry is off on this node: set vltava.registry.listener.",
            )
        };
        let registry = self.own_registry.as_ref().ok_or_else(off)?;
        let mut request = Request::parse(method, target)?;
        request.body = body.into();
        let body = registry.handle(request, viewer.registry_user()).await?;
        serde_json::from_str(&body).map_err(|e| Error::new(Error::STORE, e.to_string()))
    }

    pub(crate) async fn schemas(&self, viewer: &Viewer, query: &Query) -> Document {
        let shown = match query.get("subject") {
            "" => self.subjects(viewer, query.get("find")).await,
            subject => self.subject(viewer, subject, query.parsed("version").unwrap_or(-1)).await,
        };
        shown.unwrap_or_else(|e| failure(e.status(), "Schemas", &e.message))
    }

    async fn subjects(&self, viewer: &Viewer, find: &str) -> Result<Document, Error> {
        let mut names: Vec<String> = self.ask_registry(viewer, "/subjects").await?;
        let (wanted, mut rows) = (find.to_lowercase(), Vec::new());
        names.retain(|name| name.to_lowercase().contains(&wanted));
        for name in names.iter().take(LISTED_MAX) {
            let target = format!("/subjects/{}/versions/latest", escape(name));
            let latest = self.ask_registry::<Version>(viewer, &target).await;
            rows.push(html! {
                tr {
                    td { a href=(link("/schemas", &[("subject", name)])) { (name) } }
                    @match latest {
                        Ok(latest) => {
                            td { (type_of(&latest)) } td.n { (latest.version) } td.n { (latest.id) }
                        },
                        Err(e) => td.quiet colspan="3" { (e) },
                    }
                }
            });
        }
        let columns = [Text("Subject"), Text("Type"), Number("Latest version"), Number("Id")];
        let content = html! {
            p.actions { (self.offer(viewer, &[("register-schema", "Register a schema")], &[])) }
            (finder("/schemas", find, "Subject")) (table(columns, rows)) (more(names.len()))
        };
        Ok(document("/schemas", "Schemas", None, &content))
    }

    async fn subject(&self, viewer: &Viewer, name: &str, number: i32) -> Result<Document, Error> {
        let path = format!("/subjects/{}/versions", escape(name));
        let shown: Version = self.ask_registry(viewer, &format!("{path}/{number}")).await?;
        let numbers: Vec<i32> = self.ask_registry(viewer, &path).await?;
        let config = format!("/config/{}?defaultToGlobal=true", escape(name));
        let config: Value = self.ask_registry(viewer, &config).await?;
        let before = numbers.iter().rfind(|number| **number < shown.version);
        let old: Version = match before {
            Some(number) => self.ask_registry(viewer, &format!("{path}/{number}")).await?,
            None => shown.clone(),
        };
        let new = shown.clone();
        let text = worker::run(move || {
            let (old, new) = (old.to_lines(), new.to_lines());
            html! {
                @for (mark, line) in diff::lines(&old, &new) {
                    @match mark {
                        '+' => ins { "+ " (line) },
                        '-' => del { "- " (line) },
                        _ => { "  " (line) },
                    }
                    "\n"
                }
            }
        });
        let text = text.await.map_err(|why| Error::new(Error::STORE, why))?;
        let level = config["compatibilityLevel"].as_str().unwrap_or_default();
        let facts = [
            ("Version", html! { (shown.version) }),
            ("Id", html! { (shown.id) }),
            ("Type", html! { (type_of(&shown)) }),
            ("Compatibility", html! { (level) }),
        ];
        let actions = [
            ("register-schema", "New version"),
            ("configure-subject", "Compatibility"),
            ("delete-schema", "Delete"),
        ];
        let values = [("subject", name), ("type", type_of(&shown)), ("level", level)];
        let content = html! {
            p.actions { (self.offer(viewer, &actions, &values)) }
            (figures(facts))
            p {
                "Versions:"
                @for number in numbers.iter().rev().take(LISTED_MAX) {
                    " " a href=(version_link(name, *number)) { (number) }
                }
            }
            @for (subject, number) in shown.targets() {
                p { "Refers to " a href=(version_link(&subject, number)) { (subject) } }
            }
            h2 { "Schema" @if let Some(number) = before { ", compared with version " (number) } }
            pre { (text) }
        };
        Ok(document("/schemas", name, None, &content))
    }
}
