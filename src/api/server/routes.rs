//! The route table: method, path, access rule, proxying and handler of every endpoint.
//!
//! Paths are matched by hand, because image names contain slashes in the middle of a path
//! (`/images/library/redis/json`), which pattern routers do not support.

use super::auth::Access::{self, Full, Read, Write};
use super::auth::Level::{Cluster, Stacks};
use super::request::{Call, Outcome};
use crate::Server;
use crate::handlers::image_policy;
use crate::handlers::{
    audit, backup, certificates, cluster_images, configs, containers, disk_usage, doctor, dry_run, events, exec, gate,
    images, maintenance, metrics, networks, nodes, notifications, one_off, outdated_images, plugins, progress, quotas,
    rebalance, registry, route_logs, routes, schedulers, secrets, service_history, services, session, stack_logs,
    stacks, status, swarm, system, tasks, tokens, unsupported, upgrade, usage, volumes, watch,
};
use crate::history;
use futures_util::future::BoxFuture;
use swarm_core::model::Duty;

/// How a route crosses nodes. A node accepts every kind but `Never` from a manager.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Proxy {
    /// Served to clients of this node only.
    Never,
    /// A manager forwards it to the node that runs the named container.
    Container,
    /// A manager forwards it to the node that runs the named exec.
    Exec,
    /// On a manager, the handler sends the same request to the other nodes and merges the results.
    FanOut,
    /// Sent by managers to nodes. Clients get 404.
    Internal,
}

/// One row of [`ROUTES`].
pub struct Route {
    /// An HTTP method, or `ANY`.
    pub method: &'static str,
    /// The path without its version. `*` matches one segment, `**` one or more.
    pub pattern: &'static str,
    pub access: Access,
    pub proxy: Proxy,
    /// Its last argument is what the first wildcard matched.
    pub handler: for<'a> fn(Call, &'a Server, &'a str) -> BoxFuture<'a, Outcome>,
    /// The handler's expression, from which the API reference tells the unsupported routes.
    #[cfg(test)]
    pub handler_source: &'static str,
}

macro_rules! routes {
    (|$call:ident, $server:ident, $name:ident| $($method:ident $pattern:literal $access:expr, $proxy:ident => $handler:expr;)*) => {
        &[$(Route {
            method: stringify!($method),
            pattern: $pattern,
            access: $access,
            proxy: Proxy::$proxy,
            handler: |$call, $server, $name| Box::pin($handler),
            #[cfg(test)]
            handler_source: stringify!($handler),
        }),*]
    };
}

/// Every route. The first row that matches applies.
#[allow(unused_variables, reason = "each handler takes only the arguments it needs")]
pub static ROUTES: &[Route] = routes! { |call, server, name|
    // Every client asks who answers and which nodes exist: docker waits for tasks by node. So a stack's token learns the
    // names and addresses of the hosts, and how many containers run on the one it asks.
    GET    "_ping"                     Read(Stacks),   Never     => system::ping(call);
    HEAD   "_ping"                     Read(Stacks),   Never     => system::ping(call);
    GET    "version"                   Read(Stacks),   Never     => system::version(call);
    GET    "info"                      Read(Stacks),   Never     => system::info(call);
    GET    "events"                    Read(Stacks),   FanOut    => events::events(call, server);
    GET    "watch"                     Read(Stacks),   Never     => watch::stream(call, server);
    GET    "audit"                     Read(Stacks),   Never     => audit::list(call);
    GET    "system/df"                 Read(Cluster),  Never     => disk_usage::answer(call);

    // Scoped tokens get it without the join tokens.
    GET    "swarm"                     Read(Cluster),  Never     => swarm::inspect(call);
    POST   "swarm/init"                Full,           Never     => swarm::init(call);
    POST   "swarm/join"                Full,           Never     => swarm::join(call);
    POST   "swarm/join-tokens"         Full,           Never     => swarm::create_join_token(call);
    POST   "swarm/leave"               Full,           Never     => swarm::leave(call);
    POST   "swarm/update"              Full,           Never     => swarm::update(call);
    GET    "swarm/unlockkey"           Full,           Never     => swarm::unlock_key(call);
    POST   "swarm/unlock"              Full,           Never     => swarm::unlock(call);
    GET    "swarm/status"              Read(Cluster),  Never     => status::show(call);
    POST   "swarm/status/mute"         Write(Cluster), Never     => status::mute(call);
    POST   "swarm/status/unmute"       Write(Cluster), Never     => status::unmute(call);
    POST   "observation"               Full,           Internal  => status::observation(call);
    POST   "observation/route-check"   Full,           Internal  => status::check_route(call);
    POST   "observation/notify"        Full,           Internal  => notifications::relay(call);
    GET    "routes/ca"                 Read(Stacks),   Never     => certificates::ca(call);
    POST   "routes/*/renew"            Write(Cluster), Never     => certificates::renew(call, name);
    POST   "swarm/doctor"              Full,           Never     => doctor::run(call);
    GET    "swarm/rebalance"           Read(Cluster),  Never     => rebalance::show(call);
    POST   "swarm/rebalance"           Write(Cluster), Never     => rebalance::carry_out(call);
    POST   "swarm/backup"              Full,           Never     => backup::create(call);
    POST   "swarm/backup/fetch"        Full,           Never     => backup::restore::fetch_state(call);
    POST   "swarm/restore"             Full,           Never     => backup::restore(call);
    DELETE "swarm/drill"               Full,           Never     => backup::end_drill(call);
    POST   "swarm/upgrade"             Full,           Never     => upgrade::start(call);
    POST   "swarm/upgrade/plan"        Full,           Never     => upgrade::plan(call);
    POST   "binary/*"                  Full,           Internal  => upgrade::peer::serve(call, name);

    // A stack's token gets only the series of its stacks.
    GET    "metrics"                   Read(Stacks),   Never     => metrics::own(call);
    GET    "metrics/cluster"           Read(Stacks),   Never     => metrics::of_cluster(call);
    GET    "metrics/targets"           Read(Stacks),   Never     => metrics::targets(call);
    GET    "nodes/*/metrics"           Read(Stacks),   Never     => metrics::of_node(call, name);
    GET    "metrics/node"              Full,           Internal  => metrics::for_manager(call);

    GET    "notifications"             Read(Cluster),  Never     => notifications::list(call);
    POST   "notifications/*/create"    Full,           Never     => notifications::create(call, name);
    POST   "notifications/*/test"      Full,           Never     => notifications::test(call, name);
    DELETE "notifications/*"           Full,           Never     => notifications::remove(call, name);
    GET    "notification-settings"     Read(Cluster),  Never     => notifications::settings(call);
    POST   "notification-settings"     Full,           Never     => notifications::update_settings(call);

    GET    "quotas"                    Read(Stacks),   Never     => quotas::list(call);
    POST   "quotas/*/set"              Full,           Never     => quotas::set(call, name);
    DELETE "quotas/*"                  Full,           Never     => quotas::remove(call, name);

    GET    "tokens"                    Full,           Never     => tokens::list(call);
    POST   "tokens/create"             Full,           Never     => tokens::create(call);
    DELETE "tokens/*"                  Full,           Never     => tokens::remove(call, name);
    POST   "tokens/*/certificate"      Full,           Never     => tokens::certificate(call, name);

    GET    "image-policy"              Full,           Never     => image_policy::inspect(call);
    POST   "image-policy/rules"        Full,           Never     => image_policy::set_rule(call);
    DELETE "image-policy/rules"        Full,           Never     => image_policy::remove_rule(call);
    POST   "image-policy/hook"         Full,           Never     => image_policy::set_hook(call);
    DELETE "image-policy/hook"         Full,           Never     => image_policy::remove_hook(call);
    POST   "image-policy/check"        Full,           Never     => image_policy::check(call);

    GET    "ui/session"                Read(Stacks),   Never     => session::inspect(call);
    POST   "ui/session"                Read(Stacks),   Never     => session::log_in(call);
    DELETE "ui/session"                Read(Stacks),   Never     => session::log_out(call, server);

    GET    "nodes"                     Read(Stacks),   Never     => nodes::list(call);
    GET    "nodes/*"                   Read(Stacks),   Never     => nodes::inspect(call, name);
    POST   "nodes/*/update"            Write(Cluster), Never     => nodes::update(call, name);
    DELETE "nodes/*"                   Write(Cluster), Never     => nodes::remove(call, name);
    GET    "loss-plan"                 Read(Cluster),  Never     => dry_run::loss(call);

    // A run executes commands as root on the hosts. The lock alone allows no more than a drain does.
    GET    "maintenance"               Read(Cluster),  Never     => maintenance::inspect(call);
    POST   "maintenance/plan"          Full,           Never     => maintenance::plan(call);
    POST   "maintenance/start"         Full,           Never     => maintenance::start(call);
    POST   "maintenance/resume"        Full,           Never     => maintenance::resume(call);
    POST   "maintenance/skip"          Full,           Never     => maintenance::skip(call);
    POST   "maintenance/cancel"        Full,           Never     => maintenance::cancel(call);
    POST   "maintenance/lock"          Write(Cluster), Never     => maintenance::lock(call);
    POST   "maintenance/release"       Write(Cluster), Never     => maintenance::release(call);

    GET    "services"                  Read(Stacks),   Never     => services::list(call);
    POST   "services/create"           Write(Stacks),  Never     => services::create(call);
    GET    "services/*"                Read(Stacks),   Never     => services::inspect(call, name);
    GET    "services/*/logs"           Read(Stacks),   Never     => services::service_logs(call, name);
    GET    "services/*/history"        Read(Stacks),   Never     => service_history::history(call, name);
    GET    "services/*/progress"       Read(Stacks),   Never     => progress::of_service(call, name);
    POST   "services/*/update"         Write(Stacks),  Never     => services::update(call, name);
    POST   "services/*/promote"        Write(Stacks),  Never     => service_history::promote(call, name);
    POST   "services/*/run"            Write(Stacks),  Never     => services::run(call, name);
    POST   "services/*/cancel"         Write(Stacks),  Never     => services::cancel(call, name);
    POST   "services/*/one-off"        Write(Stacks),  Never     => one_off::create(call, name);
    POST   "services/*/pause"          Write(Stacks),  Never     => services::pause(call, name, true);
    POST   "services/*/unpause"        Write(Stacks),  Never     => services::pause(call, name, false);
    POST   "services/*/stop"           Write(Stacks),  Never     => services::stop(call, name, true);
    POST   "services/*/start"          Write(Stacks),  Never     => services::stop(call, name, false);
    POST   "services/*/release"        Full,           Never     => services::release(call, name);
    DELETE "services/*"                Write(Stacks),  Never     => services::remove(call, name);

    POST   "rehearsal"                 Write(Stacks),  Never     => dry_run::several(call);
    GET    "stacks/*"                  Read(Stacks),   Never     => stacks::inspect(call, name);
    GET    "stacks/*/logs"             Read(Stacks),   Never     => stack_logs::logs(call, name);
    GET    "stacks/*/progress"         Read(Stacks),   Never     => progress::of_stack(call, name);
    GET    "stacks/*/volumes"          Read(Stacks),   Never     => stacks::volumes(call, name);
    POST   "stacks/*/deploy"           Write(Stacks),  Never     => stacks::deploy(call, name);
    GET    "stacks/*/file"             Write(Stacks),  Never     => stacks::file::kept(call, name);
    POST   "stacks/*/fetch-images"     Write(Stacks),  Never     => stacks::private_images::fetch(call, name);
    POST   "stacks/*/plan"             Write(Stacks),  Never     => stacks::file::plan(call, name);
    POST   "stacks/*/check-checkout"   Write(Stacks),  Never     => gate::check_checkout(call, name);
    POST   "stacks/*/apply"            Write(Stacks),  Never     => stacks::file::apply(call, name);
    POST   "stacks/*/rollback"         Write(Stacks),  Never     => stacks::rollback(call, name);
    POST   "stacks/*/remove"           Write(Stacks),  Never     => stacks::removal::remove(call, name);
    POST   "stacks/*/stop"             Write(Stacks),  Never     => stacks::lifecycle::stop(call, name);
    POST   "stacks/*/start"            Write(Stacks),  Never     => stacks::lifecycle::start(call, name);
    GET    "stacks/*/backup"           Read(Stacks),   Never     => backup::targets::of_stack(call, name);
    POST   "stacks/*/backup"           Full,           Never     => backup::targets::run_stack(call, name);
    POST   "stacks/*/move"             Full,           Never     => volumes::moves::move_stack(call, name);
    POST   "stacks/*/checkpoint"       Full,           Never     => backup::checkpoints::take(call, name);
    GET    "stacks/*/snapshots"        Read(Cluster),  Never     => backup::restore::list_of_stack(call, name);
    POST   "stacks/*/trial"            Write(Stacks),  Never     => stacks::trial::start(call, name);
    GET    "trials/*/progress"         Write(Stacks),  Never     => stacks::trial::progress(call, name);
    GET    "trials/*/logs"             Write(Stacks),  Never     => stacks::trial::logs(call, name);
    POST   "trials/*/renew"            Write(Stacks),  Never     => stacks::trial::renew(call, name);
    DELETE "trials/*"                  Write(Stacks),  Never     => stacks::trial::end(call, name);
    DELETE "stacks/*"                  Write(Stacks),  Never     => stacks::forget(call, name);

    GET    "routes"                    Read(Stacks),   Never     => routes::list(call);
    GET    "routes/logs"               Read(Stacks),   Never     => route_logs::list(call);
    POST   "access-log"                Full,           Internal  => route_logs::serve(call);

    GET    "usage"                     Read(Stacks),   Never     => usage::current(call, &server.usage);
    GET    "nodes/*/paths"             Read(Cluster),  Never     => networks::overlay::paths(call, name);
    GET    "nodes/*/usage"             Read(Cluster),  Never     => usage::of_node(call, &server.usage, name);
    GET    "services/*/usage"          Read(Stacks),   Never     => usage::of_service(call, &server.usage, name);
    GET    "services/*/traffic"        Read(Stacks),   Never     => usage::traffic(call, &server.usage, name);
    GET    "tasks/*/usage"             Read(Stacks),   Never     => usage::of_task(call, &server.usage, name);
    GET    "containers/*/usage"        Read(Stacks),   Container => usage::of_container(call, &server.usage, name);
    GET    "node-usage/*"              Full,           Internal  => usage::serve(call, &server.usage, name);
    GET    "stacks/*/report"           Read(Stacks),   Never     => history::report::of_stack(call, &server.history, name);
    GET    "services/*/report"         Read(Stacks),   Never     => history::report::of_service(call, &server.history, name);
    POST   "history-data/minutes"      Full,           Internal  => history::peer::minutes(call, &server.history);
    GET    "history-data/hours"        Full,           Internal  => history::peer::extents(&server.history);
    GET    "history-data/hours/*"      Full,           Internal  => history::peer::hour(&server.history, name);
    PUT    "history-data/hours/*"      Full,           Internal  => history::peer::merge_hour(call, &server.history, name);
    GET    "host-paths"                Full,           Internal  => stacks::host_paths::serve(call);
    GET    "proxy-state"               Full,           Internal  => progress::proxies::serve(call);

    GET    "schedulers/*"              Read(Cluster),  Never     => schedulers::inspect(call, name);
    POST   "schedulers/*/bindings"     Write(Cluster), Never     => schedulers::bind(call, name);
    GET    "tasks"                     Read(Stacks),   Never     => tasks::list(call);
    GET    "tasks/*"                   Read(Stacks),   Never     => tasks::inspect(call, name);
    GET    "tasks/*/logs"              Read(Stacks),   Never     => tasks::task_logs(call, name);

    GET    "networks"                  Read(Stacks),   Never     => networks::list(call);
    POST   "networks/create"           Write(Stacks),  Never     => networks::create(call);
    POST   "networks/prune"            Write(Cluster), Never     => networks::prune(call);
    POST   "networks/ping"             Write(Cluster), Never     => networks::trace::ping(call);
    POST   "networks/trace"            Write(Cluster), Never     => networks::trace::trace(call);
    GET    "networks/*"                Read(Stacks),   Never     => networks::inspect(call, name);
    GET    "networks/*/denied"         Read(Cluster),  Never     => networks::denied::list(call, name);
    POST   "networks/*/connect"        Full,           Never     => networks::local::connect(call, name);
    POST   "networks/*/disconnect"     Full,           Never     => networks::local::disconnect(call, name);
    DELETE "networks/*"                Write(Stacks),  Never     => networks::remove(call, name);
    GET    "overlay/*"                 Full,           Internal  => networks::overlay::serve(call, name);

    GET    "secrets"                   Read(Stacks),   Never     => secrets::list(call);
    POST   "secrets/create"            Write(Stacks),  Never     => secrets::create(call);
    GET    "secrets/*"                 Read(Stacks),   Never     => secrets::inspect(call, name);
    POST   "secrets/*/update"          Write(Stacks),  Never     => secrets::update(call, name);
    DELETE "secrets/*"                 Write(Stacks),  Never     => secrets::remove(call, name);

    GET    "configs"                   Read(Stacks),   Never     => configs::list(call);
    POST   "configs/create"            Write(Stacks),  Never     => configs::create(call);
    GET    "configs/*"                 Read(Stacks),   Never     => configs::inspect(call, name);
    POST   "configs/*/update"          Write(Stacks),  Never     => configs::update(call, name);
    DELETE "configs/*"                 Write(Stacks),  Never     => configs::remove(call, name);

    GET    "containers/json"           Read(Stacks),   FanOut    => containers::list::list(call, server);
    POST   "containers/create"         Full,           Never     => containers::standalone::create(call);
    POST   "containers/prune"          Full,           Never     => containers::standalone::prune(call);
    POST   "containers/*/start"        Full,           Container => containers::standalone::start(call, name);
    POST   "containers/*/rename"       Full,           Container => containers::standalone::rename(call, name);
    POST   "containers/*/update"       Full,           Container => containers::standalone::update(call, name);
    GET    "containers/*/json"         Read(Stacks),   Container => containers::inspect::inspect(call, server, name);
    GET    "containers/*/logs"         Read(Stacks),   Container => containers::lifecycle::container_logs(call, name);
    GET    "containers/*/top"          Read(Stacks),   Container => containers::top::top(call, name);
    GET    "containers/*/stats"        Read(Stacks),   Container => containers::stats::stats(call, name);
    GET    "containers/*/changes"      Read(Stacks),   Container => containers::archive::changes(call, name);
    POST   "containers/*/wait"         Read(Stacks),   Container => containers::wait::wait(call, name);
    // A container's files include its secrets, so reading them takes write access.
    HEAD   "containers/*/archive"      Write(Stacks),  Container => containers::archive::stat(call, name);
    GET    "containers/*/archive"      Write(Stacks),  Container => containers::archive::read(call, name);
    PUT    "containers/*/archive"      Write(Stacks),  Container => containers::archive::write(call, name);
    GET    "containers/*/export"       Write(Stacks),  Container => containers::archive::export(call, name);
    POST   "containers/*/attach"       Write(Stacks),  Container => containers::attach::attach(call, name);
    POST   "containers/*/forward"      Write(Stacks),  Container => containers::forward::forward(call, name);
    POST   "containers/*/resize"       Write(Stacks),  Container => containers::attach::resize(call, name);
    POST   "containers/*/exec"         Write(Stacks),  Container => exec::create(call, server, name);
    POST   "containers/*/kill"         Write(Stacks),  Container => containers::lifecycle::kill(call, name);
    POST   "containers/*/stop"         Write(Stacks),  Container => containers::lifecycle::stop(call, name);
    POST   "containers/*/restart"      Write(Stacks),  Container => containers::lifecycle::restart(call, name);
    POST   "containers/*/pause"        Write(Stacks),  Container => containers::lifecycle::pause(call, name);
    POST   "containers/*/unpause"      Write(Stacks),  Container => containers::lifecycle::unpause(call, name);
    DELETE "containers/*"              Write(Stacks),  Container => containers::lifecycle::remove(call, name);
    GET    "containers/*/attach/ws"    Write(Stacks),  Container => containers::attach::websocket(call, name);
    // The container's node may be newer and know more routes than this one.
    ANY    "containers/*/**"           Full,           Container => unsupported::not_found();

    // A stack's token reaches only the execs in its own containers.
    GET    "exec/*/json"               Write(Stacks),  Exec      => exec::inspect(server, name);
    POST   "exec/*/start"              Write(Stacks),  Exec      => exec::start(call, server, name);
    GET    "exec/*/ws"                 Write(Stacks),  Exec      => exec::websocket(call, server, name);
    POST   "exec/*/resize"             Write(Stacks),  Exec      => exec::resize(call, server, name);
    ANY    "exec/*/**"                 Full,           Exec      => unsupported::not_found();

    // Both make the manager contact a registry of the caller's choice, as a deploy does.
    POST   "auth"                      Write(Stacks),  Never     => registry::check(call);
    GET    "distribution/**/json"      Write(Stacks),  Never     => images::distribution(call, name);

    GET    "images/json"               Read(Cluster),  Never     => images::filter::list(call);
    POST   "images/create"             Write(Cluster), Never     => images::create(call);
    POST   "images/load"               Write(Cluster), Never     => images::load(call);
    POST   "images/prune"              Write(Cluster), Never     => images::filter::prune(call);
    GET    "images/**/json"            Read(Cluster),  Never     => images::inspect(call, name);
    GET    "images/**/history"         Read(Cluster),  Never     => images::history(call, name);
    POST   "images/**/tag"             Write(Cluster), Never     => images::tag(call, name);
    POST   "images/**/push"            Write(Cluster), Never     => images::push(call, name);
    DELETE "images/**"                 Write(Cluster), Never     => images::remove(call, name);
    // A commit copies a container's files into an image, and a save copies an image's files into the archive.
    POST   "commit"                    Write(Cluster), Never     => containers::commit(call);
    GET    "images/get"                Write(Cluster), Never     => images::save_many(call);
    GET    "images/**/get"             Write(Cluster), Never     => images::save_one(call, name);
    GET    "images/search"             Full,           Never     => unsupported::search();
    GET    "images/attestations"       Full,           Never     => unsupported::attestations();
    GET    "images/**/attestations"    Full,           Never     => unsupported::attestations();

    POST   "build"                     Full,           Never     => unsupported::build();
    POST   "build/prune"               Full,           Never     => system::prune_build_cache();
    POST   "session"                   Full,           Never     => unsupported::build_session();
    POST   "grpc"                      Full,           Never     => unsupported::build_session();

    GET    "volumes"                   Read(Stacks),   Never     => volumes::list(call);
    POST   "volumes/create"            Write(Cluster), Never     => volumes::create(call);
    POST   "volumes/prune"             Write(Cluster), Never     => volumes::prune(call);
    GET    "volumes/*"                 Read(Stacks),   Never     => volumes::inspect(call, name);
    DELETE "volumes/*"                 Write(Cluster), Never     => volumes::remove(call, name);
    PUT    "volumes/*"                 Full,           Never     => unsupported::volume_update();
    GET    "cluster-volumes"           Read(Cluster),  Never     => volumes::cluster::list(call);
    GET    "cluster-volumes/*"         Read(Cluster),  Never     => volumes::cluster::inspect(call, name);
    // The content of volumes, moves and releases need full access on purpose.
    GET    "volumes/*/archive"         Full,           Never     => volumes::archive::export(call, name);
    PUT    "volumes/*/archive"         Full,           Never     => volumes::archive::import(call, name);
    POST   "cluster-volumes/*/move"    Full,           Never     => volumes::moves::move_volume(call, name);
    DELETE "cluster-volumes/*/move"    Full,           Never     => volumes::moves::cancel_move(call, name);
    POST   "cluster-volumes/*/adopt"   Full,           Never     => volumes::cluster::adopt(call, name);
    DELETE "cluster-volumes/*/copy"    Full,           Never     => volumes::cluster::remove_copy(call, name);
    POST   "cluster-volumes/*/release" Full,           Never     => volumes::cluster::release(call, name);
    GET    "standbys"                  Read(Cluster),  Never     => volumes::standby::list(call);
    POST   "cluster-volumes/*/promote" Full,           Never     => volumes::standby::promote(call, name);
    POST   "cluster-volumes/*/backup"  Full,           Never     => backup::targets::run_volume(call, name, Duty::Backup);
    POST   "cluster-volumes/*/verify"  Full,           Never     => backup::targets::run_volume(call, name, Duty::Verification);
    GET    "cluster-volumes/*/snapshots" Read(Cluster), Never    => backup::restore::list_of_volume(call, name);
    GET    "cluster-volumes/*/files"   Full,           Never     => backup::files::list(call, name);
    GET    "cluster-volumes/*/file"    Full,           Never     => backup::files::read(call, name);
    POST   "cluster-volumes/restore"   Full,           Never     => backup::restore::volumes(call);
    GET    "trash"                     Read(Cluster),  Never     => volumes::trash::list(call);
    POST   "trash/undelete"            Full,           Never     => volumes::trash::undelete(call);
    DELETE "trash/*"                   Full,           Never     => volumes::trash::delete(call, name);

    GET    "backups"                   Read(Cluster),  Never     => backup::targets::status(call);
    GET    "backups/missing"           Read(Cluster),  Never     => backup::targets::missing(call);
    GET    "backup-targets"            Read(Cluster),  Never     => backup::targets::list(call);
    POST   "backup-targets/*/create"   Full,           Never     => backup::targets::create(call, name);
    POST   "backup-targets/*/update"   Full,           Never     => backup::targets::update(call, name);
    POST   "backup-targets/*/passphrase" Full,         Never     => backup::passphrase::change(call, name);
    DELETE "backup-targets/*"          Full,           Never     => backup::targets::remove(call, name);
    POST   "backup-targets/*/run"      Full,           Never     => backup::targets::run_all(call, name);
    GET    "backup-targets/*/snapshots" Read(Cluster), Never     => backup::restore::list_of_cluster(call, name);
    POST   "backup-targets/*/restore"  Full,           Never     => backup::restore::everything(call, name);
    GET    "restores"                  Read(Cluster),  Never     => backup::runs::list(call);
    GET    "restores/*"                Read(Cluster),  Never     => backup::runs::inspect(call, name);
    POST   "restores"                  Full,           Never     => backup::runs::start(call);
    POST   "restores/plan"             Full,           Never     => backup::runs::preview(call);
    DELETE "restores/*"                Full,           Never     => backup::runs::cancel(call, name);

    GET    "cluster-images"            Read(Stacks),   Never     => cluster_images::list(call);
    POST   "cluster-images/missing"    Write(Stacks),  Never     => cluster_images::upload::missing(call);
    POST   "cluster-images/upload"     Write(Stacks),  Never     => cluster_images::upload::upload(call);
    POST   "cluster-images/import"     Write(Stacks),  Never     => cluster_images::upload::import(call);
    POST   "cluster-images/push"       Write(Cluster), Never     => cluster_images::upload::push(call);
    POST   "cluster-images/publish"    Write(Stacks),  Never     => cluster_images::publish(call);
    POST   "cluster-images/prune"      Write(Cluster), Never     => cluster_images::remove::prune(call);
    DELETE "cluster-images/**"         Write(Stacks),  Never     => cluster_images::remove::remove(call, name);
    GET    "outdated-images"           Write(Stacks),  Never     => outdated_images::list(call);
    POST   "image-data/*"              Full,           Internal  => cluster_images::peer::serve(call, name);

    GET    "volume-data"               Full,           Internal  => volumes::peer::inventory(call);
    PUT    "volume-data"               Full,           Internal  => volumes::peer::expect(call);
    POST   "volume-data/image"         Full,           Internal  => volumes::peer::fetch_image(call);
    GET    "volume-data/*/archive"     Full,           Internal  => volumes::peer::export(call, name);
    PUT    "volume-data/*/archive"     Full,           Internal  => volumes::peer::import(call, name);
    POST   "volume-data/*/begin"       Full,           Internal  => volumes::peer::begin_pass(call, name);
    POST   "volume-data/backup"        Full,           Internal  => volumes::peer::backup(call);
    POST   "volume-data/*/send"        Full,           Internal  => volumes::peer::send(call, name);
    POST   "volume-data/*/receive"     Full,           Internal  => volumes::peer::receive(call, name);
    POST   "volume-data/*/install"     Full,           Internal  => volumes::peer::install(call, name);
    POST   "volume-data/*/seal"        Full,           Internal  => volumes::peer::seal(call, name);
    POST   "volume-data/trash"         Full,           Internal  => volumes::peer::trash(call);
    GET    "volume-data/trash"         Full,           Internal  => volumes::peer::read_trashed(call);
    POST   "volume-data/standby"       Full,           Internal  => volumes::peer::standby(call);
    POST   "volume-data/standby-index" Full,           Internal  => volumes::peer::standby_index(call);
    POST   "volume-data/*/changes"     Full,           Internal  => volumes::peer::changes(call, name);
    POST   "volume-data/*/apply"       Full,           Internal  => volumes::peer::apply(call, name);
    DELETE "volume-data/*"             Full,           Internal  => volumes::peer::remove(call, name);
    ANY    "volume-data"               Full,           Internal  => volumes::peer::not_found(call);
    ANY    "volume-data/**"            Full,           Internal  => volumes::peer::not_found(call);

    GET    "plugins"                   Read(Cluster),  Never     => plugins::list(call);
    GET    "plugins/privileges"        Full,           Never     => unsupported::plugins();
    POST   "plugins/pull"              Full,           Never     => unsupported::plugins();
    POST   "plugins/create"            Full,           Never     => unsupported::plugins();
    GET    "plugins/**/json"           Full,           Never     => plugins::not_found(name);
    POST   "plugins/**/enable"         Full,           Never     => plugins::not_found(name);
    POST   "plugins/**/disable"        Full,           Never     => plugins::not_found(name);
    POST   "plugins/**/upgrade"        Full,           Never     => plugins::not_found(name);
    POST   "plugins/**/push"           Full,           Never     => plugins::not_found(name);
    POST   "plugins/**/set"            Full,           Never     => plugins::not_found(name);
    DELETE "plugins/**"                Full,           Never     => plugins::not_found(name);
};

/// The route of a request, and the segments that its first wildcard matched.
pub fn find<'a>(method: &str, path: &'a [&'a str]) -> Option<(&'static Route, &'a [&'a str])> {
    let mut candidates = ROUTES.iter().filter(|route| route.method == method || route.method == "ANY");
    candidates.find_map(|route| Some((route, capture(route.pattern, path)?)))
}

/// The access that a request needs. `HEAD` needs the same as `GET`, and a request without a route needs full access.
pub fn access(method: &str, path: &[&str]) -> Access {
    let method = if method == "HEAD" { "GET" } else { method };
    find(method, path).map_or(Full, |(route, _)| route.access)
}

/// If `path` matches `pattern`: the segments of the first wildcard, or none if it has no wildcard.
fn capture<'a>(pattern: &str, path: &'a [&'a str]) -> Option<&'a [&'a str]> {
    let (mut rest, mut name) = (path, None);
    let mut parts = pattern.split('/');
    while let Some(part) = parts.next() {
        let length = if part == "**" { rest.len().saturating_sub(parts.clone().count()).max(1) } else { 1 };
        let (segments, after) = rest.split_at_checked(length)?;
        if part.starts_with('*') {
            name.get_or_insert(segments);
        } else if segments != [part] {
            return None;
        }
        rest = after;
    }
    rest.is_empty().then(|| name.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_takes_one_segment_or_as_many_as_a_name_has() {
        let name = |pattern, path: &[&str]| capture(pattern, path).map(|name| name.join("/"));
        assert_eq!(name("containers/*/pause", &["containers", "web", "pause"]).unwrap(), "web");
        assert_eq!(name("containers/*/pause", &["containers", "a", "b", "pause"]), None);
        assert_eq!(name("containers/*/**", &["containers", "a", "b", "c"]).unwrap(), "a");
        assert_eq!(name("images/**/push", &["images", "host:5000", "a", "b", "push"]).unwrap(), "host:5000/a/b");
        assert_eq!(name("plugins/**", &["plugins", "x"]).unwrap(), "x");
        assert_eq!(name("images/**/push", &["images", "push"]), None);
        assert_eq!(name("plugins/**", &["plugins"]), None);
        assert_eq!(name("plugins", &["plugins"]).unwrap(), "");
    }

    #[test]
    fn every_row_is_reachable_and_its_access_rule_applies() {
        for route in ROUTES {
            let path: Vec<&str> =
                route.pattern.split('/').map(|part| if part.starts_with('*') { "x" } else { part }).collect();
            let (found, _) = find(route.method, &path).unwrap();
            assert!(std::ptr::eq(found, route), "{} {} is hidden by {}", route.method, route.pattern, found.pattern);
            assert_eq!(access(route.method, &path), route.access, "{} {}", route.method, route.pattern);
        }
    }

    #[test]
    fn a_request_that_no_row_names_needs_full_access() {
        assert_eq!(access("GET", &["services", "x", "unknown"]), Full);
        assert_eq!(access("PATCH", &["services", "x"]), Full);
        let mut open = ROUTES.iter().filter(|route| route.access != Full);
        assert!(open.all(|route| route.method != "ANY" && route.proxy != Proxy::Internal));
    }

    #[test]
    fn only_what_concerns_the_containers_of_a_node_is_carried() {
        let is_carried =
            |method: &str, path: &[&str]| find(method, path).is_some_and(|(route, _)| route.proxy != Proxy::Never);
        let carried = [
            ("GET", &["containers", "json"][..]),
            ("GET", &["containers", "x", "json"]),
            ("GET", &["events"]),
            ("PUT", &["containers", "x", "archive"]),
            ("GET", &["containers", "x", "attach", "ws"]),
            ("DELETE", &["containers", "x"]),
            ("POST", &["exec", "x", "start"]),
        ];
        assert!(carried.iter().all(|(method, path)| is_carried(method, path)));
        let not = [
            ("POST", &["containers", "create"][..]),
            ("POST", &["containers", "prune"]),
            ("GET", &["containers"]),
            ("POST", &["services", "create"]),
            ("GET", &["info"]),
            ("POST", &["images", "create"]),
        ];
        assert!(not.iter().all(|(method, path)| !is_carried(method, path)));
    }
}
