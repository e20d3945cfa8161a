//! Runs each form once. A reload, a double click or the back button sends the same request again, and
//! gets the result of the first.
//!
//! Every form that is shown has a ticket: a serial number, signed with a key that this process drew.
//! Issuing one stores nothing, so looking at forms displaces nobody's. A ticket runs if its signature
//! is good, it is not among the used ones, and it is newer than all that were forgotten. So neither a
//! restart, nor another node, nor the limit on memory lets a form run again: they only make an unused
//! one expire, and that is shown again with its values.
//!
//! A ticket is no credential, and no defence against other sites: the listener checks both.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher as _, Hash, RandomState},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use tokio::sync::watch;

use crate::base::Principal;

const USED_MAX: usize = 1024;
/// Of each text in a receipt. A form can have megabytes.
const TEXT_BYTES_MAX: usize = 4096;

/// What became of a form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Receipt {
    /// Only a replay reports its progress, in records.
    Running {
        done: usize,
        total: usize,
    },
    Done {
        text: String,
        /// Where to see the result.
        next: Option<String>,
        command: Option<String>,
    },
    Failed {
        status: u16,
        text: String,
    },
}

fn shortened(text: &str) -> String {
    let end = (0..=TEXT_BYTES_MAX.min(text.len())).rfind(|at| text.is_char_boundary(*at));
    text[..end.unwrap_or(0)].to_owned()
}

impl Receipt {
    /// A part of a link or a command would be wrong, so a long one is left out.
    pub(super) fn done(text: &str, next: String, command: String) -> Self {
        let whole = |text: String| Some(text).filter(|text| text.len() <= TEXT_BYTES_MAX);
        Self::Done { text: shortened(text), next: whole(next), command: whole(command) }
    }

    pub(super) fn failed(status: u16, text: &str) -> Self {
        Self::Failed { status, text: shortened(text) }
    }
}

/// The receipt of a form that may still be running.
#[derive(Debug, Clone)]
pub(super) struct Pending {
    receipt: watch::Receiver<Option<Receipt>>,
    stop: Arc<AtomicBool>,
}

/// The other end, for the request that runs the form.
#[derive(Debug)]
pub(super) struct Runner {
    receipt: watch::Sender<Option<Receipt>>,
    stop: Arc<AtomicBool>,
}

impl Runner {
    pub(super) fn report(&self, done: usize, total: usize) {
        self.receipt.send_replace(Some(Receipt::Running { done, total }));
    }

    pub(super) fn is_stop_requested(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    pub(super) fn finish(self, receipt: Receipt) {
        self.receipt.send_replace(Some(receipt));
    }
}

impl Pending {
    pub(super) fn request_stop(&self) {
        self.stop.store(true, Ordering::Relaxed);
    }

    pub(super) async fn receipt(mut self) -> Receipt {
        let has_ended = self.receipt.has_changed().is_err();
        let receipt =
            self.receipt.wait_for(Option::is_some).await.ok().and_then(|known| known.clone());
        let receipt =
            receipt.filter(|last| !(has_ended && matches!(last, Receipt::Running { .. })));
        let unknown = "The outcome is unknown: check it before you try again.";
        receipt.unwrap_or_else(|| Receipt::failed(502, unknown))
    }
}

#[derive(Debug)]
pub(super) enum Claim {
    /// The caller runs the form, and sends its receipt.
    First(Runner),
    /// The same user has sent the same values before.
    Repeated(Pending),
    /// It was used for other values, or it is no longer known whether it was used.
    Expired,
}

#[derive(Debug)]
struct Use {
    principal: Principal,
    /// A hash of the form's values.
    values: u64,
    pending: Pending,
}

#[derive(Debug, Default)]
struct Ledger {
    /// The last serial number; they begin at 1.
    issued: u64,
    /// Every used ticket that is not in `used` has at most this number.
    forgotten: u64,
    /// At most [`USED_MAX`].
    used: BTreeMap<u64, Use>,
}

/// The tickets of one process.
#[derive(Debug, Default)]
pub(crate) struct Tickets {
    key: RandomState,
    ledger: Mutex<Ledger>,
}

impl Tickets {
    fn lock(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn signed(&self, form: &str, serial: u64) -> String {
        format!("{serial}-{:016x}", self.key.hash_one((form, serial)))
    }

    fn serial(&self, form: &str, ticket: &str) -> Option<u64> {
        let serial = ticket.split_once('-')?.0.parse().ok()?;
        (self.signed(form, serial) == ticket).then_some(serial)
    }

    pub(super) fn issue(&self, form: &str) -> String {
        let mut ledger = self.lock();
        ledger.issued += 1;
        self.signed(form, ledger.issued)
    }

    pub(super) fn claim(
        &self,
        form: &str,
        ticket: &str,
        principal: &Principal,
        values: impl Hash,
    ) -> Claim {
        let Some(serial) = self.serial(form, ticket) else { return Claim::Expired };
        let values = self.key.hash_one(values);
        let mut ledger = self.lock();
        match ledger.used.get(&serial) {
            Some(first) if first.principal == *principal && first.values == values => {
                return Claim::Repeated(first.pending.clone());
            }
            None if serial > ledger.forgotten => {}
            _ => return Claim::Expired,
        }

        if ledger.used.len() == USED_MAX
            && let Some((oldest, _)) = ledger.used.pop_first()
        {
            ledger.forgotten = ledger.forgotten.max(oldest);
        }
        let (sender, receiver) = watch::channel(None);
        let stop = Arc::default();
        let pending = Pending { receipt: receiver, stop: Arc::clone(&stop) };
        ledger.used.insert(serial, Use { principal: principal.clone(), values, pending });
        assert!(ledger.used.len() <= USED_MAX);
        Claim::First(Runner { receipt: sender, stop })
    }

    /// Only for the user who sent the form.
    pub(super) fn find(&self, form: &str, ticket: &str, principal: &Principal) -> Option<Pending> {
        let serial = self.serial(form, ticket)?;
        let ledger = self.lock();
        let first = ledger.used.get(&serial).filter(|first| first.principal == *principal)?;
        Some(first.pending.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ticket_runs_once_whatever_is_forgotten() {
        let tickets = Tickets::default();
        let user = Principal::user("alice");
        let claim = |ticket: &str| tickets.claim("form", ticket, &user, "values");
        let all: Vec<_> = (0..3 * USED_MAX).map(|_| tickets.issue("form")).collect();

        // Forms are not sent in the order in which they were shown.
        for pair in all.chunks(2) {
            assert!(pair.iter().rev().all(|ticket| matches!(claim(ticket), Claim::First(_))));
        }
        assert!(!all.iter().any(|ticket| matches!(claim(ticket), Claim::First(_))));
        assert!(matches!(claim(&all[0]), Claim::Expired));
        assert!(matches!(claim(&all[all.len() - 1]), Claim::Repeated(_)));
    }

    #[test]
    fn a_ticket_belongs_to_its_process_form_and_values() {
        let tickets = Tickets::default();
        let [alice, bob] = ["alice", "bob"].map(Principal::user);
        let ticket = tickets.issue("form");
        assert!(matches!(Tickets::default().claim("form", &ticket, &alice, 1), Claim::Expired));
        assert!(matches!(tickets.claim("other", &ticket, &alice, 1), Claim::Expired));

        assert!(matches!(tickets.claim("form", &ticket, &alice, 1), Claim::First(_)));
        assert!(matches!(tickets.claim("form", &ticket, &alice, 2), Claim::Expired));
        assert!(matches!(tickets.claim("form", &ticket, &bob, 1), Claim::Expired));
        assert!(tickets.find("form", &ticket, &bob).is_none());
        assert!(tickets.find("form", &ticket, &alice).is_some());
    }
}
