//! The heartbeats of a registered broker: one stream to the active controller, reopened at once
//! when it breaks or another controller leads (`BrokerLifecycleManager.java`). Uses `base`, `pb`.

use std::time::Duration;

use tokio::{
    sync::{mpsc, watch},
    time::Instant,
};
use tokio_stream::wrappers::ReceiverStream;

use super::{
    client_driver::{self, Client, Search},
    lifecycle_driver::{BrokerState, Granted, LifecycleTask, named, uuid_bytes},
    transport_driver::ControllerTransport,
};
use crate::{
    base::{ErrorCode, NodeId},
    net::resolver,
    pb::controller as pb,
    quorum::{Leadership, status_text},
    sched::threads,
};

/// Pause before the heartbeat after the one that said the broker has caught up.
const CAUGHT_UP_PAUSE: Duration = Duration::from_millis(10);
/// Pause between the heartbeats of a broker that is not the only one: half of a leader lease.
const QUICK_PAUSE: Duration = Duration::from_millis(250);
/// Pause between heartbeats while a controlled shutdown is under way.
const SHUTDOWN_PAUSE: Duration = Duration::from_millis(50);
/// Pause before a rejected controlled shutdown is requested again.
const REFUSED_PAUSE: Duration = Duration::from_millis(100);
/// A broker that wants to stop does so without a controller that is silent for so long.
const SILENCE_MAX: Duration = Duration::from_secs(4);
/// It does not wait for that if the quorum's processes have been gone for this time: one of them may
/// be back soon.
const GONE_AFTER: Duration = Duration::from_millis(500);
/// A stream has at least so long to open, however short the interval of heartbeats is.
const OPEN_TIMEOUT_MIN: Duration = Duration::from_secs(2);
/// For a heartbeat that has to connect to a controller of Apache Kafka. A timeout closes that
/// connection, and with TLS and SCRAM the next one takes seven round trips again.
const CARRIED_OPEN_TIMEOUT_MIN: Duration = Duration::from_secs(4);
/// A response waits for the controller's commits, and so for its disks. A dead controller is noticed
/// earlier, by the connection's pings or by its successor.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// A day that never comes, for calls that are bounded by something else.
const FAR: Duration = Duration::from_secs(86_400);

/// Why heartbeats, or one stream of them, ended.
pub(super) enum Ended {
    /// The broker may stop.
    Granted,
    /// The controller does not know this registration.
    Stale,
    /// Another controller leads, if it is known which.
    Moved(Option<i32>),
    /// The controller does not respond.
    Silent(String),
    /// The node has gone.
    Nobody,
}

/// The stream in use.
struct Stream {
    controller: NodeId,
    beats: mpsc::Sender<pb::HeartbeatRequest>,
    replies: client_driver::Replies<pb::HeartbeatReply>,
    leadership: watch::Receiver<Leadership>,
}

impl LifecycleTask {
    /// Heartbeats until the controller lets the broker go, or does not know it.
    pub(super) async fn beat(&mut self) -> Ended {
        let mut search = Search::default();
        loop {
            let timeout = if self.desired_rx.borrow().shut_down { GONE_AFTER } else { FAR };
            let far = Instant::now() + timeout;
            let ended = if let Some(transport) = self.client.transport().cloned() {
                self.carried(&*transport).await
            } else if let Some((controller, client)) =
                self.client.next_client(&mut search, far).await
            {
                self.one_stream(controller, client).await
            } else {
                Ended::Silent("no controller is known".to_owned())
            };
            // A controller fences at once if the stream breaks and this host refuses connections.
            self.lease.send_replace(None);
            match ended {
                Ended::Moved(leader) => search.moved(leader),
                Ended::Silent(why) => {
                    search.silent();
                    if self.last_warning != why {
                        tracing::warn!("Failed to send a heartbeat to the controller: {why}");
                    }
                    self.last_warning = why;
                }
                Ended::Granted | Ended::Stale | Ended::Nobody => return ended,
            }
            let since = *self.silent_since.get_or_insert_with(Instant::now);
            if !self.desired_rx.borrow().shut_down {
                self.silent_since = None;
            } else if since.elapsed() >= SILENCE_MAX {
                tracing::warn!("No controller responds: skipping the controlled shutdown");
                return Ended::Granted;
            } else if since.elapsed() >= GONE_AFTER && self.client.quorum_is_gone().await {
                tracing::warn!(
                    "The controller quorum has no majority, so leaders cannot move: skipping the \
                     controlled shutdown"
                );
                return Ended::Granted;
            }
            self.client.pause(Instant::now() + self.settings.heartbeat_interval).await;
        }
    }

    /// Heartbeats to controllers that are not ours: each is a request.
    async fn carried(&mut self, transport: &dyn ControllerTransport) -> Ended {
        let interval = self.settings.heartbeat_interval;
        let mut timeout = first_carried_timeout(interval, self.desired_rx.borrow().shut_down);
        loop {
            let reply = match transport.heartbeat(self.heartbeat(), timeout).await {
                Ok(reply) => reply,
                Err(e) => return Ended::Silent(e.to_string()),
            };
            timeout = interval;
            let pause = match self.take_in(&reply) {
                Ok(pause) => pause,
                Err(ended) => return ended,
            };
            if let Err(ended) = self.until_next(pause).await {
                return ended;
            }
        }
    }

    async fn one_stream(&mut self, controller: NodeId, mut client: Client) -> Ended {
        let timeout = self.settings.heartbeat_interval.max(OPEN_TIMEOUT_MIN);
        let mut leadership = self.client.source().leadership();
        leadership.mark_unchanged();
        let (beats, outgoing) = mpsc::channel(1);
        // This controller may be a new one, which has no report.
        self.confirmed_report = 0;
        // There is room: the channel is new.
        let _ = beats.try_send(self.heartbeat());
        let opening = client.heartbeat(ReceiverStream::new(outgoing));
        let opened = tokio::select! {
            opened = tokio::time::timeout(timeout, opening) => opened,
            leader = client_driver::moved_from(controller, &mut leadership) => {
                return Ended::Moved(Some(leader.0));
            }
        };
        let replies = match opened {
            Ok(Ok(opened)) => opened.into_inner(),
            Ok(Err(status)) => return Ended::Silent(status_text(&status)),
            Err(_) => return silent(),
        };
        let mut stream = Stream { controller, beats, replies, leadership };
        loop {
            let reply = match tokio::time::timeout(RESPONSE_TIMEOUT, stream.next()).await {
                Ok(Ok(reply)) => reply,
                Ok(Err(ended)) => return ended,
                Err(_) => return silent(),
            };
            let pause = match self.take_in(&reply) {
                Ok(pause) => pause,
                Err(ended) => return ended,
            };
            self.client.source().voters().iter().for_each(|voter| resolver::prefetch(&voter.host));
            let next = tokio::select! {
                next = self.until_next(pause) => next,
                response = stream.next() => match response {
                    Ok(_) => Err(Ended::Silent("unexpected heartbeat response".to_owned())),
                    Err(ended) => Err(ended),
                },
            };
            if let Err(ended) = next {
                return ended;
            }
            if stream.beats.send(self.heartbeat()).await.is_err() {
                return Ended::Silent("the stream broke".to_owned());
            }
        }
    }

    fn heartbeat(&mut self) -> pb::HeartbeatRequest {
        (self.reported, self.sent) = (*self.published.borrow(), Instant::now());
        let is_stuck = threads::is_stuck();
        if is_stuck {
            // The controller will elect others at once, and requests may resume before it responds.
            self.lease.send_replace(None);
        }
        let desired = self.desired_rx.borrow();
        let cordoned = desired.cordoned_dirs.as_ref().filter(|_| self.caught_up);
        pb::HeartbeatRequest {
            broker_id: self.settings.node_id.0,
            broker_epoch: *self.epoch.borrow(),
            metadata_offset: self.reported,
            want_fence: !desired.ready || is_stuck,
            want_shut_down: desired.shut_down,
            offline_log_dirs: uuid_bytes(&desired.offline_dirs),
            cordoned_log_dirs: cordoned.map(|ids| pb::DirList { ids: uuid_bytes(ids) }),
            force_shut_down: desired.force,
            report_version: desired.report_version,
            report: (desired.report_version != self.confirmed_report)
                .then(|| desired.report.clone()),
            witness: desired.witness.clone(),
            // Controllers of 0.6.0 read both.
            hands_over: true,
            confirms_reverts: true,
        }
    }

    /// Handles a reply; the pause before the next heartbeat.
    fn take_in(&mut self, reply: &pb::HeartbeatReply) -> Result<Duration, Ended> {
        let interval = self.settings.heartbeat_interval;
        match named(reply.error) {
            ErrorCode::None => {}
            ErrorCode::NotController => return Err(Ended::Moved(reply.leader)),
            ErrorCode::StaleBrokerEpoch => return Err(Ended::Stale),
            error => {
                tracing::warn!(?error, "The controller rejected a heartbeat");
                return Ok(interval);
            }
        }
        self.silent_since = None;
        self.last_response.send_replace(Some(Instant::now()));
        self.renew_lease(reply);
        if !reply.wanted_leaders.is_empty() {
            self.wanted_leaders.send_replace(reply.wanted_leaders.clone());
        }
        self.wanted_starts.send_replace(reply.wanted_starts.clone());
        self.mark_dirs_reported();
        self.confirmed_report = reply.report_version;
        let (shut_down, forced) = {
            let desired = self.desired_rx.borrow();
            (desired.shut_down, desired.force)
        };
        if shut_down {
            return self.take_in_shutdown(reply, forced);
        }
        self.say_fencing(reply.is_fenced);
        let recovers = *self.state.borrow() == BrokerState::Recovery;
        if recovers && !reply.is_fenced {
            tracing::info!("This broker is unfenced");
            self.state.send_replace(BrokerState::Running);
        }
        if reply.is_caught_up && !std::mem::replace(&mut self.caught_up, true) {
            return Ok(CAUGHT_UP_PAUSE.min(interval));
        }
        Ok(self.pause())
    }

    fn pause(&self) -> Duration {
        let interval = self.settings.heartbeat_interval;
        let is_ours = self.client.transport().is_none();
        let has_peers = is_ours && self.client.source().image().brokers().iter().nth(1).is_some();
        if has_peers { QUICK_PAUSE.min(interval) } else { interval }
    }

    fn renew_lease(&self, reply: &pb::HeartbeatReply) {
        // Kafka's controllers grant none, but wait for more than two heartbeats.
        let (length, metadata_offset) = reply.lease.map_or_else(
            || (self.pause() * 2, -1),
            |lease| (Duration::from_millis(lease.duration_ms.into()), lease.metadata_offset),
        );
        let granted = Granted { until: self.sent + length, metadata_offset };
        self.lease.send_replace((!reply.is_fenced).then_some(granted));
    }

    fn take_in_shutdown(
        &mut self,
        reply: &pb::HeartbeatReply,
        forced: bool,
    ) -> Result<Duration, Ended> {
        let interval = self.settings.heartbeat_interval;
        if reply.should_shut_down {
            return Err(Ended::Granted);
        }
        let Some(why) = reply.shutdown_refused.as_ref().filter(|_| !forced) else {
            self.state.send_replace(BrokerState::PendingControlledShutdown);
            return Ok(SHUTDOWN_PAUSE.min(interval));
        };
        if self.last_warning != *why {
            tracing::warn!("Controlled shutdown is waiting: {why}");
            self.last_warning.clone_from(why);
        }
        Ok(REFUSED_PAUSE.min(interval))
    }

    /// The heartbeat that was just acknowledged reported these directories: one that failed since
    /// is reported at once, as the desired state has changed.
    fn mark_dirs_reported(&mut self) {
        let changed = self.desired_rx.has_changed().unwrap_or(false);
        let dirs = self.desired_rx.borrow().offline_dirs.clone();
        if !changed {
            self.reported_dirs.send_if_modified(|reported| {
                let news = *reported != dirs;
                *reported = dirs;
                news
            });
        }
    }

    fn say_fencing(&mut self, is_fenced: bool) {
        let ran = *self.state.borrow() == BrokerState::Running;
        if ran && is_fenced != self.fenced {
            self.fenced = is_fenced;
            match is_fenced {
                true => {
                    tracing::warn!("The controller has fenced this broker: it leads no partitions")
                }
                false => tracing::info!("This broker is unfenced again"),
            }
        }
    }

    /// Waits for the next heartbeat's time, which comes early when there is news for the
    /// controller.
    async fn until_next(&mut self, pause: Duration) -> Result<(), Ended> {
        let registered = *self.epoch.borrow();
        let behind = self.reported < registered;
        let caught_up = async {
            if !behind || self.published.wait_for(|at| *at >= registered).await.is_err() {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            () = tokio::time::sleep(pause) => Ok(()),
            () = caught_up => Ok(()),
            changed = self.desired_rx.changed() => changed.map_err(|_| Ended::Nobody),
        }
    }
}

impl Stream {
    /// The next reply, unless the stream breaks or another controller is heard to lead.
    async fn next(&mut self) -> Result<pb::HeartbeatReply, Ended> {
        let target = self.controller;
        tokio::select! {
            biased;
            response = self.replies.message() => match response {
                Ok(Some(reply)) => Ok(reply),
                Ok(None) => Err(Ended::Silent("the controller closed the stream".to_owned())),
                Err(status) => Err(Ended::Silent(status_text(&status))),
            },
            leader = client_driver::moved_from(target, &mut self.leadership) => {
                Err(Ended::Moved(Some(leader.0)))
            }
        }
    }
}

/// A broker that is stopping does not wait longer for controllers that may be gone.
fn first_carried_timeout(interval: Duration, is_stopping: bool) -> Duration {
    if is_stopping { interval } else { interval.max(CARRIED_OPEN_TIMEOUT_MIN) }
}

fn silent() -> Ended {
    Ended::Silent("the controller does not respond".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_first_heartbeat_has_time_to_connect_unless_the_broker_is_stopping() {
        let interval = Duration::from_secs(2);
        let round_trip = Duration::from_millis(300);
        assert!(first_carried_timeout(interval, false) > round_trip * 10);
        assert_eq!(first_carried_timeout(interval, true), interval);
    }
}
