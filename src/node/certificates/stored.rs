//! Keeps a node's certificates and passwords on its disk, so that it serves HTTPS after a reboot without a leader.
//!
//! The leader forbids that while autolock is on, and the file is then removed.

use super::{Received, Served};
use fsutil::Fsync;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use wire::{Message as _, Wire, pb};

impl Received {
    /// Serves what [`Self::store`] has written, unless the leader has already sent its set.
    pub fn load(&self, path: &Path) {
        let Some(bytes) = fsutil::if_present(std::fs::read(path)).transpose() else { return };
        let Ok(Ok(stored)) = bytes.map(|bytes| pb::dispatch::Certificates::decode(&bytes[..])) else {
            return tracing::warn!(path = %path.display(), "cannot read the stored certificates; waiting for the leader's");
        };
        let hosts = stored.added.into_values().filter_map(|entry| Wire::from_wire(entry).ok()).collect();
        self.serve_until_received(Served { sequence: 0, hosts, may_store: true });
    }

    /// Keeps the file like the set that is served, and reports the outcome of each write. Runs until it is dropped.
    pub async fn store(self, path: PathBuf, report: fn(io::Result<()>)) {
        let mut served = self.watch();
        // A file that could not be loaded stays until the leader has sent what replaces it.
        let _ = served.wait_for(Option::is_some).await;
        loop {
            let (current, path) = (served.borrow_and_update().clone(), path.clone());
            let written = tokio::task::spawn_blocking(move || write(&path, current)).await;
            let written = written.unwrap_or_else(|panic| Err(panic.into()));
            let pause = if written.is_ok() { std::time::Duration::MAX } else { RETRY_INTERVAL };
            report(written);
            let _ = tokio::time::timeout(pause, served.changed()).await;
        }
    }
}

const RETRY_INTERVAL: std::time::Duration = std::time::Duration::from_secs(30);

fn write(path: &Path, served: Option<Arc<Served>>) -> io::Result<()> {
    let temporary = fsutil::temporary_for(path);
    let Some(served) = served.filter(|served| served.may_store && !served.hosts.is_empty()) else {
        return fsutil::remove(&temporary).and_then(|()| fsutil::remove(path));
    };
    let added = (0..).zip(served.hosts.iter().map(|host| host.to_wire())).collect();
    let bytes = pb::dispatch::Certificates { added, ..Default::default() }.encode_to_vec();
    fsutil::replace(path, &temporary, &bytes, 0o600, Fsync::FileAndDirectory)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;
    use swarm_core::certificate::HostTls;

    #[test]
    fn keys_outlive_a_reboot_only_while_the_leader_allows_it() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("certificates");
        let host = Arc::new(HostTls { host: "a.example".into(), chain: "chain".into(), ..HostTls::default() });
        let served = |may_store| Some(Arc::new(Served { sequence: 9, hosts: vec![host.clone()], may_store }));
        let after_reboot = || {
            let received = Received::default();
            received.load(&path);
            received.watch().borrow().as_ref().map(|served| served.hosts.clone())
        };
        write(&path, served(true)).unwrap();
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(after_reboot(), Some(vec![host.clone()]));
        write(&path, served(false)).unwrap();
        assert_eq!((after_reboot(), path.exists()), (None, false));
    }
}
