//! A database's password is in its data, and a deploy changes only its settings.

use super::*;

fn database(image: &str, directory: &str, variables: &[&str]) -> ServiceSpec {
    let mut spec = mounting(ServiceSpec { name: "db".to_owned(), ..server(image) }, "data", directory);
    spec.task.container.env = variables.iter().map(|variable| (*variable).to_owned()).collect();
    spec
}

fn with_secret(value: &'static str) -> Project {
    let spec = database("postgres:17", PGDATA, &["POSTGRES_PASSWORD_FILE=/run/secrets/key"]);
    Project { secret: Some(value), ..Project::of([spec]) }
}

#[test]
fn another_password_is_a_hazard_wherever_it_comes_from() {
    let plain = |variable| Project::of([database("postgres:17", PGDATA, &[variable])]);
    let as_variable = |value| {
        let mut project = Project { secret: Some(value), ..plain("OTHER=1") };
        project.services[0].task.container.secret_env.insert("POSTGRES_PASSWORD".to_owned(), "key".to_owned());
        project
    };
    let mut world = World::upgraded(1);
    with_secret("first\n").deploy(&mut world);
    for same in [with_secret("first"), plain("POSTGRES_PASSWORD=first"), as_variable("first"), plain("OTHER=1")] {
        assert_eq!(same.harms(&mut world), []);
    }
    for other in [with_secret("second\n"), plain("POSTGRES_PASSWORD=second"), as_variable("second")] {
        assert_eq!(other.harms(&mut world), [Harm::DatabasePassword { variable: "POSTGRES_PASSWORD" }]);
    }

    with_secret("second").accept(&mut world);
    let rollback = roll_back(&world, RollbackGuards::Keep).txns;
    let codes = |is_undo| {
        let hazards = hazard::added(&world.view(), &rollback, &Evidence { is_undo, ..Evidence::default() });
        hazards.iter().map(hazard::Hazard::code).collect::<Vec<_>>()
    };
    assert_eq!(codes(false), [Code::SecretReverted, Code::DatabasePassword]);
    assert_eq!(codes(true), [Code::SecretReverted]);
}

#[test]
fn each_account_of_mysql_counts_under_either_name() {
    let project = |variables| Project::of([database("mariadb:11", "/var/lib/mysql", variables)]);
    let mut world = World::upgraded(1);
    project(&["MYSQL_PASSWORD=user", "MYSQL_ROOT_PASSWORD=root"]).deploy(&mut world);
    assert_eq!(project(&["MARIADB_PASSWORD=user", "MARIADB_ROOT_PASSWORD=root"]).harms(&mut world), []);
    let harms = project(&["MYSQL_PASSWORD=user", "MARIADB_ROOT_PASSWORD=other"]).harms(&mut world);
    assert_eq!(harms, [Harm::DatabasePassword { variable: "MARIADB_ROOT_PASSWORD" }]);
}

#[test]
fn a_database_without_data_or_a_password_may_get_any() {
    let throwaway = |variable| {
        let mut spec = database("postgres:17", PGDATA, &[variable]);
        spec.task.container.mounts.clear();
        Project::of([spec])
    };
    let mut world = World::upgraded(1);
    throwaway("POSTGRES_PASSWORD=first").deploy(&mut world);
    assert_eq!(throwaway("POSTGRES_PASSWORD=second").harms(&mut world), []);

    let mut world = World::upgraded(1);
    Project::of([database("postgres:17", PGDATA, &["POSTGRES_PASSWORD="])]).deploy(&mut world);
    assert_eq!(with_secret("first").harms(&mut world), []);
}

#[test]
fn an_undo_may_mount_a_database_where_its_earlier_version_had_it() {
    let mut world = World::upgraded(1);
    Project::of([database("postgres:17", PGDATA, &[])]).deploy(&mut world);
    Project::of([database("postgres:18", "/var/lib/postgresql", &[])]).accept(&mut world);
    let rollback = roll_back(&world, RollbackGuards::Keep).txns;
    let hazards = |is_undo| hazard::added(&world.view(), &rollback, &Evidence { is_undo, ..Evidence::default() });
    assert_eq!(hazards(false)[0].code(), Code::DataLeftBehind);
    assert_eq!(hazards(true), []);
}

#[test]
fn a_deploy_during_a_rollback_takes_its_secret_at_once() {
    let with = |value| Project { secret: Some(value), ..Project::of([server("web:1")]) };
    let mut world = World::upgraded(1);
    with("first").deploy(&mut world);
    with("second").deploy(&mut world);
    roll_back(&world, RollbackGuards::Keep).txns.iter().for_each(|txn| world.apply(txn));
    assert!(running(&world, "shop_web").is_rolling_back());

    with("third").accept(&mut world);
    let view = world.view();
    let newest = &view.stack_by_name("shop").unwrap().revisions[0];
    assert_eq!(newest.service("shop_web"), Some(&running(&world, "shop_web").spec));
}
