//! The certificates of a node, which follow their files and settings while it runs. New ones are taken
//! only if the others in the cluster would believe them (`SslFactory`); until then the old ones stay. Uses
//! `server`, `client`, `store`.
//!
//! A changed truststore is loaded even if the new keystore is rejected, provided that it still
//! trusts the certificate that the node presents to other nodes. The keystore is then tried again.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

use rustls::Connection;

use super::{
    Certificate, Client, CrlHealth, Server, TlsError, explain, policy::Purpose,
    revocation::Revocations, store,
};
use crate::{
    base::ports::Fs,
    config::{
        Layers, SecurityProtocol, ServerConfig,
        endpoint::listener_prefix,
        http::{HTTPS, Https},
        registry,
        tls::{ClientAuth, CrlFile, Place, Tls},
    },
};

/// What a node shows and believes, by listener.
#[derive(Debug)]
pub struct Certificates {
    loaded: BTreeMap<String, ListenerTls>,
    fs: Arc<dyn Fs>,
}

/// TLS as it is set for one listener, here or at others.
#[derive(Debug)]
struct ListenerTls {
    protocol: SecurityProtocol,
    /// If it is the HTTP listener.
    https: Option<Https>,
    /// If it is a listener of this node.
    server: Option<Arc<Server>>,
    /// If this node connects to such listeners of others.
    client: Option<Arc<Client>>,
    /// If server or client checks certificates against CRLs.
    crls: Option<Arc<Revocations>>,
    /// The settings and files that were looked at last, whether they were taken or not.
    seen: Mutex<Seen>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Seen {
    tls: Tls,
    files: Vec<store::Stamp>,
    /// When their certificate becomes valid, if they were rejected before that.
    retry_at: Option<u64>,
}

/// What became of new certificates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Renewal {
    /// Connections that begin now have them.
    Taken(Option<Certificate>),
    /// The old ones stay.
    Rejected(String),
}

impl Certificates {
    /// Reads all that `config` names.
    ///
    /// # Errors
    /// What is wrong with one of them: the node cannot start.
    pub fn open(config: &ServerConfig, fs: Arc<dyn Fs>) -> Result<Self, TlsError> {
        let mut loaded = BTreeMap::new();
        let crl = |listener: &str| CrlFile::of_listener(listener, &config.layers);
        let bound = config.listeners.iter().filter_map(|l| Some((&l.endpoint, l.tls.as_ref()?)));
        for (at, tls) in bound {
            let dials = at.name == config.inter_broker_listener && config.roles.broker;
            let dials = dials || config.controller_listener_names.first() == Some(&at.name);
            let own =
                ListenerTls::open(&at.name, at.protocol, (true, dials), tls, crl(&at.name), &*fs)?;
            loaded.insert(at.name.clone(), own);
        }
        if let (Some(name), Some(tls)) =
            (config.controller_listener_names.first(), &config.controller_tls)
            && !loaded.contains_key(name)
        {
            let theirs = ListenerTls::open(
                name,
                config.controller_protocol,
                (false, true),
                tls,
                crl(name),
                &*fs,
            )?;
            loaded.insert(name.clone(), theirs);
        }
        let of_registry = registry::as_http(config).and_then(|own| own.https());
        for (name, https) in [(HTTPS, config.https()), (registry::TLS_NAME, of_registry)] {
            let Some(https) = https else { continue };
            let tls =
                https.tls(&config.layers).map_err(|(key, why)| TlsError::Settings { key, why })?;
            let crl = crl(https.trusts_like());
            let own =
                ListenerTls::open(HTTPS, SecurityProtocol::Ssl, (true, false), &tls, crl, &*fs)?;
            own.server.iter().for_each(|server| server.set_provisional(config.roles.broker));
            loaded.insert(name.to_owned(), ListenerTls { https: Some(https), ..own });
        }
        for tls in config.console_stores() {
            // Only a check: the console's clients read the files themselves.
            Client::open(&tls, &*fs)?;
        }
        let in_use: Vec<_> = loaded.values().filter_map(|h| Some(h.crls.as_ref()?.key())).collect();
        if let Some(file) = CrlFile::all(&config.layers).find(|f| !in_use.contains(&&*f.key)) {
            let why = "applies to no listener on which this node verifies certificates, so nothing \
                       would be revoked: set ssl.client.auth for an SSL or SASL_SSL listener, or \
                       remove it";
            return Err(TlsError::Settings { key: file.key, why: why.to_owned() });
        }
        Ok(Self { loaded, fs })
    }

    /// Whether TLS is spoken nowhere.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.loaded.is_empty()
    }

    /// How TLS is spoken at this node's listener of that name, if it is.
    #[must_use]
    pub fn server(&self, listener: &str) -> Option<Arc<Server>> {
        self.loaded.get(listener)?.server.clone()
    }

    /// How this node speaks TLS at such a listener of others, if it does.
    #[must_use]
    pub fn client(&self, listener: &str) -> Option<Arc<Client>> {
        self.loaded.get(listener)?.client.clone()
    }

    /// The certificates that this node's listeners show.
    pub fn shown(&self) -> impl Iterator<Item = (&str, Arc<Certificate>)> {
        let own =
            |(name, loaded): (_, &ListenerTls)| Some((name, loaded.server.as_ref()?.certificate()));
        self.loaded.iter().map(|(name, loaded)| (name.as_str(), loaded)).filter_map(own)
    }

    /// Loads the dynamic truststores, before a broker accepts clients. The static ones may trust a
    /// CA that an operator has removed since.
    ///
    /// # Errors
    /// One cannot be loaded: the broker must not start.
    pub fn load_dynamic_trust(&self, layers: &Layers, now: u64) -> Result<(), String> {
        for (name, loaded) in &self.loaded {
            loaded.load_dynamic_trust(name, layers, &*self.fs, now).map_err(|why| {
                format!(
                    "failed to load the truststore that a dynamic config sets for listener \
                     {name}: {why}. Restore its file and password: the truststore of the \
                     configuration file may admit other clients"
                )
            })?;
            loaded.server.iter().for_each(|server| server.set_provisional(false));
        }
        Ok(())
    }

    /// Takes what changed since the last call: files, or what `layers` say. `now` is in seconds since
    /// the Unix epoch. What became of it, by listener.
    pub fn renew(&self, layers: &Layers, now: u64) -> Vec<(String, Renewal)> {
        let renewed = |(name, loaded): (&String, &ListenerTls)| {
            loaded.refresh_crls(name, layers, &*self.fs, now);
            let renewal = match loaded.renew(name, layers, &*self.fs, now) {
                Ok(false) => return None,
                Ok(true) => {
                    Renewal::Taken(loaded.server.as_ref().map(|s| (*s.certificate()).clone()))
                }
                Err(why) => Renewal::Rejected(why),
            };
            Some((name.clone(), renewal))
        };
        self.loaded.iter().filter_map(renewed).collect()
    }

    /// Whether what `layers` say could be taken.
    ///
    /// # Errors
    /// Why not.
    pub fn check(&self, layers: &Layers, now: u64) -> Result<(), String> {
        self.loaded.iter().try_for_each(|(name, loaded)| {
            let tls = loaded.settings(name, layers, &*self.fs)?;
            let seen = loaded.seen().tls.clone();
            if seen == tls {
                return Ok(());
            }
            loaded.successor(name, &tls, &*self.fs, now).map(|_| ()).or_else(|why| {
                // A keystore file that is rejected already does not block a new truststore.
                let is_trust_only = Tls { trusted: tls.trusted.clone(), ..seen } == tls;
                let is_valid = is_trust_only && loaded.with_truststore(&tls, &*self.fs).is_ok();
                if is_valid { Ok(()) } else { Err(why) }
            })
        })
    }

    /// The state of the CRLs of each listener that has some.
    pub fn crl_health(&self) -> impl Iterator<Item = (&str, CrlHealth)> {
        let loaded = self.loaded.iter();
        loaded.filter_map(|(name, loaded)| Some((name.as_str(), loaded.crls.as_ref()?.health())))
    }

    /// Whether the keystore of a listener is a file, and not PEM text from a config or a Secret.
    #[must_use]
    pub fn has_keystore_file(&self, listener: &str) -> bool {
        let Some(loaded) = self.loaded.get(listener) else { return false };
        loaded.seen().tls.own.as_ref().is_some_and(|store| matches!(store.place, Place::File(_)))
    }
}

impl ListenerTls {
    fn open(
        name: &str,
        protocol: SecurityProtocol,
        (serves, dials): (bool, bool),
        tls: &Tls,
        crl: Option<CrlFile>,
        fs: &dyn Fs,
    ) -> Result<Self, TlsError> {
        let crl = crl.filter(|_| dials || tls.client_auth != ClientAuth::None);
        let crls = crl.map(|file| Revocations::open(file, tls, fs)).transpose()?.map(Arc::new);
        let seen = Seen { tls: tls.clone(), files: store::stamps(tls, fs), retry_at: None };
        let server = serves.then(|| Server::open_with(name, protocol, tls, crls.as_ref(), fs));
        let server = server.transpose()?;
        let client = dials.then(|| Client::open_with(tls, crls.as_ref(), fs)).transpose()?;
        if let (Some(server), Some(client)) = (&server, &client) {
            agree(server, client).map_err(|why| TlsError::Settings {
                key: format!("{}ssl.truststore.location", listener_prefix(name)),
                why: format!(
                    "nodes connect to each other on listener {name} and would not trust this \
                     node's certificate: {why}"
                ),
            })?;
        }
        let (server, client) = (server.map(Arc::new), client.map(Arc::new));
        Ok(Self { protocol, https: None, server, client, crls, seen: Mutex::new(seen) })
    }

    fn seen(&self) -> std::sync::MutexGuard<'_, Seen> {
        // No holder leaves a change half done.
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn unresolved(&self, name: &str, layers: &Layers) -> Result<Tls, String> {
        let tls = match &self.https {
            Some(https) => https.tls(layers),
            None => Tls::of_listener(name, self.protocol, layers),
        };
        tls.map_err(|(key, rule)| format!("{key}: {rule}"))
    }

    fn settings(&self, name: &str, layers: &Layers, fs: &dyn Fs) -> Result<Tls, String> {
        resolve(self.unresolved(name, layers)?, layers, fs)
    }

    /// The settings without the keystore, whose config provider may fail.
    fn trust(&self, name: &str, layers: &Layers, fs: &dyn Fs) -> Result<Tls, String> {
        resolve(Tls { own: None, ..self.unresolved(name, layers)? }, layers, fs)
    }

    fn refresh_crls(&self, name: &str, layers: &Layers, fs: &dyn Fs, now: u64) {
        let Some(crls) = &self.crls else { return };
        let tls = self.trust(name, layers, fs).unwrap_or_else(|_| self.seen().tls.clone());
        let trusted = self.server.as_ref().and_then(|server| server.trusted());
        let trusted = trusted.or_else(|| self.client.as_ref().map(|client| client.trusted()));
        crls.refresh(name, &tls, trusted.as_ref().map_or(&[], |trusted| trusted.cas()), fs, now);
    }

    fn load_dynamic_trust(
        &self,
        name: &str,
        layers: &Layers,
        fs: &dyn Fs,
        now: u64,
    ) -> Result<(), String> {
        let tls = self.unresolved(name, layers)?;
        let verifies = self.client.is_some() || tls.client_auth != ClientAuth::None;
        if !verifies || tls.trusted == self.seen().tls.trusted {
            return Ok(());
        }
        let trust = self.trust(name, layers, fs)?;
        self.refresh_crls(name, layers, fs, now);
        // After a rotation of the CA the static certificate is not trusted, so both change at once.
        self.adopt(self.with_truststore(&trust, fs).or_else(|_| {
            let both = self.reopen(name, &self.settings(name, layers, fs)?, fs)?;
            match &both {
                (Some(server), Some(client)) => agree(server, client).map(|()| both),
                _ => Ok(both),
            }
        })?);
        Ok(())
    }

    fn reopen(
        &self,
        name: &str,
        tls: &Tls,
        fs: &dyn Fs,
    ) -> Result<(Option<Server>, Option<Client>), String> {
        let (crls, fail) =
            (self.crls.as_ref(), |e: TlsError| format!("{e}{}", placeholder_hint(tls)));
        let server =
            self.server.as_ref().map(|_| Server::open_with(name, self.protocol, tls, crls, fs));
        let client = self.client.as_ref().map(|_| Client::open_with(tls, crls, fs));
        Ok((server.transpose().map_err(fail)?, client.transpose().map_err(fail)?))
    }

    fn renew(&self, name: &str, layers: &Layers, fs: &dyn Fs, now: u64) -> Result<bool, String> {
        match self.settings(name, layers, fs) {
            Ok(tls) => self.reload(name, tls, fs, now),
            Err(why) => {
                // A keystore whose secret is missing must not keep a removed CA trusted either.
                let own = self.seen().tls.own.clone();
                self.reload(name, Tls { own, ..self.trust(name, layers, fs)? }, fs, now)?;
                Err(why)
            }
        }
    }

    fn reload(&self, name: &str, tls: Tls, fs: &dyn Fs, now: u64) -> Result<bool, String> {
        let files = store::stamps(&tls, fs);
        let has_new_truststore = {
            let mut seen = self.seen();
            if seen.tls == tls && seen.files == files && seen.retry_at.is_none_or(|at| now < at) {
                return Ok(false);
            }
            let is_file = tls.trusted.as_ref().is_some_and(|s| matches!(s.place, Place::File(_)));
            let is_new =
                seen.tls.trusted != tls.trusted || (is_file && seen.files.last() != files.last());
            *seen = Seen { tls: tls.clone(), files, retry_at: None };
            is_new
        };
        let mut next = self.successor(name, &tls, fs, now);
        // A rejected keystore must not keep a removed CA trusted, and may only lack the new CA.
        if next.is_err()
            && has_new_truststore
            && let Ok(alone) = self.with_truststore(&tls, fs)
        {
            self.adopt(alone);
            next = self
                .successor(name, &tls, fs, now)
                .map_err(|why| format!("{why} (the truststore was reloaded)"));
        }
        self.adopt(next.inspect_err(|_| {
            let from = own_certificate(&tls, fs).map(|certificate| certificate.from);
            self.seen().retry_at = from.filter(|from| *from > now);
        })?);
        Ok(true)
    }

    fn adopt(&self, (server, client): (Option<Server>, Option<Client>)) {
        if let (Some(old), Some(new)) = (&self.server, server) {
            old.become_like(&new);
        }
        if let (Some(old), Some(new)) = (&self.client, client) {
            old.become_like(&new);
        }
    }

    /// Server and client with their present certificates and the truststore of `tls`.
    fn with_truststore(
        &self,
        tls: &Tls,
        fs: &dyn Fs,
    ) -> Result<(Option<Server>, Option<Client>), String> {
        let fail = |e: TlsError| e.to_string();
        // A server that requests no certificates would not read it.
        store::trusted(tls.trusted.as_ref(), fs).map_err(fail)?;
        let server = self.server.as_ref().map(|old| old.with_truststore(self.protocol, tls, fs));
        let server = server.transpose().map_err(fail)?;
        let client = self.client.as_ref().map(|old| old.with_truststore(tls, fs));
        let client = client.transpose().map_err(fail)?;
        if let (Some(server), Some(client)) = (&server, &client) {
            agree(server, client)?;
        }
        Ok((server, client))
    }

    /// What would take the place of server and client.
    fn successor(
        &self,
        name: &str,
        tls: &Tls,
        fs: &dyn Fs,
        now: u64,
    ) -> Result<(Option<Server>, Option<Client>), String> {
        let (server, client) = self.reopen(name, tls, fs)?;
        if let Some(new) = own_certificate(tls, fs).filter(|new| new.from > now) {
            return Err(format!(
                "the new certificate is not valid for another {} s: check the clocks of this node \
                 and of the CA; a replaced file is loaded when it becomes valid",
                new.from - now
            ));
        }
        if let (Some(old), Some(new)) = (&self.server, &server) {
            may_follow(&old.certificate(), &new.certificate(), tls, now)?;
        }
        // Others still have the old ones, or have the new ones already.
        if let (Some(new), Some(dials)) = (&server, &client)
            && let (Some(old), Some(dialled)) = (&self.server, &self.client)
        {
            let mut pairs = vec![(new, dials)];
            // An old certificate that is revoked or has expired connects to nobody anyway.
            if agree(old, dialled).is_ok() {
                pairs.extend([(new, &**dialled), (&**old, dials)]);
            }
            for (server, client) in pairs {
                agree(server, client).map_err(|why| {
                    format!(
                        "nodes with the old and the new certificates could not connect to each \
                         other: {why}"
                    )
                })?;
            }
        }
        Ok((server, client))
    }
}

/// As in Kafka, a placeholder without a value stays as it is, and then fails as a password or as PEM.
fn placeholder_hint(tls: &Tls) -> &'static str {
    let mut secrets = tls.own.iter().chain(&tls.trusted).flat_map(|store| {
        let text = if let Place::Text(text) = &store.place { Some(text) } else { None };
        text.into_iter().chain(&store.password).chain(&store.key_password)
    });
    if secrets.any(|secret| secret.expose().contains("${")) {
        " (no config provider resolved a placeholder: check its path, its key and allowed.paths)"
    } else {
        ""
    }
}

fn resolve(tls: Tls, layers: &Layers, fs: &dyn Fs) -> Result<Tls, String> {
    tls.resolve_secrets(layers, fs).map_err(|(key, rule)| format!("{key}: {rule}"))
}

/// The keystore's certificate. `None` also if it cannot be read, which opening it reports.
fn own_certificate(tls: &Tls, fs: &dyn Fs) -> Option<Certificate> {
    let identities = store::identities(tls.own.as_ref()?, fs, Purpose::Server);
    Some(identities.ok()?.certificate().clone())
}

/// Whether `new` may stand for what `old` stood for.
fn may_follow(old: &Certificate, new: &Certificate, tls: &Tls, now: u64) -> Result<(), String> {
    if new.until <= now {
        return Err("the new certificate has already expired".to_owned());
    }
    if new.subject != old.subject && !tls.allows_other_owner {
        return Err(format!(
            "the new certificate's subject \"{}\" differs from the old one, \"{}\"; set \
             ssl.allow.dn.changes=true to allow this",
            new.subject, old.subject
        ));
    }
    let lost: Vec<&str> = old.names.difference(&new.names).map(String::as_str).collect();
    if !lost.is_empty() && !tls.allows_other_names {
        return Err(format!(
            "the new certificate lacks subject alternative names of the old one: {}; set \
             ssl.allow.san.changes=true to allow this",
            lost.join(", ")
        ));
    }
    Ok(())
}

/// Has both shake hands in memory.
fn agree(server: &Server, client: &Client) -> Result<(), String> {
    let describe = |e: rustls::Error| explain(&e);
    let mut client = Connection::from(client.begin_without_host().map_err(describe)?);
    let mut server = Connection::from(server.begin().map_err(describe)?);
    while client.is_handshaking() || server.is_handshaking() {
        let sent = pass(&mut client, &mut server)? + pass(&mut server, &mut client)?;
        if sent == 0 {
            return Err("the handshake stalled".to_owned());
        }
    }
    // The server may refuse the client's certificate only now.
    pass(&mut client, &mut server).map(|_| ())
}

/// Hands over what `from` has to say; how many bytes.
fn pass(from: &mut Connection, to: &mut Connection) -> Result<usize, String> {
    let mut logged = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut logged).map_err(|e| e.to_string())?;
    }
    let mut rest = &logged[..];
    while !rest.is_empty() {
        to.read_tls(&mut rest).map_err(|e| e.to_string())?;
        to.process_new_packets().map_err(|e| explain(&e))?;
    }
    Ok(logged.len())
}
