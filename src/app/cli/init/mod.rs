//! `kafka-storage init --secure`: all that a cluster needs in which everything is under TLS and everyone
//! has a name. An authority with a certificate for each node, their `server.properties`, an administrator
//! who logs in by SCRAM, and files for clients. Kafka has no such command.

mod authority;
mod texts;

use std::path::{Path, PathBuf};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use clap::Args;

use self::{authority::Authority, texts::Cluster};
use super::storage;
use crate::{
    base::ports::{Entropy as _, Fs as _, OpenMode},
    config::endpoint::parse_host_port,
    os::{OsEntropy, OsFs, limits, process},
    tools::server_file,
};

#[derive(Debug, Args)]
pub(super) struct Init {
    /// Enable TLS and require authentication on all listeners.
    #[arg(long, required = true)]
    secure: bool,
    /// Comma-separated hosts of the nodes. By default a single local node, ready to start.
    #[arg(long, value_name = "HOSTS", value_delimiter = ',')]
    hosts: Vec<String>,
    /// Output directory; must be new or empty.
    #[arg(long, value_name = "DIRECTORY", default_value = "vltava-secure")]
    output: PathBuf,
    /// Configuration directory on each host.
    #[arg(long, value_name = "DIRECTORY", default_value = "/etc/vltava", requires = "hosts")]
    config_dir: PathBuf,
    /// Data directory on each host.
    #[arg(long, value_name = "DIRECTORY", default_value = "/var/lib/vltava", requires = "hosts")]
    data_dir: PathBuf,
    /// Client port. The next two ports are the inter-broker port and the controller port.
    #[arg(long, value_name = "PORT", default_value_t = 9092)]
    port: u16,
}

/// Writes everything; what to do with each file.
///
/// # Errors
/// One line.
pub(super) fn run(a: &Init) -> Result<String, String> {
    process::keep_files_private();
    let describe = |e: std::io::Error| format!("{}: {e}", a.output.display());
    if OsFs.read_dir(&a.output).is_ok_and(|found| !found.is_empty()) {
        let output = a.output.display();
        return Err(format!("{output} already exists and is not empty: nothing was written"));
    }
    if a.port > u16::MAX - 2 {
        return Err(format!("--port {}: the next two ports are also required", a.port));
    }
    check_hosts(&a.hosts)?;
    OsFs.create_dir_all(&a.output).map_err(describe)?;
    let output = OsFs.canonical(&a.output).map_err(describe)?;
    let mut random = [0; 18];
    OsEntropy.fill(&mut random);
    let alone = a.hosts.is_empty();
    let cluster = Cluster {
        id: OsEntropy.uuid().to_string(),
        hosts: if alone { vec!["localhost".to_owned()] } else { a.hosts.clone() },
        config_dir: if alone { output.clone() } else { a.config_dir.clone() },
        data_dir: if alone { output.join("data") } else { a.data_dir.clone() },
        port: a.port,
        password: URL_SAFE_NO_PAD.encode(random),
    };
    write(&cluster, &output, alone)?;
    if alone {
        let (config, _) = server_file::load(&output.join("server.properties"), Vec::new())?;
        let user = format!("--add-scram={}", cluster.administrator());
        storage::format_for(&config, &cluster.id, &[user])?;
    }
    let steps = cluster.steps(&output, alone);
    put(&output.join("README.txt"), &steps)?;
    Ok(steps)
}

fn check_hosts(hosts: &[String]) -> Result<(), String> {
    for (at, host) in hosts.iter().enumerate() {
        let named = parse_host_port(&format!("{host}:1")).is_ok_and(|(name, _)| name == *host);
        if host.is_empty() || !named {
            return Err(format!("--hosts: \"{host}\" is not a valid host name"));
        }
        // An IPv6 address has at least two.
        if host.matches(':').count() == 1 {
            return Err(format!("--hosts: \"{host}\" must not have a port: use --port"));
        }
        if hosts[..at].iter().any(|other| other.eq_ignore_ascii_case(host)) {
            return Err(format!("--hosts: \"{host}\" is listed twice: each node needs its own"));
        }
    }
    Ok(())
}

fn write(cluster: &Cluster, output: &Path, alone: bool) -> Result<(), String> {
    let authority = Authority::new(&cluster.id)?;
    put(&output.join("ca.pem"), &authority.certificate)?;
    put(&output.join("ca-key.pem"), &authority.key)?;
    put(&output.join("admin.properties"), &cluster.client("admin", &authority.certificate))?;
    put(&output.join("client.properties"), &cluster.client("USER", &authority.certificate))?;
    for (node, host) in cluster.hosts.iter().enumerate() {
        let own = if alone { output.to_path_buf() } else { output.join(host) };
        OsFs.create_dir_all(&own).map_err(|e| format!("{}: {e}", own.display()))?;
        let mut names = vec![host.clone()];
        if alone {
            names.extend(["127.0.0.1".to_owned(), "::1".to_owned(), limits::host_name()]);
        }
        put(&own.join("node.pem"), &authority.sign(host, names)?)?;
        put(&own.join("server.properties"), &cluster.server(node))?;
        if !alone {
            put(&own.join("ca.pem"), &authority.certificate)?;
            put(&own.join("administrator"), &cluster.administrator())?;
        }
    }
    Ok(())
}

fn put(path: &Path, text: &str) -> Result<(), String> {
    let file = OsFs.open(path, OpenMode::Truncate);
    let written = file.and_then(|file| file.write_all_at(&[text.as_bytes()], 0));
    written.map_err(|e| format!("{}: {e}", path.display()))
}

#[cfg(test)]
mod tests {
    #[test]
    fn hosts_are_distinct_and_have_no_port() {
        let check = |hosts: [&str; 2]| super::check_hosts(&hosts.map(str::to_owned));
        assert_eq!(check(["a", "10.0.0.1"]), Ok(()));
        assert!(check(["a", "A"]).unwrap_err().contains("twice"));
        assert!(check(["a", "b:9092"]).unwrap_err().contains("--port"));
    }
}
