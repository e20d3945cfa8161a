//! DescribeUserScramCredentials, AlterUserScramCredentials (KIP-554). Salted passwords stay here: the
//! controller receives what is kept of them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::each;
use crate::{
    base::ErrorCode,
    metadata::{Image, credentials::ScramMechanism},
    pb::controller::{self as pb, submit_request::Command},
    security::scram,
    server::context::{Admin, Caller},
    wire::api::sasl::{
        AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
        AlterUserScramCredentialsResult, DescribeUserScramCredentialsRequest,
        DescribeUserScramCredentialsResponse, DescribeUserScramCredentialsResult,
        ScramCredentialInfo, ScramCredentialUpsertion,
    },
};

/// DescribeUserScramCredentials.
pub(crate) fn describe_user_scram_credentials(
    node: &dyn Admin,
    _: &Caller,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let image = node.image();
    let named = request.users.unwrap_or_default().into_iter().map(|user| user.name);
    let mut times = BTreeMap::<String, usize>::new();
    for user in named {
        *times.entry(user).or_default() += 1;
    }
    if times.is_empty() {
        let all: BTreeSet<String> = image.scram().iter().map(|(u, ..)| u.to_string()).collect();
        times.extend(all.into_iter().map(|user| (user, 1)));
    }
    let results = times.into_iter().map(|(user, times)| described(&image, user, times));
    DescribeUserScramCredentialsResponse { results: results.collect(), ..Default::default() }
}

fn described(image: &Image, user: String, times: usize) -> DescribeUserScramCredentialsResult {
    let infos = ScramMechanism::ALL.into_iter().filter_map(|mechanism| {
        let credential = image.scram().get(&user, mechanism)?;
        let iterations = i32::try_from(credential.iterations).unwrap_or(i32::MAX);
        Some(ScramCredentialInfo { mechanism: mechanism.code(), iterations })
    });
    let credential_infos: Vec<_> = infos.collect();
    let (error_code, error_message) = match credential_infos.is_empty() {
        _ if times > 1 => {
            let text =
                "Cannot describe SCRAM credentials for the same user twice in a single request";
            (ErrorCode::DuplicateResource, Some(format!("{text}: {user}")))
        }
        true => {
            let text = "Attempt to describe a user credential that does not exist";
            (ErrorCode::ResourceNotFound, Some(format!("{text}: {user}")))
        }
        false => (ErrorCode::None, None),
    };
    let refused = error_code != ErrorCode::None;
    let credential_infos = if refused { Vec::new() } else { credential_infos };
    DescribeUserScramCredentialsResult { user, error_code, error_message, credential_infos }
}

/// AlterUserScramCredentials.
pub(crate) async fn alter_user_scram_credentials(
    node: &dyn Admin,
    _: &Caller,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let users = request.deletions.iter().map(|d| d.name.clone());
    let users: Vec<_> = users.chain(request.upsertions.iter().map(|u| u.name.clone())).collect();
    let deletions = request.deletions.into_iter();
    let command = Command::AlterScramCredentials(pb::AlterScramCredentials {
        deletions: deletions
            .map(|d| pb::ScramDeletion { user: d.name, mechanism: d.mechanism.into() })
            .collect(),
        upsertions: request.upsertions.into_iter().map(upsertion).collect(),
    });
    let results = each(node, command, users.len()).await;
    // A user that was named twice gets one result.
    let by_user: BTreeMap<_, _> = users.into_iter().zip(results).collect();
    let results = by_user.into_iter().map(|(user, (error_code, error_message))| {
        AlterUserScramCredentialsResult { user, error_code, error_message }
    });
    AlterUserScramCredentialsResponse { throttle_time_ms: 0, results: results.collect() }
}

fn upsertion(c: ScramCredentialUpsertion) -> pb::ScramUpsertion {
    let mechanism = ScramMechanism::from_code(c.mechanism.into());
    let kept = mechanism.map(|m| scram::credential(m, &c.salted_password, &c.salt, 0));
    let (stored_key, server_key) =
        kept.map_or((Bytes::new(), Bytes::new()), |c| (c.stored_key.into(), c.server_key.into()));
    pb::ScramUpsertion {
        user: c.name,
        mechanism: c.mechanism.into(),
        iterations: c.iterations,
        salt: Bytes::copy_from_slice(&c.salt),
        stored_key,
        server_key,
    }
}
