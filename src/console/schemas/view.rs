//! The subjects of the built-in registry, their versions, and what has changed between those.

use maud::html;
use serde::de::DeserializeOwned;
use serde_json::Value;
use vltava_registry::{Error, Request, document::Document as Version, subject::escape};
use vltava_schema::diff;

use crate::{
    Page, Viewer,
    layout::{Document, document, failure, figures, finder},
    query::{Query, link},
    table::{
        Cell,
        Column::{Number, Text},
        Table,
    },
    worker,
};

const VERSIONS_LISTED: usize = 1_000;

fn version_link(subject: &str, version: i32) -> String {
    link("/schemas", &[("subject", subject), ("version", &version.to_string())])
}

fn type_of(version: &Version) -> &str {
    version.format().map_or(&version.schema_type, |format| format.name())
}

impl Page {
    /// As `viewer`, so the registry applies their ACLs.
    async fn query_registry<T: DeserializeOwned>(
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
            "" if !query.get("id").is_empty() => self.schema(viewer, query.get("id")).await,
            "" => self.subjects(viewer, query.get("find")).await,
            subject => self.subject(viewer, subject, query.parsed("version").unwrap_or(-1)).await,
        };
        shown.unwrap_or_else(|e| failure(e.status(), "Schemas", &e.message))
    }

    /// The schema that a record names, which may outlive its subjects.
    async fn schema(&self, viewer: &Viewer, id: &str) -> Result<Document, Error> {
        let shown: Version =
            self.query_registry(viewer, &format!("/schemas/ids/{}", escape(id))).await?;
        let content =
            worker::run(move || html! { p { (type_of(&shown)) } pre { (shown.to_lines()) } });
        let content = content.await.map_err(|why| Error::new(Error::STORE, why))?;
        Ok(document("/schemas", &format!("Schema {id}"), None, &content))
    }

    async fn subjects(&self, viewer: &Viewer, find: &str) -> Result<Document, Error> {
        let names: Vec<String> = self.query_registry(viewer, "/subjects").await?;
        let wanted = find.to_lowercase();
        let names = names.into_iter().filter(|name| name.to_lowercase().contains(&wanted));
        let mut rows: Vec<_> = names.map(|name| (name, [Cell::EMPTY; 3])).collect();
        let cells = |(name, latest): &(String, [Cell; 3])| {
            let [kind, version, id] = latest.clone();
            [Cell::link(name, &link("/schemas", &[("subject", name)])), kind, version, id]
        };

        // All subjects are read only if the order depends on it.
        let mut table =
            Table::new([Text("Subject"), Text("Type"), Number("Latest version"), Number("Id")]);
        let reads_all = table.is_sorted_by(&["Type", "Latest version", "Id"]);
        if !reads_all {
            table.select(&mut rows, cells);
        }
        for (name, latest) in &mut rows {
            let target = format!("/subjects/{}/versions/latest", escape(name));
            *latest = match self.query_registry::<Version>(viewer, &target).await {
                Ok(v) => [Cell::text(type_of(&v)), Cell::integer(v.version), Cell::integer(v.id)],
                Err(e) => [Cell::styled(e, "quiet"), Cell::EMPTY, Cell::EMPTY],
            };
        }
        if reads_all {
            table.select(&mut rows, cells);
        }

        let content = html! {
            p.actions { (self.offer(viewer, &[("register-schema", "Register a schema")], &[])) }
            (finder("/schemas", find, "Subject")) (table.render(rows.iter().map(cells)))
        };
        Ok(document("/schemas", "Schemas", None, &content))
    }

    async fn subject(&self, viewer: &Viewer, name: &str, number: i32) -> Result<Document, Error> {
        let path = format!("/subjects/{}/versions", escape(name));
        let shown: Version = self.query_registry(viewer, &format!("{path}/{number}")).await?;
        let numbers: Vec<i32> = self.query_registry(viewer, &path).await?;
        let config = format!("/config/{}?defaultToGlobal=true", escape(name));
        let config: Value = self.query_registry(viewer, &config).await?;
        let before = numbers.iter().rfind(|number| **number < shown.version);
        let old: Version = match before {
            Some(number) => self.query_registry(viewer, &format!("{path}/{number}")).await?,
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
                @for number in numbers.iter().rev().take(VERSIONS_LISTED) {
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
