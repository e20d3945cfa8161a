//! `doctor`'s findings, the backup's age and the mirror's lag, for the overview.
//!
//! The checks can take many seconds in just the cluster that somebody needs to look at. So a page
//! shows the last result with its age, and at most starts the next run. A node has one run at a
//! time, however many users there are, and none while nobody looks. [`schedule`] decides that.
//!
//! The checks run as the broker, and their lines name topics and configs in free text, which cannot
//! be filtered. Only a user who may see all of that gets the lines. A run for each user would need no
//! such rule, but its cost would have no bound.
//!
//! The backup's age is read from this broker for each page, so it grows even if the checks hang.

mod schedule;
mod view;

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{
    sync::watch,
    time::{Instant, timeout},
};
use vltava_client::diagnosis::Diagnosis;

use self::schedule::Schedule;
pub(crate) use self::view::Health;
use crate::{Page, admin::Admin};

/// How long a page waits for a run if it has no result to show.
const FIRST_WAIT: Duration = Duration::from_millis(1_500);
/// How long a check retries a request, in milliseconds.
const RETRY_MS: u64 = 3_000;

/// The newest restore point, as this broker knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Backup {
    Off,
    /// The backup is on, but there is no complete restore point.
    NoPoint,
    /// A restore lacks nothing that is older than `age_ms`, which should stay below `limit_ms`.
    Point {
        age_ms: u64,
        limit_ms: u64,
    },
}

/// The sources of a page's health.
pub(crate) struct Doctor {
    diagnose: fn(Admin) -> Diagnosis,
    backup: Box<dyn Fn() -> Backup + Send + Sync>,
    runs: Arc<Runs>,
}

struct Runs {
    /// The origin of the schedule's times.
    epoch: Instant,
    schedule: Mutex<Schedule<Arc<Diagnosis>>>,
    ended: watch::Sender<()>,
}

impl Runs {
    fn lock(&self) -> MutexGuard<'_, Schedule<Arc<Diagnosis>>> {
        self.schedule.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn finish(&self, diagnosis: Diagnosis) {
        self.lock().finish(self.epoch.elapsed(), Arc::new(diagnosis));
        self.ended.send_replace(());
    }

    fn latest(&self) -> Option<(Duration, Arc<Diagnosis>)> {
        self.lock().latest(self.epoch.elapsed())
    }
}

/// `page` under the cluster's `name`, with its health on the overview. `diagnose` blocks for a
/// bounded time.
#[must_use]
pub fn attach(
    page: Page,
    name: Option<String>,
    diagnose: fn(Admin) -> Diagnosis,
    backup: impl Fn() -> Backup + Send + Sync + 'static,
) -> Page {
    let ended = watch::Sender::new(());
    let runs = Arc::new(Runs { epoch: Instant::now(), schedule: Mutex::default(), ended });
    let doctor = Some(Doctor { diagnose, backup: Box::new(backup), runs });
    Page { name: name.filter(|name| !name.trim().is_empty()), doctor, ..page }
}

impl Page {
    /// What a user with Describe on the cluster is shown a part of.
    pub(crate) async fn health(&self) -> Option<Health> {
        let doctor = self.doctor.as_ref()?;
        let runs = &doctor.runs;
        let mut ended = runs.ended.subscribe();

        let is_due = runs.lock().begin(runs.epoch.elapsed());
        if is_due && let Err(why) = self.start_run(doctor) {
            let unchecked = vec![format!("not checked: the cluster: {why}")];
            runs.finish(Diagnosis { unchecked, ..Diagnosis::default() });
        }
        if runs.latest().is_none() {
            _ = timeout(FIRST_WAIT, ended.changed()).await;
        }
        Some(Health { latest: runs.latest(), backup: (doctor.backup)() })
    }

    /// On a thread of its own: with many partitions a check computes for long, and the console's
    /// pool must stay free for searches. A node that stops does not wait for it.
    fn start_run(&self, doctor: &Doctor) -> Result<(), String> {
        let client = self.admin_at(self.bootstrap.clone(), RETRY_MS).map_err(|e| e.to_string())?;
        let (diagnose, runs) = (doctor.diagnose, Arc::clone(&doctor.runs));

        let thread = std::thread::Builder::new().name("console-doctor".to_owned());
        thread.spawn(move || runs.finish(diagnose(client))).map(drop).map_err(|e| e.to_string())
    }
}
