//! An HTTP request as a route with its parameters.

use std::str::FromStr;

use bytes::Bytes;
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;

use crate::{
    error::{BAD_REQUEST, Error, INVALID_VERSION, NO_ROUTE, NO_SCHEMA, WRONG_METHOD, fail},
    records::Setting,
    schema::frame::SchemaId,
    subject,
};

/// A schema of the greatest size, with its quotes escaped.
pub const BODY_BYTES_MAX: usize = 3 << 20;

/// A version's number; `None` is the latest.
pub(crate) type Number = Option<i32>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Route {
    /// The node's own request: it has no path.
    SkipIds,
    Root,
    ClusterId,
    ServerVersion,
    Types,
    Contexts,
    DeleteContext,
    Subjects,
    Schemas,
    ById(SchemaId, View),
    Versions,
    Version(Number, View),
    ByMetadata,
    Lookup,
    Register,
    /// Against one version, or as a registration would.
    Check(Option<Number>),
    DeleteSubject,
    DeleteVersion(Number),
    Get(Setting),
    Put(Setting),
    Delete(Setting),
}

/// What is shown of a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum View {
    Whole,
    Text,
    Subjects,
    Versions,
    Ids,
    ReferencedBy,
}

impl Route {
    /// Its name in the audit log, if it changes something.
    pub(crate) const fn operation(self) -> Option<&'static str> {
        Some(match self {
            Self::Register => "RegisterSchema",
            Self::DeleteSubject | Self::DeleteVersion(_) | Self::DeleteContext => "DeleteSchemas",
            Self::Put(_) | Self::Delete(_) => "AlterSchemaConfigs",
            Self::SkipIds
            | Self::Root
            | Self::ClusterId
            | Self::ServerVersion
            | Self::Types
            | Self::Contexts
            | Self::Subjects
            | Self::Schemas
            | Self::ById(..)
            | Self::Versions
            | Self::Version(..)
            | Self::ByMetadata
            | Self::Lookup
            | Self::Check(_)
            | Self::Get(_) => return None,
        })
    }
}

/// A request of the REST API.
#[derive(Debug)]
pub struct Request {
    pub(crate) route: Route,
    /// Qualified. Only the context for a route without a subject.
    pub(crate) subject: String,
    query: Vec<(String, String)>,
    /// JSON.
    pub body: Bytes,
}

impl Request {
    /// A request without its body. `target` is the path and the query.
    ///
    /// # Errors
    /// There is no such route.
    pub fn parse(method: &str, target: &str) -> Result<Self, Error> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let steps = path.trim_matches('/').split('/').map(|s| percent_decode_str(s).decode_utf8());
        let Ok(steps) = steps.collect::<Result<Vec<_>, _>>() else {
            return fail(BAD_REQUEST, "The path is not UTF-8.");
        };
        let steps: Vec<&str> = steps.iter().map(AsRef::as_ref).collect();
        let (context, steps) = match &steps[..] {
            ["contexts", name, rest @ ..] => (subject::context_prefix(name), rest),
            all => (String::new(), all),
        };
        let method = if method == "HEAD" { "GET" } else { method };
        let Some((route, name)) = route(method, steps)? else {
            let is_known = |other: &&str| matches!(route(other, steps), Ok(Some(_)));
            return match ["GET", "POST", "PUT", "DELETE"].into_iter().find(is_known) {
                Some(other) => {
                    fail(WRONG_METHOD, format!("HTTP 405 Method Not Allowed: try {other}"))
                }
                None => fail(NO_ROUTE, "HTTP 404 Not Found"),
            };
        };
        let query = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
        Ok(Self { route, subject: subject::qualify(name, &context), query, body: Bytes::new() })
    }

    pub(crate) const fn internal(route: Route) -> Self {
        Self { route, subject: String::new(), query: Vec::new(), body: Bytes::new() }
    }

    pub(crate) fn values(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.query.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    pub(crate) fn value(&self, name: &'static str) -> &str {
        self.values(name).next().unwrap_or_default()
    }

    /// Python sends `True`.
    pub(crate) fn is(&self, name: &'static str) -> bool {
        self.value(name).eq_ignore_ascii_case("true")
    }

    /// The part of a list that `offset` and `limit` select.
    pub(crate) fn page<T>(&self, all: impl IntoIterator<Item = T>) -> Result<Vec<T>, Error> {
        let number = |name| match self.value(name) {
            "" => Ok(None),
            text => match i64::from_str(text) {
                Ok(number) => Ok(usize::try_from(number).ok().filter(|number| *number > 0)),
                Err(_) => fail(BAD_REQUEST, format!("{name}={text:.40}: must be an integer.")),
            },
        };
        let rest = all.into_iter().skip(number("offset")?.unwrap_or(0));
        Ok(rest.take(number("limit")?.unwrap_or(usize::MAX)).collect())
    }

    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        let body = self.body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&self.body);
        if !body.trim_ascii_start().starts_with(b"{") {
            return fail(BAD_REQUEST, "The request body must be a JSON object in UTF-8.");
        }
        let invalid =
            |e: serde_json::Error| format!("Invalid request body: {:.300}", e.to_string());
        serde_json::from_slice(body).map_err(|e| Error::new(BAD_REQUEST, invalid(e)))
    }
}

fn number(text: &str) -> Result<Number, Error> {
    match text.parse() {
        Ok(number @ 1..) => Ok(Some(number)),
        _ if text == "-1" || text.eq_ignore_ascii_case("latest") => Ok(None),
        _ => fail(
            INVALID_VERSION,
            format!(
                "The specified version '{text:.40}' is not a valid version id: use a \
                 positive integer, or latest."
            ),
        ),
    }
}

/// With the name of its subject.
fn route<'a>(method: &str, steps: &[&'a str]) -> Result<Option<(Route, &'a str)>, Error> {
    Ok(Some(match (method, steps) {
        ("GET" | "POST", [""]) => (Route::Root, ""),
        ("GET", ["v1", "metadata", "id"]) => (Route::ClusterId, ""),
        ("GET", ["v1", "metadata", "version"]) => (Route::ServerVersion, ""),
        ("GET", ["contexts"]) => (Route::Contexts, ""),
        ("DELETE", []) => (Route::DeleteContext, ""),
        ("GET", ["subjects"]) => (Route::Subjects, ""),
        ("GET", ["schemas"]) => (Route::Schemas, ""),
        ("GET", ["schemas", "types"]) => (Route::Types, ""),
        ("GET", ["schemas", kind @ ("ids" | "guids"), text, rest @ ..]) => {
            let view = match rest {
                [] => View::Whole,
                ["schema"] => View::Text,
                ["subjects"] => View::Subjects,
                ["versions"] => View::Versions,
                ["ids"] => View::Ids,
                _ => return Ok(None),
            };
            let id = match *kind {
                "ids" => text.parse().map(SchemaId::Number),
                _ => text.parse().map(SchemaId::Guid),
            };
            let Ok(id) = id else { return fail(NO_SCHEMA, format!("Schema {text:.40} not found")) };
            (Route::ById(id, view), "")
        }
        (_, ["subjects", subject, rest @ ..]) => {
            let route = match (method, rest) {
                ("POST", []) => Route::Lookup,
                ("DELETE", []) => Route::DeleteSubject,
                ("GET", ["metadata"]) => Route::ByMetadata,
                ("GET", ["versions"]) => Route::Versions,
                ("POST", ["versions"]) => Route::Register,
                ("DELETE", ["versions", n]) => Route::DeleteVersion(number(n)?),
                ("GET", ["versions", n]) => Route::Version(number(n)?, View::Whole),
                ("GET", ["versions", n, "schema"]) => Route::Version(number(n)?, View::Text),
                ("GET", ["versions", n, "referencedby"]) => {
                    Route::Version(number(n)?, View::ReferencedBy)
                }
                _ => return Ok(None),
            };
            (route, subject)
        }
        ("POST", ["compatibility", "subjects", subject, "versions", n @ ..]) if n.len() < 2 => {
            (Route::Check(n.first().copied().map(number).transpose()?), subject)
        }
        (_, [kind @ ("config" | "mode"), subject @ ..]) if subject.len() < 2 => {
            let kind = if *kind == "config" { Setting::Config } else { Setting::Mode };
            let route = match method {
                "GET" => Route::Get(kind),
                "PUT" => Route::Put(kind),
                "DELETE" => Route::Delete(kind),
                _ => return Ok(None),
            };
            (route, subject.first().copied().unwrap_or_default())
        }
        _ => return Ok(None),
    }))
}
