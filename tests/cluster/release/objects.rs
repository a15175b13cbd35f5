//! One object of every kind, created with the released CLI, and the data that they hold.

use std::os::unix::fs::symlink;
use std::process::Command;

use super::Release;
use crate::harness::images::script;
use crate::harness::{Cluster, Probe as _, SOON, tool, wait_until};

/// The image holds no program, which keeps the fixture small. Containers run the host's busybox.
pub const PROGRAMS: &str = "/usr:/usr:ro";
pub const PAGE: &str = "from the image\n";

const STACK: &str = "
x-common: &common
  image: tiny:1
  volumes: ['/usr:/usr:ro']
  stop_grace_period: 1s
services:
  web:
    <<: *common
    ports: ['8080:8080']
    networks: {front: {aliases: [www]}}
    environment: {REVISION: '@REVISION@'}
    configs: [{source: motd, target: /motd}]
    secrets: [key]
    healthcheck: {test: [CMD, busybox, 'true'], interval: 2s, timeout: 20s}
    deploy:
      replicas: 3
      labels: {tier: front}
      resources: {limits: {memory: 64M}}
      update_config: {parallelism: 0, monitor: 0s}
  db:
    <<: *common
    volumes: ['/usr:/usr:ro', 'data:/data']
    networks: [front, back]
    x-policy: {allow: [{from: [web], ports: [8080]}]}
  agent:
    <<: *common
    networks: [back]
    deploy: {mode: global}
  migrate:
    <<: *common
    command: [busybox, 'true']
    networks: [back]
    deploy: {mode: replicated-job}
networks: {front: {attachable: true}, back: {internal: true}}
volumes: {data: {}}
secrets: {key: {file: ./key}}
configs: {motd: {file: ./motd}}
";

/// A cluster image, a route with a certificate, autoscaling and a schedule.
const LEVEL_2_STACK: &str = "
x-common: &common
  image: site:1
  volumes: ['/usr:/usr:ro']
  stop_grace_period: 1s
services:
  www:
    <<: *common
    command: [busybox, httpd, -f, -p, '8080', -h, /www]
    x-routes: [{host: site.test, port: 8080, tls: internal}]
    deploy: {x-autoscale: {min: 1, max: 2, requests_per_second: 1000}}
  report:
    <<: *common
    command: [busybox, 'true']
    deploy: {mode: replicated-job, x-schedule: {cron: '0 0 29 2 *', timezone: Europe/Berlin}}
";

/// For `swarm deploy`: uploaded files, a directory that becomes a volume, an init container and a route's options.
const LEVEL_3_PROJECT: &str = "
services:
  app:
    image: site:1
    command: [busybox, httpd, -f, -p, '8080', -h, /www]
    stop_grace_period: 1s
    volumes: ['/usr:/usr:ro', './motd:/motd:ro', './key:/key', './pages:/pages']
    pre_start: [{command: [busybox, 'true']}]
    x-routes: [{host: wiki.test, port: 8080, tls: 'off', allow: [192.0.2.0/24], rate_limit: 10/s}]
";

/// Compose's meaning for tasks, a secret as a variable, and a service that will be stopped.
const LEVEL_4_PROJECT: &str = "
x-common: &common
  image: site:1
  command: [busybox, httpd, -f, -p, '8080', -h, /www]
  volumes: ['/usr:/usr:ro']
  stop_grace_period: 1s
services:
  api: {<<: *common, secrets: [{source: key, x-env: KEY}]}
  idle: {<<: *common}
secrets: {key: {file: ./key}}
";

/// Fills a cluster, and returns once everything runs. Objects of a single host are on host 1.
pub fn create(cluster: &Cluster, release: Release) {
    let cli = |line: &str| release.cli(cluster, 1, line);
    let write = |name: &str, text: &str| std::fs::write(cluster.dir.path().join(name), text).expect("a writable file");
    build_image(cluster);
    for host in &cluster.hosts {
        release.cli(cluster, host.index, "image load -i tiny.tar");
    }
    cli("update --task-history-limit 7");
    cli(&format!("node update --label-add zone=a {}", cluster.node_id(1)));
    cli("token create --read-only monitor");
    cli("token create --stack shop ci");
    cli("network create --ipv6 --label kept=yes dual");

    write("motd", "hello");
    for revision in ["1", "2"] {
        write("key", &format!("sesame {revision}"));
        write("shop.yml", &STACK.replace("@REVISION@", revision));
        cli("stack deploy --resolve-image=never -c shop.yml shop");
    }
    wait_running(cluster);
    cli("service exec shop_db busybox cp /www/index.html /data/row");

    cli("image tag tiny:1 registry.example/tiny:stable");
    cli("volume create --label kept=yes notes");
    cli("network create -d bridge local");
    let run = format!("run -v {PROGRAMS} --stop-timeout 1");
    cli(&format!("{run} --name exited -v notes:/notes tiny:1 busybox cp -v /www/index.html /notes/note"));
    cli(&format!("{run} --name changed tiny:1 busybox cp /www/index.html /copy"));
    cli("commit changed tiny:committed");
    cli(&format!("{run} -d --name bridged --restart always --network local -p 8090:8080 tiny:1"));
    cli(&format!("{run} -d --name attached --network shop_front tiny:1"));
    if release.feature_level >= 2 {
        write("site.yml", LEVEL_2_STACK);
        cli("image tag tiny:committed site:1");
        cli("image save -o site.tar site:1");
        cli("image load --cluster -i site.tar");
        cli("image-policy set --mode reject blocked.example/*");
        cli("stack deploy --resolve-image=never -c site.yml site");
        cluster.wait_running(1, "site_www", 1, SOON);
        cli("service run site_report");
        cli("service pause site_report");
        cli("join-token --single-use --quiet worker");
        cli("node lock -- true");
        wait_route(cluster);
    }
    if release.feature_level >= 3 {
        write("wiki.yml", LEVEL_3_PROJECT);
        cli("deploy -f wiki.yml -p wiki");
        cli("service exec wiki_app busybox cp /www/index.html /pages/first");
        cli("stack quota set --tasks 17 wiki");
        cli("notify add hook http://127.0.0.1:9/hook");
    }
    if release.feature_level >= 4 {
        write("desk.yml", LEVEL_4_PROJECT);
        cli("deploy -f desk.yml -p desk");
        cli("compose -f desk.yml -p desk stop idle");
        cli("notify settings --cluster-name production");
    }
}

/// How many containers run after [`create`].
pub fn running_containers(cluster: &Cluster, release: Release) -> usize {
    // Each level after the first adds one.
    5 + cluster.hosts.len() + release.feature_level as usize
}

/// Waits until host 1 serves the route with a certificate of the route CA.
fn wait_route(cluster: &Cluster) {
    let (ca, resolve) = (cluster.dir.path().join("route-ca.pem"), format!("site.test:443:{}", cluster.host(1).address));
    wait_until("the route serves the page", SOON, || {
        std::fs::write(&ca, cluster.try_swarm(1, &["route", "ca"]).stdout).expect("a writable file");
        let mut curl = Command::new(tool("curl"));
        curl.args(["--silent", "--noproxy", "*", "--max-time", "10", "--resolve", &resolve, "--cacert"]).arg(&ca);
        curl.arg("https://site.test/").output().expect("curl runs").stdout == PAGE.as_bytes()
    });
}

/// Waits until every service of the stack has converged.
pub fn wait_running(cluster: &Cluster) {
    for (service, count) in [("shop_web", 3), ("shop_db", 1), ("shop_agent", cluster.hosts.len())] {
        cluster.wait_running(1, service, count, SOON);
    }
    wait_until("the job is complete", SOON, || {
        cluster.tasks(1, "shop_migrate").is_some_and(|tasks| tasks.iter().any(|task| task.state == "complete"))
    });
}

/// Reads what the API does not show: secrets, volumes, image layers, writable layers and logs.
pub fn assert_contents(cluster: &Cluster, release: Release) {
    let cli = |line: &str| cluster.swarm(1, &line.split_whitespace().collect::<Vec<_>>());
    assert_eq!(cli("service exec shop_web busybox cat /run/secrets/key /motd"), "sesame 2hello");
    assert_eq!(cli("service exec shop_db busybox cat /data/row"), PAGE);
    assert_eq!(cli("exec bridged busybox cat /www/index.html"), PAGE);
    assert_eq!(cli(&format!("run --rm -v {PROGRAMS} -v notes:/notes tiny:1 busybox cat /notes/note")), PAGE);
    assert_eq!(cli(&format!("run --rm -v {PROGRAMS} tiny:committed busybox cat /copy")), PAGE);
    assert!(cli("logs exited").contains("/notes/note"));
    assert!(cli("diff changed").lines().any(|line| line == "A /copy"));
    if release.feature_level >= 2 {
        let published = cli("audit --action cluster-image.publish --format {{.Object}}");
        // A project's uploaded files are cluster images too.
        assert_eq!(Vec::from_iter(published.lines().filter(|name| !name.starts_with("wiki-files:"))), ["site:1"]);
        wait_route(cluster);
    }
    if release.feature_level >= 3 {
        cluster.wait_running(1, "wiki_app", 1, SOON);
        assert_eq!(cli("service exec wiki_app busybox cat /motd /key /pages/first"), format!("hellosesame 2{PAGE}"));
        assert!(cli("stack quota ls").contains("17") && cli("notify ls").contains("hook"));
    }
    if release.feature_level >= 4 {
        cluster.wait_running(1, "desk_api", 1, SOON);
        assert!(cli("service exec desk_api busybox env").lines().any(|line| line == "KEY=sesame 2"));
        assert!(cluster.running(1, "desk_idle").is_empty(), "a stopped service has started");
    }
}

pub fn build_image(cluster: &Cluster) {
    let root = cluster.dir.path().join("tiny");
    for dir in ["www", "usr"] {
        std::fs::create_dir_all(root.join(dir)).expect("the directory is writable");
    }
    std::fs::write(root.join("www/index.html"), PAGE).expect("the directory is writable");
    for dir in ["bin", "lib", "lib64"] {
        symlink(format!("usr/{dir}"), root.join(dir)).expect("the directory is writable");
    }
    let (root, archive) = (root.display().to_string(), cluster.dir.path().join("tiny.tar").display().to_string());
    let command = r#"["busybox","httpd","-f","-p","8080","-h","/www"]"#;
    script("oci-image.sh", &[&root, "tiny:1", &archive, "--cmd", command]);
}
