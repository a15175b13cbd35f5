//! Keeps the `generated/` directories of `wire` and `core` true to `proto/`: run with REGENERATE=1 to write it anew.

use std::path::Path;

const FILES: [&str; 9] = [
    "objects.proto",
    "raft.proto",
    "trust.proto",
    "control.proto",
    "dispatch.proto",
    "logs.proto",
    "engine.proto",
    "backup.proto",
    "images.proto",
];

/// Compares the code for `files` with the directory `checked_in`. Fields listed in `shared` are `Bytes`, not `Vec<u8>`.
fn check(files: &[&str], shared: &[&str], checked_in: &str) {
    let top = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let checked_in = top.join(checked_in);
    let generate = |out: &Path| {
        let descriptors = protox::compile(files, [top.join("proto")]).expect("proto/ compiles");
        let mut config = prost_build::Config::new();
        config.btree_map(["."]).bytes(shared).out_dir(out).compile_fds(descriptors).expect("code is generated");
    };
    if std::env::var_os("REGENERATE").is_some() {
        return generate(&checked_in);
    }
    let fresh = std::env::temp_dir().join(format!("swarm-proto-{}-{}", std::process::id(), files[0]));
    std::fs::create_dir_all(&fresh).expect("a directory for the fresh code");
    generate(&fresh);
    let mut compared = 0;
    for entry in std::fs::read_dir(&fresh).expect("fresh code") {
        let name = entry.expect("entry").file_name();
        let read = |dir: &Path| std::fs::read_to_string(dir.join(&name)).unwrap_or_default();
        // Not assert_eq: it would print both files.
        let same = read(&fresh) == read(&checked_in);
        assert!(same, "{name:?} differs: run REGENERATE=1 cargo test -p wire --test generated");
        compared += 1;
    }
    assert_eq!(compared, files.len());
    std::fs::remove_dir_all(&fresh).expect("the directory is removed");
}

#[test]
fn generated_code_is_what_proto_says() {
    check(&FILES, &["swarm.raft.Envelope.message", "swarm.logs.LogRecord.data"], "src/wire/generated");
    check(&["consensus.proto"], &["."], "src/core/cluster/consensus/generated");
}
