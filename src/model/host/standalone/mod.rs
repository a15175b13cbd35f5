//! The life of a container that belongs to no task: what its state allows, and when it is started again.
//!
//! The daemon's keeper of these containers owns one [`Life`] each. It makes what the effects ask for and tells how that
//! went; nothing else changes the phase. The rules of restarting are those of Docker's engine: first after 100 ms, then
//! twice as long each time up to a minute, and anew after a run of ten seconds.

pub mod cgroup;
pub mod devices;
pub mod links;
pub mod networks;
#[cfg(test)]
mod tests;

use crate::Mono;
use crate::model::{ContainerRestart, RestartWhen};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Before the first restart, and at most before any.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// After a run of this length the pauses begin anew.
const GOOD_RUN: Duration = Duration::from_secs(10);

/// Where a container is in its life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Never started.
    Created,
    /// Being started.
    Starting,
    Running,
    /// It ended, or could not begin yet, and is started again at this time.
    Waiting(Mono),
    Exited,
    /// Everything of it is being removed.
    Removing,
}

/// What must be known of the past when the daemon comes back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Past {
    /// It was to be started once at least.
    pub started: bool,
    /// Its program ran once at least.
    pub ran: bool,
    /// A user ended its last run.
    pub halted: bool,
    /// Restarts since a user started it (API `RestartCount`).
    pub restarts: u32,
}

/// What can happen to a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Input {
    /// A user wants it to run.
    Start,
    /// Its program runs.
    Started,
    /// Its program could not be run.
    NotStarted,
    /// Something it needs of the cluster is not to be had now, and nobody waits for its start.
    NotYet,
    /// Its program ended after it ran for so long.
    Ended { code: i32, ran: Duration },
    /// A user is about to end it; `again`: to start it anew at once.
    Halt { again: bool },
    /// Time has passed.
    Tick,
    /// It is to go with all it has.
    Remove,
    /// Something of it could not be removed.
    NotRemoved,
}

/// What is to be done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Effects {
    /// Start it, and tell [`Input::Started`], [`Input::NotStarted`] or [`Input::NotYet`].
    pub start: bool,
    /// Remove it; with its volumes that have no name when it goes by itself.
    pub remove: bool,
}

/// The state machine of one container.
#[derive(Clone, Debug)]
pub struct Life {
    phase: Phase,
    past: Past,
    restart: ContainerRestart,
    auto_remove: bool,
    /// Before the last restart; zero when there was none since a good run.
    pause: Duration,
    /// A user asked for another run after this one.
    again: bool,
}

impl Life {
    /// Of a container that was just made.
    pub fn new(restart: ContainerRestart, auto_remove: bool) -> Self {
        let (phase, past) = (Phase::Created, Past::default());
        Self { phase, past, restart, auto_remove, pause: Duration::ZERO, again: false }
    }

    /// Of one that an earlier daemon had, and that runs still.
    pub fn running(restart: ContainerRestart, auto_remove: bool, past: Past) -> Self {
        Self { phase: Phase::Running, past, ..Self::new(restart, auto_remove) }
    }

    /// Of one that an earlier daemon had, and that does not run: the host was restarted, or it ended with `code` while
    /// nobody looked. One that was never started is not started by the daemon, either.
    pub fn ended(restart: ContainerRestart, auto_remove: bool, past: Past, code: i32, out: &mut Effects) -> Self {
        let mut life = Self { phase: Phase::Exited, past, ..Self::new(restart, auto_remove) };
        if !past.started {
            life.phase = Phase::Created;
            return life;
        }
        let starts = match restart.when {
            RestartWhen::Never => false,
            RestartWhen::Always => true,
            RestartWhen::UnlessStopped => !past.halted,
            RestartWhen::OnFailure => !past.halted && life.may_retry(code),
        };
        if starts {
            (life.phase, life.past.halted, out.start) = (Phase::Starting, false, true);
        } else if auto_remove {
            (life.phase, out.remove) = (Phase::Removing, true);
        }
        life
    }

    pub fn phase(&self) -> Phase {
        self.phase
    }

    pub fn past(&self) -> Past {
        self.past
    }

    /// When [`Input::Tick`] is due.
    pub fn wake_at(&self) -> Option<Mono> {
        match self.phase {
            Phase::Waiting(at) => Some(at),
            Phase::Created | Phase::Starting | Phase::Running | Phase::Exited | Phase::Removing => None,
        }
    }

    /// From now on. A restart that is waited for and that the new policy does not ask for is given up.
    pub fn set_restart(&mut self, restart: ContainerRestart) {
        self.restart = restart;
        if matches!(self.phase, Phase::Waiting(_)) && restart.when == RestartWhen::Never {
            self.phase = Phase::Exited;
        }
    }

    pub fn input(&mut self, now: Mono, input: Input, out: &mut Effects) {
        match (input, self.phase) {
            (Input::Start, Phase::Created | Phase::Exited | Phase::Waiting(_)) => {
                self.past = Past { ran: self.past.ran, ..Past::default() };
                self.pause = Duration::ZERO;
                self.start(out);
            }
            (Input::Started, Phase::Starting) => {
                self.phase = Phase::Running;
                (self.past.started, self.past.ran) = (true, true);
            }
            // As with Docker, what cannot be started is not tried again.
            (Input::NotStarted, Phase::Starting) => self.not_started(out),
            // It did not run, so this is no restart to be counted.
            (Input::NotYet, Phase::Starting) => match self.restart.when {
                _ if self.past.halted && !self.again => self.not_started(out),
                RestartWhen::Never => self.not_started(out),
                RestartWhen::Always | RestartWhen::UnlessStopped | RestartWhen::OnFailure => {
                    (self.past.started, self.past.halted, self.again) = (true, false, false);
                    self.wait(now);
                }
            },
            (Input::Ended { code, ran }, Phase::Running) => self.ended_with(now, code, ran, out),
            (Input::Halt { again }, Phase::Running | Phase::Starting) => {
                (self.past.halted, self.again) = (true, again);
            }
            (Input::Halt { again }, Phase::Waiting(_)) => {
                self.past.halted = true;
                if again { self.start(out) } else { self.rest(out) }
            }
            (Input::Tick, Phase::Waiting(at)) if at <= now => self.start(out),
            (Input::Remove, Phase::Created | Phase::Starting | Phase::Running | Phase::Waiting(_) | Phase::Exited) => {
                (self.phase, out.remove) = (Phase::Removing, true);
            }
            (Input::NotRemoved, Phase::Removing) => self.phase = Phase::Exited,
            // It is so already, or comes too late to matter.
            (
                Input::Start
                | Input::Started
                | Input::NotStarted
                | Input::NotYet
                | Input::Ended { .. }
                | Input::Halt { .. }
                | Input::Tick
                | Input::Remove
                | Input::NotRemoved,
                _,
            ) => {}
        }
    }

    fn start(&mut self, out: &mut Effects) {
        (self.past.halted, self.again) = (false, false);
        (self.phase, out.start) = (Phase::Starting, true);
    }

    fn not_started(&mut self, out: &mut Effects) {
        (self.past.started, self.again) = (true, false);
        self.rest(out);
    }

    /// For its next start, for twice as long as the last time.
    fn wait(&mut self, now: Mono) {
        self.pause = if self.pause.is_zero() { PAUSE_MIN } else { (self.pause * 2).min(PAUSE_MAX) };
        self.phase = Phase::Waiting(now + self.pause);
    }

    /// It does not run, and nobody wants it to.
    fn rest(&mut self, out: &mut Effects) {
        self.phase = Phase::Exited;
        if self.auto_remove {
            (self.phase, out.remove) = (Phase::Removing, true);
        }
    }

    fn may_retry(&self, code: i32) -> bool {
        code != 0 && (self.restart.retries_max == 0 || self.past.restarts < self.restart.retries_max)
    }

    fn ended_with(&mut self, now: Mono, code: i32, ran: Duration, out: &mut Effects) {
        if self.again {
            return self.start(out);
        }
        let restarts = match self.restart.when {
            RestartWhen::Never => false,
            RestartWhen::Always | RestartWhen::UnlessStopped => true,
            RestartWhen::OnFailure => self.may_retry(code),
        };
        if self.past.halted || !restarts {
            return self.rest(out);
        }
        if ran >= GOOD_RUN {
            self.pause = Duration::ZERO;
        }
        self.past.restarts = self.past.restarts.saturating_add(1);
        self.wait(now);
    }
}
