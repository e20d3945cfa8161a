//! The checks of a cluster for the web console, which repeats them and cannot wait for long.

use std::time::Duration;

use tokio::time::timeout;

use super::{Depth, Finding, cluster, outcome::summarize};
use crate::{
    admin::{self, Admin, AdminError},
    client::diagnosis::{Diagnosis, MirrorLag},
    mirror::total_lag,
    short::topic,
};

/// For all checks together. What they have found by then is kept.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Runs the checks with `client`, and blocks until they end or time out.
#[must_use]
pub fn diagnose(client: Admin) -> Diagnosis {
    admin::run(async { Ok(Box::pin(examine(client)).await) })
        .unwrap_or_else(|error| summarize(&[Finding::failed("the cluster", error)]))
}

async fn examine(mut client: Admin) -> Diagnosis {
    let mut findings = Vec::new();
    let mut topics = Vec::new();
    let mut mirror_client = client.manager();

    let checks = async {
        topics = topic::names(&mut client).await?;
        cluster::run_checks(&mut client, Depth::Routine, &[], &mut findings).await?;
        Ok::<_, AdminError>(())
    };
    let (checked, lag) = tokio::join!(
        timeout(TIMEOUT, Box::pin(checks)),
        timeout(TIMEOUT, Box::pin(total_lag(&mut mirror_client)))
    );

    match checked {
        Ok(Ok(())) => {}
        Ok(Err(error)) => findings.push(Finding::failed("the cluster", error)),
        Err(_) => {
            let why = format!("the checks did not finish within {} s", TIMEOUT.as_secs());
            findings.push(Finding::failed("the rest of the cluster", why));
        }
    }
    let mirror = lag.ok().and_then(Result::ok).unwrap_or(Some(MirrorLag::Unknown));
    Diagnosis { mirror, topics, ..summarize(&findings) }
}
