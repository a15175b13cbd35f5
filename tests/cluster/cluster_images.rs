//! Cluster images: uploads, copies and garbage collection.

use crate::harness::images::script;
use crate::harness::{Cluster, Probe as _, SOON, assert_success, wait_until};
use serde_json::json;
use sha2::{Digest as _, Sha256};
use std::process::{Command, Output};
use std::time::Duration;

const SCENARIO: &str = "cluster-images";
/// The leader surveys the nodes every 10 s, and retries a copy after 15 s.
const SURVEYED: Duration = Duration::from_secs(90);

fn tar(files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut tar = tar::Builder::new(Vec::new());
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(0);
        tar.append_data(&mut header, name, *content).expect("it is in memory");
    }
    tar.into_inner().expect("it is in memory")
}

struct Test {
    cluster: Cluster,
    /// A layer with busybox.
    base: Vec<u8>,
}

impl Test {
    fn new() -> Self {
        (1..=3).for_each(|host| Cluster::limit_disk(SCENARIO, host, "size=120m"));
        let cluster = Cluster::make(Cluster::name_of(SCENARIO), 3, &["--no-join", "--", "--image-gc-min-age", "0s"]);
        let rootfs = cluster.dir.path().join("base").display().to_string();
        script("demo-images.sh", &["base", &rootfs]);
        let packed = Command::new("tar").args(["-C", &rootfs, "-c", "."]).output().expect("tar runs");
        assert_success("tar", &packed);
        Self { cluster, base: packed.stdout }
    }

    /// Writes the archive of an image that has `page` in the file `/page`, and returns its path.
    fn archive(&self, name: &str, page: &str) -> String {
        let top = tar(&[("page", page.as_bytes())]);
        let diff_ids = [&self.base, &top].map(|layer| format!("sha256:{}", hex::encode(Sha256::digest(layer))));
        let config = json!({
            "os": "linux",
            "architecture": runtime::image::Platform::host().architecture,
            "config": { "Cmd": ["sleep", "600"], "Env": ["PATH=/bin:/usr/bin"] },
            "rootfs": { "type": "layers", "diff_ids": diff_ids },
        });
        let manifest = json!([{ "Config": "config", "RepoTags": [name], "Layers": ["base", "top"] }]);
        let (config, manifest) = (config.to_string(), manifest.to_string());
        let files = [
            ("base", &self.base[..]),
            ("top", &top),
            ("config", config.as_bytes()),
            ("manifest.json", manifest.as_bytes()),
        ];
        let path = self.cluster.dir.path().join(format!("{page}.tar"));
        std::fs::write(&path, tar(&files)).expect("the directory is writable");
        path.display().to_string()
    }

    fn upload(&self, host: u8, name: &str, page: &str) -> String {
        self.cluster.swarm(host, &["load", "--cluster", "-i", &self.archive(name, page)])
    }

    /// A column of `image ls --cluster --all`, for the versions of one repository.
    fn column(&self, repository: &str, field: &str) -> Vec<String> {
        let format = format!("{{{{.{field}}}}}");
        let listed = self.cluster.swarm(1, &["images", "--cluster", "--all", "--format", &format, repository]);
        listed.lines().map(str::to_owned).collect()
    }

    fn hosts_with(&self, image: &str) -> usize {
        (1..=3).filter(|host| self.cluster.try_swarm(*host, &["image", "inspect", image]).status.success()).count()
    }

    fn join(&self, host: u8, role: &str) {
        let token = self.cluster.swarm(1, &["join-token", "-q", role]);
        self.cluster.swarm(host, &["join", "--token", token.trim(), &self.cluster.host(1).address.to_string()]);
    }

    fn node_id(&self, host: u8) -> String {
        self.cluster.swarm(host, &["info", "--format", "{{.Swarm.NodeID}}"]).trim().to_owned()
    }

    /// Waits until the service `web` runs on host 3 with this page, and returns its container.
    fn wait_for_page(&self, page: &str) -> String {
        crate::harness::wait_for(page, SOON, || {
            let id = self.cluster.swarm(3, &["ps", "-q", "--filter", "name=web"]).trim().to_owned();
            (self.cluster.try_swarm(3, &["exec", &id, "cat", "/page"]).stdout == page.as_bytes()).then_some(id)
        })
    }
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in:\n{text}");
}

#[track_caller]
fn assert_refused(output: &Output, reason: &str) {
    assert!(!output.status.success(), "it succeeded, and should have failed with {reason:?}");
    assert_has(&String::from_utf8_lossy(&output.stderr), reason);
}

#[test]
fn images_are_uploaded_pinned_kept_on_two_nodes_and_collected() {
    let test = Test::new();
    let cluster = &test.cluster;
    cluster.swarm(1, &["init", "--advertise-addr", &cluster.host(1).address.to_string()]);
    assert_has(&test.upload(1, "app:1", "first"), "on 1 node, sent 2 of 2 layers");
    a_bad_archive_changes_nothing(&test);
    test.join(2, "worker");
    wait_until("the new node has a copy", SURVEYED, || test.column("app", "Copies") == ["2"]);
    test.join(3, "manager");
    cluster.wait_all_ready(1);
    wait_until("host 3 is a manager", SOON, || cluster.try_swarm(3, &["node", "ls"]).status.success());

    a_service_is_pinned_and_rolled_back(&test);
    a_stack_token_gets_nothing_of_others(&test);
    images_are_imported_pushed_and_removed(&test);
    a_full_disk_loses_only_spare_copies(&test);

    // Host 2 holds the first version, and has no container of it.
    cluster.swarm(2, &["system", "prune", "--all", "--force"]);
    let first = test.column("app", "ID").remove(1);
    assert_refused(&cluster.try_swarm(2, &["rmi", "--force", &first]), "keeps it for the cluster");
    let lost = test.node_id(2);
    cluster.dev(&["kill", "2"]);
    cluster.swarm(1, &["node", "rm", "--force", &lost]);
    wait_until("the lost holder is replaced", SURVEYED, || test.column("app", "Copies") == ["2", "2"]);
}

fn a_bad_archive_changes_nothing(test: &Test) {
    let (before, path) = (test.column("app", "Reference"), test.archive("app:1", "damaged"));
    let mut bytes = std::fs::read(&path).expect("it was written");
    bytes[100_000] ^= 1;
    for (content, reason) in [(&bytes[..], "is corrupt"), (&bytes[..bytes.len() / 2], "truncated")] {
        std::fs::write(&path, content).expect("the directory is writable");
        assert_refused(&test.cluster.try_swarm(1, &["load", "--cluster", "-i", &path]), reason);
    }
    std::fs::write(&path, "").expect("the directory is writable");
    assert_refused(&test.cluster.try_swarm(1, &["import", "--cluster", &path, "app:1"]), "it is empty");
    assert_refused(&test.cluster.try_swarm(1, &["push", "--cluster", "absent"]), "swarm load --cluster");
    assert_eq!(test.column("app", "Reference"), before);
}

fn a_service_is_pinned_and_rolled_back(test: &Test) {
    let cluster = &test.cluster;
    let image = || cluster.swarm(1, &["service", "inspect", "-f", "{{.Spec.TaskTemplate.ContainerSpec.Image}}", "web"]);
    let first = test.column("app", "Reference").remove(0);
    // Host 3 has no layer yet, and takes the base from a holder.
    assert_has(&test.upload(3, "other:1", "other"), "on 2 nodes, sent 1 of 2 layers");
    let on_host_3 = format!("--constraint=node.id=={}", test.node_id(3));
    cluster.docker(1, &["service", "create", "-d", "--name=web", "--stop-grace-period=1ms", &on_host_3, "app:1"]);
    assert_eq!(image().trim(), first);
    let container = test.wait_for_page("first");

    assert_has(&test.upload(1, "app:1", "first"), "sent 0 of 2 layers");
    cluster.swarm(1, &["service", "update", "-d", "--no-resolve-image", "--image", "app:1", "web"]);
    assert_eq!((image().trim(), test.wait_for_page("first")), (first.as_str(), container));

    assert_has(&test.upload(1, "app:1", "second"), "sent 1 of 2 layers");
    cluster.swarm(1, &["service", "update", "-d", "--image", "app:1", "web"]);
    test.wait_for_page("second");
    assert_eq!(test.column("app", "InUse"), ["web", "history"]);
    assert_refused(&cluster.try_swarm(1, &["rmi", "--cluster", "app:1"]), "in use by service web");
    cluster.swarm(1, &["service", "rollback", "-d", "web"]);
    test.wait_for_page("first");
}

fn a_stack_token_gets_nothing_of_others(test: &Test) {
    let cluster = &test.cluster;
    let private = test.archive("shop-web:1", "private");
    cluster.swarm(1, &["load", "--cluster", "--stack", "shop", "-i", &private]);
    let token = cluster.swarm(1, &["token", "create", "--stack", "blog", "blog"]);
    let as_blog = |args: &[&str]| {
        cluster.swarm_command(1).env("SWARM_TOKEN", token.trim()).args(args).output().expect("the binary runs")
    };
    for name in ["shop-web:1", "app:1"] {
        assert_refused(&as_blog(&["load", "--cluster", "-t", name, "-i", &private]), "outside this token's scope");
    }
    let pinned = test.column("shop-web", "Reference").remove(0);
    let create = ["service", "create", "-d", "--no-resolve-image", "-l", "com.docker.stack.namespace=blog", &pinned];
    assert_refused(&as_blog(&create), "outside this token's scope");
    // The base is that of a shared image. The node has the other layer too, but only for the shop.
    let loaded = as_blog(&["load", "--cluster", "-t", "blog-web:1", "-i", &private]);
    assert_success("the upload for its own stack", &loaded);
    assert_has(&String::from_utf8_lossy(&loaded.stdout), "sent 1 of 2 layers");
    assert_eq!(test.column("blog-web", "Stacks"), ["blog"]);
    assert!(!String::from_utf8_lossy(&as_blog(&["images", "--cluster"]).stdout).contains("shop-web"));
}

fn images_are_imported_pushed_and_removed(test: &Test) {
    let cluster = &test.cluster;
    let rootfs = cluster.dir.path().join("rootfs.tar").display().to_string();
    std::fs::write(&rootfs, tar(&[("page", b"imported")])).expect("the directory is writable");
    let imported = cluster.swarm(1, &["import", "--cluster", "--platform", "linux/s390x", &rootfs, "foreign:1"]);
    assert_has(&imported, "(linux/s390x) on 2 nodes");
    let id = test.column("foreign", "ID").remove(0);
    assert_has(&cluster.swarm(1, &["rmi", "--cluster", "foreign:1"]), "Deleted: foreign:1@sha256:");
    assert_eq!(test.hosts_with(&id), 0);

    cluster.swarm(3, &["load", "-i", &test.archive("other:1", "pushed")]);
    assert_has(&cluster.swarm(3, &["push", "--cluster", "other:1"]), "on 2 nodes");
    let (earlier, id) = (test.column("other", "Reference").remove(1), test.column("other", "ID").remove(1));
    let planned = cluster.swarm(1, &["image", "prune", "--cluster", "--dry-run"]);
    assert_has(&planned, &format!("Would delete from the cluster: {earlier}"));
    assert_eq!((planned.matches(&format!(": {id} ")).count(), test.hosts_with(&id)), (2, 2), "{planned}");
    assert_has(&cluster.swarm(1, &["image", "prune", "--cluster", "--force"]), &earlier);
    assert_eq!((test.column("other", "Copies"), test.hosts_with(&id)), (vec!["2".to_owned()], 0));
    assert_eq!(test.column("app", "Copies"), ["2", "2"]);
}

fn a_full_disk_loses_only_spare_copies(test: &Test) {
    let cluster = &test.cluster;
    cluster.swarm(1, &["load", "-i", &test.archive("only:1", "only")]);
    let fillers = [1, 2, 3].map(|host| {
        cluster.swarm(host, &["load", "-i", &test.archive("spare:1", "spare")]);
        let data = &cluster.host(host).data;
        let disk = nix::sys::statvfs::statvfs(data).expect("the directory exists");
        let bytes = (disk.blocks_available() - disk.blocks() * 12 / 100) * disk.fragment_size();
        std::fs::write(data.join("filler"), vec![1; bytes.try_into().expect("it fits")]).expect("12% stay free");
        data.join("filler")
    });
    wait_until("the third copy is collected", SURVEYED, || test.hosts_with("spare:1") < 3);
    // Takes at once whatever a later collection could.
    cluster.swarm(1, &["image", "prune", "--cluster", "--force"]);
    assert_eq!((test.hosts_with("spare:1"), test.hosts_with("only:1")), (2, 1));
    assert_eq!(test.column("app", "Copies"), ["2", "2"]);
    fillers.iter().for_each(|filler| std::fs::remove_file(filler).expect("the filler exists"));
}
