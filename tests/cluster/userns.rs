//! `userns_mode: auto`: real servers under it, and everything else that a container can do.

use crate::exclusive::chaos::postgres::Connection;
use crate::harness::images::script;
use crate::harness::{Cluster, Probe as _, SOON, http, wait_for, wait_until};
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

const RANGE_SIZE: u32 = 65_536;
const NOBODY: u32 = 65_534;

const STACK: &str = "
services:
  db:
    image: postgres:test
    pull_policy: never
    userns_mode: auto
    stop_signal: SIGINT
    volumes: ['pgdata:/data']
    ports: ['5432:5432']
    secrets: [{source: password, uid: '65534', gid: '65534', mode: 0400}]
  web:
    image: nginx:test
    pull_policy: never
    userns_mode: auto
    ports: ['8080:80']
    # Port 80 then needs the capability, which counts only in a network namespace that the task's own user namespace owns.
    sysctls: {net.ipv4.ip_unprivileged_port_start: 1024}
    configs: [{source: page, target: /www/index.html, uid: '65534', mode: 0400}]
    post_start: [{command: [touch, /started]}]
    healthcheck: {test: 'test -O /started && wget -qO- 127.0.0.1', interval: 1s, retries: 30}
    deploy: {replicas: 2}
volumes: {pgdata: {}}
secrets: {password: {file: password.txt}}
configs: {page: {content: hello}}
";

/// The first host ID of a process's user namespace.
fn first_id(pid: u32) -> u32 {
    let [users, groups] =
        ["uid_map", "gid_map"].map(|map| fs::read_to_string(format!("/proc/{pid}/{map}")).expect("it runs"));
    assert_eq!(users, groups);
    let map: Vec<u32> = users.split_whitespace().map(|number| number.parse().expect("a number")).collect();
    assert!(matches!(map[..], [0, (RANGE_SIZE..), RANGE_SIZE]), "{users}");
    map[1]
}

/// Every user and group ID that the host shows for a process.
fn host_ids(pid: u32) -> BTreeSet<u32> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("it runs");
    let lines = status.lines().filter(|line| ["Uid:", "Gid:", "Groups:"].iter().any(|name| line.starts_with(name)));
    lines.flat_map(|line| line.split_whitespace().skip(1)).map(|id| id.parse().expect("a number")).collect()
}

/// The users and groups of all files at and below `dir`.
fn owners(dir: &Path) -> BTreeSet<u32> {
    let Ok(found) = fs::symlink_metadata(dir) else { return BTreeSet::new() };
    let below = found.is_dir().then(|| fs::read_dir(dir)).into_iter().flatten().flatten().flatten();
    below.flat_map(|entry| owners(&entry.path())).chain([found.uid(), found.gid()]).collect()
}

fn volume(cluster: &Cluster, host: u8, name: &str) -> PathBuf {
    cluster.host(host).data.join("volumes").join(name).join("_data")
}

fn query(cluster: &Cluster, sql: &str) -> Vec<String> {
    let connect = || cluster.within(1, || Connection::open(cluster.host(1).address, SOON).ok());
    wait_for("PostgreSQL accepts a connection", SOON, connect).query(sql).expect(sql)
}

/// Room for two containers.
const POOL_FIRST: u32 = 1_900_000_000;
/// `cap_net_raw=ep`, as `setcap` stores it.
const CAPABILITY: [u8; 20] = [1, 0, 0, 2, 0, 32, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];

/// Its output is the same with and without a user namespace.
const PROBES: &str = r#"
id; hostname; stat -c '%n %u:%g %a' / /bin/busybox /etc/hosts /etc/resolv.conf /dev /dev/shm /tmp /scratch /home/new
stat -c '%n %u:%g %a' /srv /srv/owned /sub; cat /proc/self/oom_score_adj /proc/sys/net/ipv4/tcp_keepalive_time; ulimit -n
grep -E '^(Cap|Seccomp:|NoNewPrivs)' /proc/self/status; ls /dev /sys/class/net /sys/fs/cgroup; head -c 3 /dev/other | wc -c
for file in /dev/shm/a /scratch/a /etc/hosts /home/new/a /sub/a /ro/a /sys/fs/cgroup/a /proc/sys/net/ipv4/tcp_keepalive_time; do
    (: >> $file) 2>/dev/null && echo "$file is writable"
done
ping -c 1 127.0.0.1 > /dev/null && echo pinged > /dev/stdout; cat /proc/1/comm
"#;

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn capability(path: &Path) -> Vec<u8> {
    let (path, mut value) = (std::ffi::CString::new(path.as_os_str().as_encoded_bytes()).expect("a path"), [0u8; 32]);
    // SAFETY: both strings are terminated, and the buffer's true length is given.
    let length =
        unsafe { libc::getxattr(path.as_ptr(), c"security.capability".as_ptr(), value.as_mut_ptr().cast(), 32) };
    value[..usize::try_from(length).unwrap_or(0)].to_vec()
}

#[test]
fn a_container_behaves_as_without_a_user_namespace_and_its_range_is_accounted_for() {
    prereq::require!("setcap");
    let pool = format!("{POOL_FIRST}:{}", 2 * RANGE_SIZE);
    let cluster = Cluster::up_with("userns-run", 1, &["--userns-pool", &pool]);
    let swarm = |line: &str| cluster.swarm(1, &words(line));
    let shell = |line: &str, script: &str| cluster.swarm(1, &[words(line), vec!["sh", "-c", script]].concat());
    let refused = |line: &str, cause: &str| {
        let output = cluster.try_swarm(1, &words(line));
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && said.contains(cause), "{line}: {said}");
    };
    let pid = |name: &str| swarm(&format!("inspect -f {{{{.State.Pid}}}} {name}")).trim().parse::<u32>().unwrap();
    let dir = cluster.dir.path().display();
    cluster.load_app(1);

    // Owners and file capabilities pass through cp, commit, export and the copy into a volume.
    let owned = cluster.dir.path().join("srv/owned");
    fs::create_dir_all(cluster.dir.path().join("srv/sub")).and(fs::write(&owned, "x")).unwrap();
    std::os::unix::fs::chown(&owned, Some(33), Some(44)).unwrap();
    assert!(Command::new(prereq::tool("setcap")).arg("cap_net_raw=ep").arg(&owned).status().unwrap().success());
    let tar = |line: String| assert!(Command::new("tar").args(words(&line)).status().unwrap().success(), "{line}");
    tar(format!("--xattrs -C {dir} -cf {dir}/in.tar srv"));
    swarm("run -d --name one --userns auto --init -v copied:/copied app:1");
    for target in ["one:/", "one:/copied"] {
        let archive = fs::File::open(cluster.dir.path().join("in.tar")).unwrap();
        assert!(cluster.swarm_command(1).args(["cp", "-", target]).stdin(archive).status().unwrap().success());
    }
    assert_eq!(shell("exec one", "rm /www/index.html; stat -c %u:%g /srv/owned /copied/srv/owned"), "33:44\n33:44\n");
    let changes = swarm("diff one");
    assert!(changes.contains("A /srv/owned\n") && changes.contains("D /www/index.html\n"), "{changes}");
    swarm("commit one app:committed");
    swarm(&format!("export -o {dir}/out.tar one"));
    fs::create_dir(cluster.dir.path().join("out")).unwrap();
    tar(format!("--xattrs --xattrs-include=* --numeric-owner -C {dir}/out -xf {dir}/out.tar"));
    swarm("run --rm --userns auto -v filled:/srv app:committed true");
    let copies =
        [cluster.dir.path().join("out/srv"), volume(&cluster, 1, "copied").join("srv"), volume(&cluster, 1, "filled")];
    for copy in copies {
        assert_eq!(
            (owners(&copy), capability(&copy.join("owned"))),
            ([0, 33, 44].into(), CAPABILITY.into()),
            "{copy:?}"
        );
    }

    let options = "--init --hostname box --tmpfs /scratch -w /home/new --oom-score-adj 300 --ulimit nofile=500:600 \
                   --sysctl net.ipv4.tcp_keepalive_time=77 --device /dev/zero:/dev/other -v filled:/ro:ro \
                   --mount src=filled,dst=/sub,volume-subpath=sub app:committed";
    let [plain, isolated] = ["host", "auto"].map(|mode| {
        let first = shell(&format!("run --rm --userns {mode} {options}"), PROBES);
        swarm(&format!("run -d --name probed --userns {mode} {options}"));
        let execs = ["", "-u nobody"].map(|user| shell(&format!("exec {user} probed"), PROBES));
        let terminal = "tty; stat -c %u $(tty); echo reopened > /dev/stdout";
        let exec_terminal = shell("exec -t -u nobody probed", terminal);
        swarm("rm -f probed");
        let own_terminal = shell(&format!("run --rm -t -u nobody --read-only --userns {mode} app:1"), terminal);
        [first, execs.concat(), exec_terminal, own_terminal].concat()
    });
    assert_eq!(isolated, plain);
    assert!(plain.contains("/sub/a is writable") && plain.contains("pinged") && plain.contains("reopened"), "{plain}");

    // A bind mount is not ID-mapped: the container's root has the rights of "others" there.
    let denied =
        shell(&format!("run --rm --userns auto -v {dir}/srv:/host app:1"), "stat -c %u /host; ! touch /host/a");
    assert_eq!(denied, format!("{NOBODY}\n"));

    // A range stays allocated while its container exists, through restarts of either.
    let first = first_id(pid("one"));
    swarm("exec -d -u nobody one sleep 1000");
    let top = swarm("top one");
    assert!(top.contains(&first.to_string()) && top.contains(&(first + NOBODY).to_string()), "{top}");
    swarm("stop -t 0 one");
    cluster.stop_daemon(1);
    cluster.dev(&["start", "1"]);
    wait_until("the daemon is back", SOON, || cluster.try_swarm(1, &["ps"]).status.success());
    swarm("run -d --name two --userns auto app:1");
    refused("create --userns auto app:1", "no free ID range");
    swarm("start one");
    assert_eq!(first_id(pid("one")), first);
    assert_eq!(BTreeSet::from([first, first_id(pid("two"))]), [POOL_FIRST, POOL_FIRST + RANGE_SIZE].into());
    assert_eq!(swarm("exec one cat /srv/owned"), "x");
    swarm("rm -f two");
    refused("run --rm --userns auto -u 70000 app:1 true", "use 0 to 65535");
    refused("run --rm --userns auto --sysctl net.core.netdev_budget=1 app:1 true", "netdev_budget does not exist");
    swarm("volume create -o type=ramfs -o device=ramfs unmappable");
    refused("run --rm --userns auto -v unmappable:/data app:1 true", "cannot create an ID-mapped mount");
    swarm("run --rm --userns auto --network none app:1 true");

    for option in ["--privileged", "--network host", "--pid container:one", "--network container:one"] {
        refused(&format!("create --userns auto {option} app:1"), "UsernsMode: auto cannot be combined");
    }
    refused("service create -d --no-resolve-image --userns auto --network host app:1", "the host's network");
}

mod long {
    use super::*;

    #[test]
    #[ignore = "a long scenario"]
    fn postgresql_and_nginx_run_as_unprivileged_users_of_the_host() {
        prereq::require!("postgres", "nginx");
        let cluster = Cluster::up("userns", 2);
        for name in ["postgres", "nginx"] {
            let archive = cluster.dir.path().join(name).display().to_string();
            script("demo-images.sh", &[name, &prereq::tool(name).display().to_string(), &archive]);
            for host in [1, 2] {
                cluster.swarm(host, &["image", "load", "-i", &archive]);
            }
        }
        fs::write(cluster.dir.path().join("password.txt"), "s3cret").unwrap();
        cluster.deploy(1, "shop", STACK);

        let web = cluster.wait_running(1, "shop_web", 2, SOON);
        let page = || cluster.within(1, || http::get(cluster.host(1).address, 8080, "/").ok());
        assert_eq!(wait_for("nginx responds", SOON, page).text(), "hello");
        assert_eq!(query(&cluster, "SELECT pg_read_file('/run/secrets/password')"), ["s3cret"]);
        query(&cluster, "CREATE TABLE kept AS SELECT 42");
        let database = || cluster.wait_running(1, "shop_db", 1, SOON).remove(0);
        let db = database();
        let firsts = [db.pid, web[0].pid, web[1].pid].map(first_id);
        println!("ranges start at {firsts:?}; PostgreSQL is {:?}, nginx {:?}", host_ids(db.pid), host_ids(web[0].pid));
        assert_eq!(BTreeSet::from(firsts.map(|first| first / RANGE_SIZE)).len(), 3, "{firsts:?}");
        assert_eq!(host_ids(db.pid), [firsts[0] + NOBODY].into());
        assert_eq!(host_ids(web[0].pid), [firsts[1]].into());

        let source = if db.node == cluster.node_id(1) { 1 } else { 2 };
        let target = 3 - source;
        assert_eq!(cluster.swarm(source, &["exec", &db.container, "wget", "-qO-", "http://web"]), "hello");
        for host in [1, 2] {
            let images = owners(&cluster.host(host).data.join("images/layers"));
            assert_eq!(images, [0].into(), "layers of host {host}");
        }

        // The same data under another range, on another host, and without a user namespace.
        let target_id = cluster.node_id(target);
        let mut previous = (db.id, firsts[0]);
        for (change, host) in [
            (&["service", "update", "--no-resolve-image", "--force", "shop_db"][..], source),
            (&["volume", "move", "shop_pgdata", &target_id], target),
            (&["service", "update", "--no-resolve-image", "--userns", "host", "shop_db"], target),
        ] {
            cluster.swarm(1, change);
            let db = wait_for("a new task runs", SOON, || Some(database()).filter(|task| task.id != previous.0));
            assert_eq!(query(&cluster, "SELECT * FROM kept"), ["42"], "after {change:?}");
            let first = if change.contains(&"--userns") { 0 } else { first_id(db.pid) };
            assert_eq!(host_ids(db.pid), [first + NOBODY].into(), "after {change:?}");
            assert!(host != source || first != previous.1, "the old container still holds its range");
            assert_eq!(owners(&volume(&cluster, host, "shop_pgdata")), [0, NOBODY].into(), "after {change:?}");
            previous = (db.id, first);
        }
    }
}
