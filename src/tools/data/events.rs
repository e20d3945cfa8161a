//! The lines of the verifiable tools: JSON objects that begin with a time and a name, as Kafka's
//! system tests read them. Uses nothing.

use serde::Serialize;

use super::screen::Screen;
use crate::{
    client::{ClientError, now_ms},
    output::print,
};

#[derive(Debug, Serialize)]
struct Event<'a, T> {
    timestamp: i64,
    name: &'a str,
    #[serde(flatten)]
    more: T,
}

/// Nothing but time and name.
#[derive(Debug, Serialize)]
pub(super) struct Nothing {}

/// Prints an event that happens now.
pub(super) fn print_event(name: &str, more: impl Serialize) {
    _ = print(&line(now_ms(), name, more));
}

/// As [`print_event`], for an event that must be written out before its records are committed.
pub(super) fn try_print_event(name: &str, more: impl Serialize) -> Result<(), ClientError> {
    let mut screen = Screen::new();
    screen.room().extend_from_slice(line(now_ms(), name, more).as_bytes());
    screen.flush().map_err(|e| ClientError::Usage(format!("Unable to write to standard out: {e}")))
}

fn line(timestamp: i64, name: &str, more: impl Serialize) -> String {
    let event = Event { timestamp, name, more };
    serde_json::to_string(&event)
        .unwrap_or_else(|e| format!("Bad data can't be written as json: {e}"))
        + "\n"
}

/// A partition and its offset.
#[derive(Debug, Serialize, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) offset: i64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_begin_with_time_and_name() {
        assert_eq!(line(5, "a", Nothing {}), "{\"timestamp\":5,\"name\":\"a\"}\n");
        let more = Position { topic: "t\u{1b}".to_owned(), partition: 0, offset: 3 };
        let message = "{\"timestamp\":5,\"name\":\"a\",\"topic\":\"t\\u001b\",\"partition\":0,\"offset\":3}\n";
        assert_eq!(line(5, "a", more), message);
    }
}
