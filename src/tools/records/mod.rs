//! `vltava produce` and `vltava consume`: records as the JSON Lines of the console's downloads.
//!
//! Kafka's console tools lose null values, headers and binary bytes in a pipe, and skip what they cannot
//! read. Here exit code 0 means that every selected record was printed, or every line acknowledged.
//!
//! * [`consume`] merges the partitions that [`source`] reads; [`printer`] searches and prints.
//! * [`produce`] sends what [`input`] reads, [`mod@line`] parses and [`encoder`] turns into bytes.

pub mod consume;
mod discovery;
mod encoder;
mod envelope;
mod input;
pub(crate) mod line;
mod printer;
pub mod produce;
mod source;

use std::{path::PathBuf, process::ExitCode};

use clap::Args;
use vltava_schema::STACK_BYTES;

use crate::{
    args, client::settings::Properties, data::process::runtime, output::fail,
    schemas::remote::Remote,
};

const REGISTRY_URL: &str = "schema.registry.url";
const NO_REGISTRY: &str = "no schema registry is known: pass --registry-url";

#[derive(Debug, Args)]
struct Connection {
    /// The Kafka servers to connect to, unless a profile names them.
    #[arg(long, value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,
    /// A file of client properties.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// A client property, which overrides the file.
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_pair)]
    command_property: Vec<(String, String)>,
    /// The schema registry [default: schema.registry.url of the profile or the properties].
    #[arg(long, value_name = "URL")]
    registry_url: Option<String>,
    /// How long a broker or a partition may be unavailable.
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=86_400))]
    timeout: u64,
}

fn parse_pair(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected a name, = and a value")?;
    Ok((name.to_owned(), value.to_owned()))
}

impl Connection {
    fn properties(&self) -> Result<Properties, String> {
        let file = self.command_config.as_deref().map(args::read_properties).transpose()?;
        let mut all = file.unwrap_or_default();
        all.extend(self.command_property.iter().cloned());
        all.extend(self.bootstrap_server.clone().map(|list| ("bootstrap.servers".into(), list)));

        let timeout_ms = self.timeout * 1000;
        for (key, ms) in [
            ("default.api.timeout.ms", timeout_ms),
            ("delivery.timeout.ms", timeout_ms),
            ("max.block.ms", timeout_ms),
            // Leaves time to switch from a frozen broker to the next leader.
            ("request.timeout.ms", (timeout_ms / 2).clamp(1000, 30_000)),
        ] {
            all.entry(key.to_owned()).or_insert_with(|| ms.to_string());
        }
        Ok(all)
    }

    fn registry(&self, properties: &Properties) -> Result<Option<Remote>, String> {
        let configured = properties.get(REGISTRY_URL);
        let Some(url) = self.registry_url.as_ref().or(configured) else { return Ok(None) };

        // The credentials of one registry do not go to another.
        let is_other =
            configured.is_some_and(|own| own.trim_end_matches('/') != url.trim_end_matches('/'));
        let typed = self.command_property.iter().cloned().collect();
        Remote::open(Some(url), if is_other { &typed } else { properties }).map(Some)
    }
}

/// Runs a command on a stack that has room for the deepest schema.
fn execute(command: impl AsyncFnOnce() -> Result<ExitCode, String> + Send + 'static) -> ExitCode {
    let work = move || runtime().map_err(|e| e.to_string())?.block_on(command());
    match std::thread::Builder::new()
        .stack_size(STACK_BYTES)
        .spawn(work)
        .map(|thread| thread.join())
    {
        Ok(Ok(result)) => result.unwrap_or_else(|why| fail(&why)),
        Ok(Err(panic)) => std::panic::resume_unwind(panic),
        Err(e) => fail(&format!("Failed to start a thread: {e}")),
    }
}

fn records(count: u64) -> String {
    format!("{count} record{}", if count == 1 { "" } else { "s" })
}
