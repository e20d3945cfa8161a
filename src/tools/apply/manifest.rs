//! What the files declare: Strimzi's `KafkaTopic` and `KafkaUser`, Kubernetes' `Secret`, and our
//! `ClusterConfig` and `Schema`. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use base64::{Engine as _, engine::general_purpose::STANDARD};

use super::{
    kinds::{self, Other},
    scan::KUSTOMIZE,
    subjects::Subject,
    yaml::{self, Field, Place},
};
use crate::{
    admin::{
        changes::Entity,
        rules::{self, Entry, Resource},
    },
    base::Principal,
    config::{
        keys::{self, Key},
        mirror::is_mirror_key,
        policy::Policies,
        registry::PROTECTION,
        value::Value,
    },
    metadata::{
        acls::{CLUSTER, Operation, PatternKind, Permission, ResourceKind},
        credentials::ScramMechanism,
        hold,
    },
};

pub(super) const RESOURCES: [(&str, ResourceKind); 6] = [
    ("topic", ResourceKind::Topic),
    ("group", ResourceKind::Group),
    ("cluster", ResourceKind::Cluster),
    ("transactionalId", ResourceKind::TransactionalId),
    ("delegationToken", ResourceKind::DelegationToken),
    ("user", ResourceKind::User),
];
/// Each field with Kafka's key.
pub(super) const QUOTAS: [(&str, &str); 5] = [
    ("producerByteRate", "producer_byte_rate"),
    ("consumerByteRate", "consumer_byte_rate"),
    ("requestPercentage", "request_percentage"),
    ("controllerMutationRate", "controller_mutation_rate"),
    ("connectionCreationRate", "connection_creation_rate"),
];
pub(super) const ENTITIES: [(&str, &str); 3] =
    [("user", "user"), ("clientId", "client-id"), ("ip", "ip")];
pub(super) const DEFAULT_ENTITY: &str = "<default>";
/// The annotation of a topic that is created before the policies of the same run.
pub(super) const PREDATES_POLICIES: &str = "vltava/predates-policies";
const ACL_FIELDS: [&str; 6] = ["principal", "resource", "operations", "operation", "host", "type"];

/// The principal comes first.
pub(super) type Acl = (Entry, Resource);
pub(super) type Credential = (String, ScramMechanism);
/// The name of a Secret, and a key in it.
pub(super) type SecretKey = (String, String);
pub(super) type Declared<K, V> = BTreeMap<K, At<V>>;

#[derive(Clone)]
pub(super) struct At<T> {
    pub(super) value: T,
    pub(super) place: Place,
}

/// A count that is absent is the cluster's default, and is not compared.
pub(super) struct Topic {
    pub(super) partitions: Option<At<i32>>,
    pub(super) replicas: Option<At<i16>>,
    pub(super) predates_policies: bool,
    pub(super) configs: Declared<String, String>,
}

pub(super) struct PasswordSource {
    pub(super) secret: SecretKey,
    /// Otherwise it is the Secret that Strimzi would generate, and an existing user can do without.
    pub(super) is_named: bool,
    /// The user's.
    namespace: Option<String>,
}

impl PasswordSource {
    /// The Secret that Strimzi would generate.
    pub(super) fn generated(user: &str) -> Self {
        Self { secret: (user.to_owned(), "password".to_owned()), is_named: false, namespace: None }
    }
}

/// One value of a Secret in the files.
struct SecretValue {
    field: Field,
    is_encoded: bool,
    namespace: Option<String>,
}

#[derive(Default)]
pub(super) struct Manifest {
    pub(super) topics: Declared<String, Topic>,
    /// By the names in their principals.
    pub(super) users: Declared<String, ()>,
    pub(super) credentials: Declared<Credential, PasswordSource>,
    pub(super) acls: BTreeMap<Acl, Place>,
    pub(super) quotas: Declared<Entity, BTreeMap<String, f64>>,
    pub(super) configs: Declared<String, String>,
    /// The empty name has the registry's defaults.
    pub(super) subjects: Declared<String, Subject>,
    /// Read only if a user needs them: the others may be binary.
    secrets: BTreeMap<SecretKey, Vec<SecretValue>>,
    /// Paused or unmanaged: neither changed nor pruned.
    pub(super) paused_topics: BTreeSet<String>,
    pub(super) paused_users: BTreeSet<String>,
    pub(super) notes: Vec<String>,
    /// One for each user whose certificate Strimzi would issue.
    pub(super) certificate_notes: Vec<String>,
    /// What was not understood, and may declare more. While there is any, nothing is pruned.
    pub(super) unread: Vec<String>,
    pub(super) resources: usize,
    /// The values of the label `strimzi.io/cluster`.
    pub(super) clusters: BTreeSet<String>,
}

/// Whether a command of ours keeps its state in this config.
pub(super) fn is_state(key: &str) -> bool {
    is_mirror_key(key) || key == PROTECTION || key == hold::KEY
}

/// The value as DescribeConfigs returns it.
pub(super) fn canonical(key: Option<&Key>, text: &str) -> String {
    // Helm writes large integers as 6.048e+08.
    let whole = text
        .parse::<f64>()
        .ok()
        .filter(|n| text.contains("e+") && n.fract() == 0.0 && n.abs() < 9e15);
    let parse = |text: &str| Value::parse(key?, text).ok();
    parse(text)
        .or_else(|| parse(&whole?.to_string()))
        .map_or_else(|| text.to_owned(), |value| value.text())
}

fn at<T>(field: &Field, value: T) -> At<T> {
    At { value, place: field.place.clone() }
}

fn declare<K: Ord, V>(
    all: &mut Declared<K, V>,
    key: K,
    field: &Field,
    value: V,
) -> Result<(), String> {
    all.insert(key, at(field, value))
        .map_or(Ok(()), |first| Err(field.error(format!("is also declared at {}", first.place))))
}

fn read_configs(
    field: &Field,
    row: fn(&str) -> Option<&'static Key>,
    into: &mut Declared<String, String>,
) -> Result<(), String> {
    for (key, field) in field.entries()? {
        if is_state(&key) {
            return Err(field.error("Vltava keeps its own state in this config: remove it"));
        }
        if row(&key).map_or_else(
            || ["password", "secret", "jaas", ".key"].iter().any(|word| key.contains(word)),
            Key::is_sensitive,
        ) {
            return Err(field.error("a secret cannot be compared: set it with vltava configs"));
        }
        let items = field.clone().given().ok_or_else(|| field.error("needs a value"))?.items();
        let text = canonical(
            row(&key),
            &items.iter().map(Field::text).collect::<Result<Vec<_>, _>>()?.join(","),
        );
        Policies::parse(&[(key.clone(), text.clone())].into()).map_err(|why| field.error(why))?;
        declare(into, key, &field, text)?;
    }
    Ok(())
}

impl Manifest {
    /// Adds a file, and returns the first error of each document. With `cluster`, those that are labeled
    /// for another are skipped.
    pub(super) fn read(&mut self, file: &str, text: &str, cluster: Option<&str>) -> Vec<String> {
        let documents = match yaml::documents(file, text) {
            Ok(all) => all,
            Err(why) => return vec![why],
        };
        let mut errors = Vec::new();
        for document in documents {
            let is_list = document.get("kind").text().is_ok_and(|kind| kind.ends_with("List"));
            let items = if is_list { document.get("items") } else { document };
            if items.clone().given().is_none() {
                self.unread.push(items.error("the list has none; if that is meant, write []"));
            }
            for item in items.items() {
                errors.extend(self.document(item, cluster).err());
            }
        }
        errors
    }

    /// A document of a kind that is not applied.
    fn other(&mut self, kind: &str, version: &str, document: &Field) -> Result<(), String> {
        match kinds::classify(kind, version, document) {
            Other::Inert => self.notes.push(document.error(format!("skipped a {kind}"))),
            Other::Unknown => self.unread.push(
                document.error(format!("this {kind} of {version} may declare further resources")),
            ),
            Other::Kustomization => return Err(document.error(KUSTOMIZE)),
            Other::Misspelt => {
                return Err(document.get("kind").error(format!(
                    "{kind} of {version} is unknown: use KafkaTopic or KafkaUser of \
                     kafka.strimzi.io/v1, or ClusterConfig or Schema of vltava/v1"
                )));
            }
        }
        Ok(())
    }

    fn document(&mut self, document: Field, wanted: Option<&str>) -> Result<(), String> {
        let (kind, version, metadata) = (
            document.get("kind").text()?,
            document.get("apiVersion").text()?,
            document.get("metadata"),
        );
        let is_strimzis = version.starts_with("kafka.strimzi.io/v1");
        let read = match &*kind {
            "KafkaTopic" if is_strimzis => Self::topic,
            "KafkaUser" if is_strimzis => Self::user,
            "ClusterConfig" if version == "vltava/v1" => Self::cluster_config,
            "Schema" if version == "vltava/v1" => Self::schema,
            "Secret" => return self.secret(&document),
            _ => return self.other(&kind, &version, &document),
        };
        if let Some(label) = metadata.get("labels").get("strimzi.io/cluster").given() {
            let name = label.text()?;
            self.clusters.insert(name.clone());
            match (wanted, self.clusters.iter().find(|other| **other != name)) {
                (Some(wanted), _) if wanted != name => return Ok(()),
                (None, Some(other)) => {
                    return Err(label.error(format!(
                        "the files are for the clusters {other} and {name}: choose with --cluster"
                    )));
                }
                _ => {}
            }
        }
        let document = document.only(&["apiVersion", "kind", "metadata", "spec", "status"])?;
        if let Some(misplaced) = metadata.get("spec").given() {
            return Err(misplaced.error("is indented too far"));
        }
        self.resources += 1;
        read(self, &metadata, document.get("spec"))
    }

    fn is_paused(&mut self, metadata: &Field) -> bool {
        let is = |key, value: &str| {
            metadata
                .get("annotations")
                .get(key)
                .text()
                .is_ok_and(|text| text.eq_ignore_ascii_case(value))
        };
        let is_paused =
            is("strimzi.io/managed", "false") || is("strimzi.io/pause-reconciliation", "true");
        self.notes
            .extend(is_paused.then(|| metadata.error("skipped, as it is paused or unmanaged")));
        is_paused
    }

    fn topic(&mut self, metadata: &Field, spec: Field) -> Result<(), String> {
        let spec = spec.only(&["topicName", "partitions", "replicas", "config"])?;
        let name = spec.get("topicName").given().unwrap_or_else(|| metadata.get("name"));
        if self.is_paused(metadata) {
            self.paused_topics.insert(name.name()?);
            return Ok(());
        }
        // Older topic operators wrote resources for them. More partitions would lose all offsets.
        if super::state::is_internal(&name.name()?) {
            self.notes.push(name.error("skipped an internal topic"));
            return Ok(());
        }
        let mut topic = Topic {
            partitions: spec.optional("partitions", |field| Ok(at(field, field.positive()?)))?,
            replicas: spec.optional("replicas", |field| Ok(at(field, field.positive()?)))?,
            predates_policies: metadata
                .get("annotations")
                .get(PREDATES_POLICIES)
                .text()
                .is_ok_and(|text| text == "true"),
            configs: Declared::new(),
        };
        read_configs(&spec.get("config"), keys::topic_key, &mut topic.configs)?;
        declare(&mut self.topics, name.name()?, &name, topic)
    }

    fn user(&mut self, metadata: &Field, spec: Field) -> Result<(), String> {
        let spec = spec.only(&["authentication", "authorization", "quotas", "template"])?;
        let authentication = spec.get("authentication").only(&[
            "type",
            "password",
            "validityDays",
            "renewalDays",
        ])?;
        let types = [
            ("scram-sha-512", Some(ScramMechanism::Sha512)),
            ("scram-sha-256", Some(ScramMechanism::Sha256)),
            ("tls", None),
            ("tls-external", None),
        ];
        let (kind, mut name) = (authentication.get("type"), metadata.get("name").name()?);
        let mechanisms =
            kind.items().iter().map(|item| item.one_of(&types)).collect::<Result<Vec<_>, _>>()?;
        if mechanisms.is_empty() && !authentication.entries()?.is_empty() {
            return Err(kind.error("needs a value"));
        }
        if mechanisms.contains(&None) {
            name = format!("CN={name}");
            self.certificate_notes.extend(
                (kind.text()? == "tls")
                    .then(|| kind.error(format!("no certificate is issued: sign one for {name}"))),
            );
        }
        if self.is_paused(metadata) {
            self.paused_users.insert(name);
            return Ok(());
        }
        declare(&mut self.users, name.clone(), &metadata.get("name"), ())?;
        let named = authentication.optional("password", |password| {
            let source = password.get("valueFrom").get("secretKeyRef");
            Ok((source.get("name").name()?, source.get("key").name()?))
        })?;
        for mechanism in mechanisms.into_iter().flatten() {
            let secret = named.clone().unwrap_or_else(|| (name.clone(), "password".to_owned()));
            declare(
                &mut self.credentials,
                (name.clone(), mechanism),
                &authentication,
                PasswordSource {
                    secret,
                    is_named: named.is_some(),
                    namespace: metadata.optional("namespace", Field::text)?,
                },
            )?;
        }
        let authorization = spec.get("authorization").only(&["type", "acls"])?;
        authorization.optional("type", |kind| kind.one_of(&[("simple", ())]))?;
        for rule in authorization.get("acls").items() {
            self.acl(&format!("User:{name}"), &rule.only(&ACL_FIELDS[1..])?)?;
        }
        let quotas = spec.get("quotas").only(&QUOTAS.map(|(field, _)| field))?;
        self.quota([("user".to_owned(), Some(name))].into(), &quotas)
    }

    fn acl(&mut self, principal: &str, rule: &Field) -> Result<(), String> {
        let resource = rule.get("resource").only(&["type", "name", "patternType"])?;
        let kind = resource.get("type").one_of(&RESOURCES)?;
        let pattern = resource.optional("patternType", |p| {
            p.one_of(&[("literal", PatternKind::Literal), ("prefix", PatternKind::Prefixed)])
        })?;
        let name = if kind == ResourceKind::Cluster {
            CLUSTER.to_owned()
        } else {
            resource.get("name").name()?
        };
        let resource = Resource {
            kind: kind.code(),
            name,
            pattern: pattern.unwrap_or(PatternKind::Literal).code(),
        };
        let permission = rule.optional("type", |p| {
            p.one_of(&[("allow", Permission::Allow), ("deny", Permission::Deny)])
        })?;
        let host = rule.optional("host", Field::text)?.unwrap_or_else(|| "*".to_owned());
        rules::check_host(&host).map_err(|why| rule.get("host").error(why))?;
        let operations = [rule.get("operations").items(), rule.get("operation").items()].concat();
        if operations.is_empty() {
            return Err(rule.get("operations").error("needs at least one operation"));
        }
        for field in operations {
            let text = field.text()?;
            let operation = rules::operation(&text).ok_or_else(|| {
                field.error(format!("{text} must be one of {:?}", Operation::ALL))
            })?;
            let entry = Entry {
                principal: principal.to_owned(),
                host: host.clone(),
                operation: operation.code(),
                permission: permission.unwrap_or(Permission::Allow).code(),
            };
            self.acls.insert((entry, resource.clone()), field.place);
        }
        Ok(())
    }

    fn quota(&mut self, entity: Entity, field: &Field) -> Result<(), String> {
        let mut limits = BTreeMap::new();
        for (name, key) in QUOTAS {
            limits.extend(
                field.optional(name, Field::positive)?.map(|limit| (key.to_owned(), limit)),
            );
        }
        if limits.is_empty() { Ok(()) } else { declare(&mut self.quotas, entity, field, limits) }
    }

    fn cluster_config(&mut self, _: &Field, spec: Field) -> Result<(), String> {
        let spec = spec.only(&["config", "quotas", "acls", "schemas"])?;
        read_configs(&spec.get("config"), keys::server_key, &mut self.configs)?;
        for quota in spec.get("quotas").items() {
            let known: Vec<_> = ENTITIES.iter().chain(&QUOTAS).map(|(field, _)| *field).collect();
            let (quota, mut entity) = (quota.only(&known)?, Entity::new());
            for (field, kind) in ENTITIES {
                entity.extend(
                    quota
                        .optional(field, Field::name)?
                        .map(|name| (kind.to_owned(), (name != DEFAULT_ENTITY).then_some(name))),
                );
            }
            self.quota(entity, &quota)?;
        }
        for rule in spec.get("acls").items() {
            let principal = rule.get("principal");
            principal.name()?.parse::<Principal>().map_err(|e| principal.error(e))?;
            self.acl(&principal.name()?, &rule.only(&ACL_FIELDS)?)?;
        }
        let Some(defaults) = spec.get("schemas").given() else { return Ok(()) };
        declare(&mut self.subjects, String::new(), &defaults, Subject::read("", &defaults)?)
    }

    fn schema(&mut self, metadata: &Field, spec: Field) -> Result<(), String> {
        let name = vltava_registry::subject::qualify(&metadata.get("name").name()?, "");
        declare(&mut self.subjects, name.clone(), &spec, Subject::read(&name, &spec)?)
    }

    fn secret(&mut self, document: &Field) -> Result<(), String> {
        if let Some(sops) = document.get("sops").given() {
            return Err(sops.error("the Secret is encrypted: decrypt it first"));
        }
        let name = document.get("metadata").get("name").text()?;
        let namespace = document.get("metadata").optional("namespace", Field::text)?;
        for (part, is_encoded) in [("data", true), ("stringData", false)] {
            for (key, field) in document.get(part).entries()? {
                let value = SecretValue { field, is_encoded, namespace: namespace.clone() };
                self.secrets.entry((name.clone(), key)).or_default().push(value);
            }
        }
        Ok(())
    }

    /// The value of a Secret in the files. As in Kubernetes, one of another namespace does not count.
    pub(super) fn secret_value(&self, source: &PasswordSource) -> Result<Option<String>, String> {
        let all = self.secrets.get(&source.secret).into_iter().flatten().filter(|value| {
            value.namespace.as_ref().zip(source.namespace.as_ref()).is_none_or(|(a, b)| a == b)
        });
        match all.map(|value| (&value.field, value.is_encoded)).collect::<Vec<_>>()[..] {
            [] => Ok(None),
            [(field, false)] => match field.text()? {
                text if text.ends_with('}')
                    && (text.starts_with("${") || text.starts_with("{{")) =>
                {
                    Err(field.error("is a placeholder: render the template first"))
                }
                text => Ok(Some(text)),
            },
            [(field, true)] => {
                let bytes = STANDARD.decode(field.text()?.replace(char::is_whitespace, "")).ok();
                bytes
                    .and_then(|bytes| String::from_utf8(bytes).ok())
                    .map(Some)
                    .ok_or_else(|| field.error("must be UTF-8 text in base64"))
            }
            [(first, _), (second, _), ..] => {
                Err(second.error(format!("is also declared at {}", first.place)))
            }
        }
    }
}
