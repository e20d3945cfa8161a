//! `vltava dev --apply`: fits files that were written for production to a small local cluster, and
//! applies them. Each deviation from the files gets a note. `vltava apply` never does any of this.

use std::{collections::BTreeMap, path::PathBuf};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};

use super::{
    Options, UNCHANGED, apply_loaded,
    files::{self, Passwords},
    manifest::{At, Declared, Manifest, PasswordSource},
    report,
    state::State,
};
use crate::{
    admin::{self, Admin},
    base::ports::Entropy as _,
    config::jaas::Secret,
    metadata::credentials::ScramMechanism,
    os::OsEntropy,
    schemas::remote::Remote,
    security::scram,
};

const MIN_ISR: &str = "min.insync.replicas";
const REPLICAS_POLICY: &str = "vltava.policy.topic.replicas";
const CONFIGS_POLICY: &str = "vltava.policy.topic.configs";
/// The replication factor that production's policies expect of a topic that names none.
const USUAL_REPLICAS: i16 = 3;
const PASSWORD_CHARS: usize = 24;

/// The cluster of `vltava dev`.
#[derive(Debug)]
pub struct Target {
    /// A client that may do everything.
    pub admin: Admin,
    /// Their number.
    pub brokers: i16,
    /// The schema registry.
    pub registry_url: String,
    /// Name and password, if clients must authenticate.
    pub super_user: Option<(String, String)>,
}

/// How a declared user authenticates.
#[derive(Debug)]
pub struct User {
    /// As in the principal.
    pub name: String,
    /// The SASL mechanism.
    pub mechanism: &'static str,
    /// The password.
    pub password: Secret,
    /// Otherwise the files or the environment gave it.
    pub is_generated: bool,
}

/// Applies the files, and returns their users if clients must authenticate. It blocks, and needs the
/// stack that schemas do.
///
/// # Errors
/// What `vltava apply` would print.
pub fn apply(
    path: PathBuf,
    cluster: Option<String>,
    target: Target,
    say: &dyn Fn(&str),
) -> Result<Vec<User>, String> {
    let mut options =
        Options { files: vec![path], cluster, generates_passwords: true, ..Options::default() };
    let (mut files, mut passwords) =
        files::load(&options).map_err(|errors| report(errors, UNCHANGED))?;

    let mut state = State::default();
    if !files.users.is_empty() || !files.acls.is_empty() {
        let mut admin = target.admin.manager();
        admin::run(Box::pin(state.read_access(&mut admin))).map_err(|e| e.to_string())?;
    }

    cap_replicas(&mut files, target.brokers);
    if state.acls.is_none() {
        skip_acls(&mut files);
    }
    let mut users = Vec::new();
    let mut registry_properties = BTreeMap::new();
    if let Some((name, password)) = &target.super_user {
        if let Some(At { place, .. }) = files.users.get(name) {
            return Err(format!(
                "{place}: {name} is the super user of vltava dev: rename the user"
            ));
        }
        add_scram_credentials(&mut files);
        users = complete_passwords(&mut files, &mut passwords, &Secret::new(password));
        registry_properties.insert("basic.auth.user.info".to_owned(), format!("{name}:{password}"));
    } else {
        // As with `vltava apply`, an existing user for whom no password is given keeps theirs.
        files
            .credentials
            .retain(|key, _| passwords.contains_key(key) || !state.credentials.contains_key(key));
        complete_passwords(&mut files, &mut passwords, &Secret::new(OsEntropy.uuid().to_string()));
    }

    let remote = match files.subjects.is_empty() {
        true => None,
        false => Some(Remote::open(Some(&target.registry_url), &registry_properties)?),
    };
    apply_loaded(&mut options, target.admin.manager(), remote.as_ref(), files, passwords, say)?;
    Ok(users)
}

/// Lowers what needs more brokers than there are, and drops the policies that would forbid that.
fn cap_replicas(files: &mut Manifest, brokers: i16) {
    let why = format!("as the cluster has {brokers} broker(s)");
    let mut notes = Vec::new();

    let mut capped_topics = Vec::new();
    for (name, At { value: topic, .. }) in &mut files.topics {
        let mut is_capped = cap_config(&mut topic.configs, MIN_ISR, brokers);
        if let Some(replicas) = topic.replicas.as_mut().filter(|count| count.value > brokers) {
            replicas.value = brokers;
            is_capped = true;
        }
        if is_capped {
            capped_topics.push(name.as_str());
        }
    }
    if !capped_topics.is_empty() {
        let names = capped_topics.join(", ");
        notes.push(format!("replicas and {MIN_ISR} are capped, {why}: {names}"));
    }
    for key in [MIN_ISR, "default.replication.factor"] {
        if cap_config(&mut files.configs, key, brokers) {
            notes.push(format!("the cluster's {key} is capped, {why}"));
        }
    }

    if brokers < USUAL_REPLICAS || !notes.is_empty() {
        if let Some(policy) = files.configs.remove(REPLICAS_POLICY) {
            notes.push(format!("{}: skipped, {why}", policy.place));
        }
        if let Some(policy) = files.configs.get_mut(CONFIGS_POLICY) {
            let is_kept = |rule: &&str| rule.split(':').next().map(str::trim) != Some(MIN_ISR);
            let kept = policy.value.split(';').filter(is_kept).collect::<Vec<_>>().join(";");
            if kept != policy.value {
                notes.push(format!("{}: the rule for {MIN_ISR} is skipped, {why}", policy.place));
                policy.value = kept.trim().to_owned();
            }
        }
    }
    files.notes.extend(notes);
}

/// Whether the value was above `max`.
fn cap_config(configs: &mut Declared<String, String>, key: &str, max: i16) -> bool {
    let Some(config) = configs.get_mut(key) else { return false };
    let is_above = config.value.parse::<i32>().is_ok_and(|value| value > i32::from(max));
    if is_above {
        config.value = max.to_string();
    }
    is_above
}

fn skip_acls(files: &mut Manifest) {
    let count = std::mem::take(&mut files.acls).len();
    if count > 0 {
        files.notes.push(format!("skipped {count} ACL(s): pass --secure to enforce them"));
    }
}

/// The cluster has neither TLS nor OAuth. With a password under the same principal, the ACLs of such
/// users can be tested all the same.
fn add_scram_credentials(files: &mut Manifest) {
    files.certificate_notes.clear();

    for (name, At { place, .. }) in &files.users {
        if files.credentials.keys().any(|(user, _)| user == name) {
            continue;
        }
        let source = At { value: PasswordSource::generated(name), place: place.clone() };
        files.credentials.insert((name.clone(), ScramMechanism::Sha512), source);
        files.notes.push(format!("{place}: authenticates with SCRAM-SHA-512 here, as {name}"));
    }
}

/// Generates the passwords that are missing, as Strimzi would, and returns all users. The same `seed`
/// gives the same passwords, so that they outlast a restart without being stored.
fn complete_passwords(files: &mut Manifest, passwords: &mut Passwords, seed: &Secret) -> Vec<User> {
    let mut users = BTreeMap::new();
    for key @ (name, mechanism) in files.credentials.keys() {
        let is_generated = !passwords.contains_key(key);
        let password = passwords.entry(key.clone()).or_insert_with(|| derive(seed, name)).clone();

        let user = User { name: name.clone(), mechanism: mechanism.name(), password, is_generated };
        if *mechanism == ScramMechanism::Sha512 || !users.contains_key(name) {
            users.insert(name, user);
        }
    }

    let users: Vec<_> = users.into_values().collect();
    let generated: Vec<_> =
        users.iter().filter(|user| user.is_generated).map(|user| user.name.as_str()).collect();
    if !generated.is_empty() {
        files.notes.push(format!("generated a password for {}", generated.join(", ")));
    }
    users
}

/// One round of SCRAM's hash is an HMAC of the name, keyed by the seed.
fn derive(seed: &Secret, user: &str) -> Secret {
    let mac = scram::salted(ScramMechanism::Sha256, seed, user.as_bytes(), 1);
    let mut text = URL_SAFE_NO_PAD.encode(mac);
    text.truncate(PASSWORD_CHARS);
    Secret::new(text)
}
