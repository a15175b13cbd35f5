//! Turns successive views of the store into a snapshot and deltas.
//!
//! Rows are rendered in groups: one for each service with its tasks and routes, and one for everything else. A group that
//! may have changed is rendered again, and the rows whose hash differs from the last one are sent.

use crate::backend::SwarmStatus;
use crate::handlers::{routes, volumes};
use crate::json::{Fields, Written as _, row, write_route};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher as _};
use std::sync::Arc;
use std::time::Duration;
use swarm_core::access::{Scope, visible};
use swarm_core::health::{Measurements, assess, progress};
use swarm_core::model::{Service, caution, stack_of};
use swarm_core::store::{Delta, View};
use swarm_core::{ServiceId, WallTime, certificate, route};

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
        for id in self.outdated(&view, now) {
            let mut group = changes.group(self.services.remove(&id).unwrap_or_default());
            self.counting.remove(&id);
            if let Some(service) = view.service(id).filter(|service| !service.removing) {
                render_service(service, &view, now, &mut group);
                self.counting.extend(may_count_down(service, &view, now).then_some(id));
            }
            self.services.extend(Some(group.finish()).filter(|rows| !rows.is_empty()).map(|rows| (id, rows)));
        }
        let mut group = changes.group(std::mem::take(&mut self.others));
        render_health(&view, &inputs, &self.scope, &mut group);
        render_objects(&view, &inputs.status, &self.scope, &mut group);
        self.others = group.finish();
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

fn render_service(service: &Service, view: &View, now: WallTime, group: &mut Group<'_>) {
    let id = service.id.to_string();
    group.row("Services", id.clone(), &|fields| row::service(service, view, now, fields));
    for task in view.tasks_of_service(service.id) {
        group.row("Tasks", task.id.to_string(), &|fields| {
            row::task(task, service, view, now, fields.set("ServiceID", &id))
        });
    }
    if service.spec.endpoint.routes.is_empty() {
        return;
    }
    for entry in route::stored(view, service) {
        let (route, key) = (&entry.route, format!("{id} {}{}", entry.route.host, entry.route.path));
        let fields = write_route(route)
            .set("ID", &key)
            .set("ServiceID", &id)
            .set("Service", &service.spec.name)
            .opt("Stack", stack_of(&service.spec.labels))
            .filled("ScalesToZero", entry.wake)
            .set("Backends", entry.backends.len())
            .opt("Certificate", certificate::status(view, &route.host, &route.tls, now).map(routes::write_certificate));
        group.put("Routes", key, &fields);
    }
}

fn render_health(view: &View, inputs: &Inputs, scope: &Scope, group: &mut Group<'_>) {
    let status = &inputs.status;
    let measured = inputs.measured.as_deref();
    // Gossip notices a lost manager sooner than the next measurement does.
    let reachable = status.managers.iter().filter(|peer| peer.reachable).map(|peer| peer.node);
    let replicating = reachable.filter(|node| measured.is_none_or(|measured| measured.replicating.contains(node)));
    let of_cluster = measured.filter(|_| scope.stacks().is_none()).cloned().unwrap_or_default();
    let measured = Measurements { replicating: replicating.collect(), ..of_cluster };
    let health = assess(view, status.leader.is_some(), &measured, inputs.now);
    group.row("Cluster", status.cluster.map(|id| id.to_string()).unwrap_or_default(), &|fields| {
        fields
            .opt("NodeID", status.node.map(|node| node.to_string()))
            .set("Quorum", status.leader.is_some())
            .opt("LeaderID", status.leader.map(|node| node.to_string()))
            .set("Managers", health.quorum.voters)
            .set("Reachable", health.quorum.reachable)
            .set("Needed", health.quorum.needed)
            .set("MayFail", health.quorum.may_fail)
    });
    let muted = health.muted.iter().map(|(problem, until)| (problem, Some(until.0)));
    let mut counts = BTreeMap::new();
    for (problem, muted_until) in health.problems.iter().map(|problem| (problem, None)).chain(muted) {
        let (kind, name) = (problem.kind.as_str(), problem.name.as_str());
        let number = counts.entry((kind, name)).and_modify(|count| *count += 1).or_insert(1_u32);
        group.row("Problems", format!("{kind}/{name}/{number}"), &|fields| {
            fields
                .set("Kind", kind)
                .set("Name", name)
                .set("Message", &problem.message)
                .set("Code", &problem.code)
                .set("Severity", problem.severity.as_str())
                // One that has just been found starts now, which would change its row each time.
                .opt("Since", (problem.since != inputs.now).then_some(problem.since.0))
                .set("Remedy", &problem.remedy)
                .opt("Caution", caution(&problem.commands))
                .set("Runbook", problem.runbook())
                .filled("Recovering", problem.is_recovering)
                .opt("MutedUntil", muted_until)
        });
    }
}

fn render_objects(view: &View, status: &SwarmStatus, scope: &Scope, group: &mut Group<'_>) {
    for node in view.nodes() {
        group.row("Nodes", node.id.to_string(), &|fields| row::node(node, status, fields));
    }
    let services = view.services().filter(|service| !service.removing);
    let labelled = services.filter_map(|service| stack_of(&service.spec.labels));
    let names: BTreeSet<&str> = labelled.chain(view.stacks().map(|stack| stack.name.as_str())).collect();
    for name in names.into_iter().filter(|name| scope.has(Some(name))) {
        group.row("Stacks", name.to_owned(), &|fields| {
            row::stack(name, view.stack_by_name(name).map(AsRef::as_ref), fields)
        });
    }
    for network in view.networks().filter(|network| !network.removing) {
        group.row("Networks", network.id.to_string(), &|fields| row::network(network, fields));
    }
    for volume in view.volumes().filter(|volume| swarm_core::copies::is_listed(view, volume)) {
        let fields = Fields::from(serde_json::json!(volumes::cluster::write(view, volume))).set("ID", &volume.name);
        group.put("Volumes", volume.name.clone(), &fields);
    }
    for secret in view.secrets() {
        group.row("Secrets", secret.id.to_string(), &|fields| {
            row::named(&secret.spec.name, &secret.spec.labels, secret.meta, fields)
                .set("ContentVersion", secret.content_version)
        });
    }
    for config in view.configs() {
        group.row("Configs", config.id.to_string(), &|fields| {
            row::named(&config.spec.name, &config.spec.labels, config.meta, fields)
                .set("ContentVersion", config.content_version)
        });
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
    fn row(&mut self, table: &'static str, id: String, fill: &dyn Fn(Fields) -> Fields) {
        let fields = fill(Fields::new().set("ID", &id));
        self.put(table, id, &fields);
    }

    fn put(&mut self, table: &'static str, id: String, fields: &Fields) {
        let (mut text, mut hasher, key) = (Vec::new(), DefaultHasher::new(), (table, id));
        fields.write(&mut text);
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
