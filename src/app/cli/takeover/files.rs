//! `takeover plan` for the file of a broker with ZooKeeper: writes the files of all nodes.

use std::path::{Path, PathBuf};

use super::{
    Plan as Arguments,
    node::{self, Node},
    zookeeper::Zookeeper,
};
use crate::{
    base::{NodeId, ports::Fs as _},
    cli::print,
    config::{
        Sources,
        load::properties,
        meta_properties::{META_PROPERTIES, MetaProperties},
        value::split_list,
    },
    os::{OsFs, access::Owner, limits},
    preflight::Use,
    takeover::{
        Weight, brokers,
        convert::{Keys, convert},
        swap,
    },
};

/// Whether these are the keys of a broker with ZooKeeper.
pub(super) fn lacks_roles(keys: &Keys) -> bool {
    !keys.contains_key("process.roles") && keys.contains_key("zookeeper.connect")
}

/// The id that the broker's directories have, which Kafka may have generated.
fn broker_id(keys: &Keys) -> Result<NodeId, String> {
    let dirs = keys
        .get("log.dirs")
        .or_else(|| keys.get("log.dir"))
        .map_or("/tmp/kafka-logs", String::as_str);
    for dir in split_list(dirs) {
        let path = Path::new(&dir).join(META_PROPERTIES);
        let failed = |e: String| format!("{}: {e}", path.display());
        let Some(bytes) = swap::meta_properties(&OsFs, &path).map_err(|e| failed(e.to_string()))?
        else {
            continue;
        };
        if let Some(id) = MetaProperties::parse(&properties::decode(bytes)).map_err(failed)?.node_id
        {
            return Ok(id);
        }
    }
    Err(format!(
        "no {META_PROPERTIES} found in {dirs}: run this on the broker's host, with its \
         configuration file"
    ))
}

/// Writes `text` with the owner and mode of the file that it comes from: it may hold passwords.
fn write(path: &Path, text: &str, owner: Option<Owner>) -> std::io::Result<()> {
    owner.map_or_else(crate::os::process::keep_files_private, Owner::adopt_mode);
    let dir = path.parent().unwrap_or(path);
    if OsFs.stat(dir)?.is_none() {
        OsFs.create_dir_all(dir)?;
        owner.map_or(Ok(()), |owner| owner.give(dir))?;
    }
    OsFs.write_atomic(path, text.as_bytes())?;
    owner.map_or(Ok(()), |owner| owner.give(path))
}

/// Writes the files and plans with this broker's. Returns its path, if it can go.
pub(super) fn plan(
    a: &Arguments,
    sources: &Sources<'_>,
    zookeeper: &Zookeeper,
) -> Result<Option<PathBuf>, String> {
    let old = node::keys(sources, false)?;
    let (own, znodes) = (broker_id(&old)?, zookeeper.read()?);
    let converted =
        convert(&old, (own, &limits::host_name()), &znodes, a.on.controllers.as_deref())?;
    let path_of =
        |id: NodeId| a.output.clone().unwrap_or_default().join(format!("server-{id}.properties"));
    let owner = Owner::of([PathBuf::from(sources.path)]);
    let mut notes = converted.notes;
    for (id, text) in converted.files.iter().filter(|_| a.output.is_some()) {
        let path = path_of(*id);
        let failed = |e: std::io::Error| format!("{}: {e}", path.display());
        // That broker may have written it from its own file.
        if *id != own && OsFs.stat(&path).map_err(failed)?.is_some() {
            _ = print(&format!("kept {}\n", path.display()));
            continue;
        }
        write(&path, text, owner).map_err(failed)?;
        _ = print(&format!("wrote {}\n", path.display()));
        if *id != own {
            notes.push(format!(
                "the file of broker {id} is derived from this one: check it there, or run this \
                 command there"
            ));
        }
    }
    let (path, text) =
        (path_of(own).display().to_string(), converted.files.get(&own).map_or("", String::as_str));
    let new = Sources { path: &path, text, container: None, ..sources.clone() };
    let mut node = Node::load(&new, Some(zookeeper))?;
    node.has_chosen_voters = a.on.controllers.is_some();
    // This broker may be down while the cluster runs.
    if node.state == Use::Stopped && !brokers::registered(&znodes)?.is_empty() {
        node.state = Use::Running(None);
    }
    let (_, mut plan) = node.plan(&[])?;
    for note in notes {
        plan.findings.add(Weight::Changes, note);
    }
    if a.output.is_none() {
        plan.findings.add(
            Weight::Refuses,
            "this file has no process.roles: add --output DIR to write a new file for every broker",
        );
    }
    Ok(super::show(&node, &plan).then(|| path_of(own)))
}
