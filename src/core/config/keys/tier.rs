//! Tiered storage.

use super::row::keys;
use crate::config::jaas::Secret;

keys! {
    /// The bucket, and the work on it.
    pub struct TierKeys;

    /// Where tiered topics keep their old segments: `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`,
    /// `az://CONTAINER/PREFIX` or `file:///DIRECTORY`. Setting it on all brokers enables tiered
    /// storage. A prefix that ends with `*` is joined to object names without a slash.
    "vltava.remote.storage.url": string().broker().name() => url: Option<String>;
    /// URL of a server that speaks the API of S3 or Azure, such as `https://minio:9000`.
    "vltava.remote.storage.endpoint": string().broker().name() => endpoint: Option<String>;
    /// The region of an S3 bucket.
    "vltava.remote.storage.region": string().broker() => region: Option<String>;
    /// The S3 access key id, or the name of the Azure storage account. Without it, credentials come
    /// from the provider's environment variables, workload identity or instance metadata.
    "vltava.remote.storage.access.key.id": string().broker() => access_key_id: Option<String>;
    /// The S3 secret access key, or the key of the Azure storage account.
    "vltava.remote.storage.secret.access.key": password().broker();
    /// The session token of temporary S3 credentials. It is read once, at the start.
    "vltava.remote.storage.session.token": password().broker() => session_token: Option<Secret>;
    /// The JSON file of a Google Cloud service account or external account.
    "vltava.remote.storage.credentials.file": string().broker().path()
        => credentials_file: Option<String>;
    /// At least 32 random characters, the same on all brokers. It encrypts the metadata and group
    /// offsets in the bucket. Without it, SCRAM credentials are not uploaded and cannot be
    /// restored.
    "vltava.remote.storage.encryption.key": password().broker();
    /// Further encryption keys, separated by commas, that are only used for reading. They keep
    /// earlier restore points readable after a key rotation.
    "vltava.remote.storage.decryption.keys": password().broker();
    /// Memory, in bytes, for records that are read from the bucket, with their indexes.
    /// Unless set, it scales with `vltava.memory.budget.bytes`.
    "vltava.remote.storage.cache.bytes": long(100_663_296).min(8_388_608).broker()
        => cache_bytes: i64;
    /// How long, in milliseconds, a record of a tiered topic may wait for its upload, whatever
    /// the size of its segment and the copy lag. -1 for no limit.
    "vltava.remote.storage.max.age.ms": long(-1).min(-1).cluster_wide() => max_age_ms: i64;
    /// Puts every topic into the bucket, compacted ones too, so that a restore lacks no record
    /// that is older than this many milliseconds. -1: only tiered topics are in the bucket.
    "vltava.remote.storage.backup.age.ms": long(-1).min(-1).cluster_wide() => backup_age_ms: i64;
    /// How long, in milliseconds, a restore point is kept. A change applies to later points only,
    /// and none expires before an earlier one. The time does not count while no points are written.
    "vltava.remote.storage.backup.retention.ms": long(259_200_000).min(0).cluster_wide()
        => backup_retention_ms: i64;
    /// Whether a cluster that has no backup yet starts with restore points.
    "vltava.remote.storage.backup.start.with.points": boolean(true).broker()
        .unused("every backup uses restore points");
    /// How long, in milliseconds, the objects of a deleted topic stay in the bucket. A cluster
    /// that was down while a copy of it deleted the topic has that long to return.
    "vltava.remote.storage.delete.grace.ms": long(86_400_000).min(0).cluster_wide()
        => delete_grace_ms: i64;
    /// Whether this broker never writes to the bucket or deletes from it, as in a cluster that is
    /// restored beside the one that owns the bucket.
    "vltava.remote.storage.read.only": boolean(false).broker() => read_only: bool;
    /// Whether uploads to S3 carry a SHA-256 checksum, which Object Lock requires.
    "vltava.remote.storage.s3.checksum": boolean(false).broker() => s3_checksum: bool;
    /// Whether the bucket's name is part of the host name (`BUCKET.HOST`), rather than of the path.
    "vltava.remote.storage.s3.virtual.hosted": boolean(false).broker() => s3_virtual_hosted: bool;
    /// The id or ARN of the AWS KMS key with which S3 encrypts the objects (SSE-KMS).
    "vltava.remote.storage.s3.kms.key.id": string().broker() => s3_kms_key_id: Option<String>;
    /// Interval, in milliseconds, between checks for segments to upload and to expire.
    "remote.log.manager.task.interval.ms": long(30_000).min(1).broker() => interval_ms: i64;
    /// Bytes a second that a broker uploads.
    "remote.log.manager.copy.max.bytes.per.second": long(9_223_372_036_854_775_807).min(1)
        .cluster_wide() => copy_bytes_per_second: i64;
    /// Bytes of records a second that a broker downloads.
    "remote.log.manager.fetch.max.bytes.per.second": long(9_223_372_036_854_775_807).min(1)
        .cluster_wide() => fetch_bytes_per_second: i64;
    /// How long, in milliseconds, a fetch that has no other records waits for the bucket at least.
    "remote.fetch.max.wait.ms": int(500).min(1).cluster_wide() => fetch_wait_ms: i32;
    /// How long, in milliseconds, ListOffsets waits for the bucket if the request has no timeout.
    "remote.list.offsets.request.timeout.ms": long(30_000).min(1).cluster_wide()
        => list_offsets_timeout_ms: i64;
}
