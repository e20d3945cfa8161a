//! Who watches a node: the HTTP listener, which is there before everything else so that a long start can
//! be followed, and systemd. Both get the node's progress.

use std::sync::Arc;

use crate::{
    config::{ServerConfig, registry},
    http::{self, Bound, HttpListener, strimzi::Agent},
    metrics::{self, Subject},
    node::{
        NodeError,
        boot::{RunningNode, World},
        identity::Directories,
    },
    os::service,
    sched::threads,
    server::Requests,
};

/// Serves metrics and health where the configuration says, and what Strimzi expects of an `agent`.
/// `warnings`: how many the configuration gave rise to.
pub(crate) async fn begin(
    config: &Arc<ServerConfig>,
    warnings: usize,
    agent: Option<Agent>,
    world: &mut World,
) -> Result<Vec<HttpListener>, NodeError> {
    if config.http_listener.is_none() && agent.is_none() {
        return Ok(Vec::new());
    }
    let (certificates, clock) = (Arc::clone(&world.certificates), Arc::clone(&world.clock));
    let subject = Arc::new(Subject::new(Arc::clone(config), warnings, certificates, clock));
    world.subject = Some(Arc::clone(&subject));
    tokio::spawn(metrics::sample(Arc::downgrade(&subject)));

    let mut listeners = match agent {
        Some(agent) => threads::spawning_on(threads::control(), agent.serve(&subject)).await?,
        None => Vec::new(),
    };
    if let Some((host, port)) = &config.http_listener {
        let control = threads::control();
        let bound = threads::spawning_on(control.clone(), http::bind(host, *port)).await?;
        let scheme = config.http_listener_name().to_ascii_lowercase();
        tracing::info!("metrics: {scheme}://{}/metrics", bound.address());
        if config.http.page && config.roles.broker {
            let public: Option<String> = config.layers.get("vltava.http.page.public.url");
            let url = public.unwrap_or_else(|| format!("{scheme}://{}/", bound.address()));
            tracing::info!("web console: {url}");
        }
        let _entered = control.enter();
        listeners.push(bound.serve(subject));
    }
    Ok(listeners)
}

/// Takes the schema registry's address early, so that a port in use stops the start at once.
pub(crate) async fn bind_registry(config: &ServerConfig) -> Result<Option<Bound>, NodeError> {
    let Some((host, port)) = registry::address(config) else { return Ok(None) };
    Ok(Some(Bound::named(registry::LISTENER, &host, port).await?))
}

pub(crate) fn serve_registry(bound: Bound, node: &RunningNode) -> Option<HttpListener> {
    let running = node.broker.as_ref()?;
    let broker = &running.broker;
    let config = registry::as_http(&broker.settings)?;
    let scheme = config.http_listener_name().to_ascii_lowercase();
    tracing::info!("schema registry: {scheme}://{}", bound.address());
    let (certificates, clock) = (Arc::clone(&broker.certificates), Arc::clone(&broker.clock));
    let subject = Subject::new(Arc::new(config), 0, certificates, clock);
    subject.broker.get_or_init(|| Arc::clone(broker));
    running.registry.follow();
    Some(bound.serve_registry(subject, Arc::clone(&running.registry)))
}

/// The quorum is followed from now on.
pub(crate) fn quorum(world: &World, node: &RunningNode, dirs: &Directories) {
    let Some(subject) = &world.subject else { return };
    // Each part is there once.
    let _ = subject.cluster_id.set(dirs.cluster_id.clone());
    if let Some(controller) = &node.controller {
        let _ = subject.quorum.set(Arc::clone(&controller.quorum));
    }
    if let Some(source) = node.source() {
        let _ = subject.metadata.set(source);
    }
    if let Some(scrubber) = &node.metadata_scrubber {
        let _ = subject.metadata_scrubber.set(Arc::clone(scrubber));
    }
    let logs = dirs.logs.iter().map(|(path, _, dir, _)| (path, dir));
    let all = logs.chain([(&subject.settings.metadata_log_dir, &dirs.metadata.1)]);
    let _ = subject
        .dirs
        .set(all.map(|(path, dir)| (path.display().to_string(), Arc::clone(dir))).collect());
}

/// Where requests are counted.
pub(crate) fn requests(world: &World) -> Option<Arc<Requests>> {
    world.subject.as_ref().map(|subject| Arc::clone(&subject.requests))
}

/// Clients are served.
pub(crate) fn started(world: &World) {
    if let Some(subject) = &world.subject {
        subject.has_started();
    }
}

/// Also what the node applies at its start is there.
pub(crate) fn ready() {
    notify_service_manager("READY=1\nSTATUS=Running");
}

/// The node begins to stop.
pub(crate) fn stopping(world: &World) {
    if let Some(subject) = &world.subject {
        subject.begins_to_stop();
    }
    notify_service_manager("STOPPING=1\nSTATUS=Shutting down");
}

/// What `systemctl status` shows during a start, which can take long.
pub(crate) fn status(text: &str) {
    notify_service_manager(&format!("STATUS={text}"));
}

fn notify_service_manager(state: &str) {
    if let Err(e) = service::notify(state) {
        tracing::warn!("Failed to notify systemd of {state}: {e}");
    }
}

/// Logs who this node is.
pub(crate) fn announce(config: &ServerConfig, cluster_id: &str) {
    let endpoints = config.listeners.iter().map(|l| &l.endpoint);
    let listeners: Vec<_> =
        endpoints.map(|at| format!("{}://{}:{}", at.name, at.host, at.port)).collect();
    tracing::info!(
        node = %config.node_id,
        cluster_id,
        roles = config.layers.given("process.roles").map(|(roles, _)| roles),
        listeners = listeners.join(","),
        "Starting Vltava {} (commit {})",
        crate::version::VERSION,
        crate::version::commit()
    );
}
