//! Kafka's protocol has no request ids, so a repeated change can fail on its own first attempt.

use super::{Admin, AdminError};
use crate::base::ErrorCode::{InvalidPartitions, TopicAlreadyExists, UnknownTopicOrPartition};

/// The `error` of the last change that `admin` requested, which says so if its outcome is unknown.
pub fn explain(admin: &Admin, error: AdminError) -> AdminError {
    let Some(code @ (TopicAlreadyExists | UnknownTopicOrPartition | InvalidPartitions)) =
        error.code().filter(|_| admin.has_repeated)
    else {
        return error;
    };
    let message = format!(
        "The outcome is unknown: the first attempt got no response, and may have made the change. \
         Check with --describe. Its retry failed: {error}"
    );
    AdminError::Rejected { code, message: Some(message) }
}
