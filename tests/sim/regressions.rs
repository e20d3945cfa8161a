//! Seeds that once failed. A change of the product may shift them, so its faults also have scripted
//! tests in `tests/machines`.

use crate::{
    plan::{BAD_DISK_SEEDS, HOLDING_SEEDS, MANAGED_SEEDS},
    run_all,
};

#[track_caller]
fn assert_holds(seed: u64) {
    assert_eq!(run_all(seed, 1, 1), []);
}

#[test]
fn a_move_keeps_the_second_copy_while_a_target_is_down() {
    assert_holds(BAD_DISK_SEEDS + 851_886);
}

#[test]
fn a_move_resumes_when_that_target_is_back() {
    assert_holds(MANAGED_SEEDS + 860_410);
    assert_holds(MANAGED_SEEDS + 860_687);
}

#[test]
fn a_broker_that_asked_to_shut_down_may_be_fenced_after_it_is_killed() {
    assert_holds(BAD_DISK_SEEDS + 852_321);
}

#[test]
fn a_balancer_run_may_need_all_its_passes() {
    assert_holds(MANAGED_SEEDS + 851_051);
}

#[test]
fn a_decommission_does_not_leave_a_deleted_topic_to_a_broker_that_has_lost_power() {
    assert_holds(MANAGED_SEEDS + 861_154);
}

#[test]
fn a_bad_disk_that_also_takes_the_evidence() {
    #[rustfmt::skip]
    let seeds = [
        // The last base offset of a compacted log flips before the first manifest.
        860_350,
        // A corrupt segment is deleted, and with it the note that later snapshots lack its producers.
        860_421,
        // A transaction index is deleted in a power cut that tears the summary and the manifest.
        860_445,
        // An outdated segment loses its summary before the repair.
        861_331,
        // A leader epoch flips: in a compacted log, and in the last batch before a power cut.
        862_472, 862_626,
    ];
    seeds.into_iter().for_each(|seed| assert_holds(BAD_DISK_SEEDS + seed));
}

#[test]
fn deleted_records_of_the_last_epoch_do_not_end_a_recovered_log() {
    assert_holds(HOLDING_SEEDS + 880_210);
}
