//! Which requests fail, and how often they have. No I/O.

use std::{collections::BTreeMap, fmt, num::NonZeroU32, time::Duration};

use super::proxy::APIS;
use crate::{
    base::{ErrorCode, Uuid},
    wire::ApiKey,
};

/// What a rule can select requests by.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::cli::dev) enum Filter {
    Topic,
    Group,
    TransactionalId,
    Client,
}

impl Filter {
    pub(in crate::cli::dev) const ALL: [Self; 4] =
        [Self::Topic, Self::Group, Self::TransactionalId, Self::Client];

    /// Its field in the control protocol.
    pub(in crate::cli::dev) const fn name(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Group => "group",
            Self::TransactionalId => "transactionalId",
            Self::Client => "client",
        }
    }
}

/// What a request names, or must name.
pub(in crate::cli::dev) type Names = Vec<(Filter, String)>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::cli::dev) enum Action {
    Fail(ErrorCode),
    Delay(Duration),
    LoseResponse,
}

impl Action {
    pub(in crate::cli::dev) fn fail_with(name: &str) -> Result<Self, String> {
        let mut errors = (1..=i16::MAX).map(ErrorCode::from_code);
        errors.find(|error| error.name() == name).map(Self::Fail).ok_or_else(|| {
            format!("{name} is no error of Kafka's protocol: use one such as NOT_ENOUGH_REPLICAS")
        })
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::cli::dev) struct Rule {
    api: ApiKey,
    names: Names,
    action: Action,
    count: NonZeroU32,
}

impl Rule {
    /// Rejects a rule that no request could match.
    pub(in crate::cli::dev) fn new(
        api: &str,
        names: Names,
        action: Action,
        count: NonZeroU32,
    ) -> Result<Self, String> {
        let Some((key, filters)) = APIS.iter().find(|(key, _)| key.name() == api) else {
            let known: Vec<_> = APIS.iter().map(|(key, _)| key.name()).collect();
            return Err(format!("there are no faults for {api}: use {}", known.join(", ")));
        };

        let is_usable = |filter: &Filter| *filter == Filter::Client || filters.contains(filter);
        if let Some((filter, _)) = names.iter().find(|(filter, _)| !is_usable(filter)) {
            let usable: Vec<_> = filters.iter().map(|filter| filter.name()).collect();
            return Err(format!(
                "{api} requests name no {}: select them by {} or client",
                filter.name(),
                usable.join(", ")
            ));
        }
        Ok(Self { api: *key, names, action, count })
    }
}

#[derive(Debug, Clone)]
pub(in crate::cli::dev) struct Entry {
    rule: Rule,
    pub(in crate::cli::dev) fired: u32,
    /// Claims that are not settled yet. With `fired` never above the rule's count.
    pending: u32,
    /// Until it is cancelled or cleared.
    pub(in crate::cli::dev) is_active: bool,
    /// The last request of its API that it did not fire for.
    last_miss: Option<Miss>,
}

#[derive(Debug, Clone)]
enum Miss {
    OtherNames(Names),
    EarlierRule,
    NoResponse,
    Failed,
}

/// A rule's hold on one request.
pub(super) struct Claim {
    id: usize,
    pub(super) action: Action,
    /// The request's other topics are left alone.
    pub(super) topic: Option<String>,
}

#[derive(Debug, Default)]
pub(in crate::cli::dev) struct Rules {
    /// A rule's id is its position.
    entries: Vec<Entry>,
    /// From the Metadata responses, which is where clients have the ids from.
    pub(super) topic_names: BTreeMap<Uuid, String>,
}

impl Rules {
    pub(in crate::cli::dev) fn add(&mut self, rule: Rule) -> usize {
        self.entries.push(Entry { rule, fired: 0, pending: 0, is_active: true, last_miss: None });
        self.entries.len() - 1
    }

    pub(in crate::cli::dev) fn entry(&mut self, id: usize) -> Result<&mut Entry, String> {
        self.entries.get_mut(id).ok_or_else(|| format!("there is no fault {id}"))
    }

    pub(super) fn clear(&mut self) -> Result<(), String> {
        let mut unfired = Vec::new();
        for entry in self.entries.iter_mut().filter(|entry| entry.is_active) {
            entry.is_active = false;
            if entry.fired == 0 {
                unfired.push(entry.to_string());
            }
        }
        if unfired.is_empty() { Ok(()) } else { Err(unfired.join("\n")) }
    }

    /// Newer requests have the id in place of the name.
    pub(super) fn topic_name<'a>(&'a self, name: &'a str, id: Uuid) -> &'a str {
        self.topic_names.get(&id).filter(|_| name.is_empty()).map_or(name, String::as_str)
    }

    /// The oldest rule that matches the request, and is not used up.
    pub(super) fn claim(
        &mut self,
        api: ApiKey,
        names: &Names,
        has_response: bool,
    ) -> Option<Claim> {
        let mut claim = None;
        for (id, entry) in self.entries.iter_mut().enumerate() {
            let rule = &entry.rule;
            let is_left = entry.fired + entry.pending < rule.count.get();
            if !entry.is_active || rule.api != api || !is_left {
                continue;
            }

            if !rule.names.iter().all(|name| names.contains(name)) {
                entry.last_miss = Some(Miss::OtherNames(names.clone()));
            } else if rule.action == Action::LoseResponse && !has_response {
                entry.last_miss = Some(Miss::NoResponse);
            } else if claim.is_some() {
                entry.last_miss = Some(Miss::EarlierRule);
            } else {
                let topic = rule.names.iter().find(|(filter, _)| *filter == Filter::Topic);
                let topic = topic.map(|(_, name)| name.clone());
                claim = Some(Claim { id, action: rule.action, topic });
                entry.pending += 1;
            }
        }
        claim
    }

    /// Counts the claim, or leaves it to a later request. Returns whether it has counted.
    pub(super) fn settle(&mut self, claim: &Claim, applies: bool) -> bool {
        let entry = &mut self.entries[claim.id];
        assert!(entry.pending > 0, "a claim of fault {} was settled twice", claim.id);
        entry.pending -= 1;

        let fires = applies && entry.is_active;
        match fires {
            true => entry.fired += 1,
            false => entry.last_miss = Some(Miss::Failed),
        }
        fires
    }
}

impl Entry {
    pub(super) const fn is_spent(&self) -> bool {
        self.fired == self.rule.count.get()
    }
}

fn describe(names: &Names) -> String {
    names.iter().map(|(filter, name)| format!(" {}={name}", filter.name())).collect()
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Rule { api, names, action, count } = &self.rule;
        let effect = match action {
            Action::Fail(error) => format!("gets {}", error.name()),
            Action::Delay(delay) => format!("is delayed by {} ms", delay.as_millis()),
            Action::LoseResponse => "loses its response".to_owned(),
        };
        write!(f, "the fault \"{api}{} {effect}\" ", describe(names))?;

        match self.fired {
            0 => write!(f, "never fired: ")?,
            fired => write!(f, "fired {fired} of {count} times: ")?,
        }
        match &self.last_miss {
            _ if self.pending > 0 => write!(f, "the node has not responded yet"),
            None => write!(f, "no further {api} request arrived"),
            Some(Miss::OtherNames(names)) => write!(f, "the last request had{}", describe(names)),
            Some(Miss::EarlierRule) => write!(f, "an earlier fault took the last request"),
            Some(Miss::NoResponse) => write!(f, "the last request had acks=0, and so no response"),
            Some(Miss::Failed) => write!(f, "the last request failed on the node"),
        }
    }
}
