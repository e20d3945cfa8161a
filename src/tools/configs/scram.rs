//! SCRAM credentials of users: the requests and the output. Passwords are hashed here and do not
//! leave this process.

use bytes::Bytes;
use serde_json::{Value, json};

use super::super::admin::{Admin, AdminError};
pub(crate) use crate::admin::scram::{credentials, find};
use crate::{
    base::{ErrorCode, ports::Entropy as _},
    config::jaas::Secret,
    metadata::credentials::ScramMechanism,
    os::OsEntropy,
    security::scram::{ITERATIONS_MIN, salted},
    wire::api::sasl::{
        AlterUserScramCredentialsRequest, DescribeUserScramCredentialsResult,
        ScramCredentialDeletion, ScramCredentialUpsertion,
    },
};

/// Most rounds of hashing that a cluster takes (`ScramControlManager`).
const ITERATIONS_MAX: u32 = 16_384;
/// Length of a salt, in bytes.
const SALT_BYTES: usize = 24;

/// The mechanism of that name.
pub(super) fn mechanism(name: &str) -> Option<ScramMechanism> {
    ScramMechanism::ALL.into_iter().find(|m| m.name() == name)
}

/// A password to be, and how often it is hashed.
#[derive(Debug, PartialEq)]
pub(super) struct Credential {
    iterations: u32,
    password: Secret,
}

impl Credential {
    /// Reads `iterations=8192,password=secret`; the iterations may be left out. In a file brackets may
    /// stand around it, as they do on a command line.
    ///
    /// # Errors
    /// One line, without the password.
    pub(super) fn parse(mechanism: ScramMechanism, text: &str) -> Result<Self, String> {
        let name = mechanism.name();
        let form = || {
            format!(
                "Invalid credential property {name}: it is of the form \
                 {name}=[iterations=8192,password=PASSWORD]"
            )
        };
        let inner = text.strip_prefix('[').and_then(|text| text.strip_suffix(']'));
        let text = inner.unwrap_or(text);
        let (given, rest) = match text.strip_prefix("iterations=") {
            Some(rest) => rest.split_once(',').ok_or_else(form)?,
            None => ("-1", text),
        };
        let password = rest.strip_prefix("password=").ok_or_else(form)?;
        let iterations = match given {
            "-1" => ITERATIONS_MIN,
            digits => digits.parse().map_err(|_| form())?,
        };
        if iterations < ITERATIONS_MIN {
            return Err(format!(
                "Iterations {iterations} is less than the minimum {ITERATIONS_MIN} required for \
                 {name}"
            ));
        }
        Ok(Self { iterations, password: Secret::new(password) })
    }

    /// What a cluster would refuse.
    fn check(&self) -> Result<(), AdminError> {
        let why = match self.iterations {
            _ if self.password.expose().is_empty() => "Password must not be empty",
            rounds if rounds > ITERATIONS_MAX => "Too many iterations",
            _ => return Ok(()),
        };
        AdminError::check(ErrorCode::UnacceptableCredential, Some(why.to_owned()))
    }
}

/// As Kafka's tool shows it.
pub(super) fn line(user: &DescribeUserScramCredentialsResult) -> String {
    let all = credentials(user).map(|(name, iterations)| format!("{name}=iterations={iterations}"));
    let all = all.collect::<Vec<_>>().join(", ");
    format!("SCRAM credential configs for user-principal '{}' are {all}\n", user.user)
}

/// As JSON: `{"entity":{"user":"alice"},"scram":[…]}`.
pub(super) fn object(user: &DescribeUserScramCredentialsResult) -> Value {
    let all = credentials(user)
        .map(|(name, iterations)| json!({ "mechanism": name, "iterations": iterations }));
    json!({ "entity": { "user": user.user }, "scram": all.collect::<Value>() })
}

/// Sets credentials of `user`, and takes away those of `None`.
///
/// # Errors
/// See [`AdminError`].
pub(super) async fn alter(
    admin: &mut Admin,
    user: &str,
    credentials: Vec<(ScramMechanism, Option<Credential>)>,
) -> Result<(), AdminError> {
    // A cluster takes one credential of a user in each request: what it would refuse is looked for first.
    credentials.iter().filter_map(|(_, new)| new.as_ref()).try_for_each(Credential::check)?;
    if credentials.iter().any(|(_, new)| new.is_none()) {
        let found = find(admin, &[user.to_owned()]).await?;
        let known = |mechanism: ScramMechanism| {
            let mut all = found.iter().flat_map(|user| &user.credential_infos);
            all.any(|info| info.mechanism == mechanism.code())
        };
        if credentials.iter().any(|(mechanism, new)| new.is_none() && !known(*mechanism)) {
            let text = "Attempt to delete a user credential that does not exist";
            AdminError::check(ErrorCode::ResourceNotFound, Some(text.to_owned()))?;
        }
    }
    for (mechanism, new) in credentials {
        let (name, code) = (user.to_owned(), mechanism.code());
        let mut request = AlterUserScramCredentialsRequest::default();
        match new {
            None => request.deletions.push(ScramCredentialDeletion { name, mechanism: code }),
            Some(new) => {
                let mut salt = vec![0; SALT_BYTES];
                OsEntropy.fill(&mut salt);
                let hashed = salted(mechanism, &new.password, &salt, new.iterations);
                request.upsertions.push(ScramCredentialUpsertion {
                    name,
                    mechanism: code,
                    iterations: i32::try_from(new.iterations).unwrap_or(i32::MAX),
                    salt: salt.into(),
                    salted_password: Bytes::from(hashed),
                });
            }
        }
        let response = admin
            .call(&request, |r| r.results.first().map_or(ErrorCode::None, |r| r.error_code))
            .await?;
        for result in response.results {
            AdminError::check(result.error_code, result.error_message)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_is_read_and_its_password_never_told() {
        let of = |text| Credential::parse(ScramMechanism::Sha512, text);
        for (text, iterations, password) in [
            ("password=a=b,c", 4096, "a=b,c"),
            ("iterations=8192,password=secret", 8192, "secret"),
            ("iterations=-1,password=secret", 4096, "secret"),
            ("[password=[secret]]", 4096, "[secret]"),
        ] {
            let expected = Credential { iterations, password: Secret::new(password) };
            assert_eq!(of(text), Ok(expected), "{text}");
        }
        for (text, why) in [
            ("secret", "SCRAM-SHA-512: it is of the form"),
            ("iterations=8192", "of the form"),
            ("iterations=x,password=secret", "of the form"),
            ("password:secret", "of the form"),
            ("iterations=100,password=secret", "Iterations 100 is less than the minimum 4096"),
        ] {
            let error = of(text).unwrap_err();
            assert!(error.contains(why) && !error.contains("secret"), "{text}: {error}");
        }
        for (text, is_good) in [
            ("password=secret", true),
            ("password=", false),
            ("iterations=16385,password=secret", false),
        ] {
            assert_eq!(of(text).unwrap().check().is_ok(), is_good, "{text}");
        }
    }
}
