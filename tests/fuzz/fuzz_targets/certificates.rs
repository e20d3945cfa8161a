//! Any bytes as a certificate, as a store of certificates in a file, as PEM text of a configuration, and
//! as rules that name principals.
//!
//! `scripts/fuzz/run certificates`
#![no_main]

use std::{path::Path, sync::LazyLock};

use libfuzzer_sys::fuzz_target;
use vltava::{
    base::ports::Fs,
    config::{principals::PrincipalRules, tls::Tls},
    os::OsFs,
    security::tls::{Certificate, Client},
};

static FILE: LazyLock<String> =
    LazyLock::new(|| format!("/dev/shm/vltava-fuzz-{}", std::process::id()));

fn open(keys: &[&str], value: &str) {
    let given = |asked: &str| match asked {
        "ssl.key.password" => Some((asked.to_owned(), "changeit".to_owned())),
        _ => keys.contains(&asked).then(|| (asked.to_owned(), value.to_owned())),
    };
    if let Ok(tls) = Tls::of(&given) {
        _ = Client::open(&tls, &OsFs);
    }
}

fuzz_target!(|data: &[u8]| {
    _ = Certificate::read(data);
    if OsFs.write_atomic(Path::new(&*FILE), data).is_ok() {
        // Without a truststore, every input would parse all of the system's CAs.
        open(&["ssl.keystore.location", "ssl.truststore.location"], &FILE);
    }
    if let Ok(text) = str::from_utf8(data) {
        open(&["ssl.truststore.certificates"], text);
        if let Ok(rules) = PrincipalRules::parse(text) {
            _ = rules.apply("CN=a,OU=b");
        }
    }
});
