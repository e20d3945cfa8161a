# Alerts for Prometheus (rule_files). Thresholds and durations are starting points: adjust them to your services.
#
# Scrape every node, under any job name. A cluster is identified by its cluster id and, where targets have them,
# the labels `namespace` and `cluster`. Keep the rules in one group: later ones read what earlier ones record.
#
# The annotation `runbook` names the page and section of the manual that say what to do.
groups:
  - name: vltava
    rules:
      # The nodes that respond, one per target: a duplicate would fail the joins below.
      - record: vltava:node:info
        expr: |
          topk by (job, instance, namespace, cluster) (1,
            group by (job, instance, namespace, cluster, cluster_id, node_id) (vltava_node_info))
      # When each node last responded, for as long as it is a target. `up` alone does not say whose target it is.
      - record: vltava:node:last_seen
        expr: |
          topk by (job, instance, namespace, cluster) (1,
            vltava:node:info * time()
            or on (job, instance, namespace, cluster)
            (last_over_time(vltava:node:last_seen[1d]) and on (job, instance, namespace, cluster) up == 0))
      # -1 if no node hears from an active controller.
      - record: vltava:cluster:leader
        expr: |
          max by (cluster_id, namespace, cluster) (
            kafka_server_raftmetrics_current_leader
            * on (job, instance, namespace, cluster) group_left (cluster_id) vltava:node:info)
      # These move with the controller, a leader or a coordinator, and vanish in between. They are recorded without
      # the node, and their alerts read the last value, so that a failover neither resolves nor restarts an alert.
      - record: vltava:cluster:offline_partitions
        expr: |
          max by (cluster_id, namespace, cluster) (
            kafka_controller_kafkacontroller_offlinepartitionscount
            * on (job, instance, namespace, cluster) group_left (cluster_id) vltava:node:info)
      - record: vltava:cluster:under_min_isr
        expr: |
          sum by (cluster_id, namespace, cluster) (
            kafka_server_replicamanager_underminisrpartitioncount
            * on (job, instance, namespace, cluster) group_left (cluster_id) vltava:node:info)
      - record: vltava:broker:fenced
        expr: |
          max by (cluster_id, namespace, cluster, broker) (
            vltava_broker_fenced
            * on (job, instance, namespace, cluster) group_left (cluster_id) vltava:node:info)
      - record: vltava:voter:up
        expr: |
          max by (cluster_id, namespace, cluster, voter) (
            vltava_quorum_voter_up
            * on (job, instance, namespace, cluster) group_left (cluster_id) vltava:node:info)
      - record: vltava:consumergroup:lag_seconds
        expr: |
          max by (cluster_id, namespace, cluster, consumergroup, topic) (
            vltava_consumergroup_lag_seconds_max
            * on (job, instance, namespace, cluster) group_left (cluster_id) vltava:node:info)

      # Fires while the targets are down, and for a day after they have left service discovery. `topk` forgets a
      # cluster whose targets now belong to another.
      - alert: ClusterDown
        expr: |
          time() - max by (cluster_id, namespace, cluster) (
            topk by (job, instance, namespace, cluster) (1, last_over_time(vltava:node:last_seen[1d])))
          unless on (cluster_id, namespace, cluster) vltava:node:info
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: 'No node of cluster {{ $labels.cluster_id }} has responded for {{ $value | humanizeDuration }}'
          description: 'Start the nodes, or check the network to Prometheus. If the cluster was deleted, silence this alert for a day.'
          runbook: 'docs/runbook.md#a-node-is-down'
      # For a Prometheus that started during the outage, and has nothing to remember.
      - alert: NoNodeScraped
        expr: absent_over_time(vltava:node:info[1d])
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'Prometheus knows of no Vltava node'
          description: 'Start the nodes, set vltava.http.listener, and add them to the scrape configuration.'
          runbook: 'docs/operations.md#monitoring'
      - alert: NoActiveController
        expr: vltava:cluster:leader < 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'No controller is active in cluster {{ $labels.cluster_id }}: topics, leaders and groups cannot change'
          description: 'Start the controllers that are down; /healthz?quorum on one of them has details.'
          runbook: 'docs/runbook.md#a-node-is-down'
      - alert: OfflinePartitions
        expr: last_over_time(vltava:cluster:offline_partitions[1h]) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $value }} partitions of cluster {{ $labels.cluster_id }} are offline: they have no leader'
          description: 'Start the brokers that are down; /healthz?isr on any node names them.'
          runbook: 'docs/runbook.md#offline-partitions'
      - alert: UnderMinIsr
        expr: last_over_time(vltava:cluster:under_min_isr[1h]) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: '{{ $value }} partitions of cluster {{ $labels.cluster_id }} are below min.insync.replicas and reject acks=all'
          description: 'Start the brokers that are down; /healthz?isr names them.'
          runbook: 'docs/runbook.md#a-node-is-down'
      # This and the next three are per node: during a rolling restart some node is always missing.
      - alert: UnderReplicated
        expr: |
          sum by (cluster_id, namespace, cluster, broker) (
            vltava_replicas_out_of_sync
            * on (job, instance, namespace, cluster) group_left (cluster_id) vltava:node:info) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} partitions of cluster {{ $labels.cluster_id }} are under-replicated: broker {{ $labels.broker }} is out of sync'
          description: 'Start that broker, or check its disks and its network.'
          runbook: 'docs/runbook.md#a-node-is-down'
      - alert: FencedBroker
        expr: last_over_time(vltava:broker:fenced[2m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Broker {{ $labels.broker }} of cluster {{ $labels.cluster_id }} is fenced'
          description: 'Start it, or remove it with `vltava decommission`.'
          runbook: 'docs/runbook.md#a-node-is-down'
      - alert: ControllerDown
        expr: last_over_time(vltava:voter:up[2m]) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Controller {{ $labels.voter }} of cluster {{ $labels.cluster_id }} does not respond to the quorum leader'
          description: 'Start it; /healthz?quorum on the leader says how many more may fail.'
          runbook: 'docs/runbook.md#a-node-is-down'
      - alert: NodeDown
        expr: (up == 0) + on (job, instance, namespace, cluster) group_left (cluster_id, node_id) (time() - vltava:node:last_seen)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.node_id }} on {{ $labels.instance }} has not responded for {{ $value | humanizeDuration }}'
          description: 'Start it, or check the network to Prometheus. If it was removed, remove its target.'
          runbook: 'docs/runbook.md#a-node-is-down'
      - alert: NodeNotScraped
        expr: |
          group by (cluster_id, namespace, cluster, node_id) (
            label_replace(vltava:broker:fenced == 0, "node_id", "$1", "broker", "(.*)")
            or label_replace(vltava:voter:up == 1, "node_id", "$1", "voter", "(.*)")
            or count_values by (cluster_id, namespace, cluster) ("node_id", vltava:cluster:leader >= 0))
          unless on (cluster_id, namespace, cluster, node_id) vltava:node:last_seen
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.node_id }} of cluster {{ $labels.cluster_id }} is running, but Prometheus does not scrape it'
          description: 'Add it to the scrape configuration: its partitions, groups and disks raise no alerts.'
          runbook: 'docs/operations.md#monitoring'
      - alert: NodeWithoutController
        expr: |
          (kafka_server_raftmetrics_current_leader < 0)
          * on (job, instance, namespace, cluster) group_left (cluster_id) vltava:node:info
          and on (cluster_id, namespace, cluster) vltava:cluster:leader >= 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} does not hear from the active controller, but other nodes do'
          description: 'Check the network between it and the controllers; /healthz?quorum on it has details.'
          runbook: 'docs/runbook.md#a-node-is-down'
      # Each start restarts the timers of the alerts above.
      - alert: NodeRestartsOften
        expr: changes(process_start_time_seconds[15m]) > 3 and on (job, instance, namespace, cluster) vltava:node:last_seen
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} restarted {{ $value }} times in 15 minutes'
          description: 'Check its log, and whether it was killed for lack of memory.'
          runbook: 'docs/runbook.md#a-node-is-down'
      - alert: LogDirectoryFailed
        expr: kafka_log_logmanager_logdirectoryoffline > 0
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.logDirectory }} on {{ $labels.instance }} failed'
          description: 'Repair or replace the disk, then restart the node.'
          runbook: 'docs/runbook.md#replacing-a-disk'
      - alert: LogDirectoryStalled
        expr: vltava_log_directory_stalled > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.logDirectory }} on {{ $labels.instance }} is stalled: I/O does not complete'
          description: 'Check the disk and its mount (dmesg). The directory recovers without a restart.'
          runbook: 'docs/integrity.md#full-and-stalled-log-directories'
      - alert: LogDirectoryFull
        expr: vltava_log_directory_full > 0
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.logDirectory }} on {{ $labels.instance }} is full: writes are rejected'
          description: 'Free some space, or lower retention.ms or retention.bytes.'
          runbook: 'docs/operations.md#disk-space'
      - alert: CorruptReplica
        expr: vltava_corrupt_range_info > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.topic }}-{{ $labels.partition }} on {{ $labels.instance }} is corrupt: {{ $labels.file }}, offsets {{ $labels.offsets }}'
          description: 'It is not repaired yet. /healthz?integrity on that node, or vltava doctor, says why and what to do.'
          runbook: 'docs/integrity.md#corrupt-replicas'
      - alert: CorruptionRepaired
        expr: increase(vltava_repair_segments_total[1h]) > 0 or (vltava_repair_segments_total > 0 and time() - process_start_time_seconds < 3600)
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has repaired corrupt segments'
          description: 'Its disk may be failing: check dmesg and SMART, and run vltava scrub.'
          runbook: 'docs/integrity.md#corrupt-replicas'
      - alert: DiskNearlyFull
        expr: vltava_log_directory_free_bytes / vltava_log_directory_total_bytes < 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.logDirectory }} on {{ $labels.instance }} is over 90% full'
          description: 'Free some space, or lower retention.ms or retention.bytes.'
          runbook: 'docs/operations.md#disk-space'
      - alert: ConsumerLag
        expr: last_over_time(vltava:consumergroup:lag_seconds[2m]) > 300
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Group {{ $labels.consumergroup }} is {{ $value | humanizeDuration }} behind in {{ $labels.topic }}'
          description: 'Check that its members are running and keep up; add members if they do not.'
          runbook: 'docs/runbook.md#alerts-about-clients-and-mirrors'
      - alert: GroupRebalancesOften
        expr: |
          sum by (cluster_id, namespace, cluster, consumergroup) (
            increase(vltava_consumergroup_rebalances_total[10m])
            * on (job, instance, namespace, cluster) group_left (cluster_id) vltava:node:info) > 10
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Group {{ $labels.consumergroup }} rebalanced {{ $value | humanize }} times in 10 minutes'
          description: 'The label reason of vltava_consumergroup_rebalances_total says why.'
          runbook: 'docs/runbook.md#alerts-about-clients-and-mirrors'
      # The average, so that one quiet scrape does not restart the wait.
      - alert: Overloaded
        expr: avg_over_time(vltava_overloaded[5m]) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Requests wait for {{ $labels.resource }} on {{ $labels.instance }}'
          description: '`vltava doctor` names the principals and client ids that use it.'
          runbook: 'docs/runbook.md#an-overloaded-broker'
      - alert: SlowFlushes
        expr: histogram_quantile(0.99, sum without (logDirectory) (rate(vltava_log_flush_duration_seconds_bucket[5m]))) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Flushes take over a second on {{ $labels.instance }}'
          description: 'Check what else writes to the disk.'
          runbook: 'docs/integrity.md#full-and-stalled-log-directories'
      # The window is shorter than `for`, so that one burst does not fire.
      - alert: ProduceRefused
        expr: rate(kafka_server_brokertopicmetrics_failedproducerequests_total{topic=""}[3m]) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} rejects {{ $value | humanize }} batches a second'
          description: 'The responses say why: check the producers'' logs.'
          runbook: 'docs/runbook.md#alerts-about-clients-and-mirrors'
      - alert: CertificateExpires
        expr: vltava_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'The certificate of listener {{ $labels.listener }} on {{ $labels.instance }} expires soon'
          description: 'Replace its file: the node reloads it without a restart.'
          runbook: 'docs/security.md#renewal'
      - alert: CrlExpired
        expr: vltava_crl_expiry_timestamp_seconds < time()
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'A CRL of listener {{ $labels.listener }} on {{ $labels.instance }} has expired'
          description: 'It still applies, but later revocations are unknown. Replace the file of vltava.ssl.crl.location.'
          runbook: 'docs/security.md#revocation'
      - alert: CrlReloadFailed
        expr: vltava_crl_reload_failed == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} keeps earlier CRLs for listener {{ $labels.listener }}'
          description: 'New revocations may not apply. The node''s log says what is wrong with the file.'
          runbook: 'docs/security.md#revocation'
      - alert: TokenIntrospectionFails
        expr: rate(vltava_oauth_introspection_failures_total[3m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The OAuth provider of listener {{ $labels.listener }} fails for {{ $labels.instance }}'
          description: 'Clients cannot authenticate. The node''s log names the cause.'
          runbook: 'docs/security.md#token-introspection'
      - alert: SchemaRegistryNearlyFull
        expr: vltava_registry_bytes > 0.9 * vltava_registry_max_bytes
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The schema registry on {{ $labels.instance }} is over 90 % full'
          description: 'Delete unused versions permanently, or raise vltava.registry.max.bytes.'
          runbook: 'docs/schema-registry.md#limits'
      - alert: RemoteUploadsBehind
        expr: vltava_remote_copy_lag_seconds > 900
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has not uploaded a due segment of {{ $labels.topic }} for {{ $value | humanizeDuration }}'
          description: 'The local disk fills meanwhile. `vltava doctor` names the cause.'
          runbook: 'docs/tiered-storage.md#when-the-bucket-fails'
      - alert: BackupIsTooOld
        expr: vltava_remote_unsaved_seconds > ignoring (topic) group_left vltava_remote_backup_age_seconds
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: 'A restore would lose records of {{ $labels.topic }} that are {{ $value | humanizeDuration }} old'
          description: 'That exceeds vltava.remote.storage.backup.age.ms. `vltava doctor` names the cause.'
          runbook: 'docs/tiered-storage.md#when-the-bucket-fails'
      - alert: RestorePointIsTooOld
        expr: vltava_restore_point_age_seconds > vltava_remote_backup_age_seconds
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: 'By {{ $labels.instance }}, a restore can lack what is {{ $value | humanizeDuration }} old'
          description: 'That exceeds vltava.remote.storage.backup.age.ms. `vltava backup status` names the cause.'
          runbook: 'docs/backup.md#restore-points'
      - alert: RestorePointsAreInexact
        expr: vltava_restore_point_exact_age_seconds > 2 * vltava_remote_backup_age_seconds
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'By {{ $labels.instance }}, no restore point has been exact for {{ $value | humanizeDuration }}'
          description: 'A restore could have parts of transactions. `vltava backup status` names the cause.'
          runbook: 'docs/backup.md#restore-points'
      - alert: RestorePointHasLostRecords
        expr: vltava_restore_point_partitions_forked > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'By {{ $labels.instance }}, {{ $value }} partitions have lost records that a restore point still has'
          description: 'Restore them before that point expires. `vltava backup status` prints the command.'
          runbook: 'docs/backup.md#restore'
      - alert: RemoteLogFails
        expr: vltava_remote_problems > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Uploads or reads of {{ $labels.topic }} have stopped on {{ $labels.instance }}'
          description: '`vltava doctor` names the partition and the cause.'
          runbook: 'docs/tiered-storage.md#when-the-bucket-fails'
      - alert: RemoteStorageFails
        expr: |
          rate(kafka_server_brokertopicmetrics_remotefetcherrors_total[3m])
          + rate(kafka_server_brokertopicmetrics_remotedeleteerrors_total[3m])
          + rate(vltava_remote_backup_errors_total[3m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Reads, deletions or metadata backups in the bucket fail on {{ $labels.instance }}'
          description: '`vltava doctor` and the log name the object and the cause.'
          runbook: 'docs/tiered-storage.md#when-the-bucket-fails'
      - alert: MirrorTopicIsStale
        expr: vltava_mirror_topic_stale > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Mirror topic {{ $labels.topic }} may keep deleted keys and aborted records'
          description: 'It was behind for longer than `delete.retention.ms`. See `vltava mirror status`.'
          runbook: 'docs/mirror.md#compacted-topics'
      - alert: MirrorIsSilent
        expr: min without (topic, partition) (vltava_mirror_records_behind) < 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} gets no response from the mirror''s source cluster'
          description: 'Its log says why.'
          runbook: 'docs/runbook.md#alerts-about-clients-and-mirrors'
