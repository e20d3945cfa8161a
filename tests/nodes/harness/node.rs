//! One node: its directory, its settings, its process, and what may happen to it.

use std::{
    fs,
    io::{self, Read as _, Write as _},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpStream},
    path::PathBuf,
    process::{Child, Command, ExitStatus, Stdio},
    sync::Arc,
};

use bytes::Bytes;
use rdkafka::ClientConfig;
use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};
use tokio::net::TcpSocket;
use vltava_app::{
    base::{ErrorCode, Uuid},
    wire::{
        api::{
            configs::AlterConfigsResourceResponse,
            metadata::{MetadataRequest, MetadataResponse},
            topics::CreateTopicsRequest,
        },
        codec::to_bytes,
        frame::{decode_response, encode_request},
        message::Request,
    },
};

use super::{
    Cluster, WAIT_TIMEOUT, clients, cluster::ClusterEnv, eventually, ports::free_port,
    propagation::Member, requests,
};

pub(crate) const CLUSTER_ID: &str = "AAAAAAAAAAAAAAAAAAAABA";

/// `TESTED_BINARY` replaces cargo's own build.
pub(crate) fn binary() -> PathBuf {
    std::env::var_os("TESTED_BINARY").unwrap_or_else(|| env!("CARGO_BIN_EXE_vltava").into()).into()
}

/// The binary, in silence.
fn vltava(args: &[&str]) -> Command {
    let mut command = Command::new(binary());
    command.args(args).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command
}

/// `settings` behind those lines of `defaults` whose keys it does not set: a node says so when a key
/// stands twice.
pub(super) fn overridden(defaults: &str, settings: &str) -> String {
    let key = |line: &str| line.split('=').next().unwrap_or_default().to_owned();
    let set: Vec<String> = settings.lines().map(key).collect();
    let kept = defaults.lines().filter(|line| !set.contains(&key(line)));
    kept.chain(settings.lines()).flat_map(|line| [line, "\n"]).collect()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Roles {
    Broker,
    Controller,
    Both,
}

pub(crate) struct Node {
    pub(crate) id: i32,
    pub(crate) roles: Roles,
    /// Its directory: `server.properties`, `node.log`, and what `log.dirs` names.
    pub(crate) dir: PathBuf,
    /// The log directory `data`, which it has unless its settings say otherwise.
    pub(crate) data: PathBuf,
    /// Where clients connect.
    pub(crate) port: u16,
    /// Where controllers connect.
    pub(crate) controller: u16,
    /// Where metrics and health may be served.
    pub(crate) http: u16,
    process: Option<Child>,
    pub(super) home: Arc<ClusterEnv>,
}

impl Node {
    /// A broker and controller of its own.
    pub(crate) fn alone(settings: &str) -> Self {
        Cluster::of(1, settings).nodes.remove(0)
    }

    /// A directory and ports; nothing is written or started.
    pub(super) fn new(home: &Arc<ClusterEnv>, id: i32, roles: Roles) -> Self {
        let dir = home.node_dir(id);
        let data = dir.join("data");
        let [port, controller, http] = [(); 3].map(|()| free_port());
        home.members().insert(port, Member { roles, pid: None, is_plaintext: false });
        let home = Arc::clone(home);
        Self { id, roles, dir, data, port, controller, http, process: None, home }
    }

    pub(crate) fn is_broker(&self) -> bool {
        self.roles != Roles::Controller
    }

    pub(crate) fn is_controller(&self) -> bool {
        self.roles != Roles::Broker
    }

    /// Where clients reach it.
    pub(crate) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    pub(crate) fn controller_address(&self) -> String {
        format!("127.0.0.1:{}", self.controller)
    }

    /// What a client of this node alone needs to know.
    pub(crate) fn client(&self) -> ClientConfig {
        clients::config(&self.address())
    }

    pub(crate) fn config(&self) -> String {
        self.dir.join("server.properties").to_str().unwrap().to_owned()
    }

    /// Writes its file. `settings`: further lines, in which `DIR` stands for its directory and
    /// `HTTP` for its HTTP port; they override what is set here.
    pub(crate) fn configure(&self, settings: &str) {
        let (client, controller) = (self.address(), self.controller_address());
        let (roles, listeners) = match self.roles {
            Roles::Broker => ("broker", format!("PLAINTEXT://{client}")),
            Roles::Controller => ("controller", format!("CONTROLLER://{controller}")),
            Roles::Both => {
                ("broker,controller", format!("PLAINTEXT://{client},CONTROLLER://{controller}"))
            }
        };
        let own = format!(
            "process.roles={roles}\nnode.id={}\nlisteners={listeners}\n\
             controller.listener.names=CONTROLLER\nlog.dirs=DIR/data\n\
             vltava.log.file=DIR/node.log\n",
            self.id
        );
        let text = overridden(&own, settings).replace("DIR", self.dir.to_str().unwrap());
        let text = text.replace("HTTP", &self.http.to_string());
        fs::write(self.config(), text).unwrap();
    }

    /// Formats what is not formatted yet.
    pub(crate) fn format(&self, cluster: &str, more: &[&str]) {
        let config = self.config();
        let args = ["storage", "format", "-t", cluster, "-c", &config];
        assert!(vltava(&[&args[..], more].concat()).status().unwrap().success());
    }

    pub(crate) fn start(&mut self) {
        self.start_by(&mut vltava(&["server", "start", &self.config()]));
    }

    /// Starts it by a command of the test's own.
    pub(crate) fn start_by(&mut self, command: &mut Command) {
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        self.process = Some(command.spawn().unwrap());

        let config = fs::read_to_string(self.config()).unwrap_or_default();
        let listener = format!("PLAINTEXT://{}", self.address());
        let is_plaintext = config.split(['=', ',', '\n']).any(|word| word == listener)
            && !config.contains("PLAINTEXT:S");
        let pid = self.process.as_ref().map(Child::id);
        self.home.members().insert(self.port, Member { roles: self.roles, pid, is_plaintext });
    }

    /// Starts it and waits until it listens, and with a quorum until every live broker lists it.
    pub(crate) fn restart(&mut self) {
        self.start();
        self.await_listening();
        if self.has_quorum() {
            self.await_metadata_everywhere();
        }
    }

    /// Waits for all of its listeners, which open one after another.
    pub(crate) fn await_listening(&self) {
        eventually(&format!("node {} listens", self.id), || dial(self.main_port()).is_ok());

        let config = fs::read_to_string(self.config()).unwrap_or_default();
        let listeners = config.lines().rev().find_map(|line| line.strip_prefix("listeners="));
        for listener in listeners.into_iter().flat_map(|list| list.split(',')) {
            let port = listener.rsplit_once(':').unwrap().1.parse().unwrap();
            eventually(&format!("node {} listens on {listener}", self.id), || is_listening(port));
        }
    }

    /// Its clients' port, or its only one.
    fn main_port(&self) -> u16 {
        if self.is_broker() { self.port } else { self.controller }
    }

    /// Starts it, expecting a failure; returns its output.
    pub(crate) fn rejection(&self) -> String {
        let start = ["server", "start", &self.config()];
        let ran = vltava(&start).stderr(Stdio::piped()).output().unwrap();
        assert_eq!(ran.status.code(), Some(1));
        String::from_utf8(ran.stderr).unwrap()
    }

    pub(crate) fn is_running(&mut self) -> bool {
        self.process.as_mut().is_some_and(|p| p.try_wait().unwrap().is_none())
    }

    /// What it has logged, over all its lives.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.dir.join("node.log")).unwrap_or_default()
    }

    /// The lines of its log that have `part` in them.
    pub(crate) fn log_lines(&self, part: &str) -> Vec<String> {
        self.log().lines().filter(|l| l.contains(part)).map(str::to_owned).collect()
    }

    /// The last epoch in which it became the active controller, if it runs and did not resign since.
    pub(super) fn leads(&self) -> Option<i32> {
        self.process.as_ref()?;
        let log = self.log();
        let active = log.rfind("This node is the active controller")?;
        if log[active..].contains("no longer the active controller") {
            return None;
        }
        let line = log[..active].rfind('\n').map_or(0, |n| n + 1);
        let line = log[line..].lines().next()?;
        let digits = line.split("epoch=").nth(1)?;
        digits.chars().take_while(char::is_ascii_digit).collect::<String>().parse().ok()
    }

    pub(crate) fn await_log(&self, text: &str) {
        eventually(&format!("node {} says: {text}", self.id), || self.log().contains(text));
    }

    /// Status and body of its response to `GET path`; `None` while it does not listen.
    pub(crate) fn get(&self, path: &str, accept: &str) -> Option<(u16, String)> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.http)).ok()?;
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        // Or the registry keeps the connection, and the read below lasts until it is idle.
        let headers = format!("Host: localhost\r\nAccept: {accept}\r\nConnection: close\r\n");
        let request = format!("GET {path} HTTP/1.1\r\n{headers}\r\n");
        stream.write_all(request.as_bytes()).ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).ok()?;
        let (head, body) = response.split_once("\r\n\r\n")?;
        Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
    }

    /// The response to one request, if there is one.
    pub(crate) fn try_call<R: Request>(&self, request: &R, version: i16) -> Option<R::Response> {
        call_at(self.main_port(), request, version)
    }

    pub(crate) fn call<R: Request>(&self, request: &R, version: i16) -> R::Response {
        self.try_call(request, version).expect("an answer")
    }

    /// What this broker says of all brokers and topics.
    pub(crate) fn metadata(&self) -> Option<MetadataResponse> {
        self.try_call(&MetadataRequest::default(), 12)
    }

    /// Makes a topic; its id.
    pub(crate) fn make(&self, topic: &CreateTopicsRequest) -> Uuid {
        let made = self.call(topic, 7).topics.remove(0);
        assert_eq!(made.error_code, ErrorCode::None, "{made:?}");
        self.await_metadata_everywhere();
        made.topic_id
    }

    /// A topic whose partitions have one replica.
    pub(crate) fn create(&self, topic: &str, partitions: i32) {
        self.make(&requests::create(topic, partitions, 1));
    }

    /// Sets keys of a resource, or takes them away (`None`).
    pub(crate) fn alter(
        &self,
        resource: (i8, &str),
        keys: &[(&str, Option<&str>)],
    ) -> AlterConfigsResourceResponse {
        let response = self.call(&requests::alter(resource, keys), 1).responses.remove(0);
        if response.error_code == ErrorCode::None {
            self.await_configs_everywhere(resource);
        }
        response
    }

    /// Has the system forget what it holds of the files of `partition` in memory.
    pub(crate) fn cool(&self, partition: &str) {
        for entry in self.data.join(partition).read_dir().unwrap() {
            let file = fs::File::open(entry.unwrap().path()).unwrap();
            file.sync_all().unwrap();
            rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed).unwrap();
        }
    }
}

/// Faults, and ends in order.
impl Node {
    /// kill -9.
    pub(crate) fn kill(&mut self) {
        self.process.as_mut().unwrap().kill().unwrap();
        self.ended();
    }

    pub(crate) fn kill_and_restart(&mut self) {
        self.kill();
        self.restart();
    }

    /// It stops responding, and its connections stay, until it is thawed.
    pub(crate) fn freeze(&self) {
        self.signal(Signal::STOP);
        // Its threads may run on for a moment, and respond.
        waitpid(Some(self.pid()), WaitOptions::UNTRACED).unwrap();
    }

    pub(crate) fn thaw(&self) {
        self.signal(Signal::CONT);
    }

    /// Signals it to stop, as an operator does.
    pub(crate) fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    /// Waits until it has ended.
    pub(crate) fn ended(&mut self) -> ExitStatus {
        self.process.take().unwrap().wait().unwrap()
    }

    /// A clean stop.
    pub(crate) fn stop(&mut self) {
        self.terminate();
        assert!(self.ended().success(), "a clean stop exits with 0");
    }

    /// Takes a directory away under its feet.
    pub(crate) fn lose(&self, name: &str) {
        fs::rename(self.dir.join(name), self.dir.join(format!("lost-{name}"))).unwrap();
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).unwrap();
    }

    /// The most memory that the process has had resident.
    pub(crate) fn peak_bytes(&self) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid().as_raw_pid()));
        let status = status.unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
        line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() << 10
    }

    fn pid(&self) -> Pid {
        Pid::from_child(self.process.as_ref().unwrap())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let ended = self.process.as_mut().map(Child::try_wait);
            let (id, address) = (self.id, self.address());
            println!("--- node {id}, {address}, ended: {ended:?}\n{}", self.log());
        }
        if let Some(mut process) = self.process.take() {
            // It may have ended by itself.
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

pub(crate) fn call_at<R: Request>(port: u16, request: &R, version: i16) -> Option<R::Response> {
    let mut stream = dial(port).ok()?;
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let frame = to_bytes(&encode_request(1, Some("test"), request, version).unwrap()).unwrap();
    stream.write_all(&frame).ok()?;
    let mut length = [0; 4];
    stream.read_exact(&mut length).ok()?;
    let mut frame = vec![0; usize::try_from(i32::from_be_bytes(length)).unwrap()];
    stream.read_exact(&mut frame).ok()?;
    Some(decode_response(&Bytes::from(frame), version).unwrap().1)
}

fn dial(port: u16) -> io::Result<TcpStream> {
    TcpStream::connect(("127.0.0.1", port))
}

/// Does not connect, which would count in the metrics and logs that tests check.
fn is_listening(port: u16) -> bool {
    let is_in_use = |socket: TcpSocket, host: IpAddr| {
        socket.set_reuseaddr(true).unwrap();
        socket.bind((host, port).into()).is_err_and(|e| e.kind() == io::ErrorKind::AddrInUse)
    };
    is_in_use(TcpSocket::new_v4().unwrap(), Ipv4Addr::UNSPECIFIED.into())
        || TcpSocket::new_v6().is_ok_and(|socket| is_in_use(socket, Ipv6Addr::LOCALHOST.into()))
}
