//! What gives a container more than a container has: the host, or what is another's.
//!
//! Every field of a specification is named here, so that a new one does not compile before somebody has said whether
//! the bearer of a stack's token may set it: to be sure, let it be refused.

use super::{Denied, Scope};
use crate::logging::{Kind, same_destination};
use crate::model::*;
use crate::store::View;
use std::collections::BTreeSet;

/// Refuses what reaches beyond the stack. What runs `before` may go on as it is: scaled, restarted, or with other labels.
pub(super) fn check(view: &View, scope: &Scope, task: &TaskSpec, before: Option<&TaskSpec>) -> Result<(), Denied> {
    let unchanged = |before: &TaskSpec| {
        TaskSpec { force_update: before.force_update, restart: before.restart.clone(), ..task.clone() } == *before
    };
    if before.is_some_and(unchanged) {
        return Ok(());
    }
    let TaskSpec {
        container,
        resources: _,
        restart: _,
        placement,
        networks,
        log_driver,
        force_update: _,
        at_most_one: _,
        standby: _,
        autonomous: _,
        // Of its own stack or of none: see `dependency::network`.
        network_of,
        // Made from a service that the caller can see.
        one_off: _,
    } = task;
    let on_a_host =
        |target: &&NetworkTarget| view.network(target.target).is_some_and(|network| network.spec.driver.is_exposed());
    if networks.iter().any(|target| on_a_host(&target)) {
        return refuse(scope, "the host network");
    }
    // It would take the place of other stacks' tasks.
    if placement.priority > 0 {
        return refuse(scope, "a positive priority");
    }
    log_driver.iter().try_for_each(|driver| check_log_driver(view, scope, driver))?;
    if !placement.scheduler.is_empty() {
        let what = format!("the scheduler {}", placement.scheduler);
        require_use(view, scope, &what, |given| given.placement.scheduler == placement.scheduler)?;
    }
    // Through its processes, a sidecar would get what only an administrator could give that service.
    let joined = view.service_by_name(network_of).filter(|_| container.host.shares_pid || container.host.shares_ipc);
    joined.map_or(Ok(()), |other| check_container(view, scope, &other.spec.task.container))?;
    check_container(view, scope, container)
}

/// Allows what a service of the scope already has, since only an administrator can have given it that.
fn require_use(view: &View, scope: &Scope, what: &str, has: impl Fn(&TaskSpec) -> bool) -> Result<(), Denied> {
    if view.services().any(|service| scope.has(super::stack_of_service(service)) && has(&service.spec.task)) {
        return Ok(());
    }
    Err(Denied(format!(
        "{what} is not allowed for a token scoped to {}: ask an administrator to deploy one of the stack's services with it",
        scope.stacks_in_words()
    )))
}

/// The daemon connects to a collector from the host, as root. The allow list is what the scope's services already use,
/// which only an administrator can extend.
fn check_log_driver(view: &View, scope: &Scope, driver: &LogDriver) -> Result<(), Denied> {
    let Some(kind) = Kind::of(driver) else { return Ok(()) };
    let of_scope = view.services().filter(|service| scope.has(super::stack_of_service(service)));
    let mut in_use = of_scope.filter_map(|service| service.spec.task.log_driver.as_ref());
    if in_use.any(|allowed| same_destination(allowed, driver)) {
        return Ok(());
    }
    let (name, stacks) = (kind.name(), scope.stacks_in_words());
    Err(Denied(format!(
        "the log driver {name} with these options is not allowed for a token scoped to {stacks}: ask an administrator \
         to deploy one of the stack's services with them, or leave out the driver to use the node's default"
    )))
}

fn refuse(scope: &Scope, what: &str) -> Result<(), Denied> {
    let stacks = scope.stacks_in_words();
    Err(Denied(format!("{what} is not allowed for a token scoped to {stacks}: ask an administrator")))
}

fn check_container(view: &View, scope: &Scope, container: &ContainerSpec) -> Result<(), Denied> {
    let ContainerSpec {
        image: _,
        labels: _,
        command: _,
        args: _,
        hostname: _,
        domainname: _,
        env: _,
        dir: _,
        user: _,
        groups: _,
        tty: _,
        open_stdin: _,
        read_only: _,
        mounts,
        stop_signal: _,
        stop_grace_period: _,
        health_check: _,
        hosts: _,
        dns: _,
        // Whose they are was looked at before.
        secrets: _,
        configs: _,
        init: _,
        // The runtime takes those alone that a namespace of the container's own has.
        sysctls: _,
        cap_add,
        cap_drop: _,
        ulimits: _,
        oom_score_adj,
        no_new_privileges: _,
        seccomp,
        seccomp_profile,
        apparmor_profile,
        privileged,
        shm_size_bytes: _,
        host,
        post_start,
        pre_stop,
        // Of the images that a node has every stack may run every one: so it is in Docker too.
        pull_policy: _,
        readiness: _,
        endpoints: _,
        liveness: _,
        // Their images were checked before.
        files: _,
        // See `check_kept_volumes`.
        keep_data: _,
        // Only of the secrets that it mounts.
        secret_env: _,
        pull_auth: _,
        runtime,
        pre_start,
    } = container;
    if !matches!(runtime.as_str(), "" | "swarm") {
        require_use(view, scope, &format!("the runtime {runtime}"), |given| given.container.runtime == *runtime)?;
    }
    // Unlike a service's own image, it is not marked as the token's choice.
    for image in container.init_images().filter(|image| crate::image::pinned(view, image).is_none()) {
        let has_it = |given: &TaskSpec| given.container.init_images().any(|other| other == image);
        require_use(view, scope, &format!("the init container image {image}"), has_it)?;
    }
    let inits = pre_start.iter().map(|init| &init.process);
    if *privileged || post_start.iter().chain(pre_stop).chain(inits).any(|hook| hook.privileged) {
        return refuse(scope, "a privileged container or command");
    }
    if *seccomp != Seccomp::Default || !seccomp_profile.is_empty() {
        return refuse(scope, "a container without the default seccomp profile");
    }
    if !apparmor_profile.is_empty() {
        return refuse(scope, "a container without the default AppArmor profile");
    }
    if !is_apart(host) {
        return refuse(scope, "a host device or host namespace");
    }
    if !cap_add.is_empty() {
        return refuse(scope, &format!("the capability {}", cap_add.join(", ")));
    }
    // Others would be killed in its place when memory runs out.
    if *oom_score_adj < 0 {
        return refuse(scope, "a negative OOM score adjustment");
    }
    mounts.iter().try_for_each(|mount| check_mount(view, scope, &mount.source))
}

/// Whether a container has nothing of its host.
fn is_apart(host: &HostAccess) -> bool {
    let HostAccess {
        devices,
        device_rules,
        pid,
        ipc,
        uts,
        cgroup,
        unmasked,
        writable_cgroups,
        userns: _,
        shares_pid: _,
        shares_ipc: _,
    } = host;
    let has_devices = !(devices.is_empty() && device_rules.is_empty());
    let of_host = [Some(*pid), Some(*uts), *cgroup].contains(&Some(Namespace::Host)) || *ipc == IpcMode::Host;
    !(has_devices || of_host || *unmasked || *writable_cgroups)
}

fn check_mount(view: &View, scope: &Scope, source: &MountSource) -> Result<(), Denied> {
    match source {
        MountSource::Bind { path, propagation: _, create: _ } => refuse(scope, &format!("a bind mount of {path}")),
        MountSource::Volume { name, driver, .. } if is_plugin_driver(driver) => {
            let has_it = |given: &TaskSpec| given.container.mounts.iter().any(|mount| mount.source == *source);
            require_use(view, scope, &format!("volume {name} of the driver {driver}"), has_it)
        }
        // With options the local driver mounts whatever they name, folders of the host among it.
        MountSource::Volume { driver_options, .. } if !driver_options.is_empty() => {
            refuse(scope, "a volume with driver options")
        }
        MountSource::Volume { name, driver: _, driver_options: _, labels: _, no_copy: _, subpath: _ } => {
            match name.is_empty() || is_own_volume(view, scope, name) || is_given(view, scope, source) {
                true => Ok(()),
                false => Err(Denied(format!(
                    "{}: give the volume another name, or ask an administrator to deploy the stack with it once",
                    scope.outside(&format!("volume {name}"))
                ))),
            }
        }
        MountSource::Tmpfs { size_bytes: _, mode: _, options: _ } => Ok(()),
    }
}

/// Kept volumes are named after their service, so that name must not lead to another stack's data.
pub(super) fn check_kept_volumes(view: &View, scope: &Scope, spec: &ServiceSpec) -> Result<(), Denied> {
    match !spec.task.container.keep_data || is_own_volume(view, scope, &format!("{}.{{{{", spec.name)) {
        true => Ok(()),
        false => Err(scope.outside(&format!("a volume named after service {}", spec.name))),
    }
}

/// Whether some service of the scope has the same volume already.
fn is_given(view: &View, scope: &Scope, source: &MountSource) -> bool {
    let of_scope = view.services().filter(|service| scope.has(super::stack_of_service(service)));
    of_scope.into_iter().any(|service| service.spec.task.container.mounts.iter().any(|mount| mount.source == *source))
}

/// For data without a recorded owner, as after an import or from release 0.2.0. `shop_data` can only be of the stack
/// `shop`, but `shop_eu_data` may have been left by `shop_eu`.
fn is_named_only_for(view: &View, scope: &Scope, name: &str) -> bool {
    let Some(own) = own_prefix(scope, name) else { return false };
    let mut longer = name.match_indices('_').map(|(at, _)| &name[..at]).filter(|stack| stack.len() > own.len());
    let tokens = || view.cluster().into_iter().flat_map(|cluster| &cluster.access_tokens);
    longer.all(|stack| match view.volume_by_name(name).map(|record| record.owner.as_str()) {
        // An administrator has imported it under this name.
        Some("") => !tokens().any(|token| !token.scope.stacks.is_empty() && Scope::of(&token.scope).has(Some(stack))),
        Some(service) => has_prefix(service, own) && !has_prefix(service, stack),
        None => false,
    })
}

/// A volume that exists belongs to its recorded owner. A new one needs a name that no other stack would choose.
pub fn is_own_volume(view: &View, scope: &Scope, name: &str) -> bool {
    // Each task fills in the rest by itself: what it will be is not known here.
    let (known, is_whole) = name.split_once("{{").map_or((name, true), |(known, _)| (known, false));
    let could_be = |other: &String| if is_whole { other == known } else { other.starts_with(known) };
    let copies =
        view.disks().flat_map(|disk| disk.copies.range(known.to_owned()..).take_while(|(name, _)| could_be(name)));
    let is_foreign = |(name, copy): (&String, &HeldCopy)| match view.volume_owner(name) {
        Some(owner) => !scope.has(Some(owner)),
        None => copy.content == CopyContent::Data && !is_named_only_for(view, scope, name),
    };
    if copies.into_iter().any(is_foreign) {
        return false;
    }
    match view.volume_owner(name).filter(|_| is_whole) {
        Some(owner) => scope.has(Some(owner)),
        None => own_prefix(scope, known).is_some() && claimed_by(view, scope, known, is_whole).is_none(),
    }
}

fn has_prefix(name: &str, stack: &str) -> bool {
    name.strip_prefix(stack).is_some_and(|rest| rest.starts_with('_'))
}

/// The longest name of a stack of the scope that `name` begins with.
fn own_prefix<'a>(scope: &Scope, name: &'a str) -> Option<&'a str> {
    scope.stacks()?;
    name.rmatch_indices('_').map(|(at, _)| &name[..at]).find(|stack| scope.has(Some(stack)))
}

/// The stack outside the scope whose deploy could need this name, or a name that begins so unless `is_whole`.
pub(super) fn claimed_by<'a>(view: &'a View, scope: &Scope, name: &str, is_whole: bool) -> Option<&'a str> {
    let own = own_prefix(scope, name).map_or(0, str::len);
    let could_be = |stack: &str| has_prefix(name, stack) || (!is_whole && format!("{stack}_").starts_with(name));
    stacks(view).into_iter().find(|other| other.len() > own && !scope.has(Some(other)) && could_be(other))
}

/// All stacks there are.
fn stacks(view: &View) -> BTreeSet<&str> {
    let services = view.services().map(|service| &service.spec.labels);
    let networks = view.networks().map(|network| &network.spec.labels);
    let secrets = view.secrets().map(|secret| &secret.spec.labels);
    let configs = view.configs().map(|config| &config.spec.labels);
    services.chain(networks).chain(secrets).chain(configs).filter_map(stack_of).collect()
}
