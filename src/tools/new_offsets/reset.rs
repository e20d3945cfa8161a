//! `--reset-offsets` of groups that commit offsets: where to, as the options say, and the commit. Consumer
//! groups and streams groups have it in common.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use super::{Offsets, existing, found, plan, plan::Plan, require_leaders, since, text};
use crate::{
    admin::{
        Admin, AdminError,
        groups::Committed,
        partitions::{EARLIEST, LATEST, TopicPartition},
    },
    args,
    base::ports::Clock as _,
    os::OsClock,
    output::{error, note, print},
    when,
};

/// Longest file of offsets, in bytes.
const PLAN_BYTES_MAX: u64 = 64 << 20;

/// What to reset offsets to, and whether to do it.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct ResetOptions {
    /// Only show the new offsets.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Reset the offsets.
    #[arg(long)]
    pub(crate) execute: bool,
    /// Print the new offsets as CSV, in the format of --from-file.
    #[arg(long)]
    pub(crate) export: bool,
    /// Reset offsets to a specific offset.
    #[arg(long, value_name = "OFFSET", allow_negative_numbers = true)]
    pub(crate) to_offset: Option<i64>,
    /// Reset offsets to the values in a CSV file.
    #[arg(long, value_name = "FILE")]
    pub(crate) from_file: Option<PathBuf>,
    /// Reset offsets to a datetime: YYYY-MM-DDThh:mm:ss.sss, in UTC or with a UTC offset.
    #[arg(long, value_name = "DATETIME")]
    pub(crate) to_datetime: Option<String>,
    /// Reset offsets by a duration before the current time: PnDTnHnMnS.
    #[arg(long, value_name = "DURATION")]
    pub(crate) by_duration: Option<String>,
    /// Reset offsets to the earliest offset.
    #[arg(long)]
    pub(crate) to_earliest: bool,
    /// Reset offsets to the latest offset.
    #[arg(long)]
    pub(crate) to_latest: bool,
    /// Reset offsets to the committed offset, or to the latest offset if there is none.
    #[arg(long)]
    pub(crate) to_current: bool,
    /// Shift committed offsets by this amount, positive or negative.
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true)]
    pub(crate) shift_by: Option<i64>,
}

/// Where to.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Scenario {
    Offset(i64),
    ShiftBy(i64),
    /// The first record since then, in milliseconds since the Unix epoch.
    Since(i64),
    Earliest,
    Latest,
    Current,
    Plan,
}

impl ResetOptions {
    /// Whether the options name one place to reset to, and what for.
    ///
    /// # Errors
    /// One line: none or several, no partitions (which `scopes` names), or a time that is none.
    pub(crate) fn check(&self, has_scope: bool, scopes: &str) -> Result<(), String> {
        if self.dry_run && self.execute {
            return Err(
                "Option [reset-offsets] only accepts one of [execute] and [dry-run]".to_owned()
            );
        }
        let scenario = self.scenario();
        if scenario.is_ok() && self.from_file.is_none() && !has_scope {
            return Err(format!("One of the reset scopes should be defined: {scopes}."));
        }
        scenario.map(|_| ())
    }

    fn scenario(&self) -> Result<Scenario, String> {
        let since = |parsed: Result<i64, String>| parsed.map(Scenario::Since);
        let now = || OsClock::new().now().wall_ms;
        let by_duration = |text: &String| since(when::duration_ms(text).map(|ms| now() - ms));
        let given = [
            ("to-offset", self.to_offset.map(|n| Ok(Scenario::Offset(n)))),
            ("shift-by", self.shift_by.map(|n| Ok(Scenario::ShiftBy(n)))),
            ("to-datetime", self.to_datetime.as_ref().map(|text| since(when::datetime_ms(text)))),
            ("by-duration", self.by_duration.as_ref().map(by_duration)),
            ("to-earliest", self.to_earliest.then_some(Ok(Scenario::Earliest))),
            ("to-latest", self.to_latest.then_some(Ok(Scenario::Latest))),
            ("to-current", self.to_current.then_some(Ok(Scenario::Current))),
            ("from-file", self.from_file.is_some().then_some(Ok(Scenario::Plan))),
        ];
        let all = given.each_ref().map(|(name, _)| format!("[{name}]")).join(", ");
        let mut given = given.into_iter().filter_map(|(name, s)| Some((name, s?)));
        let (name, scenario) = given.next().ok_or_else(|| {
            format!("Option '[reset-offsets]' requires one of the following scenarios: [{all}]")
        })?;
        if let Some((other, _)) = given.next() {
            return Err(format!("Option \"[{name}]\" can't be used with option \"[{other}]\""));
        }
        scenario
    }
}

/// A reset: the options, and the offsets of the file, if one is named.
pub(crate) struct Reset<'a> {
    options: &'a ResetOptions,
    scenario: Scenario,
    plan: Plan,
    /// The only group, if it is one.
    single: Option<&'a str>,
    done: BTreeMap<String, Offsets>,
}

impl<'a> Reset<'a> {
    /// Of the groups that were named.
    ///
    /// # Errors
    /// `Usage`: options that do not fit, or a file that cannot be read.
    pub(crate) fn new(options: &'a ResetOptions, groups: &'a [String]) -> Result<Self, AdminError> {
        let scenario = options.scenario().map_err(AdminError::Usage)?;
        let plan = options.from_file.as_deref().map(|path| args::read_text(path, PLAN_BYTES_MAX));
        let plan = plan.transpose().map_err(AdminError::Usage)?.unwrap_or_default();
        let single = groups.first().filter(|_| groups.len() == 1).map(String::as_str);
        let plan = plan::parse(&plan, single).map_err(AdminError::Usage)?;
        Ok(Self { options, scenario, plan, single, done: BTreeMap::new() })
    }

    /// One group, which has no members: the offsets of `partitions` are set, or only found out.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub(crate) async fn group(
        &mut self,
        admin: &mut Admin,
        id: String,
        partitions: BTreeSet<TopicPartition>,
    ) -> Result<(), AdminError> {
        let partitions = match self.scenario {
            Scenario::Plan => {
                let planned = self.plan.get(&id).into_iter().flat_map(Offsets::keys);
                existing(admin, &[], planned.cloned().collect()).await?
            }
            _ => partitions,
        };
        require_leaders(admin, &partitions).await?;
        let offsets = offsets_of(admin, &id, partitions, &self.scenario, &self.plan).await?;
        if self.options.execute {
            let at = |offset: &i64| Committed { offset: *offset, ..Default::default() };
            let committed = offsets.iter().map(|(tp, offset)| (tp.clone(), at(offset)));
            admin.commit(&id, &committed.collect()).await?;
        }
        self.done.insert(id, offsets);
        Ok(())
    }

    /// One group that cannot be reset in this state.
    pub(crate) fn refuse(&mut self, id: String, state: &str) {
        error(&format!(
            "Assignments can only be reset if the group '{id}' is inactive, but the current state \
             is {state}."
        ));
        self.done.insert(id, Offsets::new());
    }

    /// The new offsets of the only group.
    pub(crate) fn into_offsets(self) -> Offsets {
        self.done.into_values().flatten().collect()
    }

    /// Shows the new offsets.
    pub(crate) fn show(self, as_json: bool) {
        if self.options.export && !as_json {
            _ = print(&(plan::text(&self.done, self.single.is_none()) + "\n"));
        } else {
            _ = print(&text(self.done, as_json));
        }
    }
}

async fn offsets_of(
    admin: &mut Admin,
    group: &str,
    partitions: BTreeSet<TopicPartition>,
    scenario: &Scenario,
    plan: &Plan,
) -> Result<Offsets, AdminError> {
    let committed = match scenario {
        Scenario::ShiftBy(_) | Scenario::Current => admin.committed(group).await?,
        _ => BTreeMap::new(),
    };
    match scenario {
        Scenario::Earliest => found(admin.offsets(&partitions, EARLIEST).await?),
        Scenario::Latest => found(admin.offsets(&partitions, LATEST).await?),
        Scenario::Offset(n) => {
            within_logs(admin, partitions.into_iter().map(|tp| (tp, *n)).collect()).await
        }
        Scenario::ShiftBy(by) => {
            let shifted = partitions.into_iter().map(|tp| {
                let at = committed.get(&tp).ok_or_else(|| {
                    AdminError::usage(format!(
                        "Cannot shift offset for partition {tp} since there is no current \
                         committed offset"
                    ))
                })?;
                Ok((tp, at.offset.saturating_add(*by)))
            });
            let shifted = shifted.collect::<Result<_, AdminError>>()?;
            within_logs(admin, shifted).await
        }
        Scenario::Current => {
            let (with, without): (BTreeSet<_>, BTreeSet<_>) =
                partitions.into_iter().partition(|tp| committed.contains_key(tp));
            let mut offsets = found(admin.offsets(&without, LATEST).await?)?;
            offsets.extend(with.into_iter().filter_map(|tp| {
                let offset = committed.get(&tp)?.offset;
                Some((tp, offset))
            }));
            Ok(offsets)
        }
        Scenario::Since(ms) => since(admin, &partitions, *ms).await,
        Scenario::Plan => match plan.get(group) {
            Some(offsets) => within_logs(admin, offsets.clone()).await,
            None => {
                error(&format!("No reset plan for group {group} found"));
                Ok(Offsets::new())
            }
        },
    }
}

/// The offsets that a file has for one group.
///
/// # Errors
/// One line: it cannot be read, or a line of it is none.
pub(crate) fn offsets_of_file(file: &Path, group: &str) -> Result<Offsets, String> {
    let mut plan = plan::parse(&args::read_text(file, PLAN_BYTES_MAX)?, Some(group))?;
    plan.remove(group).ok_or_else(|| format!("No reset plan for group {group} found"))
}

/// `offsets`, and the nearest end of the log for those that lie outside it.
pub(crate) async fn within_logs(
    admin: &mut Admin,
    offsets: Offsets,
) -> Result<Offsets, AdminError> {
    let partitions = offsets.keys().cloned().collect();
    let starts = found(admin.offsets(&partitions, EARLIEST).await?)?;
    let ends = found(admin.offsets(&partitions, LATEST).await?)?;
    let bound = |(tp, wanted): (TopicPartition, i64)| {
        let (start, end) = (starts.get(&tp).copied(), ends.get(&tp).copied());
        let (bound, side) = match (start, end) {
            (_, Some(end)) if wanted > end => (end, "higher than latest"),
            (Some(start), _) if wanted < start => (start, "lower than earliest"),
            _ => return (tp, wanted),
        };
        note(&format!(
            "WARN New offset ({wanted}) is {side} offset for topic partition {tp}. Value will be \
             set to {bound}."
        ));
        (tp, bound)
    };
    Ok(offsets.into_iter().map(bound).collect())
}
