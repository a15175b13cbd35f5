//! `swarm machine add` and `rm` against hosts with real systemd, sshd and sudo, and single-use join tokens.

use crate::harness::bare::BareHosts;
use crate::harness::{SOON, assert_success, wait_until};
use std::time::{Duration, Instant};

const ADD: &str = "swarm machine add --managers 3 --allow-upgrade host1 operator1@host2 root@host3";
const INSTALLED: &str =
    "find /usr/local /etc/systemd/system /etc/swarm /var/lib/swarm /var/cache/swarm /var/tmp ! -type d";

fn nodes(hosts: &BareHosts) -> String {
    hosts.sh(0, "swarm node ls --format '{{.Hostname}} {{.Status}} {{.Availability}}'").replace('\n', ", ")
}

fn files(hosts: &BareHosts, host: usize) -> String {
    hosts.sh(host, &format!("{INSTALLED} ! -name ssh.service; true"))
}

#[test]
fn three_bare_hosts_become_a_cluster_by_one_command_and_one_leaves_again() {
    let Some(hosts) = BareHosts::boot(3) else { return };
    hosts.sh(1, "ip address add 198.51.100.1/24 dev eth0");
    let (output, first_join) = std::thread::scope(|scope| {
        let add = scope.spawn(|| hosts.try_sh(0, ADD));
        let mut first_join = None;
        while !add.is_finished() {
            for process in hosts.processes() {
                assert!(!process.contains("SWMTKN"), "a token is visible: {process}");
                if process.starts_with("swarm join --token-stdin") {
                    first_join.get_or_insert_with(Instant::now);
                }
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        (add.join().unwrap(), first_join)
    });
    assert_success(ADD, &output);
    // The time before the first join goes into copying a large debug build over SSH, and depends on the processor.
    let took = first_join.expect("the scan of processes missed every join").elapsed();
    let printed = String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned();
    println!("{printed}took {took:.1?}");
    assert!(printed.contains("the cluster uses 192.0.2.1, which SSH reached"));
    assert!(printed.contains("3 nodes, including 3 managers") && !printed.contains("SWMTKN"));
    assert_eq!(nodes(&hosts), "host1 Ready Active, host2 Ready Active, host3 Ready Active");
    let log = hosts.sh(0, "swarm audit --format json");
    assert!(log.contains("join-token.create") && !log.contains("SWMTKN"), "{log}");
    let journal = hosts.sh(2, "journalctl --no-pager");
    assert!(journal.contains("operator1 : ") && !journal.contains("SWMTKN"), "{journal}");
    assert_eq!(hosts.sh(2, "systemctl is-enabled swarm"), "enabled");
    assert!(hosts.sh(2, "cat /etc/swarm/daemon.json").contains("\"allow-upgrade\": true"));
    assert!(hosts.sh(0, "swarm -H ssh://operator1@host2 status").contains("3 of 3 reachable"));

    let state = || hosts.sh(3, "systemctl show -p MainPID swarm; stat -c %i /usr/local/bin/swarm; swarm node ls -q");
    let before = state();
    assert_eq!(hosts.sh(0, &format!("{ADD} 2>&1")).matches("already a member").count(), 3);
    assert_eq!(state(), before);

    let fallback = || hosts.sh(0, "swarm context fallback host1-cluster | sort");
    assert_eq!(fallback(), "ssh://operator1@host2\nssh://root@host3");
    hosts.sh(
        1,
        "echo 'table inet test { chain input { type filter hook input priority 0; tcp dport 22 drop; }; }' | nft -f -",
    );
    assert!(hosts.sh(0, "swarm node ls 2>&1").contains("instead of ssh://host1: no response"));
    hosts.sh(1, "nft delete table inet test");

    hosts.fails(0, "swarm machine rm host1", &["through that manager", "no host was changed"]);
    hosts.sh(2, "swarm volume create notes && echo kept > /var/lib/swarm/volumes/notes/_data/file");
    hosts.sh(0, "swarm machine rm operator1@host2");
    assert_eq!(fallback(), "ssh://root@host3");
    assert_eq!(nodes(&hosts), "host1 Ready Active, host3 Ready Active");
    assert_eq!(hosts.sh(2, "cat /var/lib/swarm/volumes/notes/_data/file"), "kept");
    assert_eq!(hosts.sh(2, "find /usr/local /etc/systemd/system -name '*swarm*' ! -type d; nft list tables"), "");
    wait_until("no process of swarm is left", SOON, || !hosts.sh(2, "ps -eo comm").contains("swarm"));
    assert!(took < Duration::from_secs(30), "joining and electing the managers took {took:?}");
}

mod long {
    use super::*;
    use crate::harness::SWARM;
    use crate::harness::images::script;
    use crate::harness::terminal::Terminal;
    use std::path::Path;

    const VERSION: &str = env!("CARGO_PKG_VERSION");

    #[test]
    #[ignore = "long"]
    fn a_host_that_fails_is_left_alone_and_does_not_spoil_the_others() {
        let Some(hosts) = BareHosts::boot(4) else { return };
        hosts.sh(1, "mv /usr/sbin/nft /usr/sbin/nft.away && ln -s /bin/false /usr/sbin/nft");
        hosts.sh(0, "sed -i '/^host3 /d' ~/.ssh/known_hosts");
        let add = "swarm machine add host1 host2 host3 guest1@host4 host2:22 host2:1";
        let texts = [
            "host1: the host failed its checks and was not added\n  nftables:",
            "host2: created the cluster",
            "host3: Host key verification failed",
            "guest1@host4: sudo: a password is required",
            "host2:22: skipped: it is the same host as host2",
            "Connection refused",
        ];
        println!("{}", hosts.fails(0, add, &texts));
        assert_eq!(nodes(&hosts), "host2 Ready Active");
        for host in [1, 3, 4] {
            assert_eq!(files(&hosts, host), "");
        }
        hosts.sh(1, "mv /usr/sbin/nft.away /usr/sbin/nft");

        let tarball = "swarm-1.0.0-linux-riscv64.tar.gz";
        hosts.sh(0, &format!("touch {tarball} && sha256sum {tarball} > SHA256SUMS"));
        hosts.fails(0, &format!("swarm machine add --from {tarball} host1"), &["only for Linux riscv64"]);
        hosts.sh(1, "usermod -s /bin/bash operator1 && echo 'echo Welcome' > ~operator1/.bashrc");
        hosts.fails(0, "swarm machine add operator1@host1", &["the login printed \"Welcome\""]);
        hosts.sh(1, "cp /bin/false /usr/bin/swarm");
        hosts.fails(0, "swarm machine add host1", &["/usr/bin/swarm is too old", "it was not replaced"]);
        assert_eq!(files(&hosts, 1), "");
        hosts.sh(1, "cmp /bin/false /usr/bin/swarm && rm /usr/bin/swarm");
        let rules = "table inet test { chain input { type filter hook input priority 0; udp dport 4789 drop; }; }";
        hosts.sh(1, &format!("echo '{rules}' | nft -f -"));
        hosts.fails(0, "swarm machine add host1", &["host1: the host is in the cluster", "4789/udp"]);
        hosts.sh(1, "nft delete table inet test");
        hosts.sh(0, "swarm machine add host1 host2");
        assert_eq!(nodes(&hosts), "host1 Ready Active, host2 Ready Active");

        // On a terminal, ssh asks about the host key, and swarm about the cluster.
        let mut terminal = Terminal::open(hosts.command(0, "exec setsid -wc swarm machine add host3"), (40, 200));
        terminal.sees("continue connecting");
        terminal.types("yes\n");
        terminal.sees("(managers: host2)");
        terminal.sees("Continue? [y/N]");
        terminal.types("n\n");
        assert!(!terminal.end().0.success());
        assert_eq!(files(&hosts, 3), "");
        // This terminal has no TERM, so it gets the progress as plain lines.
        Terminal::open(hosts.command(0, "swarm machine add host2"), (40, 200)).sees("host2: already a member");

        // A second cluster, whose hosts the first neither takes nor removes.
        for _ in 0..2 {
            hosts.sh(0, "swarm machine add --new other operator1@host3");
        }
        assert_eq!(hosts.sh(0, "swarm --context other node ls --format '{{.Hostname}}'"), "host3");
        hosts.fails(0, "swarm machine add host3", &["in another cluster"]);
        hosts.fails(0, "swarm machine rm host3", &["in another cluster"]);
        hosts.fails(0, "swarm machine add --new other host4", &["already exists"]);
        hosts.fails(0, "swarm machine add --managers 3 host4", &["swarm update --managers 3"]);
        hosts.fails(0, "swarm --context default machine add host4 host3", &["no cluster is selected"]);
        hosts.sh(3, "systemctl stop swarm");
        hosts.fails(0, "swarm machine add host3", &["its daemon is not running"]);
        hosts.fails(0, "swarm --context other machine add host4", &["cannot use the cluster", "--new NAME"]);
        assert_eq!(files(&hosts, 4), "");
        assert_eq!(nodes(&hosts), "host1 Ready Active, host2 Ready Active");
    }

    const MIRROR: &str = "http://127.0.0.1:8000";

    /// Replaces host 0's binary with a release on a web server there, whose files are in `/root/mirror`.
    fn publish(hosts: &BareHosts, client: &Path) {
        let work = tempfile::tempdir().expect("a temporary directory");
        script("dist.sh", &["packages", SWARM, &work.path().display().to_string()]);
        hosts.copy(work.path(), 0, "/root/mirror");
        // A real client's archive needs a cross-build. This one is linked dynamically, and is otherwise the same.
        hosts.copy(client, 0, "/root/client");
        let archive = format!("swarm-{VERSION}-linux-client-{}", std::env::consts::ARCH);
        hosts.sh(0, &format!("cd; install -Ds client {archive}/swarm && tar -czf mirror/{archive}.tar.gz {archive}"));
        hosts.sh(0, &format!("cd ~/mirror && sha256sum {archive}.tar.gz >> SHA256SUMS && rm /usr/local/bin/swarm"));
        hosts.sh(0, "busybox httpd -p 127.0.0.1:8000 -h ~/mirror");
    }

    /// Takes nftables off the host, and gives its apt a source that has it.
    const WITHOUT_NFTABLES: &str = "
        dpkg --purge nftables
        mkdir -p /srv/apt /srv/nftables/DEBIAN /srv/nftables/usr/sbin && cd /srv/apt
        mv /usr/sbin/nft /srv/nftables/usr/sbin/
        printf 'Package: nftables\\nVersion: 99\\nArchitecture: all\\nMaintainer: -\\nDescription: -\\n' | tee Packages \\
            > /srv/nftables/DEBIAN/control
        dpkg-deb --build /srv/nftables nftables.deb
        echo \"Size: $(stat -c %s nftables.deb)\" >> Packages
        sha256sum nftables.deb | awk '{ print \"SHA256: \" $1; print \"Filename: ./\" $2 }' >> Packages
        echo 'deb [trusted=yes] file:/srv/apt ./' > /etc/apt/sources.list";

    /// Makes the host look like Fedora, with a package that provides all that /root/swarm.rpm requires.
    const WITH_RPM: &str = r#"
        rm /usr/bin/apt-get && ln -s /bin/false /usr/bin/dnf && cd
        printf 'Name: system\nVersion: 1\nRelease: 1\nSummary: -\nLicense: -\n' > system.spec
        rpm -qp --requires swarm.rpm | awk '!/^rpmlib/ { print "Provides: " $1 }' >> system.spec
        printf '%s\n' %description - %files >> system.spec
        rpmbuild -bb system.spec && rpm --install rpmbuild/RPMS/*/system*.rpm"#;

    #[test]
    #[ignore = "long"]
    fn a_client_from_a_mirror_installs_each_host_in_its_format_with_its_dependencies() {
        prereq::require!("busybox", "curl", "rpmbuild", "apt-get");
        let client = Path::new(SWARM).with_file_name("swarm-client");
        if !client.exists() {
            return prereq::missing("swarm-client is not built; `make test-long` builds it");
        }
        let Some(hosts) = BareHosts::boot(3) else { return };
        publish(&hosts, &client);
        let on_laptop = |command: &str| format!("export SWARM_RELEASE_URL={MIRROR}; {command}");
        let with_damaged = |pattern: &str, command: &str, texts: &[&str]| {
            hosts.sh(0, &format!("echo >> $(ls ~/mirror/{pattern})"));
            hosts.fails(0, &on_laptop(command), texts);
            hosts.sh(0, &format!("truncate -s -1 ~/mirror/{pattern}"));
        };

        let install = format!("curl -fsS {MIRROR}/install.sh | sh");
        with_damaged("*client*", &install, &["checksum mismatch"]);
        assert_eq!(files(&hosts, 0), "");
        // The second time upgrades the client.
        for _ in 0..2 {
            hosts.sh(0, &on_laptop(&install));
        }
        assert_eq!(files(&hosts, 0), "/usr/local/bin/swarm");
        hosts.fails(0, "swarm machine add host1", &["only the client", "--from"]);

        hosts.sh(1, WITHOUT_NFTABLES);
        hosts.sh(2, "rm /usr/bin/apt-get");
        hosts.sh(3, &format!("{WITHOUT_NFTABLES} && mv /etc/apt/sources.list /srv/"));
        let add = "swarm machine add operator1@host1 host2 host3";
        with_damaged("*.deb", add, &["does not match its checksum", "no host was changed"]);
        assert_eq!([1, 2, 3].map(|host| files(&hosts, host)), [""; 3]);
        hosts.fails(0, &on_laptop(add), &["host1: created the cluster", "Error: host3: ", "cannot install nftables"]);
        assert_eq!(files(&hosts, 3), "");
        assert_eq!(nodes(&hosts), "host1 Ready Active, host2 Ready Active");
        let owners = hosts.sh(1, "dpkg-query --search /usr/bin/swarm /usr/sbin/nft");
        assert_eq!(owners, "swarm-engine: /usr/bin/swarm\nnftables: /usr/sbin/nft");
        assert_eq!(hosts.sh(2, "command -v swarm"), "/usr/local/bin/swarm");

        hosts.copy(hosts.path(0, "/root/mirror/install.sh"), 2, "/root/install.sh");
        hosts.fails(2, &on_laptop("sh ~/install.sh"), &["with the daemon, and was not changed"]);

        hosts.sh(3, "mv /srv/sources.list /etc/apt/");
        hosts.sh(0, &format!("swarm machine add --from {MIRROR} host3"));
        let upgraded = hosts.sh(0, &on_laptop("swarm machine upgrade host1 host2 host3 2>&1"));
        assert_eq!(upgraded.matches(&format!("runs {VERSION} already")).count(), 3, "{upgraded}");
        hosts.sh(0, "swarm machine rm --delete-data --yes host3");
        assert_eq!(files(&hosts, 3), "");
        hosts.fails(3, "dpkg-query --status swarm-engine", &["is not installed"]);

        hosts.sh(0, "cat ~/mirror/*.rpm | ssh host3 'cat > swarm.rpm'");
        hosts.sh(3, WITH_RPM);
        hosts.sh(0, &on_laptop("swarm machine add host3"));
        assert_eq!(hosts.sh(3, "rpm --query --queryformat '%{NAME}' --file /usr/bin/swarm"), "swarm-engine");
        assert!(hosts.sh(0, &on_laptop("swarm machine upgrade host3 2>&1")).contains("already"));
        hosts.sh(0, "swarm machine rm host3");
        hosts.fails(3, "rpm --query swarm-engine >&2", &["is not installed"]);
    }

    #[test]
    #[ignore = "long"]
    fn a_single_use_token_admits_one_host_until_it_expires() {
        let Some(hosts) = BareHosts::boot(3) else { return };
        hosts.sh(0, "swarm machine add host1 host2 host3 && swarm machine rm --keep-installed host2 host3");
        let create = |flags: &str| hosts.sh(0, &format!("swarm join-token -q --single-use {flags} worker"));
        let join = |token: &str| format!("printf '%s\\r\\n' {token} | swarm join --token-stdin 192.0.2.1");

        let short = create("--expires 1s");
        // Expiry is by the clock, and every attempt before it would use the token up.
        std::thread::sleep(Duration::from_secs(1));
        hosts.fails(2, &join(&short), &["the single-use join token expired"]);

        let (join, hosts) = (&join(&create("")), &hosts);
        let joined = std::thread::scope(|scope| {
            [2, 3].map(|host| scope.spawn(move || hosts.try_sh(host, join))).map(|thread| thread.join().unwrap())
        });
        let refused: Vec<_> = joined.iter().filter(|output| !output.status.success()).collect();
        assert_eq!(refused.len(), 1, "{joined:?}");
        assert!(String::from_utf8_lossy(&refused[0].stderr).contains("has already been used"), "{joined:?}");
        assert_eq!(hosts.sh(0, "swarm node ls -q").lines().count(), 2);
    }

    #[test]
    #[ignore = "long"]
    fn removal_takes_volumes_along_and_deletes_data_only_when_told() {
        prereq::require!("busybox");
        let Some(hosts) = BareHosts::boot(2) else { return };
        hosts.sh(0, "swarm machine add host1 host2");
        let work = tempfile::tempdir().unwrap();
        let [rootfs, archive] = ["rootfs", "app.tar"].map(|name| work.path().join(name).display().to_string());
        script("demo-images.sh", &["base", &rootfs]);
        script("oci-image.sh", &[&rootfs, "app:1", &archive, "--cmd", r#"["sleep","86400"]"#]);
        for host in [1, 2] {
            std::fs::copy(&archive, hosts.path(host, "/root/app.tar")).unwrap();
            hosts.sh(host, "swarm load -i /root/app.tar");
        }
        let service = "{image: 'app:1', pull_policy: never, stop_grace_period: 1s, volumes: ['data:/data']}";
        let stack = format!("{{services: {{db: {service}}}, volumes: {{data: {{name: data}}}}}}");
        hosts.sh(1, "swarm node update --availability pause host1");
        hosts.sh(1, &format!("echo \"{stack}\" | swarm stack deploy --detach=false --resolve-image=never -c - shop"));
        hosts.sh(1, "swarm node update --availability active host1");
        hosts.sh(2, "echo rows > /var/lib/swarm/volumes/data/_data/file && swarm run -d --name own app:1");

        hosts.fails(0, "swarm machine rm host2", &["volumes is on the host: data", "no host was changed"]);
        hosts.fails(0, "swarm machine rm --move-volumes --delete-data host2", &["[y/N]", "no host was changed"]);
        assert_eq!(nodes(&hosts), "host1 Ready Active, host2 Ready Active");
        hosts.fails(0, "swarm machine rm --move-volumes host2", &["stays installed for its running containers (1)"]);
        assert_eq!(nodes(&hosts), "host1 Ready Active");
        assert_eq!(hosts.sh(1, "cat /var/lib/swarm/volumes/data/_data/file"), "rows");
        wait_until("the task runs on host1", SOON, || {
            hosts.sh(1, "swarm service ls --format '{{.Replicas}}'") == "1/1"
        });

        hosts.sh(2, "systemctl stop swarm");
        hosts.fails(0, "swarm machine rm host2", &["containers may still be running", "no host was changed"]);
        hosts.sh(2, "systemctl start swarm && swarm rm -f own");
        hosts.sh(0, "swarm machine rm host2");
        assert_eq!(hosts.sh(2, "cat /var/lib/swarm/volumes/data/_data/file"), "rows");
        hosts.sh(2, "mkdir /var/lib/swarm/disk && mount --bind /home /var/lib/swarm/disk");
        hosts.fails(0, "swarm machine rm --delete-data --yes host2", &["is mounted below"]);
        hosts.sh(2, "umount /var/lib/swarm/disk");
        hosts.sh(0, "swarm machine rm --delete-data --yes host2");
        assert_eq!(files(&hosts, 2), "");
        hosts.sh(0, "swarm machine add host2");
        assert_eq!(nodes(&hosts), "host1 Ready Active, host2 Ready Active");
    }
}
