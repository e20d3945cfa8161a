//! Group commit for one log directory: a few threads that sync what many logs request.
//!
//! One thread commits the journal, which serves all logs whose batches are in it. The others
//! maintain the journal, and sync the remaining logs.
//!
//! While a log's files are being synced, further requests for it gather; the next sync serves all
//! of them. Where several logs wait, one sync of the file system serves them all: an `fsync` of
//! each would write its inode and empty the device's cache every time. While much else waits to be
//! written, logs are synced side by side instead. A failed sync takes the directory offline and fails
//! everything after.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    path::PathBuf,
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    thread::{self, JoinHandle},
};

use super::{LogDir, journal, volume::WHOLE_FROM};
use crate::{
    base::{Durations, wake},
    log::{
        error::LogError,
        log::flush::{FlushMark, FlushTicket, Unsynced},
    },
};

/// Small enough for a simulation to fill it many times.
const STEPPED_JOURNAL_BYTES: u64 = 64 << 10;

/// Called on a sync thread with the outcome: it should take its partition's lock, call
/// [`Log::flushed`](crate::log::Log::flushed) and wake whoever waits, no more.
pub type FlushDone = Box<dyn FnOnce(Result<FlushMark, LogError>) + Send>;

struct Job {
    ticket: FlushTicket,
    done: FlushDone,
}

#[derive(Default)]
struct Queue {
    /// Requests by log. A log is here without being in `order` while a thread syncs it.
    waiting: BTreeMap<u64, Vec<Job>>,
    /// Logs with requests that no thread has taken, oldest first.
    order: VecDeque<u64>,
    running: BTreeSet<u64>,
    /// The file system as a whole is being synced: who comes meanwhile waits for the next time.
    whole: bool,
    /// Requests for the next commit of the journal.
    journaled: Vec<Job>,
    is_committing: bool,
    /// A directory whose journal needs maintenance, until a thread takes it.
    maintenance: Option<Arc<LogDir>>,
    is_maintaining: bool,
    stopping: bool,
}

enum Work {
    /// The log that waits longest, and whether several wait.
    Sync(FlushRequests, bool),
    Maintenance(Arc<LogDir>),
}

/// The requests for one log.
type FlushRequests = (u64, Vec<Job>);

#[derive(Default)]
struct Shared {
    queue: Mutex<Queue>,
    wake: Condvar,
    wake_committer: Condvar,
}

/// The sync threads of one log directory. Dropping it finishes what was requested.
pub struct FlushDriver {
    /// How long requesters have waited until it was on the disk; counted by them.
    pub waits: Arc<Durations>,
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

impl std::fmt::Debug for FlushDriver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FlushDriver").field("threads", &self.threads.len()).finish()
    }
}

impl FlushDriver {
    /// Starts `threads` sync threads, at least one.
    ///
    /// # Errors
    /// If the system refuses a thread.
    pub fn start(threads: usize) -> std::io::Result<Self> {
        let shared = Arc::new(Shared::default());
        let mut out =
            Self { waits: Arc::default(), shared: Arc::clone(&shared), threads: Vec::new() };
        for n in 0..threads.max(1) {
            let shared = Arc::clone(&shared);
            let name = format!("log-sync-{n}");
            out.threads.push(thread::Builder::new().name(name).spawn(move || shared.work())?);
        }
        let committer = thread::Builder::new().name("log-journal".to_owned());
        out.threads.push(committer.spawn(move || while shared.commit_once() {})?);
        Ok(out)
    }

    /// One without threads: whoever owns it calls [`FlushDriver::step`]. For a simulation, in which
    /// only one thing happens at a time.
    #[must_use]
    pub fn stepped() -> Self {
        Self { waits: Arc::default(), shared: Arc::default(), threads: Vec::new() }
    }

    /// Whether something waits to be synced.
    #[must_use]
    pub fn has_requests(&self) -> bool {
        let queue = self.shared.lock();
        queue.has_work() || !queue.journaled.is_empty()
    }

    /// Syncs, on this thread, what waits longest, as a thread would; false if nothing waits.
    pub fn step(&self) -> bool {
        if !self.has_requests() {
            return false;
        }
        if !self.shared.lock().journaled.is_empty() {
            self.shared.commit_once();
        }
        if self.shared.lock().has_work() {
            self.shared.work_once(STEPPED_JOURNAL_BYTES);
        }
        true
    }

    /// Requests a sync of the tickets, so that one commit of the journal serves them all.
    /// Does not wait.
    pub fn submit(&self, requests: Vec<(FlushTicket, FlushDone)>) {
        let mut queue = self.shared.lock();
        let (was_idle, before) = (queue.journaled.is_empty(), queue.order.len());
        for (ticket, done) in requests {
            if ticket.is_journaled() {
                queue.journaled.push(Job { ticket, done });
                continue;
            }
            let log = ticket.log_id;
            let jobs = queue.waiting.entry(log).or_default();
            jobs.push(Job { ticket, done });
            if jobs.len() == 1 && !queue.running.contains(&log) {
                queue.order.push_back(log);
            }
        }
        let commits = was_idle && !queue.is_committing && !queue.journaled.is_empty();
        let logs = queue.order.len() - before;
        drop(queue);
        if commits {
            self.shared.wake_committer.notify_one();
        }
        (0..logs.min(self.threads.len())).for_each(|_| self.shared.wake.notify_one());
    }
}

impl Drop for FlushDriver {
    fn drop(&mut self) {
        self.shared.lock().stopping = true;
        self.shared.wake.notify_all();
        self.shared.wake_committer.notify_all();
        for thread in self.threads.drain(..) {
            // A panic there has been reported already.
            _ = thread.join();
        }
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        // No call that could panic is made while the queue is locked.
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn work(&self) {
        while self.work_once(journal::FILE_BYTES) {}
    }

    /// Waits for requests, and serves them with one commit; false to stop.
    fn commit_once(&self) -> bool {
        let idle = |queue: &mut Queue| queue.journaled.is_empty() && !queue.stopping;
        let woken = self.wake_committer.wait_while(self.lock(), idle);
        let mut queue = woken.unwrap_or_else(PoisonError::into_inner);
        let next = Vec::with_capacity(queue.journaled.len());
        let jobs = std::mem::replace(&mut queue.journaled, next);
        let Some(dir) = jobs.first().map(|job| Arc::clone(job.ticket.dir())) else { return false };
        queue.is_committing = true;
        drop(queue);
        let is_committed = dir.commit_journal().is_ok();
        wake::together(|| {
            // A request waits for its partitions in order, so it is woken once.
            for Job { ticket, done } in jobs.into_iter().rev() {
                // A replica may just have moved to another directory.
                let is_covered = is_committed && Arc::ptr_eq(ticket.dir(), &dir);
                done(if is_covered { ticket.offline() } else { ticket.sync() });
            }
        });
        self.request_maintenance(&dir);
        self.lock().is_committing = false;
        true
    }

    fn request_maintenance(&self, dir: &Arc<LogDir>) {
        if dir.journal_needs_maintenance() {
            let mut queue = self.lock();
            if !std::mem::replace(&mut queue.is_maintaining, true) {
                queue.maintenance = Some(Arc::clone(dir));
                self.wake.notify_one();
            }
        }
    }

    /// Serves the requests for one log, or for all that wait; false to stop.
    fn work_once(&self, journal_bytes: u64) -> bool {
        let (first, several) = match self.take() {
            None => return false,
            Some(Work::Sync(first, several)) => (first, several),
            Some(Work::Maintenance(dir)) => {
                // A failure has taken the directory offline, which logs it.
                _ = dir.maintain_journal(journal_bytes);
                self.lock().is_maintaining = false;
                return true;
            }
        };
        let mut taken = vec![first];
        ticket(&taken).inspect(|ticket| self.request_maintenance(ticket.dir()));
        let rest = (several && is_volume_quiet(&taken)).then(|| self.take_rest()).flatten();
        let whole = rest.is_some();
        taken.extend(rest.into_iter().flatten());
        let logs: Vec<_> = taken.iter().map(|(log, _)| *log).collect();
        run_all(taken, whole);
        let mut queue = self.lock();
        if whole {
            queue.whole = false;
        }
        for log in logs {
            queue.running.remove(&log);
            if queue.waiting.contains_key(&log) {
                queue.order.push_back(log);
            }
        }
        drop(queue);
        self.wake.notify_all();
        true
    }

    /// `None` to stop.
    fn take(&self) -> Option<Work> {
        let mut queue = self.lock();
        loop {
            if let Some(dir) = queue.maintenance.take() {
                return Some(Work::Maintenance(dir));
            }
            if !queue.whole
                && let Some(first) = queue.pop()
            {
                return Some(Work::Sync(first, queue.order.len() + 1 >= WHOLE_FROM));
            }
            if queue.stopping && queue.running.is_empty() {
                self.wake.notify_all();
                return None;
            }
            queue = self.wake.wait(queue).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// What else waits, for a sync of the file system; `None` if another thread is at that.
    fn take_rest(&self) -> Option<Vec<FlushRequests>> {
        let mut queue = self.lock();
        let free = !std::mem::replace(&mut queue.whole, true);
        free.then(|| std::iter::from_fn(|| queue.pop()).collect())
    }
}

impl Queue {
    fn has_work(&self) -> bool {
        !self.order.is_empty() || self.maintenance.is_some()
    }

    fn pop(&mut self) -> Option<FlushRequests> {
        let log = self.order.pop_front()?;
        self.running.insert(log);
        Some((log, self.waiting.remove(&log).unwrap_or_default()))
    }
}

fn ticket(taken: &[FlushRequests]) -> Option<&FlushTicket> {
    taken.first()?.1.first().map(|job| &job.ticket)
}

fn is_volume_quiet(taken: &[FlushRequests]) -> bool {
    ticket(taken).is_some_and(|t| t.dir().is_volume_quiet())
}

fn run_all(taken: Vec<FlushRequests>, whole: bool) {
    let synced = whole && ticket(&taken).is_some_and(|t| t.dir().sync_volume());
    for (_, jobs) in taken {
        if synced && jobs.iter().all(|job| job.ticket.is_on_volume()) {
            for job in jobs {
                let outcome = job.ticket.offline();
                (job.done)(outcome);
            }
        } else {
            run(jobs);
        }
    }
}

fn run(jobs: Vec<Job>) {
    let mut files: Vec<Unsynced> = Vec::new();
    let mut seen = BTreeSet::new();
    let mut dirs: Vec<PathBuf> = Vec::new();
    for job in &jobs {
        for file in job.ticket.files() {
            if seen.insert(file.path.as_os_str()) {
                files.push(file.clone());
            }
        }
        for dir_path in job.ticket.dirs() {
            if !dirs.contains(dir_path) {
                dirs.push(dir_path.clone());
            }
        }
    }
    let Some(first) = jobs.first() else { return };
    let mut failed = first.ticket.dir().sync_files(&files, &dirs).err();
    let all_well = failed.is_none();
    for job in jobs {
        // The first gets the cause, the others an offline-directory error.
        let outcome = match failed.take() {
            Some(e) => Err(e),
            None if all_well => Ok(job.ticket.mark),
            None => job.ticket.offline(),
        };
        (job.done)(outcome);
    }
}

#[cfg(test)]
mod tests {
    use std::{
        path::Path,
        sync::mpsc::{Receiver, channel},
    };

    use super::*;
    use crate::base::{TopicPartition, ports::Fs};
    use crate::log::{
        Log, LogDir,
        fixture::{append, at, dir, new_log, sim, small},
    };
    use crate::testing::{
        batches::Batch,
        fs::{Op, SimFs},
    };

    fn three_pending(fs: &SimFs, driver: &FlushDriver) -> (Vec<Log>, Receiver<bool>) {
        three_pending_in(&dir(fs), 0, driver)
    }

    /// Three logs of one directory, each with a batch that waits to be synced.
    fn three_pending_in(
        dir: &Arc<LogDir>,
        first: i32,
        driver: &FlushDriver,
    ) -> (Vec<Log>, Receiver<bool>) {
        let (send, receive) = channel();
        let log = |partition| {
            let (tp, config) = (TopicPartition::new("t", partition), Arc::new(small()));
            let mut log = Log::create(Arc::clone(dir), tp, None, config, at(0));
            append(&mut log, &Batch::of(1, 10, 0), 0).unwrap();
            let (ticket, send) = (log.flush_ticket().unwrap().unwrap(), send.clone());
            let done = move |outcome: Result<_, _>| _ = send.send(outcome.is_ok());
            driver.submit(vec![(ticket, Box::new(done))]);
            log
        };
        ((first..first + 3).map(log).collect(), receive)
    }

    #[test]
    fn logs_that_wait_together_are_synced_together() {
        let fs = sim(1);
        let driver = FlushDriver::stepped();
        let (_logs, results) = three_pending(&fs, &driver);
        _ = fs.take_trace();
        assert!(driver.step() && !driver.step());
        assert_eq!(results.try_iter().collect::<Vec<_>>(), [true; 3]);
        assert_eq!(fs.take_trace(), ["syncfs /data"]);
        for partition in 0..3 {
            let path = format!("/data/t-{partition}/00000000000000000000.log");
            assert!(!fs.crash().read(Path::new(&path), 999).unwrap().is_empty());
        }
    }

    #[test]
    fn which_log_a_failed_sync_of_all_struck_its_own_sync_tells() {
        let fs = sim(1);
        let driver = FlushDriver::stepped();
        let (logs, results) = three_pending(&fs, &driver);
        fs.fail_next(Op::Sync, "t-1/", std::io::ErrorKind::Other);
        while driver.step() {}
        assert_eq!(results.try_iter().collect::<Vec<_>>(), [true, false, false]);
        assert!(logs[0].dir().offline_reason().is_some());
    }

    #[test]
    fn once_a_write_has_failed_each_log_is_asked_itself() {
        let fs = sim(1);
        let driver = FlushDriver::stepped();
        let (logs, results) = three_pending(&fs, &driver);
        // It struck a log that does not wait now: only that log's own sync will report its loss.
        fs.fail_next(Op::Sync, "another", std::io::ErrorKind::Other);
        while driver.step() {}
        assert_eq!(results.try_iter().collect::<Vec<_>>(), [true; 3]);
        fs.heal();
        let (_logs, results) = three_pending_in(logs[0].dir(), 3, &driver);
        _ = fs.take_trace();
        while driver.step() {}
        assert_eq!(results.try_iter().collect::<Vec<_>>(), [true; 3]);
        assert!(fs.take_trace().iter().all(|what| !what.starts_with("syncfs")));
    }

    #[test]
    fn the_driver_answers_every_ticket() {
        let fs = sim(1);
        let mut log = new_log(&fs, &small());
        let (send, receive) = channel();
        let driver = FlushDriver::start(2).unwrap();
        for n in 0..20 {
            append(&mut log, &Batch::of(1, 10, 0), 0).unwrap();
            let (ticket, send) = (log.flush_ticket().unwrap().unwrap(), send.clone());
            let done = move |outcome| _ = send.send((n, outcome));
            driver.submit(vec![(ticket, Box::new(done))]);
        }
        drop(driver);
        let mut results: Vec<_> = receive.try_iter().map(|(n, r)| (n, r.unwrap())).collect();
        assert_eq!(
            results.iter().map(|(n, _)| *n).collect::<Vec<_>>(),
            (0..20).collect::<Vec<_>>()
        );
        log.flushed(results.pop().unwrap().1, at(0));
        assert_eq!(log.flushed_offset(), log.log_end_offset());
    }
}
