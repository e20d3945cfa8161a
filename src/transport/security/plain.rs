//! SASL/PLAIN (RFC 4616): one message with a name and a password (`PlainSaslServer`,
//! `PlainServerCallbackHandler`).

use std::collections::BTreeMap;

use super::is_same;
use crate::config::{jaas::Secret, sasl::Login};

/// A login that is not one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AuthError {
    /// The message is none of PLAIN.
    #[error("Invalid SASL/PLAIN response: expected 3 tokens, got {0}")]
    Parts(usize),
    /// Bytes that are no text.
    #[error("Invalid SASL/PLAIN response: it is not UTF-8")]
    NoText,
    /// No name.
    #[error("Authentication failed: username not specified")]
    NoUser,
    /// No password.
    #[error("Authentication failed: password not specified")]
    NoPassword,
    /// Nobody of that name, or another password: the client does not learn which.
    #[error("Authentication failed: Invalid username or password")]
    Wrong,
    /// Acting for somebody else is not offered.
    #[error(
        "Authentication failed: Client requested an authorization id that is different from \
         username"
    )]
    ForAnother,
}

/// What a client sends.
#[must_use]
pub fn message(login: &Login) -> Vec<u8> {
    format!("\0{}\0{}", login.user, login.password.expose()).into_bytes()
}

/// The user that `message` proves to be one of `users`.
///
/// # Errors
/// Why not.
pub fn user<'a>(users: &BTreeMap<String, Secret>, message: &'a [u8]) -> Result<&'a str, AuthError> {
    let text = str::from_utf8(message).map_err(|_| AuthError::NoText)?;
    let parts: Vec<&str> = text.split('\0').collect();
    let [acts_for, user, password] = parts[..] else { return Err(AuthError::Parts(parts.len())) };
    if user.is_empty() {
        return Err(AuthError::NoUser);
    }
    if password.is_empty() {
        return Err(AuthError::NoPassword);
    }
    // For a name that nobody has the password is compared, too: it takes as long.
    let known = users.get(user);
    let same = is_same(known.map_or(user, Secret::expose).as_bytes(), password.as_bytes());
    if !(same && known.is_some()) {
        return Err(AuthError::Wrong);
    }
    if !(acts_for.is_empty() || acts_for == user) {
        return Err(AuthError::ForAnother);
    }
    Ok(user)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_right_password_of_a_known_user_is_taken() {
        let users = [("alice", "x y"), ("böb", "ß")];
        let users = users.map(|(name, password)| (name.to_owned(), Secret::new(password))).into();
        for (message, found) in [
            ("\0alice\0x y", Ok("alice")),
            ("alice\0alice\0x y", Ok("alice")),
            ("\0böb\0ß", Ok("böb")),
            ("\0alice\0x z", Err(AuthError::Wrong)),
            ("\0alice\0x yx y", Err(AuthError::Wrong)),
            ("\0alice\0x", Err(AuthError::Wrong)),
            ("\0carol\0carol", Err(AuthError::Wrong)),
            ("böb\0alice\0x y", Err(AuthError::ForAnother)),
            ("\0\0x", Err(AuthError::NoUser)),
            ("\0alice\0", Err(AuthError::NoPassword)),
            ("alice\0x y", Err(AuthError::Parts(2))),
            ("\0alice\0x y\0", Err(AuthError::Parts(4))),
        ] {
            assert_eq!(user(&users, message.as_bytes()), found, "{message:?}");
        }
        assert_eq!(user(&users, b"\0\xff\0x"), Err(AuthError::NoText));
        let login = Login::plain("alice", "x y");
        assert_eq!(user(&users, &message(&login)), Ok("alice"));
    }
}
