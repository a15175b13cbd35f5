//! The versions of a database's image and of its data, and whether the one can open the other.

use crate::model::{ContainerSpec, clean_path};
use crate::store::images::Parts;
use serde::{Deserialize, Serialize};
use std::fmt;

/// From this version on, PostgreSQL's official image has a data directory for each version.
const POSTGRESQL_NEW_LAYOUT: u32 = 18;
/// MySQL converts older data by itself, but only from the last of these releases on.
const MYSQL_STEPS: [(u32, u32); 3] = [(5, 7), (8, 0), (8, 4)];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Product {
    PostgreSql,
    MariaDb,
    MySql,
}

impl Product {
    const ALL: [Self; 3] = [Self::PostgreSql, Self::MariaDb, Self::MySql];

    fn name(self) -> &'static str {
        match self {
            Self::PostgreSql => "PostgreSQL",
            Self::MariaDb => "MariaDB",
            Self::MySql => "MySQL",
        }
    }

    /// The official image sets it, and so does each image that is built on that.
    fn version_variable(self) -> &'static str {
        match self {
            Self::PostgreSql => "PG_MAJOR",
            Self::MariaDb => "MARIADB_VERSION",
            Self::MySql => "MYSQL_VERSION",
        }
    }
}

/// A release series, such as PostgreSQL 17 or MariaDB 11.4. Its patch releases share one format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    pub product: Product,
    pub series: (u32, u32),
}

impl Version {
    /// `None` if the image's environment does not show an official image, so that its layout is unknown.
    pub fn of_image(environment: &[String]) -> Option<Self> {
        Product::ALL.into_iter().find_map(|product| {
            let value = variable(environment, product.version_variable())?;
            // A Debian package's version may begin with an epoch.
            Self::new(product, value.rsplit(':').next()?)
        })
    }

    /// Reads the output of [`Action::Version`](super::Action::Version), such as `mariadb 10.11.6-MariaDB`.
    pub fn of_data(line: &str) -> Option<Self> {
        let (name, number) = line.split_once(' ')?;
        Self::new(Product::ALL.into_iter().find(|product| product.name().eq_ignore_ascii_case(name))?, number)
    }

    fn new(product: Product, number: &str) -> Option<Self> {
        let mut parts = number.split(|c: char| !c.is_ascii_digit()).map(str::parse);
        let major = parts.next()?.ok()?;
        Some(Self { product, series: (major, parts.next().and_then(Result::ok).unwrap_or(0)) })
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.product, self.series) {
            (Product::PostgreSql, (major, 0)) => write!(f, "{} {major}", self.product.name()),
            (product, (major, minor)) => write!(f, "{} {major}.{minor}", product.name()),
        }
    }
}

fn variable<'a>(environment: &'a [String], name: &str) -> Option<&'a str> {
    environment.iter().find_map(|entry| entry.strip_prefix(name)?.strip_prefix('=')).filter(|value| !value.is_empty())
}

/// What a node has found out about an image and the data that it is to open.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versions {
    pub image: Version,
    pub data: Version,
    /// Of the image that the service has now.
    pub previous: Option<Version>,
    /// See [`upgrades_itself`].
    pub upgrades_itself: bool,
}

/// Whether an image can open some data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fit {
    Opens,
    /// The recipe can convert the data.
    NeedsUpgrade,
    /// MySQL has to go through this version first.
    NeedsStep(Version),
    /// The data is newer, or of another product.
    Never,
}

impl Versions {
    /// The version that has last written the data. MariaDB's file is not updated when a newer server merely starts.
    pub fn written_by(&self) -> Version {
        let is_later = |previous: &Version| {
            (previous.product, self.data.product) == (Product::MariaDb, Product::MariaDb)
                && previous.series > self.data.series
        };
        self.previous.filter(is_later).unwrap_or(self.data)
    }

    pub fn fit(&self) -> Fit {
        let data = self.written_by();
        if data == self.image {
            return Fit::Opens;
        }
        if data.product != self.image.product || data.series > self.image.series {
            return Fit::Never;
        }
        match data.product {
            Product::MySql => {
                let skipped = MYSQL_STEPS.into_iter().find(|step| data.series < *step && *step < self.image.series);
                skipped.map_or(Fit::Opens, |series| Fit::NeedsStep(Version { series, ..data }))
            }
            Product::PostgreSql | Product::MariaDb if self.upgrades_itself => Fit::Opens,
            Product::PostgreSql | Product::MariaDb => Fit::NeedsUpgrade,
        }
    }
}

/// Whether a container with this environment converts older data as it starts. `PGTARGET` is set by pgautoupgrade's images.
pub fn upgrades_itself(environment: &[String]) -> bool {
    ["MARIADB_AUTO_UPGRADE", "PGTARGET"]
        .iter()
        .any(|name| variable(environment, name).is_some_and(|value| value != "0"))
}

/// Whether the container mounts only the directory in which PostgreSQL's image had its data before version 18, although it
/// has a later image. `image` is that image's version, if more than its tag is known.
pub fn misses_data_directory(container: &ContainerSpec, image: Option<Version>) -> bool {
    let parts = Parts::of(&container.image);
    let tag = parts.tag.filter(|_| parts.repository.rsplit('/').next() == Some("postgres"));
    let version = image.or_else(|| Version::new(Product::PostgreSql, tag?));
    let is_mounted = |path: &str| container.mounts.iter().any(|mount| clean_path(&mount.target) == path);
    version.is_some_and(|it| it.product == Product::PostgreSql && it.series.0 >= POSTGRESQL_NEW_LAYOUT)
        && variable(&container.env, "PGDATA").is_none()
        && is_mounted(super::POSTGRESQL_DEFAULT)
        && !is_mounted(super::POSTGRESQL_PARENT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Mount, MountSource};

    fn version(line: &str) -> Version {
        Version::of_data(line).unwrap()
    }

    #[test]
    fn the_official_images_name_their_versions() {
        for (entry, expected) in [
            ("PG_MAJOR=18", "PostgreSQL 18"),
            ("PG_MAJOR=9.6", "PostgreSQL 9.6"),
            ("MARIADB_VERSION=1:11.4.2+maria~ubu2404", "MariaDB 11.4"),
            ("MYSQL_VERSION=8.0.40-1.el9", "MySQL 8.0"),
        ] {
            assert_eq!(Version::of_image(&[entry.to_owned()]).unwrap().to_string(), expected);
        }
        assert_eq!(Version::of_image(&["PG_MAJOR=".to_owned(), "PG_MAJORITY=1".to_owned()]), None);
        assert_eq!(Version::of_data("mariadb "), None);
    }

    #[test]
    fn an_image_opens_only_the_data_that_its_engine_can_read() {
        for (data, previous, image, expected) in [
            ("postgresql 17", "", "postgresql 17", Fit::Opens),
            ("postgresql 9.6", "", "postgresql 17", Fit::NeedsUpgrade),
            // The service is failing on its image, and returns to the one that fits.
            ("postgresql 15", "postgresql 17", "postgresql 15", Fit::Opens),
            ("postgresql 17", "", "postgresql 15", Fit::Never),
            ("mariadb 10.11.6-MariaDB", "", "mariadb 11.4", Fit::NeedsUpgrade),
            ("mariadb 10.6.1-MariaDB", "mariadb 11.4", "mariadb 11.4", Fit::Opens),
            ("mariadb 10.6.1-MariaDB", "mariadb 11.4", "mariadb 10.11", Fit::Never),
            ("mysql 8.0", "", "mysql 8.4", Fit::Opens),
            ("mysql 5.7", "", "mysql 8.4", Fit::NeedsStep(version("mysql 8.0"))),
            ("mysql 8.0", "", "mariadb 11.4", Fit::Never),
        ] {
            let previous = Version::of_data(previous);
            let versions = Versions { image: version(image), data: version(data), previous, upgrades_itself: false };
            assert_eq!(versions.fit(), expected, "{data} in {image}");
            let by_itself = if expected == Fit::NeedsUpgrade { Fit::Opens } else { expected };
            assert_eq!(Versions { upgrades_itself: true, ..versions }.fit(), by_itself);
        }
    }

    #[test]
    fn postgresql_18_needs_the_parent_directory() {
        for (image, target, env, expected) in [
            ("postgres:18-alpine", "/var/lib/postgresql/data/", "", true),
            ("postgres:18", "/var/lib/postgresql", "", false),
            ("postgres:18", "/var/lib/postgresql/data", "PGDATA=/var/lib/postgresql/data", false),
            ("postgres:17", "/var/lib/postgresql/data", "", false),
            ("shop-db:2027", "/var/lib/postgresql/data", "", false),
        ] {
            let mounts = vec![Mount { target: target.into(), source: MountSource::volume("db"), read_only: false }];
            let container = ContainerSpec { image: image.into(), mounts, env: vec![env.into()], ..Default::default() };
            assert_eq!(misses_data_directory(&container, None), expected, "{image} {target} {env}");
        }
    }
}
