//! Metrics of tiered storage.

use std::{fmt, sync::atomic::Ordering::Relaxed};

use super::{Detail, page::Page, table as t};
use crate::{backup::Service, replica::tiered::TopicStatus, server::Broker};

/// A gauge of each topic.
type OfTopic = fn(&TopicStatus) -> u64;

pub(super) fn write(broker: &Broker, most: Detail, page: &mut Page<'_>) -> fmt::Result {
    let Some(tier) = broker.replicas.tiered.tier.get() else { return Ok(()) };
    for (metric, count) in [
        (&t::REMOTE_COPY_BYTES, &tier.copies.bytes),
        (&t::REMOTE_COPY_REQUESTS, &tier.copies.requests),
        (&t::REMOTE_COPY_ERRORS, &tier.copies.errors),
        (&t::REMOTE_FETCH_BYTES, &tier.fetches.bytes),
        (&t::REMOTE_FETCH_REQUESTS, &tier.fetches.requests),
        (&t::REMOTE_FETCH_ERRORS, &tier.fetches.errors),
        (&t::REMOTE_DELETE_REQUESTS, &tier.deletions.requests),
        (&t::REMOTE_DELETE_ERRORS, &tier.deletions.errors),
        (&t::REMOTE_BACKUP_ERRORS, &tier.backups.errors),
    ] {
        page.one(metric, Some(count.load(Relaxed)))?;
    }
    page.one(&t::REMOTE_CACHE_BYTES, Some(tier.cached_bytes()))?;
    let age_ms = u64::try_from(tier.backup_age_ms.load(Relaxed)).ok();
    page.one(&t::REMOTE_BACKUP_AGE_SECONDS, age_ms.map(|ms| ms.div_ceil(1000)))?;
    let points = Service::of(&broker.replicas).and_then(|service| service.gauges());
    page.one(&t::POINT_NUMBER, points.map(|p| p.number))?;
    page.one(&t::POINT_AGE_SECONDS, points.map(|p| p.age_ms / 1000))?;
    page.one(&t::POINT_EXACT_AGE_SECONDS, points.map(|p| p.exact_age_ms / 1000))?;
    page.one(&t::POINT_BEHIND, points.map(|p| p.behind))?;
    page.one(&t::POINT_FORKED, points.map(|p| p.forked))?;
    page.one(&t::POINT_COMMIT_DELAY_SECONDS, points.map(|p| p.commit_delay.as_secs_f64()))?;
    if most == Detail::Node {
        return Ok(());
    }
    let topics = broker.replicas.tier_status(&broker.image());
    let gauges: [(_, OfTopic); 8] = [
        (&t::REMOTE_PROBLEMS, |topic| topic.problems.len() as u64),
        (&t::REMOTE_UNSAVED_SECONDS, |topic| topic.unsaved_ms / 1000),
        (&t::REMOTE_UNKNOWN_OBJECTS, |topic| topic.unknown_objects),
        (&t::REMOTE_SIZE, |topic| topic.remote_bytes),
        (&t::REMOTE_SEGMENTS, |topic| topic.remote_segments),
        (&t::REMOTE_LAG_BYTES, |topic| topic.lag_bytes),
        (&t::REMOTE_LAG_SEGMENTS, |topic| topic.lag_segments),
        (&t::REMOTE_LAG_SECONDS, |topic| topic.lag_seconds),
    ];
    gauges.into_iter().try_for_each(|(metric, of)| {
        page.each(metric, topics.iter().map(|(name, topic)| ([("topic", &**name)], of(topic))))
    })
}
