//! Compiles `proto/*.proto` with protox, so that no `protoc` is needed.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=../../proto");
    let files = ["metadata", "quorum", "controller", "tier", "backup"]
        .map(|name| format!("../../proto/{name}.proto"));
    let set = protox::compile(files, ["../../proto"])?;
    // Every command would otherwise be as large as a head.
    let builder = tonic_prost_build::configure().bytes(".").boxed("ChangeTier.change");
    builder.boxed("SubmitRequest.command.change_backup").compile_fds(set)?;
    Ok(())
}
