//! A leader's uploads for one point, in three passes: a piece of every partition that has new
//! records, then what backlogs remain, and then maintenance. So neither a backlog nor a merge makes
//! another partition late. `chain` decides, and `progress` keeps the results.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

use bytes::Bytes;
use futures::{StreamExt as _, stream};

use super::{
    Bucket, Service,
    chain::{self, ChainOptions, Fit, Found, Maintenance, Noted, Shape},
    names,
    point::Point,
    progress::Entry,
};
use crate::{
    base::{Mono, Mutant, Offset, mutant},
    metadata::tiers::Key,
    net::bucket::StoreError,
    pb::backup::{Chain, Hash, Leadership, Link, Page, Partition, Tip, Upload, Uploaded},
    record::batch::{batches, check_crc},
    replica::backup::AccessError,
};

/// Partitions that are uploaded at a time. Each has a piece in memory.
const CONCURRENCY: usize = 4;

#[derive(Debug, thiserror::Error)]
enum UploadError {
    #[error(transparent)]
    Log(#[from] AccessError),
    #[error("the batch after offset {0} is corrupt or out of order: run `vltava scrub`")]
    Corrupt(Offset),
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Verified batches of a log.
#[derive(Debug)]
struct Run {
    content: Bytes,
    hash: Hash,
    /// The offsets that they cover. Compaction may have left none of them.
    offsets: Range<Offset>,
    /// The first batch's.
    base: Option<Offset>,
    tip: Option<Tip>,
    max_timestamp: i64,
}

impl Run {
    /// `content` was read for `offsets`, and is all of them if it is shorter than `bytes_min`.
    fn parse(content: Vec<u8>, offsets: Range<Offset>, bytes_min: usize) -> Result<Self, Offset> {
        let mut run = Self {
            content: Bytes::new(),
            hash: names::hash(&content),
            offsets: offsets.start..offsets.start,
            base: None,
            tip: None,
            max_timestamp: -1,
        };
        for batch in batches(&content) {
            let next = run.offsets.end;
            let (header, bytes) = batch.map_err(|_| next)?;
            check_crc(&header, bytes).map_err(|_| next)?;
            let follows = run.base.is_none() || header.base_offset >= next;
            if !follows || !(next..offsets.end).contains(&header.last_offset()) {
                return Err(next);
            }

            let (base, epoch) = (header.base_offset, header.partition_leader_epoch);
            run.base = run.base.or(Some(base));
            run.tip = Some(Tip { base, epoch, crc: header.crc });
            run.max_timestamp = run.max_timestamp.max(header.max_timestamp);
            run.offsets.end = header.next_offset();
        }
        if content.len() < bytes_min {
            run.offsets.end = offsets.end;
        }
        Ok(Self { content: content.into(), ..run })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Pass {
    First,
    Backlog,
    Maintenance,
}

/// See the file's header.
#[derive(Debug)]
pub(super) struct Uploader {
    round: u64,
    parent: Option<Arc<Point>>,
    noted: Arc<BTreeMap<Key, Noted>>,
    /// Those of `noted` that belong in the point, in upload order.
    keys: Vec<Key>,
    defective: BTreeSet<Key>,
    upload: Upload,
    opts: ChainOptions,
    /// No piece begins later.
    until: Mono,
}

pub(super) fn keys_of(all: &[Leadership]) -> BTreeSet<Key> {
    all.iter().map(|one| names::key(&one.topic_id, one.partition)).collect()
}

impl Uploader {
    pub(super) fn new(
        service: &Service,
        round: u64,
        (number, parent): (u64, Option<Arc<Point>>),
        noted: Arc<BTreeMap<Key, Noted>>,
        upload: Upload,
    ) -> Self {
        service.progress.lock().begin(number, parent.as_ref().map(|parent| parent.hash));

        let skipped = keys_of(&upload.skipped);
        let mut keys: Vec<_> = noted.keys().copied().filter(|key| !skipped.contains(key)).collect();
        // Those that are up to date stay so. Of the others, the oldest comes first.
        keys.sort_by_cached_key(|key| {
            let entry = parent.as_ref().and_then(|parent| parent.partition(*key));
            entry.filter(|entry| entry.is_behind).map(|entry| std::cmp::Reverse(entry.behind_ms))
        });

        let limits = service.host.settings().limits;
        let key_id = service.tier.rotation_key_id();
        Self {
            round,
            parent,
            noted,
            keys,
            defective: keys_of(&upload.defective),
            opts: ChainOptions { number, erase_before_ms: upload.erase_before_ms, limits, key_id },
            until: service.now().mono.after_ms(upload.window_ms),
            upload,
        }
    }

    pub(super) async fn run(&self, service: &Service) {
        for pass in [Pass::First, Pass::Backlog, Pass::Maintenance] {
            if pass == Pass::Maintenance && !self.upload.tidies {
                break;
            }
            let upload_one = |key: Key| async move {
                let Some(log) = self.noted.get(&key) else { return };
                let work = Work { uploader: self, service, key, log };
                if let Err(error) = Box::pin(work.run_pass(pass)).await {
                    let name = service.name_of(key);
                    service.progress.lock().fail(format!("{name}: {error}"));
                }
            };
            stream::iter(self.keys.clone()).for_each_concurrent(CONCURRENCY, upload_one).await;

            if let Err(error) = self.store_pack(service, 1).await {
                service.progress.lock().fail(error.to_string());
            }
        }
    }

    /// Uploads the open pack, if it has at least `bytes`.
    async fn store_pack(&self, service: &Service, bytes: u64) -> Result<(), StoreError> {
        let Some(pack) = service.progress.lock().close_pack(bytes) else { return Ok(()) };
        let length = pack.content.len() as u64;
        Bucket(&service.tier).put((self.opts.number, pack.id), pack.content.into()).await?;

        let mut progress = service.progress.lock();
        progress.pack_stored(pack.id);
        progress.bytes += length;
        Ok(())
    }

    /// The entries whose objects are all in the bucket.
    pub(super) fn report(&self, service: &Service) -> Uploaded {
        let progress = service.progress.lock();
        let entry = |key: &Key| {
            let (Entry { partition, round }, log) = (progress.stored(*key)?, self.noted.get(key)?);
            let end = partition.chain.as_ref().map(|chain| chain.end);
            let is_current =
                *round == self.round && !partition.is_stale && end == Some(log.target());
            Some(Partition {
                is_behind: !is_current || log.end.has_uncommitted || log.lacks_acked(),
                ..partition.clone()
            })
        };
        Uploaded {
            is_running: false,
            partitions: self.keys.iter().filter_map(entry).collect(),
            problems: progress.problems.clone(),
            bytes: progress.bytes,
        }
    }
}

/// The uploads of one partition.
struct Work<'a> {
    uploader: &'a Uploader,
    service: &'a Service,
    key: Key,
    log: &'a Noted,
}

impl Work<'_> {
    fn is_late(&self) -> bool {
        self.uploader.until <= self.service.now().mono
    }

    fn save(&self, partition: &Partition) {
        let entry = Entry { partition: partition.clone(), round: self.uploader.round };
        self.service.progress.lock().update(entry);
    }

    async fn run_pass(&self, pass: Pass) -> Result<(), UploadError> {
        let stored = self.service.progress.lock().stored(self.key).cloned();
        let mut entry = match stored {
            Some(stored) if stored.round == self.uploader.round => stored.partition,
            // Its pack has failed, or its log. The next round tries again.
            _ if pass != Pass::First => return Ok(()),
            stored => self.resume(stored.map(|stored| stored.partition)).await?,
        };

        match pass {
            Pass::First => {
                self.save(&entry);
                if self.log.end.has_uncommitted {
                    self.service.progress.lock().fail(format!(
                        "{} is below min.insync.replicas, so its newest records are not committed",
                        self.service.name_of(self.key)
                    ));
                } else if self.log.lacks_acked() && self.log.start.is_settled {
                    self.service.progress.lock().fail(format!(
                        "{} has acknowledged records that its followers have not fetched in time",
                        self.service.name_of(self.key)
                    ));
                }
                self.extend(&mut entry).await.map(drop)
            }
            Pass::Backlog => {
                while self.extend(&mut entry).await? {}
                Ok(())
            }
            Pass::Maintenance => {
                while !entry.is_stale && !self.is_late() && self.tidy(&mut entry).await? {
                    self.save(&entry);
                }
                Ok(())
            }
        }
    }

    /// What the log has where `chain` ends.
    async fn find(&self, chain: &Chain) -> Result<Found, UploadError> {
        let Some(tip) = chain::tip_to_find(chain, self.log) else { return Ok(Found::default()) };
        let from = tip.base.max(self.log.start.floor());

        let (table, key) = (Arc::clone(&self.service.table), self.key);
        let (epoch, log_end) = (self.log.author.leader_epoch, self.log.end.log_end);
        let read = move || {
            let content = table.read_for_backup(key, epoch, from..log_end, 1)?;
            let header = batches(&content).map_while(Result::ok).next().map(|(header, _)| header);
            let batch = header.map(|h| Tip {
                base: h.base_offset,
                epoch: h.partition_leader_epoch,
                crc: h.crc,
            });
            let shape = header.filter(|h| h.base_offset <= from).as_ref().map(Shape::of);
            let epoch = table.with_partition(key, |p, now| p.log.epoch_at(from, now))??;
            Ok::<_, AccessError>(Found { batch, epoch, shape })
        };
        Ok(self.service.tier.offload(read).await?)
    }

    /// The partition's entry, as far as the log still bears it out.
    async fn resume(&self, stored: Option<Partition>) -> Result<Partition, UploadError> {
        let Uploader { parent, upload, opts, defective, .. } = self.uploader;
        let is_inherited = stored.is_none();
        let old = stored.or_else(|| parent.as_ref()?.partition(self.key).cloned());
        let mut entry = old.unwrap_or_default();
        entry.topic_id = names::id_bytes(self.key.0);
        entry.index = self.key.1;

        // A stale chain is compared too: the log can lose its records before it is replaced.
        let was_stale = entry.is_stale;
        let fit = match &entry.chain {
            Some(chain) => chain::fit(chain, self.log, self.find(chain).await?),
            None => Fit::Outdated,
        };
        let is_defective = is_inherited && defective.contains(&self.key);
        entry.is_stale = was_stale || fit != Fit::Continues || is_defective;

        let has_records = entry.chain.as_ref().is_some_and(|chain| !chain.links.is_empty());
        if entry.is_stale && upload.is_new_timeline && is_inherited {
            // It is of the cluster that this one was restored from.
            let Partition { topic_id, index, .. } = entry;
            entry = Partition { topic_id, index, is_stale: true, ..Partition::default() };
        } else if fit == Fit::Forked && has_records {
            // Each point has those records until the chain is replaced.
            let is_known =
                was_stale && entry.forked_after > 0 && entry.forked_after + 2 >= opts.number;
            entry.forked_after = opts.number - 1;
            if !is_known {
                tracing::error!(
                    partition = %self.service.name_of(self.key),
                    "The log lacks records that restore point {} has, as after an unclean election \
                     or the loss of a disk. Later points have the log as it is now",
                    entry.forked_after
                );
            }
        }

        if let Some(chain) = entry.chain.as_mut().filter(|_| !entry.is_stale) {
            chain::adopt(chain, self.log, upload.clock_ms);
            chain::set_start(&mut entry, self.log);
        }
        if let Some(mut next) = entry.next.take().filter(|_| !is_defective) {
            let found = self.find(&next).await?;
            if chain::may_resume(&next, self.log, found, opts.erase_before_ms) {
                chain::adopt(&mut next, self.log, upload.clock_ms);
                entry.next = Some(next);
            }
        }
        if entry.is_stale && entry.next.is_none() {
            entry.next = Some(self.begin_replacement().await?);
        }
        chain::promote(&mut entry, self.log);
        Ok(entry)
    }

    async fn begin_replacement(&self) -> Result<Chain, UploadError> {
        let mut next = chain::begin(self.log, self.uploader.upload.clock_ms);
        if next.end < self.log.target() {
            let (table, key) = (Arc::clone(&self.service.table), self.key);
            let stop = move || {
                table.with_partition(key, |partition, _| {
                    partition.stop_compaction();
                    partition.backup_end()
                })
            };
            let end = self.service.tier.offload(stop).await?;
            next.cleaned = end.cleaned;
            next.is_compacted |= end.is_compacted;
        }
        Ok(next)
    }

    async fn read(&self, offsets: Range<Offset>, bytes_min: u64) -> Result<Run, UploadError> {
        let (table, key) = (Arc::clone(&self.service.table), self.key);
        let epoch = self.log.author.leader_epoch;
        let bytes_min = usize::try_from(bytes_min).unwrap_or(usize::MAX);
        let read = move || {
            let content = table.read_for_backup(key, epoch, offsets.clone(), bytes_min)?;
            Run::parse(content, offsets, bytes_min).map_err(UploadError::Corrupt)
        };
        self.service.tier.offload(read).await
    }

    /// Makes `run` a piece.
    async fn store(&self, run: &Run, may_pack: bool) -> Result<Link, StoreError> {
        let ChainOptions { number, limits, .. } = self.uploader.opts;
        let length = run.content.len() as u64;
        let link = Link {
            number,
            id: self.service.tier.entropy.u64(),
            length,
            hash: Some(run.hash),
            from: run.offsets.start,
            end: run.offsets.end,
            written_ms: self.uploader.upload.clock_ms,
            ..Link::default()
        };

        if may_pack && length < limits.small_bytes {
            // Before, so that the entry that names this piece is staged before its pack leaves.
            self.uploader.store_pack(self.service, limits.piece_bytes).await?;
            let (id, position) = self.service.progress.lock().pack(&run.content, link.id);
            return Ok(Link { id, position, is_packed: true, ..link });
        }
        Bucket(&self.service.tier).put(names::object_of(&link), run.content.clone()).await?;
        self.service.progress.lock().bytes += length;
        Ok(link)
    }

    /// Adds a piece to `chain`, unless it has reached the cut. Returns whether it has.
    async fn append(&self, chain: &mut Chain) -> Result<bool, UploadError> {
        let offsets = chain.end..self.log.target();
        if offsets.is_empty() || self.is_late() {
            return Ok(false);
        }
        let run = self.read(offsets, self.uploader.opts.limits.piece_bytes).await?;
        if !chain.links.is_empty() && run.base.is_some_and(|base| base < chain.end) {
            return Err(UploadError::Corrupt(chain.end));
        }

        if !run.content.is_empty() {
            chain.links.push(self.store(&run, true).await?);
            chain.tip = run.tip;
            chain.max_timestamp = chain.max_timestamp.max(run.max_timestamp);
        }
        chain.end = run.offsets.end;
        Ok(true)
    }

    /// Adds a piece to what a restore is to read. Returns whether there was one.
    async fn extend(&self, entry: &mut Partition) -> Result<bool, UploadError> {
        let chain = if entry.is_stale { &mut entry.next } else { &mut entry.chain };
        let Some(chain) = chain else { return Ok(false) };
        if !self.append(chain).await? {
            return Ok(false);
        }
        chain::promote(entry, self.log);
        self.save(entry);
        Ok(true)
    }

    /// Takes one maintenance step. Returns whether there was one.
    async fn tidy(&self, entry: &mut Partition) -> Result<bool, UploadError> {
        if let Some(next) = &mut entry.next {
            let has_grown = self.append(next).await?;
            chain::promote(entry, self.log);
            return Ok(has_grown || entry.next.is_none());
        }
        let Some(chain) = entry.chain.as_mut().filter(|c| c.end == self.log.target()) else {
            return Ok(false);
        };
        let Some(step) = chain::next_maintenance(chain, self.log, self.uploader.opts) else {
            return Ok(false);
        };

        let floor = self.log.start.floor();
        let (range, links) = match step {
            Maintenance::Replace => {
                entry.next = Some(self.begin_replacement().await?);
                return Ok(true);
            }
            Maintenance::Unfold => (0..1, Bucket(&self.service.tier).page(&chain.links[0]).await?),
            Maintenance::Trim => {
                let old = chain.links[0];
                let run = self.read(floor..old.end, u64::MAX).await?;
                let mut links = Vec::new();
                if !run.content.is_empty() {
                    links.push(Link { level: old.level, ..self.store(&run, old.is_packed).await? });
                }
                (0..1, links)
            }
            Maintenance::Merge { links, level, may_pack } => {
                (links.clone(), self.merge(&chain.links[links], level, may_pack).await?)
            }
            Maintenance::Fold(links) => {
                (links.clone(), vec![self.fold(&chain.links[links]).await?])
            }
            Maintenance::Reencrypt(at) => {
                let pieces = Bucket(&self.service.tier).page(&chain.links[at]).await?;
                (at..at + 1, vec![self.fold(&pieces).await?])
            }
        };
        chain.links.splice(range, links);
        chain::adopt(chain, self.log, self.uploader.upload.clock_ms);
        Ok(true)
    }

    /// The links that take the place of `old`.
    async fn merge(
        &self,
        old: &[Link],
        level: u32,
        may_pack: bool,
    ) -> Result<Vec<Link>, UploadError> {
        let offsets = old[0].from..old[old.len() - 1].end;
        let length: u64 = old.iter().map(|link| link.length).sum();
        // One byte more, so that a log with more than these pieces is not read to its end.
        let run = self.read(offsets, length + 1).await?;

        let (content, pieces) = (run.content.clone(), old.to_vec());
        let is_same = move || {
            let mut rest = &content[..];
            let has = |link: &Link| {
                let piece = rest.split_off(..usize::try_from(link.length).unwrap_or(usize::MAX));
                piece.is_some_and(|piece| Some(names::hash(piece)) == link.hash)
            };
            pieces.iter().all(has) && rest.is_empty()
        };
        let is_unchecked = mutant(Mutant::MergeUnchecked) && !run.content.is_empty();
        if is_unchecked || self.service.tier.offload(is_same).await {
            return Ok(vec![Link { level, ..self.store(&run, may_pack).await? }]);
        }
        // Compaction may have removed a tombstone whose key an earlier piece still has.
        Ok(old.iter().map(|link| Link { is_final: true, ..*link }).collect())
    }

    async fn fold(&self, pieces: &[Link]) -> Result<Link, StoreError> {
        let bucket = Bucket(&self.service.tier);
        let id = (self.uploader.opts.number, self.service.tier.entropy.u64());
        let content = bucket.sealed(id, &Page { links: pieces.to_vec() })?;
        let link = Link {
            number: id.0,
            id: id.1,
            length: content.len() as u64,
            hash: Some(names::hash(&content)),
            from: pieces[0].from,
            end: pieces[pieces.len() - 1].end,
            written_ms: pieces.iter().map(|piece| piece.written_ms).min().unwrap_or(0),
            paged_bytes: pieces.iter().map(|piece| piece.length).sum(),
            key_id: self.uploader.opts.key_id,
            ..Link::default()
        };
        bucket.put(id, content).await.map(|()| link)
    }
}
