//! The side of a program that runs `vltava dev --control`.

use std::{
    fs,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    path::{Path, PathBuf},
    process::{Child, ChildStdout, Command, ExitStatus, Stdio},
    time::{Duration, Instant},
};

use rdkafka::{
    ClientConfig, Message as _,
    config::RDKafkaLogLevel,
    consumer::{BaseConsumer, Consumer as _},
    error::KafkaError,
    producer::{FutureProducer, FutureRecord},
};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::harness::WAIT_TIMEOUT;

pub(super) const BINARY: &str = env!("CARGO_BIN_EXE_vltava");

/// Shuts its cluster down when dropped.
pub(super) struct Controlled {
    pub(super) process: Child,
    /// The first line.
    pub(super) ready: Value,
    output: BufReader<ChildStdout>,
    stderr: NamedTempFile,
}

pub(super) fn command(words: &str) -> Command {
    let mut command = Command::new(BINARY);
    command.args(["dev", "--control"]).args(words.split_whitespace());
    command
}

/// Standard error of a start that fails as the protocol says.
pub(super) fn failure(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(output.stdout.is_empty(), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

/// The letter of `ps`; `None` once the process has ended, even if nobody has waited for it.
pub(super) fn state_of(pid: u64) -> Option<char> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.rsplit_once(") ")?.1.chars().next().filter(|state| !['Z', 'X'].contains(state))
}

pub(super) fn is_empty(dir: &Path) -> bool {
    fs::read_dir(dir).unwrap().next().is_none()
}

impl Controlled {
    pub(super) fn start(nodes: usize, words: &str) -> Self {
        Self::of(&mut command(&format!("--nodes {nodes} {words}")))
    }

    pub(super) fn of(command: &mut Command) -> Self {
        let stderr = NamedTempFile::new().unwrap();
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(stderr.reopen().unwrap());
        let mut process = command.spawn().unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());

        let mut dev = Self { process, ready: Value::Null, output, stderr };
        dev.ready = dev.read_line();
        dev
    }

    fn read_line(&mut self) -> Value {
        let mut line = String::new();
        self.output.read_line(&mut line).unwrap();
        serde_json::from_str(&line).unwrap_or_else(|e| panic!("{line:?}: {e}\n{}", self.notes()))
    }

    pub(super) fn send(&mut self, line: &str) -> Value {
        writeln!(self.process.stdin.as_mut().unwrap(), "{line}").unwrap();
        self.read_line()
    }

    pub(super) fn ok(&mut self, request: Value) -> Value {
        let response = self.send(&request.to_string());
        assert_eq!(response["ok"], true, "{request}: {response}");
        response
    }

    pub(super) fn error(&mut self, request: Value) -> String {
        let response = self.send(&request.to_string());
        assert_eq!(response["ok"], false, "{request}: {response}");
        response["error"].as_str().unwrap().to_owned()
    }

    pub(super) fn on_node(&mut self, request: &str, node: u64) -> Value {
        self.ok(json!({"request": request, "node": node}))
    }

    pub(super) fn leader(&mut self, topic: &str) -> u64 {
        let response = self.ok(json!({"request": "leader", "topic": topic, "partition": 0}));
        response["node"].as_u64().unwrap()
    }

    /// Waits for the end, without closing standard input. Nothing more may be printed.
    pub(super) fn ended(&mut self) -> ExitStatus {
        let mut rest = String::new();
        self.output.read_to_string(&mut rest).unwrap();
        assert_eq!(rest, "");
        self.process.wait().unwrap()
    }

    pub(super) fn notes(&self) -> String {
        fs::read_to_string(self.stderr.path()).unwrap()
    }

    pub(super) fn text(&self, field: &str) -> &str {
        self.ready[field].as_str().unwrap()
    }

    pub(super) fn directory(&self) -> PathBuf {
        self.text("directory").into()
    }

    /// Of the nodes, at the start.
    pub(super) fn pids(&self) -> Vec<u64> {
        let nodes = self.ready["nodes"].as_array().unwrap();
        nodes.iter().map(|node| node["pid"].as_u64().unwrap()).collect()
    }

    /// Standard output of a tool that must succeed.
    pub(super) fn tool(&self, words: &str) -> String {
        let mut command = Command::new(BINARY);
        command.args(words.split(' ')).args(["--bootstrap-server", self.text("bootstrapServers")]);
        let output = command.output().unwrap();
        assert!(output.status.success(), "{words}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    pub(super) fn client(&self) -> ClientConfig {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", self.text("bootstrapServers"));
        config.set("retry.backoff.ms", "20").set("reconnect.backoff.max.ms", "200");
        config.set_log_level(RDKafkaLogLevel::Emerg);
        config
    }
}

impl Drop for Controlled {
    fn drop(&mut self) {
        // This closes its standard input first.
        self.process.wait().unwrap();
    }
}

/// One record to partition 0, with `acks=all`.
pub(super) fn produce(
    mut config: ClientConfig,
    topic: &str,
    value: &str,
) -> Result<(), KafkaError> {
    config.set("message.timeout.ms", WAIT_TIMEOUT.as_millis().to_string());
    let producer: FutureProducer = config.create().unwrap();
    let record = FutureRecord::<(), str>::to(topic).partition(0).payload(value);
    let delivery = producer.send_result(record).map_err(|(error, _)| error)?;
    futures::executor::block_on(delivery).unwrap().map(drop).map_err(|(error, _)| error)
}

/// The first `count` values of a topic, as a member of a new group gets them.
pub(super) fn consume(mut config: ClientConfig, topic: &str, count: usize) -> Vec<String> {
    config.set("group.id", "readers").set("auto.offset.reset", "earliest");
    let consumer: BaseConsumer = config.create().unwrap();
    consumer.subscribe(&[topic]).unwrap();

    let began = Instant::now();
    let mut values = Vec::new();
    while values.len() < count {
        assert!(began.elapsed() < WAIT_TIMEOUT, "only {values:?} of {count} records");
        if let Some(Ok(record)) = consumer.poll(Duration::from_millis(100)) {
            values.push(record.payload_view::<str>().unwrap().unwrap().to_owned());
        }
    }
    values
}
