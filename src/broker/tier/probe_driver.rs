//! What `vltava doctor` has a broker try in its bucket.

use bytes::Bytes;

use super::Tier;
use crate::{
    config::tier::{ENCRYPTION_KEY, URL},
    net::bucket::StoreError,
    record::batch::crc32c,
};

const PROBES: &str = "vltava/probe";
/// Nonces share so many names, so that none has to be deleted.
const NONCE_NAMES: u32 = 64;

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

    /// Checks the store's conditional writes, and writes `nonce` for the other brokers. Returns
    /// notes about the store.
    pub(crate) async fn write_nonce(&self, nonce: &str) -> Result<Vec<String>, StoreError> {
        self.put_sealed(&nonce_name(nonce), &nonce.to_owned()).await?;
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
