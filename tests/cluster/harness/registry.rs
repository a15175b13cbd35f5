//! A registry that needs a login. It runs on the switch, so it outlives the hosts.

use std::net::TcpStream;

use serde_json::json;

use super::server::Server;
use super::{Cluster, SOON, wait_until};

pub const LOGIN: (&str, &str) = ("ann", "s3cret-word");
pub const HTPASSWD: &str = "ann:$2b$04$S3h99kGfrMTSRPWtgECm3uHlxcOV6CF6Ve2nM7viLhHUKpw3e9J1W\n";
const PORT: u16 = 5000;

pub struct Registry {
    /// As in the name of an image. The daemons need `--insecure-registry` for it.
    pub name: String,
    _server: Server,
}

impl Registry {
    /// The test must require `docker-registry`.
    pub fn start(cluster: &Cluster) -> Self {
        let address = cluster.client_address();
        let name = format!("{address}:{PORT}");
        let dir = cluster.dir.path();
        let config = json!({
            "version": "0.1",
            "log": { "level": "error" },
            "storage": { "filesystem": { "rootdirectory": dir.join("registry") } },
            "http": { "addr": name },
            "auth": { "htpasswd": { "realm": "test", "path": "htpasswd" } },
        });
        std::fs::write(dir.join("registry.yml"), format!("{config:#}")).expect("the directory is writable");
        std::fs::write(dir.join("htpasswd"), HTPASSWD).expect("the directory is writable");
        let server = Server::start(cluster, &cluster.client_namespace(), "docker-registry serve registry.yml");
        wait_until("the registry listens", SOON, || TcpStream::connect((address, PORT)).is_ok());
        Self { name, _server: server }
    }
}
