//! Client quotas (`ClientQuotaControlManager`).

use std::{collections::BTreeSet, net::IpAddr};

use super::{ApiError, CommandContext, Outcome, invalid, results_of};
use crate::{
    metadata::{
        Record,
        quotas::{EntityKind, Limit, QuotaEntity},
    },
    pb::controller as pb,
};

/// What users and client ids may be limited in, and whether only whole numbers count.
const OF_CLIENTS: [(&str, bool); 4] = [
    ("producer_byte_rate", true),
    ("consumer_byte_rate", true),
    ("request_percentage", false),
    ("controller_mutation_rate", false),
];
const OF_ADDRESSES: [(&str, bool); 1] = [("connection_creation_rate", true)];

fn entity_of(parts: &[pb::QuotaEntity]) -> Result<QuotaEntity, ApiError> {
    let mut entity = QuotaEntity::new();
    for part in parts {
        let kind = EntityKind::from_name(&part.r#type).ok_or_else(|| {
            invalid(format!("Unhandled client quota entity type: {}", part.r#type))
        })?;
        if part.name.as_deref() == Some("") {
            return Err(invalid(format!("Empty {} not supported", part.r#type)));
        }
        let name = part.name.as_deref().map(Into::into);
        if entity.insert(kind, name).is_some() {
            let text =
                format!("Invalid client quota entity, duplicate entity entry {}", part.r#type);
            return Err(invalid(text));
        }
    }
    if entity.is_empty() {
        return Err(invalid("Invalid empty client quota entity"));
    }
    if let Some(address) = entity.get(&EntityKind::Ip) {
        if entity.len() > 1 {
            let text = "Invalid quota entity combination: ip excludes user and client-id";
            return Err(invalid(text));
        }
        if let Some(text) = address.as_deref().filter(|text| text.parse::<IpAddr>().is_err()) {
            return Err(invalid(format!("{text} is not a valid IP or resolvable host.")));
        }
    }
    Ok(entity)
}

fn limit_of(entity: &QuotaEntity, key: &str, value: f64) -> Result<Limit, ApiError> {
    let keys =
        if entity.contains_key(&EntityKind::Ip) { &OF_ADDRESSES[..] } else { &OF_CLIENTS[..] };
    let known = keys.iter().find(|(name, _)| *name == key);
    let (_, whole) = known.ok_or_else(|| invalid(format!("Invalid configuration key {key}")))?;
    if value.is_nan() || value <= 0.0 {
        return Err(invalid(format!("Quota {key} must be greater than 0")));
    }
    if *whole && (value - value.round()).abs() > 1e-6 {
        return Err(invalid(format!("Configuration {key} must be a Long value")));
    }
    Ok(Limit(value))
}

impl CommandContext<'_> {
    /// Each entity by itself, all its limits or none.
    pub(in crate::controller) fn alter_client_quotas(
        &mut self,
        c: &pb::AlterClientQuotas,
    ) -> Outcome {
        let mut seen = BTreeSet::new();
        let results = c.entries.iter().map(|entry| {
            let entity = entity_of(&entry.entity)?;
            if !seen.insert(entity.clone()) {
                return Err(invalid("Each entity may appear only once in a request"));
            }
            let records = self.quota_records(&entity, &entry.ops)?;
            if c.validate_only { Ok(()) } else { self.write_secured(records) }
        });
        results_of(results.collect::<Vec<_>>())
    }

    fn quota_records(
        &self,
        entity: &QuotaEntity,
        ops: &[pb::QuotaOp],
    ) -> Result<Vec<Record>, ApiError> {
        let now = self.image().quotas().get(entity);
        let (mut keys, mut records) = (BTreeSet::new(), Vec::new());
        for op in ops {
            if !keys.insert(&op.key) {
                return Err(invalid(format!("Duplicate quota key {}", op.key)));
            }
            let limit = op.value.map(|value| limit_of(entity, &op.key, value)).transpose()?;
            if now.and_then(|limits| limits.get(&op.key)).copied() != limit {
                let (entity, key) = (entity.clone(), op.key.clone());
                records.push(Record::ClientQuota { entity, key, limit });
            }
        }
        Ok(records)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(list: &[(&str, Option<&str>)]) -> Vec<pb::QuotaEntity> {
        let one = |(kind, name): &(&str, Option<&str>)| pb::QuotaEntity {
            r#type: (*kind).to_owned(),
            name: name.map(str::to_owned),
        };
        list.iter().map(one).collect()
    }

    #[test]
    fn entities_and_limits_are_checked() {
        for (list, why) in [
            (&[][..], "empty client quota entity"),
            (&[("users", Some("a"))], "Unhandled client quota entity type: users"),
            (&[("user", Some(""))], "Empty user not supported"),
            (&[("user", None), ("user", Some("a"))], "duplicate entity entry user"),
            (&[("user", None), ("ip", None)], "Invalid quota entity combination"),
            (&[("ip", Some("300.0.0.1"))], "is not a valid IP"),
        ] {
            let error = entity_of(&parts(list)).unwrap_err();
            assert!(error.message.as_ref().unwrap().contains(why), "{error:?}");
        }
        let user = entity_of(&parts(&[("user", Some("a")), ("client-id", None)])).unwrap();
        let address = entity_of(&parts(&[("ip", Some("::1"))])).unwrap();
        for (entity, key, value, fine) in [
            (&user, "producer_byte_rate", 1024.0, true),
            (&user, "producer_byte_rate", 1.5, false),
            (&user, "producer_byte_rate", 0.0, false),
            (&user, "request_percentage", f64::NAN, false),
            (&user, "request_percentage", 12.5, true),
            (&user, "connection_creation_rate", 5.0, false),
            (&address, "connection_creation_rate", 5.0, true),
        ] {
            assert_eq!(limit_of(entity, key, value).is_ok(), fine, "{key} {value}");
        }
    }
}
