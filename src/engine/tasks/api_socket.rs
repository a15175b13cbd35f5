//! The API's socket in containers that ask for Docker's.
//!
//! Many programs are told of their host's containers by `/var/run/docker.sock`: proxies, monitoring, web interfaces.
//! Where the host has a Docker, that is what they get; where it has none, they get the API of this daemon, and a socket
//! that goes on working when the daemon is started anew. Whoever has it may do all that root may do here, as with
//! Docker's.

use runtime::renewed::Renewed;
use runtime::spec::{ContainerSpec, MountKind};
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use swarm_core::model::{is_docker_socket, is_node_socket};

/// The socket for containers; clones are the same.
#[derive(Clone, Debug)]
pub struct OwnApi {
    /// Where the daemon listens for containers.
    pub socket: Renewed,
    /// Where it listens for others.
    pub served: Vec<PathBuf>,
    /// The socket for containers on which a manager shows only its own node's containers.
    pub node_socket: Renewed,
    /// The same for programs on the host.
    pub node_served: PathBuf,
}

impl OwnApi {
    /// What is mounted instead of this path of the host, when it means the API.
    pub fn instead_of(&self, source: &Path) -> io::Result<Option<MountKind>> {
        if source == self.node_served || source.to_str().is_some_and(is_node_socket) {
            return self.node_socket.mount().map(Some);
        }
        self.is_meant(source).then(|| self.socket.mount()).transpose()
    }

    /// Both sockets for containers.
    pub fn sockets(&self) -> [&Renewed; 2] {
        [&self.socket, &self.node_socket]
    }

    fn is_meant(&self, source: &Path) -> bool {
        if self.served.iter().any(|served| served == source) {
            return true;
        }
        match std::fs::metadata(source) {
            Ok(found) if found.file_type().is_socket() => {
                let same = |served: &PathBuf| {
                    std::fs::metadata(served).is_ok_and(|own| (own.dev(), own.ino()) == (found.dev(), found.ino()))
                };
                self.served.iter().any(same)
            }
            // Not a socket: the folder that Docker makes when it is asked for what is not there.
            Ok(_) | Err(_) => source.to_str().is_some_and(is_docker_socket),
        }
    }

    /// A container that is started again gets the socket of now.
    pub fn renew(&self, spec: &mut ContainerSpec) -> io::Result<()> {
        for mount in &mut spec.mounts {
            let source = mount.kind.source().unwrap_or_default();
            if let Some(socket) = self.sockets().into_iter().find(|socket| socket.is_from_here(&source)) {
                mount.kind = socket.mount()?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::UnixListener;

    #[test]
    fn the_api_is_meant_by_its_own_sockets_and_by_docker_s_where_there_is_none() {
        let dir = tempfile::tempdir().expect("a folder");
        let (own, other) = (dir.path().join("swarm.sock"), dir.path().join("other.sock"));
        let _listeners = [&own, &other].map(|path| UnixListener::bind(path).expect("a socket"));
        let link = dir.path().join("docker.sock");
        std::os::unix::fs::symlink(&own, &link).expect("a link");
        let socket = Renewed::open(dir.path().join("api")).expect("a place");
        let (node_socket, node_served) = (socket.clone(), dir.path().join("node.sock"));
        let api = OwnApi { socket, served: vec![own.clone(), dir.path().join("later.sock")], node_socket, node_served };
        assert!(api.is_meant(&own) && api.is_meant(&link) && api.is_meant(&dir.path().join("later.sock")));
        assert!(!api.is_meant(&other) && !api.is_meant(dir.path()) && !api.is_meant(Path::new("/no/docker.sock")));
        let there_is_docker =
            std::fs::metadata("/var/run/docker.sock").is_ok_and(|found| found.file_type().is_socket());
        assert_eq!(api.is_meant(Path::new("/var/run/docker.sock")), !there_is_docker);
    }
}
