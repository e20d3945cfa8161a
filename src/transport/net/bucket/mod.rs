//! The port to object storage. Names are relative to the configured prefix.

mod causes;
mod cloud;
mod connect;
mod directory;
mod environment;
mod federation;
mod progress;
mod read_only;
mod responses;
mod staged;

use std::{collections::BTreeMap, fmt, ops::Range};

use bytes::Bytes;
use futures::future::BoxFuture;

pub use self::{cloud::UPLOAD_BYTES_MAX, connect::open};

/// Why a request did not succeed, by what the caller can do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// There is no such object.
    #[error("{0} does not exist")]
    Missing(String),
    /// The object is not what was written. Another attempt reads the same.
    #[error("{0} is corrupt: {1}")]
    Corrupt(String, String),
    /// The object's storage class cannot be read at once. Another attempt fails the same way.
    #[error("request for {0} failed: {1}")]
    Archived(String, String),
    /// Another attempt may succeed. A write may have taken place all the same, or may still.
    #[error("request for {0} failed: {1}")]
    Failed(String, String),
}

impl StoreError {
    /// Whether the request itself failed, so that the object may well be intact.
    #[must_use]
    pub fn is_request_failure(&self) -> bool {
        match self {
            Self::Archived(..) | Self::Failed(..) => true,
            Self::Missing(_) | Self::Corrupt(..) => false,
        }
    }

    fn lost_piece(url: &str) -> Self {
        Self::Failed(url.to_owned(), "an earlier write of the upload failed".to_owned())
    }
}

/// A request.
pub type Call<'a, T> = BoxFuture<'a, Result<T, StoreError>>;

/// A bucket.
pub trait Store: fmt::Debug + Send + Sync {
    /// The URL of an object, for messages.
    fn url(&self, name: &str) -> String;

    /// Exactly `range` of an object, or all of it. A shorter object is corrupt.
    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>) -> Call<'a, Bytes>;

    /// Writes an object, all or nothing. After `Ok` it has this content.
    fn put<'a>(&'a self, name: &'a str, content: Bytes) -> Call<'a, ()>;

    /// As [`Store::put`], unless the object exists: then nothing happens. After `Ok` it exists,
    /// but may have another writer's content.
    fn create<'a>(&'a self, name: &'a str, content: Bytes) -> Call<'a, ()>;

    /// Begins an object that is written piece by piece.
    fn upload<'a>(&'a self, name: &'a str) -> Call<'a, Box<dyn Upload>>;

    /// The objects below `prefix` whose names `wanted` accepts, without the prefix, with their
    /// sizes.
    fn sizes<'a>(
        &'a self,
        prefix: &'a str,
        wanted: &'a (dyn Fn(&str) -> bool + Sync),
    ) -> Call<'a, BTreeMap<String, u64>>;

    /// The names of [`Self::sizes`], in order.
    fn list<'a>(
        &'a self,
        prefix: &'a str,
        wanted: &'a (dyn Fn(&str) -> bool + Sync),
    ) -> Call<'a, Vec<String>> {
        Box::pin(async move { Ok(self.sizes(prefix, wanted).await?.into_keys().collect()) })
    }

    /// Deletes objects. One that does not exist is no error.
    fn delete(&self, names: Vec<String>) -> Call<'_, ()>;

    /// Checks with the scratch object `name`, which it deletes again, that [`Self::create`] works
    /// and does not overwrite. Returns notes for `doctor`.
    fn examine<'a>(&'a self, name: &'a str) -> Call<'a, Vec<String>> {
        let _ = name;
        Box::pin(async { Ok(Vec::new()) })
    }

    /// The longest part of a name between slashes.
    fn name_part_bytes_max(&self) -> usize {
        usize::MAX
    }
}

/// An object that does not exist until it is finished.
pub trait Upload: Send {
    /// Appends to it.
    fn write(&mut self, piece: Bytes) -> Call<'_, ()>;

    /// Completes it. After `Ok` the object has every piece.
    fn finish(self: Box<Self>) -> Call<'static, ()>;

    /// Frees what the service keeps of it, as far as possible.
    fn abort(self: Box<Self>) -> BoxFuture<'static, ()>;
}
