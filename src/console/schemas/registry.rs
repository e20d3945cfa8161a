//! The client of a Confluent-compatible schema registry, with a bounded cache.
//!
//! Binary data can look framed by chance, with another id in every record. So unknown ids are cached
//! too, there is one lookup at a time, and lookups pause after too many of them or after a failure.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::{Deserialize, de::DeserializeOwned};
use tokio::time::{Instant, timeout};
use vltava_registry::{Request, User, document::Document as Version, subject::escape};
use vltava_search::{Lookup, Missing};

use super::{Format, Schema, Source, WEIGHT_MAX};
use crate::{
    base::ports::Fs,
    config::http::{SCHEMA_REGISTRY, SchemaRegistry},
    net::fetch::{Failure, Session},
    os::OsFs,
    worker,
};

/// For a schema with all its references.
const TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// After this, a renewed truststore or keystore applies.
const SESSION_LIFETIME: Duration = Duration::from_secs(60);
const SOURCE_BYTES_MAX: usize = 1 << 20;
const SOURCES_MAX: usize = 64;
const CACHED_MAX: usize = 1_000;
/// A development registry that is reset gives its ids to other schemas.
const SCHEMA_LIFETIME: Duration = Duration::from_secs(600);
const MISS_LIFETIME: Duration = Duration::from_secs(60);
/// How many lookups may yield no schema within [`MISS_LIFETIME`].
const MISSES_MAX: usize = 60;

pub(crate) enum Origin {
    Remote(Box<SchemaRegistry>),
    Own(Arc<vltava_registry::Registry>),
}

pub(crate) struct Registry {
    origin: Origin,
    cache: Mutex<Cache>,
    mutex: tokio::sync::Mutex<()>,
    /// With its expiry.
    session: tokio::sync::Mutex<Option<(Session, Instant)>>,
}

#[derive(Default)]
struct Cache {
    /// Id, expiry and result; the oldest first.
    entries: VecDeque<(i32, Instant, Lookup)>,
    /// The ids of subjects in a remote registry, with their expiry.
    subjects: BTreeMap<String, (Vec<i32>, Instant)>,
    /// Until when the last failure stands for all ids, and its message.
    outage: Option<(Instant, String)>,
}

impl Cache {
    /// `None` if the registry has to be queried.
    fn get(&mut self, id: i32, now: Instant) -> Option<Lookup> {
        self.entries.retain(|(_, expiry, _)| *expiry > now);
        if let Some((.., found)) = self.entries.iter().find(|(known, ..)| *known == id) {
            return Some(found.clone());
        }
        if let Some((_, message)) = self.outage.as_ref().filter(|(until, _)| *until > now) {
            return Some(Err(Missing::Unavailable(message.clone())));
        }
        let misses = self.entries.iter().filter(|(.., found)| found.is_err()).count();
        (misses >= MISSES_MAX).then(|| {
            Err(Missing::Unavailable(format!(
                "Schema lookups are paused: the registry had no usable schema for {misses} ids \
                 within a minute. Reload in a minute, and view binary topics as hex."
            )))
        })
    }

    fn put(&mut self, id: i32, found: &Lookup, now: Instant) {
        let lifetime = match found {
            Ok(_) => SCHEMA_LIFETIME,
            Err(Missing::Unknown | Missing::Invalid(_)) => MISS_LIFETIME,
            Err(Missing::Unavailable(message)) => {
                self.outage = Some((now + RETRY_AFTER, message.clone()));
                return;
            }
        };
        self.entries.push_back((id, now + lifetime, found.clone()));
        let weight = |(.., found): &(i32, Instant, Lookup)| found.as_ref().map_or(0, |s| s.weight);
        while self.entries.len() > CACHED_MAX
            || self.entries.iter().map(weight).sum::<usize>() > 2 * WEIGHT_MAX
        {
            self.entries.pop_front();
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    schema: String,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i64,
}

impl Registry {
    pub(crate) fn new(origin: Origin) -> Self {
        let (mutex, session) = Default::default();
        Self { origin, cache: Mutex::default(), mutex, session }
    }

    pub(crate) fn is_own(&self) -> bool {
        matches!(self.origin, Origin::Own(_))
    }

    fn lock_cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// `found`, unless the built-in registry denies this id to `user`: all users share the cache.
    pub(crate) async fn authorized(&self, id: i32, found: Lookup, user: User) -> Lookup {
        if let (Origin::Own(registry), Ok(_) | Err(Missing::Invalid(_))) = (&self.origin, &found)
            && user.acls.is_some()
        {
            let path = format!("schemas/ids/{id}");
            let allowed = async { registry.handle(Request::parse("GET", &path)?, user).await };
            allowed.await.map_err(|e| Missing::Invalid(e.message))?;
        }
        found
    }

    /// The result, if it needs no request.
    pub(crate) fn cached(&self, id: i32) -> Option<Lookup> {
        self.lock_cache().get(id, Instant::now())
    }

    pub(crate) async fn lookup(&self, id: i32) -> Lookup {
        let _guard = self.mutex.lock().await;
        if let Some(found) = self.cached(id) {
            return found;
        }
        let found = self.load(id, false).await;
        self.lock_cache().put(id, &found, Instant::now());
        found
    }

    /// The ids of all versions of `subject`. While the registry is down, the last known ones.
    pub(crate) async fn ids_of(&self, subject: &str) -> Result<Vec<i32>, Missing> {
        let known = self.lock_cache().subjects.get(subject).cloned();
        if let Some((ids, _)) = known.as_ref().filter(|(_, expiry)| *expiry > Instant::now()) {
            return Ok(ids.clone());
        }

        let ids = in_time(self.download_ids(subject)).await;
        let ids = ids.or_else(|why| known.map(|(ids, _)| ids).ok_or(why))?;
        if !self.is_own() {
            let subjects = &mut self.lock_cache().subjects;
            if subjects.len() >= CACHED_MAX {
                subjects.pop_first();
            }
            subjects.insert(subject.to_owned(), (ids.clone(), Instant::now() + MISS_LIFETIME));
        }
        Ok(ids)
    }

    async fn download_ids(&self, subject: &str) -> Result<Vec<i32>, Missing> {
        let path = format!("subjects/{}/versions", escape(subject));
        let numbers: Vec<i32> = match self.get(&format!("{path}?deleted=true")).await {
            Err(Missing::Unknown) => Vec::new(),
            other => other?,
        };

        let mut ids = Vec::new();
        for number in numbers {
            ids.push(self.get::<Version>(&format!("{path}/{number}?deleted=true")).await?.id);
        }
        Ok(ids)
    }

    /// Unlike a cached schema, it validates JSON, and has no rule that a serializer must apply.
    pub(crate) async fn for_writing(&self, id: i32, user: User) -> Lookup {
        let load = async {
            let version: Version = in_time(self.get(&format!("schemas/ids/{id}"))).await?;
            Version { id, ..version }.check_no_transform().map_err(Missing::Invalid)?;
            self.load(id, true).await
        };
        self.authorized(id, load.await, user).await
    }

    async fn load(&self, id: i32, validates: bool) -> Lookup {
        let (format, sources) = in_time(self.download(id, validates)).await?;
        let compiled = worker::run(move || Schema::compile(format, &sources)).await;
        compiled.map_err(Missing::Unavailable)?.map(Arc::new).map_err(Missing::Invalid)
    }

    /// The schema after all that it refers to, each once.
    async fn download(&self, id: i32, validates: bool) -> Result<(Format, Vec<Source>), Missing> {
        let root: Document = self.get(&format!("schemas/ids/{id}")).await?;
        let format = match root.schema_type.as_deref() {
            None | Some("AVRO") => Format::Avro,
            Some("PROTOBUF") => Format::Protobuf,
            Some("JSON") if validates => Format::Json,
            // The payload is readable without the schema.
            Some("JSON") => return Ok((Format::Json, Vec::new())),
            Some(_) => return Err(invalid("its type is not AVRO, PROTOBUF or JSON")),
        };
        let (mut sources, mut seen, mut bytes) = (Vec::new(), BTreeSet::new(), root.schema.len());
        let mut path = vec![(format!("schema-{id}"), root)];
        while let Some((name, mut document)) = path.pop() {
            let references = document.references.as_mut().filter(|left| !left.is_empty());
            let Some(reference) = references.map(|left| left.remove(0)) else {
                sources.push(Source { name, text: document.schema });
                continue;
            };
            path.push((name, document));
            if seen.insert(reference.name.clone()) {
                let referenced = self.get_referenced(&reference).await?;
                bytes += referenced.schema.len();
                path.push((reference.name, referenced));
            }
            if seen.len() > SOURCES_MAX || bytes > SOURCE_BYTES_MAX {
                return Err(invalid(&format!("it exceeds {SOURCES_MAX} references or 1 MiB")));
            }
        }
        Ok((format, sources))
    }

    async fn get_referenced(&self, reference: &Reference) -> Result<Document, Missing> {
        let Reference { subject, version, .. } = reference;
        // A URL has no way to escape these.
        if matches!(subject.as_str(), "" | "." | "..") || subject.len() > 1_000 {
            return Err(invalid("it refers to a subject with an invalid name"));
        }
        let escaped: String = form_urlencoded::byte_serialize(subject.as_bytes()).collect();
        let escaped = escaped.replace('+', "%20");
        match self.get(&format!("subjects/{escaped}/versions/{version}?deleted=true")).await {
            Err(Missing::Unknown) => {
                Err(invalid(&format!("the registry has no version {version} of {subject}")))
            }
            other => other,
        }
    }

    async fn session(&self, config: &SchemaRegistry) -> Result<Session, Failure> {
        let mut kept = self.session.lock().await;
        if let Some((session, _)) = kept.as_ref().filter(|(_, expiry)| *expiry > Instant::now()) {
            return Ok(session.clone());
        }
        let SchemaRegistry { url, basic, bearer, tls } = config;
        let basic = basic.as_ref().map(|pair| format!("Basic {}", STANDARD.encode(pair.expose())));
        let header = basic.or_else(|| Some(format!("Bearer {}", bearer.as_ref()?.expose())));
        let fs: Arc<dyn Fs> = Arc::new(OsFs);
        let session = Session::open(url, header, tls, &fs).await?;
        *kept = Some((session.clone(), Instant::now() + SESSION_LIFETIME));
        Ok(session)
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Missing> {
        let config = match &self.origin {
            Origin::Remote(config) => config,
            Origin::Own(registry) => return get_own(registry, path).await,
        };
        let url = format!("{}/{path}", config.url);
        let body =
            async { self.session(config).await?.get(&url, 2 * SOURCE_BYTES_MAX).await }.await;
        let wrong_url = |cause: &str| unavailable(cause, &format!("Check {SCHEMA_REGISTRY}url"));
        match body {
            Ok(body) => {
                serde_json::from_slice(&body).map_err(|_| wrong_url("its response is not a schema"))
            }
            // One schema must not count as an outage of the registry.
            Err(Failure::TooLong(_)) => Err(invalid("it is larger than 1 MiB")),
            Err(Failure::Tls(why)) => {
                Err(unavailable(&why, &format!("Check the {SCHEMA_REGISTRY}ssl.* keys")))
            }
            Err(Failure::Failed(why)) => Err(unreachable_registry(&why)),
            Err(Failure::Rejected(status, body)) => {
                let cause = format!("HTTP status {status}");
                let body = serde_json::from_slice::<serde_json::Value>(&body).unwrap_or_default();
                let code = body.get("error_code").and_then(serde_json::Value::as_i64);
                Err(match (status.as_u16(), code) {
                    (404 | 422, Some(40_400..)) => Missing::Unknown,
                    (401 | 403, _) => unavailable(
                        &cause,
                        &format!(
                            "Check {SCHEMA_REGISTRY}basic.auth.user.info or bearer.auth.token"
                        ),
                    ),
                    (429 | 500.., _) => unavailable(&cause, "Check the registry's log"),
                    _ => wrong_url(&cause),
                })
            }
        }
    }
}

async fn in_time<T>(work: impl Future<Output = Result<T, Missing>>) -> Result<T, Missing> {
    let late = |_| unreachable_registry(&format!("no response within {} s", TIMEOUT.as_secs()));
    timeout(TIMEOUT, work).await.map_err(late)?
}

/// As the node, for the cache.
async fn get_own<T: DeserializeOwned>(
    registry: &Arc<vltava_registry::Registry>,
    path: &str,
) -> Result<T, Missing> {
    match async { registry.handle(Request::parse("GET", path)?, User::unrestricted()).await }.await
    {
        Ok(body) => serde_json::from_str(&body).map_err(|e| invalid(&e.to_string())),
        Err(e) if e.status() < 500 => Err(Missing::Unknown),
        Err(e) => Err(Missing::Unavailable(e.message)),
    }
}

fn invalid(why: &str) -> Missing {
    Missing::Invalid(why.to_owned())
}

fn unreachable_registry(cause: &str) -> Missing {
    unavailable(cause, &format!("Start the registry, or correct {SCHEMA_REGISTRY}url"))
}

fn unavailable(cause: &str, fix: &str) -> Missing {
    Missing::Unavailable(format!(
        "The schema registry is unavailable: {cause}. {fix}. Records are shown undecoded."
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_ids_and_outages_pause_lookups_but_not_cached_schemas() {
        let (mut cache, now) = (Cache::default(), Instant::now());
        cache.put(1, &Ok(Arc::new(Schema::compile(Format::Json, &[]).unwrap())), now);
        cache.put(2, &Err(unreachable_registry("refused")), now);
        assert!(matches!(cache.get(3, now), Some(Err(Missing::Unavailable(_)))));
        assert!(matches!(cache.get(1, now), Some(Ok(_))));
        let now = now + RETRY_AFTER;
        for id in (100..).take(MISSES_MAX) {
            assert!(cache.get(id, now).is_none());
            cache.put(id, &Err(Missing::Unknown), now);
        }
        assert!(matches!(cache.get(100, now), Some(Err(Missing::Unknown))));
        assert!(matches!(cache.get(3, now), Some(Err(Missing::Unavailable(_)))));
        assert!(matches!(cache.get(1, now), Some(Ok(_))));
        assert!(cache.get(3, now + MISS_LIFETIME).is_none());
    }

    #[test]
    fn the_cache_is_bounded_by_weight() {
        let (mut cache, now) = (Cache::default(), Instant::now());
        for id in 1..10 {
            let mut schema = Schema::compile(Format::Json, &[]).unwrap();
            schema.weight = WEIGHT_MAX;
            cache.put(id, &Ok(Arc::new(schema)), now);
        }
        assert_eq!(cache.entries.iter().map(|(id, ..)| *id).collect::<Vec<_>>(), [8, 9]);
    }
}
