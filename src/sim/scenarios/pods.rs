//! Pods and external schedulers. Hosts 0, 1 and 2 have two, four and six CPUs.

use super::Scenario;
use crate::binding::SCHEDULER;
use crate::script::*;
use swarm_core::control;
use swarm_core::model::*;
use swarm_core::store::View;

fn reserving(name: &str, replicas: u64, cpus: i64) -> ServiceSpec {
    let mut spec = ServiceSpec { name: name.to_owned(), ..web(ServiceMode::Replicated { replicas }, "runs:1") };
    spec.task.resources.reservations.nano_cpus = cpus * 1_000_000_000;
    spec
}

fn all(view: &View, service: &str, holds: impl Fn(&Task) -> bool) -> bool {
    let mut tasks = view.tasks().filter(|task| task.service_name == service && task.is_wanted()).peekable();
    tasks.peek().is_some() && tasks.all(|task| holds(task))
}

pub const ROOM_FOR_SIDECARS: Scenario = Scenario {
    name: "a-pod-keeps-room-for-its-sidecar",
    story: "The first task of a pod reserves room for its sidecar too, so the pod goes to a node where both fit.",
    managers: 3,
    workers: 0,
    script: || {
        let mut sidecar = reserving("sidecar", 1, 4);
        sidecar.task.network_of = "app".to_owned();
        let mut app = reserving("app", 1, 1);
        app.task.container.image = "warms:1".to_owned();
        vec![
            until("all nodes are ready", |view| view.nodes().all(|node| node.status.state == NodeState::Ready)),
            create(sidecar),
            create(app),
            until("it has the largest node", |view| all(view, "app", |task| task.node == host(2)(view))),
            create(reserving("rival", 1, 5)),
            until("the sidecar runs", |view| all(view, "sidecar", Task::is_up)),
            until("the rival waits", |view| all(view, "rival", |task| task.status.err.contains("lack CPUs"))),
        ]
    },
};

/// Proposes these hosts for the four tasks.
fn bind(hosts: [usize; 4]) -> Step {
    wish(format!("bind to {hosts:?}"), move |asked| {
        let nodes = hosts.into_iter().filter_map(|number| host(number)(asked.view));
        let bindings = asked.view.tasks().map(|task| task.id).zip(nodes).collect();
        control::propose_bindings(asked.view, SCHEDULER, &bindings, hosts[0] as u64, asked.now)
    })
}

pub const GROUP_OUTLASTS_LEADER: Scenario = Scenario {
    name: "a-group-is-bound-whole-by-the-next-leader",
    story: "A group of which one task does not fit is refused whole. The next is stored just before the leader is lost, \
            and is placed by its successor.",
    managers: 3,
    workers: 2,
    script: || {
        let mut gang = reserving("gang", 4, 1);
        SCHEDULER.clone_into(&mut gang.task.placement.scheduler);
        vec![
            create(gang),
            until("they wait", |view| all(view, "gang", |task| task.status.err.contains(SCHEDULER))),
            bind([3, 3, 3, 4]),
            until("none is placed", |view| all(view, "gang", |task| task.status.err.contains("was refused"))),
            delay_next_decision(5),
            bind([4, 4, 3, 3]),
            lose_leader(),
            until("all run", |view| all(view, "gang", Task::is_up)),
            give_back(),
        ]
    },
};

fn in_project(name: &str, replicas: u64) -> ServiceSpec {
    let mut spec = reserving(name, replicas, 0);
    spec.compose = Some(ComposeService { name: name.to_owned(), ..ComposeService::default() }.into());
    spec.task.container.keep_data = true;
    spec
}

pub const POD_IS_UPDATED_WHOLE: Scenario = Scenario {
    name: "a-pod-is-updated-whole-by-the-next-leader",
    story: "A pod starts first when its sidecar changes. The leader is lost halfway, and its successor finishes the update.",
    managers: 3,
    workers: 1,
    script: || {
        let (mut app, mut sidecar) = (in_project("app", 3), in_project("sidecar", 1));
        app.update = Some(UpdateConfig { order: UpdateOrder::StartFirst, ..UpdateConfig::default() });
        "app".clone_into(&mut sidecar.task.network_of);
        vec![
            create(sidecar),
            create(app),
            until("the pods are up", |view| all(view, "app", Task::is_up)),
            update_selected(
                "a new sidecar image",
                |view| view.service_by_name("sidecar").map(AsRef::as_ref),
                |spec| "runs:2".clone_into(&mut spec.task.container.image),
            ),
            until("a new pod starts", |view| view.tasks().any(|task| task.origin == TaskOrigin::Move)),
            lose_leader(),
            until("all are new", |view| {
                all(view, "app", Task::is_up) && all(view, "sidecar", |task| task.spec_version == 2)
            }),
            give_back(),
        ]
    },
};

pub const GROUP_WAITS_FOR_ITS_HOST: Scenario = Scenario {
    name: "a-project-waits-for-the-host-of-its-directory",
    story: "A writer and two readers of one host directory share a node, and wait for it while it is down.",
    managers: 3,
    workers: 1,
    script: || {
        let [writer, reader] = [("writer", 1), ("reader", 2)].map(|(name, replicas)| {
            let mut spec = in_project(name, replicas);
            spec.task.container.mounts.push(crate::volumes::host_directory(replicas > 1));
            spec
        });
        let home = |view: &View| view.service_by_name("writer")?.host_node;
        let is_together = move |view: &View| {
            ["writer", "reader"].iter().all(|name| all(view, name, |task| task.is_up() && task.node == home(view)))
        };
        vec![
            create(writer),
            create(reader),
            until("they run together", is_together),
            lose("their host", home),
            until("the readers wait", |view| all(view, "reader", |task| task.status.err.contains("host directory"))),
            give_back(),
            until("they run together again", is_together),
        ]
    },
};
