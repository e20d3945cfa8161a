//! `kafka-features`: which levels of features a cluster runs, and their change (`FeatureCommand`).

use std::{collections::BTreeMap, fmt::Write as _, process::ExitCode};

use clap::{Args, Parser, Subcommand};
use serde_json::json;

use super::{
    admin::{self, Admin, AdminError},
    output::{self, print},
    releases::{self, name_and_level, release},
    table,
};
use crate::bootstrap::Nodes;
use crate::{
    metadata::features::{self, FEATURES, METADATA_VERSION},
    wire::api::{
        cluster::{FeatureUpdateKey, UpdateFeaturesRequest},
        versions::ApiVersionsResponse,
    },
};

/// This tool manages feature flags in Kafka.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true, infer_long_args = true)]
pub struct Arguments {
    #[command(flatten)]
    nodes: Nodes,
    /// Print JSON.
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Describes the current active feature flags.
    Describe {
        /// Query this node instead of an arbitrary one.
        #[arg(long, allow_negative_numbers = true)]
        node_id: Option<i32>,
    },
    /// Upgrade one or more feature flags.
    Upgrade(Change),
    /// Downgrade one or more feature flags.
    Downgrade {
        #[command(flatten)]
        change: Change,
        /// Perform this downgrade even if it may irreversibly destroy metadata.
        #[arg(long = "unsafe")]
        anyway: bool,
    },
    /// Disable one or more feature flags. This is the same as downgrading the version to zero.
    Disable {
        /// A feature flag to disable.
        #[arg(long)]
        feature: Vec<String>,
        /// Disable this feature flag even if it may irreversibly destroy metadata.
        #[arg(long = "unsafe")]
        anyway: bool,
        /// Validate the operation without performing it.
        #[arg(long)]
        dry_run: bool,
    },
    /// Look up the corresponding features for a given metadata version.
    VersionMapping {
        /// The release version. Default: the latest.
        #[arg(long)]
        release_version: Option<String>,
    },
    /// Look up dependencies for a given feature version.
    FeatureDependencies {
        /// The feature and its level: group.version=1. May be repeated.
        #[arg(long, required = true)]
        feature: Vec<String>,
    },
}

#[derive(Debug, Args)]
struct Change {
    /// (DEPRECATED) The metadata version: 3.3-IV3.
    #[arg(long)]
    metadata: Option<String>,
    /// The release version to update all features to: 4.3.
    #[arg(long)]
    release_version: Option<String>,
    /// A feature and its new level: metadata.version=5. May be repeated.
    #[arg(long)]
    feature: Vec<String>,
    /// Validate the operation without performing it.
    #[arg(long)]
    dry_run: bool,
}

/// What an update is, as the request says it.
#[derive(Debug, Clone, Copy)]
enum Kind {
    Upgrade = 1,
    SafeDowngrade = 2,
    UnsafeDowngrade = 3,
}

/// New levels by feature.
type Levels = BTreeMap<String, i16>;

/// Runs the tool.
pub fn run(a: &Arguments) -> ExitCode {
    output::finish(carry_out(a).map_err(|e| e.to_string()))
}

fn carry_out(a: &Arguments) -> Result<String, AdminError> {
    // Some sub-commands need no cluster, and Kafka requires its address all the same.
    let mut admin = a.nodes.admin()?;
    let downgrade = |anyway: bool| if anyway { Kind::UnsafeDowngrade } else { Kind::SafeDowngrade };
    let (verb, change, kind) = match &a.command {
        Command::Describe { node_id } => {
            let served = admin::run(describe(&mut admin, *node_id))?;
            return Ok(if a.json { as_json(&served) } else { text(&served) });
        }
        Command::VersionMapping { release_version } => {
            return releases::version_mapping(release_version.as_deref())
                .map_err(AdminError::Usage);
        }
        Command::FeatureDependencies { feature } => {
            let (text, done) = releases::dependencies(feature);
            _ = print(&text);
            return done.map(|()| String::new()).map_err(AdminError::Usage);
        }
        Command::Disable { feature, anyway, dry_run } => {
            let all = feature.iter().map(|name| (name.clone(), 0));
            let levels = once_each(all).map_err(AdminError::Usage)?;
            return update(&mut admin, "disable", &levels, downgrade(*anyway), *dry_run);
        }
        Command::Upgrade(change) => ("upgrade", change, Kind::Upgrade),
        Command::Downgrade { change, anyway } => ("downgrade", change, downgrade(*anyway)),
    };
    let served = admin::run(admin.versions())?;
    let known = |name: &str| served.supported_features.iter().any(|f| f.name == name);
    let levels = change.levels(kind, known).map_err(AdminError::Usage)?;
    let done = update(&mut admin, verb, &levels, kind, change.dry_run)?;
    let before = served.finalized_features.iter().map(|f| (f.name.as_str(), f.max_version_level));
    if let Some(text) = closes_rollback(before, &levels) {
        output::note(&text);
    }
    Ok(done)
}

/// What to say if the new `levels` rule out a Kafka release that the levels `before` allow.
fn closes_rollback<'a>(
    before: impl Iterator<Item = (&'a str, i16)>,
    levels: &Levels,
) -> Option<String> {
    let old = features::oldest_release(before);
    let new = features::oldest_release(levels.iter().map(|(name, level)| (name.as_str(), *level)));
    (new > old).then(|| {
        format!(
            "With these levels, vltava takeover rollback needs Apache Kafka {}.{} or later; \
             before, {}.{} could start on this cluster's data.",
            new.0, new.1, old.0, old.1
        )
    })
}

async fn describe(admin: &mut Admin, node: Option<i32>) -> Result<ApiVersionsResponse, AdminError> {
    if let Some(id) = node {
        if id < 0 {
            let text = format!("Invalid node id {id}: must be non-negative.");
            return Err(AdminError::usage(text));
        }
        let nodes = admin.describe_cluster(false).await?.brokers;
        let found = nodes.iter().find(|n| n.broker_id == id);
        let found = found.ok_or_else(|| AdminError::usage(format!("node {id} does not exist")))?;
        *admin = admin.client_of(found)?;
    }
    // The first response is in an old version, which leaves out features that can be off.
    admin.versions().await?;
    admin.versions().await
}

/// A level as people know it.
fn level(feature: &str, level: i16) -> String {
    if feature != METADATA_VERSION {
        return level.to_string();
    }
    let known = features::metadata_version(level);
    known.map_or_else(|| format!("UNKNOWN {level}"), |v| v.name.to_owned())
}

/// Name, lowest and highest level, and the one that the cluster runs, by name.
fn rows(served: &ApiVersionsResponse) -> Vec<[String; 4]> {
    let row = |f: &crate::wire::api::versions::SupportedFeatureKey| {
        let finalized = served.finalized_features.iter().find(|done| done.name == f.name);
        let finalized = finalized.map_or(0, |done| done.max_version_level);
        let of = |number| level(&f.name, number);
        [f.name.clone(), of(f.min_version), of(f.max_version), of(finalized)]
    };
    let mut rows: Vec<_> = served.supported_features.iter().map(row).collect();
    rows.sort_unstable();
    rows
}

fn text(served: &ApiVersionsResponse) -> String {
    let epoch = Some(served.finalized_features_epoch).filter(|epoch| *epoch >= 0);
    let epoch = epoch.map_or_else(|| "-".to_owned(), |epoch| epoch.to_string());
    let line = |[name, min, max, finalized]: [String; 4]| {
        format!(
            "Feature: {name:<40}  SupportedMinVersion: {min:<15}  SupportedMaxVersion: {max:<15}  \
             FinalizedVersionLevel: {finalized:<15}  Epoch: {epoch}\n"
        )
    };
    rows(served).into_iter().map(line).collect()
}

fn as_json(served: &ApiVersionsResponse) -> String {
    let object = |[name, min, max, finalized]: [String; 4]| {
        json!({
            "feature": name,
            "supportedMinVersion": min,
            "supportedMaxVersion": max,
            "finalizedVersionLevel": finalized,
            "epoch": served.finalized_features_epoch,
        })
    };
    table::json(rows(served).into_iter().map(object).collect::<Vec<_>>())
}

impl Change {
    /// The new levels; of a release those of features that the cluster knows.
    fn levels(&self, kind: Kind, known: impl Fn(&str) -> bool) -> Result<Levels, String> {
        if let Some(text) = &self.release_version {
            if self.metadata.is_some() || !self.feature.is_empty() {
                let text = "Can not specify `release-version` with other feature flags.";
                return Err(text.to_owned());
            }
            let version = release(text)?;
            let wanted = |level: i16| !matches!(kind, Kind::Upgrade) || level > 0;
            let others = FEATURES.iter().filter(|f| known(f.name));
            let others = others.map(|f| (f.name.to_owned(), f.bootstrap_level(version.level)));
            let mut levels: Levels = others.filter(|(_, level)| wanted(*level)).collect();
            levels.insert(METADATA_VERSION.to_owned(), version.level);
            return Ok(levels);
        }
        let metadata = self.metadata.as_deref().map(|text| {
            output::note("--metadata is deprecated: use --release-version");
            Ok((METADATA_VERSION.to_owned(), release(text)?.level))
        });
        let named = self.feature.iter().map(|text| name_and_level(text));
        once_each(metadata.into_iter().chain(named).collect::<Result<Vec<_>, String>>()?)
    }
}

fn once_each(levels: impl IntoIterator<Item = (String, i16)>) -> Result<Levels, String> {
    let mut out = Levels::new();
    for (name, level) in levels {
        if out.insert(name.clone(), level).is_some() {
            return Err(format!("Feature {name} was specified more than once."));
        }
    }
    Ok(out)
}

fn update(
    admin: &mut Admin,
    verb: &str,
    levels: &Levels,
    kind: Kind,
    dry_run: bool,
) -> Result<String, AdminError> {
    if levels.is_empty() {
        let text = format!("You must specify at least one feature to {verb}");
        return Err(AdminError::usage(text));
    }
    let upgrade_type = match kind {
        Kind::Upgrade => 1,
        Kind::SafeDowngrade => 2,
        Kind::UnsafeDowngrade => 3,
    };
    let feature = |(name, level): (&String, &i16)| FeatureUpdateKey {
        feature: name.clone(),
        max_version_level: *level,
        allow_downgrade: !matches!(kind, Kind::Upgrade),
        upgrade_type,
    };
    let request = UpdateFeaturesRequest {
        feature_updates: levels.iter().map(feature).collect(),
        validate_only: dry_run,
        ..Default::default()
    };
    let response = admin::run(admin.call(&request, |r| r.error_code))?;
    let whole = AdminError::check(response.error_code, response.error_message);
    let mut results: BTreeMap<&str, Result<(), AdminError>> =
        levels.keys().map(|name| (name.as_str(), whole.clone())).collect();
    for one in &response.results {
        if let Some(result) = results.get_mut(one.feature.as_str()) {
            *result = AdminError::check(one.error_code, one.error_message.clone());
        }
    }
    let (text, failed) = format_results(verb, levels, &results, dry_run);
    let text = output::render(text, || {
        let updates = results.iter().map(|(name, result)| {
let error = result.as_ref().err().map(ToString::to_string);
json!({ "feature": name, "level": levels.get(*name), "dryRun": dry_run, "error": error })
});
        updates.collect()
    });
    if failed == 0 {
        return Ok(text);
    }
    _ = print(&text);
    Err(AdminError::usage(format!("{failed} out of {} operation(s) failed.", levels.len())))
}

/// What is printed, and how many updates failed.
fn format_results(
    verb: &str,
    levels: &Levels,
    results: &BTreeMap<&str, Result<(), AdminError>>,
    dry_run: bool,
) -> (String, usize) {
    let (mut out, mut failed) = (String::new(), 0);
    for (name, result) in results {
        let level = levels.get(*name).copied().unwrap_or_default();
        let disabled = verb == "disable";
        match result {
            Ok(()) => {
                let done = if dry_run { "can be" } else { "was" };
                let to = if disabled { String::new() } else { format!(" to {level}") };
                let _ = writeln!(out, "{name} {done} {verb}d{to}.");
            }
            Err(e) => {
                let not = if dry_run { "Can not" } else { "Could not" };
                let to = if disabled { String::new() } else { format!(" to {level}") };
                let _ = writeln!(out, "{not} {verb} {name}{to}. {e}");
                failed += 1;
            }
        }
    }
    (out, failed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        base::ErrorCode,
        wire::api::versions::{FinalizedFeatureKey, SupportedFeatureKey},
    };

    #[test]
    fn levels_are_shown_as_people_know_them() {
        let supported = |name: &str, min_version, max_version| SupportedFeatureKey {
            name: name.to_owned(),
            min_version,
            max_version,
        };
        let served = ApiVersionsResponse {
            supported_features: vec![
                supported(METADATA_VERSION, 7, 99),
                supported("group.version", 0, 1),
            ],
            finalized_features: vec![FinalizedFeatureKey {
                name: METADATA_VERSION.to_owned(),
                max_version_level: 30,
                min_version_level: 30,
            }],
            finalized_features_epoch: 9,
            ..Default::default()
        };
        let expected = "Feature: group.version                             SupportedMinVersion: \
             0                SupportedMaxVersion: 1                FinalizedVersionLevel: \
             0                Epoch: 9";
        let text = text(&served);
        assert_eq!(text.lines().next(), Some(expected));
        let second: Vec<&str> = text.lines().nth(1).unwrap().split_whitespace().collect();
        assert_eq!(
            second[1..],
            [
                "metadata.version",
                "SupportedMinVersion:",
                "3.3-IV3",
                "SupportedMaxVersion:",
                "UNKNOWN",
                "99",
                "FinalizedVersionLevel:",
                "4.3-IV0",
                "Epoch:",
                "9"
            ]
        );
    }

    #[test]
    fn updates_are_told_one_by_one() {
        let levels = Levels::from([("a".to_owned(), 1), ("b".to_owned(), 2)]);
        let refused = AdminError::check(ErrorCode::InvalidUpdateVersion, Some("no".to_owned()));
        let results = BTreeMap::from([("a", Ok(())), ("b", refused)]);
        let (text, failed) = format_results("upgrade", &levels, &results, false);
        assert_eq!(
            (text.as_str(), failed),
            ("a was upgraded to 1.\nCould not upgrade b to 2. no\n", 1)
        );
        let (text, _) = format_results("disable", &levels, &results, true);
        assert_eq!(text, "a can be disabled.\nCan not disable b. no\n");
    }

    #[test]
    fn a_release_brings_the_features_that_the_cluster_knows() {
        let change = |release: Option<&str>, features: &[&str]| Change {
            metadata: None,
            release_version: release.map(str::to_owned),
            feature: features.iter().map(|f| (*f).to_owned()).collect(),
            dry_run: false,
        };
        let of = |c: Change| c.levels(Kind::Upgrade, |name| name == "group.version");
        let expected = [("group.version".to_owned(), 1), (METADATA_VERSION.to_owned(), 25)];
        assert_eq!(of(change(Some("4.0"), &[])).unwrap(), Levels::from(expected));
        assert!(of(change(Some("4.0"), &["a=1"])).unwrap_err().contains("other feature flags"));
        assert!(of(change(None, &["a=1", "a=2"])).unwrap_err().contains("more than once"));
    }
}
