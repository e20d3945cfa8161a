//! What a node serves over HTTP: metrics and health, for machines and for people. Off unless
//! `vltava.http.listener` is set. Slow or excessive requests are cut off: the node has other work.
//!
//! * `listener`: the socket and its connection limits.
//! * `routes`: what is served under which path.
//! * `health`: the checks, each with its cause and the next step.
//! * `page`: the cluster in a browser; `download` streams its files.
//! * `registry`: the schema registry, on a listener of its own; `bodies` limits its requests.
//! * `strimzi`: what Strimzi's operator and probes request.
//! * `access`, `users`, `sessions`, `cookies`, `origin`: who may use those two.
//! * `sign_in`: the routes that begin and end a session; `oidc` calls the provider.

mod access;
mod bodies;
mod cookies;
mod download;
mod health;
mod listener;
mod oidc;
mod origin;
mod page;
mod registry;
mod routes;
mod sessions;
mod sign_in;
pub(crate) mod strimzi;
mod users;

pub use listener::bind;
pub(crate) use listener::{Bound, HttpListener};
