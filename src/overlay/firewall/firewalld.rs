//! Puts our interfaces into a firewalld zone, in its runtime configuration only.
//!
//! firewalld's table may be owned by it, and is rebuilt at each reload. A wildcard covers interfaces that come later.

use crate::error::{FabricError, Result};
use crate::nft;
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

const PROGRAM: &str = "firewall-cmd";
/// Exists on every installation and accepts everything, like the zone that Docker creates.
const ZONE: &str = "--zone=trusted";
/// The command usually takes 0.3 s. If it takes longer than this, the network's other work goes on meanwhile.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// How long after a request new containers still wait for its result.
const AWAITED_MAX: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Zone {
    pending: Option<Receiver<Result<(), String>>>,
    requested: Option<Instant>,
    /// Of the last request that has ended.
    failure: Option<String>,
}

impl Zone {
    /// Requests the zone, or collects the result of the pending request. Gives the latest result that is known.
    pub fn join(&mut self, prefix: &str) -> Result<()> {
        let (result, wait) = match self.pending.take() {
            Some(result) => (result, Duration::ZERO),
            None => {
                let (sender, result) = mpsc::channel();
                let option = format!("--change-interface={prefix}+");
                let request = move || drop(sender.send(run(&option)));
                std::thread::Builder::new().name("firewalld".into()).spawn(request).map_err(failed)?;
                if self.failure.is_none() {
                    tracing::info!("adding the interfaces {prefix}* to firewalld's zone \"trusted\"");
                }
                self.requested = Some(Instant::now());
                (result, WAIT_MAX)
            }
        };
        match result.recv_timeout(wait) {
            Ok(result) => self.failure = result.err(),
            Err(_) => self.pending = Some(result),
        }
        self.failure.as_ref().map_or(Ok(()), |message| Err(failed(message)))
    }

    pub fn is_pending(&self) -> bool {
        self.pending.is_some()
    }

    /// A retry after a failure is not worth waiting for.
    pub fn is_awaited(&self) -> bool {
        self.is_pending() && self.failure.is_none() && self.requested.is_some_and(|at| at.elapsed() < AWAITED_MAX)
    }
}

/// A failure is only logged: the entry matches nothing any more, and ends with firewalld's next restart.
pub(super) fn leave(prefix: &str) {
    if let Err(error) = run(&format!("--remove-interface={prefix}+")) {
        tracing::warn!(%error, "failed to remove the interfaces {prefix}* from firewalld");
    }
}

fn run(option: &str) -> Result<(), String> {
    nft::run(PROGRAM, &[ZONE, option], "").map_err(|error| error.to_string())?.map(drop)
}

fn failed(message: impl ToString) -> FabricError {
    FabricError::Command { program: PROGRAM.into(), message: message.to_string() }
}
