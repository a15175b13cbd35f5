//! `swarm machine upgrade` from the last release and back, on hosts with systemd and sshd.

use std::path::Path;

use crate::harness::bare::BareHosts;
use crate::harness::images::script;
use crate::harness::s3::PASSPHRASE;
use crate::harness::{SOON, SWARM, wait_until};
use crate::release::LATEST;

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// On host 0: the client of the last release, and the packages of both versions.
const OLD_CLIENT: &str = "/root/old-client";
const OLD: &str = "/root/old";
const NEW: &str = "/root/new";

/// Boots the hosts, and returns the version of the last release.
fn boot(count: usize) -> Option<(BareHosts, String)> {
    let hosts = BareHosts::boot(count)?;
    hosts.copy(LATEST.binary(), 0, OLD_CLIENT);
    hosts.copy(LATEST.binary().with_file_name("dist"), 0, OLD);
    let packages = tempfile::tempdir().expect("a temporary directory");
    script("dist.sh", &["packages", SWARM, text(packages.path())]);
    hosts.copy(packages.path(), 0, NEW);
    let report = hosts.sh(0, &format!("{OLD_CLIENT} daemon --self-check"));
    let report: serde_json::Value = report.parse().expect("JSON");
    let old_version = report["Version"].as_str().expect("a version").to_owned();
    Some((hosts, old_version))
}

fn text(path: &Path) -> &str {
    path.to_str().expect("a UTF-8 path")
}

/// Gives each host the images `app:1` and `restic:test`.
fn load_images(hosts: &BareHosts, on: &[usize]) {
    let work = tempfile::tempdir().expect("a temporary directory");
    let [rootfs, app, restic] = ["rootfs", "app.tar", "restic.tar"].map(|name| work.path().join(name));
    script("demo-images.sh", &["base", text(&rootfs)]);
    script("oci-image.sh", &[text(&rootfs), "app:1", text(&app), "--cmd", r#"["sleep","86400"]"#]);
    script("demo-images.sh", &["restic", text(&restic)]);
    for (host, archive) in on.iter().flat_map(|host| [(*host, &app), (*host, &restic)]) {
        hosts.copy(archive, host, "/root/image.tar");
        hosts.sh(host, "swarm load -i /root/image.tar");
    }
}

fn deploy_with_old_client(hosts: &BareHosts, service_keys: &str, volume_keys: &str) {
    let service = format!("{{image: 'app:1', pull_policy: never, volumes: ['data:/data'], {service_keys}}}");
    let project = format!("{{name: shop, services: {{db: {service}}}, volumes: {{data: {{{volume_keys}}}}}}}");
    hosts.sh(0, &format!("mkdir ~/shop && cd ~/shop && echo \"{project}\" > compose.yaml && {OLD_CLIENT} deploy"));
}

fn versions(hosts: &BareHosts) -> String {
    hosts.sh(0, "swarm node ls --format '{{.EngineVersion}}'").replace('\n', " ")
}

/// A release whose daemon passes its self-check and then does not start.
const WRITE_BROKEN_RELEASE: &str = r#"
    mkdir ~/broken && cd ~/broken && tar -xzf ~/new/*.tar.gz && tree=$(ls)
    printf '%s\n' '#!/bin/sh' '[ "$*" != daemon ] || exit 1' 'echo "{\"Version\": \"9\", \"FeatureLevel\": 9}"' > $tree/bin/swarm
    tar -czf $tree.tar.gz $tree && sha256sum $tree.tar.gz > SHA256SUMS"#;

#[test]
#[ignore = "needs the released binary: `make test-upgrade` runs it"]
fn hosts_keep_their_installation_and_their_containers_and_can_go_back_until_the_last() {
    prereq::require!("busybox", "restic", "rpmbuild", "apt-get");
    let Some((hosts, old)) = boot(4) else { return };
    // A package, the script below another prefix, the release's own `machine add`, and a binary that nothing owns.
    for host in [1, 2] {
        hosts.copy(hosts.path(0, OLD), host, OLD);
    }
    hosts.sh(1, &format!("dpkg --install {OLD}/*.deb"));
    hosts.sh(
        2,
        &format!("sh {OLD}/install.sh --prefix /opt/swarm {OLD}/*.tar.gz && ln -s /opt/swarm/bin/swarm /usr/local/bin"),
    );
    hosts.sh(0, &format!("{OLD_CLIENT} machine add --managers 3 host1 operator1@host2 host3"));
    hosts.sh(0, &format!("{OLD_CLIENT} machine add host4 && {OLD_CLIENT} update --autolock"));
    hosts.sh(4, "rm -r /usr/local/lib/swarm");
    load_images(&hosts, &[1, 2, 3, 4]);
    deploy_with_old_client(&hosts, "deploy: {mode: global}", "");
    let containers = || [1, 2, 3, 4].map(|host| hosts.sh(host, "pgrep -fx 'sleep 86400'"));
    let before = containers();
    let upgrade = |from: &str, names: &str| format!("swarm machine upgrade --from {from} {names}");
    let all = "host1 operator1@host2 host3 host4";

    hosts.fails(0, &format!("swarm machine upgrade {all}"), &["host1: ", "format deb", "no host was changed"]);
    hosts.fails(0, &upgrade(NEW, "host1 host2:1"), &["Connection refused", "no host was changed"]);
    hosts.sh(3, "echo '{\"unknown\": 1}' > /etc/swarm/daemon.json");
    hosts.fails(0, &upgrade(NEW, all), &["host3: ", "daemon.json", "no host was changed"]);
    hosts.sh(3, "rm /etc/swarm/daemon.json");
    hosts.sh(0, WRITE_BROKEN_RELEASE);
    hosts.fails(
        0,
        &upgrade("~/broken", "host3 host4"),
        &["host4: ", "the old binary runs again", "host3: not changed"],
    );
    hosts.fails(0, &upgrade("~/broken", "host3"), &["host3: ", "the old binary runs again"]);
    assert_eq!(versions(&hosts), format!("{old} {old} {old} {old}"));

    // One node that stays behind keeps the way back open.
    let summary = hosts.sh(0, &upgrade(NEW, "host1 operator1@host2 host3"));
    assert!(summary.ends_with(&format!("These nodes do not run {VERSION} yet: host4")), "{summary}");
    assert_eq!(versions(&hosts), format!("{VERSION} {VERSION} {VERSION} {old}"));
    hosts.sh(0, "swarm service exec shop_db true && echo text | swarm config create written-by-new -");
    assert!(hosts.sh(0, &upgrade(OLD, all)).ends_with(&format!("All nodes run {old}.")));
    assert_eq!(versions(&hosts), format!("{old} {old} {old} {old}"));
    hosts.sh(0, &format!("cd ~/shop && {OLD_CLIENT} deploy && {OLD_CLIENT} config rm written-by-new"));
    assert_eq!(containers(), before);

    assert!(hosts.sh(0, &upgrade(NEW, all)).ends_with(&format!("All nodes run {VERSION}.")));
    assert_eq!(versions(&hosts), [VERSION; 4].join(" "));
    assert_eq!(hosts.sh(1, "dpkg-query --show --showformat '${Version}' swarm-engine"), format!("{VERSION}-1"));
    assert_eq!(hosts.sh(2, "readlink /proc/$(systemctl show --value -p MainPID swarm)/exe"), "/opt/swarm/bin/swarm");
    assert!([1, 2, 3, 4].iter().all(|host| !hosts.path(*host, "/var/cache/swarm").exists()));
    hosts.sh(0, "cd ~/shop && swarm deploy");
    hosts.fails(0, &upgrade(OLD, "host4"), &["cannot read this cluster's state", "no host was changed"]);
    assert_eq!(containers(), before);
}

#[test]
#[ignore = "needs the released binary: `make test-upgrade` runs it"]
fn an_only_host_is_upgraded_and_its_backup_from_before_restores_in_the_last_release() {
    prereq::require!("busybox", "restic", "rpmbuild", "apt-get");
    let Some((hosts, old)) = boot(2) else { return };
    let old_client = format!("SWARM_BACKUP_PASSPHRASE='{PASSPHRASE}' {OLD_CLIENT}");
    hosts.sh(0, &format!("swarm machine add --from {OLD} host1 && {OLD_CLIENT} update --autolock"));
    load_images(&hosts, &[1]);
    hosts.sh(1, "mkdir -p /srv/backups");
    hosts.sh(0, &format!("{old_client} backup target create --restic-image restic:test offsite /srv/backups"));
    deploy_with_old_client(&hosts, "stop_grace_period: 1s", "x-backup: offsite");
    let row = "/var/lib/swarm/volumes/shop_data/_data/row";
    hosts.sh(1, &format!("echo before > {row}"));
    hosts.sh(0, &format!("{OLD_CLIENT} backup run offsite"));
    // The time is cut to whole seconds, and must not be before the backup.
    let upgraded_at = hosts.sh(0, "sleep 1; date -u +%FT%TZ");

    hosts.sh(0, &format!("swarm machine upgrade --from {NEW} host1"));
    assert_eq!(versions(&hosts), VERSION);
    hosts.sh(1, &format!("echo after > {row}"));
    hosts.sh(0, "swarm backup run offsite");
    hosts.fails(0, &format!("swarm machine upgrade --from {OLD} host1"), &["restore a backup from before the upgrade"]);

    hosts.sh(1, "systemctl stop swarm swarm-containers");
    hosts.sh(2, "mkdir -p /srv");
    hosts.copy(hosts.path(1, "/srv/backups"), 2, "/srv/backups");
    hosts.sh(
        0,
        &format!("swarm machine add --install-only --new earlier --from {OLD} host2 && swarm context use earlier"),
    );
    load_images(&hosts, &[2]);
    hosts
        .sh(0, &format!("{old_client} init --restore-from /srv/backups --restic-image restic:test --at {upgraded_at}"));
    wait_until("the service runs", SOON, || hosts.sh(2, "swarm service ls --format '{{.Replicas}}'") == "1/1");
    assert_eq!(hosts.sh(2, &format!("cat {row}")), "before");
    assert_eq!(hosts.sh(2, "swarm node inspect self --format '{{.Description.Engine.EngineVersion}}'"), old);
}
