//! What `-H` of the daemon names, and the sockets made of it.

use nix::sys::socket::{AddressFamily, SockaddrLike as _, SockaddrStorage, getsockname};
use nix::unistd::Gid;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use tokio::net::{TcpListener, UnixListener};

/// Port of the API over TLS, where none is given (docker's).
pub const TLS_PORT: u16 = 2376;
/// The group that may use the unix socket, where there is one of this name.
const GROUP: &str = "swarm";

/// Where the API is served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    Unix(PathBuf),
    /// `HOST:PORT`; an empty host is every address.
    Tcp(String),
    /// `fd://`: what systemd listens at for this service.
    Inherited,
}

impl Address {
    pub fn parse(text: &str) -> Result<Self, String> {
        match text.split_once("://") {
            Some(("unix", path)) if path.starts_with('/') => Ok(Self::Unix(path.into())),
            Some(("tcp", address)) if !address.contains('/') => Ok(Self::Tcp(with_port(address))),
            Some(("fd", "")) => Ok(Self::Inherited),
            Some(_) | None => Err(format!("-H {text}: use unix:///PATH, tcp://HOST[:PORT] or fd://")),
        }
    }

    /// Whether clients may come over TCP there.
    pub fn may_be_tcp(&self) -> bool {
        match self {
            Self::Unix(_) => false,
            Self::Tcp(_) | Self::Inherited => true,
        }
    }
}

/// An address of IPv6 stands in brackets.
fn with_port(address: &str) -> String {
    let after_host = address.rsplit_once(']').map_or(address, |(_, rest)| rest);
    if after_host.contains(':') { address.to_owned() } else { format!("{address}:{TLS_PORT}") }
}

/// Whose members may use the unix socket; `None` is root alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Group(Option<Gid>);

impl Group {
    /// A group by name or number; without one, `swarm` where it exists.
    pub fn find(wanted: Option<&str>) -> Result<Self, String> {
        let by_name = |name: &str| {
            let found = nix::unistd::Group::from_name(name);
            found.map(|group| group.map(|group| group.gid)).map_err(|error| format!("cannot look up groups: {error}"))
        };
        match wanted {
            None => Ok(Self(by_name(GROUP)?)),
            Some("") => Ok(Self(None)),
            Some(name) => match by_name(name)?.or_else(|| name.parse().ok().map(Gid::from_raw)) {
                Some(group) => Ok(Self(Some(group))),
                None => Err(format!("--group {name}: no such group (create it with: groupadd {name})")),
            },
        }
    }
}

/// Makes the unix socket, for root and one group.
pub fn listen(path: &Path, Group(group): Group) -> Result<UnixListener, String> {
    if let Some(dir) = path.parent() {
        std::fs::create_dir_all(dir).map_err(|error| format!("cannot create {}: {error}", dir.display()))?;
    }
    // The data directory's lock says that no other daemon of ours is behind it; a stale one is in the way.
    if std::os::unix::net::UnixStream::connect(path).is_ok() {
        return Err(format!("another daemon is listening on {} (choose another address with -H)", path.display()));
    }
    match std::fs::symlink_metadata(path) {
        Ok(found) if !found.file_type().is_socket() => {
            return Err(format!("{} exists and is not a socket (choose another address with -H)", path.display()));
        }
        Ok(_) | Err(_) => {
            let _ = std::fs::remove_file(path);
        }
    }
    let listener = UnixListener::bind(path).map_err(|error| format!("cannot listen on {}: {error}", path.display()))?;
    // Its group first: the mode opens it.
    nix::unistd::chown(path, None, Some(group.unwrap_or(Gid::from_raw(0))))
        .map_err(|error| format!("cannot set the group of {}: {error}", path.display()))?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o660))
        .map_err(|error| format!("cannot set the mode of {}: {error}", path.display()))?;
    Ok(listener)
}

/// Listens at `HOST:PORT`.
pub async fn listen_tcp(address: &str) -> Result<TcpListener, String> {
    let bound = match address.strip_prefix(':').map(str::parse::<u16>) {
        // The first is both of IPv6 and IPv4, where the host has IPv6.
        Some(Ok(port)) => {
            let every = [SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)), (Ipv4Addr::UNSPECIFIED, port).into()];
            TcpListener::bind(&every[..]).await
        }
        Some(Err(_)) | None => TcpListener::bind(address).await,
    };
    bound.map_err(|error| format!("cannot listen on tcp://{address}: {error}"))
}

/// A socket that was made before the daemon.
#[derive(Debug)]
pub enum Given {
    Unix(UnixListener),
    Tcp(TcpListener),
}

/// How many descriptors systemd has given this process, from 3 on (sd_listen_fds(3)).
pub fn count_given() -> u32 {
    let number = |name: &str| std::env::var(name).ok()?.parse::<u32>().ok();
    // The variables are inherited by processes that they do not concern.
    number("LISTEN_FDS").filter(|_| number("LISTEN_PID") == Some(std::process::id())).unwrap_or(0)
}

/// Takes over what somebody else listens with.
pub fn adopt(socket: OwnedFd) -> Result<Given, String> {
    let failed = |error: std::io::Error| format!("-H fd://: cannot use the socket passed by systemd: {error}");
    let address = getsockname::<SockaddrStorage>(socket.as_raw_fd()).map_err(|error| failed(error.into()))?;
    match address.family() {
        Some(AddressFamily::Unix) => {
            let listener = std::os::unix::net::UnixListener::from(socket);
            listener.set_nonblocking(true).map_err(failed)?;
            UnixListener::from_std(listener).map(Given::Unix).map_err(failed)
        }
        Some(AddressFamily::Inet | AddressFamily::Inet6) => {
            let listener = std::net::TcpListener::from(socket);
            listener.set_nonblocking(true).map_err(failed)?;
            TcpListener::from_std(listener).map(Given::Tcp).map_err(failed)
        }
        Some(_) | None => {
            Err("-H fd://: a socket passed by systemd is neither a Unix nor a TCP stream socket (use ListenStream=)"
                .into())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_socket_of_systemd_is_known_by_its_kind() {
        let dir = tempfile::tempdir().unwrap();
        let unix = std::os::unix::net::UnixListener::bind(dir.path().join("sock")).unwrap();
        assert!(matches!(adopt(unix.into()), Ok(Given::Unix(_))));
        let tcp = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        assert!(matches!(adopt(tcp.into()), Ok(Given::Tcp(_))));
        let file = std::fs::File::open(dir.path()).unwrap();
        assert!(adopt(file.into()).unwrap_err().starts_with("-H fd://: "));
    }
    use std::os::unix::fs::MetadataExt as _;

    #[test]
    fn a_door_is_a_socket_or_an_address_with_docker_s_port() {
        assert_eq!(Address::parse("unix:///run/a.sock"), Ok(Address::Unix("/run/a.sock".into())));
        assert_eq!(Address::parse("fd://"), Ok(Address::Inherited));
        for (text, address) in [
            ("tcp://0.0.0.0:2376", "0.0.0.0:2376"),
            ("tcp://192.0.2.1", "192.0.2.1:2376"),
            ("tcp://:99", ":99"),
            ("tcp://[::1]", "[::1]:2376"),
            ("tcp://[::1]:99", "[::1]:99"),
        ] {
            assert_eq!(Address::parse(text), Ok(Address::Tcp(address.to_owned())), "{text}");
        }
        for wrong in ["/run/a.sock", "unix://a.sock", "http://0.0.0.0:1", "tcp://a:1/b", "npipe:////./pipe/x"] {
            assert!(Address::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[tokio::test]
    async fn a_file_at_the_path_of_the_socket_is_not_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notes");
        std::fs::write(&path, "mine").unwrap();
        let error = listen(&path, Group(None)).unwrap_err();
        assert!(error.contains("exists and is not a socket"), "{error}");
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "mine");

        let path = dir.path().join("sock");
        drop(listen(&path, Group(None)).unwrap());
        // What a daemon that was killed left behind is.
        listen(&path, Group(None)).unwrap();
    }

    #[tokio::test]
    async fn the_socket_is_for_root_and_the_group_that_was_named() {
        let dir = tempfile::tempdir().unwrap();
        for (group, owner) in [(Some("daemon"), 1), (Some("65534"), 65534), (Some(""), 0)] {
            let path = dir.path().join(owner.to_string());
            let _listener = listen(&path, Group::find(group).unwrap()).unwrap();
            let found = std::fs::metadata(&path).unwrap();
            assert_eq!((found.mode() & 0o777, found.uid(), found.gid()), (0o660, 0, owner), "{group:?}");
        }
        let error = Group::find(Some("no-such-group")).unwrap_err();
        assert!(error.ends_with("no such group (create it with: groupadd no-such-group)"), "{error}");
    }
}
