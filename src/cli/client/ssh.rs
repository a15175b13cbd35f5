//! A daemon on another machine, through `ssh`, which runs `swarm system dial-stdio` there. See also [`super::multiplex`].

use crate::error::{CliError, Result};
use crate::platform::{self, Tether};
use std::path::Path;
use std::pin::Pin;
use std::process::Stdio;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

/// `ssh://[USER@]HOST[:PORT][/SOCKET]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    user: Option<String>,
    host: String,
    port: Option<u16>,
    /// Path of the socket over there, where it is not the usual one.
    socket: Option<String>,
    /// ssh must fail instead of asking for a password or about a host key.
    unattended: bool,
    /// The name whose settings in `~/.ssh/config` apply, if that is not `host`.
    alias: Option<String>,
    /// Replaces the arguments of ssh.
    arguments: Option<Vec<String>>,
}

impl Target {
    /// Reads what follows `ssh://`.
    pub fn parse(text: &str) -> Result<Self> {
        let wrong = |why: &str| CliError::hinted(format!("ssh://{text}: {why}"), "use ssh://[USER@]HOST[:PORT]");
        let (place, path) = text.split_once('/').map_or((text, ""), |(place, path)| (place, path));
        let (user, place) = place.rsplit_once('@').map_or((None, place), |(user, place)| (Some(user), place));
        if user.is_some_and(|user| user.contains(':')) {
            return Err(wrong("a password is not allowed in the URL; use a key, or let ssh prompt for it"));
        }
        let (host, port) = match place.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            Some((host, port)) => (host, port.strip_prefix(':')),
            None => place.split_once(':').map_or((place, None), |(host, port)| (host, Some(port))),
        };
        let port = port.map(str::parse).transpose().map_err(|_| wrong("the port is not a valid number"))?;
        // A word that begins with a dash would be an option to ssh.
        if host.is_empty() || [Some(host), user].into_iter().flatten().any(|word| word.starts_with('-')) {
            return Err(wrong("the host is missing"));
        }
        let socket = (!path.is_empty()).then(|| format!("/{path}"));
        Ok(Self {
            user: user.map(str::to_owned),
            host: host.to_owned(),
            port,
            socket,
            unattended: false,
            alias: None,
            arguments: None,
        })
    }

    /// The same user, port and socket on another host, for a connection that the user has not asked for.
    pub(crate) fn unattended_at(&self, host: &str) -> Self {
        Self { host: host.to_owned(), unattended: true, ..self.clone() }
    }

    /// As [`Self::unattended_at`], with the key, user and jump host that `~/.ssh/config` has for this host.
    pub(crate) fn unattended_with_settings_at(&self, host: &str) -> Self {
        Self { alias: Some(self.host.clone()), ..self.unattended_at(host) }
    }

    /// The same daemon, reached by running ssh with exactly these arguments.
    pub(crate) fn with_arguments(&self, arguments: Vec<String>) -> Self {
        Self { arguments: Some(arguments), ..self.clone() }
    }

    /// Docker's daemon on that host. Each connection to it is a session, so they share one login through the socket
    /// `control`: a firewall may limit logins, and a password or a hardware key would be asked for each time.
    pub(crate) fn of_docker(&self, control: Option<&Path>) -> Self {
        let sharing = control.into_iter().flat_map(|socket| {
            // The login must outlast the session that made it.
            [
                "-oControlMaster=auto".to_owned(),
                format!("-oControlPath={}", socket.display()),
                "-oControlPersist=30".to_owned(),
            ]
        });
        self.with_arguments(sharing.chain(self.command_of("docker")).collect())
    }

    /// The arguments of ssh that name the host. Only the remote command may follow them.
    pub(crate) fn destination(&self) -> Vec<String> {
        let user = self.user.iter().flat_map(|user| ["-l".to_owned(), user.clone()]);
        let port = self.port.iter().flat_map(|port| ["-p".to_owned(), port.to_string()]);
        let address = self.alias.iter().map(|_| format!("-oHostName={}", self.host));
        let name = self.alias.as_ref().unwrap_or(&self.host).clone();
        user.chain(port).chain(address).chain(["--".to_owned(), name]).collect()
    }

    fn command(&self) -> Vec<String> {
        self.arguments.clone().unwrap_or_else(|| self.command_of("swarm"))
    }

    fn command_of(&self, program: &str) -> Vec<String> {
        let mut words = ["-oConnectTimeout=30", "-oServerAliveInterval=15", "-T"].map(str::to_owned).to_vec();
        words.extend(self.unattended.then(|| "-oBatchMode=yes".to_owned()));
        words.extend(self.destination());
        words.push(program.to_owned());
        // The shell over there reads it.
        words.extend(self.socket.iter().map(|socket| format!("--host='unix://{}'", socket.replace('\'', r"'\''"))));
        words.extend(["system".to_owned(), "dial-stdio".to_owned()]);
        words
    }

    /// A connection to the daemon over there. What ssh has to say it says to the user.
    pub fn dial(&self) -> std::io::Result<Connection> {
        Connection::of(self.ssh().spawn()?)
    }

    /// A connection that survives Ctrl-C, so that a command can forward the signal or clean up. Drop the tether when
    /// the login is complete: until then, ssh does not notice that this process has ended.
    pub(crate) fn log_in(&self) -> std::io::Result<(Connection, Tether)> {
        let (ssh, tether) = platform::spawn_ignoring_interrupts(&mut self.ssh())?;
        Ok((Connection::of(ssh)?, tether))
    }

    fn ssh(&self) -> Command {
        let mut ssh = Command::new("ssh");
        ssh.args(self.command()).stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        ssh
    }
}

impl std::fmt::Display for Target {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let host = if self.host.contains(':') { format!("[{}]", self.host) } else { self.host.clone() };
        let user = self.user.iter().map(|user| format!("{user}@")).collect::<String>();
        let port = self.port.map(|port| format!(":{port}")).unwrap_or_default();
        write!(f, "ssh://{user}{host}{port}{}", self.socket.as_deref().unwrap_or_default())
    }
}

/// A private directory for the sockets of shared logins. `None` where OpenSSH cannot share one.
pub(crate) fn control_directory() -> Result<Option<tempfile::TempDir>> {
    // Not TMPDIR: the path of a socket is limited to about 100 bytes.
    let parent = Path::new("/tmp");
    let directory = platform::HAS_SSH_CONTROL_MASTER.then(|| platform::private_tempdir("swarm-ssh.", parent));
    directory.transpose().map_err(|error| CliError::file("create a directory in", parent, &error))
}

/// The streams of one `ssh`, which ends with them.
pub struct Connection {
    /// `None` once this direction is over.
    input: Option<ChildStdin>,
    output: ChildStdout,
    _ssh: Child,
}

impl Connection {
    fn of(mut ssh: Child) -> std::io::Result<Self> {
        let output = ssh.stdout.take().ok_or_else(|| std::io::Error::other("cannot open pipes to ssh"))?;
        Ok(Self { input: ssh.stdin.take(), output, _ssh: ssh })
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.output).poll_read(context, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<std::io::Result<usize>> {
        match &mut self.input {
            Some(input) => Pin::new(input).poll_write(context, bytes),
            None => Poll::Ready(Err(std::io::ErrorKind::BrokenPipe.into())),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        self.input.as_mut().map_or(Poll::Ready(Ok(())), |input| Pin::new(input).poll_flush(context))
    }

    /// A pipe has no other way to say that no more comes.
    fn poll_shutdown(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        self.input = None;
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_names_user_port_and_socket_and_is_shown_as_it_was_written() {
        let command = |text: &str| {
            let target = Target::parse(text).map_err(|error| error.to_string())?;
            assert_eq!(target.to_string(), format!("ssh://{text}"));
            Ok::<_, String>(target.command()[3..].join(" "))
        };
        assert_eq!(command("host1").unwrap(), "-- host1 swarm system dial-stdio");
        assert_eq!(command("me@host1:22").unwrap(), "-l me -p 22 -- host1 swarm system dial-stdio");
        assert_eq!(command("me@[fd00::1]:22").unwrap(), "-l me -p 22 -- fd00::1 swarm system dial-stdio");
        let socket = "-- h swarm --host='unix:///run/a b.sock' system dial-stdio";
        assert_eq!(command("h/run/a b.sock").unwrap(), socket);
        for wrong in ["", "-oProxyCommand=x", "-l@host1", "me:secret@host1", "host1:x"] {
            assert!(command(wrong).is_err(), "{wrong}");
        }
    }
}
