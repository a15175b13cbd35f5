//! One-off jobs: a command with a service's settings, or a tools image in the namespaces of one of its tasks.
//!
//! The job's task is prepared and then waits, so that the client can attach before the first byte of output.
//! [`super::run_job`] starts it, and `plan::expiry` removes the job if the client does not.

use super::{Refusal, create_service};
use crate::dependency::release;
use crate::model::*;
use crate::plan::is_current;
use crate::spec::{self, invalid};
use crate::store::{Change, Object, Txn, View};
use crate::{ServiceId, TaskId, WallTime, volume};
use std::sync::Arc;

/// Leaves room for the suffix in a service's name.
const NAME_PREFIX_BYTES_MAX: usize = 50;

/// What to run. Empty fields keep the service's values.
#[derive(Clone, Debug, Default)]
pub struct OneOffRequest {
    pub args: Vec<String>,
    pub entrypoint: Option<Vec<String>>,
    pub env: Vec<String>,
    pub user: String,
    pub dir: String,
    pub tty: bool,
    pub stdin: bool,
    /// As under Compose, its anonymous volumes and those of its image are new, and not the first replica's.
    pub own_volumes: bool,
    /// Runs this image beside this task, and takes nothing else from the service.
    pub debug: Option<(String, TaskId)>,
}

/// The spec of the one-off job `id` for `service`.
pub fn one_off_spec(
    view: &View,
    service: &Service,
    request: OneOffRequest,
    id: ServiceId,
) -> Result<ServiceSpec, Refusal> {
    let name = &service.spec.name;
    if service.spec.task.one_off.is_some() {
        return invalid(format!("{name} is a one-off task itself: name the service that it was made from"));
    }
    let (kind, mut task) = match &request.debug {
        Some((image, beside)) => ("debug", debug_task(view, service, image, *beside)?),
        None => ("run", run_task(view, service, request.own_volumes)),
    };
    task.one_off = Some(OneOff { service: name.clone(), beside: request.debug.map(|(_, beside)| beside) });
    task.restart = RestartPolicy { condition: RestartCondition::None, ..RestartPolicy::default() };
    let container = &mut task.container;
    container.health_check = Some(HealthConfig { test: vec!["NONE".to_owned()], ..HealthConfig::default() });
    (container.args, container.tty, container.open_stdin) = (request.args, request.tty, request.stdin);
    container.secret_env.retain(|name, _| request.env.iter().all(|entry| entry.split('=').next() != Some(name)));
    container.env.extend(request.env);
    if let Some(entrypoint) = request.entrypoint {
        container.command = entrypoint;
    }
    for (field, value) in [(&mut container.user, request.user), (&mut container.dir, request.dir)] {
        if !value.is_empty() {
            *field = value;
        }
    }
    let prefix = &name[..name.floor_char_boundary(NAME_PREFIX_BYTES_MAX)];
    let mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 1 };
    let mut spec =
        ServiceSpec::new(format!("{prefix}-{kind}-{:06x}", id.0 & 0xff_ffff), mode, ContainerSpec::default());
    // Other labels would make a proxy such as Traefik send traffic to it.
    spec.labels.extend(stack_of(&service.spec.labels).map(|stack| (LABEL_NAMESPACE.to_owned(), stack.to_owned())));
    spec.labels.insert(LABEL_ONE_OFF.to_owned(), name.clone());
    task.container.labels.clone_from(&spec.labels);
    if task.network_of.is_empty() {
        (spec.endpoint.mode, spec.endpoint.policy) = (EndpointMode::Dnsrr, service.spec.endpoint.policy.clone());
    }
    Ok(ServiceSpec { task, ..spec })
}

/// The service for [`one_off_spec`] as a deploy of `spec` would leave it, so that a command can use a version that is not
/// deployed yet. `view` is the whole state: network policies know a one-off task by its service's name, which must
/// therefore not be another stack's.
pub fn as_if_deployed(view: &View, mut spec: ServiceSpec, id: ServiceId) -> Result<Service, Refusal> {
    let old = view.service_by_name(&spec.name);
    let stack = stack_of(&spec.labels).filter(|stack| spec.name.starts_with(&format!("{stack}_")));
    if stack.is_none() || old.is_some_and(|old| stack_of(&old.spec.labels) != stack) {
        return invalid(format!("Spec: {} is not the name of a service of its stack", spec.name));
    }
    // The caller starts the dependencies, if it wants them.
    spec.depends_on.clear();
    let Some(old) = old else { return Ok(Service::new(id, spec)) };
    super::stack::keep(old, &mut spec);
    // The deployed count decides which volumes bind the service, and a command must not change that.
    let spec = ServiceSpec { task: spec.task, depends_on: Vec::new(), ..(*old.spec).clone() };
    Ok(Service { spec: Arc::new(spec), ..(**old).clone() })
}

/// Creates the job of [`one_off_spec`].
pub fn create_one_off(view: &View, spec: ServiceSpec, id: ServiceId, now: WallTime) -> Result<Txn, Refusal> {
    let parent = spec.task.one_off.as_ref().and_then(|one_off| view.service_by_name(&one_off.service));
    let mut txn = create_service(view, spec, id, now)?;
    for change in &mut txn.changes {
        if let Change::Create(Object::Service(job)) = change {
            let job = Arc::make_mut(job);
            job.awaits_client = true;
            job.token_images = parent.map(|parent| parent.token_images.clone()).unwrap_or_default();
        }
    }
    Ok(txn)
}

fn debug_task(view: &View, service: &Service, image: &str, beside: TaskId) -> Result<TaskSpec, Refusal> {
    let name = &service.spec.name;
    let target = view.task(beside).filter(|task| task.service == service.id && task.status.state == TaskState::Running);
    let target = target.ok_or_else(|| Refusal::NotNow(format!("task {beside} of {name} is not running")))?;
    let mut container = ContainerSpec { image: image.to_owned(), ..ContainerSpec::default() };
    // The access rules then see that it gets the host's processes.
    container.host.pid = target.spec.container.host.pid;
    let mut task = TaskSpec { container, network_of: name.clone(), ..TaskSpec::default() };
    // A quota admits no task without limits. The target has none if it is older than the quota.
    let mut quotas = view.cluster().into_iter().flat_map(|cluster| &cluster.quotas);
    if let Some(quota) = quotas.find(|quota| stack_of(&service.spec.labels) == Some(&quota.stack)) {
        let limit = |own: i64, all: u64| if own > 0 { own.min(all.cast_signed()) } else { all.cast_signed() };
        task.resources.limit_nano_cpus = limit(target.spec.resources.limit_nano_cpus, quota.nano_cpus);
        task.resources.limit_memory_bytes = limit(target.spec.resources.limit_memory_bytes, quota.memory_bytes);
    }
    Ok(task)
}

/// The service's present task spec, without what makes a task serve or counts against its replicas.
fn run_task(view: &View, service: &Service, own_volumes: bool) -> TaskSpec {
    // A release that waits for its migration must not start, or put its files into a shared volume.
    let mut tasks = view.tasks_of_service(service.id).filter(|task| task.is_wanted());
    let serving = release::awaited(view, service).and_then(|_| tasks.find(|task| !is_current(view, service, task)));
    let mut task = serving.map_or_else(|| service.task_spec(), |task| TaskSpec::clone(&task.spec));
    (task.at_most_one, task.autonomous, task.force_update) = (None, false, 0);
    task.placement.max_replicas_per_node = 0;
    task.placement.scheduler.clear();
    task.container.pre_start.clear();
    (task.resources.reservations.nano_cpus, task.resources.reservations.memory_bytes) = (0, 0);
    for network in &mut task.networks {
        *network = NetworkTarget::on(network.target);
    }
    if own_volumes {
        detach_kept_volumes(&service.spec.name, &mut task.container);
    }
    share_data(view, service, &mut task);
    let container = &mut task.container;
    (container.readiness, container.liveness, container.keep_data) = (None, None, false);
    (container.endpoints, container.post_start, container.pre_stop) = Default::default();
    task
}

/// A second database server on a replica's directory would corrupt it.
fn detach_kept_volumes(service: &str, container: &mut ContainerSpec) {
    container.mounts.retain(|mount| !mount.is_image_volume());
    for mount in &mut container.mounts {
        if let MountSource::Volume { name, .. } = &mut mount.source
            && kept_volume_name(service, &mount.target).as_ref() == Some(name)
        {
            name.clear();
        }
    }
}

/// Gives `spec` the data of the service's first slot. A volume that does not bind that slot must not bind the job either:
/// its record would pull all of the service's replicas to one node. The job goes to the slot's node instead.
fn share_data(view: &View, service: &Service, spec: &mut TaskSpec) {
    let placed = view.tasks_of_service(service.id).filter(|task| task.is_wanted() && task.node.is_some());
    let first = placed.min_by_key(|task| (task.slot, task.id));
    let model = Task {
        service_name: service.spec.name.clone(),
        service_labels: service.spec.labels.clone(),
        ..Task::new(TaskId(0), service.id, first.map_or(1, |task| task.slot), Arc::new(spec.clone()))
    };
    let claims = if model.slot == 0 { Vec::new() } else { volume::claims_in(view, service, &model) };
    let volumes = spec::local_volumes(&model);
    let mut is_local = false;
    for mount in &mut spec.container.mounts {
        match &mut mount.source {
            MountSource::Volume { name, labels, .. } => {
                let Some(mounted) = volumes.iter().find(|mounted| mounted.source == name) else { continue };
                name.clone_from(&mounted.name);
                if claims.iter().all(|claim| claim.id != mounted.id) {
                    labels.insert(LABEL_PLACEMENT.to_owned(), PLACEMENT_ANY.to_owned());
                    is_local = true;
                }
            }
            MountSource::Bind { .. } => is_local = true,
            MountSource::Tmpfs { .. } => {}
        }
    }
    let node = service.host_node.filter(|_| first.is_none()).or(first.and_then(|task| task.node));
    let node = node.or_else(|| node_of_host_paths(view, service)).filter(|_| is_local && spec.network_of.is_empty());
    spec.placement.constraints.extend(node.map(|node| format!("node.id=={node}")));
}

/// The node on which another service of the stack writes to one of the service's host paths.
fn node_of_host_paths(view: &View, service: &Service) -> Option<crate::NodeId> {
    let paths = |of: &Service| Vec::from_iter(spec::host_paths(&of.spec.task.container).map(|(_, path)| path));
    let (stack, own) = (stack_of(&service.spec.labels)?, paths(service));
    let others = view.services().filter(|other| stack_of(&other.spec.labels) == Some(stack));
    others.filter(|other| paths(other).iter().any(|path| own.contains(path))).find_map(|other| other.host_node)
}
