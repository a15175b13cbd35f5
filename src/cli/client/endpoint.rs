//! Which daemon is asked, and how it is reached: the flags and variables are docker's.

use crate::client::pool::Pool;
use crate::client::{config_file, contexts, ssh};
use crate::error::{CliError, Result};
use crate::platform;
use crate::tls::{self, ClientTls, Pair};
use clap::Args;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use swarm_model::Sensitive;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{self, CertificateError};

pub const DEFAULT_HOST: &str = "unix:///run/swarm/swarm.sock";
/// Ports of docker's daemon, where an address has none.
const PLAIN_PORT: u16 = 2375;
const TLS_PORT: u16 = 2376;

/// Where the daemon is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Host {
    Unix(PathBuf),
    /// `HOST:PORT`.
    Tcp(String),
    Ssh(ssh::Target),
}

impl Host {
    /// Reads `unix://PATH`, `tcp://HOST:PORT`, `http://HOST:PORT`, `ssh://USER@HOST`; `port` is that of an address without one.
    pub fn parse(text: &str, port: u16) -> Result<Self> {
        if let Some(path) = text.strip_prefix("unix://").filter(|path| path.starts_with('/')) {
            return Ok(Self::Unix(PathBuf::from(path)));
        }
        if let Some(target) = text.strip_prefix("ssh://") {
            return ssh::Target::parse(target).map(Self::Ssh);
        }
        let tcp = ["tcp://", "http://", "https://"].iter().find_map(|scheme| text.strip_prefix(scheme));
        match tcp.map(|rest| rest.trim_end_matches('/')) {
            Some(address) if !address.is_empty() && !address.contains('/') => {
                let has_port = address.rsplit_once(']').map_or(address, |(_, rest)| rest).contains(':');
                Ok(Self::Tcp(if has_port { address.to_owned() } else { format!("{address}:{port}") }))
            }
            Some(_) | None => Err(CliError::hinted(
                format!("unable to parse docker host `{text}`"),
                "use unix:///PATH, tcp://HOST:PORT or ssh://USER@HOST",
            )),
        }
    }

    /// The socket's path, when it is one of this machine.
    pub fn socket(&self) -> Option<&Path> {
        match self {
            Self::Unix(path) => Some(path),
            Self::Tcp(_) | Self::Ssh(_) => None,
        }
    }

    /// Whether others could read what is sent there, were it not for TLS.
    pub fn is_open(&self) -> bool {
        match self {
            Self::Tcp(_) => true,
            Self::Unix(_) | Self::Ssh(_) => false,
        }
    }
}

impl std::fmt::Display for Host {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Unix(path) => write!(f, "unix://{}", path.display()),
            Self::Tcp(address) => write!(f, "tcp://{address}"),
            Self::Ssh(target) => write!(f, "{target}"),
        }
    }
}

/// A daemon, and what is shown to it.
#[derive(Clone, Debug)]
pub struct Endpoint {
    pub host: Host,
    /// Over TCP; the unix socket needs none.
    pub tls: Option<ClientTls>,
    /// An access token, where the user gave one: it restricts, also at the unix socket.
    pub token: Option<Sensitive<String>>,
    pub(super) pool: Arc<Pool>,
    /// Only `DOCKER_HOST` has selected it, which is often exported for a builder.
    pub(crate) is_from_docker_host: bool,
    /// Of a fallback manager: its context's own host.
    pub(super) stands_in_for: Option<Host>,
}

pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

impl Endpoint {
    /// Without a token.
    pub fn new(host: Host, tls: Option<ClientTls>) -> Self {
        Self { host, tls, token: None, pool: Arc::default(), is_from_docker_host: false, stands_in_for: None }
    }

    /// The same credentials for `host`, without any connection of this one.
    pub fn at(&self, host: Host) -> Self {
        Self { token: self.token.clone(), ..Self::new(host, self.tls.clone()) }
    }

    /// A connection of its own to the daemon. Over SSH, that is a login.
    ///
    /// # Errors
    /// [`CliError::Connect`] when nobody listens or this user may not; words when the two do not trust each other.
    pub async fn dial(&self) -> Result<Box<dyn Io>> {
        let failed = |cause| CliError::Connect { host: self.host.to_string(), cause };
        let address = match &self.host {
            Host::Unix(path) => {
                let stream = platform::connect_socket(path).await.map_err(|cause| match cause.kind() {
                    ErrorKind::PermissionDenied => {
                        CliError::Denied { host: self.host.to_string(), remedy: remedy(path) }
                    }
                    _ => failed(cause),
                });
                return Ok(Box::new(stream?));
            }
            Host::Ssh(target) => return Ok(Box::new(target.dial().map_err(failed)?)),
            Host::Tcp(address) => address,
        };
        let stream = TcpStream::connect(address).await.map_err(failed)?;
        // Otherwise a body or a keystroke waits for the acknowledgement of what was sent before.
        stream.set_nodelay(true).map_err(failed)?;
        let Some(ClientTls(settings)) = &self.tls else { return Ok(Box::new(stream)) };
        let name = address.rsplit_once(':').map_or(address.as_str(), |(host, _)| host);
        let name = ServerName::try_from(name.trim_matches(['[', ']']).to_owned())
            .map_err(|_| CliError::usage(format!("{name} is not a valid TLS server name")))?;
        let secured = TlsConnector::from(settings.clone()).connect(name, stream).await;
        Ok(Box::new(secured.map_err(|error| self.distrusted(&error))?))
    }

    fn distrusted(&self, error: &std::io::Error) -> CliError {
        let message = format!("TLS handshake with the daemon at {} failed: {error}", self.host);
        match error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>()) {
            Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
                CliError::hinted(message, "the daemon's certificate is not signed by the CA in ca.pem (--tlscacert)")
            }
            Some(rustls::Error::InvalidMessage(_)) => CliError::hinted(
                message,
                "the daemon does not seem to use TLS: omit --tlsverify and unset DOCKER_TLS_VERIFY",
            ),
            Some(_) | None => CliError::usage(message),
        }
    }
}

/// What lets this user open a socket that he may not open.
fn remedy(socket: &Path) -> String {
    match platform::group_of(socket) {
        Some(group) => format!(
            "run it as root, or become a member of the socket's group: usermod -aG {group} $USER, then log in again"
        ),
        None => "run it as root, or let a group use the socket: groupadd swarm, usermod -aG swarm $USER, restart the daemon, then log in again".to_owned(),
    }
}

/// The flags before the command.
#[derive(Clone, Debug, Default, Args)]
pub struct EndpointArgs {
    /// Address of the daemon: unix://PATH, tcp://HOST:PORT or ssh://USER@HOST [env: SWARM_HOST, DOCKER_HOST] [default:
    /// unix:///run/swarm/swarm.sock]
    #[arg(short = 'H', long = "host", value_name = "HOST")]
    pub host: Option<String>,
    /// Connect to the daemon of this context [env: SWARM_CONTEXT] [default: the one set by "swarm context use"]
    #[arg(short = 'c', long, value_name = "CONTEXT")]
    context: Option<String>,
    /// Connect over TLS (--tlsverify turns this on)
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    tls: Option<bool>,
    /// Connect over TLS and verify the daemon's certificate [env: DOCKER_TLS_VERIFY]
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    tlsverify: Option<bool>,
    /// CA certificate used to verify the daemon [default: ca.pem in $DOCKER_CERT_PATH or ~/.docker]
    #[arg(long, value_name = "FILE")]
    tlscacert: Option<PathBuf>,
    /// Client certificate [default: cert.pem in $DOCKER_CERT_PATH or ~/.docker]
    #[arg(long, value_name = "FILE")]
    tlscert: Option<PathBuf>,
    /// Private key of the client certificate [default: key.pem in $DOCKER_CERT_PATH or ~/.docker]
    #[arg(long, value_name = "FILE")]
    tlskey: Option<PathBuf>,
}

fn env(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

impl EndpointArgs {
    /// As `-H HOST` alone.
    pub fn at(host: String) -> Self {
        Self { host: Some(host), ..Self::default() }
    }

    /// The context that names the daemon. In docker's order: a flag, then the address in a variable, then a context in a
    /// variable, then the one in use.
    pub fn context(&self) -> Result<String> {
        let address = || env("SWARM_HOST").or_else(|| env("DOCKER_HOST")).is_some();
        let named = match (&self.context, &self.host) {
            (Some(_), Some(_)) => {
                return Err(CliError::usage("conflicting options: cannot specify both --host and --context"));
            }
            (Some(context), None) => Some(context.clone()),
            (None, Some(_)) => None,
            (None, None) if address() => None,
            (None, None) => match env("SWARM_CONTEXT") {
                Some(context) => Some(context),
                None => contexts::current()?,
            },
        };
        Ok(named.unwrap_or_else(|| contexts::DEFAULT.to_owned()))
    }

    /// The daemon of a context, which for the default one is named by these flags and the environment.
    pub fn endpoint(&self, context: &str) -> Result<Endpoint> {
        let mut endpoint = match context {
            contexts::DEFAULT => self.direct()?,
            context => contexts::endpoint(context)?,
        };
        endpoint.token = crate::secret_text::variable("SWARM_TOKEN")?.map(Sensitive::new);
        if endpoint.token.is_some() && endpoint.tls.is_none() && endpoint.host.is_open() {
            return Err(CliError::hinted(
                format!("refusing to send SWARM_TOKEN to {} over an unencrypted connection", endpoint.host),
                "use TLS: --tlsverify or DOCKER_TLS_VERIFY=1, with ca.pem in DOCKER_CERT_PATH",
            ));
        }
        Ok(endpoint)
    }

    /// Docker's daemon at `host`, with Docker's variables for TLS. It never gets the cluster's token.
    pub(crate) fn docker(host: &str, control: Option<&std::path::Path>) -> Result<Endpoint> {
        let endpoint = Self::at(host.to_owned()).direct()?;
        Ok(if let Host::Ssh(target) = &endpoint.host {
            endpoint.at(Host::Ssh(target.of_docker(control)))
        } else {
            endpoint
        })
    }

    fn direct(&self) -> Result<Endpoint> {
        let text = self.host.clone().or_else(|| env("SWARM_HOST")).or_else(|| env("DOCKER_HOST"));
        let verifies = self.tlsverify.unwrap_or(env("DOCKER_TLS_VERIFY").is_some());
        // Who says anything of verifying wants TLS (docker's rule).
        let wanted = verifies || self.tlsverify.is_some() || self.tls.unwrap_or(env("DOCKER_TLS").is_some());
        let port = if wanted { TLS_PORT } else { PLAIN_PORT };
        let host = Host::parse(text.as_deref().unwrap_or(DEFAULT_HOST), port)?;
        let tls = match host {
            Host::Tcp(_) if wanted => Some(self.client_tls(verifies)?),
            Host::Tcp(_) | Host::Unix(_) | Host::Ssh(_) => None,
        };
        let is_from_docker_host = text.is_some() && self.host.is_none() && env("SWARM_HOST").is_none();
        Ok(Endpoint { is_from_docker_host, ..Endpoint::new(host, tls) })
    }

    fn client_tls(&self, verifies: bool) -> Result<ClientTls> {
        let folder = env("DOCKER_CERT_PATH").map(PathBuf::from).or_else(config_file::folder).unwrap_or_default();
        // Docker-in-Docker puts a certificate there that only its own daemon knows.
        let host = self.host.clone().or_else(|| env("SWARM_HOST"));
        let has_own_credentials = self.tlscacert.is_some() && env("SWARM_TOKEN").is_some() && self.tlscert.is_none();
        let is_for_docker = has_own_credentials && host.is_some() && host != env("DOCKER_HOST");
        let given = |given: &Option<PathBuf>, name| match given {
            Some(path) => Some(path.clone()),
            None => Some(folder.join(name)).filter(|path| path.exists() && !is_for_docker),
        };
        let own = match (given(&self.tlscert, "cert.pem"), given(&self.tlskey, "key.pem")) {
            (Some(certificate), Some(key)) => Some(Pair { certificate, key }),
            (None, None) => None,
            (Some(found), None) => return Err(without(&found, "key", "--tlskey")),
            (None, Some(found)) => return Err(without(&found, "certificate", "--tlscert")),
        };
        let ca = self.tlscacert.clone().unwrap_or_else(|| folder.join("ca.pem"));
        tls::client(verifies.then_some(ca.as_path()), own.as_ref()).map_err(|error| {
            let hint = "set DOCKER_CERT_PATH to a directory with ca.pem, cert.pem and key.pem";
            CliError::hinted(error.to_string(), hint)
        })
    }
}

fn without(found: &Path, what: &str, flag: &str) -> CliError {
    CliError::usage(format!("found {} but not its {what}: specify it with {flag}", found.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_a_socket_or_an_address() {
        let parse = |text| Host::parse(text, TLS_PORT).ok();
        let tcp = |address: &str| Some(Host::Tcp(address.to_owned()));
        assert_eq!(parse("unix:///run/a.sock"), Some(Host::Unix("/run/a.sock".into())));
        assert_eq!(parse("tcp://127.0.0.1:2375"), tcp("127.0.0.1:2375"));
        assert_eq!(parse("tcp://host1"), tcp("host1:2376"));
        assert_eq!(parse("tcp://[::1]"), tcp("[::1]:2376"));
        for wrong in ["ssh://", "/run/a.sock", "tcp://", "tcp://a:1/b"] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
