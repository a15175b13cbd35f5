//! The series of one node: reads its parts at the same time, and adds the `swarm_*` series of each.

use super::series::{Labelled, Series};
use super::{containers, host};
use crate::Ports;
use crate::backend::*;
use std::collections::{BTreeMap, BTreeSet};
use swarm_core::ServiceId;
use swarm_core::store::View;

/// The services whose series a stack token may see. `None`: all series of the node.
pub type Visible = Option<BTreeSet<ServiceId>>;

pub struct Reading {
    info: HostInfo,
    sample: NodeSample,
    counters: NodeCounters,
    status: SwarmStatus,
    member: Option<MemberCounters>,
    tasks: BTreeMap<&'static str, BackgroundTask>,
    /// For the names of other managers.
    view: View,
}

impl Reading {
    pub async fn take(ports: &Ports) -> Result<Self, Failure> {
        let Ports { cluster, local } = ports;
        let (info, sample, counters, member) =
            tokio::join!(local.info(), local.sample(), local.node_counters(), cluster.member_counters());
        let (status, view) = (cluster.status(), cluster.known().unwrap_or_default());
        let tasks = cluster.background_tasks().statuses();
        Ok(Self { info: info?, sample: sample?, counters, status, member, tasks, view })
    }

    pub fn add_to(mut self, series: &mut Series, visible: &Visible) {
        if let Some(services) = visible {
            self.sample.containers.retain(|container| container.service.is_some_and(|id| services.contains(&id)));
            self.counters.routes.iter_mut().for_each(|routes| routes.retain(|route| services.contains(&route.service)));
        }
        containers::add(series, &self.sample);
        routes(series, self.counters.routes.as_deref().unwrap_or_default());
        if visible.is_some() {
            return;
        }
        host::add(series, &self.sample, &self.info);
        let mut of = series.with(&[]);
        let raft = self.member.as_ref().and_then(|member| member.raft.as_ref());
        for (collector, is_read) in [
            ("containers", self.sample.is_complete),
            ("overlay", self.counters.overlay.is_some()),
            ("routes", self.counters.routes.is_some()),
            ("raft", raft.is_some() || !self.status.manager),
        ] {
            let help = "Whether this part of the node could be read. If not, its series are missing.";
            of.with(&[("collector", collector)]).add("swarm_scrape_collector_success", help, is_read);
        }
        self.counters.logs.iter().for_each(|counters| logs(&mut of, counters));
        self.membership(&mut of);
        for (name, task) in &self.tasks {
            let mut of = of.with(&[("name", name)]);
            of.add("swarm_background_task_restarts_total", "Restarts after an internal error.", task.restarts);
            if let Some(at) = task.last_success {
                let help = "When a controller last completed work on this node, as the leader.";
                of.add("swarm_background_task_last_success_timestamp_seconds", help, at);
            }
        }
        raft.into_iter().for_each(|raft| self.raft(&mut of, raft));
        self.counters.overlay.iter().filter(|_| self.member.is_some()).for_each(|counters| overlay(&mut of, counters));
    }

    fn membership(&self, of: &mut Labelled) {
        let status = &self.status;
        of.add("swarm_member", "Whether the node is in a cluster.", status.node.is_some());
        of.add("swarm_manager", "Whether the node is a working manager.", status.manager);
        of.add("swarm_manager_locked", "Whether it waits for its unlock key.", status.state == SwarmState::Locked);
        if status.manager {
            of.add("swarm_raft_has_leader", "Whether this manager knows a leader.", status.leader.is_some());
            of.add("swarm_raft_is_leader", "Whether this manager is the leader.", status.leader == status.node);
        }
        let Some(member) = &self.member else { return };
        for (state, count) in [("alive", member.gossip_alive), ("unreachable", member.gossip_unreachable)] {
            of.with(&[("state", state)]).add("swarm_gossip_members", "Other nodes as gossip sees them.", count);
        }
        if let Some(validity) = member.certificate {
            let (start, end) = (validity.not_before, validity.not_after);
            of.add("swarm_node_certificate_start_timestamp_seconds", "When the certificate became valid.", start);
            of.add("swarm_node_certificate_expiry_timestamp_seconds", "When the certificate expires.", end);
        }
    }

    fn raft(&self, of: &mut Labelled, raft: &RaftCounters) {
        let log = &raft.status;
        of.add("swarm_raft_term", "The current term. It rises with each election.", raft.term);
        of.add("swarm_raft_commit_index", "The last committed entry.", log.commit);
        of.add("swarm_raft_applied_index", "The last entry applied to the store.", log.applied);
        let entries = (log.last_index + 1).saturating_sub(log.first_index);
        of.add("swarm_raft_log_entries", "Entries that have not been compacted.", entries);
        of.add("swarm_raft_disk_syncs_total", "Batches of entries synced to disk.", raft.disk_syncs);
        of.add("swarm_store_size_bytes", "Size of the store.", raft.store_bytes);
        of.add("swarm_store_quota_bytes", "Size at which the store rejects writes.", raft.quota_bytes);
        for peer in log.members.iter().filter(|member| member.raft_id != log.raft_id) {
            let Some(matched) = peer.match_index else { continue };
            let mut of = of.with(&[("peer", &self.view.node_name(peer.node)), ("peer_id", &peer.node.to_string())]);
            of.add("swarm_raft_peer_replicating", "Whether the follower keeps up with the leader.", peer.replicating);
            let lag = log.commit.saturating_sub(matched);
            of.add("swarm_raft_peer_lag_entries", "Committed entries that the follower lacks.", lag);
        }
    }
}

/// Peers are summed up: a series for each pair of nodes would not scale.
fn overlay(of: &mut Labelled, overlay: &OverlayCounters) {
    let disconnected = overlay.peers - overlay.peers_connected;
    for (state, count) in [("connected", overlay.peers_connected), ("disconnected", disconnected)] {
        of.with(&[("state", state)]).add("swarm_overlay_peers", "Other nodes, by whether a session exists.", count);
    }
    of.add("swarm_overlay_receive_bytes_total", "Bytes received from other nodes.", overlay.rx_bytes);
    of.add("swarm_overlay_transmit_bytes_total", "Bytes sent to other nodes.", overlay.tx_bytes);
    of.add("swarm_overlay_faults", "Parts of the network that could not be set up.", overlay.faults);
    for (reason, packets) in &overlay.drops {
        let help = "Packets that the data path dropped.";
        of.with(&[("reason", reason)]).add("swarm_overlay_dropped_packets_total", help, *packets);
    }
    for (network, (received, sent)) in &overlay.networks {
        let mut of = of.with(&[("network", network)]);
        of.add("swarm_overlay_network_receive_packets_total", "Packets received from other nodes.", *received);
        of.add("swarm_overlay_network_transmit_packets_total", "Packets sent to other nodes.", *sent);
    }
    for (network, packets) in &overlay.denied {
        let help = "Packets that a network policy dropped.";
        of.with(&[("network", network)]).add("swarm_overlay_policy_dropped_packets_total", help, *packets);
    }
}

fn routes(series: &mut Series, routes: &[RouteCounters]) {
    // A new service may have the name of one that is being removed.
    let by_name: BTreeMap<_, _> = routes.iter().map(|route| (&route.service_name, route)).collect();
    for (name, route) in by_name {
        let mut of = series.with(&[("service", name)]);
        of.add("swarm_route_requests_in_flight", "Requests that are held or in progress.", route.in_flight);
        of.add("swarm_route_requests_unanswered_total", "Requests whose client waited and gave up.", route.unanswered);
        if !route.latency.buckets.is_empty() {
            of.histogram("swarm_route_response_seconds", "Time until the response's head.", &route.latency);
        }
        for (code, count) in ["1xx", "2xx", "3xx", "4xx", "5xx"].into_iter().zip(route.responses) {
            of.with(&[("code", code)]).add("swarm_route_requests_total", "Finished requests by status class.", count);
        }
    }
}

fn logs(of: &mut Labelled, logs: &LogCounters) {
    let mut of = of.with(&[("driver", logs.driver)]);
    of.add("swarm_log_lines_shipped_total", "Lines that the collector has taken.", logs.shipped);
    of.add("swarm_log_delivery_errors_total", "Failed attempts to deliver lines.", logs.errors);
    of.add("swarm_log_failing_containers", "Containers whose last attempt failed.", logs.failing);
    for (reason, lines) in &logs.lost {
        of.with(&[("reason", reason)]).add("swarm_log_lines_lost_total", "Lines that will never be shipped.", *lines);
    }
}
