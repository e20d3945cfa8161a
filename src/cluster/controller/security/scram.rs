//! Credentials of SCRAM (`ScramControlManager`).

use std::{collections::BTreeMap, sync::Arc};

use super::{ApiError, CommandContext, Outcome, results_of};
use crate::{
    base::ErrorCode,
    metadata::{
        Record,
        credentials::{ScramCredential, ScramMechanism},
        features::METADATA_VERSION_SCRAM,
    },
    pb::controller as pb,
};

/// Fewest and most rounds of hashing that a credential may have.
const ITERATIONS: std::ops::RangeInclusive<i32> = 4096..=16_384;

fn unacceptable(text: &str) -> ApiError {
    ApiError::new(ErrorCode::UnacceptableCredential, text)
}

fn mechanism_of(user: &str, code: i32) -> Result<ScramMechanism, ApiError> {
    if user.is_empty() {
        return Err(unacceptable("Username must not be empty"));
    }
    let unknown = ApiError::new(ErrorCode::UnsupportedSaslMechanism, "Unknown SCRAM mechanism");
    ScramMechanism::from_code(code).ok_or(unknown)
}

fn upsertion(c: &pb::ScramUpsertion) -> Result<Record, ApiError> {
    let mechanism = mechanism_of(&c.user, c.mechanism)?;
    if c.iterations < *ITERATIONS.start() {
        return Err(unacceptable("Too few iterations"));
    }
    if c.iterations > *ITERATIONS.end() {
        return Err(unacceptable("Too many iterations"));
    }
    let iterations = u32::try_from(c.iterations).unwrap_or_default();
    if [&c.stored_key, &c.server_key].iter().any(|key| key.len() != mechanism.key_len()) {
        return Err(unacceptable("The key length does not match the mechanism's hash length"));
    }
    let credential = ScramCredential {
        salt: c.salt.to_vec(),
        stored_key: c.stored_key.to_vec(),
        server_key: c.server_key.to_vec(),
        iterations,
    };
    let (user, credential) = (c.user.as_str().into(), Arc::new(credential));
    Ok(Record::ScramCredential { user, mechanism, credential })
}

impl CommandContext<'_> {
    pub(in crate::controller) fn alter_scram_credentials(
        &mut self,
        c: &pb::AlterScramCredentials,
    ) -> Outcome {
        let users = c.deletions.iter().map(|d| &d.user).chain(c.upsertions.iter().map(|u| &u.user));
        let deletions = c.deletions.iter().map(|d| self.scram_deletion(d));
        let upsertions =
            c.upsertions.iter().map(|u| self.check_scram().and_then(|()| upsertion(u)));
        // A user's first error is the result for all entries of that user.
        let mut by_user = BTreeMap::<&str, Result<Record, ApiError>>::new();
        for (user, record) in users.clone().zip(deletions.chain(upsertions)) {
            let text = "A user credential cannot be altered twice in the same request";
            let decided = match by_user.remove(user.as_str()) {
                None => record,
                Some(first) => {
                    first.and_then(|_| Err(ApiError::new(ErrorCode::DuplicateResource, text)))
                }
            };
            by_user.insert(user, decided);
        }
        let decided = users.filter_map(|user| by_user.get(user.as_str()).cloned());
        let results = decided.map(|record| self.write_secured(vec![record?]));
        results_of(results.collect::<Vec<_>>())
    }

    fn check_scram(&self) -> Result<(), ApiError> {
        if self.image().features().metadata_version() >= Some(METADATA_VERSION_SCRAM) {
            return Ok(());
        }
        let text = "The current metadata.version does not support SCRAM";
        Err(ApiError::new(ErrorCode::UnsupportedVersion, text))
    }

    /// A credential that an earlier release stored at an old metadata version can be deleted.
    fn scram_deletion(&self, c: &pb::ScramDeletion) -> Result<Record, ApiError> {
        let mechanism = mechanism_of(&c.user, c.mechanism)?;
        if self.image().scram().get(&c.user, mechanism).is_none() {
            self.check_scram()?;
            let text = "Attempt to delete a user credential that does not exist";
            return Err(ApiError::new(ErrorCode::ResourceNotFound, text));
        }
        Ok(Record::RemoveScramCredential { user: c.user.as_str().into(), mechanism })
    }
}
