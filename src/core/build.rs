//! Compiles `proto/*.proto` with protox, so that no `protoc` is needed.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=../../proto");
    let files = ["metadata", "quorum", "controller", "tier"]
        .map(|name| format!("../../proto/{name}.proto"));
    let set = protox::compile(files, ["../../proto"])?;
    // Every command would otherwise be as large as a head.
    tonic_prost_build::configure().bytes(".").boxed("ChangeTier.change").compile_fds(set)?;
    Ok(())
}
