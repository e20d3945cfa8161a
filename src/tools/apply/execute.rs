//! Sends the steps of a plan: once for the cluster to validate them, and once to make them.

use std::time::Duration;

use tokio::time::sleep;

use super::{
    plan::{Action, Stage, Step},
    subjects::Subjects,
};
use crate::{
    admin::{Admin, AdminError, changes::Change},
    base::ErrorCode,
    config::policy,
    manage::factor::{self, TOPICS_PER_REQUEST},
    progress::Progress,
};

const POLL: Duration = Duration::from_millis(200);
const BAR_WIDTH: usize = 30;

fn admin_batch(steps: &[Step]) -> Vec<&Change> {
    let same = steps.iter().take_while(|step| step.stage == steps[0].stage);
    Change::batch(same.map_while(|step| {
        if let Action::Admin(change) = &step.action { Some(change) } else { None }
    }))
}

/// The first topics that are to get `wanted` replicas.
fn factor_batch(steps: &[Step], wanted: i16) -> Vec<&str> {
    let topics = steps.iter().map_while(|step| match &step.action {
        Action::Replicas { topic, factor } if *factor == wanted => Some(&**topic),
        _ => None,
    });
    topics.take(TOPICS_PER_REQUEST).collect()
}

fn bar(verb: &str, done: usize, all: usize) -> String {
    format!("{verb} [{:BAR_WIDTH$}] {done} of {all}", "#".repeat(BAR_WIDTH * done / all.max(1)))
}

/// What the cluster would reject.
pub(super) async fn validate(admin: &mut Admin, steps: &[Step]) -> Result<Vec<String>, AdminError> {
    // The plan has judged topics by the policies and defaults that they will meet.
    let is_outdated =
        steps.iter().any(|step| matches!(step.stage, Stage::Policies | Stage::ClusterConfigs));
    let (mut done, mut errors, mut progress) = (0, Vec::new(), Progress::new(true));
    let mut cluster_wide = Vec::new();
    while let Some(step) = steps.get(done) {
        progress.show(|| bar("validating", done, steps.len()));
        let results = match &step.action {
            // New defaults are judged together with the new policies.
            Action::Admin(Change::Configs { kind, name, changes }) if name.is_empty() => {
                cluster_wide.extend_from_slice(changes);
                let together = Change::Configs {
                    kind: *kind,
                    name: String::new(),
                    changes: cluster_wide.clone(),
                };
                errors.extend(
                    admin
                        .change_all(&[&together], true)
                        .await?
                        .into_iter()
                        .filter_map(|done| Some(step.error(done.err()?))),
                );
                vec![Ok(())]
            }
            Action::Admin(_) => admin.change_all(&admin_batch(&steps[done..]), true).await?,
            Action::Replicas { factor, .. } => {
                let topics = factor_batch(&steps[done..], *factor);
                let mut results = vec![Ok(()); topics.len()];
                if let Err(e) = factor::check(admin, &topics, *factor).await {
                    let named = topics
                        .iter()
                        .rposition(|topic| e.to_string().contains(&format!(" {topic}-")));
                    results[named.unwrap_or(0)] = Err(e);
                }
                results
            }
            Action::Schema(_) => vec![Ok(())],
        };
        for (step, result) in steps[done..].iter().zip(results) {
            let is_policy = |e: &AdminError| {
                step.stage != Stage::OlderTopics
                    && e.code() == Some(ErrorCode::PolicyViolation)
                    && e.to_string().contains(policy::PREFIX)
            };
            errors.extend(
                result
                    .err()
                    .filter(|e| !(is_throttled(e) || (is_outdated && is_policy(e))))
                    .map(|e| step.error(explained(step, &e))),
            );
            done += 1;
        }
    }
    Ok(errors)
}

/// Kafka's denials do not name the operation.
fn explained(step: &Step, error: &AdminError) -> String {
    let operation = match step.action {
        _ if error.code() != Some(ErrorCode::TopicAuthorizationFailed) => return error.to_string(),
        Action::Admin(Change::CreateTopic { .. }) => "Create",
        Action::Admin(Change::Configs { .. }) => "AlterConfigs",
        _ => "Alter",
    };
    format!("{error} This needs {operation} on the topic.")
}

fn is_throttled(error: &AdminError) -> bool {
    error.code() == Some(ErrorCode::ThrottlingQuotaExceeded)
}

/// Stops after the first request that has a failure.
pub(super) async fn make(
    admin: &mut Admin,
    mut subjects: Option<&mut Subjects<'_>>,
    steps: &[Step],
) -> Result<(), String> {
    let (mut done, mut progress) = (0, Progress::new(true));
    while let Some(step) = steps.get(done) {
        progress.show(|| bar("applying", done, steps.len()));
        let results = match &step.action {
            Action::Admin(_) => within_quota(admin, &admin_batch(&steps[done..])).await,
            Action::Replicas { factor, .. } => {
                let topics = factor_batch(&steps[done..], *factor);
                let shrinks = step.stage == Stage::FewerReplicas;
                let done = factor::set(admin, &topics, *factor, shrinks, &mut progress).await;
                done.map(|()| vec![Ok(()); topics.len()])
            }
            Action::Schema(change) => Ok(vec![
                subjects
                    .iter_mut()
                    .try_for_each(|all| all.make(change))
                    .map_err(|e| AdminError::Usage(e.message)),
            ]),
        };
        let results = results.unwrap_or_else(|e| vec![Err(e)]);
        let errors: Vec<_> = steps[done..]
            .iter()
            .zip(&results)
            .filter_map(|(step, result)| Some(step.error(result.as_ref().err()?)))
            .collect();
        done += results.len() - errors.len();
        if !errors.is_empty() {
            return Err(super::report(
                errors,
                &format!(
                    "Stopped after {done} of {} changes. Another run makes the rest.",
                    steps.len()
                ),
            ));
        }
    }
    Ok(())
}

/// Whether the change was probably made by an attempt whose response was lost. The second plan decides.
fn is_repeated(change: &Change, error: &AdminError) -> bool {
    matches!(
        (change, error.code()),
        (Change::CreateTopic { .. }, Some(ErrorCode::TopicAlreadyExists))
            | (Change::AddPartitions { .. }, Some(ErrorCode::InvalidPartitions))
            | (Change::DeleteTopic { .. }, Some(ErrorCode::UnknownTopicId))
    )
}

/// Sends again what a controller mutation quota has throttled.
async fn within_quota(
    admin: &mut Admin,
    batch: &[&Change],
) -> Result<Vec<Result<(), AdminError>>, AdminError> {
    let mut results = admin.change_all(batch, false).await?;
    for (change, result) in batch.iter().zip(&mut results) {
        while result.as_ref().is_err_and(is_throttled) {
            sleep(POLL).await;
            *result = admin.change(change).await;
        }
        if result.as_ref().is_err_and(|e| is_repeated(change, e)) {
            *result = Ok(());
        }
    }
    Ok(results)
}
