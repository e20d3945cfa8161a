//! The console's writes. Each is a row: a form, the command that does the same, and a function.
//!
//! Views read as the broker and filter. An action never has the broker's identity: its connections
//! take the user's (`server/users`), so the brokers authorize, throttle and audit it as they would that
//! user's client. What all actions share is decided here once: the switch, the typed name, the preview
//! and the audit line.

mod access;
mod form;
mod offsets;
mod records;
mod schemas;
mod topics;

use std::{collections::BTreeMap, str::FromStr, sync::Arc};

use futures::future::BoxFuture;
use maud::{Markup, html};
use tokio::time::timeout;

use self::form::Field;
use crate::{
    Answer, PAGE_TIMEOUT, Page, Viewer,
    admin::{Admin, AdminError},
    base::{ErrorCode, Principal},
    cluster::unavailable,
    layout::{Document, document, failure},
    net::Credentials,
    query::{Query, link},
};

/// Longer than a leader election.
const RETRY_MS: u64 = 10_000;

/// Who may write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Writers {
    /// The console is read-only.
    Nobody,
    /// On a secured node: whoever has signed in, or is limited by ACLs.
    Identified,
    /// The node lets anyone in anyway.
    Anybody,
}

/// For the audit log. It has no records and no passwords.
#[derive(Debug)]
pub struct Attempt {
    /// The action's name.
    pub action: &'static str,
    /// What it is about.
    pub resource: String,
    /// What was done, or the error.
    pub result: Result<String, ErrorCode>,
    /// What was done before the error.
    pub partial: Option<String>,
}

type Run = for<'a> fn(&'a mut Call<'_>) -> BoxFuture<'a, Result<Outcome, AdminError>>;

struct Action {
    name: &'static str,
    title: &'static str,
    /// The view that it belongs to.
    section: &'static str,
    /// The first names the resource.
    fields: &'static [Field],
    /// What can be lost. If anything can, the resource's name must be typed.
    danger: Option<&'static str>,
    /// Whether it does only what a preview has shown.
    has_preview: bool,
    command: fn(&Query) -> String,
    run: Run,
}

enum Outcome {
    /// A sentence, and where to see the result.
    Done(String, String),
    /// What would be done, and the same as text that comes back in [`Call::plan`].
    Preview(Markup, String),
}

/// One submitted form.
struct Call<'a> {
    /// With the broker's own permissions: only for reading what a refusal depends on.
    node: &'a Page,
    /// The cluster as the user.
    page: Page,
    admin: Admin,
    viewer: &'a Viewer,
    input: &'a Query,
    /// `None` asks for a preview.
    plan: Option<&'a str>,
    /// What an action of several requests has changed so far.
    partial: &'a mut Option<String>,
}

fn find(name: &str) -> Option<&'static Action> {
    let all =
        [topics::ACTIONS, records::ACTIONS, offsets::ACTIONS, access::ACTIONS, schemas::ACTIONS];
    all.into_iter().flatten().find(|action| action.name == name)
}

impl Query {
    fn given(&self, name: &str) -> Option<&str> {
        Some(self.get(name).trim()).filter(|text| !text.is_empty())
    }

    fn number<T: FromStr + PartialOrd + Default>(
        &self,
        name: &str,
    ) -> Result<Option<T>, AdminError> {
        let parse = |text: &str| {
            text.parse().ok().filter(|n| *n >= T::default()).ok_or_else(|| {
                AdminError::Usage(format!("Invalid {name} {text}: use a number from 0."))
            })
        };
        self.given(name).map(parse).transpose()
    }

    /// The lines `key=value` of a field.
    fn pairs(&self, name: &str) -> Result<Vec<(&str, &str)>, AdminError> {
        let lines = self.get(name).lines().filter(|line| !line.trim().is_empty());
        lines
            .map(|line| {
                line.split_once('=').ok_or_else(|| {
                    AdminError::Usage(format!("Invalid line in {name}, {line}: use key=value."))
                })
            })
            .collect()
    }

    fn configs(&self, name: &str) -> Result<BTreeMap<String, String>, AdminError> {
        Ok(self
            .pairs(name)?
            .into_iter()
            .map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned()))
            .collect())
    }
}

impl Page {
    /// The same, with forms that change the cluster.
    #[doc(hidden)]
    #[must_use]
    pub fn with_writers(self, writers: Writers) -> Self {
        Self { writers, ..self }
    }

    /// Why `viewer` cannot write at all.
    pub(crate) fn write_denial(&self, viewer: &Viewer) -> Option<&'static str> {
        match self.writers {
            Writers::Nobody => {
                Some("The console is read-only: set vltava.http.page.writes=true on this node.")
            }
            Writers::Identified
                if viewer.principal == Principal::anonymous() && viewer.acls.is_none() =>
            {
                Some("On a secured node, changes need a sign-in: see vltava.http.page.anonymous.")
            }
            _ => None,
        }
    }

    /// Links to forms, each by its name and label, with `values` filled in.
    pub(crate) fn offer(
        &self,
        viewer: &Viewer,
        actions: &[(&str, &str)],
        values: &[(&str, &str)],
    ) -> Markup {
        let offered = actions.iter().filter(|_| self.write_denial(viewer).is_none());
        html! { @for (name, label) in offered {
            a href=(link(&format!("/do/{name}"), values)) { (label) }
        } }
    }

    fn action(&self, viewer: &Viewer, name: &str) -> Result<&'static Action, Box<Document>> {
        match self.write_denial(viewer) {
            Some(why) => Err(failure(403, "Access denied", why).into()),
            None => find(name)
                .ok_or_else(|| failure(404, "Not found", "This form does not exist.").into()),
        }
    }

    pub(crate) fn form(&self, viewer: &Viewer, name: &str, query: &Query) -> Document {
        self.action(viewer, name).map_or_else(
            |denial| *denial,
            |action| form::render(action, &records::with_selection(query), None, None),
        )
    }

    /// Carries out the form `name`. The caller has checked that no other site has submitted it.
    #[doc(hidden)]
    pub async fn submit(
        &self,
        viewer: &Viewer,
        name: &str,
        body: &str,
    ) -> (Answer, Option<Attempt>) {
        let (document, attempt) = match self.action(viewer, name) {
            Ok(action) => self.act(viewer, action, &Query::parse(body)).await,
            Err(denial) => (*denial, None),
        };
        (crate::html(document.status, document.render(Some(viewer))), attempt)
    }

    async fn act(
        &self,
        viewer: &Viewer,
        action: &'static Action,
        input: &Query,
    ) -> (Document, Option<Attempt>) {
        let rejected =
            |status, why: &str| form::render(action, input, Some(why), None).with_status(status);
        let is_previewed =
            !action.has_preview || input.get("previewed") == form::fingerprint(action, input);
        let plan = (input.get("step") == "run" && is_previewed).then(|| input.get("plan"));
        if plan.is_none() && !action.has_preview {
            return (form::render(action, input, None, None), None);
        }
        if let Err(why) = form::check(action, input, plan.is_some()) {
            return (rejected(400, &why), None);
        }
        let mut partial = None;
        let run = async {
            let credentials = Credentials {
                acts_as: Some(Arc::new((viewer.principal.clone(), viewer.host))),
                ..self.credentials.clone()
            };
            let page = Self::new(self.bootstrap.clone(), |_| Vec::new())
                .coming_in(credentials)
                .with_own_registry(self.own_registry.clone());
            let admin = page.admin_at(self.bootstrap.clone(), RETRY_MS)?.manager();
            let partial = &mut partial;
            (action.run)(&mut Call { node: self, page, admin, viewer, input, plan, partial }).await
        };
        let late = |_| Err(unavailable("The brokers did not respond in time.".to_owned()));
        let (document, result) =
            match timeout(PAGE_TIMEOUT, Box::pin(run)).await.unwrap_or_else(late) {
                Ok(Outcome::Preview(shown, plan)) => {
                    return (form::render(action, input, None, Some((&shown, &plan))), None);
                }
                Ok(Outcome::Done(text, next)) => {
                    let content = html! {
                        p.good role="status" { (text) }
                        p.actions { a href=(next) { "Show" } }
                        (form::command(action, input))
                    };
                    (document(action.section, action.title, None, &content), Ok(text))
                }
                Err(e) => {
                    let (status, code, text) = classify(viewer, &e);
                    (rejected(status, &text), Err(code))
                }
            };
        (
            document,
            plan.map(|_| Attempt {
                action: action.name,
                resource: input.get(action.fields[0].name).to_owned(),
                partial: partial.filter(|_| result.is_err()),
                result,
            }),
        )
    }
}

fn classify(viewer: &Viewer, error: &AdminError) -> (u16, ErrorCode, String) {
    use ErrorCode as E;
    match (error, error.code().unwrap_or(E::InvalidRequest)) {
        (
            _,
            code @ (E::TopicAuthorizationFailed
            | E::GroupAuthorizationFailed
            | E::ClusterAuthorizationFailed),
        ) => (
            403,
            code,
            format!(
                "Access denied for {} at {}: {error}",
                viewer.principal,
                viewer.host.to_canonical()
            ),
        ),
        (AdminError::NoNode { .. }, _) | (_, E::RequestTimedOut | E::BrokerNotAvailable) => (
            502,
            E::RequestTimedOut,
            format!("{error} The outcome is unknown: check it before you try again."),
        ),
        (_, code) => (400, code, error.to_string()),
    }
}
