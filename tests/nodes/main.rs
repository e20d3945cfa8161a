//! Does the binary keep its promises? Real processes and real clients: kill -9, frozen nodes, lost
//! directories, clean stops.

mod access_tools;
mod admin_cli;
mod answers;
mod broker_life;
mod cluster_quorum;
mod compaction;
mod consumer_groups;
mod container;
mod daily;
mod dev;
mod formats;
mod harness;
mod healing;
mod integrity;
mod large_requests;
mod limits;
mod logins;
mod metamorphic;
mod metrics;
mod mirror;
mod operator;
mod page;
mod replicas;
mod restarts;
mod rights;
mod share;
mod storage_tool;
mod streams;
mod takeover;
mod tiered;
mod tls;
mod tokens;
mod tools;
mod transaction_parts;
mod transactions;
