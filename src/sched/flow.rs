//! A connection as the scheduler sees it. Its task finds it by [`Flow::current`], so that code at
//! any depth queues and is accounted in the name of the right client.
//!
//! A principal has an equal share for each [`Class`] of connection that it keeps busy, so its
//! producers, consumers and group requests do not compete with each other.

use std::{
    cell::RefCell,
    hash::{BuildHasher as _, RandomState},
    sync::{
        Arc, LazyLock,
        atomic::{AtomicU8, AtomicU32, AtomicU64, Ordering::Relaxed},
    },
};

use super::{
    fair::Owner,
    memory::{Claim, Piece},
};
use crate::base::{Principal, blocking::Mutex};

/// Longer client ids are truncated, which bounds the tables of usage.
const CLIENT_ID_BYTES_MAX: usize = 128;

/// What a first job counts for: about a TLS signature.
const FIRST_JOB_NANOS: u64 = 2_000_000;

static NEXT_ID: AtomicU64 = AtomicU64::new(1);
/// Keyed, so that nobody can choose a name that shares another principal's group.
static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);

thread_local! {
    static CURRENT: RefCell<Option<Arc<Flow>>> = const { RefCell::new(None) };
}

/// What a connection is used for, judged by its last request: the next one is not read yet when it
/// queues. Clients and brokers have a connection of its own for each class.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Class {
    /// Producers, metadata and administration. Each other class has a share beside this one.
    Bulk,
    /// Consumers. With the share of one connection among a thousand producers, one would lag.
    Consumption,
    /// Groups.
    Coordination,
    /// What another broker sends for all its clients, and its probes.
    InterBroker,
    /// A TLS handshake whose signature is made. It would be wasted if the client gave up now.
    Handshake,
    /// A follower. It never queues: there are few, and all producers wait for them.
    Replication,
}

/// Who uses a connection.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Client {
    /// `None` before authentication.
    pub principal: Option<Principal>,
    /// `client.id`, possibly truncated. The client chooses it, so it is untrusted text.
    pub id: Arc<str>,
}

/// What becomes of a request in progress if its client disconnects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnClose {
    /// It is dropped.
    Cancel,
    /// It is completed, because the client expects no response: `acks=0`.
    Finish,
}

/// One connection. Only its own task changes it, apart from `job_nanos`.
#[derive(Debug)]
pub struct Flow {
    pub(super) id: u64,
    client: Mutex<Client>,
    principal_hash: AtomicU64,
    class: AtomicU8,
    /// Dispatched since its last time slice ended.
    pub(super) requests: AtomicU32,
    /// The live [`Mute`]s, by their [`OnClose`].
    mutes: [AtomicU32; 2],
    /// The memory of the request that is being dispatched.
    request_memory: Mutex<Option<Claim>>,
    /// The first piece of a response that had to wait for memory.
    pub(super) piece: Mutex<Piece>,
    /// Orders its requests that wait for a congested lock.
    pub(super) line: tokio::sync::Mutex<()>,
    /// How long its last job in a pool took.
    pub(super) job_nanos: AtomicU64,
}

impl Flow {
    /// The flow of a new connection.
    #[must_use]
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            id: NEXT_ID.fetch_add(1, Relaxed),
            client: Mutex::default(),
            principal_hash: AtomicU64::new(HASHER.hash_one(())),
            class: AtomicU8::new(Class::Bulk as u8),
            requests: AtomicU32::new(0),
            mutes: Default::default(),
            request_memory: Mutex::default(),
            piece: Mutex::default(),
            line: tokio::sync::Mutex::default(),
            job_nanos: AtomicU64::new(FIRST_JOB_NANOS),
        })
    }

    /// The flow that this thread works for; `None` for the node's own work.
    #[must_use]
    pub fn current() -> Option<Arc<Self>> {
        CURRENT.with_borrow(Clone::clone)
    }

    /// Runs `work` for `flow`.
    pub(super) fn scope<T>(flow: Option<Arc<Self>>, work: impl FnOnce() -> T) -> T {
        let outer = CURRENT.replace(flow);
        let result = work();
        CURRENT.set(outer);
        result
    }

    /// Sets who uses it.
    pub fn identify(&self, principal: &Principal, client_id: &str) {
        let id = client_id[..client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX)].into();
        *self.client.lock() = Client { principal: Some(principal.clone()), id };
        self.principal_hash.store(HASHER.hash_one(principal), Relaxed);
    }

    pub fn client(&self) -> Client {
        self.client.lock().clone()
    }

    /// Sets what it is used for.
    pub fn set_class(&self, class: Class) {
        if self.class.load(Relaxed) != class as u8 {
            self.class.store(class as u8, Relaxed);
            // The new class does not pay for the last job of the old one.
            self.job_nanos.store(0, Relaxed);
        }
    }

    pub fn is_replication(&self) -> bool {
        self.class.load(Relaxed) == Class::Replication as u8
    }

    pub(super) fn owner(&self) -> Owner {
        let group = self.principal_hash.load(Relaxed) ^ u64::from(self.class.load(Relaxed));
        Owner { group, flow: self.id }
    }

    pub fn count_request(&self) {
        self.requests.fetch_add(1, Relaxed);
    }

    /// `None` unless it is muted.
    pub fn muted(&self) -> Option<OnClose> {
        let is_live = |kind: &OnClose| self.mutes[*kind as usize].load(Relaxed) > 0;
        [OnClose::Finish, OnClose::Cancel].into_iter().find(is_live)
    }

    pub fn offer_request_memory(&self, claim: Claim) {
        *self.request_memory.lock() = Some(claim);
    }

    /// The memory of the request that is being dispatched, for a handler that frees it before it
    /// responds. Otherwise the connection holds it until then.
    pub fn take_request_memory(&self) -> Option<Claim> {
        self.request_memory.lock().take()
    }
}

/// While it lives, its connection dispatches no further request. So a request that takes several
/// slices still takes effect before the next one. It must be dropped in the connection's task.
#[derive(Debug)]
#[must_use]
pub struct Mute {
    flow: Option<Arc<Flow>>,
    on_close: OnClose,
}

impl Mute {
    /// Mutes the current connection.
    pub fn new(on_close: OnClose) -> Self {
        let flow = Flow::current();
        if let Some(flow) = &flow {
            flow.mutes[on_close as usize].fetch_add(1, Relaxed);
        }
        Self { flow, on_close }
    }
}

impl Drop for Mute {
    fn drop(&mut self) {
        if let Some(flow) = &self.flow {
            flow.mutes[self.on_close as usize].fetch_sub(1, Relaxed);
        }
    }
}
