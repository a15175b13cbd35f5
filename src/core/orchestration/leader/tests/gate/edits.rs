//! Edits that look harmless, and would open a route or start a database empty.

use super::*;

/// Routes are `HOST/PATH`, with `!` after those that have an allow list.
pub(super) fn routed(routes: &str) -> ServiceSpec {
    let route = |text: &str| {
        let (host, path) = text.trim_end_matches('!').split_once('/').unwrap();
        let allow = Vec::from_iter(text.ends_with('!').then(|| parse_clients("10.0.0.0/8").unwrap()));
        let open = Route { tls: RouteTls::Off, ..Route::new(host, 8080) };
        let path = if path.is_empty() { open.path.clone() } else { format!("/{path}") };
        Route { path, options: RouteOptions { allow, ..RouteOptions::default() }, ..open }
    };
    let mut spec = server("web:1");
    spec.endpoint.routes = routes.split_whitespace().map(route).collect();
    spec
}

#[test]
fn a_new_host_name_may_not_lead_around_a_guard() {
    for (before, after, count) in [
        ("a.test/ a.test/admin!", "a.test/ a.test/admin! www.test/", 1),
        ("a.test/ a.test/admin!", "b.test/ a.test/admin!", 1),
        ("a.test/ a.test/admin!", "b.test/ b.test/admin", 1),
        ("a.test/!", "b.test/", 1),
        ("a.test/!", "a.test/", 1),
        ("a.test/ a.test/admin!", "b.test/ b.test/admin!", 0),
        ("a.test/!", "a.test/! hooks.test/webhook", 0),
        ("admin.test/! a.test/", "admin.test/! a.test/ www.test/", 0),
    ] {
        let mut world = World::upgraded(1);
        Project::of([routed(before)]).deploy(&mut world);
        assert_eq!(
            Project::of([routed(after)]).codes(&mut world),
            vec![Code::GuardRemoved; count],
            "{before} to {after}"
        );
    }
}

#[test]
fn a_port_in_place_of_a_protected_route_needs_an_address() {
    let mut world = World::upgraded(1);
    Project::of([routed("a.test/!")]).deploy(&mut world);
    assert_eq!(Project::of([publishing(routed(""), 8080, "")]).codes(&mut world), [Code::GuardRemoved]);
    assert_eq!(Project::of([publishing(routed(""), 8080, "0.0.0.0")]).codes(&mut world), []);
}

#[test]
fn a_database_must_find_its_data_where_it_was() {
    let database = |image: &str, target: &str, directory: &str| {
        let mut spec = mounting(server(image), "rows", target);
        spec.task.container.env.extend((!directory.is_empty()).then(|| format!("PGDATA={directory}")));
        Project::of([spec])
    };
    let mut world = World::upgraded(1);
    database("postgres:17", PGDATA, "").deploy(&mut world);
    for (target, directory, count) in [
        ("/var/lib/postgres/data", "", 1),
        ("/var/lib/postgresql", "", 1),
        (PGDATA, "/var/lib/postgresql/data/pgdata", 1),
        (PGDATA, PGDATA, 0),
        ("/srv", "/srv", 0),
    ] {
        let codes = database("postgres:17", target, directory).codes(&mut world);
        assert_eq!(codes, vec![Code::DataLeftBehind; count], "{target} {directory}");
    }
    database("mariadb:11", "/var/lib/mysql", "").accept(&mut world);
    assert_eq!(database("mariadb:11", "/var/lib/mariadb", "").codes(&mut world), [Code::DataLeftBehind]);
}

#[test]
fn data_moves_to_a_host_path_only_if_some_node_has_something_there() {
    for source in ["uploads", "/srv/old"] {
        let mut world = World::upgraded(1);
        Project::of([mounting(server("web:1"), source, "/uploads")]).deploy(&mut world);
        let mut deployed = Project::of([mounting(server("web:1"), "/srv/new", "/uploads")]).decide(&mut world);
        for (content, count) in [(control::PathContent::EmptyDirectory, 1), (control::PathContent::Data, 0)] {
            let answers = [(crate::NodeId(1), [("/srv/new".to_owned(), content)].into())].into();
            let evidence =
                Evidence { host_paths: deployed.locate_paths(&world.view(), &answers), ..Evidence::default() };
            assert_eq!(hazard::added(&world.view(), &deployed.txns, &evidence).len(), count, "{source} {content:?}");
        }
    }
}

#[test]
fn a_volume_with_data_gets_no_driver_options() {
    let mut world = World::upgraded(1);
    let mut project = Project::of([mounting(server("web:1"), "uploads", "/uploads")]);
    project.deploy(&mut world);
    if let MountSource::Volume { driver_options, .. } = &mut project.services[0].task.container.mounts[0].source {
        driver_options
            .extend([("type", "none"), ("o", "bind"), ("device", "/disk")].map(|(a, b)| (a.into(), b.into())));
    }
    assert_eq!(project.harms(&mut world), [Harm::VolumeRedefined { volume: "uploads".to_owned() }]);
}

#[test]
fn a_database_in_a_volume_that_its_file_does_not_name_keeps_one_replica() {
    let mut world = World::upgraded(1);
    let database = mounting(server("postgres:17"), &kept_volume_name("shop_postgres", PGDATA).unwrap(), PGDATA);
    Project::of([database.clone()]).deploy(&mut world);
    assert_eq!(Project::of([replicas(database, 2)]).codes(&mut world), [Code::DataLeftBehind]);
}

#[test]
fn stack_deploy_does_not_open_a_project_s_database_unasked() {
    let mut world = World::upgraded(1);
    let project = Project::of([publishing(server("postgres:17"), 5432, "")]);
    project.deploy(&mut world);
    let stack = Project::of([ServiceSpec { compose: None, ..project.services[0].clone() }]);
    assert_eq!(stack.codes(&mut world), [Code::PortExposed]);
    stack.accept(&mut world);
    project.deploy(&mut world);
    assert_eq!(problems(&world), ["service/shop_postgres/port-exposed"]);
}

#[test]
fn the_files_of_another_environment_are_a_hazard() {
    let mut world = World::upgraded(1);
    let production = from_files("web:1", &["compose.yaml", "production.yaml"], true);
    production.deploy(&mut world);
    assert_eq!(from_files("web:2", &["compose.yaml", "dev.yaml"], true).codes(&mut world), [Code::FileMissing]);
    assert_eq!(from_files("web:2", &["compose.yaml", "/tmp/generated.yaml"], true).codes(&mut world), []);

    let mut staging = production.clone();
    staging.report.source.variable_files = vec![".env.staging".to_owned()];
    assert_eq!(staging.codes(&mut world), [], "it has the same values");
    staging.services[0].task.container.env = vec!["KEY=test".to_owned()];
    assert_eq!(staging.codes(&mut world), [Code::FileMissing]);
}

#[test]
fn a_compose_file_that_has_moved_within_its_repository_starts_no_second_stack() {
    let mut world = World::upgraded(1);
    from_repository("0a", "", "").deploy(&mut world);
    let moved = Project { name: "deploy", services: vec![server("web:1")], ..from_repository("0a", "", "deploy") };
    assert_eq!(moved.harms(&mut world), [Harm::StackLeftBehind { stack: "shop".to_owned() }]);
    assert_eq!(Project { services: vec![server("docs:1")], ..moved }.harms(&mut world), []);
}

#[test]
fn a_directory_outside_git_is_another_project_if_it_has_none_of_the_services() {
    let mut world = World::upgraded(1);
    from_repository("0a", "", "").deploy(&mut world);
    assert_eq!(Project { prune: true, ..Project::of([server("toy:1")]) }.codes(&mut world), [Code::OtherProject]);
    assert_eq!(Project::of([mounting(server("web:2"), "data", "/data")]).codes(&mut world), []);
}
