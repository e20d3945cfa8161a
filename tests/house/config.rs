//! The generated page of configuration keys is fresh; `UPDATE=1` rewrites it. The files that are
//! shipped in `config/` load without a warning, and mean the same however people save and type them.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
    process::Command,
};

use regex::Regex;
use vltava_app::config::{ServerConfig, Sources, docs, http, keys, load::text, oidc};

#[test]
fn the_page_of_keys_is_fresh() {
    let page = docs::markdown();
    if std::env::var_os("UPDATE").is_some() {
        fs::create_dir_all("docs").unwrap();
        fs::write("docs/config.md", &page).unwrap();
    }
    let stored = fs::read_to_string("docs/config.md").unwrap_or_default();
    assert!(
        stored == page,
        "docs/config.md is stale; run UPDATE=1 cargo test --test house config::"
    );
}

#[test]
fn retention_says_how_old_a_record_is_and_how_kafka_counts() {
    let page = docs::markdown();
    let row = |key| page.lines().find(|l| l.starts_with(&format!("| `{key}` |"))).unwrap();
    assert!(row("retention.ms").contains("stays for 24 hours after its last append"));
    assert!(row("retention.ms").contains("Kafka uses only the timestamp"));
    assert!(row("log.retention.ms").contains("See the topic config `retention.ms`"));
}

/// The source of the modules that `wanted` accepts, by path.
fn source(dir: &str, wanted: &dyn Fn(&str) -> bool) -> String {
    let mut out = String::new();
    for entry in fs::read_dir(dir).unwrap().map(|e| e.unwrap().path()) {
        let path = entry.to_str().unwrap();
        if entry.is_dir() {
            out += &source(path, wanted);
        } else if wanted(path) {
            let text = fs::read_to_string(path).unwrap();
            out += text.split("#[cfg(test)]\nmod ").next().unwrap_or_default();
        }
    }
    out
}

#[test]
fn a_key_that_nothing_reads_says_so() {
    let rows = source("src/core/config/keys", &|_| true);
    let field = Regex::new(r#""([^"]+)": \w+\([^;]*?=>\s*(\w+):"#).unwrap();
    let fields = field.captures_iter(&rows).map(|c| (c[1].to_owned(), c[2].to_owned()));
    let fields: BTreeMap<_, _> = fields.collect();
    // A key of topics or groups goes by the server's key that it names.
    let rows_alone = |path: &str| {
        path.contains("/keys/") && !path.ends_with("/topics.rs") && !path.ends_with("/groups.rs")
    };
    let rooms = source("src", &|path| !path.starts_with("src/core/config"));
    let names = source("src", &|path| !rows_alone(path));
    let used: BTreeSet<&str> = rooms
        .split('.')
        .map(|after| after.trim_start())
        .map(|after| after.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap())
        .collect();
    let goes_by = |name: &str| {
        let read = fields.get(name).is_some_and(|field| used.contains(field.as_str()));
        // These are read by their prefix and the rest.
        let prefixes = [http::SCHEMA_REGISTRY, http::CONNECT, oidc::PREFIX];
        let rest = prefixes.iter().find_map(|prefix| name.strip_prefix(prefix));
        read || rest.into_iter().chain([name]).any(|name| names.contains(&format!("\"{name}\"")))
    };
    let mut alive = BTreeSet::new();
    for key in keys::server_keys().filter(|key| goes_by(key.name)) {
        alive.extend(key.synonyms.iter().map(|name| name.to_string()));
        alive.extend(<[String; 2]>::from(key.bounds()));
    }
    for key in keys::server_keys().filter(|key| key.unused.is_none() && key.refused.is_none()) {
        assert!(
            alive.contains(key.name),
            "{}: nothing goes by it; say why with `unused`",
            key.name
        );
    }
}

#[test]
fn compose_files_publish_only_on_loopback() {
    for path in ["config/docker-compose.yml", "config/docker-compose.cluster.yml"] {
        let text = fs::read_to_string(path).unwrap();
        let ports: Vec<_> = text.lines().filter(|line| line.ends_with(":9092\"")).collect();
        assert!(!ports.is_empty(), "{path}");
        assert!(ports.iter().all(|line| line.contains("\"127.0.0.1:")), "{path}: {ports:?}");
    }
}

#[test]
fn shipped_files_load_without_a_warning() {
    let files = ["server", "kraft/server", "kraft/broker", "kraft/controller"];
    for path in files.map(|f| format!("config/{f}.properties")) {
        let text = fs::read_to_string(&path).unwrap();
        let sources = Sources { path: &path, text: &text, ..Sources::default() };
        let (config, warnings) = ServerConfig::load(&sources).unwrap_or_else(|e| panic!("{e}"));
        assert_eq!(warnings, [], "{path}");
        assert!(config.not_built_yet().is_empty(), "{path}");
        assert!(config.listeners.iter().all(|l| l.endpoint.host == "localhost"), "{path}");
        assert!(config.log_dirs.iter().all(|dir| dir.starts_with("${data.dir}")), "{path}");
    }
}

/// The configuration that the bytes of a file amount to, but for where its values stand.
fn meant(bytes: Vec<u8>) -> (ServerConfig, Vec<vltava_app::config::Warning>) {
    let text = text::decode(bytes);
    let sources = Sources { path: "server.properties", text: &text, ..Sources::default() };
    ServerConfig::load(&sources).unwrap_or_else(|e| panic!("{e}"))
}

#[test]
fn a_file_means_the_same_however_it_was_saved_and_typed() {
    let plain = fs::read_to_string("config/kraft/server.properties").unwrap();
    let (want, _) = meant(plain.clone().into_bytes());
    let same = |form: &str, bytes: Vec<u8>, warned: bool| {
        let (actual, warnings) = meant(bytes);
        // All that follows from the values; the layers hold their lines, too.
        let all = |config: &ServerConfig| {
            let plain = ServerConfig { layers: Default::default(), ..config.clone() };
            format!("{plain:?}")
        };
        assert_eq!(all(&actual), all(&want), "{form}");
        assert_eq!(!warnings.is_empty(), warned, "{form}: {warnings:?}");
    };
    let utf16 = |text: &str, unit: fn(u16) -> [u8; 2]| -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    };
    let windows = plain.replace('\n', "\r\n");
    let marked = format!("\u{feff}{windows}");
    same("Notepad, UTF-8", marked.clone().into_bytes(), false);
    same("Notepad, Unicode", utf16(&marked, u16::to_le_bytes), false);
    same("Notepad, Unicode big endian", utf16(&marked, u16::to_be_bytes), false);
    same("old Macintosh", plain.replace('\n', "\r").into_bytes(), false);
    same("DOS", format!("{windows}\u{1a}").into_bytes(), true);
    same(
        "Latin-1 in other comments",
        [b"; J\xfcrgen\n//J\xfcrgen\n", plain.as_bytes()].concat(),
        false,
    );
    same("GBK in comments", [b"# \xca\xfd\xbe\xdd\n", plain.as_bytes()].concat(), false);
    let lines = |form: &dyn Fn(&str, &str) -> String| -> Vec<u8> {
        let line = |line: &str| match line.split_once('=') {
            Some((key, value)) if !line.starts_with('#') => form(key, value),
            _ => line.to_owned(),
        };
        plain.lines().map(|l| line(l) + "\n").collect::<String>().into_bytes()
    };
    same("capitals", lines(&|k, v| format!("{}={v}", k.to_uppercase())), true);
    same("quotes", lines(&|k, v| format!("{k}=\"{v}\"")), true);
    same("smart quotes", lines(&|k, v| format!("{k}=“{v}”")), true);
    same("comments behind", lines(&|k, v| format!("{k}={v}  # why")), true);
    same("a heading", format!("[server]\n{plain}").into_bytes(), true);
    same("a title", format!("My Kafka server\n{plain}").into_bytes(), true);
    same("comments as in C", plain.replace('#', "//").into_bytes(), true);

    for (bytes, rule) in [
        (utf16(&windows, u16::to_le_bytes), "save the file as UTF-8"),
        (
            [plain.as_bytes(), b"\nbroker.rack=Z\xfcrich"].concat(),
            "broker.rack: is not valid UTF-8",
        ),
        (plain.replace('=', "\u{a0}=\u{a0}").into_bytes(), "non-breaking"),
        (plain.replace('=', "=\u{200b}").into_bytes(), "invisible"),
        (plain.replace('=', "＝").into_bytes(), "full-width"),
        (plain.replace('#', "＃").into_bytes(), "full-width"),
    ] {
        let text = text::decode(bytes);
        let sources = Sources { path: "server.properties", text: &text, ..Sources::default() };
        let error = ServerConfig::load(&sources).unwrap_err().to_string();
        assert!(error.contains("server.properties:") && error.contains(rule), "{rule}: {error}");
    }
}

/// Runs the binary in a pod beside a service named `vltava`.
fn beside_a_service(args: &[&str]) -> (bool, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_vltava"));
    command.args(args).envs([
        ("VLTAVA_SERVICE_HOST", "10.0.0.1"),
        ("VLTAVA_PORT", "tcp://10.0.0.1:9092"),
        ("VLTAVA_PORT_9092_TCP_ADDR", "10.0.0.1"),
        ("VLTAVA_HOME", "/opt/vltava"),
    ]);
    let ran = command.output().unwrap();
    let text = [ran.stdout, ran.stderr].concat();
    (ran.status.success(), String::from_utf8_lossy(&text).into_owned())
}

#[test]
fn a_file_from_notepad_is_formatted_beside_services_of_kubernetes() {
    let dir = tempfile::tempdir().unwrap();
    let (file, data) = (dir.path().join("server.properties"), dir.path().join("data"));
    let text = fs::read_to_string("config/kraft/server.properties").unwrap();
    let text = format!("\u{feff}{text}\nlog.dirs=\"{}\"\n", data.display()).replace('\n', "\r\n");
    let notepad = |path: &Path, text: &str| {
        let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        fs::write(path, bytes).unwrap();
    };
    notepad(&file, &text);
    let file = file.to_str().unwrap();
    let (fine, text) = beside_a_service(&["storage", "format", "-t", "some-id", "-c", file]);
    assert!(fine, "{text}");
    let meta = data.join("meta.properties");
    notepad(&meta, &format!("\u{feff}{}", fs::read_to_string(&meta).unwrap()));
    let (fine, text) = beside_a_service(&["storage", "info", "-c", file]);
    assert!(fine && text.contains("cluster.id=some-id"), "{text}");
}

#[test]
fn a_package_upgrade_keeps_the_listeners_of_a_formatted_node() {
    let shipped = fs::read_to_string("config/server.properties").unwrap();
    let own = "listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093\n";
    for (from, is_formatted, text, is_opened) in [
        ("0.6.0", true, &*shipped, true),
        ("0.6.0", true, own, false),
        ("0.6.0", false, &*shipped, false),
        ("0.7.0", true, &*shipped, false),
        ("", true, &*shipped, false),
    ] {
        let root = tempfile::tempdir().unwrap();
        let [etc, data] = ["etc/vltava", "var/lib/vltava"].map(|dir| root.path().join(dir));
        [&etc, &data].iter().for_each(|dir| fs::create_dir_all(dir).unwrap());
        fs::write(etc.join("server.properties"), text).unwrap();
        if is_formatted {
            fs::write(data.join("meta.properties"), "").unwrap();
        }

        // The commands that would change this host do nothing.
        let script = "getent() { :; }; install() { :; }; chgrp() { :; }; chmod() { :; }; \
                      deb-systemd-helper() { false; }; . packaging/postinst";
        let mut bash = Command::new("bash");
        bash.args(["-c", script, "postinst", "configure", from]).env("DPKG_ROOT", root.path());
        let output = bash.output().unwrap();
        assert!(output.status.success(), "{output:?}");

        let after = fs::read_to_string(etc.join("server.properties")).unwrap();
        let has_old = after.contains("\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n");
        assert_eq!([has_old, after != text, !output.stdout.is_empty()], [is_opened; 3], "{from}");
    }
}
