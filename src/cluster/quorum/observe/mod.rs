//! Following the committed metadata: the `service` of a controller, the `observer` that calls it,
//! the `source` from which a node hands every update on, in commit order, and the `relay` of what
//! others decide.

pub(super) mod observer;
pub(super) mod relay;
pub(super) mod service;
pub(super) mod source;
