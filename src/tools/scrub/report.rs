//! The result of a scrub, online or offline.

use std::{fmt::Write as _, process::ExitCode};

use serde::Serialize;
use serde_json::{Value, json};

use crate::client::partial::Gap;
use crate::output;

/// How much was read, on a running broker or in a directory of a stopped one.
#[derive(Debug, Serialize)]
pub struct Scanned {
    /// Of an online scrub.
    pub broker: Option<i32>,
    /// Of an offline scrub.
    pub directory: Option<String>,
    /// The number of replicas.
    pub replicas: u64,
    /// Their size.
    pub bytes: u64,
}

/// Offsets that a replica cannot read.
#[derive(Debug, Serialize)]
pub struct CorruptOffsets {
    /// Of an online scrub.
    pub broker: Option<i32>,
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The first of them.
    pub from: i64,
    /// The offset after the last.
    pub to: i64,
}

/// One entry for each line of output.
#[derive(Debug, Default)]
pub struct Report {
    /// What was checked.
    pub checked: Vec<String>,
    /// What was corrupt and no longer is.
    pub repaired: Vec<String>,
    /// What is still corrupt, and the fix.
    pub corrupt: Vec<(String, String)>,
    /// What should have been checked and was not.
    pub unchecked: Vec<String>,
    /// What such a scrub never checks.
    pub notes: Vec<String>,
    /// The figures of `checked`, for JSON.
    pub scanned: Vec<Scanned>,
    /// The ranges among `corrupt`, for JSON.
    pub corrupt_offsets: Vec<CorruptOffsets>,
}

impl Report {
    /// Prints the report. Succeeds only if everything was checked and is intact.
    pub fn print(&self) -> ExitCode {
        let corrupt =
            self.corrupt.iter().map(|(what, fix)| format!("{what}\n  fix: {fix}")).collect();
        let mut out = String::new();
        for (label, lines) in [
            ("Checked", &self.checked),
            ("Repaired", &self.repaired),
            ("Note", &self.notes),
            ("CORRUPT", &corrupt),
            ("NOT CHECKED", &self.unchecked),
        ] {
            for line in lines {
                _ = writeln!(out, "{label}: {line}");
            }
        }
        output::warn(self.unchecked.iter().cloned().map(Gap::Other));

        let (result, code) = match (self.corrupt.is_empty(), self.unchecked.is_empty()) {
            (true, true) => ("intact", ExitCode::SUCCESS),
            (true, false) => ("incomplete", ExitCode::FAILURE),
            (false, _) => ("corrupt", ExitCode::FAILURE),
        };
        _ = output::report(&format!("{out}Result: {result}\n"), || self.to_json(result));
        code
    }

    fn to_json(&self, result: &str) -> Value {
        let corrupt = self.corrupt.iter().map(|(what, fix)| json!({ "message": what, "fix": fix }));
        json!({
            "result": result,
            "scanned": self.scanned,
            "corruptOffsets": self.corrupt_offsets,
            "corrupt": corrupt.collect::<Value>(),
            "repaired": self.repaired,
            "unchecked": self.unchecked,
            "notes": self.notes,
        })
    }
}
