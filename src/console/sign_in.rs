//! The sign-in form, and what a browser submits with it.

use maud::html;

use super::{
    PageResponse,
    layout::document,
    query::{Query, href, link},
};
use crate::config::{http::SignInMethods, jaas::Secret};

/// All that a user learns about a rejected password or token.
pub const INVALID_CREDENTIALS: &str = "invalid credentials";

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
    (credential, next_view(form.get("next")).to_owned())
}

/// `next` if it is a view of the console, and otherwise the overview.
#[must_use]
pub fn next_view(next: &str) -> &str {
    // Browsers read `//host` and `/\host` as another site, and `..` could leave the path prefix.
    let path = next.split('?').next().unwrap_or_default();
    let is_view = matches!(next.as_bytes(), [b'/', b'a'..=b'z', ..])
        && next.bytes().all(|b| b.is_ascii_graphic())
        && !path.contains(['.', '%'])
        && !next.starts_with("/sign-");
    if is_view { next } else { "/" }
}

/// The form, which continues with the view `next`. `single_sign_on` is the URL that begins a
/// sign-in with OpenID Connect.
#[must_use]
pub fn render(
    methods: SignInMethods,
    single_sign_on: Option<&str>,
    next: &str,
    failure: Option<&str>,
) -> PageResponse {
    let content = html! {
        @if let Some(why) = failure { p.bad role="alert" { "Authentication failed: " (why) "." } }
        // A link, because the content security policy lets no form lead to another site.
        @if let Some(url) = single_sign_on {
            p.actions { a href=(link(url, &[("next", next)])) { "Sign in with single sign-on" } }
        }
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
        @if methods == SignInMethods::default() && single_sign_on.is_none() {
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
