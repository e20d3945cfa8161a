//! Changes in the built-in registry, which authorizes and audits them as the user's.

use std::collections::BTreeMap;

use maud::html;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use vltava_registry::{
    document::{Document, Reference},
    subject::escape,
};
use vltava_schema::{SOURCES_MAX, Schema, frame};
use vltava_search::Missing;

use super::{
    Action, Binding, Call, Needs, Outcome,
    form::{
        Field,
        Input::{Choice, Line, Lines},
        optional, quote, required,
    },
};
use crate::{
    Page, Viewer,
    admin::AdminError,
    base::ErrorCode,
    metadata::acls::Operation,
    query::{Query, href, link},
    worker,
};

const SUBJECT: Field = required("subject", "Subject", Line("orders-value"));

pub(super) const ACTIONS: &[Action] = &[
    Action {
        name: "register-schema",
        title: "Register a schema",
        section: "/schemas",
        needs: Needs::Subject(Operation::Write),
        fields: &[
            SUBJECT,
            required("type", "Type", Choice(&["AVRO", "PROTOBUF", "JSON"])),
            required("schema", "Schema", Lines("")),
            optional("references", "References, one per line", Lines("NAME=SUBJECT@VERSION")),
        ],
        danger: None,
        binding: Binding::None,
        has_preview: false,
        command: register_command,
        run: |call| Box::pin(register(call)),
    },
    Action {
        name: "configure-subject",
        title: "Set the compatibility",
        section: "/schemas",
        needs: Needs::Subject(Operation::AlterConfigs),
        fields: &[SUBJECT, required("level", "Level", Choice(&vltava_registry::LEVELS))],
        danger: None,
        binding: Binding::None,
        has_preview: false,
        command: |q| {
            format!(
                "vltava schemas config {} --compatibility {}",
                q.word("subject"),
                q.get("level")
            )
        },
        run: |call| Box::pin(configure(call)),
    },
    Action {
        name: "delete-schema",
        title: "Delete schemas",
        section: "/schemas",
        needs: Needs::Subject(Operation::Delete),
        fields: &[SUBJECT, optional("version", "Version", Line("all"))],
        danger: Some("Producers can no longer look them up. Records stay readable."),
        binding: Binding::None,
        has_preview: true,
        command: |q| {
            format!("vltava schemas delete {}{}", q.word("subject"), q.option("", "version"))
        },
        run: |call| Box::pin(delete(call)),
    },
];

pub(super) fn registry_error(error: vltava_registry::Error) -> AdminError {
    let code = match error.status() {
        403 => ErrorCode::TopicAuthorizationFailed,
        500.. => ErrorCode::RequestTimedOut,
        _ => ErrorCode::InvalidRequest,
    };
    AdminError::Rejected { code, message: Some(error.message) }
}

impl Page {
    async fn version(
        &self,
        viewer: &Viewer,
        subject: &str,
        number: i32,
    ) -> Result<Document, AdminError> {
        let path = format!("/subjects/{}/versions/{number}", escape(subject));
        self.call_registry(viewer, "GET", &path, String::new()).await.map_err(registry_error)
    }

    /// `root` with all that it refers to.
    pub(super) async fn compile(
        &self,
        viewer: &Viewer,
        root: Document,
    ) -> Result<Schema, AdminError> {
        let mut known = BTreeMap::new();
        let mut left: Vec<_> = root.targets().collect();
        while let Some(target) = left.pop().filter(|_| known.len() <= SOURCES_MAX) {
            let found = self.version(viewer, &target.0, target.1).await?;
            left.extend(found.targets().filter(|next| !known.contains_key(next)));
            known.insert(target, found);
        }

        let id = root.id;
        let compiled = worker::run(move || {
            root.compile(|subject, number| {
                let found = known.get(&(subject.to_owned(), number)).cloned();
                found.ok_or_else(|| "it has too many references".to_owned())
            })
        });
        compiled
            .await
            .flatten()
            .map_err(|why| AdminError::Usage(format!("Schema {id} cannot be used: {why}.")))
    }
}

impl Call<'_> {
    async fn registry<T: DeserializeOwned>(
        &self,
        method: &str,
        path: String,
        body: String,
    ) -> Result<T, AdminError> {
        self.page.call_registry(self.viewer, method, &path, body).await.map_err(registry_error)
    }

    /// `json` in the latest schema of `subject`, after that schema's id.
    pub(super) async fn encode(&self, subject: &str, json: String) -> Result<Vec<u8>, AdminError> {
        let root = self.page.version(self.viewer, subject, -1).await?;
        root.check_no_transform()
            .map_err(|why| AdminError::Usage(format!("Nothing was produced: {why}.")))?;

        let id = root.id;
        let schema = self.page.compile(self.viewer, root).await?;
        let encoded =
            worker::run(move || Ok(frame::join(id, &schema.encode_shown(json.as_bytes(), None)?)));
        encoded.await.flatten().map_err(|why| {
            AdminError::Usage(format!("The record does not match {subject}: {why}."))
        })
    }

    /// The same in schema `id` of the registry that decodes records.
    pub(super) async fn encode_by_id(
        &self,
        id: i32,
        message: Option<&str>,
        json: String,
    ) -> Result<Vec<u8>, AdminError> {
        let unusable = |why: &str| AdminError::Usage(format!("Schema {id} cannot be used: {why}"));
        let registry =
            self.node.registry.as_ref().ok_or_else(|| unusable("there is no registry."))?;
        let schema = match Box::pin(registry.for_writing(id, self.viewer.registry_user())).await {
            Ok(schema) => schema,
            Err(Missing::Unknown) => return Err(unusable("the registry does not have it.")),
            Err(Missing::Invalid(why) | Missing::Unavailable(why)) => return Err(unusable(&why)),
        };

        let message = message.map(str::to_owned);
        let payload = worker::run(move || encode_shown(&schema, &json, message.as_deref())).await;
        payload.flatten().map(|payload| frame::join(id, &payload)).map_err(|why| {
            AdminError::Usage(format!("The record does not match schema {id}: {why}."))
        })
    }
}

pub(super) fn encode_shown(
    schema: &Schema,
    json: &str,
    message: Option<&str>,
) -> Result<Vec<u8>, String> {
    match message {
        Some(name) if schema.format_name() != "Protobuf" => {
            Err(format!("only Protobuf has messages, so remove {name} after the id"))
        }
        _ => schema.encode_shown(json.as_bytes(), message),
    }
}

fn register_command(q: &Query) -> String {
    let references: String = q
        .get("references")
        .split_whitespace()
        .map(|line| format!(" --reference {}", quote(line)))
        .collect();
    format!(
        "vltava schemas register {} FILE --type {}{references}",
        q.word("subject"),
        q.get("type")
    )
}

async fn register(call: &mut Call<'_>) -> Result<Outcome, AdminError> {
    let (q, subject) = (call.input, call.input.get("subject").trim());
    let references = q
        .get("references")
        .split_whitespace()
        .map(str::parse::<Reference>)
        .collect::<Result<_, _>>()
        .map_err(AdminError::Usage)?;
    let body = Document {
        schema: q.get("schema").to_owned(),
        schema_type: q.get("type").to_owned(),
        references,
        ..Document::default()
    };
    let done: Document = call
        .registry("POST", format!("/subjects/{}/versions", escape(subject)), body.to_json())
        .await?;
    Ok(Outcome::Done(
        format!("Schema {} is registered under {subject}.", done.id),
        link("/schemas", &[("subject", subject)]),
    ))
}

async fn configure(call: &mut Call<'_>) -> Result<Outcome, AdminError> {
    let (subject, level) = (call.input.get("subject"), call.input.get("level"));
    call.registry::<Value>(
        "PUT",
        format!("/config/{}", escape(subject)),
        json!({ "compatibility": level }).to_string(),
    )
    .await?;
    Ok(Outcome::Done(
        format!("The compatibility of {subject} is {level}."),
        link("/schemas", &[("subject", subject)]),
    ))
}

async fn delete(call: &mut Call<'_>) -> Result<Outcome, AdminError> {
    let (subject, version) = (call.input.get("subject"), call.input.number::<i32>("version")?);
    let of_subject = format!("/subjects/{}", escape(subject));
    let mut numbers: Vec<i32> =
        call.registry("GET", format!("{of_subject}/versions"), String::new()).await?;
    numbers.retain(|number| version.is_none_or(|wanted| wanted == *number));

    // With its id, a version is not mistaken for a later one with its number.
    let Some(&newest) = numbers.last() else {
        return Err(AdminError::Usage(format!("{subject} has no such version.")));
    };
    // Deleting needs no right to read, so the id may be unknown.
    let id = call.page.version(call.viewer, subject, newest).await.ok().map(|version| version.id);
    let is_as_planned = |plan: &str| {
        serde_json::from_str::<(Vec<i32>, Option<i32>)>(plan).is_ok_and(|(planned, planned_id)| {
            planned == numbers && planned_id.zip(id).is_none_or(|(then, now)| then == now)
        })
    };
    match call.plan {
        None => {
            let shown =
                html! { p { "This deletes version(s) " (json!(numbers)) " of " (subject) "." } };
            return Ok(Outcome::Preview(shown, json!([numbers, id]).to_string()));
        }
        Some(plan) if !is_as_planned(plan) => {
            return Err(AdminError::Usage(format!(
                "Nothing was changed: the versions of {subject} have changed since the preview. \
                 Preview it again."
            )));
        }
        Some(_) => {}
    }

    let path = of_subject + &version.map(|n| format!("/versions/{n}")).unwrap_or_default();
    let gone: Value = call.registry("DELETE", path, String::new()).await?;
    Ok(Outcome::Done(format!("Soft-deleted version(s) {gone} of {subject}."), href("/schemas")))
}
