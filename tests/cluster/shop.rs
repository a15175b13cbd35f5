//! The example in compose/shop, from a checkout to HTTPS, on three hosts without a registry.

use std::net::Ipv4Addr;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::harness::builder::Builder;
use crate::harness::images::script;
use crate::harness::pebble::Pebble;
use crate::harness::{Cluster, SOON, assert_success, tool, wait_for};

const NAME: &str = "shop.example";

/// wrk, asking one host for the front page until it is finished or dropped.
struct Load(Option<Child>);

impl Load {
    fn start(cluster: &Cluster, address: Ipv4Addr) -> Self {
        // wrk takes the TLS server name from the URL, so the name must resolve.
        let hosts = cluster.dir.path().join(format!("hosts-{address}"));
        std::fs::write(&hosts, format!("{address} {NAME}\n")).expect("the directory is writable");
        let script = r#"mount --bind "$0" /etc/hosts && exec "$@""#;
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/run/netns/{}", cluster.switch()));
        command.args(["unshare", "--mount", "sh", "-c", script]).arg(hosts).arg(tool("wrk"));
        command.args([
            "--threads=1",
            "--connections=2",
            "--duration=10m",
            "--timeout=30s",
            &format!("https://{NAME}/"),
        ]);
        Self(Some(command.stdout(Stdio::piped()).spawn().expect("nsenter runs")))
    }

    fn assert_no_request_failed(mut self) {
        let wrk = self.0.take().expect("it is running");
        kill(Pid::from_raw(wrk.id().cast_signed()), Signal::SIGINT).expect("it is our child");
        let report = String::from_utf8(wrk.wait_with_output().expect("it exits").stdout).expect("text");
        let requests = report.lines().find_map(|line| line.split_once(" requests in ")?.0.trim().parse::<u64>().ok());
        assert!(requests > Some(100), "{report}");
        assert!(!report.contains("Socket errors") && !report.contains("Non-2xx"), "{report}");
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        if let Some(mut wrk) = self.0.take() {
            let _ = wrk.kill();
            let _ = wrk.wait();
        }
    }
}

fn deploy_and_redeploy() {
    prereq::require!("buildah", "pebble", "pebble-challtestsrv", "curl", "postgres", "wrk");
    if !prereq::tools_dir().join("wheels").is_dir() {
        return prereq::missing("the example's Python packages are not in target/tools/wheels");
    }
    let cluster = Cluster::up("shop", 3);
    let (pebble, builder) = (Pebble::start(&cluster), Builder::new());
    let dir = cluster.dir.path().display().to_string();
    pebble.configure(&cluster, 1);

    // The two public images that the example starts from.
    script("demo-images.sh", &["shop", &dir]);
    builder.buildah(&["pull", &format!("docker-archive:{dir}/python.tar")]);
    cluster.swarm(1, &["image", "load", "--cluster", "-i", &format!("{dir}/postgres.tar")]);

    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../compose/shop");
    assert_success("cp", &Command::new("cp").arg("-r").arg(example).arg(&dir).output().expect("cp runs"));
    let deploy = || {
        let mut command = builder.command(&cluster, 2);
        command.args([
            "stack",
            "deploy",
            "--build",
            "--detach=false",
            "-c",
            &format!("{dir}/shop/compose.yml"),
            "shop",
        ]);
        let output = command.env("SHOP_HOST", NAME).env("DB_PASSWORD", "p@ss word").output().expect("swarm runs");
        assert_success("stack deploy --build", &output);
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    let page = |address: Ipv4Addr, path: &str| pebble.fetch(&pebble.root, address, NAME, path);

    deploy();
    for host in &cluster.hosts {
        assert_eq!(wait_for("a certificate", SOON, || page(host.address, "/")), "Welcome to the shop\n");
        assert_eq!(page(host.address, "/orders").as_deref(), Some("Orders: 0\n"));
    }
    assert_eq!(pebble.orders_and_certificates(), (1, 1));

    let dumps = || {
        let volumes = cluster.hosts.iter().map(|host| host.data.join("volumes/shop_backups/_data"));
        let files = volumes.flat_map(std::fs::read_dir).flatten().flatten();
        files.map(|file| std::fs::read_to_string(file.path()).expect("a dump")).collect::<Vec<_>>()
    };
    cluster.swarm(3, &["service", "run", "shop_backup"]);
    assert!(dumps().iter().any(|dump| dump.contains("CREATE TABLE public.orders")), "{:?}", dumps());

    let before = cluster.swarm(1, &["service", "ps", "--quiet", "shop_web", "shop_db"]);
    let unchanged = deploy();
    assert!(unchanged.contains("sent 0 of "), "{unchanged}");
    assert_eq!(cluster.swarm(1, &["service", "ps", "--quiet", "shop_web", "shop_db"]), before);

    let app = cluster.dir.path().join("shop/web/app.py");
    let source = std::fs::read_to_string(&app).expect("the example has it");
    std::fs::write(&app, source.replace("Welcome to", "Welcome back to")).expect("the copy is writable");
    let loads: Vec<Load> = cluster.hosts.iter().map(|host| Load::start(&cluster, host.address)).collect();
    let changed = deploy();
    assert!(changed.contains("sent 1 of "), "{changed}");
    for host in &cluster.hosts {
        assert_eq!(page(host.address, "/").as_deref(), Some("Welcome back to the shop\n"));
    }
    loads.into_iter().for_each(Load::assert_no_request_failed);
}

mod long {
    use super::*;
    use crate::harness::Probe as _;
    use crate::harness::s3::S3;

    /// pgbench changes all four by the same amounts in one transaction.
    const BALANCES: &str = "SELECT (SELECT sum(abalance) FROM pgbench_accounts), (SELECT sum(tbalance) FROM pgbench_tellers), \
        (SELECT sum(bbalance) FROM pgbench_branches), (SELECT sum(delta) FROM pgbench_history), (SELECT count(*) FROM pgbench_history)";

    /// The arguments of `swarm` that run a client in the database's container.
    fn in_database(cluster: &Cluster, host: u8, command: &[&str]) -> Vec<String> {
        let container = cluster.wait_running(host, "shop_db", 1, SOON).remove(0).container;
        let exec = ["exec", "-ePGHOST=/tmp", "-ePGUSER=shop", "-ePGPASSWORD=secret", &container];
        exec.iter().chain(command).map(|word| (*word).to_owned()).collect()
    }

    #[test]
    #[ignore = "long"]
    fn the_example_deploys_with_one_command_and_redeploys_one_layer_under_load() {
        super::deploy_and_redeploy();
    }

    #[test]
    #[ignore = "long"]
    fn one_command_on_a_new_host_brings_the_example_back_after_all_its_hosts_are_destroyed() {
        prereq::require!("buildah", "pebble", "pebble-challtestsrv", "curl", "postgres", "restic", "weed");
        let cluster = Cluster::apart("disaster", 4);
        cluster.form(3, 3);
        let (pebble, s3, builder) = (Pebble::start(&cluster), S3::start(&cluster), Builder::new());
        let (dir, address) = (cluster.dir.path().display().to_string(), s3.address("backups"));
        pebble.configure(&cluster, 1);
        script("demo-images.sh", &["shop", &dir]);
        builder.buildah(&["pull", &format!("docker-archive:{dir}/python.tar")]);
        cluster.swarm(1, &["image", "load", "--cluster", "-i", &format!("{dir}/postgres.tar")]);
        assert_success(
            "target create",
            &cluster.with_keys(1, &["backup", "target", "create", "offsite", &address], &[]),
        );
        let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../compose/shop");
        let mut deploy = builder.command(&cluster, 2);
        deploy.args(["stack", "deploy", "--build", "--detach=false", "shop"]);
        deploy.arg("-c").arg(example.join("compose.yml")).arg("-c").arg(example.join("offsite.yml"));
        assert_success(
            "stack deploy",
            &deploy.env("SHOP_HOST", NAME).env("DB_PASSWORD", "secret").output().expect("swarm runs"),
        );
        let page = |host: u8, path: &str| pebble.fetch(&pebble.root, cluster.host(host).address, NAME, path);
        wait_for("a certificate", SOON, || page(1, "/"));

        let run = |host: u8, command: &[&str]| {
            cluster.swarm_command(host).args(in_database(&cluster, host, command)).output().expect("swarm runs")
        };
        assert_success("pgbench", &run(1, &["pgbench", "--initialize", "--scale=3"]));
        let mut load = cluster.swarm_command(1);
        load.args(in_database(&cluster, 1, &["pgbench", "--client=2", "--rate=100", "--time=600"]));
        let mut load = load.stderr(Stdio::null()).spawn().expect("swarm runs");
        println!("{}", cluster.swarm(2, &["backup", "run", "offsite"]));
        println!("{}", cluster.swarm(2, &["volume", "verify", "shop_data"]));
        assert!(load.try_wait().expect("our child").is_none(), "pgbench ran throughout");
        (1..=3).for_each(|host| cluster.destroy(host));
        load.wait().expect("it has lost its daemon");

        let advertise = cluster.host(4).address.to_string();
        let restored = cluster.with_keys(4, &["init", "--advertise-addr", &advertise, "--restore-from", &address], &[]);
        assert_success("init --restore-from", &restored);
        println!("{}", String::from_utf8_lossy(&restored.stdout));
        assert_eq!(wait_for("the shop", SOON * 3, || page(4, "/orders")), "Orders: 0\n");
        let tasks = cluster.swarm(4, &["stack", "ps", "--no-trunc", "shop"]);
        assert!(!tasks.contains("Rejected"), "tasks wait for their images:\n{tasks}");
        assert_eq!(pebble.orders_and_certificates(), (1, 1));
        let balances = String::from_utf8(run(4, &["psql", "-Atc", BALANCES]).stdout).expect("text");
        let balances: Vec<i64> = balances.trim().split('|').map(|sum| sum.parse().expect("a number")).collect();
        println!("balances and transactions: {balances:?}");
        assert!(balances[..4].iter().all(|sum| *sum == balances[0]) && balances[4] > 0);

        s3.restic(
            "volumes/shop_data",
            &["restore", "--retry-lock=1m", "latest", "--verify", "--target", &format!("{dir}/plain")],
        );
        assert!(cluster.dir.path().join("plain/_data/db/PG_VERSION").exists());
    }
}
