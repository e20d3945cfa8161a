//! openraft's storage test suite, on the real log store, disk and state machine.
//!
//! The suite makes terms and node ids from `u64`, and ours are `i32`. So it runs on [`Wide`], and
//! [`Adapter`] converts. Two of its cases are left out:
//! - `delete_logs_after_11` truncates after an entry beyond the end of the log, which the store
//!   would then report as its last. Raft truncates only from an entry that the log has.
//! - `get_initial_state_re_apply_committed` checks nothing without the optional `save_committed`.

use std::{collections::BTreeMap, fmt::Debug, io, ops::RangeBounds, sync::Arc};

use futures::{Stream, TryStreamExt as _, stream};
use openraft::{
    EntryPayload, Membership, OptionalSend, RaftLogReader, RaftSnapshotBuilder, StorageError,
    entry::RaftEntry as _,
    impls::leader_id_std,
    storage::{
        EntryResponder, IOFlushed, LogState, RaftLogStorage, RaftLogStorageExt as _,
        RaftStateMachine, Snapshot, SnapshotMeta,
    },
    testing::log::{StoreBuilder, Suite},
    type_config::alias::{
        CommittedLeaderIdOf, EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf,
        VoteOf,
    },
};
use tempfile::TempDir;

use super::{
    checkpoint::CheckpointFile,
    disk::Disk,
    log_store::{LogStore, WriterThread},
    vote_file::purged_log_id,
};
#[cfg(test)]
use crate::{
    base::{NodeId, ports::Clock},
    log::{FileCache, LogDir},
    os::{OsClock, OsFs},
    quorum::{
        entry,
        machine::{Beginning, Builder, Growth, Machine},
        settings::LogPolicy,
        types::{self, Applied, Entry, LogId, Peer, Proposal, RaftCheckpoint, StoredVoters, Vote},
    },
};

openraft::declare_raft_types!(
    /// Our types, but with the suite's terms and node ids.
    pub(crate) Wide:
        D = Proposal,
        R = Applied,
        NodeId = u64,
        Node = Peer,
        Term = u64,
        LeaderId = leader_id_std::LeaderId<Self::Term, Self::NodeId>,
);

fn narrow(number: u64) -> i32 {
    i32::try_from(number).unwrap()
}

fn widen(number: i32) -> u64 {
    u64::try_from(number).unwrap()
}

fn narrow_node(id: u64) -> NodeId {
    NodeId(narrow(id))
}

fn widen_node(id: NodeId) -> u64 {
    widen(id.0)
}

fn narrow_id(id: LogIdOf<Wide>) -> LogId {
    types::log_id(narrow(id.leader_id.term), id.index)
}

fn widen_id(id: LogId) -> LogIdOf<Wide> {
    LogIdOf::<Wide>::new(CommittedLeaderIdOf::<Wide>::new(widen(types::term(&id))), id.index)
}

fn narrow_vote(vote: VoteOf<Wide>) -> Vote {
    let term = narrow(vote.leader_id.term);
    let node = narrow_node(vote.leader_id.voted_for);
    if vote.committed { Vote::new_committed(term, node) } else { Vote::new(term, node) }
}

fn widen_vote(vote: Vote) -> VoteOf<Wide> {
    let term = widen(vote.leader_id.term);
    let node = widen_node(vote.leader_id.voted_for);
    if vote.committed {
        VoteOf::<Wide>::new_committed(term, node)
    } else {
        VoteOf::<Wide>::new(term, node)
    }
}

fn map_voters<A, B>(voters: &Membership<A, Peer>, convert: fn(A) -> B) -> Membership<B, Peer>
where
    A: openraft::NodeId + Copy,
    B: openraft::NodeId,
{
    let sets = voters.get_joint_config().iter();
    let sets = sets.map(|set| set.iter().copied().map(convert).collect()).collect();
    let nodes: BTreeMap<B, Peer> =
        voters.nodes().map(|(id, peer)| (convert(*id), peer.clone())).collect();
    Membership::<B, Peer>::new(sets, nodes).unwrap()
}

fn narrow_stored(stored: &StoredMembershipOf<Wide>) -> StoredVoters {
    let voters = map_voters(stored.membership(), narrow_node);
    StoredVoters::new(stored.log_id().map(narrow_id), voters)
}

fn widen_stored(stored: &StoredVoters) -> StoredMembershipOf<Wide> {
    let voters = map_voters(stored.membership(), widen_node);
    StoredMembershipOf::<Wide>::new(stored.log_id().map(widen_id), voters)
}

fn narrow_entry(entry: EntryOf<Wide>) -> Entry {
    let payload = match entry.payload {
        EntryPayload::Blank => EntryPayload::Blank,
        EntryPayload::Normal(proposal) => EntryPayload::Normal(proposal),
        EntryPayload::Membership(m) => EntryPayload::Membership(map_voters(&m, narrow_node)),
    };
    Entry::new(narrow_id(entry.log_id), payload)
}

fn widen_entry(entry: Entry) -> EntryOf<Wide> {
    let payload = match entry.payload {
        EntryPayload::Blank => EntryPayload::Blank,
        EntryPayload::Normal(proposal) => EntryPayload::Normal(proposal),
        EntryPayload::Membership(m) => EntryPayload::Membership(map_voters(&m, widen_node)),
    };
    EntryOf::<Wide>::new(widen_id(entry.log_id), payload)
}

fn widen_snapshot(ours: RaftCheckpoint<CheckpointFile>) -> SnapshotOf<Wide, CheckpointFile> {
    let meta = SnapshotMeta {
        last_log_id: ours.meta.last_log_id.map(widen_id),
        last_membership: widen_stored(&ours.meta.last_membership),
    };
    Snapshot { meta, snapshot: ours.snapshot }
}

/// Forwards the suite's calls to `T`.
struct Adapter<T>(T);

impl RaftLogReader<Wide> for Adapter<LogStore> {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<EntryOf<Wide>>> {
        let entries = self.0.try_get_log_entries(range).await?;
        Ok(entries.into_iter().map(widen_entry).collect())
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> io::Result<Vec<EntryOf<Wide>>> {
        let entries = self.0.limited_get_log_entries(start, end).await?;
        Ok(entries.into_iter().map(widen_entry).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Wide>>> {
        Ok(self.0.read_vote().await?.map(widen_vote))
    }
}

impl RaftLogStorage<Wide> for Adapter<LogStore> {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Wide>> {
        let state = self.0.get_log_state().await?;
        Ok(LogState {
            last_purged_log_id: state.last_purged_log_id.map(widen_id),
            last_log_id: state.last_log_id.map(widen_id),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        Self(self.0.get_log_reader().await)
    }

    async fn save_vote(&mut self, vote: &VoteOf<Wide>) -> io::Result<()> {
        let vote = narrow_vote(*vote);
        self.0.save_vote(&vote).await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Wide>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<Wide>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut entries: Vec<Entry> = entries.into_iter().map(narrow_entry).collect();
        if self.0.bounds() == (None, 0) {
            entries = from_index_0(entries);
        }

        self.0.blocking_append(entries).await?;
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogIdOf<Wide>>) -> io::Result<()> {
        self.0.truncate_after(last_log_id.map(narrow_id)).await
    }

    async fn purge(&mut self, upto: LogIdOf<Wide>) -> io::Result<()> {
        self.0.purge(narrow_id(upto)).await
    }
}

/// Some cases start a new log at index 1 or 2, which Raft never does and the store rejects. None of
/// them depends on the gap, so it is filled with blank entries.
fn from_index_0(entries: Vec<Entry>) -> Vec<Entry> {
    let first = entries.first().map_or(0, |entry| entry.log_id.index);
    let blanks = (0..first).map(|index| Entry::new(types::log_id(0, index), EntryPayload::Blank));
    blanks.chain(entries).collect()
}

impl RaftStateMachine<Wide> for Adapter<Machine> {
    type SnapshotData = CheckpointFile;
    type SnapshotBuilder = Adapter<Builder>;

    async fn applied_state(
        &mut self,
    ) -> io::Result<(Option<LogIdOf<Wide>>, StoredMembershipOf<Wide>)> {
        let (applied, voters) = self.0.applied_state().await?;
        Ok((applied.map(widen_id), widen_stored(&voters)))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Wide>>> + Unpin + OptionalSend,
    {
        let mut narrowed: Vec<io::Result<EntryResponder<types::TypeConfig>>> = Vec::new();
        while let Some((entry, responder)) = entries.try_next().await? {
            assert!(responder.is_none(), "a responder cannot be converted");
            narrowed.push(Ok((narrow_entry(entry), None)));
        }
        self.0.apply(stream::iter(narrowed)).await
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Adapter<Builder>> {
        self.0.try_create_snapshot_builder(force).await.map(Adapter)
    }

    async fn get_snapshot_builder(&mut self) -> Adapter<Builder> {
        Adapter(self.0.get_snapshot_builder().await)
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<Wide>,
        snapshot: CheckpointFile,
    ) -> io::Result<()> {
        let meta = SnapshotMeta {
            last_log_id: meta.last_log_id.map(narrow_id),
            last_membership: narrow_stored(&meta.last_membership),
        };
        self.0.install_snapshot(&meta, snapshot).await
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<SnapshotOf<Wide, CheckpointFile>>> {
        Ok(self.0.get_current_snapshot().await?.map(widen_snapshot))
    }
}

impl RaftSnapshotBuilder<Wide> for Adapter<Builder> {
    type SnapshotData = CheckpointFile;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Wide, CheckpointFile>> {
        self.0.build_snapshot().await.map(widen_snapshot)
    }
}

/// The storage of a new member.
fn open(tmp: &TempDir, policy: LogPolicy) -> (LogStore, Machine, WriterThread) {
    let clock: Arc<dyn Clock> = Arc::new(OsClock::new());
    let (dir, _) = LogDir::open(Arc::new(OsFs), tmp.path(), Arc::new(FileCache::new(8))).unwrap();
    let found = Disk::open(dir, policy, Arc::clone(&clock), NodeId(0), &[NodeId(0)]).unwrap();
    // Creates the directory: unlike Raft, some cases build a snapshot before any vote or append.
    found.disk.save_owed(None).unwrap();

    let (log, writer) = LogStore::start(found.disk, policy.own_thread).unwrap();
    let (machine, _) = Machine::new(Beginning {
        checkpoint: found.checkpoint,
        header: found.header,
        image: found.image,
        checkpoints: found.checkpoints,
        growth: Arc::new(Growth::new(policy.checkpoint_bytes)),
        log: log.clone(),
        clock,
    });
    (log, machine, writer)
}

/// The suite's logs fit into the tail in memory, so it would never notice a wrong write.
async fn assert_disk_agrees(mut log: LogStore) {
    log.flush().await.unwrap();
    let vote = log.read_vote().await.unwrap();
    let state = log.get_log_state().await.unwrap();
    let entries = log.read(0, u64::MAX, usize::MAX).await.unwrap();

    let disk = log.disk();
    assert_eq!(disk.state().vote, vote);
    assert_eq!(purged_log_id(disk.state()), state.last_purged_log_id);
    assert_eq!(disk.last_entry().unwrap().or(state.last_purged_log_id), state.last_log_id);
    for expected in entries {
        let index = expected.log_id.index;
        let batches = disk.read(index, index + 1, 1).unwrap();
        assert_eq!(entry::decode(&batches[0]).unwrap(), expected);
    }
}

/// For the one case that opens its own stores.
struct Stores;

impl StoreBuilder<Wide, Adapter<LogStore>, Adapter<Machine>, TempDir> for Stores {
    async fn build(
        &self,
    ) -> Result<(TempDir, Adapter<LogStore>, Adapter<Machine>), StorageError<Wide>> {
        let tmp = tempfile::tempdir().unwrap();
        // Nobody would join a writer thread before its directory is removed.
        let policy = LogPolicy { own_thread: false, ..LogPolicy::default() };
        let (log, machine, _) = open(&tmp, policy);
        Ok((tmp, Adapter(log), Adapter(machine)))
    }
}

type Cases = Suite<Wide, Adapter<LogStore>, Adapter<Machine>, Stores, TempDir>;

#[tokio::test]
async fn transfer_snapshot() {
    Box::pin(Cases::transfer_snapshot(&Stores)).await.unwrap();
}

macro_rules! cases {
    ($($name:ident,)*) => {$(
        #[tokio::test]
        async fn $name() {
            let tmp = tempfile::tempdir().unwrap();
            let (log, machine, writer) = open(&tmp, LogPolicy::default());
            Box::pin(Cases::$name(Adapter(log.clone()), Adapter(machine))).await.unwrap();
            assert_disk_agrees(log).await;
            writer.stop().await;
        }
    )*};
}

// `Suite::test_store` cannot skip a case. Compare this list with it when openraft is upgraded.
cases! {
    last_membership_in_log_initial,
    last_membership_in_log,
    last_membership_in_log_multi_step,
    get_membership_initial,
    get_membership_from_log_and_empty_sm,
    get_membership_from_empty_log_and_sm,
    get_membership_from_log_le_sm_last_applied,
    get_membership_from_log_gt_sm_last_applied_1,
    get_membership_from_log_gt_sm_last_applied_2,
    get_initial_state_without_init,
    get_initial_state_membership_from_empty_log_and_sm,
    get_initial_state_membership_from_sm_inlog_is_smaller,
    get_initial_state_membership_from_log_insm_is_smaller,
    get_initial_state_with_state,
    get_initial_state_last_log_gt_sm,
    get_initial_state_last_log_lt_sm,
    get_initial_state_last_log_lt_sm_past_snapshot,
    get_initial_state_sm_lt_purged,
    get_initial_state_inverted_log_order,
    get_initial_state_conflict_at_same_index,
    get_initial_state_log_ids,
    save_vote,
    get_log_entries,
    limited_get_log_entries,
    leader_bounded_stream,
    entries_stream,
    try_get_log_entry,
    log_reader_reads_new_entries,
    initial_logs,
    get_log_state,
    get_log_id,
    last_id_in_log,
    last_applied_state,
    purge_logs_upto_0,
    purge_logs_upto_5,
    purge_logs_upto_20,
    delete_logs_after_5,
    delete_logs_after_0,
    delete_logs_after_none,
    append_to_log,
    snapshot_meta,
    snapshot_meta_optional,
    apply_single,
    apply_multiple,
}
