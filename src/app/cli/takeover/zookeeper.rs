//! The connection to the ZooKeeper of a cluster of Apache Kafka, authenticated as its brokers are: reads
//! the znodes, and claims the cluster so that its brokers cannot elect a controller any more.

use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use tokio::{net::TcpListener, runtime::Runtime};
use zookeeper_client::{Acls, Client, CreateMode, Error, SaslOptions, SessionState};

use crate::{
    config::{ServerConfig, jaas, load::java, tls::Tls},
    net::Steps,
    os::{OsFs, access},
    quorum::{Dial as _, TlsDial},
    security::tls,
    takeover::{
        brokers::{self, CONTROLLER},
        single::{Broker, CLAIM, Verdict},
        zookeeper::{CONSUMERS, ROOTS, Znode, Znodes},
    },
    tools::args::{environment, read_lossy, read_text},
};

const CONTROLLER_EPOCH: &str = "/controller_epoch";
const TIMEOUT: Duration = Duration::from_secs(10);
const DEFAULT_PORT: u16 = 2181;
/// Requests in flight.
const AT_ONCE: usize = 64;
const FILE_BYTES_MAX: u64 = 1 << 20;
const CREDENTIALS: &str = "Provide the brokers' credentials: KAFKA_OPTS with the JAAS file that \
    has their Client section (DIGEST-MD5; Kerberos is not supported), the zookeeper.ssl.* keys, \
    or --zookeeper-digest FILE";

/// A session.
pub(super) struct Zookeeper {
    client: Client,
    address: String,
    runtime: Runtime,
}

type Keys = BTreeMap<String, String>;

/// The ACLs that a broker gives its znodes.
fn acls(keys: &Keys) -> Acls<'static> {
    let is_set =
        keys.get("zookeeper.set.acl").is_some_and(|v| v.trim().eq_ignore_ascii_case("true"));
    if is_set { Acls::creator_all() } else { Acls::anyone_all() }
}

/// TLS as the brokers' keys or the JVM's properties configure it, if they do.
fn tls_client(keys: &Keys, jvm: &BTreeMap<&str, &str>) -> Result<Option<Arc<tls::Client>>, String> {
    let either = |key: &str, property: &str| {
        let own = keys.get_key_value(key).map(|(key, value)| (key.as_str(), value.as_str()));
        let found = own.or_else(|| jvm.get_key_value(property).map(|(key, value)| (*key, *value)));
        found.map(|(key, value)| (key.to_owned(), value.to_owned()))
    };
    let is_true = |(_, value): &(String, String)| value.trim().eq_ignore_ascii_case("true");
    if !either("zookeeper.ssl.client.enable", "zookeeper.client.secure")
        .is_some_and(|set| is_true(&set))
    {
        return Ok(None);
    }
    for kind in ["crl", "ocsp"] {
        if let Some((key, _)) =
            either(&format!("zookeeper.ssl.{kind}.enable"), &format!("zookeeper.ssl.{kind}"))
                .filter(is_true)
        {
            return Err(format!(
                "{key}=true: revocation checks are not supported. Remove it for the takeover"
            ));
        }
    }
    let skips_host = jvm.get("zookeeper.ssl.hostnameVerification") == Some(&"false");
    let given = |key: &str| {
        let property = format!("zookeeper.{key}")
            .replace("keystore", "keyStore")
            .replace("truststore", "trustStore");
        let is_off = skips_host && key == "ssl.endpoint.identification.algorithm";
        either(&format!("zookeeper.{key}"), &property)
            .or_else(|| is_off.then(|| (property, String::new())))
    };
    let tls = Tls::of(&given).map_err(|(key, rule)| format!("{key}: {rule}"))?;
    Ok(Some(Arc::new(tls::Client::open(&tls, &OsFs).map_err(|e| e.to_string())?)))
}

/// User and password in the brokers' JAAS section for ZooKeeper, if it has them.
fn sasl_login(
    keys: &Keys,
    environment: &[(String, String)],
) -> Result<Option<(String, String)>, String> {
    let jvm = java::properties_in(environment);
    let file = keys
        .get("vltava.jaas.file")
        .map(String::as_str)
        .or_else(|| jvm.get("java.security.auth.login.config").copied());
    let Some(file) = file.filter(|_| jvm.get("zookeeper.sasl.client") != Some(&"false")) else {
        return Ok(None);
    };
    let text = read_lossy(Path::new(file), FILE_BYTES_MAX)?;
    let sections =
        jaas::expand_properties(&text, environment).and_then(|text| jaas::parse_sections(&text));
    let sections = sections.map_err(|e| format!("{file}: {e}"))?;
    let modules = sections.get(jvm.get("zookeeper.sasl.clientconfig").copied().unwrap_or("Client"));
    Ok(modules.into_iter().flatten().find_map(|module| {
        let option = |name: &str| Some(module.options.get(name)?.expose().to_owned());
        option("username").zip(option("password"))
    }))
}

/// Relays this process's connections to `server` over TLS, and returns the address for them. The crate's own
/// TLS reads only PEM, and rejects certificates that Java accepts.
async fn relay(
    server: String,
    tls: Arc<tls::Client>,
    failure: Arc<OnceLock<String>>,
) -> std::io::Result<String> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let local = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((mut socket, peer)) = listener.accept().await {
            // Another local process must not borrow the client certificate.
            let (SocketAddr::V4(peer), SocketAddr::V4(local)) = (peer, local) else { continue };
            if !access::is_own_connection(peer, local) {
                continue;
            }
            let (dialing, server, failure) = (
                TlsDial(Arc::clone(&tls)).dial(server.clone(), Steps::default()),
                server.clone(),
                Arc::clone(&failure),
            );
            tokio::spawn(async move {
                let relayed = async {
                    socket.set_nodelay(true)?;
                    tokio::io::copy_bidirectional(&mut socket, &mut dialing.await?).await
                };
                if let Err(e) = relayed.await {
                    _ = failure.set(format!("TLS to {server}: {e}"));
                }
            });
        }
    });
    Ok(local.to_string())
}

impl Zookeeper {
    /// Connects to `address`, the value of `zookeeper.connect`. `keys` are those of a broker's file, and
    /// the file `digest` has `user:password`.
    pub(super) fn connect(
        address: &str,
        keys: &Keys,
        digest: Option<&Path>,
    ) -> Result<Self, String> {
        let environment = environment();
        let tls = tls_client(keys, &java::properties_in(&environment))?;
        // Kafka 2.3 comes with ZooKeeper 3.4, and nothing newer is needed.
        let mut connector = Client::connector()
            .with_server_version(3, 4, 0)
            .with_session_timeout(TIMEOUT)
            .with_fail_eagerly();
        if let Some(file) = digest {
            connector =
                connector.with_auth("digest", read_text(file, FILE_BYTES_MAX)?.trim().as_bytes());
        } else if let Some((user, password)) = sasl_login(keys, &environment)? {
            connector = connector.with_sasl(SaslOptions::digest_md5(user, password));
        }
        let (hosts, chroot) = address
            .trim()
            .split_at(address.trim().find('/').unwrap_or_else(|| address.trim().len()));
        let failure = Arc::new(OnceLock::new());
        let connecting = async {
            let mut servers = Vec::new();
            for host in hosts.split(',').map(str::trim).filter(|host| !host.is_empty()) {
                let has_port = host.rsplit_once(':').is_some_and(|(_, port)| !port.ends_with(']'));
                let server =
                    if has_port { host.to_owned() } else { format!("{host}:{DEFAULT_PORT}") };
                servers.push(match &tls {
                    Some(tls) => relay(server, Arc::clone(tls), Arc::clone(&failure))
                        .await
                        .map_err(|e| e.to_string())?,
                    None => server,
                });
            }
            let cluster = format!("{}{}", servers.join(","), chroot.trim_end_matches('/'));
            connector.connect(&cluster).await.map_err(|e| match e {
                Error::AuthFailed => format!("authentication failed. {CREDENTIALS}"),
                e => format!(
                    "{e}. Check that ZooKeeper is running there, and whether it requires TLS \
                     (zookeeper.ssl.client.enable)"
                ),
            })
        };
        // Its own thread keeps the session alive while the directories are read.
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.map_err(|e| e.to_string())?;
        let client = runtime.block_on(connecting);
        let client = client
            .map_err(|e| format!("ZooKeeper at {address}: {}", failure.get().unwrap_or(&e)))?;
        Ok(Self { client, address: address.to_owned(), runtime })
    }

    fn failed(&self, action: &str, path: &str, error: &Error) -> String {
        let fix = if *error == Error::NoAuth { format!(". {CREDENTIALS}") } else { String::new() };
        format!("ZooKeeper at {}: cannot {action} {path}: {error}{fix}", self.address)
    }

    /// Reads the trees that hold metadata.
    pub(super) fn read(&self) -> Result<Znodes, String> {
        self.read_trees(&ROOTS)
    }

    fn read_trees(&self, roots: &[&str]) -> Result<Znodes, String> {
        self.runtime.block_on(async {
            // The server may be a follower that is behind.
            self.client.sync("/").await.map_err(|e| self.failed("sync", "/", &e))?;
            let mut all = Znodes::new();
            let mut level: Vec<_> = roots.iter().map(|root| (*root).to_owned()).collect();
            while !level.is_empty() {
                let reads = stream::iter(std::mem::take(&mut level)).map(|path| self.znode(path));
                let found: Vec<_> = reads.buffer_unordered(AT_ONCE).try_collect().await?;
                for (path, znode, children) in found.into_iter().flatten() {
                    level.extend(children.iter().map(|name| format!("{path}/{name}")));
                    all.insert(path, znode);
                }
            }
            Ok(all)
        })
    }

    /// A znode with the names of its children; `None` if it does not exist.
    async fn znode(&self, path: String) -> Result<Option<(String, Znode, Vec<String>)>, String> {
        let read = async {
            let (data, stat) = self.client.get_data(&path).await?;
            let is_group = path != CONSUMERS && path.starts_with(CONSUMERS);
            let has_children = stat.num_children > 0 && !is_group;
            let children =
                if has_children { self.client.list_children(&path).await? } else { Vec::new() };
            Ok((Znode { data, version: stat.version, created: stat.czxid }, children))
        };
        match read.await {
            Ok((znode, children)) => Ok(Some((path, znode, children))),
            Err(Error::NoNode) => Ok(None),
            Err(e) => Err(self.failed("read", &path, &e)),
        }
    }

    /// As [`Zookeeper::connect`], but creates a missing chroot path, as a broker's first start does.
    pub(super) fn connect_as_broker(address: &str, keys: &Keys) -> Result<Self, String> {
        let (hosts, chroot) = address.split_at(address.find('/').unwrap_or(address.len()));
        let mut session = Self::connect(hosts, keys, None)?;
        session.address = address.to_owned();
        let chroot = chroot.trim_end_matches('/');
        if !chroot.is_empty() {
            let options = CreateMode::Persistent.with_acls(acls(keys));
            let created = session.runtime.block_on(session.client.mkdir(chroot, &options));
            created.map_err(|e| session.failed("create", chroot, &e))?;
            let invalid = |_| format!("zookeeper.connect={address}: {chroot} is not a valid path");
            session.client = session.client.chroot(chroot).map_err(invalid)?;
        }
        Ok(session)
    }

    /// Claims this ZooKeeper for `broker` if it is free, or updates the claim of this session.
    pub(super) fn claim_alone(&self, broker: &Broker, keys: &Keys) -> Result<Verdict, String> {
        let failed = |e: Error| self.failed("write", CLAIM, &e);
        let claim = broker.claim();
        if self.holds_controller()? {
            let written = self.client.set_data(CLAIM, claim.as_bytes(), None);
            return self.runtime.block_on(written).map(|_| Verdict::Free).map_err(failed);
        }
        loop {
            let znodes = self.read_trees(&[&ROOTS[..], &[CLAIM]].concat())?;
            let verdict = broker.judge(&znodes);
            if verdict != Verdict::Free {
                return Ok(verdict);
            }
            let mode = |mode: CreateMode| mode.with_acls(acls(keys));
            let mut writer = self.client.new_multi_writer();
            match znodes.get(CLAIM) {
                Some(old) => writer.add_set_data(CLAIM, claim.as_bytes(), Some(old.version)),
                None => writer.add_create(CLAIM, claim.as_bytes(), &mode(CreateMode::Persistent)),
            }
            .map_err(failed)?;
            let controller = broker.controller();
            writer
                .add_create(CONTROLLER, controller.as_bytes(), &mode(CreateMode::Ephemeral))
                .map_err(failed)?;
            match self.runtime.block_on(writer.commit()).map_err(Error::from) {
                Ok(_) => return Ok(Verdict::Free),
                // Another broker wrote first.
                Err(Error::NodeExists | Error::BadVersion) => {}
                Err(e) => return Err(failed(e)),
            }
        }
    }

    fn holds_controller(&self) -> Result<bool, String> {
        let stat = self.runtime.block_on(self.client.check_stat(CONTROLLER));
        let stat = stat.map_err(|e| self.failed("read", CONTROLLER, &e))?;
        Ok(stat.is_some_and(|stat| stat.ephemeral_owner == self.client.session_id().0))
    }

    /// Whether the session is connected, so that its ephemeral znode exists.
    pub(super) fn is_connected(&self) -> bool {
        self.client.state() == SessionState::SyncConnected
    }

    /// Lets a replacement of this broker start without waiting for the session to expire.
    pub(super) fn release(&self) {
        if self.holds_controller() == Ok(true) {
            _ = self.runtime.block_on(self.client.delete(CONTROLLER, None));
        }
    }

    /// Checks that [`Zookeeper::claim`] will be permitted, and changes nothing: ZooKeeper checks the ACL
    /// of a write before its version, and no znode has this one.
    pub(super) fn check_claim(&self) -> Result<(), String> {
        match self.runtime.block_on(self.client.set_data(CONTROLLER_EPOCH, b"", Some(-2))) {
            Ok(_) | Err(Error::BadVersion) => Ok(()),
            Err(e) => Err(self.failed("write", CONTROLLER_EPOCH, &e)),
        }
    }

    /// Claims the cluster for the quorum of `config` by a persistent controller znode, as Kafka's own
    /// migration does (`KafkaZkClient.tryRegisterKRaftControllerAsActiveController`). An earlier claim stays.
    pub(super) fn claim(&self, config: &ServerConfig) -> Result<(), String> {
        let client = &self.client;
        let failed = |e: Error| self.failed("create", CONTROLLER, &e);
        self.runtime.block_on(async {
            let (epoch, stat) = client.get_data(CONTROLLER_EPOCH).await.map_err(failed)?;
            let epoch = String::from_utf8_lossy(&epoch).trim().parse::<i32>();
            let next =
                epoch.map_err(|e| format!("znode {CONTROLLER_EPOCH}: {e}"))?.saturating_add(1);
            let (acls, _) = client.get_acl(CONTROLLER_EPOCH).await.map_err(failed)?;
            let options = CreateMode::Persistent.with_acls(Acls::new(&acls));
            let mut writer = client.new_multi_writer();
            writer
                .add_set_data(CONTROLLER_EPOCH, next.to_string().as_bytes(), Some(stat.version))
                .map_err(failed)?;
            writer
                .add_create(CONTROLLER, brokers::claim(config, next).as_bytes(), &options)
                .map_err(failed)?;
            let Err(error) = writer.commit().await else { return Ok(()) };
            match client.check_stat(CONTROLLER).await.map_err(failed)? {
                Some(stat) if stat.ephemeral_owner == 0 => Ok(()),
                Some(_) => Err(format!(
                    "ZooKeeper at {} has an active controller: stop all brokers first",
                    self.address
                )),
                None => Err(failed(error.into())),
            }
        })
    }
}
