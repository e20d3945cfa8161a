//! The public Rust paths of 0.1.0 and 0.2.0 still compile. `docs/upgrade.md` names the four types that do not.

#![allow(unused_imports, deprecated)]

macro_rules! paths {
    ($($($module:ident)::+ [$($item:ident)*])*) => {$(
        const _: () = {
            use vltava::$($module)::+ as module;
            $(use module::$item as _;)*
        };
    )*};
}

/// Methods of 0.1.0 that `members.txt` cannot see behind an alias or a macro.
macro_rules! methods {
    ($($owner:ty [$($method:ident)*])*) => {
        const _: () = {
            use vltava::{coordinator, quorum, replica, share};
            $($(let _ = <$owner>::$method;)*)*
        };
    };
}

methods! {
    replica::bell::Bell [begin_request is_superseded new poll_rung take]
    replica::bell::Listeners [add]
    replica::partition::Partition [listen listen_as_follower]
    coordinator::Coordinators [elected hold partition_of resigned serve set_partition_count stop]
    coordinator::ShareStates [elected hold resigned serve set_partition_count stop]
    coordinator::Transactions [hold partition_of resigned serve set_partition_count stop]
    coordinator::shard::Shard [appended commit_lost committed first_uncommitted handle next_deadline
        on_deadline replay_end_txn]
    coordinator::txn_shard::TxnShard [appended committed first_uncommitted handle next_deadline
        on_deadline]
    quorum::Doorman [check_cluster]
    quorum::Quorum [doorman]
    share::leavers::Leavers [has is_empty]
    dyn coordinator::OffsetsLog [bounds committed read]
}

mod first;
mod generated;
mod lists;
mod names;
mod second;
mod signatures;

#[test]
fn a_moved_module_has_the_items_of_its_new_place() {
    let old = vltava::config::properties::parse("a=b").unwrap();
    assert_eq!(old, vltava::config::load::properties::parse("a=b").unwrap());
}

#[test]
fn a_view_is_built_from_the_literal_of_0_3_0() {
    let view = vltava::replica::tiered::plan::View {
        topic: "orders".into(),
        head: Some(vltava::metadata::tiers::Head::empty("orders", 0, 1).into()),
        config: None,
        leader_epoch: 3,
        is_elected: false,
        local_start: 0,
        log_end: 10,
        stable: 10,
        from: 0,
        spans: Vec::new(),
        wanted_start: 0,
        overdue_below: 0,
        garbage_delay_ms: 60_000,
        now_ms: 0,
    };

    // As a program for 0.4.0 reads it.
    assert!(!view.is_held);
    assert!(view.next_upload().is_none());
    assert!(view.next_start().is_none());
}
