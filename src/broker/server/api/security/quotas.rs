//! DescribeClientQuotas, AlterClientQuotas (`ClientQuotasImage.describe`, KIP-546).

use std::collections::BTreeMap;

use super::each;
use crate::{
    base::ErrorCode,
    metadata::quotas::{ClientQuotas, EntityKind, Limits, QuotaEntity as Entity},
    pb::controller::{self as pb, submit_request::Command},
    server::context::{Admin, Caller},
    wire::api::quotas::{
        AlterClientQuotasRequest, AlterClientQuotasResponse, DescribeClientQuotasRequest,
        DescribeClientQuotasResponse, QuotaAlterationResult, QuotaEntity, QuotaEntry,
        QuotaFilterComponent, QuotaValue,
    },
};

/// Which names of a kind are meant.
enum Named {
    Exactly(String),
    Default,
    Any,
}

type Wanted = BTreeMap<EntityKind, Named>;

/// DescribeClientQuotas.
pub(crate) fn describe_client_quotas(
    node: &dyn Admin,
    _: &Caller,
    request: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    match wanted(request.components) {
        Ok(wanted) => {
            let entries = found(node.image().quotas(), &wanted, request.strict);
            DescribeClientQuotasResponse { entries: Some(entries), ..Default::default() }
        }
        Err((error_code, text)) => DescribeClientQuotasResponse {
            error_code,
            error_message: Some(text),
            entries: None,
            ..Default::default()
        },
    }
}

fn wanted(components: Vec<QuotaFilterComponent>) -> Result<Wanted, (ErrorCode, String)> {
    let invalid = |text: String| Err((ErrorCode::InvalidRequest, text));
    let mut out = Wanted::new();
    for part in components {
        let name = part.entity_type;
        if name.is_empty() {
            return invalid("Invalid empty entity type.".to_owned());
        }
        let Some(kind) = EntityKind::from_name(&name) else {
            let text = format!("Unsupported entity type {name}");
            return Err((ErrorCode::UnsupportedVersion, text));
        };
        let meant = match (part.match_type, part.match_name) {
            (0, Some(exactly)) => Named::Exactly(exactly),
            (1, None) => Named::Default,
            (2, None) => Named::Any,
            (0, None) => {
                return invalid(
                    "Request specified MATCH_TYPE_EXACT, but set match string to null.".to_owned(),
                );
            }
            (1 | 2, Some(_)) => {
                return invalid(format!("The match string for {name} has to be null"));
            }
            (other, _) => return invalid(format!("Unknown match type {other}")),
        };
        if out.insert(kind, meant).is_some() {
            return invalid(format!(
                "Entity type {name} cannot appear more than once in the filter."
            ));
        }
    }
    if out.contains_key(&EntityKind::Ip) && out.len() > 1 {
        let text = "Invalid entity filter component combination, IP filter component should not be \
                    used with user or clientId filter component.";
        return invalid(text.to_owned());
    }
    Ok(out)
}

fn found(quotas: &ClientQuotas, wanted: &Wanted, strict: bool) -> Vec<QuotaEntry> {
    let fits = |entity: &Entity| {
        let all = wanted.iter().all(|(kind, named)| match (named, entity.get(kind)) {
            (_, None) => false,
            (Named::Any, _) | (Named::Default, Some(None)) => true,
            (Named::Exactly(name), Some(Some(found))) => **found == **name,
            _ => false,
        });
        all && (!strict || (!wanted.is_empty() && entity.len() == wanted.len()))
    };
    quotas.iter().filter(|(entity, _)| fits(entity)).map(|(e, limits)| shown(e, limits)).collect()
}

fn shown(entity: &Entity, limits: &Limits) -> QuotaEntry {
    let part = |(kind, name): (&EntityKind, &Option<std::sync::Arc<str>>)| QuotaEntity {
        entity_type: kind.name().to_owned(),
        entity_name: name.as_deref().map(str::to_owned),
    };
    let values = limits.iter().map(|(key, limit)| QuotaValue { key: key.clone(), value: limit.0 });
    QuotaEntry { entity: entity.iter().map(part).collect(), values: values.collect() }
}

/// AlterClientQuotas.
pub(crate) async fn alter_client_quotas(
    node: &dyn Admin,
    _: &Caller,
    request: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let requested: Vec<_> = request.entries.iter().map(|entry| entry.entity.clone()).collect();
    let entries = request.entries.into_iter().map(|entry| pb::QuotaAlteration {
        entity: entry
            .entity
            .into_iter()
            .map(|part| pb::QuotaEntity { r#type: part.entity_type, name: part.entity_name })
            .collect(),
        ops: entry
            .ops
            .into_iter()
            .map(|op| pb::QuotaOp { key: op.key, value: (!op.remove).then_some(op.value) })
            .collect(),
    });
    let command =
        pb::AlterClientQuotas { entries: entries.collect(), validate_only: request.validate_only };
    let results = each(node, Command::AlterClientQuotas(command), requested.len()).await;
    let entries =
        requested.into_iter().zip(results).map(|(entity, (error_code, error_message))| {
            QuotaAlterationResult { error_code, error_message, entity }
        });
    AlterClientQuotasResponse { throttle_time_ms: 0, entries: entries.collect() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::{Delta, Image, Record, quotas::Limit};

    #[test]
    fn filters_find_what_kafkas_find() {
        let mut delta = Delta::new(&Image::default());
        let (user, client) = (EntityKind::User, EntityKind::ClientId);
        for entity in [
            vec![(user, Some("a"))],
            vec![(user, None)],
            vec![(user, Some("a")), (client, Some("c"))],
            vec![(client, None)],
        ] {
            let entity = entity.into_iter().map(|(kind, name)| (kind, name.map(Into::into)));
            let (key, limit) = ("producer_byte_rate".to_owned(), Some(Limit(1.0)));
            let record = Record::ClientQuota { entity: entity.collect(), key, limit };
            delta.replay(&record, 0).unwrap();
        }
        let count = |parts: &[(&str, i8, Option<&str>)], strict| {
            let parts = parts.iter().map(|(kind, match_type, name)| QuotaFilterComponent {
                entity_type: (*kind).to_owned(),
                match_type: *match_type,
                match_name: name.map(str::to_owned),
            });
            let wanted = wanted(parts.collect()).map_err(|(code, _)| code)?;
            Ok(found(delta.image().quotas(), &wanted, strict).len())
        };
        for (parts, strict, want) in [
            (&[][..], false, Ok(4)),
            (&[], true, Ok(0)),
            (&[("user", 0, Some("a"))], false, Ok(2)),
            (&[("user", 0, Some("a"))], true, Ok(1)),
            (&[("user", 1, None)], false, Ok(1)),
            (&[("user", 2, None)], false, Ok(3)),
            (&[("user", 2, None), ("client-id", 2, None)], false, Ok(1)),
            (&[("ip", 2, None)], false, Ok(0)),
            (&[("ip", 2, None), ("user", 2, None)], false, Err(ErrorCode::InvalidRequest)),
            (&[("user", 2, None), ("user", 2, None)], false, Err(ErrorCode::InvalidRequest)),
            (&[("planet", 2, None)], false, Err(ErrorCode::UnsupportedVersion)),
        ] {
            assert_eq!(count(parts, strict), want, "{parts:?} {strict}");
        }
    }
}
