//! The checks of `swarm doctor`. The command is [`cli::commands::doctor`].
//!
//! The checks run in the daemon if one responds (`POST /swarm/doctor`), since it has root, its own data directory and
//! the cluster's keys. Otherwise they run in this process. [`facts`] gathers and [`judge`] decides.

mod facts;
mod forwarding;
mod judge;
mod peers;
#[cfg(test)]
mod tests;
mod userns;

use api::backend::{DoctorRequest, Failure};
use cli::commands::doctor::{Request, report};
use cli::error::{CliError, Result};
use engine::shipping::JournalLimit;
use ipnet::Ipv4Net;
use judge::Ranges;
use node::node::MemberStatus;
use overlay::preflight::{self, HostRoute};
use report::{Check, Report, Topic};
use std::path::{Path, PathBuf};
use swarm_core::fabric::FabricState;
use swarm_core::model::ClusterSpec;

/// What the daemon knows, where the checks run in one.
#[derive(Default)]
pub struct Subject {
    pub data_dir: PathBuf,
    /// The run directories of the overlay and of the bridge networks.
    pub network_dirs: Vec<PathBuf>,
    pub in_daemon: bool,
    pub member: Option<MemberStatus>,
    pub fabric: Option<FabricState>,
    /// Why the rules that the daemon has applied do not work.
    pub fault: Option<String>,
    /// Why the daemon does not serve the HTTP routes.
    pub proxy_fault: Option<String>,
}

/// Runs the checks for a command that no daemon has answered.
pub async fn examine_here(Request { quick, pools, peers }: Request) -> Result<Report> {
    let request = DoctorRequest { quick, pools, peers, ..DoctorRequest::default() };
    let data_dir = crate::daemon::configured_data_dir().map_err(CliError::usage)?;
    let report = examine(Subject { data_dir, ..Subject::default() }, request).await;
    report.map_err(|failure| CliError::usage(failure.to_string()))
}

/// Runs the checks in this process.
pub async fn examine(subject: Subject, request: DoctorRequest) -> std::result::Result<Report, Failure> {
    let mut ports = Vec::new();
    if let Some(member) = subject.member.as_ref().filter(|_| !request.quick) {
        ports = peers::check_all(member, subject.fabric.as_ref()).await;
    }
    let ports_tested = !ports.is_empty();
    let named = peers::check_named(request.peers.clone()).await;
    let host = engine::backend::blocking(move || Ok(host_checks(&subject, &request, ports_tested))).await?;
    Ok(Report::new([host, named, ports].concat()))
}

fn host_checks(subject: &Subject, request: &DoctorRequest, ports_tested: bool) -> Vec<Check> {
    let routes = preflight::routes().map_err(|error| overlay::chain(&error));
    let subnets = judge::subnets(&ranges(subject, request, routes.as_deref().unwrap_or_default()), &routes);
    if request.quick && subject.member.is_some() {
        return subnets;
    }
    let data_dir: &Path = &subject.data_dir;
    let mut checks = vec![judge::kernel(&facts::kernel()), judge::namespaces(&facts::namespaces())];
    checks.extend(judge::cgroups(facts::cgroups().as_ref()));
    checks.extend([judge::nft(&facts::nft()), judge::storage(data_dir, &facts::storage(data_dir))]);
    let firewalls = facts::firewalls();
    checks.extend(judge::firewalls(&firewalls, ports_tested));
    checks.extend(subject.fault.as_deref().map(judge::fault));
    if subject.fabric.iter().flat_map(|state| state.services.values()).any(|it| !it.routing.is_empty()) {
        checks.push(judge::routes(subject.proxy_fault.as_deref(), firewalls.as_deref().unwrap_or_default()));
    }
    checks.extend(subnets);
    if !request.quick {
        checks.extend(forwarding::check(&subject.network_dirs));
        checks.extend([
            judge::disk(data_dir, &facts::disk(data_dir)),
            judge::conntrack(facts::conntrack()),
            judge::security(&facts::security()),
            userns::judge(&userns::trial(data_dir)),
            judge::boot(&facts::boot(subject.in_daemon)),
            judge::clock(facts::clock_is_synchronised()),
        ]);
        checks
            .extend(JournalLimit::detected().map(|limit| Topic("journald").warning(limit.to_string(), limit.remedy())));
    }
    checks
}

fn ranges(subject: &Subject, request: &DoctorRequest, routes: &[HostRoute]) -> Ranges {
    let defaults = ClusterSpec::default();
    let routes: Vec<Ipv4Net> = routes.iter().map(|route| route.subnet).collect();
    let pools = match &subject.member {
        // A worker does not know them.
        Some(member) => {
            let pools = |view: swarm_core::store::View| Some(view.cluster()?.spec.address_pools.clone());
            member.feed().and_then(|feed| pools(feed.view())).unwrap_or_default()
        }
        // `init` chooses a pool that avoids the routes, if there is one.
        None if request.pools.is_empty() => match swarm_core::allocator::default_pool(&routes, defaults.subnet_size) {
            Some(pool) => vec![pool],
            None => defaults.address_pools,
        },
        None => request.pools.clone(),
    };
    // A macvlan network shares the subnet of its parent interface on purpose.
    let overlays = subject.fabric.iter().flat_map(|state| state.networks.values()).filter(|it| it.parent.is_none());
    let overlays = overlays.flat_map(|network| network.subnets().map(|subnet| (network.name.clone(), subnet.net)));
    Ranges {
        pools: pools.into_iter().map(Into::into).collect(),
        networks: overlays.chain(request.bridges.clone()).collect(),
    }
}
