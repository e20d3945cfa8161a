//! What remains to do after a switch: report records that still reach the source, and finish the
//! transactions of partitions that had no leader. Uses `admin`.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    NAMED,
    copier::{origins, partitions, pattern},
    named, plan, reads,
    remote::{Remote, SourceError},
    source,
    state::{self, SOURCE_ID, UNSEEN},
    transactions::Transactions,
    view::{Ends, Gap},
};
use crate::{
    admin::{
        Admin, AdminError,
        configs::Kind,
        partitions::{EARLIEST, TopicPartition, leaders},
    },
    base::ports::Clock as _,
    config::mirror::{CLIENT, LATE, Mirror, SOURCE, STAGE, TOPICS, UNFINISHED, WATCH},
    net::Credentials,
    os::OsClock,
};

/// How long the source is watched.
pub(super) const WATCH_MS: i64 = 24 * 60 * 60 * 1000;

/// Looks after a mirror that has ended.
#[derive(Debug)]
pub struct Watch {
    here: Admin,
    mirror: Mirror,
    source: Option<Remote>,
    /// The value of `SOURCE_ID`.
    pinned: Option<String>,
    is_finished: bool,
}

impl Watch {
    /// Gives this watch the value of `SOURCE_ID` for its next round.
    pub fn pin(&mut self, id: Option<String>) {
        self.pinned = id;
    }

    /// For the cluster that `servers` are of, which authenticates with `credentials`.
    ///
    /// # Errors
    /// One line: an address is invalid.
    pub fn new(mirror: &Mirror, servers: String, credentials: Credentials) -> Result<Self, String> {
        let here = source::here(servers, credentials).map_err(|e| e.to_string())?;
        Ok(Self { here, mirror: mirror.clone(), source: None, pinned: None, is_finished: false })
    }

    /// Does what is due, and returns what is new for the operator.
    ///
    /// # Errors
    /// One line: the next round tries again.
    pub async fn round(&mut self) -> Result<Vec<String>, String> {
        self.look().await.map_err(|e| e.to_string())
    }

    async fn look(&mut self) -> Result<Vec<String>, AdminError> {
        if !self.is_finished {
            self.is_finished = self.finish().await?;
        }
        let set = state::settings(&mut self.here).await?;
        let until = set.get(WATCH).and_then(|ms| ms.parse::<i64>().ok());
        let Some(until) = until.filter(|_| !set.contains_key(STAGE)) else { return Ok(Vec::new()) };
        if until <= OsClock::new().now().wall_ms {
            if set.contains_key(SOURCE) {
                state::change(
                    &mut self.here,
                    [SOURCE, SOURCE_ID, CLIENT, TOPICS, STAGE].map(|key| (key, None)),
                )
                .await?;
            }
            if self.is_finished {
                state::change(&mut self.here, [(WATCH, None)]).await?;
            }
            return Ok(Vec::new());
        }
        // A source that is switched off or replaced is the expected end of a migration.
        let Ok(Some(late)) = self.late().await else {
            return Ok(Vec::new());
        };
        if set.get(LATE) == Some(&late) {
            return Ok(Vec::new());
        }
        state::change(&mut self.here, [(LATE, Some(late.clone()))]).await?;
        Ok(vec![late])
    }

    /// Returns whether no copied transaction can be open any more.
    async fn finish(&mut self) -> Result<bool, AdminError> {
        let known = self.here.metadata(None).await?;
        let origins = origins(&mut self.here, &known, UNFINISHED).await?;
        let all = partitions(&known, &origins.keys().cloned().collect());
        let led: BTreeSet<_> = leaders(&known, &all).into_values().flatten().collect();
        let transactions = Transactions::of(&mut self.here, &origins, &led).await?;
        if transactions.has_open() {
            transactions.end(&mut self.here, Vec::new()).await?;
        }
        if led.len() < all.len() {
            return Ok(false);
        }
        let changes: Vec<_> =
            origins.into_keys().map(|name| (name, vec![(UNFINISHED.to_owned(), None)])).collect();
        self.here.alter_configs(Kind::Topic, changes).await?;
        Ok(true)
    }

    /// Describes the records that only the source has, if there are any.
    async fn late(&mut self) -> Result<Option<String>, SourceError> {
        let source = match &mut self.source {
            Some(source) => source,
            none => none.insert(Remote::new(source::client(&self.mirror)?.0)),
        };
        let mut source = source.view(self.pinned.as_deref()).await?;
        let pattern = pattern(&self.mirror.topics)?;
        let (there, known) = (source.metadata(), self.here.metadata(None).await?);
        let selected = plan::select(&there, &pattern)?;
        let sizes: BTreeMap<_, _> =
            known.topics.iter().map(|t| (t.topic_id, t.partitions.len())).collect();
        let (mut epochs, mut missing) = (BTreeMap::new(), BTreeSet::new());
        let mut offline = Vec::new();
        for topic in there.topics.iter().filter(|t| plan::is_copied(t, &selected)) {
            let size = sizes.get(&topic.topic_id).copied().unwrap_or(0);
            for p in &topic.partitions {
                let tp = TopicPartition::new(
                    topic.name.as_deref().unwrap_or_default(),
                    p.partition_index,
                );
                match usize::try_from(p.partition_index).is_ok_and(|index| index < size) {
                    _ if p.leader_id < 0 => offline.push(tp.to_string()),
                    true => _ = epochs.insert(tp, p.leader_epoch),
                    false => _ = missing.insert(tp),
                }
            }
        }
        // What was written here has leader epochs far above the source's.
        let mut copied = reads::epoch_ends(&mut self.here, &epochs).await?;
        let starts = reads::records_at(source.client(), &missing, EARLIEST).await?;
        copied.extend(starts.into_iter().map(|(tp, (offset, _))| (tp, offset)));

        // The way back ends with formatting the source, so its list has to say what it lacks.
        let mut gaps = Vec::new();
        if !offline.is_empty() {
            let text = format!("partitions without a leader at the source: {}", named(&offline));
            gaps.push(Gap::Failure(text));
        }
        let Ends { high_watermarks: mut ends, log_ends } =
            source.ends(&copied.keys().cloned().collect()).await?.accept(&mut gaps);
        ends.extend(log_ends);
        let late = ends.iter().filter_map(|(tp, end)| {
            Some((tp, *copied.get(tp).filter(|from| (0..*end).contains(*from))?, *end))
        });
        let (counts, places): (Vec<i64>, Vec<String>) =
            late.map(|(tp, from, end)| (end - from, format!("{tp} from offset {from}"))).unzip();
        Ok((!places.is_empty()).then(|| {
            let first = format!(
                "the source {} has {} records that this cluster lacks, in {}: point their \
                 producers here, and produce those records again",
                self.mirror.source,
                counts.iter().sum::<i64>(),
                named(&places)
            );
            // The way back needs every offset.
            let rest = places.chunks(NAMED).skip(1).map(|more| format!("also: {}", named(more)));
            let unseen = gaps
                .iter()
                .map(|(Gap::Failure(why) | Gap::Unchecked(why))| format!("{UNSEEN}{why}"));
            state::report([first].into_iter().chain(rest).chain(unseen))
        }))
    }
}
