//! Pause, resume and restart in Kafka Connect.
//!
//! No broker sees these requests, so they are authorized here. Connect accepts a change before it makes
//! it, so a form succeeds only when the connector's status shows the result.

use std::{collections::BTreeSet, time::Duration};

use tokio::time::{Instant, sleep};

use super::{
    Action, Binding, Call, Needs, Outcome, Run,
    form::{Field, Input::Line, optional, required},
};
use crate::{
    PAGE_TIMEOUT,
    admin::AdminError,
    base::ErrorCode,
    cluster::unavailable,
    connect::{
        connector_link,
        status::{Instance, State, Status},
        workers::{ConnectorPath, READ_TIMEOUT, Workers},
    },
    layout::count,
    metadata::acls::{CLUSTER, Operation, ResourceKind},
};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const REACH_WITHIN: Duration = Duration::from_secs(10);
/// A task that fails at its first record is RUNNING until then.
const STABLE_FOR: Duration = Duration::from_secs(1);

const CONNECTOR: Field = required("connector", "Connector", Line(""));
const CONNECT_CLUSTER: Field = optional("cluster", "Connect cluster", Line(""));

const fn action(name: &'static str, title: &'static str, run: Run) -> Action {
    Action {
        name,
        title,
        section: "/connect",
        needs: Needs::Cluster(Operation::Alter),
        fields: &[CONNECTOR, CONNECT_CLUSTER],
        danger: None,
        binding: Binding::None,
        has_preview: false,
        command: |_| String::new(),
        run,
    }
}

pub(super) const ACTIONS: &[Action] = &[
    action("pause-connector", "Pause a connector", |call| Box::pin(run(call, Change::Pause))),
    action("resume-connector", "Resume a connector", |call| Box::pin(run(call, Change::Resume))),
    action("restart-connector", "Restart a connector and its tasks", |call| {
        Box::pin(run(call, Change::RestartAll))
    }),
    action("restart-failed", "Restart failed tasks", |call| {
        Box::pin(run(call, Change::RestartFailed))
    }),
    Action {
        fields: &[CONNECTOR, CONNECT_CLUSTER, required("task", "Task", Line("0"))],
        ..action("restart-task", "Restart a task", |call| Box::pin(restart_task(call)))
    },
];

#[derive(Clone, Copy)]
enum Change {
    Pause,
    Resume,
    RestartAll,
    /// Includes the connector itself, if it has failed.
    RestartFailed,
    RestartTask(u32),
}

/// How a status compares with the goal of a change.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    Pending,
    /// All that have not reached the goal are FAILED.
    Failed,
    Reached,
}

impl Change {
    /// The method, and the path below the connector's.
    fn request(self) -> (&'static str, String) {
        match self {
            Self::Pause => ("PUT", "pause".to_owned()),
            Self::Resume => ("PUT", "resume".to_owned()),
            Self::RestartAll => ("POST", "restart?includeTasks=true&onlyFailed=false".to_owned()),
            Self::RestartFailed => ("POST", "restart?includeTasks=true&onlyFailed=true".to_owned()),
            Self::RestartTask(id) => ("POST", format!("tasks/{id}/restart")),
        }
    }

    fn describe(self, connector: &str) -> String {
        match self {
            Self::Pause => format!("pause {connector}"),
            Self::Resume => format!("resume {connector}"),
            Self::RestartAll => format!("restart {connector}"),
            Self::RestartFailed => format!("restart the failed tasks of {connector}"),
            Self::RestartTask(id) => format!("restart task {id} of {connector}"),
        }
    }

    fn is_restart(self) -> bool {
        !matches!(self, Self::Pause | Self::Resume)
    }

    /// Why the change cannot apply to a connector in this state.
    fn obstacle(self, status: &Status) -> Option<&'static str> {
        match self {
            _ if self.is_restart() && status.connector.state == State::Stopped => {
                Some("is stopped. Resume it instead")
            }
            Self::RestartFailed if status.instances().all(|of| of.state != State::Failed) => {
                Some("has no failed task")
            }
            Self::RestartTask(id) if status.tasks.iter().all(|task| task.id != Some(id)) => {
                Some("has no such task")
            }
            _ => None,
        }
    }

    fn progress(self, before: &Status, now: &Status) -> Progress {
        let is_affected = |instance: &&Instance| match self {
            Self::RestartTask(id) => instance.id == Some(id),
            _ => true,
        };
        // A task that has no status has not reached anything.
        let affected: Vec<_> = now.instances().filter(is_affected).collect();
        if affected.len() < before.instances().filter(is_affected).count() {
            return Progress::Pending;
        }

        // A stopped connector has no tasks, and starts them only after it runs itself.
        if matches!(self, Self::Resume)
            && before.connector.state == State::Stopped
            && now.tasks.is_empty()
        {
            return Progress::Pending;
        }

        let goals: &[State] = match self {
            Self::Pause => &[State::Paused],
            Self::Resume => &[State::Running],
            // A restart does not resume.
            _ => &[State::Running, State::Paused],
        };
        let mut left = affected.iter().filter(|of| !goals.contains(&of.state)).peekable();
        if left.peek().is_none() {
            Progress::Reached
        } else if left.all(|of| of.state == State::Failed) {
            Progress::Failed
        } else {
            Progress::Pending
        }
    }

    /// Polls until the outcome is stable, or until `deadline`. Returns it with the last status.
    async fn watch(
        self,
        workers: &Workers,
        path: &ConnectorPath,
        before: &Status,
        deadline: Instant,
    ) -> Result<(Progress, Status), AdminError> {
        let mut previous = Progress::Pending;
        let mut since = Instant::now();
        loop {
            let status = workers.status(path).await.map(|(status, _)| status);
            let progress = status.as_ref().map_or(Progress::Pending, |s| self.progress(before, s));
            if progress != previous {
                previous = progress;
                since = Instant::now();
            }

            // After a restart, FAILED may still be the old state.
            let is_final = match progress {
                Progress::Pending => false,
                Progress::Failed => !self.is_restart(),
                Progress::Reached => true,
            };
            let is_stable = since.elapsed() >= STABLE_FOR;
            if (is_final && is_stable) || Instant::now() >= deadline {
                return Ok((if is_stable { progress } else { Progress::Pending }, status?));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// As in "the connector is RUNNING, with 1 task FAILED and 2 tasks RUNNING".
fn summarize(status: &Status) -> String {
    let states: BTreeSet<_> = status.tasks.iter().map(|task| task.state).collect();
    let show = |state| format!("{} {}", count(status.count_tasks(state), "task"), state.name());
    let tasks: Vec<_> = states.into_iter().map(show).collect();
    let tasks = if tasks.is_empty() { "no tasks".to_owned() } else { tasks.join(" and ") };
    format!("the connector is {}, with {tasks}", status.connector.state.name())
}

async fn restart_task(call: &mut Call<'_>) -> Result<Outcome, AdminError> {
    let id = call.input.number("task")?.ok_or_else(|| AdminError::usage("Task is required."))?;
    run(call, Change::RestartTask(id)).await
}

async fn run(call: &mut Call<'_>, change: Change) -> Result<Outcome, AdminError> {
    call.viewer.require(Operation::Alter, ResourceKind::Cluster, CLUSTER)?;
    // The last poll has to end before the form times out.
    let last_poll = Instant::now() + PAGE_TIMEOUT.saturating_sub(READ_TIMEOUT + STABLE_FOR);
    let name = call.input.get("connector");
    let workers = call.node.connect_cluster(call.input.get("cluster").trim())?;
    let path = ConnectorPath::of(name)?;

    let (before, worker) = workers.status(&path).await.map_err(|e| AdminError::Rejected {
        code: e.code().unwrap_or(ErrorCode::InvalidRequest),
        message: Some(format!("Nothing was changed. {e}")),
    })?;
    if let Some(why) = change.obstacle(&before) {
        return Err(AdminError::Usage(format!("Nothing was changed: {name} {why}.")));
    }

    let (method, operation) = change.request();
    worker.change(method, &path, &operation).await?;
    let cluster = &workers.cluster;
    let accepted =
        format!("Connect cluster {cluster} accepted the request to {}", change.describe(name));
    *call.partial = Some(format!("{accepted}."));

    let deadline = last_poll.min(Instant::now() + REACH_WITHIN);
    let watched = change.watch(workers, &path, &before, deadline).await;
    let (progress, status) = watched.map_err(|e| unavailable(format!("{accepted}. {e}")))?;
    let state = summarize(&status);
    match progress {
        Progress::Reached => {
            Ok(Outcome::Done(format!("{accepted}, and {state}."), connector_link(cluster, name)))
        }
        Progress::Pending => Err(unavailable(format!("{accepted}, but so far {state}."))),
        Progress::Failed => Err(AdminError::Rejected {
            code: ErrorCode::UnknownServerError,
            message: Some(format!(
                "{accepted}, but {state}. Fix the cause in the trace, and restart the failed tasks."
            )),
        }),
    }
}
