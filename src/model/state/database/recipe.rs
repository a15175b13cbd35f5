//! Recipes: how to probe, stop, verify, dump, load and upgrade a database, with the programs of its own image.
//!
//! Each recipe is a shell script beside this file. A recipe changes no task template, so a newer one restarts nothing.

use super::log::{self, StreamName};
use super::{Engine, server_of};
use crate::WallTime;
use crate::model::{ContainerSpec, Probe, ProbeAction, ServiceSpec, Task};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A server writes its whole cache to disk before it exits.
pub const STOP_GRACE: Duration = Duration::from_secs(120);
/// A server that has opened no port by then may be meant to have none, so it counts as ready.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(120);
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// The exit codes of `common.sh`.
const STARTING: i32 = 1;
const NOT_LISTENING: i32 = 2;
pub const UNVERIFIABLE: i32 = 3;

/// The line with which [`Action::Export`] says that [`Action::Import`] may start.
pub const EXPORTED: &str = "exported";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Recipe {
    PostgreSql,
    /// Also MariaDB.
    MySql,
}

/// A function of a recipe's script. An empty `database` is the one that the service's variables name.
#[derive(Clone, Copy, Debug)]
pub enum Action<'a> {
    Ready,
    Shell {
        database: &'a str,
        arguments: &'a [String],
    },
    Dump {
        database: &'a str,
    },
    /// Reads a dump of this size from standard input.
    Load {
        database: &'a str,
        size_bytes: u64,
    },
    /// Prints the [`Version`](super::Version) of the data, or nothing if there is none.
    Version {
        mount: &'a str,
    },
    /// This and the next two start a server with the options of `server`. They must be given a copy of the data.
    Verify {
        server: &'a ContainerSpec,
    },
    /// The old image's part of an upgrade. `work` is an unused path at the top of the volume.
    Export {
        work: &'a str,
        server: &'a ContainerSpec,
    },
    /// The new image's part.
    Import {
        work: &'a str,
        server: &'a ContainerSpec,
    },
}

/// A function of `postgresql-log.sh`.
#[derive(Clone, Copy, Debug)]
pub enum LogAction<'a> {
    /// Has the server keep its log for the archive, and prints the [`log::LogExtent`].
    Find {
        limit_mb: u64,
    },
    /// Prints the same for a server that has shut down.
    FindStopped,
    /// The log is archived up to this offset.
    Pass {
        offset: u64,
    },
    /// The log is no longer archived.
    Release,
    /// Runs on a copy of the data. The directory `segments` has the log up to the offset `end`.
    Replay {
        segments: &'a str,
        until: WallTime,
        end: u64,
        server: &'a ContainerSpec,
    },
    /// Has the server keep its log for the stream, and prints the [`log::StreamStatus`].
    KeepStream {
        name: StreamName,
        limit_mb: u64,
        waits: bool,
    },
    /// Ends every stream before this one.
    EndStream(StreamName),
    PrintLogin,
    /// The directory `login` has the server's socket, and the files `user` and `password`.
    Receive {
        segments: &'a str,
        login: &'a str,
        name: StreamName,
    },
}

/// How to tell a dump that was cut off, which the engine's client would load without an error.
#[derive(Clone, Copy, Debug)]
pub struct DumpMarks {
    /// One of these comments is near the start of a dump in plain text.
    pub starts: &'static [&'static str],
    pub end: &'static str,
}

struct Entry {
    script: &'static str,
    /// For an image that names none. On `SIGTERM`, PostgreSQL waits until all its clients have left.
    stop_signal: &'static str,
    /// How the options end that leave the server without a TCP port.
    socket_only: &'static [&'static str],
    /// For each account, the variables that may have its first password, in the order in which the image reads them.
    passwords: &'static [&'static [&'static str]],
    dump_marks: DumpMarks,
}

impl Recipe {
    /// `None` unless the container runs the server of an engine that has one.
    pub fn of(container: &ContainerSpec) -> Option<Self> {
        match server_of(container)? {
            Engine::PostgreSql => Some(Self::PostgreSql),
            Engine::MySql => Some(Self::MySql),
            _ => None,
        }
    }

    fn entry(self) -> Entry {
        match self {
            Self::PostgreSql => Entry {
                script: concat!(include_str!("common.sh"), include_str!("postgresql.sh")),
                stop_signal: "SIGINT",
                socket_only: &["listen_addresses=", "listen_addresses=''"],
                passwords: &[&["POSTGRES_PASSWORD"]],
                dump_marks: DumpMarks {
                    starts: &["-- PostgreSQL database dump"],
                    end: "-- PostgreSQL database dump complete",
                },
            },
            Self::MySql => Entry {
                script: concat!(include_str!("common.sh"), include_str!("mysql.sh")),
                stop_signal: "SIGTERM",
                socket_only: &["skip-networking", "skip_networking"],
                passwords: &[
                    &["MARIADB_PASSWORD", "MYSQL_PASSWORD"],
                    &["MARIADB_ROOT_PASSWORD", "MYSQL_ROOT_PASSWORD"],
                ],
                dump_marks: DumpMarks { starts: &["-- MariaDB dump", "-- MySQL dump"], end: "-- Dump completed" },
            },
        }
    }

    pub fn stop_signal(self) -> &'static str {
        self.entry().stop_signal
    }

    /// For each account, the variables with its password. The image reads them only when it creates the database.
    pub fn password_variables(self) -> &'static [&'static [&'static str]] {
        self.entry().passwords
    }

    pub fn dump_marks(self) -> DumpMarks {
        self.entry().dump_marks
    }

    /// The command line for a container of the database's image. The script reads the passwords there.
    pub fn command(self, action: Action<'_>) -> Vec<String> {
        let (words, rest): (&[&str], Vec<String>) = match action {
            Action::Ready => (&["ready"], Vec::new()),
            Action::Shell { database, arguments } => (&["shell", database], arguments.to_vec()),
            Action::Dump { database } => (&["dump", database], Vec::new()),
            Action::Load { database, size_bytes } => (&["load", database], vec![size_bytes.to_string()]),
            Action::Version { mount } => (&["version", mount], Vec::new()),
            Action::Verify { server } => (&["verify"], options(server)),
            Action::Export { work, server } => (&["export_data", work], options(server)),
            Action::Import { work, server } => (&["import_data", work], options(server)),
        };
        let shell = ["sh", "-c", self.entry().script, "swarm-db"];
        shell.iter().chain(words).map(|word| (*word).to_owned()).chain(rest).collect()
    }

    /// As [`Self::command`], for PostgreSQL's log.
    pub fn log_command(action: LogAction<'_>) -> Vec<String> {
        let (function, arguments) = match action {
            LogAction::Find { limit_mb } => ("find_log", vec![limit_mb.to_string()]),
            LogAction::FindStopped => ("find_stopped_log", Vec::new()),
            LogAction::Pass { offset } => ("pass_log", vec![offset.to_string()]),
            LogAction::Release => ("drop_slot", vec!["swarm_archive".to_owned()]),
            LogAction::Replay { segments, until, end, server } => {
                // The server reads this setting before it knows the names of time zones.
                let time = jiff::Timestamp::from_millisecond(until.0).unwrap_or_default().strftime("%F %T%.3f+00");
                let own = vec![segments.to_owned(), time.to_string(), log::replay_end(end).to_string()];
                ("replay_log", [own, options(server)].concat())
            }
            LogAction::KeepStream { name, limit_mb, waits } => {
                ("keep_stream", vec![name.prefix(), name.epoch.to_string(), limit_mb.to_string(), waits.to_string()])
            }
            LogAction::EndStream(name) => ("end_stream", vec![name.prefix(), name.epoch.to_string()]),
            LogAction::PrintLogin => ("print_login", Vec::new()),
            LogAction::Receive { segments, login, name } => {
                ("receive_log", vec![segments.to_owned(), login.to_owned(), format!("{}{}", name.prefix(), name.epoch)])
            }
        };
        let script =
            concat!(include_str!("common.sh"), include_str!("postgresql-log.sh"), include_str!("postgresql.sh"));
        ["sh", "-c", script, "swarm-db", function].map(str::to_owned).into_iter().chain(arguments).collect()
    }

    /// The probe that a new task has to pass once. `None` if the service has its own check, or opens no port.
    pub fn probe(self, container: &ContainerSpec) -> Option<Probe> {
        let is_socket_only = |option: &String| self.entry().socket_only.iter().any(|end| option.ends_with(end));
        if container.health_check.is_some() || options(container).iter().any(is_socket_only) {
            return None;
        }
        Some(Probe { timeout: PROBE_TIMEOUT, ..Probe::of(ProbeAction::Exec { command: self.command(Action::Ready) }) })
    }
}

impl ServiceSpec {
    /// The recipe that verifies and upgrades its data.
    pub fn recipe(&self) -> Option<Recipe> {
        Recipe::of(&self.task.container).filter(|_| self.compose.is_some() && self.task.one_off.is_none())
    }
}

impl Task {
    /// The recipe that probes and stops it.
    pub fn recipe(&self) -> Option<Recipe> {
        self.compose.as_ref().filter(|compose| compose.follows_recipe).and_then(|_| Recipe::of(&self.spec.container))
    }

    /// Whether its readiness probe is its recipe's, which it has to pass only once.
    pub fn is_probed_by_recipe(&self) -> bool {
        let has_other =
            self.spec.container.readiness.is_some() || self.wake_port.is_some() || self.is_probed_by_ports();
        !has_other && self.recipe().is_some_and(|recipe| recipe.probe(&self.spec.container).is_some())
    }

    /// How long it may take to stop when it is asked to. At the end of a lease it gets only its spec's grace period, because a
    /// failover waits for that.
    pub fn stop_grace(&self) -> Duration {
        let container = &self.spec.container;
        container.stop_grace_period.or_else(|| self.recipe().map(|_| STOP_GRACE)).unwrap_or(container.stop_grace())
    }

    /// How long others wait for it to stop.
    pub fn stop_patience(&self) -> Duration {
        let container = &self.spec.container;
        container.stop_patience() + self.stop_grace().saturating_sub(container.stop_grace())
    }
}

/// Judges a run of [`Recipe::probe`] in a container of this age. Nobody has asked for that probe, so only a clear answer holds a
/// task back: an image without a shell must still come up.
pub fn is_ready(exit_code: Option<i32>, age: Duration) -> bool {
    match exit_code {
        Some(STARTING) => false,
        Some(NOT_LISTENING) => age >= LISTEN_TIMEOUT,
        Some(_) | None => true,
    }
}

/// The server's command line without its program.
fn options(server: &ContainerSpec) -> Vec<String> {
    let mut words = server.command.iter().chain(&server.args).peekable();
    words.next_if(|first| !first.starts_with('-'));
    words.cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn container(image: &str, args: &str) -> ContainerSpec {
        let args = args.split_whitespace().map(str::to_owned).collect();
        ContainerSpec { image: image.to_owned(), args, ..ContainerSpec::default() }
    }

    #[test]
    fn only_a_server_has_a_recipe() {
        for (image, args, expected) in [
            ("postgis/postgis:17-3.5", "", Some(Recipe::PostgreSql)),
            ("pgvector/pgvector:pg18", "-c fsync=on", Some(Recipe::PostgreSql)),
            ("mariadb:11", "mariadbd --max-connections=9", Some(Recipe::MySql)),
            ("postgres:17", "psql -h db", None),
            ("redis:8", "", None),
        ] {
            assert_eq!(Recipe::of(&container(image, args)), expected, "{image} {args}");
        }
    }

    #[test]
    fn a_private_server_gets_the_options_of_the_service_as_arguments() {
        for args in ["postgres -c a=$(b)", "-c a=$(b)"] {
            let command = Recipe::PostgreSql.command(Action::Verify { server: &container("postgres", args) });
            assert_eq!(command[4..], ["verify", "-c", "a=$(b)"]);
        }
    }

    #[test]
    fn the_probe_holds_back_only_a_server_that_is_starting() {
        let (young, old) = (Duration::ZERO, LISTEN_TIMEOUT);
        for (code, age, expected) in [
            (Some(0), young, true),
            (Some(STARTING), old, false),
            (Some(NOT_LISTENING), young, false),
            (Some(NOT_LISTENING), old, true),
            (Some(127), young, true),
            (None, young, true),
        ] {
            assert_eq!(is_ready(code, age), expected, "{code:?} {age:?}");
        }
        assert!(Recipe::MySql.probe(&container("mysql", "")).is_some());
        assert!(Recipe::MySql.probe(&container("mysql", "--skip-networking")).is_none());
    }

    #[test]
    fn the_scripts_have_the_same_exit_codes() {
        let codes = format!("STARTING={STARTING}\nNOT_LISTENING={NOT_LISTENING}\nUNVERIFIABLE={UNVERIFIABLE}\n");
        assert!(include_str!("common.sh").contains(&codes));
    }
}
