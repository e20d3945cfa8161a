//! What is changed while nodes run: settings of brokers by their effect, levels of logs, and
//! subscriptions to clients' metrics.

use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use vltava_app::{
    base::ErrorCode,
    wire::api::{
        configs::{
            AlterConfigsResourceResponse, DescribeConfigsRequest, DescribeConfigsResource,
            DescribeConfigsResult, ListConfigResourcesRequest,
        },
        offsets::{DescribeProducersRequest, DescribeProducersTopic},
    },
};

use crate::harness::{Cluster, Node, WAIT_TIMEOUT, eventually, requests::BROKER};

const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;

fn describe(node: &Node, resource_type: i8, name: &str) -> DescribeConfigsResult {
    let resource = DescribeConfigsResource {
        resource_type,
        resource_name: name.to_owned(),
        configuration_keys: None,
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    node.call(&request, 4).results.remove(0)
}

/// The value of one key and where it comes from.
fn value(node: &Node, resource: (i8, &str), key: &str) -> (Option<String>, i8) {
    let all = describe(node, resource.0, resource.1);
    assert_eq!(all.error_code, ErrorCode::None, "{all:?}");
    let one = all.configs.into_iter().find(|c| c.name == key).unwrap();
    (one.value, one.config_source)
}

/// Takes a key away.
fn delete(node: &Node, resource: (i8, &str), key: &str) -> AlterConfigsResourceResponse {
    node.alter(resource, &[(key, None)])
}

fn set(node: &Node, resource: (i8, &str), key: &str, value: &str) {
    let done = node.alter(resource, &[(key, Some(value))]);
    assert_eq!(done.error_code, ErrorCode::None, "{done:?}");
}

fn refused(node: &Node, resource: (i8, &str), key: &str, value: &str) -> (ErrorCode, String) {
    let done = node.alter(resource, &[(key, Some(value))]);
    (done.error_code, done.error_message.unwrap_or_default())
}

/// Producers that the leader of partition 0 remembers.
fn producers(node: &Node, topic: &str) -> usize {
    let topic = DescribeProducersTopic { name: topic.to_owned(), partition_indexes: vec![0] };
    let response = node.call(&DescribeProducersRequest { topics: vec![topic] }, 0);
    response.topics[0].partitions[0].active_producers.len()
}

#[test]
fn what_changes_while_brokers_run_takes_effect() {
    let cluster = Cluster::with_brokers(2, "producer.id.expiration.check.interval.ms=50\n");
    let node = cluster.node(2);
    cluster.node(2).place("t", &[&[2, 3]]);
    let producer: BaseProducer = node.client().set("enable.idempotence", "true").create().unwrap();
    let payload = [7; 5_000];
    let send = || {
        producer.send(BaseRecord::<(), _>::to("t").payload(&payload).partition(0)).unwrap();
        producer.flush(WAIT_TIMEOUT).unwrap();
    };
    send();
    assert_eq!(producers(node, "t"), 1);
    set(node, (BROKER, ""), "producer.id.expiration.ms", "1");
    eventually("the producer is forgotten", || producers(node, "t") == 0);

    set(node, (BROKER, ""), "num.replica.fetchers", "2");
    eventually("there is another fetcher", || {
        cluster.node(3).log().contains("Changed num.replica.fetchers from 1 to 2")
    });
    cluster.node(2).produce("t", 3, 100);
    let in_sync = || cluster.node(2).partition("t", 0).is_some_and(|p| p.isr_nodes.len() == 2);
    assert!(in_sync());

    // A key without effect is accepted if Kafka updates it dynamically.
    set(node, (BROKER, "2"), "num.io.threads", "9");
    let (code, why) = refused(node, (BROKER, "2"), "queued.max.requests", "9");
    assert_eq!(code, ErrorCode::InvalidRequest);
    assert!(why.contains("queued.max.requests has no effect"), "{why}");
    let all = describe(node, BROKER, "2").configs;
    assert!(all.iter().any(|c| c.name == "queued.max.requests" && c.read_only));
    assert!(all.iter().any(|c| c.name == "num.replica.fetchers" && !c.read_only));
    // A broker's settings go to that broker.
    let (code, why) = refused(node, (BROKER, "3"), "log.cleaner.threads", "2");
    assert_eq!(code, ErrorCode::InvalidRequest);
    assert_eq!(why, "Unexpected broker id, expected 2, but received 3");
}

#[test]
fn log_levels_change_while_nodes_run() {
    const REQUESTS: &str = "kafka.request.logger";
    let cluster = Cluster::with_brokers(1, "");
    let (node, of) = (cluster.node(2), (BROKER_LOGGER, "2"));
    let level = |logger: &str| value(node, of, logger).0.unwrap();
    assert_eq!(value(node, of, "root"), (Some("INFO".to_owned()), 6));
    assert_eq!(level(REQUESTS), "WARN");
    let output_of = || node.log().matches("api=ListConfigResources").count();
    let send = || node.call(&ListConfigResourcesRequest::default(), 1);
    send();
    set(node, of, REQUESTS, "DEBUG");
    assert_eq!((level(REQUESTS), level("kafka")), ("DEBUG".to_owned(), "INFO".to_owned()));
    assert_eq!(output_of(), 0);
    send();
    assert_eq!(output_of(), 1, "{}", node.log());
    assert_eq!(delete(node, of, REQUESTS).error_code, ErrorCode::None);
    send();
    assert_eq!((output_of(), level(REQUESTS)), (1, "WARN".to_owned()));

    set(node, of, "kafka.server.ReplicaManager", "TRACE");
    set(node, of, "root", "ERROR");
    assert_eq!(
        (level("kafka.log"), level("kafka.server.ReplicaManager")),
        ("ERROR".to_owned(), "TRACE".to_owned())
    );
    set(node, of, "root", "INFO");

    let (code, why) = refused(node, of, "kafka.Nothing", "INFO");
    assert_eq!((code, &*why), (ErrorCode::InvalidConfig, "Logger kafka.Nothing does not exist!"));
    assert_eq!(refused(node, of, "kafka", "LOUD").0, ErrorCode::InvalidConfig);
    assert_eq!(refused(node, (BROKER_LOGGER, "1"), "kafka", "INFO").0, ErrorCode::InvalidRequest);
    assert_eq!(delete(node, of, "root").error_code, ErrorCode::InvalidRequest);
    assert_eq!(describe(node, BROKER_LOGGER, "").error_code, ErrorCode::InvalidRequest);
    // A controller has loggers, too.
    let controller = cluster.node(1);
    set(controller, (BROKER_LOGGER, "1"), "org.apache.kafka.controller", "DEBUG");
    let controllers = value(controller, (BROKER_LOGGER, "1"), "kafka.controller");
    assert_eq!(controllers.0.as_deref(), Some("DEBUG"));
}

#[test]
fn subscriptions_to_client_metrics_are_kept_and_shown() {
    let cluster = Cluster::with_brokers(1, "");
    let (node, of) = (cluster.node(2), (CLIENT_METRICS, "basic"));
    let listed = || {
        let request = ListConfigResourcesRequest { resource_types: vec![CLIENT_METRICS] };
        let names = node.call(&request, 1).config_resources.into_iter().map(|r| r.resource_name);
        names.collect::<Vec<_>>()
    };
    assert_eq!(value(node, of, "interval.ms"), (Some("300000".to_owned()), 5));
    set(node, of, "interval.ms", "1000");
    set(node, of, "metrics", "org.apache.kafka.producer.");
    assert_eq!(value(node, of, "interval.ms"), (Some("1000".to_owned()), 7));
    assert_eq!(listed(), ["basic"]);
    assert_eq!(refused(node, of, "interval.ms", "1").0, ErrorCode::InvalidRequest);
    assert_eq!(refused(node, of, "match", "who=me").0, ErrorCode::InvalidConfig);
    assert_eq!(refused(node, (CLIENT_METRICS, ""), "metrics", "*").0, ErrorCode::InvalidRequest);
    for key in ["interval.ms", "metrics"] {
        assert_eq!(delete(node, of, key).error_code, ErrorCode::None);
    }
    assert_eq!(listed(), Vec::<String>::new());
}
