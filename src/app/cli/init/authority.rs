//! An authority of a cluster's own, which signs the certificates of its nodes.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, date_time_ymd,
};

use super::texts::NODES;
use crate::{
    base::{civil::Civil, ports::Clock as _},
    os::OsClock,
};

/// So many years certificates hold.
const YEARS: i64 = 10;

/// Who signs.
pub(super) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// Its certificate, as PEM text.
    pub(super) certificate: String,
    /// Its private key, likewise.
    pub(super) key: String,
}

impl Authority {
    /// One for the cluster of this id.
    pub(super) fn new(cluster_id: &str) -> Result<Self, String> {
        let mut params = params(&format!("Authority of {cluster_id}"), "authority", Vec::new())?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate().map_err(describe_error)?;
        let certificate = params.self_signed(&key).map_err(describe_error)?;
        let (certificate, text) =
            (pem("CERTIFICATE", certificate.der()), pem("PRIVATE KEY", &key.serialize_der()));
        Ok(Self { issuer: Issuer::new(params, key), certificate, key: text })
    }

    /// A key and its certificate, as PEM text, for the node at `host`, which has these `names`.
    pub(super) fn sign(&self, host: &str, names: Vec<String>) -> Result<String, String> {
        let mut params = params(host, NODES, names)?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        // Nodes are clients of each other, too.
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate().map_err(describe_error)?;
        let signed = params.signed_by(&key, &self.issuer).map_err(describe_error)?;
        Ok(pem("PRIVATE KEY", &key.serialize_der()) + &pem("CERTIFICATE", signed.der()))
    }
}

fn describe_error(e: rcgen::Error) -> String {
    format!("cannot create a certificate: {e}")
}

fn params(name: &str, unit: &str, hosts: Vec<String>) -> Result<CertificateParams, String> {
    let mut params = CertificateParams::new(hosts).map_err(describe_error)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.distinguished_name.push(DnType::OrganizationalUnitName, unit);
    let now = Civil::from_unix_ms(OsClock::new().now().wall_ms);
    // Every year has that day.
    let day = now.day.clamp(1, 28);
    let year = |year: i64| i32::try_from(year).unwrap_or(2000);
    // Clocks differ.
    params.not_before = date_time_ymd(year(now.year - 1), now.month, day);
    params.not_after = date_time_ymd(year(now.year + YEARS), now.month, day);
    Ok(params)
}

fn pem(label: &str, der: &[u8]) -> String {
    let signs = STANDARD.encode(der);
    let lines = signs.as_bytes().chunks(64).map(|line| String::from_utf8_lossy(line) + "\n");
    format!("-----BEGIN {label}-----\n{}-----END {label}-----\n", lines.collect::<String>())
}
