//! Flags about the program in a container: API `ContainerConfig`.

use crate::client::config_file;
use crate::commands::common::pairs;
use crate::commands::service::parse;
use crate::error::{CliError, Result};
use crate::json::{set, set_some};
use crate::units::parse_duration_ns;
use clap::Args;
use serde_json::{Value, json};
use std::path::PathBuf;

/// The program, its surroundings and its streams.
#[derive(Debug, Args)]
pub struct ProgramOptions {
    /// Attach only to this stream (repeatable)
    #[arg(short, long, value_name = "STREAM", value_parser = ["stdin", "stdout", "stderr"], ignore_case = true)]
    pub attach: Vec<String>,
    /// Override the image's entrypoint; an empty value clears it
    #[arg(long, value_name = "COMMAND")]
    entrypoint: Option<String>,
    /// Set an environment variable, KEY=VALUE; KEY alone copies the value from your environment (repeatable)
    #[arg(short, long, value_name = "VARIABLE")]
    env: Vec<String>,
    /// Read environment variables from a file (repeatable)
    #[arg(long, value_name = "FILE")]
    env_file: Vec<PathBuf>,
    /// Hostname of the container [default: its short ID]
    #[arg(short = 'h', long, value_name = "NAME")]
    hostname: Option<String>,
    /// Domain name of the container
    #[arg(long, value_name = "NAME")]
    domainname: Option<String>,
    /// Keep standard input open and forward it
    #[arg(short, long)]
    interactive: bool,
    /// Set a label, KEY=VALUE (repeatable)
    #[arg(short, long = "label", value_name = "LABEL")]
    labels: Vec<String>,
    /// Read labels from a file, one per line (repeatable)
    #[arg(long, value_name = "FILE")]
    label_file: Vec<PathBuf>,
    /// Allocate a terminal (TTY)
    #[arg(short, long)]
    pub tty: bool,
    /// User to run as, NAME|UID[:GROUP|GID]
    #[arg(short, long, value_name = "USER")]
    user: Option<String>,
    /// Working directory in the container
    #[arg(short, long, value_name = "DIR")]
    workdir: Option<String>,
    /// Signal that stops the container
    #[arg(long, value_name = "SIGNAL")]
    stop_signal: Option<String>,
    /// Seconds to wait after the stop signal before killing the container
    #[arg(long, value_name = "SECONDS")]
    stop_timeout: Option<i64>,
    #[command(flatten)]
    health: HealthOptions,
}

#[derive(Debug, Args)]
struct HealthOptions {
    /// Health check command, run by the container's shell
    #[arg(long, value_name = "COMMAND")]
    health_cmd: Option<String>,
    /// Time between health checks
    #[arg(long, value_name = "DURATION", value_parser = parse_duration_ns)]
    health_interval: Option<i64>,
    /// Consecutive failed checks after which the container is unhealthy
    #[arg(long, value_name = "N")]
    health_retries: Option<u32>,
    /// Time between health checks during the start period
    #[arg(long, value_name = "DURATION", value_parser = parse_duration_ns)]
    health_start_interval: Option<i64>,
    /// Startup time during which failed checks are not counted
    #[arg(long, value_name = "DURATION", value_parser = parse_duration_ns)]
    health_start_period: Option<i64>,
    /// Timeout of one health check
    #[arg(long, value_name = "DURATION", value_parser = parse_duration_ns)]
    health_timeout: Option<i64>,
    /// Disable health checks, including the image's
    #[arg(long)]
    no_healthcheck: bool,
}

impl ProgramOptions {
    /// Whether one of the program's streams is joined.
    pub fn joins(&self, stream: &str) -> bool {
        let named = self.attach.iter().any(|named| named.eq_ignore_ascii_case(stream));
        named || if stream == "stdin" { self.interactive } else { self.attach.is_empty() }
    }

    /// API `ContainerConfig`. `daemon`: who is asked, since a proxy may be set for it alone.
    pub fn config(&self, daemon: &str, image: &str, command: &[String]) -> Result<Value> {
        let given = parse::environment(&self.env_file, &self.env)?;
        let env = [config_file::proxies(daemon, &given), given].concat();
        let mut config = json!({
            "Image": image,
            "AttachStdin": self.joins("stdin"),
            "AttachStdout": self.joins("stdout"),
            "AttachStderr": self.joins("stderr"),
            "OpenStdin": self.interactive,
            "StdinOnce": self.interactive,
            "Tty": self.tty,
            "Env": env,
            "Labels": self.labels()?,
        });
        if !command.is_empty() {
            set(&mut config, "/Cmd", command);
        }
        set_some(&mut config, "/Entrypoint", self.entrypoint.as_ref().map(|program| vec![program.clone()]));
        set_some(&mut config, "/Hostname", self.hostname.clone());
        set_some(&mut config, "/Domainname", self.domainname.clone());
        set_some(&mut config, "/User", self.user.clone());
        set_some(&mut config, "/WorkingDir", self.workdir.clone());
        set_some(&mut config, "/StopSignal", self.stop_signal.clone());
        set_some(&mut config, "/StopTimeout", self.stop_timeout);
        set_some(&mut config, "/Healthcheck", self.health.check()?);
        Ok(config)
    }

    fn labels(&self) -> Result<Value> {
        let mut words = Vec::new();
        for file in &self.label_file {
            words.extend(parse::pair_lines(file)?);
        }
        words.extend(self.labels.iter().cloned());
        if let Some(wrong) = words.iter().find(|word| {
            let key = word.split('=').next().unwrap_or("").trim_start();
            key.is_empty() || key.contains(char::is_whitespace)
        }) {
            return Err(CliError::usage(format!(
                "invalid label '{wrong}': use KEY=VALUE, with no whitespace in the key"
            )));
        }
        Ok(pairs(&words).into())
    }
}

impl HealthOptions {
    /// API `HealthConfig`; none: as the image says.
    fn check(&self) -> Result<Option<Value>> {
        let mut check = json!({});
        set_some(&mut check, "/Test", self.health_cmd.as_ref().map(|command| vec!["CMD-SHELL", command]));
        set_some(&mut check, "/Interval", self.health_interval);
        set_some(&mut check, "/Retries", self.health_retries);
        set_some(&mut check, "/StartInterval", self.health_start_interval);
        set_some(&mut check, "/StartPeriod", self.health_start_period);
        set_some(&mut check, "/Timeout", self.health_timeout);
        match (check != json!({}), self.no_healthcheck) {
            (true, true) => Err(CliError::usage("--no-healthcheck conflicts with --health-* options")),
            (true, false) => Ok(Some(check)),
            (false, true) => Ok(Some(json!({ "Test": ["NONE"] }))),
            (false, false) => Ok(None),
        }
    }
}
