//! A mirror in the surviving metadata. If it was promoted since, resuming it would truncate all
//! that clients have written to the source's log end.
//!
//! The disks show it: copied batches keep the source's leader epochs, and what is written here has
//! one from `Origin::first_epoch` on. A mirror ends for all its topics at once.

use std::sync::Arc;

use super::survey::Survey;
use crate::{
    base::Uuid,
    config::mirror::{Mirror, ORIGIN, Origin, is_mirror_key},
    metadata::{ConfigResource, Image, Record, management::ManagementRecord},
};

/// What becomes of the mirror.
pub(super) struct Verdict {
    has_ended: bool,
    /// For the report.
    pub(super) line: Option<String>,
}

impl Verdict {
    pub(super) fn of(image: &Image, surveys: &[Survey]) -> Self {
        let origin = |id| -> Option<Origin> {
            let topic = image.topics().by_id(Uuid(id))?;
            image.configs().topic(&topic.name).get(ORIGIN)?.parse().ok()
        };
        let mut replicas = surveys.iter().flat_map(|survey| &survey.replicas);
        let written = replicas.find(|r| {
            origin(r.topic_id).is_some_and(|origin| r.last_epoch >= origin.first_epoch())
        });
        let mirror = Mirror::of(&image.configs().keys_of(&ConfigResource::all_brokers()));
        let line = match written {
            Some(replica) => Some(format!(
                "found on disk: the mirror has ended, because {}-{} has records that were written \
                 here. Its topics are ordinary topics",
                replica.topic, replica.partition
            )),
            None => mirror.map(|mirror| {
                format!(
                    "the mirror of {} resumes: no surveyed log has records that were written here. \
                     If it had ended, stop the source before you start the nodes, and run `vltava \
                     mirror failover`",
                    mirror.source
                )
            }),
        };
        Self { has_ended: written.is_some(), line }
    }

    /// What the recovered metadata keeps of `record`.
    pub(super) fn applied(&self, mut record: Record) -> Option<Record> {
        match &mut record {
            _ if !self.has_ended => {}
            Record::Config { key, .. } if is_mirror_key(key) => return None,
            Record::Management(ManagementRecord::DeletedTopic(topic)) => {
                let configs = Arc::make_mut(&mut Arc::make_mut(topic).configs);
                configs.retain(|key, _| !is_mirror_key(key));
            }
            _ => {}
        }
        Some(record)
    }
}
