//! Creates, configures, empties, deletes and restores topics.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::{
    Action, Binding, Call, Needs, Outcome,
    form::{
        Field,
        Input::{Line, Lines},
        optional, quote, required,
    },
};
use crate::{
    admin::{
        Admin, AdminError,
        changes::Change,
        configs::{Kind, own_values},
        partitions::{TopicPartition, delete_records},
    },
    base::ErrorCode,
    config::mirror::ORIGIN,
    metadata::acls::Operation,
    query::{Query, href, link},
    wire::{
        api::metadata::MetadataResponseTopic,
        manage::{ManageRequest, action},
    },
};

pub(super) const TOPIC: Field = required("topic", "Topic", Line(""));
const DEFAULT: &str = "the cluster's default";

pub(super) const ACTIONS: &[Action] = &[
    Action {
        name: "create-topic",
        title: "Create a topic",
        section: "/topics",
        needs: Needs::TopicOrCluster(Operation::Create),
        fields: &[
            TOPIC,
            optional("partitions", "Partitions", Line(DEFAULT)),
            optional("replicas", "Replication factor", Line(DEFAULT)),
            optional("configs", "Configs, one per line", Lines("retention.ms=7d")),
        ],
        danger: None,
        binding: Binding::None,
        has_preview: false,
        command: create_command,
        run: |call| Box::pin(create(call)),
    },
    Action {
        name: "configure-topic",
        title: "Configure a topic",
        section: "/topics",
        needs: Needs::Topic(&[Operation::AlterConfigs, Operation::Alter]),
        fields: &[
            TOPIC,
            optional("configs", "Configs to set, one per line", Lines("retention.ms=7d")),
            optional("reset", "Configs to reset to their defaults", Line("segment.ms, flush.ms")),
            optional("partitions", "New number of partitions", Line("unchanged")),
        ],
        danger: Some("Retention and compaction delete records. More partitions move keys."),
        binding: Binding::Topic,
        has_preview: false,
        command: configure_command,
        run: |call| Box::pin(configure(call)),
    },
    Action {
        name: "empty-topic",
        title: "Empty a topic",
        section: "/topics",
        needs: Needs::Topic(&[Operation::Delete]),
        fields: &[TOPIC],
        danger: Some("These records cannot be restored."),
        binding: Binding::Records,
        has_preview: false,
        command: empty_command,
        run: |call| Box::pin(empty(call)),
    },
    Action {
        name: "delete-topic",
        title: "Delete a topic",
        section: "/topics",
        needs: Needs::TopicOrCluster(Operation::Delete),
        fields: &[TOPIC],
        danger: Some("It can be restored only for vltava.topic.undelete.ms, a day by default."),
        binding: Binding::Topic,
        has_preview: false,
        command: |q| format!("vltava topics --delete --topic {}", pattern(q)),
        run: |call| Box::pin(delete(call)),
    },
    Action {
        name: "undelete-topic",
        title: "Restore a deleted topic",
        section: "/maintenance",
        needs: Needs::Cluster(Operation::Alter),
        fields: &[
            required("topic", "Name or id of the deleted topic", Line("")),
            optional("as", "New name", Line("its old name")),
        ],
        danger: None,
        binding: Binding::None,
        has_preview: false,
        command: |q| format!("vltava undelete {}{}", q.word("topic"), q.option("--as", "as")),
        run: |call| Box::pin(undelete(call)),
    },
];

/// For the tools that take a regular expression.
fn pattern(q: &Query) -> String {
    let literal = |c: char| {
        if c.is_alphanumeric() || "_-".contains(c) { c.to_string() } else { format!("\\{c}") }
    };
    quote(&q.given("topic").unwrap_or("TOPIC").chars().map(literal).collect::<String>())
}

fn done(text: String, topic: &str) -> Result<Outcome, AdminError> {
    Ok(Outcome::Done(text, link("/topic", &[("name", topic)])))
}

/// An existing topic that is not internal.
pub(super) async fn existing(
    admin: &mut Admin,
    name: &str,
) -> Result<MetadataResponseTopic, AdminError> {
    let topic =
        admin.metadata(Some(&BTreeSet::from([name]))).await?.topics.pop().unwrap_or_default();
    AdminError::check(
        topic.error_code,
        (topic.error_code == ErrorCode::UnknownTopicOrPartition)
            .then(|| format!("Topic {name} does not exist.")),
    )?;
    if topic.is_internal {
        return Err(AdminError::Usage(format!(
            "{name} is an internal topic, which the console only shows."
        )));
    }
    Ok(topic)
}

pub(super) fn require_leaders(topic: &MetadataResponseTopic) -> Result<(), AdminError> {
    let Some(offline) = topic.partitions.iter().find(|p| p.leader_id < 0) else { return Ok(()) };
    Err(AdminError::Usage(format!(
        "Nothing was deleted: partition {} has no leader.",
        offline.partition_index
    )))
}

impl Call<'_> {
    pub(super) async fn topic(&mut self, name: &str) -> Result<MetadataResponseTopic, AdminError> {
        existing(&mut self.admin, name).await
    }
}

fn create_command(q: &Query) -> String {
    let configs = q.configs("configs").unwrap_or_default();
    let configs: String = configs
        .iter()
        .map(|(key, value)| format!(" --config {}", quote(&format!("{key}={value}"))))
        .collect();
    format!(
        "vltava topics --create --topic {}{}{}{configs}",
        q.word("topic"),
        q.option("--partitions", "partitions"),
        q.option("--replication-factor", "replicas")
    )
}

async fn create(call: &mut Call<'_>) -> Result<Outcome, AdminError> {
    let (q, name) = (call.input, call.input.get("topic").trim());
    let change = Change::CreateTopic {
        name: name.to_owned(),
        partitions: q.number("partitions")?.unwrap_or(-1),
        replicas: q.number("replicas")?.unwrap_or(-1),
        configs: q.configs("configs")?,
    };
    call.admin.change(&change).await?;
    done(format!("Created topic {name}."), name)
}

fn configure_command(q: &Query) -> String {
    let set: Vec<_> = q
        .configs("configs")
        .unwrap_or_default()
        .iter()
        .map(|(key, value)| format!("{key}=[{value}]"))
        .collect();
    let set = if set.is_empty() {
        String::new()
    } else {
        format!(" --add-config {}", quote(&set.join(",")))
    };
    let (changes, count) =
        (set + &q.option("--delete-config", "reset"), q.option("--partitions", "partitions"));
    let lines = [
        (!changes.is_empty() || count.is_empty())
            .then(|| format!("vltava configs --alter --topic {}{changes}", q.word("topic"))),
        (!count.is_empty()).then(|| format!("vltava topics --alter --topic {}{count}", pattern(q))),
    ];
    lines.into_iter().flatten().collect::<Vec<_>>().join("\n")
}

/// A mirror would revert the change, or differ from its source from then on.
async fn require_unmirrored(call: &Call<'_>, name: &str) -> Result<(), AdminError> {
    let configs = call.node.admin()?.configs(Kind::Topic, name, false).await?;
    if own_values(Kind::Topic, configs).contains_key(ORIGIN) {
        return Err(AdminError::Usage(format!(
            "Nothing was changed: {name} is mirrored. Change it at the source, or promote it first."
        )));
    }
    Ok(())
}

async fn configure(call: &mut Call<'_>) -> Result<Outcome, AdminError> {
    let (q, name) = (call.input, call.input.get("topic"));
    call.seen_topic().await?;
    require_unmirrored(call, name).await?;
    let mut changes: Vec<_> =
        q.configs("configs")?.into_iter().map(|(key, value)| (key, Some(value))).collect();
    for key in q.get("reset").split(',').map(str::trim).filter(|key| !key.is_empty()) {
        crate::config::keys::topic_key(key)
            .ok_or_else(|| AdminError::Usage(format!("{key} is not a topic config.")))?;
        changes.push((key.to_owned(), None));
    }
    let configs = (!changes.is_empty()).then(|| Change::Configs {
        kind: Kind::Topic,
        name: name.to_owned(),
        changes,
    });
    let partitions =
        q.number("partitions")?.map(|count| Change::AddPartitions { name: name.to_owned(), count });
    let all: Vec<_> = configs.into_iter().chain(partitions).collect();
    if all.is_empty() {
        return Err(AdminError::usage(
            "Nothing was changed: enter a config or a number of partitions.",
        ));
    }
    for validate_only in [true, false] {
        call.seen_topic().await?;
        for change in &all {
            call.admin
                .change_all(&[change], validate_only)
                .await?
                .into_iter()
                .collect::<Result<(), _>>()?;
        }
    }
    done(format!("Configured topic {name}."), name)
}

fn empty_command(q: &Query) -> String {
    let entry = json!({ "topic": q.get("topic"), "partition": 0, "offset": -1 });
    let file = quote(&json!({ "partitions": [entry] }).to_string());
    format!("# with an entry for each partition\necho {file} |\n  ")
        + "vltava delete-records --offset-json-file /dev/stdin"
}

async fn empty(call: &mut Call<'_>) -> Result<Outcome, AdminError> {
    let name = call.input.get("topic");
    call.topic(name).await?;
    require_unmirrored(call, name).await?;
    let (topic, seen) = call.seen_topic().await?;
    require_leaders(&topic)?;

    // To a broker, -1 would mean the present end.
    let ends: BTreeMap<_, _> = seen
        .ends
        .iter()
        .map(|(partition, end)| (TopicPartition::new(name, *partition), (*end).max(0)))
        .collect();
    let responses = delete_records(&mut call.admin, &ends).await?;
    let (emptied, all) = (responses.values().flatten().count(), ends.len());
    *call.partial = (emptied > 0).then(|| format!("Emptied {emptied} of {all} partitions."));
    if let Some(e) = responses.into_values().find_map(Result::err) {
        let code = e.code().unwrap_or(ErrorCode::RequestTimedOut);
        let hint = if code == ErrorCode::PolicyViolation {
            format!(": {}", call.admin.deletion_rule(name).await)
        } else {
            String::new()
        };
        AdminError::check(code, Some(format!("Emptied {emptied} of {all} partitions. {e}{hint}")))?;
    }
    done(format!("Deleted all records that {name} had when the form was opened."), name)
}

async fn delete(call: &mut Call<'_>) -> Result<Outcome, AdminError> {
    let name = call.input.get("topic");
    let id = call.seen_topic().await?.0.topic_id;
    call.admin.change(&Change::DeleteTopic { name: name.to_owned(), id }).await?;
    Ok(Outcome::Done(format!("Deleted topic {name}."), href("/topics")))
}

async fn undelete(call: &mut Call<'_>) -> Result<Outcome, AdminError> {
    let (wanted, mut all) = (
        call.input.get("topic").trim(),
        call.admin.manage(&ManageRequest::default()).await?.deleted,
    );
    all.retain(|topic| topic.name == wanted || topic.topic_id.to_string() == wanted);
    let [topic] = &all[..] else {
        return Err(AdminError::Usage(format!(
            "{} deleted topics match {wanted}: choose one under Maintenance.",
            all.len()
        )));
    };
    let name = call.input.given("as").unwrap_or(&topic.name);
    let request = ManageRequest {
        action: action::UNDELETE,
        topic_id: topic.topic_id,
        name: name.to_owned(),
        ..Default::default()
    };
    let warnings = call.admin.manage(&request).await?.blockers.join(" ");
    done(
        format!("Topic {name} exists again. Its page shows whether it has all records. {warnings}"),
        name,
    )
}
