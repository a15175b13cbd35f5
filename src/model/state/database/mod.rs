//! Recognises a database server and its data directory in a container's spec.
//!
//! This is the only place that knows the images, paths and programs of database engines. An image that is built on top
//! of an official one has another name, so the usual data directory alone is enough.

pub mod log;
mod recipe;
mod version;

pub use recipe::{Action, DumpMarks, EXPORTED, LogAction, Recipe, STOP_GRACE, UNVERIFIABLE, is_ready};
pub use version::{Fit, Product, Version, Versions, misses_data_directory, upgrades_itself};

use crate::model::{ContainerSpec, Mount, MountSource, ServiceSpec, clean_path};
use crate::spec;
use crate::store::images::Parts;
use crate::warning::{Warning, WarningCode};
use std::fmt;
use std::path::{Path, PathBuf};

/// Of the official images up to version 17. Later ones choose a directory below the same parent.
pub const POSTGRESQL_DEFAULT: &str = "/var/lib/postgresql/data";
pub const POSTGRESQL_PARENT: &str = "/var/lib/postgresql";

/// A server that corrupts its data, or fails, if a second one uses its directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Engine {
    PostgreSql,
    MySql,
    MongoDb,
    Redis,
    SqlServer,
    ClickHouse,
    Cassandra,
    Elasticsearch,
}

struct Traits {
    name: &'static str,
    /// The last part of the repository.
    images: &'static [&'static str],
    /// Nothing but this engine keeps data there.
    directories: &'static [&'static str],
    /// Other programs use it too, so it counts only with one of the `images`.
    generic_directory: Option<&'static str>,
    /// The variable that moves the data directory.
    variable: Option<&'static str>,
    programs: &'static [&'static str],
    port: u16,
}

impl Engine {
    const ALL: [Self; 8] = [
        Self::PostgreSql,
        Self::MySql,
        Self::MongoDb,
        Self::Redis,
        Self::SqlServer,
        Self::ClickHouse,
        Self::Cassandra,
        Self::Elasticsearch,
    ];

    fn traits(self) -> Traits {
        let usual = Traits {
            name: "",
            images: &[],
            directories: &[],
            generic_directory: None,
            variable: None,
            programs: &[],
            port: 0,
        };
        match self {
            Self::PostgreSql => Traits {
                name: "PostgreSQL",
                images: &["postgres", "postgresql", "postgis", "pgvector", "timescaledb", "timescaledb-ha"],
                directories: &["/var/lib/postgresql", "/bitnami/postgresql"],
                variable: Some("PGDATA"),
                programs: &["postgres"],
                port: 5432,
                ..usual
            },
            Self::MySql => Traits {
                name: "MySQL",
                images: &["mysql", "mysql-server", "mariadb", "percona", "percona-server"],
                directories: &["/var/lib/mysql", "/bitnami/mysql", "/bitnami/mariadb"],
                programs: &["mysqld", "mariadbd", "mysqld_safe"],
                port: 3306,
                ..usual
            },
            Self::MongoDb => Traits {
                name: "MongoDB",
                images: &["mongo", "mongodb", "mongodb-community-server"],
                directories: &["/data/db", "/bitnami/mongodb"],
                programs: &["mongod"],
                port: 27017,
                ..usual
            },
            Self::Redis => Traits {
                name: "Redis",
                images: &["redis", "redis-stack-server", "valkey", "keydb"],
                directories: &["/var/lib/redis", "/bitnami/redis", "/bitnami/valkey"],
                generic_directory: Some("/data"),
                programs: &["redis-server", "valkey-server", "keydb-server"],
                port: 6379,
                ..usual
            },
            Self::SqlServer => Traits {
                name: "SQL Server",
                images: &["azure-sql-edge"],
                directories: &["/var/opt/mssql"],
                programs: &["sqlservr"],
                port: 1433,
                ..usual
            },
            Self::ClickHouse => Traits {
                name: "ClickHouse",
                images: &["clickhouse", "clickhouse-server"],
                directories: &["/var/lib/clickhouse"],
                programs: &["clickhouse-server"],
                port: 9000,
                ..usual
            },
            Self::Cassandra => Traits {
                name: "Cassandra",
                images: &["cassandra"],
                directories: &["/var/lib/cassandra"],
                programs: &["cassandra"],
                port: 9042,
                ..usual
            },
            Self::Elasticsearch => Traits {
                name: "Elasticsearch",
                images: &["elasticsearch", "opensearch"],
                directories: &["/usr/share/elasticsearch/data", "/usr/share/opensearch/data"],
                programs: &["elasticsearch", "opensearch"],
                port: 9200,
                ..usual
            },
        }
    }

    fn of_image(image: &str) -> Option<Self> {
        let name = Parts::of(image).repository.rsplit('/').next()?;
        Self::ALL.into_iter().find(|engine| engine.traits().images.contains(&name))
    }

    fn configured_directory(self, container: &ContainerSpec) -> Option<&str> {
        let name = self.traits().variable?;
        container.env.iter().find_map(|entry| entry.strip_prefix(name)?.strip_prefix('='))
    }

    /// Whether a mount at `target` holds this engine's data directory. `is_own_image`: the container has one of its images.
    fn keeps_data_at(self, container: &ContainerSpec, is_own_image: bool, target: &str) -> bool {
        let traits = self.traits();
        // Clients often share their server's variables, so one counts only in the server's own image.
        if is_own_image {
            let is_configured =
                self.configured_directory(container).is_some_and(|path| Path::new(path).starts_with(target));
            if is_configured || traits.generic_directory == Some(target) {
                return true;
            }
        }
        traits.directories.iter().any(|directory| is_data_below(directory, target))
    }

    /// Whether it is commonly run as a cache, whose data nobody misses.
    pub fn may_be_cache(self) -> bool {
        self == Self::Redis
    }

    /// Whether the container's command line starts this engine's server, and not one of its tools.
    pub fn is_started_by(self, container: &ContainerSpec) -> bool {
        let is_server = |word: &String| self.traits().programs.contains(&word.rsplit('/').next().unwrap_or_default());
        match (container.command.first(), container.args.first()) {
            (Some(entrypoint), _) => is_server(entrypoint),
            (None, Some(first)) => first.starts_with('-') || is_server(first),
            (None, None) => true,
        }
    }
}

impl fmt::Display for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.traits().name)
    }
}

/// `directory` itself, its `data`, or the directory of a major version. A neighbour such as `backups` is none of them.
fn is_data_below(directory: &str, target: &str) -> bool {
    let Ok(below) = Path::new(target).strip_prefix(directory) else { return false };
    let first = below.iter().next().and_then(|name| name.to_str());
    first.is_none_or(|name| name == "data" || name.starts_with(|c: char| c.is_ascii_digit()))
}

/// The engine whose data directory the container can write to through this mount.
pub fn engine_at(container: &ContainerSpec, mount: &Mount) -> Option<Engine> {
    if mount.read_only || matches!(mount.source, MountSource::Tmpfs { .. }) {
        return None;
    }
    engine_in(container, &mount.target)
}

/// The engine whose data directory is at this path of the container.
pub fn engine_in(container: &ContainerSpec, path: &str) -> Option<Engine> {
    let target = clean_path(path);
    let of_image = Engine::of_image(&container.image);
    Engine::ALL.into_iter().find(|engine| engine.keeps_data_at(container, of_image == Some(*engine), &target))
}

/// Whether the container runs a database server. A script may well use a database's image, for its tools.
pub fn is_database(container: &ContainerSpec) -> bool {
    server_of(container).is_some()
}

/// The engine whose server the container runs.
pub fn server_of(container: &ContainerSpec) -> Option<Engine> {
    engine_of(container).filter(|engine| engine.is_started_by(container))
}

fn engine_of(container: &ContainerSpec) -> Option<Engine> {
    Engine::of_image(&container.image).or_else(|| directories(container).map(|(_, engine)| engine).next())
}

/// Where in the mount the engine looks for its data. `None` if it looks elsewhere.
pub fn directory_within(container: &ContainerSpec, mount: &Mount, engine: Engine) -> Option<PathBuf> {
    let is_usual = engine_at(container, mount) == Some(engine);
    let target = clean_path(&mount.target);
    let within = |directory: &str| Path::new(directory).strip_prefix(&target).ok().map(Path::to_owned);
    match (engine.configured_directory(container), engine) {
        (Some(directory), _) => within(directory),
        (None, Engine::PostgreSql) => within(POSTGRESQL_DEFAULT).or(is_usual.then(PathBuf::new)),
        (None, _) => is_usual.then(PathBuf::new),
    }
}

/// All that this module reads of a container, apart from its mounts.
pub fn outline(container: &ContainerSpec) -> ContainerSpec {
    let directory =
        |engine: Engine| Some(format!("{}={}", engine.traits().variable?, engine.configured_directory(container)?));
    // A first option may have a password as its value.
    let program =
        |words: &[String]| Vec::from_iter(words.first().and_then(|word| word.split('=').next()).map(str::to_owned));
    ContainerSpec {
        image: container.image.clone(),
        command: program(&container.command),
        args: program(&container.args),
        env: Engine::ALL.into_iter().filter_map(directory).collect(),
        ..ContainerSpec::default()
    }
}

/// The container's mounts that hold a database.
pub fn directories(container: &ContainerSpec) -> impl Iterator<Item = (&Mount, Engine)> {
    container.mounts.iter().filter_map(|mount| Some((mount, engine_at(container, mount)?)))
}

/// The engine that listens on this TCP port of the container.
pub fn engine_on(container: &ContainerSpec, port: u16) -> Option<Engine> {
    let by_directory = || directories(container).map(|(_, engine)| engine).find(|engine| engine.traits().port == port);
    Engine::of_image(&container.image).or_else(by_directory)
}

/// Fails if the service asks for a lossless standby, and cannot have one.
pub fn check_lossless(spec: &ServiceSpec) -> Result<(), String> {
    let engine = server_of(&spec.task.container);
    if engine == Some(Engine::PostgreSql) || !spec.task.standby.is_some_and(|policy| policy.lossless) {
        return Ok(());
    }
    let found = match engine {
        Some(Engine::MySql) => "MySQL or MariaDB".to_owned(),
        Some(engine) => engine.to_string(),
        None => "no database that swarm knows".to_owned(),
    };
    Err(format!(
        "lossless works only for PostgreSQL, and this is {found}; remove it, or move it to the x-standby of a PostgreSQL volume"
    ))
}

/// A warning if the spec lets a new task start on a volume while the old one still uses it.
pub fn start_first_warning(spec: &ServiceSpec) -> Option<Warning> {
    if let Some((place, (_, engine))) = spec::start_first(spec).zip(directories(&spec.task.container).next()) {
        return Some(WarningCode::SettingIgnored.with(format!(
            "{place}.Order: ignored; {engine} is updated stop-first, because two servers corrupt its data"
        )));
    }
    let container = &spec.task.container;
    let is_written =
        |name: &&str| !container.has_files_in(name) && spec::written_sources(container).any(|it| it == *name);
    let (place, name) = (spec::start_first(spec)?, spec::owned_sources(spec).find(is_written)?);
    Some(WarningCode::SharedDirectory.with(format!(
        "{place}.Order is start-first, so two tasks will use volume {name} at the same time; that can corrupt a \
         database: use stop-first"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn container(image: &str, target: &str, env: &[&str]) -> ContainerSpec {
        let mounts = vec![Mount { target: target.to_owned(), source: MountSource::volume("data"), read_only: false }];
        let env = env.iter().map(|entry| (*entry).to_owned()).collect();
        ContainerSpec { image: image.to_owned(), mounts, env, ..ContainerSpec::default() }
    }

    #[test]
    fn a_data_directory_is_recognised_by_its_path_or_by_the_image() {
        let postgres = Some(Engine::PostgreSql);
        for (image, target, env, expected) in [
            ("shop-db", "/var/lib/postgresql/data/", &[][..], postgres),
            ("postgres:18", "/var/lib/postgresql", &[], postgres),
            ("postgres:18", "/var/lib/postgresql/18/docker", &[], postgres),
            ("registry.test:5000/postgres:17@sha256:0a", "/srv", &["PGDATA=/srv/pg"], postgres),
            ("postgres:17", "/var/lib/postgresql/backups", &[], None),
            ("shop-web", "/srv", &["PGDATA=/srv/pg"], None),
            ("mysql:8", "/var/lib/mysql-files", &[], None),
            ("valkey/valkey:8", "/data", &[], Some(Engine::Redis)),
            ("shop-web", "/data", &[], None),
        ] {
            let container = container(image, target, env);
            assert_eq!(engine_at(&container, &container.mounts[0]), expected, "{image} {target}");
        }
    }

    #[test]
    fn a_tool_of_the_image_is_not_its_server() {
        for (args, expected) in [("", true), ("-c fsync=on", true), ("postgres -c x", true), ("psql -h db", false)] {
            let args = args.split_whitespace().map(str::to_owned).collect();
            let container = ContainerSpec { args, ..ContainerSpec::default() };
            assert_eq!(Engine::PostgreSql.is_started_by(&container), expected, "{:?}", container.args);
        }
    }
}
