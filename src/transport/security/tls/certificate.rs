//! What a certificate says: whose it is, in Java's words, for which names, and how long. Uses nothing.

use std::{collections::BTreeSet, net::IpAddr};

use der::{Decode as _, Encode as _, Tag, Tagged as _};
use x509_cert::{
    attr::AttributeTypeAndValue,
    certificate::{CertificateInner, Profile},
    ext::pkix::{SubjectAltName, name::GeneralName},
    serial_number::SerialNumber,
};

/// Accepts serial numbers longer than RFC 5280's 20 bytes, as Java does.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct AnySerial;

impl Profile for AnySerial {
    fn check_serial_number(_: &SerialNumber<Self>) -> der::Result<()> {
        Ok(())
    }
}

pub(super) type Parsed = CertificateInner<AnySerial>;

/// What is read of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificate {
    /// The name of its owner, as `X500Principal.getName()` has it (RFC 2253).
    pub subject: String,
    /// The host names and addresses that it is for (`dns:…`, `ip:…`), and other alternative names.
    pub names: BTreeSet<String>,
    /// The owner's common name, the last one if there are several.
    pub common_name: Option<String>,
    /// When it begins to hold, in seconds since the Unix epoch.
    pub from: u64,
    /// When it expires, in seconds since the Unix epoch.
    pub until: u64,
    pub(super) subject_der: Vec<u8>,
    pub(super) issuer_der: Vec<u8>,
}

impl Certificate {
    /// Reads a certificate in DER.
    ///
    /// # Errors
    /// It is none.
    pub fn read(der: &[u8]) -> Result<Self, String> {
        let unread = |e: der::Error| format!("cannot read a certificate: {e}");
        let parsed = Parsed::from_der(der).map_err(unread)?;
        let fields = parsed.tbs_certificate();
        let parts: Vec<Vec<&AttributeTypeAndValue>> =
            fields.subject().iter_rdn().map(|rdn| rdn.iter().collect()).collect();
        let alternative = fields.get_extension::<SubjectAltName>().map_err(unread)?;
        let names = alternative.map(|(_, names)| names.0.iter().map(name).collect());
        let common_name = parts.iter().flatten().rev().find(|a| a.oid.to_string() == COMMON_NAME);
        Ok(Self {
            subject: parts.iter().rev().map(|rdn| relative(rdn)).collect::<Vec<_>>().join(","),
            names: names.unwrap_or_default(),
            common_name: common_name.and_then(|a| text(a.value.tag(), a.value.value())),
            from: fields.validity().not_before.to_unix_duration().as_secs(),
            until: fields.validity().not_after.to_unix_duration().as_secs(),
            subject_der: fields.subject().to_der().map_err(unread)?,
            issuer_der: fields.issuer().to_der().map_err(unread)?,
        })
    }

    /// Whether it names `host`, a DNS name or an IP address (`HostnameChecker`). The common name counts
    /// only without DNS names.
    pub(super) fn is_for_host(&self, host: &str) -> bool {
        if let Ok(address) = host.parse::<IpAddr>() {
            return self.names.contains(&format!("ip:{address}"));
        }
        let host = host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase();
        let mut names = self.names.iter().filter_map(|name| name.strip_prefix("dns:")).peekable();
        if names.peek().is_some() {
            return names.any(|pattern| matches_host(pattern, &host));
        }
        self.common_name.as_ref().is_some_and(|cn| matches_host(&cn.to_ascii_lowercase(), &host))
    }

    /// Whether its own key signed it, as far as its names show.
    pub(super) fn is_self_issued(&self) -> bool {
        self.subject_der == self.issuer_der
    }
}

/// A wildcard stands for part of the first label, or all of it, and needs a domain after it.
fn matches_host(pattern: &str, host: &str) -> bool {
    let (Some((first, domain)), Some((label, host_domain))) =
        (pattern.split_once('.'), host.split_once('.'))
    else {
        return pattern == host;
    };
    let is_label_matched = match first.split_once('*') {
        Some((start, end)) => label.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
        None => first == label,
    };
    is_label_matched && domain == host_domain
}

fn name(name: &GeneralName) -> String {
    match name {
        GeneralName::DnsName(host) => format!("dns:{}", host.as_str().to_ascii_lowercase()),
        GeneralName::IpAddress(bytes) => {
            let bytes = bytes.as_bytes();
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            match v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)) {
                Ok(address) => format!("ip:{address}"),
                Err(_) => format!("ip:{}", hex::encode(bytes)),
            }
        }
        other => {
            other.to_der().map(|der| format!("other:{}", hex::encode(der))).unwrap_or_default()
        }
    }
}

const COMMON_NAME: &str = "2.5.4.3";

/// The names that RFC 2253 has for types; others stand as numbers.
const KEYWORDS: [(&str, &str); 9] = [
    (COMMON_NAME, "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

fn relative(parts: &[&AttributeTypeAndValue]) -> String {
    parts.iter().map(|part| attribute(part)).collect::<Vec<_>>().join("+")
}

/// `AVA.toRFC2253String`.
fn attribute(part: &AttributeTypeAndValue) -> String {
    let oid = part.oid.to_string();
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword);
    match (keyword, text(part.value.tag(), part.value.value())) {
        (Some(keyword), Some(value)) => format!("{keyword}={}", escaped(&value)),
        (keyword, _) => {
            let der = part.value.to_der().unwrap_or_default();
            format!("{}=#{}", keyword.unwrap_or(&oid), hex::encode(der))
        }
    }
}

/// The text of a value, if it is of a type that has one.
fn text(tag: Tag, bytes: &[u8]) -> Option<String> {
    match tag {
        Tag::PrintableString | Tag::Utf8String | Tag::Ia5String | Tag::GeneralString => {
            Some(String::from_utf8_lossy(bytes).into_owned())
        }
        Tag::TeletexString => Some(bytes.iter().copied().map(char::from).collect()),
        Tag::BmpString => {
            let units = bytes.as_chunks().0.iter().copied();
            let units: Vec<u16> = units.map(u16::from_be_bytes).collect();
            Some(String::from_utf16_lossy(&units))
        }
        _ => None,
    }
}

fn escaped(value: &str) -> String {
    let ends = |c: char| matches!(c, ' ' | '\r');
    let (begin, end) =
        (value.len() - value.trim_start_matches(ends).len(), value.trim_end_matches(ends).len());
    let mut out = String::with_capacity(value.len());
    for (at, c) in value.char_indices() {
        if c == '\0' {
            out.push_str("\\00");
            continue;
        }
        if at < begin || at >= end || ",=+<>#;\"\\".contains(c) {
            out.push('\\');
        }
        out.push(c);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_matched_as_java_does() {
        for (names, common_name, host, want) in [
            (&["dns:a.test"][..], "b.test", "A.test.", true),
            (&["dns:a.test"], "b.test", "b.test", false),
            (&["ip:10.0.0.1"], "B.test", "b.test", true),
            (&["ip:10.0.0.1"], "x", "10.0.0.1", true),
            (&["ip:::1"], "x", "0:0::1", true),
            (&["dns:10.0.0.1"], "10.0.0.1", "10.0.0.1", false),
            (&["dns:*.kafka"], "x", "b1.kafka", true),
            (&["dns:*.kafka"], "x", "a.b1.kafka", false),
            (&["dns:*.kafka"], "x", "kafka", false),
            (&["dns:b*-0.kafka"], "x", "b1-0.kafka", true),
            (&["dns:b*b.kafka"], "x", "b.kafka", false),
            (&["dns:a.*.test"], "x", "a.b.test", false),
            (&[], "*", "localhost", false),
        ] {
            let certificate = Certificate {
                subject: String::new(),
                names: names.iter().map(|name| (*name).to_owned()).collect(),
                common_name: Some(common_name.to_owned()),
                from: 0,
                until: 0,
                subject_der: Vec::new(),
                issuer_der: Vec::new(),
            };
            assert_eq!(certificate.is_for_host(host), want, "{names:?} {common_name} {host}");
        }
    }

    #[test]
    fn names_are_escaped_as_java_does() {
        for (value, want) in [
            ("Duke", "Duke"),
            ("a, b", "a\\, b"),
            (" #a=\"b\" ", "\\ \\#a\\=\\\"b\\\"\\ "),
            ("Jürgen\0", "Jürgen\\00"),
            ("  ", "\\ \\ "),
        ] {
            assert_eq!(escaped(value), want);
        }
    }
}
