//! The records of streams groups against Kafka's bytes.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    records::{
        OwnedTasks, StreamsChange, StreamsCurrentValue, StreamsEpoch, StreamsMemberValue,
        StreamsRecord, TaskSets, Tasks,
    },
    topology::{Copartition, InternalTopic, Subtopology, Topology},
};
use crate::coordinator::group::{calls::Client, consumer::records::TargetEpoch, records::Record};

fn round_trip(change: StreamsChange) -> (Bytes, Option<Bytes>) {
    let record = Record::Streams(StreamsRecord { group: "g".into(), change });
    let (key, value) = record.encode().unwrap();
    assert_eq!(Record::decode(&key, value.as_deref()), Ok(Some(record)));
    if let Some(value) = &value {
        for n in 0..value.len() {
            assert!(Record::decode(&key, Some(&value[..n])).is_err(), "{n} of {value:?}");
        }
    }
    (key, value)
}

#[test]
fn records_are_kafkas_byte_for_byte() {
    let epoch = StreamsEpoch { epoch: 3, metadata_hash: -1, validated: -1, configs: None };
    let (key, value) = round_trip(StreamsChange::Epoch(Some(epoch.clone())));
    assert_eq!(&*key, b"\0\x11\0\x01g");
    assert_eq!(&*value.unwrap(), b"\0\0\0\0\0\x03\xff\xff\xff\xff\xff\xff\xff\xff\0");
    let configs = Some(vec![("k".into(), "1".into())]);
    let (_, value) =
        round_trip(StreamsChange::Epoch(Some(StreamsEpoch { validated: 0, configs, ..epoch })));
    let tags = b"\x02\0\x04\0\0\0\0\x01\x06\x02\x02k\x021\0";
    assert!(value.unwrap().ends_with(tags));

    let member = StreamsMemberValue {
        instance_id: None,
        rack: None,
        client: Client::new("c".into(), "/h".into()),
        rebalance_timeout_ms: 1,
        topology_epoch: 0,
        process_id: "p".into(),
        endpoint: Some(("h".into(), 0xff01)),
        tags: vec![("k".into(), "v".into())],
    };
    let (key, value) = round_trip(StreamsChange::Member("m".into(), Some(member)));
    assert_eq!(&*key, b"\0\x13\0\x01g\0\x01m");
    let bytes = b"\0\0\0\0\x02c\x03/h\0\0\0\x01\0\0\0\0\x02p\x01\x02h\xff\x01\0\x02\x02k\x02v\0\0";
    assert_eq!(&*value.unwrap(), bytes);

    let target = TargetEpoch { epoch: 3, timestamp_ms: 0 };
    let (key, value) = round_trip(StreamsChange::TargetEpoch(Some(target)));
    assert_eq!((&*key, &*value.unwrap()), (&b"\0\x14\0\x01g"[..], &b"\0\0\0\0\0\x03\0"[..]));

    let tasks: Tasks = [("0".into(), [1].into())].into();
    let sets = TaskSets { active: tasks.clone(), ..TaskSets::default() };
    let (key, value) = round_trip(StreamsChange::Target("m".into(), Some(Arc::new(sets))));
    assert_eq!(&*key, b"\0\x15\0\x01g\0\x01m");
    assert_eq!(&*value.unwrap(), b"\0\0\x02\x020\x02\0\0\0\x01\0\x01\x01\0");

    let active = [("0".into(), [(1, 7)].into())].into();
    let assigned = OwnedTasks { active, standby: tasks, ..OwnedTasks::default() };
    let current = StreamsCurrentValue {
        epoch: 3,
        previous_epoch: 2,
        state: 1,
        assigned,
        revoking: OwnedTasks::default(),
    };
    let (key, value) = round_trip(StreamsChange::Current("m".into(), Some(current)));
    assert_eq!(&*key, b"\0\x16\0\x01g\0\x01m");
    let bytes = [
        &b"\0\0\0\0\0\x03\0\0\0\x02\x01"[..],
        b"\x02\x020\x02\0\0\0\x01\x01\0\x05\x02\0\0\0\x07",
        b"\x02\x020\x02\0\0\0\x01\0\x01",
        b"\x01\x01\x01\0",
    ];
    assert_eq!(*value.unwrap(), *bytes.concat());
}

#[test]
fn topologies_are_kept_as_they_were_sent() {
    let topic = |name: &str| InternalTopic {
        name: name.into(),
        partitions: 0,
        replication_factor: -1,
        configs: vec![("cleanup.policy".into(), "compact".into())],
    };
    let sub = Subtopology {
        id: "0".into(),
        sources: vec!["in".into()],
        source_regexes: vec![],
        changelogs: vec![topic("c")],
        sinks: vec!["r".into()],
        repartitions: vec![topic("r")],
        copartitions: vec![Copartition {
            sources: vec![0],
            source_regexes: vec![],
            repartitions: vec![0],
        }],
    };
    let topology = Topology { epoch: 0, subtopologies: vec![sub] };
    let (key, _) = round_trip(StreamsChange::Topology(Some(Arc::new(topology))));
    assert_eq!(&*key, b"\0\x17\0\x01g");
    assert_eq!(round_trip(StreamsChange::Topology(None)).1, None);
}
