//! `--add-scram`: users that a cluster begins with, so that its nodes can log in at each other
//! (`ScramParser`).

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};

use crate::{
    config::jaas::Secret, metadata::credentials::ScramMechanism, record::bootstrap::ScramUser,
    security::scram,
};

/// Most rounds of hashing that the cluster takes.
const ITERATIONS_MAX: u32 = 16_384;

/// The user that `text` describes, such as `SCRAM-SHA-256=[name=alice,password=secret]`. `salt` is new.
///
/// # Errors
/// One line, in Kafka's words, without any secret.
pub(super) fn parse(text: &str, salt: &str) -> Result<ScramUser, String> {
    let (name, rest) = text.trim().split_once('=').ok_or(
        "Failed to find equals sign in SCRAM argument: it is of the form \
         SCRAM-SHA-256=[name=alice,password=secret]",
    )?;
    let mechanism = ScramMechanism::ALL.into_iter().find(|m| m.name() == name);
    let mechanism =
        mechanism.ok_or_else(|| format!("The add-scram mechanism {name} is not supported."))?;
    let rest = rest.strip_prefix('[').ok_or("Expected configuration string to start with [")?;
    let rest = rest.strip_suffix(']').ok_or("Expected configuration string to end with ]")?;
    let mut given = BTreeMap::new();
    for part in rest.split(',') {
        let (key, value) = part.split_once('=').ok_or("No equals sign found in SCRAM component")?;
        let inner = value.strip_prefix('"').and_then(|value| value.strip_suffix('"'));
        given.insert(key, inner.unwrap_or(value));
    }
    let user = given.remove("name").ok_or("You must supply 'name' to add-scram")?;
    let decoded = |what: &str, text: &str| {
        STANDARD
            .decode(text)
            .map_err(|_| format!("Failed to decode given {what}: it is not base64"))
    };
    let own_salt = given.remove("salt").map(|text| decoded("salt", text)).transpose()?;
    let iterations = match given.remove("iterations") {
        None => scram::ITERATIONS_MIN,
        Some(text) => {
            text.parse().map_err(|_| format!("Failed to parse iterations count: {text}"))?
        }
    };
    let of = format!("for add-scram using {name}");
    if iterations < scram::ITERATIONS_MIN {
        return Err(format!("The 'iterations' value must be >= {} {of}", scram::ITERATIONS_MIN));
    }
    if iterations > ITERATIONS_MAX {
        return Err(format!("The 'iterations' value must be <= {ITERATIONS_MAX} {of}"));
    }
    let has_salt = own_salt.is_some();
    let salt = own_salt.unwrap_or_else(|| salt.as_bytes().to_vec());
    let salted = match (given.remove("password"), given.remove("saltedpassword")) {
        (Some(password), _) => scram::salted(mechanism, &Secret::new(password), &salt, iterations),
        (None, Some(_)) if !has_salt => {
            return Err("You must supply 'salt' with 'saltedpassword' to add-scram".to_owned());
        }
        (None, Some(text)) => decoded("saltedPassword", text)?,
        (None, None) => {
            let rule = "You must supply one of 'password' or 'saltedpassword' to add-scram";
            return Err(rule.to_owned());
        }
    };
    if !given.is_empty() {
        let unknown: Vec<_> = given.into_keys().collect();
        return Err(format!("Unknown SCRAM configurations: {}", unknown.join(", ")));
    }
    let credential = scram::credential(mechanism, &salted, &salt, iterations);
    Ok(ScramUser {
        name: user.to_owned(),
        mechanism: mechanism.code(),
        salt,
        stored_key: credential.stored_key,
        server_key: credential.server_key,
        iterations: i32::try_from(iterations).unwrap_or(i32::MAX),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_are_read_and_mistakes_named() {
        let of = |text: &str| parse(text, "x");
        let found = of("SCRAM-SHA-512=[name=alice,password=\"a b\",iterations=8192]").unwrap();
        assert_eq!((found.name.as_str(), found.mechanism, found.iterations), ("alice", 2, 8192));
        assert_eq!(found.stored_key.len(), 64);
        let salted = "SCRAM-SHA-256=[name=a,salt=AA==,saltedpassword=AAA=]";
        assert_eq!(of(salted).unwrap().salt, [0]);
        for (text, why) in [
            ("SCRAM-SHA-256", "equals sign"),
            ("SCRAM-SHA-1=[name=a,password=s3cret]", "SCRAM-SHA-1 is not supported"),
            ("SCRAM-SHA-256=name=a,password=s3cret]", "start with ["),
            ("SCRAM-SHA-256=[name=a,password=s3cret", "end with ]"),
            ("SCRAM-SHA-256=[password=s3cret]", "supply 'name'"),
            ("SCRAM-SHA-256=[name=a]", "one of 'password'"),
            ("SCRAM-SHA-256=[name=a,saltedpassword=s3cret]", "supply 'salt'"),
            ("SCRAM-SHA-256=[name=a,password=s3cret,iterations=1]", ">= 4096"),
            ("SCRAM-SHA-256=[name=a,password=s3cret,iterations=99999]", "<= 16384"),
            ("SCRAM-SHA-256=[name=a,password=s3cret,salt=?]", "given salt"),
            ("SCRAM-SHA-256=[name=a,password=s3cret,role=x]", "configurations: role"),
            ("SCRAM-SHA-256=[name=a,password=x,s3cret]", "No equals sign"),
        ] {
            let error = of(text).unwrap_err();
            assert!(error.contains(why) && !error.contains("s3cret"), "{text}: {error}");
        }
    }
}
