//! A node's part of `swarm upgrade`: it stages a binary, and installs it when the run in the store reaches the node.
//!
//! ```text
//! daemon (old) ──exec──> guard (old) ──exec──> daemon (new if the trial passed, else old)
//!                          └── child: daemon on trial (new), which rejoins the cluster and exits
//! ```
//!
//! The process ID never changes, so this works the same under systemd, another supervisor or none.

mod checks;
mod error;
mod files;
pub(super) mod guard;
mod handover;
#[cfg(test)]
mod tests;

pub(super) use handover::{Handover, Launcher, Role, reap_inherited_children};

use super::DaemonArgs;
use api::backend::{Answer, Archive, Binaries, BinaryOffer, BinaryVerdict, Cluster, SelfCheck, Upload};
use error::UpgradeError;
use files::Files;
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use handover::Plan;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::model::{StepOutcome, StepResult, UpgradeTarget};
use tokio::sync::{Mutex, OnceCell, mpsc};

/// The exit status with which a daemon on trial tells the guard that it has rejoined and stopped cleanly.
pub(super) const TRIAL_PASSED: u8 = 85;
/// How long a restart waits for blocking work, such as unpacking an image. The node's restart grace is running out.
pub(super) const BLOCKING_WORK_TIMEOUT: Duration = Duration::from_secs(5);
/// A daemon on trial keeps running this long after it has rejoined, to catch a crash in its first work.
const TRIAL_SETTLE: Duration = Duration::from_secs(2);
/// For the async runtime to pass on a signal that its handler has caught.
const SIGNAL_DELIVERY: Duration = Duration::from_millis(10);
/// For an aborted transfer or a removal to end.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);
const QUORUM_POLL: Duration = Duration::from_millis(100);
/// Managers discard staged binaries when a run ends. This covers the nodes that they could not reach.
const STAGED_AGE_MAX: Duration = Duration::from_secs(24 * 3600);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(3600);

/// Why the daemon stops, if not for a signal.
pub(super) enum Restart {
    ForTrial { installed: PathBuf, plan: Plan, unlock_key: Option<String> },
    TrialPassed,
}

impl Restart {
    /// `None` if `stop_signal` has arrived while the daemon was stopping. From now on such a signal ends the process, since
    /// an exec would forget it.
    pub(super) async fn unless(self, stop_signal: impl Future<Output = ()>) -> Option<Self> {
        for signal in [libc::SIGTERM, libc::SIGINT] {
            // SAFETY: SIG_DFL installs no handler.
            unsafe { libc::signal(signal, libc::SIG_DFL) };
        }
        tokio::time::timeout(SIGNAL_DELIVERY, stop_signal).await.err().map(|_| self)
    }

    /// To be called when the daemon has stopped. Returns only the exit status or an error.
    pub(super) fn carry_out(self, launcher: &Launcher) -> Result<u8, String> {
        match self {
            Self::ForTrial { installed, plan, unlock_key } => {
                Err(launcher.exec(&installed, Role::Guard(plan), unlock_key))
            }
            Self::TrialPassed => Ok(TRIAL_PASSED),
        }
    }
}

/// What `--self-check` prints.
pub(super) fn self_check_report() -> String {
    let report = SelfCheck { version: crate::VERSION.to_owned(), feature_level: swarm_core::feature::LEVEL };
    format!("{}\n", serde_json::json!(report))
}

/// Unlocks a manager with the key that the previous process passed on.
pub(super) async fn unlock(node: &node::node::Node, key: Option<String>) {
    let is_locked = node.status().member.is_some_and(|member| member.locked);
    if let Some(key) = key.filter(|_| is_locked).and_then(|key| key.parse().ok())
        && let Err(error) = node.unlock(key).await
    {
        tracing::warn!(%error, "failed to unlock this manager after its upgrade; run \"swarm unlock\"");
    }
}

fn installed_path() -> Result<PathBuf, String> {
    std::env::current_exe().map_err(|error| format!("cannot find the swarm executable: {error}"))
}

/// This node's binaries.
pub(super) struct Installation {
    /// The command line alone.
    flags: DaemonArgs,
    /// What the daemon started with.
    started: DaemonArgs,
    /// The step for which this daemon is on trial.
    trial: Option<u64>,
    files: Files,
    /// The checksum of this process's binary.
    running: OnceCell<String>,
    /// Held while the staged binary changes, and from the start of a step until the daemon has stopped.
    staging: Mutex<()>,
}

impl Installation {
    pub(super) fn open(flags: &DaemonArgs, args: &DaemonArgs, role: &Role) -> Result<Arc<Self>, String> {
        let trial = if let Role::Trial { step, .. } = role { Some(*step) } else { None };
        let files = Files::new(installed_path()?, &args.data_dir);
        Ok(Arc::new(Self {
            flags: flags.clone(),
            started: args.clone(),
            trial,
            files,
            running: OnceCell::new(),
            staging: Mutex::new(()),
        }))
    }

    /// Removes forgotten staged binaries, until it is dropped.
    pub(super) async fn expire_staged(self: Arc<Self>) {
        loop {
            if let Ok(_idle) = self.lock().await {
                self.files.remove_older_than(STAGED_AGE_MAX);
                self.files.remove_if_empty();
            }
            tokio::time::sleep(EXPIRY_INTERVAL).await;
        }
    }

    async fn lock(&self) -> Result<tokio::sync::MutexGuard<'_, ()>, UpgradeError> {
        let locked = tokio::time::timeout(LOCK_TIMEOUT, self.staging.lock()).await;
        locked.ok().filter(|_| self.trial.is_none()).ok_or(UpgradeError::Busy)
    }

    async fn runs(&self, sha256: &str) -> Result<bool, UpgradeError> {
        Ok(self.running.get_or_try_init(|| files::checksum(checks::RUNNING.as_ref())).await? == sha256)
    }

    async fn check_willing(&self) -> Result<(), UpgradeError> {
        // First, because opting in would not help.
        checks::unpackaged(&self.files.installed).await?;
        if !self.started.allow_upgrade {
            return Err(UpgradeError::NotAllowed);
        }
        checks::same_configuration(&self.flags, &self.started)?;
        checks::replaceable(&self.files)
    }

    async fn check_offer(&self, offer: &BinaryOffer) -> Result<(), UpgradeError> {
        self.check_willing().await?;
        checks::fits(self.files.dir(), offer)
    }

    async fn check_staged(&self, sha256: &str) -> Result<SelfCheck, UpgradeError> {
        let checked = checks::self_check(&self.files.staged(sha256)).await;
        checked.map_err(|reason| UpgradeError::SelfCheck { reason }).inspect_err(|_| self.files.discard(sha256))
    }
}

impl Binaries for Installation {
    fn consider<'a>(&'a self, offer: &'a BinaryOffer) -> Answer<'a, BinaryVerdict> {
        Box::pin(async move {
            if self.trial.is_some() {
                return Ok(BinaryVerdict::Declines(UpgradeError::Busy.to_string()));
            }
            if self.runs(&offer.sha256).await? {
                return Ok(BinaryVerdict::Current);
            }
            let checked = self.check_offer(offer).await;
            Ok(checked.map_or_else(|error| BinaryVerdict::Declines(error.to_string()), |()| BinaryVerdict::Accepts))
        })
    }

    fn stage<'a>(&'a self, offer: &'a BinaryOffer, content: Upload) -> Answer<'a, SelfCheck> {
        Box::pin(async move {
            let _staging = self.lock().await?;
            self.check_offer(offer).await?;
            self.files.receive(offer, content).await.inspect_err(|_| self.files.remove_if_empty())?;
            Ok(self.check_staged(&offer.sha256).await?)
        })
    }

    fn export<'a>(&'a self, sha256: &'a str) -> Answer<'a, Archive> {
        Box::pin(async move {
            let file = tokio::fs::File::open(self.files.staged(sha256)).await.map_err(|_| UpgradeError::NotStaged)?;
            Ok(tokio_util::io::ReaderStream::with_capacity(file, 256 << 10).boxed())
        })
    }

    fn discard<'a>(&'a self, sha256: &'a str) -> Answer<'a, ()> {
        Box::pin(async move {
            let _staging = self.lock().await?;
            self.files.discard(sha256);
            Ok(())
        })
    }
}

/// Carries out this node's step of an upgrade run.
pub(super) struct Upgrader {
    pub installation: Arc<Installation>,
    pub cluster: Arc<dyn Cluster>,
    /// Stops the daemon.
    pub restart: mpsc::Sender<Restart>,
}

impl Upgrader {
    /// Returns only if the daemon has nothing to restart for.
    async fn begin(&self, step: u64, target: &UpgradeTarget, resumed: bool) -> Result<StepResult, UpgradeError> {
        let (installation, files) = (&self.installation, &self.installation.files);
        if installation.runs(&target.sha256).await? {
            return Ok(StepResult::new(StepOutcome::Succeeded, ""));
        }
        let _staging = installation.staging.lock().await;
        if resumed {
            files.discard(&target.sha256);
            let recorded = files.last_rollback().filter(|rollback| rollback.step == step).map(|found| found.reason);
            let reason = recorded.unwrap_or_else(|| "the daemon or its host stopped during the upgrade".to_owned());
            return Ok(StepResult::new(StepOutcome::RolledBack, reason));
        }
        if let Err(error) = installation.check_willing().await {
            return Ok(StepResult::new(StepOutcome::Declined, error.to_string()));
        }
        files.verify(&target.sha256).await?;
        // Both again, since the configuration may have changed. The guard reads it too.
        installation.check_staged(&target.sha256).await?;
        checks::self_check(&files.installed).await.map_err(|reason| UpgradeError::NoRollback { reason })?;
        let unlock_key = match self.cluster.status().manager {
            true => Some(self.cluster.unlock_key().await.map_err(UpgradeError::UnlockKey)?.expose().clone()),
            false => None,
        };
        tracing::info!(sha256 = target.sha256, version = target.version, "restarting to try a new binary");
        let plan = Plan { step, sha256: target.sha256.clone(), timeout: target.ready_timeout };
        let unlock_key = unlock_key.filter(|key| !key.is_empty());
        self.stop(Restart::ForTrial { installed: files.installed.clone(), plan, unlock_key }).await
    }

    /// The leader's instruction has arrived, so the node has a session. A manager must also have caught up with the log.
    async fn finish_trial(&self) -> StepResult {
        tokio::time::sleep(TRIAL_SETTLE).await;
        loop {
            let status = self.cluster.status();
            if status.error.is_empty() && (!status.manager || self.cluster.read().await.is_ok()) {
                tracing::info!("the new binary has rejoined the cluster; restarting to install it");
                return self.stop(Restart::TrialPassed).await;
            }
            tokio::time::sleep(QUORUM_POLL).await;
        }
    }

    /// Never returns: the next daemon reports the result.
    async fn stop<T>(&self, restart: Restart) -> T {
        // It fails only if the daemon is stopping anyway.
        let _ = self.restart.send(restart).await;
        std::future::pending().await
    }
}

impl node::maintenance::Upgrader for Upgrader {
    fn upgrade<'a>(&'a self, step: u64, target: &'a UpgradeTarget, resumed: bool) -> BoxFuture<'a, StepResult> {
        Box::pin(async move {
            match self.installation.trial {
                Some(tried) if tried == step => self.finish_trial().await,
                Some(_) => failed(&UpgradeError::Busy),
                None => self.begin(step, target, resumed).await.unwrap_or_else(|error| failed(&error)),
            }
        })
    }
}

/// Ends the run if the staged binary is gone or useless, and pauses it if a retry can succeed.
fn failed(error: &UpgradeError) -> StepResult {
    let outcome = match error {
        UpgradeError::NotStaged | UpgradeError::Checksum { .. } | UpgradeError::SelfCheck { .. } => {
            StepOutcome::RolledBack
        }
        _ => StepOutcome::Failed,
    };
    StepResult::new(outcome, error.to_string())
}
