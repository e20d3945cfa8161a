//! `vltava apply` and `vltava export`: topics, users, ACLs, quotas, configs and schemas as YAML.
//!
//! `files` and `manifest` read what is declared, `state` what the cluster has, and `plan` is their
//! difference. `execute` has the cluster validate that plan, and then makes it.
//!
//! Invariants:
//! - Nothing changes until every file and every step has passed.
//! - What the files lack stays unless `--prune` names it. That includes a config: without its
//!   `retention.ms` a topic can lose its records as surely as by a deletion.
//! - Nothing is pruned unless all input was understood (`scan`, `kinds`).
//! - No step takes anything from a principal of the nodes.
//! - No state on the way deletes records that both the old and the new configs keep (`order`).
//! - The steps are those that were printed. A topic is deleted by its id.
//! - Success is a second plan without steps.
//!
//! There is no state file and no mark of ownership in the cluster. Either could be stale after a
//! restore or a mirror, and would then decide what is deleted.

pub mod dev;
mod execute;
pub mod export;
mod files;
mod kinds;
mod manifest;
mod order;
mod plan;
#[cfg(test)]
mod plan_test;
mod prune;
mod scan;
pub(crate) mod state;
mod subjects;
mod summary;
mod yaml;

use std::{path::PathBuf, process::ExitCode, sync::Arc, time::Duration};

use clap::{Args, Parser};
use tokio::{
    runtime::Handle,
    time::{Instant, sleep},
};
use vltava_registry::Registry;

use self::{
    files::Passwords,
    manifest::Manifest,
    plan::Plan,
    prune::{Prunable, Scope},
    state::State,
    subjects::Subjects,
    summary::Outcome,
};
use crate::{
    admin::{self, Admin, AdminError, node_principals::NodePrincipals},
    args,
    bootstrap::Servers,
    output::{self, exit_code, fail, note, print},
    schemas::remote::Remote,
};

/// How long a broker's metadata may trail the changes.
const VISIBLE_WITHIN: Duration = Duration::from_secs(20);
const ERRORS_SHOWN: usize = 50;
const UNCHANGED: &str = "Nothing was changed.";

/// Make topics, users, ACLs, quotas, cluster configs and schemas match YAML files.
#[derive(Debug, Parser)]
#[command(arg = args::json_flag())]
pub struct Arguments {
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
struct Target {
    #[command(flatten)]
    servers: Servers,
    /// The schema registry [default: schema.registry.url in --command-config].
    #[arg(long, value_name = "URL")]
    registry_url: Option<String>,
}

#[derive(Debug, Default, Args)]
struct Options {
    /// A YAML file, a directory with such files at any depth, or - for standard input.
    #[arg(short = 'f', long = "file", value_name = "FILE|DIR", required = true, num_args = 1..)]
    files: Vec<PathBuf>,
    /// Print and validate the changes, and make none.
    #[arg(long)]
    dry_run: bool,
    /// Change nothing, and exit with 1 unless the cluster matches the files.
    #[arg(long, conflicts_with = "set_passwords")]
    check: bool,
    /// Delete what has a matching name and is not in the files. KIND is topics, topic-configs, users,
    /// acls, quotas, cluster-configs or schemas.
    #[arg(long, value_name = "KIND=REGEX", value_parser = Scope::parse)]
    prune: Vec<Scope>,
    /// A directory with passwords, as SECRET/KEY.
    #[arg(long, value_name = "DIR")]
    secrets: Option<PathBuf>,
    /// Also set the passwords that cannot be compared.
    #[arg(long)]
    set_passwords: bool,
    /// Skip resources whose label strimzi.io/cluster is another.
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// The users that nodes authenticate as, for a cluster that cannot tell. They are spared.
    #[arg(long, value_name = "USER", num_args = 0..)]
    node_users: Option<Vec<String>>,
    #[arg(skip)]
    is_at_start: bool,
    /// A missing password is no error.
    #[arg(skip)]
    generates_passwords: bool,
}

impl Target {
    fn open(&self) -> Result<(Admin, Option<Remote>), String> {
        let admin = self.servers.admin(None).map_err(|e| e.to_string())?.manager();
        let properties = &admin.properties().all;
        let url = self.registry_url.as_ref().or_else(|| properties.get("schema.registry.url"));
        let remote = url.map(|url| Remote::open(Some(url), properties)).transpose()?;
        Ok((admin, remote))
    }
}

/// Runs `vltava apply`.
pub fn run(Arguments { mut options, target }: Arguments) -> ExitCode {
    let done = target.open().and_then(|(admin, remote)| {
        apply(&mut options, admin, remote.as_ref(), &|text| {
            if !output::is_json() {
                _ = print(text);
            }
        })
    });
    done.map_or_else(|why| fail(&why), |()| exit_code())
}

/// Applies a directory for a broker that starts. It blocks, and needs the stack that schemas do.
///
/// # Errors
/// What `vltava apply` would print.
pub fn at_start(
    dir: PathBuf,
    secrets: Option<PathBuf>,
    admin: &Admin,
    registry: Option<(Arc<Registry>, Handle)>,
    log: &dyn Fn(&str),
) -> Result<(), String> {
    let remote = registry.map(|(registry, runtime)| Remote::own(registry, runtime));
    apply(
        &mut Options { files: vec![dir], secrets, is_at_start: true, ..Options::default() },
        admin.manager(),
        remote.as_ref(),
        log,
    )
}

/// The errors of a text in the format of `vltava apply`, for its fuzz target.
#[must_use]
pub fn errors_in(text: &str) -> Vec<String> {
    Manifest::default().read("", text, None)
}

fn report(mut errors: Vec<String>, closing: &str) -> String {
    errors.dedup();
    let more = errors.len().saturating_sub(ERRORS_SHOWN);
    errors.truncate(ERRORS_SHOWN);
    errors.extend((more > 0).then(|| format!("and {more} more")));
    format!("{}\n{closing}", errors.join("\n"))
}

fn apply(
    options: &mut Options,
    admin: Admin,
    remote: Option<&Remote>,
    say: &dyn Fn(&str),
) -> Result<(), String> {
    let (files, passwords) = files::load(options).map_err(|errors| report(errors, UNCHANGED))?;
    apply_loaded(options, admin, remote, files, passwords, say)
}

fn apply_loaded(
    options: &mut Options,
    admin: Admin,
    remote: Option<&Remote>,
    files: Manifest,
    passwords: Passwords,
    say: &dyn Fn(&str),
) -> Result<(), String> {
    for text in files.notes.iter().chain(&files.certificate_notes) {
        note(&format!("note: {text}"));
    }
    if !files.unread.is_empty() && !options.prune.is_empty() {
        let why = "--prune needs all input to be understood: render or remove these, \
            or name only the other files with -f.";
        return Err(report(files.unread, &format!("{why}\n{UNCHANGED}")));
    }
    let has_schemas = !files.subjects.is_empty() || Prunable::Schemas.is_in(&options.prune);
    if has_schemas && remote.is_none() {
        let why = "Schemas need a registry: pass --registry-url, \
            or on a node set vltava.registry.listener.";
        return Err(format!("{why}\n{UNCHANGED}"));
    }
    let subjects =
        remote.filter(|_| has_schemas).map(|remote| Subjects::new(remote, &files.subjects));
    let mut run = Run { admin, subjects, files: &files, passwords, options };
    admin::run(Box::pin(run.carry_out(say))).map_err(|e| e.to_string())
}

struct Run<'a> {
    admin: Admin,
    subjects: Option<Subjects<'a>>,
    files: &'a Manifest,
    passwords: Passwords,
    options: &'a mut Options,
}

impl Run<'_> {
    /// With the cluster's id.
    async fn plan(&mut self) -> Result<(Plan, String), AdminError> {
        let (admin, files, scopes) = (&mut self.admin, self.files, &self.options.prune);
        let mut cluster = State::of(admin).await?;
        cluster
            .read_topics(admin, |name| {
                files.topics.contains_key(name) || Prunable::Topics.covers(scopes, name)
            })
            .await?;
        match cluster.read_configs(admin, &plan::values(&files.configs)).await {
            // The cluster applies its policies all the same.
            Err(e)
                if state::is_denied(&e)
                    && files.configs.is_empty()
                    && !Prunable::ClusterConfigs.is_in(scopes) => {}
            other => other?,
        }
        if !files.configs.is_empty() || Prunable::TopicConfigs.is_in(scopes) {
            cluster.read_inherited(admin).await;
        }
        if files.users.len() + files.acls.len() + files.quotas.len() > 0
            || [Prunable::Users, Prunable::Acls, Prunable::Quotas]
                .iter()
                .any(|kind| kind.is_in(scopes))
        {
            cluster.read_access(admin).await?;
            cluster.compare_passwords(admin, &self.passwords).await?;
        }
        let mut plan = plan::plan(files, &self.passwords, &cluster, self.options);
        if plan.steps.iter().any(|step| step.could_harm_nodes(&cluster)) {
            let mut nodes = NodePrincipals::find(admin, self.options.node_users.as_deref()).await?;
            nodes.note_planned(plan.steps.iter().filter_map(|step| match &step.action {
                plan::Action::Admin(change) => Some(change),
                plan::Action::Replicas { .. } | plan::Action::Schema(_) => None,
            }));
            plan.spare(&nodes, &cluster, self.options);
        }
        plan.unknown.extend(files.unread.iter().map(|what| format!("? {what}")));
        plan.unknown.extend(Box::pin(state::hidden_from_prune(admin, scopes)).await?);
        if let Some(subjects) = &mut self.subjects {
            subjects.plan(scopes, &mut plan).map_err(|e| AdminError::Usage(e.message))?;
        }
        plan.steps.sort_by_key(|step| step.stage);
        Ok((plan, cluster.id))
    }

    async fn carry_out(&mut self, say: &dyn Fn(&str)) -> Result<(), AdminError> {
        let (plan, id) = self.plan().await?;
        let mut outcome = Outcome::Rejected;
        let done = self.follow(&plan, &id, &mut outcome, say).await;
        if output::is_json() {
            _ = output::report_json(|| summary::to_json(&plan, &id, outcome));
        }
        done
    }

    /// Keeps `outcome` up to date, so that it is also right after an error.
    async fn follow(
        &mut self,
        plan: &Plan,
        id: &str,
        outcome: &mut Outcome,
        say: &dyn Fn(&str),
    ) -> Result<(), AdminError> {
        let Plan { steps, extras, unknown, notes, errors } = plan;
        let mut errors = errors.clone();
        notes.iter().for_each(|text| note(&format!("note: {text}")));
        let lines = steps.iter().map(|step| &step.text).chain(extras).chain(unknown);
        say(&lines.map(|line| format!("{}\n", line.replace('\n', "\\n"))).collect::<String>());
        if errors.is_empty() && !self.options.check {
            errors = execute::validate(&mut self.admin, steps).await?;
        }
        if !errors.is_empty() {
            return Err(AdminError::Usage(report(errors, UNCHANGED)));
        }
        let (count, open) = (steps.len(), extras.len() + unknown.len());
        let rest = if open > 0 {
            format!(" Left as it is: {open} line(s) with ! or ?.")
        } else {
            String::new()
        };

        *outcome = if count + open == 0 { Outcome::Matches } else { Outcome::Differs };
        say(&match count {
            0 if open == 0 => format!("Cluster {id} matches the files.\n"),
            _ if self.options.check => {
                return Err(AdminError::Usage(format!(
                    "Cluster {id} differs from the files in {} place(s).",
                    count + open
                )));
            }
            0 => format!("No changes to cluster {id}.{rest}\n"),
            _ if self.options.dry_run => {
                format!("Would make {count} change(s) to cluster {id}.{rest}\n")
            }
            _ => {
                *outcome = Outcome::Incomplete;
                execute::make(&mut self.admin, self.subjects.as_mut(), steps)
                    .await
                    .map_err(AdminError::Usage)?;
                self.verify().await.map_err(|e| {
                    AdminError::Usage(format!(
                        "{e}\nThe cluster accepted all changes, but they could not be verified."
                    ))
                })?;
                *outcome = Outcome::Applied;
                format!("Made and verified {count} change(s) to cluster {id}.{rest}\n")
            }
        });
        Ok(())
    }

    async fn verify(&mut self) -> Result<(), AdminError> {
        self.options.set_passwords = false;
        let deadline = Instant::now() + VISIBLE_WITHIN;
        loop {
            let failure = match self.plan().await {
                Ok((plan, _)) if plan.steps.is_empty() && plan.errors.is_empty() => return Ok(()),
                Ok((plan, _)) => AdminError::Usage(report(
                    plan.steps.into_iter().map(|step| step.text).chain(plan.errors).collect(),
                    "These differences remain.",
                )),
                Err(e) if e.code().is_some_and(|code| code.is_retriable()) => e,
                Err(e) => return Err(e),
            };
            if Instant::now() >= deadline {
                return Err(failure);
            }
            sleep(Duration::from_millis(200)).await;
        }
    }
}
