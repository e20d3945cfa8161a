//! Numbers of the whole node.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::atomic::Ordering,
};

use super::{
    page::{Page, printable},
    recent::Recent,
    subject::Subject,
    table as t,
    topics::Replica,
};
use crate::{
    base::counters,
    config::registry,
    metadata::acls::ResourceKind,
    os::{fs::disk_bytes, process},
    replica::table::ReplicaTable,
    security::audit,
    server::Broker,
};

/// A lost disk must not add a time series for each of its partitions.
const CORRUPT_RANGES_MAX: usize = 100;

pub(super) fn write(
    subject: &Subject,
    replicas: &[Replica],
    recent: Option<Recent>,
    page: &mut Page<'_>,
) -> fmt::Result {
    write_process(subject, page)?;
    if let Some(broker) = subject.broker.get() {
        write_broker(broker, page)?;
        if subject.controller_silence().is_none() {
            write_isr(broker, replicas, page)?;
        }
    }
    if let Some(table) = subject.replicas.get() {
        write_replicas(table, replicas, page)?;
        write_disks(subject, table, replicas, page)?;
    }
    write_integrity(subject, page)?;
    write_requests(subject, page)?;
    page.one(&t::NETWORK_IDLE, recent.map(|r| r.idle))?;
    page.one(&t::HANDLER_IDLE, recent.map(|r| r.idle))?;
    write_audit(subject, page)
}

fn write_process(subject: &Subject, page: &mut Page<'_>) -> fmt::Result {
    let node_id = subject.settings.node_id.0.to_string();
    let info = |cluster_id| ([("cluster_id", cluster_id), ("node_id", node_id.as_str().into())], 1);
    page.each(&t::NODE_INFO, subject.cluster_id.get().map(|id| info(printable(id))))?;
    let (usage, disk) = (process::usage(), process::disk_bytes());
    page.one(&t::BEGAN, Some(subject.began_ms() as f64 / 1000.0))?;
    page.one(&t::MEMORY, usage.map(|u| u.resident_bytes))?;
    page.one(&t::OPEN_FILES, usage.map(|u| u.open_files))?;
    page.one(&t::CPU, usage.map(|u| u.cpu_seconds))?;
    page.one(&t::DISK_READ, disk.map(|(read, _)| read))?;
    page.one(&t::DISK_WRITTEN, disk.map(|(_, written)| written))?;
    page.one(&t::START, subject.start_took().map(|took| took.as_secs_f64()))?;
    page.one(&t::FORMAT_LEVEL, subject.format_level().map(i32::from))?;
    page.one(&t::CONFIG_WARNINGS, Some(subject.warnings))
}

fn write_broker(broker: &Broker, page: &mut Page<'_>) -> fmt::Result {
    page.one(&t::BROKER_STATE, Some(i32::from(*broker.lifecycle.state().borrow() as u8)))?;
    let image = broker.image();
    let own = image.brokers().get(broker.node_id);
    let endpoint = own.and_then(|own| {
        let listener = &broker.settings.advertised_listeners.first()?.name;
        own.endpoint(listener)
    });
    let id = broker.node_id.0.to_string();
    let address = endpoint.map(|e| format!("{}:{}", e.host, e.port));
    let labels = address.as_ref().map(|a| ([("id", id.as_str()), ("address", a.as_str())], 1));
    page.each(&t::BROKER_INFO, labels)?;
    page.one(&t::CONFIG_REJECTIONS, Some(broker.config_rejections.load(Ordering::Relaxed)))
}

fn write_isr(broker: &Broker, replicas: &[Replica], page: &mut Page<'_>) -> fmt::Result {
    let image = broker.image();
    let led = || replicas.iter().filter_map(|r| r.status.led);
    page.one(&t::UNDER_MIN_ISR, Some(led().filter(|l| l.in_sync < l.in_sync_min).count()))?;
    page.one(&t::AT_MIN_ISR, Some(led().filter(|l| l.in_sync == l.in_sync_min).count()))?;
    let (mut under, mut out_of_sync) = (0_usize, BTreeMap::<i32, usize>::new());
    for replica in replicas.iter().filter(|r| r.is_under_replicated(&image)) {
        under += 1;
        let Some(p) = replica.registration(&image) else { continue };
        for id in p.replicas.iter().filter(|id| !p.isr.contains(id) && !p.adding().contains(id)) {
            *out_of_sync.entry(id.0).or_default() += 1;
        }
    }
    page.one(&t::UNDER_REPLICATED, Some(under))?;
    page.each(&t::OUT_OF_SYNC, out_of_sync.into_iter().map(|(id, n)| ([("broker", id)], n)))
}

fn write_replicas(table: &ReplicaTable, replicas: &[Replica], page: &mut Page<'_>) -> fmt::Result {
    let (opened, found) = table.recovery.progress();
    page.one(&t::LOGS_FOUND, Some(found))?;
    page.one(&t::LOGS_OPENED, Some(opened))?;
    let led = || replicas.iter().filter_map(|r| r.status.led);
    page.one(&t::REPLICAS, Some(replicas.len()))?;
    page.one(&t::LEADERS, Some(led().count()))?;
    let failed = |r: &&Replica| {
        let dir = table.dirs().get(r.slot.dir());
        dir.is_some_and(|dir| dir.log_dir.offline_reason().is_some())
    };
    page.one(&t::OFFLINE_REPLICAS, Some(replicas.iter().filter(failed).count()))?;
    let (shrinks, expansions) = table.replication.isr_changes();
    page.one(&t::ISR_SHRINKS, Some(shrinks))?;
    page.one(&t::ISR_EXPANDS, Some(expansions))?;
    let (came, went) = table.replication.bytes();
    page.one(&t::REPLICATION_IN, Some(came))?;
    page.one(&t::REPLICATION_OUT, Some(went))?;
    let (quotas, now) = (&table.quotas, table.clock.now().mono);
    let named =
        [("leader", &quotas.leader), ("follower", &quotas.follower), ("moves", &quotas.moves)];
    let limited = named.map(|(name, quota)| ([("quota", name)], quota.use_of_limit(now)));
    let limited = || limited.iter().filter_map(|(labels, used)| Some((*labels, (*used)?)));
    page.each(&t::QUOTA, limited().map(|(labels, (limit, _))| (labels, limit)))?;
    page.each(&t::QUOTA_RATE, limited().map(|(labels, (_, rate))| (labels, rate)))
}

fn write_disks(
    subject: &Subject,
    table: &ReplicaTable,
    replicas: &[Replica],
    page: &mut Page<'_>,
) -> fmt::Result {
    let mut bytes: BTreeMap<usize, u64> = BTreeMap::new();
    for replica in replicas {
        *bytes.entry(replica.slot.dir()).or_default() += replica.status.bytes;
    }
    let names: Vec<_> = table.dirs().iter().map(|dir| printable(&dir.name)).collect();
    let labels = |at: usize| [("logDirectory", &*names[at])];
    let dirs = || table.dirs().iter().enumerate();
    let waits = dirs().map(|(at, dir)| (labels(at), dir.flusher.waits.counted()));
    page.durations(&t::FLUSHES, waits.filter(|(_, counted)| counted.total() > 0))?;
    let failed = |dir: &crate::replica::table::Dir| dir.log_dir.offline_reason().is_some();
    // One that could not be opened has no logs here, but is no less offline.
    let lost = subject.settings.log_dirs.iter().map(|path| path.display().to_string());
    let lost: Vec<_> = lost.filter(|name| dirs().all(|(_, dir)| dir.name != *name)).collect();
    let lost = lost.iter().map(|name| ([("logDirectory", name.as_str())], true));
    let found = dirs().map(|(at, dir)| (labels(at), failed(dir)));
    let all = found.chain(lost);
    page.one(&t::DIRS_OFFLINE, Some(all.clone().filter(|(_, is_offline)| *is_offline).count()))?;
    page.each(&t::DIR_OFFLINE, all)?;
    let size = |at: usize| bytes.get(&at).copied().unwrap_or(0);
    page.each(&t::DIR_BYTES, dirs().map(|(at, _)| (labels(at), size(at))))?;
    let held = dirs().flat_map(|(at, dir)| {
        let [directory] = labels(at);
        dir.log_dir.account().items().map(|(kind, bytes)| ([directory, ("kind", kind)], bytes))
    });
    page.each(&t::DIR_HELD, held)?;
    let spaces: Vec<_> = dirs()
        .filter(|(_, dir)| !dir.log_dir.is_stalled())
        .filter_map(|(at, dir)| Some((at, dir.log_dir.fs().space(dir.log_dir.path()).ok()?)))
        .collect();
    page.each(&t::DIR_FREE, spaces.iter().map(|(at, space)| (labels(*at), space.usable)))?;
    page.each(&t::DIR_TOTAL, spaces.iter().map(|(at, space)| (labels(*at), space.total)))?;

    // The stall monitor does not see this call, so it goes only to disks that have just responded.
    let disks = dirs()
        .filter(|(at, _)| spaces.iter().any(|(responded, _)| responded == at))
        .filter_map(|(at, dir)| Some((labels(at), disk_bytes(dir.log_dir.path()).ok()?)));
    page.each(&t::DIR_DISK, disks)
}

fn write_integrity(subject: &Subject, page: &mut Page<'_>) -> fmt::Result {
    let dirs = subject.dirs.get().into_iter().flatten();
    let dirs = dirs.map(|(name, dir)| ([("logDirectory", printable(name).into_owned())], dir));
    page.each(&t::DIR_STALLED, dirs.clone().map(|(labels, dir)| (labels, dir.is_stalled())))?;
    page.each(&t::DIR_STALLS, dirs.clone().map(|(labels, dir)| (labels, dir.stall_count())))?;
    page.each(&t::DIR_FULL, dirs.map(|(labels, dir)| (labels, dir.is_full())))?;
    let Some(corrupt) = subject.corruption() else { return Ok(()) };
    let replicas: BTreeSet<_> = corrupt.iter().map(|c| (&c.topic, c.partition)).collect();
    page.one(&t::CORRUPT_REPLICAS, Some(replicas.len()))?;
    let ranges = corrupt.iter().take(CORRUPT_RANGES_MAX).map(|c| {
        let (partition, file) = (c.partition.to_string(), printable(&c.file).into_owned());
        (
            [
                ("topic", c.topic.clone()),
                ("partition", partition),
                ("file", file),
                ("offsets", c.offsets()),
            ],
            1,
        )
    });
    if super::detail_max(subject) > super::Detail::Node {
        page.each(&t::CORRUPT_RANGE, ranges.collect::<BTreeSet<_>>())?;
    }
    let Some(totals) = subject.broker.get().map(|b| b.scrubber.totals()) else { return Ok(()) };
    page.one(&t::SCRUB_BYTES, Some(totals.scrubbed_bytes))?;
    page.one(&t::SCRUB_CYCLES, Some(totals.cycles))?;
    page.one(&t::REBUILT_FILES, Some(totals.rebuilt_files))?;
    page.one(&t::REPAIRED_SEGMENTS, Some(totals.repaired_segments))?;
    page.one(&t::REPAIR_BYTES, Some(totals.repair_bytes))
}

fn write_requests(subject: &Subject, page: &mut Page<'_>) -> fmt::Result {
    let by_api = subject.requests.by_api().map(|(api, took)| ([("request", api.name())], took));
    page.durations(&t::REQUESTS, by_api)?;
    page.one(&t::UNSERVED, Some(subject.requests.unserved_total()))?;
    let shown: Vec<_> = subject.certificates.shown().collect();
    let ends = shown.iter().map(|(listener, own)| ([("listener", *listener)], own.until));
    page.each(&t::CERTIFICATE_ENDS, ends)?;
    write_access(subject, page)?;
    let Some(broker) = subject.broker.get() else { return Ok(()) };
    let open = broker.connections.open_by_listener();
    page.each(&t::CONNECTIONS, open.iter().map(|(name, open)| ([("listener", &**name)], *open)))
}

/// What can keep clients out, or let revoked ones in.
fn write_access(subject: &Subject, page: &mut Page<'_>) -> fmt::Result {
    let crls = || subject.certificates.crl_health().map(|(name, crl)| ([("listener", name)], crl));
    page.each(&t::CRL_EXPIRY, crls().filter_map(|(labels, crl)| Some((labels, crl.next_update?))))?;
    page.each(&t::CRL_RELOAD_FAILED, crls().map(|(labels, crl)| (labels, crl.has_reload_failed)))?;

    let failures =
        subject.issuers.get().map(|all| all.introspection_failures()).unwrap_or_default();
    let failures = failures.iter().map(|(name, count)| ([("listener", name.as_str())], *count));
    page.each(&t::INTROSPECTION_FAILURES, failures)?;

    let served = subject.registry.get().filter(|_| registry::address(&subject.settings).is_some());
    let bytes_max = served.map(|_| subject.settings.layers.get::<usize>(registry::MAX_BYTES));
    let metrics = served.map(|served| served.metrics());
    let metrics = metrics.as_ref();
    let responses = metrics.into_iter().flat_map(|metrics| &metrics.responses);
    let responses = responses.map(|(status, count)| ([("status", status.to_string())], *count));
    page.each(&t::REGISTRY_RESPONSES, responses)?;
    page.one(&t::REGISTRY_VERSIONS, metrics.map(|metrics| metrics.versions))?;
    page.one(&t::REGISTRY_READ_ONLY, metrics.map(|metrics| metrics.is_read_only))?;
    page.one(&t::REGISTRY_AVAILABLE, metrics.map(|metrics| metrics.is_available))?;
    page.one(&t::REGISTRY_BYTES, metrics.map(|metrics| metrics.bytes))?;
    page.one(&t::REGISTRY_MAX_BYTES, bytes_max)
}

/// Every series starts at 0, so that `increase()` sees the first event.
fn write_audit(subject: &Subject, page: &mut Page<'_>) -> fmt::Result {
    let (totals, settings) = (audit::totals(), &subject.settings);
    let listeners = settings.listeners.iter().map(|l| l.endpoint.name.as_str());
    let listeners: BTreeSet<_> = listeners.chain([settings.http_listener_name()]).collect();
    let failures = |name: &str| totals.failures.get(name).copied().unwrap_or(0);
    page.each(
        &t::FAILED_AUTHENTICATIONS,
        listeners.into_iter().map(|l| ([("listener", l)], failures(l))),
    )?;
    page.each(
        &t::ERRORS,
        counters::errors().map(|(code, count)| ([("error", code.name())], count)),
    )?;
    if settings.roles.broker {
        page.one(&t::CLEANINGS, Some(counters::CLEANINGS.get()))?;
        page.one(&t::CLEANED_BYTES, Some(counters::CLEANED_BYTES.get()))?;
        page.one(&t::CLEANER_FAILURES, Some(counters::CLEANER_FAILURES.get()))?;
    }
    let denials = |kind| totals.denials.get(kind).copied().unwrap_or(0);
    let kinds = ResourceKind::ALL.iter();
    page.each(&t::DENIALS, kinds.map(|kind| ([("resource_type", kind.log_name())], denials(kind))))
}
