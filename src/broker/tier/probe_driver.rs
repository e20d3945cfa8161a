//! What `vltava doctor` has a broker try in its bucket.

use bytes::Bytes;

use super::{
    Tier,
    names::{LOG, PartitionPrefix},
};
use crate::{
    config::tier::{ENCRYPTION_KEY, URL},
    metadata::tiers::Tiers,
    net::bucket::StoreError,
    record::batch::crc32c,
};

const PROBES: &str = "vltava/probe";
/// Nonces share so many names, so that none has to be deleted.
const NONCE_NAMES: u32 = 64;
/// The partitions whose oldest segments are probed.
const SAMPLES: usize = 8;

fn nonce_name(nonce: &str) -> String {
    format!("{PROBES}/shared-{}", crc32c(nonce.as_bytes()) % NONCE_NAMES)
}

impl Tier {
    /// Writes, lists, reads and deletes an object.
    ///
    /// # Errors
    /// What did not work.
    pub async fn probe(&self) -> Result<(), StoreError> {
        let id = self.entropy.uuid().to_string();
        let (name, content) = (format!("{PROBES}/{id}"), Bytes::from(id.clone()));
        self.store.put(&name, content.clone()).await?;
        let listed = self.store.list(PROBES, &|other| other == id).await;
        let read = self.store.get(&name, None).await;
        self.store.delete(vec![name.clone()]).await?;
        match (listed?.is_empty(), read? == content) {
            (false, true) => Ok(()),
            _ => Err(self.corrupt(&name, "it is not listed or read as it was just written")),
        }
    }

    /// Fails if the store does not serve the object, as when it is archived. One that is missing is
    /// for a listing to report: it may just have expired.
    pub(crate) async fn probe_object(&self, name: &str) -> Result<(), StoreError> {
        match self.store.get(name, Some(0..1)).await {
            Err(failed) if failed.is_request_failure() => Err(failed),
            _ => Ok(()),
        }
    }

    /// Probes the oldest segments of `tiers`, which a lifecycle rule archives first.
    pub(crate) async fn probe_segments(&self, tiers: &Tiers) -> Result<(), StoreError> {
        let mut heads: Vec<_> = tiers.heads().iter().collect();
        heads.retain(|(_, head)| head.has_segments() && head.gone_ms == 0);
        heads.sort_by_key(|(_, head)| head.first.map(|first| first.newest_ms));
        heads.truncate(SAMPLES);

        for (key, head) in heads {
            let prefix = PartitionPrefix::of(*key, head);
            let segments = match self.segments_of(&prefix, head, head.start).await {
                Err(failed) if failed.is_request_failure() => return Err(failed),
                listed => listed.unwrap_or_default(),
            };
            if let Some(oldest) = segments.first() {
                self.probe_object(&prefix.object(oldest, LOG)).await?;
            }
        }
        Ok(())
    }

    /// Checks the store's conditional writes, and writes `nonce` for the other brokers. Returns
    /// notes about the store.
    pub(crate) async fn write_nonce(&self, nonce: &str) -> Result<Vec<String>, StoreError> {
        self.put_sealed(&nonce_name(nonce), &nonce.to_owned()).await?;
        self.examine_store().await
    }

    /// Returns notes about the store: whether it keeps the versions of deleted objects.
    pub(crate) async fn examine_store(&self) -> Result<Vec<String>, StoreError> {
        self.store.examine(&format!("{PROBES}/{}", self.entropy.uuid())).await
    }

    /// What is wrong, if this broker cannot read the `nonce` that another has just written.
    pub(crate) async fn nonce_problem(&self, nonce: &str) -> Result<Option<String>, StoreError> {
        let name = nonce_name(nonce);
        let other_store = format!(
            "it does not see what another broker has just written to {}: give all the same {URL} \
             and endpoint, or mount the same directory",
            self.store.url("")
        );
        let content = match self.store.get(&name, None).await {
            Err(StoreError::Missing(_)) => return Ok(Some(other_store)),
            content => content?,
        };
        Ok(match self.unseal::<String>(&name, &content) {
            Ok(read) => (read != nonce).then_some(other_store),
            Err(_) => Some(format!(
                "it cannot decrypt what another broker has just written, so a restore would lack \
                 offsets or metadata: give all the same {ENCRYPTION_KEY}"
            )),
        })
    }
}
