//! The binary: hands the process's arguments to the command line and returns its exit code.

#![cfg_attr(not(test), warn(clippy::unwrap_used, clippy::expect_used, clippy::disallowed_methods))]

// glibc's allocator takes a fifth of a failover with many partitions, and keeps what that freed.
// The broker also frees many buffers on another thread than the one that allocated them.
// mimalloc's huge pages are most of an idle node's anonymous memory.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    vltava_app::version::set_commit(env!("VLTAVA_COMMIT"));
    vltava_app::cli::run(std::env::args_os().collect())
}
