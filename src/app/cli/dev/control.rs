//! `--control`: serves the program that started `dev`, over standard input and output.

use std::{
    collections::BTreeMap,
    io::{self, BufRead, Read as _},
    os::unix::process::parent_id,
    process::ExitCode,
    time::Duration,
};

use serde::Serialize;
use tokio::{sync::mpsc, time::sleep};

use super::{
    client::{Client, Deadline},
    cluster::Cluster,
    layout::{self, MECHANISM, SUPER_USER},
    node::Node,
    protocol::{self, Credentials, Ready, ReadyNode, Reply, Request},
};
use crate::tools::output::{note, print};

const LINE_BYTES_MAX: u64 = 1 << 20;
const PARENT_POLL: Duration = Duration::from_millis(100);

/// The process that started this one.
///
/// The end of standard input is not enough to notice its death, as a worker that it forked keeps the
/// pipe open. The kernel's death signal would come too early, when the spawning thread of a pool ends.
pub(super) struct Parent(u32);

impl Parent {
    pub(super) fn current() -> Self {
        Self(parent_id())
    }

    pub(super) async fn ended(self) {
        while parent_id() == self.0 {
            sleep(PARENT_POLL).await;
        }
    }
}

/// Announces the cluster, and responds to requests until `shutdown` or the end of the input.
pub(super) async fn serve(cluster: &mut Cluster) -> Result<(), String> {
    let mut requests = read_requests().map_err(|e| format!("cannot start a thread: {e}"))?;
    send(&ready(cluster)).await?;

    loop {
        let request = tokio::select! {
            request = requests.recv() => request,
            never = cluster.report_exits() => match never {},
        };
        let Some(request) = request else { return Ok(()) };
        cluster.note_exits();

        let is_last = request == Ok(Request::Shutdown);
        let outcome = match request {
            Ok(request) => Box::pin(carry_out(cluster, request)).await,
            Err(why) => Err(why),
        };
        send(&protocol::response(outcome)).await?;
        if is_last {
            return Ok(());
        }
    }
}

async fn carry_out(cluster: &mut Cluster, request: Request) -> Result<Reply, String> {
    match request {
        Request::Stop { node } => cluster.stop(node).await?,
        Request::Kill { node } => cluster.kill(node).await?,
        Request::Pause { node } => cluster.pause(node).await?,
        Request::Resume { node } => cluster.resume(node).await?,
        Request::CreateTopic(topic) => cluster.create_topic(&topic).await?,
        Request::AwaitAssigned { group, members, timeout } => {
            let deadline = Deadline::after(timeout);
            let wait = async |c: &mut Client| c.await_assigned(&group, members, &deadline).await;
            cluster.administer(deadline.hard_limit(), wait).await?;
        }
        Request::AwaitCaughtUp { group, topics, timeout } => {
            let deadline = Deadline::after(timeout);
            let wait = async |c: &mut Client| c.await_caught_up(&group, &topics, &deadline).await;
            cluster.administer(deadline.hard_limit(), wait).await?;
        }
        Request::Compact { topic } => cluster.compact(&topic).await?,
        Request::Expire { topic } => cluster.expire(&topic).await?,
        Request::Reset => cluster.reset().await?,
        Request::AwaitFault { fault, timeout } => {
            cluster.faults()?.await_spent(fault, timeout).await?
        }
        Request::CancelFault { fault } => cluster.faults()?.rules().entry(fault)?.is_active = false,
        Request::ClearFaults => cluster.clear_faults()?,
        Request::Shutdown => {}
        Request::AddFault(rule) => {
            return Ok(Reply::Fault { id: cluster.faults()?.rules().add(rule) });
        }
        Request::CountFault { fault } => {
            return Ok(Reply::Fired { count: cluster.faults()?.rules().entry(fault)?.fired });
        }
        Request::Restart { node } => {
            return Ok(Reply::Restarted { pid: cluster.restart(node).await? });
        }
        Request::Leader { topic, partition } => {
            return Ok(Reply::Leader { node: cluster.leader(&topic, partition).await? });
        }
        Request::Logs => return Ok(Reply::Logs(cluster.logs())),
    }
    Ok(Reply::Done)
}

fn ready(cluster: &Cluster) -> Ready {
    let describe = |node: &Node| ReadyNode {
        id: node.number,
        pid: node.pid(),
        bootstrap_server: node.bootstrap_server(),
        log_file: node.log_file().map(|path| path.display().to_string()),
    };

    let mut users = BTreeMap::new();
    for user in &cluster.users {
        let password = user.password.expose().to_owned();
        users.insert(user.name.clone(), Credentials { mechanism: user.mechanism, password });
    }
    if let Some(password) = cluster.password.clone() {
        users.insert(SUPER_USER.to_owned(), Credentials { mechanism: MECHANISM, password });
    }

    Ready {
        version: protocol::VERSION,
        bootstrap_servers: cluster.bootstrap_servers(),
        registry_url: cluster.registry_url.clone(),
        console_url: cluster.console_url(),
        directory: cluster.directory.path().display().to_string(),
        nodes: cluster.nodes.iter().map(describe).collect(),
        client_config: cluster.password.as_deref().map(layout::client_config).unwrap_or_default(),
        librdkafka_config: layout::librdkafka_config(
            cluster.bootstrap_servers(),
            cluster.password.as_deref(),
        ),
        users,
        warnings: cluster.warnings.clone(),
    }
}

/// On another thread: a pipe that nobody reads must not keep us from noticing a signal.
async fn send(message: &impl Serialize) -> Result<(), String> {
    let line = serde_json::to_string(message).map_err(|e| e.to_string())? + "\n";
    match tokio::task::spawn_blocking(move || print(&line)).await {
        Ok(ExitCode::SUCCESS) => Ok(()),
        _ => Err("cannot write to standard output, so the cluster is stopped".to_owned()),
    }
}

/// One item for each line. The channel closes with the input.
fn read_requests() -> io::Result<mpsc::Receiver<Result<Request, String>>> {
    let (sender, receiver) = mpsc::channel(1);
    let forward = move || {
        let mut input = io::stdin().lock();
        loop {
            match read_request(&mut input) {
                Ok(Some(request)) => _ = sender.blocking_send(request),
                Ok(None) => return,
                Err(e) => return note(&format!("cannot read standard input: {e}")),
            }
        }
    };
    std::thread::Builder::new().name("requests".to_owned()).spawn(forward)?;
    Ok(receiver)
}

/// `None` at the end of the input.
fn read_request(input: &mut impl BufRead) -> io::Result<Option<Result<Request, String>>> {
    let mut line = Vec::new();
    let length = input.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
    if length == 0 {
        return Ok(None);
    }
    if length as u64 == LINE_BYTES_MAX && !line.ends_with(b"\n") {
        input.skip_until(b'\n')?;
        return Ok(Some(Err(format!("a request must have less than {LINE_BYTES_MAX} bytes"))));
    }
    Ok(Some(Request::parse(&line)))
}
