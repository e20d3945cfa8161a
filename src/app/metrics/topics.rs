//! Topic and partition metrics of this broker. Only the leader reports what a leader knows, so
//! that a sum over all nodes counts nothing twice.

use std::{fmt, sync::Arc};

use super::{Detail, page::Page, subject::Subject, table as t};
use crate::{
    config::mirror::{CAUGHT_UP, STALE},
    metadata::{Image, PartitionRegistration},
    replica::{
        slot::{Led, ReplicaStatus},
        table::Slot,
        traffic::Counted,
    },
};

/// A replica, and how it stood when the scrape came.
#[derive(Debug)]
pub(super) struct Replica {
    pub(super) slot: Arc<Slot>,
    pub(super) status: ReplicaStatus,
}

impl Replica {
    pub(super) fn registration<'a>(&self, image: &'a Image) -> Option<&'a PartitionRegistration> {
        image.topics().partition(self.slot.topic_id, self.slot.partition).map(|p| &**p)
    }

    /// Its replication factor, if it is led here. As in Kafka, replicas that a reassignment is adding
    /// do not count.
    fn replication_factor(&self, image: &Image) -> Option<usize> {
        let replicas = self.status.led?.replicas;
        Some(
            self.registration(image)
                .map_or(replicas, |p| p.replicas.len().saturating_sub(p.adding().len())),
        )
    }

    pub(super) fn is_under_replicated(&self, image: &Image) -> bool {
        let led = self.status.led.zip(self.replication_factor(image));
        led.is_some_and(|(led, factor)| led.in_sync < factor)
    }
}

/// All replicas, none of them locked for longer than a moment.
pub(super) fn status(subject: &Subject) -> Vec<Replica> {
    let Some(table) = subject.replicas.get() else { return Vec::new() };
    let now = table.clock.now();
    let all = table.all().into_iter();
    all.filter_map(|slot| Some(Replica { status: slot.try_status(now)?, slot })).collect()
}

pub(super) fn write(
    subject: &Subject,
    replicas: &[Replica],
    detail: Detail,
    page: &mut Page<'_>,
) -> fmt::Result {
    let Some(broker) = subject.broker.get() else { return Ok(()) };
    let image = broker.image();
    let firsts = replicas.iter().filter(|r| r.slot.partition == 0 && r.status.led.is_some());
    let sizes = firsts.clone().filter_map(|r| {
        let topic = image.topics().by_id(r.slot.topic_id)?;
        Some(([("topic", &*r.slot.topic)], topic.partition_count()))
    });
    page.each(&t::TOPIC_PARTITIONS, sizes)?;

    let stale = firsts.filter_map(|r| {
        let configs = image.configs().topic(&r.slot.topic);
        let is_stale = configs.get(CAUGHT_UP)? == STALE;
        Some(([("topic", &*r.slot.topic)], is_stale))
    });
    page.each(&t::MIRROR_STALE, stale)?;

    if detail < Detail::Partition {
        return Ok(());
    }
    write_partitions(replicas, page)?;
    if subject.controller_silence().is_none() {
        write_isr(replicas, page)?;
    }
    let factors = replicas.iter().map(|r| (labels(r), r.replication_factor(&image).unwrap_or(0)));
    page.each(&t::REPLICATION_FACTOR, factors)?;
    let preferred = led(replicas).filter_map(|(r, _)| {
        let partition = r.registration(&image)?;
        Some((labels(r), partition.replicas.first() == Some(&broker.node_id)))
    });
    page.each(&t::PREFERRED, preferred)
}

/// A metric, and where its number stands.
type TrafficColumn = (&'static t::Metric, fn(&Counted) -> u64);
type PartitionColumn = (&'static t::Metric, fn(&ReplicaStatus, Led) -> i64);

pub(super) fn write_traffic(subject: &Subject, detail: Detail, page: &mut Page<'_>) -> fmt::Result {
    let Some(table) = subject.replicas.get() else { return Ok(()) };
    let (sum, mut by_topic) = table.traffic();
    if detail == Detail::Node {
        by_topic.clear();
    }
    let columns: [TrafficColumn; 7] = [
        (&t::RECORDS_IN, |c| c.records_in),
        (&t::BYTES_IN, |c| c.bytes_in),
        (&t::BYTES_OUT, |c| c.bytes_out),
        (&t::PRODUCES, |c| c.produces),
        (&t::REFUSED, |c| c.refused),
        (&t::FETCHES, |c| c.fetches),
        (&t::FAILED_FETCHES, |c| c.failed_fetches),
    ];
    for (metric, column) in columns {
        let all = (Vec::new(), column(&sum));
        let topics = by_topic.iter().map(|(name, c)| (vec![("topic", &**name)], column(c)));
        page.each(metric, std::iter::once(all).chain(topics))?;
    }
    Ok(())
}

type Labels<'a> = ([(&'static str, &'a str); 1], [(&'static str, i32); 1]);

fn labels(replica: &Replica) -> Labels<'_> {
    ([("topic", &*replica.slot.topic)], [("partition", replica.slot.partition)])
}

/// Those that this broker leads.
fn led(replicas: &[Replica]) -> impl Iterator<Item = (&Replica, Led)> {
    replicas.iter().filter_map(|r| Some((r, r.status.led?)))
}

fn write_columns(
    columns: &[PartitionColumn],
    replicas: &[Replica],
    page: &mut Page<'_>,
) -> fmt::Result {
    for (metric, column) in columns {
        page.each(metric, led(replicas).map(|(r, led)| (labels(r), column(&r.status, led))))?;
    }
    Ok(())
}

fn write_isr(replicas: &[Replica], page: &mut Page<'_>) -> fmt::Result {
    let columns: [PartitionColumn; 4] = [
        (&t::PARTITION_ISR, |_, led| count(led.in_sync)),
        (&t::PARTITION_UNDER_REPLICATED, |_, led| i64::from(led.in_sync < led.replicas)),
        (&t::PARTITION_UNDER_MIN_ISR, |_, led| i64::from(led.in_sync < led.in_sync_min)),
        (&t::PARTITION_AT_MIN_ISR, |_, led| i64::from(led.in_sync == led.in_sync_min)),
    ];
    write_columns(&columns, replicas, page)
}

fn write_partitions(replicas: &[Replica], page: &mut Page<'_>) -> fmt::Result {
    let columns: [PartitionColumn; 3] = [
        (&t::END_OFFSET, |s, _| s.high_watermark),
        (&t::START_OFFSET, |s, _| s.log_start),
        (&t::PARTITION_REPLICAS, |_, led| count(led.replicas)),
    ];
    write_columns(&columns, replicas, page)?;
    let unstable = led(replicas).filter_map(|(r, _)| {
        let held_back = r.status.high_watermark - r.status.last_stable?;
        (held_back > 0).then(|| (labels(r), held_back))
    });
    page.each(&t::UNSTABLE, unstable)?;
    let copies = replicas.iter().filter_map(|r| Some((labels(r), r.status.behind?)));
    page.each(&t::MIRROR_BEHIND, copies)?;
    page.each(&t::LOG_SIZE, replicas.iter().map(|r| (labels(r), r.status.bytes)))
}

fn count(n: usize) -> i64 {
    i64::try_from(n).unwrap_or(i64::MAX)
}
