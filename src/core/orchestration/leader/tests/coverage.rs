//! Which data the backups cover without being asked, and how the rest is reported.

use super::compose::deploy;
use super::groups::mounting;
use super::world::*;
use crate::backup::{coverage, default_target, find_target, subjects};
use crate::control::Deployment;
use crate::control::backup::{create_target, remove_target, update_target};
use crate::model::*;
use crate::{ServiceId, StackId};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

fn add_target(world: &mut World, name: &str) {
    let passphrase = crate::Sensitive::new("a long passphrase".to_owned());
    let access = TargetAccess { address: format!("/{name}"), passphrase, ..TargetAccess::default() };
    world.apply(&create_target(&world.view(), BackupTarget::new(name, access), world.now).unwrap());
}

fn set_default(world: &mut World, name: &str, is_default: bool) {
    let mut target = BackupTarget::clone(find_target(&world.view(), name).unwrap());
    target.set_default(is_default);
    world.apply(&update_target(&world.view(), target, world.now).unwrap());
}

/// As `TARGET/VOLUME`, sorted.
fn covered(world: &World) -> Vec<String> {
    let view = world.view();
    let volumes = subjects(&view).into_values().filter(|subject| subject.owner.is_some());
    let mut names: Vec<_> = volumes.map(|subject| format!("{}/{}", subject.target.name, subject.volume)).collect();
    names.sort();
    names
}

fn uncovered(world: &World) -> Vec<String> {
    coverage::problems(&world.view(), world.now).into_iter().map(|problem| problem.name).collect()
}

#[test]
fn the_first_target_covers_each_volume_that_has_no_policy_and_does_not_opt_out() {
    let mut world = World::upgraded(2);
    let mut db = mounting("db", 1, &["rows", "wal", "cache", "seed:ro"]);
    db.no_backup = vec!["cache".to_owned()];
    deploy(&mut world, [db.clone(), mounting("web", 2, &["uploads"]), mounting("kv", 2, &["kv-{{.Task.Slot}}"])]);
    world.pass(MINUTE);
    assert_eq!(uncovered(&world), [""; 0], "a cluster without a target has chosen to have no backups");

    add_target(&mut world, "s3");
    add_target(&mut world, "nas");
    db.backups = vec![BackupPolicy::new("wal", "nas")];
    deploy(&mut world, [db]);
    assert_eq!(covered(&world), ["nas/wal", "s3/kv-1", "s3/kv-2", "s3/rows", "s3/uploads"]);
    assert_eq!(uncovered(&world), [""; 0]);
    assert!(remove_target(&world.view(), "s3", world.now).unwrap_err().to_string().contains("is the default"));

    set_default(&mut world, "nas", true);
    assert!(covered(&world).iter().all(|name| name.starts_with("nas/")));
    assert!(remove_target(&world.view(), "s3", world.now).is_ok());
}

#[test]
fn data_that_no_target_covers_is_a_problem_until_it_is_covered_or_opts_out() {
    let mut world = World::upgraded(1);
    add_target(&mut world, "s3");
    set_default(&mut world, "s3", false);
    let mut db = mounting("db", 1, &["rows", "/srv/media", "/srv/seed:ro"]);
    deploy(&mut world, [db.clone()]);
    world.pass(MINUTE);
    assert_eq!(uncovered(&world), ["/srv/media", "rows"]);
    let remedy = coverage::problems(&world.view(), world.now).pop().unwrap().commands.remove(0);
    assert_eq!(remedy.args, ["backup", "target", "update", "--default", "s3"]);

    set_default(&mut world, "s3", true);
    assert_eq!((covered(&world), uncovered(&world)), (vec!["s3/rows".to_owned()], vec!["/srv/media".to_owned()]));
    db.no_backup = vec![ServiceSpec::ALL_DATA.to_owned()];
    assert_eq!(coverage::newly_declined(&world.view(), &db), None);
    let backup = Attempts { succeeded: Some(world.now), ..Attempts::default() };
    world.change(vec![crate::store::Change::Create(Repository { backup, ..Repository::new("s3", "rows") }.into())]);
    assert_eq!(coverage::newly_declined(&world.view(), &db).as_deref(), Some("rows"));
    deploy(&mut world, [db]);
    assert_eq!((covered(&world), uncovered(&world)), (vec![], vec![]));
}

#[test]
fn a_preview_has_no_backups_and_no_schedules_unless_it_asks() {
    let mut world = World::upgraded(1);
    add_target(&mut world, "s3");
    world.fate("job:1", Fate::CompletesAfter(MINUTE));
    let job = |name: &str, in_previews| ServiceSpec {
        name: name.to_owned(),
        mode: ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 1 },
        schedule: Some(Schedule { cron: "0 * * * *".to_owned(), in_previews, ..Schedule::default() }),
        compose: None,
        ..mounting("job", 1, &[])
    };
    let specs = vec![mounting("db", 1, &["rows"]), job("invoices", false), job("cleanup", true)];
    let runs = |world: &World| [2, 3].map(|id| world.service(ServiceId(id)).runs.ended.len());
    for (ttl, expected_runs, expected_backups) in [(Some(600 * MINUTE), [0, 2], 0), (None, [2, 4], 1)] {
        let mut deployment = Deployment::begin(&world.view(), "shop", None, world.now).unwrap();
        let mut ids = 1..;
        deployment.expire_after(ttl).unwrap();
        deployment.services(specs.clone(), &mut || ids.next().unwrap()).unwrap();
        deployment.finish("", StackId(1)).unwrap().txns.iter().for_each(|txn| world.apply(txn));
        world.pass(120 * MINUTE);
        assert_eq!((runs(&world), covered(&world).len()), (expected_runs, expected_backups), "{ttl:?}");
        assert_eq!(crate::schedule::next_run(&world.service(ServiceId(2)), world.now).is_some(), ttl.is_none());
        assert!(default_target(&world.view()).is_some() && uncovered(&world).is_empty());
    }
}
