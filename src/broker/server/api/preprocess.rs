//! What a node decides itself of a change of configuration before the rest goes to the controller
//! (`ConfigAdminManager.preprocess`): levels of its own loggers, and whether a broker's settings
//! suit the broker, which alone knows its file, its directories and its pools.

use std::collections::BTreeMap;

use crate::{
    base::ErrorCode,
    config::{dynamic, http::HTTPS},
    metadata::ConfigResource,
    server::{
        api::loggers,
        context::{Admin, Role},
        forward::Failure,
    },
};

const CORDONED: &str = "cordoned.log.dirs";
const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;

pub(super) const SET: i8 = 0;
pub(super) const DELETE: i8 = 1;
pub(super) const APPEND: i8 = 2;

/// One change of a key: its name, the operation by number, and the value.
pub(super) type Change<'a> = (&'a str, i8, Option<&'a str>);

/// What became of a resource here; `None`: the controller decides.
pub(super) type Decided = Option<Result<(), Failure>>;

fn refuse(text: impl Into<String>) -> Failure {
    Failure::new(ErrorCode::InvalidRequest, text.into())
}

/// Decides the incremental `changes` of one resource. Levels of loggers are changed unless
/// `validate_only`.
pub(super) fn decide(
    node: &dyn Admin,
    (kind, name): (i8, &str),
    changes: &[Change<'_>],
    validate_only: bool,
) -> Decided {
    match kind {
        BROKER_LOGGER => Some(loggers::alter(node.node_id(), name, changes, validate_only)),
        _ => check(node, (kind, name), changes).err().map(Err),
    }
}

/// Checks the changes of one resource as far as only this node can; all that is not a broker's
/// passes, and a controller checks only the keys' form.
///
/// # Errors
/// `InvalidRequest`: the change is another broker's, or does not suit this one.
pub(super) fn check(
    node: &dyn Admin,
    (kind, name): (i8, &str),
    changes: &[Change<'_>],
) -> Result<(), Failure> {
    if kind == BROKER {
        check_tls_prefixes(changes)?;
    }
    if node.role() != Role::Broker || kind != BROKER {
        return Ok(());
    }
    if !name.is_empty() {
        let me = node.node_id();
        match name.parse::<i32>() {
            Err(_) => return Err(refuse(format!("Node id must be an integer, but it is: {name}"))),
            Ok(id) if id != me.0 => {
                let text = format!("Unexpected broker id, expected {me}, but received {name}");
                return Err(refuse(text));
            }
            Ok(_) => {}
        }
        check_cordoned(node, changes)?;
        check_certificates(node, changes)?;
    }
    let set = changes.iter().filter(|(_, operation, _)| *operation == SET);
    let set: BTreeMap<String, String> =
        set.filter_map(|(key, _, value)| Some(((*key).to_owned(), (*value)?.to_owned()))).collect();
    let layers = node.layers(&node.image());
    dynamic::check_pools(&set, &layers).map_err(refuse)
}

/// Kafka ignores a listener prefix with capitals, so a CA would stay trusted without a word.
fn check_tls_prefixes(changes: &[Change<'_>]) -> Result<(), Failure> {
    let is_ignored = |key: &str| {
        key.contains(".ssl.")
            && key.starts_with("listener.name.")
            && key.contains(char::is_uppercase)
    };
    match changes.iter().find(|(key, operation, _)| *operation == SET && is_ignored(key)) {
        Some((key, ..)) => Err(refuse(format!(
            "{key} would have no effect: write the listener name in lower case"
        ))),
        None => Ok(()),
    }
}

/// New certificates must be such as clients and the other brokers would take for the old ones
/// (`DynamicListenerConfig`).
fn check_certificates(node: &dyn Admin, changes: &[Change<'_>]) -> Result<(), Failure> {
    if !changes.iter().any(|(key, ..)| key.contains(".ssl.")) {
        return Ok(());
    }
    let shares_trust = node.settings().https().is_some_and(|https| https.trusts_like() != HTTPS);
    let mut layers = node.layers(&node.image());
    for (key, operation, value) in changes {
        if shares_trust
            && *operation == SET
            && key.starts_with("listener.name.https.ssl.truststore.")
        {
            return Err(refuse(format!(
                "{key}: the web console uses the truststore of its sign-in listener. To give it \
                 its own, set the key in the configuration file and restart"
            )));
        }
        match value.filter(|_| *operation == SET) {
            Some(value) => layers.dynamic_broker.insert((*key).to_owned(), value.to_owned()),
            None => layers.dynamic_broker.remove(*key),
        };
    }
    node.check_certificates(&layers).map_err(refuse)
}

/// `cordoned.log.dirs` names directories of this broker (KIP-1066).
fn check_cordoned(node: &dyn Admin, changes: &[Change<'_>]) -> Result<(), Failure> {
    let Some((_, operation, value)) = changes.iter().find(|(key, ..)| *key == CORDONED) else {
        return Ok(());
    };
    let present = match *operation {
        SET => String::new(),
        APPEND => {
            let image = node.image();
            let own = image.configs().keys_of(&ConfigResource::broker(node.node_id()));
            let fixed = || node.settings().layers.given(CORDONED).map(|(text, _)| text.to_owned());
            own.get(CORDONED).cloned().or_else(fixed).unwrap_or_default()
        }
        // What is taken away needs no check.
        _ => return Ok(()),
    };
    let split = present.split(',').chain(value.unwrap_or_default().split(','));
    let list: Vec<&str> = split.map(str::trim).filter(|d| !d.is_empty()).collect();
    dynamic::check_cordoned(&list, &node.settings().log_dirs).map_err(refuse)
}
