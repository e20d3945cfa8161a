//! Changes the replication factor of topics, for `apply` and `topic alter`.
//!
//! The controller stores no goal: each request starts the moves that its budget allows, so the
//! request is repeated until no partition is left.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use super::when_reported;
use crate::{
    admin::{Address, Admin, AdminError, partitions::address},
    net::resolver,
    output::note,
    progress::Progress,
    wire::{
        api::metadata::MetadataRequest,
        manage::{ManageRequest, action},
    },
};

/// Their names fit into one string.
pub(crate) const TOPICS_PER_REQUEST: usize = 100;
const POLL: Duration = Duration::from_millis(200);
/// A request for the next moves is audited, so it is repeated only when one has ended, or after this.
const REPEAT: Duration = Duration::from_secs(10);
/// For a broker to respond, and for one that does not to be fenced.
const RESPONSE_WITHIN: Duration = Duration::from_secs(3);
const FENCED_WITHIN: Duration = Duration::from_secs(60);

fn request(action: i8, topics: &[&str], factor: i16) -> ManageRequest {
    ManageRequest { action, name: topics.join(","), node: factor.into(), ..Default::default() }
}

/// Fails if the controller would reject [`set`].
pub(crate) async fn check(
    manager: &mut Admin,
    topics: &[&str],
    factor: i16,
) -> Result<(), AdminError> {
    when_reported(manager, &request(action::CHECK_FACTOR, topics, factor)).await.map(drop)
}

/// Returns when every partition of `topics` has `factor` replicas. `shrinks`: some have more.
pub(crate) async fn set(
    manager: &mut Admin,
    topics: &[&str],
    factor: i16,
    shrinks: bool,
    progress: &mut Progress,
) -> Result<(), AdminError> {
    let request = request(action::SET_FACTOR, topics, factor);
    let mut reported = BTreeSet::new();
    loop {
        if shrinks {
            await_settled_brokers(manager).await?;
        }
        let started = when_reported(manager, &request).await?;
        if started.moves_left == 0 {
            return Ok(());
        }

        let waiting = "the balancer's moves, which `vltava balance status` shows".to_owned();
        for why in std::iter::once(waiting)
            .chain(started.blockers)
            .filter(|why| reported.insert(why.clone()))
        {
            note(&format!("waiting: {why}"));
        }

        let (deadline, mut most) = (Instant::now() + REPEAT, 1);
        while Instant::now() < deadline {
            progress.show(|| {
                format!("{} partitions do not have {factor} replicas yet", started.moves_left)
            });
            sleep(POLL).await;
            match manager.manage(&ManageRequest::default()).await {
                Ok(status) if status.moves_left >= most => most = status.moves_left,
                _ => break,
            }
        }
    }
}

/// Waits until every broker responds or is fenced. Until it is fenced, one that has just failed counts
/// as a leader, whose replica is the one to keep.
async fn await_settled_brokers(admin: &mut Admin) -> Result<(), AdminError> {
    let mut connected = BTreeMap::new();
    let mut first_miss = None;
    while let Some((id, (host, port))) = find_silent_broker(admin, &mut connected).await? {
        if first_miss.get_or_insert_with(Instant::now).elapsed() >= FENCED_WITHIN {
            return Err(AdminError::Usage(format!(
                "Broker {id} does not respond, so no replica is removed: check {host}:{port}."
            )));
        }
        sleep(POLL).await;
    }
    Ok(())
}

/// Probes all unfenced brokers at once. An earlier response would not show that a broker still runs,
/// so only its connection is kept, in `connected`: the next probe then takes one round trip.
async fn find_silent_broker(
    admin: &mut Admin,
    connected: &mut BTreeMap<i32, Admin>,
) -> Result<Option<(i32, Address)>, AdminError> {
    let brokers = admin.describe_cluster(false).await?.brokers;
    brokers.iter().for_each(|broker| resolver::prefetch(&broker.host));
    for broker in brokers.iter().filter(|broker| !connected.contains_key(&broker.broker_id)) {
        _ = resolver::resolve(&broker.host, 0).await;
    }

    let mut probes = JoinSet::new();
    for broker in &brokers {
        let (id, address) = (broker.broker_id, address(broker)?);
        let mut client = connected.remove(&id).unwrap_or_else(|| admin.manager());
        probes.spawn(async move {
            let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
            let steps = client.steps();
            let response = Box::pin(client.call_node(&address, &request));
            let responds = matches!(steps.within(RESPONSE_WITHIN, response).await, Ok(Ok(_)));
            (id, address, responds.then_some(client))
        });
    }

    let mut silent = BTreeMap::new();
    for (id, address, client) in probes.join_all().await {
        match client {
            Some(client) => _ = connected.insert(id, client),
            None => _ = silent.insert(id, address),
        }
    }
    Ok(silent.pop_first())
}
