//! The lines of `--control`, as `docs/dev.md` describes them. No I/O.
//!
//! Both sides ignore unknown fields, so a new field or request needs no new version.

use std::{
    collections::{BTreeMap, BTreeSet},
    num::NonZeroU32,
    time::Duration,
};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::{
    cluster::REQUEST_TIMEOUT,
    faults::rules::{Action, Filter, Names, Rule},
};

pub(super) const VERSION: u32 = 1;

/// The first line.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Ready {
    pub(super) version: u32,
    pub(super) bootstrap_servers: String,
    pub(super) registry_url: String,
    pub(super) console_url: Option<String>,
    pub(super) directory: String,
    pub(super) nodes: Vec<ReadyNode>,
    pub(super) client_config: BTreeMap<&'static str, String>,
    pub(super) librdkafka_config: BTreeMap<&'static str, String>,
    pub(super) users: BTreeMap<String, Credentials>,
    pub(super) warnings: Vec<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ReadyNode {
    pub(super) id: i32,
    pub(super) pid: Option<u32>,
    pub(super) bootstrap_server: Option<String>,
    pub(super) log_file: Option<String>,
}

#[derive(Debug, Serialize)]
pub(super) struct Credentials {
    pub(super) mechanism: &'static str,
    pub(super) password: String,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Request {
    Stop { node: i32 },
    Kill { node: i32 },
    Pause { node: i32 },
    Resume { node: i32 },
    Restart { node: i32 },
    CreateTopic(NewTopic),
    Leader { topic: String, partition: i32 },
    AwaitAssigned { group: String, members: Option<usize>, timeout: Duration },
    AwaitCaughtUp { group: String, topics: BTreeSet<String>, timeout: Duration },
    Compact { topic: String },
    Expire { topic: String },
    Reset,
    AddFault(Rule),
    CountFault { fault: usize },
    AwaitFault { fault: usize, timeout: Duration },
    CancelFault { fault: usize },
    ClearFaults,
    Logs,
    Shutdown,
}

/// What is absent is the cluster's default.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct NewTopic {
    pub(super) name: String,
    pub(super) partitions: Option<i32>,
    pub(super) replication_factor: Option<i16>,
    pub(super) configs: BTreeMap<String, String>,
}

/// What a request that succeeded returns.
#[derive(Debug)]
pub(super) enum Reply {
    Done,
    Restarted { pid: Option<u32> },
    Leader { node: i32 },
    Fault { id: usize },
    Fired { count: u32 },
    Logs(String),
}

/// The fields of a request. A derived reader would not say which of them is invalid.
struct Fields(Map<String, Value>);

impl Fields {
    fn optional<'a, T: Deserialize<'a>>(&'a self, name: &str) -> Result<Option<T>, String> {
        let given = self.0.get(name).filter(|value| !value.is_null());
        given.map(T::deserialize).transpose().map_err(|e| format!("field {name}: {e}"))
    }

    fn required<'a, T: Deserialize<'a>>(&'a self, name: &str) -> Result<T, String> {
        self.optional(name)?.ok_or_else(|| format!("field {name} is missing"))
    }

    fn milliseconds(&self, name: &str) -> Result<Option<Duration>, String> {
        Ok(self.optional(name)?.map(Duration::from_millis))
    }

    fn timeout(&self) -> Result<Duration, String> {
        Ok(self.milliseconds("timeoutMs")?.unwrap_or(REQUEST_TIMEOUT))
    }

    fn rule(&self) -> Result<Rule, String> {
        let loses_response = self.optional("loseResponse")?.unwrap_or(false);
        let action = match (self.optional("error")?, self.milliseconds("delayMs")?, loses_response)
        {
            (Some(error), None, false) => Action::fail_with(error)?,
            (None, Some(delay), false) => Action::Delay(delay),
            (None, None, true) => Action::LoseResponse,
            _ => return Err("a fault needs one of error, delayMs and loseResponse".to_owned()),
        };

        let mut names = Names::new();
        for filter in Filter::ALL {
            names.extend(self.optional(filter.name())?.map(|name| (filter, name)));
        }
        let count = self.optional("count")?.unwrap_or(NonZeroU32::MIN);
        Rule::new(self.required("api")?, names, action, count)
    }

    /// Numbers and booleans stand for their text.
    fn configs(&self) -> Result<BTreeMap<String, String>, String> {
        let given: Map<String, Value> = self.optional("configs")?.unwrap_or_default();
        let text = |(key, value): (String, Value)| match value {
            Value::String(text) => Ok((key, text)),
            Value::Number(_) | Value::Bool(_) => Ok((key, value.to_string())),
            _ => Err(format!("field configs: {key} is {value}, but must be a string")),
        };
        given.into_iter().map(text).collect()
    }
}

impl Request {
    pub(super) fn parse(line: &[u8]) -> Result<Self, String> {
        let fields = serde_json::from_slice(line)
            .map(Fields)
            .map_err(|e| format!("a request must be a JSON object on one line: {e}"))?;

        Ok(match fields.required("request")? {
            "stop" => Self::Stop { node: fields.required("node")? },
            "kill" => Self::Kill { node: fields.required("node")? },
            "pause" => Self::Pause { node: fields.required("node")? },
            "resume" => Self::Resume { node: fields.required("node")? },
            "restart" => Self::Restart { node: fields.required("node")? },
            "createTopic" => Self::CreateTopic(NewTopic {
                name: fields.required("name")?,
                partitions: fields.optional("partitions")?,
                replication_factor: fields.optional("replicationFactor")?,
                configs: fields.configs()?,
            }),
            "leader" => Self::Leader {
                topic: fields.required("topic")?,
                partition: fields.optional("partition")?.unwrap_or(0),
            },
            "awaitAssigned" => Self::AwaitAssigned {
                group: fields.required("group")?,
                members: fields.optional("members")?,
                timeout: fields.timeout()?,
            },
            "awaitCaughtUp" => Self::AwaitCaughtUp {
                group: fields.required("group")?,
                topics: fields.optional("topics")?.unwrap_or_default(),
                timeout: fields.timeout()?,
            },
            "compact" => Self::Compact { topic: fields.required("topic")? },
            "expire" => Self::Expire { topic: fields.required("topic")? },
            "reset" => Self::Reset,
            "addFault" => Self::AddFault(fields.rule()?),
            "countFault" => Self::CountFault { fault: fields.required("fault")? },
            "awaitFault" => {
                Self::AwaitFault { fault: fields.required("fault")?, timeout: fields.timeout()? }
            }
            "cancelFault" => Self::CancelFault { fault: fields.required("fault")? },
            "clearFaults" => Self::ClearFaults,
            "logs" => Self::Logs,
            "shutdown" => Self::Shutdown,
            other => {
                return Err(format!(
                    "request {other} is unknown: use stop, kill, pause, resume, restart, \
                     createTopic, leader, awaitAssigned, awaitCaughtUp, compact, expire, reset, \
                     addFault, countFault, awaitFault, cancelFault, clearFaults, logs or shutdown"
                ));
            }
        })
    }
}

pub(super) fn response(outcome: Result<Reply, String>) -> Value {
    match outcome {
        Ok(Reply::Done) => json!({"ok": true}),
        Ok(Reply::Restarted { pid }) => json!({"ok": true, "pid": pid}),
        Ok(Reply::Leader { node }) => json!({"ok": true, "node": node}),
        Ok(Reply::Fault { id }) => json!({"ok": true, "fault": id}),
        Ok(Reply::Fired { count }) => json!({"ok": true, "fired": count}),
        Ok(Reply::Logs(logs)) => json!({"ok": true, "logs": logs}),
        Err(error) => json!({"ok": false, "error": error}),
    }
}
