//! Generated CA hierarchies with CRLs: every listener's verdict is that of `openssl verify
//! -crl_check_all`. `HIERARCHIES` sets their number, and `SEED` the first one's seed.
//!
//! The manual's two differences are given to OpenSSL as input: it checks no times, and it gets an
//! empty CRL for each certificate of the truststore, which needs none.

use std::{collections::BTreeMap, fs, path::Path, process::Command};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CrlDistributionPoint,
    CrlIssuingDistributionPoint, CrlScope, DnType, GeneralSubtree, IsCa, Issuer, KeyIdMethod,
    KeyPair, KeyUsagePurpose, NameConstraints, RevokedCertParams, date_time_ymd,
};

use super::{
    registry::Http,
    revocation::{Client, mutual, start},
};
use crate::harness::{
    Node,
    authority::{Authority, pem},
    cannot_run, eventually,
    ports::free_port,
};

/// Hierarchies in one node's truststore and CRL file.
const PER_NODE: usize = 40;
/// The distribution point that only trusted certificates name.
const TRUSTED: &str = "trusted";

struct Dice(u64);

impl Dice {
    /// SplitMix64.
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }

    fn percent(&mut self, chance: usize) -> bool {
        self.below(100) < chance
    }
}

/// One chain from a root to a client, as PEM text.
#[derive(Default)]
struct Hierarchy {
    seed: u64,
    trusted: String,
    untrusted: String,
    client: String,
    key: String,
    crls: String,
    /// For OpenSSL only.
    crls_for_trusted: String,
}

/// One CRL of a CA.
#[derive(Clone, Copy)]
struct Part {
    point: Option<&'static str>,
    scope: Option<CrlScope>,
}

/// The ways in which a CA divides its CRL.
const LAYOUTS: [&[Part]; 3] = [
    &[Part { point: None, scope: None }],
    &[Part { point: Some("1"), scope: None }, Part { point: Some("2"), scope: None }],
    &[
        Part { point: Some("1"), scope: Some(CrlScope::UserCertsOnly) },
        Part { point: Some("1"), scope: Some(CrlScope::CaCertsOnly) },
    ],
];

fn distribution_point(name: &str) -> CrlDistributionPoint {
    CrlDistributionPoint { uris: vec![format!("http://crl.invalid/{name}")] }
}

fn crl(issuer: &Issuer<'_, KeyPair>, part: Part, serials: &[u64], years: [i32; 2]) -> String {
    let [this_update, next_update] = years.map(|year| date_time_ymd(year, 1, 1));
    let revoke = |serial: &u64| RevokedCertParams {
        serial_number: (*serial).into(),
        revocation_time: this_update,
        reason_code: None,
        invalidity_date: None,
    };
    let params = CertificateRevocationListParams {
        this_update,
        next_update,
        crl_number: 1.into(),
        issuing_distribution_point: part.point.map(|name| CrlIssuingDistributionPoint {
            distribution_point: distribution_point(name),
            scope: part.scope,
        }),
        revoked_certs: serials.iter().map(revoke).collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    };
    pem("X509 CRL", params.signed_by(issuer).unwrap().der())
}

/// The CRLs of `ca` for the certificate `serial`. Some are missing, expired or forged.
fn crls(
    dice: &mut Dice,
    (ca, key): (&CertificateParams, &KeyPair),
    serial: u64,
    covers: impl Fn(Part) -> bool,
) -> String {
    let is_revoked = dice.percent(15);
    let mut out = String::new();
    for part in LAYOUTS[dice.below(LAYOUTS.len())] {
        if dice.percent(10) {
            continue;
        }
        let forger = dice.percent(4).then(|| KeyPair::generate().unwrap());
        let issuer = issuer(ca, forger.as_ref().unwrap_or(key));
        let serials = [99, if is_revoked && covers(*part) { serial } else { 98 }];
        let expiry = if dice.percent(15) { 2020 } else { 4000 };
        out += &crl(&issuer, *part, &serials, [2010, expiry]);
    }
    out
}

/// It signs CRLs whatever its certificate allows.
fn issuer(ca: &CertificateParams, key: &KeyPair) -> Issuer<'static, KeyPair> {
    let mut params = ca.clone();
    params.key_usages.clear();
    Issuer::new(params, KeyPair::try_from(key.serialize_der()).unwrap())
}

fn generate(seed: u64) -> Hierarchy {
    let dice = &mut Dice(seed);
    let cas = 1 + dice.below(4);
    // From the root down, and rarely with the client itself.
    let trusted = if dice.percent(5) { cas + 1 } else { 1 + dice.below(cas) };

    let mut out = Hierarchy { seed, ..Hierarchy::default() };
    let mut above: Option<(CertificateParams, KeyPair)> = None;
    for level in 0..=cas {
        let is_ca = level < cas;
        let serial = level as u64 + 1;
        let point = [None, Some("1"), Some("1"), Some("1"), Some("1"), Some("2")][dice.below(6)];
        let points = point.into_iter().chain((level < trusted).then_some(TRUSTED));

        let mut params = CertificateParams::default();
        params.serial_number = Some(serial.into());
        params.use_authority_key_identifier_extension = true;
        params.crl_distribution_points = points.map(distribution_point).collect();
        params.distinguished_name.push(DnType::CommonName, format!("client-{seed}"));
        if is_ca {
            // It looks like a host name that the constraints below exclude.
            params
                .distinguished_name
                .push(DnType::CommonName, format!("ca{level}.s{seed}.invalid"));
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
            // OpenSSL would demand it of a CA that has issued only trusted certificates, too.
            if level + 1 < trusted || level == 0 || !dice.percent(8) {
                params.key_usages.push(KeyUsagePurpose::CrlSign);
            }
            params.name_constraints = dice.percent(20).then(|| NameConstraints {
                permitted_subtrees: vec![GeneralSubtree::DnsName("example.com".to_owned())],
                excluded_subtrees: Vec::new(),
            });
        }

        let key = KeyPair::generate().unwrap();
        let certificate = match &above {
            None => params.self_signed(&key),
            Some((ca, ca_key)) => params.signed_by(&key, &issuer(ca, ca_key)),
        };
        let certificate = pem("CERTIFICATE", certificate.unwrap().der());
        if level < trusted {
            out.trusted += &certificate;
        } else if is_ca {
            out.untrusted.insert_str(0, &certificate);
        }
        if !is_ca {
            out.client = certificate;
            out.key = pem("PRIVATE KEY", &key.serialize_der());
        }

        if let Some((ca, ca_key)) = &above {
            let kind = if is_ca { CrlScope::CaCertsOnly } else { CrlScope::UserCertsOnly };
            let covers = |part: Part| {
                (part.point.is_none() || part.point == point)
                    && part.scope.is_none_or(|scope| scope == kind)
            };
            out.crls += &crls(dice, (ca, ca_key), serial, covers);
        }
        if is_ca {
            // It is the oldest, so OpenSSL prefers any other that is in scope.
            let part = Part { point: Some(TRUSTED), scope: None };
            out.crls_for_trusted += &crl(&issuer(&params, &key), part, &[], [2000, 4000]);
        }
        above = Some((params, key));
    }
    out
}

/// OpenSSL's reason for a rejection, or `OK`.
fn verify_with_openssl(dir: &Path, hierarchy: &Hierarchy) -> String {
    let Hierarchy { trusted, untrusted, client, crls, crls_for_trusted, .. } = hierarchy;
    let mut command = Command::new("openssl");
    command.current_dir(dir).args(["verify", "-crl_check_all", "-no_check_time"]);
    command.args(["-no-CApath", "-no-CAstore"]);
    for (option, content) in [
        ("CAfile", trusted.clone()),
        ("untrusted", format!("{client}{untrusted}")),
        ("CRLfile", format!("{crls}{crls_for_trusted}")),
    ] {
        fs::write(dir.join(option), content).unwrap();
        command.arg(format!("-{option}")).arg(option);
    }

    // It verifies the first certificate of the file.
    let ran = command.arg("untrusted").output().unwrap();
    if ran.status.success() {
        return "OK".to_owned();
    }
    let errors = String::from_utf8(ran.stderr).unwrap();
    let reason = errors.lines().find_map(|line| line.split_once("lookup: "));
    reason.unwrap_or_else(|| panic!("{errors}")).1.to_owned()
}

/// Whether the broker's listener, the controller's, the console and the registry admit `client`.
async fn verdicts(node: &Node, client: &Client, [console, registry]: [u16; 2]) -> [bool; 4] {
    let is_identified = async |port, path| {
        let Some(mut http) = Http::connect(port, Some(client.tls())).await else { return false };
        http.send(path, "").await.is_some_and(|(status, _)| status != 401)
    };
    [
        client.enter(node.http).await.is_ok(),
        client.enter(node.controller).await.is_ok(),
        is_identified(console, "GET /none").await,
        is_identified(registry, "GET /schemas/types").await,
    ]
}

#[tokio::test]
async fn every_listener_agrees_with_openssl() {
    if Command::new("openssl").arg("version").output().is_err() {
        return cannot_run("needs the program openssl");
    }
    let setting = |name, default| std::env::var(name).map_or(default, |n| n.parse().unwrap());
    let first: u64 = setting("SEED", 0);
    let seeds: Vec<_> = (first..first + setting("HIERARCHIES", PER_NODE as u64)).collect();

    let mut reasons = BTreeMap::<String, usize>::new();
    let mut differences = Vec::new();
    for seeds in seeds.chunks(PER_NODE) {
        let all: Vec<_> = seeds.iter().copied().map(generate).collect();
        let ca = Authority::new("nodes");
        let trusted = all.iter().fold(ca.pem.clone(), |text, one| text + &one.trusted);
        let crls = all.iter().fold(ca.crl(&[]), |text, one| text + &one.crls);

        let ports = [free_port(), free_port()];
        let settings = format!(
            "vltava.http.listener=https://127.0.0.1:{}\nvltava.http.page=true\n\
             vltava.registry.listener=https://127.0.0.1:{}\n",
            ports[0], ports[1]
        );
        let mut node = mutual(&ca, &trusted, &crls, &settings);
        fs::write(node.dir.join("nodes.pem"), &ca.pem).unwrap();
        start(&mut node);
        eventually("the node has started", || node.log().contains(" started"));

        for hierarchy in &all {
            let Hierarchy { seed, key, client, untrusted, .. } = hierarchy;
            let keystore = format!("{key}{client}{untrusted}");
            let client = Client::trusting(&node, "client.pem", &keystore, "nodes.pem");
            let ours = verdicts(&node, &client, ports).await;
            let theirs = verify_with_openssl(&node.dir, hierarchy);
            if ours != [theirs == "OK"; 4] {
                differences.push(format!("SEED={seed}: {ours:?}, but OpenSSL says {theirs}"));
            }
            *reasons.entry(theirs).or_default() += 1;
        }
    }

    println!("{reasons:?}");
    assert!(differences.is_empty(), "{differences:#?}");
    for reason in ["OK", "certificate revoked", "different CRL scope"] {
        assert!(seeds.len() < PER_NODE || reasons.contains_key(reason), "{reasons:?}");
    }
}
