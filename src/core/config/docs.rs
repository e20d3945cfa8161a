//! `docs/config.md`, made from the table. Uses `keys`.

use std::fmt::Write as _;

use super::keys::{self, Constraint, Key, Mode, Rule, Scope, ignored};

/// The whole page.
#[must_use]
pub fn markdown() -> String {
    let mut out = INTRO.to_owned();
    for (subject, rows) in keys::SERVER {
        let _ = writeln!(out, "\n## {subject}");
        table("where | change", rows, server_cells, &mut out);
    }
    for (title, set, rows) in [
        ("Topics", "`kafka-configs --entity-type topics` or at creation", keys::topics::KEYS),
        (
            "Groups",
            "`kafka-configs --entity-type groups`, within the broker's `min.` and `max.` keys",
            keys::groups::KEYS,
        ),
        (
            "Client metrics",
            "`kafka-configs --entity-type client-metrics`",
            keys::client_metrics::KEYS,
        ),
    ] {
        let _ = writeln!(out, "\n## {title}\n\nSet with {set}.");
        table("broker key", rows, broker_cell, &mut out);
    }
    out.push_str(IGNORED);
    for (name, why) in ignored::documented() {
        let instead = why.instead.map(|k| format!("`{}`", k.replace(" and ", "`, `")));
        let instead = instead.unwrap_or_default();
        let _ = writeln!(out, "| `{name}` | {} | {instead} |", why.reason);
    }
    out
}

const INTRO: &str = "\
# Configuration

Generated from the key table; edit `src/core/config/keys/` and run
`UPDATE=1 cargo test --test house config::`.

A node reads one Java properties file. In order of increasing precedence, values come from the file,
the environment, `--override key=value` and dynamic configuration. A key's environment variable is
`VLTAVA_` followed by the key in upper case with `_` for `.` (`VLTAVA_NODE_ID`); `vltava.*` keys do
not repeat the prefix (`VLTAVA_LOG_LEVEL`). Prefix a key with
`listener.name.<lower-case listener name>.` to apply it to one listener.

The file may contain keys of other programs, and the environment may contain unrelated `VLTAVA_`
variables, such as those that Kubernetes sets. As in Kafka, an unknown key is ignored; one warning
suggests the closest known key. These mistakes fail startup instead:

- An unknown key that starts with `vltava.`, or a variable that nearly names one of those for TLS,
  JAAS, OAuth, anonymous access, encryption or a read-only bucket.
- A misspelled key for the authorizer, client certificates, retention, replication or the rack, or
  its topic config in place of the right key, such as `retention.ms`, if the value would protect
  more than the one that applies.
- An unresolved placeholder in the passwords of PLAIN users, `delegation.token.secret.key` or
  `vltava.remote.storage.encryption.key`.

Values can be externalized: `${name:[path:]key}` is resolved by the provider `name` in
`config.providers`. Kafka's `EnvVarConfigProvider`, `FileConfigProvider` and
`DirectoryConfigProvider` are supported with their parameters, and in a pod so are Strimzi's
`KubernetesSecretConfigProvider` and `KubernetesConfigMapConfigProvider`. Others are rejected:

```
config.providers=env,file
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
broker.rack=${env:RACK}
ssl.keystore.password=${file:/etc/kafka/secrets.properties:keystore}
```

In dynamic configs, a placeholder can be the whole password or PEM text of an `ssl.*` key.
Only providers in the broker's static configuration resolve it, and the cluster stores the
placeholder. Limit the providers with `allowed.paths` and `allowlist.pattern`. Other dynamic values
stay literal, because clients can read them back.

Save the file as UTF-8, or as UTF-16 with a byte-order mark. Comments may be in any encoding, but a
value in Latin-1 or another code page is an error that names its line and key. Kafka always reads
Latin-1, so write non-ASCII characters as Unicode escapes if both read the file.

Quoted values, trailing comments and upper-case keys are corrected with a warning; Kafka reads them
literally. Passwords, JAAS settings and rules with patterns are never corrected. Full-width signs,
non-breaking or invisible spaces, and Windows paths are errors.

The *change* column shows how a key is updated:

- *restart*: requires a restart.
- *broker*: dynamically, per broker.
- *cluster*: dynamically, cluster-wide or per broker.
- *pool*: like *cluster*, but each update must be between half and twice the current size.

Keys marked **No effect** are validated and reported but not used, because the feature is not
implemented yet or works differently. Those that Kafka updates dynamically, ignored keys included,
accept an update, unless it names a custom security class. For keys marked **Refused**, any
non-default value fails startup. Each mark gives the reason.
";

const IGNORED: &str = "
## Ignored keys

These keys are accepted and logged once at startup with the reason. Client configs without a server
equivalent are ignored in the same way.

| key | reason | see |
|---|---|---|
";

/// Where a server's key has a meaning, and how it changes.
fn server_cells(key: &Key) -> String {
    let place = match key.scope {
        Scope::Broker => "brokers",
        Scope::Controller => "controllers",
        Scope::Node => "all",
    };
    let change = match key.changes() {
        Mode::ReadOnly => "restart",
        Mode::PerBroker => "broker",
        Mode::ClusterWide | Mode::ListenerLimit => "cluster",
        Mode::Pool => "pool",
    };
    format!("{place} | {change}")
}

/// The server's keys that count where a topic or group does not say.
fn broker_cell(key: &Key) -> String {
    quoted(key.broker_key.map(keys::server_synonyms).unwrap_or_default())
}

fn table(head: &str, rows: &[Key], cells: fn(&Key) -> String, out: &mut String) {
    let _ = writeln!(out, "\n| key | type | default | values | {head} | description |");
    let _ = writeln!(out, "|---|---|---|---|{}---|", "---|".repeat(head.split('|').count()));
    for key in rows.iter().filter(|key| !key.internal) {
        let (name, kind) = (key.name, key.kind.name().to_ascii_lowercase());
        let default = match key.default {
            None if key.required => "required".to_owned(),
            None => "none".to_owned(),
            Some("") => "empty".to_owned(),
            Some(text) => format!("`{text}`"),
        };
        let (values, cells) = (values(key), cells(key));
        let _ = write!(out, "| `{name}` | {kind} | {default} | {values} | {cells} | {}", key.doc);
        if let Some(why) = key.unused {
            let _ = write!(out, " **No effect**: {why}.");
        }
        if let Some(why) = key.refused {
            let _ = write!(out, " **Refused**: {why}.");
        }
        out.push_str(" |\n");
    }
}

fn values(key: &Key) -> String {
    let rule = match key.rule {
        Rule::Any => String::new(),
        Rule::Min(least) => format!("≥ {least}"),
        Rule::Range(least, most, None) => format!("{least} to {most}"),
        Rule::Range(least, most, Some(or)) => format!("{least} to {most}, or {or}"),
        Rule::Fraction => "0 to 1".to_owned(),
        Rule::OneOf(values) | Rule::OneOfAnyCase(values) => quoted(values),
        Rule::EachOf(values) => format!("any of {}", quoted(values)),
        Rule::Distinct => "no duplicates".to_owned(),
        Rule::Throttled => "`*` or `partition:broker` pairs".to_owned(),
    };
    let beside = key.beside.iter().map(|rule| match rule {
        Constraint::AtMost(most) => format!("≤ `{most}`"),
        Constraint::Below(bound) => format!("< `{bound}`"),
        Constraint::AtLeast(least) => format!("≥ `{least}`"),
        Constraint::Bounds => {
            let (min, max) = key.bounds();
            format!("`{min}` to `{max}`")
        }
    });
    let all: Vec<_> = std::iter::once(rule).chain(beside).filter(|text| !text.is_empty()).collect();
    all.join(", ")
}

fn quoted(names: &[&str]) -> String {
    let quoted: Vec<_> = names.iter().map(|name| format!("`{name}`")).collect();
    quoted.join(", ")
}
