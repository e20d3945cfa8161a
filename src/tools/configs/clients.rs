//! Users, clients and addresses: how much of a broker they may take (KIP-546), and the SCRAM credentials
//! of users (KIP-554). [`quotas`] and [`scram`] query them.

use serde_json::Value;

use super::{
    super::{
        admin::{Admin, AdminError, configs::Change},
        table,
    },
    entity::{NO_NAME, singular},
    quotas,
    scram::{self, Credential},
};
use crate::{base::ErrorCode, metadata::credentials::ScramMechanism};

/// Limits of users and clients.
const LIMITS: [&str; 4] =
    ["producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"];
/// The limit of addresses.
const LIMIT_OF_IPS: &str = "connection_creation_rate";

/// Who is meant: users, clients, clients of users, or addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Clients {
    /// As in `--entity-type`; never none.
    types: Vec<&'static str>,
    /// The name of each type, in the same order; an empty one is the default of all that have no
    /// quotas of their own. Where it is missing, all are meant.
    names: Vec<String>,
}

impl Clients {
    /// # Errors
    /// One line: too few or too many names.
    pub(super) fn of(
        types: Vec<&'static str>,
        names: Vec<String>,
        is_change: bool,
    ) -> Result<Self, String> {
        if is_change && names.is_empty() {
            return Err(NO_NAME.to_owned());
        }
        if is_change && names.len() != types.len() {
            return Err("An entity name must be specified for every entity type".to_owned());
        }
        if names.len() > types.len() {
            return Err("More entity names specified than entity types".to_owned());
        }
        Ok(Self { types, names })
    }

    /// Each type with its name, if it has one.
    pub(super) fn parts(&self) -> impl Iterator<Item = (&'static str, Option<&str>)> {
        let names =
            self.names.iter().map(|name| Some(name.as_str())).chain(std::iter::repeat(None));
        self.types.iter().copied().zip(names)
    }

    /// The only type, if it is users; they are who has credentials.
    fn are_users(&self) -> bool {
        self.types == ["users"]
    }

    fn are_defaults(&self) -> bool {
        self.names.iter().any(String::is_empty)
    }
}

/// What is to be changed.
#[derive(Debug, PartialEq)]
enum Changes {
    /// `None` takes the limit away.
    Quotas(Vec<(String, Option<f64>)>),
    /// `None` takes the credential away.
    Scram(Vec<(ScramMechanism, Option<Credential>)>),
}

impl Changes {
    /// # Errors
    /// One line, without any password: keys or values that these entities do not have.
    fn of(clients: &Clients, changes: Vec<Change>) -> Result<Self, String> {
        let (what, whom, known): (_, _, &[&str]) = match clients.types.as_slice() {
            ["ips"] => ("connection quota", "ips", &[LIMIT_OF_IPS]),
            ["users"] => ("quota and SCRAM credential", "users", &LIMITS),
            _ => ("quota", "clients", &LIMITS),
        };
        let mechanism = |key: &str| scram::mechanism(key).filter(|_| clients.are_users());
        for (is_new, done) in [(true, "added"), (false, "deleted")] {
            let odd = |(key, value): &&Change| {
                value.is_some() == is_new
                    && !known.contains(&key.as_str())
                    && mechanism(key).is_none()
            };
            let odd: Vec<&str> = changes.iter().filter(odd).map(|(key, _)| key.as_str()).collect();
            if !odd.is_empty() {
                return Err(format!(
                    "Only {what} configs can be {done} for '{whom}' using --bootstrap-server. \
                     Unexpected config names: {}",
                    odd.join(", ")
                ));
            }
        }
        let (scram, quotas): (Vec<_>, Vec<_>) =
            changes.into_iter().partition(|(key, _)| mechanism(key).is_some());
        if scram.is_empty() {
            return quotas.into_iter().map(limit).collect::<Result<_, _>>().map(Self::Quotas);
        }
        if clients.are_defaults() {
            return Err("The use of --entity-default or --user-defaults is not allowed with User \
                        SCRAM Credentials using --bootstrap-server."
                .to_owned());
        }
        if !quotas.is_empty() {
            return Err("Cannot alter both quota and SCRAM credential configs simultaneously for \
                        'users' using --bootstrap-server."
                .to_owned());
        }
        let credential = |(key, value): Change| {
            let mechanism = mechanism(&key)?;
            let new = value.map(|text| Credential::parse(mechanism, &text)).transpose();
            Some(new.map(|new| (mechanism, new)))
        };
        scram.into_iter().filter_map(credential).collect::<Result<_, _>>().map(Self::Scram)
    }
}

fn limit((key, value): Change) -> Result<(String, Option<f64>), String> {
    let Some(text) = value else { return Ok((key, None)) };
    match text.parse::<f64>() {
        Ok(number) if number.is_finite() => Ok((key, Some(number))),
        _ => Err(format!("Cannot parse quota configuration value for {key}: {text}")),
    }
}

/// Controllers are not queried by Kafka's tools either.
fn check_server(admin: &Admin) -> Result<(), AdminError> {
    let text = "This Admin API is not yet supported when communicating directly with the \
                controller quorum.";
    match admin.speaks_to_controllers() {
        true => AdminError::check(ErrorCode::UnsupportedEndpointType, Some(text.to_owned())),
        false => Ok(()),
    }
}

/// An address may be given by a name.
async fn check_ips(clients: &Clients) -> Result<(), AdminError> {
    for (kind, name) in clients.parts() {
        let Some(name) = name.filter(|name| kind == "ips" && !name.is_empty()) else { continue };
        if tokio::net::lookup_host((name, 0)).await.is_err() {
            return Err(AdminError::Usage(format!(
                "The entity name for ips must be a valid IP or resolvable host, but it is: {name}"
            )));
        }
    }
    Ok(())
}

/// Quotas, and for users their credentials.
///
/// # Errors
/// See [`AdminError`].
pub(super) async fn describe(
    admin: &mut Admin,
    clients: &Clients,
    as_json: bool,
) -> Result<String, AdminError> {
    check_server(admin)?;
    check_ips(clients).await?;
    let found = quotas::find(admin, clients).await?;
    let users = match clients.are_users() && !clients.are_defaults() {
        true => scram::find(admin, &clients.names).await?,
        false => Vec::new(),
    };
    if as_json {
        let quotas = found.iter().map(quotas::object);
        return Ok(table::json(quotas.chain(users.iter().map(scram::object)).collect::<Value>()));
    }
    Ok(found.iter().map(quotas::line).chain(users.iter().map(scram::line)).collect())
}

/// Sets and takes away.
///
/// # Errors
/// See [`AdminError`].
pub(super) async fn alter(
    admin: &mut Admin,
    clients: &Clients,
    changes: Vec<Change>,
) -> Result<String, AdminError> {
    let changes = Changes::of(clients, changes).map_err(AdminError::Usage)?;
    check_server(admin)?;
    check_ips(clients).await?;
    match changes {
        Changes::Quotas(limits) => quotas::alter(admin, clients, limits).await?,
        Changes::Scram(credentials) => {
            let user = clients.names.first().map_or("", String::as_str);
            scram::alter(admin, user, credentials).await?;
        }
    }
    let (plural, name) = clients.parts().next().unwrap_or_default();
    Ok(match name.unwrap_or_default() {
        "" => format!("Completed updating default config for {plural} in the cluster.\n"),
        name => format!("Completed updating config for {} {name}.\n", singular(plural)),
    })
}
