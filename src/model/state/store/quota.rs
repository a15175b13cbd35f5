//! What a stack asks for, measured against its [`StackQuota`].
//!
//! Specs count and not running tasks, so a change is accepted or rejected as a whole when it is written. A change that
//! asks for no more than before is always accepted, so that a stack above its quota can be brought below it.
//!
//! From feature level 4, one-off tasks are summed apart from the services and may use the same amounts again. A stack at
//! its quota can then be debugged, and its token still cannot start tasks without bound.

use crate::constraint::Constraint;
use crate::model::{Overlap, ServiceMode, ServiceRole, ServiceSpec, StackQuota, stack_of};
use crate::spec::Refusal;
use crate::store::View;
use crate::{ServiceId, feature};

/// A sum over the tasks that services may have at once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub tasks: u64,
    pub nano_cpus: u64,
    pub memory_bytes: u64,
    /// Tasks that could use any amount.
    pub without_cpu_limit: u64,
    pub without_memory_limit: u64,
}

impl Usage {
    pub fn of_stack(view: &View, stack: &str) -> Self {
        Self::with(view, stack, None, false)
    }

    /// As if the service in `changed` had that spec.
    fn with(view: &View, stack: &str, changed: Option<(ServiceId, &ServiceSpec)>, of_one_offs: bool) -> Self {
        let others = view.services().filter(|it| !it.removing && changed.is_none_or(|(id, _)| id != it.id));
        let own = others
            .filter(|it| stack_of(&it.spec.labels) == Some(stack) && is_summed_apart(view, &it.spec) == of_one_offs);
        let specs: Vec<(ServiceId, &ServiceSpec)> = own.map(|it| (it.id, &*it.spec)).chain(changed).collect();
        specs.iter().fold(Self::default(), |sum, (id, spec)| {
            let declared = most_tasks(view, spec).saturating_mul(most_runs(view, spec));
            // A sidecar scales with its main service, whatever its own count says.
            let follows = || {
                spec.role().is_some_and(|role| role != ServiceRole::OneShot)
                    || view.service(*id).is_some_and(|it| view.intended_main(it).is_some())
            };
            let main = (!spec.task.network_of.is_empty() && declared > 0 && follows())
                .then(|| specs.iter().find(|(_, other)| other.name == spec.task.network_of));
            sum.plus(main.flatten().map_or(declared, |(_, main)| most_tasks(view, main).max(declared)), spec)
        })
    }

    fn plus(self, tasks: u64, spec: &ServiceSpec) -> Self {
        let limits = &spec.task.resources;
        let add = |sum: u64, each: i64| sum.saturating_add(tasks.saturating_mul(each.max(0).unsigned_abs()));
        Self {
            tasks: add(self.tasks, 1),
            nano_cpus: add(self.nano_cpus, limits.limit_nano_cpus),
            memory_bytes: add(self.memory_bytes, limits.limit_memory_bytes),
            without_cpu_limit: add(self.without_cpu_limit, (limits.limit_nano_cpus <= 0).into()),
            without_memory_limit: add(self.without_memory_limit, (limits.limit_memory_bytes <= 0).into()),
        }
    }

    /// Describes the first amount that is above both the quota and `before`.
    pub fn excess(&self, quota: &StackQuota, before: &Self) -> Option<String> {
        let is_over = |used: u64, limit: u64, before: u64| limit > 0 && used > limit.max(before);
        let (cpus, mib) = (|nano: u64| nano as f64 / 1e9, |bytes: u64| bytes.div_ceil(1 << 20));
        Some(if is_over(self.tasks, quota.tasks, before.tasks) {
            format!("{} tasks, where {} are allowed", self.tasks, quota.tasks)
        } else if is_over(self.nano_cpus, quota.nano_cpus, before.nano_cpus) {
            format!("limits of {} CPUs, where {} are allowed", cpus(self.nano_cpus), cpus(quota.nano_cpus))
        } else if is_over(self.memory_bytes, quota.memory_bytes, before.memory_bytes) {
            format!(
                "memory limits of {} MiB, where {} MiB are allowed",
                mib(self.memory_bytes),
                mib(quota.memory_bytes)
            )
        } else if quota.nano_cpus > 0 && self.without_cpu_limit > before.without_cpu_limit {
            "tasks without a CPU limit (deploy.resources.limits.cpus)".to_owned()
        } else if quota.memory_bytes > 0 && self.without_memory_limit > before.without_memory_limit {
            "tasks without a memory limit (deploy.resources.limits.memory)".to_owned()
        } else {
            return None;
        })
    }
}

fn is_summed_apart(view: &View, spec: &ServiceSpec) -> bool {
    spec.task.one_off.is_some() && feature::level(view) >= 4
}

/// The runs of a job that may be active together. Managers of an earlier release count one, and all must agree.
fn most_runs(view: &View, spec: &ServiceSpec) -> u64 {
    let overlaps = spec.schedule.as_ref().is_some_and(|schedule| schedule.overlap == Overlap::Allow);
    if overlaps && feature::level(view) >= 4 { Overlap::RUNS_MAX as u64 } else { 1 }
}

fn most_tasks(view: &View, spec: &ServiceSpec) -> u64 {
    match spec.mode {
        ServiceMode::Replicated { replicas } => spec.autoscale.as_ref().map_or(replicas, |autoscale| autoscale.max),
        ServiceMode::ReplicatedJob { max_concurrent, total_completions } => max_concurrent.min(total_completions),
        ServiceMode::Global | ServiceMode::GlobalJob => {
            let constraints = Constraint::parse_all(&spec.task.placement.constraints).unwrap_or_default();
            view.nodes().filter(|node| constraints.iter().all(|it| it.matches(node))).count() as u64
        }
    }
}

/// Rejects `spec` as that of the service `id` if it takes its stack above the quota. O(services) where there is one.
pub fn check(view: &View, spec: &ServiceSpec, id: ServiceId) -> Result<(), Refusal> {
    let mut quotas = view.cluster().into_iter().flat_map(|cluster| &cluster.quotas);
    let Some(quota) = quotas.find(|quota| stack_of(&spec.labels) == Some(&quota.stack)) else { return Ok(()) };
    let of_one_offs = is_summed_apart(view, spec);
    let after = Usage::with(view, &quota.stack, Some((id, spec)), of_one_offs);
    let note = match most_runs(view, spec) {
        1 if of_one_offs => ", counting only its one-off tasks".to_owned(),
        1 => String::new(),
        runs => format!(", because a job that allows overlap counts as {runs} runs"),
    };
    match after.excess(quota, &Usage::with(view, &quota.stack, None, of_one_offs)) {
        Some(excess) => Err(Refusal::Forbidden(format!(
            "stack {} would exceed its quota with {excess}{note}; ask for less, or have an administrator run \"swarm stack \
             quota set\"",
            quota.stack
        ))),
        None => Ok(()),
    }
}
