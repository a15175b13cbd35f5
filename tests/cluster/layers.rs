//! Nodes fetch layers from each other.

use std::collections::BTreeSet;
use std::fs::File;
use std::process::{Child, Command, Stdio};

use crate::harness::{Cluster, Probe as _, SOON, assert_success, http, tool, wait_for, wait_until};

/// Runs on host 1 and logs every request.
struct Registry(Child);

impl Drop for Registry {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

struct Test {
    cluster: Cluster,
    /// The repository in the registry.
    name: String,
}

impl Test {
    fn start_registry(&self) -> Registry {
        let (cluster, path) = (&self.cluster, |name: &str| self.cluster.dir.path().join(name));
        let storage = format!("storage: {{filesystem: {{rootdirectory: {}}}}}", path("registry").display());
        let config = format!("version: 0.1\nlog: {{level: error}}\n{storage}\nhttp: {{addr: ':5000'}}\n");
        std::fs::write(path("registry.yml"), config).expect("the directory is writable");
        let mut command = Command::new(tool("docker-registry"));
        command
            .arg("serve")
            .arg(path("registry.yml"))
            .stdout(File::create(path("access.log")).expect("the directory is writable"));
        let registry =
            Registry(cluster.within(1, || command.stderr(Stdio::null()).spawn().expect("docker-registry runs")));
        let address = cluster.host(1).address;
        wait_until("the registry responds", SOON, || cluster.within(1, || http::get(address, 5000, "/v2/").is_ok()));
        registry
    }

    /// Asserts that this many blobs have been downloaded so far, each once.
    fn assert_downloads(&self, count: usize) {
        let blobs = wait_for("the access log is written", SOON, || {
            let log = std::fs::read_to_string(self.cluster.dir.path().join("access.log")).expect("the log exists");
            let blob = |line: &str| Some(line.split_once("\"GET /v2/web/blobs/")?.1.split(' ').next()?.to_owned());
            Some(log.lines().filter_map(blob).collect::<Vec<_>>()).filter(|blobs| blobs.len() >= count)
        });
        assert_eq!((blobs.len(), blobs.iter().collect::<BTreeSet<_>>().len()), (count, count), "{blobs:#?}");
    }

    fn join(&self, host: u8) {
        let token = self.cluster.swarm(1, &["join-token", "-q", "worker"]);
        self.cluster.swarm(host, &["join", "--token", token.trim(), &self.cluster.host(1).address.to_string()]);
    }

    /// Makes an image on `host` of the base layer and one that holds `/page`.
    fn commit(&self, host: u8, page: &str, name: &str) {
        self.cluster.swarm(
            host,
            &["run", "--name", "new", "--network", "none", "app:1", "sh", "-c", &format!("echo {page} > /page")],
        );
        self.cluster.swarm(host, &["commit", "--change", r#"CMD ["sleep", "3600"]"#, "new", name]);
        self.cluster.swarm(host, &["rm", "new"]);
    }

    fn create(&self, service: &str, options: &[&str], image: &str) {
        let create = ["service", "create", "-d", "--name", service, "--stop-signal", "KILL"];
        self.cluster.swarm(1, &[&create[..], options, &[image]].concat());
    }

    /// A service with one task, on `host`, whose image is not pinned.
    fn create_on(&self, host: u8, service: &str, image: &str) {
        let constraint = format!("node.id=={}", self.cluster.node_id(host));
        self.create(service, &["--no-resolve-image", "--restart-delay", "100ms", "--constraint", &constraint], image);
    }

    fn page(&self, service: &str) -> String {
        self.cluster.swarm(1, &["service", "exec", service, "cat", "/page"]).trim().to_owned()
    }

    fn wait_for_error(&self, service: &str, parts: &[&str]) {
        wait_until(&format!("a task of {service} fails with {parts:?}"), SOON, || {
            let tasks = self.cluster.tasks(1, service).unwrap_or_default();
            assert!(tasks.iter().all(|task| task.state != "running"), "{tasks:?}");
            tasks.iter().any(|task| parts.iter().all(|part| task.error.contains(part)))
        });
    }

    /// Overwrites `/page` in the layer of `host` that has this page.
    fn damage(&self, host: u8, page: &str) {
        let layers =
            std::fs::read_dir(self.cluster.host(host).data.join("images/layers")).expect("the store has layers");
        let mut files = layers.map(|layer| layer.expect("an entry").path().join("diff/page"));
        let file = files
            .find(|file| std::fs::read_to_string(file).is_ok_and(|text| text.trim() == page))
            .expect("the layer is there");
        std::fs::write(file, format!("{}\n", page.to_uppercase())).expect("the layer is writable");
    }
}

#[test]
fn five_nodes_download_each_layer_once_and_images_travel_without_a_registry() {
    prereq::require!("docker-registry");
    let options = ["--no-join", "--", "--insecure-registry", "0.0.0.0/0"];
    let cluster = Cluster::make(Cluster::name_of("layers"), 6, &options);
    let address = cluster.host(1).address.to_string();
    let test = Test { cluster, name: format!("{address}:5000/web") };
    test.cluster.swarm(1, &["init", "--advertise-addr", &address]);
    (2..=5).for_each(|host| test.join(host));
    let registry = test.start_registry();
    each_layer_is_downloaded_once(&test);
    drop(registry);

    test.join(6);
    test.cluster.wait_running(1, "pinned", 6, SOON);
    test.cluster.wait_running(1, "tagged", 6, SOON);
    test.cluster.swarm(1, &["service", "rm", "pinned", "tagged"]);
    a_damaged_source_is_named_and_the_next_one_is_used(&test);
    a_tag_that_nodes_disagree_on_is_refused(&test);
    a_stack_token_gets_no_private_image_by_id(&test);
}

fn each_layer_is_downloaded_once(test: &Test) {
    let (cluster, name) = (&test.cluster, |tag| format!("{}:{tag}", test.name));
    // Host 6 is not a member yet, and keeps nothing of what it pushes.
    let base = cluster.make_app(1, "base\n").display().to_string();
    cluster.swarm(6, &["load", "-i", &base]);
    for tag in ["one", "two", "three"] {
        test.commit(6, tag, &name(tag));
        cluster.swarm(6, &["push", &name(tag)]);
    }
    cluster.swarm(6, &["image", "prune", "--all", "--force"]);
    assert_eq!(cluster.swarm(6, &["images", "-q"]), "");

    // Pinned here, since a lookup by `service create` would download the configuration to learn the platform.
    let digest = |tag| {
        let link = format!("registry/docker/registry/v2/repositories/web/_manifests/tags/{tag}/current/link");
        format!("{}@{}", name(tag), std::fs::read_to_string(cluster.dir.path().join(link)).expect("the tag was pushed"))
    };
    test.create("pinned", &["--mode", "global", "--no-resolve-image", "--update-parallelism", "0"], &digest("one"));
    test.create("tagged", &["--mode", "global", "--no-resolve-image"], &name("two"));
    cluster.wait_running(1, "pinned", 5, SOON);
    cluster.wait_running(1, "tagged", 5, SOON);
    assert_eq!([test.page("pinned"), test.page("tagged")], ["one", "two"]);
    // The base, and a layer and a configuration for each image.
    test.assert_downloads(5);

    cluster.swarm(1, &["service", "update", "-d", "--no-resolve-image", "--image", &digest("three"), "pinned"]);
    wait_until("all tasks are updated", SOON, || {
        cluster.running(1, "pinned").iter().filter(|task| task.image == digest("three")).count() == 5
    });
    assert_eq!(test.page("pinned"), "three");
    test.assert_downloads(7);
}

fn a_damaged_source_is_named_and_the_next_one_is_used(test: &Test) {
    let cluster = &test.cluster;
    // Nothing listens at this port of a host's own loopback.
    let name = "127.0.0.1:1/local:1";
    cluster.swarm(2, &["tag", &format!("{}:two", test.name), "app:1"]);
    test.commit(2, "committed", name);
    test.create_on(3, "first", name);
    cluster.wait_running(1, "first", 1, SOON);
    assert_eq!(test.page("first"), "committed");
    let archive = cluster.dir.path().join("local.tar").display().to_string();
    cluster.swarm(2, &["save", "-o", &archive, name]);

    test.damage(2, "committed");
    test.damage(3, "committed");
    test.create_on(4, "second", name);
    let corrupt = |host| format!("from node {}-{host}: layer 3 does not match its digest", cluster.name);
    test.wait_for_error("second", &["registry 127.0.0.1:1 cannot be reached", &corrupt(2), &corrupt(3)]);
    cluster.swarm(5, &["load", "-i", &archive]);
    cluster.wait_running(1, "second", 1, SOON);
    assert_eq!(test.page("second"), "committed");
}

fn a_tag_that_nodes_disagree_on_is_refused(test: &Test) {
    let (cluster, name) = (&test.cluster, "127.0.0.1:1/local:1");
    // The tag is another image on host 2 than on host 5. Hosts 3 and 4 only have copies.
    cluster.swarm(2, &["tag", "app:1", name]);
    let id = cluster.swarm(5, &["image", "inspect", "--format", "{{.Id}}", name]);
    test.create_on(6, "by-id", id.trim());
    cluster.wait_running(1, "by-id", 1, SOON);
    test.create_on(1, "ambiguous", name);
    test.wait_for_error("ambiguous", &["nodes have different images named"]);
    cluster.swarm(1, &["service", "rm", "first", "second", "by-id", "ambiguous"]);
}

fn a_stack_token_gets_no_private_image_by_id(test: &Test) {
    let (cluster, name) = (&test.cluster, "127.0.0.1:1/private:1");
    test.commit(2, "private", name);
    let id = cluster.swarm(2, &["image", "inspect", "--format", "{{.Id}}", name]);
    let token = cluster.swarm(1, &["token", "create", "--stack", "blog", "blog"]);
    let create = |service: &str, host: u8, image: &str| {
        let constraint = format!("node.id=={}", cluster.node_id(host));
        let mut command = cluster.swarm_command(1);
        command.env("SWARM_TOKEN", token.trim()).args([
            "service",
            "create",
            "-d",
            "--no-resolve-image",
            "--name",
            service,
        ]);
        command.args([
            "-l",
            "com.docker.stack.namespace=blog",
            "--stop-signal",
            "KILL",
            "--constraint",
            &constraint,
            image,
        ]);
        assert_success("service create with a stack token", &command.output().expect("the binary runs"));
    };
    // Host 2 has it in its cache, and host 3 would fetch it from there.
    for (service, host, image) in [("a", 2, id.trim()), ("b", 3, id.trim())] {
        create(service, host, image);
        test.wait_for_error(service, &["a stack token can use only"]);
    }
    for (service, host, image) in [("public", 3, &*format!("{}:two", test.name)), ("here", 2, name), ("there", 3, name)]
    {
        create(service, host, image);
        cluster.wait_running(1, service, 1, SOON);
    }
}
