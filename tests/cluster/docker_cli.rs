//! The docker command line alone, from three hosts without a cluster to the last leave: every group of flags that a
//! service has, and what comes of each inside its containers.

use crate::harness::http::get;
use crate::harness::{Cluster, Probe as _, SOON, wait_for, wait_until};

/// A service, and what a shell in its container prints. All of them are made first, then looked at.
struct Case {
    /// Also the name of the service.
    name: &'static str,
    flags: &'static str,
    /// In the container; its output is compared word by word, whatever the spaces between.
    look: &'static str,
    sees: &'static str,
}

const CASES: [Case; 9] = [
    Case {
        name: "process",
        flags: "--hostname box-{{.Task.Slot}} --env A=1 --env-file @/env --user 1000:1000 --group 2000 --workdir /tmp",
        look: "hostname; echo $A $B; id -u; id -G; pwd",
        sees: "box-1 1 two 1000 1000 2000 /tmp",
    },
    Case {
        name: "files",
        flags: "--read-only --secret source=key,target=lock,uid=7,mode=0400 --config source=page,target=/etc/page \
                --mount type=volume,source=kept,target=/data --mount type=tmpfs,target=/scratch,tmpfs-size=1m \
                --mount type=bind,source=/etc/os-release,target=/host,readonly",
        look: "cat /run/secrets/lock; stat -c ' %u %a' /run/secrets/lock; cat /etc/page; touch /no 2>/dev/null || echo closed; \
               echo open > /data/file; cat /data/file; touch /scratch/file /host 2>/dev/null || echo closed; df -k /scratch | tail -1 | awk '{print $2}'",
        sees: "sesame 7 400 hello closed open closed 1024",
    },
    Case {
        name: "powers",
        flags: "--cap-drop ALL --cap-add NET_ADMIN --ulimit nofile=100:200 --sysctl net.ipv4.ip_unprivileged_port_start=81 \
                --oom-score-adj 100 --init --stop-signal SIGINT --stop-grace-period 1s",
        look: "grep CapEff /proc/self/status | cut -f 2; ulimit -n; cat /proc/sys/net/ipv4/ip_unprivileged_port_start; \
               cat /proc/self/oom_score_adj; grep -c httpd /proc/1/comm || true",
        sees: "0000000000001000 100 81 100 0",
    },
    Case {
        name: "names",
        flags: "--network name=back,alias=shop --host db:192.0.2.9 --dns 192.0.2.53 --dns-search example.test --dns-option ndots:2",
        look: "wget -q -O - http://shop:8080/; grep -c '192.0.2.9.*db' /etc/hosts; grep -c example.test /etc/resolv.conf; \
               grep -c ndots:2 /etc/resolv.conf",
        sees: "app 1 1 1 1",
    },
    Case {
        name: "terminal",
        flags: "--tty --log-driver json-file --log-opt max-size=1m --log-opt max-file=2",
        look: "readlink /proc/1/fd/0 | cut -d / -f 1-3",
        sees: "/dev/pts",
    },
    Case {
        name: "limits",
        flags: "--limit-cpu 0.5 --limit-memory 64m --limit-pids 50 --reserve-cpu 0.01 --reserve-memory 8m",
        look: "echo runs",
        sees: "runs",
    },
    Case {
        name: "placed",
        flags: "--constraint node.labels.zone==c --placement-pref spread=node.labels.zone --replicas-max-per-node 1 \
                --restart-condition any --restart-delay 1s --restart-max-attempts 3 --restart-window 1m",
        look: "echo runs",
        sees: "runs",
    },
    Case {
        name: "healthy",
        flags: "--health-cmd true --health-interval 1s --health-timeout 1s --health-retries 2 --health-start-period 1s \
                --label of=suite --container-label inside=yes",
        look: "echo runs",
        sees: "runs",
    },
    Case {
        name: "careful",
        flags: "--endpoint-mode vip --publish published=8090,target=8080,protocol=tcp --entrypoint httpd \
                --update-parallelism 2 --update-delay 0s --update-monitor 1s --update-order start-first \
                --update-failure-action rollback --update-max-failure-ratio 0.5 --rollback-parallelism 0 --rollback-delay 0s \
                --rollback-monitor 1s --rollback-order start-first --rollback-failure-action continue \
                --rollback-max-failure-ratio 0.5",
        look: "wget -q -O - http://127.0.0.1:8080/",
        sees: "app 1",
    },
];

/// What those two are called with beside the image.
const ARGUMENTS: [(&str, &[&str]); 1] = [("careful", &["-f", "-p", "8080", "-h", "/www"])];

fn nodes_join_and_are_labelled(cluster: &Cluster) {
    let docker = |host: u8, args: &str| cluster.docker(host, &words(args)).trim().to_owned();
    let address = |host: u8| cluster.host(host).address;
    let first = address(1);
    docker(1, &format!("swarm init --advertise-addr {first} --listen-addr {first}:2377 --task-history-limit 3"));
    for (host, role) in [(2, "manager"), (3, "worker")] {
        let token = docker(1, &format!("swarm join-token --quiet {role}"));
        let own = address(host);
        docker(
            host,
            &format!("swarm join --token {token} --advertise-addr {own} --listen-addr {own}:2377 {first}:2377"),
        );
    }
    cluster.wait_all_ready(1);
    let third = docker(3, "info --format {{.Swarm.NodeID}}");
    docker(2, &format!("node promote {third}"));
    wait_until("host 3 is a manager", SOON, || docker(3, "info --format {{.Swarm.ControlAvailable}}") == "true");
    // The leader updates a node until it votes, and docker does not repeat an update that is out of sequence.
    cluster.wait_all_vote(1);
    for (host, zone) in [(1, "a"), (2, "b"), (3, "c")] {
        let id = docker(host, "info --format {{.Swarm.NodeID}}");
        docker(host, &format!("node update --label-add zone={zone} --label-add old=x {id}"));
        docker(1, &format!("node update --label-rm old {id}"));
        assert_eq!(docker(2, &format!("node inspect --format {{{{.Spec.Labels}}}} {id}")), format!("map[zone:{zone}]"));
    }
    docker(1, "swarm update --task-history-limit 2 --cert-expiry 1000h");
    let worker = docker(1, "swarm join-token --quiet worker");
    assert_ne!(docker(1, "swarm join-token --rotate --quiet worker"), worker);
}

fn what_services_use_is_made(cluster: &Cluster) {
    let dir = cluster.dir.path();
    for (name, text) in [("env", "B=two\n"), ("key", "sesame"), ("page", "hello\n")] {
        std::fs::write(dir.join(name), text).expect("the folder is writable");
    }
    let docker = |args: &str| cluster.docker(1, &words(&at(cluster, args)));
    docker("network create --driver overlay --attachable --subnet 10.77.0.0/24 --label of=suite back");
    docker("secret create --label of=suite key @/key");
    docker("config create --label of=suite page @/page");
    let subnet = cluster.docker(2, &["network", "inspect", "--format", "{{(index .IPAM.Config 0).Subnet}}", "back"]);
    assert_eq!(subnet.trim(), "10.77.0.0/24");
    let listed = |kind: &str| cluster.docker(3, &[kind, "ls", "--filter", "label=of=suite", "--format", "{{.Name}}"]);
    assert_eq!((listed("secret").trim(), listed("config").trim()), ("key", "page"));
}

fn create(cluster: &Cluster, case: &Case) {
    let flags = at(cluster, case.flags);
    let mut args = words("service create --detach --quiet --no-resolve-image --name");
    args.push(case.name);
    args.extend(words(&flags));
    args.push("app:1");
    args.extend(ARGUMENTS.iter().filter(|(name, _)| *name == case.name).flat_map(|(_, more)| *more));
    cluster.docker(1, &args);
}

/// The words of a command line without quotes.
fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// `@/` is the test's folder.
fn at(cluster: &Cluster, line: &str) -> String {
    line.replace("@/", &format!("{}/", cluster.dir.path().display()))
}

/// What a shell prints in the container of a service, its words one space apart; whichever host it is on.
fn inside(cluster: &Cluster, service: &str, look: &str) -> Option<String> {
    let id = container(cluster, service)?;
    let output = cluster.try_docker(2, &["exec", &id, "sh", "-c", look]);
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    output.status.success().then(|| words(&text).join(" "))
}

fn container(cluster: &Cluster, service: &str) -> Option<String> {
    let listed = cluster.docker(1, &["ps", "--quiet", "--filter", &format!("name=^/{service}\\.")]);
    listed.lines().next().map(str::to_owned)
}

fn docker_tells_what_was_asked(cluster: &Cluster) {
    let inspect = |service: &str, format: &str| {
        let id = container(cluster, service).unwrap_or_else(|| panic!("{service} has a container"));
        cluster.docker(1, &["inspect", "--format", format, &id]).trim().to_owned()
    };
    let limits = inspect("limits", "{{.HostConfig.NanoCpus}} {{.HostConfig.Memory}} {{.HostConfig.PidsLimit}}");
    assert_eq!(limits, "500000000 67108864 50");
    assert_eq!(inspect("healthy", "{{.Config.Labels.inside}}"), "yes");
    wait_until("its health check passes", SOON, || inspect("healthy", "{{.State.Health.Status}}") == "healthy");
    let node = cluster.docker(1, &["service", "ps", "--format", "{{.Node}}", "placed"]);
    assert_eq!(node.trim(), format!("{}-3", cluster.name));
    let pretty = cluster.docker(1, &["service", "inspect", "--pretty", "careful"]);
    let lines = ["On failure:\trollback", "Update order:      start-first", "PublishedPort = 8090"];
    for line in lines {
        let (wanted, shown) = (words(line).join(" "), words(&pretty).join(" "));
        assert!(shown.contains(&wanted), "{wanted} is not in {pretty}");
    }
    for host in &cluster.hosts {
        wait_until("every host answers", SOON, || get(host.address, 8090, "/").is_ok_and(|r| r.text() == "app 1\n"));
    }
}

fn jobs_and_failures_end(cluster: &Cluster) {
    let create = |flags: &str, command: &[&str]| {
        let mut args = words("service create --detach --quiet --no-resolve-image");
        args.extend(words(flags));
        args.push("app:1");
        args.extend(command);
        cluster.docker(2, &args);
    };
    create("--name job --mode replicated-job --replicas 4 --max-concurrent 2", &["true"]);
    create("--name everywhere --mode global-job", &["true"]);
    create(
        "--name wrong --restart-condition on-failure --restart-delay 0s --restart-max-attempts 1",
        &["sh", "-c", "exit 3"],
    );
    create("--name hungry --generic-resource gpu=1 --no-healthcheck", &["true"]);
    let states = |service: &str| {
        let listed =
            cluster.docker(1, &["service", "ps", "--no-trunc", "--format", "{{.CurrentState}}|{{.Error}}", service]);
        listed.lines().map(str::to_owned).collect::<Vec<_>>()
    };
    let completed = |service: &str| states(service).iter().filter(|state| state.starts_with("Complete")).count();
    wait_until("the job ran four times", SOON, || completed("job") == 4);
    wait_until("the other ran on each node", SOON, || completed("everywhere") == 3);
    wait_until("it is tried twice and no more", SOON, || {
        let states = states("wrong");
        states.len() == 2 && states.iter().all(|s| s.starts_with("Failed") && s.contains("non-zero exit (3)"))
    });
    wait_until("docker says why it waits", SOON, || states("hungry").iter().any(|state| state.contains("gpu")));
    cluster.docker(1, &["service", "rm", "job", "everywhere", "wrong", "hungry"]);
}

fn a_service_is_scaled_updated_and_rolled_back(cluster: &Cluster) {
    let docker = |args: &str| cluster.docker(3, &words(args));
    let answers = |wanted: &str| {
        wait_until(&format!("all hosts answer {wanted}"), SOON, || {
            cluster.hosts.iter().all(|host| get(host.address, 8090, "/").is_ok_and(|r| r.text().trim() == wanted))
        });
    };
    docker("service scale --detach careful=3");
    cluster.wait_running(1, "careful", 3, SOON);
    // Without --detach: docker follows the update to its end.
    docker("service update --quiet --no-resolve-image --image app:2 --env-add NEW=yes careful");
    answers("app 2");
    wait_until("the new variable is there", SOON, || inside(cluster, "careful", "echo $NEW").as_deref() == Some("yes"));
    docker("service rollback --quiet careful");
    answers("app 1");
    // Replaced tasks count as running until they have stopped.
    wait_until("three tasks run", SOON, || {
        docker("service ls --filter name=careful --format {{.Replicas}}").trim() == "3/3"
    });
    // What an update takes away and adds.
    docker(
        "service update --detach --secret-rm key --secret-add source=key,target=other --env-rm A --hostname new --force files",
    );
    wait_until("the changed service sees it", SOON, || {
        inside(cluster, "files", "ls /run/secrets; hostname").as_deref() == Some("other new")
    });
}

const STACK: &str = "
version: '3.8'
services:
  front:
    image: app:1
    ports: ['8091:8080']
    networks: [inner]
    configs: [{source: text, target: /www/text.txt}]
    secrets: [word]
    deploy:
      replicas: 2
      update_config: {order: start-first}
      labels: {tier: front}
  store:
    image: app:1
    networks: {inner: {aliases: [database]}}
    volumes: ['data:/data']
    deploy: {placement: {constraints: ['node.labels.zone == b']}}
networks: {inner: {driver: overlay}}
volumes: {data: {}}
configs: {text: {file: ./page}}
secrets: {word: {file: ./key}}
";

fn a_stack_comes_changes_and_goes(cluster: &Cluster) {
    let file = cluster.dir.path().join("shop.yml");
    let shown = file.display().to_string();
    let deploy = |host: u8, text: &str| {
        std::fs::write(&file, text).expect("the folder is writable");
        let args = ["stack", "deploy", "--resolve-image", "never", "--prune", "--detach=false", "-c", &shown, "shop"];
        cluster.docker(host, &args);
    };
    deploy(1, STACK);
    let docker = |args: &str| cluster.docker(2, &words(args)).trim().to_owned();
    assert_eq!(docker("stack ls --format {{.Name}}={{.Services}}"), "shop=2");
    assert_eq!(docker("stack services --format {{.Replicas}} --filter name=shop_front shop"), "2/2");
    assert_eq!(inside(cluster, "shop_front", "cat /run/secrets/word /www/text.txt").as_deref(), Some("sesamehello"));
    wait_until("the services find each other", SOON, || {
        inside(cluster, "shop_front", "wget -q -O - http://database:8080/").as_deref() == Some("app 1")
    });
    deploy(3, &STACK.split("  store:").next().map(|top| top.replace("app:1", "app:2")).map(closed).expect("a service"));
    wait_until("the port answers as the new one", SOON, || {
        get(cluster.host(2).address, 8091, "/").is_ok_and(|r| r.text() == "app 2\n")
    });
    assert_eq!(docker("stack services --format {{.Name}} shop"), "shop_front", "the other was pruned");
    assert!(docker("stack ps --format {{.Image}} shop").contains("app:2"));
    cluster.docker(1, &["stack", "rm", "shop"]);
    wait_until("the stack is gone", SOON, || docker("stack ls --format {{.Name}}").is_empty());
}

/// The first service alone, with what it uses.
fn closed(front: String) -> String {
    let used =
        "networks: {inner: {driver: overlay}}\nconfigs: {text: {file: ./page}}\nsecrets: {word: {file: ./key}}\n";
    format!("{front}{used}")
}

fn what_happened_is_told(cluster: &Cluster) {
    cluster.docker(
        1,
        &[
            "service",
            "create",
            "--detach",
            "--quiet",
            "--no-resolve-image",
            "--name",
            "talk",
            "app:1",
            "sh",
            "-c",
            "echo out of talk; exec sleep 1000",
        ],
    );
    wait_until("its log is read at another host", SOON, || {
        cluster.docker(3, &["service", "logs", "--raw", "--tail", "5", "talk"]).trim() == "out of talk"
    });
    let events = wait_for("docker tells of the service", SOON, || {
        let filters = ["--filter", "type=service", "--filter", "service=talk", "--format", "{{.Action}}"];
        let args: Vec<&str> = ["events", "--since", "10m", "--until", "0s"].into_iter().chain(filters).collect();
        let told = cluster.docker(1, &args);
        told.contains("create").then_some(told)
    });
    assert!(events.lines().all(|line| ["create", "update"].contains(&line)), "{events}");
    cluster.docker(1, &["service", "rm", "talk"]);
}

fn all_is_removed_and_the_hosts_leave(cluster: &Cluster) {
    let refused = cluster.try_docker(1, &["secret", "rm", "key"]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("in use by"), "{refused:?}");
    let names: Vec<&str> = CASES.iter().map(|case| case.name).collect();
    cluster.docker(1, &[&["service", "rm"], names.as_slice()].concat());
    for kind in ["network", "secret", "config"] {
        let name = match kind {
            "network" => "back",
            "secret" => "key",
            _ => "page",
        };
        // A network is held until the last task on it has stopped.
        wait_until(&format!("the {kind} is removed"), SOON, || {
            cluster.try_docker(2, &[kind, "rm", name]).status.success()
        });
    }
    let info = |host: u8, format: &str| cluster.docker(host, &["info", "--format", format]).trim().to_owned();
    let third = info(3, "{{.Swarm.NodeID}}");
    cluster.docker(1, &["node", "update", "--availability", "drain", &third]);
    cluster.docker(1, &["node", "demote", &third]);
    wait_until("host 3 is a worker", SOON, || info(3, "{{.Swarm.ControlAvailable}}") == "false");
    cluster.docker(3, &["swarm", "leave"]);
    wait_until("it is seen as down, and removed", SOON, || {
        cluster.try_docker(1, &["node", "rm", &third]).status.success()
    });
    cluster.docker(2, &["swarm", "leave", "--force"]);
    cluster.docker(1, &["swarm", "leave", "--force"]);
    for host in 1..=3 {
        wait_until("it is in no cluster", SOON, || info(host, "{{.Swarm.LocalNodeState}}") == "inactive");
    }
}

mod long {
    use super::*;

    #[test]
    #[ignore = "a long scenario"]
    fn docker_drives_a_cluster_from_init_to_leave() {
        prereq::require!("docker");
        let cluster = Cluster::apart("dockercli", 3).witnessed();
        cluster.load_app(1);
        cluster.load_app(2);
        nodes_join_and_are_labelled(&cluster);
        what_services_use_is_made(&cluster);
        for case in &CASES {
            create(&cluster, case);
        }
        // A name is published only after the leader has heard that its task runs.
        wait_until("the alias answers", SOON, || inside(&cluster, "names", "wget -q -O - http://shop:8080/").is_some());
        for case in &CASES {
            let mut seen = None;
            wait_until(&format!("{} has a container", case.name), SOON, || {
                seen = inside(&cluster, case.name, case.look);
                seen.is_some()
            });
            assert_eq!(seen.as_deref(), Some(case.sees), "{}: {}", case.name, case.look);
        }
        docker_tells_what_was_asked(&cluster);
        jobs_and_failures_end(&cluster);
        a_service_is_scaled_updated_and_rolled_back(&cluster);
        a_stack_comes_changes_and_goes(&cluster);
        what_happened_is_told(&cluster);
        all_is_removed_and_the_hosts_leave(&cluster);
        let answers = cluster.verdict();
        assert!(answers > 300, "all of docker's requests were to be seen, not {answers}");
    }
}
