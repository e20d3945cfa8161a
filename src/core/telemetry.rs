//! Log set-up. Owns the `tracing` subscriber; nothing else installs one.
//!
//! A line is Kafka's (`[2026-11-23 03:41:16,042] INFO message (module)`) or one JSON object, on
//! standard output or in a file that can be reopened after a rotation. Levels go by module, and
//! may change while the process runs; a line that is off costs one look at a number.

use std::{
    borrow::Cow,
    collections::BTreeMap,
    fmt, fs,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    io::{self, Write},
    path::{Path, PathBuf},
    sync::{Arc, LazyLock, Mutex, MutexGuard, OnceLock, PoisonError},
    thread,
    time::Duration,
};

use tracing::{Event, Level, Metadata, Subscriber, level_filters::LevelFilter};
use tracing_subscriber::{
    Layer as _, Registry,
    filter::Targets,
    fmt::{FmtContext, FormatEvent, FormatFields, MakeWriter, format::Writer, time::FormatTime},
    layer::SubscriberExt as _,
    registry::LookupSpan,
    reload::{self, Handle},
};

use crate::{
    base::{
        civil::Civil,
        ports::{Clock, Fs},
        repeats::{Counted, Origin, Repeats},
    },
    config::keys::logging::LoggingConfig,
    os::{OsClock, OsFs},
};

/// Why logs cannot be set up.
#[derive(Debug, thiserror::Error)]
pub enum TelemetryError {
    /// The level's text is malformed.
    #[error("vltava.log.level={value}: {rule}")]
    BadLevel {
        /// The whole value.
        value: String,
        /// What is wrong with it.
        rule: String,
    },
    /// The log file cannot be opened.
    #[error("vltava.log.file={}: {error}", path.display())]
    File {
        /// Its path.
        path: PathBuf,
        /// Why.
        error: io::Error,
    },
    /// Logs were set up before.
    #[error("logging is already initialized")]
    Twice,
}

static OUTPUT: OnceLock<Output> = OnceLock::new();
static CONTROL: OnceLock<Control> = OnceLock::new();

/// The target of one line for each request: Kafka's `kafka.request.logger`, and as silent as that
/// unless it is enabled by name.
pub const REQUESTS: &str = "vltava::requests";

/// The audit log. It has a level of its own, so that no client can silence it through the root logger.
const AUDIT: &str = "vltava::audit";
/// The target of changes that were or may have been applied. These lines are never rate-limited.
pub const AUDIT_CHANGES: &str = "vltava::audit::changes";
/// The target of changes that were rejected.
pub const AUDIT_REJECTED: &str = "vltava::audit::rejected";

/// The crates of this project; a module's lines are the same from each.
const CRATES: [&str; 6] =
    ["vltava", "vltava_app", "vltava_core", "vltava_transport", "vltava_cluster", "vltava_broker"];
/// The crate that is the module `sched`.
const SCHED_CRATE: &str = "vltava_sched";

/// `target` without the crate that the module is built in: `vltava::log::…`.
fn by_module(target: &str) -> Cow<'_, str> {
    match target.split_once("::") {
        Some((name, rest)) if name != "vltava" && CRATES.contains(&name) => {
            Cow::Owned(format!("vltava::{rest}"))
        }
        Some((SCHED_CRATE, rest)) => Cow::Owned(format!("vltava::sched::{rest}")),
        _ => Cow::Borrowed(target),
    }
}

/// Levels by the beginnings of targets: the longest that fits counts, the empty one is for others.
type Levels = BTreeMap<String, LevelFilter>;

/// The way to the filter that is in force.
struct Control {
    filter: Handle<Targets, Registry>,
    state: Mutex<State>,
}

struct State {
    /// `vltava.log.level`.
    given: Levels,
    /// What was changed since: by the number of dots in the logger's name and the name, so that the
    /// name of a part comes after that of the whole.
    changed: BTreeMap<(usize, String), (&'static [&'static str], LevelFilter)>,
}

impl State {
    fn levels(&self) -> Levels {
        let mut out = self.given.clone();
        for (targets, level) in self.changed.values() {
            out.extend(targets.iter().map(|target| ((*target).to_owned(), *level)));
        }
        out
    }

    fn change(&mut self, logger: &str, to: Option<(&'static [&'static str], LevelFilter)>) {
        let key = (logger.matches('.').count(), logger.to_owned());
        match to {
            Some(to) => _ = self.changed.insert(key, to),
            None => _ = self.changed.remove(&key),
        }
    }
}

fn level_in(levels: &Levels, target: &str) -> LevelFilter {
    let target = by_module(target);
    let fits = levels.iter().filter(|(start, _)| target.starts_with(start.as_str()));
    fits.max_by_key(|(start, _)| start.len()).map_or(LevelFilter::OFF, |(_, level)| *level)
}

fn filter(levels: Levels) -> Targets {
    let rest = levels.get("").copied().unwrap_or(LevelFilter::OFF);
    let targets = levels.into_iter().flat_map(|(target, level)| match target.split_once("::") {
        Some(("vltava", module)) if module.split("::").next() == Some("sched") => {
            vec![(module.replacen("sched", SCHED_CRATE, 1), level)]
        }
        Some(("vltava", module)) => {
            CRATES.map(|name| (format!("{name}::{module}"), level)).to_vec()
        }
        _ => vec![(target, level)],
    });
    Targets::new().with_default(rest).with_targets(targets.filter(|(t, _)| !t.is_empty()))
}

/// The level of the lines of `target` at present; off where logs were not set up.
#[must_use]
pub fn level_of(target: &str) -> LevelFilter {
    let Some(control) = CONTROL.get() else { return LevelFilter::OFF };
    let state = control.state.lock().unwrap_or_else(PoisonError::into_inner);
    level_in(&state.levels(), target)
}

/// Gives the lines of `targets` another level until the process ends, under the name `logger`; or
/// takes back what was changed under that name.
pub fn change_level(logger: &str, targets: &'static [&'static str], level: Option<LevelFilter>) {
    let Some(control) = CONTROL.get() else { return };
    let mut state = control.state.lock().unwrap_or_else(PoisonError::into_inner);
    state.change(logger, level.map(|level| (targets, level)));
    if let Err(e) = control.filter.reload(filter(state.levels())) {
        tracing::error!("Failed to change the log level: {e}");
    }
}

/// Installs the subscriber of this process.
///
/// # Errors
/// `BadLevel`, `File`, `Twice`.
pub fn init(config: &LoggingConfig) -> Result<(), TelemetryError> {
    let bad = |rule| TelemetryError::BadLevel { value: config.level.clone(), rule };
    let given = levels(&config.level).map_err(bad)?;
    let output = match &config.file {
        Some(path) => Output::file(Path::new(path))
            .map_err(|error| TelemetryError::File { path: path.into(), error })?,
        None => Output::Stdout,
    };
    let writer = OUTPUT.get_or_init(|| output).clone();
    let layer = tracing_subscriber::fmt::layer().with_writer(writer).with_ansi(false);
    let layer = if config.format == "json" {
        layer.json().flatten_event(true).with_timer(Timer).map_event_format(Json).boxed()
    } else {
        layer.event_format(Plain { clock: OsClock::new() }).boxed()
    };
    let (filter, handle) = reload::Layer::new(filter(given.clone()));
    let subscriber = tracing_subscriber::registry().with(layer.with_filter(filter));
    tracing::subscriber::set_global_default(subscriber).map_err(|_| TelemetryError::Twice)?;
    let state = Mutex::new(State { given, changed: BTreeMap::new() });
    CONTROL.set(Control { filter: handle, state }).map_err(|_| TelemetryError::Twice)
}

/// Reopens the log file after something moved it away (SIGHUP). Without a file it does nothing.
///
/// # Errors
/// The file cannot be opened; the old one stays in use.
pub fn reopen() -> io::Result<()> {
    match OUTPUT.get() {
        Some(Output::File(file)) => file.reopen(),
        Some(Output::Stdout) | None => Ok(()),
    }
}

/// Reads `level[,module=level…]`. What comes from outside our own modules is logged from `warn` on,
/// unless its crate is named like a module. Openraft warns of every call to a peer that is away;
/// the quorum names such a peer once.
fn levels(text: &str) -> Result<Levels, String> {
    let mut out = Levels::from([
        (String::new(), LevelFilter::WARN),
        ("openraft".to_owned(), LevelFilter::ERROR),
        // It reports each call that arrives after Raft has stopped. The node logs a failure itself.
        ("openraft::raft::raft_inner".to_owned(), LevelFilter::OFF),
        // It warns of each attempt to connect; its caller reports the outcome.
        ("zookeeper_client".to_owned(), LevelFilter::ERROR),
        (REQUESTS.to_owned(), LevelFilter::WARN),
        (AUDIT.to_owned(), LevelFilter::INFO),
    ]);
    for part in text.split(',').map(str::trim).filter(|p| !p.is_empty()) {
        let (module, level) = part.split_once('=').map_or((None, part), |(r, l)| (Some(r), l));
        let level: LevelFilter = level.trim().parse().map_err(|_| {
            format!("\"{level}\" is not one of error, warn, info, debug, trace, off")
        })?;
        match module.map(str::trim) {
            None => _ = out.insert("vltava".to_owned(), level),
            Some(module)
                if module.chars().all(|c| c.is_ascii_alphanumeric() || "_:".contains(c)) =>
            {
                let module = module.to_ascii_lowercase();
                out.insert(format!("vltava::{module}"), level);
                out.insert(module, level);
            }
            Some(module) => return Err(format!("\"{module}\" is not a module name")),
        }
    }
    Ok(out)
}

/// Where lines go.
#[derive(Debug, Clone)]
enum Output {
    Stdout,
    File(Arc<LogFile>),
}

#[derive(Debug)]
struct LogFile {
    path: PathBuf,
    file: Mutex<fs::File>,
}

impl Output {
    fn file(path: &Path) -> io::Result<Self> {
        if let Some(dir) = path.parent().filter(|d| !d.as_os_str().is_empty()) {
            OsFs.create_dir_all(dir)?;
        }
        let file = Mutex::new(open(path)?);
        Ok(Self::File(Arc::new(LogFile { path: path.to_owned(), file })))
    }
}

fn open(path: &Path) -> io::Result<fs::File> {
    fs::OpenOptions::new().create(true).append(true).open(path)
}

impl LogFile {
    fn reopen(&self) -> io::Result<()> {
        let file = open(&self.path)?;
        *self.file.lock().unwrap_or_else(PoisonError::into_inner) = file;
        Ok(())
    }
}

impl Output {
    /// Writes one line, unless it comes too often; then its count follows later.
    fn line(&self, from: Origin<'_>, line: &str) -> io::Result<()> {
        let (now_ms, mut limiter) = (now_ms(), limiter());
        let counts = limiter.repeats.due(now_ms);
        let should_log = limiter.repeats.should_log(from, timeless(line), now_ms);
        if limiter.repeats.next_ms().is_some() && !limiter.counts_follow {
            let output = self.clone();
            let follow = thread::Builder::new().name("log-counts".to_owned());
            limiter.counts_follow = follow.spawn(move || output.follow_counts()).is_ok();
        }
        drop(limiter);
        self.counts(&counts)?;
        if should_log { (&mut &*self).write_all(line.as_bytes()) } else { Ok(()) }
    }

    fn counts(&self, counts: &[Counted]) -> io::Result<()> {
        let now = Civil::from_unix_ms(CLOCK.now().wall_ms);
        counts.iter().try_for_each(|c| (&mut &*self).write_all(count_line(now, c).as_bytes()))
    }

    /// Logs the counts of lines that stopped coming, while there are any.
    fn follow_counts(&self) {
        loop {
            let mut limiter = limiter();
            let counts = limiter.repeats.due(now_ms());
            let next = limiter.repeats.next_ms();
            limiter.counts_follow = next.is_some();
            drop(limiter);
            // There is nowhere to report that the log cannot be written.
            _ = self.counts(&counts);
            let Some(next) = next else { return };
            thread::sleep(Duration::from_millis(next.saturating_sub(now_ms()).clamp(10, 10_000)));
        }
    }
}

static CLOCK: LazyLock<OsClock> = LazyLock::new(OsClock::new);

/// What the whole process has logged.
#[derive(Default)]
struct LogRateLimiter {
    repeats: Repeats,
    /// A thread logs the counts that are due.
    counts_follow: bool,
}

fn limiter() -> MutexGuard<'static, LogRateLimiter> {
    static RATE_LIMITER: LazyLock<Mutex<LogRateLimiter>> = LazyLock::new(Mutex::default);
    RATE_LIMITER.lock().unwrap_or_else(PoisonError::into_inner)
}

fn now_ms() -> u64 {
    CLOCK.now().mono.0 / 1_000_000
}

/// A line without its time and its end.
fn timeless(line: &str) -> &str {
    let time_ends = if line.starts_with('{') { "\"," } else { "] " };
    line.split_once(time_ends).map_or(line, |(_, rest)| rest).trim_end()
}

fn count_line(now: Civil, counted: &Counted) -> String {
    let (n, text, field, words) = match counted {
        Counted::Repeated(n, text) => (n, text, "repeated", "more times"),
        Counted::LeftOut(n, text) => (n, text, "left_out", "similar lines suppressed"),
    };
    if text.ends_with('}') && text.starts_with('"') {
        format!("{{\"timestamp\":\"{}\",\"{field}\":{n},{text}\n", rfc3339(now))
    } else {
        format!("[{now}] {text} [{n} {words}]\n")
    }
}

/// Writes the lines of one place in the code.
#[derive(Debug)]
struct LineWriter<'a> {
    output: &'a Output,
    /// The place, its file, and whether it warns; `None` for what is always logged.
    from: Option<(u64, String, bool)>,
}

impl Write for LineWriter<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match (&self.from, std::str::from_utf8(line)) {
            (Some((place, file, is_warning)), Ok(text)) => {
                let from = Origin { place: *place, file, is_warning: *is_warning };
                self.output.line(from, text).map(|()| line.len())
            }
            _ => (&mut &*self.output).write(line),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        (&mut &*self.output).flush()
    }
}

impl Write for &Output {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match self {
            Output::Stdout => io::stdout().lock().write(line),
            Output::File(f) => f.file.lock().unwrap_or_else(PoisonError::into_inner).write(line),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Output::Stdout => io::stdout().lock().flush(),
            Output::File(_) => Ok(()),
        }
    }
}

impl<'a> MakeWriter<'a> for Output {
    type Writer = LineWriter<'a>;

    fn make_writer(&'a self) -> LineWriter<'a> {
        LineWriter { output: self, from: None }
    }

    /// Levels more verbose than INFO are logged in full.
    fn make_writer_for(&'a self, meta: &Metadata<'_>) -> LineWriter<'a> {
        let from = (*meta.level() <= Level::INFO && meta.target() != AUDIT_CHANGES).then(|| {
            let mut place = DefaultHasher::new();
            meta.callsite().hash(&mut place);
            let file = meta.module_path().unwrap_or_else(|| meta.target()).to_owned();
            (place.finish(), file, *meta.level() <= Level::WARN)
        });
        LineWriter { output: self, from }
    }
}

/// The wall clock in JSON lines, as RFC 3339 in UTC.
#[derive(Debug)]
struct Timer;

impl FormatTime for Timer {
    fn format_time(&self, w: &mut Writer<'_>) -> fmt::Result {
        w.write_str(&rfc3339(Civil::from_unix_ms(CLOCK.now().wall_ms)))
    }
}

fn rfc3339(at: Civil) -> String {
    format!("{}Z", at.to_string().replacen(' ', "T", 1).replace(',', "."))
}

/// Kafka's shape of a line.
#[derive(Debug)]
struct Plain {
    clock: OsClock,
}

impl<S, N> FormatEvent<S, N> for Plain
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        ctx: &FmtContext<'_, S, N>,
        mut out: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut text = String::new();
        ctx.field_format().format_fields(Writer::new(&mut text), event)?;
        let meta = event.metadata();
        let now = Civil::from_unix_ms(self.clock.now().wall_ms);
        writeln!(out, "{}", line(now, *meta.level(), &text, meta.target()))
    }
}

/// An object a line, with the module's name as its target.
#[derive(Debug)]
struct Json<F>(F);

impl<S, N, F> FormatEvent<S, N> for Json<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(
        &self,
        ctx: &FmtContext<'_, S, N>,
        mut out: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut text = String::new();
        self.0.format_event(ctx, Writer::new(&mut text), event)?;
        let target = event.metadata().target();
        // Quotes in a message are escaped, so that this can be nothing else.
        let (is, named) = (format!("\"target\":\"{target}\""), by_module(target));
        out.write_str(&text.replacen(&is, &format!("\"target\":\"{named}\""), 1))
    }
}

/// One line; line breaks in the message, which may come from a client, cannot begin another.
fn line(now: Civil, level: Level, text: &str, target: &str) -> String {
    let text = text.replace('\r', "\\r").replace('\n', "\\n");
    let target = by_module(target);
    let target = target.strip_prefix("vltava::").unwrap_or(&target);
    format!("[{now}] {level} {text} ({target})")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_crate_of_sched_is_logged_as_a_module() {
        let (given, target) = (levels("warn,sched=debug").unwrap(), "vltava_sched::pool");
        assert_eq!(level_in(&given, target), LevelFilter::DEBUG);
        assert!(filter(given).would_enable(target, &Level::DEBUG));
        assert!(
            !filter(levels("debug,sched::pool=off").unwrap()).would_enable(target, &Level::ERROR)
        );
    }

    #[test]
    fn levels_go_by_module() {
        let level = |text: &str, target: &str| level_in(&levels(text).unwrap(), target);
        assert_eq!(level("info", "vltava::log::log"), LevelFilter::INFO);
        assert_eq!(level("info", "hyper::client"), LevelFilter::WARN);
        assert_eq!(level("debug", "openraft::core"), LevelFilter::ERROR);
        assert_eq!(level("debug", REQUESTS), LevelFilter::WARN, "by name alone");
        assert_eq!(level("warn, log=DEBUG", "vltava::log::log"), LevelFilter::DEBUG);
        assert_eq!(level("warn, log=DEBUG", "vltava_core::log::log"), LevelFilter::DEBUG);
        assert_eq!(level("warn, log=debug", "vltava::net"), LevelFilter::WARN);
        assert!(levels("loud").unwrap_err().starts_with("\"loud\" is not one of"));
        assert!(levels("log[x]=info").is_err());
    }

    #[test]
    fn the_name_of_a_part_counts_more_than_that_of_the_whole() {
        let mut state = State { given: levels("info").unwrap(), changed: BTreeMap::new() };
        state.change("a.b.C", Some((&["vltava::log"], LevelFilter::TRACE)));
        state.change("a.b", Some((&["vltava::log", "vltava::net"], LevelFilter::WARN)));
        state.change("a", Some((&["vltava"], LevelFilter::ERROR)));
        let of = |state: &State, target: &str| level_in(&state.levels(), target);
        assert_eq!(of(&state, "vltava::log::log"), LevelFilter::TRACE);
        assert_eq!(of(&state, "vltava::net::conn"), LevelFilter::WARN);
        assert_eq!(of(&state, "vltava::node"), LevelFilter::ERROR);
        state.change("a.b.C", None);
        state.change("a", None);
        assert_eq!(of(&state, "vltava::log::log"), LevelFilter::WARN);
        assert_eq!(of(&state, "vltava::node"), LevelFilter::INFO);
    }

    #[test]
    fn a_line_is_kafkas_and_one() {
        let now = Civil::from_unix_ms(1_795_405_276_042);
        assert_eq!(
            line(now, Level::INFO, "a\nb", "vltava::node::boot"),
            "[2026-11-23 03:41:16,042] INFO a\\nb (node::boot)"
        );
    }

    #[test]
    fn counts_look_like_the_lines_they_stand_for() {
        let now = Civil::from_unix_ms(1_795_405_276_042);
        let plain = timeless("[2026-11-23 03:41:16,041] WARN no topic (server::api)\n");
        assert_eq!(
            count_line(now, &Counted::Repeated(7, plain.to_owned())),
            "[2026-11-23 03:41:16,042] WARN no topic (server::api) [7 more times]\n"
        );
        let json = timeless("{\"timestamp\":\"2026-11-23T03:41:16.041Z\",\"level\":\"WARN\"}\n");
        assert_eq!(
            count_line(now, &Counted::LeftOut(7, json.to_owned())),
            "{\"timestamp\":\"2026-11-23T03:41:16.042Z\",\"left_out\":7,\"level\":\"WARN\"}\n"
        );
    }

    #[test]
    fn a_moved_file_is_opened_anew() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("logs/server.log");
        let output = Output::file(&path).unwrap();
        (&mut &output).write_all(b"one\n").unwrap();
        OsFs.rename(&path, &dir.path().join("old")).unwrap();
        (&mut &output).write_all(b"two\n").unwrap();
        let Output::File(file) = &output else { panic!("a file") };
        file.reopen().unwrap();
        (&mut &output).write_all(b"three\n").unwrap();
        let read = |p: &Path| String::from_utf8(OsFs.read(p, 100).unwrap()).unwrap();
        assert_eq!(read(&dir.path().join("old")), "one\ntwo\n");
        assert_eq!(read(&path), "three\n");
    }
}
