//! The check of the bucket for `vltava backup status` and `vltava doctor`. Listing a large bucket
//! outlasts a request, so the check runs as a task, and the command polls for it by its number.
//!
//! One check runs at a time, and serves all requests made before it began. So no command gets a
//! result that is older than its request, and any number of them queue at most one more check.

use super::Service;

/// What a check has found.
#[derive(Debug, Clone, Default)]
pub(crate) struct Findings {
    pub(crate) problems: Vec<String>,
    pub(crate) notes: Vec<String>,
}

/// The numbers of checks: `ended <= begun <= wanted <= begun + 1`.
#[derive(Debug, Default)]
pub(super) struct Checks {
    wanted: u64,
    begun: u64,
    ended: u64,
    /// Of the check `ended`.
    findings: Findings,
}

impl Checks {
    /// The check that a request waits for. `polled` may be from before a restart.
    fn request(&mut self, polled: Option<u64>) -> u64 {
        let next = self.begun + 1;
        let number = polled.map_or(next, |number| number.clamp(1, next));
        self.wanted = self.wanted.max(number);
        number
    }
}

impl Service {
    /// Requests a new check, or the one that is `polled`. Returns its number.
    pub(crate) fn request_check(&self, polled: Option<u64>) -> u64 {
        let mut number = 0;
        self.checks.send_modify(|checks| number = checks.request(polled));
        number
    }

    /// Waits for the check `number`, and returns its findings.
    pub(crate) async fn await_check(&self, number: u64) -> Findings {
        let mut changes = self.checks.subscribe();
        // It cannot fail, as `self` has the sender.
        _ = changes.wait_for(|checks| checks.ended >= number).await;
        self.checks.borrow().findings.clone()
    }

    pub(super) async fn run_checks(&self) {
        let mut changes = self.checks.subscribe();
        loop {
            _ = changes.wait_for(|checks| checks.wanted > checks.begun).await;
            self.checks.send_modify(|checks| checks.begun += 1);

            let mut findings = Box::pin(self.examine()).await.unwrap_or_else(|why| Findings {
                problems: vec![format!("the newest point cannot be read: {why}")],
                notes: Vec::new(),
            });
            let image = self.host.image();
            if let Err(why) = Box::pin(self.tier.probe_segments(image.tiers())).await {
                findings.problems.push(format!("tiered segments cannot be read: {why}"));
            }

            self.checks.send_modify(|checks| {
                checks.ended = checks.begun;
                checks.findings = findings;
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_waits_for_a_check_that_begins_after_it() {
        let mut checks = Checks { wanted: 3, begun: 3, ended: 2, findings: Findings::default() };
        assert_eq!((checks.request(Some(3)), checks.wanted), (3, 3));
        assert_eq!([None, None, Some(99)].map(|polled| checks.request(polled)), [4; 3]);
        assert_eq!(checks.wanted, 4);
    }
}
