//! The cluster feature level during an upgrade, and the pause of a cluster that an earlier release has stored.

use super::world::*;
use crate::model::*;
use crate::store::{Change, Txn};
use crate::{NodeId, Sensitive, ServiceId, control, feature};

#[test]
fn the_level_rises_with_the_last_node_and_until_then_requests_name_the_nodes_to_upgrade() {
    let mut world = World::new(3);
    let mut spec = replicated("web", "web:1", 1);
    spec.no_backup = vec![ServiceSpec::ALL_DATA.to_owned()];
    let create = |world: &World| control::create_service(&world.view(), spec.clone(), ServiceId(9), world.now);
    world.upgrade(2);
    world.lead();
    assert_eq!(
        create(&world).unwrap_err().to_string(),
        "\"x-backup: false\" needs cluster feature level 5, and the level is 4; upgrade or remove these nodes: host1, host3"
    );
    assert_eq!(feature::admit(&world.view(), 4), Ok(()));
    world.upgrade(1);
    world.upgrade(3);
    world.lead();
    assert_eq!(feature::level(&world.view()), feature::LEVEL);
    create(&world).unwrap();
    assert!(feature::admit(&world.view(), 4).unwrap_err().to_string().contains("upgrade swarm on this host"));
}

#[test]
fn a_raise_is_ignored_if_an_older_node_has_joined_since_it_was_decided() {
    let mut world = World::new(1);
    world.upgrade(1);
    let raise = feature::raise(&world.view()).unwrap();
    world.change(vec![Change::Create(node(2).into())]);
    world.change(vec![raise]);
    assert_eq!(feature::level(&world.view()), feature::LEVEL_MIN);
}

/// Three nodes and a service without tasks, as a release of this level has stored them.
fn stored_at(level: u32) -> World {
    let mut world = World::new(3);
    (1..=3).for_each(|id| world.set_level(id, level));
    let cluster = Cluster { feature_level: level, ..(**world.view().cluster().unwrap()).clone() };
    world.change(vec![Change::Replace(crate::store::Object::Cluster(cluster.into()))]);
    world.change(create_web(&world).changes);
    world
}

fn create_web(world: &World) -> Txn {
    let name = format!("web{}", world.view().services().count());
    let id = ServiceId(9 + world.view().services().count() as u128);
    control::create_service(&world.view(), replicated(&name, "web:1", 1), id, world.now).unwrap()
}

#[test]
fn a_cluster_of_an_earlier_release_is_paused_until_each_node_is_upgraded_or_removed() {
    for level in 1..feature::LEVEL_MIN {
        let mut world = stored_at(level);
        world.upgrade(1);
        world.lead();
        assert_eq!(world.view().tasks().count(), 0, "the leader decides nothing");
        assert_eq!(
            feature::admit_write(&world.view(), &create_web(&world)).unwrap_err().to_string(),
            "the cluster is paused, because these nodes last ran a release before 0.4.0: host2, host3; upgrade swarm on those \
             hosts, or remove the lost ones with \"swarm node rm --force\""
        );
        let upgraded = feature::advertise(NodeDescription::default());
        assert!(feature::admit_session(&world.view(), &upgraded).is_err());

        world.set_level(2, feature::LEVEL_MIN);
        let removal = control::remove_node(&world.view(), NodeId(3), true, Sensitive::new([1; 32]), world.now).unwrap();
        assert_eq!(feature::admit_write(&world.view(), &removal), Ok(()));
        world.change(removal.changes);
        world.lead();
        assert_eq!(feature::level(&world.view()), feature::LEVEL_MIN);
        assert_eq!(world.view().tasks().count(), 1);
        assert_eq!(feature::admit_write(&world.view(), &create_web(&world)), Ok(()));
        assert_eq!(feature::admit_session(&world.view(), &upgraded), Ok(()));
    }
}

#[test]
fn a_node_before_the_last_release_gets_no_session_and_cannot_join() {
    let mut world = World::new(2);
    world.set_level(2, 3);
    let view = world.view();
    let admit = |id| feature::admit_session(&view, view.node(NodeId(id)).unwrap().description.as_ref().unwrap());
    assert_eq!(admit(1), Ok(()));
    assert_eq!(
        admit(2).unwrap_err().to_string(),
        "node host2 runs a release before 0.4.0: install the leader's release on it, and reboot it"
    );
    assert!(feature::admit(&stored_at(3).view(), 3).is_err());
}

#[test]
fn a_restore_raises_the_level_although_the_lost_nodes_are_too_old() {
    for level in 1..=feature::LEVEL {
        let world = stored_at(level);
        let restored =
            crate::restore::restore(&world.view(), node(4), &[], Sensitive::new([1; 32]), world.now).unwrap();
        assert_eq!(feature::level(&restored.store.view()), level.max(feature::LEVEL_MIN));
        assert_eq!(restored.store.view().services().count(), 1);
    }
}
