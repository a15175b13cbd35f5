//! Turns successive views of the store into a snapshot and deltas.
//!
//! Rows are rendered in groups: one for each service with its tasks and routes, and one for everything else. A group that
//! may have changed is rendered again, and the rows whose hash differs from the last one are sent.

use crate::backend::SwarmStatus;
use crate::handlers::volumes;
use crate::json::row::{self, Rows};
use crate::json::{Fields, Written as _};
use api_types::watch::{ClusterRow, VolumeRow};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher as _};
use std::sync::Arc;
use std::time::Duration;
use swarm_core::access::{Scope, visible};
use swarm_core::health::status::{self, Judge, Member};
use swarm_core::health::{Health, Measurements, assess, progress};
use swarm_core::model::{Service, stack_of};
use swarm_core::store::{Delta, ObjectRef, View};
use swarm_core::{ServiceId, WallTime, route};

/// How often rows with a countdown ("restarts in 4 s") are rendered.
const COUNTDOWN_INTERVAL: Duration = Duration::from_secs(1);
/// How often all rows are rendered, for what changes with time alone, such as a certificate's state.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);

/// Everything that rows are made of.
pub struct Inputs {
    pub view: View,
    pub status: SwarmStatus,
    /// `None` until the first measurement.
    pub measured: Option<Arc<Measurements>>,
    pub now: WallTime,
}

/// Hashes of the rows that the client has, by table and ID.
type Hashes = BTreeMap<(&'static str, String), u64>;

/// What one client has been sent.
#[derive(Default)]
pub struct Tables {
    scope: Scope,
    last: Option<Inputs>,
    /// The part of the last view that is in scope.
    visible: View,
    services: BTreeMap<ServiceId, Hashes>,
    others: Hashes,
    /// As of the last view.
    judge: Judge,
    /// What each service's rows have said, for the row of its stack.
    members: BTreeMap<ServiceId, Member>,
    /// Services whose rows may hold a countdown.
    counting: BTreeSet<ServiceId>,
    counted: WallTime,
    refreshed: WallTime,
}

/// Also true after the clock has been set back.
fn has_passed(interval: Duration, since: WallTime, now: WallTime) -> bool {
    now < since || now.since(since) >= interval
}

impl Tables {
    pub fn new(scope: Scope) -> Self {
        Self { scope, ..Self::default() }
    }

    /// Whether [`Self::update`] can be skipped.
    pub fn is_current(&self, inputs: &Inputs) -> bool {
        let Some(last) = &self.last else { return false };
        (last.view.index(), &last.status, &last.measured) == (inputs.view.index(), &inputs.status, &inputs.measured)
            && (self.counting.is_empty() || !has_passed(COUNTDOWN_INTERVAL, self.counted, inputs.now))
            && !has_passed(REFRESH_INTERVAL, self.refreshed, inputs.now)
    }

    /// The line of the snapshot at first, then that of a delta. Empty if no row has changed.
    pub fn update(&mut self, inputs: Inputs) -> Vec<u8> {
        let view = match &self.last {
            Some(last) if last.view.index() == inputs.view.index() => self.visible.clone(),
            Some(_) | None => visible(&inputs.view, &self.scope),
        };
        let (mut changes, now) = (Changes::default(), inputs.now);
        let health = health(&view, &inputs, &self.scope);
        let judge = Judge::new(&view, &health, inputs.status.leader.is_some());
        let rows = Rows { view: &view, judge: &judge, status: &inputs.status, now };
        let mut outdated = self.outdated(&view, now);
        if judge != self.judge {
            outdated.extend(self.services.keys().filter(|id| !judge.agrees_on(&self.judge, **id)));
        }
        for id in outdated {
            let mut group = changes.group(self.services.remove(&id).unwrap_or_default());
            self.counting.remove(&id);
            self.members.remove(&id);
            if let Some(service) = view.service(id).filter(|service| !service.removing) {
                self.members.insert(id, render_service(service, rows, &mut group));
                self.counting.extend(may_count_down(service, &view, now).then_some(id));
            }
            self.services.extend(Some(group.finish()).filter(|rows| !rows.is_empty()).map(|rows| (id, rows)));
        }
        let mut group = changes.group(std::mem::take(&mut self.others));
        render_health(&health, rows, &mut group);
        render_stacks(&self.members, rows, &self.scope, &mut group);
        render_objects(rows, &self.scope, &mut group);
        self.others = group.finish();
        self.judge = judge;
        self.visible = view;
        match self.last.replace(inputs) {
            None => changes.line("snapshot", now),
            Some(_) if changes.rows.is_empty() && changes.removed.is_empty() => Vec::new(),
            Some(_) => changes.line("delta", now),
        }
    }

    /// The services whose rows may differ from those that were sent.
    fn outdated(&mut self, view: &View, now: WallTime) -> BTreeSet<ServiceId> {
        let delta = self.last.as_ref().map(|_| Delta::between(&self.visible, view));
        // A task's reason for waiting may name any node or volume.
        let is_local = |delta: &Delta| {
            !delta.cluster
                && delta.nodes.is_empty()
                && delta.volumes.is_empty()
                && delta.disks.is_empty()
                && delta.networks.is_empty()
        };
        let Some(delta) = delta.filter(|delta| is_local(delta) && !has_passed(REFRESH_INTERVAL, self.refreshed, now))
        else {
            (self.refreshed, self.counted) = (now, now);
            return view.services().map(|service| service.id).chain(self.services.keys().copied()).collect();
        };
        let mut outdated = BTreeSet::new();
        outdated.extend(delta.services.iter().flat_map(|changed| changed.both()).map(|service| service.id));
        outdated.extend(delta.tasks.iter().flat_map(|changed| changed.both()).map(|task| task.service));
        if !view.has_same_certificate_inputs(&self.visible) {
            outdated.extend(view.routes().map(|(service, _)| service.id));
        }
        if has_passed(COUNTDOWN_INTERVAL, self.counted, now) {
            self.counted = now;
            outdated.extend(&self.counting);
        }
        outdated
    }
}

fn may_count_down(service: &Service, view: &View, now: WallTime) -> bool {
    let is_watched = || progress::of_service(view, service, None, now).state == progress::State::Watching;
    let mut wanted = view.tasks_of_service(service.id).filter(|task| task.is_wanted());
    service.update_status.as_ref().is_some_and(|status| status.completed.is_none())
        || wanted.any(|task| {
            let is_waiting = !task.is_up() && !task.status.state.is_terminal();
            is_waiting || task.node.is_some_and(|node| view.is_node_down(node))
        })
        || is_watched()
}

fn render_service(service: &Service, rows: Rows<'_>, group: &mut Group<'_>) -> Member {
    let view = rows.view;
    let row = rows.service(service, progress::of_service(view, service, None, rows.now));
    group.put("Services", &row.named.id, &row);
    let steps = row.rollout.as_ref().map(|rollout| status::rollout_steps(view, service, rollout)).unwrap_or_default();
    for task in view.tasks_of_service(service.id) {
        let row = rows.task(task, service, steps.get(&task.id).copied());
        group.put("Tasks", &row.id, &row);
    }
    if !service.spec.endpoint.routes.is_empty() {
        for entry in route::stored(view, service) {
            let row = rows.route(service, &entry);
            group.put("Routes", &row.id, &row);
        }
    }
    Member::new(view, service, row.state, row.status)
}

fn health(view: &View, inputs: &Inputs, scope: &Scope) -> Health {
    let status = &inputs.status;
    let measured = inputs.measured.as_deref();
    // Gossip notices a lost manager sooner than the next measurement does.
    let reachable = status.managers.iter().filter(|peer| peer.reachable).map(|peer| peer.node);
    let replicating = reachable.filter(|node| measured.is_none_or(|measured| measured.replicating.contains(node)));
    let of_cluster = measured.filter(|_| scope.stacks().is_none()).cloned().unwrap_or_default();
    let measured = Measurements { replicating: replicating.collect(), ..of_cluster };
    assess(view, status.leader.is_some(), &measured, inputs.now)
}

fn render_health(health: &Health, rows: Rows<'_>, group: &mut Group<'_>) {
    let cluster = ClusterRow {
        id: rows.status.cluster.map(|id| id.to_string()).unwrap_or_default(),
        node_id: rows.status.node.map(|node| node.to_string()),
        quorum: rows.status.leader.is_some(),
        leader_id: rows.status.leader.map(|node| node.to_string()),
        managers: health.quorum.voters,
        reachable: health.quorum.reachable,
        needed: health.quorum.needed,
        may_fail: health.quorum.may_fail,
    };
    group.put("Cluster", &cluster.id, &cluster);

    let muted = health.muted.iter().map(|(problem, until)| (problem, Some(*until)));
    let mut problems: Vec<_> = health.problems.iter().map(|problem| (problem, None)).chain(muted).collect();
    problems.sort_by_key(|(problem, _)| status::urgency(problem));
    let mut counts = BTreeMap::new();
    for (rank, (problem, muted_until)) in problems.into_iter().enumerate() {
        let (kind, name) = (problem.kind.as_str(), problem.name.as_str());
        let number = counts.entry((kind, name)).and_modify(|count| *count += 1).or_insert(1_u32);
        let row = rows.problem(format!("{kind}/{name}/{number}"), problem, rank, muted_until);
        group.put("Problems", &row.id, &row);
    }
}

fn render_stacks(members: &BTreeMap<ServiceId, Member>, rows: Rows<'_>, scope: &Scope, group: &mut Group<'_>) {
    let mut stacks: BTreeMap<&str, Vec<&Member>> =
        rows.view.stacks().map(|it| (it.name.as_str(), Vec::new())).collect();
    for service in rows.view.services().filter(|service| !service.removing) {
        let Some(name) = stack_of(&service.spec.labels) else { continue };
        stacks.entry(name).or_default().extend(status::member_of(service).and(members.get(&service.id)));
    }
    for (name, members) in stacks.into_iter().filter(|(name, _)| scope.has(Some(name))) {
        group.put("Stacks", name, &rows.stack(name, &members));
    }
}

fn render_objects(rows: Rows<'_>, scope: &Scope, group: &mut Group<'_>) {
    let view = rows.view;
    for row in view.nodes().map(|node| rows.node(node)) {
        group.put("Nodes", &row.id, &row);
    }
    for row in view.networks().filter(|network| !network.removing).map(|network| row::network(network)) {
        group.put("Networks", &row.named.id, &row);
    }
    // A stack's token sees neither the nodes' reports nor the backups.
    let mut protections = if scope.stacks().is_none() { status::protections(view, rows.now) } else { BTreeMap::new() };
    for volume in view.volumes().filter(|volume| swarm_core::copies::is_listed(view, volume)) {
        let row = VolumeRow {
            id: volume.name.clone(),
            volume: volumes::cluster::write(view, volume),
            stack: view.volume_owner(&volume.name).map(str::to_owned),
            status: rows.judge.volume(view, volume),
            protection: protections.remove(volume.name.as_str()),
        };
        group.put("Volumes", &row.id, &row);
    }
    for secret in view.secrets() {
        let named = row::named(secret.id, &secret.spec.name, &secret.spec.labels, secret.meta);
        let row = rows.content(ObjectRef::Secret(secret.id), named, secret.content_version);
        group.put("Secrets", &row.named.id, &row);
    }
    for config in view.configs() {
        let named = row::named(config.id, &config.spec.name, &config.spec.labels, config.meta);
        let row = rows.content(ObjectRef::Config(config.id), named, config.content_version);
        group.put("Configs", &row.named.id, &row);
    }
}

/// One snapshot or delta, by table.
#[derive(Default)]
struct Changes {
    /// JSON objects, each followed by a comma.
    rows: BTreeMap<&'static str, Vec<u8>>,
    removed: BTreeMap<&'static str, Vec<String>>,
}

impl Changes {
    fn group(&mut self, before: Hashes) -> Group<'_> {
        Group { changes: self, before, after: Hashes::new() }
    }

    fn line(self, kind: &str, now: WallTime) -> Vec<u8> {
        let mut line = format!(r#"{{"Type":"{kind}","Now":{}"#, now.0).into_bytes();
        for (table, rows) in &self.rows {
            line.extend_from_slice(format!(r#","{table}":["#).as_bytes());
            line.extend_from_slice(rows.strip_suffix(b",").unwrap_or(rows));
            line.push(b']');
        }
        if !self.removed.is_empty() {
            line.extend_from_slice(br#","Removed":"#);
            self.removed.iter().fold(Fields::new(), |fields, (table, ids)| fields.set(table, ids)).write(&mut line);
        }
        line.extend_from_slice(b"}\n");
        line
    }
}

/// A group of rows while it is rendered.
struct Group<'a> {
    changes: &'a mut Changes,
    before: Hashes,
    after: Hashes,
}

impl Group<'_> {
    fn put(&mut self, table: &'static str, id: &str, row: &impl Serialize) {
        // A row has no keys but strings, so this cannot fail.
        let Ok(mut text) = serde_json::to_vec(row) else { return };
        let (mut hasher, key) = (DefaultHasher::new(), (table, id.to_owned()));
        hasher.write(&text);
        if self.before.remove(&key) != Some(hasher.finish()) {
            let rows = self.changes.rows.entry(table).or_default();
            rows.append(&mut text);
            rows.push(b',');
        }
        self.after.insert(key, hasher.finish());
    }

    /// Rows that were not rendered again are removed.
    fn finish(self) -> Hashes {
        for (table, id) in self.before.into_keys() {
            self.changes.removed.entry(table).or_default().push(id);
        }
        self.after
    }
}
