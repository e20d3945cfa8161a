//! A node's metrics and their names. A scrape reads the state of the other modules when it
//! comes, so partitions cost nothing in between; modules offer plain numbers, unaware of this.
//! What is not known is left out: absent is absent, never 0.
//!
//! * [`table`]: THE table of metrics; `docs/metrics.md` is made from it ([`docs`]).
//! * [`subject`]: the parts of a node, as they come while it starts.
//! * `node`, `quorum`, `topics`, `groups`, `share`, `clients`: the numbers, by detail.
//! * `recent`: rates and averages over a window.
//! * `page`: one scrape as text. The only file that knows the crate which writes the formats.

mod clients;
pub mod docs;
mod groups;
mod node;
mod overload;
mod page;
mod quorum;
mod recent;
mod share;
pub mod subject;
pub mod table;
mod tier;
mod topics;

use std::sync::Arc;

use tokio::task::{JoinError, spawn_blocking};

pub use page::Format;
pub(crate) use page::printable;
pub use recent::sample;
pub(crate) use subject::Subject;

/// How far a scrape goes into detail; each has what those before have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Detail {
    /// Numbers of the whole node.
    Node,
    /// Of each topic and group, too.
    Topic,
    /// Of each partition, too.
    Partition,
}

impl Detail {
    /// The detail of this name, as `vltava.http.metrics.detail` has it.
    #[must_use]
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        match name {
            "node" => Some(Self::Node),
            "topic" => Some(Self::Topic),
            "partition" => Some(Self::Partition),
            _ => None,
        }
    }
}

/// A replica has up to a dozen series, so that more would make a scrape of over 30 MB.
const DETAILED_REPLICAS_MAX: usize = 50_000;

/// The name of the detail of a scrape that requests none.
#[must_use]
pub(crate) fn default_detail(subject: &Subject) -> &str {
    let is_set = subject.settings.layers.given("vltava.http.metrics.detail").is_some();
    let is_large = subject.replicas.get().is_some_and(|table| table.len() > DETAILED_REPLICAS_MAX);
    if is_large && !is_set { "topic" } else { &subject.settings.http.metrics_detail }
}

/// `vltava.http.metrics.detail.max`.
fn detail_max(subject: &Subject) -> Detail {
    let name: String = subject.settings.layers.get("vltava.http.metrics.detail.max");
    Detail::from_name(&name).unwrap_or(Detail::Node)
}

/// All that is measured, as text.
///
/// # Errors
/// The process ends.
pub(crate) async fn scrape(
    subject: &Arc<Subject>,
    detail: Detail,
    format: Format,
) -> Result<String, JoinError> {
    let most = detail_max(subject);
    let detail = detail.min(most);
    let (groups, share_lags) = match subject.serving_broker() {
        Some(broker) if detail > Detail::Node => {
            let all = broker.groups.status();
            let shares = all.iter().filter(|g| g.group_type == "share");
            let shares = shares.map(|g| Arc::clone(&g.group)).collect();
            tokio::join!(groups::status(broker, all), share::lags(broker, shares))
        }
        _ => Default::default(),
    };
    let recent = subject.window.recent(subject.now().mono);
    let subject = Arc::clone(subject);
    // It takes the lock of each partition in turn, and queries file systems for their space.
    spawn_blocking(move || {
        page::render(format, move |page| {
            let replicas = topics::status(&subject);
            node::write(&subject, &replicas, recent, page)?;
            overload::write(&subject, page)?;
            quorum::write(&subject, recent, page)?;
            topics::write_traffic(&subject, detail, page)?;
            if let Some(broker) = subject.broker.get() {
                tier::write(broker, most, page)?;
                share::write(broker, &share_lags, detail, page)?;
            }
            if detail > Detail::Node {
                topics::write(&subject, &replicas, detail, page)?;
                groups::write(&groups, detail, page)?;
                if let Some(broker) = subject.broker.get() {
                    clients::write(broker, page)?;
                }
            }
            Ok(())
        })
    })
    .await
}
