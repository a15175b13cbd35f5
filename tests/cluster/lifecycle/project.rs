//! A project: its git checkout, and what it must serve.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, Mutex};

use super::client::{Access, Client, Report, Rows};
use super::journal::{Check, lock};
use super::site::{Caller, Site, write};
use super::traits::{Checkout, EXCLUSIVE, Release, Store, TRAITS};
use crate::harness::assert_success;
use crate::harness::background::Background;

pub struct Project {
    pub name: String,
    pub traits: Vec<&'static str>,
    pub release: Release,
    pub checkout: Checkout,
    pub developer: Caller,
    pub client: Arc<Mutex<Client>>,
    /// The rows that were acknowledged before its last backup.
    pub saved: Rows,
    /// It has been removed or renamed since, so the cluster has no record of that backup.
    pub is_backup_forgotten: bool,
    /// The snapshots of its first backed-up volume that were made by hand.
    pub snapshots: Vec<String>,
    /// Where `db` last answered from.
    pub data_host: u8,
    /// It did not recover from the last event.
    pub is_broken: bool,
    pub port: u16,
    images: BTreeSet<String>,
    _writer: Background<usize>,
}

impl Project {
    /// Commits its first release. Nothing is deployed yet.
    pub fn new(site: &Site, number: u16, traits: &[&'static str]) -> Self {
        let name = format!("app{number:02}");
        let (client, _writer) = Client::start(site.cluster.hosts.iter().map(|host| host.address).collect());
        let mut project = Self {
            developer: Caller { project: name.clone(), checkout: Some(site.path(&name).into()), ..Caller::default() },
            name,
            traits: Vec::new(),
            release: Release { code: 1, ..Release::default() },
            checkout: Checkout::default(),
            client,
            saved: Rows::new(),
            is_backup_forgotten: false,
            snapshots: Vec::new(),
            data_host: site.manager(),
            is_broken: false,
            port: 8000 + number,
            images: BTreeSet::new(),
            _writer,
        };
        traits.iter().for_each(|name| project.add(name));
        if !project.has("route") {
            project.add("published-port");
        }
        project.commit(site);
        project
    }

    pub fn has(&self, name: &str) -> bool {
        self.traits.contains(&name)
    }

    pub fn can_add(&self, name: &str) -> bool {
        let needed = TRAITS.iter().find(|one| one.name == name).and_then(|one| one.needs);
        needed.is_none_or(|needed| self.has(needed) || self.can_add(needed))
            && !(self.has(name) || EXCLUSIVE.contains(&name) && EXCLUSIVE.iter().any(|other| self.has(other)))
    }

    pub fn add(&mut self, name: &str) {
        let found = TRAITS.iter().find(|one| one.name == name).unwrap_or_else(|| panic!("no trait is named {name}"));
        if self.can_add(name) {
            self.traits.push(found.name);
            found.needs.into_iter().for_each(|needed| self.add(needed));
        }
    }

    /// Writes the files of its traits and release, and publishes their images.
    pub fn commit(&mut self, site: &Site) {
        self.checkout = Checkout::new(site, &self.name, self.port, &self.traits, self.release);
        self.checkout.files.iter().for_each(|(path, text)| write(&self.directory().join(path), text, 0o644));
        self.shell("git init -q && git add -f . ':!.env' && git -c user.name=dev -c user.email=dev@example.com commit -q --allow-empty -m edit");
        for role in ["web", "db"] {
            let image = self.checkout.compose["services"][role]["image"].as_str().expect("it has an image");
            if self.images.insert(image.into()) {
                site.publish(image);
            }
        }
        if self.has("token") && self.developer.token.is_none() {
            let token = site.cluster.swarm(site.manager(), &["token", "create", "--stack", &self.name, &self.name]);
            self.developer.token = Some(token.trim().into());
        }
    }

    /// A version of the code that no earlier release had.
    pub fn edit_code(&mut self) {
        self.release.code = u32::try_from(self.images.len()).expect("a few images");
    }

    pub fn directory(&self) -> PathBuf {
        self.developer.checkout.clone().expect("a developer has a checkout")
    }

    pub fn shell(&self, script: &str) {
        let mut command = Command::new("sh");
        command.args(["-c", script]).current_dir(self.directory()).env("GIT_CONFIG_GLOBAL", "/dev/null");
        assert_success(script, &command.output().expect("sh runs"));
    }

    /// A clone with a copy of `.env`, in which `script` has run.
    pub fn clone_with(&self, script: &str) -> tempfile::TempDir {
        let clone = tempfile::tempdir().expect("a temporary directory");
        let path = clone.path().display();
        // Debian and Ubuntu differ in their users' default umask.
        self.shell(&format!("umask 002 && git clone -q . {path} && cp .env {path} && cd {path} && {script}"));
        clone
    }

    pub fn administrator(&self) -> Caller {
        Caller { token: None, ..self.developer.clone() }
    }

    pub fn deploy_line(&self, caller: &Caller) -> String {
        let files = if self.has("backups") && caller.token.is_none() { " -f compose.yaml -f offsite.yaml" } else { "" };
        format!("deploy --timeout 60s{files}{}", if self.has("private-image") { " --with-registry-auth" } else { "" })
    }

    pub fn is_backed_up(&self, store: &Store) -> bool {
        self.has("backups") && store.is_declared
            || self.checkout.offsite["x-backup"].is_object() && store.volume.is_some()
    }

    pub fn volume(&self, store: &Store) -> Option<String> {
        Some(format!("{}_{}", self.name, store.volume?))
    }

    pub fn backed_up_volumes(&self) -> Vec<String> {
        self.checkout
            .stores
            .iter()
            .filter(|store| self.is_backed_up(store))
            .filter_map(|store| self.volume(store))
            .collect()
    }

    /// The running tasks of its servers.
    pub fn tasks(&self, site: &Site) -> BTreeSet<String> {
        let roles = self.checkout.compose["services"].as_object().into_iter().flat_map(|services| services.keys());
        let of_role = |role: &String| {
            site.tasks(&format!("{}_{role}", self.name))
                .into_iter()
                .map(|(id, _)| format!("{role}.{id}"))
                .collect::<Vec<_>>()
        };
        roles.filter(|role| !["job", "migrate"].contains(&role.as_str())).flat_map(of_role).collect()
    }

    pub fn access(&self, site: &Site) -> Access {
        Access {
            host_name: format!("{}.test", self.name),
            ports: self
                .has("route")
                .then_some(80)
                .into_iter()
                .chain(self.has("published-port").then_some(self.port))
                .collect(),
            has_password: self.has("password"),
            outsider: self.has("allow-list").then(|| site.cluster.switch()),
        }
    }

    /// Whether it serves its release with all its rows through every live host, holds its guards, and takes a write.
    pub fn probe(&mut self, site: &Site) -> Result<(), (Check, String)> {
        let (access, rows) = (self.access(site), lock(&self.client).rows.clone());
        for host in site.live.iter().map(|host| site.cluster.host(*host).address) {
            // Twice, to reach more than one replica.
            for port in access.ports.repeat(2) {
                let report = access.ask(host, port, "report").map_err(|text| (Check::Serves, text))?;
                let node = report.get("db node").and_then(|name| name.rsplit('-').next()?.parse().ok());
                self.data_host = node.ok_or((Check::Serves, format!("db is not in the report: {report:?}")))?;
                compare(&report, &self.checkout.facts, &rows)?;
            }
            access.breach(host).map_or(Ok(()), |text| Err((Check::Guards, text)))?;
        }
        // From now on, the guards must hold at every moment.
        let mut client = lock(&self.client);
        client.access = access;
        client.write(site.cluster.host(site.manager()).address).map_err(|text| (Check::Serves, text))?;
        match self.checkout.stores.iter().find(|store| !client.rows.contains_key(&store.path)) {
            Some(store) => Err((Check::Serves, format!("no row is written to {}", store.path))),
            None => Ok(()),
        }
    }
}

fn compare(report: &Report, facts: &Report, rows: &Rows) -> Result<(), (Check, String)> {
    for (path, wanted) in rows {
        // A service that shares the volume must see the rows too.
        let others = report.keys().filter(|key| key.ends_with(&format!(" {path}"))).cloned();
        for key in others.chain([format!("db {path}")]) {
            let found = report
                .get(&key)
                .into_iter()
                .flat_map(|text| text.split(' '))
                .filter_map(|row| row.parse().ok())
                .collect();
            if let [first, rest @ ..] = &wanted.difference(&found).collect::<Vec<_>>()[..] {
                return Err((
                    Check::Rows,
                    format!("{key} lacks {} of {} rows, from row {first}", rest.len() + 1, wanted.len()),
                ));
            }
        }
    }
    match facts.iter().find(|(key, value)| report.get(*key) != Some(value)) {
        Some((key, value)) => Err((Check::Serves, format!("{key} is {:?}, not {value:?}", report.get(key)))),
        None => Ok(()),
    }
}

#[test]
fn a_report_must_have_every_fact_and_every_row_in_every_service() {
    let report =
        |lines: &[(&str, &str)]| lines.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
    let (version, all) = (("web version", "2"), ("db /data/rows", "1  2  3"));
    let rows = Rows::from([("/data/rows".into(), [1, 3].into())]);
    let failed = |lines: &[_]| compare(&report(lines), &report(&[version]), &rows).err().map(|(check, _)| check);
    assert_eq!(failed(&[version, all]), None);
    assert_eq!(failed(&[("web version", "1"), all]), Some(Check::Serves));
    assert_eq!(failed(&[version]), Some(Check::Rows));
    assert_eq!(failed(&[version, all, ("reader /data/rows", "1 2")]), Some(Check::Rows));
}
