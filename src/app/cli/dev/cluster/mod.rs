//! The running cluster: its start, what can be done to it, and its end.

mod data;

use std::{convert::Infallible, path::Path, sync::Arc, time::Duration};

use futures::future::join_all;
use tokio::time::{sleep, timeout};
use vltava_tools::apply::dev::{self, User};

use super::{
    client::{Client, NO_QUORUM, SILENCE},
    directory::Directory,
    faults::Faults,
    layout::SUPER_USER,
    node::Node,
    ports::Ports,
    protocol::NewTopic,
    relay::RegistryRelay,
};
use crate::{
    preflight::Use,
    sched::pool,
    tools::{
        health_check::{self, Unapplied},
        output::{note, print},
    },
};

const START_TIMEOUT: Duration = Duration::from_secs(60);
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_BACKOFF: Duration = Duration::from_millis(5);
const EXIT_POLL: Duration = Duration::from_millis(50);
/// How long a node that stops alone may wait for the others.
const STOP_WAIT: Duration = Duration::from_secs(2);
/// The same when those are stopping too.
const SHUTDOWN_WAIT: Duration = Duration::from_secs(1);
const LOG_LINES: usize = 100;

/// Says what was awaited.
struct TimedOut(String);

pub(super) struct Cluster {
    pub(super) id: String,
    pub(super) nodes: Vec<Node>,
    pub(super) registry_url: String,
    pub(super) registry_relay: RegistryRelay,
    /// With `--faults`.
    pub(super) faults: Option<Arc<Faults>>,
    /// The super user's, if the cluster is secure.
    pub(super) password: Option<String>,
    /// Those of `--apply`, if the cluster is secure.
    pub(super) users: Vec<User>,
    /// About the keys of `--config` that have no effect.
    pub(super) warnings: Vec<String>,
    /// Whether a program reads standard output.
    pub(super) is_controlled: bool,
    pub(super) directory: Directory,
    pub(super) _ports: Ports,
}

impl Cluster {
    pub(super) fn bootstrap_servers(&self) -> String {
        self.nodes.iter().filter_map(Node::bootstrap_server).collect::<Vec<_>>().join(",")
    }

    pub(super) fn console_url(&self) -> Option<String> {
        let (host, port) = self.nodes.first()?.config.http_listener.as_ref()?;
        Some(format!("http://{host}:{port}/"))
    }

    /// Starts all nodes, and returns when they are ready.
    pub(super) async fn start(&mut self) -> Result<(), String> {
        let ids: Vec<_> = self.nodes.iter().map(Node::id).collect();
        for id in ids {
            self.spawn(id)?;
        }

        let id = self.id.clone();
        let configs: Vec<_> = self.nodes.iter().map(|node| node.config.clone()).collect();
        self.call(START_TIMEOUT, async |client| {
            client.await_brokers(&id).await?;
            client.awaited = "vltava.apply.dir to be applied".to_owned();
            while configs.iter().any(Unapplied::exists) {
                sleep(EXIT_POLL).await;
            }
            Ok(())
        })
        .await
    }

    /// Lets a test inject a fault at once, and makes its first group as quick to join as later ones.
    pub(super) async fn prepare_for_tests(&mut self) -> Result<(), String> {
        self.call(START_TIMEOUT, async |client| {
            client.await_in_sync().await?;
            client.await_group_coordinator().await
        })
        .await
    }

    pub(super) async fn apply(
        &mut self,
        files: &Path,
        label: Option<String>,
    ) -> Result<(), String> {
        let brokers: Vec<_> = self.nodes.iter().filter(|node| node.config.roles.broker).collect();
        let first = brokers.first().ok_or("no node is a broker")?;
        let target = dev::Target {
            admin: health_check::node_client(&first.config, RETRY_BACKOFF)?,
            brokers: i16::try_from(brokers.len()).unwrap_or(i16::MAX),
            registry_url: self.registry_url.clone(),
            super_user: self.password.clone().map(|password| (SUPER_USER.to_owned(), password)),
        };
        let say: fn(&str) = match self.is_controlled {
            true => |text| text.lines().for_each(note),
            false => |text| _ = print(text),
        };

        let files = files.to_owned();
        let work = move || dev::apply(files, label, target, &say);
        self.users = vltava_registry::worker_driver::run(&pool::APPLY, work).await??;
        Ok(())
    }

    /// Fails if a dynamic config, which outlasts a run, overrides one of `--config`.
    pub(super) async fn check_configs(&mut self, pairs: &[String]) -> Result<(), String> {
        if pairs.is_empty() {
            return Ok(());
        }
        // The last of a key counts.
        let wanted = pairs.iter().filter_map(|pair| pair.split_once('='));
        let wanted = wanted.map(|(key, value)| (key.trim(), value.trim())).collect();
        self.call(REQUEST_TIMEOUT, async |client| client.check_configs(&wanted).await).await
    }

    pub(super) async fn ensure_topic(&mut self, name: &str) -> Result<(), String> {
        self.call(REQUEST_TIMEOUT, async |client| client.ensure_topic(name).await).await
    }

    pub(super) async fn stop(&mut self, id: i32) -> Result<(), String> {
        self.withdraw(id)?.stop(STOP_WAIT).await;
        Ok(())
    }

    pub(super) async fn kill(&mut self, id: i32) -> Result<(), String> {
        self.withdraw(id)?.kill().await;
        Ok(())
    }

    pub(super) async fn pause(&mut self, id: i32) -> Result<(), String> {
        self.started_node(id)?;
        self.withdraw(id)?.pause().await;
        Ok(())
    }

    pub(super) async fn resume(&mut self, id: i32) -> Result<(), String> {
        self.started_node(id)?;
        self.offer(id)?.resume();
        self.await_recovery().await
    }

    /// Resumes or restarts each node that is down.
    async fn recover_all(&mut self) -> Result<(), String> {
        let down: Vec<_> = self.nodes.iter().filter(|n| !n.is_running()).map(Node::id).collect();
        if down.is_empty() {
            return Ok(());
        }

        for id in down {
            match self.node(id)?.pid() {
                Some(_) => self.offer(id)?.resume(),
                None => self.spawn(id)?,
            }
        }
        self.await_recovery().await
    }

    pub(super) fn faults(&self) -> Result<&Faults, &'static str> {
        self.faults.as_deref().ok_or("faults are off: start the cluster with the option faults")
    }

    /// Fails if one has never fired.
    pub(super) fn clear_faults(&self) -> Result<(), String> {
        self.faults.as_deref().map_or(Ok(()), Faults::clear)
    }

    /// Returns the new process id.
    pub(super) async fn restart(&mut self, id: i32) -> Result<Option<u32>, String> {
        self.stop(id).await?;
        self.spawn(id)?;
        self.await_recovery().await?;
        Ok(self.node(id)?.pid())
    }

    pub(super) async fn create_topic(&mut self, topic: &NewTopic) -> Result<(), String> {
        if !self.has_quorum() {
            return Err(format!("cannot create topic {}: {NO_QUORUM}", topic.name));
        }
        self.call(REQUEST_TIMEOUT, async |client| client.create_topic(topic).await).await
    }

    /// Returns the number of the node.
    pub(super) async fn leader(&mut self, topic: &str, partition: i32) -> Result<i32, String> {
        let can_elect = self.has_quorum();
        let result = self.call(REQUEST_TIMEOUT, async |client| {
            let leader = client.leader(topic, partition, can_elect);
            if can_elect {
                return leader.await;
            }
            // A node that has started without a quorum does not respond.
            let unknown =
                || Err(format!("the leader of {topic}-{partition} is unknown: {NO_QUORUM}"));
            timeout(SILENCE, leader).await.unwrap_or_else(|_| unknown())
        });
        let id = result.await?;
        Ok(self.node(id)?.number)
    }

    pub(super) fn logs(&self) -> String {
        let of_node = |node: &Node| {
            let tail = node.log_tail(LOG_LINES);
            let tail = tail.unwrap_or_else(|e| format!("cannot read the log: {e}\n"));
            format!("--- node {} ---\n{tail}", node.number)
        };
        self.nodes.iter().map(of_node).collect()
    }

    /// Notes the nodes that have ended by themselves.
    pub(super) fn note_exits(&mut self) {
        self.nodes.iter_mut().filter_map(Node::exited).for_each(|why| note(&why));
    }

    pub(super) async fn report_exits(&mut self) -> Infallible {
        loop {
            self.note_exits();
            sleep(EXIT_POLL * 4).await;
        }
    }

    /// Ends all nodes, and removes a temporary directory.
    pub(super) async fn shut_down(mut self) {
        if self.directory.is_temporary() {
            join_all(self.nodes.iter_mut().map(Node::kill)).await;
        } else {
            // The brokers first, as they need the controllers for a controlled shutdown.
            self.nodes.iter_mut().for_each(Node::resume);
            for is_controller in [false, true] {
                let nodes = self.nodes.iter_mut();
                let chosen = nodes.filter(|node| node.config.roles.controller == is_controller);
                join_all(chosen.map(|node| node.stop(SHUTDOWN_WAIT))).await;
            }
        }

        if self.nodes.iter().any(|node| Use::of(&node.config) != Use::Stopped) {
            let dir = self.directory.path().display();
            note(&format!("a node that was started by hand still runs in {dir}"));
            self.directory.keep();
        }
    }

    /// By its number or its broker id.
    fn node(&mut self, id: i32) -> Result<&mut Node, String> {
        let count = self.nodes.len();
        let found = self.nodes.iter_mut().find(|node| node.number == id || node.id() == id);
        found.ok_or_else(|| format!("there is no node {id}: the ids are 1 to {count}"))
    }

    fn started_node(&mut self, id: i32) -> Result<&mut Node, String> {
        let node = self.node(id)?;
        if node.pid().is_none() {
            return Err(format!("node {id} is stopped: restart it first"));
        }
        Ok(node)
    }

    /// The node, which is about to be up.
    fn offer(&mut self, id: i32) -> Result<&mut Node, String> {
        let number = self.node(id)?.number;
        self.registry_relay.offer(number);
        self.node(id)
    }

    /// The node, which is about to be down.
    fn withdraw(&mut self, id: i32) -> Result<&mut Node, String> {
        let number = self.node(id)?.number;
        self.registry_relay.withdraw(number);
        self.node(id)
    }

    fn spawn(&mut self, id: i32) -> Result<(), String> {
        let failed = |e: std::io::Error| format!("cannot start node {id}: {e}");
        let is_controlled = self.is_controlled;
        let mut command = self.node(id)?.command(is_controlled).map_err(failed)?;

        let process = self.directory.reaper.spawn(&mut command).map_err(failed)?;
        self.offer(id)?.adopt(process);
        Ok(())
    }

    fn has_quorum(&self) -> bool {
        let controllers = || self.nodes.iter().filter(|node| node.config.roles.controller);
        2 * controllers().filter(|node| node.is_running()).count() > controllers().count()
    }

    /// Waits until all running nodes are ready and in sync. Without a quorum none can be, and to wait
    /// would block the request that brings the next controller back.
    async fn await_recovery(&mut self) -> Result<(), String> {
        if !self.has_quorum() {
            return Ok(());
        }
        let id = self.id.clone();
        self.call(START_TIMEOUT, async |client| {
            client.await_brokers(&id).await?;
            client.await_in_sync().await
        })
        .await
    }

    /// For what only a failure of the cluster keeps waiting, so a timeout comes with the logs.
    async fn call<T>(
        &mut self,
        limit: Duration,
        query: impl AsyncFnOnce(&mut Client) -> Result<T, String>,
    ) -> Result<T, String> {
        let outcome = self.within(limit, query).await;
        outcome.unwrap_or_else(|TimedOut(why)| Err(format!("{why}\n{}", self.logs())))
    }

    /// Runs `query` with a client of the running nodes, until `limit` or until one of them exits.
    async fn within<T>(
        &mut self,
        limit: Duration,
        query: impl AsyncFnOnce(&mut Client) -> Result<T, String>,
    ) -> Result<Result<T, String>, TimedOut> {
        let mut client = match Client::new(&self.nodes) {
            Ok(client) => client,
            Err(why) => return Ok(Err(why)),
        };
        let first_exit = async {
            loop {
                if let Some(why) = self.nodes.iter_mut().find_map(Node::exited) {
                    return why;
                }
                sleep(EXIT_POLL).await;
            }
        };

        let response = tokio::select! {
            response = timeout(limit, Box::pin(query(&mut client))) => response,
            why = first_exit => return Ok(Err(why)),
        };
        response.map_err(|_| {
            let seconds = limit.as_secs_f64();
            let awaited = client.describe_wait();
            let down = self.nodes.iter().filter(|node| !node.is_running());
            let down = down.map(|node| format!(". Node {} is paused or stopped", node.number));
            let down = down.collect::<Vec<_>>().concat();
            TimedOut(format!("timed out after {seconds} s, waiting for {awaited}{down}"))
        })
    }
}
