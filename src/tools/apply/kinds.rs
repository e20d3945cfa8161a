//! The kinds that `apply` does not apply, and whether skipping one leaves something out. No I/O.

use super::yaml::Field;

/// Strimzi's kinds for what its operator deploys.
const DEPLOYED: [&str; 9] = [
    "Kafka",
    "KafkaNodePool",
    "KafkaConnect",
    "KafkaConnectS2I",
    "KafkaConnector",
    "KafkaBridge",
    "KafkaMirrorMaker",
    "KafkaMirrorMaker2",
    "KafkaRebalance",
];
const APPLIED: [&str; 4] = ["KafkaTopic", "KafkaUser", "ClusterConfig", "Schema"];
/// Of Kubernetes' core group, in which OpenShift once had its `Template` too.
const INERT_CORE_KINDS: [&str; 10] = [
    "ConfigMap",
    "Endpoints",
    "LimitRange",
    "Namespace",
    "PersistentVolume",
    "PersistentVolumeClaim",
    "Pod",
    "ResourceQuota",
    "Service",
    "ServiceAccount",
];
/// API groups in which no kind holds or refers to resources of other kinds.
const INERT_GROUPS: [&str; 15] = [
    "admissionregistration.k8s.io",
    "apiextensions.k8s.io",
    "apps",
    "autoscaling",
    "batch",
    "cert-manager.io",
    "external-secrets.io",
    "gateway.networking.k8s.io",
    "monitoring.coreos.com",
    "networking.k8s.io",
    "policy",
    "rbac.authorization.k8s.io",
    "route.openshift.io",
    "scheduling.k8s.io",
    "storage.k8s.io",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Other {
    /// It declares no topic, user, config or schema.
    Inert,
    /// It may, as a `Template`, a `HelmRelease` or another operator's `Topic` does.
    Unknown,
    /// It seems to be meant as one of the kinds that are applied.
    Misspelt,
    /// It changes what other documents mean.
    Kustomization,
}

/// The chart takes its files from such a ConfigMap.
fn embeds_resources(document: &Field) -> bool {
    let values = document.get("data").entries().unwrap_or_default();
    let mut texts = values.iter().filter_map(|(_, value)| value.text().ok());
    texts.any(|text| text.contains("kafka.strimzi.io/v") || text.contains("vltava/v"))
}

pub(super) fn classify(kind: &str, version: &str, document: &Field) -> Other {
    let group = version.split_once('/').map_or("", |(group, _)| group);
    let is_ours = group == "kafka.strimzi.io" || version.starts_with("vltava");
    match group {
        _ if DEPLOYED.contains(&kind) => Other::Inert,
        _ if is_ours || kind.ends_with("List") || APPLIED.contains(&kind) => Other::Misspelt,
        "kustomize.config.k8s.io" => Other::Kustomization,
        "" if INERT_CORE_KINDS.contains(&kind) && !embeds_resources(document) => Other::Inert,
        _ if INERT_GROUPS.contains(&group) => Other::Inert,
        _ => Other::Unknown,
    }
}
