//! Backup files: the encrypted envelope, and the state inside it as a restore uses it.
#![no_main]

// Included by path, so that the fuzzer does not have to build the whole daemon.
#[allow(dead_code)]
#[path = "../src/backup/envelope.rs"]
mod envelope;

use envelope::FileKey;
use libfuzzer_sys::fuzz_target;
use std::sync::LazyLock;
use swarm_core::model::{Meta, Node, NodeRole, NodeSpec, NodeStatus};
use swarm_core::restore::{Survivor, restore};
use swarm_core::{NodeId, Sensitive, TaskId, WallTime};
use wire::Backup;

/// The seed `file` and its key. The key is derived once, since that is slow by design.
const SEED: &[u8] = include_bytes!("seeds/backup/file");
static KEY: LazyLock<FileKey> = LazyLock::new(|| {
    FileKey::derive(b"passphrase of the seed", envelope::salt_of(SEED).expect("the seed has a salt")).expect("a key")
});

fuzz_target!(|bytes: &[u8]| {
    assert_eq!(KEY.open(bytes.to_vec()).is_ok(), bytes == SEED, "only the unchanged file decrypts");
    // No mutation gets past the authentication, so the input is also taken as the plaintext.
    let Ok(backup) = Backup::decode(bytes) else { return };
    let again = Backup::decode(&backup.encode()).expect("what was decoded can be encoded and decoded");
    assert_eq!(again.encode(), backup.encode());
    let view = backup.store.view();
    // Each node reports its tasks under other ids, as if all had been replaced since the backup.
    let survivor = |node: NodeId| {
        let mut tasks: Vec<_> = view.tasks_of_node(node).cloned().collect();
        for task in tasks.iter_mut().map(std::sync::Arc::make_mut) {
            (task.id, task.meta.created.index) = (TaskId(!task.id.0), u64::MAX);
        }
        Survivor { node, hostname: String::new(), tasks }
    };
    let survivors: Vec<_> = view.nodes().map(|node| survivor(node.id)).collect();
    let manager = Node {
        id: NodeId(1),
        meta: Meta::default(),
        spec: NodeSpec { role: NodeRole::Manager, ..NodeSpec::default() },
        description: None,
        status: NodeStatus::default(),
        raft: None,
        certificate_role: NodeRole::Manager,
    };
    if let Ok(restored) = restore(&view, manager, &survivors, Sensitive::new([0; 32]), WallTime(0)) {
        assert_eq!(restored.store.view().nodes().filter(|node| node.spec.role == NodeRole::Manager).count(), 1);
    }
});
