//! An ACME CA for a cluster: pebble, with pebble-challtestsrv as its DNS server, in the namespace of the switch.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, TcpListener};
use std::path::PathBuf;
use std::process::{Child, Command, Output};
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::json;

use super::{Cluster, POLL, SOON, assert_success, http, tool, wait_for, wait_until, within};

/// Stopped when dropped. Declare it after the cluster, so that it goes first.
pub struct Pebble {
    /// Its address on the switch. Nothing listens on port 80 there.
    pub address: Ipv4Addr,
    /// For `--acme-directory`.
    pub directory: String,
    /// For `--acme-ca`.
    pub tls_root: String,
    /// The root of the certificates it issues.
    pub root: PathBuf,
    namespace: String,
    log: PathBuf,
    processes: Vec<Child>,
}

impl Pebble {
    /// Every name resolves to host 1 at first. The test must require `pebble`, `pebble-challtestsrv` and `curl`.
    pub fn start(cluster: &Cluster) -> Self {
        let first = cluster.host(1).address;
        let address = Ipv4Addr::from(u32::from(first) & !0xff | 253);
        let path = |name: &str| cluster.dir.path().join(format!("pebble-{name}"));
        let tls = rcgen::generate_simple_self_signed([address.to_string()]).expect("a certificate");
        let config = json!({ "pebble": {
            "listenAddress": format!("{address}:14000"),
            "managementListenAddress": format!("{address}:15000"),
            "certificate": path("tls.pem"),
            "privateKey": path("key.pem"),
            "httpPort": 80,
            "tlsPort": 443,
        }});
        let files =
            [("tls.pem", tls.cert.pem()), ("key.pem", tls.signing_key.serialize_pem()), ("config", config.to_string())];
        for (name, text) in files {
            std::fs::write(path(name), text).expect("the directory is writable");
        }
        let mut pebble = Self {
            address,
            directory: format!("https://{address}:14000/dir"),
            tls_root: path("tls.pem").display().to_string(),
            root: path("root.pem"),
            namespace: cluster.switch(),
            log: path("log"),
            processes: Vec::new(),
        };
        for args in [format!("address add {address}/24 dev br0"), "link set lo up".to_owned()] {
            assert_success(&args, &pebble.command("ip").args(args.split(' ')).output().expect("ip runs"));
        }
        let mut dns = pebble.command("pebble-challtestsrv");
        dns.args(["-http01=", "-https01=", "-tlsalpn01=", "-defaultIPv6=", &format!("-defaultIPv4={first}")]);
        let mut ca = pebble.command("pebble");
        ca.args(["-dnsserver", "127.0.0.1:8053", "-config"]).arg(path("config"));
        ca.envs([("PEBBLE_VA_NOSLEEP", "1"), ("PEBBLE_WFE_NONCEREJECT", "0"), ("PEBBLE_AUTHZREUSE", "0")]);
        let log = File::create(&pebble.log).expect("the directory is writable");
        for mut command in [dns, ca] {
            let [stdout, stderr] = [(); 2].map(|()| log.try_clone().expect("a descriptor"));
            pebble.processes.push(command.stdout(stdout).stderr(stderr).spawn().expect("it starts"));
        }
        let get =
            |url: &str| Some(pebble.curl(&["--cacert", &pebble.tls_root, url])).filter(|got| got.status.success());
        let root = wait_for("pebble's root", SOON, || get(&format!("https://{address}:15000/roots/0")));
        wait_for("pebble's directory", SOON, || get(&pebble.directory));
        std::fs::write(&pebble.root, root.stdout).expect("the directory is writable");
        pebble.point("ready.invalid", first);
        pebble
    }

    /// Makes it the cluster's CA.
    pub fn configure(&self, cluster: &Cluster, host: u8) {
        cluster.swarm(host, &["update", "--acme-directory", &self.directory, "--acme-ca", &self.tls_root]);
    }

    /// Sets the address that the CA finds for `name`.
    pub fn point(&self, name: &str, address: Ipv4Addr) {
        let record = json!({ "host": name, "addresses": [address] }).to_string();
        for action in ["clear-a", "add-a"] {
            let url = format!("http://127.0.0.1:8055/{action}");
            wait_until(&url, SOON, || self.curl(&["--data", &record, &url]).status.success());
        }
    }

    /// How many orders it has taken, and how many certificates it has issued.
    pub fn orders_and_certificates(&self) -> (usize, usize) {
        let log = std::fs::read_to_string(&self.log).expect("its log");
        (log.matches("Added order ").count(), log.matches("Issued certificate serial ").count())
    }

    /// How many authorizations it has created. It logs an order after that order's authorization.
    pub fn authorizations(&self) -> usize {
        std::fs::read_to_string(&self.log).expect("its log").matches("authorizations in the db").count()
    }

    /// The body of `https://name/path` from the node at `address`; `None` unless its certificate chains to `root`.
    pub fn fetch(&self, root: &std::path::Path, address: Ipv4Addr, name: &str, path: &str) -> Option<String> {
        let (root, resolve) = (root.display().to_string(), format!("{name}:443:{address}"));
        let output = self.curl(&["--cacert", &root, "--resolve", &resolve, &format!("https://{name}{path}")]);
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Runs `test`, which must cause an order for `name` and wait for the certificate. `interrupt` is called when the
    /// CA has begun to validate, and must return at once. The CA passes only if every host serves the challenge.
    pub fn during_validation(
        &self,
        cluster: &Cluster,
        name: &str,
        interrupt: impl FnOnce() + Send,
        test: impl FnOnce(),
    ) {
        let listener = within(&self.namespace, || TcpListener::bind((self.address, 80))).expect("port 80 is free");
        listener.set_nonblocking(true).expect("a socket");
        self.point(name, self.address);
        let (done, mut interrupt) = (AtomicBool::new(false), Some(interrupt));
        let relay = || {
            while !done.load(Ordering::Relaxed) {
                let Ok((stream, _)) = listener.accept() else {
                    std::thread::sleep(POLL);
                    continue;
                };
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
                let Some(path) = head.first().and_then(|line| line.split(' ').nth(1)) else { continue };
                interrupt.take().into_iter().for_each(|interrupt| interrupt());
                let get = |host: &super::Host| http::get(host.address, 80, path).expect("every host listens").text();
                let bodies: Vec<String> = within(&self.namespace, || cluster.hosts.iter().map(get).collect());
                assert!(bodies.iter().all(|body| *body == bodies[0]), "the hosts' responses to {path}: {bodies:?}");
                let (length, body) = (bodies[0].len(), &bodies[0]);
                let _ =
                    write!(&stream, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}");
            }
        };
        std::thread::scope(|scope| {
            scope.spawn(relay);
            let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(test));
            done.store(true, Ordering::Relaxed);
            result.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        });
        assert!(interrupt.is_none(), "the CA never validated {name}");
        self.point(name, cluster.host(1).address);
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/run/netns/{}", self.namespace)).arg(tool(program));
        command
    }

    fn curl(&self, args: &[&str]) -> Output {
        let options = ["--silent", "--fail", "--noproxy", "*", "--max-time", "10"];
        self.command("curl").args(options).args(args).output().expect("curl runs")
    }
}

impl Drop for Pebble {
    fn drop(&mut self) {
        for process in &mut self.processes {
            let _ = process.kill();
            let _ = process.wait();
        }
        if std::thread::panicking() {
            eprintln!("----- pebble -----\n{}", std::fs::read_to_string(&self.log).unwrap_or_default());
        }
    }
}
