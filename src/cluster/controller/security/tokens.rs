//! Delegation tokens (`DelegationTokenControlManager`). What proves them is the handlers' business: here
//! they have ids and times.

use std::sync::Arc;

use super::{ApiError, CommandContext, Outcome};
use crate::{
    base::{ErrorCode, Principal},
    controller::command::SubmitBody,
    metadata::{Record, credentials::DelegationToken},
    pb::controller as pb,
};

fn principal(text: &str) -> Result<Principal, ApiError> {
    text.parse().map_err(|_| ApiError::bare(ErrorCode::InvalidPrincipalType))
}

fn token_outcome(token: Result<Arc<DelegationToken>, ApiError>) -> Outcome {
    match token {
        Ok(token) => {
            let body = pb::DelegationToken {
                token_id: token.id.to_string(),
                issued: token.issued_ms,
                expires: token.expires_ms,
                max: token.max_ms,
            };
            Outcome::submit(0, None, SubmitBody::DelegationToken(body))
        }
        Err(error) => Outcome::refused(&error),
    }
}

impl CommandContext<'_> {
    pub(in crate::controller) fn create_delegation_token(
        &mut self,
        c: &pb::CreateDelegationToken,
    ) -> Outcome {
        token_outcome(self.new_token(c))
    }

    fn new_token(
        &mut self,
        c: &pb::CreateDelegationToken,
    ) -> Result<Arc<DelegationToken>, ApiError> {
        let now = self.now.wall_ms;
        let max_ms = now.saturating_add(c.max_lifetime);
        let token = Arc::new(DelegationToken {
            id: self.draw_topic_id().to_string().into(),
            owner: principal(&c.owner)?,
            requester: principal(&c.requester)?,
            renewers: c.renewers.iter().map(|text| principal(text)).collect::<Result<_, _>>()?,
            issued_ms: now,
            max_ms,
            expires_ms: max_ms.min(now.saturating_add(c.lifetime)),
        });
        self.write_secured(vec![Record::DelegationToken(Arc::clone(&token))])?;
        Ok(token)
    }

    pub(in crate::controller) fn change_delegation_token(
        &mut self,
        c: &pb::ChangeDelegationToken,
    ) -> Outcome {
        token_outcome(self.changed_token(c))
    }

    fn changed_token(
        &mut self,
        c: &pb::ChangeDelegationToken,
    ) -> Result<Arc<DelegationToken>, ApiError> {
        let now = self.now.wall_ms;
        let known = self.image().tokens().get(&c.token_id).map(Arc::clone);
        let known = known.ok_or_else(|| ApiError::bare(ErrorCode::DelegationTokenNotFound))?;
        let requester = principal(&c.principal)?;
        if requester != known.owner && !known.renewers.contains(&requester) {
            return Err(ApiError::bare(ErrorCode::DelegationTokenOwnerMismatch));
        }
        let at_once = c.lifetime < 0;
        if !at_once && known.max_ms.min(known.expires_ms) < now {
            return Err(ApiError::bare(ErrorCode::DelegationTokenExpired));
        }
        let expires_ms = match at_once {
            true => now,
            false => known.max_ms.min(now.saturating_add(c.lifetime)),
        };
        let token = Arc::new(DelegationToken { expires_ms, ..DelegationToken::clone(&known) });
        let record = match at_once {
            true => Record::RemoveDelegationToken { id: Arc::clone(&token.id) },
            false => Record::DelegationToken(Arc::clone(&token)),
        };
        self.write_secured(vec![record])?;
        Ok(token)
    }

    /// Takes away tokens that have ended.
    pub(in crate::controller) fn sweep_tokens(&mut self) {
        let now = self.now.wall_ms;
        let ended = self.image().tokens().iter().filter(|token| token.expires_ms < now);
        let ended: Vec<_> = ended.map(|token| Arc::clone(&token.id)).collect();
        for id in ended {
            self.draft.push(Record::RemoveDelegationToken { id });
        }
    }
}
