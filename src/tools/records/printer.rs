//! Searches fetched records, prints the matches, and keeps account of what could not be searched.

use std::{
    io::{self, IsTerminal as _},
    ops::Range,
    sync::Arc,
};

use vltava_schema::frame::Part;
use vltava_search::{
    Lookup, Missing, Needed, Search,
    export::{Format, Row},
    readable,
};

use super::{
    NO_REGISTRY,
    encoder::{find_ids, find_schema},
    records,
};
use crate::{
    client::fetched::Message, data::screen::Screen, output::note, record::Record,
    schemas::remote::Remote,
};

/// How many records that could not be searched are named.
const NAMED_MAX: u64 = 10;
/// Binary data can look framed, with another id in every record.
const CACHED_MAX: usize = 1_000;

/// Why reading ends early.
pub(super) enum Stop {
    /// The limit is reached, or the pipe is closed.
    Enough,
    Failed(String),
}

impl From<String> for Stop {
    fn from(why: String) -> Self {
        Self::Failed(why)
    }
}

enum Verdict {
    Match {
        line: Vec<u8>,
        /// Why the line has a part that is not decoded.
        undecoded: Option<String>,
    },
    /// It may match, but could not be searched for this reason.
    Unknown(String),
}

/// A record that matches, or may match.
pub(super) struct Found {
    partition: i32,
    pub(super) offset: i64,
    pub(super) timestamp: i64,
    verdict: Verdict,
}

pub(super) struct Selector {
    pub(super) topic: String,
    pub(super) search: Search,
    pub(super) times: Range<i64>,
    pub(super) format: Option<Format>,
    pub(super) registry: Option<Remote>,
    /// Whether records that cannot be searched are left out.
    pub(super) skips: bool,
    /// Since the last report.
    pub(super) skipped: u64,
}

impl Selector {
    pub(super) fn select(&mut self, message: &Message<'_>) -> Result<Option<Found>, String> {
        let Message { partition, offset, timestamp, ref record, .. } = *message;
        // The greatest timestamp belongs to a range without an end.
        if !self.times.contains(&timestamp.min(i64::MAX - 1)) {
            return Ok(None);
        }

        self.load_schemas(record)?;
        let decoded = self.search.decode(record);
        let verdict = match self.search.matches(record, &decoded) {
            Ok(false) => return Ok(None),
            Err(_) if self.skips => {
                self.skipped += 1;
                return Ok(None);
            }
            Err(why) => Verdict::Unknown(why),
            Ok(true) => {
                let row =
                    Row { partition, offset, timestamp, mark: None, record, decoded: &decoded };
                let line = match self.format {
                    Some(format) => format.line(&row, &self.search.schemas).into_bytes(),
                    None => {
                        [readable(record.value, &decoded[1]).unwrap_or_default(), b"\n"].concat()
                    }
                };
                Verdict::Match {
                    line,
                    undecoded: decoded.into_iter().flatten().find_map(Result::err),
                }
            }
        };
        Ok(Some(Found { partition, offset, timestamp, verdict }))
    }

    fn load_schemas(&mut self, record: &Record<'_>) -> Result<(), String> {
        let Self { search, topic, registry, .. } = self;
        if search.schemas.len() + search.key_ids.len() > CACHED_MAX {
            search.schemas.clear();
            search.key_ids.clear();
        }

        for (column, part) in [(1, Part::Value), (0, Part::Key)] {
            while let Some(needed) = search.needs(column, record) {
                match needed {
                    Needed::Schema(id) => {
                        search.schemas.insert(id, look_up(registry.as_ref(), topic, part, id)?);
                    }
                    Needed::KeyIds(subject) => {
                        let ids = look_up_ids(registry.as_ref(), topic, &subject)?;
                        search.key_ids.insert(subject, ids);
                    }
                }
            }
        }
        Ok(())
    }

    pub(super) fn report_skipped(&mut self) {
        if let count @ 1.. = std::mem::take(&mut self.skipped) {
            note(&format!("WARN Skipped {} that the search could not decode.", records(count)));
        }
    }
}

fn look_up_ids(
    registry: Option<&Remote>,
    topic: &str,
    subject: &str,
) -> Result<Option<Vec<i32>>, String> {
    let Some(registry) = registry else { return Ok(Some(Vec::new())) };
    match find_ids(registry, subject) {
        Err(why) if subject.strip_suffix("-key") == Some(topic) => Err(format!(
            "Failed to get the schemas of {subject}: {why}. --key-as integer needs no registry."
        )),
        // The user may have no access to the original topic of a dead letter.
        other => Ok(other.ok()),
    }
}

fn look_up(registry: Option<&Remote>, topic: &str, part: Part, id: i32) -> Result<Lookup, String> {
    let Some(registry) = registry else {
        // A key of 8 or 16 bytes is then read as a number or a UUID. For a value that guess would hide
        // small Avro records from a search.
        let missing = if part == Part::Key { Missing::Invalid } else { Missing::Unavailable };
        return Ok(Err(missing(NO_REGISTRY.to_owned())));
    };

    let name = part.name();
    let document = find_schema(registry, &format!("{topic}-{name}"), id).map_err(|why| {
        format!("Failed to get schema {id}: {why}. --{name}-as base64 needs no registry.")
    })?;
    Ok(document.ok_or(Missing::Unknown).and_then(|document| {
        registry.compile(&document).map(Arc::new).map_err(|e| Missing::Invalid(e.message))
    }))
}

pub(super) struct Printer {
    screen: Screen,
    limit: Option<u64>,
    /// What to do about records that are not decoded.
    hint: &'static str,
    pub(super) printed: u64,
    unsearched: u64,
    has_warned: bool,
}

impl Printer {
    pub(super) fn new(selector: &Selector, limit: Option<u64>) -> Self {
        let format = selector.format;
        let mut screen = Screen::new();
        screen.room().extend(format.map_or("", Format::head).bytes());

        let hint = match selector.registry {
            Some(_) => "Choose a decoder with --key-as or --value-as.",
            None => "Pass --registry-url, or choose a decoder with --key-as or --value-as.",
        };
        Self { screen, limit, hint, printed: 0, unsearched: 0, has_warned: false }
    }

    pub(super) fn print(&mut self, found: Found) -> Result<(), Stop> {
        let Found { partition, offset, verdict, .. } = found;
        match verdict {
            Verdict::Match { line, undecoded } => {
                if let Some(why) = undecoded.filter(|_| !self.has_warned) {
                    self.has_warned = true;
                    note(&format!(
                        "WARN Offset {offset} of partition {partition}: {why}. Such records are \
                         printed undecoded. {}",
                        self.hint
                    ));
                }
                self.screen.room().extend(line);
                self.printed += 1;
            }
            Verdict::Unknown(why) => {
                self.unsearched += 1;
                if self.unsearched <= NAMED_MAX {
                    note(&format!(
                        "Failed to search offset {offset} of partition {partition}: {why}"
                    ));
                }
            }
        }
        if Some(self.printed) == self.limit { Err(Stop::Enough) } else { Ok(()) }
    }

    pub(super) fn flush(&mut self) -> Result<(), Stop> {
        self.screen.flush().map_err(|e| match e.kind() {
            io::ErrorKind::BrokenPipe => Stop::Enough,
            _ => Stop::Failed(format!("Failed to write to standard output: {e}")),
        })
    }

    pub(super) fn require_searched(&self) -> Result<(), String> {
        if self.unsearched == 0 {
            return Ok(());
        }
        Err(format!(
            "The search could not decode {}, which may match. {} --skip-undecodable leaves such \
             records out.",
            records(self.unsearched),
            self.hint
        ))
    }

    /// Prints what is left, after reading has ended with `outcome`.
    pub(super) fn finish(&mut self, outcome: Result<(), Stop>) -> Result<(), String> {
        match (outcome, self.flush()) {
            (Err(Stop::Failed(why)), _) | (_, Err(Stop::Failed(why))) => Err(why),
            _ => self.require_searched(),
        }
    }
}

/// A file or a pipe does not keep the exit code, and must not pass for complete, or for an empty topic.
pub(super) fn mark_incomplete(format: Option<Format>, why: &str) {
    if let Some(format) = format.filter(|_| !io::stdout().is_terminal()) {
        let mut screen = Screen::new();
        screen.room().extend(format.failure(why).bytes());
        _ = screen.flush();
    }
}
