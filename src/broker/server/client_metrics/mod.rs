//! Metrics that clients push (KIP-714, `ClientMetricsManager`): which of them this broker requests
//! from whom, and the last values of each client, for who reads the broker's own. Uses `otlp`.

mod otlp;

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use crate::{
    base::{ErrorCode, Mono, Uuid},
    config::client_metrics::Subscription,
    metadata::{
        Image,
        configs::{Properties, ResourceType},
    },
    record::{
        batch::crc32c,
        compress::{Codec, DecompressionError, Scratch, decompress},
    },
    server::context::{Caller, Software},
    wire::api::client_metrics::PushTelemetryRequest,
};

pub use otlp::Sample;
use otlp::Samples;

/// Most clients; one more takes the place of the one that was silent for longest.
const CLIENTS_MAX: usize = 16_384;
/// Most numbers of all clients together.
const SAMPLES_MAX: usize = 20_000;
/// A client that was silent for so long, and for three times its interval, is forgotten.
const SILENCE_MIN: Duration = Duration::from_secs(60);
/// How often a client without any subscription polls for one, in milliseconds.
const INTERVAL_MS: i32 = 300_000;
/// Stands for all metrics.
const ALL: &str = "*";

/// All clients that send metrics to this broker.
#[derive(Debug, Default)]
pub struct ClientMetrics(Mutex<Clients>);

#[derive(Debug, Default)]
struct Clients {
    by_id: BTreeMap<Uuid, Client>,
    subscriptions: Vec<(Arc<Properties>, Subscription)>,
    /// Numbers that are kept, of all of them.
    samples: usize,
    left_out: u64,
}

/// What a client is to push.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RequestedMetrics {
    /// The same wherever and whenever the same is requested of the client.
    pub id: i32,
    /// How often it is to send them, in milliseconds.
    pub interval_ms: i32,
    /// Beginnings of the names; `*` alone for all.
    pub metrics: BTreeSet<String>,
}

/// A client, and what it sent last.
#[derive(Debug, Clone)]
pub struct Client {
    /// `client.id`.
    pub name: Arc<str>,
    /// What it is.
    pub software: Arc<Software>,
    /// Its address, as Java prints it.
    pub host: Arc<str>,
    /// Its numbers, in the order of their names.
    pub samples: Arc<[Sample]>,
    conn: u64,
    requested: RequestedMetrics,
    /// When it last got its subscription.
    sent_at: Option<Mono>,
    pushed: Option<Mono>,
    seen: Mono,
    /// It said that it ends.
    ends: bool,
    last_error: ErrorCode,
}

impl ClientMetrics {
    /// What client `id` is to send.
    ///
    /// # Errors
    /// `ThrottlingQuotaExceeded`: it polls again too early.
    pub(crate) fn subscribe(
        &self,
        id: Uuid,
        caller: &Caller,
        image: &Image,
        now: Mono,
    ) -> Result<RequestedMetrics, ErrorCode> {
        let mut clients = self.lock();
        let client = clients.client(id, caller, image, now);
        let must_resubscribe = matches!(
            client.last_error,
            ErrorCode::UnknownSubscriptionId | ErrorCode::UnsupportedCompressionType
        );
        if !must_resubscribe && !client.is_due(now) {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        client.sent_at = Some(now);
        client.last_error = ErrorCode::None;
        Ok(client.requested.clone())
    }

    /// Takes a push of `bytes_max` at most, as it comes and decompressed.
    ///
    /// # Errors
    /// As Kafka: the code says whether the client retries, refetches its subscription, or gives up.
    pub(crate) fn push(
        &self,
        request: &PushTelemetryRequest,
        caller: &Caller,
        image: &Image,
        now: Mono,
        bytes_max: usize,
    ) -> Result<(), ErrorCode> {
        let id = request.client_instance_id;
        if id.is_reserved() {
            return Err(ErrorCode::InvalidRequest);
        }
        let admitted = {
            let mut clients = self.lock();
            let client = clients.client(id, caller, image, now);
            let admitted = client.admit(request, now, bytes_max);
            client.ends = request.terminating;
            client.last_error = admitted.err().unwrap_or(ErrorCode::None);
            admitted?
        };
        // Not while others wait for the lock.
        let samples = read(admitted, &request.metrics, bytes_max);
        let mut clients = self.lock();
        match samples {
            Ok(samples) => clients.keep(id, samples),
            Err(error) => {
                if let Some(client) = clients.by_id.get_mut(&id) {
                    client.last_error = error;
                }
                return Err(error);
            }
        }
        Ok(())
    }

    /// All clients that were heard of lately, by their instance ids.
    #[must_use]
    pub fn clients(&self, now: Mono) -> Vec<(Uuid, Client)> {
        let mut clients = self.lock();
        clients.forget_silent(now);
        clients.by_id.iter().map(|(id, client)| (*id, client.clone())).collect()
    }

    /// How many numbers of clients were left out so far.
    #[must_use]
    pub fn left_out(&self) -> u64 {
        self.lock().left_out
    }

    fn lock(&self) -> MutexGuard<'_, Clients> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The numbers of a push.
fn read(codec: Codec, bytes: &[u8], bytes_max: usize) -> Result<Samples, ErrorCode> {
    if bytes.is_empty() {
        return Ok(Samples::default());
    }
    let plain =
        decompress(codec, bytes, bytes_max, &mut Scratch::default()).map_err(|e| match e {
            DecompressionError::TooLarge => ErrorCode::TelemetryTooLarge,
            DecompressionError::Corrupt { .. } | DecompressionError::UnknownCodec(_) => {
                ErrorCode::InvalidRecord
            }
        })?;
    Samples::read(&plain).map_err(|_| ErrorCode::InvalidRecord)
}

impl Clients {
    /// The client of this id, as it calls now; with other subscriptions, or over another connection, it
    /// is reset, except for its metrics.
    fn client(&mut self, id: Uuid, caller: &Caller, image: &Image, now: Mono) -> &mut Client {
        self.subscribe_to(image);
        let requested = self.requested_metrics(id, caller);
        if !self.by_id.contains_key(&id) && self.by_id.len() >= CLIENTS_MAX {
            self.forget_silent(now);
            let oldest = self.by_id.iter().min_by_key(|(_, client)| client.seen);
            if let (Some(oldest), true) =
                (oldest.map(|(id, _)| *id), self.by_id.len() >= CLIENTS_MAX)
            {
                self.forget(oldest);
            }
        }
        let new = |samples| Client {
            name: Arc::clone(&caller.client_id),
            software: Arc::clone(&caller.software),
            host: Arc::clone(&caller.host),
            samples,
            conn: caller.conn,
            requested: requested.clone(),
            sent_at: None,
            pushed: None,
            seen: now,
            ends: false,
            last_error: ErrorCode::None,
        };
        let client = self.by_id.entry(id).or_insert_with(|| new(Arc::default()));
        if client.conn != caller.conn || client.requested != requested {
            *client = new(mem::take(&mut client.samples));
        }
        client.seen = now;
        client
    }

    /// Goes by the subscriptions of `image`.
    fn subscribe_to(&mut self, image: &Image) {
        let stored = || image.configs().of_kind(ResourceType::ClientMetrics).map(|(_, keys)| keys);
        let known = self.subscriptions.iter().map(|(keys, _)| Arc::as_ptr(keys));
        if !known.eq(stored().map(Arc::as_ptr)) {
            self.subscriptions =
                stored().map(|keys| (Arc::clone(keys), Subscription::new(keys))).collect();
        }
    }

    /// What all subscriptions together request of a client.
    fn requested_metrics(&self, id: Uuid, caller: &Caller) -> RequestedMetrics {
        let (id_text, port) = (id.to_string(), caller.port.to_string());
        let Software { name, version } = &*caller.software;
        let host = caller.host.trim_start_matches('/');
        let known_by = [&*id_text, &*caller.client_id, name, version, host, &*port];
        let (mut metrics, mut interval_ms) = (BTreeSet::new(), INTERVAL_MS);
        for (_, subscription) in &self.subscriptions {
            if subscription.is_for(known_by) {
                metrics.extend(subscription.metrics.iter().cloned());
                interval_ms = interval_ms.min(subscription.interval_ms);
            }
        }
        if metrics.contains(ALL) {
            metrics = BTreeSet::from([ALL.to_owned()]);
        }
        let sum = crc32c(format!("{id_text}{metrics:?}{interval_ms}").as_bytes());
        RequestedMetrics { id: sum.cast_signed(), interval_ms, metrics }
    }

    /// Puts `samples` in the place of those that the client sent before.
    fn keep(&mut self, id: Uuid, samples: Samples) {
        let Some(client) = self.by_id.get_mut(&id) else { return };
        self.samples -= client.samples.len();
        self.left_out += samples.left_out;
        let mut all: Vec<_> = samples.into_samples().collect();
        let room = SAMPLES_MAX - self.samples;
        self.left_out += all.len().saturating_sub(room) as u64;
        all.truncate(room);
        self.samples += all.len();
        client.samples = all.into();
    }

    fn forget_silent(&mut self, now: Mono) {
        let is_silent = |client: &Client| {
            let interval =
                Duration::from_millis(client.requested.interval_ms.unsigned_abs().into());
            now.since(client.seen) > SILENCE_MIN.max(interval * 3)
        };
        let silent = self.by_id.iter().filter(|(_, client)| is_silent(client));
        for id in silent.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.forget(id);
        }
    }

    fn forget(&mut self, id: Uuid) {
        if let Some(client) = self.by_id.remove(&id) {
            self.samples -= client.samples.len();
        }
    }
}

impl Client {
    /// Whether its interval has passed since it last came.
    fn is_due(&self, now: Mono) -> bool {
        let interval = Duration::from_millis(self.requested.interval_ms.unsigned_abs().into());
        self.sent_at.max(self.pushed).is_none_or(|last| now.since(last) >= interval)
    }

    /// Whether a push may come now; with its codec.
    fn admit(
        &mut self,
        request: &PushTelemetryRequest,
        now: Mono,
        bytes_max: usize,
    ) -> Result<Codec, ErrorCode> {
        if self.ends {
            return Err(ErrorCode::InvalidRequest);
        }
        // The first one may come early: clients spread them over the interval.
        if self.sent_at > self.pushed || self.is_due(now) {
            self.pushed = Some(now);
        } else if !request.terminating {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        if request.subscription_id != self.requested.id {
            return Err(ErrorCode::UnknownSubscriptionId);
        }
        let codec = u8::try_from(request.compression_type).ok().map(Codec::from_id);
        let Some(Ok(codec)) = codec else { return Err(ErrorCode::UnsupportedCompressionType) };
        if request.metrics.len() > bytes_max {
            return Err(ErrorCode::TelemetryTooLarge);
        }
        Ok(codec)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        base::Principal,
        metadata::{ConfigResource, Position, Record, loader::image_of},
    };

    const BYTES_MAX: usize = 1000;

    /// An image with a subscription that has these settings.
    fn image(settings: &[(&str, &str)]) -> Image {
        let kind = ResourceType::ClientMetrics;
        let record = |(key, value): &(&str, &str)| Record::Config {
            resource: ConfigResource { kind, name: "s".into() },
            key: (*key).to_owned(),
            value: Some((*value).to_owned()),
        };
        image_of(Position { offset: 9, epoch: 1 }, settings.iter().map(record)).unwrap()
    }

    fn caller(conn: u64) -> Caller {
        Caller {
            listener: "L".into(),
            conn,
            host: "/127.0.0.1".into(),
            port: 9,
            principal: Principal::anonymous(),
            by_token: false,
            client_id: "c".into(),
            software: Arc::default(),
            version: 0,
            correlation_id: 1,
            access: None,
            allowance: None,
            pipeline: Arc::default(),
        }
    }

    fn at(ms: i64) -> Mono {
        Mono::default().after_ms(ms)
    }

    fn id(n: u8) -> Uuid {
        Uuid([n; 16])
    }

    fn push(id: Uuid, requested: &RequestedMetrics, n: i64) -> PushTelemetryRequest {
        PushTelemetryRequest {
            client_instance_id: id,
            subscription_id: requested.id,
            metrics: otlp::tests::gauge("a", n).into(),
            ..Default::default()
        }
    }

    #[test]
    fn a_client_is_asked_for_what_its_subscriptions_say() {
        let all = ClientMetrics::default();
        let none = all.subscribe(id(1), &caller(1), &image(&[]), at(0)).unwrap();
        assert_eq!((none.metrics.len(), none.interval_ms), (0, 300_000));
        let some =
            image(&[("metrics", "a.,b."), ("interval.ms", "1000"), ("match", "client_id=c")]);
        let requested = all.subscribe(id(1), &caller(1), &some, at(1)).unwrap();
        assert_eq!(
            (requested.metrics.len(), requested.interval_ms),
            (2, 1000),
            "at once: it is news"
        );
        assert_ne!(requested.id, none.id);
        let again = all.subscribe(id(1), &caller(1), &some, at(900));
        assert_eq!(again, Err(ErrorCode::ThrottlingQuotaExceeded));
        let other = image(&[("metrics", "a."), ("match", "client_id=d")]);
        assert_eq!(all.subscribe(id(1), &caller(1), &other, at(901)).unwrap().metrics.len(), 0);
        let star = image(&[("metrics", "a.,*")]);
        let requested = all.subscribe(id(1), &caller(1), &star, at(902)).unwrap();
        assert_eq!(requested.metrics, BTreeSet::from(["*".to_owned()]));
    }

    #[test]
    fn pushes_come_at_their_time_and_the_last_one_counts() {
        let (all, image) =
            (ClientMetrics::default(), image(&[("metrics", "*"), ("interval.ms", "1000")]));
        let requested = all.subscribe(id(1), &caller(1), &image, at(0)).unwrap();
        let send = |request: &PushTelemetryRequest, ms| {
            all.push(request, &caller(1), &image, at(ms), BYTES_MAX)
        };
        let value =
            |ms| all.clients(at(ms)).first().and_then(|(_, c)| Some(c.samples.first()?.value));
        let first = push(id(1), &requested, 5);
        assert_eq!(send(&first, 500), Ok(()), "the first may be early");
        assert_eq!(send(&first, 1400), Err(ErrorCode::ThrottlingQuotaExceeded));
        assert_eq!(value(1400), Some(5.0));
        assert_eq!(send(&push(id(1), &requested, 6), 1500), Ok(()));
        assert_eq!(value(1500), Some(6.0));

        let old = PushTelemetryRequest { subscription_id: 1, ..first.clone() };
        assert_eq!(send(&old, 3000), Err(ErrorCode::UnknownSubscriptionId));
        assert!(all.subscribe(id(1), &caller(1), &image, at(3001)).is_ok(), "it has to ask");
        let codec = PushTelemetryRequest { compression_type: 9, ..first.clone() };
        assert_eq!(send(&codec, 5000), Err(ErrorCode::UnsupportedCompressionType));
        let large =
            PushTelemetryRequest { metrics: vec![0; BYTES_MAX + 1].into(), ..first.clone() };
        assert_eq!(send(&large, 7000), Err(ErrorCode::TelemetryTooLarge));
        let broken = PushTelemetryRequest { metrics: vec![0xff; 9].into(), ..first.clone() };
        assert_eq!(send(&broken, 9000), Err(ErrorCode::InvalidRecord));
        let nobody = push(Uuid::ZERO, &requested, 5);
        assert_eq!(send(&nobody, 9000), Err(ErrorCode::InvalidRequest));

        let last = PushTelemetryRequest { terminating: true, ..push(id(1), &requested, 7) };
        assert_eq!(send(&last, 9001), Ok(()), "the last may be early, too");
        assert_eq!(send(&first, 20_000), Err(ErrorCode::InvalidRequest), "it had said good-bye");
        assert_eq!(value(70_000), Some(7.0), "the last numbers can still be read");
        assert_eq!(value(90_000), None);
    }

    #[test]
    fn numbers_and_clients_are_bounded() {
        let (all, image) = (ClientMetrics::default(), image(&[("metrics", "*")]));
        let metrics: Vec<u8> =
            (0..otlp::SAMPLES_MAX).flat_map(|n| otlp::tests::gauge(&format!("m{n}"), 1)).collect();
        let clients = SAMPLES_MAX / otlp::SAMPLES_MAX + 1;
        for n in 0..clients {
            let id = id(u8::try_from(n + 1).unwrap());
            let requested = all.subscribe(id, &caller(1), &image, at(0)).unwrap();
            let request =
                PushTelemetryRequest { metrics: metrics.clone().into(), ..push(id, &requested, 1) };
            all.push(&request, &caller(1), &image, at(1), metrics.len()).unwrap();
        }
        let kept: usize = all.clients(at(1)).iter().map(|(_, client)| client.samples.len()).sum();
        assert_eq!((kept, all.left_out()), (SAMPLES_MAX, otlp::SAMPLES_MAX as u64));
        for n in 0..CLIENTS_MAX + 10 {
            let id = Uuid((1000 + n as u128).to_be_bytes());
            all.subscribe(id, &caller(1), &image, at(2)).unwrap();
        }
        assert_eq!(all.clients(at(2)).len(), CLIENTS_MAX);
    }
}
