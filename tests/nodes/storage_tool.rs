//! The storage tool and the start of a server, driven as processes. What is expected was taken down
//! from Apache Kafka 4.3.1's `kafka-storage.sh`; the order of directories alone is ours (sorted).

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use tempfile::TempDir;
use vltava_app::{
    base::NodeId,
    config::meta_properties::{META_PROPERTIES, MetaProperties},
    record::{BatchBuilder, ControlType, bootstrap::BootstrapFile, control::control_batch},
};

const BOOTSTRAP: &str = "Bootstrap metadata: BootstrapMetadata(records=[ApiMessageAndVersion(\
    FeatureLevelRecord(name='metadata.version', featureLevel=33) at version 0), \
    ApiMessageAndVersion(FeatureLevelRecord(name='eligible.leader.replicas.version', \
    featureLevel=1) at version 0), ApiMessageAndVersion(FeatureLevelRecord(name='group.version', \
    featureLevel=1) at version 0), ApiMessageAndVersion(FeatureLevelRecord(name='share.version', \
    featureLevel=2) at version 0), ApiMessageAndVersion(FeatureLevelRecord(\
    name='streams.version', featureLevel=1) at version 0), ApiMessageAndVersion(FeatureLevelRecord(\
    name='transaction.version', featureLevel=2) at version 0)], metadataVersionLevel=33, \
    source=format command)";

const VLTAVA: &str = env!("CARGO_BIN_EXE_vltava");

/// What a run printed, with the scratch directory written as `DIR`, and its exit code.
#[derive(Debug, PartialEq, Eq)]
struct Ran {
    out: String,
    err: String,
    code: i32,
}

struct Scratch(TempDir);

impl Scratch {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Writes a combined node's file; `DIR` in `more` stands for the scratch directory.
    fn file(&self, name: &str, more: &str) -> PathBuf {
        let text = format!(
            "process.roles=broker,controller\nnode.id=1\n\
             listeners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
             controller.listener.names=CONTROLLER\n{more}\n"
        );
        let path = self.path(name);
        fs::write(&path, text.replace("DIR", self.0.path().to_str().unwrap())).unwrap();
        path
    }

    fn fixed(&self) -> PathBuf {
        self.file("static", "controller.quorum.voters=1@localhost:9093\nlog.dirs=DIR/b,DIR/a")
    }

    fn dynamic(&self) -> PathBuf {
        let servers = "controller.quorum.bootstrap.servers=localhost:9093\nlog.dirs=DIR/d";
        self.file("dynamic", servers)
    }

    /// What the metadata log in that directory begins with.
    fn first_checkpoint(&self, dir: &str) -> BootstrapFile {
        let name = "__cluster_metadata-0/00000000000000000000-0000000000.checkpoint";
        BootstrapFile::decode(&fs::read(self.path(dir).join(name)).unwrap()).unwrap()
    }

    fn run(&self, args: &[&str]) -> Ran {
        let dir = self.0.path().to_str().unwrap();
        let args = args.iter().map(|a| a.replace("DIR", dir));
        // Nothing here starts a server that goes on.
        let ran = Command::new("timeout")
            .args(["60", VLTAVA])
            .args(args)
            .current_dir(dir)
            .output()
            .unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap().replace(dir, "DIR");
        Ran { out: text(ran.stdout), err: text(ran.stderr), code: ran.status.code().unwrap() }
    }

    /// `storage` with `args`, which must print this, each part ended by a newline unless empty.
    fn expect(&self, args: &[&str], out: &str, err: &str, code: i32) {
        let words: Vec<_> = ["storage"].iter().chain(args).copied().collect();
        let line = |text: &str| if text.is_empty() { String::new() } else { format!("{text}\n") };
        let want = Ran { out: line(out), err: line(err), code };
        assert_eq!(self.run(&words), want, "{args:?}");
    }

    fn meta(&self, dir: &str) -> MetaProperties {
        let text = fs::read_to_string(self.path(dir).join(META_PROPERTIES)).unwrap();
        MetaProperties::parse(&text).unwrap()
    }
}

#[test]
fn a_static_quorum_is_formatted_shown_and_left_alone() {
    let s = Scratch::new();
    s.fixed();
    let absent = "Found problems:\n  DIR/a does not exist\n  DIR/b does not exist\n";
    s.expect(&["info", "-c", "static"], absent, "", 1);
    let formatted = format!(
        "{BOOTSTRAP}\nFormatting metadata directory DIR/b with metadata.version 4.4-IV2.\n\
         Formatting data directory DIR/a with metadata.version 4.4-IV2."
    );
    let ran = s.run(&["storage", "format", "-t", "abc", "-c", "static"]);
    assert_eq!((ran.err.as_str(), ran.code), ("", 0));
    let lines = |text: &str| {
        let mut lines: Vec<_> = text.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    };
    assert_eq!(lines(&ran.out), lines(&formatted));
    let meta = s.meta("a");
    let id = meta.directory_id.unwrap();
    assert_eq!(meta, MetaProperties::new("abc", NodeId(1), id));
    assert_ne!(s.meta("b").directory_id, Some(id));
    let shown = format!(
        "Found log directories:\n  DIR/a\n  DIR/b\n\nFound metadata: {{cluster.id=abc, \
         directory.id={id}, node.id=1, version=1}}\n"
    );
    s.expect(&["info", "-c", "static"], &shown, "", 0);
    let again = "Log directory DIR/a is already formatted. Use --ignore-formatted to ignore this \
                 directory and format the others.";
    s.expect(&["format", "-t", "abc", "-c", "static"], "", again, 1);
    let all = "All of the log directories are already formatted.";
    s.expect(&["format", "-t", "abc", "-c", "static", "-g"], all, "", 0);
    let other = "Invalid cluster.id in: DIR/a/meta.properties. Expected xyz, but read abc";
    s.expect(&["format", "-t", "xyz", "-c", "static", "-g"], "", other, 1);
    let crlf = r#"The cluster id "abc\r" has a control character: remove it."#;
    s.expect(&["format", "-t", "abc\r", "-c", "static", "-g"], "", crlf, 1);
    assert_eq!(s.meta("a").directory_id, Some(id), "nothing was written anew");
    let first = s.first_checkpoint("b");
    assert_eq!(first.features[0], ("metadata.version".to_owned(), 33));
    assert!(first.features.contains(&("streams.version".to_owned(), 1)));
    assert_eq!(first.kraft_version, None);
    assert!(!s.path("a/__cluster_metadata-0").exists());
}

#[test]
fn one_more_directory_is_formatted_with_the_others_left_alone() {
    let s = Scratch::new();
    s.fixed();
    assert_eq!(s.run(&["storage", "format", "-t", "abc", "-c", "static"]).code, 0);
    let before = s.meta("a");
    let more = "controller.quorum.voters=1@localhost:9093\nlog.dirs=DIR/a,DIR/b,DIR/c";
    s.file("static", more);
    let start = s.run(&["server", "start", "static"]);
    assert_eq!(start.code, 1);
    assert_eq!(
        start.err,
        format!(
            "DIR/c not formatted, while other directories are\nif a disk is not mounted, mount it: \
             formatting abandons its replicas\nformat the rest: {VLTAVA} storage \
             format -t abc -c static -g\n"
        )
    );
    let ran = s.run(&["storage", "format", "-t", "abc", "-c", "static", "-g"]);
    assert!(ran.out.ends_with("data directory DIR/c with metadata.version 4.4-IV2.\n"), "{ran:?}");
    assert_eq!(s.meta("a"), before);
}

#[test]
fn formatting_that_was_cut_short_is_done_anew() {
    let s = Scratch::new();
    s.fixed();
    fs::create_dir_all(s.path("b/__cluster_metadata-0")).unwrap();
    assert_eq!(s.run(&["storage", "format", "-t", "abc", "-c", "static", "-r", "4.1"]).code, 0);
    assert_eq!(s.first_checkpoint("b").features[0], ("metadata.version".to_owned(), 27));
}

#[test]
fn a_dynamic_quorum_begins_with_its_voters() {
    let s = Scratch::new();
    s.dynamic();
    let choose = "Because controller.quorum.voters is not set on this controller, you must specify \
                  one of the following: --standalone, --initial-controllers, or \
                  --no-initial-controllers.";
    s.expect(&["format", "-t", "abc", "-c", "dynamic"], "", choose, 1);
    let ran = s.run(&["storage", "format", "-t", "abc", "-c", "dynamic", "-s"]);
    assert!(ran.out.contains("Formatting dynamic metadata voter directory DIR/d with"), "{ran:?}");
    let first = s.first_checkpoint("d");
    assert_eq!((first.kraft_version, first.features.len()), (Some(1), 6));
    let [voter] = &first.voters[..] else { panic!("one voter: {first:?}") };
    assert_eq!((voter.id, voter.host.as_str(), voter.port), (NodeId(1), "localhost", 9093));
    assert_eq!(s.meta("d").directory_id, Some(voter.directory));
}

#[test]
fn initial_controllers_and_learners_have_their_kinds() {
    let s = Scratch::new();
    s.dynamic();
    let id = "MvDxzVmcRsaTz33bUuRU6A";
    for (flags, kind, voters) in [
        (vec!["-I", "2@[::1]:9:MvDxzVmcRsaTz33bUuRU6A"], "dynamic metadata directory", 1),
        (vec!["-I", "1@h:9:MvDxzVmcRsaTz33bUuRU6A"], "dynamic metadata voter directory", 1),
        (vec!["-N"], "metadata directory", 0),
    ] {
        let _ = fs::remove_dir_all(s.path("d"));
        let args = [vec!["storage", "format", "-t", "abc", "-c", "dynamic"], flags].concat();
        let ran = s.run(&args);
        assert!(ran.out.contains(&format!("Formatting {kind} DIR/d with")), "{ran:?}");
        let voter = kind.contains("voter");
        assert_eq!(s.meta("d").directory_id.unwrap().to_string() == id, voter, "{kind}");
        let first = s.first_checkpoint("d");
        assert_eq!((first.kraft_version, first.voters.len()), (Some(1), voters), "{kind}");
    }
}

#[test]
fn wrong_wishes_are_refused_in_kafkas_words() {
    let s = Scratch::new();
    s.fixed();
    s.file("three", "controller.quorum.voters=1@a:9093,2@b:9093,3@c:9093\nlog.dirs=DIR/a");
    s.dynamic();
    for (file, flags, text) in [
        ("three", "-s", "You cannot specify controller.quorum.voters and format the node with"),
        ("static", "-r 9.9", "Unknown metadata.version '9.9'. Supported metadata.version are: 3.3"),
        ("static", "-f group.version=7", "No feature:group.version with feature level 7"),
        ("static", "-f kraft.version=1", "Cannot set kraft.version to 1 unless"),
        ("static", "-f metadata.version=20 -r 4.0", "Use --release-version instead of"),
        ("static", "-S SCRAM-SHA-1=[name=a,password=b]", "SCRAM-SHA-1 is not supported"),
        ("dynamic", "-s -f kraft.version=0", "Cannot set kraft.version to 0 if"),
        ("dynamic", "-I 1@h", "No colon following hostname could be found."),
        ("dynamic", "-s -N", "Usage:"),
        ("nosuch", "", "nosuch: No such file"),
    ] {
        let args = ["storage", "format", "-t", "abc", "-c", file];
        let args: Vec<_> = args.into_iter().chain(flags.split_whitespace()).collect();
        let ran = s.run(&args);
        assert_eq!((ran.out.as_str(), ran.code), ("", 1), "{flags}: {ran:?}");
        assert!(ran.err.contains(text), "{flags}: {ran:?}");
    }
    assert!(!s.path("a").exists() && !s.path("d").exists());
}

#[test]
fn usage_mistakes_give_one_and_help_gives_nought() {
    let s = Scratch::new();
    for args in ["", "nosuch", "format", "info", "format -c x", "feature-dependencies"] {
        let args: Vec<_> = ["storage"].into_iter().chain(args.split_whitespace()).collect();
        let ran = s.run(&args);
        assert_eq!((ran.out.as_str(), ran.code), ("", 1), "{args:?}: {ran:?}");
        assert!(ran.err.contains("Usage: vltava storage"), "{args:?}: {ran:?}");
    }
    for args in [["storage", "--help"], ["server", "--version"]] {
        let ran = s.run(&args);
        assert_eq!(ran.code, i32::from(args[0] == "server"), "{ran:?}");
    }
}

#[test]
fn releases_and_features_are_explained() {
    let s = Scratch::new();
    let newest = "metadata.version=33 (4.4-IV2)\nkraft.version=1\ntransaction.version=2\n\
                  group.version=1\neligible.leader.replicas.version=1\nshare.version=2\n\
                  streams.version=1";
    s.expect(&["version-mapping"], newest, "", 0);
    let old = "metadata.version=25 (4.0.7)\nkraft.version=1\ntransaction.version=2\n\
               group.version=1\neligible.leader.replicas.version=0\nshare.version=0\n\
               streams.version=0";
    s.expect(&["version-mapping", "-r", "4.0.7"], old, "", 0);
    s.expect(
        &[
            "feature-dependencies",
            "-f",
            "group.version=1",
            "-f",
            "eligible.leader.replicas.version=1",
            "-f",
            "metadata.version=30",
        ],
        "group.version=1 has no dependencies.\neligible.leader.replicas.version=1 requires:\n    \
         metadata.version=23 (4.0-IV1)\nmetadata.version=30 (4.3-IV0) has no dependencies.",
        "",
        0,
    );
    for (feature, err) in [
        (
            "x",
            "Invalid feature format: x. Expected format: 'feature=version' (e.g. 'group.version=1')",
        ),
        ("group.version=a", "Invalid version format: a for feature group.version"),
        ("group.version=9", "Feature level 9 is not supported for feature group.version"),
        ("no.such=1", "Unknown feature: no.such"),
        ("metadata.version=99", "Unknown metadata.version 99"),
    ] {
        s.expect(&["feature-dependencies", "-f", feature], "", err, 1);
    }
    let uuid = s.run(&["storage", "random-uuid"]).out;
    assert_eq!(uuid.trim_end().len(), 22);
    assert!(uuid.trim_end().parse::<vltava_app::base::Uuid>().is_ok());
}

#[test]
fn directories_that_disagree_are_problems() {
    let s = Scratch::new();
    s.fixed();
    assert_eq!(s.run(&["storage", "format", "-t", "abc", "-c", "static"]).code, 0);
    let b = s.path("b").join(META_PROPERTIES);
    let good = fs::read_to_string(&b).unwrap();
    for (text, problem) in [
        (good.replace("abc", "def"), "Mismatched cluster IDs between storage directories."),
        (
            good.replace("node.id=1", "node.id=2"),
            "Mismatched node IDs between storage directories.",
        ),
        ("version=1\n".to_owned(), "Error loading DIR/b/meta.properties: Failed to find node.id"),
    ] {
        fs::write(&b, text).unwrap();
        let ran = s.run(&["storage", "info", "-c", "static"]);
        assert!(ran.out.ends_with(&format!("Found problem:\n  {problem}\n\n")), "{ran:?}");
        assert_eq!(ran.code, 1);
    }
}

#[test]
fn an_unformatted_node_does_not_start_and_says_what_would_help() {
    let s = Scratch::new();
    s.fixed();
    let ran = s.run(&["server", "start", "static"]);
    assert_eq!(ran.code, 1);
    assert_eq!(
        ran.err,
        format!(
            "No readable meta.properties files found: none of DIR/a, DIR/b is formatted\nformat \
             first: {VLTAVA} storage format -t $({VLTAVA} storage random-uuid) -c static (in a \
             multi-node cluster, use the same id on every node)\n"
        )
    );
}

#[test]
fn an_unformatted_controller_of_a_dynamic_quorum_is_told_how_to_join() {
    let s = Scratch::new();
    s.dynamic();
    let ran = s.run(&["server", "start", "dynamic"]);
    assert_eq!(ran.code, 1);
    assert_eq!(
        ran.err,
        format!(
            "No readable meta.properties files found: none of DIR/d is formatted\nfor the first \
             controller of a new cluster, format first: {VLTAVA} storage format -t $({VLTAVA} \
             storage random-uuid) -c dynamic -s\nto join an existing cluster, or after replacing a \
             disk, use that cluster's id instead: {VLTAVA} storage format -t CLUSTER_ID -c dynamic \
             --no-initial-controllers\n"
        )
    );

    // Only the metadata disk is new.
    let ran = s.run(&["storage", "format", "-t", "abc", "-c", "dynamic", "-s"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    fs::remove_dir_all(s.path("d").join("__cluster_metadata-0")).unwrap();
    s.file("replaced", "controller.quorum.bootstrap.servers=localhost:9093\nlog.dirs=DIR/m,DIR/d");
    let ran = s.run(&["server", "start", "replaced"]);
    assert!(ran.err.ends_with("-t abc -c replaced -g --no-initial-controllers\n"), "{ran:?}");
}

#[test]
fn mistakes_in_a_file_are_told_together() {
    let s = Scratch::new();
    s.file("bad", "log.dirs=DIR/x\nnum.partitions=none\nnum.io.threads=-");
    let ran = s.run(&["server", "start", "bad"]);
    assert_eq!(ran.code, 1);
    assert_eq!(
        ran.err,
        "bad:6: num.partitions=none: Not a number of type INT\n\
         bad:7: num.io.threads=-: Not a number of type INT\n"
    );
    s.file(
        "tls",
        "listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT\n\
                   controller.quorum.voters=1@localhost:9093\n\
                   inter.broker.listener.name=PLAINTEXT",
    );
    let ran = s.run(&["server", "start", "tls"]);
    assert!(
        ran.err.contains("listener PLAINTEXT uses TLS and needs a certificate and private key")
    );
    assert_eq!(ran.code, 1);
}

#[test]
fn the_installed_names_run_the_commands_of_a_guide() {
    let s = Scratch::new();
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let prefix = s.path("k");
    let installed = Command::new(root.join("scripts/install"))
        .arg("--prefix")
        .arg(&prefix)
        .env("VLTAVA_BINARY", env!("CARGO_BIN_EXE_vltava"))
        .status()
        .unwrap();
    assert!(installed.success());
    let shell = |line: &str| {
        let ran = Command::new("sh").args(["-ec", line]).current_dir(&prefix).output().unwrap();
        assert!(ran.status.success(), "{line}: {ran:?}");
        String::from_utf8(ran.stdout).unwrap()
    };
    // A directory of the same name in /tmp, which this host may have, would be used instead.
    shell("sed -i s/kraft-combined-logs/vltava-guide-logs/ config/server.* config/kraft/server.*");
    let out = shell(
        "KAFKA_CLUSTER_ID=$(bin/kafka-storage.sh random-uuid)\n\
         bin/kafka-storage.sh format -t $KAFKA_CLUSTER_ID -c config/kraft/server.properties\n\
         bin/kafka-storage.sh info -c config/kraft/server.properties\n\
         bin/kafka-server-start.sh --version",
    );
    assert!(out.contains("Found metadata: {cluster.id="), "{out}");
    assert!(out.contains("compatible with Apache Kafka 4.4.0"), "{out}");
    // As Kafka's quickstart has it.
    let data = prefix.join("data/vltava-guide-logs");
    assert!(data.join("meta.properties").exists(), "{out}");
    fs::remove_dir_all(data).unwrap();
    let out = shell(
        "KAFKA_CLUSTER_ID=\"$(bin/kafka-storage.sh random-uuid)\"\n\
         bin/kafka-storage.sh format --standalone -t $KAFKA_CLUSTER_ID -c config/server.properties",
    );
    assert!(out.contains("Formatting metadata directory"), "{out}");
    let shipped = "config/producer.properties config/consumer.properties config/server.properties \
                   config/kraft/broker.properties config/kraft/controller.properties";
    shell(&format!("test -L bin/kafka-server-stop.sh; ls {shipped}"));
}

/// All files below `at` with their content.
fn tree(at: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(at).unwrap() {
        let path = entry.unwrap().path();
        match path.is_dir() {
            true => all.extend(tree(&path)),
            false => _ = all.insert(path.clone(), fs::read(&path).unwrap()),
        }
    }
    all
}

/// What Apache Kafka has in its log directory after a clean stop, `metadata` being the content of
/// `__cluster_metadata-0`.
fn kafkas_directory(at: &Path, metadata: &[(&str, &[u8])]) {
    let put = |name: &str, content: &[u8]| {
        let path = at.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    };
    let id = "#\n#Sat Dec 19 20:00:00 UTC 2026\ncluster.id=abc\nnode.id=1\nversion=1\n";
    // Without directory.id, as Kafka 3.6 wrote it: a start that takes it for ours adds one.
    put("meta.properties", id.as_bytes());
    put(".kafka_cleanshutdown", br#"{"version":0,"brokerEpoch":7}"#);
    put("recovery-point-offset-checkpoint", b"0\n1\norders 0 2\n");
    put("orders-0/partition.metadata", b"version: 0\ntopic_id: MvDxzVmcRsaTz33bUuRU6A");
    put("orders-0/00000000000000000000.log", &kafkas_records());
    for (name, content) in metadata {
        put(&format!("__cluster_metadata-0/{name}"), content);
    }
}

/// Data as Kafka's controller appends it: several records in a batch, none with a key.
fn kafkas_records() -> Vec<u8> {
    let mut batch = BatchBuilder::default().base_offset(1).leader_epoch(1);
    for value in [&b"\x01\x0c\x00\x11metadata.version\x00\x1e\x00"[..], b"\x01\x14\x00\x00"] {
        batch.append(5, None, Some(value), &[]).unwrap();
    }
    batch.finish().to_vec()
}

#[test]
fn directories_of_apache_kafka_are_refused_and_stay_as_they_are() {
    let leader = control_batch(ControlType::LeaderChange, &[0, 0, 0, 0, 0, 1, 1, 1, 0], 0, 1, 5);
    let header = control_batch(ControlType::SnapshotHeader, &[0; 11], 0, 1, 5);
    let log = [leader.to_vec(), kafkas_records()].concat();
    let snapshot = [header.to_vec(), kafkas_records()].concat();
    let (first, later) = ("00000000000000000000.log", "00000000000000000900.log");
    let image = "00000000000000000900-0000000003.checkpoint";
    let vote: &[u8] = br#"{"leaderId":1,"leaderEpoch":3,"votedId":1,"votedDirectoryId":"MvDxzVmcRsaTz33bUuRU6A","data_version":1}"#;
    for (names, files) in [
        ("a log", &[(first, &log[..]), ("quorum-state", vote)][..]),
        ("a snapshot, and a log that begins with it", &[(image, &snapshot), (later, b"")]),
        (
            "a snapshot alone",
            &[(image, &snapshot), ("00000000000000000900-0000000003.checkpoint.part", b"x")],
        ),
        ("a vote alone", &[("quorum-state", vote), (first, b"")]),
    ] {
        let s = Scratch::new();
        s.file("node", "controller.quorum.voters=1@localhost:9093\nlog.dirs=DIR/d");
        kafkas_directory(&s.path("d"), files);
        let before = tree(&s.path("d"));
        let refused = |args: &[&str]| {
            let ran = s.run(args);
            assert_eq!((ran.code, ran.out.as_str()), (1, ""), "{names}: {ran:?}");
            assert!(ran.err.contains("was written by Apache Kafka"), "{names}: {ran:?}");
            assert!(ran.err.contains("log.dirs"), "what to do: {ran:?}");
        };
        refused(&["server", "start", "node"]);
        refused(&["storage", "format", "-t", "abc", "-c", "node", "-g"]);
        assert!(tree(&s.path("d")) == before, "{names}: changed");
        fs::remove_file(s.path("d").join(META_PROPERTIES)).unwrap();
        refused(&["server", "start", "node"]);
        refused(&["storage", "format", "-t", "abc", "-c", "node", "-s"]);
        assert!(!s.path("d").join(META_PROPERTIES).exists(), "{names}: formatted");
    }
}

#[test]
fn a_damaged_file_is_called_damaged() {
    let s = Scratch::new();
    s.fixed();
    assert_eq!(s.run(&["storage", "format", "-t", "abc", "-c", "static"]).code, 0);
    let good = fs::read_to_string(s.path("a").join(META_PROPERTIES)).unwrap();
    // The metadata directory is b.
    for (dir, text) in [("b", ""), ("b", "\0\0\0\0\0"), ("b", &good[..60]), ("a", "node.id=1\n")] {
        let path = s.path(dir).join(META_PROPERTIES);
        let whole = fs::read(&path).unwrap();
        fs::write(&path, text).unwrap();
        let damaged = format!("DIR/{dir}/meta.properties is corrupt: ");
        let ran = s.run(&["storage", "format", "-t", "abc", "-c", "static", "--ignore-formatted"]);
        assert_eq!((ran.code, ran.out.as_str()), (1, ""), "{text:?}: {ran:?}");
        assert!(ran.err.starts_with(&damaged), "{text:?}: {ran:?}");
        if dir == "b" {
            let ran = s.run(&["server", "start", "static"]);
            assert!(ran.err.starts_with(&damaged) && ran.code == 1, "{text:?}: {ran:?}");
            assert!(ran.err.contains("format -t abc -c static -g"), "what to do: {ran:?}");
        }
        fs::write(&path, whole).unwrap();
    }
}

#[test]
fn the_hint_for_a_corrupt_file_keeps_the_initial_voters() {
    let founders = "--initial-controllers=1@localhost:9093:AQEBAQEBAQEBAQEBAQEBAQ,\
                    2@[::1]:9094:AgICAgICAgICAgICAgICAg";
    for flag in ["--standalone", "--no-initial-controllers", founders] {
        let s = Scratch::new();
        s.dynamic();
        assert_eq!(s.run(&["storage", "format", "-t", "abc", "-c", "dynamic", flag]).code, 0);
        let voters = s.first_checkpoint("d").voters;
        fs::write(s.path("d").join(META_PROPERTIES), "").unwrap();

        let output = s.run(&["server", "start", "dynamic"]).err;
        let hint = output.split_once("keeps its partitions: ").unwrap().1;
        let hint = hint.replace("DIR/", "").replace("CLUSTER_ID", "abc");
        let ran = Command::new("sh").args(["-c", &hint]).current_dir(s.path("")).output().unwrap();
        assert!(ran.status.success(), "{hint}: {ran:?}");
        assert_eq!(s.first_checkpoint("d").voters, voters, "{hint}");
    }
}
