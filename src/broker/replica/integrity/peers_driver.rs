//! The other replicas of a partition, reached by VltavaScrub on the inter-broker listener.

use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

use super::scrub_driver::Scrubber;
use crate::{
    base::{ErrorCode, NodeId, Offset},
    log::integrity::{PeerRead, Peers},
    metadata::tiers::Head,
    net::{Memory, PeerClient, PeerConfig},
    replica::table::Slot,
    wire::{
        frame::{decode_response, encode_request},
        scrub::{ScrubRange, ScrubRequest, ScrubResponse, action},
    },
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A response has at least one batch, however large. Buffers grow with what arrives.
const RESPONSE_BYTES_MAX: usize = i32::MAX as usize;

/// The connections of one pass over the corrupt replicas. A broker that failed is not tried again in
/// it, so that its timeout is paid once.
pub(super) type Connections = BTreeMap<NodeId, Result<PeerClient, String>>;

/// Each read uses the current metadata. During a long repair, peers upload segments and delete their
/// local copies, and only a newer head of the bucket lists those.
pub(super) struct RemotePeers<'a> {
    scrubber: &'a Scrubber,
    slot: &'a Slot,
    brokers: Vec<NodeId>,
    connections: &'a mut Connections,
    failures: BTreeMap<NodeId, String>,
    bucket_failure: Option<String>,
}

impl<'a> RemotePeers<'a> {
    pub(super) fn new(
        scrubber: &'a Scrubber,
        slot: &'a Slot,
        connections: &'a mut Connections,
    ) -> Self {
        let (image, mut brokers) = ((scrubber.init.image)(), Vec::new());
        if let Some(p) = image.topics().partition(slot.topic_id, slot.partition) {
            brokers.extend(p.replicas.iter().filter(|id| **id != scrubber.init.table.node_id));
            brokers.sort_by_key(|id| (p.leader != Some(*id), !p.isr.contains(id)));
        }
        Self {
            scrubber,
            slot,
            brokers,
            connections,
            failures: BTreeMap::new(),
            bucket_failure: None,
        }
    }

    /// Whether every queried peer has responded.
    pub(super) fn have_all_responded(&self) -> bool {
        self.bucket_failure.is_none() && self.failures.is_empty()
    }

    /// Why records could not be fetched, and what to do.
    pub(super) fn explain(&self) -> String {
        if let Some(why) = &self.bucket_failure {
            return format!("waiting for tiered storage, which may have the records: {why}");
        }
        if !self.failures.is_empty() {
            let failures: Vec<_> =
                self.failures.iter().map(|(id, why)| format!("broker {id} ({why})")).collect();
            return format!("waiting for {}, which may have the records", failures.join(" and "));
        }
        format!(
            "no other replica has these records. Restore the file from a backup and run `vltava \
             scrub`, or discard them with `vltava scrub --bootstrap-server HOST:PORT --skip \
             --topic {} --partition {}`. After a restore from a copy of a running node, stop the \
             node and run `vltava storage accept-copy -c FILE`",
            self.slot.topic, self.slot.partition,
        )
    }

    fn call(
        &mut self,
        broker: NodeId,
        request: &ScrubRequest,
    ) -> Result<(PeerClient, ScrubResponse), String> {
        let opts = &self.scrubber.init.opts;
        let open = self.connections.remove(&broker).transpose()?;
        let image = (self.scrubber.init.image)();
        let registered = image.brokers().get(broker).filter(|b| !b.fenced);
        let endpoint =
            registered.and_then(|b| b.endpoint(&opts.listener)).ok_or("it is down")?.clone();
        let frame =
            encode_request(0, Some("replica-repair"), request, 0).map_err(|e| e.to_string())?;
        let config = PeerConfig {
            connect_timeout: CONNECT_TIMEOUT,
            request_timeout: opts.socket_timeout,
            frame_bytes_max: RESPONSE_BYTES_MAX,
            receive_buffer_bytes: opts.receive_buffer_bytes,
            memory: Arc::new(Memory::new(0, RESPONSE_BYTES_MAX)),
            credentials: opts.credentials.clone(),
            ..PeerConfig::new()
        };
        // As a task: timers panic if another thread polls them while the runtime shuts down.
        let task = self.scrubber.runtime.spawn(async move {
            let mut peer = match open {
                Some(peer) => peer,
                None => PeerClient::connect(&endpoint.host, endpoint.port, &config)
                    .await
                    .map_err(|e| e.to_string())?,
            };
            let frame = peer
                .call(frame)
                .await
                .map_err(|e| format!("{e}; its version may not support repair"))?;
            let (_, response) = decode_response(&frame, 0).map_err(|e| e.to_string())?;
            Ok((peer, response))
        });
        futures::executor::block_on(task).map_err(|e| e.to_string())?
    }

    fn head(&self) -> Option<Arc<Head>> {
        let image = (self.scrubber.init.image)();
        let head = image.tiers().heads().get(&(self.slot.topic_id, self.slot.partition));
        // A backup may be compacted differently, or be of a history that an election has ended.
        head.filter(|head| head.has_segments() && !head.is_backup).cloned()
    }

    fn read_bucket(&self, offsets: Range<Offset>) -> Result<PeerRead, String> {
        let tier = self.scrubber.init.table.tiered.tier.get();
        let tier = tier.ok_or("this broker has no vltava.remote.storage.url")?;
        let head = self.head().ok_or("the partition's remote segments have just been removed")?;
        let (tier, key) = (Arc::clone(tier), (self.slot.topic_id, self.slot.partition));
        let task = self
            .scrubber
            .runtime
            .spawn(async move { tier.read_for_repair(key, &head, offsets).await });
        futures::executor::block_on(task).map_err(|e| e.to_string())?.map_err(|e| e.to_string())
    }

    fn try_read(&mut self, broker: NodeId, offsets: Range<Offset>) -> Result<PeerRead, String> {
        let range = ScrubRange {
            topic_id: self.slot.topic_id,
            partition: self.slot.partition,
            from: offsets.start,
            to: offsets.end,
        };
        let request =
            ScrubRequest { action: action::READ, ranges: vec![range], ..ScrubRequest::default() };
        let (peer, mut response) = self.call(broker, &request).inspect_err(|why| {
            self.connections.insert(broker, Err(why.clone()));
        })?;
        self.connections.insert(broker, Ok(peer));
        let result = response.ranges.pop().ok_or_else(|| response.error_code.name())?;
        if result.error_code != ErrorCode::None {
            return Err(result
                .error_message
                .unwrap_or_else(|| result.error_code.name().to_owned()));
        }
        Ok(PeerRead {
            log_start: result.log_start,
            log_end: result.log_end,
            epochs: result.epochs.iter().map(|e| (e.epoch, e.start)).collect(),
            corrupt: result.corrupt.iter().map(|r| r.from..r.to).collect(),
            records: result.records,
            next: result.next,
        })
    }
}

impl Peers for RemotePeers<'_> {
    fn count(&self) -> usize {
        // The bucket is the last one.
        self.brokers.len() + usize::from(self.head().is_some())
    }

    fn read(&mut self, peer: usize, offsets: Range<Offset>) -> Option<PeerRead> {
        let Some(&broker) = self.brokers.get(peer) else {
            return self.read_bucket(offsets).map_err(|why| self.bucket_failure = Some(why)).ok();
        };
        self.try_read(broker, offsets).map_err(|why| self.failures.insert(broker, why)).ok()
    }
}
