//! Runs the `x-command` of a secret. It has the terminal for its prompts, and its output never reaches a message.

use std::io::Read as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use swarm_model::model::SECRET_BYTES_MAX;

/// Long enough to type a passphrase or touch a key.
pub const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// A secret and a line break.
const OUTPUT_BYTES_MAX: usize = SECRET_BYTES_MAX + 2;

pub fn output(command: &[String], directory: &Path, timeout: Duration) -> Result<Vec<u8>, String> {
    let (name, args) = command.split_first().ok_or("the command is empty")?;
    let program = if name.contains('/') { directory.join(name) } else { name.into() };
    // Piped input is meant for the container of `swarm compose run`.
    let stdin = if std::io::IsTerminal::is_terminal(&std::io::stdin()) { Stdio::inherit() } else { Stdio::null() };
    let failed = |error: std::io::Error| format!("cannot run {name:?}: {error}");
    let mut child = Command::new(program)
        .args(args)
        .current_dir(directory)
        .stdin(stdin)
        .stdout(Stdio::piped())
        .spawn()
        .map_err(failed)?;
    let mut stdout = child.stdout.take().ok_or("cannot read the command's output")?.take(OUTPUT_BYTES_MAX as u64 + 1);
    let reader = std::thread::spawn(move || {
        let mut output = Vec::new();
        stdout.read_to_end(&mut output).map(|_| output)
    });
    let deadline = Instant::now() + timeout;
    let status = loop {
        match child.try_wait().map_err(failed)? {
            Some(status) if reader.is_finished() => break status,
            _ if Instant::now() < deadline => std::thread::sleep(POLL_INTERVAL),
            _ => {
                child.kill().and_then(|()| child.wait()).map_err(failed)?;
                return Err(format!("{name:?} did not finish within {} s", timeout.as_secs()));
            }
        }
    };
    match reader.join().map_err(|_| "cannot read the command's output")?.map_err(failed)? {
        output if output.len() > OUTPUT_BYTES_MAX => {
            Err(format!("{name:?} printed more than the {SECRET_BYTES_MAX} bytes that a secret may have"))
        }
        _ if !status.success() => Err(format!("{name:?} failed with {status}")),
        output => Ok(output),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_output_of_a_successful_command_counts() {
        let run = |script: &str, timeout| output(&["sh", "-c", script].map(str::to_owned), Path::new("/"), timeout);
        assert_eq!(run("pwd", TIMEOUT).unwrap(), b"/\n");
        assert_eq!(run("echo half; exit 3", TIMEOUT).unwrap_err(), r#""sh" failed with exit status: 3"#);
        assert!(run("exec yes", TIMEOUT).unwrap_err().contains("printed more than"));
        assert!(run("exec sleep 60", Duration::ZERO).unwrap_err().contains("did not finish"));
    }
}
