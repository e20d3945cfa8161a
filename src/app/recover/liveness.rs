//! Checks that the quorum is lost: a recovery beside a running one would split the cluster.

use std::{io, net::SocketAddr, time::Duration};

use futures::future::join_all;
use tokio::time::timeout;
use vltava_client::admin;

use super::{Survey, some};
use crate::{
    config::ServerConfig,
    net::{dial, resolver},
};

/// Without the look-up. TCP repeats a lost SYN twice in this time.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
enum Status {
    Running,
    Stopped,
    /// DNS has failed, with this error.
    Unknown(io::Error),
}

/// Fails if a majority of the controllers that this node knows accepts connections, or might.
pub(crate) fn check_quorum_is_lost(config: &ServerConfig, own: &Survey) -> Result<(), String> {
    let is_advertised = |host: &str, port| {
        config.advertised_controller_listeners.iter().any(|e| e.host == host && e.port == port)
    };
    let configured = config.voters.iter().map(|v| (&v.host, v.port, v.id == config.node_id));
    let recorded = own.voters.iter().map(|(id, host, port)| (host, *port, *id == own.node()));
    let bootstrap = config.bootstrap_servers.iter();
    let bootstrap = bootstrap.map(|(host, port)| (host, *port, is_advertised(host, *port)));
    let lists: [Vec<_>; 3] = [configured.collect(), recorded.collect(), bootstrap.collect()];
    let all = lists.into_iter().find(|list| !list.is_empty()).unwrap_or_default();

    let probes = all.into_iter().map(|(host, port, is_own)| async move {
        let status = probe(resolver::resolve_current(host, port).await, is_own).await;
        (format!("{host}:{port}"), status)
    });
    let statuses = admin::run(async { Ok(join_all(probes).await) });
    judge(&statuses.map_err(|e| e.to_string())?)
}

/// `is_own`: the name is this node's, which the caller keeps from starting.
async fn probe(look_up: io::Result<Vec<SocketAddr>>, is_own: bool) -> Status {
    let addresses = match look_up {
        Ok(addresses) => addresses,
        // The name of a deleted pod or a lost host.
        Err(error) if error.kind() == io::ErrorKind::NotFound || is_own => return Status::Stopped,
        Err(error) => return Status::Unknown(error),
    };
    match timeout(CONNECT_TIMEOUT, dial::connect_any(addresses, |_| Ok(()))).await {
        Ok(Ok(_)) => Status::Running,
        Ok(Err(_)) | Err(_) => Status::Stopped,
    }
}

fn judge(statuses: &[(String, Status)]) -> Result<(), String> {
    let mut running = Vec::new();
    let mut unknown = Vec::new();
    for (address, status) in statuses {
        match status {
            Status::Running => running.push(address),
            Status::Unknown(error) => unknown.push(error),
            Status::Stopped => {}
        }
    }

    if running.len() * 2 > statuses.len() {
        return Err(format!(
            "a majority of the controllers is running ({}), so nothing was changed. If the cluster \
             works, it needs no recovery: a controller without metadata gets it from the others. \
             Otherwise stop all nodes first",
            some(running)
        ));
    }
    if (running.len() + unknown.len()) * 2 > statuses.len() {
        return Err(format!(
            "a majority of the controllers may be running, so nothing was changed: DNS fails ({}). \
             Repair DNS, or add these names to /etc/hosts, those of lost hosts with their last \
             addresses, and run this again",
            some(unknown)
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn failing_dns_is_no_lost_quorum_but_a_deleted_name_is() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        for (controllers, rejection) in [
            (["own", "failing", "failing"], Some("may be running")),
            (["own", "running", "failing"], Some("DNS fails (no response)")),
            (["own", "running", "running"], Some("is running")),
            (["own", "deleted", "failing"], None),
            (["own", "deleted", "running"], None),
            (["own", "deleted", "deleted"], None),
        ] {
            let mut statuses = Vec::new();
            for controller in controllers {
                let look_up = match controller {
                    "running" => Ok(vec![listener.local_addr().unwrap()]),
                    "deleted" => Err(io::ErrorKind::NotFound.into()),
                    _ => Err(io::Error::other("no response")),
                };
                statuses.push((controller.to_owned(), probe(look_up, controller == "own").await));
            }

            match (judge(&statuses), rejection) {
                (Err(error), Some(rejection)) => assert!(error.contains(rejection), "{error}"),
                (Ok(()), None) => {}
                (verdict, _) => panic!("{controllers:?}: {verdict:?}"),
            }
        }
    }
}
