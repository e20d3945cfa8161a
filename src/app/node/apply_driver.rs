//! Applies `vltava.apply.dir` when a broker has started. A mistake in a file must not take a broker
//! from its cluster, so the node goes on serving, stays unready, and tries again.

use std::{path::PathBuf, sync::Arc, time::Duration};

use tokio::runtime::Handle;
use vltava_client::admin::{Admin, Bootstrap, ClientProperties};
use vltava_tools::apply;

use super::{
    NodeError,
    boot::{RunningNode, World},
    broker::RunningBroker,
    watchers,
};
use crate::{
    base::Backoff,
    config::{ServerConfig, registry},
    net::NetError,
    sched::pool,
    tools::health_check::Unapplied,
};

const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Before any probe can be served.
pub(super) fn hold(config: &ServerConfig, world: &World) -> Result<Option<Unapplied>, NodeError> {
    let Some(address) = Unapplied::dir(config) else { return Ok(None) };
    if let Some(subject) = &world.subject {
        subject.unapplied.send_replace(Some(Unapplied::NOTICE));
    }
    let failed =
        |source| NetError::Bind { listener: "vltava.apply.dir".to_owned(), address, source };
    Ok(Some(Unapplied::hold(config).map_err(failed)?))
}

/// Returns when the directory is applied.
pub(super) async fn run(node: &RunningNode, world: &World, held: Option<Unapplied>) {
    let Some((running, _held)) = node.broker.as_ref().zip(held) else { return };
    watchers::status("Applying vltava.apply.dir");
    let mut backoff = Backoff::new(Duration::from_millis(500), PAUSE_MAX);
    let mut last = String::new();
    while let Err(why) = attempt(running).await {
        if why != last {
            tracing::error!(
                "Failed to apply vltava.apply.dir, retrying: {}",
                why.replace('\n', " | ")
            );
        }
        tokio::time::sleep(backoff.next_delay()).await;
        last = why;
    }
    if let Some(subject) = &world.subject {
        subject.unapplied.send_replace(None);
    }
}

async fn attempt(running: &RunningBroker) -> Result<(), String> {
    let (broker, config) = (&running.broker, &running.broker.settings);
    let path = |key| {
        Some(config.layers.get::<String>(key)).filter(|path| !path.is_empty()).map(PathBuf::from)
    };
    let (dir, secrets) =
        (path("vltava.apply.dir").unwrap_or_default(), path("vltava.apply.secrets.dir"));
    let address = broker.own_address().ok_or("the broker is not registered")?;
    let properties = ClientProperties::read(None)?.coming_in(broker.credentials.clone());
    let admin =
        Admin::new(&Bootstrap::Servers(address), properties).map_err(|e| e.to_string())?.silent();
    let registry =
        registry::address(config).map(|_| (Arc::clone(&running.registry), Handle::current()));
    let log = |text: &str| text.lines().for_each(|line| tracing::info!("vltava.apply.dir: {line}"));
    vltava_registry::worker_driver::run(&pool::APPLY, move || {
        apply::at_start(dir, secrets, &admin, registry, &log)
    })
    .await?
}
