use super::world::*;
use crate::model::*;
use crate::{NodeId, control};

fn on_plugin() -> Mount {
    let (driver_options, labels, subpath) = Default::default();
    let source = MountSource::Volume {
        name: "files".into(),
        driver: "s3".into(),
        driver_options,
        labels,
        no_copy: false,
        subpath,
    };
    Mount { target: "/files".into(), source, read_only: false }
}

fn offer(world: &mut World, node: u128) {
    world.edit_node(node, |node| {
        Offer::VolumeDriver.set(node.description.as_mut().expect("a description"), &["s3".into()]);
    });
}

#[test]
fn a_task_goes_where_its_driver_is_and_a_drain_stops_the_plugin_after_it() {
    let mut world = World::upgraded(2);
    let mut plugin = global("plugin", "plugin:1");
    let source = MountSource::Bind { path: PLUGIN_DIRECTORY.into(), propagation: String::new(), create: false };
    plugin.task.container.mounts.push(Mount { target: PLUGIN_DIRECTORY.into(), source, read_only: false });
    let mut app = replicated("app", "app:1", 1);
    app.task.container.mounts.push(on_plugin());
    let (plugin, app) = (world.create(plugin), world.create(app));
    world.settle();
    assert!(world.tasks(app)[0].status.err.contains("2 lack the volume driver s3"));
    offer(&mut world, 2);
    world.settle();
    assert_eq!(world.only(app).node, Some(NodeId(2)));

    offer(&mut world, 1);
    world.edit_node(2, |node| node.spec.availability = Availability::Drain);
    world.lead();
    assert_eq!(world.tasks(plugin).iter().filter(|task| task.is_wanted()).count(), 2);
    world.settle();
    assert_eq!((world.only(app).node, world.only(plugin).node), (Some(NodeId(1)), Some(NodeId(1))));
}

#[test]
fn an_update_without_a_change_leaves_what_a_rollback_returns_to() {
    let mut world = World::upgraded(1);
    let id = world.create(replicated("web", "web:1", 1));
    world.update(id, |spec| spec.task.container.image = "web:2".into());
    world.settle();
    assert_eq!(world.service(id).repeated_revision, None);
    world.update(id, |_| ());
    assert_eq!(world.service(id).repeated_revision, Some(world.service(id).revision));
    world.rollback(id);
    let service = world.service(id);
    assert_eq!(service.spec.task.container.image, "web:1");
    assert_ne!(service.repeated_revision, Some(service.revision));
}

#[test]
fn a_scheduler_s_token_writes_only_proposals_for_its_own_tasks() {
    let mut world = World::upgraded(1);
    let mut spec = replicated("job", "job:1", 1);
    spec.task.placement.scheduler = "gang".into();
    let id = world.create(spec);
    world.settle();
    let (view, bindings) = (world.view(), [(world.tasks(id)[0].id, NodeId(1))].into());
    let allows = |name: &str, txn| {
        let token = AccessScope { read_only: true, stacks: Vec::new(), scheduler: name.to_owned() };
        crate::access::check(&view, &crate::access::Scope::of(&token), txn).is_ok()
    };
    let proposal = control::propose_bindings(&view, "gang", &bindings, 7, world.now).expect("it waits");
    let removal = control::remove_service(&view, id, world.now).expect("it exists");
    assert!(
        allows("gang", &proposal) && !allows("other", &proposal) && !allows("", &proposal) && !allows("gang", &removal)
    );
    assert!(control::propose_bindings(&view, "other", &bindings, 7, world.now).is_err());
    world.apply(&proposal);
    assert_eq!(control::binding_verdict(&world.view(), &bindings, 7), None);
    world.settle();
    assert_eq!(control::binding_verdict(&world.view(), &bindings, 7), Some(Ok(())));
}

#[test]
fn a_plugin_s_volume_keeps_its_options_and_a_lost_plugin_is_a_problem() {
    let mut world = World::upgraded(1);
    offer(&mut world, 1);
    let with_remote = |name: &str, remote: &str| {
        let (mut spec, mut mount) = (replicated(name, "app:1", 1), on_plugin());
        let MountSource::Volume { driver_options, .. } = &mut mount.source else { panic!("a volume") };
        driver_options.insert("remote".into(), remote.into());
        spec.task.container.mounts.push(mount);
        spec
    };
    world.create(with_remote("app", "one"));
    world.settle();
    let view = world.view();
    let create = |remote| control::create_service(&view, with_remote("other", remote), crate::ServiceId(7), world.now);
    assert!(create("one").is_ok() && create("two").unwrap_err().to_string().contains("service app has volume files"));
    assert_eq!(
        (crate::volume::plugin_user(&view, "files"), crate::volume::plugin_user(&view, "x")),
        (Some("app"), None)
    );

    let is_reported = |world: &World| {
        let found = crate::health::find(&world.view(), true, &Default::default(), world.now);
        found.problems.iter().any(|problem| problem.message.contains("plugin s3 does not answer"))
    };
    assert!(!is_reported(&world));
    world.edit_node(1, |node| {
        Offer::VolumeDriver.set(node.description.as_mut().expect("a description"), &[]);
    });
    assert!(is_reported(&world));
}

#[test]
fn a_pod_goes_where_its_sidecar_s_runtime_is() {
    let mut world = World::upgraded(3);
    world.edit_node(3, |node| {
        Offer::Runtime.set(node.description.as_mut().expect("a description"), &["runsc".into()]);
    });
    let mut sidecar = replicated("sidecar", "sidecar:1", 2);
    (sidecar.task.network_of, sidecar.task.container.runtime) = ("app".into(), "runsc".into());
    world.create(sidecar);
    let app = world.create(replicated("app", "app:1", 2));
    world.settle();
    let tasks = world.tasks(app);
    assert!(
        tasks.len() == 2
            && tasks.iter().all(|task| task.node == Some(NodeId(3)) && task.spec.container.runtime.is_empty())
    );
}
