//! Who has used a resource lately, in bounded memory.

use std::{cmp::Reverse, collections::BTreeMap};

use super::{Client, overload::Share};
use crate::base::{Principal, blocking::Mutex};

/// A table that exceeds this drops its lighter half. A heavy user is back with its next use.
const USERS_MAX: usize = 512;
/// So many of the heaviest users are reported.
const REPORTED_MAX: usize = 5;

/// Nanoseconds on workers and in the pools that compute.
pub(super) static CPU: Mutex<Usage> = Mutex::new(Usage::new());
/// Nanoseconds of waiting for disks.
pub(super) static DISK: Mutex<Usage> = Mutex::new(Usage::new());

#[derive(Debug, Clone)]
struct Table<K>(BTreeMap<K, u64>);

impl<K: Ord + Clone> Table<K> {
    fn add(&mut self, user: K, amount: u64) {
        *self.0.entry(user).or_default() += amount;
        if self.0.len() > USERS_MAX {
            self.0 = self.heaviest(USERS_MAX / 2).into_iter().collect();
        }
    }

    fn heaviest(&self, count: usize) -> Vec<(K, u64)> {
        let mut all: Vec<_> = self.0.iter().collect();
        all.sort_by_key(|(_, amount)| Reverse(**amount));
        all.into_iter().take(count).map(|(user, amount)| (user.clone(), *amount)).collect()
    }

    fn halve(&mut self) {
        self.0.values_mut().for_each(|amount| *amount /= 2);
        self.0.retain(|_, amount| *amount > 0);
    }

    fn shares(&self, total: u64) -> Vec<Share<K>> {
        let share = |(user, amount)| Share { user, fraction: amount as f64 / total.max(1) as f64 };
        self.heaviest(REPORTED_MAX).into_iter().map(share).collect()
    }
}

/// Principals are counted by themselves too, because many clients have a random id.
#[derive(Debug, Clone)]
pub(super) struct Usage {
    pub(super) total: u64,
    principals: Table<Option<Principal>>,
    clients: Table<Client>,
}

impl Usage {
    pub(super) const fn new() -> Self {
        Self { total: 0, principals: Table(BTreeMap::new()), clients: Table(BTreeMap::new()) }
    }

    pub(super) fn add(&mut self, client: Client, amount: u64) {
        self.total += amount;
        self.principals.add(client.principal.clone(), amount);
        self.clients.add(client, amount);
    }

    /// Makes past use count half.
    pub(super) fn halve(&mut self) {
        self.total /= 2;
        self.principals.halve();
        self.clients.halve();
    }

    pub(super) fn principals(&self) -> Vec<Share<Option<Principal>>> {
        self.principals.shares(self.total)
    }

    pub(super) fn clients(&self) -> Vec<Share<Client>> {
        self.clients.shares(self.total)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heavy_users_stand_out_among_endless_client_ids() {
        let client =
            |user: &str, id: &str| Client { principal: Some(Principal::user(user)), id: id.into() };
        let mut usage = Usage::new();
        for n in 0..10_000 {
            usage.add(client("lambda", &format!("run-{n}")), 3);
            usage.add(client("etl", "backfill"), 1);
        }

        assert!(usage.clients.0.len() <= USERS_MAX);
        assert_eq!(usage.clients()[0], Share { user: client("etl", "backfill"), fraction: 0.25 });
        let lambda = Share { user: Some(Principal::user("lambda")), fraction: 0.75 };
        assert_eq!(usage.principals()[0], lambda);

        (0..16).for_each(|_| usage.halve());
        assert_eq!(usage.clients(), []);
    }
}
