//! Which errors of a request are worth another attempt.

use super::AdminError;
use crate::{net::NetError, wire::frame::ApiKey};

/// Why one attempt failed.
pub(super) enum Failure {
    /// Trying again, or another node, can help.
    Passing(String),
    Final(AdminError),
}

impl Failure {
    pub(super) fn of(error: NetError) -> Self {
        // That is all that a SASL listener does about a client without credentials.
        let was_closed = matches!(&error, NetError::Broken { source, .. }
            if source.kind() == std::io::ErrorKind::UnexpectedEof);

        match error.authentication() {
            Some(class) => Self::Final(AdminError::NotLetIn { class, why: error.to_string() }),
            None if was_closed => Self::Passing(format!(
                "{error} (the node has stopped, or its listener needs SASL or TLS: check \
                 security.protocol)"
            )),
            None => Self::Passing(error.to_string()),
        }
    }

    /// A broker waits for the controller at least as long as a client waits for the broker, so a
    /// timeout alone would blame a healthy broker.
    pub(super) fn of_request(key: ApiKey, error: NetError) -> Self {
        match error {
            NetError::TimedOut { .. } if needs_controller(key) => Self::Passing(format!(
                "{error} (this request needs the active controller: check that a majority of the \
                 controllers is running)"
            )),
            error => Self::of(error),
        }
    }
}

/// Whether brokers forward the request.
const fn needs_controller(key: ApiKey) -> bool {
    matches!(
        key,
        ApiKey::CreateTopics
            | ApiKey::DeleteTopics
            | ApiKey::CreatePartitions
            | ApiKey::CreateAcls
            | ApiKey::DeleteAcls
            | ApiKey::AlterConfigs
            | ApiKey::IncrementalAlterConfigs
            | ApiKey::AlterClientQuotas
            | ApiKey::AlterUserScramCredentials
            | ApiKey::CreateDelegationToken
            | ApiKey::RenewDelegationToken
            | ApiKey::ExpireDelegationToken
            | ApiKey::ElectLeaders
            | ApiKey::AlterPartitionReassignments
            | ApiKey::ListPartitionReassignments
            | ApiKey::UpdateFeatures
            | ApiKey::DescribeQuorum
            | ApiKey::AddRaftVoter
            | ApiKey::RemoveRaftVoter
            | ApiKey::UnregisterBroker
            | ApiKey::UnregisterController
            | ApiKey::VltavaManage
    )
}
