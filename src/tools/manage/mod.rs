//! `vltava balance`, `decommission` and `undelete`. The active controller does the work, so a
//! command that is interrupted changes nothing about it.

pub mod balance;
pub mod decommission;
pub(crate) mod factor;
pub(super) mod report;
mod restored;
pub mod undelete;

use std::{collections::BTreeSet, process::ExitCode, time::Duration};

use tokio::time::{Instant, sleep};

use super::{
    admin::{self, Admin, AdminError},
    bootstrap::Nodes,
    output::{fail, note},
    progress::Progress,
};
use crate::{
    base::ErrorCode,
    wire::manage::{ManageRequest, ManageResponse},
};

const POLL: Duration = Duration::from_millis(500);
/// A new broker or controller has the sizes of the replicas by then.
const REPORTS_WITHIN: Duration = Duration::from_secs(10);

/// Runs `work` with a client of these `nodes`.
fn run<A>(
    arguments: &A,
    nodes: &Nodes,
    work: impl AsyncFnOnce(&A, Admin) -> Result<ExitCode, AdminError>,
) -> ExitCode {
    let client = nodes.admin();
    let done = client.and_then(|client| admin::run(work(arguments, client.manager())));
    done.unwrap_or_else(|e| fail(&e.to_string()))
}

/// A rate in bytes a second, such as `52428800`, `50M` or `50MiB`.
fn rate(text: &str) -> Result<i64, String> {
    let digits = text.trim_end_matches(|c: char| !c.is_ascii_digit());
    let unit = text.get(digits.len()..).unwrap_or_default().to_ascii_uppercase();
    let shift = match unit.trim_end_matches("/S") {
        "" | "B" => Some(0),
        "K" | "KB" | "KIB" => Some(10),
        "M" | "MB" | "MIB" => Some(20),
        "G" | "GB" | "GIB" => Some(30),
        _ => None,
    };
    let bytes = digits.parse::<i64>().ok().zip(shift).and_then(|(n, by)| n.checked_mul(1 << by));
    let rule = "expected a positive number of bytes a second, such as 52428800 or 50M";
    bytes.filter(|bytes| *bytes > 0).ok_or_else(|| rule.to_owned())
}

/// Sends a request that needs a plan, which needs a report from every broker.
pub(crate) async fn when_reported(
    client: &mut Admin,
    request: &ManageRequest,
) -> Result<ManageResponse, AdminError> {
    let deadline = Instant::now() + REPORTS_WITHIN;
    loop {
        match client.manage(request).await {
            Err(e)
                if e.code() == Some(ErrorCode::BrokerNotAvailable) && Instant::now() < deadline =>
            {
                sleep(POLL).await;
            }
            result => return result,
        }
    }
}

/// Polls the status for as long as `blockers` returns any list, and prints each blocker once.
async fn wait(
    client: &mut Admin,
    mut status: ManageResponse,
    blockers: impl Fn(&ManageResponse) -> Option<&Vec<String>>,
) -> Result<ManageResponse, AdminError> {
    let (mut progress, mut reported) = (Progress::new(true), BTreeSet::new());
    while let Some(blockers) = blockers(&status) {
        for why in blockers.iter().filter(|why| reported.insert(String::clone(why))) {
            note(&format!("waiting: {why}"));
        }
        progress.show(|| report::remaining(&status));
        sleep(POLL).await;
        match client.manage(&ManageRequest::default()).await {
            Err(e) if e.code() == Some(ErrorCode::RequestTimedOut) => {
                note(&format!("waiting: {e}"))
            }
            result => status = result?,
        }
    }
    Ok(status)
}

#[cfg(test)]
mod tests {
    use super::rate;

    #[test]
    fn rates_take_binary_units() {
        for (text, bytes) in [("102400", 102_400), ("50M", 50 << 20), ("1gib/s", 1 << 30)] {
            assert_eq!(rate(text), Ok(bytes));
        }
        for text in ["", "0", "-5", "fast", "1.5M", "5T", "9999999999999G"] {
            assert!(rate(text).is_err(), "{text}");
        }
    }
}
