//! A cluster as Apache Kafka 3.9.2 left it in ZooKeeper. Test code only.

use super::zookeeper::{Znode, Znodes, ZookeeperError, cluster_id, read};
use crate::{
    base::{NodeId, Uuid},
    metadata::{
        ConfigResource,
        credentials::ScramMechanism,
        features::METADATA_VERSION,
        quotas::{EntityKind, Limit},
    },
};

const CREDENTIAL: &str = "salt=jigheDB2KyHD+xHeW9ZCfxOIEkcZGSoV,\
    stored_key=KawmbVkRxVmR11+2mRetAUpGN+XOOVnM3uFNx9H3z74=,\
    server_key=XuxW1vbzeU6HDGkV2lstHTyWtc2z++mo7fen1hp0mNA=,iterations=4096";

fn znodes() -> Znodes {
    let user = format!(r#"{{"version":1,"config":{{"SCRAM-SHA-256":"{CREDENTIAL}"}}}}"#);
    let all = [
        ("/cluster/id", r#"{"version":"1","id":"_8FM4ltQRyCygNGJVcvK4A"}"#),
        ("/controller_epoch", "2"),
        ("/brokers/ids", ""),
        ("/brokers/topics", ""),
        (
            "/brokers/topics/a",
            r#"{"partitions":{"0":[1,2],"1":[2,1]},"topic_id":"UEJrgekFQ06JEOZU3v47qg",
                "adding_replicas":{},"removing_replicas":{},"version":3}"#,
        ),
        ("/brokers/topics/a/partitions", ""),
        ("/brokers/topics/a/partitions/0", ""),
        (
            "/brokers/topics/a/partitions/0/state",
            r#"{"controller_epoch":1,"leader":1,"version":1,"leader_epoch":7,"isr":[1]}"#,
        ),
        // As before 2.8.
        ("/brokers/topics/old", r#"{"version":1,"partitions":{"0":[1]}}"#),
        ("/brokers/topics/gone", r#"{"version":1,"partitions":{"0":[1]}}"#),
        ("/admin/delete_topics/gone", ""),
        ("/config/topics/gone", r#"{"version":1,"config":{"retention.ms":"1"}}"#),
        ("/config/topics/a", r#"{"version":1,"config":{"segment.bytes":"1048576"}}"#),
        ("/config/brokers/<default>", r#"{"version":1,"config":{"log.cleaner.threads":"2"}}"#),
        ("/config/users", ""),
        ("/config/users/<default>", r#"{"version":1,"config":{"producer_byte_rate":"100000"}}"#),
        ("/config/users/al%20ice", &user),
        ("/config/users/al%20ice/clients", ""),
        (
            "/config/users/al%20ice/clients/<default>",
            r#"{"version":1,"config":{"consumer_byte_rate":"5"}}"#,
        ),
        ("/kafka-acl/Topic", ""),
        ("/kafka-acl-extended/prefixed/Topic", ""),
        (
            "/kafka-acl-extended/prefixed/Topic/a",
            r#"{"acls":[{"principal":"User:alice","permissionType":"Allow","host":"*",
                "operation":"DescribeConfigs"}],"version":1}"#,
        ),
        (
            "/latest_producer_id_block",
            r#"{"version":1,"broker":1,"block_start":"0","block_end":"999"}"#,
        ),
    ];
    let znode = |(created, (path, data)): (i64, (&str, &str))| {
        (path.to_owned(), Znode { data: data.as_bytes().to_vec(), version: 3, created })
    };
    (70..).zip(all).map(znode).collect()
}

#[test]
fn everything_comes_along() {
    let znodes = znodes();
    assert_eq!(cluster_id(&znodes).as_deref(), Some("_8FM4ltQRyCygNGJVcvK4A"));
    let image = read(&znodes, false).unwrap().image;
    assert_eq!(image.features().level(METADATA_VERSION), 21);
    let names: Vec<_> = image.topics().iter().map(|t| &*t.name).collect();
    assert_eq!(names, ["a", "old"]);
    let topic = image.topics().by_name("a").unwrap();
    assert_eq!(topic.id.to_string(), "UEJrgekFQ06JEOZU3v47qg");
    let first = topic.partition(0).unwrap();
    assert_eq!((&*first.replicas, &*first.isr), (&[NodeId(1), NodeId(2)][..], &[NodeId(1)][..]));
    assert_eq!((first.leader, first.leader_epoch, first.partition_epoch), (None, 7, 3));
    assert_eq!(topic.partition(1).unwrap().isr.len(), 2);
    let old = image.topics().by_name("old").unwrap().id;
    assert!(old != Uuid::ZERO && !old.is_reserved());
    assert_eq!(read(&znodes, false).unwrap().image, image, "each node finds the same ids");
    assert_eq!(
        image.configs().value(&ConfigResource::topic("a"), "segment.bytes"),
        Some("1048576")
    );
    assert!(image.configs().topic("gone").is_empty());
    let brokers = ConfigResource::all_brokers();
    assert_eq!(image.configs().value(&brokers, "log.cleaner.threads"), Some("2"));
    let credential = image.scram().get("al ice", ScramMechanism::Sha256).unwrap();
    assert_eq!((credential.iterations, credential.stored_key.len()), (4096, 32));
    let limits = |user: Option<&str>, client: Option<Option<&str>>| {
        let mut entity = [(EntityKind::User, user.map(Into::into))].into_iter().collect();
        if let Some(client) = client {
            std::collections::BTreeMap::insert(
                &mut entity,
                EntityKind::ClientId,
                client.map(Into::into),
            );
        }
        image.quotas().get(&entity).unwrap().values().copied().collect::<Vec<_>>()
    };
    assert_eq!(limits(None, None), [Limit(100_000.0)]);
    assert_eq!(limits(Some("al ice"), Some(None)), [Limit(5.0)]);
    let (_, acl) = image.acls().iter().next().unwrap();
    let message = "ALLOW User:alice to DESCRIBE_CONFIGS on PREFIXED TOPIC a from host *";
    assert_eq!(acl.to_string(), message);
    assert_eq!(image.next_producer_id(), 1000);
}

#[test]
fn what_is_not_ready_is_refused_with_the_cause() {
    let refused = |path: &str, data: &str| {
        let mut znodes = znodes();
        let data = data.as_bytes().to_vec();
        znodes.insert(path.to_owned(), Znode { data, ..Znode::default() });
        read(&znodes, false).unwrap_err().to_string()
    };
    assert!(refused("/brokers/ids/7", "{}").contains("broker 7 is running"));
    assert!(refused("/admin/reassign_partitions", "{}").contains("reassignment"));
    let secret = r#"{"version":1,"config":{"ssl.key.password":"x"}}"#;
    assert!(refused("/config/brokers/1", secret).contains("ssl.key.password of /config/brokers/1"));
    let certificate =
        r#"{"version":1,"config":{"listener.name.a.ssl.truststore.certificates":"x"}}"#;
    assert!(refused("/config/brokers/1", certificate).contains("is encrypted"));
    assert!(refused("/migration", "{}").contains("a migration to KRaft has started"));
    for (path, data) in [
        ("/brokers/topics/b", "{"),
        ("/brokers/topics/b", r#"{"partitions":{"0":["x"]}}"#),
        ("/config/users/bob", r#"{"version":1,"config":{"producer_byte_rate":"much"}}"#),
        ("/kafka-acl/Topic/b", r#"{"acls":[{"principal":"alice"}]}"#),
    ] {
        let message = refused(path, data);
        assert!(message.starts_with(&format!("znode {path}: ")), "{message}");
    }
    assert!(matches!(read(&Znodes::new(), false), Err(ZookeeperError::Rejected(_))));
}
