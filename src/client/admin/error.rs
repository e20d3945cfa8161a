//! Why a request failed, worded as in Kafka's tools: the exception's name and text where
//! a response carries no text of its own (`Errors`).

use crate::{base::ErrorCode, wire::frame::ApiKey};

/// Why a request failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum AdminError {
    /// No node could be reached in time.
    #[error("Timed out waiting for a node assignment. Call: {call}. Last: {last}")]
    NoNode {
        /// The requested API.
        call: ApiKey,
        /// What went wrong last.
        last: String,
    },
    /// The node does not know the API, or no version of it that this tool does.
    #[error("{}", unsupported(*.0))]
    Unsupported(ApiKey),
    /// The response is an error.
    #[error("{}", .message.clone().unwrap_or_else(|| text(*.code).to_owned()))]
    Rejected {
        /// Its code.
        code: ErrorCode,
        /// The server's text.
        message: Option<String>,
    },
    /// The node does not let this client in, or this client does not believe the node.
    #[error("{why}")]
    NotLetIn {
        /// Java's exception.
        class: &'static str,
        /// What is wrong.
        why: String,
    },
    /// What the user gave cannot be used.
    #[error("{0}")]
    Usage(String),
}

fn unsupported(key: ApiKey) -> String {
    // Every broker has it.
    let controller = ": it seems to be a controller; specify the address of a broker";
    let hint = match key {
        ApiKey::Metadata => controller,
        ApiKey::VltavaManage | ApiKey::VltavaTier => ": it runs Apache Kafka",
        _ => "",
    };
    format!("The node does not support {key}{hint}")
}

impl AdminError {
    /// What the user gave cannot be used.
    pub fn usage(text: impl Into<String>) -> Self {
        Self::Usage(text.into())
    }

    /// The text with the name of Java's exception in front, as tools print it that wait for a
    /// response's future.
    pub fn with_class(&self) -> String {
        match self {
            Self::Usage(text) => text.clone(),
            _ => format!("{}: {self}", self.class()),
        }
    }

    /// The name of Java's exception.
    pub fn class(&self) -> String {
        let class = match self {
            Self::NoNode { .. } => "TimeoutException".to_owned(),
            Self::Unsupported(_) => "UnsupportedVersionException".to_owned(),
            Self::Rejected { code, .. } => exception(*code)
                .map_or_else(|| format!("{code:?}Exception"), |(class, _)| class.to_owned()),
            Self::NotLetIn { class, .. } => format!("{class}Exception"),
            Self::Usage(_) => "InvalidRequestException".to_owned(),
        };
        format!("org.apache.kafka.common.errors.{class}")
    }

    /// The code of the response, if there was one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Rejected { code, .. } => Some(*code),
            _ => None,
        }
    }

    /// An error that a response carries, if it carries one.
    pub fn check(code: ErrorCode, message: Option<String>) -> Result<(), Self> {
        match code {
            ErrorCode::None => Ok(()),
            code => Err(Self::Rejected { code, message }),
        }
    }
}

/// The text of a code, or its name where no admin tool meets it.
fn text(code: ErrorCode) -> &'static str {
    exception(code).map_or_else(|| code.name(), |(_, text)| text)
}

/// The exception that Java's client makes of a code, and its text.
fn exception(code: ErrorCode) -> Option<(&'static str, &'static str)> {
    use ErrorCode as E;
    Some(match code {
        E::UnknownServerError => (
            "UnknownServerException",
            "The server experienced an unexpected error when processing the request.",
        ),
        E::OffsetOutOfRange => (
            "OffsetOutOfRangeException",
            "The requested offset is not within the range of offsets maintained by the server.",
        ),
        E::UnknownTopicOrPartition => {
            ("UnknownTopicOrPartitionException", "This server does not host this topic-partition.")
        }
        E::LeaderNotAvailable => (
            "LeaderNotAvailableException",
            "There is no leader for this topic-partition as we are in the middle of a leadership \
             election.",
        ),
        E::RequestTimedOut => ("TimeoutException", "The request timed out."),
        E::CoordinatorLoadInProgress => (
            "CoordinatorLoadInProgressException",
            "The coordinator is loading and hence can't process requests.",
        ),
        E::CoordinatorNotAvailable => {
            ("CoordinatorNotAvailableException", "The coordinator is not available.")
        }
        E::NotCoordinator => ("NotCoordinatorException", "This is not the correct coordinator."),
        E::InvalidTopicException => (
            "InvalidTopicException",
            "The request attempted to perform an operation on an invalid topic.",
        ),
        E::InvalidGroupId => ("InvalidGroupIdException", "The configured groupId is invalid."),
        E::UnknownMemberId => {
            ("UnknownMemberIdException", "The coordinator is not aware of this member.")
        }
        E::TopicAuthorizationFailed => {
            ("TopicAuthorizationException", "Topic authorization failed.")
        }
        E::GroupAuthorizationFailed => {
            ("GroupAuthorizationException", "Group authorization failed.")
        }
        E::ClusterAuthorizationFailed => {
            ("ClusterAuthorizationException", "Cluster authorization failed.")
        }
        E::UnsupportedVersion => {
            ("UnsupportedVersionException", "The version of API is not supported.")
        }
        E::TopicAlreadyExists => ("TopicExistsException", "Topic with this name already exists."),
        E::InvalidConfig => ("InvalidConfigurationException", "Configuration is invalid."),
        E::NotController => {
            ("NotControllerException", "This is not the correct controller for this cluster.")
        }
        E::KafkaStorageError => {
            ("KafkaStorageException", "Disk error when trying to access log file on the disk.")
        }
        E::LogDirNotFound => (
            "LogDirNotFoundException",
            "The user-specified log directory is not found in the broker config.",
        ),
        E::ReplicaNotAvailable => (
            "ReplicaNotAvailableException",
            "The replica is not available for the requested topic-partition. Produce/Fetch \
             requests and other requests intended only for the leader or follower return \
             NOT_LEADER_OR_FOLLOWER if the broker is not a replica of the topic-partition.",
        ),
        E::NonEmptyGroup => ("GroupNotEmptyException", "The group is not empty."),
        E::GroupIdNotFound => ("GroupIdNotFoundException", "The group id does not exist."),
        E::PreferredLeaderNotAvailable => {
            ("PreferredLeaderNotAvailableException", "The preferred leader was not available.")
        }
        E::EligibleLeadersNotAvailable => (
            "EligibleLeadersNotAvailableException",
            "Eligible topic partition leaders are not available.",
        ),
        E::ElectionNotNeeded => {
            ("ElectionNotNeededException", "Leader election not needed for topic partition.")
        }
        E::NoReassignmentInProgress => {
            ("NoReassignmentInProgressException", "No partition reassignment is in progress.")
        }
        E::GroupSubscribedToTopic => (
            "GroupSubscribedToTopicException",
            "Deleting offsets of a topic is forbidden while the consumer group is actively \
             subscribed to it.",
        ),
        E::TransactionalIdNotFound => {
            ("TransactionalIdNotFoundException", "The transactionalId could not be found.")
        }
        E::TransactionCoordinatorFenced => (
            "TransactionCoordinatorFencedException",
            "Indicates that the transaction coordinator sending a WriteTxnMarker is no longer the \
             current coordinator for a given producer.",
        ),
        E::UnsupportedSaslMechanism => (
            "UnsupportedSaslMechanismException",
            "The broker does not support the requested SASL mechanism.",
        ),
        E::SecurityDisabled => ("SecurityDisabledException", "Security features are disabled."),
        E::DelegationTokenAuthDisabled => {
            ("DelegationTokenDisabledException", "Delegation Token feature is not enabled.")
        }
        E::DelegationTokenNotFound => {
            ("DelegationTokenNotFoundException", "Delegation Token is not found on server.")
        }
        E::DelegationTokenOwnerMismatch => (
            "DelegationTokenOwnerMismatchException",
            "Specified Principal is not valid Owner/Renewer.",
        ),
        E::DelegationTokenRequestNotAllowed => (
            "UnsupportedByAuthenticationException",
            "Delegation Token requests are not allowed on PLAINTEXT/1-way SSL channels and on \
             delegation token authenticated channels.",
        ),
        E::DelegationTokenAuthorizationFailed => {
            ("DelegationTokenAuthorizationException", "Delegation Token authorization failed.")
        }
        E::DelegationTokenExpired => {
            ("DelegationTokenExpiredException", "Delegation Token is expired.")
        }
        E::InvalidPrincipalType => {
            ("InvalidPrincipalTypeException", "Supplied principalType is not supported.")
        }
        E::ResourceNotFound => (
            "ResourceNotFoundException",
            "A request illegally referred to a resource that does not exist.",
        ),
        E::DuplicateResource => (
            "DuplicateResourceException",
            "A request illegally referred to the same resource twice.",
        ),
        E::UnacceptableCredential => (
            "UnacceptableCredentialException",
            "Requested credential would not meet criteria for acceptability.",
        ),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_without_text_is_told_as_by_java() {
        let of = |message: Option<&str>| {
            let message = message.map(str::to_owned);
            AdminError::check(ErrorCode::NonEmptyGroup, message).unwrap_err()
        };
        let class = "org.apache.kafka.common.errors.GroupNotEmptyException";
        assert_eq!(of(None).with_class(), format!("{class}: The group is not empty."));
        assert_eq!(of(Some("busy")).with_class(), format!("{class}: busy"));
        assert_eq!(AdminError::usage("no").with_class(), "no");
    }
}
