//! When a member of a consumer group is to come back. Kafka gives every member the same interval;
//! KIP-848 leaves it to the broker, and clients keep to what the last response said
//! (`HeartbeatRequestState`). So a member that waits comes back when there may be a change: for a
//! new target when it may be made, for partitions of others again and again, as these give them
//! back within a heartbeat interval. Synchronous.

use super::{
    group::ConsumerGroup,
    groups::ConsumerGroups,
    member::{ConsumerMember, MemberState},
};
use crate::{base::Now, coordinator::group::settings::Settings};

/// So often in a heartbeat interval a member looks that waits for others.
const LOOKS: i32 = 10;
/// A wait for others that lasts longer than so many heartbeat intervals will last: they have heard
/// by then, and take their time.
const WAIT_INTERVALS: i64 = 2;
/// Of members that all wait, a broker wants to hear so many in a millisecond at most.
const MEMBERS_A_MS: usize = 4;

/// Where a member and its group stand after a heartbeat.
pub(super) struct MemberView<'a> {
    pub(crate) group: &'a ConsumerGroup,
    pub(crate) member: &'a ConsumerMember,
    /// The group's epoch.
    pub(crate) epoch: i32,
    /// The epoch of its target.
    pub(crate) target_epoch: i32,
}

/// What a member waits for, whatever kind its group is of. Times are in milliseconds.
pub(in crate::coordinator::group) struct Wait<'a> {
    /// Its id.
    pub(in crate::coordinator::group) member: &'a str,
    /// Of the group, how many.
    pub(in crate::coordinator::group) members: usize,
    /// Who has nothing to wait for comes back after it.
    pub(in crate::coordinator::group) interval_ms: i32,
    /// Since the group's last target.
    pub(in crate::coordinator::group) target_age_ms: i64,
    /// From the last target to the next, if there has to be one.
    pub(in crate::coordinator::group) pause_ms: Option<i32>,
    /// Others have yet to give back what it shall have.
    pub(in crate::coordinator::group) for_others: bool,
}

impl Wait<'_> {
    /// Milliseconds until the member's next heartbeat; never more than the interval.
    pub(in crate::coordinator::group) fn back_in_ms(&self) -> i32 {
        let interval_ms = self.interval_ms;
        let members = i32::try_from(self.members / MEMBERS_A_MS).unwrap_or(i32::MAX);
        let window_ms = (interval_ms / LOOKS).max(members).max(1);
        if let Some(pause_ms) = self.pause_ms {
            let rest_ms = i64::from(pause_ms).saturating_sub(self.target_age_ms);
            let rest_ms = i32::try_from(rest_ms.max(0)).unwrap_or(i32::MAX);
            return rest_ms.saturating_add(place(self.member, window_ms)).min(interval_ms);
        }
        let lately =
            (0..WAIT_INTERVALS.saturating_mul(interval_ms.into())).contains(&self.target_age_ms);
        if self.for_others && lately { window_ms.min(interval_ms) } else { interval_ms }
    }
}

impl ConsumerGroups {
    /// Milliseconds until the member's next heartbeat; never more than the group's interval.
    pub(super) fn back_in_ms(&self, at: &MemberView<'_>, settings: &Settings, now: Now) -> i32 {
        let id = &at.group.id;
        let target_age_ms = match at.target_epoch > at.group.target_epoch {
            true => 0,
            false => now.wall_ms.saturating_sub(at.group.target_ms),
        };
        let is_due = at.target_epoch < at.epoch;
        let wait = Wait {
            member: &at.member.id,
            members: at.group.members.len(),
            interval_ms: self.heartbeat_interval_ms(id, settings),
            target_age_ms,
            pause_ms: is_due.then(|| self.assignment_interval_ms(id, settings)),
            for_others: at.member.state == MemberState::UnreleasedPartitions,
        };
        wait.back_in_ms()
    }
}

/// A place in a window of `window_ms` that is the member's own, so that not all come at once; from
/// 1 on, as a target may be made when its time has come and not before.
fn place(member: &str, window_ms: i32) -> i32 {
    let sum = member.bytes().fold(0_u32, |h, b| h.wrapping_mul(31).wrapping_add(b.into()));
    let place = sum % u32::try_from(window_ms.max(1)).unwrap_or(1);
    i32::try_from(place).unwrap_or(0).saturating_add(1)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{
        base::{Mono, NodeId},
        metadata::{ConfigResource, Delta, Image, Record},
    };

    /// A member's interval `age_ms` after the last target was created, of epoch 4.
    fn interval_for(epoch: i32, state: MemberState, age_ms: i64) -> i32 {
        let mut group = ConsumerGroup::new("g".into());
        (group.epoch, group.target_epoch, group.target_ms) = (epoch, 4, 1_000_000);
        let member = ConsumerMember { epoch: 4, state, ..ConsumerMember::new(Arc::from("m")) };
        let view = MemberView { group: &group, member: &member, epoch, target_epoch: 4 };
        let now = Now { mono: Mono(0), wall_ms: 1_000_000 + age_ms };
        ConsumerGroups::new().back_in_ms(&view, &Settings::default(), now)
    }

    #[test]
    fn a_member_at_rest_has_the_whole_interval() {
        assert_eq!(interval_for(4, MemberState::Stable, 100), 5000);
        // It speaks up by itself when it has given back what it has to.
        assert_eq!(interval_for(4, MemberState::UnrevokedPartitions, 100), 5000);
    }

    #[test]
    fn a_member_that_waits_for_others_looks_often_but_not_for_ever() {
        assert_eq!(interval_for(4, MemberState::UnreleasedPartitions, 0), 500);
        assert_eq!(interval_for(4, MemberState::UnreleasedPartitions, 9_999), 500);
        assert_eq!(interval_for(4, MemberState::UnreleasedPartitions, 10_000), 5000);
        assert_eq!(
            interval_for(4, MemberState::UnreleasedPartitions, -1),
            5000,
            "the clock was set back"
        );
    }

    #[test]
    fn a_group_without_its_target_comes_when_that_may_be_made() {
        // The next target may be made a second after the last.
        let soon = interval_for(5, MemberState::Stable, 200);
        assert!((801..=1300).contains(&soon), "{soon}");
        let due = interval_for(5, MemberState::Stable, 2000);
        assert!((1..=500).contains(&due), "{due}");
        assert_eq!(interval_for(5, MemberState::Stable, -60_000), 5000, "the clock was set back");
    }

    #[test]
    fn assignment_intervals_change_for_one_broker_or_for_all() {
        let settings = Settings { node_id: NodeId(1), ..Settings::default() };
        let with = |resources: &[(ConfigResource, &str)]| {
            let mut delta = Delta::new(&Image::default());
            for (resource, value) in resources {
                for kind in ["consumer", "share", "streams"] {
                    let key = format!("group.{kind}.assignment.interval.ms");
                    let value = Some((*value).to_owned());
                    let record = Record::Config { resource: resource.clone(), key, value };
                    delta.replay(&record, 0).unwrap();
                }
            }
            let mut groups = ConsumerGroups::new();
            groups.image = Arc::new(delta.apply());
            [
                groups.assignment_interval_ms("g", &settings),
                groups.share_assignment_interval_ms("g", &settings),
                groups.streams_assignment_interval_ms("g", &settings),
            ]
        };
        let (all, one) = (ConfigResource::all_brokers(), ConfigResource::broker(NodeId(1)));
        assert_eq!(with(&[]), [1000; 3]);
        assert_eq!(with(&[(all.clone(), "5")]), [5; 3]);
        assert_eq!(with(&[(all, "5"), (one, "7")]), [7; 3]);
        assert_eq!(with(&[(ConfigResource::broker(NodeId(2)), "7")]), [1000; 3]);
    }
}
