//! `vltava topic alter`: the changes of topics, and their order.

use std::collections::BTreeSet;

use super::{make, topic::find, validate};
use crate::{
    admin::{Admin, AdminError, changes::Change, configs::Kind},
    config_file::configs_of_any_broker,
    manage::factor::{self, TOPICS_PER_REQUEST},
    metadata::defaults::MIN_ISR,
    output::note,
    progress::Progress,
    topics_describe::stated_min_isr,
};

/// What each of the named topics is to get.
#[derive(Debug)]
pub(super) struct Alteration {
    pub(super) partitions: Option<i32>,
    pub(super) factor: Option<i16>,
    /// `None` resets a config.
    pub(super) configs: Vec<(String, Option<String>)>,
}

impl Alteration {
    /// Changes nothing unless the cluster has validated everything. Replicas are added before the
    /// configs change, and removed after that, so that `min.insync.replicas` can follow them.
    pub(super) async fn make(
        &self,
        admin: &mut Admin,
        names: &BTreeSet<&str>,
    ) -> Result<(), AdminError> {
        let (mut changes, mut additions) = (Vec::new(), Vec::new());
        let (mut growing, mut shrinking) = (Vec::new(), Vec::new());
        for &name in names {
            let present = find(admin, name).await?.partitions;
            if !self.configs.is_empty() {
                let (name, configs) = (name.to_owned(), self.configs.clone());
                changes.push(Change::Configs { kind: Kind::Topic, name, changes: configs });
            }
            if let Some(count) =
                self.partitions.filter(|n| usize::try_from(*n) != Ok(present.len()))
            {
                additions.push(Change::AddPartitions { name: name.to_owned(), count });
            }
            if let Some(factor) = self.factor {
                let wanted = usize::from(factor.unsigned_abs());
                let shrinks = present.iter().any(|p| p.replica_nodes.len() > wanted);
                if shrinks { &mut shrinking } else { &mut growing }.push(name);
            }
        }
        // Last, because it cannot be undone.
        changes.append(&mut additions);

        validate(admin, &changes).await?;
        let Some(factor) = self.factor else { return make(admin, &changes).await };
        self.check_min_isr(admin, &shrinking, factor).await?;
        let mut manager = admin.manager();
        for topics in [&growing, &shrinking].iter().flat_map(|all| all.chunks(TOPICS_PER_REQUEST)) {
            factor::check(&mut manager, topics, factor).await?;
        }

        resize(&mut manager, &growing, factor, false).await?;
        make(admin, &changes).await?;
        resize(&mut manager, &shrinking, factor, true).await
    }

    /// Rejects a `factor` below the `min.insync.replicas` that one of `topics` would have.
    async fn check_min_isr(
        &self,
        admin: &mut Admin,
        topics: &[&str],
        factor: i16,
    ) -> Result<(), AdminError> {
        let changed = self.configs.iter().find(|(key, _)| key == MIN_ISR);
        for &name in topics {
            let min_isr = match changed {
                Some((_, Some(value))) => value.parse().ok(),
                Some((_, None)) => stated_min_isr(&configs_of_any_broker(admin).await?),
                None => stated_min_isr(&admin.configs(Kind::Topic, name, false).await?),
            };
            if let Some(min_isr) = min_isr.filter(|min| *min > usize::from(factor.unsigned_abs())) {
                return Err(AdminError::Usage(format!(
                    "--replication-factor {factor} is below {MIN_ISR}={min_isr} of topic {name}: \
                     lower that too, with --config {MIN_ISR}={factor}."
                )));
            }
        }
        Ok(())
    }
}

async fn resize(
    manager: &mut Admin,
    topics: &[&str],
    factor: i16,
    shrinks: bool,
) -> Result<(), AdminError> {
    let mut progress = Progress::new(true);
    for topics in topics.chunks(TOPICS_PER_REQUEST) {
        factor::set(manager, topics, factor, shrinks, &mut progress).await.inspect_err(|_| {
            note("Some changes may have been made. Repeat the command for the rest.");
        })?;
    }
    Ok(())
}
