//! The benchmark's images, and the registry (CNCF Distribution) that serves them to a cluster.

use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use serde_json::{Value, json};

use crate::client::Client;
use crate::system::{TIMEOUT, in_repository, program, run, spawn_in, temporary_directory, wait_for};

const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const CONFIG: &str = "application/vnd.oci.image.config.v1+json";
const LAYER: &str = "application/vnd.oci.image.layer.v1.tar+gzip";
const PORT: u16 = 5000;

/// A registry's storage with `small:1` and `small:2`, which hold busybox, and `large:1`.
pub struct Images {
    dir: tempfile::TempDir,
    /// Describes the large image in the report.
    pub large: String,
}

/// A running registry; dropping it stops it.
pub struct Registry {
    process: Child,
    /// `host:port`
    pub address: String,
}

impl Drop for Registry {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn shell(script: &str, file: &Path) -> String {
    run(program("bash").args(["-o", "pipefail", "-ec", script, "bash"]).arg(file)).trim().to_owned()
}

impl Images {
    pub fn create() -> Self {
        let mut images = Self { dir: temporary_directory(), large: String::new() };
        let socket = images.path("registry.sock");
        let mut command = images.command(&json!({"net": "unix", "addr": socket}));
        let log = std::fs::File::create(images.path("push.log")).expect("the directory is writable");
        command.stdout(log.try_clone().expect("a second descriptor")).stderr(log);
        let process = command.spawn().expect("docker-registry starts; scripts/setup.sh bench fetches it");
        let _registry = Registry { process, address: String::new() };
        let mut client = wait_for("the registry listens", || Client::connect(&socket, TIMEOUT).ok());

        let root = images.path("small");
        run(Command::new(in_repository("scripts/demo-images.sh")).arg("base").arg(&root));
        for tag in ["1", "2"] {
            std::fs::write(root.join("version"), tag).expect("the directory is writable");
            shell(r#"tar -C "$1" -czf "$1.tar.gz" ."#, &root);
            images.push(&mut client, "small", tag, &[images.path("small.tar.gz")]);
        }

        let directory = in_repository("target/tools/bench-image");
        let layers = [1, 2, 3].map(|number| directory.join(format!("{number}.tar.gz")));
        images.push(&mut client, "large", "1", &layers);
        let total =
            |script| layers.iter().map(|file| shell(script, file).parse::<u64>().expect("a count")).sum::<u64>();
        images.large = format!(
            "{} MB unpacked, {} MB compressed and {} entries in {} layers",
            total(r#"gzip -l "$1" | awk 'END { print $2 }'"#) / 1_000_000,
            total(r#"wc -c < "$1""#) / 1_000_000,
            total(r#"tar -tzf "$1" | wc -l"#),
            layers.len()
        );
        images
    }

    /// Starts a registry at an IP address of a network namespace. It listens once the log says so.
    pub fn serve(&self, namespace: &str, ip: &str) -> Registry {
        let (address, log) = (format!("{ip}:{PORT}"), self.path("registry.log"));
        let process = spawn_in(namespace, "registry", &mut self.command(&json!({"addr": address})), &log);
        let registry = Registry { process, address };
        wait_for("the registry listens", || std::fs::read_to_string(&log).ok()?.find("listening on"));
        registry
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn command(&self, http: &Value) -> Command {
        let storage = json!({"filesystem": {"rootdirectory": self.path("storage")}});
        let file = self.path("registry.yml");
        std::fs::write(&file, format!("version: 0.1\nstorage: {storage}\nhttp: {http}\n")).expect("it is writable");
        let mut command = program("docker-registry");
        command.arg("serve").arg(file);
        command
    }

    fn push(&self, client: &mut Client, name: &str, tag: &str, layers: &[PathBuf]) {
        let diff_id = |file: &PathBuf| format!("sha256:{}", shell(r#"gzip -dc "$1" | sha256sum | cut -c1-64"#, file));
        let config = json!({
            "architecture": if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" },
            "os": "linux",
            "config": {"Env": ["PATH=/usr/bin:/bin"]},
            "rootfs": {"type": "layers", "diff_ids": layers.iter().map(diff_id).collect::<Vec<_>>()},
        });
        std::fs::write(self.path("config.json"), config.to_string()).expect("the directory is writable");
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": upload(client, name, CONFIG, &self.path("config.json")),
            "layers": layers.iter().map(|file| upload(client, name, LAYER, file)).collect::<Vec<_>>(),
        });
        put(client, &format!("/v2/{name}/manifests/{tag}"), MANIFEST, manifest.to_string().as_bytes());
    }
}

/// Uploads a blob and returns its descriptor.
fn upload(client: &mut Client, name: &str, media_type: &str, file: &Path) -> Value {
    let digest = format!("sha256:{}", shell(r#"sha256sum "$1" | cut -c1-64"#, file));
    let bytes = std::fs::read(file).expect("it has just been read");
    let session = client.json("POST", &format!("/v2/{name}/blobs/uploads/"), &Value::Null).expect("a response");
    assert_eq!(session.status, 202, "upload to {name}: {}", session.text());
    put(client, &format!("{}&digest={digest}", session.location), "application/octet-stream", &bytes);
    json!({"mediaType": media_type, "digest": digest, "size": bytes.len()})
}

fn put(client: &mut Client, path: &str, media_type: &str, body: &[u8]) {
    let response = client.send("PUT", path, media_type, body).expect("a response");
    assert_eq!(response.status, 201, "PUT {path}: {}", response.text());
}
