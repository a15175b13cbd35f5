//! The problems of the control plane and of nodes.

use super::{Certificate, Findings, Kind, Measurements, Problem, Quorum};
use crate::certificate::{self, expires_in};
use crate::dispatch::conditions;
use crate::model::{Advice, Availability, Node, NodeState, Remedy, RouteTls, Severity, advise};
use crate::store::View;
use crate::store::quota::Usage;
use crate::trust::{BACKDATE, Validity};
use crate::{NodeId, WallTime, copies, feature, maintenance, spec};
use std::collections::BTreeSet;
use std::time::Duration;

/// Notice before the CA expires: a rotation waits for every node.
const CA_NOTICE: Duration = Duration::from_secs(90 * 24 * 3600);
/// The store is reported from this percentage of its quota.
const STORE_PERCENT: u64 = 80;
/// A channel's failures are reported once they have lasted this long.
const DELIVERY_TIME: Duration = Duration::from_secs(20);
/// The name of the cluster as a problem's object.
const CLUSTER: &str = "cluster";

pub(super) fn quorum(view: &View, confirmed: bool, replicating: &BTreeSet<NodeId>) -> Quorum {
    let voters: Vec<_> = view.nodes().filter(|node| node.raft.is_some_and(|raft| raft.voter)).collect();
    let reachable = voters.iter().filter(|node| replicating.contains(&node.id)).count();
    let needed = voters.len() / 2 + 1;
    let may_fail = if confirmed { reachable.saturating_sub(needed) } else { 0 };
    Quorum { voters: voters.len(), reachable, needed, may_fail }
}

/// What a manager without a leader reports.
pub fn no_quorum(since: WallTime) -> Problem {
    let message = "no leader: nothing can be changed or rescheduled, and the state of nodes and services is unknown";
    let remedy =
        advise!("start the managers that are down, or run {} if they are lost for good", Advice::force_new_cluster());
    Problem::advised(Kind::Quorum, CLUSTER, "leader", since, message.to_owned(), remedy).critical_if(true)
}

pub(super) fn examine(view: &View, confirmed: bool, measured: &Measurements, now: WallTime, found: &mut Findings) {
    let new =
        |kind, name: &str, code, message, remedy: Remedy| Problem::advised(kind, name, code, now, message, remedy);
    let lost = measured.leader_lost.filter(|_| !confirmed).unwrap_or(now);
    found.problems.extend((!confirmed).then(|| no_quorum(lost)));
    for node in view.nodes() {
        let name = node.display_name();
        let lagging = (node.raft.is_some() && !measured.replicating.contains(&node.id)).then(|| {
            let message = "unreachable: its Raft log is not advancing".to_owned();
            let problem = new(
                Kind::Manager,
                &name,
                "raft",
                message,
                advise!("if its host is up, see {} and the log there", Advice::info()),
            );
            Problem { since: lost, ..problem }
                .critical_if(!confirmed && node.raft.is_some_and(|raft| raft.voter))
                .caused_by(Some(&name))
        });
        // A maintenance run has deadlines of its own, and pauses when one passes. A daemon that was stopped
        // leaves its containers running, and its node is down once the restart grace has passed.
        let is_expected =
            maintenance::is_away(view, node.id) || confirmed && node.status.state == NodeState::Disconnected;
        if is_expected { &mut found.progress } else { &mut found.problems }
            .extend(lagging.into_iter().chain(state(view, node)));
        if node.spec.role == crate::model::NodeRole::Manager && crate::location::is_outbound_only(node) {
            let message = "other nodes cannot open a connection to this manager".to_owned();
            let remedy = "allow or forward the cluster's UDP ports to it, or demote it";
            found.problems.push(new(Kind::Manager, &name, "unreachable-port", message, remedy.into()));
        }
        for (kind, message) in node.description.iter().flat_map(conditions::of) {
            let remedy = match kind {
                conditions::DISK_PRESSURE => {
                    advise!("free some space; {} on that node shows what uses it", Advice::system_df())
                }
                _ => advise!("run {} on that node", Advice::doctor()),
            };
            let problem = new(Kind::Node, &name, kind, format!("{kind}: {message}"), remedy);
            found.problems.push(problem.critical_if(conditions::stops_traffic(kind)));
        }
    }
    let mut report = |problem: Problem| found.problems.push(problem);
    if let Some(message) = crate::managers::problem(view, &measured.replicating).filter(|_| confirmed) {
        report(new(Kind::Manager, CLUSTER, "elected", message, advise!("see {}", Advice::node_ls())));
    }
    if let Some(message) = feature::pause_reason(view) {
        let remedy = "upgrade swarm on those hosts, and remove the nodes that are gone for good";
        report(new(Kind::Store, CLUSTER, "level", message, remedy.into()).critical_if(true));
    }
    if let Some(message) = maintenance::problem(view) {
        report(new(Kind::Maintenance, CLUSTER, "run", message, advise!("see {}", Advice::maintenance_status())));
    }
    for certificate in &measured.certificates {
        let name = certificate.node.map_or_else(|| CLUSTER.to_owned(), |node| view.node_name(node));
        if let Some((message, remedy)) = expiry(certificate, now) {
            report(
                new(Kind::Certificate, &name, "expiry", message, remedy)
                    .critical_if(certificate.validity.not_after <= now),
            );
        }
    }
    for (host, message) in certificate::problems(view, now) {
        let tls = view.routes().find(|(_, route)| route.host == host).map(|(_, route)| &route.tls);
        let remedy = match tls {
            Some(RouteTls::Secrets(_)) => {
                advise!("put a valid certificate into its secret; see {}", Advice::route_ls())
            }
            _ => advise!("see {}; {} tries again", Advice::route_ls(), Advice::route_renew(&host)),
        };
        let status = tls.and_then(|tls| certificate::status(view, &host, tls, now));
        let fails_handshakes = status.is_some_and(|status| status.state != certificate::State::Valid);
        report(new(Kind::Certificate, &host, "route", message, remedy).critical_if(fails_handshakes));
    }
    let routed: std::collections::BTreeMap<_, _> = view.routes().map(|(service, _)| (service.id, service)).collect();
    for service in routed.values() {
        let of = |code, message, remedy: Remedy| super::of_service(view, service, code, now, message, remedy);
        if let Some(message) = crate::route_auth::problem(view, service) {
            let remedy = "correct forward_auth, or deploy that service with a route".into();
            report(Problem { kind: Kind::Route, ..of("auth", message, remedy) }.critical_if(true));
        }
    }
    let has_proxy =
        |node: &std::sync::Arc<Node>| node.status.state != NodeState::Down && view.proxy_settings().runs_on(node);
    if !routed.is_empty() && confirmed && !view.nodes().any(has_proxy) {
        let message = "no route is served: no node that is up matches the constraints of --proxy-nodes".to_owned();
        report(
            new(Kind::Route, CLUSTER, "nodes", message, "start or label a node, or change them".into())
                .critical_if(true),
        );
    }
    if measured.store_bytes * 100 > measured.quota_bytes * STORE_PERCENT {
        let message = format!("{} of {} MiB used", measured.store_bytes >> 20, measured.quota_bytes >> 20);
        report(new(Kind::Store, CLUSTER, "quota", message, "remove services, configs or secrets".into()));
    }
    let Some(cluster) = view.cluster() else { return };
    for quota in &cluster.quotas {
        if let Some(excess) = Usage::of_stack(view, &quota.stack).excess(quota, &Usage::default()) {
            let (message, remedy) = (
                format!("above its quota, with {excess}"),
                advise!("ask for less, or raise the quota that {} shows", Advice::quota_ls()),
            );
            report(Problem { stack: quota.stack.clone(), ..new(Kind::Stack, &quota.stack, "quota", message, remedy) });
        }
    }
    for delivery in cluster.alerting.channels.iter().filter_map(|channel| view.monitor()?.delivery(channel)) {
        if let Some(since) = delivery.failing_since.filter(|since| now.since(*since) >= DELIVERY_TIME) {
            let remedy = advise!("check the receiver, then run {}", Advice::notify_test(&delivery.channel));
            let message = format!("cannot deliver: {}", delivery.error);
            report(Problem::advised(Kind::Notification, &delivery.channel, "delivery", since, message, remedy));
        }
    }
}

fn state(view: &View, node: &Node) -> Option<Problem> {
    let is_retired = node.has_left() || node.spec.availability == Availability::Drain;
    let (state, severity) = match node.status.state {
        NodeState::Ready => return None,
        NodeState::Down => ("down", if is_retired { Severity::Warning } else { Severity::Critical }),
        NodeState::Unknown => ("unknown", Severity::Unknown),
        NodeState::Disconnected => ("disconnected", Severity::Warning),
    };
    let message = match node.status.message.as_str() {
        "" => state.to_owned(),
        message => format!("{state}: {message}"),
    };
    let name = node.display_name();
    let id = node.id.to_string();
    let demote = if node.raft.is_some() { advise!("{} and ", Advice::node_demote(&id)) } else { Remedy::default() };
    let start = if node.has_left() {
        String::new()
    } else if feature::is_too_old(node) {
        format!(
            "upgrade and reboot its host, since releases before {} are refused; if it is gone for good, ",
            feature::RELEASE_MIN
        )
    } else {
        "start its host and daemon; if it is gone for good, ".to_owned()
    };
    let has_volumes = view.volumes().any(|volume| volume.node == node.id);
    let subjects = if has_volumes { crate::backup::subjects(view) } else { Default::default() };
    let saved = subjects.values().filter(|it| it.record(view).is_some_and(|record| record.backup.succeeded.is_some()));
    let saved: BTreeSet<&str> = saved.map(|it| it.volume.as_str()).collect();
    let is_restorable = |it: &crate::model::Volume| {
        it.node == node.id && saved.contains(it.name.as_str()) && !copies::has_newer_standby(view, it)
    };
    let restore = match view.volumes().any(|it| is_restorable(it)) {
        true => advise!("{} to bring its data back on other nodes, and then ", Advice::backup_restore()),
        false => Remedy::default(),
    };
    let mut held = data_on(view, node.id, &saved);
    let loss = held.next().map(|first| {
        let others = match held.count() {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        format!("; {first}{others} is on it, and is lost unless it has a backup")
    });
    let loss = loss.unwrap_or_default();
    let remedy = advise!("{start}run {}{}{}{loss}", restore, demote, Advice::node_rm(&id));
    Some(Problem { severity, ..Problem::advised(Kind::Node, &name, "state", node.status.since, message, remedy) })
}

/// A description of each volume and host directory that would be lost with the node, apart from the `saved` volumes.
fn data_on(view: &View, node: NodeId, saved: &BTreeSet<&str>) -> impl Iterator<Item = String> {
    let volumes = view
        .volumes()
        .filter(move |it| it.node == node && !copies::is_unwritten(view, it) && !copies::is_removed(view, it));
    let services = view.services().filter(move |it| {
        it.host_node == Some(node) && !it.removing && spec::writes_host_directory(&it.spec.task.container)
    });
    let removed = view.disk(node).into_iter().flat_map(|disk| &disk.removed_services);
    let services = services.map(|service| &service.spec.name).chain(removed);
    let volumes = volumes.filter(|it| !saved.contains(it.name.as_str()) && !copies::has_newer_standby(view, it));
    let volumes = volumes.map(|volume| format!("the data of volume {}", volume.name));
    volumes.chain(services.map(|name| format!("the host directory of service {name}")))
}

/// A node renews at about half of its certificate's lifetime, so with a quarter left, renewal is failing.
fn expiry(certificate: &Certificate, now: WallTime) -> Option<(String, Remedy)> {
    let Validity { not_before, not_after } = certificate.validity;
    let (notice, what, remedy) = match certificate.node {
        Some(_) => (not_after.since(not_before + BACKDATE) / 4, "its certificate", "see the daemon's log there".into()),
        None => (CA_NOTICE, "the CA certificate", advise!("run {}", Advice::ca_rotate())),
    };
    let left = not_after.since(now);
    (left < notice).then(|| (format!("{what} {}", expires_in(left)), remedy))
}
