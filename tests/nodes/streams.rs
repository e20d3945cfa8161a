//! Streams groups (KIP-1071) from end to end, by raw frames as threads of an application send them:
//! internal topics are made, tasks are shared out and move, the group outlives a kill -9, and Kafka's tool
//! shows it. `tests/system/faults/streams-rounds` does so with Kafka Streams itself.

use std::{
    collections::{BTreeMap, BTreeSet},
    os::unix::process::CommandExt as _,
    process::Command,
    thread::sleep,
    time::{Duration, Instant},
};

use vltava_app::{
    base::ErrorCode,
    wire::api::{
        groups::DeleteGroupsRequest,
        streams_groups::{
            StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
            StreamsGroupTopologyDescriptionUpdateRequest, StreamsKeyValue, StreamsNode,
            StreamsSubtopology, StreamsSubtopologyDescription, StreamsTaskIds, StreamsTopicInfo,
            StreamsTopology,
        },
    },
};

use crate::harness::{Node, WAIT_TIMEOUT, eventually, requests};

const NONE: ErrorCode = ErrorCode::None;

/// Assigns at once.
const EAGER: &str = "group.streams.initial.rebalance.delay.ms=0\n\
    group.streams.assignment.interval.ms=0\n\
    group.streams.topology.description.plugin.class=any\n";

/// Reads `in`, and keeps state of what it repartitions.
fn topology() -> StreamsTopology {
    let topic = |name: &str, policy: &str| StreamsTopicInfo {
        name: name.to_owned(),
        topic_configs: vec![StreamsKeyValue {
            key: "cleanup.policy".to_owned(),
            value: policy.to_owned(),
        }],
        ..Default::default()
    };
    let first = StreamsSubtopology {
        subtopology_id: "0".to_owned(),
        source_topics: vec!["in".to_owned()],
        repartition_sink_topics: vec!["app-a-repartition".to_owned()],
        ..Default::default()
    };
    let second = StreamsSubtopology {
        subtopology_id: "1".to_owned(),
        state_changelog_topics: vec![topic("app-a-changelog", "compact")],
        repartition_source_topics: vec![topic("app-a-repartition", "delete")],
        ..Default::default()
    };
    StreamsTopology { epoch: 0, subtopologies: vec![first, second] }
}

/// A thread that follows its assignment.
struct Thread {
    id: &'static str,
    epoch: i32,
    tasks: [Vec<StreamsTaskIds>; 3],
}

impl Thread {
    fn new(id: &'static str) -> Self {
        Self { id, epoch: 0, tasks: [const { Vec::new() }; 3] }
    }

    fn request(&self) -> StreamsGroupHeartbeatRequest {
        let joins = self.epoch == 0;
        let [active, standby, warmup] = self.tasks.clone();
        StreamsGroupHeartbeatRequest {
            group_id: "app".to_owned(),
            member_id: self.id.to_owned(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: if joins { 60_000 } else { -1 },
            topology: joins.then(topology),
            process_id: joins.then(|| format!("process of {}", self.id)),
            active_tasks: Some(active),
            standby_tasks: Some(standby),
            warmup_tasks: Some(warmup),
            ..Default::default()
        }
    }

    /// One heartbeat, sent until the coordinator takes it.
    fn beat(&mut self, node: &Node) -> StreamsGroupHeartbeatResponse {
        let start = Instant::now();
        loop {
            let response = node.try_call(&self.request(), 1);
            if let Some(response) = response.filter(|a| !a.error_code.is_retriable()) {
                if response.error_code == NONE {
                    self.epoch = response.member_epoch;
                    let output =
                        [&response.active_tasks, &response.standby_tasks, &response.warmup_tasks];
                    for (own, output) in self.tasks.iter_mut().zip(output) {
                        if let Some(output) = output {
                            own.clone_from(output);
                        }
                    }
                }
                return response;
            }
            assert!(start.elapsed() < WAIT_TIMEOUT, "no coordinator");
            // Looking it up creates its topic.
            node.try_call(&requests::find(0, "app"), 6);
            sleep(Duration::from_millis(20));
        }
    }

    fn active(&self) -> BTreeSet<(String, i32)> {
        let tasks = self.tasks[0].iter();
        tasks.flat_map(|t| t.partitions.iter().map(|p| (t.subtopology_id.clone(), *p))).collect()
    }
}

/// Heartbeats until the threads have as many active tasks as stated.
fn settle(node: &Node, threads: &mut [Thread], sizes: &[usize]) {
    eventually("the tasks", || {
        for thread in &mut *threads {
            let response = thread.beat(node);
            assert_eq!(response.error_code, NONE, "{:?}", response.error_message);
        }
        let mut seen = BTreeMap::new();
        for thread in &*threads {
            for task in thread.active() {
                let other = seen.insert(task.clone(), thread.id);
                assert_eq!(other, None, "{task:?} has two threads");
            }
        }
        threads.iter().map(|t| t.active().len()).eq(sizes.iter().copied())
    });
}

fn tool(node: &Node, args: &str) -> (String, i32) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_vltava"));
    command.arg0("kafka-streams-groups.sh").args(["--bootstrap-server", &node.address()]);
    let output = command.args(args.split_whitespace()).output().unwrap();
    let text =
        String::from_utf8(output.stdout).unwrap() + &String::from_utf8(output.stderr).unwrap();
    (text, output.status.code().unwrap())
}

/// The current coordinator has requested one since it began.
fn descriptions_are_asked_for_and_shown(node: &Node, thread: &mut Thread) {
    let (topics, _) = tool(node, "--describe --group app --topology");
    assert!(topics.contains("repartition source"), "{topics}");
    assert!(!thread.beat(node).topology_description_required, "somebody was asked before");
    let mut update = StreamsGroupTopologyDescriptionUpdateRequest {
        group_id: "app".to_owned(),
        member_id: thread.id.to_owned(),
        topology_epoch: 1,
        ..Default::default()
    };
    update.topology_description.subtopologies.push(StreamsSubtopologyDescription {
        subtopology_id: "0".to_owned(),
        nodes: vec![StreamsNode { name: "count".to_owned(), node_type: 2, ..Default::default() }],
    });
    assert_eq!(node.call(&update, 0).error_code, ErrorCode::InvalidRequest, "another epoch");
    update.topology_epoch = 0;
    assert_eq!(node.call(&update, 0).error_code, NONE);
    let (nodes, _) = tool(node, "--describe --group app --topology");
    assert!(nodes.contains("    Processor: count (stores: [])\n      --> none\n"), "{nodes}");
    let reset = Command::new(env!("CARGO_BIN_EXE_vltava"))
        .args(["streams-application-reset", "--application-id", "app"])
        .args(["--bootstrap-server", &node.address()])
        .output()
        .unwrap();
    let why = String::from_utf8(reset.stderr).unwrap();
    assert!(!reset.status.success() && why.contains("Use kafka-streams-groups"), "{why}");
    update.member_id = "nobody".to_owned();
    assert_eq!(node.call(&update, 0).error_code, ErrorCode::UnknownMemberId);
}

/// Creates the streams group `app`.
pub(crate) fn join_streams_group(node: &Node) {
    assert_eq!(Thread::new("a").beat(node).error_code, NONE);
}

#[test]
fn an_application_gets_its_topics_and_its_tasks_and_outlives_the_node() {
    let mut node = Node::alone(EAGER);
    let mut one = Thread::new("one");
    let status = |response: &StreamsGroupHeartbeatResponse| -> Vec<i8> {
        response.status.iter().flatten().map(|s| s.status_code).collect()
    };
    assert_eq!(status(&one.beat(&node)), [1], "its input does not exist");
    node.create("in", 3);
    eventually("the internal topics", || status(&one.beat(&node)).is_empty());
    let mut threads = [one, Thread::new("two")];
    settle(&node, &mut threads[..1], &[6]);
    settle(&node, &mut threads, &[3, 3]);
    let made = node.metadata().unwrap().topics;
    for name in ["app-a-repartition", "app-a-changelog"] {
        let topic = made.iter().find(|t| t.name.as_deref() == Some(name)).unwrap();
        assert_eq!(topic.partitions.len(), 3, "{name}");
    }

    // What the next coordinator reads is what it was.
    let before = threads.each_ref().map(Thread::active);
    node.kill_and_restart();
    settle(&node, &mut threads, &[3, 3]);
    assert_eq!(threads.each_ref().map(Thread::active), before);

    let (state, _) = tool(&node, "--describe --group app --state");
    assert!(state.contains("sticky          Stable "), "{state}");
    let (members, _) = tool(&node, "--describe --group app --members");
    assert!(members.contains("process of one") && members.contains("ACTIVE: 0:["), "{members}");
    let (offsets, _) = tool(&node, "--describe --group app");
    assert_eq!(offsets.lines().filter(|l| l.ends_with(" 0")).count(), 6, "{offsets}");
    assert_eq!(tool(&node, "--list --state"), {
        let row = |a: &str, b: &str| format!("{a:<15} {b}\n");
        (row("GROUP", "STATE") + &row("app", "Stable"), 0)
    });
    descriptions_are_asked_for_and_shown(&node, &mut threads[0]);
    let delete = DeleteGroupsRequest { groups_names: vec!["app".to_owned()] };
    assert_eq!(node.call(&delete, 3).results[0].error_code, ErrorCode::NonEmptyGroup);

    // Another topology is another application.
    let mut other = Thread::new("three").request();
    other.topology.as_mut().unwrap().subtopologies.pop();
    let refused = node.call(&other, 1);
    assert_eq!(refused.error_code, ErrorCode::InvalidRequest);
    assert!(refused.error_message.unwrap().contains("a different application.id"));

    for thread in &mut threads {
        thread.epoch = -1;
        assert_eq!(thread.beat(&node).member_epoch, -1);
    }
    let args = "--reset-offsets --group app --all-input-topics --to-offset 0 --execute";
    let (reset, code) = tool(&node, args);
    assert_eq!((reset.matches("app ").count(), code), (3, 0), "{reset}");
    let (deleted, _) = tool(&node, "--delete --group app --delete-all-internal-topics");
    assert!(deleted.contains("streams groups ('app') was successful"), "{deleted}");
    let left = node.metadata().unwrap().topics;
    assert!(left.iter().all(|t| !t.name.as_deref().unwrap_or_default().starts_with("app-")));
    assert_eq!(tool(&node, "--describe --group app").1, 1);
}
