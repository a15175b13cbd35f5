//! The cluster feature level during an upgrade.

use super::world::*;
use crate::model::*;
use crate::store::Change;
use crate::{ServiceId, control, feature};

#[test]
fn the_level_rises_with_the_last_node_and_until_then_requests_name_the_nodes_to_upgrade() {
    let mut world = World::new(3);
    let mut spec = replicated("web", "web:1", 1);
    spec.task.placement.replace_after = Some(ReplaceAfter::Never);
    let create = |world: &World| control::create_service(&world.view(), spec.clone(), ServiceId(9), world.now);
    world.upgrade(2);
    world.lead();
    assert_eq!(
        create(&world).unwrap_err().to_string(),
        "Swarm.ReplaceAfter needs cluster feature level 2, and the level is 1; upgrade or remove these nodes: host1, host3"
    );
    assert_eq!(feature::admit(&world.view(), 0), Ok(()));
    world.upgrade(1);
    world.upgrade(3);
    world.lead();
    assert_eq!(feature::level(&world.view()), feature::LEVEL);
    create(&world).unwrap();
    assert!(feature::admit(&world.view(), 0).unwrap_err().to_string().contains("upgrade swarm on this host"));
}

#[test]
fn a_cluster_of_three_releases_has_the_level_of_its_oldest_node() {
    let mut world = World::new(3);
    world.upgrade(1);
    world.edit_node(2, |node| {
        node.description.as_mut().unwrap().engine_labels.insert(feature::LABEL.into(), "2".into());
    });
    assert!(feature::require(&world.view(), "it").unwrap_err().to_string().ends_with("these nodes: host3"));
    world.upgrade(3);
    world.lead();
    assert_eq!((feature::level(&world.view()), feature::raise(&world.view())), (2, None));
}

#[test]
fn security_profiles_are_not_stored_while_an_older_manager_could_drop_them() {
    let world = World::new(1);
    for (seccomp, apparmor) in [(r#"{"defaultAction": "SCMP_ACT_LOG"}"#, ""), ("", "web")] {
        let mut spec = replicated("web", "web:1", 1);
        (spec.task.container.seccomp_profile, spec.task.container.apparmor_profile) = (seccomp.into(), apparmor.into());
        let error = control::create_service(&world.view(), spec, ServiceId(9), world.now).unwrap_err().to_string();
        assert!(error.contains("needs cluster feature level 2"), "{error}");
    }
}

#[test]
fn logs_are_not_shipped_while_a_node_could_not_do_it() {
    let mut world = World::new(1);
    let mut spec = replicated("web", "web:1", 1);
    spec.task.log_driver = Some(LogDriver { name: "journald".to_owned(), ..LogDriver::default() });
    let create = |world: &World| control::create_service(&world.view(), spec.clone(), ServiceId(9), world.now);
    assert!(
        create(&world).unwrap_err().to_string().starts_with("the log driver journald needs cluster feature level 2")
    );
    world.upgrade(1);
    world.lead();
    create(&world).unwrap();
}

#[test]
fn a_raise_is_ignored_if_an_older_node_has_joined_since_it_was_decided() {
    let mut world = World::new(1);
    world.upgrade(1);
    let raise = feature::raise(&world.view()).unwrap();
    world.change(vec![Change::Create(node(2).into())]);
    world.change(vec![raise]);
    assert_eq!(feature::level(&world.view()), 1);
}

#[test]
fn a_user_namespace_is_not_stored_while_an_older_node_would_drop_it() {
    let world = World::new(1);
    let mut spec = replicated("web", "web:1", 1);
    spec.task.container.host.userns = UsernsMode::Auto;
    let error = control::create_service(&world.view(), spec, ServiceId(9), world.now).unwrap_err().to_string();
    assert!(error.starts_with("userns_mode auto needs cluster feature level 2"), "{error}");
}
