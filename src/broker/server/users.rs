//! VltavaActAs and VltavaPasswords.
//!
//! The web console cannot authenticate as its user, whose certificate or password it does not keep.
//! It connects as the broker and then gives up that identity, so the guards, the quotas and the audit
//! log treat its requests like the user's own. That must never gain anything:
//! - Only a super user may, or anyone where there is no authorizer; and only once.
//! - It works on the inter-broker listener alone.
//! - The connection counts as authenticated by a token, so it cannot create one.
//! - The audit log has the true principal in the client id.

use std::{net::IpAddr, sync::Arc};

use bytes::Bytes;

use super::context::{Broker, Caller};
use crate::{
    base::{ErrorCode, Principal},
    config::{
        SecurityProtocol, ServerConfig,
        sasl::{Login, Mechanism},
    },
    metadata::{Image, credentials::ScramMechanism},
    security::authorizer::Authorizer,
    wire::users::{
        ActAsRequest, NodeLogin, PasswordGuess, PasswordMatch, PasswordsRequest, PasswordsResponse,
    },
};

const GUESSES_MAX: usize = 1000;

/// The identity that a connection has taken.
#[derive(Debug)]
pub(super) struct Impersonation {
    pub(super) principal: Principal,
    pub(super) host: IpAddr,
    client_id: Arc<str>,
}

impl Impersonation {
    pub(super) fn admit(
        broker: &Broker,
        authorizer: Option<&Authorizer>,
        caller: &Caller,
        request: &ActAsRequest,
    ) -> Option<Self> {
        let may = !caller.by_token
            && *caller.listener == *broker.settings.inter_broker_listener
            && authorizer.is_none_or(|authorizer| authorizer.is_super_user(&caller.principal));
        may.then_some(Self {
            principal: request.principal.parse().ok()?,
            host: request.host.parse::<IpAddr>().ok()?.to_canonical(),
            client_id: format!("console via {}", caller.principal).into(),
        })
    }

    pub(super) fn apply(&self, caller: &mut Caller) {
        caller.principal = self.principal.clone();
        caller.host = format!("/{}", self.host).into();
        caller.client_id = Arc::clone(&self.client_id);
        caller.by_token = true;
    }
}

/// VltavaPasswords. Its callers may replace these credentials anyway.
pub(super) fn passwords(
    broker: &Broker,
    _: &Caller,
    request: PasswordsRequest,
) -> PasswordsResponse {
    if request.guesses.len() > GUESSES_MAX {
        return PasswordsResponse { error_code: ErrorCode::InvalidRequest, ..Default::default() };
    }
    let image = broker.image();
    let compare = |guess: &PasswordGuess| {
        let known =
            image.scram().get(&guess.user, ScramMechanism::from_code(guess.mechanism.into())?)?;
        // In constant time.
        let differing =
            known.stored_key.iter().zip(&guess.stored_key).fold(0, |bits, (a, b)| bits | (a ^ b));
        Some(PasswordMatch {
            salt: Bytes::copy_from_slice(&known.salt),
            iterations: known.iterations.try_into().ok()?,
            matches: differing == 0 && known.stored_key.len() == guess.stored_key.len(),
        })
    };
    let results = request.guesses.iter().map(|guess| compare(guess).unwrap_or_default());
    PasswordsResponse {
        error_code: ErrorCode::None,
        results: results.collect(),
        node_logins: node_logins(&broker.settings, &image),
    }
}

fn node_login(protocol: SecurityProtocol, login: Option<&Login>) -> NodeLogin {
    let Some(login) = login else {
        let is_anonymous = protocol == SecurityProtocol::Plaintext;
        let user = is_anonymous.then(|| Principal::anonymous().name.to_string());
        return NodeLogin { user: user.unwrap_or_default(), is_scram: false };
    };
    match login.mechanism {
        _ if login.by_token => NodeLogin::default(),
        Mechanism::OauthBearer | Mechanism::Gssapi => NodeLogin::default(),
        Mechanism::Plain => NodeLogin { user: login.user.clone(), is_scram: false },
        Mechanism::ScramSha256 | Mechanism::ScramSha512 => {
            NodeLogin { user: login.user.clone(), is_scram: true }
        }
    }
}

fn node_logins(settings: &ServerConfig, image: &Image) -> Vec<NodeLogin> {
    let at_brokers = node_login(settings.inter_broker_protocol, settings.broker_login().as_deref());
    let at_controllers =
        node_login(settings.controller_protocol, settings.controller_login().as_deref());

    // Clients cannot query a controller that is no broker, and it may have a user of its own.
    let nodes = image.brokers();
    let has_others = settings.controller_protocol != SecurityProtocol::Plaintext
        && nodes.controllers().any(|controller| nodes.get(controller.id).is_none());
    let others =
        has_others.then(|| NodeLogin { user: String::new(), is_scram: at_controllers.is_scram });

    [at_brokers, at_controllers].into_iter().chain(others).collect()
}
