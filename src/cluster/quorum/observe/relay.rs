//! Metadata that this node is handed by somebody else than a controller of ours: Apache Kafka's controllers,
//! until ours take over. Subscribers see no difference. Uses `metadata`.

use std::{sync::Arc, time::Duration};

use tokio::sync::watch;

use super::source::{MetadataSource, Publisher, Subscription};
use crate::{
    metadata::{Image, Update, delta::across_histories},
    quorum::{
        rpc::network::Caller,
        settings::{Leadership, ObserverSettings, QuorumError, Voter},
    },
};

/// The image of the other source is looked at so often, beside each update: what is committed may become
/// known without one.
const LOOK: Duration = Duration::from_millis(20);

/// Whether `next` may replace `known`. Topics that it lacks go offline, so it must then look like a
/// later state of the same log. The cluster id does not prove that: an empty controller is formatted
/// with the same one, and Kafka's log has no identity but the random ids in it.
#[must_use]
pub fn continues(known: &Image, next: &Image) -> bool {
    let kept = known.topics().iter().filter(|t| next.topics().by_id(t.id).is_some()).count();
    if kept == known.topics().len() {
        return true;
    }

    let is_later =
        next.position.offset > known.position.offset && next.position.epoch >= known.position.epoch;
    let shares_registration = known.brokers().iter().any(|old| {
        let new = next.brokers().get(old.id);
        new.is_some_and(|new| new.incarnation == old.incarnation && new.epoch == old.epoch)
    });
    is_later && (kept > 0 || shares_registration)
}

/// What a broker logs of metadata that fails [`continues`].
pub const UNRELATED: &str = "the controllers' metadata lacks topics of this broker, and does not \
    continue what it has read: were they formatted, or restored from an old copy? Nothing was \
    deleted. Restore their metadata, and then restart this broker";

/// Hands on what it is given.
#[derive(Debug)]
pub struct Relay {
    /// That of the source that was joined last.
    caller: watch::Sender<Caller>,
    publisher: Publisher,
    leadership: watch::Sender<Leadership>,
    voters: watch::Sender<Arc<[Voter]>>,
    high_watermark: watch::Sender<i64>,
}

impl Relay {
    /// A source with an empty image.
    ///
    /// # Errors
    /// `settings` have a cluster id that cannot be sent.
    pub fn new(settings: &ObserverSettings) -> Result<Self, QuorumError> {
        Ok(Self {
            caller: watch::Sender::new(settings.caller()?),
            publisher: Publisher::new(Arc::default()),
            leadership: watch::Sender::default(),
            voters: watch::Sender::new(Arc::from(settings.voters.clone())),
            high_watermark: watch::Sender::new(i64::MAX),
        })
    }

    /// Hands on the next update. To be called in commit order, by one caller.
    pub fn publish(&self, update: Update) {
        self.publisher.publish(update);
    }

    /// Everything before `end` is committed.
    pub fn committed(&self, end: i64) {
        self.high_watermark.send_replace(end);
    }

    /// Who leads from now on.
    pub fn leads(&self, leadership: Leadership) {
        self.leadership.send_if_modified(|known| {
            let news = *known != leadership;
            *known = leadership;
            news
        });
    }

    /// Hands on the image of `other` as soon as it is complete, and newer than the one here. Gives what
    /// comes after it, for [`Relay::follow`]; `None` if `other` ended.
    pub async fn join(&self, other: &dyn MetadataSource) -> Option<Subscription> {
        // It names the metadata history. Without that, controllers that were formatted again would
        // register this broker, and its next start would take them for its own.
        self.caller.send_replace(other.caller());

        let mut theirs = other.subscribe();
        let here = self.publisher.image();
        let mut is_unrelated = false;
        loop {
            self.leads(*other.leadership().borrow());
            self.voters.send_replace(other.voters());
            let image = &theirs.image;
            let is_complete = image.features().metadata_version().is_some()
                && image.position.offset > here.position.offset
                && image.position.offset + 1 >= other.high_watermark();
            if is_complete && !is_unrelated {
                if continues(&here, image) {
                    self.replace(Arc::clone(image));
                    return Some(theirs);
                }
                tracing::error!("Failed to follow Vltava's controllers: {UNRELATED}");
                is_unrelated = true;
            }
            if let Ok(update) = tokio::time::timeout(LOOK, theirs.updates.recv()).await {
                theirs.image = update?.image;
            }
        }
    }

    /// Hands on all that comes of `other` after [`Relay::join`]; returns when that ends.
    pub async fn follow(&self, other: &dyn MetadataSource, mut theirs: Subscription) {
        let mut leadership = other.leadership();
        loop {
            self.leads(*leadership.borrow_and_update());
            self.voters.send_replace(other.voters());
            self.high_watermark.send_replace(other.high_watermark());
            tokio::select! {
                update = theirs.updates.recv() => match update {
                    Some(update) => self.publish(update),
                    None => return,
                },
                _ = leadership.changed() => {}
            }
        }
    }

    /// Hands on an image that does not come of the last one by records. No record has then deleted
    /// the replicas that it lacks, so they are kept as strays.
    pub fn replace(&self, image: Arc<Image>) {
        let delta = Arc::new(across_histories(&self.publisher.image(), &image));
        self.publish(Update { image, delta, from_checkpoint: true });
    }

    /// Ends all subscriptions.
    pub fn close(&self) {
        self.publisher.close();
    }
}

impl MetadataSource for Relay {
    fn image(&self) -> Arc<Image> {
        self.publisher.image()
    }

    fn subscribe(&self) -> Subscription {
        self.publisher.subscribe()
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }

    fn voters(&self) -> Arc<[Voter]> {
        Arc::clone(&self.voters.borrow())
    }

    fn caller(&self) -> Caller {
        self.caller.borrow().clone()
    }

    fn high_watermark(&self) -> i64 {
        *self.high_watermark.borrow()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        base::Uuid,
        metadata::{Position, Record, loader::image_of},
    };

    fn image(offset: i64, epoch: i32, topics: &[u8]) -> Image {
        let topic = |n: &u8| Record::Topic { name: format!("t{n}").into(), id: Uuid([*n; 16]) };
        image_of(Position { offset, epoch }, topics.iter().map(topic)).unwrap()
    }

    #[test]
    fn a_replacement_is_no_decision_to_delete() {
        assert!(across_histories(&image(255, 2, &[1, 2]), &image(300, 3, &[1])).crosses_recovery());
    }

    #[test]
    fn only_a_later_state_of_the_same_log_may_lack_topics() {
        let known = image(255, 2, &[1, 2]);
        assert!(continues(&Image::default(), &known));
        assert!(continues(&known, &known));
        assert!(continues(&known, &image(300, 3, &[1])));

        assert!(!continues(&known, &image(16, 1, &[])), "formatted");
        assert!(!continues(&known, &image(900, 5, &[3])), "formatted, and used since");
        assert!(!continues(&known, &image(200, 3, &[1])), "an old copy");
        assert!(!continues(&known, &image(900, 1, &[1])), "an old copy, and used since");
    }
}
