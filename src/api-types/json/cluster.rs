//! The swarm's settings, both ways.

use super::acme::{merge_acme, write_acme};
use super::container::nanos;
use super::data_path::cipher_name;
use super::fields::{Fields, strings};
use super::managers::{merge_managers, write_managers};
use super::object::Object;
use super::replace_after::{read_replace_after, write_replace_after};
use super::time::rfc3339_ms;
use crate::error::ApiError;
use crate::records::JoinTokens;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use std::sync::Arc;
use swarm_model::model::{Cluster, ClusterSpec, NodeDescription, TASK_HISTORY_LIMIT_MAX};
use swarm_model::trust::{CaDigest, authorities, lasting_authority};

/// Docker's defaults. Other values are stored and shown, without effect.
const ELECTION_TICK: u64 = 10;
const HEARTBEAT_TICK: u64 = 1;
/// Snapshots kept beside the newest.
const KEPT_SNAPSHOTS: u64 = 0;

/// Lays what API `SwarmSpec` says over `spec`; what is absent or zero stays, as Docker has it.
pub fn merge_cluster_spec(mut object: Object, mut spec: ClusterSpec) -> Result<ClusterSpec, ApiError> {
    if let Some(name) = object.opt_string("Name")?.filter(|name| !name.is_empty()) {
        spec.name = name;
    }
    if let Some(labels) = object.opt_map("Labels")? {
        spec.labels = labels;
    }
    if let Some(mut orchestration) = object.object("Orchestration")? {
        if let Some(limit) = orchestration.opt_i64("TaskHistoryRetentionLimit")? {
            spec.task_history_limit = task_history_limit(limit)?;
        }
        orchestration.finish()?;
    }
    if let Some(raft) = object.object("Raft")? {
        merge_raft(raft, &mut spec)?;
    }
    if let Some(mut dispatcher) = object.object("Dispatcher")? {
        if let Some(period) = dispatcher.duration("HeartbeatPeriod")?.filter(|period| !period.is_zero()) {
            spec.heartbeat_period = period;
        }
        dispatcher.finish()?;
    }
    if let Some(mut ca) = object.object("CAConfig")? {
        if let Some(expiry) = ca.duration("NodeCertExpiry")?.filter(|expiry| !expiry.is_zero()) {
            spec.node_cert_expiry = expiry;
        }
        spec.force_rotate = ca.opt_u64("ForceRotate")?.unwrap_or(spec.force_rotate);
        ca.finish()?;
    }
    if let Some(defaults) = object.object("TaskDefaults")? {
        defaults.finish()?;
    }
    if let Some(mut encryption) = object.object("EncryptionConfig")? {
        spec.autolock = encryption.bool("AutoLockManagers")?;
        encryption.finish()?;
    }
    if let Some(extension) = object.object("Swarm")? {
        merge_extension(extension, &mut spec)?;
    }
    object.finish()?;
    Ok(spec)
}

/// The Engine API (v1.55, `SwarmSpec.Orchestration`) keeps the tasks of a negative number for ever: that is refused.
fn task_history_limit(limit: i64) -> Result<u32, ApiError> {
    let most = i64::from(TASK_HISTORY_LIMIT_MAX);
    let fits = u32::try_from(limit).ok().filter(|_| limit <= most);
    fits.ok_or_else(|| {
        let what = if limit < 0 { "keeping all terminated tasks" } else { "keeping that many tasks" };
        ApiError::bad(format!(
            "Orchestration.TaskHistoryRetentionLimit: {limit} is not allowed: {what} would exhaust the managers' \
             memory during a crash loop; use 0 to {most}"
        ))
    })
}

/// Beyond the API.
fn merge_extension(mut object: Object, spec: &mut ClusterSpec) -> Result<(), ApiError> {
    if let Some(limit) = object.opt_u64("SpecHistoryLimit")? {
        let place = object.path("SpecHistoryLimit");
        spec.spec_history_limit = u32::try_from(limit).map_err(|_| ApiError::bad(format!("{place}: too large")))?;
    }
    match object.opt_string("Placement")?.as_deref() {
        None | Some("") => {}
        Some("spread") => spec.binpack = false,
        Some("binpack") => spec.binpack = true,
        Some(other) => {
            let place = object.path("Placement");
            return Err(ApiError::bad(format!("{place}: \"{other}\" is neither spread nor binpack")));
        }
    }
    // The first is what stays when none is named.
    let ciphers = [spec.aes_gcm, !spec.aes_gcm].map(|aes_gcm| (cipher_name(aes_gcm), aes_gcm));
    spec.aes_gcm = object.word("DataPathCipher", &ciphers)?;
    spec.replace_after = read_replace_after(&mut object)?.or(spec.replace_after);
    spec.restart_grace = object.duration("RestartGrace")?.or(spec.restart_grace);
    if let Some(managers) = object.object("Managers")? {
        merge_managers(managers, &mut spec.managers)?;
    }
    if let Some(acme) = object.object("ACME")? {
        merge_acme(acme, Arc::make_mut(&mut spec.acme))?;
    }
    if let Some(proxy) = object.object("Proxy")? {
        super::route::merge_proxy(proxy, Arc::make_mut(&mut spec.proxy))?;
    }
    if let Some(preemption) = object.opt_bool("Preemption")? {
        spec.preemption = preemption;
    }
    if let Some(moves) = object.opt_u64("RebalanceMovesPerMinute")? {
        let place = object.path("RebalanceMovesPerMinute");
        spec.rebalance_moves_per_minute =
            u32::try_from(moves).map_err(|_| ApiError::bad(format!("{place}: too large")))?;
    }
    object.finish()
}

/// Absent and 0 keep the stored value, except that 0 is the default of `KeepOldSnapshots`.
fn merge_raft(mut raft: Object, spec: &mut ClusterSpec) -> Result<(), ApiError> {
    for (name, stored) in [
        ("SnapshotInterval", &mut spec.snapshot_interval),
        ("LogEntriesForSlowFollowers", &mut spec.log_entries_for_slow_followers),
    ] {
        *stored = raft.opt_u64(name)?.filter(|number| *number != 0).unwrap_or(*stored);
    }
    for (name, default, stored) in [
        ("KeepOldSnapshots", KEPT_SNAPSHOTS, &mut spec.keep_old_snapshots),
        ("ElectionTick", ELECTION_TICK, &mut spec.election_tick),
        ("HeartbeatTick", HEARTBEAT_TICK, &mut spec.heartbeat_tick),
    ] {
        if let Some(number) = raft.opt_u64(name)?.filter(|number| *number != 0 || default == 0) {
            *stored = (number != default).then_some(number);
        }
    }
    raft.finish()
}

/// API `SwarmSpec`.
pub fn write_cluster_spec(spec: &ClusterSpec) -> Value {
    Fields::new()
        .set("Name", spec.name.as_str())
        .set("Labels", strings(&spec.labels))
        .set("Orchestration", json!({ "TaskHistoryRetentionLimit": spec.task_history_limit }))
        .set("Raft", write_raft(spec))
        .set("Dispatcher", json!({ "HeartbeatPeriod": nanos(spec.heartbeat_period) }))
        .set("CAConfig", write_ca(spec))
        .set("TaskDefaults", json!({}))
        .set("EncryptionConfig", json!({ "AutoLockManagers": spec.autolock }))
        .set("Swarm", write_extension(spec))
        .into()
}

fn write_ca(spec: &ClusterSpec) -> Fields {
    let asked = (spec.force_rotate > 0).then_some(spec.force_rotate);
    Fields::new().set("NodeCertExpiry", nanos(spec.node_cert_expiry)).opt("ForceRotate", asked)
}

fn write_extension(spec: &ClusterSpec) -> Value {
    Fields::new()
        .set("SpecHistoryLimit", spec.spec_history_limit)
        .set("Placement", if spec.binpack { "binpack" } else { "spread" })
        .set("DataPathCipher", cipher_name(spec.aes_gcm))
        .set("Preemption", spec.preemption)
        .set("RebalanceMovesPerMinute", spec.rebalance_moves_per_minute)
        .opt("ReplaceAfter", spec.replace_after.map(write_replace_after))
        .opt("RestartGrace", spec.restart_grace.map(nanos))
        .opt("Managers", write_managers(&spec.managers))
        .opt("ACME", write_acme(&spec.acme))
        .opt("Proxy", super::route::write_proxy(&spec.proxy))
        .into()
}

fn write_raft(spec: &ClusterSpec) -> Value {
    json!({
        "SnapshotInterval": spec.snapshot_interval,
        "KeepOldSnapshots": spec.keep_old_snapshots.unwrap_or(KEPT_SNAPSHOTS),
        "LogEntriesForSlowFollowers": spec.log_entries_for_slow_followers,
        "ElectionTick": spec.election_tick.unwrap_or(ELECTION_TICK),
        "HeartbeatTick": spec.heartbeat_tick.unwrap_or(HEARTBEAT_TICK),
    })
}

/// API `TLSInfo`. Clients compare that of a node with that of the cluster, which is what it is to be.
fn write_tls(cluster: &Cluster) -> Fields {
    Fields::new().set("TrustRoot", pem(&lasting_authority(cluster).certificate_der))
}

/// That of a node: all authorities it trusts, first that of its own certificate.
pub fn write_node_tls(cluster: &Cluster, description: &NodeDescription) -> Fields {
    let known = authorities(cluster);
    let find = |digest: &[u8; 32]| known.iter().find(|der| CaDigest::of(der).as_bytes() == digest);
    let trusted: String = description.authorities.iter().filter_map(find).map(|der| pem(der)).collect();
    // A node of an earlier version does not say, and trusts the one there was.
    let trusted = if description.authorities.is_empty() { pem(&cluster.ca.certificate_der) } else { trusted };
    Fields::new().set("TrustRoot", trusted)
}

/// API `ClusterInfo`: no tokens.
pub fn cluster_info(cluster: &Cluster) -> Fields {
    let pools: Vec<_> = cluster.spec.address_pools.iter().map(ToString::to_string).collect();
    Fields::new()
        .set("ID", cluster.id.to_string())
        .set("Version", json!({ "Index": cluster.meta.version }))
        .set("CreatedAt", rfc3339_ms(cluster.meta.created.wall))
        .set("UpdatedAt", rfc3339_ms(cluster.meta.updated.wall))
        .set("Spec", write_cluster_spec(&cluster.spec))
        .set("TLSInfo", write_tls(cluster))
        .set("RootRotationInProgress", cluster.ca_rotation.is_some())
        .set("DefaultAddrPool", pools)
        .set("SubnetSize", cluster.spec.subnet_size)
        .set("DataPathPort", cluster.spec.data_path_port)
}

/// API `Swarm`: for managers, with the join tokens.
pub fn write_cluster(cluster: &Cluster, tokens: &JoinTokens) -> Fields {
    let tokens = json!({ "Worker": tokens.worker.expose(), "Manager": tokens.manager.expose() });
    cluster_info(cluster).set("JoinTokens", tokens)
}

/// A certificate in PEM (RFC 7468).
pub fn pem(der: &[u8]) -> String {
    let text = STANDARD.encode(der);
    let mut out = String::from("-----BEGIN CERTIFICATE-----\n");
    for line in text.as_bytes().chunks(64) {
        // Base64 is ASCII: every chunk is whole characters.
        out.push_str(&String::from_utf8_lossy(line));
        out.push('\n');
    }
    out.push_str("-----END CERTIFICATE-----\n");
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn raft_settings_are_read_back_and_those_without_effect_draw_a_warning() {
        let merge =
            |raft: &Value, spec| merge_cluster_spec(Object::root(json!({ "Raft": raft })).unwrap(), spec).unwrap();
        let raft = json!({
            "SnapshotInterval": 5000, "KeepOldSnapshots": 2, "LogEntriesForSlowFollowers": 100, "ElectionTick": 20,
            "HeartbeatTick": 2,
        });
        let spec = merge(&json!({ "SnapshotInterval": 0, "ElectionTick": 0 }), merge(&raft, ClusterSpec::default()));
        assert_eq!(write_raft(&spec), raft);
        assert_eq!(swarm_model::spec::ignored_in_cluster(&spec).len(), 3);
        assert_eq!(merge(&write_raft(&ClusterSpec::default()), spec), ClusterSpec::default());
    }
}
