//! Starts the daemon's supervised tasks, and registers the leader duties whose executors are in `api`.

use api::Ports;
use api::executors::{backups, discard_binary, images, monitor, standbys, volumes};
use engine::proxy::Proxy;
use node::certificates::RunTask;
use node::node::Node;
use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::sync::Arc;
use swarm_core::backup::log::archiver::Archiver;
use swarm_core::backup::restore::restorer::Restorer;
use swarm_core::backup::runner::Runner;
use swarm_core::canary::Analyst;
use swarm_core::image::{daily_check::DailyCheck, fetcher::Fetcher, repair::Repair, survey::Survey};
use swarm_core::maintenance::cleanup::UpgradeCleanup;
use swarm_core::monitor::Monitor;
use swarm_core::notify::Notifier;
use swarm_core::standby::Replicator;
use swarm_core::standby::stream::Streamer;
use swarm_core::volume_move::{mover::Mover, reserver::Reserver};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

pub(super) struct Background<'a> {
    pub node: &'a Node,
    pub stop: &'a CancellationToken,
}

impl Background<'_> {
    /// Runs `task` until the daemon stops, with a new clone of `context` after each failure.
    pub fn spawn<X, F>(&self, name: &'static str, context: X, task: fn(X) -> F)
    where
        X: Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        self.node.tasks().spawn(name, self.stop, move || task(context.clone()));
    }

    pub fn register_controllers(&self, ports: &Ports, system_tasks: RunTask) {
        let controllers = self.node.controllers();
        controllers.set_system_tasks(system_tasks);
        controllers.register(Analyst::default, ports.clone(), monitor::read_canaries);
        controllers.register(Mover::default, ports.clone(), volumes::transfer);
        controllers.register(Reserver::default, ports.clone(), volumes::send_list);
        controllers.register(Replicator::default, ports.clone(), standbys::run);
        controllers.register(Runner::default, ports.clone(), backups::run);
        controllers.register(Archiver::default, ports.clone(), backups::tend_log);
        controllers.register(Streamer::default, ports.clone(), backups::tend_log);
        controllers.register(Restorer::default, ports.clone(), backups::restore);
        controllers.register(Repair::default, ports.clone(), images::replicate);
        controllers.register(Survey::default, ports.clone(), images::survey);
        controllers.register(Fetcher::default, ports.clone(), images::keep);
        controllers.register(DailyCheck::default, ports.clone(), images::look_up);
        controllers.register(UpgradeCleanup::default, ports.clone(), discard_binary);
        controllers.register(Monitor::default, ports.clone(), monitor::poll);
        controllers.register(Notifier::default, ports.clone(), monitor::deliver);
        self.spawn("quorum-watchdog", ports.clone(), monitor::watch_quorum);
        self.spawn("store-watchdog", ports.clone(), monitor::watch_store);
    }

    /// Serves the certificates of the last run until the leader sends its own, and keeps those for the next.
    pub fn keep_certificates(&self, path: PathBuf) {
        if self.node.status().member.is_some() {
            self.node.certificates().load(&path);
        } else if let Err(error) = fsutil::if_present(std::fs::remove_file(&path)) {
            tracing::warn!(%error, path = %path.display(), "cannot remove the route certificates of a former cluster");
        }
        self.spawn("route-certificates", (self.node.certificates(), path), |(received, path)| {
            received.store(path, |written| {
                let message =
                    written.err().map(|error| format!("cannot update its stored route certificates: {error}"));
                api::faults::set("route-certificates", message, "free some space on its disk, or see its log");
            })
        });
    }

    /// The proxy's supervisor starts before the node does. The next daemon takes over the running proxy.
    pub fn watch_proxy(&self, proxy: Proxy) {
        let stop = self.stop.clone();
        self.node.tasks().spawn_essential("proxy", self.stop, async move {
            stop.run_until_cancelled(proxy.failed()).await;
        });
    }

    /// Each run gets a duplicate of the socket, so the port stays bound across a restart.
    pub fn serve_metrics(&self, listener: TcpListener, ports: Ports) {
        self.spawn("metrics", (Arc::new(listener), ports), |(listener, ports)| async move {
            match listener.as_fd().try_clone_to_owned().and_then(|socket| TcpListener::from_std(socket.into())) {
                Ok(listener) => api::serve_metrics(listener, ports).await,
                Err(error) => tracing::error!(%error, "cannot duplicate the socket of metrics-addr"),
            }
        });
    }
}
