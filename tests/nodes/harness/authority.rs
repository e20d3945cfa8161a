//! An authority that signs certificates for a test.

use std::time::{Duration, SystemTime};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CrlDistributionPoint,
    DnType, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams, date_time_ymd,
};

pub(crate) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// Its certificate, as PEM text.
    pub(crate) pem: String,
}

impl Authority {
    pub(crate) fn new(name: &str) -> Self {
        let (params, key) = (ca_params(name), KeyPair::generate().unwrap());
        let pem = pem("CERTIFICATE", params.self_signed(&key).unwrap().der());
        Self { issuer: Issuer::new(params, key), pem }
    }

    /// A key and its certificate as PEM text: of `owner`, for these hosts and addresses.
    pub(crate) fn sign(&self, owner: &str, hosts: &[&str]) -> String {
        self.sign_as(params(owner, hosts))
    }

    /// One that has expired.
    #[allow(dead_code, reason = "one of the binaries with this file does without")]
    pub(crate) fn sign_expired(&self, owner: &str, hosts: &[&str]) -> String {
        let mut params = params(owner, hosts);
        params.not_after = date_time_ymd(2020, 1, 1);
        self.sign_as(params)
    }

    /// One that expires in so many days.
    #[allow(dead_code, reason = "one of the binaries with this file does without")]
    pub(crate) fn sign_for(&self, days: i64, owner: &str, hosts: &[&str]) -> String {
        let mut params = params(owner, hosts);
        params.not_after =
            (SystemTime::now() + Duration::from_secs(days.unsigned_abs() * 86_400)).into();
        self.sign_as(params)
    }

    /// One that becomes valid in so many seconds.
    #[allow(dead_code, reason = "one of the binaries with this file does without")]
    pub(crate) fn sign_valid_after(&self, seconds: u64, owner: &str, hosts: &[&str]) -> String {
        let mut params = params(owner, hosts);
        params.not_before = (SystemTime::now() + Duration::from_secs(seconds)).into();
        self.sign_as(params)
    }

    fn sign_as(&self, params: CertificateParams) -> String {
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        pem("PRIVATE KEY", &key.serialize_der()) + &pem("CERTIFICATE", certificate.der())
    }
}

#[allow(dead_code, reason = "one of the binaries with this file does without")]
impl Authority {
    /// Like [`Authority::sign`], with a serial number that a CRL can list.
    pub(crate) fn sign_numbered(&self, serial: u64, owner: &str, hosts: &[&str]) -> String {
        let mut params = params(owner, hosts);
        params.serial_number = Some(serial.into());
        self.sign_as(params)
    }

    /// Like [`Authority::sign_numbered`], for a client that the CRL at `uri` covers.
    pub(crate) fn sign_in_part(&self, serial: u64, uri: &str) -> String {
        let mut params = params("client", &[]);
        params.serial_number = Some(serial.into());
        params.crl_distribution_points = vec![CrlDistributionPoint { uris: vec![uri.to_owned()] }];
        self.sign_as(params)
    }

    /// A CA below this one.
    pub(crate) fn intermediate(&self, serial: u64, name: &str) -> Self {
        let (mut params, key) = (ca_params(name), KeyPair::generate().unwrap());
        params.serial_number = Some(serial.into());
        let pem = pem("CERTIFICATE", params.signed_by(&key, &self.issuer).unwrap().der());
        Self { issuer: Issuer::new(params, key), pem }
    }

    /// A current CRL that revokes `serials`, as PEM text.
    pub(crate) fn crl(&self, serials: &[u64]) -> String {
        pem("X509 CRL", &self.crl_der(serials, 4000))
    }

    /// A CRL that expires as `year` begins.
    pub(crate) fn crl_der(&self, serials: &[u64], year: i32) -> Vec<u8> {
        self.crl_with(serials, |crl| crl.next_update = date_time_ymd(year, 1, 1))
    }

    /// A current and complete CRL with the number 1, before `change`; in DER.
    pub(crate) fn crl_with(
        &self,
        serials: &[u64],
        change: impl FnOnce(&mut CertificateRevocationListParams),
    ) -> Vec<u8> {
        let this_update = date_time_ymd(2010, 1, 1);
        let revoked = |serial: &u64| RevokedCertParams {
            serial_number: (*serial).into(),
            revocation_time: this_update,
            reason_code: None,
            invalidity_date: None,
        };
        let mut params = CertificateRevocationListParams {
            this_update,
            next_update: date_time_ymd(4000, 1, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: serials.iter().map(revoked).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        change(&mut params);
        params.signed_by(&self.issuer).unwrap().der().to_vec()
    }
}

fn ca_params(name: &str) -> CertificateParams {
    use KeyUsagePurpose::{CrlSign, DigitalSignature, KeyCertSign};
    let mut params = params(name, &[]);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyCertSign, DigitalSignature, CrlSign];
    params
}

fn params(owner: &str, hosts: &[&str]) -> CertificateParams {
    let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
    let mut params = CertificateParams::new(hosts).unwrap();
    params.distinguished_name.push(DnType::CommonName, owner);
    params.distinguished_name.push(DnType::OrganizationName, "Test");
    params
}

pub(crate) fn pem(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", STANDARD.encode(der))
}
