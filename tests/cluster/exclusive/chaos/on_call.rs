//! Outages that leave every task running, and events that only look like outages, as seen by a client and a receiver
//! outside the cluster. Each outage must heal or be announced within a minute, and no harmless event may send a message.

use std::io::{self, Write as _};
use std::net::{Ipv4Addr, TcpStream, UdpSocket};
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::background::Background;
use crate::harness::power::Disks;
use crate::harness::receiver::Receiver;
use crate::harness::{Cluster, Probe as _, SOON, assert_success, wait_for, wait_until, within};

const REPORT_LIMIT: Duration = Duration::from_secs(60);
const GREEN_LIMIT: Duration = Duration::from_secs(120);
const MIGRATION_TIME: Duration = Duration::from_secs(300);

/// The page first runs `/fault`, if there is one. The container outlives its server, as under a supervisor.
const SERVER: &str = r#"printf '%s\n' '#!/bin/sh' '[ ! -e /fault ] || . /fault' 'echo Content-Type: text/plain; echo; echo ok' \
    > /www/cgi-bin/page; printf '#!/bin/sh\nsleep 5; echo; echo' > /www/cgi-bin/poll; chmod +x /www/cgi-bin/*
    httpd -p 8080 -h /www; exec sleep 1d"#;
/// Writes `site.pem`, which expires in 15 s.
const SHORT_CERTIFICATE: &str = r"touch index
    printf '[x]\ndatabase=index\nrand_serial=yes\ncopy_extensions=copy\npolicy=p\n[p]\ncommonName=supplied\n' > ca.conf
    openssl req -newkey rsa:2048 -nodes -keyout site.pem -out csr -subj /CN=old.test -addext subjectAltName=DNS:old.test
    openssl ca -batch -notext -config ca.conf -name x -md sha256 -outdir . -selfsign -keyfile site.pem -in csr \
        -enddate $(date -ud 15sec +%y%m%d%H%M%SZ) >> site.pem";
const PAGE: &str = "GET /cgi-bin/page";

/// A service, the `/fault` of its first task, and the code of the route's problem. Those with a check have no visitors.
const PAGE_FAULTS: [(&str, &str, &str); 5] = [
    ("second", "[ $HTTP_HOST = first.test ] || echo Status: 500 Error", "errors"),
    ("cut", "echo Content-Length: 999", "errors"),
    ("replica", "sleep 5", "task"),
    ("slow", "sleep 20", "check"),
    ("missing", "echo Status: 404 Not Found", "check"),
];

/// The last manager runs the tasks, and the host after it is in no cluster.
struct Site {
    receiver: Receiver,
    cluster: Cluster,
    host: u8,
    _disks: Disks,
}

fn stack(node: &str) -> Value {
    let route = |name: &str| json!({ "host": format!("{name}.test"), "port": 8080, "tls": "off" });
    let base = json!({
        "image": "app:1", "command": ["sh", "-c", SERVER], "stop_signal": "SIGKILL",
        "deploy": { "placement": { "constraints": [format!("node.hostname=={node}")] } },
    });
    let mut services = json!({ "db": base, "canary": base, "worker": base });
    for (name, _, code) in PAGE_FAULTS {
        services[name] = base.clone();
        services[name]["x-routes"] = json!([route(name)]);
        if code == "check" {
            services[name]["x-routes"][0]["check"] = json!("/cgi-bin/page");
        }
    }
    services["second"]["x-routes"] = json!([route("first"), route("second")]);
    services["replica"]["deploy"]["replicas"] = json!(3);
    (services["canary"]["x-routes"], services["canary"]["deploy"]["replicas"]) = (json!([route("canary")]), json!(2));
    services["worker"]["command"] = json!(["sleep", "15"]);
    (services["db"]["ports"], services["db"]["volumes"]) = (json!(["8000:8080"]), json!(["data:/data"]));
    json!({ "services": services, "volumes": { "data": {} } })
}

fn is_served(to: (Ipv4Addr, u16), name: &str, request: &str) -> bool {
    let fetch = || -> io::Result<String> {
        let mut stream = TcpStream::connect_timeout(&to.into(), Duration::from_secs(3))?;
        stream.set_read_timeout(Some(Duration::from_secs(3)))?;
        stream.write_all(format!("{request} HTTP/1.1\r\nHost: {name}.test\r\nConnection: close\r\n\r\n").as_bytes())?;
        io::read_to_string(stream)
    };
    fetch().is_ok_and(|response| response.starts_with("HTTP/1.1 200"))
}

impl Site {
    fn start(managers: u8) -> Self {
        let disks = Disks::create("oncall", managers, 512 << 20);
        // The test has a mount namespace and a /run of its own.
        let bind = "test -e /run/hosts; touch /run/resolv.conf; mount --bind /run/resolv.conf /etc/resolv.conf";
        assert_success(bind, &Command::new("sh").args(["-ec", bind]).output().expect("sh runs"));
        let cluster = Cluster::apart("oncall", managers + 1);
        std::fs::write("/run/resolv.conf", format!("nameserver {}\n", cluster.host(managers + 1).address))
            .expect("writable");
        cluster.form(managers, managers);
        cluster.load_app(1);
        let site =
            Self { receiver: Receiver::start(&cluster, managers + 1, 8099), cluster, host: managers, _disks: disks };
        site.run(&format!("notify add hook {}/hook", site.receiver.url));
        site.cluster.deploy(1, "shop", &stack(&site.node()).to_string());
        wait_until("the sites work", SOON, || PAGE_FAULTS.iter().all(|(name, ..)| site.serves(80, name)));
        site
    }

    fn node(&self) -> String {
        format!("{}-{}", self.cluster.name, self.host)
    }

    fn run(&self, line: &str) -> String {
        self.cluster.swarm(1, &line.split(' ').collect::<Vec<_>>())
    }

    fn shell(&self, host: u8, script: &str) {
        let mut command = Command::new("sh");
        command.args(["-ec", script]).env("DATA", &self.cluster.host(host).data);
        assert_success(script, &self.cluster.within(host, || command.output()).expect("sh runs"));
    }

    fn exec(&self, service: &str, script: &str) {
        self.cluster.swarm(1, &["service", "exec", &format!("shop_{service}.1"), "sh", "-c", script]);
    }

    fn serves(&self, port: u16, name: &str) -> bool {
        self.cluster.within(self.host + 1, || is_served((self.cluster.host(self.host).address, port), name, PAGE))
    }

    fn visitor(&self, name: &'static str, request: &'static str, pause_ms: u64) -> Background<()> {
        let (namespace, to) = (self.cluster.host(self.host + 1).namespace.clone(), self.cluster.host(1).address);
        Background::repeat(Duration::from_millis(pause_ms), move |()| {
            _ = within(&namespace, || is_served((to, 80), name, request))
        })
    }

    /// It denies every name.
    fn name_server(&self) -> Background<()> {
        let socket = self.cluster.within(self.host + 1, || UdpSocket::bind("0.0.0.0:53")).expect("the port is free");
        socket.set_read_timeout(Some(Duration::from_millis(100))).expect("a socket");
        Background::repeat(Duration::ZERO, move |()| {
            let mut query = [0; 512];
            if let Ok((length, client)) = socket.recv_from(&mut query) {
                query[2..4].copy_from_slice(&[0x81, 0x83]);
                socket.send_to(&query[..length], client).expect("sent");
            }
        })
    }

    /// Waits for a message about each of `expected`, which is a part of a problem's ID and severity.
    fn announces(&self, expected: &[String], inject: impl FnOnce()) {
        let (began, earlier, mut missing) = (Instant::now(), self.receiver.notices().len(), expected.to_vec());
        inject();
        while !missing.is_empty() {
            let notices = self.receiver.notices().split_off(earlier);
            assert!(began.elapsed() < REPORT_LIMIT, "no message about {missing:?} among {}", json!(notices));
            let opened = notices.iter().filter(|it| it["Event"] != "resolved");
            for problem in opened.flat_map(|it| it["Problems"].as_array().expect("a list")) {
                let label = format!("{} {}", problem["ID"], problem["Severity"]).replace('"', "");
                if missing.extract_if(.., |part| label.contains(part.as_str())).count() > 0 {
                    println!("{:.0?}: {label}: {}", began.elapsed(), problem["Message"]);
                }
            }
            std::thread::sleep(Duration::from_millis(500));
        }
    }

    fn becomes_green(&self) {
        let began = Instant::now();
        while let status = self.cluster.try_swarm(1, &["status"])
            && !(status.status.success() && super::observer::is_all_resolved(&self.receiver))
        {
            assert!(began.elapsed() < GREEN_LIMIT, "{status:?}\n{}", json!(self.receiver.notices()));
            std::thread::sleep(Duration::from_secs(1));
        }
    }

    /// Odd methods, abandoned long polls, a canary without requests, a worker that exits to be restarted,
    /// a network restart and a daemon's restart.
    fn harmless_events(&self) {
        wait_until("the page is served", SOON, || {
            self.cluster.within(self.host + 1, || is_served((self.cluster.host(1).address, 80), "first", PAGE))
        });
        self.run("service update -d --canary-analysis steps=50,interval=5s --env-add NEW=1 shop_canary");
        let _clients = [self.visitor("cut", "PROPFIND /", 1000), self.visitor("first", "GET /cgi-bin/poll", 0)];
        self.shell(
            self.host,
            "for link in $(ip -br link | grep -o '^sw[^ @]*'); do ip link set $link down; ip link set $link up; done",
        );
        wait_until("the published port works again", REPORT_LIMIT, || self.serves(8000, "db"));
        self.cluster.stop_daemon(self.host);
        std::thread::sleep(Duration::from_secs(15));
        self.cluster.dev(&["start", &self.host.to_string()]);
        std::thread::sleep(Duration::from_secs(45));
        assert_eq!(self.receiver.notices(), [Value::Null; 0]);
        assert!(self.run("status").contains("the canary analysis has no verdict yet"));
        self.run("service rm shop_worker");
    }

    /// The waiting canary answers only 404, one certificate cannot be obtained, and another expires.
    fn bad_canary_and_certificates(&self) {
        for task in self.cluster.wait_running(1, "shop_canary", 2, SOON) {
            self.cluster.swarm(1, &["exec", &task.container, "sh", "-c", "[ -z $NEW ] || rm /www/cgi-bin/page"]);
        }
        self.shell(1, &format!("cd {}; {SHORT_CERTIFICATE}", self.cluster.dir.path().display()));
        self.run(&format!("secret create pem {}/site.pem", self.cluster.dir.path().display()));
        let _client = self.visitor("canary", PAGE, 50);
        let expected = ["shop_canary/rollback", "new.example.com/route critical", "old.test/route critical"];
        self.announces(&expected.map(str::to_owned), || {
            self.run(
                "service create -d --no-resolve-image --stop-signal KILL --name tls --route new.example.com:8080 \
                 --route old.test:8080,certificate=pem app:1",
            );
        });
        self.run("service rm tls");
        self.becomes_green();
    }

    /// Those that do not affect each other, all at once.
    fn outages_of_applications(&self) {
        let visited = [("first", 50), ("second", 1000), ("cut", 1000), ("replica", 200)];
        let _clients = visited.map(|(name, pause)| self.visitor(name, PAGE, pause));
        let (name_server, look_up) = (self.name_server(), "for i in 1 2 3; do nslookup pay.test; done; true");
        self.exec("db", look_up);
        let mut expected = PAGE_FAULTS.map(|(name, _, code)| format!("route/shop_{name}/{code}")).to_vec();
        expected.extend(["service/shop_db/port".to_owned(), format!("node/{}/dns", self.node())]);
        self.announces(&expected, || {
            PAGE_FAULTS.iter().for_each(|(name, fault, _)| self.exec(name, &format!("echo '{fault}' > /fault")));
            drop(name_server);
            self.exec("db", &format!("killall httpd; {look_up}"));
        });
        let _name_server = self.name_server();
        PAGE_FAULTS.iter().for_each(|(name, ..)| self.exec(name, "rm /fault"));
        self.exec("db", "httpd -p 8080 -h /www");
        self.becomes_green();
    }

    /// With several managers, the leader cannot reach the receiver meanwhile.
    fn stopped_shim(&self) {
        let (leader, task) = (
            wait_for("a leader", SOON, || self.cluster.leader(1)),
            self.cluster.wait_running(1, "shop_db", 1, SOON).remove(0),
        );
        let rule = if self.host > 1 { "tcp dport 8099 reject;" } else { "" };
        self.shell(
            leader,
            &format!("nft 'table ip fault {{ chain out {{ type filter hook output priority 0; {rule} }}; }}'"),
        );
        self.announces(&["service/shop_db/shim".to_owned()], || {
            self.shell(1, &format!("kill -STOP $(ps -o ppid= {})", task.pid))
        });
        self.shell(leader, "nft delete table ip fault");
        self.run("service update --detach --force shop_db");
        self.becomes_green();
        assert!(self.serves(8000, "db"));
    }

    /// The earlier version serves meanwhile, and a sound migration can take minutes, so the message comes later.
    fn hung_migration(&self) {
        let file = self.cluster.dir.path().join("compose.json");
        let deploy = |seconds: &str| {
            let project = json!({ "services": {
                "migrate": { "image": "app:1", "pull_policy": "never", "command": ["sleep", seconds], "restart": "no" },
                "web": {
                    "image": "app:1", "pull_policy": "never", "command": ["sh", "-c", SERVER, seconds], "ports": ["8001:8080"],
                    "depends_on": { "migrate": { "condition": "service_completed_successfully" } },
                },
            } });
            std::fs::write(&file, project.to_string()).expect("writable");
            self.run(&format!("deploy --detach -p blog -f {}", file.display()));
        };
        deploy("0");
        wait_until("the first version serves", SOON, || self.serves(8001, "blog"));
        deploy("86400");
        std::thread::sleep(MIGRATION_TIME - Duration::from_secs(10));
        assert_eq!(self.receiver.notices(), [Value::Null; 0]);
        self.announces(&["service/blog_web/update warning".to_owned()], || ());
        assert!(self.serves(8001, "blog"));
    }

    fn outages_of_the_disk(&self) {
        let expected = [format!("/{}/", self.node())];
        for (fault, repair) in [
            ("cat /dev/zero > $DATA/volumes/shop_data/_data/big || true", "rm $DATA/volumes/shop_data/_data/big"),
            ("mkdir $DATA/many; cd $DATA/many; seq 140000 | xargs touch 2>/dev/null || true", "rm -r $DATA/many"),
            // It thaws by itself too, because a failed test could not remove a frozen file system.
            ("fsfreeze -f $DATA; (sleep 65; fsfreeze -u $DATA) >/dev/null 2>&1 &", "fsfreeze -u $DATA"),
        ] {
            self.announces(&expected, || self.shell(self.host, fault));
            self.shell(self.host, repair);
            self.becomes_green();
        }
        self.announces(&expected, || self.shell(self.host, "xfs_io -x -c shutdown $DATA"));
    }
}

mod long {
    fn run(managers: u8) {
        let site = super::Site::start(managers);
        site.harmless_events();
        site.bad_canary_and_certificates();
        site.outages_of_applications();
        site.stopped_shim();
        site.outages_of_the_disk();
    }

    #[test]
    #[ignore = "takes minutes: `make test-long` and `make chaos` run it"]
    fn one_host_announces_its_outages_and_nothing_else() {
        prereq::require!("mkfs.ext4", "xfs_io", "openssl");
        run(1);
    }

    #[test]
    #[ignore = "takes minutes: `make test-long` and `make chaos` run it"]
    fn three_hosts_announce_their_outages_and_nothing_else() {
        prereq::require!("mkfs.ext4", "xfs_io", "openssl");
        run(3);
    }

    #[test]
    #[ignore = "takes minutes: `make test-long` and `make chaos` run it"]
    fn a_hung_migration_is_announced() {
        prereq::require!("mkfs.ext4");
        super::Site::start(1).hung_migration();
    }
}
