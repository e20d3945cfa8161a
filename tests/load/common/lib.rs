//! What the programs of this package share: topics to work on, records that can be told apart, the
//! history of what happened, and frames written by hand.

pub mod batch;
pub mod check;
pub mod history;
pub mod named;
pub mod recorder;

use std::{
    io::Read as _,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use rdkafka::{
    ClientConfig,
    admin::{AdminClient, AdminOptions, NewTopic},
    client::DefaultClientContext,
    types::RDKafkaErrorCode,
};

/// Makes topics by a client of these settings; one that is there already is fine.
pub fn create(client: &ClientConfig, topics: &[&NewTopic<'_>]) -> anyhow::Result<()> {
    let admin: AdminClient<DefaultClientContext> = client.create()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    // The request timeout defaults to socket.timeout.ms, which the loads set below the operation's.
    let options = AdminOptions::new()
        .operation_timeout(Some(Duration::from_secs(30)))
        .request_timeout(Some(Duration::from_secs(35)));
    for result in runtime.block_on(admin.create_topics(topics.iter().copied(), &options))? {
        match result {
            Ok(_) | Err((_, RDKafkaErrorCode::TopicAlreadyExists)) => {}
            Err((name, code)) => anyhow::bail!("creating {name}: {code}"),
        }
    }
    Ok(())
}

/// Becomes true when standard input ends, which is how the parent process stops this program.
pub fn end_of_stdin() -> Arc<AtomicBool> {
    let ended = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&ended);
    thread::spawn(move || {
        let _ = std::io::stdin().read_to_end(&mut Vec::new());
        flag.store(true, Ordering::Relaxed);
    });
    ended
}
