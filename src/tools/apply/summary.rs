//! The plan of `vltava apply`, and what became of it, as JSON. It has no passwords.

use serde::Serialize;
use serde_json::{Value, json};

use super::{
    plan::{Action, Plan, Step},
    subjects::SchemaChange,
};
use crate::admin::{changes::Change, rules};

#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Outcome {
    Matches,
    /// Nothing was changed: this is a check or a dry run, or no step removes the difference.
    Differs,
    /// Nothing was changed, because the plan did not pass validation.
    Rejected,
    /// Any of the changes may have been made.
    Incomplete,
    /// All changes were made and verified.
    Applied,
}

pub(super) fn to_json(plan: &Plan, cluster_id: &str, outcome: Outcome) -> Value {
    let messages = |lines: &[String]| -> Value {
        lines.iter().map(|line| line.trim_start_matches(['!', '?', ' '])).collect()
    };
    json!({
        "clusterId": cluster_id,
        "result": outcome,
        "changes": plan.steps.iter().map(describe_step).collect::<Value>(),
        "undeclared": messages(&plan.extras),
        "unknown": messages(&plan.unknown),
    })
}

fn describe_step(step: &Step) -> Value {
    let mut object = match &step.action {
        Action::Admin(change) => describe_change(change),
        Action::Replicas { topic, factor } => {
            json!({ "action": "setReplicas", "topic": topic, "replicas": factor })
        }
        Action::Schema(SchemaChange::Configure { subject, body }) => {
            json!({ "action": "configureSubject", "subject": subject, "settings": body })
        }
        Action::Schema(SchemaChange::Register((subject, _))) => {
            json!({ "action": "registerSchema", "subject": subject })
        }
        Action::Schema(SchemaChange::Delete(subject)) => {
            json!({ "action": "deleteSubject", "subject": subject })
        }
    };

    let deletes_topic = matches!(step.action, Action::Admin(Change::DeleteTopic { .. }));
    object["mayRemoveRecords"] = (deletes_topic || step.shortens_retention).into();
    object["message"] = step.text.as_str().into();
    object
}

/// Null stands for a default.
fn describe_change(change: &Change) -> Value {
    match change {
        Change::CreateTopic { name, partitions, replicas, configs } => json!({
            "action": "createTopic",
            "topic": name,
            "partitions": (*partitions > 0).then_some(partitions),
            "replicas": (*replicas > 0).then_some(replicas),
            "configs": configs,
        }),
        Change::AddPartitions { name, count } => {
            json!({ "action": "setPartitions", "topic": name, "partitions": count })
        }
        Change::DeleteTopic { name, id } => {
            json!({ "action": "deleteTopic", "topic": name, "topicId": id.to_string() })
        }
        Change::Configs { name, changes, .. } => {
            let configs: Value = changes.iter().cloned().collect();
            match name.is_empty() {
                true => json!({ "action": "setClusterConfigs", "configs": configs }),
                false => json!({ "action": "setTopicConfigs", "topic": name, "configs": configs }),
            }
        }
        Change::AddAcl(resource, entry) | Change::RemoveAcl(resource, entry) => {
            let action = if matches!(change, Change::AddAcl(..)) { "addAcl" } else { "removeAcl" };
            let acls = rules::objects(&[(resource.clone(), [entry.clone()].into())].into());
            json!({ "action": action, "acl": acls.first() })
        }
        Change::Quotas { entity, limits } => {
            let quotas: Value = limits.iter().cloned().collect();
            json!({ "action": "setQuotas", "entity": entity, "quotas": quotas })
        }
        Change::Password { user, mechanism, password } => {
            let action = if password.is_some() { "setPassword" } else { "removePassword" };
            json!({ "action": action, "user": user, "mechanism": mechanism.name() })
        }
    }
}
