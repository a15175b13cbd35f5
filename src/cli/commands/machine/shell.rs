//! A root shell on another host, through one shared connection of the system's `ssh`.
//!
//! OpenSSH for Windows cannot share one, so there each step is a login.
//!
//! The remote command line is a constant. The script, its arguments and any secret arrive on standard input, so the
//! login shell interprets none of them, and neither `ps` nor sudo's log shows a secret.

use crate::client::Client;
use crate::client::endpoint::{DEFAULT_HOST, Endpoint, Host};
use crate::client::ssh::{Target, control_directory};
use crate::error::{CliError, Result};
use crate::output::escape;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, Command};

const SCRIPT: &str = include_str!("host.sh");
/// Runs the first line of standard input, in which newlines are escaped. `read` leaves the rest for the script.
const INTERPRETER: &str = r#"sh -c 'read -r script; eval "$(printf %b "$script")"'"#;
/// Precedes our output. Its absence tells a failure of ssh or sudo from one of the script.
const MARKER: &str = "swarm-machine:";
/// Bytes that are kept of each output stream.
const OUTPUT_BYTES_MAX: u64 = 4 << 20;
/// Lines of standard error that are shown of a failure.
const ERROR_LINES_MAX: usize = 8;
/// For a login, which may include typing a password.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(120);
/// For one step, which may upload the binary or stop containers.
const STEP_TIMEOUT: Duration = Duration::from_secs(15 * 60);

pub struct Shell {
    pub target: Target,
    pub uses_sudo: bool,
    /// The host's own address of this connection.
    pub address: Option<std::net::IpAddr>,
    /// Holds the connection. It ends when its standard input closes, so also when this process is killed.
    _master: Child,
    /// Of the control socket, if there is one.
    directory: Option<tempfile::TempDir>,
    /// Whether a step may ask for a password.
    steps_prompt: bool,
}

/// The result of a step.
pub struct Output {
    pub code: Option<i32>,
    pub stdout: String,
    stderr: String,
}

impl Output {
    /// Standard output, or the end of standard error as the error.
    pub fn success(self) -> Result<String> {
        if self.code == Some(0) { Ok(self.stdout) } else { Err(self.error()) }
    }

    pub fn error(&self) -> CliError {
        let lines: Vec<&str> = self.stderr.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
        let message = lines[lines.len().saturating_sub(ERROR_LINES_MAX)..].join("\n");
        match (message.is_empty(), self.code) {
            (false, _) => CliError::usage(escape::text(&message)),
            (true, Some(code)) => CliError::usage(format!("the command on the host exited with {code}")),
            (true, None) => CliError::usage("ssh was killed by a signal"),
        }
    }
}

impl Shell {
    /// Logs in. Unless `may_prompt` is set, ssh fails where it would ask for a password or about a host key.
    pub async fn open(target: &Target, may_prompt: bool) -> Result<Self> {
        let directory = control_directory()?;
        let mut words = control_options(directory.as_ref(), "yes");
        words.extend(["-oControlPersist=no", "-oConnectTimeout=15", "-oServerAliveInterval=15"].map(str::to_owned));
        words.extend((!may_prompt).then(|| "-oBatchMode=yes".to_owned()));
        words.extend(target.destination());
        words.push(format!("sh -c 'echo {MARKER}$(id -u) $SSH_CONNECTION; exec cat'"));
        let mut master = spawn(&words)?;
        let stderr = tokio::spawn(read_all(master.stderr.take()));
        let line = tokio::time::timeout(LOGIN_TIMEOUT, first_line(&mut master)).await;
        let Some(line) = line.map_err(|_| timed_out("the login", LOGIN_TIMEOUT))? else {
            let code = master.wait().await.ok().and_then(|status| status.code());
            let failure = Output { code, stdout: String::new(), stderr: stderr.await.unwrap_or_default() }.error();
            return Err(CliError::hinted(failure.to_string(), format!("check that \"ssh {target}\" logs in")));
        };
        // Such output would corrupt the API connection of a context.
        let facts = line.strip_prefix(MARKER).ok_or_else(|| {
            let message = format!("the login printed {:?}", line.chars().take(80).collect::<String>());
            CliError::hinted(message, "log in as a user whose shell prints nothing when it is not interactive")
        })?;
        let mut facts = facts.split_whitespace();
        let uses_sudo = facts.next() != Some("0");
        let address = facts.nth(2).and_then(|it| it.parse().ok()).filter(|it: &std::net::IpAddr| !it.is_loopback());
        let steps_prompt = may_prompt && directory.is_none();
        Ok(Self { target: target.clone(), uses_sudo, address, _master: master, directory, steps_prompt })
    }

    /// Runs a step of `host.sh`. Fails only if it cannot be run or does not end.
    pub async fn try_run(&self, arguments: &[&str], input: &[u8]) -> Result<Output> {
        let mut child = spawn(&self.command(INTERPRETER))?;
        let (stdin, stdout, stderr) = (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let write = async {
            let mut stdin = stdin?;
            // A step that fails stops reading; its own error says why.
            stdin.write_all(script_line(SCRIPT, arguments).as_bytes()).await.ok()?;
            stdin.write_all(input).await.ok()
        };
        let all = async { tokio::join!(write, read_all(stdout), read_all(stderr), child.wait()) };
        let ended = tokio::time::timeout(STEP_TIMEOUT, all).await;
        let (_, stdout, stderr, status) = ended.map_err(|_| timed_out("the command on the host", STEP_TIMEOUT))?;
        let code = status.ok().and_then(|status| status.code());
        match stdout.split_once(MARKER) {
            Some((_, stdout)) => Ok(Output { code, stdout: stdout.to_owned(), stderr }),
            None => {
                let failure = Output { code, stdout, stderr }.error();
                if self.uses_sudo && failure.to_string().contains("sudo") {
                    let hint = "log in as root, or as a user who may run sudo without a password";
                    return Err(CliError::hinted(failure.to_string(), hint));
                }
                Err(failure)
            }
        }
    }

    /// Runs a step that must succeed, and returns its standard output.
    pub async fn run(&self, arguments: &[&str], input: &[u8]) -> Result<String> {
        self.try_run(arguments, input).await?.success()
    }

    /// A client of the host's daemon that uses this connection.
    pub async fn client(&self) -> Result<Client> {
        let dial = format!("sh -c 'PATH=/usr/local/bin:$PATH; exec swarm -H {DEFAULT_HOST} system dial-stdio'");
        let host = Host::Ssh(self.target.with_arguments(self.command(&dial)));
        Client::connect(Endpoint::new(host, None)).await
    }

    fn command(&self, remote: &str) -> Vec<String> {
        let mut words = control_options(self.directory.as_ref(), "no");
        words.extend((!self.steps_prompt).then(|| "-oBatchMode=yes".to_owned()));
        words.extend(self.target.destination());
        words.push(if self.uses_sudo { format!("sudo -n {remote}") } else { remote.to_owned() });
        words
    }
}

fn control_options(directory: Option<&tempfile::TempDir>, is_master: &str) -> Vec<String> {
    let mut words = ["-T", "-oClearAllForwardings=yes", "-oRemoteCommand=none"].map(str::to_owned).to_vec();
    if let Some(directory) = directory {
        words.push(format!("-oControlPath={}/socket", directory.path().display()));
        words.push(format!("-oControlMaster={is_master}"));
    }
    words
}

fn spawn(words: &[String]) -> Result<Child> {
    let mut ssh = Command::new("ssh");
    ssh.args(words).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    ssh.spawn().map_err(|error| CliError::hinted(format!("cannot run ssh: {error}"), "install OpenSSH's client"))
}

fn timed_out(what: &str, limit: Duration) -> CliError {
    CliError::usage(format!("{what} did not finish within {}", swarm_model::units::format_duration(limit)))
}

async fn first_line(master: &mut Child) -> Option<String> {
    let mut lines = BufReader::new(master.stdout.as_mut()?.take(OUTPUT_BYTES_MAX)).split(b'\n');
    Some(String::from_utf8_lossy(&lines.next_segment().await.ok()??).into_owned())
}

async fn read_all(stream: Option<impl AsyncRead + Unpin>) -> String {
    let mut bytes = Vec::new();
    if let Some(stream) = stream {
        // The exit code tells whether the output is complete.
        let _ = stream.take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes).await;
    }
    swarm_model::text::decode_lossy(&bytes).into_owned()
}

/// The line that [`INTERPRETER`] runs.
fn script_line(script: &str, arguments: &[&str]) -> String {
    let quoted: Vec<String> = arguments.iter().map(|word| format!("'{}'", word.replace('\'', r"'\''"))).collect();
    let script = format!("printf {MARKER}; set -- {}\n{script}", quoted.join(" "));
    script.replace('\\', r"\\").replace('\n', r"\n") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write as _;

    #[test]
    fn arguments_and_input_reach_the_script_unchanged() {
        let arguments = ["a b", "it's", "$(echo x)`echo y`", "\\n\\c\\0101", "two\nlines", "", "-n", "%s*", "é"];
        let mut login_shell = std::process::Command::new("sh");
        login_shell.args(["-c", INTERPRETER]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = login_shell.spawn().unwrap();
        let input = script_line("# comment\nprintf '<%s>' \"$@\"; cat", &arguments) + "rest\\\n\0";
        child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        let output = String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap();
        assert_eq!(output, format!("{MARKER}<{}>rest\\\n\0", arguments.join("><")));
    }
}
