//! `vltava dev`: a cluster on loopback for trying things, without a file or a format step. Each node is a
//! child process with an ordinary `server.properties`, so that it can be killed and started by hand.

use std::{
    net::{TcpListener, UdpSocket},
    path::{Path, PathBuf},
    process::{Child, Command, ExitCode, Stdio},
    time::Duration,
};

use clap::Parser;
use tokio::signal::unix::{SignalKind, signal};

use super::{args, fail, print, start_check};
use crate::{
    base::{
        Mono,
        ports::{Clock as _, Entropy as _, Fs as _},
    },
    config::{ServerConfig, load::properties, registry},
    os::{
        OsClock, OsEntropy, OsFs,
        process::{self, Signal},
    },
    preflight::{self, Use},
    tools::{health_check, output::note, server_file},
};

const HOST: &str = "127.0.0.1";
/// Each node has one for clients, one for controllers and one for HTTP.
const PORTS: u16 = 3;
const REGISTRY_PORT: u16 = 8081;
const POLL: Duration = Duration::from_millis(20);
const SIGNAL_INTERVAL: Duration = Duration::from_secs(1);
const START_TIMEOUT: Duration = Duration::from_secs(60);
const LOG_BYTES_MAX: u64 = 64 << 20;

/// Start a cluster on this machine, with the web console. Ctrl-C stops it.
#[derive(Debug, Parser)]
#[command(name = "vltava dev")]
struct Arguments {
    /// Number of nodes. By default 1, or as many as --dir has.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=30))]
    nodes: Option<u16>,
    /// Directory in which to keep configuration, data and logs across runs. By default a temporary
    /// directory, which is removed on exit.
    #[arg(long, value_name = "DIRECTORY")]
    dir: Option<PathBuf>,
    /// The client port of the first node. Node N listens on PORT + 3 (N - 1) and the next two ports.
    /// By default 9092, or the one that --dir has.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=65_000))]
    port: Option<u16>,
    /// A YAML file or directory to apply before the cluster is ready, as `vltava apply` does.
    #[arg(long, value_name = "FILE|DIR")]
    apply: Option<PathBuf>,
}

/// One node of the cluster.
struct Node {
    file: PathBuf,
    config: ServerConfig,
    child: Option<Child>,
}

/// Runs the command; returns when the cluster has stopped.
pub(super) fn run(words: &[String]) -> ExitCode {
    let arguments: Arguments = match args::parse(words) {
        Ok(arguments) => arguments,
        Err(code) => return code,
    };
    let temporary = || std::env::temp_dir().join(format!("vltava-dev-{}", OsEntropy.uuid()));
    let dir = arguments.dir.clone().unwrap_or_else(temporary);
    let mut is_in_use = false;
    let done = prepare(&arguments, &dir).and_then(|mut nodes| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let served = runtime.map_err(|e| e.to_string()).and_then(|runtime| {
            runtime.block_on(serve(&mut nodes, &dir, arguments.apply.as_deref()))
        });
        stop(&mut nodes);
        is_in_use = nodes.iter().any(|node| Use::of(&node.config) != Use::Stopped);
        served
    });
    if is_in_use {
        note(&format!("a node that was started by hand still runs in {}", dir.display()));
    } else if arguments.dir.is_none()
        && let Err(e) = OsFs.remove_dir_all(&dir)
    {
        note(&format!("cannot remove {}: {e}", dir.display()));
    }
    done.map_or_else(|e| fail(&e), |()| ExitCode::SUCCESS)
}

fn file_of(dir: &Path, id: u16) -> PathBuf {
    dir.join(format!("node-{id}")).join("server.properties")
}

fn text(dir: &Path, id: u16, count: u16, first_port: u16) -> String {
    let port = |id: u16| first_port + PORTS * (id - 1);
    let controllers = if count >= 3 { 3 } else { 1 };
    let voters: Vec<_> =
        (1..=controllers).map(|id| format!("{id}@{HOST}:{}", port(id) + 1)).collect();
    let (roles, quorum) = match id <= controllers {
        true => ("broker,controller", format!(",CONTROLLER://{HOST}:{}", port(id) + 1)),
        false => ("broker", String::new()),
    };
    let (replicas, min_isr) = (count.min(3), if count >= 3 { 2 } else { 1 });
    let path = |key: &str, name: &str| {
        properties::line(key, &file_of(dir, id).with_file_name(name).to_string_lossy())
    };
    let mut out = format!(
        "node.id={id}\nprocess.roles={roles}\ncontroller.quorum.voters={}\n\
         controller.listener.names=CONTROLLER\nlisteners=PLAINTEXT://{HOST}:{}{quorum}\n\
         vltava.http.listener={HOST}:{}\nvltava.http.page=true\n{}\n{}\n\
         vltava.http.page.writes=true\n\
         default.replication.factor={replicas}\nmin.insync.replicas={min_isr}\n\
         group.initial.rebalance.delay.ms=0\noffsets.topic.replication.factor={replicas}\n",
        voters.join(","),
        port(id),
        port(id) + 2,
        path("log.dirs", "data"),
        path("vltava.log.file", "server.log"),
    );
    for topic in ["transaction.state.log", "share.coordinator.state.topic"] {
        out += &format!("{topic}.replication.factor={replicas}\n{topic}.min.isr={min_isr}\n");
    }
    out
}

/// Writes the files of a new cluster. Nothing is written if a port is taken.
fn write_files(a: &Arguments, dir: &Path) -> Result<u16, String> {
    let (count, first) = (a.nodes.unwrap_or(1), a.port.unwrap_or(9092));
    for port in first..first + PORTS * count {
        TcpListener::bind((HOST, port))
            .map_err(|e| format!("cannot use port {port}: {e}. Choose another with --port"))?;
    }
    if dir.to_string_lossy().contains(',') {
        return Err(format!("--dir {}: a path in log.dirs cannot contain a comma", dir.display()));
    }
    // The first file last: it says that the cluster is there.
    for id in (1..=count).rev() {
        let file = file_of(dir, id);
        let written = OsFs
            .create_dir_all(file.parent().unwrap_or(dir))
            .and_then(|()| OsFs.write_atomic(&file, text(dir, id, count, first).as_bytes()));
        written.map_err(|e| format!("{}: {e}", file.display()))?;
    }
    Ok(count)
}

/// The nodes in `dir`, configured and formatted.
fn prepare(a: &Arguments, dir: &Path) -> Result<Vec<Node>, String> {
    let dir = &std::path::absolute(dir).map_err(|e| format!("--dir {}: {e}", dir.display()))?;
    let count =
        match (1..=30).take_while(|id| matches!(OsFs.stat(&file_of(dir, *id)), Ok(Some(_)))).last()
        {
            Some(count) => count,
            None => write_files(a, dir)?,
        };
    let load = |id| {
        let file = file_of(dir, id);
        Ok(Node { config: server_file::load(&file, Vec::new())?.0, file, child: None })
    };
    let nodes: Vec<Node> = (1..=count).map(load).collect::<Result<_, String>>()?;
    let port = nodes
        .first()
        .and_then(|node| node.config.advertised_listeners.first())
        .map_or(0, |at| at.port);
    if a.nodes.is_some_and(|n| n != count) || a.port.is_some_and(|p| p != port) {
        return Err(format!(
            "{} has a cluster of {count} nodes on port {port}: omit --nodes and --port, or use \
             another --dir",
            dir.display()
        ));
    }
    let known = nodes
        .iter()
        .find_map(|node| start_check::ensemble(&node.config).cluster_id().map(str::to_owned));
    let cluster_id = known.unwrap_or_else(|| OsEntropy.uuid().to_string());
    for node in &nodes {
        check_location(node)?;
    }
    for node in &nodes {
        if Use::of(&node.config) != Use::Stopped {
            return Err(format!(
                "node {} of {} is already running",
                node.config.node_id,
                dir.display()
            ));
        }
        if let Some(problem) = preflight::ahead(&node.config, Use::Stopped, None).into_iter().next()
        {
            return Err(problem);
        }
        if !start_check::ensemble(&node.config).unformatted().is_empty() {
            format(node, &cluster_id)?;
        }
    }
    Ok(nodes)
}

/// The file holds absolute paths: in a copied or moved directory they name the original.
fn check_location(node: &Node) -> Result<(), String> {
    let (own, home) = (node.file.with_file_name("data"), node.file.parent());
    let suffix = Path::new(&format!("node-{}", node.config.node_id)).join("data");
    let real = |path: Option<&Path>| path.and_then(|path| path.canonicalize().ok());
    let mut dirs = node.config.log_dirs.iter();
    match dirs.find(|dir| dir.ends_with(&suffix) && real(dir.parent()) != real(home)) {
        Some(dir) => Err(format!(
            "{}: log.dirs is {}, not {}. The directory was copied or moved: correct log.dirs and \
             vltava.log.file in each node's server.properties",
            node.file.display(),
            dir.display(),
            own.display()
        )),
        None => Ok(()),
    }
}

/// In a process of its own, because the tool prints every bootstrap record.
fn format(node: &Node, cluster_id: &str) -> Result<(), String> {
    let id = format!("--cluster-id={cluster_id}");
    let output = std::env::current_exe().and_then(|program| {
        Command::new(program).args(["storage", "format", "-g", &id, "-c"]).arg(&node.file).output()
    });
    match output.map_err(|e| format!("cannot format {}: {e}", node.file.display()))? {
        output if output.status.success() => Ok(()),
        output => Err(String::from_utf8_lossy(&output.stderr).trim_end().to_owned()),
    }
}

impl Node {
    /// Says why the node has ended, the first time that it is found so.
    fn ended(&mut self) -> Option<String> {
        let status = self.child.as_mut()?.try_wait().ok()??;
        self.child = None;
        let log = self
            .config
            .logging
            .file
            .as_ref()
            .and_then(|log| args::read_text(Path::new(log), LOG_BYTES_MAX).ok());
        let error = log
            .iter()
            .flat_map(|log| log.lines().rev().take(5))
            .find(|line| line.contains(" ERROR "));
        let error = error.map(|line| format!("\n{line}")).unwrap_or_default();
        Some(format!(
            "node {} exited ({status}). To restart it: vltava server start {}{error}",
            self.config.node_id,
            self.file.display()
        ))
    }
}

/// Starts the nodes, and waits for a signal.
async fn serve(nodes: &mut [Node], dir: &Path, files: Option<&Path>) -> Result<(), String> {
    let failed = |e: std::io::Error| format!("cannot start the nodes: {e}");
    let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
    let mut signals =
        kinds.into_iter().map(signal).collect::<Result<Vec<_>, _>>().map_err(failed)?;
    let program = std::env::current_exe().map_err(failed)?;
    // The UDP port is a lock: of two clusters that start at once, one gets the TCP port.
    let own = nodes.iter().find_map(|node| registry::address(&node.config));
    let lock = UdpSocket::bind((HOST, REGISTRY_PORT)).ok();
    let lock = lock.filter(|_| own.is_none() && TcpListener::bind((HOST, REGISTRY_PORT)).is_ok());
    let mut listener =
        lock.as_ref().map(|_| format!("{}={HOST}:{REGISTRY_PORT}", registry::LISTENER));
    let registry = match own.or_else(|| lock.as_ref().map(|_| (HOST.to_owned(), REGISTRY_PORT))) {
        Some((host, port)) => format!("http://{host}:{port}"),
        None => format!("off, as port {REGISTRY_PORT} is in use"),
    };
    for node in nodes.iter_mut() {
        let mut command = Command::new(&program);
        // In a session of its own it does not get the terminal's Ctrl-C besides ours, which would hurry it.
        command
            .args(["server", "start", super::server::DETACHED])
            .arg(&node.file)
            .args(listener.take().into_iter().flat_map(|pair| ["--override".to_owned(), pair]))
            .stdin(Stdio::null());
        node.child = Some(command.spawn().map_err(failed)?);
    }
    let stopped =
        futures::future::select_all(signals.iter_mut().map(|signal| Box::pin(signal.recv())));
    tokio::select! {
        _ = stopped => Ok(()),
        failure = watch(nodes, dir, &registry, files) => Err(failure),
    }
}

/// Returns only if the cluster fails to start.
async fn watch(nodes: &mut [Node], dir: &Path, registry: &str, files: Option<&Path>) -> String {
    let deadline = tokio::time::Instant::now() + START_TIMEOUT;
    for at in 0..nodes.len() {
        loop {
            if let Some(why) = nodes.iter_mut().find_map(Node::ended) {
                return why;
            }
            let Some(config) = nodes.get(at).map(|node| node.config.clone()) else { break };
            match tokio::task::spawn_blocking(move || health_check::ask(&config)).await {
                Ok(Ok(())) => break,
                Ok(Err(why)) if tokio::time::Instant::now() >= deadline => {
                    return format!("startup timed out: {why}");
                }
                _ => tokio::time::sleep(POLL).await,
            }
        }
    }
    if let Some(files) = files
        && let Err(why) = apply(nodes, registry, files).await
    {
        return format!("--apply {}: {why}", files.display());
    }
    print(&welcome(nodes, dir, registry));
    loop {
        nodes.iter_mut().filter_map(Node::ended).for_each(|why| note(&why));
        tokio::time::sleep(POLL * 10).await;
    }
}

/// In a process of its own, which prints the changes and any error.
async fn apply(nodes: &[Node], registry: &str, files: &Path) -> Result<(), String> {
    let mut command = Command::new(std::env::current_exe().map_err(|e| e.to_string())?);
    let first = nodes.iter().find_map(|node| node.config.advertised_listeners.first());
    command
        .args(["apply", "--file"])
        .arg(files)
        .args(first.map(|at| format!("--bootstrap-server={}:{}", at.host, at.port)));
    command.args(registry.starts_with("http").then(|| format!("--registry-url={registry}")));
    let mut child = command.spawn().map_err(|e| e.to_string())?;
    loop {
        match child.try_wait().map_err(|e| e.to_string())? {
            Some(status) if status.success() => return Ok(()),
            Some(_) => return Err("failed, so the cluster is stopped".to_owned()),
            None => tokio::time::sleep(POLL).await,
        }
    }
}

fn welcome(nodes: &[Node], dir: &Path, registry: &str) -> String {
    let listeners = nodes.iter().filter_map(|node| node.config.advertised_listeners.first());
    let servers =
        listeners.map(|at| format!("{}:{}", at.host, at.port)).collect::<Vec<_>>().join(",");
    let mut out = format!("The cluster is ready.\n  bootstrap.servers  {servers}\n");
    if let Some((host, port)) = nodes.first().and_then(|node| node.config.http_listener.as_ref()) {
        out += &format!("  web console        http://{host}:{port}/\n");
    }
    out += &format!("  schema registry    {registry}\n");
    out += &format!("  data and logs      {}\n", dir.display());
    for (node, child) in nodes.iter().filter_map(|node| Some((node, node.child.as_ref()?))) {
        out += &format!("  node {:<13} process {}\n", node.config.node_id.0, child.id());
    }
    let first = servers.split(',').next().unwrap_or_default();
    let program = std::env::args().next().unwrap_or_else(|| "vltava".to_owned());
    let at = format!("--topic demo --bootstrap-server {first}");
    out + &format!(
        "\nTry, in another terminal:\n  {program} topics --create {at}\n  \
         echo hello | {program} console-producer {at}\n  \
         {program} console-consumer --from-beginning {at}\n\nCtrl-C stops the cluster.\n"
    )
}

/// Stops the brokers before the controllers, which they need for a controlled shutdown.
fn stop(nodes: &mut [Node]) {
    for is_controller in [false, true] {
        let chosen = nodes.iter_mut().filter(|node| node.config.roles.controller == is_controller);
        let mut children: Vec<Child> = chosen.filter_map(|node| node.child.take()).collect();
        let mut next_signal = Duration::ZERO;
        let clock = OsClock::new();
        while !children.is_empty() {
            // Further signals end the wait for other replicas, which are stopping too.
            if clock.now().mono.since(Mono(0)) >= next_signal {
                next_signal += SIGNAL_INTERVAL;
                for pid in children.iter().filter_map(|child| i32::try_from(child.id()).ok()) {
                    // It may just have ended.
                    _ = process::signal(pid, Signal::TERM);
                }
            }
            std::thread::sleep(POLL);
            children.retain_mut(|child| matches!(child.try_wait(), Ok(None)));
        }
    }
}
