//! `--describe`: the values, whence they come, and what would count without them.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
};

use serde_json::{Value, json};

use super::{
    super::{
        admin::{Admin, AdminError, configs::Kind},
        output::accept,
        table,
    },
    entity::Entity,
};
pub(crate) use crate::admin::configs::own_source;
use crate::client::partial::{Gaps, Partial};
use crate::wire::api::configs::DescribeConfigsResourceResult;

/// `ConfigSource`, by number.
const SOURCES: [&str; 9] = [
    "UNKNOWN",
    "DYNAMIC_TOPIC_CONFIG",
    "DYNAMIC_BROKER_CONFIG",
    "DYNAMIC_DEFAULT_BROKER_CONFIG",
    "STATIC_BROKER_CONFIG",
    "DEFAULT_CONFIG",
    "DYNAMIC_BROKER_LOGGER_CONFIG",
    "DYNAMIC_CLIENT_METRICS_CONFIG",
    "DYNAMIC_GROUP_CONFIG",
];

fn source(number: i8) -> &'static str {
    usize::try_from(number).ok().and_then(|n| SOURCES.get(n)).unwrap_or(&"UNKNOWN")
}

/// The values of `entity`, or of all of its kind: those that were set while the cluster runs, or all.
///
/// # Errors
/// See [`AdminError`].
pub(super) async fn describe(
    admin: &mut Admin,
    entity: &Entity,
    all: bool,
    as_json: bool,
) -> Result<String, AdminError> {
    let names = match &entity.name {
        Some(name) => {
            let there = all || name.is_empty() || exists(admin, entity.kind, name).await?;
            if !there {
                let kind = entity.singular();
                return Ok(match as_json {
                    true => table::json(Vec::<Value>::new()),
                    false => format!(
                        "The {kind} '{name}' doesn't exist and doesn't have dynamic config.\n"
                    ),
                });
            }
            vec![name.clone()]
        }
        None => {
            let mut names = Vec::from_iter(accept(names(admin, entity.kind, None).await?));
            // Their defaults, too.
            names.extend((entity.kind == Kind::Broker).then(String::new));
            names
        }
    };

    let (mut out, mut objects) = (String::new(), Vec::new());
    for (name, mut values) in Box::pin(read_configs(admin, entity, names)).await? {
        let own = own_source(entity.kind, &name);
        values.retain(|v| all || own.is_none_or(|own| own == v.config_source));
        if as_json {
            objects.push(object(entity, &name, &values));
        } else {
            out += &text(entity, &name, all, &values);
        }
    }
    Ok(if as_json { table::json(objects) } else { out })
}

/// The configs of `names`, in that order. A list of all brokers skips those that do not respond.
async fn read_configs(
    admin: &mut Admin,
    entity: &Entity,
    names: Vec<String>,
) -> Result<Vec<(String, Vec<DescribeConfigsResourceResult>)>, AdminError> {
    let kind = entity.kind;
    let lists_brokers = entity.name.is_none()
        && matches!(kind, Kind::Broker | Kind::BrokerLogger)
        && !admin.speaks_to_controllers();

    let of_brokers = if lists_brokers {
        let ids: BTreeSet<i32> = names.iter().filter_map(|name| name.parse().ok()).collect();
        let brokers = accept(admin.running_brokers(&ids).await?);
        let send = |id: i32, mut client: Admin| async move {
            client.configs(kind, &id.to_string(), true).await
        };
        accept(admin.call_brokers(&brokers, send).await?)
    } else {
        BTreeMap::new()
    };

    let mut all = Vec::new();
    for name in names {
        let values = match name.parse::<i32>() {
            Ok(id) if lists_brokers => of_brokers.get(&id).cloned(),
            _ => Some(admin.configs(kind, &name, true).await?),
        };
        all.extend(values.map(|values| (name, values)));
    }
    Ok(all)
}

/// The gaps of the list matter only if `name` is not in it.
async fn exists(admin: &mut Admin, kind: Kind, name: &str) -> Result<bool, AdminError> {
    let mut gaps = Gaps::new();
    let is_listed = names(admin, kind, Some(name)).await?.accept(&mut gaps).contains(name);
    if is_listed {
        gaps.clear();
    }
    Ok(accept(Partial::new(is_listed, gaps)))
}

/// The names of all that there are. See [`Admin::visible_topics`] for `named`.
async fn names(
    admin: &mut Admin,
    kind: Kind,
    named: Option<&str>,
) -> Result<Partial<BTreeSet<String>>, AdminError> {
    let mut gaps = Gaps::new();
    let names: BTreeSet<String> = match kind {
        Kind::Topic => {
            let topics = admin.visible_topics(named).await?.accept(&mut gaps);
            topics.into_iter().filter_map(|t| t.name).collect()
        }
        Kind::Broker | Kind::BrokerLogger => {
            let brokers = admin.brokers_for(None).await?.accept(&mut gaps);
            brokers.iter().map(|b| b.broker_id.to_string()).collect()
        }
        Kind::ClientMetrics => admin.config_resources(kind).await?.into_iter().collect(),
        Kind::Group => {
            let groups = admin.groups(&[], &[]).await?.accept(&mut gaps);
            let configured = admin.config_resources(kind).await?;
            groups.into_iter().map(|g| g.group_id).chain(configured).collect()
        }
    };
    Ok(Partial::new(names, gaps))
}

fn text(
    entity: &Entity,
    name: &str,
    all: bool,
    values: &[DescribeConfigsResourceResult],
) -> String {
    let mut out = if name.is_empty() {
        format!("Default configs for {} in the cluster are:\n", entity.plural())
    } else {
        let which = if all { "All" } else { "Dynamic" };
        format!("{which} configs for {} {name} are:\n", entity.singular())
    };
    let null = |value: &Option<String>| value.clone().unwrap_or_else(|| "null".to_owned());
    for v in values {
        let synonyms = v
            .synonyms
            .iter()
            .map(|s| format!("{}:{}={}", source(s.source), s.name, null(&s.value)));
        let synonyms = synonyms.collect::<Vec<_>>().join(", ");
        let (name, value, sensitive) = (&v.name, null(&v.value), v.is_sensitive);
        let _ = writeln!(out, "  {name}={value} sensitive={sensitive} synonyms={{{synonyms}}}");
    }
    out
}

fn object(entity: &Entity, name: &str, values: &[DescribeConfigsResourceResult]) -> Value {
    let configs = values.iter().map(|v| {
        let synonyms = v
            .synonyms
            .iter()
            .map(|s| json!({ "name": s.name, "value": s.value, "source": source(s.source) }));
        json!({
            "name": v.name,
            "value": v.value,
            "sensitive": v.is_sensitive,
            "source": source(v.config_source),
            "synonyms": synonyms.collect::<Value>(),
        })
    });
    json!({ "type": entity.plural(), "name": name, "configs": configs.collect::<Value>() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::api::configs::DescribeConfigsSynonym;

    #[test]
    fn a_value_is_shown_with_what_it_covers() {
        let synonym = |name: &str, value: Option<&str>, source| DescribeConfigsSynonym {
            name: name.to_owned(),
            value: value.map(str::to_owned),
            source,
        };
        let value = DescribeConfigsResourceResult {
            name: "retention.ms".to_owned(),
            value: Some("1".to_owned()),
            synonyms: vec![
                synonym("retention.ms", Some("1"), 1),
                synonym("log.retention.ms", None, 5),
            ],
            ..Default::default()
        };
        let entity = Entity { kind: Kind::Topic, name: None };
        let expected = "Dynamic configs for topic t are:\n  retention.ms=1 sensitive=false \
                        synonyms={DYNAMIC_TOPIC_CONFIG:retention.ms=1, \
                        DEFAULT_CONFIG:log.retention.ms=null}\n";
        assert_eq!(text(&entity, "t", false, &[value]), expected);
        let defaults = text(&Entity { kind: Kind::Broker, name: None }, "", false, &[]);
        assert_eq!(defaults, "Default configs for brokers in the cluster are:\n");
    }
}
