//! Beyond the Engine API: dry runs. What a change would lead to is told, and nothing is done.
//!
//! `?dryRun=1` at `POST /services/create`, `POST /services/{id}/update` (rollbacks included), `POST /services/{id}/promote`
//! and `DELETE /services/{id}`; and for several changes at once `POST /rehearsal`.

mod data;

use crate::backend::SubmitError;
use crate::json::{
    Object, keep_extension, read_content, read_network_spec, read_service_spec, strings, write_network,
    write_service_spec,
};
use crate::server::error::ApiError;
use crate::server::lookup;
use crate::server::request::{Call, Outcome, ok};
use api_types::dry_run::{self, ChangedObject, Order, Report, Step, TaskAction};
use api_types::stacks;
use api_types::warnings::Warnings;
use futures_util::future::OptionFuture;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use swarm_core::access::{self, Scope};
use swarm_core::model::{ConfigSpec, Node, NodeRole, SecretSpec};
use swarm_core::rehearsal::{Action, Deed, Outlook, Place, Rehearsal, Rehearsed, loss};
use swarm_core::store::{self, Event, Precondition, Txn, View};
use swarm_core::warning::Warning;
use swarm_core::{ConfigId, NetworkId, NodeId, SecretId, Sensitive, ServiceId, WallTime, control};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

/// After this, a dry run reports what it has so far.
const DEADLINE: Duration = Duration::from_secs(10);

/// Value of `dryRun` that asks for the objects alone: what becomes of their tasks is not played.
const OBJECTS: &str = "objects";

/// Whether the request only asks what would be.
pub fn is_wanted(call: &Call) -> bool {
    call.query.flag("dryRun")
}

/// What this transaction, decided on `view`, would lead to.
pub async fn answer(call: &Call, view: &View, txn: &Txn) -> Outcome {
    answer_with(call, view, std::slice::from_ref(txn), Vec::new()).await
}

/// As above, of several that are written one after the other, and with the image policy's warnings.
pub async fn answer_with(call: &Call, view: &View, txns: &[Txn], warnings: Vec<Warning>) -> Outcome {
    with_warnings(requested_report(call, view, txns).await?, warnings)
}

/// The dry run of `txns`, in as much detail as the request asks for.
pub async fn requested_report(call: &Call, view: &View, txns: &[Txn]) -> Result<Report, ApiError> {
    let mut change = Change::new(call, view).await?;
    txns.iter().try_for_each(|txn| change.apply(txn))?;
    Ok(match call.query.text("dryRun") {
        OBJECTS => {
            Report { objects: change.rehearsal.objects().iter().map(write_object).collect(), ..Report::default() }
        }
        _ => change.play().await?,
    })
}

/// The full dry run of `txns`.
pub async fn report(call: &Call, view: &View, txns: &[Txn]) -> Result<Report, ApiError> {
    let mut change = Change::new(call, view).await?;
    txns.iter().try_for_each(|txn| change.apply(txn))?;
    change.play().await
}

/// A change made of several: services that go, then networks, secrets, configs and services, each made or, where there is
/// one of its name, changed. What comes later may name what came before.
pub async fn several(mut call: Call) -> Outcome {
    let mut body = call.object().await?;
    let removed = body.strings("RemoveServices")?;
    let networks = body.objects("Networks")?;
    let secrets = body.objects("Secrets")?;
    let configs = body.objects("Configs")?;
    let services = body.objects("Services")?;
    body.finish()?;
    let view = call.view().await?;
    let mut change = Change::new(&call, &view).await?;
    for name in removed {
        let view = change.rehearsal.view();
        let id = lookup::service(&view, &name)?.id;
        change.apply(&control::remove_service(&view, id, change.now)?)?;
    }
    networks.into_iter().try_for_each(|network| change.network(network))?;
    secrets.into_iter().try_for_each(|secret| change.secret(secret))?;
    configs.into_iter().try_for_each(|config| change.config(config))?;
    let txns = services.into_iter().map(|service| change.service(service)).collect::<Result<Vec<_>, _>>()?;
    super::gate::pass(&call, &view, &txns, Default::default()).await?;
    let mut warnings = super::image_policy::admit(&call, &view, &txns).await?.warnings;
    warnings.extend(data_warnings(&call, &view, &txns));
    with_warnings(change.play().await?, warnings)
}

/// See [`control::data_warnings`]. A stack's token does not see the other stacks' services that its routes may name.
pub fn data_warnings(call: &Call, view: &View, txns: &[Txn]) -> Vec<Warning> {
    let whole = call.scope.stacks().and_then(|_| call.unscoped.cluster.known());
    control::data_warnings(whole.as_ref().unwrap_or(view), txns)
}

pub fn with_warnings(report: Report, warnings: Vec<Warning>) -> Outcome {
    ok(json!(Report { warnings: Warnings(warnings), ..report }))
}

struct Change {
    before: View,
    rehearsal: Rehearsal,
    now: WallTime,
    scope: Scope,
    /// For a scoped token: the whole state with the change so far, against which a real write is checked.
    whole: Option<Rehearsal>,
}

impl Change {
    async fn new(call: &Call, view: &View) -> Result<Self, ApiError> {
        let now = call.ports.cluster.now();
        let whole = match call.scope.is_everything() {
            true => None,
            false => Some(Rehearsal::new(&call.unscoped.cluster.read().await?, now, call.ports.cluster.random())),
        };
        Ok(Self {
            before: view.clone(),
            rehearsal: Rehearsal::new(view, now, call.ports.cluster.random()),
            now,
            scope: call.scope.clone(),
            whole,
        })
    }

    fn apply(&mut self, txn: &Txn) -> Result<(), ApiError> {
        if let Some(whole) = &mut self.whole {
            access::check(&whole.view(), &self.scope, txn)?;
            // Its log index differs from the scoped view's, so versions of what the change has written do too.
            let preconditions =
                txn.preconditions.iter().copied().filter(|it| matches!(it, Precondition::Rules(_))).collect();
            whole.apply(&Txn { preconditions, ..txn.clone() }).map_err(SubmitError::Conflict)?;
        }
        self.rehearsal.apply(txn).map_err(|conflict| SubmitError::Conflict(conflict).into())
    }

    fn network(&mut self, object: Object) -> Result<(), ApiError> {
        let (spec, id) = (read_network_spec(object)?, NetworkId(self.rehearsal.id()));
        let txn = control::create_network(&self.rehearsal.view(), spec, id, self.now)?;
        self.apply(&txn)
    }

    fn secret(&mut self, object: Object) -> Result<(), ApiError> {
        let content = read_content(object)?;
        let (view, now) = (self.rehearsal.view(), self.now);
        let txn = match view.secret_by_name(&content.name) {
            Some(old) => control::update_secret(&view, old.id, old.meta.version, content.wish(), now)?,
            None => {
                let templated = content.templated.unwrap_or(false);
                let data = Sensitive::new(content.data.unwrap_or_default());
                let spec = SecretSpec { name: content.name, labels: content.labels, data, templated };
                control::create_secret(&view, spec, SecretId(self.rehearsal.id()), now)?
            }
        };
        self.apply(&txn)
    }

    fn config(&mut self, object: Object) -> Result<(), ApiError> {
        let content = read_content(object)?;
        let (view, now) = (self.rehearsal.view(), self.now);
        let txn = match view.config_by_name(&content.name) {
            Some(old) => control::update_config(&view, old.id, old.meta.version, content.wish(), now)?,
            None => {
                let templated = content.templated.unwrap_or(false);
                let data = content.data.unwrap_or_default();
                let spec = ConfigSpec { name: content.name, labels: content.labels, data, templated };
                control::create_config(&view, spec, ConfigId(self.rehearsal.id()), now)?
            }
        };
        self.apply(&txn)
    }

    fn service(&mut self, object: Object) -> Result<Txn, ApiError> {
        let view = self.rehearsal.view();
        let mut reading = read_service_spec(object, &view)?;
        let txn = match view.service_by_name(&reading.spec.name) {
            Some(old) => {
                reading.spec.task.container.pull_auth.clone_from(&old.spec.task.container.pull_auth);
                if !reading.extended {
                    keep_extension(&old.spec, &mut reading.spec);
                }
                control::update_service(&view, old.id, old.meta.version, reading.spec, self.now)?
            }
            None => control::create_service(&view, reading.spec, ServiceId(self.rehearsal.id()), self.now)?,
        };
        self.apply(&txn).map(|()| txn)
    }

    /// Plays it on a thread of its own, until the end, the deadline, or until the client has gone.
    async fn play(self) -> Result<Report, ApiError> {
        in_turn(&self.scope.clone(), move |may_go_on| {
            // What other stacks use decides whether a task fits, so a token's change is played on the whole state.
            let objects = self.rehearsal.objects();
            let played = self.whole.unwrap_or(self.rehearsal).run_while(may_go_on);
            let played = Rehearsed { objects, ..played.within(&self.scope) };
            Report { summary: data::summary(&self.before, &played), ..write(&played) }
        })
        .await
    }
}

/// Runs `play` on a thread, and tells it to stop at the deadline or when the client is gone.
async fn in_turn<T: Send + 'static>(
    scope: &Scope,
    play: impl FnOnce(&dyn Fn() -> bool) -> T + Send + 'static,
) -> Result<T, ApiError> {
    let busy = |_| ApiError::unavailable("this manager is busy with other dry runs: try again");
    let turn = tokio::time::timeout(2 * DEADLINE, turn(scope)).await.map_err(busy)?;
    let (end, gone) = (Instant::now() + DEADLINE, CancellationToken::new());
    let _cancel_on_drop = gone.clone().drop_guard();
    let told = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        play(&|| !gone.is_cancelled() && Instant::now() < end)
    });
    told.await.map_err(|error| ApiError::unavailable(format!("the dry run was aborted: {error}")))
}

/// `GET /loss-plan`: for each node, for `?node=`, or for the nodes and objects of `?stack=`.
pub async fn loss(call: Call) -> Outcome {
    let (view, now) = (call.view().await?, call.ports.cluster.now());
    let mut nodes: Vec<_> = match call.query.text("node") {
        "" => view.nodes().filter(|node| !node.has_left()).cloned().collect(),
        name => vec![lookup::node(&view, name)?.clone()],
    };
    nodes.sort_by_cached_key(|node| node.display_name());
    let stack = call.query.text("stack").to_owned();
    let concerns =
        |view: &View, node: &Node, stack: &str| stack.is_empty() || loss::concerns_node(view, stack, node.id);
    nodes.retain(|node| node.spec.role == NodeRole::Manager || concerns(&view, node, &stack));
    let forecast = move |view: &View, node: &Node, may_go_on: &dyn Fn() -> bool| {
        let mut forecast = loss::forecast(view, node, now, may_go_on);
        forecast.effects.retain(|effect| stack.is_empty() || loss::concerns_stack(view, &stack, effect));
        // A manager that runs nothing of the stack matters to it if the quorum depends on that manager.
        let ends_quorum = forecast.effects.iter().any(|effect| effect.outcome == loss::Outcome::NoQuorum);
        (ends_quorum || concerns(view, node, &stack)).then(|| json!(forecast))
    };
    ok(in_turn(&call.scope, move |may_go_on| {
        nodes.iter().filter_map(|node| forecast(&view, node, may_go_on)).collect::<Value>()
    })
    .await?)
}

/// Waits until fewer than two dry runs are playing. Tokens with the same stacks have one of them at most.
async fn turn(scope: &Scope) -> impl Send + 'static + use<> {
    static PLAYING: Semaphore = Semaphore::const_new(2);
    type Owners = BTreeMap<Vec<String>, Arc<tokio::sync::Mutex<()>>>;
    static OWNERS: Mutex<Owners> = Mutex::new(BTreeMap::new());
    let owner = scope.stacks().map(|stacks| {
        let mut owners = OWNERS.lock().unwrap_or_else(PoisonError::into_inner);
        owners.retain(|_, lock| Arc::strong_count(lock) > 1);
        Arc::clone(owners.entry(stacks.iter().cloned().collect()).or_default())
    });
    let own = OptionFuture::from(owner.map(tokio::sync::Mutex::lock_owned)).await;
    (own, PLAYING.acquire().await)
}

fn write(told: &Rehearsed) -> Report {
    Report {
        objects: told.objects.iter().map(write_object).collect(),
        tasks: told.actions.iter().map(|action| write_action(action, &told.view)).collect(),
        services: told.services.iter().map(|outlook| write_outlook(outlook, told.is_whole)).collect(),
        is_whole: told.is_whole,
        takes_checkpoint: false,
        summary: Vec::new(),
        warnings: Warnings::default(),
    }
}

fn write_object(event: &Event) -> ChangedObject {
    let (action, before, after) = match event {
        Event::Created(new) => (stacks::Action::Create, None, Some(new)),
        Event::Updated { old, new } => (stacks::Action::Update, Some(old), Some(new)),
        Event::Removed(old) => (stacks::Action::Remove, Some(old), None),
    };
    let (kind, id, name) = words(event.object());
    ChangedObject {
        action,
        kind: kind.to_owned(),
        id,
        name,
        before: before.map(spec).unwrap_or_default(),
        after: after.map(spec).unwrap_or_default(),
        content_changed: before.zip(after).is_some_and(|(old, new)| data(old) != data(new)),
    }
}

fn words(object: &store::Object) -> (&'static str, String, String) {
    match object {
        store::Object::Cluster(o) => ("cluster", o.id.to_string(), o.spec.name.clone()),
        store::Object::Node(o) => ("node", o.id.to_string(), o.display_name()),
        store::Object::Service(o) => ("service", o.id.to_string(), o.spec.name.clone()),
        store::Object::Task(o) => ("task", o.id.to_string(), o.name()),
        store::Object::Network(o) => ("network", o.id.to_string(), o.spec.name.clone()),
        store::Object::Secret(o) => ("secret", o.id.to_string(), o.spec.name.clone()),
        store::Object::Config(o) => ("config", o.id.to_string(), o.spec.name.clone()),
        store::Object::Stack(o) => ("stack", o.id.to_string(), o.name.clone()),
        store::Object::Image(o) => ("image", o.id.to_string(), o.name.clone()),
        store::Object::Certificate(o) => ("certificate", o.id.to_string(), o.host.clone()),
        store::Object::BackupTarget(target) => ("backup target", target.id.to_string(), target.name.clone()),
        store::Object::Repository(record) => ("backup repository", record.id.to_string(), record.volume.clone()),
        store::Object::Disk(disk) => ("volume report", disk.node.to_string(), String::new()),
        store::Object::Monitor(_) => ("problems", String::new(), String::new()),
        store::Object::Issuers(_) => ("issuers", String::new(), String::new()),
        store::Object::Maintenance(_) => ("maintenance", String::new(), String::new()),
        store::Object::Volume(o) => ("volume", o.id.to_string(), o.name.clone()),
        store::Object::Attachment(o) => ("container", o.id.to_string(), o.name.clone()),
    }
}

/// What users give, without the contents of secrets and configs.
fn spec(object: &store::Object) -> Value {
    let labelled = |name: &str, labels| json!({ "Name": name, "Labels": strings(labels) });
    match object {
        store::Object::Service(o) => write_service_spec(&o.spec),
        store::Object::Network(o) => write_network(o, None).into(),
        store::Object::Secret(o) => labelled(&o.spec.name, &o.spec.labels),
        store::Object::Config(o) => labelled(&o.spec.name, &o.spec.labels),
        store::Object::Cluster(_)
        | store::Object::Node(_)
        | store::Object::Task(_)
        | store::Object::Stack(_)
        | store::Object::Attachment(_)
        | store::Object::Certificate(_)
        | store::Object::Maintenance(_)
        | store::Object::Disk(_)
        | store::Object::BackupTarget(_)
        | store::Object::Repository(_)
        | store::Object::Monitor(_)
        | store::Object::Issuers(_)
        | store::Object::Image(_)
        | store::Object::Volume(_) => Value::Null,
    }
}

fn data(object: &store::Object) -> &[u8] {
    match object {
        store::Object::Secret(o) => o.spec.data.expose(),
        store::Object::Config(o) => &o.spec.data,
        store::Object::Cluster(_)
        | store::Object::Node(_)
        | store::Object::Service(_)
        | store::Object::Task(_)
        | store::Object::Network(_)
        | store::Object::Stack(_)
        | store::Object::Attachment(_)
        | store::Object::Certificate(_)
        | store::Object::Maintenance(_)
        | store::Object::Disk(_)
        | store::Object::BackupTarget(_)
        | store::Object::Repository(_)
        | store::Object::Monitor(_)
        | store::Object::Issuers(_)
        | store::Object::Image(_)
        | store::Object::Volume(_) => &[],
    }
}

fn write_action(action: &Action, view: &View) -> Step {
    let named = |id: NodeId| (id.to_string(), view.node_name(id));
    let mut step = Step {
        number: action.step.into(),
        after: u64::try_from(action.after.as_nanos()).unwrap_or(u64::MAX),
        service: action.name.clone(),
        ..Step::default()
    };
    match action.place {
        Place::Slot(slot) => step.slot = Some(slot),
        Place::Node(node) => (step.place_node, step.place_hostname) = named(node),
    }
    let (kind, from, to) = match &action.deed {
        Deed::Start { node } => (TaskAction::Start, None, Some(*node)),
        Deed::Stop { node } => (TaskAction::Stop, Some(*node), None),
        Deed::Replace { from, to, start_first } => {
            step.order = Some(if *start_first { Order::StartFirst } else { Order::StopFirst });
            (TaskAction::Replace, Some(*from), Some(*to))
        }
        Deed::Move { from, to } => (TaskAction::Move, Some(*from), Some(*to)),
        Deed::Wait { reason, is_for_dependency } => {
            step.reason.clone_from(reason);
            step.awaits_dependency = *is_for_dependency;
            (TaskAction::Wait, None, None)
        }
    };
    step.action = kind;
    (step.from, step.from_hostname) = from.map(named).unwrap_or_default();
    (step.to, step.to_hostname) = to.map(named).unwrap_or_default();
    step
}

fn write_outlook(outlook: &Outlook, is_whole: bool) -> dry_run::Outlook {
    dry_run::Outlook {
        id: outlook.service.id.to_string(),
        name: outlook.service.spec.name.clone(),
        up: outlook.up,
        wanted: outlook.wanted,
        is_job: outlook.service.job.is_some(),
        is_removed: outlook.is_removed,
        is_short: is_whole && outlook.up < outlook.wanted,
        message: outlook.message.clone(),
    }
}
