//! How a copy becomes a cluster of its own. No request goes to the source, which may be gone. Uses
//! `admin`.

use std::{collections::BTreeSet, time::Duration};

use tokio::time::Instant;

use super::{
    copier::{Copier, origins, partitions, topic_values},
    freshness::{self, STALE_NOTICE},
    named,
    promotion::DIFFERS,
    source,
    state::{self, known_offsets},
    transactions::{Origins, Transactions, UNPROVEN},
    watch::WATCH_MS,
};
use crate::{
    admin::partitions::Offsets,
    admin::{
        Admin, AdminError,
        configs::Kind,
        partitions::{LATEST, leaders},
    },
    base::ports::Clock as _,
    config::mirror::{CAUGHT_UP, ORIGIN, PROMOTE, STAGE, UNFINISHED, WATCH},
    net::Credentials,
    os::OsClock,
    wire::api::metadata::MetadataResponse,
};

/// Ends a mirror, round by round.
#[derive(Debug)]
pub struct Ending {
    here: Admin,
    /// Where the copies ended in the last round.
    ends: Option<Offsets>,
    /// Below these offsets every committed transaction is whole.
    complete: Offsets,
    has_listed: bool,
    begun: Instant,
}

/// So long it waits for partitions that have no leader, or too few replicas in sync: clients need the
/// others.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A line for each compacted copy that may have missed tombstones or markers.
async fn in_doubt(
    here: &mut Admin,
    known: &MetadataResponse,
    origins: &Origins,
    ends: &Offsets,
) -> Result<Vec<String>, AdminError> {
    let policies = topic_values(here, known, "cleanup.policy").await?;
    let stored = topic_values(here, known, CAUGHT_UP).await?;
    let now_ms = OsClock::new().now().wall_ms;
    let is_in_doubt = |name: &&String| {
        let stored = stored.get(*name).map(String::as_str);
        (stored.is_some() || policies.get(*name).is_some_and(|policy| policy.contains("compact")))
            && freshness::is_in_doubt(name, stored, ends, now_ms)
    };
    let line = |name| format!("{DIFFERS}topic {name} {STALE_NOTICE}");
    Ok(origins.keys().filter(is_in_doubt).map(line).collect())
}

impl Ending {
    /// For the cluster that `servers` are of, which lets in by `credentials`.
    ///
    /// # Errors
    /// One line: an address is none.
    pub fn new(servers: String, credentials: Credentials) -> Result<Self, String> {
        let here = source::here(servers, credentials).map_err(|e| e.to_string())?;
        Ok(Self {
            here,
            ends: None,
            complete: Offsets::new(),
            has_listed: false,
            begun: Instant::now(),
        })
    }

    /// Takes over what `copier` knows about how complete the copy is.
    pub fn succeed(&mut self, copier: &Copier) {
        self.complete.clone_from(copier.complete());
    }

    /// Lets clients write once nothing comes any more and no transaction is open.
    ///
    /// # Errors
    /// One line: the next round tries again.
    pub async fn round(&mut self) -> Result<(), String> {
        self.end().await.map_err(|e| e.to_string())
    }

    async fn end(&mut self) -> Result<(), AdminError> {
        let here = &mut self.here;
        let known = here.metadata(None).await?;
        let origins = origins(here, &known, ORIGIN).await?;
        let all = partitions(&known, &origins.keys().cloned().collect());
        let led: BTreeSet<_> = leaders(&known, &all).into_values().flatten().collect();
        let ends = known_offsets(here.offsets(&led, LATEST).await?);
        let is_settled =
            self.ends.replace(ends.clone()).as_ref() == Some(&ends) && ends.len() == all.len();
        let is_late = self.begun.elapsed() >= TIMEOUT;
        if !is_settled && !is_late {
            return Ok(());
        }
        let transactions =
            Transactions::of(here, &origins, &ends.keys().cloned().collect()).await?;
        let missing: Vec<_> =
            all.iter().filter(|tp| !ends.contains_key(tp)).map(ToString::to_string).collect();
        let mut lines = Vec::new();
        // A promotion has shown that nothing is missing.
        if !self.has_listed && !state::settings(here).await?.contains_key(PROMOTE) {
            lines = in_doubt(here, &known, &origins, &ends).await?;
            lines.extend(transactions.unproven(&self.complete, &ends));
        }
        if !missing.is_empty() {
            lines.push(format!(
                "{UNPROVEN}no leader for {}: their transactions are finished when they return, \
                 and may end differently than in other partitions",
                named(&missing)
            ));
        }
        let is_finished = match transactions.end(here, lines).await {
            Ok(()) => missing.is_empty(),
            Err(_) if is_late => false,
            Err(e) => return Err(e),
        };
        self.has_listed = true;
        let marked = topic_values(here, &known, CAUGHT_UP).await?;
        let release = |(name, origin): (&String, &crate::config::mirror::Origin)| {
            let unfinished =
                (!is_finished).then(|| (UNFINISHED.to_owned(), Some(origin.to_string())));
            let removed =
                marked.contains_key(name).then_some(CAUGHT_UP).into_iter().chain([ORIGIN]);
            let removed = removed.map(|key| (key.to_owned(), None));
            (name.clone(), unfinished.into_iter().chain(removed).collect())
        };
        let changes: Vec<_> = origins.iter().map(release).collect();
        here.alter_configs(Kind::Topic, changes).await?;
        let until = OsClock::new().now().wall_ms + WATCH_MS;
        state::change(here, [(STAGE, None), (PROMOTE, None), (WATCH, Some(until.to_string()))])
            .await
    }
}
