//! The SCRAM users of a cluster.

use super::{Admin, AdminError};
use crate::{
    base::ErrorCode,
    metadata::credentials::ScramMechanism,
    wire::api::sasl::{
        DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResult, ScramUserName,
    },
};

/// Which credentials `users` have, or all users.
///
/// # Errors
/// See [`AdminError`].
pub async fn find(
    admin: &mut Admin,
    users: &[String],
) -> Result<Vec<DescribeUserScramCredentialsResult>, AdminError> {
    let names: Vec<_> = users.iter().map(|name| ScramUserName { name: name.clone() }).collect();
    let request =
        DescribeUserScramCredentialsRequest { users: (!names.is_empty()).then_some(names) };
    let response = admin.call(&request, |r| r.error_code).await?;
    AdminError::check(response.error_code, response.error_message)?;
    let mut found = Vec::new();
    for mut user in response.results {
        if user.error_code != ErrorCode::ResourceNotFound {
            AdminError::check(user.error_code, user.error_message.take())?;
            user.credential_infos.sort_by_key(|info| info.mechanism);
            found.push(user);
        }
    }
    found.sort_by(|a, b| a.user.cmp(&b.user));
    Ok(found)
}

/// The mechanisms of a user, by name, with their iterations.
pub fn credentials(
    user: &DescribeUserScramCredentialsResult,
) -> impl Iterator<Item = (&'static str, i32)> {
    user.credential_infos.iter().map(|info| {
        let known = ScramMechanism::from_code(info.mechanism.into());
        (known.map_or("UNKNOWN", ScramMechanism::name), info.iterations)
    })
}
