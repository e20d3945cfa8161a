//! Restore points: the controller records that the cluster uses them, and the stages of a restore.
//! Brokers do the work, and any of them may repeat any step, so each change is fenced by the
//! restore's id and stage.

use std::{collections::BTreeSet, sync::Arc};

use super::tiered::{invalid, outcome};
use crate::{
    base::{
        NodeId, Uuid,
        mutant::{Mutant, mutant},
    },
    config::tier::is_never_tiered,
    controller::{
        command::{ApiError, Outcome},
        context::{CommandContext, uuid_of},
    },
    metadata::{
        Record,
        backup::{BackupRecord, Backups, Restore, Stage, State, first_state},
        features::RECORDS_VERSION_POINTS,
        tiers::TierRecord,
    },
    pb::{
        backup::{
            Change,
            change::{Abort, Advance, Create, Kind, Loaded},
            state,
        },
        tier,
    },
};

fn recorded(restore: Restore) -> Record {
    BackupRecord::Restore(Arc::new(restore)).into()
}

fn at_stage(restore: &Restore, stage: Stage) -> Restore {
    Restore { stage: stage.into(), ..restore.clone() }
}

impl CommandContext<'_> {
    pub(in crate::controller) fn change_backup(&mut self, change: Change) -> Outcome {
        outcome(match change.kind {
            Some(Kind::Start(_)) => self.start_points(),
            Some(Kind::Activate(_)) => self.activate_points(),
            Some(Kind::Begin(restore)) => self.begin_restore(restore),
            Some(Kind::Create(create)) => self.create_restored(create),
            Some(Kind::Advance(advance)) => self.advance_restore(advance),
            Some(Kind::SkipDefects(id)) => self.skip_defects(id),
            Some(Kind::Abort(abort)) => self.abort_restore(abort),
            Some(Kind::Loaded(loaded)) => self.end_loads(&loaded),
            None => Err(invalid("The change is unknown to this version.")),
        })
    }

    fn backups(&self) -> &Backups {
        Backups::of(self.image().tiers())
    }

    fn write_backup(&mut self, records: Vec<Record>) -> Result<(), ApiError> {
        self.write_gated(RECORDS_VERSION_POINTS, "Restore points", records)
    }

    fn start_points(&mut self) -> Result<(), ApiError> {
        if self.backups().state().is_some() {
            return Ok(());
        }
        self.check_buckets()?;

        let mut records = vec![BackupRecord::State(first_state(self.image().tiers())).into()];
        if self.image().tiers().owner().is_none() {
            records.push(TierRecord::Owner(self.draw_topic_id().to_string().into()).into());
        }
        self.write_backup(records)
    }

    fn activate_points(&mut self) -> Result<(), ApiError> {
        let starting = self.backups().state().filter(|_| !self.backups().is_active());
        let active = starting.map(|state| State { stage: state::Stage::Active.into(), ..state });
        self.write_backup(active.map(|s| BackupRecord::State(s).into()).into_iter().collect())
    }

    fn begin_restore(&mut self, restore: Restore) -> Result<(), ApiError> {
        match self.backups().last_restore() {
            // The request was repeated.
            Some(last) if last.id == restore.id => return Ok(()),
            Some(_) if self.backups().restore().is_some() => {
                return Err(invalid(
                    "Another restore is unfinished: wait for it, or end it with `vltava restore \
                     run --abort`.",
                ));
            }
            Some(_) if self.backups().is_incomplete() => {
                return Err(invalid(
                    "A restore of this cluster was aborted: restore into a newly formatted one.",
                ));
            }
            _ => {}
        }
        self.check_buckets()?;
        let topics = || restore.topics.iter().filter_map(|selection| selection.topic.as_ref());
        for topic in topics() {
            if is_never_tiered(&topic.name) {
                return Err(invalid(format!("{} is the name of an internal topic.", topic.name)));
            }
            self.check_restorable(topic).map_err(|e| super::tiered::of_topic(topic, &e))?;
        }
        let partitions = topics().map(|topic| usize::try_from(topic.partitions).unwrap_or(0)).sum();
        self.check_partition_limit("of the restore", partitions, 0)?;

        let mut records = Vec::new();
        if restore.is_whole {
            records.extend(self.skip_producer_ids(restore.next_producer_id)?);
            let state = State { stage: state::Stage::Active.into(), timeline: restore.id };
            records.push(BackupRecord::State(state).into());
        }
        let stage = if restore.token.is_empty() { Stage::Creating } else { Stage::Claiming };
        records.push(recorded(at_stage(&restore, stage)));
        self.write_backup(records)
    }

    /// The unfinished restore, if it has this `id`.
    fn restore_with(&self, id: u64) -> Result<Arc<Restore>, ApiError> {
        let restore = self.backups().restore().filter(|restore| restore.id == id);
        restore.cloned().ok_or_else(|| invalid("The restore has ended."))
    }

    fn create_restored(&mut self, create: Create) -> Result<(), ApiError> {
        if self.restore_with(create.restore)?.stage() != Stage::Creating {
            return Err(invalid("The restore has created its topics already."));
        }
        self.restore_records(&create.records)?;

        let is_new =
            |topic: &tier::Topic| self.image().topics().by_id(uuid_of(&topic.id)).is_none();
        let Some(topic) = create.topic.filter(is_new) else { return Ok(()) };
        let records = self.restored_topic(&topic);
        let mut records = records.map_err(|e| super::tiered::of_topic(&topic, &e))?;
        // With the topic, so that no leader takes records at offset 0.
        for load in create.loads.into_iter().filter(|load| load.topic_id == topic.id) {
            records.push(BackupRecord::of_load(load).map_err(invalid)?.into());
        }
        self.write_backup(records)
    }

    fn advance_restore(&mut self, advance: Advance) -> Result<(), ApiError> {
        let restore = self.restore_with(advance.restore)?;
        if restore.stage() != advance.from() {
            return Ok(());
        }

        let records = match restore.stage() {
            Stage::Claiming => vec![
                TierRecord::Owner(restore.token.as_str().into()).into(),
                recorded(at_stage(&restore, Stage::Creating)),
            ],
            Stage::Creating => vec![recorded(at_stage(&restore, Stage::Loading))],
            Stage::Loading if self.loading_topics(restore.id).is_empty() => {
                let mut topics = restore.topics.iter().filter_map(|one| one.topic.as_ref());
                let gone = topics.find(|t| self.image().topics().by_id(uuid_of(&t.id)).is_none());
                let failure =
                    gone.map(|topic| format!("topic {} was deleted meanwhile", topic.name));
                let done = at_stage(&restore, Stage::Done);
                vec![recorded(Restore { failure: failure.unwrap_or_default(), ..done })]
            }
            Stage::Loading => return Err(invalid("Partitions of the restore are still loading.")),
            Stage::Done | Stage::Aborted => Vec::new(),
        };
        self.write_backup(records)
    }

    /// The existing topics with partitions that `restore` has yet to fill.
    fn loading_topics(&self, restore: u64) -> BTreeSet<Uuid> {
        let loads = self.backups().loads().iter().filter(|(_, load)| load.restore == restore);
        let ids = loads.map(|(key, _)| key.0);
        ids.filter(|id| self.image().topics().by_id(*id).is_some()).collect()
    }

    /// Nothing would keep the point for the loads of a deleted topic, nor report them.
    pub(in crate::controller) fn check_loaded(&self, id: Uuid) -> Result<(), ApiError> {
        match self.backups().is_loading(id) {
            true => Err(invalid("The topic was deleted during its restore: restore it again.")),
            false => Ok(()),
        }
    }

    fn skip_defects(&mut self, id: u64) -> Result<(), ApiError> {
        let restore = self.restore_with(id)?;
        let skipping = Restore { skips_defects: true, ..Restore::clone(&restore) };
        self.write_backup(vec![recorded(skipping)])
    }

    fn abort_restore(&mut self, abort: Abort) -> Result<(), ApiError> {
        let restore = self.restore_with(abort.restore)?;

        for id in self.loading_topics(restore.id) {
            // A head that stays has its objects purged, and only those of a copy are its own.
            let heads = self.image().tiers().of_topic(id).map(|(key, _)| *key);
            let heads = heads.filter(|_| restore.is_whole);
            let loads = self.backups().loads().range((id, 0)..=(id, i32::MAX));
            let mut records = vec![Record::RemoveTopic { id }];
            records.extend(heads.map(|key| Record::from(TierRecord::Head(key, None))));
            records.extend(loads.map(|(key, _)| Record::from(BackupRecord::Load(*key, None))));
            self.write_backup(records)?;
        }

        let aborted = Restore { failure: abort.failure, ..at_stage(&restore, Stage::Aborted) };
        let mut records = vec![recorded(aborted)];
        if restore.is_whole {
            // A lineage that the bucket has never had ends the heartbeats, so that the next restore
            // can take it.
            records.push(TierRecord::Owner(self.draw_topic_id().to_string().into()).into());
        }
        self.write_backup(records)
    }

    fn end_loads(&mut self, loaded: &Loaded) -> Result<(), ApiError> {
        for done in &loaded.partitions {
            let key = (uuid_of(&done.topic_id), done.partition);
            let leads = self.image().topics().partition(key.0, key.1).is_some_and(|p| {
                (p.leader, p.leader_epoch) == (Some(NodeId(loaded.broker_id)), done.leader_epoch)
            });
            let counts = leads || mutant(Mutant::RestoreUnfenced);
            if counts && self.backups().loads().contains_key(&key) {
                self.write_backup(vec![BackupRecord::Load(key, None).into()])?;
            }
        }
        Ok(())
    }
}
