//! The delegation tokens of a cluster.

use super::{Admin, AdminError};
use crate::wire::api::tokens::{
    DescribeDelegationTokenOwner, DescribeDelegationTokenRequest, DescribedDelegationToken,
};

/// The tokens of these owners, or all that the client may see.
///
/// # Errors
/// See [`AdminError`].
pub async fn find(
    admin: &mut Admin,
    owners: Option<Vec<DescribeDelegationTokenOwner>>,
) -> Result<Vec<DescribedDelegationToken>, AdminError> {
    let request = DescribeDelegationTokenRequest { owners };
    let response = admin.call(&request, |r| r.error_code).await?;
    AdminError::check(response.error_code, None)?;
    Ok(response.tokens)
}

pub fn owner(token: &DescribedDelegationToken) -> String {
    format!("{}:{}", token.principal_type, token.principal_name)
}
