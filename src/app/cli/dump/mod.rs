//! `kafka-dump-log`: prints the files of a log and of what belongs to it, and says where they are damaged
//! (`DumpLogSegments`). Reads files on this machine; a node may be using them.

mod data;
mod decode;
mod index;
mod metadata;

use std::{
    io,
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::Parser;
use serde_json::json;

use self::decode::{Decoder, Plain};
use crate::{
    base::ports::{Fs as _, OpenMode},
    config::meta_properties::METADATA_LOG,
    log::{dir::buffered, names},
    os::OsFs,
    tools::{
        args,
        output::{self, fail, note, print},
    },
};

/// Parse a log file and print its contents, for debugging a seemingly corrupt log segment.
#[derive(Debug, Parser)]
#[command(infer_long_args = true, arg = args::json_flag())]
pub(super) struct Arguments {
    /// REQUIRED: the data and index files, separated by commas.
    #[arg(long, value_name = "FILE,…", required = true, value_delimiter = ',')]
    files: Vec<PathBuf>,
    /// Print the record contents. Implied by any decoder option.
    #[arg(long)]
    print_data_log: bool,
    /// Print a line for each record, not only for each batch. Implied by --print-data-log.
    #[arg(long)]
    deep_iteration: bool,
    /// Verify an index against its log without printing it.
    #[arg(long)]
    verify_index_only: bool,
    /// Run only the index sanity check that the broker uses at startup to decide on a rebuild.
    #[arg(long)]
    index_sanity_check: bool,
    /// Maximum number of bytes to read from each log.
    #[arg(long, value_name = "BYTES")]
    max_bytes: Option<u64>,
    /// Ignored; accepted for compatibility with Kafka. Batches of any size are read.
    #[arg(long = "max-message-size", value_name = "BYTES", default_value_t = 5 * 1024 * 1024)]
    _max_message_size: u64,
    /// Decoder for values: StringDecoder, IntegerDecoder, LongDecoder, or DefaultDecoder
    /// (hexadecimal).
    #[arg(long, value_name = "CLASS", num_args = 0..=1, default_missing_value = "StringDecoder")]
    value_decoder_class: Option<String>,
    /// Decoder for keys.
    #[arg(long, value_name = "CLASS", num_args = 0..=1, default_missing_value = "StringDecoder")]
    key_decoder_class: Option<String>,
    /// Decode the records as __consumer_offsets data.
    // The alias was an unambiguous prefix before `--output`.
    #[arg(long, alias = "o")]
    offsets_decoder: bool,
    /// Decode the records as __transaction_state data.
    #[arg(long)]
    transaction_log_decoder: bool,
    /// Decode the records as __cluster_metadata data.
    #[arg(long)]
    cluster_metadata_decoder: bool,
    /// Decode the records as __share_group_state data.
    #[arg(long)]
    share_group_state_decoder: bool,
    /// Print record contents without their metadata. Skips control records.
    #[arg(long)]
    skip_record_metadata: bool,
}

/// What is printed, and how much of it.
#[derive(Debug)]
struct Options {
    print: bool,
    deep: bool,
    skip_record_metadata: bool,
    verify_only: bool,
    sanity_only: bool,
    max_bytes: Option<u64>,
}

impl Arguments {
    /// The decoder that counts, the first in Kafka's order; and whether one was named at all.
    fn decoder(&self) -> Result<(Decoder, bool), String> {
        let topics = [
            (self.offsets_decoder, Decoder::Coordinator("offsets")),
            (self.transaction_log_decoder, Decoder::Coordinator("transactions")),
            (self.cluster_metadata_decoder, Decoder::Metadata),
            (self.share_group_state_decoder, Decoder::Coordinator("share")),
        ];
        if let Some((_, decoder)) = topics.into_iter().find(|(wanted, _)| *wanted) {
            return Ok((decoder, true));
        }
        let plain =
            |class: &Option<String>| class.as_deref().map_or(Ok(Plain::Text), Plain::of_class);
        let named = self.key_decoder_class.is_some() || self.value_decoder_class.is_some();
        let (key, value) = (plain(&self.key_decoder_class)?, plain(&self.value_decoder_class)?);
        Ok((Decoder::Plain(key, value), named))
    }
}

/// Runs the tool.
pub(super) fn run(arguments: Arguments) -> ExitCode {
    let (decoder, named) = match arguments.decoder() {
        Ok(decoder) => decoder,
        Err(e) => return fail(&e),
    };
    let print_content = arguments.print_data_log || named;
    let options = Options {
        print: print_content,
        deep: arguments.deep_iteration || print_content,
        skip_record_metadata: arguments.skip_record_metadata,
        verify_only: arguments.verify_index_only,
        sanity_only: arguments.index_sanity_check,
        max_bytes: arguments.max_bytes,
    };
    // Mismatches are reported at the end, when all files were printed.
    let (mut mismatches, mut code) = (Vec::new(), ExitCode::SUCCESS);
    for path in &arguments.files {
        _ = output::report(
            &format!("Dumping {}\n", path.display()),
            || json!({ "type": "file", "path": path.to_string_lossy() }),
        );
        // Printed as plain text, metadata records would show their passwords.
        let decoder = if !named && is_metadata(path) { Decoder::Metadata } else { decoder };
        match dump(path, &options, decoder, &mut mismatches) {
            // Kafka's tool exits with 0 after it has reported corruption.
            Ok(false) if output::is_json() => code = ExitCode::FAILURE,
            Ok(_) => {}
            Err(e) => {
                mismatches.push(format!("{}: {e}", path.display()));
                code = ExitCode::FAILURE;
            }
        }
    }
    if !mismatches.is_empty() && arguments.files.iter().any(|path| may_lack_appends(path)) {
        mismatches.push(
            "The broker holds appends back, so a segment can end before its indexes. A clean stop \
             completes it; after a kill, so does `vltava scrub`"
                .to_owned(),
        );
    }
    for line in mismatches {
        note(&line);
    }
    code
}

fn may_lack_appends(path: &Path) -> bool {
    let path = std::path::absolute(path).unwrap_or_default();
    path.ancestors().nth(2).is_some_and(|dir| buffered::has_ring_file(&OsFs, dir))
}

fn is_metadata(path: &Path) -> bool {
    let in_log = |path: PathBuf| path.parent().is_some_and(|dir| dir.ends_with(METADATA_LOG));
    path.extension().is_some_and(|e| e == "checkpoint")
        || std::path::absolute(path).is_ok_and(in_log)
}

/// Prints one file; collects its mismatches. Returns false if it found corruption.
fn dump(
    path: &Path,
    options: &Options,
    decoder: Decoder,
    mismatches: &mut Vec<String>,
) -> io::Result<bool> {
    let earlier = mismatches.len();
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    match name.rsplit_once('.').map_or("", |(_, suffix)| suffix) {
        names::LOG | "checkpoint" => {
            let bad = |e| io::Error::new(io::ErrorKind::InvalidInput, e);
            _ = print(&data::title(&name).map_err(bad)?);
            let odd = data::dump(path, OsFs.open(path, OpenMode::Read)?, options, decoder)?;
            if !odd.gaps.is_empty() {
                mismatches.push(format!("Non-consecutive offsets in {}", path.display()));
            }
            let gap = |(last, next)| format!("  {last} is followed by {next}");
            mismatches.extend(odd.gaps.into_iter().map(gap));
            mismatches.extend(odd.damage.iter().map(|what| format!("{}: {what}", path.display())));
            // Compaction leaves gaps too.
            return Ok(odd.damage.is_empty());
        }
        names::INDEX => report_mismatches(path, index::dump_offsets(path, options)?, mismatches),
        names::TIME_INDEX => report_mismatches(path, index::dump_times(path, options)?, mismatches),
        names::TXN_INDEX => index::dump_transactions(path)?,
        names::SNAPSHOT => index::dump_producers(path)?,
        _ => {
            mismatches.push(format!("Ignoring unknown file {}", path.display()));
            return Ok(true);
        }
    }
    Ok(mismatches.len() == earlier)
}

/// In Kafka's words.
fn report_mismatches(path: &Path, found: index::Mismatches, mismatches: &mut Vec<String>) {
    let path = path.display();
    let mut section = |title: String, lines: Vec<String>| {
        if !lines.is_empty() {
            mismatches.push(title);
            mismatches.extend(lines);
        }
    };
    let offsets = found.offsets.iter().rev();
    let offsets = offsets.map(|(at, log)| format!("  Index offset: {at}, log offset: {log}"));
    section(format!("Mismatches in :{path}"), offsets.collect());
    let lines = |pairs: Vec<(i64, i64)>, what: &dyn Fn(i64, i64) -> String| {
        pairs.into_iter().map(|(a, b)| what(a, b)).collect()
    };
    section(
        format!("Found timestamp mismatch in :{path}"),
        lines(found.timestamps, &|a, b| format!("  Index timestamp: {a}, log timestamp: {b}")),
    );
    section(
        format!("Found out of order timestamp in :{path}"),
        lines(found.order, &|a, b| {
            format!("  Index timestamp: {a}, Previously indexed timestamp: {b}")
        }),
    );
    section(
        format!("The following indexed offsets are not found in :{path}"),
        lines(found.not_found, &|a, b| format!("Indexed offset: {a}, found log offset: {b}")),
    );
}
