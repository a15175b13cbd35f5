//! The commands of a run with their output, and what went wrong.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};
use std::time::Instant;

use super::site::{Caller, Output};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    /// A command that should work does.
    Command,
    Serves,
    Rows,
    Guards,
    Truth,
    Advice,
    Unchanged,
    /// A command that has succeeded left the project as protected as it was.
    Protection,
}

#[derive(Clone, Debug)]
pub struct Failure {
    /// Empty if it concerns the cluster.
    pub project: String,
    pub check: Check,
    pub text: String,
}

pub struct Journal {
    /// Of the file that has everything.
    pub path: PathBuf,
    file: File,
    started: Instant,
    pending: Mutex<Pending>,
}

/// What has happened since the last [`Journal::take`].
#[derive(Default)]
pub struct Pending {
    /// The project, and the command with its output.
    pub commands: Vec<(String, String)>,
    pub failures: Vec<Failure>,
}

pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no thread of the test has panicked")
}

impl Journal {
    pub fn new(name: &str) -> Self {
        let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}.log"));
        let file = File::options().create(true).append(true).open(&path).expect("the directory is writable");
        Self { path, file, started: Instant::now(), pending: Mutex::default() }
    }

    pub fn note(&self, text: &str) {
        let line = format!("[{:4}] {}\n", self.started.elapsed().as_secs(), text.trim_end());
        (&self.file).write_all(line.as_bytes()).expect("the file is writable");
    }

    pub fn command(&self, caller: &Caller, line: &str, output: &Output) {
        let token = if caller.token.is_some() { " (token)" } else { "" };
        let text = format!(
            "{}{token}$ swarm {line}{}\n{}",
            caller.project,
            if output.is_ok { "" } else { "  # failed" },
            output.text
        );
        self.note(&text);
        lock(&self.pending).commands.push((caller.project.clone(), text));
        self.check_advice(&caller.project, &output.text);
    }

    /// Advice to give up a volume must mention its data.
    pub fn check_advice(&self, project: &str, text: &str) {
        let gives_up =
            |line: &&str| ["remove it", "volume rm", "volume release"].iter().any(|words| line.contains(words));
        if let Some(line) =
            text.lines().filter(gives_up).find(|line| line.contains("volume ") && !line.contains(" data"))
        {
            self.fail(project, Check::Advice, format!("it does not say what is lost: {line}"));
        }
    }

    /// Only the first failure of each check is kept for a project.
    pub fn fail(&self, project: &str, check: Check, text: String) {
        let failures = &mut lock(&self.pending).failures;
        if !failures.iter().any(|other| other.project == project && other.check == check) {
            self.note(&format!("FAILED {project} {check:?}: {text}"));
            failures.push(Failure { project: project.into(), check, text });
        }
    }

    pub fn has_failed(&self, project: &str) -> bool {
        lock(&self.pending).failures.iter().any(|failure| failure.project == project)
    }

    pub fn take(&self) -> Pending {
        std::mem::take(&mut lock(&self.pending))
    }
}
