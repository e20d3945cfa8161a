//! Quotas, credentials, rules and delegation tokens: who may come, and how much they may do. Handlers
//! have checked whether the sender may change them. Uses `metadata`.

mod acls;
mod quotas;
mod scram;
mod tokens;

use super::{
    command::{ApiError, Outcome, SubmitBody, error_fields},
    context::CommandContext,
};
use crate::{
    base::ErrorCode,
    metadata::{Record, features::RECORDS_VERSION_SECURITY},
    pb::controller as pb,
};

fn invalid(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, text)
}

fn results_of(results: impl IntoIterator<Item = Result<(), ApiError>>) -> Outcome {
    let one = |result| {
        let (error, error_message) = error_fields(&result);
        pb::Result { error, error_message }
    };
    let results = results.into_iter().map(one).collect();
    Outcome::submit(0, None, SubmitBody::Results(pb::Results { results }))
}

impl CommandContext<'_> {
    fn write_secured(&mut self, records: Vec<Record>) -> Result<(), ApiError> {
        self.write_gated(RECORDS_VERSION_SECURITY, "Quotas, users, ACLs and tokens", records)
    }
}
