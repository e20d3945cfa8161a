//! The status of the backup, with the result of the broker's check of its bucket.

use std::time::Duration;

use tokio::time::Instant;

use super::{Admin, AdminError, partitions::address};
use crate::{
    metadata::backup::Status,
    partial::{Gap, Partial},
    wire::{
        api::metadata::DescribeClusterBroker,
        tier::{TierRequest, TierResponse, action},
    },
};

const SUBJECT: &str = "the objects in the bucket";

/// The broker responds when the check has ended, or after a few seconds.
async fn poll(
    manager: &mut Admin,
    broker: &DescribeClusterBroker,
    check: u64,
) -> Result<Status, AdminError> {
    let backup = check.to_be_bytes().to_vec().into();
    let request = TierRequest { action: action::STATUS, backup, ..Default::default() };
    let response = manager.call_node(&address(broker)?, &request).await?;
    AdminError::check(response.error_code, response.error_message.clone())?;

    if response.backup.is_empty() {
        return Err(AdminError::Usage(format!("broker {} is stopping", broker.broker_id)));
    }
    Ok(Status::read(&response.backup))
}

/// The status in the response of `broker` to a probe. If its check goes on, waits about `limit`.
/// `manager` is from [`Admin::manager`].
pub async fn checked_status(
    mut manager: Admin,
    broker: &DescribeClusterBroker,
    probed: &TierResponse,
    limit: Duration,
) -> Partial<Status> {
    let began = Instant::now();
    let mut status = Status::read(&probed.backup);
    let why = loop {
        if status.pending_check == 0 {
            return Partial::new(status, None);
        } else if !probed.problem.is_empty() {
            break "the broker cannot use the bucket".to_owned();
        } else if began.elapsed() >= limit {
            break "the check timed out: run `vltava backup status` with a longer --wait"
                .to_owned();
        }

        match Box::pin(poll(&mut manager, broker, status.pending_check)).await {
            Ok(polled) => status = polled,
            Err(error) => break error.to_string(),
        }
    };

    Partial::new(status, [Gap::unchecked(SUBJECT, why)])
}
