//! Client quotas: the requests and the output.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::{
    super::{
        admin::{Admin, AdminError},
        output::java_double,
    },
    clients::Clients,
};
use crate::{
    base::ErrorCode,
    wire::api::quotas::{
        AlterClientQuotasRequest, DescribeClientQuotasRequest, QuotaAlteration, QuotaEntity,
        QuotaFilterComponent, QuotaOp,
    },
};

/// The types of `--entity-type`, as the protocol and as people call them.
const TYPES: [(&str, &str, &str); 3] = [
    ("users", "user", "user-principal"),
    ("clients", "client-id", "client-id"),
    ("ips", "ip", "ip"),
];

/// The limits of an entity by key. Of its types, in the order of [`TYPES`], those are there that it has;
/// a name of `None` is the default.
pub(super) type Quota = ([Option<Option<String>>; 3], BTreeMap<String, f64>);

fn of_protocol(plural: &str) -> String {
    TYPES.iter().find(|(name, ..)| *name == plural).map_or("", |(_, name, _)| name).to_owned()
}

/// The quotas of all entities that are meant, the defaults first.
///
/// # Errors
/// See [`AdminError`].
pub(super) async fn find(admin: &mut Admin, clients: &Clients) -> Result<Vec<Quota>, AdminError> {
    let component = |(plural, name): (&str, Option<&str>)| QuotaFilterComponent {
        entity_type: of_protocol(plural),
        match_type: match name {
            Some("") => 1,
            Some(_) => 0,
            None => 2,
        },
        match_name: name.filter(|name| !name.is_empty()).map(str::to_owned),
    };
    let components = clients.parts().map(component).collect();
    let request = DescribeClientQuotasRequest { components, strict: true };
    let response = admin.call(&request, |r| r.error_code).await?;
    AdminError::check(response.error_code, response.error_message)?;
    let mut found = Vec::new();
    for entry in response.entries.unwrap_or_default() {
        let names = TYPES.map(|(_, kind, _)| {
            let part = entry.entity.iter().find(|e| e.entity_type == kind);
            part.map(|e| e.entity_name.clone())
        });
        found.push((names, entry.values.into_iter().map(|v| (v.key, v.value)).collect()));
    }
    found.sort_by(|(a, _): &Quota, (b, _)| a.cmp(b));
    Ok(found)
}

/// As Kafka's tool shows it.
pub(super) fn line((names, limits): &Quota) -> String {
    let part = |((_, _, kind), name): (&(&str, &str, &str), &Option<Option<String>>)| {
        Some(match name.as_ref()? {
            Some(name) => format!("{kind} '{name}'"),
            None => format!("the default {kind}"),
        })
    };
    let entity: Vec<String> = TYPES.iter().zip(names).filter_map(part).collect();
    let limits: Vec<String> =
        limits.iter().map(|(key, value)| format!("{key}={}", java_double(*value))).collect();
    format!("Quota configs for {} are {}\n", entity.join(", "), limits.join(", "))
}

/// As JSON: `{"entity":{"user":"alice"},"quotas":{…}}`, with null for a default entity.
pub(super) fn object((names, limits): &Quota) -> Value {
    let parts = TYPES.iter().zip(names);
    let entity: Map<String, Value> = parts
        .filter_map(|((_, kind, _), name)| Some(((*kind).to_owned(), json!(name.as_ref()?))))
        .collect();
    json!({ "entity": entity, "quotas": limits })
}

/// Sets limits, and takes away those of `None`.
///
/// # Errors
/// See [`AdminError`]; `Usage` if one is to go that is not there.
pub(super) async fn alter(
    admin: &mut Admin,
    clients: &Clients,
    limits: Vec<(String, Option<f64>)>,
) -> Result<(), AdminError> {
    let found = find(admin, clients).await?;
    let is_there = |key: &str| found.iter().any(|(_, limits)| limits.contains_key(key));
    let missing = limits.iter().filter(|(key, value)| value.is_none() && !is_there(key));
    let missing: Vec<&str> = missing.map(|(key, _)| key.as_str()).collect();
    if !missing.is_empty() {
        return Err(AdminError::Usage(format!("Invalid config(s): {}", missing.join(","))));
    }
    let entity = clients.parts().map(|(plural, name)| QuotaEntity {
        entity_type: of_protocol(plural),
        entity_name: name.filter(|name| !name.is_empty()).map(str::to_owned),
    });
    let op = |(key, value): (String, Option<f64>)| QuotaOp {
        key,
        value: value.unwrap_or_default(),
        remove: value.is_none(),
    };
    let entry =
        QuotaAlteration { entity: entity.collect(), ops: limits.into_iter().map(op).collect() };
    let request = AlterClientQuotasRequest { entries: vec![entry], validate_only: false };
    let first = |r: &_| first_error(r);
    let response = admin.call(&request, first).await?;
    for entry in response.entries {
        AdminError::check(entry.error_code, entry.error_message)?;
    }
    Ok(())
}

fn first_error(response: &crate::wire::api::quotas::AlterClientQuotasResponse) -> ErrorCode {
    response.entries.first().map_or(ErrorCode::None, |entry| entry.error_code)
}
