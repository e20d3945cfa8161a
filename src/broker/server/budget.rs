//! The memory of responses. A few bytes of a request can name a resource whose description takes
//! megabytes, and can name it a million times.
//!
//! Such a response is built entry by entry through a [`Tally`], and entries past the budget become
//! errors. Encoded responses count until they are sent, so that clients that do not read cannot
//! multiply the limit. The first MiB of each response is free: exhausting the budget denies other
//! clients only their large responses. Responses that can wait for memory instead (`sched/memory`)
//! cause no such errors before they are built.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use bytes::Bytes;

use crate::{
    base::ErrorCode,
    config::ServerConfig,
    sched::memory::{Plan, RESPONSES, SMALL_BYTES},
    server::context::Caller,
    wire::{Chunk, api::metadata::MetadataRequest, fields::Field},
};

const KEY: &str = "vltava.response.memory.max.bytes";
const FREE_BYTES: usize = 1 << 20;
/// Later rejections in a response have only the code, as the messages would take memory too.
const MESSAGES_MAX: usize = 1000;

/// The error of an entry past the budget.
pub(super) const EXCEEDED: ErrorCode = ErrorCode::InvalidRequest;

/// Of the process, as memory is.
static USED_BYTES: AtomicUsize = AtomicUsize::new(0);

/// Bytes of the budget, returned when it is dropped.
#[derive(Default)]
struct Charge(usize);

impl Charge {
    /// Returns the use of all responses together.
    fn add(&mut self, bytes: usize) -> usize {
        self.0 += bytes;
        USED_BYTES.fetch_add(bytes, Relaxed) + bytes
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        if self.0 > 0 {
            USED_BYTES.fetch_sub(self.0, Relaxed);
        }
    }
}

/// The size of one response while it is built.
pub(super) struct Tally<'a> {
    settings: &'a ServerConfig,
    caller: &'a Caller,
    bytes: usize,
    charge: Charge,
    /// Read once the response is large.
    limit: Option<usize>,
    is_exceeded: bool,
    rejected: usize,
}

impl<'a> Tally<'a> {
    pub(super) fn new(settings: &'a ServerConfig, caller: &'a Caller) -> Self {
        let charge = Charge::default();
        Self { settings, caller, bytes: 0, charge, limit: None, is_exceeded: false, rejected: 0 }
    }

    /// Whether another entry may be built.
    ///
    /// # Errors
    /// The message for the entry, which gets [`EXCEEDED`].
    pub(super) fn admit(&mut self) -> Result<(), Option<String>> {
        if !self.is_exceeded {
            return Ok(());
        }
        if self.rejected == 0 {
            RESPONSES.note_rejection();
            tracing::warn!(
                host = %self.caller.host,
                "Rejected part of a request: large responses exceed {KEY}"
            );
        }
        self.rejected += 1;
        let message = || format!("The response exceeds {KEY}: request fewer resources at a time.");
        Err((self.rejected <= MESSAGES_MAX).then(message))
    }

    /// Counts an entry that was built.
    pub(super) fn count<T: Field>(&mut self, entry: T) -> T {
        let bytes = size_of::<T>() + entry.heap_bytes();
        self.bytes += bytes;
        if self.bytes > FREE_BYTES {
            let limit =
                *self.limit.get_or_insert_with(|| Plan::of(&self.settings.layers).responses);
            self.is_exceeded |= self.charge.add(bytes) > limit;
        }
        entry
    }

    /// An entry for each of `names`: by `build` within the budget, and then by `reject`.
    pub(super) fn entries<N, T: Field>(
        &mut self,
        names: impl IntoIterator<Item = N>,
        mut build: impl FnMut(N) -> T,
        reject: impl Fn(N, Option<String>) -> T,
    ) -> Vec<T> {
        let entry = |name| match self.admit() {
            Ok(()) => self.count(build(name)),
            Err(message) => reject(name, message),
        };
        names.into_iter().map(entry).collect()
    }
}

/// Each topic once, so that no response is larger than the cluster. An id overrides a name.
pub(super) fn distinct_topics(mut request: MetadataRequest) -> MetadataRequest {
    if let Some(topics) = request.topics.as_mut().filter(|topics| topics.len() > 1) {
        let mut seen = BTreeSet::new();
        topics
            .retain(|t| seen.insert((t.topic_id, t.name.clone().filter(|_| t.topic_id.is_zero()))));
    }
    request
}

/// Counts the large pieces of an encoded response until they are dropped.
pub(super) fn hold(chunks: &mut [Chunk]) {
    struct ChargedBytes(Bytes, #[expect(dead_code, reason = "held for its drop")] Charge);
    impl AsRef<[u8]> for ChargedBytes {
        fn as_ref(&self) -> &[u8] {
            &self.0
        }
    }
    for chunk in chunks {
        let Chunk::Bytes(bytes) = chunk else { continue };
        if bytes.len() > SMALL_BYTES {
            *bytes = RESPONSES.charge(bytes.len()).attach(std::mem::take(bytes));
        }
        if bytes.len() > FREE_BYTES {
            let mut charge = Charge::default();
            charge.add(bytes.len());
            *bytes = Bytes::from_owner(ChargedBytes(std::mem::take(bytes), charge));
        }
    }
}
