//! SIGHUP: reads the configuration file again and applies the log level and the settings of registries and
//! garbage collection.

use super::{DaemonArgs, config, log};
use runtime::image::ImageStore;
use tokio::signal::unix::{Signal, SignalKind, signal};

pub(super) struct Reloader {
    /// The command line alone, which still overrides the file.
    pub(super) flags: DaemonArgs,
    /// What the daemon started with.
    started: DaemonArgs,
    log: log::Handle,
    hangups: Signal,
}

impl Reloader {
    /// Catches SIGHUP from now on, so that one which arrives during startup does not kill the daemon.
    pub(super) fn new(flags: DaemonArgs, started: DaemonArgs, log: log::Handle) -> Result<Self, String> {
        let hangups =
            signal(SignalKind::hangup()).map_err(|error| format!("cannot install signal handlers: {error}"))?;
        Ok(Self { flags, started, log, hangups })
    }

    pub(super) async fn run(&mut self, images: ImageStore) {
        while self.hangups.recv().await.is_some() {
            let error = self.reload(&images).err();
            if let Some(error) = &error {
                tracing::error!(error, "failed to reload the configuration; the previous settings stay in effect");
            }
            // The error may quote a credential from the file.
            let fault =
                error.map(|_| "its configuration file is invalid, so the daemon would not start again".to_owned());
            api::faults::set("configuration", fault, "see the daemon's log there, correct the file, and reload");
        }
    }

    fn reload(&self, images: &ImageStore) -> Result<(), String> {
        let args = config::apply(&self.flags).map_err(|error| error.to_string())?;
        args.check()?;
        self.log.reload(log::filter(&args.log_level)?).map_err(|error| error.to_string())?;
        let pending = config::changes_that_need_a_restart(&self.started, &args);
        images.set_registry_settings(args.registries()?);
        images.set_gc_policy(args.gc_policy()?);
        tracing::info!(level = args.log_level, "reloaded the configuration");
        if !pending.is_empty() {
            tracing::warn!(keys = pending.join(", "), "restart the daemon to apply these changes");
        }
        Ok(())
    }
}
