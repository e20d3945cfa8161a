//! The sign-in form, and what a browser submits with it.

use maud::html;

use super::{
    Answer,
    layout::document,
    query::{Query, href},
};
use crate::config::{http::SignInMethods, jaas::Secret};

/// What a user signs in with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Credential {
    /// A PLAIN or SCRAM user and the password.
    Password(String, Secret),
    /// An OAUTHBEARER token.
    Token(Secret),
}

/// Reads a submitted form: the credential, and the view to continue with.
#[must_use]
pub fn parse_form(body: &str) -> (Credential, String) {
    let form = Query::parse(body);
    let credential = match form.get("token").trim() {
        "" => Credential::Password(form.get("user").to_owned(), Secret::new(form.get("password"))),
        token => Credential::Token(Secret::new(token)),
    };
    // Browsers read `//host` and `/\host` as another site.
    let next = form.get("next");
    let is_view = matches!(next.as_bytes(), [b'/', b'a'..=b'z', ..])
        && next.bytes().all(|b| b.is_ascii_graphic())
        && !next.starts_with("/sign-");
    (credential, if is_view { next } else { "/" }.to_owned())
}

/// The form, which continues with the view `next`.
#[must_use]
pub fn render_form(methods: SignInMethods, next: &str, has_failed: bool) -> Answer {
    let content = html! {
        @if has_failed { p.bad role="alert" { "Authentication failed: invalid credentials." } }
        @if methods.password {
            form method="post" action=(href("/sign-in")) {
                input type="hidden" name="next" value=(next);
                label {
                    "Kafka user"
                    input name="user" autocomplete="username" autocapitalize="none"
                        required autofocus;
                }
                label {
                    "Password"
                    input type="password" name="password" autocomplete="current-password" required;
                }
                button { "Sign in" }
            }
        }
        @if methods.token {
            form method="post" action=(href("/sign-in")) {
                input type="hidden" name="next" value=(next);
                label {
                    "OAuth access token"
                    input type="password" name="token" autocomplete="off" required;
                }
                button { "Sign in with a token" }
            }
        }
        @if methods.certificate {
            p.quiet {
                "To sign in with your Kafka client certificate, import it into the browser and "
                "restart the browser."
            }
        }
        @if methods == SignInMethods::default() {
            p {
                "No sign-in method is configured. An operator can name a listener with PLAIN, "
                "SCRAM, OAUTHBEARER or (under HTTPS) client certificates in "
                code { "vltava.http.page.sign.in.listeners" } ", or allow anonymous access with "
                code { "vltava.http.page.anonymous" } "."
            }
        }
    };
    super::html(401, document("", "Sign in", None, &content).render(None))
}
