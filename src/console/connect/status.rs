//! The response to `GET /connectors/NAME/status`. Synchronous.

use std::iter::once;

use serde::Deserialize;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum State {
    Failed,
    Unassigned,
    Restarting,
    Stopped,
    Paused,
    Running,
    #[serde(other)]
    Unknown,
}

impl State {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Failed => "FAILED",
            Self::Unassigned => "UNASSIGNED",
            Self::Restarting => "RESTARTING",
            Self::Stopped => "STOPPED",
            Self::Paused => "PAUSED",
            Self::Running => "RUNNING",
            Self::Unknown => "unknown",
        }
    }
}

/// A connector itself, or one of its tasks. It has no `Debug`, because a trace can hold secrets.
#[derive(Deserialize)]
pub(crate) struct Instance {
    /// `None` for the connector.
    pub(crate) id: Option<u32>,
    pub(crate) state: State,
    worker_id: Option<String>,
    pub(super) trace: Option<String>,
}

impl Instance {
    pub(crate) fn name(&self) -> String {
        self.id.map_or_else(|| "the connector".to_owned(), |id| format!("task {id}"))
    }

    /// Only a host and a port.
    pub(super) fn worker(&self) -> &str {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || ".-_:[]".contains(c);
        let id = self.worker_id.as_deref();
        id.filter(|id| id.len() <= 300 && id.chars().all(is_plain)).unwrap_or("unknown")
    }
}

#[derive(Deserialize)]
pub(crate) struct Status {
    pub(crate) connector: Instance,
    pub(crate) tasks: Vec<Instance>,
    #[serde(rename = "type")]
    kind: Option<String>,
}

impl Status {
    pub(crate) fn instances(&self) -> impl Iterator<Item = &Instance> {
        once(&self.connector).chain(&self.tasks)
    }

    pub(crate) fn count_tasks(&self, state: State) -> usize {
        self.tasks.iter().filter(|task| task.state == state).count()
    }

    pub(super) fn kind(&self) -> &str {
        self.kind.as_deref().filter(|kind| ["source", "sink"].contains(kind)).unwrap_or("unknown")
    }
}
