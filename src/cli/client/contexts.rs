//! Contexts: daemons by name, in a folder of the user's. Their form is docker's, so that exported ones go both ways.
//!
//! `~/.swarm/contexts/NAME/` has `meta.json` and, for TLS, `tls/docker/{ca,cert,key}.pem`; `~/.swarm/current-context` the
//! name of the one in use.

use crate::client::endpoint::{Endpoint, Host};
use crate::error::{CliError, Result};
use crate::json::{flag, text};
use crate::platform;
use crate::tls::{self, ClientTls, Pair};
use pki::write_private_file;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

/// The context without a file: what flags and variables say, or this host.
pub const DEFAULT: &str = "default";
/// What an endpoint may have beside its address, by the names docker gives them.
pub const TLS_FILES: [&str; 3] = ["ca.pem", "cert.pem", "key.pem"];
/// Largest file of a context, and largest exported one (docker's limit), in bytes.
const BYTES_MAX: u64 = 10 << 20;
const META: &str = "meta.json";
const TLS_FOLDER: &str = "tls/docker";

/// A named daemon.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    pub name: String,
    pub description: String,
    pub host: String,
    pub skip_verify: bool,
    /// Contents by their names in [`TLS_FILES`].
    pub tls: BTreeMap<String, Vec<u8>>,
    pub fallback: super::fallback::Fallback,
}

fn absent(name: &str) -> CliError {
    CliError::hinted(format!("context \"{name}\" does not exist"), "\"swarm context ls\" lists the available contexts")
}

impl Stored {
    /// Docker's form of it.
    pub fn meta(&self) -> Value {
        let mut metadata = json!({});
        if !self.description.is_empty() {
            metadata["Description"] = self.description.clone().into();
        }
        if !self.fallback.hosts.is_empty() {
            metadata["Fallback"] = json!(self.fallback);
        }
        json!({
            "Name": self.name,
            "Metadata": metadata,
            "Endpoints": { "docker": { "Host": self.host, "SkipTLSVerify": self.skip_verify } },
        })
    }

    fn from_meta(meta: &Value) -> Result<Self> {
        let fallback: Option<_> = serde_json::from_value(meta["Metadata"]["Fallback"].clone()).map_err(|error| {
            CliError::hinted(
                format!("context {} has an invalid Fallback: {error}", text(meta, "/Name")),
                "remove that field from its meta.json, and set it with \"swarm context fallback\"",
            )
        })?;
        Ok(Self {
            name: text(meta, "/Name").to_owned(),
            description: text(meta, "/Metadata/Description").to_owned(),
            host: text(meta, "/Endpoints/docker/Host").to_owned(),
            skip_verify: flag(meta, "/Endpoints/docker/SkipTLSVerify"),
            tls: BTreeMap::new(),
            fallback: fallback.unwrap_or_default(),
        })
    }
}

/// The user's contexts.
pub struct Store {
    folder: PathBuf,
}

impl Store {
    pub fn open() -> Result<Self> {
        let missing =
            || CliError::usage(format!("{} is not set: contexts are stored in ~/.swarm", platform::HOME_VARIABLE));
        Ok(Self { folder: platform::home().ok_or_else(missing)?.join(".swarm") })
    }

    pub fn place(&self, name: &str) -> PathBuf {
        self.folder.join("contexts").join(name)
    }

    pub fn tls_place(&self, name: &str) -> PathBuf {
        self.place(name).join(TLS_FOLDER)
    }

    fn current_file(&self) -> PathBuf {
        self.folder.join("current-context")
    }

    /// The one in use, by `swarm context use`.
    pub fn current(&self) -> Result<Option<String>> {
        let name = read(&self.current_file())?.map(|bytes| String::from_utf8_lossy(&bytes).trim().to_owned());
        Ok(name.filter(|name| !name.is_empty() && name != DEFAULT))
    }

    pub fn set_current(&self, name: &str) -> Result<()> {
        make(&self.folder)?;
        write(&self.current_file(), format!("{name}\n").as_bytes())
    }

    pub fn names(&self) -> Result<Vec<String>> {
        let folder = self.folder.join("contexts");
        let entries = match std::fs::read_dir(&folder) {
            Ok(entries) => entries,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(CliError::file("read", &folder, &error)),
        };
        let names = entries.flatten().filter_map(|entry| entry.file_name().into_string().ok());
        let mut names: Vec<String> = names.filter(|name| is_name(name)).collect();
        names.sort();
        Ok(names)
    }

    pub fn get(&self, name: &str) -> Result<Stored> {
        check_name(name)?;
        let path = self.place(name).join(META);
        let meta = read(&path)?.ok_or_else(|| absent(name))?;
        let meta: Value = serde_json::from_slice(&meta)
            .map_err(|error| CliError::usage(format!("{} is not a valid context file: {error}", path.display())))?;
        let mut found = Stored { name: name.to_owned(), ..Stored::from_meta(&meta)? };
        for file in TLS_FILES {
            if let Some(contents) = read(&self.tls_place(name).join(file))? {
                found.tls.insert(file.to_owned(), contents);
            }
        }
        Ok(found)
    }

    /// Writes a context whole or not at all.
    pub fn put(&self, context: &Stored) -> Result<()> {
        check_name(&context.name)?;
        let place = self.place(&context.name);
        // Neither is the name of a context: they begin with a dot.
        let beside = |ending: &str| place.with_file_name(format!(".{}.{ending}", context.name));
        let (new, old) = (beside("new"), beside("old"));
        remove(&new)?;
        remove(&old)?;
        make(&new.join(TLS_FOLDER))?;
        write(&new.join(META), context.meta().to_string().as_bytes())?;
        for (name, contents) in &context.tls {
            write(&new.join(TLS_FOLDER).join(name), contents)?;
        }
        if place.exists() {
            std::fs::rename(&place, &old).map_err(|error| CliError::file("replace", &place, &error))?;
        }
        std::fs::rename(&new, &place).map_err(|error| CliError::file("write", &place, &error))?;
        remove(&old)
    }

    pub fn remove(&self, name: &str) -> Result<()> {
        check_name(name)?;
        if !self.place(name).exists() {
            return Err(absent(name));
        }
        remove(&self.place(name))
    }

    /// The daemon of a context.
    pub fn endpoint(&self, name: &str) -> Result<(Host, Option<ClientTls>)> {
        let context = self.get(name)?;
        let uses_tls = !context.tls.is_empty() || context.skip_verify;
        let host = Host::parse(&context.host, if uses_tls { 2376 } else { 2375 })?;
        if !uses_tls || !host.is_open() {
            return Ok((host, None));
        }
        let file = |name: &str| context.tls.contains_key(name).then(|| self.tls_place(&context.name).join(name));
        let own = file("cert.pem").zip(file("key.pem")).map(|(certificate, key)| Pair { certificate, key });
        let ca = file("ca.pem").filter(|_| !context.skip_verify);
        if ca.is_none() && !context.skip_verify {
            let hint = format!("swarm context update --docker host={},ca=ca.pem {name}", context.host);
            return Err(CliError::hinted(
                format!("context \"{name}\" has no CA certificate (ca.pem) to verify the daemon with"),
                hint,
            ));
        }
        let tls = tls::client(ca.as_deref(), own.as_ref()).map_err(|error| CliError::usage(error.to_string()))?;
        Ok((host, Some(tls)))
    }
}

/// As docker has them.
fn is_name(name: &str) -> bool {
    name != DEFAULT
        && name.len() > 1
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "_.+-".contains(c))
}

pub fn check_name(name: &str) -> Result<()> {
    match name {
        DEFAULT => Err(CliError::usage("\"default\" is a reserved context name")),
        name if is_name(name) => Ok(()),
        _ => Err(CliError::usage(format!(
            "context name \"{name}\" is invalid, names are validated against regexp \"^[a-zA-Z0-9][a-zA-Z0-9_.+-]+$\""
        ))),
    }
}

/// Docker's archive of a context.
pub fn pack(context: &Stored, out: impl Write) -> std::io::Result<()> {
    let mut archive = tar::Builder::new(out);
    let mut add = |name: &str, contents: &[u8]| {
        let mut header = tar::Header::new_gnu();
        header.set_size(contents.len() as u64);
        header.set_mode(0o600);
        archive.append_data(&mut header, name, contents)
    };
    add(META, context.meta().to_string().as_bytes())?;
    for (name, contents) in &context.tls {
        add(&format!("{TLS_FOLDER}/{name}"), contents)?;
    }
    archive.into_inner()?.flush()
}

/// A context from docker's archive of it, under a name of one's own.
pub fn unpack(name: &str, archive: impl Read) -> Result<Stored> {
    let broken = |error: std::io::Error| CliError::usage(format!("invalid context archive: {error}"));
    let mut archive = tar::Archive::new(archive.take(BYTES_MAX));
    let (mut meta, mut tls) = (None, BTreeMap::new());
    for entry in archive.entries().map_err(broken)? {
        let mut entry = entry.map_err(broken)?;
        if entry.header().entry_type().is_dir() {
            continue;
        }
        let path = entry.path().map_err(broken)?.to_string_lossy().into_owned();
        let mut contents = Vec::new();
        entry.read_to_end(&mut contents).map_err(broken)?;
        match path.strip_prefix(TLS_FOLDER).map(|rest| rest.trim_start_matches('/')) {
            Some(file) if TLS_FILES.contains(&file) => drop(tls.insert(file.to_owned(), contents)),
            None if path == META => meta = serde_json::from_slice::<Value>(&contents).ok(),
            Some(_) | None => return Err(CliError::usage(format!("{path}: unexpected context file"))),
        }
    }
    let meta = meta.ok_or_else(|| CliError::usage("invalid context archive: meta.json is missing"))?;
    Ok(Stored { name: name.to_owned(), tls, ..Stored::from_meta(&meta)? })
}

fn read(path: &Path) -> Result<Option<Vec<u8>>> {
    let file = match std::fs::File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(CliError::file("read", path, &error)),
    };
    let mut contents = Vec::new();
    file.take(BYTES_MAX).read_to_end(&mut contents).map_err(|error| CliError::file("read", path, &error))?;
    Ok(Some(contents))
}

fn write(path: &Path, contents: &[u8]) -> Result<()> {
    write_private_file(path, contents).map_err(|error| CliError::file("write", path, &error))
}

fn make(folder: &Path) -> Result<()> {
    let made = platform::create_private_directory(folder);
    made.map_err(|error| CliError::file("create", folder, &error))
}

fn remove(folder: &Path) -> Result<()> {
    match std::fs::remove_dir_all(folder) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(CliError::file("remove", folder, &error)),
    }
}

/// The context in use. Without a home there is none.
pub fn current() -> Result<Option<String>> {
    match platform::home() {
        Some(_) => Store::open()?.current(),
        None => Ok(None),
    }
}

/// The daemon that a context names, and what is shown to it.
pub fn endpoint(name: &str) -> Result<Endpoint> {
    let (host, tls) = Store::open()?.endpoint(name)?;
    Ok(Endpoint::new(host, tls))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_malformed_fallback_is_an_error() {
        assert!(Stored::from_meta(&json!({ "Metadata": {} })).is_ok());
        assert!(Stored::from_meta(&json!({ "Metadata": { "Fallback": "ssh://host2" } })).is_err());
    }

    fn context(name: &str) -> Stored {
        let tls = BTreeMap::from([("ca.pem".to_owned(), b"ca".to_vec()), ("key.pem".to_owned(), b"key".to_vec())]);
        let (description, host) = ("the shop".to_owned(), "tcp://192.0.2.1:2376".to_owned());
        let fallback =
            super::super::fallback::Fallback { cluster: "c1".into(), hosts: vec!["tcp://192.0.2.2:2376".into()] };
        Stored { name: name.to_owned(), description, host, skip_verify: false, tls, fallback }
    }

    #[test]
    fn a_context_is_kept_changed_and_removed_whole() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store { folder: dir.path().join(".swarm") };
        assert_eq!((store.names().unwrap(), store.current().unwrap()), (Vec::new(), None));
        store.put(&context("shop")).unwrap();
        assert_eq!(store.get("shop").unwrap(), context("shop"));
        let other = Stored { tls: BTreeMap::new(), description: String::new(), ..context("shop") };
        store.put(&other).unwrap();
        assert_eq!(store.get("shop").unwrap(), other, "nothing of the old one stays");
        store.set_current("shop").unwrap();
        assert_eq!(store.current().unwrap().as_deref(), Some("shop"));
        assert_eq!(store.names().unwrap(), ["shop"]);
        store.remove("shop").unwrap();
        assert!(store.get("shop").unwrap_err().to_string().contains("does not exist"));
        for wrong in ["default", "../x", "a", ".a", "a/b"] {
            assert!(store.get(wrong).is_err() && store.put(&context(wrong)).is_err(), "{wrong}");
        }
    }

    #[test]
    fn an_exported_context_comes_back_under_another_name() {
        let mut archive = Vec::new();
        pack(&context("shop"), &mut archive).unwrap();
        assert_eq!(unpack("again", &archive[..]).unwrap(), context("again"));
        assert!(unpack("again", &b"no archive"[..]).is_err());
        let mut foreign = tar::Builder::new(Vec::new());
        let mut header = tar::Header::new_gnu();
        header.set_size(1);
        foreign.append_data(&mut header, "tls/docker/other", &b"x"[..]).unwrap();
        let error = unpack("again", &foreign.into_inner().unwrap()[..]).unwrap_err().to_string();
        assert_eq!(error, "tls/docker/other: unexpected context file");
    }
}
