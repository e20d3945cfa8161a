//! Finds the cluster in a directory or creates one: ports, files, checks and formatting.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    panic::resume_unwind,
    path::{Path, PathBuf},
    sync::Arc,
    thread,
};

use vltava_client::files::host_sources;

use super::{
    Arguments, HOST, NODES_MAX,
    cluster::Cluster,
    directory::Directory,
    faults::{Faults, proxy},
    layout::{self, Layout, MECHANISM, SUPER_USER, USER_INFO},
    listeners::{self, Address, Split},
    node::{self, Node},
    ports::{DEFAULT_PORT, Ports},
    relay::{self, RegistryRelay},
};
use crate::{
    base::ports::{Entropy as _, Fs as _},
    cli::{start_check, storage},
    config::{ServerConfig, Sources, load::Origin, registry},
    os::{OsEntropy, OsFs, access},
    preflight::{self, Use},
    tools::{args, output::note, server_file::CONFIG_BYTES_MAX},
};

/// What a directory has, or is to get.
struct Files {
    is_new: bool,
    /// The `server.properties` of each node.
    texts: Vec<String>,
    /// The super user's, if the cluster is secure.
    password: Option<String>,
}

/// The cluster in `directory`, ready to be started. Nothing is written if a port is taken or a config
/// is invalid.
pub(super) fn cluster(arguments: &Arguments, directory: Directory) -> Result<Cluster, String> {
    let dir = directory.path();
    let mut ports = Ports::default();
    let files = match read_files(dir)? {
        Some(files) => files,
        None => plan_files(arguments, dir, &mut ports)?,
    };

    let mut overrides = match files.password {
        Some(_) => layout::secure_overrides(&arguments.config)?,
        None => arguments.config.clone(),
    };
    let advertised = listeners::take_advertised(&mut overrides, files.texts.len())?;
    if arguments.control {
        overrides.extend(layout::fit_heartbeats(&arguments.config));
    }

    let mut nodes = Vec::new();
    let mut warnings = BTreeSet::new();
    for (id, text) in (1..).zip(&files.texts) {
        let file = layout::server_file(dir, id);
        let config = load(arguments, &overrides, &file, text, &mut warnings)?;
        nodes.push(Node::new(id.into(), file, config, overrides.clone()));
    }
    // Otherwise only the log would say that a key is ignored.
    warnings.iter().for_each(|warning| note(&format!("note: {warning}")));

    check_internal_topics(arguments, &nodes)?;
    if !files.is_new {
        check_existing(arguments, dir, &files, &nodes)?;
        // The preflight names the process that has taken one.
        nodes.iter().flat_map(Node::ports).for_each(|port| _ = ports.reserve(port));
    }
    let (registry_url, registry_relay) = add_registry(arguments, &mut nodes, &mut ports)?;

    let faults = arguments.faults.then(Arc::default);
    if faults.is_some() || advertised.is_some() {
        let mut advertised = advertised.into_iter().flatten();
        for (node, text) in nodes.iter_mut().zip(&files.texts) {
            let split = split_listener(node, advertised.next(), faults.clone(), &mut ports)?;
            node.overrides.extend(split.overrides(&node.config, files.password.is_some())?);
            node.config = load(arguments, &node.overrides, &node.file, text, &mut BTreeSet::new())?;
        }
    }

    if files.is_new {
        write_files(dir, &files)?;
    }
    for node in &nodes {
        check_can_start(node, dir)?;
    }
    let known = nodes
        .iter()
        .find_map(|node| start_check::ensemble(&node.config).cluster_id().map(str::to_owned));
    let id = known.unwrap_or_else(|| OsEntropy.uuid().to_string());
    format_all(&nodes, &id, files.password.as_deref())?;

    Ok(Cluster {
        id,
        nodes,
        registry_url,
        registry_relay,
        faults,
        password: files.password,
        users: Vec::new(),
        warnings: warnings.into_iter().collect(),
        is_controlled: arguments.control,
        directory,
        _ports: ports,
    })
}

fn exists(path: &Path) -> bool {
    matches!(OsFs.stat(path), Ok(Some(_)))
}

fn read_files(dir: &Path) -> Result<Option<Files>, String> {
    let paths = (1..=NODES_MAX).map(|id| layout::server_file(dir, id));
    let texts: Vec<_> = paths
        .take_while(|path| exists(path))
        .map(|path| args::read_lossy(&path, CONFIG_BYTES_MAX))
        .collect::<Result<_, _>>()?;

    // What is left of a cluster must not be taken for a new one, which could be open to all.
    let mut later = (1..=NODES_MAX).skip(texts.len()).map(|id| layout::server_file(dir, id));
    let has_data = |file: &Path| exists(&file.with_file_name("data").join("meta.properties"));
    if let Some(file) = later.find(|file| exists(file) || has_data(file)) {
        return Err(format!(
            "{} is missing, although {} exists: put it back, or use another --dir",
            dir.join(format!("node-{}", texts.len() + 1)).join("server.properties").display(),
            file.parent().unwrap_or(dir).display()
        ));
    }
    if texts.is_empty() {
        return Ok(None);
    }

    let is_secure = texts.iter().all(|text| layout::is_secure(text));
    let password = is_secure.then(|| read_password(&layout::admin_file(dir))).transpose()?;
    Ok(Some(Files { is_new: false, texts, password }))
}

fn read_password(admin_file: &Path) -> Result<String, String> {
    let properties = args::read_properties(admin_file)?;
    let user_info = properties.get(USER_INFO).and_then(|pair| pair.split_once(':'));
    user_info.map(|(_, password)| password.to_owned()).ok_or_else(|| {
        format!("{}: {USER_INFO} must be {SUPER_USER}:PASSWORD", admin_file.display())
    })
}

fn plan_files(arguments: &Arguments, dir: &Path, ports: &mut Ports) -> Result<Files, String> {
    let admin_file = layout::admin_file(dir);
    if let Some(secrets) = admin_file.parent().filter(|secrets| arguments.secure && exists(secrets))
    {
        return Err(format!(
            "{} exists, but a new secure cluster needs it for itself: use another --dir",
            secrets.display()
        ));
    }

    let first_port = match arguments.port {
        None if !arguments.control => Some(DEFAULT_PORT),
        given => given,
    };
    let count = arguments.nodes.unwrap_or(1);
    let ports = match arguments.ports.len() {
        0 => ports.for_nodes(count, first_port)?,
        given if given == usize::from(count) => ports.for_clients(&arguments.ports)?,
        given => {
            return Err(format!(
                "--ports has {given} port(s) for {count} node(s): give one for each"
            ));
        }
    };
    let password = arguments.secure.then(|| OsEntropy.uuid().to_string());

    let layout = Layout {
        dir,
        ports: &ports,
        password: password.as_deref(),
        is_for_tests: arguments.control,
        has_broker_zero: arguments.broker_zero,
    };
    Ok(Files { is_new: true, texts: layout.server_properties(), password })
}

fn write_files(dir: &Path, files: &Files) -> Result<(), String> {
    let write = |path: PathBuf, text: &str| {
        let parent = path.parent().unwrap_or(dir);
        let attempt = || -> io::Result<()> {
            OsFs.create_dir_all(parent)?;
            if files.password.is_some() {
                access::restrict_to_owner(parent)?;
            }
            OsFs.write_atomic(&path, text.as_bytes())
        };
        attempt().map_err(|e| format!("{}: {e}", path.display()))
    };

    if let Some(password) = &files.password {
        write(layout::admin_file(dir), &layout::admin_properties(password))?;
    }
    // The first node's file last: it says that the cluster is there.
    for (id, text) in (1..=NODES_MAX).zip(&files.texts).rev() {
        write(layout::server_file(dir, id), text)?;
    }
    Ok(())
}

/// Loads the configuration as the node will, and adds to `ignored` what it says of `--config`.
fn load(
    arguments: &Arguments,
    overrides: &[String],
    file: &Path,
    text: &str,
    ignored: &mut BTreeSet<String>,
) -> Result<ServerConfig, String> {
    let mut environment = args::environment();
    environment.retain(|(name, _)| !(arguments.control && node::is_setting(name)));
    let sources = Sources {
        path: &file.display().to_string(),
        text,
        environment,
        overrides: overrides.to_vec(),
        ..host_sources()
    };

    let by_option = |text: &str| text.replace("--override", "--config");
    let (config, warnings) =
        ServerConfig::load(&sources).map_err(|problems| by_option(&problems.to_string()))?;
    let own = warnings.iter().filter(|warning| warning.origin() == Some(&Origin::Argument));
    ignored.extend(own.map(|warning| by_option(&warning.to_string())));
    Ok(config)
}

/// Chooses the ports of a node behind a proxy, and starts ours if there are `faults`.
fn split_listener(
    node: &Node,
    advertised: Option<Address>,
    faults: Option<Arc<Faults>>,
    ports: &mut Ports,
) -> Result<Split, String> {
    let own = node.address.clone().ok_or("a proxy needs all nodes to be brokers")?;
    let mut client_port = own.port;
    if let Some(faults) = faults {
        client_port = ports.any()?;
        let bytes_max = node.config.net.request_max_bytes;
        relay::listen(own.port, move |client| {
            proxy::serve(client, client_port, bytes_max, Arc::clone(&faults))
        })?;
    }

    let advertised = match advertised {
        Some(Address { host, port: 0 }) => Address { host, ..own },
        given => given.unwrap_or(own),
    };
    Ok(Split { internal_port: ports.any()?, client_port, advertised })
}

/// A coordinator whose topic cannot be created only lets its clients time out.
fn check_internal_topics(arguments: &Arguments, nodes: &[Node]) -> Result<(), String> {
    let count = nodes.len();
    for (topic, user) in [
        ("offsets.topic", "group"),
        ("transaction.state.log", "transaction"),
        ("share.coordinator.state.topic", "share group"),
    ] {
        let key = format!("{topic}.replication.factor");
        let is_given = arguments.config.iter().any(|pair| pair.trim_start().starts_with(&key));
        let mut factors = nodes.iter().map(|node| node.config.layers.get::<usize>(&key));
        let excess = factors.find(|factor| *factor > count);

        if let Some(factor) = excess.filter(|_| arguments.control || is_given) {
            return Err(format!(
                "{key} is {factor}, so no {user} could work with {count} node(s): lower it, or \
                 pass --nodes {factor}"
            ));
        }
    }
    Ok(())
}

fn first_port(nodes: &[Node]) -> Option<u16> {
    Some(nodes.first()?.config.advertised_listeners.first()?.port)
}

fn check_existing(
    arguments: &Arguments,
    dir: &Path,
    files: &Files,
    nodes: &[Node],
) -> Result<(), String> {
    let count = nodes.len();
    let port = first_port(nodes).unwrap_or(0);
    if arguments.nodes.is_some_and(|wanted| usize::from(wanted) != count)
        || arguments.port.is_some_and(|wanted| wanted != port)
    {
        return Err(format!(
            "{} has a cluster of {count} nodes on port {port}: omit --nodes and --port, or use \
             another --dir",
            dir.display()
        ));
    }
    let has_port = |(node, port): (&Node, &u16)| *port == 0 || node.ports().next() == Some(*port);
    let has_ports =
        arguments.ports.len() == count && nodes.iter().zip(&arguments.ports).all(has_port);
    let has_zero = nodes.iter().any(|node| node.id() == 0);
    if !(arguments.ports.is_empty() || has_ports) || (arguments.broker_zero && !has_zero) {
        return Err(format!(
            "{} has a cluster with other ports or ids: omit --ports and --broker-zero, or use \
             another --dir",
            dir.display()
        ));
    }
    if arguments.secure && files.password.is_none() {
        return Err(format!(
            "{} has a cluster that was created without --secure: omit it, or use another --dir",
            dir.display()
        ));
    }
    nodes.iter().try_for_each(check_location)
}

/// The file holds absolute paths: in a copied or moved directory they name the original.
fn check_location(node: &Node) -> Result<(), String> {
    let home = node.file.parent();
    let suffix = Path::new(&format!("node-{}", node.number)).join("data");
    let real = |path: Option<&Path>| path.and_then(|path| path.canonicalize().ok());

    let mut dirs = node.config.log_dirs.iter();
    match dirs.find(|dir| dir.ends_with(&suffix) && real(dir.parent()) != real(home)) {
        Some(dir) => Err(format!(
            "{}: log.dirs is {}, not {}. The directory was copied or moved: correct log.dirs and \
             vltava.log.file in each node's server.properties",
            node.file.display(),
            dir.display(),
            node.file.with_file_name("data").display()
        )),
        None => Ok(()),
    }
}

/// Has every broker serve the registry, unless a file says otherwise, and returns its URL. The port
/// is not stored, so that a later run does not fail for it.
fn add_registry(
    arguments: &Arguments,
    nodes: &mut [Node],
    ports: &mut Ports,
) -> Result<(String, RegistryRelay), String> {
    let own = nodes.iter().find_map(|node| registry::address(&node.config));
    if let Some((host, port)) = own.filter(|_| arguments.registry_port.is_none()) {
        return Ok((format!("http://{host}:{port}"), RegistryRelay::default()));
    }

    let prefers_default = !arguments.control && first_port(nodes) == Some(DEFAULT_PORT);
    let port = ports.for_registry(arguments.registry_port, prefers_default)?;
    let url = format!("http://{HOST}:{port}");
    let listener = |port| format!("{}={HOST}:{port}", registry::LISTENER);
    if let [only] = nodes {
        only.overrides.push(listener(port));
        return Ok((url, RegistryRelay::default()));
    }

    let mut behind = BTreeMap::new();
    for node in nodes.iter_mut().filter(|node| node.config.roles.broker) {
        let own = ports.any()?;
        node.overrides.push(listener(own));
        behind.insert(node.number, own);
    }
    Ok((url, RegistryRelay::start(port, behind)?))
}

fn check_can_start(node: &Node, dir: &Path) -> Result<(), String> {
    if Use::of(&node.config) != Use::Stopped {
        return Err(format!("node {} of {} is already running", node.id(), dir.display()));
    }
    preflight::ahead(&node.config, Use::Stopped, None).into_iter().next().map_or(Ok(()), Err)
}

/// Side by side, as each waits for several syncs.
fn format_all(nodes: &[Node], cluster_id: &str, password: Option<&str>) -> Result<(), String> {
    thread::scope(|scope| {
        let spawn = |node| {
            thread::Builder::new().spawn_scoped(scope, move || format(node, cluster_id, password))
        };
        let threads: io::Result<Vec<_>> = nodes.iter().map(spawn).collect();

        let mut threads = threads.map_err(|e| format!("cannot start a thread: {e}"))?.into_iter();
        threads.try_for_each(|thread| thread.join().unwrap_or_else(|panic| resume_unwind(panic)))
    })
}

fn format(node: &Node, cluster_id: &str, password: Option<&str>) -> Result<(), String> {
    if start_check::ensemble(&node.config).unformatted().is_empty() {
        return Ok(());
    }

    let mut words = vec!["--ignore-formatted".to_owned()];
    if let Some(password) = password {
        words.push(format!("--add-scram={MECHANISM}=[name={SUPER_USER},password={password}]"));
    }
    storage::format_with_output(&node.config, cluster_id, &words, |_| ())
}
