//! Makes a host ready to join: checks it, installs swarm and configures the daemon.

use super::host::Machine;
use super::progress::Progress;
use super::release::Release;
use crate::error::{CliError, Result};
use crate::json::{list, text};
use serde_json::{Map, Value};

const DOCTOR: [&str; 3] = ["doctor", "--format", "json"];
/// The key in `daemon.json` by which a node opts in to `swarm upgrade`.
const ALLOW_UPGRADE: &str = "allow-upgrade";

/// Checks the host, and installs swarm unless it has one. `manager` is the address that it will join.
pub async fn install(
    machine: &Machine,
    release: &Release,
    manager: Option<&str>,
    skip_checks: bool,
    progress: &Progress,
) -> Result<()> {
    let Machine { name, shell, facts } = machine;
    if !facts.has_systemd && facts.info.is_none() {
        return Err(CliError::hinted(
            "the host does not run systemd, so nothing would start the daemon after a reboot",
            "install swarm there, have its init system run \"swarm daemon\", and repeat this command",
        ));
    }
    let mut doctor = DOCTOR.to_vec();
    doctor.extend(manager.iter().flat_map(|address| ["--peer", address]));
    let output = match &facts.binary {
        Some(binary) if !facts.reads_token_from_stdin => {
            let message = format!("{binary} is too old for this command, or is another program; it was not replaced");
            return Err(CliError::hinted(message, "upgrade or remove it, and repeat this command"));
        }
        Some(_) if skip_checks => return Ok(()),
        Some(binary) => {
            progress.set(name, &format!("checking the host, keeping the installed {binary}"));
            shell.try_run(&[&["swarm"], &doctor[..]].concat(), b"").await?
        }
        None => {
            let package = release.package(&facts.wanted())?;
            progress.set(name, "checking the host and installing swarm");
            let doctor = if skip_checks { &[] } else { &doctor[..] };
            let step = [&["install", package.format.name(), &package.sha256], doctor].concat();
            shell.try_run(&step, &package.content).await?
        }
    };
    let failed = findings(&output.stdout, "failed");
    if failed.is_empty() {
        return output.success().map(drop);
    }
    let message = format!("the host failed its checks and was not added\n{}", failed.join("\n"));
    Err(CliError::hinted(message, "if a check is wrong, pass --skip-checks"))
}

/// Runs the checks on a member, where they include its ports to all other nodes. While a peer is down, they fail through
/// no fault of this host, so failures are then only warnings.
pub async fn verify(machine: &Machine, is_peer_down: bool, progress: &Progress) -> Result<()> {
    let output = machine.shell.try_run(&[&["swarm"], &DOCTOR[..]].concat(), b"").await?;
    let (mut warnings, mut failed) = (findings(&output.stdout, "warning"), findings(&output.stdout, "failed"));
    if failed.is_empty() && output.code != Some(0) {
        warnings.push(format!("cannot run \"swarm doctor\": {}", output.error()));
    }
    if is_peer_down {
        warnings.append(&mut failed);
    }
    warnings.into_iter().for_each(|warning| progress.warn(&machine.name, warning));
    if failed.is_empty() {
        return Ok(());
    }
    let message = format!("the host is in the cluster and may get tasks, but fails its checks\n{}", failed.join("\n"));
    Err(CliError::hinted(message, "correct this, or take the host out with \"swarm machine rm\""))
}

fn findings(report: &str, status: &str) -> Vec<String> {
    let report: Value = serde_json::from_str(report).unwrap_or_default();
    let checks = list(&report, "/Checks").iter().filter(|check| text(check, "/Status") == status);
    let describe =
        |check| format!("{}: {}\nRemedy: {}", text(check, "/Name"), text(check, "/Message"), text(check, "/Remedy"));
    checks.map(describe).collect()
}

pub async fn allow_upgrade(machine: &Machine, progress: &Progress) -> Result<()> {
    let Machine { name, shell, facts } = machine;
    let Some(config) = with_opt_in(&shell.run(&["read-config"], b"").await?)? else { return Ok(()) };
    shell.run(&["write-config"], config.as_bytes()).await?;
    // Members are not restarted: several managers at once would lose the quorum.
    if facts.node()?.is_some() || !facts.has_systemd {
        progress.warn(name, "--allow-upgrade takes effect when the daemon is restarted".to_owned());
        return Ok(());
    }
    shell.run(&["restart"], b"").await.map(drop)
}

/// The content of `daemon.json` with the opt-in; `None` if it has it.
fn with_opt_in(config: &str) -> Result<Option<String>> {
    let mut options: Map<String, Value> = match config.trim() {
        "" => Map::new(),
        config => serde_json::from_str(config)
            .map_err(|error| CliError::usage(format!("/etc/swarm/daemon.json is not a JSON object: {error}")))?,
    };
    let before = options.insert(ALLOW_UPGRADE.to_owned(), true.into());
    Ok((before != Some(true.into())).then(|| format!("{:#}\n", Value::Object(options))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_opt_in_keeps_other_options_and_is_written_once() {
        let written = with_opt_in("{\"labels\": [\"a=b\"]}\r\n").unwrap().unwrap();
        assert_eq!(written.parse::<Value>().unwrap(), json!({ "labels": ["a=b"], "allow-upgrade": true }));
        assert_eq!(with_opt_in(&written).unwrap(), None);
        assert_eq!(with_opt_in("").unwrap().unwrap(), "{\n  \"allow-upgrade\": true\n}\n");
        assert!(with_opt_in("{oops").is_err() && with_opt_in("[]").is_err());
    }
}
