//! Seeds that once failed. A change of the product may shift them, so its faults also have scripted
//! tests in `tests/machines`.

use crate::{
    plan::{BAD_DISK_SEEDS, BUFFERING_SEEDS, MANAGED_SEEDS},
    run, run_all,
    trace::Detail,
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
    assert_holds(BUFFERING_SEEDS + 880_210);
}

#[test]
fn a_cleaned_segment_that_was_rolled_by_time_survives_a_power_cut() {
    assert_holds(BUFFERING_SEEDS + 880_166);
}

#[test]
fn a_replica_that_leaves_a_full_disk_and_returns_is_not_lost() {
    assert_holds(MANAGED_SEEDS + 882_690);
    assert_holds(MANAGED_SEEDS + 900_089);
}

#[test]
fn a_bad_disk_that_is_also_full() {
    #[rustfmt::skip]
    let seeds = [
        // A log that has lost files is loaded once there is space.
        862_051, 862_377, 863_642,
        // The last batch has a wrong base offset or epoch, and no manifest or summary was written.
        862_790, 863_942,
        // A hole that hides the start of an aborted transaction cannot be recorded.
        900_224,
    ];
    seeds.into_iter().for_each(|seed| assert_holds(BAD_DISK_SEEDS + seed));
}

#[test]
fn an_older_version_of_a_closed_segment_has_records_that_were_truncated() {
    assert_holds(BAD_DISK_SEEDS + 910_024);
}

#[test]
fn a_broker_starts_with_older_metadata_than_its_log() {
    assert_holds(BAD_DISK_SEEDS + 864_117);
}

#[test]
fn the_oracle_knows_share_state_from_offsets_and_the_name_of_a_deleted_topic() {
    assert_holds(BUFFERING_SEEDS + 882_312);
    assert_holds(MANAGED_SEEDS + 882_419);
}

#[test]
fn the_manifest_stands_in_for_lost_evidence() {
    #[rustfmt::skip]
    let seeds = [
        // A compacted segment is truncated in the power cut that tears its summary.
        910_057,
        // A segment is replaced by an older version: in the power cut that tears the manifest, with a
        // higher epoch than the records that replaced it, and right after it was closed.
        930_293, 931_222, 940_723,
    ];
    seeds.into_iter().for_each(|seed| assert_holds(BAD_DISK_SEEDS + seed));
}

#[test]
fn a_deleted_directory_on_a_full_disk_is_reported_as_corrupt() {
    assert_holds(BAD_DISK_SEEDS + 930_622);
}

#[test]
fn an_empty_log_that_loses_its_directory_does_not_start_again_at_zero() {
    assert_holds(BAD_DISK_SEEDS + 951_883);
}

#[test]
fn a_follower_resumes_once_its_log_can_be_loaded() {
    assert_holds(BAD_DISK_SEEDS + 1_001_653);
}

#[test]
fn a_batch_of_a_compacted_segment_moves_into_its_predecessor() {
    assert_holds(BAD_DISK_SEEDS + 1_001_444);
}

#[test]
fn a_retry_is_acknowledged_while_a_follower_has_not_applied_the_undelete() {
    assert_holds(MANAGED_SEEDS + 950_450);
}

#[test]
fn a_replica_that_was_reassigned_while_its_broker_was_down_returns() {
    for seed in [1_101_868, 1_102_186, 1_102_461, 1_103_848] {
        assert_holds(MANAGED_SEEDS + seed);
    }
}

#[test]
fn a_cleaning_outlives_its_directory() {
    assert_holds(MANAGED_SEEDS + 1_103_677);
    assert_holds(BAD_DISK_SEEDS + 1_004_626);
}

#[test]
fn an_outdated_replica_loses_against_those_that_retention_has_emptied() {
    assert_holds(1_001_863);
}

#[test]
fn a_leader_epoch_flips_to_one_that_the_partition_never_had() {
    for seed in [1_001_024, 1_001_893, 1_300_877, 1_314_567] {
        assert_holds(BAD_DISK_SEEDS + seed);
    }
}

#[test]
fn a_group_leader_sends_a_second_assignment() {
    assert_holds(1_003_752);
    assert_holds(1_301_816);
}

#[test]
fn a_late_offset_commit_does_not_enter_the_next_transaction() {
    assert_holds(BAD_DISK_SEEDS + 1_301_286);
}

#[test]
fn a_follower_has_diverged_inside_the_leaders_first_batch() {
    assert_holds(1_301_869);
}

#[test]
fn the_oracle_knows_backlogs_cancelled_moves_and_its_exceptions() {
    assert_holds(1_002_441);
    assert_holds(1_310_650);
    assert_holds(MANAGED_SEEDS + 1_103_838);
    for seed in [1_003_936, 1_310_577, 1_313_380, 1_313_478, 1_321_953, 1_331_956, 1_502_072] {
        // These may end at an exception.
        run(BAD_DISK_SEEDS + seed, Detail::Counted).unwrap();
    }
    assert_holds(MANAGED_SEEDS + 1_300_534);
    assert_holds(MANAGED_SEEDS + 1_301_601);
    assert_holds(MANAGED_SEEDS + 1_314_187);
    assert_holds(MANAGED_SEEDS + 1_321_288);
    assert_holds(MANAGED_SEEDS + 1_504_182);
}

#[test]
fn a_leader_skips_the_metadata_in_which_a_follower_was_removed() {
    assert_holds(MANAGED_SEEDS + 1_300_850);
}

#[test]
fn a_broker_registers_in_the_round_that_completes_its_decommission() {
    assert_holds(MANAGED_SEEDS + 1_311_187);
}

#[test]
fn a_topic_is_undeleted_while_its_leader_has_lost_power() {
    assert_holds(MANAGED_SEEDS + 1_312_125);
}

#[test]
fn a_log_that_a_power_cut_has_emptied_has_no_deleted_epoch() {
    assert_holds(MANAGED_SEEDS + 1_312_639);
}

#[test]
fn the_last_leaders_lost_tail_is_on_a_silent_replica() {
    assert_holds(BAD_DISK_SEEDS + 1_312_382);
}

#[test]
fn a_repair_keeps_an_epoch_whose_records_were_compacted() {
    assert_holds(BAD_DISK_SEEDS + 1_315_245);
}

#[test]
fn epochs_that_begin_after_a_lost_range_do_not_move_the_log_start() {
    assert_holds(BAD_DISK_SEEDS + 1_502_468);
}

#[test]
fn a_restart_hides_that_a_marker_is_not_replicated() {
    assert_holds(BUFFERING_SEEDS + 1_601_369);
}

#[test]
fn a_segment_is_deleted_right_after_an_append() {
    assert_holds(BAD_DISK_SEEDS + 1_601_158);
}

#[test]
fn an_unclean_election_brings_back_an_older_value_of_a_compacted_key() {
    crate::backup::run(1_601_820).unwrap();
}

#[test]
fn a_repair_waits_for_the_silent_replica_that_has_the_right_records() {
    assert_holds(BAD_DISK_SEEDS + 1_701_860);
}

#[test]
fn a_follower_is_fenced_and_unfenced_while_its_stopping_leader_proposes_it() {
    assert_holds(BUFFERING_SEEDS + 1_702_312);
}

#[test]
fn a_follower_resets_its_log_in_a_deleted_directory_on_a_full_disk() {
    assert_holds(BAD_DISK_SEEDS + 1_711_433);
}

#[test]
fn a_restored_log_that_starts_inside_a_batch_is_killed() {
    crate::backup::run(1_710_436).unwrap();
}

#[test]
fn a_repair_rebuilds_the_transaction_indexes_that_were_derived_across_its_hole() {
    assert_holds(BAD_DISK_SEEDS + 1_721_493);
    assert_holds(BAD_DISK_SEEDS + 1_721_932);
}

#[test]
fn a_marker_of_the_coordinators_previous_epoch_is_fenced() {
    assert_holds(MANAGED_SEEDS + 1_720_527);
}

#[test]
fn a_leader_gets_the_retry_of_a_batch_in_its_corrupt_range() {
    assert_holds(BAD_DISK_SEEDS + 1_722_919);
}

#[test]
fn a_lost_first_segment_is_noticed_after_an_interrupted_start_or_with_late_epochs() {
    assert_holds(BAD_DISK_SEEDS + 1_804_487);
    assert_holds(BAD_DISK_SEEDS + 1_806_050);
}

#[test]
fn a_paused_brokers_disk_has_failed_before_the_healing() {
    assert_holds(BAD_DISK_SEEDS + 1_800_058);
}

#[test]
fn a_base_offset_flips_to_the_offset_of_its_index_entry() {
    assert_holds(BAD_DISK_SEEDS + 1_806_652);
}

#[test]
fn a_batch_with_a_flipped_offset_follows_a_corrupt_one() {
    assert_holds(BAD_DISK_SEEDS + 1_836_176);
    assert_holds(BAD_DISK_SEEDS + 1_807_571);
    assert_holds(BAD_DISK_SEEDS + 1_831_615);
}

#[test]
fn the_epoch_file_of_an_unreadable_log_has_a_flipped_bit() {
    assert_holds(BAD_DISK_SEEDS + 1_803_719);
}

#[test]
fn an_assignment_that_was_never_sent_returns_with_its_coordinator() {
    assert_holds(BAD_DISK_SEEDS + 1_808_378);
    assert_holds(BAD_DISK_SEEDS + 1_834_097);
}

#[test]
fn a_power_cut_follows_the_repair_of_a_log_that_lost_its_epochs() {
    assert_holds(BAD_DISK_SEEDS + 1_838_875);
}

#[test]
fn a_flipped_producer_id_opens_no_transaction_in_a_replay() {
    assert_holds(BAD_DISK_SEEDS + 1_802_263);
}

#[test]
fn a_member_accepts_records_that_only_the_old_leader_has_deleted() {
    assert_holds(BAD_DISK_SEEDS + 1_854_069);
}

#[test]
fn a_power_cut_follows_the_rescue_of_a_deleted_directory() {
    assert_holds(BAD_DISK_SEEDS + 1_854_924);
    assert_holds(BAD_DISK_SEEDS + 1_858_873);
}

#[test]
fn a_reverted_segment_has_an_older_epoch_than_the_one_before_it() {
    assert_holds(BAD_DISK_SEEDS + 1_858_865);
}

#[test]
fn a_batch_with_a_flipped_offset_precedes_a_torn_write() {
    assert_holds(BAD_DISK_SEEDS + 1_897_220);
}

#[test]
fn the_last_complete_replica_of_a_deleted_topic_has_missed_the_deletion() {
    assert_holds(MANAGED_SEEDS + 1_914_221);
}

#[test]
fn a_member_rejoins_at_a_coordinator_that_was_replaced() {
    assert_holds(MANAGED_SEEDS + 1_914_319);
}

#[test]
fn a_compacted_log_with_rebuilt_epochs_is_repaired() {
    assert_holds(BAD_DISK_SEEDS + 1_938_354);
}

#[test]
fn share_state_is_committed_and_pruned_in_one_event() {
    assert_holds(MANAGED_SEEDS + 1_938_923);
}

#[test]
fn a_compacted_segment_is_reverted_to_before_a_truncation() {
    assert_holds(BAD_DISK_SEEDS + 1_942_773);
}

#[test]
fn a_merged_segment_is_reverted_after_a_power_cut() {
    assert_holds(BAD_DISK_SEEDS + 1_966_014);
}

#[test]
fn a_flipped_epoch_in_the_first_batch_of_an_epoch_wins_no_election() {
    assert_holds(BAD_DISK_SEEDS + 1_972_650);
}

#[test]
fn a_directory_deleted_on_a_full_disk_keeps_its_log_start_after_a_power_cut() {
    assert_holds(BAD_DISK_SEEDS + 1_976_870);
}

#[test]
fn a_clean_restart_between_a_lost_directory_and_its_repair_keeps_the_producers() {
    assert_holds(BAD_DISK_SEEDS + 1_993_670);
}

#[test]
fn a_repair_does_not_replace_a_committed_record_by_one_of_a_newer_epoch() {
    assert_holds(BAD_DISK_SEEDS + 2_504_418);
}

#[test]
fn uncommitted_batches_below_the_leaders_log_start_leave_no_producer_state() {
    assert_holds(MANAGED_SEEDS + 2_611_323);
}

#[test]
fn a_compacted_replica_that_is_assigned_again_truncates_its_uncommitted_records() {
    assert_holds(MANAGED_SEEDS + 2_603_583);
}

#[test]
fn a_lost_segment_is_repaired_from_a_log_start_inside_a_batch() {
    assert_holds(BAD_DISK_SEEDS + 2_609_475);
}

#[test]
fn an_emptied_last_leader_wins_a_second_recovery() {
    assert_holds(MANAGED_SEEDS + 2_631_881);
}

#[test]
fn an_epoch_of_the_previous_segment_is_valid_under_stale_metadata() {
    assert_holds(BUFFERING_SEEDS + 2_633_726);
}

#[test]
fn a_log_that_an_undelete_recovers_is_flushed_in_the_durable_mode() {
    assert_holds(MANAGED_SEEDS + 2_707_314);
    assert_holds(MANAGED_SEEDS + 2_707_435);
}

#[test]
fn a_segment_that_is_truncated_during_its_compaction_takes_no_disk_offline() {
    assert_holds(BAD_DISK_SEEDS + 2_716_348);
}

#[test]
fn a_log_that_is_shelved_after_a_crash_survives_a_clean_stop_and_a_power_cut() {
    assert_holds(MANAGED_SEEDS + 2_718_185);
}

#[test]
fn a_compacted_replica_is_repaired_from_one_whose_first_epoch_begins_late() {
    assert_holds(BAD_DISK_SEEDS + 2_717_208);
}

#[test]
fn a_torn_manifest_does_not_excuse_a_truncated_compacted_segment() {
    assert_holds(BAD_DISK_SEEDS + 2_739_073);
}

#[test]
fn a_corrupt_range_that_an_index_rebuild_finds_stops_the_read_that_caused_it() {
    assert_holds(BAD_DISK_SEEDS + 2_747_155);
}

#[test]
fn a_follower_that_fails_to_shelve_its_log_still_has_its_records() {
    assert_holds(MANAGED_SEEDS + 2_769_085);
}

#[test]
fn a_reverted_closed_segment_is_found_without_its_summary() {
    assert_holds(BAD_DISK_SEEDS + 2_801_727);
}

#[test]
fn a_stop_on_a_full_disk_still_shows_that_a_directory_is_lost() {
    assert_holds(BAD_DISK_SEEDS + 2_808_484);
}

#[test]
fn a_repair_across_the_log_start_leaves_no_gap() {
    assert_holds(BAD_DISK_SEEDS + 2_820_329);
}

#[test]
fn a_truncation_that_a_power_cut_interrupted_leaves_no_corrupt_range() {
    assert_holds(BAD_DISK_SEEDS + 2_844_546);
}

#[test]
fn records_of_a_failed_sync_do_not_survive_in_the_page_cache() {
    assert_holds(BAD_DISK_SEEDS + 2_866_033);
}

#[test]
fn an_epoch_that_the_partition_never_had_wins_no_election() {
    assert_holds(BAD_DISK_SEEDS + 3_004_982);
}

#[test]
fn a_failed_sync_is_recorded_on_a_full_disk() {
    assert_holds(BAD_DISK_SEEDS + 3_009_745);
}

#[test]
fn a_reverted_last_segment_is_found_after_a_power_cut() {
    assert_holds(BAD_DISK_SEEDS + 3_082_068);
}

#[test]
fn a_known_flipped_offset_stays_corrupt_when_its_successor_is_lost() {
    assert_holds(BAD_DISK_SEEDS + 3_111_255);
}

#[test]
fn a_successor_may_still_lead_in_an_earlier_epoch() {
    assert_holds(BAD_DISK_SEEDS + 3_100_100);
}

#[test]
fn a_known_flip_behind_a_gap_stays_corrupt_after_a_kill() {
    assert_holds(BAD_DISK_SEEDS + 3_162_375);
}

#[test]
fn a_revert_behind_a_torn_manifest_is_the_known_exception() {
    assert!(run(BAD_DISK_SEEDS + 3_174_646, Detail::Counted).unwrap().is_excused);
}

#[test]
fn a_checkpoint_does_not_commit_the_records_of_a_reverted_segment() {
    assert_holds(BAD_DISK_SEEDS + 3_202_983);
}

#[test]
fn a_truncation_is_completed_wherever_a_power_cut_tore_it() {
    assert_holds(BAD_DISK_SEEDS + 3_207_643);
}

#[test]
fn a_heartbeat_of_an_earlier_incarnation_renews_no_session() {
    assert_holds(BAD_DISK_SEEDS + 3_241_809);
}

#[test]
fn a_revert_to_a_newer_epoch_is_the_known_exception() {
    assert!(run(BAD_DISK_SEEDS + 3_245_426, Detail::Counted).unwrap().is_excused);
}

#[test]
fn a_replica_that_an_undelete_dropped_is_not_lost_when_it_is_assigned_back() {
    assert_holds(MANAGED_SEEDS + 3_248_781);
}

/// A power cut destroys a replica's only manifest, and its disk flips the epoch of the last batch.
/// It then leads, and a follower replaces its own copy: the first exception of `agreement`.
#[test]
fn a_flipped_epoch_without_a_manifest_is_a_known_exception() {
    assert!(run(BAD_DISK_SEEDS + 3_284_766, Detail::Counted).unwrap().is_excused);
}
