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
    /// Join only this stream: stdin, stdout or stderr (may be repeated)
    #[arg(short, long, value_name = "STREAM", value_parser = ["stdin", "stdout", "stderr"], ignore_case = true)]
    pub attach: Vec<String>,
    /// Program to run instead of the image's; empty: none, so that COMMAND is the program
    #[arg(long, value_name = "PROGRAM")]
    entrypoint: Option<String>,
    /// Environment variable, KEY=VALUE, or KEY with the value it has here (may be repeated)
    #[arg(short, long, value_name = "VARIABLE")]
    env: Vec<String>,
    /// File of environment variables (may be repeated)
    #[arg(long, value_name = "FILE")]
    env_file: Vec<PathBuf>,
    /// Host name of the container [default: the beginning of its id]
    #[arg(short = 'h', long, value_name = "NAME")]
    hostname: Option<String>,
    /// Domain of the host name
    #[arg(long, value_name = "NAME")]
    domainname: Option<String>,
    /// Let it read what is typed or piped in here
    #[arg(short, long)]
    interactive: bool,
    /// Label, KEY=VALUE (may be repeated)
    #[arg(short, long = "label", value_name = "LABEL")]
    labels: Vec<String>,
    /// File of labels, one a line (may be repeated)
    #[arg(long, value_name = "FILE")]
    label_file: Vec<PathBuf>,
    /// Give it a terminal
    #[arg(short, long)]
    pub tty: bool,
    /// User it runs as, NAME|UID[:GROUP|GID]
    #[arg(short, long, value_name = "USER")]
    user: Option<String>,
    /// Its working directory
    #[arg(short, long, value_name = "DIR")]
    workdir: Option<String>,
    /// Signal that stops it
    #[arg(long, value_name = "SIGNAL")]
    stop_signal: Option<String>,
    /// Seconds it has to stop before it is killed
    #[arg(long, value_name = "SECONDS")]
    stop_timeout: Option<i64>,
    #[command(flatten)]
    health: HealthOptions,
}

#[derive(Debug, Args)]
struct HealthOptions {
    /// Command that checks the health, run by the container's shell
    #[arg(long, value_name = "COMMAND")]
    health_cmd: Option<String>,
    /// Time between checks
    #[arg(long, value_name = "DURATION", value_parser = parse_duration_ns)]
    health_interval: Option<i64>,
    /// Failed checks in a row that make it unhealthy
    #[arg(long, value_name = "N")]
    health_retries: Option<u32>,
    /// Time between checks while it starts
    #[arg(long, value_name = "DURATION", value_parser = parse_duration_ns)]
    health_start_interval: Option<i64>,
    /// Time it has to start, in which failed checks do not count
    #[arg(long, value_name = "DURATION", value_parser = parse_duration_ns)]
    health_start_period: Option<i64>,
    /// Time that a check may take
    #[arg(long, value_name = "DURATION", value_parser = parse_duration_ns)]
    health_timeout: Option<i64>,
    /// No checks, also where the image has one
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
            let text = std::fs::read_to_string(file).map_err(|error| CliError::file("read", file, &error))?;
            let lines = text.lines().map(str::trim_start).filter(|line| !line.is_empty() && !line.starts_with('#'));
            words.extend(lines.map(str::to_owned));
        }
        words.extend(self.labels.iter().cloned());
        if let Some(wrong) = words.iter().find(|word| {
            let key = word.split('=').next().unwrap_or("").trim_start();
            key.is_empty() || key.contains(char::is_whitespace)
        }) {
            return Err(CliError::usage(format!("invalid label '{wrong}': use KEY=VALUE, the key without blanks")));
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
