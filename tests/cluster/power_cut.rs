//! What a command has acknowledged survives a power cut right after it. Each command has a cut of its own, because any
//! later sync would also commit its changes.

use crate::harness::power::Disks;
use crate::harness::{Cluster, SOON, wait_until};

/// A command, and a query that then succeeds with this text in its output. With `!`, the query fails or lacks the text.
const STEPS: &[(&str, &str, &str)] = &[
    ("image load -i @/app-1.tar", "run --rm app:1 cat /www/index.html", "app 1"),
    ("tag app:1 other:1", "image ls", "other"),
    ("image rm other:1", "image ls", "!other"),
    ("volume create --label a=b empty", "volume inspect empty", "\"a\": \"b\""),
    ("volume import -i @/app-1.tar filled", "run --rm -v filled:/v app:1 cat /v/manifest.json", "app:1"),
    ("volume rm filled", "volume ls", "!filled"),
    ("network create --driver bridge lan0", "network ls", "lan0"),
    ("create --name created --network lan0 app:1", "ps --all", "created"),
    ("rename created renamed", "ps --all", "renamed"),
    ("container update --memory 64m --memory-swap 64m renamed", "inspect renamed", "67108864"),
    ("cp @/secret renamed:/copied", "diff renamed", "/copied"),
    ("commit renamed committed:1", "run --rm committed:1 cat /copied", "a secret"),
    ("rm renamed", "ps --all", "!renamed"),
    ("network rm lan0", "network ls", "!lan0"),
    ("run --detach --name kept --restart unless-stopped --init app:1", "ps", "kept"),
    ("stop kept", "ps", "!kept"),
    ("init", "node ls", "Leader"),
    ("secret create password @/secret", "secret ls", "password"),
    ("image load --cluster -i @/app-2.tar", "image ls --cluster --format {{.Copies}}", "1"),
    ("service create --detach --no-resolve-image --name web app:2", "service ls", "1/1"),
    ("leave --force", "info", "Swarm: inactive"),
];

#[test]
fn what_a_command_has_acknowledged_is_on_disk() {
    prereq::require!("mkfs.ext4", "xfs_io");
    let disks = Disks::create("power", 1, 512 << 20);
    let cluster = Cluster::apart("power", 1);
    (1..=2).for_each(|version| drop(cluster.make_app(version, &format!("app {version}\n"))));
    std::fs::write(cluster.dir.path().join("secret"), "a secret").expect("the directory is writable");
    let mut lost = Vec::new();
    for (command, query, expected) in STEPS {
        let command = command.replace('@', &cluster.dir.path().display().to_string());
        cluster.swarm(1, &command.split(' ').collect::<Vec<_>>());
        disks.cut_power(&cluster, &[1]);
        disks.power_on(&cluster, 1);
        let has = |text: &str| {
            String::from_utf8_lossy(&cluster.try_swarm(1, &query.split(' ').collect::<Vec<_>>()).stdout).contains(text)
        };
        match expected.strip_prefix('!') {
            Some(text) => lost.extend(has(text).then_some(command)),
            None => wait_until(&format!("the effect of {command:?}; lost before: {lost:?}"), SOON, || has(expected)),
        }
    }
    assert!(lost.is_empty(), "lost: {lost:?}");
}
