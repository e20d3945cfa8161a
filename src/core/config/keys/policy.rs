//! Topic policies.

use super::row::keys;

keys! {
    /// They apply only as cluster-wide dynamic configs, and `config::policy` reads them.
    pub struct PolicyConfig;

    /// With `log`, a change that violates a policy is logged and allowed. Like all policies, it can
    /// be set only as a cluster-wide dynamic config.
    "vltava.policy.mode": string("enforce").one_of(&["enforce", "log"]).cluster_wide()
        => mode: String;
    /// A regular expression that the whole name of a topic must match.
    "vltava.policy.topic.name": string().cluster_wide();
    /// The allowed numbers of partitions, such as `1..100`.
    "vltava.policy.topic.partitions": string().cluster_wide();
    /// The allowed replication factors, such as `3..`.
    "vltava.policy.topic.replicas": string().cluster_wide();
    /// The allowed values of topic configs, such as
    /// `retention.ms:3600000..2592000000; cleanup.policy:delete`.
    "vltava.policy.topic.configs": string().cluster_wide();
    /// Topic configs that must keep the cluster's default.
    "vltava.policy.topic.fixed": list("").cluster_wide();
    /// A regular expression of the topics whose records must not be removed by DeleteTopics,
    /// DeleteRecords or a shorter retention.
    "vltava.policy.topic.protected": string().cluster_wide();
    /// A regular expression of the topics to which no policy applies, apart from the protection.
    "vltava.policy.topic.exempt": string().cluster_wide();
}
