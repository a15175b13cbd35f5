//! Volumes of plugins that speak Docker's volume protocol on a Unix socket.
//!
//! A volume is mounted once for all its holders on this host, and the plugin's directory is bound to the volume's. A marker
//! is written before `Mount` and removed after `Unmount`, so that a plugin that dies or hangs in between is told later.

use super::hold::{HOLDERS, is_mounted, names_in};
use super::{Result, Volume, VolumeError, Volumes, blocking, failed, unmount_all};
use futures_util::future::join_all;
use nix::mount::{MsFlags, mount};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use swarm_model::model::is_plugin_driver;

/// Among a volume's options: its plugin. So it counts as mounted from elsewhere, also for releases without plugins.
const DRIVER_OPTION: &str = "swarm.driver";
const MARKER: &str = "_plugin-mount";
/// Docker's limit for `Create` and `Mount` is two minutes.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);
const ACTIVATE_TIMEOUT: Duration = Duration::from_secs(2);
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// The options to store for a volume of `driver`.
pub fn with_driver(driver: &str, mut options: BTreeMap<String, String>) -> BTreeMap<String, String> {
    options.extend(is_plugin_driver(driver).then(|| (DRIVER_OPTION.to_owned(), driver.to_owned())));
    options
}

impl Volume {
    pub fn plugin(&self) -> Option<&str> {
        self.options.get(DRIVER_OPTION).map(String::as_str)
    }

    /// Its options as they were given.
    pub fn driver_options(&self) -> BTreeMap<String, String> {
        self.options.iter().filter(|(key, _)| *key != DRIVER_OPTION).map(|(k, v)| (k.clone(), v.clone())).collect()
    }
}

#[derive(Debug, thiserror::Error)]
enum CallError {
    #[error("{0}")]
    Refused(String),
    /// It may or may not have been done.
    #[error("{0}")]
    Unanswered(String),
}

/// Where plugins are found.
#[derive(Clone, Debug)]
pub struct Plugins {
    /// The first with a socket of the name counts.
    pub directories: Vec<PathBuf>,
    pub timeout: Duration,
}

impl Plugins {
    pub fn new(directories: Vec<PathBuf>) -> Self {
        Self { directories, timeout: CALL_TIMEOUT }
    }

    fn socket(&self, name: &str) -> Option<PathBuf> {
        let file = format!("{name}.sock");
        let mut places = self.directories.iter().flat_map(|dir| [dir.join(&file), dir.join(name).join(&file)]);
        places.find(|path| path.metadata().is_ok_and(|data| data.file_type().is_socket()))
    }

    async fn call(&self, plugin: &str, method: &str, body: Value) -> std::result::Result<Value, CallError> {
        let unanswered = |why: &dyn std::fmt::Display| CallError::Unanswered(format!("{method}: {why}"));
        let socket = self.socket(plugin).ok_or_else(|| unanswered(&"the plugin has no socket on this host"))?;
        let limit = if method == "Plugin.Activate" { ACTIVATE_TIMEOUT } else { self.timeout };
        let text = tokio::time::timeout(limit, post(&socket, method, &body)).await;
        let text = text.map_err(|_| unanswered(&format!("no answer within {} s", limit.as_secs())))?;
        let (is_ok, text) = text.map_err(|error| unanswered(&root_cause(&*error)))?;
        let answer: Value = serde_json::from_slice(&text).unwrap_or_default();
        match answer["Err"].as_str().filter(|error| !error.is_empty()) {
            Some(error) => Err(CallError::Refused(format!("{method}: {error:.500}"))),
            None if is_ok && answer.is_object() => Ok(answer),
            None => Err(unanswered(&"the answer is not in Docker's volume protocol")),
        }
    }

    /// The names of the volume plugins that answer now.
    async fn active(&self) -> Vec<String> {
        let entries = self.directories.iter().flat_map(|dir| names_in(dir).unwrap_or_default());
        let mut names: Vec<String> = entries.map(|name| name.trim_end_matches(".sock").to_owned()).collect();
        names.retain(|name| swarm_model::spec::is_plug_name(name) && is_plugin_driver(name));
        names.sort();
        names.dedup();
        let answers = join_all(names.iter().map(|name| self.call(name, "Plugin.Activate", json!({})))).await;
        let has_volumes =
            |answer: Value| answer["Implements"].as_array().is_some_and(|all| all.contains(&json!("VolumeDriver")));
        names
            .into_iter()
            .zip(answers)
            .filter_map(|(name, answer)| answer.is_ok_and(has_volumes).then_some(name))
            .collect()
    }
}

fn root_cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

/// Whether the status is a success, and the body.
#[expect(deprecated, reason = "the ring provider, as in pki::tls")]
async fn post(
    socket: &Path,
    method: &str,
    body: &Value,
) -> std::result::Result<(bool, Vec<u8>), Box<dyn std::error::Error + Send + Sync>> {
    // Unused, but the client would otherwise load the host's certificates.
    let tls = rustls::ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(rustls::RootCertStore::empty())
        .with_no_client_auth();
    let client = reqwest::Client::builder().tls_backend_preconfigured(tls).unix_socket(socket).no_proxy();
    let request = client.redirect(reqwest::redirect::Policy::none()).build()?.post(format!("http://plugin/{method}"));
    let kind = "application/vnd.docker.plugins.v1.2+json";
    let mut response =
        request.header("accept", kind).header("content-type", kind).body(body.to_string()).send().await?;
    let mut text = Vec::new();
    while let Some(chunk) = response.chunk().await?.filter(|_| text.len() < ANSWER_BYTES_MAX) {
        text.extend_from_slice(&chunk);
    }
    Ok((response.status().is_success(), text))
}

fn plugin_error(volume: &Volume) -> impl Fn(&dyn std::fmt::Display) -> VolumeError {
    |why| VolumeError::Plugin {
        name: volume.name.clone(),
        plugin: volume.plugin().unwrap_or_default().to_owned(),
        why: why.to_string(),
    }
}

/// A user that names only the plugin takes the volume with the options that it was created with.
pub(super) fn reuse(volume: Volume, options: &BTreeMap<String, String>) -> Result<Volume> {
    if *options == volume.options || *options == with_driver(volume.plugin().unwrap_or_default(), BTreeMap::new()) {
        return Ok(volume);
    }
    Err(plugin_error(&volume)(&"it exists with other options: use another name, since removing it may delete its data"))
}

impl Volumes {
    #[must_use]
    pub fn with_plugins(self, plugins: Plugins) -> Self {
        Self { plugins, ..self }
    }

    /// The volume plugins that answer now. Also has them unmount, in the background, what they were not told of.
    pub async fn drivers(&self) -> Vec<String> {
        let active = self.plugins.active().await;
        let names = if active.is_empty() { Default::default() } else { names_in(&self.dir).unwrap_or_default() };
        for name in names.into_iter().filter(|name| self.dir.join(name).join(MARKER).exists()) {
            let Ok((turn, volume)) = self.turns.of(&name).try_lock_owned().map(|turn| (turn, self.read(&name))) else {
                continue;
            };
            let Some(volume) = volume.ok().filter(|it| active.iter().any(|name| Some(name.as_str()) == it.plugin()))
            else {
                continue;
            };
            let this = self.clone();
            tokio::spawn(async move { (this.release_unheld(&volume).await, turn) });
        }
        active
    }

    async fn ask(&self, volume: &Volume, method: &str, mut body: Value) -> std::result::Result<Value, CallError> {
        body["Name"] = json!(volume.name);
        self.plugins.call(volume.plugin().unwrap_or_default(), &format!("VolumeDriver.{method}"), body).await
    }

    /// Has the plugin create the volume, unless it knows it.
    pub async fn create_in_plugin(&self, volume: &Volume) -> Result<()> {
        let created = match self.ask(volume, "Get", json!({})).await {
            Err(CallError::Refused(_)) => self.ask(volume, "Create", json!({ "Opts": volume.driver_options() })).await,
            found => found,
        };
        created.map(drop).map_err(|error| plugin_error(volume)(&error))
    }

    pub(super) async fn remove_from_plugin(&self, volume: &Volume) -> Result<()> {
        let _turn = self.turns.of(&volume.name).lock_owned().await;
        self.release_unheld(volume).await?;
        match self.ask(volume, "Get", json!({})).await {
            Err(CallError::Refused(_)) => Ok(()),
            Ok(_) => self.ask(volume, "Remove", json!({})).await.map(drop),
            Err(error) => Err(error),
        }
        .map_err(|error| plugin_error(volume)(&error))
    }

    /// Goes on to its end if the caller gives up.
    pub(super) async fn hold_in_plugin(&self, volume: &Volume, holder: &str) -> Result<()> {
        let turn = self.turns.of(&volume.name).lock_owned().await;
        let (this, held, holders) = (self.clone(), volume.clone(), self.dir.join(&volume.name).join(HOLDERS));
        let file = holders.join(holder);
        let hold = tokio::spawn(async move {
            let _turn = turn;
            std::fs::create_dir_all(&holders)
                .and_then(|()| std::fs::write(&file, ""))
                .map_err(failed("write", &file))?;
            let mounted = this.mount_from_plugin(&held).await;
            if mounted.is_err() {
                std::fs::remove_file(&file).map_err(failed("remove", &file))?;
            }
            mounted
        });
        hold.await.map_err(|error| plugin_error(volume)(&error))?
    }

    async fn mount_from_plugin(&self, volume: &Volume) -> Result<()> {
        let (error, data) = (plugin_error(volume), &volume.mountpoint);
        // The mount of a FUSE plugin that has died is there, but fails every call.
        let works = blocking(data, |data| Ok(is_mounted(data)? && std::fs::read_dir(data).is_ok()));
        if self.bounded(works).await.map_err(failed("check", data))? {
            return Ok(());
        }
        self.unmount_from_plugin(volume).await?;
        self.create_in_plugin(volume).await?;
        let marker = self.dir.join(&volume.name).join(MARKER);
        std::fs::write(&marker, "").map_err(failed("write", &marker))?;
        let answer = self.ask(volume, "Mount", self.mount_id(volume)).await.map_err(|why| error(&why))?;
        let source = answer["Mountpoint"].as_str().map(PathBuf::from).filter(|path| path.is_absolute());
        let source = source.ok_or_else(|| error(&"VolumeDriver.Mount: the answer has no absolute Mountpoint"))?;
        let hint = format!("cannot use {}, where it has mounted the volume", source.display());
        let bind = blocking(data, move |data| {
            mount(Some(&source), data, None::<&str>, MsFlags::MS_BIND, None::<&str>)?;
            Ok(mount(None::<&str>, data, None::<&str>, MsFlags::MS_PRIVATE, None::<&str>)?)
        });
        self.bounded(bind).await.map_err(|why| error(&format!("{hint}: {why}")))
    }

    /// For work on a plugin's file system, which may hang.
    async fn bounded<T>(&self, work: impl Future<Output = std::io::Result<T>>) -> std::io::Result<T> {
        tokio::time::timeout(self.plugins.timeout, work).await?
    }

    /// Tells the mounts of different hosts apart, for a plugin that serves several.
    fn mount_id(&self, volume: &Volume) -> Value {
        json!({ "ID": super::owned_name(&volume.created_at, &volume.mountpoint.to_string_lossy()) })
    }

    /// The caller has the volume's turn.
    pub(super) async fn release_unheld(&self, volume: &Volume) -> Result<()> {
        let holders = self.dir.join(&volume.name).join(HOLDERS);
        match names_in(&holders).map_err(failed("read", &holders))?.is_empty() {
            true => self.unmount_from_plugin(volume).await,
            false => Ok(()),
        }
    }

    async fn unmount_from_plugin(&self, volume: &Volume) -> Result<()> {
        let (data, marker) = (&volume.mountpoint, self.dir.join(&volume.name).join(MARKER));
        self.bounded(blocking(data, unmount_all)).await.map_err(failed("unmount", data))?;
        if !marker.exists() {
            return Ok(());
        }
        match self.ask(volume, "Unmount", self.mount_id(volume)).await {
            Err(error @ CallError::Unanswered(_)) => return Err(plugin_error(volume)(&error)),
            // As from a plugin that has restarted and forgotten the mount.
            Err(error) => tracing::warn!(volume = volume.name, %error, "a volume plugin refused to unmount"),
            Ok(_) => {}
        }
        std::fs::remove_file(&marker).map_err(failed("remove", &marker))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::{Arc, Mutex};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    /// Answers `Mount` with `mounted`, or never if that is empty. Returns the methods that were called.
    fn plugin(dir: &Path, mounted: String) -> (Arc<Mutex<Vec<String>>>, tokio::task::JoinHandle<()>) {
        let _ = std::fs::remove_file(dir.join("fake.sock"));
        let (listener, calls) = (tokio::net::UnixListener::bind(dir.join("fake.sock")).unwrap(), Arc::default());
        let seen: Arc<Mutex<Vec<String>>> = Arc::clone(&calls);
        let serve = tokio::spawn(async move {
            let mut hanging = Vec::new();
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = Vec::new();
                while !request.ends_with(b"}") && stream.read_buf(&mut request).await.unwrap() > 0 {}
                let method = String::from_utf8_lossy(&request).split(['.', ' ']).nth(2).unwrap().to_owned();
                let answer = if method == "Mount" { &mounted } else { r#"{"Implements": ["VolumeDriver"]}"# };
                seen.lock().unwrap().push(method);
                match answer {
                    "" => hanging.push(stream),
                    _ => stream.write_all(format!("HTTP/1.0 200 OK\r\n\r\n{answer}").as_bytes()).await.unwrap(),
                }
            }
        });
        (calls, serve)
    }

    async fn volumes(dir: &Path) -> Volumes {
        let plugins = Plugins { directories: vec![dir.into()], timeout: Duration::from_secs(2) };
        let volumes = Volumes::open(dir.join("volumes")).await.unwrap().with_plugins(plugins);
        volumes.create("v", BTreeMap::new(), with_driver("fake", BTreeMap::new())).await.unwrap();
        volumes
    }

    #[tokio::test]
    async fn a_volume_is_mounted_once_from_the_first_holder_to_the_last() {
        let (dir, remote) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let volumes = volumes(dir.path()).await;
        let (calls, _serve) = plugin(dir.path(), json!({ "Mountpoint": remote.path() }).to_string());
        for holder in ["one", "two"] {
            std::fs::write(volumes.hold("v", holder).await.unwrap().mountpoint.join(holder), "").unwrap();
        }
        for holder in ["one", "two"] {
            volumes.let_go(holder).await.unwrap();
        }
        volumes.remove("v").await.unwrap();
        assert_eq!(*calls.lock().unwrap(), ["Get", "Mount", "Unmount", "Get", "Remove"]);
        assert!(remote.path().join("two").exists());
    }

    #[tokio::test]
    async fn a_task_gets_a_plugin_s_volume_only_as_its_service_describes_it() {
        let dir = tempfile::tempdir().unwrap();
        let volumes = volumes(dir.path()).await;
        let mount = |options| volumes.create_for_task("v", BTreeMap::new(), options, None);
        mount(with_driver("fake", BTreeMap::new())).await.unwrap();
        assert!(mount(BTreeMap::new()).await.unwrap_err().to_string().contains("must name it"));
        let other = with_driver("fake", [("remote".to_owned(), "other".to_owned())].into());
        assert!(mount(other).await.unwrap_err().to_string().contains("may delete its data"));
    }

    #[tokio::test]
    async fn a_mount_that_fails_holds_nothing_and_the_next_plugin_is_told_to_unmount() {
        for (answer, expected) in [
            ("", "no answer within 2 s"),
            ("nonsense", "not in Docker's volume protocol"),
            (r#"{"Mountpoint": "here"}"#, "no absolute Mountpoint"),
            (r#"{"Mountpoint": "/no/such/place"}"#, "cannot use /no/such/place"),
            (r#"{"Err": "no such bucket"}"#, "no such bucket"),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let volumes = volumes(dir.path()).await;
            let (_, serve) = plugin(dir.path(), answer.to_owned());
            let (held, other) =
                tokio::join!(volumes.hold("v", "one"), volumes.create("w", BTreeMap::new(), BTreeMap::new()));
            assert!(other.is_ok() && held.as_ref().is_err_and(|it| it.to_string().contains(expected)), "{held:?}");
            assert!(volumes.holders().unwrap().is_empty());
            serve.abort();
            let _ = serve.await;
            assert!(volumes.drivers().await.is_empty());
            let (calls, _serve) = plugin(dir.path(), String::new());
            assert_eq!(volumes.drivers().await, ["fake"]);
            drop(volumes.turns.of("v").lock_owned().await);
            assert_eq!(*calls.lock().unwrap(), ["Activate", "Unmount"]);
            assert!(!dir.path().join("volumes/v").join(MARKER).exists());
        }
    }
}
