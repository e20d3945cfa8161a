//! `vltava export`: a cluster in the format that `vltava apply` reads. Equal clusters give equal text.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    process::ExitCode,
};

use clap::Parser;
use serde_json::{Value, json};
use vltava_registry::{Error, document::Document, subject};

use super::{
    Target,
    manifest::{Acl, DEFAULT_ENTITY, ENTITIES, PREDATES_POLICIES, QUOTAS, RESOURCES},
    plan::{is_transient, user_of},
    state::{Configs, State},
    subjects::{SETTINGS, all_subjects, config_path, live_versions},
    yaml::{self, LITERAL_NAMES, block, has_placeholder, quoted},
};
use crate::{
    admin, args,
    base::ports::Fs as _,
    client::partitioner::murmur2,
    config::{mirror::is_mirror_key, policy::Policies, registry::PROTECTION},
    metadata::acls::{Operation, PatternKind, Permission},
    os::OsFs,
    output::{self, note},
    schemas::remote::{Remote, local},
};

const STRIMZI: &str = "kafka.strimzi.io/v1";
const OURS: &str = "vltava/v1";

/// Write topics, users, ACLs, quotas, cluster configs and schemas as YAML for `vltava apply`.
#[derive(Debug, Parser)]
#[command(arg = args::json_flag())]
pub struct Arguments {
    #[command(flatten)]
    target: Target,
    /// A new or empty directory for the files [default: standard output].
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Only the topics that match, and nothing else.
    #[arg(long, value_name = "REGEX")]
    topics: Option<String>,
}

/// Runs the tool.
pub fn run(a: &Arguments) -> ExitCode {
    output::finish(export(a))
}

fn export(a: &Arguments) -> Result<String, String> {
    if let Some(dir) = a.dir.as_ref().filter(|dir| {
        OsFs.read_dir(dir).is_ok_and(|all| all.iter().any(|entry| !entry.name.starts_with('.')))
    }) {
        return Err(format!("--dir {} is not empty: choose a new directory", dir.display()));
    }
    let ((mut admin, remote), mut state) = (a.target.open()?, State::default());
    let read = admin::run(async {
        let pattern = a.topics.as_deref().map(admin::topics::filter).transpose()?;
        state
            .read_topics(&mut admin, |name| {
                pattern.as_ref().is_none_or(|p| p.is_match(name) != Ok(false))
            })
            .await?;
        state.read_growth(&mut admin).await?;
        if a.topics.as_ref().is_none_or(|name| !state.topics.contains_key(name)) {
            output::warn(admin.find_hidden_topics().await);
        }
        if pattern.is_none() {
            state.read_configs(&mut admin, &Configs::new()).await?;
            state.read_access(&mut admin).await?;
        }
        Ok(())
    });
    read.map_err(|e| e.to_string())?;
    let mut left_out = vec![
        "passwords",
        "what this user may not describe",
        "configs of groups and of single brokers",
    ];
    left_out.extend(remote.is_none().then_some("schemas (pass --registry-url)"));
    left_out
        .extend(state.hidden_configs.iter().map(String::as_str).filter(|key| !is_mirror_key(key)));
    for (name, _) in state.topics.iter().filter(|(_, t)| t.configs.contains_key(PROTECTION)) {
        note(&format!("not exported: topic {name}, which has {PROTECTION}"));
    }
    let registry = remote
        .filter(|_| a.topics.is_none())
        .map(|remote| Ok::<_, Error>((settings(&remote, "")?, schemas(&remote)?)));
    let (defaults, schemas) = registry.transpose().map_err(|e| e.message)?.unwrap_or_default();
    let files = [
        ("cluster", cluster(&state, &defaults)?),
        ("topics", topics(&state)),
        ("users", users(&state)?),
        ("schemas", schemas),
    ];
    note(&format!("not exported: {}", left_out.join("; ")));

    let Some(dir) = &a.dir else {
        let text = files.map(|(_, text)| text).concat();
        if !output::is_json() {
            return Ok(text);
        }
        let list = json!({ "apiVersion": "v1", "kind": "List", "items": yaml::to_json(&text)? });
        // Kubernetes defines its members, so it gets none for the gaps.
        return Ok(format!("{list}\n"));
    };

    let mut written = Vec::new();
    for (name, text) in files.iter().filter(|(_, text)| !text.is_empty()) {
        let path = dir.join(format!("{name}.yaml"));
        OsFs.create_dir_all(dir)
            .and_then(|()| OsFs.write_atomic(&path, text.as_bytes()))
            .map_err(|e| format!("{}: {e}", path.display()))?;
        written.push(path.display().to_string());
    }
    let text = written.iter().map(|path| format!("{path}\n")).collect();
    Ok(output::render(text, || json!({ "files": written })))
}

fn field(key: &str, value: &str) -> String {
    format!("{}: {}\n", quoted(key), quoted(value))
}

fn indented(lines: &str) -> String {
    lines.lines().map(|line| format!("  {line}\n")).collect()
}

/// Nothing without `lines`.
fn section(key: &str, lines: &str) -> String {
    if lines.is_empty() { String::new() } else { format!("{key}:\n{}", indented(lines)) }
}

fn item(lines: &str) -> String {
    indented(lines).replacen(' ', "-", 1)
}

fn document(version: &str, kind: &str, name: &str, spec: &str) -> String {
    let mut metadata = field("name", name);
    // No name in a topic's resource can have such characters.
    if kind != "KafkaTopic" && (has_placeholder(name) || has_placeholder(spec)) {
        metadata += &section("annotations", &field(LITERAL_NAMES, "true"));
    }

    format!(
        "---\napiVersion: {version}\nkind: {kind}\n{}{}",
        section("metadata", &metadata),
        section("spec", spec)
    )
}

fn configs(all: &Configs) -> String {
    section(
        "config",
        &all.iter()
            .filter(|(key, _)| !is_transient(key))
            .map(|(key, value)| field(key, value))
            .collect::<String>(),
    )
}

pub(super) fn topics(state: &State) -> String {
    let policies = Policies::parse(&state.configs).unwrap_or_default();
    let mut out = String::new();
    for (name, topic) in
        state.topics.iter().filter(|(_, topic)| !topic.configs.contains_key(PROTECTION))
    {
        // Kubernetes allows fewer names than Kafka.
        let plain =
            |text: &str| text.to_lowercase().replace(['_', '.'], "-").trim_matches('-').to_owned();
        let (resource, real) =
            match name.split('.').all(|label| !label.is_empty() && plain(label) == label) {
                true => (name.clone(), String::new()),
                false => (
                    plain(&format!("{name:.200}-{:08x}", murmur2(name.as_bytes()))),
                    field("topicName", name),
                ),
            };
        // Declared, today's factor would shrink the topic once it has grown.
        let factor = topic.factors.last().filter(|_| !topic.grows);
        let replicas = factor.map(|factor| format!("replicas: {factor}\n")).unwrap_or_default();
        if factor.is_some() && topic.factors.len() > 1 {
            note(&format!("topic {name} is exported with the highest of its replication factors"));
        }
        let mut text = document(
            STRIMZI,
            "KafkaTopic",
            &resource,
            &format!(
                "{real}partitions: {}\n{replicas}{}",
                topic.partitions,
                configs(&topic.configs)
            ),
        );
        if !state.violations(&policies, name, topic).is_empty() {
            let mark = indented(&section("annotations", &field(PREDATES_POLICIES, "true")));
            text = text.replacen("\nspec:", &format!("\n{mark}spec:"), 1);
        }
        out += &text;
    }
    out
}

/// One rule for all operations on a resource.
fn acls<'a>(all: impl Iterator<Item = &'a Acl>, with_principal: bool) -> Result<String, String> {
    let mut rules = BTreeMap::<String, Vec<Operation>>::new();
    for (entry, resource) in all {
        let kind = RESOURCES.iter().find(|(_, kind)| kind.code() == resource.kind);
        let ((kind, _), operation) = kind
            .zip(Operation::from_code(entry.operation.into()))
            .ok_or_else(|| format!("this version does not support the ACL {resource} {entry}"))?;
        let given =
            |is_given: bool, key, value| if is_given { field(key, value) } else { String::new() };
        let resource = field("type", kind)
            + &given(*kind != "cluster", "name", &resource.name)
            + &given(resource.pattern == PatternKind::Prefixed.code(), "patternType", "prefix");
        let rule = given(with_principal, "principal", &entry.principal)
            + &section("resource", &resource)
            + &given(entry.host != "*", "host", &entry.host)
            + &given(entry.permission == Permission::Deny.code(), "type", "deny");
        rules.entry(rule).or_default().push(operation);
    }
    Ok(section(
        "acls",
        &rules
            .iter()
            .map(|(rule, operations)| item(&format!("{rule}operations: {operations:?}")))
            .collect::<String>(),
    ))
}

fn limits(all: &BTreeMap<String, f64>) -> String {
    QUOTAS
        .iter()
        .filter_map(|(field, key)| Some(format!("{field}: {}\n", all.get(*key)?)))
        .collect()
}

/// The user of an ACL that a `KafkaUser` can hold.
fn owner((entry, _): &Acl) -> Option<&str> {
    entry.principal.strip_prefix("User:").filter(|name| !["", "*"].contains(name))
}

/// A DNS subdomain name (RFC 1123).
fn is_kubernetes_name(name: &str) -> bool {
    let is_label = |label: &str| {
        !label.is_empty()
            && label.trim_matches('-') == label
            && label.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-'))
    };
    name.len() <= 253 && name.split('.').all(is_label)
}

pub(super) fn users(state: &State) -> Result<String, String> {
    #[derive(Default)]
    struct User<'a> {
        mechanisms: BTreeSet<String>,
        acls: Vec<&'a Acl>,
        quotas: String,
    }
    let (mut all, mut out) = (BTreeMap::<&str, User<'_>>::new(), String::new());
    for (name, mechanism) in state.credentials.keys() {
        all.entry(name).or_default().mechanisms.insert(mechanism.name().to_lowercase());
    }
    for (name, acl) in state.acls.iter().flatten().filter_map(|acl| Some((owner(acl)?, acl))) {
        all.entry(name).or_default().acls.push(acl);
    }
    for (name, quotas) in
        state.quotas.iter().filter_map(|(entity, all)| Some((user_of(entity)?, all)))
    {
        all.entry(name).or_default().quotas = limits(quotas);
    }
    for (name, user) in all {
        let (name, kind) = match (name.strip_prefix("CN="), &Vec::from_iter(user.mechanisms)[..]) {
            (Some(common), []) if !common.is_empty() => (common, field("type", "tls-external")),
            (_, []) => (name, String::new()),
            (_, [one]) => (name, field("type", one)),
            (_, both) => (name, format!("type: [{}]", both.join(", "))),
        };
        // A KafkaUser has nothing like `topicName`: another name would be another principal.
        if !is_kubernetes_name(name) {
            note(&format!(
                "user {name} is exported for vltava apply, but Kubernetes would reject it: a name \
                 there has only lowercase letters, digits, '-' and '.'"
            ));
        }
        let authorization =
            acls(user.acls.into_iter(), false)?.replacen("acls:", "type: simple\nacls:", 1);
        out += &document(
            STRIMZI,
            "KafkaUser",
            name,
            &(section("authentication", &kind)
                + &section("authorization", &authorization)
                + &section("quotas", &user.quotas)),
        );
    }
    Ok(out)
}

pub(super) fn cluster(state: &State, schema_defaults: &str) -> Result<String, String> {
    let quotas =
        state.quotas.iter().filter(|(entity, _)| user_of(entity).is_none()).map(|(entity, all)| {
            let names = ENTITIES.iter().filter_map(|(key, kind)| {
                Some(field(key, entity.get(*kind)?.as_deref().unwrap_or(DEFAULT_ENTITY)))
            });
            item(&(names.collect::<String>() + &limits(all)))
        });
    let spec = configs(&state.configs)
        + &section("quotas", &quotas.collect::<String>())
        + &acls(state.acls.iter().flatten().filter(|acl| owner(acl).is_none()), true)?
        + &section("schemas", schema_defaults);
    Ok(if spec.is_empty() { spec } else { document(OURS, "ClusterConfig", "cluster", &spec) })
}

fn settings(remote: &Remote, subject: &str) -> Result<String, Error> {
    let all: serde_json::Map<String, Value> =
        remote.find(&config_path(subject))?.unwrap_or_default();
    for key in all.keys().filter(|key| SETTINGS.iter().all(|(_, stored, _)| stored != key)) {
        note(&format!("not exported: the setting {key} of {}", config_path(subject)));
    }
    Ok(SETTINGS
        .iter()
        .filter_map(|(key, stored, _)| Some(field(key, all.get(*stored)?.as_str()?)))
        .collect())
}

fn schemas(remote: &Remote) -> Result<String, Error> {
    let all: BTreeMap<_, _> = all_subjects(remote)?
        .into_iter()
        .map(|name| Ok((name.clone(), live_versions(remote, &name)?)))
        .collect::<Result<_, Error>>()?;
    // Another registry may have allowed that.
    if let Some((name, _)) = all.iter().find(|(name, all)| all.iter().any(|v| v.subject != **name))
    {
        return Err(local(format!("the versions of {name} are hidden by its alias: remove that")));
    }
    // Versions are numbered without the gaps of deleted ones, as a new registry would.
    let number = |subject: &str, version: i32| {
        all.get(subject)
            .and_then(|versions| (1..).zip(versions).find(|(_, one)| one.version == version))
            .map_or(version, |(number, _)| number)
    };
    let version = |one: &Document| {
        let references =
            one.references.iter().zip(one.targets()).map(|(reference, (subject, version))| {
                item(&format!(
                    "{}{}version: {}",
                    field("name", &reference.name),
                    field("subject", &reference.subject),
                    number(&subject, version)
                ))
            });
        let contract =
            [("metadata", &one.metadata), ("ruleSet", &one.rule_set)].map(|(key, part)| {
                part.as_ref().map(|part| field(key, &part.to_string())).unwrap_or_default()
            });
        item(&format!(
            "version: {}\n{}{}{}schema: {}",
            number(&one.subject, one.version),
            field("type", one.format().map_or(&one.schema_type, |format| format.name())),
            section("references", &references.collect::<String>()),
            contract.concat(),
            block(&vltava_schema::diff::pretty(&one.schema), "  "),
        ))
    };
    let subject = |(name, versions): (&String, &Vec<Document>)| {
        Ok(document(
            OURS,
            "Schema",
            name,
            &(settings(remote, name)?
                + &section("versions", &versions.iter().map(version).collect::<String>())),
        ))
    };
    let exported: String = all.iter().map(subject).collect::<Result<_, Error>>()?;
    // Contexts, and subjects without versions, which only Vltava lists.
    let mut scopes: BTreeSet<String> = remote.get("/subjects?configured=true")?;
    let contexts = all.keys().map(|name| subject::split(name).0).chain([subject::GLOBAL]);
    scopes.extend(contexts.map(str::to_owned));
    scopes.retain(|scope| !scope.is_empty() && !all.contains_key(scope));
    scopes.iter().try_fold(exported, |text, scope| {
        Ok(match settings(remote, scope)? {
            own if own.is_empty() => text,
            own => text + &document(OURS, "Schema", scope, &(own + "versions: []\n")),
        })
    })
}
