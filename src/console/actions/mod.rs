//! The console's writes. Each is a row: a form, the command that does the same, and a function.
//!
//! Views read as the broker and filter. An action never has the broker's identity: its connections
//! take the user's (`server/users`), so the brokers authorize, throttle and audit it as they would that
//! user's client. What all actions share is decided here once: the switch, the typed name, the preview,
//! the audit line, that a form runs once (`once`), and only on the topic that it has shown (`seen`).

mod access;
mod connectors;
mod current;
mod draft;
mod form;
mod groups;
mod needs;
mod offsets;
mod once;
mod produce;
mod records;
mod replay;
mod resend;
mod schemas;
mod seen;
mod topics;
mod writer;

use std::{collections::BTreeMap, str::FromStr, time::Duration};

use futures::future::BoxFuture;
use maud::{Markup, html};
use tokio::time::{sleep, timeout};
use vltava_search::number::parse_grouped;

use self::{
    form::Field,
    needs::Needs,
    once::{Claim, Receipt, Runner},
    seen::Binding,
};
pub(crate) use self::{once::Tickets, seen::TOPIC_ID};
use crate::admin::units;
pub(crate) use crate::admin::units::abbreviate;
use crate::{
    PAGE_TIMEOUT, Page, PageResponse, Viewer,
    admin::{Admin, AdminError},
    base::{ErrorCode, Principal},
    cluster::unavailable,
    layout::{Document, document, failure},
    query::{Query, href, link},
};

/// Longer than a leader election.
const RETRY_MS: u64 = 10_000;
/// A replay that takes longer gets a page with its progress.
const PROGRESS_AFTER: Duration = Duration::from_millis(500);
const EXPIRED: &str = "Nothing was changed now: this form was sent before, or is too old, or comes \
    from another node or from before a restart. Check whether the change was already made.";
const UNSEEN: &str = "Nothing was changed yet: check the topic below, and send the form again.";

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

/// The response to a form.
#[derive(Debug)]
pub enum Reply {
    /// The form again, with a preview or an error.
    Form(PageResponse),
    /// It was carried out, and this address has the result.
    Result(String),
}

type Run = for<'a> fn(&'a mut Call<'_>) -> BoxFuture<'a, Result<Outcome, AdminError>>;

struct Action {
    name: &'static str,
    title: &'static str,
    /// The view that it belongs to.
    section: &'static str,
    needs: Needs,
    /// The first names the resource.
    fields: &'static [Field],
    /// What can be lost. If anything can, the resource's name must be typed.
    danger: Option<&'static str>,
    binding: Binding,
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
    /// With the broker's own permissions: only for what a rejection depends on, decoding and
    /// Connect.
    node: &'a Page,
    /// The cluster as the user.
    page: Page,
    admin: Admin,
    viewer: &'a Viewer,
    input: &'a Query,
    /// `None` requests a preview.
    plan: Option<&'a str>,
    /// Present with `plan`.
    runner: Option<&'a Runner>,
    /// What an action of several requests has changed so far.
    partial: &'a mut Option<String>,
}

fn find(name: &str) -> Option<&'static Action> {
    let all = [
        topics::ACTIONS,
        produce::ACTIONS,
        records::ACTIONS,
        replay::ACTIONS,
        offsets::ACTIONS,
        groups::ACTIONS,
        access::ACTIONS,
        schemas::ACTIONS,
        connectors::ACTIONS,
    ];
    all.into_iter().flatten().find(|action| action.name == name)
}

fn result_link(form: &str, ticket: &str) -> String {
    link(&format!("/do/{form}"), &[("result", ticket)])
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
            parse_grouped(text).filter(|n| *n >= T::default()).ok_or_else(|| {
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
        let expand = |(key, value): (&str, &str)| {
            let value = units::expand(key.trim(), value.trim()).map_err(AdminError::Usage)?;
            Ok((key.trim().to_owned(), value))
        };
        self.pairs(name)?.into_iter().map(expand).collect()
    }
}

impl Page {
    /// The same, with forms that change the cluster.
    #[must_use]
    pub fn with_writers(self, writers: Writers) -> Self {
        Self { writers, ..self }
    }

    /// Why `viewer` cannot write at all.
    fn write_denial(&self, viewer: &Viewer) -> Option<&'static str> {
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

    pub(crate) fn offers(&self, viewer: &Viewer, name: &str, values: &[(&str, &str)]) -> bool {
        self.write_denial(viewer).is_none()
            && find(name).is_some_and(|action| action.needs.are_met(viewer, values))
    }

    /// Links to forms, each by its name and label, with `values` filled in.
    pub(crate) fn offer(
        &self,
        viewer: &Viewer,
        actions: &[(&str, &str)],
        values: &[(&str, &str)],
    ) -> Markup {
        let offered = actions.iter().filter(|(name, _)| self.offers(viewer, name, values));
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

    /// A form, or with `result` what became of one.
    pub(crate) async fn form(&self, viewer: &Viewer, name: &str, query: &Query) -> Document {
        let action = match self.action(viewer, name) {
            Ok(action) => action,
            Err(denial) => return *denial,
        };
        if let Some(ticket) = query.given("result") {
            return self.result(viewer, action, ticket).await;
        }

        let mut input = records::with_selection(query);
        input.set(seen::FIELD, "");
        if action.lacks_binding(&input)
            && let Err(e) = self.bind(viewer, action, &mut input).await
        {
            return self.unbound(viewer, action, &input, &e);
        }
        let mut notes = Markup::default();
        if name == "produce" && input.given("topic").is_some() {
            match Box::pin(self.draft(viewer, action, &mut input)).await {
                Ok(drafted) => notes = drafted,
                Err(e) => return self.unbound(viewer, action, &input, &e),
            }
        } else if name == "register-schema" {
            Box::pin(self.draft_version(viewer, &mut input)).await;
        }

        let mut form = self.render_form(action, &input, None);
        form.content = html! { (notes) (form.content) };
        form.aside = self.current_values(viewer, name, &input).await;
        form
    }

    async fn result(&self, viewer: &Viewer, action: &Action, ticket: &str) -> Document {
        let Some(pending) = self.tickets.find(action.name, ticket, &viewer.principal) else {
            let why = "This node no longer has the result of this form: see the audit log. If the \
                node has restarted, the form may have run only in part.";
            return failure(404, action.title, why);
        };
        let content = match pending.receipt().await {
            Receipt::Running { done, total } => {
                let content = html! {
                    p { "Running: " (done) " of " (total) " records are written." }
                    progress value=(done) max=(total) aria-label="Written records" {}
                    p.quiet { "It continues if you close this page." }
                    p.actions { a href=(link("/do/stop-replay", &[("replay", ticket)])) { "Stop" } }
                };
                return document(action.section, action.title, Some(1), &content);
            }
            Receipt::Done { text, next, command } => html! {
                p.good role="status" { (text) }
                p.actions { a href=(next.unwrap_or_else(|| href(action.section))) { "Show" } }
                @if let Some(command) = &command { (form::show_command(command)) }
            },
            Receipt::Failed { text, .. } => html! { p.bad role="alert" { (text) } },
        };
        document(action.section, action.title, None, &content)
    }

    fn render_form(
        &self,
        action: &Action,
        input: &Query,
        preview: Option<(&Markup, &str)>,
    ) -> Document {
        form::render(action, input, &self.tickets.issue(action.name), None, preview)
    }

    fn rejected(&self, action: &Action, input: &Query, status: u16, why: &str) -> Document {
        let ticket = self.tickets.issue(action.name);
        form::render(action, input, &ticket, Some(why), None).with_status(status)
    }

    /// The form of a topic that could not be looked up. Nothing was attempted.
    fn unbound(&self, viewer: &Viewer, action: &Action, input: &Query, e: &AdminError) -> Document {
        match classify(viewer, e) {
            (502, ..) => self.rejected(action, input, 502, &e.to_string()),
            (status, _, text) => self.rejected(action, input, status, &text),
        }
    }

    /// Carries out the form `name`. The caller has checked that no other site has submitted it.
    pub async fn post(&self, viewer: &Viewer, name: &str, body: &str) -> (Reply, Option<Attempt>) {
        let mut input = Query::parse(body);
        let mut attempt = None;
        let shown = match self.action(viewer, name) {
            Ok(action) => self.act(viewer, action, &mut input, &mut attempt).await,
            Err(denial) => Some(*denial),
        };
        let reply = match shown {
            Some(mut form) => {
                form.aside = self.current_values(viewer, name, &input).await;
                Reply::Form(self.render(viewer, form))
            }
            None => Reply::Result(result_link(name, input.get("ticket"))),
        };
        (reply, attempt)
    }

    /// To be polled beside [`Self::post`], which can outlast a request. If the form is a replay
    /// that takes a while, returns the address of its progress, and an audit line in case the node
    /// never finishes it.
    pub async fn progress(
        &self,
        viewer: &Viewer,
        name: &str,
        body: &str,
    ) -> Option<(String, Attempt)> {
        if name != replay::NAME {
            return None;
        }
        sleep(PROGRESS_AFTER).await;

        let input = Query::parse(body);
        let ticket = input.given("ticket").filter(|_| input.get("step") == "run")?;
        let pending = self.tickets.find(name, ticket, &viewer.principal)?;
        let Receipt::Running { total, .. } = pending.receipt().await else { return None };
        let attempt = Attempt {
            action: "start-replay",
            resource: input.get("topic").to_owned(),
            result: Ok(format!("Started to replay {total} records.")),
            partial: None,
        };
        Some((result_link(name, ticket), attempt))
    }

    /// Returns the form to show again, or `None` if it is done.
    async fn act(
        &self,
        viewer: &Viewer,
        action: &'static Action,
        input: &mut Query,
        attempt: &mut Option<Attempt>,
    ) -> Option<Document> {
        let is_unseen = action.lacks_binding(input);
        if is_unseen && let Err(e) = self.bind(viewer, action, input).await {
            return Some(self.unbound(viewer, action, input, &e));
        }
        let input = &*input;
        let rejected = |status, why: &str| Some(self.rejected(action, input, status, why));

        let is_previewed =
            !action.has_preview || input.get("previewed") == form::fingerprint(action, input);
        let runs = input.get("step") == "run" && is_previewed;
        if !runs && !action.has_preview {
            return Some(self.render_form(action, input, None));
        }
        if runs && is_unseen {
            return rejected(409, UNSEEN);
        }
        if let Err(why) = form::check(action, input, runs) {
            return rejected(400, &why);
        }
        if !runs {
            return match self.call(viewer, action, input, None, &mut None).await {
                Ok(Outcome::Preview(shown, plan)) => {
                    Some(self.render_form(action, input, Some((&shown, &plan))))
                }
                Ok(Outcome::Done(..)) => unreachable!("{} ran without its preview", action.name),
                Err(e) => {
                    let (status, _, text) = classify(viewer, &e);
                    rejected(status, &text)
                }
            };
        }

        let values: Vec<_> = input.iter().collect();
        match self.tickets.claim(action.name, input.get("ticket"), &viewer.principal, values) {
            Claim::First(runner) => {
                let (receipt, shown) = self.run(viewer, action, input, &runner, attempt).await;
                runner.finish(receipt);
                shown
            }
            Claim::Repeated(first) => match first.receipt().await {
                Receipt::Done { .. } | Receipt::Running { .. } => None,
                Receipt::Failed { status, text } => rejected(status, &text),
            },
            Claim::Expired => rejected(409, EXPIRED),
        }
    }

    /// Carries out a form whose ticket is claimed. Unless it is done, it is shown again.
    async fn run(
        &self,
        viewer: &Viewer,
        action: &'static Action,
        input: &Query,
        runner: &Runner,
        attempt: &mut Option<Attempt>,
    ) -> (Receipt, Option<Document>) {
        let mut partial = None;
        let outcome = self.call(viewer, action, input, Some(runner), &mut partial).await;
        let (receipt, shown, result) = match outcome {
            Ok(Outcome::Preview(shown, plan)) => {
                let why = "Nothing was changed: the preview is outdated.";
                let ticket = self.tickets.issue(action.name);
                let again = form::render(action, input, &ticket, Some(why), Some((&shown, &plan)));
                return (Receipt::failed(409, why), Some(again.with_status(409)));
            }
            Ok(Outcome::Done(text, next)) => {
                (Receipt::done(&text, next, form::command(action, input)), None, Ok(text))
            }
            Err(e) => {
                let (status, code, text) = classify(viewer, &e);
                let again = self.rejected(action, input, status, &text);
                (Receipt::failed(status, &text), Some(again), Err(code))
            }
        };

        *attempt = Some(Attempt {
            action: action.name,
            resource: input.get(action.fields[0].name).to_owned(),
            partial: partial.filter(|_| result.is_err()),
            result,
        });
        (receipt, shown)
    }

    /// Calls the action's function as the user; without a `runner`, for a preview.
    async fn call(
        &self,
        viewer: &Viewer,
        action: &'static Action,
        input: &Query,
        runner: Option<&Runner>,
        partial: &mut Option<String>,
    ) -> Result<Outcome, AdminError> {
        let credentials = self.credentials.acting_for(viewer.console_user());
        let page = Self { credentials, ..Self::new(self.bootstrap.clone(), |_| Vec::new()) }
            .with_own_registry(self.own_registry.clone());
        let admin = page.admin_at(self.bootstrap.clone(), RETRY_MS)?.manager();
        let plan = runner.map(|_| input.get("plan"));
        let mut call =
            Box::new(Call { node: self, page, admin, viewer, input, plan, runner, partial });
        if action.name == replay::NAME && runner.is_some() {
            return (action.run)(&mut call).await;
        }

        let late = |_| Err(unavailable("The brokers did not respond in time.".to_owned()));
        timeout(PAGE_TIMEOUT, (action.run)(&mut call)).await.unwrap_or_else(late)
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
