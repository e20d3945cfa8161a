//! VltavaTier: the state of this broker's bucket and tiered partitions, and the parts of a restore.

use std::{sync::Arc, time::Duration};

use prost::Message as _;
use tokio::{task::spawn_blocking, time::timeout};

use super::{
    Broker,
    context::{Admin, Caller},
    forward::Failure,
};
use crate::{
    base::ErrorCode,
    metadata::acls::{Operation, ResourceKind},
    pb::{controller::submit_request::Command, tier::Backup},
    wire::tier::{TierRequest, TierResponse, TieredTopic, action},
};

const RESTORE_TIMEOUT_MS: i32 = 20_000;
/// The console should not wait for a bucket that hangs.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn tier(broker: &Broker, caller: &Caller, request: TierRequest) -> TierResponse {
    let failed = |error_code, error_message| TierResponse {
        error_code,
        error_message,
        ..Default::default()
    };
    match request.action {
        action::STATUS | action::PROBE => {
            status(broker, caller, request.action == action::PROBE).await
        }
        action::RESTORE => match Backup::decode(request.backup) {
            Err(e) => failed(ErrorCode::InvalidRequest, Some(e.to_string())),
            Ok(part) => {
                match Admin::submit(broker, Command::Restore(part), RESTORE_TIMEOUT_MS).await {
                    Ok(_) => TierResponse::default(),
                    Err(Failure { code, message }) => failed(code, message),
                }
            }
        },
        other => failed(ErrorCode::InvalidRequest, Some(format!("Unknown action {other}."))),
    }
}

async fn status(broker: &Broker, caller: &Caller, probes: bool) -> TierResponse {
    let (table, image, mut response) =
        (Arc::clone(&broker.replicas), broker.image(), TierResponse::default());
    if let Some(tier) = table.tiered.tier.get() {
        let check = async {
            tier.check_owner(image.tiers()).await?;
            response.is_owner = image.tiers().owner().is_some();
            if probes { tier.probe().await.map_err(|e| e.to_string()) } else { Ok(()) }
        };
        let late =
            |_| Err(format!("{} has not responded within {CHECK_TIMEOUT:?}", tier.store.url("")));
        let checked = timeout(CHECK_TIMEOUT, check).await.unwrap_or_else(late);
        response.problem = checked.err().or_else(|| tier.read_failure()).unwrap_or_default();
        response.url = tier.store.url("");
    }
    let topics = spawn_blocking(move || table.tier_status(&image)).await.unwrap_or_default();
    let signed = |n: u64| i64::try_from(n).unwrap_or(i64::MAX);
    let seen = topics
        .into_iter()
        .filter(|(name, _)| caller.may(Operation::Describe, ResourceKind::Topic, name));
    response.topics.extend(seen.map(|(name, t)| TieredTopic {
        name: name.to_string(),
        local_bytes: signed(t.local_bytes),
        remote_bytes: signed(t.remote_bytes),
        remote_segments: signed(t.remote_segments),
        lag_bytes: signed(t.lag_bytes),
        lag_segments: signed(t.lag_segments),
        lag_seconds: signed(t.lag_seconds),
        problems: t.problems,
    }));
    response
}
