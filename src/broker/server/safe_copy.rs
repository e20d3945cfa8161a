//! VltavaSync.

use super::context::{Broker, Caller};
use crate::{
    base::ErrorCode,
    replica::safe_copy_driver,
    wire::safe_copy::{REPLICAS_MAX, SyncRequest, SyncResponse},
};

pub(super) async fn sync(broker: &Broker, _: &Caller, request: SyncRequest) -> SyncResponse {
    let count = request.replicas.len();
    if count > REPLICAS_MAX {
        let message = format!("the request has {count} replicas; the limit is {REPLICAS_MAX}");
        return SyncResponse {
            error_code: ErrorCode::InvalidRequest,
            error_message: Some(message),
            replicas: Vec::new(),
        };
    }

    match safe_copy_driver::sync(&broker.replicas, &broker.scrubber, request.replicas).await {
        Ok(replicas) => SyncResponse { replicas, ..SyncResponse::default() },
        Err(error_code) => SyncResponse { error_code, ..SyncResponse::default() },
    }
}
