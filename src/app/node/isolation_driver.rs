//! Decides whether this broker is cut off from the cluster: see `replica/isolation`.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use crate::{
    base::NodeId,
    replica::isolation::{self, Verdict},
    server::Broker,
};

/// A broker that the witness cannot reach is silent once it has not fetched for so long either.
const UNREACHABLE_SILENCE: Duration = Duration::from_secs(1);
/// Any other is silent after this time, plus the time for which its fetch may wait.
const SILENCE: Duration = Duration::from_secs(2);
/// Controllers whose processes are gone refuse a connection within this time.
const REFUSAL_MAX: Duration = Duration::from_millis(250);
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Runs until the task is dropped. The witness sets `unreachable` while no controller responds.
pub(super) async fn run(broker: Arc<Broker>, mut unreachable: watch::Receiver<Vec<NodeId>>) {
    let ms = |n: i32| Duration::from_millis(u64::try_from(n).unwrap_or(0));
    let silence = SILENCE + ms(broker.settings.replica.fetch_wait_max_ms);
    // Without a witness's word, only the end of its session lets the controller replace it.
    let session = ms(broker.settings.cluster.session_timeout_ms).max(silence + UNREACHABLE_SILENCE);
    let table = &broker.replicas;
    let mut last_response = broker.lifecycle.last_response();
    loop {
        let silent_for =
            last_response.borrow_and_update().map_or(Duration::ZERO, |at| at.elapsed());
        let mut silent: BTreeSet<_> = unreachable.borrow_and_update().iter().copied().collect();
        let is_suspicious = !silent.is_empty() || silent_for >= session;

        silent.retain(|id| isolation::is_silent(table, *id, UNREACHABLE_SILENCE));
        if silent_for >= session {
            let image = broker.image();
            let alive = image.brokers().iter().filter(|b| !b.fenced).map(|b| b.id);
            let others = alive.filter(|id| *id != broker.node_id);
            silent.extend(others.filter(|id| isolation::is_silent(table, *id, silence)));
        }
        if !silent.is_empty() {
            // Brokers that were fenced before do not fetch either, and may be eligible.
            silent.extend(broker.image().brokers().iter().filter(|b| b.fenced).map(|b| b.id));
        }

        let began = Instant::now();
        let may_be_replaced = !silent.is_empty() && !is_quorum_gone(&broker).await;
        let brokers: Vec<_> = silent.iter().map(|id| id.0).collect();
        if isolation::set_verdict(table, Verdict { silent, may_be_replaced }) && may_be_replaced {
            tracing::warn!(
                "Network partition: no controller responds, and brokers {brokers:?} do not fetch. \
                 Sending clients of the partitions that they may lead now to other brokers"
            );
        }

        let pause = match is_suspicious {
            true => CHECK_INTERVAL.saturating_sub(began.elapsed()),
            false => session - silent_for,
        };
        tokio::select! {
            () = sleep(pause) => {}
            Ok(()) = unreachable.changed() => {}
            Ok(()) = last_response.changed(), if is_suspicious => {}
        }
    }
}

async fn is_quorum_gone(broker: &Broker) -> bool {
    let source = broker.controller.source();
    let voters = source.voters();
    timeout(REFUSAL_MAX, source.caller().majority_gone(&voters)).await.unwrap_or(false)
}
