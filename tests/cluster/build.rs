//! Building images on the client and deploying them without a registry.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::harness::builder::{BUSYBOX, Builder};
use crate::harness::http::get;
use crate::harness::{Cluster, SOON, assert_success, tool, wait_until};

const STEPS: &str = r#"ARG GREETING=unset
RUN --mount=type=secret,id=token mkdir /www && echo "$GREETING $(wc -c < /run/secrets/token)" > /www/inputs
COPY index.html /www/
CMD ["httpd", "-f", "-p", "8080", "-h", "/www"]
"#;

const STACK: &str = "services:
  web:
    build: &build {context: app, network: none, args: {GREETING: '--$$(hello)'}, secrets: [token]}
    pull_policy: never
    ports: ['8080:8080']
    stop_grace_period: 0s
    deploy: {mode: global, update_config: {parallelism: 0, monitor: 1ms}}
  worker: {build: *build, image: twin, deploy: {replicas: 0}}
  user: {image: twin, deploy: {replicas: 0}}
secrets: {token: {environment: TOKEN}}
";

/// `a` is built from the image of `z`, both by its name and as a context.
const LAYERS: &str = r#"services:
  a:
    build:
      context: app
      additional_contexts: {site: 'service:z'}
      dockerfile_inline: "ARG BASE=localhost/base:1\nFROM $$BASE\nCOPY --from=site /www/index.html /copy"
    deploy: &idle {replicas: 0, update_config: {monitor: 1ms}}
  z:
    image: localhost/base:1
    build: {context: app, network: none, args: {GREETING: '--$$(hello)'}, secrets: [token]}
    deploy: *idle
secrets: {token: {environment: TOKEN}}
"#;

const TOKEN: &str = "hunter2";

/// The stack `shop` in a directory.
struct Shop<'a> {
    cluster: &'a Cluster,
    builder: &'a Builder,
    app: PathBuf,
    /// Variables of every command, over the builder's.
    env: Vec<(&'static str, String)>,
}

impl<'a> Shop<'a> {
    fn new(cluster: &'a Cluster, builder: &'a Builder) -> Self {
        let shop = Self { cluster, builder, app: builder.context("app"), env: vec![("TOKEN", TOKEN.into())] };
        shop.write("Dockerfile", &format!("{BUSYBOX}{STEPS}"));
        shop.write("../stack.yml", STACK);
        shop
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.app.join(name), text).expect("the directory is writable");
    }

    fn command(&self, line: &str) -> Command {
        let mut command = self.builder.command(self.cluster, 1);
        command.current_dir(self.builder.dir.path()).envs(self.env.clone()).args(line.split(' '));
        command
    }

    /// Runs a command that must succeed, and returns its standard error.
    fn run(&self, line: &str) -> String {
        let output = self.command(line).output().expect("swarm runs");
        assert_success(line, &output);
        errors(&output)
    }

    /// Runs a command that must fail, and returns its standard error.
    fn fail(&self, line: &str) -> String {
        let output = self.command(line).output().expect("swarm runs");
        assert_eq!(output.status.code(), Some(1), "{line}: {}", errors(&output));
        errors(&output)
    }

    fn image(&self, service: &str) -> String {
        let format = "{{.Spec.TaskTemplate.ContainerSpec.Image}}";
        self.cluster.swarm(1, &["service", "inspect", "--format", format, service]).trim().to_owned()
    }

    /// The current tasks, and the specifications that they would be replaced for.
    fn state(&self) -> (BTreeSet<String>, String) {
        let tasks = self.cluster.swarm(1, &["service", "ps", "-q", "--filter", "desired-state=running", "shop_web"]);
        let specs = ["service", "inspect", "--format", "{{json .Spec}}", "shop_web", "shop_worker", "shop_user"];
        (tasks.lines().map(str::to_owned).collect(), self.cluster.swarm(1, &specs))
    }

    fn wait_for_page(&self, path: &str, text: &str) {
        for host in &self.cluster.hosts {
            let page = || self.cluster.within(host.index, || get(host.address, 8080, path));
            wait_until(&format!("{path} is {text:?}"), SOON, || page().is_ok_and(|page| page.text().trim() == text));
        }
    }

    /// What must hold with every builder: one build, no restart without a change, one layer for a change.
    fn deploy_and_redeploy(&self, label: &str) {
        self.write("index.html", &format!("{label} one"));
        let first = self.run("stack deploy --build -c stack.yml shop");
        assert_eq!(first.lines().filter(|line| line.starts_with("Building ")).count(), 1, "{first}");
        assert!(first.contains("twin:latest: sent 0 of 4 layers") && !first.contains(TOKEN), "{first}");
        self.wait_for_page("/", &format!("{label} one"));
        self.wait_for_page("/inputs", &format!("--$(hello) {}", TOKEN.len()));
        assert!(self.image("shop_web").starts_with("shop-web:latest@sha256:"));
        assert_eq!(self.image("shop_user"), self.image("shop_worker"));

        let before = self.state();
        // As a new checkout would: the same content at a later time.
        self.write("index.html", &format!("{label} one"));
        let again = self.run("stack deploy --build -c stack.yml shop");
        assert!(again.contains("shop-web:latest: sent 0 of 4 layers"), "{again}");
        self.run("stack deploy -c stack.yml shop");
        self.run("stack diff -c stack.yml shop");
        assert_eq!(self.state(), before);

        self.write("index.html", &format!("{label} two"));
        let changed = self.run("stack deploy --build -c stack.yml shop");
        assert!(changed.contains("shop-web:latest: sent 1 of 4 layers"), "{changed}");
        self.wait_for_page("/", &format!("{label} two"));

        self.write("../layers.yml", LAYERS);
        self.run("stack deploy --build --pull -c layers.yml layers");
        let copies = self.cluster.swarm(1, &["service", "run", "layers_a", "cat", "/www/index.html", "/copy"]);
        assert_eq!(copies, format!("{label} two").repeat(2));
    }
}

fn errors(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn signal(child: &Child, signal: Signal) {
    kill(Pid::from_raw(child.id().try_into().expect("a process ID")), signal).expect("the process exists");
}

#[test]
fn buildah_builds_a_stack_and_failures_leave_it_untouched() {
    prereq::require!("buildah", "busybox");
    let (cluster, builder) = (Cluster::up("build", 2), Builder::new());
    let shop = Shop::new(&cluster, &builder);
    assert!(shop.fail("stack deploy -c stack.yml shop").contains("deploy with --build"));
    assert!(shop.run("stack plan -c stack.yml shop").contains("has not been built"));
    let mut bare = shop.command("stack deploy --build -c stack.yml shop");
    let none = errors(&bare.env("PATH", builder.scratch()).env_remove("SWARM_BUILDER").output().expect("swarm runs"));
    assert!(none.contains("podman: not installed") && none.contains("apt install buildah"), "{none}");

    shop.deploy_and_redeploy("buildah");
    assert_eq!(cluster.swarm(1, &["secret", "ls", "-q"]), "", "a build secret stays on the client");

    // The first build succeeds with new content, and the second fails.
    let before = shop.state();
    shop.write("index.html", "three");
    let broken = "services: {zz: {build: {context: app, dockerfile_inline: \"FROM scratch\\nCOPY absent /\"}}}";
    shop.write("../broken.yml", broken);
    let failed = shop.fail("stack deploy --build --quiet -c stack.yml -c broken.yml shop");
    assert!(failed.contains("absent") && failed.contains("cannot build shop-zz:latest for linux/"), "{failed}");
    // What only the cluster can reject is rejected before any build.
    shop.write("../other.yml", "services: {web: {build: app, ports: ['8080:80']}}");
    let taken = shop.fail("stack deploy --build -c other.yml other");
    assert!(taken.contains("8080") && !taken.contains("Building"), "{taken}");

    shop.write("Slow", &format!("{BUSYBOX}RUN echo started && exec sleep 600\n"));
    let mut slow = shop.command("build -t shop-web -f app/Slow app").stderr(Stdio::piped()).spawn().expect("it runs");
    let mut lines = BufReader::new(slow.stderr.take().expect("a pipe")).lines().map_while(Result::ok);
    assert!(lines.any(|line| line == "started"));
    let ours = || {
        let names = std::fs::read_dir(builder.scratch()).expect("a directory").flatten().map(|entry| entry.file_name());
        names.filter(|name| name.to_string_lossy().starts_with("swarm-build-")).count()
    };
    assert_eq!(ours(), 1);
    signal(&slow, Signal::SIGINT);
    assert_eq!((slow.wait().expect("it ends").code(), ours()), (Some(130), 0));

    shop.run("stack deploy -c stack.yml shop");
    assert_eq!(shop.state(), before, "no name has moved");

    // A build alone changes no service; the next deploy takes it, and a rollback returns to the image before.
    let quiet = shop.run("build --quiet -c stack.yml --service web shop");
    assert!(!quiet.contains("sent") && !quiet.contains("already in the cluster"), "{quiet}");
    assert_eq!(shop.state(), before);
    shop.run("stack deploy -c stack.yml shop");
    shop.wait_for_page("/", "three");
    shop.run("stack rollback shop");
    shop.wait_for_page("/", "buildah two");

    // Both platforms share cached layers, and must still get an image each.
    shop.write("Data", "FROM scratch\nCOPY index.html /\n");
    let both = || {
        builder.swarm(
            &cluster,
            1,
            &["build", "-t", "data", "--platform=amd64,arm64", "-f", &shown(&shop.app.join("Data")), &shown(&shop.app)],
        )
    };
    let (first, second) = (both(), both());
    assert_success("swarm build", &first);
    assert!(first.stdout.starts_with(b"data:latest@sha256:") && first.stdout == second.stdout, "{}", errors(&second));
    let listed = cluster.swarm(1, &["image", "ls", "--cluster"]);
    assert!(listed.contains("arm64"), "{listed}");

    // buildx probes for GPUs with a container that cannot be created, whose anonymous volumes must go with it.
    assert!(
        !cluster
            .try_swarm(1, &["create", "-v", "/state", "--gpus", "device=absent", &shop.image("shop_web")])
            .status
            .success()
    );
    wait_until("the volume is removed", SOON, || cluster.swarm(1, &["volume", "ls", "-q"]).is_empty());
    assert!(!builder.buildah(&["images", "--noheading"]).contains("localhost/"), "no name is set in the builder");
}

#[test]
fn a_builder_hands_over_only_the_layers_that_the_cluster_lacks() {
    prereq::require!("buildah", "busybox");
    let builder = Builder::new();
    let home = shown(builder.dir.path());
    // It notes the files that a push or an export has left and that are large enough to be busybox.
    let wrapper = format!(
        "#!/bin/sh\n{} \"$@\" || exit\n[ $1 != push ] || find \"$TMPDIR\" -type f -size +100k > {home}/large\n",
        tool("buildah").display()
    );
    let program = builder.dir.path().join("buildah");
    std::fs::write(&program, wrapper).expect("the directory is writable");
    std::fs::set_permissions(program, std::fs::Permissions::from_mode(0o755)).expect("the file is ours");
    let path = format!("{home}:{}", std::env::var("PATH").expect("PATH is set"));
    let cluster = Cluster::up("handover", 1);
    let mut shop = Shop::new(&cluster, &builder);
    shop.env.extend([("HOME", home.clone()), ("PATH", path)]);
    let large_files = |page: &str| {
        shop.write("index.html", page);
        shop.run("build -c stack.yml --service web shop");
        std::fs::read_to_string(format!("{home}/large")).expect("it has pushed").lines().count()
    };
    assert_eq!(["one", "two"].map(large_files), [1, 0]);
    shop.run("image rm --cluster shop-web");
    shop.run("image prune --cluster --force");
    assert_eq!(large_files("three"), 1, "the cluster has lost the layer");
}

fn shown(path: &Path) -> String {
    path.display().to_string()
}

/// A Docker daemon in network and mount namespaces of its own.
struct Dockerd(Child);

impl Dockerd {
    fn start(directory: &Path, containerd_store: bool) -> Self {
        let script = format!(
            "mount -t tmpfs tmpfs /run && echo '{{\"features\": {{\"containerd-snapshotter\": {containerd_store}}}}}' > /run/d.json && \
             exec dockerd --config-file /run/d.json --bridge none --iptables=false --data-root \"$0/data\" -H \"unix://$0/docker.sock\""
        );
        let mut path = prereq::tools_dir().join("docker-28/bin:").into_os_string();
        path.push(std::env::var_os("PATH").unwrap_or_default());
        let mut command = Command::new("unshare");
        command.args(["--net", "--mount", "sh", "-c", &script]).arg(directory).env("PATH", path);
        Self(command.stderr(Stdio::null()).spawn().expect("unshare runs"))
    }
}

impl Drop for Dockerd {
    fn drop(&mut self) {
        signal(&self.0, Signal::SIGTERM);
        let _ = self.0.wait();
    }
}

#[test]
#[ignore = "needs Docker 28 and buildx: make test-buildx"]
fn buildx_builds_a_stack_with_docker_and_in_a_container_on_our_daemon() {
    prereq::require!("docker", "docker-buildx", "buildah", "busybox");
    let (cluster, builder) = (Cluster::up("buildx", 2), Builder::new());
    let mut shop = Shop::new(&cluster, &builder);
    let config = builder.dir.path().join("docker");
    std::fs::create_dir_all(config.join("cli-plugins")).expect("the directory is writable");
    std::os::unix::fs::symlink(tool("docker-buildx"), config.join("cli-plugins/docker-buildx")).expect("a link");
    let docker = |line: &str| {
        let mut command = Command::new(tool("docker"));
        command.args(line.split(' ')).env("DOCKER_CONFIG", &config).env_remove("DOCKER_HOST");
        command.output().expect("docker runs")
    };
    let must = |line: &str| assert_success(line, &docker(line));
    let path = format!("{}:{}", shown(&prereq::tools_dir()), std::env::var("PATH").unwrap_or_default());
    // DOCKER_HOST names our daemon, which cannot build, and the current context a Docker that can.
    shop.env.extend([("DOCKER_CONFIG", shown(&config)), ("DOCKER_HOST", cluster.docker_host(1))]);
    shop.env.extend([("SWARM_BUILDER", "buildx".to_owned()), ("PATH", path)]);
    for (store, is_containerd) in [("classic", false), ("containerd", true)] {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let _dockerd = Dockerd::start(directory.path(), is_containerd);
        must(&format!("context create {store} --docker host=unix://{}/docker.sock", shown(directory.path())));
        must(&format!("context use {store}"));
        wait_until("dockerd answers", SOON, || docker("version").status.success());
        shop.deploy_and_redeploy(store);
        assert_eq!(cluster.swarm(1, &["ps", "-q", "--filter", "name=buildx_buildkit"]), "");
    }

    let Some(archive) = std::env::var_os("SWARM_BUILDKIT_ARCHIVE") else {
        return prereq::missing("SWARM_BUILDKIT_ARCHIVE does not name a saved BuildKit image");
    };
    let loaded = cluster.swarm(1, &["load", "-q", "-i", &archive.to_string_lossy()]);
    // buildx tries to pull the image first, so it gets a name that fails on the host itself.
    cluster.swarm(1, &["tag", loaded.trim().rsplit(' ').next().expect("a name"), "localhost:1/buildkit"]);
    let ours = format!("--host {}", cluster.docker_host(1));
    must(&format!(
        "{ours} buildx create --name ours --driver docker-container --driver-opt image=localhost:1/buildkit"
    ));
    shop.env.push(("BUILDX_BUILDER", "ours".to_owned()));
    shop.deploy_and_redeploy("container");
    // The advice of `POST /build`.
    shop.write("Plain", BUSYBOX);
    must(&format!("{ours} buildx build --builder ours --load -t plain -f {0}/Plain {0}", shown(&shop.app)));
    assert_eq!(cluster.swarm(1, &["run", "--rm", "plain", "echo", "built"]), "built\n");
    must(&format!("{ours} buildx rm ours"));
    assert_eq!(cluster.swarm(1, &["volume", "ls", "-q"]), "");
}

#[test]
fn a_renamed_project_keeps_its_build_until_its_sources_change() {
    prereq::require!("buildah", "busybox");
    let (cluster, builder) = (Cluster::up("rebuilt", 1), Builder::new());
    let shop = Shop::new(&cluster, &builder);
    shop.write("index.html", "one");
    shop.write(
        "../compose.yaml",
        "services:
  web:
    build: {context: app, network: none, secrets: [token]}
    stop_grace_period: 0s
    deploy: {update_config: {monitor: 1ms}}
secrets: {token: {environment: TOKEN}}
",
    );
    shop.run("deploy -p shop");
    shop.run("stack rename shop store");
    let tasks = || cluster.swarm(1, &["service", "ps", "-q", "store_web"]);
    let before = tasks();

    let plan = shop.command("deploy -p store --dry-run").output().expect("swarm runs");
    assert_success("the dry run", &plan);
    assert!(!String::from_utf8_lossy(&plan.stdout).contains("replace"), "{plan:?}");
    for line in ["deploy -p store --no-build", "deploy -p store", "deploy -p store --no-build"] {
        shop.run(line);
        assert_eq!(tasks(), before, "{line}");
    }
    shop.write("index.html", "two");
    shop.run("deploy -p store");
    assert!(shop.image("store_web").starts_with("store-web:latest@sha256:"));
}
