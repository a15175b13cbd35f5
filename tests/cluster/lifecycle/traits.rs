//! The traits that projects are made of. Each adds files, and the facts that the application must then report.
//!
//! Every project has the services `web`, which clients ask, and `db`, which holds the data.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::site::{Site, TARGET};
use crate::harness::registry::HTPASSWD;

pub struct Trait {
    pub name: &'static str,
    /// A trait that it cannot do without.
    pub needs: Option<&'static str>,
    add: fn(&mut Checkout, &Site),
}

const fn of(name: &'static str, needs: Option<&'static str>, add: fn(&mut Checkout, &Site)) -> Trait {
    Trait { name, needs, add }
}

/// A stack token may not mount a host directory.
pub const EXCLUSIVE: [&str; 2] = ["token", "host-directory"];

/// Applied in this order.
pub const TRAITS: &[Trait] = &[
    of("private-image", None, |it, site| {
        it.image = format!("{}/{}", site.registry(), it.image);
        it.compose["services"]["web"]["image"] = json!(it.image);
    }),
    of("volume", None, |it, _| it.volume("data")),
    of("data-directory", None, |it, _| {
        it.file(".gitignore", "/uploads\n");
        it.push("db", "volumes", "./uploads:/uploads");
        it.store("/uploads", Some("dir-uploads"), true);
    }),
    of("lockstep", None, |it, _| {
        it.volume("left");
        it.volume("right");
        it.facts.insert("db lockstep".into(), "yes".into());
    }),
    // The recipe knows it by its program and its directory. The image has none of PostgreSQL's tools.
    of("database", Some("volume"), |it, _| {
        it.compose["services"]["db"]["entrypoint"] = json!([AS_POSTGRESQL]);
        it.compose["services"]["db"]["command"] = json!(["serve"]);
        it.append("db", "POSTGRES_PASSWORD", "first-password");
        it.compose["volumes"]["postgres"] = json!({});
        it.push("db", "volumes", "postgres:/var/lib/postgresql/data");
        it.store("/var/lib/postgresql/data", Some("postgres"), true);
    }),
    of("image-volume", None, |it, _| {
        it.compose["services"]["db"]["image"] = json!(format!("{}-with-volume:0", it.name));
        it.store("/state", Some("db.1-state"), false);
    }),
    of("shared-volume", None, |it, _| {
        it.volume("shared");
        it.service("reader", "serve");
        it.push("reader", "volumes", "shared:/shared:ro");
        it.append("reader", "SHOW", "/shared/rows");
        it.append("web", "PEERS", "reader");
    }),
    of("host-directory", None, |it, site| {
        it.push("db", "volumes", format!("{}/{}:/srv", site.host_directory(), it.name));
        it.store("/srv", None, false);
    }),
    of("shared-directory", Some("host-directory"), |it, site| {
        if it.is_after_upgrade() {
            it.push("web", "volumes", format!("{}/{}:/srv:ro", site.host_directory(), it.name));
            it.append("web", "SHOW", "/srv/rows");
        }
    }),
    // In a second file, which only the administrator deploys.
    of("backups", Some("volume"), |it, _| {
        let policy = json!({ "x-backup": { "target": TARGET, "keep": { "daily": 14 } } });
        let declared = it.stores.iter().filter(|store| store.is_declared).filter_map(|store| store.volume);
        it.offsite["volumes"] = declared.map(|key| (key, policy.clone())).collect();
    }),
    of("project-backup", Some("backups"), |it, site| {
        if site.is_upgraded() {
            it.offsite = json!({ "x-backup": { "target": TARGET, "keep": { "daily": 14 } } });
        }
    }),
    of("standby", Some("volume"), |it, _| {
        if it.is_after_upgrade() && it.stores.iter().all(|store| store.volume.is_some()) {
            it.compose["x-standby"] = json!({ "every": "5s" });
        }
    }),
    of("file", None, |it, _| it.mount("db", "./init.sql:/init.sql", "init.sql")),
    of("read-only-file", None, |it, _| it.mount("web", "./web.conf:/web.conf:ro", "web.conf")),
    of("source-tree", None, |it, _| it.mount("web", "./src:/src", "src/lib/main.py")),
    // Large enough for its node to watch it for writes.
    of("large-source-tree", Some("source-tree"), |it, _| {
        (0..2000).for_each(|number| it.file(&format!("src/vendor/{number}.py"), "pass"));
    }),
    // Large enough for a change to be sent as a layer of its own.
    of("large-directory", None, |it, _| {
        (0..200).for_each(|number| it.file(&format!("assets/{number}.css"), "p {}"));
        it.mount("web", "./assets:/assets:ro", "assets/main.css");
        it.shows("web", "/assets/7.css", "p {}");
    }),
    of("tracked-ignored-file", None, |it, _| {
        it.file(".gitignore", "*.min.js\n");
        it.file("static/index.html", "");
        it.mount("web", "./static:/static:ro", "static/app.min.js");
    }),
    of("secret", None, |it, _| {
        let content = format!("secret-{}", it.release.secret);
        it.secret("key", &content);
        it.push("web", "secrets", "key");
        it.shows("web", "/run/secrets/key", content);
    }),
    of("secret-variable", None, |it, _| {
        if it.is_after_upgrade() {
            let value = format!("password-{}", it.release.secret);
            it.secret("password", &format!("{value}\n"));
            it.push("web", "secrets", json!({ "source": "password", "x-env": "PASSWORD" }));
            it.facts.insert("web password".into(), value);
        }
    }),
    of("env-file", None, |it, _| {
        let greeting = format!("hello {}", it.release.files);
        it.file("web.env", &format!("GREETING='{greeting}'\n"));
        it.push("web", "env_file", "web.env");
        it.facts.insert("web greeting".into(), greeting);
    }),
    of("dotenv", None, |it, _| {
        it.file(".env", "SETTING=production\n");
        it.append("web", "SETTING", "${SETTING:-development}");
        it.facts.insert("web setting".into(), "production".into());
    }),
    of("migration", Some("volume"), |it, _| {
        it.service("migrate", "migrate")["restart"] = json!("no");
        it.web()["depends_on"]["migrate"] = json!({ "condition": "service_completed_successfully" });
        it.append("web", "NEEDS_SCHEMA", "yes");
    }),
    of("replicas", None, |it, _| it.web()["deploy"]["replicas"] = json!(2)),
    of("worker", None, |it, _| {
        it.service("worker", "work")["depends_on"] = json!(["db"]);
        it.shows("db", "/tmp/seen-worker", it.release.code);
    }),
    of("scheduled-job", None, |it, _| {
        it.service("job", "once")["deploy"] =
            json!({ "mode": "replicated-job", "x-schedule": { "cron": "*/10 * * * * *" } });
        it.shows("db", "/tmp/seen-job", it.release.code);
    }),
    of("sidecar", None, |it, _| {
        it.service("sidecar", "serve")["network_mode"] = json!("service:web");
        if !it.is_after_upgrade() {
            it.compose["services"]["sidecar"]["deploy"]["replicas"] = json!(it.replicas());
        }
        it.append("sidecar", "PORT", "81");
        it.append("web", "PEERS", "127.0.0.1:81");
        it.compose["volumes"]["pod"] = json!({ "x-scratch": true });
        it.push("web", "volumes", "pod:/pod");
        it.push("sidecar", "volumes", "pod:/pod");
        it.shows("sidecar", "/pod/web", "here");
    }),
    of("init-container", None, |it, _| {
        it.compose["volumes"]["prepared"] = json!({ "x-scratch": true });
        it.push("web", "volumes", "prepared:/prepared");
        it.push("web", "pre_start", json!({ "command": [PROGRAM, "init"], "per_replica": true }));
        it.shows("web", "/prepared/version", it.release.code);
    }),
    of("health-check", None, |it, _| {
        let test = ["CMD", "wget", "-q", "-O", "-", "http://127.0.0.1/"];
        it.web()["healthcheck"] = json!({ "test": test, "interval": "3s", "timeout": "20s" });
    }),
    of("own-name", None, |it, _| {
        if it.is_after_upgrade() {
            it.append("web", "LISTEN_ON_NAME", "yes");
            it.web()["healthcheck"] = json!({ "test": "wget -q -O - http://web/", "interval": "5m", "timeout": "20s" });
        }
    }),
    of("route", None, |it, _| {
        it.push(
            "web",
            "x-routes",
            json!({ "host": format!("${{DOMAIN:-{}.test}}", it.name), "port": 80, "tls": "off" }),
        );
    }),
    of("password", Some("route"), |it, _| {
        it.secret("staff", HTPASSWD);
        it.web()["x-routes"][0]["basic_auth"] = json!("staff");
    }),
    of("allow-list", Some("route"), |it, site| it.web()["x-routes"][0]["allow"] = json!([site.client_address()])),
    of("route-check", Some("route"), |it, site| {
        if site.is_upgraded() {
            it.web()["x-routes"][0]["check"] = json!("/");
        }
    }),
    // With an address, because it is meant to be public also beside a route with a password.
    of("published-port", None, |it, _| it.push("web", "ports", format!("0.0.0.0:${{PORT:-{}}}:80", it.port))),
    // It changes who deploys, and no file.
    of("token", None, |_, _| ()),
];

pub const PROGRAM: &str = "/www/cgi-bin/app";
/// The same program under another name.
pub const AS_POSTGRESQL: &str = "/www/postgres";

/// What a developer edits. Each number is part of the content that it stands for.
#[derive(Clone, Copy, Default)]
pub struct Release {
    pub code: u32,
    pub files: u32,
    pub secret: u32,
    pub is_broken: bool,
}

/// A directory in which `db` keeps rows.
pub struct Store {
    /// The file of its rows, in the container.
    pub path: String,
    /// Without the project's name. A host directory has none.
    pub volume: Option<&'static str>,
    /// Whether a compose file can name it, and so give it a backup of its own.
    pub is_declared: bool,
}

/// The files of one commit, and what follows from them.
#[derive(Default)]
pub struct Checkout {
    name: String,
    port: u16,
    release: Release,
    image: String,
    pub compose: Value,
    /// The file with its backups.
    pub offsite: Value,
    pub files: BTreeMap<String, String>,
    /// Lines that each report must have, as key and value.
    pub facts: BTreeMap<String, String>,
    pub stores: Vec<Store>,
}

impl Checkout {
    pub fn new(site: &Site, name: &str, port: u16, traits: &[&str], release: Release) -> Self {
        let mut it =
            Self { name: name.into(), port, release, image: format!("{name}:{}", release.code), ..Self::default() };
        it.service("db", "serve")["image"] = json!(format!("{name}-db:0"));
        it.service("web", "serve");
        it.append("web", "PEERS", "db");
        it.file(".gitignore", "/.env\n/compose.override.yaml\n");
        it.file(".env", "");
        it.facts.insert("web version".into(), release.code.to_string());
        if release.is_broken {
            it.append("web", "BROKEN", "yes");
        }
        TRAITS.iter().filter(|one| traits.contains(&one.name)).for_each(|one| (one.add)(&mut it, site));
        it.file("compose.yaml", &format!("{:#}", it.compose));
        if !it.offsite.is_null() {
            it.file("offsite.yaml", &it.offsite.to_string());
        }
        it
    }

    pub fn replicas(&self) -> u64 {
        self.compose["services"]["web"]["deploy"]["replicas"].as_u64().unwrap_or(1)
    }

    /// A project's first version may run on the last release, so it uses nothing that is newer.
    fn is_after_upgrade(&self) -> bool {
        self.release.code > 1
    }

    fn service(&mut self, role: &str, command: &str) -> &mut Value {
        let environment = json!({ "ROLE": role, "NODE": "{{.Node.Hostname}}" });
        let service = &mut self.compose["services"][role];
        *service = json!({ "image": self.image, "command": [PROGRAM, command], "environment": environment });
        service
    }

    fn web(&mut self) -> &mut Value {
        &mut self.compose["services"]["web"]
    }

    fn push(&mut self, role: &str, key: &str, item: impl Into<Value>) {
        let list = &mut self.compose["services"][role][key];
        *list = list.as_array().into_iter().flatten().cloned().chain([item.into()]).collect();
    }

    /// Adds a word to a variable.
    fn append(&mut self, role: &str, variable: &str, word: &str) {
        let value = &mut self.compose["services"][role]["environment"][variable];
        *value = json!(format!("{} {word}", value.as_str().unwrap_or_default()).trim());
    }

    fn file(&mut self, path: &str, text: &str) {
        self.files.entry(path.into()).or_default().push_str(text);
    }

    fn secret(&mut self, name: &str, content: &str) {
        self.file(name, content);
        self.compose["secrets"][name] = json!({ "file": name });
    }

    fn shows(&mut self, role: &str, path: &str, content: impl ToString) {
        self.append(role, "SHOW", path);
        self.facts.insert(format!("{role} {path}"), content.to_string());
    }

    /// The container has `file` at the same path below its root.
    fn mount(&mut self, role: &str, mount: &str, file: &str) {
        let content = format!("content-{}", self.release.files);
        self.file(file, &content);
        self.push(role, "volumes", mount);
        self.shows(role, &format!("/{file}"), content);
    }

    fn volume(&mut self, key: &'static str) {
        self.compose["volumes"][key] = json!({});
        self.push("db", "volumes", format!("{key}:/{key}"));
        self.store(&format!("/{key}"), Some(key), true);
    }

    fn store(&mut self, directory: &str, volume: Option<&'static str>, is_declared: bool) {
        let path = format!("{directory}/rows");
        self.append("db", "STORES", directory);
        self.append("db", "SHOW", &path);
        self.stores.push(Store { path, volume, is_declared });
    }
}
