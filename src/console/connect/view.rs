//! The list of connectors, and one connector with its tasks.

use futures::future::join_all;
use maud::{Markup, html};

use super::{
    connector_link,
    redact::{Config, Redactor},
    status::{State, Status},
    workers::{ConnectorPath, Listed, Workers},
};
use crate::{
    Page, Shown, Viewer,
    cluster::unavailable,
    config::http::CONNECT,
    layout::{REFRESH_S, bad_if_any, count, document, figures, finder},
    metadata::acls::{CLUSTER, Operation, ResourceKind},
    query::Query,
    table::{
        Cell,
        Column::{Links, Number, Text},
        Table, table, whole_table,
    },
    worker,
};

const TRACES_MAX: usize = 20;

fn show_state(state: State) -> Markup {
    let class = match state {
        State::Running => "good",
        State::Failed => "bad",
        _ => "unknown",
    };
    html! { span class=(class) { (state.name()) } }
}

fn state_cell(state: State) -> Cell {
    Cell::text(state.name()).shown(show_state(state))
}

impl Page {
    pub(crate) async fn connectors(&self, viewer: &Viewer, query: &Query) -> Shown {
        viewer.require(Operation::DescribeConfigs, ResourceKind::Cluster, CLUSTER)?;
        if self.connect.is_empty() {
            let content = html! { p { "No Connect worker is configured: set " (CONNECT) "urls." } };
            return Ok(document("/connect", "Connect", None, &content));
        }

        let lists = join_all(self.connect.iter().map(Workers::list)).await;
        let [tasks, running, failed] = ["Tasks", "Running", "Failed"].map(Number);
        let columns = [Text("Connector"), Text("Type"), Text("State"), tasks, running, failed];
        let content = html! {
            (finder("/connect", query.get("find"), "Filter by name"))
            @for (Workers { cluster, .. }, list) in self.connect.iter().zip(lists) {
                h2 { "Connect cluster " (cluster) }
                // Also for a cluster that is down, so that the later columns keep their numbers.
                @let table = Table::new(columns);
                @match list {
                    Ok(all) => {
                        @let found = all.into_iter().filter(|(name, _)| query.finds(name));
                        (connector_table(table, cluster, found.collect()))
                    }
                    Err(e) => p.notice { "The connectors are unknown. " (e) },
                }
            }
        };
        Ok(document("/connect", "Connect", Some(REFRESH_S), &content))
    }

    pub(crate) async fn connector(&self, viewer: &Viewer, query: &Query) -> Shown {
        viewer.require(Operation::DescribeConfigs, ResourceKind::Cluster, CLUSTER)?;
        let name = query.get("name");
        let workers = self.connect_cluster(query.get("cluster"))?;
        let path = ConnectorPath::of(name)?;
        let (status, config) = tokio::join!(workers.status(&path), workers.config(&path));
        let (status, _) = status?;

        let values = [("cluster", &*workers.cluster), ("connector", name)];
        let columns = [Text("Task"), Text("State"), Text("Worker"), Links];
        let tasks = table(columns, &status.tasks, |task| {
            let id = task.id.unwrap_or_default().to_string();
            let values = [values[0], values[1], ("task", &id)];
            let restart = self.offer(viewer, &[("restart-task", "Restart")], &values);
            let worker = Cell::text(task.worker());
            [Cell::text(id), state_cell(task.state), worker, Cell::EMPTY.shown(restart)]
        });
        let summary = html! {
            p.actions { (self.offer(viewer, &forms(&status), &values)) }
            (figures([
                ("State", show_state(status.connector.state)),
                ("Failed tasks", bad_if_any(status.count_tasks(State::Failed))),
                ("Type", html! { (status.kind()) }),
                ("Connect cluster", html! { (workers.cluster) }),
                ("Worker", html! { (status.connector.worker()) }),
            ]))
        };
        let settings = match &config {
            Ok(config) => settings(config),
            Err(e) => html! { p.notice { "The settings are unknown. " (e) } },
        };

        let traces = worker::run(move || traces(&status, config.as_ref().ok())).await;
        let traces = traces.map_err(unavailable)?;
        let content =
            html! { (summary) h2 { "Tasks" } (tasks) (traces) h2 { "Settings" } (settings) };
        Ok(document("/connect", name, Some(REFRESH_S), &content))
    }
}

fn connector_table(mut table: Table<6>, cluster: &str, mut rows: Vec<(String, Listed)>) -> Markup {
    let cells = |(name, Listed { status }): &(String, Listed)| {
        [
            Cell::link(name, &connector_link(cluster, name)),
            Cell::text(status.kind()),
            state_cell(status.connector.state),
            Cell::integer(status.tasks.len()),
            Cell::integer(status.count_tasks(State::Running)),
            Cell::problems(status.count_tasks(State::Failed)),
        ]
    };
    table.select(&mut rows, cells);
    table.render(rows.iter().map(cells))
}

/// Those that would change something, by name and label.
fn forms(status: &Status) -> Vec<(&'static str, &'static str)> {
    let has = |state| status.instances().any(|instance| instance.state == state);
    let all = [
        has(State::Running).then_some(("pause-connector", "Pause")),
        (has(State::Paused) || has(State::Stopped)).then_some(("resume-connector", "Resume")),
        (!has(State::Stopped)).then_some(("restart-connector", "Restart")),
        has(State::Failed).then_some(("restart-failed", "Restart failed tasks")),
    ];
    all.into_iter().flatten().collect()
}

fn settings(config: &Config) -> Markup {
    let rows = config.public().map(|(key, value)| [key, value].map(Cell::text));
    let hidden = config.count_hidden();
    html! {
        (whole_table(["Key", "Value"].map(Text), rows))
        @if hidden > 0 {
            p.quiet { "Not shown: " (count(hidden, "setting")) " that could hold a secret." }
        }
    }
}

fn traces(status: &Status, config: Option<&Config>) -> Markup {
    let redactor = config.map(Redactor::new).unwrap_or_default();
    let all: Vec<_> = status.instances().filter_map(|of| Some((of, of.trace.as_ref()?))).collect();
    html! { @if !all.is_empty() {
        h2 { "Traces" }
        p.quiet { "Text that could be a secret is hidden. The worker's log has the whole trace." }
        @for (instance, trace) in all.iter().take(TRACES_MAX) {
            @let trace = redactor.trace(trace);
            @let cause = trace.lines().rev().find_map(|line| line.strip_prefix("Caused by: "));
            @let cause = cause.or_else(|| trace.lines().next()).unwrap_or_default();
            details.trace id={ "trace" @if let Some(id) = instance.id { "-" (id) } } {
                summary { "In " (instance.name()) ": " (cause) }
                pre { (trace) }
            }
        }
        @if all.len() > TRACES_MAX {
            p.quiet { "Not shown: " (count(all.len() - TRACES_MAX, "more trace")) "." }
        }
    } }
}
