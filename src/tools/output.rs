//! What a command says, and its exit code. Names and values come from whoever could write them: on
//! a terminal their control characters are shown, not obeyed. A pipe gets them as they are.
//!
//! With `--output json`, standard output has only JSON. Kafka's tools print errors, prompts and
//! deprecation notices there, in many places, so [`print`] itself sends other text to standard
//! error. A check in each tool would be forgotten in the next one.

use std::{
    borrow::Cow,
    io::{self, IsTerminal as _, Write as _},
    process::ExitCode,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use serde::de::IgnoredAny;
use serde_json::Value;
pub(crate) use vltava_client::notice::harmless;
use vltava_client::partial::{Gap, Gaps, Partial};

/// A process runs one command, whose arguments set this.
static IS_JSON: AtomicBool = AtomicBool::new(false);

/// Whether the command is a short form, which has no scripts of Kafka's to stay compatible with.
static IS_SHORT_FORM: AtomicBool = AtomicBool::new(false);

/// Whether the last line on standard error is one of `progress`, which goes when another comes.
static PASSING: AtomicBool = AtomicBool::new(false);

/// Whether a failure of standard output was reported.
static UNWRITABLE: AtomicBool = AtomicBool::new(false);

/// Whether a part of the command failed, and the rest went on.
static FAILED: AtomicBool = AtomicBool::new(false);

/// See [`begin_change`].
static IS_CHANGE: AtomicBool = AtomicBool::new(false);

/// See [`begin_probe`].
static IS_PROBE: AtomicBool = AtomicBool::new(false);

/// The gaps that were reported.
static GAPS: Mutex<Gaps> = Mutex::new(Gaps::new());

/// Puts `text`, which does not end its line, in the place of the line that passes.
pub(super) fn pass(text: &str) {
    let mut out = io::stderr().lock();
    let was = PASSING.swap(!text.is_empty(), Relaxed);
    if was || !text.is_empty() {
        let _ = write!(out, "\r\u{1b}[K{}", harmless(text));
    }
}

pub(crate) fn select_json() {
    IS_JSON.store(true, Relaxed);
}

/// Whether JSON output was requested.
#[must_use]
pub fn is_json() -> bool {
    IS_JSON.load(Relaxed)
}

/// Whether a missing group is a failure. In Kafka's tools it is not.
pub(crate) fn is_strict() -> bool {
    is_json() || is_short_form()
}

/// From now on the tools are [`is_strict`], and report errors on standard error.
pub(crate) fn leave_kafkas_conventions() {
    IS_SHORT_FORM.store(true, Relaxed);
}

pub(crate) fn is_short_form() -> bool {
    IS_SHORT_FORM.load(Relaxed)
}

/// Reports why a tool has failed, which Kafka's do on standard output after a `preamble`.
pub(crate) fn print_failure(preamble: &str, why: &str) -> ExitCode {
    if is_short_form() {
        return fail(why);
    }
    _ = print(&format!("{preamble}{why}\n"));
    ExitCode::FAILURE
}

fn reported_gaps() -> MutexGuard<'static, Gaps> {
    GAPS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Reports what the result lacks, each gap once: on standard error, and in the JSON object that
/// [`render`] or [`report`] gives later. An outage also sets the exit code: see [`conclude`].
pub fn warn(gaps: impl IntoIterator<Item = Gap>) {
    for gap in gaps {
        let line = format!("Warning: the result is incomplete: {gap}");
        let is_new = reported_gaps().insert(gap);
        if is_new {
            note(&line);
        }
    }
}

/// Returns what was seen, and [`warn`]s of the rest.
pub fn accept<T>(partial: Partial<T>) -> T {
    let mut gaps = Gaps::new();
    let seen = partial.accept(&mut gaps);
    warn(gaps);
    seen
}

/// Declares that the command changes the cluster. Its exit code then says whether the change was
/// made, because a script would repeat a change that failed.
pub fn begin_change() {
    IS_CHANGE.store(true, Relaxed);
}

/// Declares that the command is a health check of its bootstrap broker. If it failed for the
/// other brokers too, all checks would fail together, and a stopped cluster could not start.
pub(crate) fn begin_probe() {
    IS_PROBE.store(true, Relaxed);
}

/// The exit code of the process, whose command returned `code`. It is decided here, for all
/// commands and formats, that an answer which an outage left incomplete is a failure.
pub fn conclude(code: ExitCode) -> ExitCode {
    let is_exempt = IS_CHANGE.load(Relaxed) || IS_PROBE.load(Relaxed);
    let is_incomplete = !is_exempt && reported_gaps().iter().any(Gap::is_outage);
    if is_incomplete && code == ExitCode::SUCCESS { ExitCode::FAILURE } else { code }
}

/// `data` as a line. An array has no place for the gaps, and its released form must stay.
pub(crate) fn json_line(mut data: Value) -> String {
    let gaps = reported_gaps();
    if let Some(object) = data.as_object_mut().filter(|_| is_json() && !gaps.is_empty()) {
        object.insert("incomplete".to_owned(), gaps.iter().map(Gap::to_json).collect());
    }
    format!("{data}\n")
}

/// A result in the requested format: `text`, or `data` as a line of JSON.
pub fn render(text: String, data: impl FnOnce() -> Value) -> String {
    if is_json() { json_line(data()) } else { text }
}

/// Prints a result in the requested format.
pub fn report(text: &str, data: impl FnOnce() -> Value) -> ExitCode {
    if is_json() { write(&json_line(data())) } else { write(text) }
}

/// Prints `data` if JSON was requested, for a command whose text is printed as it goes.
pub fn report_json(data: impl FnOnce() -> Value) -> ExitCode {
    report("", data)
}

fn is_json_lines(text: &str) -> bool {
    text.lines().all(|line| {
        line.starts_with(['{', '[']) && serde_json::from_str::<IgnoredAny>(line).is_ok()
    })
}

/// Prints to standard output; a reader that went away is no failure. A command that goes on may drop
/// the result, as a failed write also sets [`exit_code`].
pub fn print(text: &str) -> ExitCode {
    if is_json() && !is_json_lines(text) {
        note(text.trim_matches('\n'));
        return ExitCode::SUCCESS;
    }
    write(text)
}

fn write(text: &str) -> ExitCode {
    let mut out = io::stdout().lock();
    let text = if out.is_terminal() { harmless(text) } else { Cow::Borrowed(text) };
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(e) if e.kind() != io::ErrorKind::BrokenPipe => {
            if !UNWRITABLE.swap(true, Relaxed) {
                note(&format!("ERROR Failed to write to standard out: {e}"));
            }
            ExitCode::FAILURE
        }
        _ => ExitCode::SUCCESS,
    }
}

/// Prints for people, not for the scripts that read standard output.
pub fn note(text: &str) {
    pass("");
    let mut out = io::stderr().lock();
    let text = if out.is_terminal() { harmless(text) } else { Cow::Borrowed(text) };
    let _ = writeln!(out, "{text}");
}

/// Says why nothing was done.
pub fn fail(text: &str) -> ExitCode {
    note(text);
    ExitCode::FAILURE
}

/// Reports a failure on standard output, as Kafka's group tools do. It sets [`exit_code`].
pub(crate) fn error(text: &str) {
    record_failure();
    _ = print_failure("\nError: ", text);
}

/// Reports a group that an older broker describes as `Dead`.
pub(crate) fn missing_group(kind: &str, id: &str) {
    if is_strict() {
        record_failure();
    }
    _ = print_failure("\nError: ", &format!("{kind} group '{id}' does not exist."));
}

/// Sets [`exit_code`] for a failure that is reported in a table or a list.
pub(crate) fn record_failure() {
    FAILED.store(true, Relaxed);
}

/// The exit code of a command that ran to its end: 1 if a part of it failed.
pub(crate) fn exit_code() -> ExitCode {
    ExitCode::from(u8::from(FAILED.load(Relaxed) || UNWRITABLE.load(Relaxed)))
}

/// Ends a tool that prints one text: prints it, or why there is none.
pub(crate) fn finish(result: Result<String, String>) -> ExitCode {
    match result {
        Ok(text) => {
            _ = print(&text);
            exit_code()
        }
        Err(why) => fail(&why),
    }
}

/// A number as `Double.toString` writes it.
pub(super) fn java_double(value: f64) -> String {
    java_float(&value.to_string(), &format!("{value:e}"), value)
}

/// A number as `Double.toString` writes it: at least one digit behind the point, and an exponent
/// below 0.001 and from ten million on. `plain` and `scientific` are its shortest digits.
pub(super) fn java_float(plain: &str, scientific: &str, value: f64) -> String {
    if value.is_nan() {
        return "NaN".to_owned();
    }
    if value.is_infinite() {
        return if value > 0.0 { "Infinity" } else { "-Infinity" }.to_owned();
    }
    let pointed = |digits: &str| match digits.contains('.') {
        true => digits.to_owned(),
        false => format!("{digits}.0"),
    };
    let size = value.abs();
    match scientific.split_once('e') {
        Some((digits, exponent)) if size != 0.0 && !(1e-3..1e7).contains(&size) => {
            format!("{}E{exponent}", pointed(digits))
        }
        _ => pointed(plain),
    }
}

#[cfg(test)]
mod tests {
    use super::harmless;

    #[test]
    fn a_terminal_is_told_of_control_characters_and_does_not_obey_them() {
        assert_eq!(harmless("a\tb\n"), "a\tb\n");
        assert_eq!(harmless("\u{1b}[2Jé\r\u{9b}\u{202e}"), "\\u{1b}[2Jé\\u{d}\\u{9b}\\u{202e}");
    }
}
