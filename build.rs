//! Puts the commit into the binary, for `--version` and the first log line. In a static build it keeps
//! glibc from loading the host's NSS modules, and rejects an OpenSSL that is not thread-safe.

use std::{env, path::Path, process::Command};

fn git(words: &[&str]) -> Option<String> {
    let output = Command::new("git").args(words).output().ok().filter(|o| o.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn link_static_nss() {
    const SOURCE: &str = "src/static_nss.c";
    println!("cargo::rerun-if-changed={SOURCE}");
    // As an object: nothing refers to it, so the linker would leave it out of an archive.
    for object in cc::Build::new().file(SOURCE).compile_intermediates() {
        println!("cargo::rustc-link-arg-bins={}", object.display());
    }
}

fn require_openssl_threads() {
    const SOURCE: &str = "src/static_openssl.c";
    println!("cargo::rerun-if-changed={SOURCE}");
    cc::Build::new().includes(env::var_os("DEP_OPENSSL_INCLUDE")).file(SOURCE).expand();
}

fn main() {
    let has = |key, word| env::var(key).is_ok_and(|words| words.split(',').any(|w| w == word));
    if has("CARGO_CFG_TARGET_ENV", "gnu") && has("CARGO_CFG_TARGET_FEATURE", "crt-static") {
        link_static_nss();
        require_openssl_threads();
    }

    println!("cargo::rerun-if-env-changed=VLTAVA_COMMIT");
    // Only a release is rebuilt for each commit: it would cost every test run a minute.
    let is_release = env::var("PROFILE").is_ok_and(|profile| profile == "release");
    // `cargo install --git` marks its checkout, which never changes.
    let is_installed = Path::new(".cargo-ok").exists();
    let of_checkout = || {
        let log =
            git(&["rev-parse", "--git-path", "logs/HEAD"]).filter(|log| Path::new(log).exists());
        if let Some(log) = log {
            println!("cargo::rerun-if-changed={log}");
        }
        git(&["rev-parse", "--short", "HEAD"])
    };
    // The container build has no repository, and is told.
    let given = env::var("VLTAVA_COMMIT").ok().filter(|commit| !commit.is_empty());
    let commit = given.or_else(|| (is_release || is_installed).then(of_checkout).flatten());
    println!("cargo::rustc-env=VLTAVA_COMMIT={}", commit.as_deref().unwrap_or("unknown"));
}
