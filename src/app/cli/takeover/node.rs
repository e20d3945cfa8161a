//! The node that a `takeover` command is about: its configuration, its ZooKeeper, and all checks together.

use std::{path::PathBuf, sync::Arc};

use super::zookeeper::Zookeeper;
use crate::{
    base::ports::{Clock as _, Fs},
    cli::{container, print, start_check},
    config::{ServerConfig, Sources, Warning, legacy::Release, load},
    log::LogDir,
    os::{OsClock, OsFs},
    preflight::{self, Use},
    takeover::{
        Findings, Plan, StoppedNode, TakeoverError, Weight, brokers, convert::Keys, rollback,
        settings, swap::Direction, zookeeper::Znodes,
    },
};

/// How often the files of a running node are read before a rejection counts: they change meanwhile.
const LOOKS: usize = 3;

/// A configured node.
pub(super) struct Node<'a> {
    pub(super) config: ServerConfig,
    warnings: Vec<Warning>,
    keys: Keys,
    /// Of its properties file.
    path: String,
    fs: Arc<dyn Fs>,
    pub(super) state: Use,
    pub(super) zookeeper: Option<&'a Zookeeper>,
    /// The operator has named the controllers.
    pub(super) has_chosen_voters: bool,
    /// The release that will start after a rollback, if the operator has named it.
    pub(super) kafka_version: Option<Release>,
    pub(super) dropped: rollback::Dropped,
    /// Why the start of its container would reject the directories.
    wrong_cluster: Option<String>,
}

/// All keys of the sources, also those of ZooKeeper.
pub(super) fn keys(sources: &Sources<'_>, resolve: bool) -> Result<Keys, String> {
    load::raw(sources, resolve).map_err(|e| e.to_string())
}

fn text(e: TakeoverError) -> String {
    e.to_string()
}

/// New files get the owner and mode of the node's own.
pub(in crate::cli) fn write_as_owner(config: &ServerConfig) -> std::io::Result<()> {
    let Some(owner) = preflight::owner(&config.metadata_log_dir) else { return Ok(()) };
    owner.adopt_mode();
    owner.impersonate().map_err(|e| std::io::Error::other(preflight::cannot_switch(&e)))
}

/// As [`StoppedNode::lock`], but the files that a replay replaces stay those of the node's user.
pub(in crate::cli) fn lock_stopped<'a>(
    fs: &'a Arc<dyn Fs>,
    config: &'a ServerConfig,
) -> Result<StoppedNode<'a>, String> {
    for dir in config.all_directories() {
        // After a failure the lock replays again, and reports the cause.
        _ = preflight::as_owner(config, || LogDir::complete_segments(fs, &dir));
    }
    StoppedNode::lock(fs, config, OsClock::new().now().wall_ms).map_err(text)
}

impl<'a> Node<'a> {
    pub(super) fn load(
        sources: &Sources<'_>,
        zookeeper: Option<&'a Zookeeper>,
    ) -> Result<Self, String> {
        let (config, warnings) = match sources.container {
            Some(_) => container::load(sources)?,
            None => ServerConfig::load(sources).map_err(|e| e.to_string())?,
        };
        let (keys, state) = (keys(sources, false)?, Use::of(&config));
        let wrong_cluster = sources.container.and_then(|_| {
            load::container::check_cluster_id(sources, &start_check::ensemble(&config)).err()
        });
        Ok(Self {
            kafka_version: None,
            dropped: rollback::Dropped::default(),
            wrong_cluster,
            config,
            warnings,
            keys,
            path: sources.path.to_owned(),
            fs: Arc::new(OsFs),
            state,
            zookeeper,
            has_chosen_voters: false,
        })
    }

    /// The directories, locked. Fails if the node runs.
    pub(super) fn stopped(&self) -> Result<StoppedNode<'_>, String> {
        Ok(lock_stopped(&self.fs, &self.config)?.before_writing(write_as_owner))
    }

    /// Gives `node` what ZooKeeper has now.
    pub(super) fn refreshed<'n>(
        &self,
        node: StoppedNode<'n>,
    ) -> Result<(StoppedNode<'n>, Option<Znodes>), String> {
        let Some(zookeeper) = self.zookeeper else { return Ok((node, None)) };
        let znodes = zookeeper.read()?;
        Ok((node.with_zookeeper(znodes.clone()), Some(znodes)))
    }

    /// Plans, whether the node runs or not.
    pub(super) fn plan(&self, from: &[PathBuf]) -> Result<(StoppedNode<'_>, Plan), String> {
        let look = || {
            let node = match self.state {
                Use::Stopped => self.stopped()?,
                Use::Running(_) => {
                    StoppedNode::running(&self.fs, &self.config, OsClock::new().now().wall_ms)
                }
            };
            let (node, znodes) = self.refreshed(node)?;
            let plan = self.examine(&node, znodes.as_ref(), from)?;
            Ok::<_, String>((node, plan))
        };
        let retries = if self.state == Use::Stopped { 0 } else { LOOKS - 1 };
        let settled =
            (0..retries).find_map(|_| look().ok().filter(|(_, plan)| plan.findings.can_go()));
        settled.map_or_else(look, Ok)
    }

    /// The plan for the directories, with the checks of the start that will follow.
    fn examine(
        &self,
        node: &StoppedNode<'_>,
        znodes: Option<&Znodes>,
        from: &[PathBuf],
    ) -> Result<Plan, String> {
        let mut plan = node.plan(from).map_err(text)?;
        let (config, findings) = (&self.config, &mut plan.findings);
        if plan.way == Direction::ToKafka {
            self.judge_edits(findings)?;
            rollback::judge_release(&plan.metadata.image, self.kafka_version, findings);
            rollback::judge_protections(&plan.metadata.image, self.dropped, findings);
            super::tiered::judge_rollback(&self.fs, config, &self.keys, findings);
            return Ok(plan);
        }
        super::tiered::judge(node, config, &self.keys, &plan.metadata.image, findings);
        let layers = config.roles.broker.then(|| settings::layers(&plan.metadata.image, config));
        let problems = preflight::ahead(config, self.state, layers.as_ref());
        for problem in problems.into_iter().chain(self.wrong_cluster.clone()) {
            findings.add(Weight::Refuses, problem);
        }
        let is_used_here =
            |warning: &Warning| znodes.is_some() && warning.has_key_prefix("zookeeper.");
        for warning in self.warnings.iter().filter(|warning| !is_used_here(warning)) {
            findings.add(Weight::Changes, warning.to_string());
        }
        if let Some((zookeeper, znodes)) = self.zookeeper.zip(znodes) {
            brokers::judge(znodes, config, self.has_chosen_voters, findings);
            if super::files::lacks_roles(&self.keys) && brokers::all(znodes).len() > 1 {
                let problem = "this container is configured as a single node, but the cluster has \
                    several brokers: use the files that `takeover plan --zookeeper … --output DIR` \
                    writes";
                findings.add(Weight::Refuses, problem);
            }
            if let Err(problem) = zookeeper.check_claim() {
                findings.add(Weight::Refuses, problem);
            }
        }
        Ok(plan)
    }

    /// What Apache Kafka needs changed in the node's configuration.
    fn judge_edits(&self, findings: &mut Findings) -> Result<(), String> {
        rollback::judge_file(&self.config, &self.keys, findings);
        // A container has no file, and a pipe cannot be read again.
        let file = self.fs.stat(self.path.as_ref()).ok().flatten().filter(|file| file.len > 0);
        if let Some(file) = file {
            let bytes = self.fs.read(self.path.as_ref(), file.len);
            let bytes = bytes.map_err(|e| format!("{}: {e}", self.path))?;
            rollback::judge_syntax((&self.path, &bytes), &self.config, &self.keys, findings);
        }
        Ok(())
    }

    /// Exchanges the metadata, and prints the plan if `prints_plan`. False if an earlier run had begun or done it.
    pub(super) fn exchange(
        &self,
        way: Direction,
        from: &[PathBuf],
        prints_plan: bool,
    ) -> Result<bool, String> {
        let exchange = || {
            let (mut node, znodes) = self.refreshed(self.stopped()?)?;
            // An exchange that was cut short has no plan. Other errors come again below.
            let plan =
                self.examine(&node, znodes.as_ref(), from).ok().filter(|plan| plan.way == way);
            if let Some(plan) = &plan {
                if !plan.findings.can_go() {
                    return Err(plan.findings.rejections());
                }
                if way == Direction::ToKafka {
                    write_as_owner(&self.config).map_err(|e| e.to_string())?;
                    super::tiered::give_back(&self.fs, &node, &self.config)?;
                }
                if let (Some(zookeeper), Direction::ToVltava) = (self.zookeeper, way) {
                    zookeeper.claim(&self.config)?;
                    // From now on nothing changes there, but another node may have been first.
                    let (claimed, znodes) = self.refreshed(node)?;
                    let findings = self.examine(&claimed, znodes.as_ref(), from)?.findings;
                    if !findings.can_go() {
                        return Err(findings.rejections());
                    }
                    node = claimed;
                }
            }
            let is_new =
                if way == Direction::ToVltava { node.run(from) } else { node.rollback(from) }
                    .map_err(text)?;
            if let Some(plan) = plan.filter(|_| prints_plan) {
                _ = print(&plan.findings.to_string());
            } else if prints_plan && way == Direction::ToKafka {
                let mut outstanding = Findings::default();
                self.judge_edits(&mut outstanding)?;
                _ = print(&outstanding.to_string());
            }
            Ok(is_new)
        };
        // The thread becomes the owner of the directories, and a container's node goes on as it was.
        let done = std::thread::scope(|scope| scope.spawn(exchange).join());
        done.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}
