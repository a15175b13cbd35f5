use super::*;
use pki::{ClusterCa, NodeKey, SigningRequest};
use swarm_core::model::NodeRole;
use swarm_core::trust::{CertSpec, Validity};
use swarm_core::{ClusterId, NodeId, Sensitive, WallTime};

fn identity() -> NodeIdentity {
    let (now, cluster) = (WallTime(1_800_000_000_000), ClusterId(4));
    let (ca, key) = (ClusterCa::create(cluster, now).unwrap(), NodeKey::generate().unwrap());
    let request = SigningRequest::parse(&key.signing_request(NodeId(3)).unwrap()).unwrap();
    let validity = Validity::issued(now, std::time::Duration::from_secs(3600));
    let certificate = ca.issue(&request, &CertSpec { node: NodeId(3), role: NodeRole::Manager, cluster, validity });
    NodeIdentity::from_issued(&key, certificate.unwrap(), ca.certificate_der().to_vec(), None).unwrap()
}

fn keys(since: u64) -> ManagerKeys {
    ManagerKeys { data: Sensitive::new([1; 32]), sealing: Sensitive::new([2; 32]), since }
}

fn key() -> UnlockKey {
    UnlockKey::generate().unwrap()
}

/// No key of a manager can be read from its files.
fn is_sealed(dir: &DataDir) -> bool {
    let identity = std::fs::read_to_string(dir.identity()).unwrap();
    let sealed = identity.contains("SEALED PRIVATE KEY") && !identity.contains("BEGIN PRIVATE KEY");
    sealed && matches!(dir.load_keys().unwrap(), Some(StoredKeys::Locked(_)))
}

#[test]
fn a_manager_is_locked_and_opened_as_the_newest_settings_say() {
    let root = tempfile::tempdir().unwrap();
    let (dir, _lock) = DataDir::open(root.path()).unwrap();
    let mut vault = Vault::create(&dir, identity(), Some((keys(1), None))).unwrap();
    assert!(!is_sealed(&dir));
    let (first, second) = (key(), key());
    assert!(vault.opened().unwrap().follow(&dir, Some(first.clone()), 5).unwrap());
    assert!(is_sealed(&dir));
    assert!(!vault.opened().unwrap().follow(&dir, None, 3).unwrap(), "older settings, read again after a crash");
    assert!(is_sealed(&dir));
    // A renewed certificate is as closed as the one before.
    vault.opened().unwrap().renewed(&dir, identity()).unwrap();
    assert!(is_sealed(&dir));

    assert!(vault.opened().unwrap().follow(&dir, Some(second.clone()), 7).unwrap());
    let mut again = Vault::load(&dir).unwrap();
    assert!(again.is_locked() && again.identity().is_none() && again.manager_keys(&dir).is_none());
    assert_eq!(again.peer().node, NodeId(3));
    assert!(matches!(again.unlock(&dir, first), Err(MemberError::WrongUnlockKey)));
    assert!(matches!(again.opened(), Err(MemberError::Locked)));
    again.unlock(&dir, second.clone()).unwrap();
    assert!(matches!(again.unlock(&dir, second), Err(MemberError::NotLocked)));

    assert!(again.opened().unwrap().follow(&dir, None, 9).unwrap());
    assert!(!Vault::load(&dir).unwrap().is_locked());
}

#[test]
fn a_crash_between_the_two_files_leaves_what_opens() {
    let root = tempfile::tempdir().unwrap();
    let (dir, _lock) = DataDir::open(root.path()).unwrap();
    let lock = key();
    Vault::create(&dir, identity(), Some((keys(1), Some(lock.clone())))).unwrap();
    let sealed = std::fs::read(dir.identity()).unwrap();
    // The lock was being put on: the keys are sealed, the certificate's not yet.
    identity().save(&dir.identity(), None).unwrap();
    let mut vault = Vault::load(&dir).unwrap();
    vault.unlock(&dir, lock).unwrap();
    assert!(is_sealed(&dir), "it is made up for");
    // It was being taken off.
    std::fs::write(dir.identity(), sealed).unwrap();
    dir.save_keys(&keys(1), None).unwrap();
    assert!(!Vault::load(&dir).unwrap().is_locked());
    assert!(std::fs::read_to_string(dir.identity()).unwrap().contains("BEGIN PRIVATE KEY"));
}

#[test]
fn a_manager_that_becomes_a_worker_keeps_a_certificate_that_opens() {
    let root = tempfile::tempdir().unwrap();
    let (dir, _lock) = DataDir::open(root.path()).unwrap();
    let mut vault = Vault::create(&dir, identity(), Some((keys(1), Some(key())))).unwrap();
    vault.opened().unwrap().forget_manager(&dir).unwrap();
    let again = Vault::load(&dir).unwrap();
    assert!(!again.is_locked() && again.manager_keys(&dir).is_none());
}

#[test]
fn a_certificate_that_could_not_be_opened_on_disk_is_opened_at_the_next_try() {
    let root = tempfile::tempdir().unwrap();
    let (dir, _lock) = DataDir::open(root.path()).unwrap();
    let mut vault = Vault::create(&dir, identity(), Some((keys(1), Some(key())))).unwrap();
    // No file can take the place of a directory.
    std::fs::remove_file(dir.identity()).unwrap();
    std::fs::create_dir(dir.identity()).unwrap();
    assert!(vault.opened().unwrap().forget_manager(&dir).is_err());
    std::fs::remove_dir(dir.identity()).unwrap();
    vault.opened().unwrap().forget_manager(&dir).unwrap();
    assert!(!Vault::load(&dir).unwrap().is_locked());
}
