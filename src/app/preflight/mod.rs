//! What a node needs of this machine, checked without changing anything. The start, `config check`,
//! `doctor` and `takeover` share it, so that they agree. Loading the configuration has already checked
//! JAAS and plug-in classes; `takeover::StoppedNode::plan` compares partitions with Kafka's metadata.

pub(crate) mod shell;

use std::{
    io,
    net::{IpAddr, TcpListener},
    path::{Path, PathBuf},
    sync::Arc,
};

use crate::{
    base::{
        TopicPartition,
        ports::{Clock as _, Fs},
    },
    config::{
        Layers, ServerConfig,
        kerberos::KerberosConfig,
        meta_properties::{META_PROPERTIES, METADATA_LOG},
    },
    os::{
        OsClock, OsFs,
        access::{self, Owner},
        process,
    },
    security::{
        kerberos::Keytab,
        tls::{Certificates, check_openssl},
    },
};

const LOCK: &str = ".lock";
const KEYTAB_BYTES_MAX: u64 = 1024 * 1024;

/// Whether a node runs on some directories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Use {
    Stopped,
    /// With its process id, if that is known.
    Running(Option<i32>),
}

impl Use {
    /// Must be called before this process locks the directories.
    pub(crate) fn of(config: &ServerConfig) -> Self {
        let holder =
            config.all_directories().iter().find_map(|dir| access::lock_holder(&dir.join(LOCK)));
        holder.map_or(Self::Stopped, Self::Running)
    }
}

/// The user whom the node runs as: the one who created its files. The directory itself may be a mount
/// point that root owns.
pub(crate) fn owner(dir: &Path) -> Option<Owner> {
    Owner::of([dir.join(META_PROPERTIES), dir.join(LOCK), dir.to_owned()])
}

/// Runs `work` on a thread with the node's user, if this process is root.
pub(crate) fn as_owner<T: Send>(
    config: &ServerConfig,
    work: impl FnOnce() -> T + Send,
) -> Result<T, String> {
    let owner = owner(&config.metadata_log_dir);
    let switched = || owner.map_or(Ok(()), Owner::impersonate).map(|()| work());
    let done = std::thread::scope(|scope| scope.spawn(switched).join());
    done.unwrap_or_else(|panic| std::panic::resume_unwind(panic)).map_err(|e| cannot_switch(&e))
}

pub(crate) fn cannot_switch(error: &io::Error) -> String {
    format!("cannot switch to the owner of the log directories: {error}. Run this as that user")
}

/// The problems that end a start before it has opened a directory or a socket, one line each.
pub(crate) fn files(config: &ServerConfig) -> Vec<String> {
    let mut out: Vec<String> = config.not_built_yet().iter().map(ToString::to_string).collect();
    out.extend(Certificates::open(config, Arc::new(OsFs)).err().map(|e| e.to_string()));
    let mut tokens = config.listeners.iter().filter_map(|l| l.sasl.as_ref()?.tokens.as_ref());
    if tokens.any(|opts| opts.keys.is_some()) {
        out.extend(check_openssl().err());
    }
    let kerberos = config.listeners.iter().filter_map(|l| l.sasl.as_ref()?.kerberos.as_ref());
    out.extend(kerberos.filter_map(|opts| keytab(opts, &OsFs).err()));
    out.dedup();
    out
}

/// Every problem of a start that is still to come. `dynamic` are the layers with the configs that the
/// cluster's metadata has for this node, if those are known.
pub(crate) fn ahead(config: &ServerConfig, state: Use, dynamic: Option<&Layers>) -> Vec<String> {
    let for_owner = || {
        let mut out = files(config);
        if let (Some(layers), Ok(certificates)) =
            (dynamic, Certificates::open(config, Arc::new(OsFs)))
        {
            let now = u64::try_from(OsClock::new().now().wall_ms / 1000).unwrap_or(0);
            let refused = certificates.check(layers, now).err();
            out.extend(
                refused.map(|why| format!("a dynamic broker config cannot be applied: {why}")),
            );
        }
        out.extend(log_file(config));
        out.extend(config.all_directories().iter().filter_map(|dir| directory(dir)));
        out
    };
    let mut out = as_owner(config, for_owner).unwrap_or_else(|e| vec![e]);
    let listeners =
        config.listeners.iter().map(|l| (&*l.endpoint.name, &l.endpoint.host, l.endpoint.port));
    let http = config.http_listener.iter().map(|(host, port)| ("HTTP", host, *port));
    let registry = crate::config::registry::address(config);
    let http = http.chain(registry.iter().map(|(host, port)| ("REGISTRY", host, *port)));
    out.extend(
        listeners.chain(http).filter_map(|(name, host, port)| listener(name, host, port, state)),
    );
    out.extend(own_voter(config));
    out
}

/// This node's entry in `controller.quorum.voters`, if nothing will listen there. Another port than the
/// listener's can be right behind NAT or a proxy, so only a free loopback port counts.
fn own_voter(config: &ServerConfig) -> Option<String> {
    let voter = config.voters.iter().find(|voter| voter.id == config.node_id)?;
    let (host, port) = (voter.host.as_str(), voter.port);
    let is_loopback =
        host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    let is_bound = config.listeners.iter().any(|l| l.endpoint.port == port);
    (is_loopback && !is_bound && TcpListener::bind((host, port)).is_ok()).then(|| {
        format!(
            "controller.quorum.voters lists this node at {host}:{port}, where it has no listener: \
             use the port of its controller listener"
        )
    })
}

/// Reads the keytab of a listener.
pub(crate) fn keytab(opts: &KerberosConfig, fs: &dyn Fs) -> Result<Keytab, String> {
    let content = fs.read(Path::new(&opts.keytab), KEYTAB_BYTES_MAX).map_err(|e| e.to_string());
    let keytab = content.and_then(|content| Keytab::parse(&content));
    let checked = keytab.and_then(|keytab| keytab.check(&opts.principal).map(|()| keytab));
    checked.map_err(|why| format!("keytab {}: {why}", opts.keytab))
}

fn log_file(config: &ServerConfig) -> Option<String> {
    let file = Path::new(config.logging.file.as_ref()?);
    // The start creates the file and its directories.
    let is_missing =
        |found: &io::Result<()>| found.as_ref().is_err_and(|e| e.kind() == io::ErrorKind::NotFound);
    let error =
        file.ancestors().map(access::check_writable).find(|found| !is_missing(found))?.err();
    error.map(|e| format!("vltava.log.file={} cannot be written: {e}", file.display()))
}

/// The first file of a log directory that this user may not write.
fn directory(dir: &Path) -> Option<String> {
    let is_log = |name: &str| name == METADATA_LOG || TopicPartition::from_dir_name(name).is_some();
    let inside = |path: PathBuf| {
        // If it cannot be listed, the check of the directory itself says why.
        let files = OsFs.read_dir(&path).unwrap_or_default();
        // Kafka makes its metadata snapshots read-only, and a takeover only reads or renames them.
        let files = files.iter().filter(|file| !file.name.contains(".checkpoint"));
        let files: Vec<_> = files.map(|file| path.join(&file.name)).collect();
        std::iter::once(path).chain(files)
    };
    let logs =
        OsFs.read_dir(dir).unwrap_or_default().into_iter().filter(|e| e.is_dir && is_log(&e.name));
    let mut paths = [dir.to_owned(), dir.join(LOCK)]
        .into_iter()
        .chain(logs.flat_map(|e| inside(dir.join(e.name))));
    paths.find_map(|path| {
        let error =
            access::check_writable(&path).err().filter(|e| e.kind() != io::ErrorKind::NotFound)?;
        if error.kind() == io::ErrorKind::ReadOnlyFilesystem {
            let path = path.display();
            return Some(format!(
                "{path} is on a read-only file system: check dmesg, and remount it"
            ));
        }

        let user = access::user();
        Some(format!(
            "user {user} cannot read and write {0}: {error}. Run as the user of the node, or fix \
             owner and mode: chown -R {user} {1} && chmod -R u+rwX {1}",
            path.display(),
            shell::quoted(&dir.to_string_lossy())
        ))
    })
}

fn listener(name: &str, host: &str, port: u16, state: Use) -> Option<String> {
    let host = if host.is_empty() { "0.0.0.0" } else { host };
    let error = TcpListener::bind((host, port)).err()?;
    match error.kind() {
        io::ErrorKind::AddrInUse => {
            let holder = process::listener_on(port);
            let is_foreign = match state {
                Use::Stopped => true,
                Use::Running(node) => {
                    node.zip(holder.as_ref()).is_some_and(|(node, (pid, _))| node != *pid)
                }
            };
            let by =
                holder.map(|(pid, name)| format!(" by process {pid} ({name})")).unwrap_or_default();
            is_foreign.then(|| {
                format!(
                    "listener {name}: {host}:{port} is in use{by}: stop that process, or choose \
                     another port"
                )
            })
        }
        // The service may have a capability that this shell lacks.
        io::ErrorKind::PermissionDenied => None,
        _ => Some(format!(
            "listener {name}: cannot bind {host}:{port}: {error}. Use an address of this machine"
        )),
    }
}
