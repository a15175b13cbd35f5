//! `down` followed by `up` gets nothing past the gate, and is not refused by itself.

use super::super::project::report;
use super::edits::routed;
use super::*;

fn take_down(world: &mut World) {
    let [services, _] = control::stack_parts(&world.view(), "shop");
    world.apply(&control::remove_stack_parts(&world.view(), &services, world.now).0);
    world.pass(MINUTE);
    assert!(world.view().stack_by_name("shop").is_none());
}

#[test]
fn a_guard_outlives_its_service_until_its_removal_is_accepted() {
    let mut world = World::upgraded(1);
    let protected = Project::of([routed("a.test/ a.test/admin!")]);
    protected.deploy(&mut world);
    take_down(&mut world);
    assert_eq!(protected.codes(&mut world), []);
    let mut open = Project::of([routed("a.test/")]);
    assert_eq!(open.codes(&mut world), [Code::GuardRemoved]);
    open.services[0].name = "renamed".to_owned();
    assert_eq!(open.codes(&mut world), [Code::GuardRemoved]);
    open.accept(&mut world);
    take_down(&mut world);
    open.deploy(&mut world);
}

#[test]
fn the_source_of_a_project_outlives_its_stack() {
    let mut world = World::upgraded(1);
    let mut project = from_repository("0a", "", "");
    project.report.source.variables = vec!["KEY".to_owned()];
    project.deploy(&mut world);
    report(&mut world, 1, "data", CopyContent::Data);
    take_down(&mut world);
    assert_eq!(project.codes(&mut world), []);
    assert_eq!(from_repository("1b", "", "").codes(&mut world), [Code::OtherProject]);
    project.report.unset_variables = std::mem::take(&mut project.report.source.variables);
    assert_eq!(project.codes(&mut world), [Code::VariableMissing]);
}

#[test]
fn a_project_returns_to_its_data_beside_its_staging() {
    let mut world = World::upgraded(1);
    let production = from_repository("0a", "", "");
    production.deploy(&mut world);
    report(&mut world, 1, "data", CopyContent::Data);
    let mut staging = Project { name: "staging", ..production.clone() };
    staging.report.is_stack_named = true;
    Project { services: vec![mounting(server("web:1"), "staging_data", "/data")], ..staging.clone() }
        .deploy(&mut world);
    take_down(&mut world);
    assert_eq!(production.codes(&mut world), []);
    assert!(staging.codes(&mut world).contains(&Code::DataShared), "the volume is still production's");
}

#[test]
fn the_records_of_removed_projects_are_bounded() {
    let mut world = World::upgraded(1);
    for number in 0..60 {
        let mut spec = ServiceSpec { name: format!("web{number}"), ..routed("a.test/!") };
        spec.labels.insert(LABEL_NAMESPACE.to_owned(), format!("stack{number}"));
        let id = world.create(spec);
        world.remove(id);
        world.pass(MINUTE);
    }
    let view = world.view();
    assert!(view.removed_project("stack9").is_none() && view.removed_project("stack10").is_some());
}

#[test]
fn a_database_must_find_its_data_where_it_was_before_it_was_taken_down() {
    let database = |source: &str, target: &str| {
        let mut spec = mounting(server("postgres:17"), source, target);
        spec.task.container.env = vec!["POSTGRES_PASSWORD=sesame".to_owned()];
        Project::of([spec])
    };
    let mut world = World::upgraded(1);
    database("rows", PGDATA).deploy(&mut world);
    report(&mut world, 1, "rows", CopyContent::Data);
    take_down(&mut world);
    assert_eq!(database("rows", PGDATA).codes(&mut world), []);
    assert_eq!(database("rows", "/var/lib/postgres/data").codes(&mut world), [Code::DataLeftBehind]);
    assert_eq!(database("renamed", PGDATA).codes(&mut world), [Code::DataLeftBehind]);
    assert!(!format!("{:?}", world.view().removed_project("shop")).contains("sesame"));
}
