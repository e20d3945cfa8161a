//! Tests of fetch sessions.

use super::session::*;
use crate::{
    base::{ErrorCode, Mono, Uuid},
    replica::wake_up::Listeners,
};

fn fetch(topic: &str, partition: i32, fetch_offset: i64) -> PartitionFetch {
    PartitionFetch {
        topic: topic.into(),
        topic_id: Uuid::ZERO,
        partition,
        fetch_offset,
        max_bytes: 1024,
        current_leader_epoch: -1,
        last_fetched_epoch: -1,
        log_start_offset: -1,
    }
}

fn session_params(id: i32, epoch: i32) -> SessionParams {
    SessionParams { id, epoch, by_id: false, follower: None }
}

fn summary(high_watermark: i64, has_records: bool) -> PartitionSummary {
    PartitionSummary {
        must_include: has_records,
        has_records,
        settled: !has_records,
        high_watermark,
        log_start_offset: 0,
    }
}

fn names(context: &FetchContext) -> Vec<(&str, i64)> {
    context.looks.iter().map(|l| (&*l.fetch.topic, l.fetch.fetch_offset)).collect()
}

#[test]
fn a_session_sends_and_tells_differences() {
    let (mut all, now) = (FetchSessions::new(10), Mono(0));
    let both = vec![fetch("a", 0, 5), fetch("b", 0, 0)];
    let first =
        all.begin(ReadOptions::default(), session_params(0, 0), both, vec![], now, 77).unwrap();
    assert_eq!((first.session_id, first.incremental), (77, false));
    assert!(
        all.should_include(&first, &first.looks[0], summary(5, false)),
        "a full answer tells all"
    );
    assert!(all.should_include(&first, &first.looks[1], summary(9, true)));

    let next = all
        .begin(
            ReadOptions::default(),
            session_params(77, 1),
            vec![fetch("b", 0, 9)],
            vec![],
            now,
            0,
        )
        .unwrap();
    assert_eq!(names(&next), [("b", 9)], "nothing new of a");
    assert!(
        all.should_include(&next, &next.looks[0], summary(10, false)),
        "the high watermark moved"
    );
    let next = all
        .begin(
            ReadOptions::default(),
            session_params(77, 2),
            vec![fetch("b", 0, 9)],
            vec![],
            now,
            0,
        )
        .unwrap();
    assert!(!all.should_include(&next, &next.looks[0], summary(10, false)), "nothing changed");

    assert_eq!(
        all.begin(ReadOptions::default(), session_params(77, 1), vec![], vec![], now, 0).err(),
        Some(ErrorCode::InvalidFetchSessionEpoch)
    );
    let forgotten = vec![fetch("a", 0, 0), fetch("b", 0, 0)];
    let last = all
        .begin(ReadOptions::default(), session_params(77, 3), vec![], forgotten, now, 0)
        .unwrap();
    assert_eq!((last.session_id, last.looks.len()), (0, 0), "an empty session ends");
    assert_eq!(
        all.begin(ReadOptions::default(), session_params(77, 4), vec![], vec![], now, 0).err(),
        Some(ErrorCode::FetchSessionIdNotFound)
    );
}

#[test]
fn a_follower_gets_the_high_watermark_again_after_a_response_that_it_discards() {
    for is_overtaken in [false, true] {
        let mut all = FetchSessions::new(10);
        let begin = |all: &mut FetchSessions, id, epoch, wanted| {
            let params = SessionParams { follower: Some(1), ..session_params(id, epoch) };
            all.begin(ReadOptions::default(), params, wanted, vec![], Mono(0), 77).unwrap()
        };
        let first = begin(&mut all, 0, 0, vec![fetch("a", 0, 3)]);
        all.should_include(&first, &first.looks[0], summary(3, true));
        // It is sent before the first response arrives, and gets the same records.
        let discarded = begin(&mut all, 77, 1, vec![]);
        if !is_overtaken {
            all.should_include(&discarded, &discarded.looks[0], summary(6, true));
        }
        let next = begin(&mut all, 77, 2, vec![fetch("a", 0, 6)]);
        if is_overtaken {
            all.should_include(&discarded, &discarded.looks[0], summary(6, true));
        }
        assert!(all.should_include(&next, &next.looks[0], summary(6, false)));
        let idle = begin(&mut all, 77, 3, vec![]);
        assert!(!all.should_include(&idle, &next.looks[0], summary(6, false)));
        let new_epoch = PartitionFetch { current_leader_epoch: 5, ..fetch("a", 0, 6) };
        let last = begin(&mut all, 77, 4, vec![new_epoch]);
        assert!(all.should_include(&last, &last.looks[0], summary(6, false)));
    }
}

#[test]
fn only_what_rang_or_had_something_is_looked_at() {
    let (mut all, now) = (FetchSessions::new(10), Mono(0));
    let three = vec![fetch("a", 0, 0), fetch("b", 0, 0), fetch("c", 0, 0)];
    let first =
        all.begin(ReadOptions::default(), session_params(0, 0), three, vec![], now, 5).unwrap();
    let mut listeners = [Listeners::default(), Listeners::default()];
    for look in &first.looks {
        let b = &*look.fetch.topic == "b";
        all.should_include(&first, look, summary(1, b));
        if let (false, Some(l)) = (b, listeners.get_mut(usize::from(look.id == 2))) {
            l.add(&first.wake_up, look.id);
        }
    }
    let next =
        all.begin(ReadOptions::default(), session_params(5, 1), vec![], vec![], now, 0).unwrap();
    assert_eq!(names(&next), [("b", 0)], "its records were there, and may be wanted again");
    all.should_include(&next, &next.looks[0], summary(1, false));
    listeners[1].wake();
    let woken = all.woken(&next, &next.wake_up.take());
    assert_eq!(&*woken[0].fetch.topic, "c");
    // The connection is lost before the response: nothing was sent.
    listeners[0].note();
    let next =
        all.begin(ReadOptions::default(), session_params(5, 2), vec![], vec![], now, 0).unwrap();
    assert_eq!(names(&next), [("a", 0), ("c", 0)]);
    let overtaking = all
        .begin(ReadOptions::default(), session_params(5, 3), vec![fetch("a", 0, 8)], vec![], now, 0)
        .unwrap();
    for look in overtaking.looks.iter().chain(&next.looks) {
        all.should_include(&overtaking, look, summary(1, &*look.fetch.topic == "a"));
        all.should_include(&next, look, summary(1, false));
    }
    let next =
        all.begin(ReadOptions::default(), session_params(5, 4), vec![], vec![], now, 0).unwrap();
    assert_eq!(names(&next), [("a", 8)], "an answer that came late settles nothing");
}

#[test]
fn a_follower_that_keeps_adding_partitions_has_each_read_twice_at_most() {
    let (mut all, now) = (FetchSessions::new(10), Mono(0));
    let mut waiting = all
        .begin(ReadOptions::default(), session_params(0, 0), vec![fetch("a", 0, 0)], vec![], now, 5)
        .unwrap();
    for n in 1..50 {
        let next = all
            .begin(
                ReadOptions::default(),
                session_params(5, n),
                vec![fetch("a", n, 0)],
                vec![],
                now,
                0,
            )
            .unwrap();
        for look in &waiting.looks {
            all.should_include(&waiting, look, summary(0, false));
        }
        assert_eq!(next.looks.len(), 2);
        waiting = next;
    }
}

#[test]
fn all_partitions_hear_of_a_follower_that_registered() {
    let (mut all, now) = (FetchSessions::new(10), Mono(0));
    let by =
        |id, epoch, broker| SessionParams { follower: Some(broker), ..session_params(id, epoch) };
    let idle = vec![fetch("a", 0, 0), fetch("b", 0, 0)];
    let first = all.begin(ReadOptions::default(), by(0, 0, -1), idle, vec![], now, 5).unwrap();
    for look in &first.looks {
        all.should_include(&first, look, summary(0, false));
    }
    assert_eq!(
        names(&all.begin(ReadOptions::default(), by(5, 1, -1), vec![], vec![], now, 0).unwrap()),
        []
    );
    let next = all.begin(ReadOptions::default(), by(5, 2, 90), vec![], vec![], now, 0).unwrap();
    assert_eq!(names(&next), [("a", 0), ("b", 0)]);
    for look in &next.looks {
        assert!(
            !all.should_include(&next, look, summary(0, false)),
            "nothing changed for the follower"
        );
    }
    assert_eq!(
        names(&all.begin(ReadOptions::default(), by(5, 3, 90), vec![], vec![], now, 0).unwrap()),
        []
    );
}

#[test]
fn names_and_ids_do_not_mix() {
    let mut all = FetchSessions::new(10);
    all.begin(
        ReadOptions::default(),
        session_params(0, 0),
        vec![fetch("a", 0, 0)],
        vec![],
        Mono(0),
        3,
    )
    .unwrap();
    let by_id = SessionParams { by_id: true, ..session_params(3, 1) };
    assert_eq!(
        all.begin(ReadOptions::default(), by_id, vec![], vec![], Mono(0), 0).err(),
        Some(ErrorCode::FetchSessionTopicIdError)
    );
}

#[test]
fn a_full_cache_gives_way_only_to_who_ranks_higher() {
    let mut all = FetchSessions::new(1);
    let one = || vec![fetch("a", 0, 0)];
    let two = || vec![fetch("a", 0, 0), fetch("a", 1, 0)];
    all.begin(ReadOptions::default(), session_params(0, 0), one(), vec![], Mono(0), 1).unwrap();
    let same =
        all.begin(ReadOptions::default(), session_params(0, 0), one(), vec![], Mono(1), 2).unwrap();
    assert_eq!(same.session_id, 0, "an equal newcomer goes without");
    let follower = SessionParams { follower: Some(7), ..session_params(0, 0) };
    let actual = all.begin(ReadOptions::default(), follower, one(), vec![], Mono(2), 3).unwrap();
    assert_eq!(actual.session_id, 3, "a follower pushes a consumer out");
    let bigger =
        all.begin(ReadOptions::default(), session_params(0, 0), two(), vec![], Mono(3), 4).unwrap();
    assert_eq!(bigger.session_id, 0, "a consumer never pushes a follower out");
    let later = Mono(3).after(EVICTION_IDLE * 2);
    assert_eq!(
        all.begin(ReadOptions::default(), session_params(0, 0), one(), vec![], later, 5)
            .unwrap()
            .session_id,
        5
    );
    assert_eq!(all.len(), 1);
}

#[test]
fn closing_frees_the_slot() {
    let mut all = FetchSessions::new(1);
    let open = all
        .begin(
            ReadOptions::default(),
            session_params(0, 0),
            vec![fetch("a", 0, 0)],
            vec![],
            Mono(0),
            1,
        )
        .unwrap();
    let bye = all.begin(
        ReadOptions::default(),
        session_params(1, FINAL_EPOCH),
        vec![fetch("a", 0, 0)],
        vec![],
        Mono(0),
        2,
    );
    assert_eq!(bye.unwrap().session_id, 0);
    assert!(open.wake_up.is_superseded(open.request), "it need not wait any longer");
    assert!(all.is_empty());
}
