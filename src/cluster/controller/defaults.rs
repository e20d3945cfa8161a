//! Decides the defaults that depend on the cluster (`metadata/defaults`), from the files' values
//! that nodes register with. Where files differ, as during a rolling change, the highest wins.

use super::context::CommandContext;
use crate::config::registry::PROTECTION;
use crate::metadata::{
    BrokerRegistration, ConfigResource, Record, Topic,
    defaults::{self, FACTOR, GROWS, INTERNAL_MIN_ISRS, MIN_ISR, MinIsrSource, REPLICAS},
    record::PartitionChange,
};

fn min_isr_record(resource: ConfigResource, value: Option<usize>) -> Record {
    Record::Config { resource, key: MIN_ISR.to_owned(), value: value.map(|n| n.to_string()) }
}

fn file_value(broker: &BrokerRegistration, key: &str) -> Option<usize> {
    let range = broker.features.get(defaults::file_feature(key).as_str())?;
    usize::try_from(range.max).ok().filter(|value| *value > 0)
}

impl CommandContext<'_> {
    /// The replication factor that the files set for new topics.
    pub(super) fn configured_factor(&self) -> Option<i32> {
        let of_brokers = || {
            let values = self.image().brokers().iter().filter_map(|b| file_value(b, FACTOR));
            i32::try_from(values.max()?).ok()
        };
        self.settings.defaults.replication_factor.map(i32::from).or_else(of_brokers)
    }

    /// The topic's replication factor is no longer a default.
    pub(super) fn stop_growth(&mut self, topic: &str) {
        let resource = ConfigResource::topic(topic);
        if self.image().configs().value(&resource, GROWS).is_some() {
            self.draft.push(Record::Config { resource, key: GROWS.to_owned(), value: None });
        }
    }

    /// The `min.insync.replicas` of `topic`; `None` if it follows the replication factor.
    pub(super) fn configured_min_isr(&self, topic: &str) -> Option<usize> {
        let own = self.image().configs().value(&ConfigResource::topic(topic), MIN_ISR);
        own.and_then(|text| text.trim().parse().ok()).or_else(|| self.inherited_min_isr())
    }

    /// The same for a topic without a value of its own.
    pub(super) fn inherited_min_isr(&self) -> Option<usize> {
        let (image, source) = (self.image(), MinIsrSource::of(self.image()));
        let of_node = image.configs().value(&ConfigResource::broker(self.settings.node), MIN_ISR);
        of_node
            .and_then(|text| text.trim().parse().ok())
            .or_else(|| image.stored_min_isr().filter(|_| source != Some(MinIsrSource::Default)))
            .or_else(|| self.file_min_isr())
            .or_else(|| image.unset_min_isr())
    }

    /// The minimum ISR of a partition of `topic` with `factor` replicas.
    pub(super) fn min_isr(&self, topic: &str, factor: usize) -> usize {
        defaults::min_isr(self.configured_min_isr(topic), factor)
    }

    fn file_min_isr(&self) -> Option<usize> {
        let (image, feature) = (self.image(), defaults::file_feature(MIN_ISR));
        let is_other =
            |id| id != self.settings.node && image.management().decommission(id).is_none();
        let controllers = image.brokers().controllers().filter(|c| is_other(c.id));
        let nodes = image.brokers().iter().map(|b| &b.features);
        let nodes = nodes.chain(controllers.map(|c| &c.features));

        let values = nodes.filter_map(|all| usize::try_from(all.get(feature.as_str())?.max).ok());
        values.chain(self.settings.defaults.min_insync_replicas).max().filter(|value| *value > 0)
    }

    /// Whether a broker runs 0.6.0 or Apache Kafka. It leads by the stored minimum, and its file is
    /// unknown. A fenced one leads nothing, and may be gone for good.
    fn has_older_broker(&self) -> bool {
        let feature = defaults::file_feature(MIN_ISR);
        self.image()
            .brokers()
            .iter()
            .any(|b| !b.fenced && !b.features.contains_key(feature.as_str()))
    }

    /// What decides the cluster-wide minimum unless a request does.
    pub(super) fn automatic_min_isr(&self) -> MinIsrSource {
        if !self.has_older_broker() {
            return self.file_min_isr().map_or(MinIsrSource::Default, MinIsrSource::Files);
        }

        let before = MinIsrSource::of(self.image()).and_then(MinIsrSource::value);
        MinIsrSource::Files(self.file_min_isr().max(before).unwrap_or(1))
    }

    /// Brings the cluster-wide minimum in line with the files. To be called when the nodes change.
    pub(super) fn follow_min_isr(&mut self) {
        let (current, stored) = (MinIsrSource::of(self.image()), self.image().stored_min_isr());
        let (wanted, has_elr) = (self.automatic_min_isr(), self.image().elr_enabled());
        match current {
            Some(MinIsrSource::Request) => return,
            Some(current) if current == wanted => return,
            Some(_) => {}
            None if self.has_older_broker() => return,
            // With ELR, 0.6.0 and Apache Kafka stored their controller's value, by default 1.
            None if stored.is_none_or(|n| has_elr && (n == 1 || Some(n) == wanted.value())) => {}
            None => return self.draft.push(MinIsrSource::Request.record()),
        }

        let configured = |source| match source {
            Some(MinIsrSource::Default) => None,
            Some(other) => other.value(),
            None => stored.or(Some(1)),
        };
        let (old, new) = (configured(current), configured(Some(wanted)));
        let lowers = |factor| defaults::min_isr(new, factor) < defaults::min_isr(old, factor);
        if has_elr && (lowers(REPLICAS - 1) || lowers(usize::MAX)) {
            self.image().topics().clone().iter().for_each(|topic| self.clear_elr_if_led(topic));
        }

        let value = wanted.value().filter(|_| has_elr);
        let first = self.draft.records().len();
        self.draft.push(wanted.record());
        if value != stored {
            self.draft.push(min_isr_record(ConfigResource::all_brokers(), value));
        }
        self.draft.join_from(first);
    }

    /// Under a lower minimum a leader commits without its eligible leader replicas. A partition
    /// without a leader keeps them, which `ClearElr` would not: after a restart of the whole
    /// cluster they are all that it can elect.
    fn clear_elr_if_led(&mut self, topic: &Topic) {
        for (number, p) in topic.iter() {
            if p.leader.is_some() && !p.elr().is_empty() {
                let unchanged = PartitionChange::of(topic.id, number);
                let change = PartitionChange { elr: Some(Vec::new()), ..unchanged };
                self.draft.push(Record::PartitionChange(change));
            }
        }
    }

    /// An internal topic stores its minimum when it is created, which would shadow a later change
    /// of the file. Only a changed file counts, so that a restart does not undo a request.
    pub(super) fn raise_internal_min_isrs(
        &mut self,
        old: Option<&BrokerRegistration>,
        new: &BrokerRegistration,
    ) {
        for (topic, key) in INTERNAL_MIN_ISRS {
            let value = file_value(new, key);
            let is_changed = value != old.and_then(|old| file_value(old, key));
            let exists = self.image().topics().id_of(topic).is_some();
            if is_changed && exists && value > Some(self.configured_min_isr(topic).unwrap_or(1)) {
                self.draft.push(min_isr_record(ConfigResource::topic(topic), value));
            }
        }
    }

    /// An operator gives `topic` another replication factor, which is thus no default. The minimum
    /// of an internal topic follows the factor, unless a file sets it.
    pub(super) fn choose_factor(&mut self, name: &str, old: usize, new: usize) {
        self.stop_growth(name);

        let image = self.image().clone();
        let configs = image.configs().topic(name);
        let is_unset = match INTERNAL_MIN_ISRS.iter().find(|(topic, _)| *topic == name) {
            Some((_, key)) => image.brokers().iter().all(|b| file_value(b, key).is_none()),
            None => configs.contains_key(PROTECTION),
        };
        let (old, new) = (defaults::min_isr(None, old), defaults::min_isr(None, new));
        let stored = configs.get(MIN_ISR);
        let is_automatic = is_unset && stored.is_none_or(|value| *value == old.to_string());
        let Some(topic) = image.topics().by_name(name).filter(|_| is_automatic && old != new)
        else {
            return;
        };

        // As at its creation, it does not inherit a minimum of 1 with three replicas.
        let own = (new > old && self.inherited_min_isr() == Some(1)).then_some(new);
        if new < old {
            self.clear_elr_if_led(topic);
        }
        if own.is_some() || stored.is_some() {
            self.draft.push(min_isr_record(ConfigResource::topic(name), own));
        }
    }
}
