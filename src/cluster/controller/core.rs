//! The core: the active controller as a machine. It is notified when it becomes active and what was
//! committed; in between it takes commands, each of which writes records into a draft. One draft is
//! in flight at a time, so that every command is decided on what is committed or drafted before it.

use std::sync::Arc;

use rand::{SeedableRng as _, rngs::StdRng};

use super::{
    backlog::Backlog,
    balance::{Balancer, Policy, Voters},
    brokers::{reports::Reports, sessions::Sessions, witnesses::Witnesses},
    command::{ApiError, Command, Outcome, Reply, SubmitCommand},
    context::CommandContext,
    draft::Draft,
    index::Index,
    partitions::handover::Handovers,
    schema::ConfigSchema,
};
use crate::{
    base::{ErrorCode, LeaderEpoch, Mono, Mutant, NodeId, Now, mutant},
    metadata::{Delta, History, Image, Record},
};

/// Static defaults of topics, from this node's configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TopicDefaults {
    /// `num.partitions`.
    pub num_partitions: i32,
    /// `default.replication.factor`, if it is set.
    pub replication_factor: Option<i16>,
    /// `min.insync.replicas`, if it is set.
    pub min_insync_replicas: Option<usize>,
    /// `unclean.leader.election.enable`.
    pub unclean_leader_election: bool,
}

/// What the core is made with.
#[derive(Debug, Clone)]
pub struct Settings {
    /// This node.
    pub node: NodeId,
    /// The cluster's id.
    pub cluster_id: Arc<str>,
    /// All controllers of the quorum where they are configured; where they are not, those that
    /// registered are known by the image.
    pub controllers: Vec<NodeId>,
    /// `broker.session.timeout.ms`.
    pub session_timeout_ms: i64,
    /// How often partitions are given back to their preferred leaders, in milliseconds
    /// (`leader.imbalance.check.interval.seconds`); `None` if `auto.leader.rebalance.enable` is
    /// off.
    pub rebalance_interval_ms: Option<i64>,
    /// `unclean.leader.election.interval.ms`.
    pub unclean_interval_ms: i64,
    /// `delegation.token.expiry.check.interval.ms`.
    pub token_interval_ms: i64,
    /// Static defaults of topics.
    pub defaults: TopicDefaults,
    /// Records of `bootstrap.checkpoint`, written by the first activation of the cluster.
    pub bootstrap: Vec<Record>,
    /// The configuration table.
    pub schema: Arc<dyn ConfigSchema>,
    /// Seeds all that is drawn: topic ids and placements.
    pub seed: [u8; 32],
}

/// What only the active controller has.
#[derive(Debug)]
struct Active {
    epoch: LeaderEpoch,
    sessions: Sessions,
    reports: Reports,
    index: Index,
    backlog: Backlog,
    balancer: Balancer,
    witnesses: Witnesses,
    handovers: Handovers,
    next_rebalance: Mono,
    next_unclean: Mono,
    /// When delegation tokens are looked through; never, while there are none.
    next_tokens: Mono,
}

/// See the file's head.
#[derive(Debug)]
pub struct Core {
    settings: Settings,
    rng: StdRng,
    active: Option<Active>,
    partitions_max: usize,
    policy: Policy,
    voters: Voters,
    has_fixed_voters: bool,
    /// When it last gave up the quorum leadership because it heard no broker.
    yielded_at: Option<Mono>,
}

/// If the brokers are really gone, each voter yields once, and the last one fences them.
const YIELD_INTERVAL_MS: i64 = 300_000;

impl Core {
    pub(super) fn session_timeout_ms(&self) -> i64 {
        self.settings.session_timeout_ms
    }

    /// A core that is not active.
    #[must_use]
    pub fn new(settings: Settings) -> Self {
        let rng = StdRng::from_seed(settings.seed);
        let (policy, voters) = Default::default();
        Self {
            settings,
            rng,
            active: None,
            partitions_max: usize::MAX,
            policy,
            voters,
            has_fixed_voters: false,
            yielded_at: None,
        }
    }

    /// The same, with what it does by itself.
    #[must_use]
    pub fn with_policy(self, policy: Policy) -> Self {
        Self { policy, ..self }
    }

    /// The same, under `vltava.quorum.fixed.voters`.
    #[must_use]
    pub fn with_fixed_voters(self, has_fixed_voters: bool) -> Self {
        Self { has_fixed_voters, ..self }
    }

    /// The voters as they are now. To be called before a `Manage` command, and before
    /// [`Core::on_deadline`] while a node is being decommissioned.
    pub(crate) fn set_voters(&mut self, voters: Voters) {
        self.voters = voters;
    }

    /// The voter that a decommission waits for the quorum to remove.
    #[must_use]
    pub(crate) fn voter_to_remove(&self) -> Option<NodeId> {
        self.active.as_ref()?.balancer.voter_to_remove
    }

    /// The same, but it creates no more than so many partitions (`vltava.cluster.max.partitions`).
    #[must_use]
    pub fn with_partitions_max(self, partitions_max: usize) -> Self {
        Self { partitions_max, ..self }
    }

    /// This node became the active controller in `epoch`, and `image` holds all that was committed
    /// before. Whatever must be written first goes into `draft`, made of the same image: the
    /// bootstrap records if the cluster has none yet.
    pub fn became_active(&mut self, epoch: LeaderEpoch, draft: &mut Draft, now: Now) {
        let image = draft.delta().base();
        let every = |ms: Option<i64>| ms.map_or(Mono::NEVER, |ms| now.mono.after_ms(ms));
        self.active = Some(Active {
            epoch,
            sessions: Sessions::of(image, &self.settings, now.mono),
            reports: Reports::default(),
            index: Index::of(image),
            backlog: Backlog::default(),
            balancer: Balancer::new(image, self.policy, now.mono),
            witnesses: Witnesses::new(now.mono),
            handovers: Handovers::default(),
            next_rebalance: every(self.settings.rebalance_interval_ms),
            next_unclean: every(Some(self.settings.unclean_interval_ms)),
            next_tokens: if image.tokens().is_empty() { Mono::NEVER } else { now.mono },
        });
        if image.features().metadata_version().is_none() {
            self.settings.bootstrap.iter().for_each(|record| draft.push(record.clone()));
        }
        if let Some(id) = self.policy.history_id.filter(|_| History::of(draft.image()).is_none()) {
            draft.push(History { generation: 0, id }.record());
        }
        if let Some(mut ctx) = self.begin_command(draft, now) {
            ctx.follow_min_isr();
            ctx.stragglers();
        }
    }

    /// The process of a broker that this controller's quorum member heard from at `heard`, before
    /// it became active: it may have died or frozen together with the controller that led before.
    pub(crate) fn record_earlier_contact(&mut self, broker: NodeId, last_contact: Mono, now: Now) {
        if let Some(active) = &mut self.active {
            active.sessions.record_earlier_contact(broker, last_contact, now.mono);
            active.witnesses.record_earlier_contact(broker, last_contact);
        }
    }

    /// This node is no longer the active controller. Drafts in flight are lost to it.
    pub fn resigned(&mut self) {
        self.active = None;
    }

    /// The epoch in which this node is active; `None` if it is not.
    #[must_use]
    pub fn active_epoch(&self) -> Option<LeaderEpoch> {
        self.active.as_ref().map(|a| a.epoch)
    }

    /// Takes in what was committed; every delta once, in order. Not active: a no-op.
    pub fn committed(&mut self, delta: &Delta) {
        let Some(active) = &mut self.active else { return };
        active.index.follow(delta);
        active.balancer.committed(delta, self.policy);
        let offset = delta.image().position.offset;
        if active.sessions.any_shutting_down() {
            for d in delta.changed_partitions() {
                let leads = d.new.and_then(|p| p.leader);
                if let Some(led) = d.old.and_then(|p| p.leader).filter(|l| Some(*l) != leads) {
                    active.sessions.lost_leadership(led, offset);
                }
            }
        }
        if active.next_tokens == Mono::NEVER && !delta.image().tokens().is_empty() {
            // The first look sets the time of the next.
            active.next_tokens = Mono(0);
        }
        for (id, old, new) in delta.changed_brokers() {
            let Some(new) = new else {
                active.sessions.forget(id);
                active.reports.forget(id);
                continue;
            };
            if old.is_some_and(|old| old.epoch != new.epoch) {
                active.sessions.forget_other(id, new.epoch);
            }
            if new.fenced {
                active.sessions.fenced(id);
            } else if new.in_controlled_shutdown {
                active.sessions.shutting_down(id, offset);
            }
        }
    }

    /// Decides one command. Its records go into `draft`; the reply leaves when they are
    /// committed ([`Outcome::settle`]).
    pub fn handle(&mut self, command: Command, draft: &mut Draft, now: Now) -> Outcome {
        let Some(mut ctx) = self.begin_command(draft, now) else {
            let refused = Outcome::refused(&ApiError::bare(ErrorCode::NotController));
            return match command {
                Command::Submit(_) => refused,
                Command::Heartbeat(_) => {
                    let reply = Reply::Heartbeat(crate::pb::controller::HeartbeatReply::default());
                    Outcome::of(Outcome::of(reply).lost(None))
                }
                Command::Disconnected { .. } | Command::BrokerGone { .. } => {
                    Outcome::of(Reply::Nothing)
                }
            };
        };
        match command {
            Command::Submit(c) => ctx.submit(c),
            Command::Heartbeat(r) => ctx.heartbeat(&r),
            Command::Disconnected { broker, epoch } => {
                ctx.sessions.disconnected(broker, epoch);
                Outcome::of(Reply::Nothing)
            }
            Command::BrokerGone { broker, epoch } => {
                ctx.broker_gone(broker, epoch);
                Outcome::of(Reply::Nothing)
            }
        }
    }

    /// The process stood still for a while, so that heartbeats may have come and wait to be read:
    /// every session lasts for its full time from now on.
    pub fn stood_still(&mut self, now: Now) {
        if let Some(active) = &mut self.active {
            active.sessions.renew(now.mono);
            active.witnesses = Witnesses::new(now.mono);
        }
    }

    /// The responses to the heartbeats of `brokers`, with their epochs, have left after a commit.
    pub(super) fn responded(&mut self, brokers: &[(NodeId, i64)], now: Now) {
        let Some(active) = &mut self.active else { return };
        for (broker, epoch) in brokers {
            active.sessions.responded(*broker, *epoch, now.mono);
        }
    }

    /// Whether it hears no broker at all, and has postponed fencing them.
    pub(super) fn is_in_doubt(&self) -> bool {
        self.active.as_ref().is_some_and(|active| active.sessions.is_in_doubt())
    }

    /// Whether to transfer the quorum leadership now: another voter may hear the brokers.
    pub(super) fn take_yield(&mut self, now: Mono) -> bool {
        let is_due = self.yielded_at.is_none_or(|at| at.after_ms(YIELD_INTERVAL_MS) <= now);
        let yields = is_due && self.is_in_doubt();
        if yields {
            self.yielded_at = Some(now);
        }
        yields
    }

    /// When [`Core::on_deadline`] has something to do if nothing happens before.
    #[must_use]
    pub fn next_deadline(&self) -> Mono {
        let Some(a) = &self.active else { return Mono::NEVER };
        if !a.backlog.is_empty() {
            return Mono(0);
        }
        let mut next = a.sessions.next_end().min(a.next_tokens).min(a.reports.next_deadline());
        next = next.min(a.balancer.next_deadline()).min(a.witnesses.next_deadline());
        if !a.index.imbalanced().is_empty() {
            next = next.min(a.next_rebalance);
        }
        if !a.index.leaderless().is_empty() {
            next = next.min(a.next_unclean);
        }
        next
    }

    /// Does what is due: a slice of the backlog, the end of one session (one a call, so that the
    /// effect of each is seen by the next), giving partitions back to preferred leaders, unclean
    /// elections where they are wanted, the end of delegation tokens, the balancer's next steps.
    pub fn on_deadline(&mut self, draft: &mut Draft, now: Now) {
        let (mut rebalance, mut unclean, mut tokens) = (false, false, false);
        if let Some(a) = &mut self.active {
            rebalance = a.next_rebalance <= now.mono;
            unclean = a.reports.take_due(now.mono) || a.next_unclean <= now.mono;
            tokens = a.next_tokens <= now.mono;
        }
        let Some(mut ctx) = self.begin_command(draft, now) else { return };
        ctx.go_on();
        ctx.end_one_session();
        ctx.fence_vanished();
        ctx.balance_if_due();
        if rebalance {
            ctx.elect_preferred();
        }
        if unclean {
            ctx.elect_unclean();
        }
        if tokens {
            ctx.sweep_tokens();
        }
        let has_tokens = !ctx.image().tokens().is_empty();
        let again = |ms: Option<i64>| ms.map_or(Mono::NEVER, |ms| now.mono.after_ms(ms));
        let every = self.settings.rebalance_interval_ms;
        let unclean_every = Some(self.settings.unclean_interval_ms);
        if let Some(a) = &mut self.active {
            if rebalance {
                a.next_rebalance = again(every);
            }
            if unclean {
                a.next_unclean = again(unclean_every);
            }
            if tokens {
                a.next_tokens = again(has_tokens.then_some(self.settings.token_interval_ms));
            }
        }
    }

    pub(super) fn begin_command<'a>(
        &'a mut self,
        draft: &'a mut Draft,
        now: Now,
    ) -> Option<CommandContext<'a>> {
        let active = self.active.as_mut()?;
        let wall = Mono::default().after_ms(now.wall_ms);
        let mono = if mutant(Mutant::WallClockSessions) { wall } else { now.mono };
        let now = Now { mono, ..now };
        Some(CommandContext {
            settings: &self.settings,
            partitions_max: self.partitions_max,
            policy: self.policy,
            voters: &self.voters,
            has_fixed_voters: self.has_fixed_voters,
            balancer: &mut active.balancer,
            witnesses: &mut active.witnesses,
            handovers: &mut active.handovers,
            sessions: &mut active.sessions,
            reports: &mut active.reports,
            index: &active.index,
            backlog: &mut active.backlog,
            rng: &mut self.rng,
            draft,
            now,
        })
    }

    /// Whether the index says what the image says: an invariant for tests and simulation.
    #[must_use]
    pub fn index_is_true_to(&self, image: &Image) -> bool {
        self.active.as_ref().is_none_or(|a| a.index == Index::of(image))
    }
}

impl CommandContext<'_> {
    pub(super) fn submit(&mut self, command: SubmitCommand) -> Outcome {
        match command {
            SubmitCommand::RegisterBroker(c) => self.register_broker(&c),
            SubmitCommand::UnregisterBroker(c) => self.unregister_broker(&c),
            SubmitCommand::RegisterController(c) => self.register_controller(&c),
            SubmitCommand::UnregisterController(c) => self.unregister_controller(&c),
            SubmitCommand::CreateTopics(c) => self.create_topics(&c),
            SubmitCommand::DeleteTopics(c) => self.delete_topics(&c),
            SubmitCommand::CreatePartitions(c) => self.create_partitions(&c),
            SubmitCommand::AlterConfigs(c) => self.alter_configs(&c),
            SubmitCommand::IncrementalAlterConfigs(c) => self.incremental_alter_configs(&c),
            SubmitCommand::AllocateProducerIds(c) => self.allocate_producer_ids(&c),
            SubmitCommand::UpdateFeatures(c) => self.update_features(&c),
            SubmitCommand::AlterPartition(c) => self.alter_partition(&c),
            SubmitCommand::HandOver(c) => self.hand_over(&c),
            SubmitCommand::AssignReplicasToDirs(c) => self.assign_replicas_to_dirs(&c),
            SubmitCommand::ElectLeaders(c) => self.elect_leaders(&c),
            SubmitCommand::AlterPartitionReassignments(c) => self.alter_partition_reassignments(&c),
            SubmitCommand::ListPartitionReassignments(c) => self.list_partition_reassignments(&c),
            SubmitCommand::AlterClientQuotas(c) => self.alter_client_quotas(&c),
            SubmitCommand::AlterScramCredentials(c) => self.alter_scram_credentials(&c),
            SubmitCommand::CreateAcls(c) => self.create_acls(&c),
            SubmitCommand::DeleteAcls(c) => self.delete_acls(&c),
            SubmitCommand::CreateDelegationToken(c) => self.create_delegation_token(&c),
            SubmitCommand::ChangeDelegationToken(c) => self.change_delegation_token(&c),
            SubmitCommand::Manage(c) => self.manage(&c),
            SubmitCommand::ReportUsage(c) => self.report_usage(c),
            SubmitCommand::ChangeTier(c) => self.change_tier(c),
            SubmitCommand::ChangeBucketOwner(c) => self.change_bucket_owner(c),
            SubmitCommand::ChangeBackup(c) => self.change_backup(*c),
            SubmitCommand::KeepMarker(c) => self.keep_marker(c),
            SubmitCommand::Restore(c) => self.restore(&c),
            SubmitCommand::DescribeQuorum(_)
            | SubmitCommand::AddVoter(_)
            | SubmitCommand::RemoveVoter(_)
            | SubmitCommand::UpdateVoter(_) => {
                // The quorum's member handles these before they get here.
                Outcome::refused(&ApiError::bare(ErrorCode::InvalidRequest))
            }
        }
    }
}
