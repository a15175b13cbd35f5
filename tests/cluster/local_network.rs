//! Interface settings (MAC address, name, sysctls, gateway priority) and links, with Docker's command line.

use crate::harness::{Cluster, SOON, wait_for, wait_until};
use crate::run::all;

const IFNAME: &str = "com.docker.network.endpoint.ifname";
const SYSCTLS: &str = "com.docker.network.endpoint.sysctls";

struct Host(Cluster);

impl Host {
    fn docker(&self, line: &str) -> String {
        self.0.docker(1, &line.split_whitespace().collect::<Vec<_>>()).trim().to_owned()
    }

    /// Exit code, output, errors.
    fn tried(&self, line: &str) -> (i32, String, String) {
        all(&self.0.try_docker(1, &line.split_whitespace().collect::<Vec<_>>()))
    }

    fn fails(&self, line: &str, message: &str) {
        let (code, _, errors) = self.tried(line);
        assert!(code != 0 && errors.contains(message), "{line}: {errors}");
    }

    fn inspect(&self, container: &str, field: &str) -> String {
        self.0.docker(1, &["inspect", "-f", &format!("{{{{json {field}}}}}"), container]).trim().to_owned()
    }

    fn fetch(&self, from: &str, name: &str) -> String {
        self.tried(&format!("exec {from} timeout 20 wget -q -O - http://{name}:8080/")).1
    }

    /// The MAC address and one sysctl of an interface.
    fn interface(&self, container: &str, name: &str) -> String {
        self.docker(&format!("exec {container} cat /sys/class/net/{name}/address /proc/sys/net/ipv4/conf/{name}/tag"))
    }
}

#[test]
fn containers_and_tasks_get_the_interfaces_and_link_aliases_they_ask_for() {
    prereq::require!("docker");
    let host = Host(Cluster::up("interfaces", 1));
    host.0.load_app(1);
    host.docker("network create --subnet 10.71.0.0/24 front");
    host.docker("network create --subnet 10.72.0.0/24 back");
    let tag = format!("{SYSCTLS}=net.ipv4.conf.IFNAME.tag=7");
    let options = format!("driver-opt={IFNAME}=lan,driver-opt={tag},driver-opt=odd=1");
    let run =
        format!("run -d --name web --network name=front,{options} --mac-address 02:AA:00:00:00:01 --link db:sql app:1");
    let (code, _, warnings) = host.tried(&run);
    assert!(code == 0 && warnings.contains("DriverOpts.odd: ignored"), "{warnings}");
    assert_eq!(host.interface("web", "lan"), "02:aa:00:00:00:01\n7");
    let front = |field: &str| host.inspect("web", &format!(".NetworkSettings.Networks.front.{field}"));
    assert_eq!(
        [front("MacAddress"), front("Links"), front("DriverOpts.odd")],
        [r#""02:aa:00:00:00:01""#, r#"["db:sql"]"#, r#""1""#]
    );
    // The linked container may come later, and the alias is private.
    host.docker("run -d --name db --network front app:1");
    wait_until("the alias resolves", SOON, || host.fetch("web", "sql") == "app 1");
    assert_eq!(host.fetch("db", "web"), "app 1");
    assert!(!host.tried("exec db timeout 2 nslookup -type=a sql.").1.contains("10.71.0."));

    host.fails(&format!("network connect --driver-opt {IFNAME}=lan back web"), "interface name lan is given for two");
    host.fails(&format!("network connect --driver-opt {IFNAME}=eth0 back db"), "already has an interface eth0");
    host.fails(&format!("network connect --driver-opt {SYSCTLS}=net.ipv4.conf.IFNAME.nope=1 back db"), "eth1/nope");
    assert_eq!(host.fetch("web", "db"), "app 1", "a failed connect changes nothing");
    host.docker("network connect --gw-priority 5 back web");
    let routes = || host.docker("exec web ip route");
    assert!(routes().contains("default via 10.72.0.1 dev eth0"), "{}", routes());
    host.docker("network disconnect back web");
    assert!(routes().contains("default via 10.71.0.1 dev lan"), "{}", routes());

    host.docker("network create -d overlay --attachable wide");
    let options = format!("name=wide,driver-opt={IFNAME}=wan,driver-opt={tag}");
    let mac = "driver-opt=com.docker.network.endpoint.macaddress=02:aa:00:00:00:02";
    host.docker(&format!("service create -d --no-resolve-image --name api --network {options},{mac} app:1"));
    let task = wait_for("the task runs", SOON, || {
        Some(host.docker("ps -q --filter label=com.docker.swarm.service.name=api")).filter(|id| !id.is_empty())
    });
    assert_eq!(host.interface(&task, "wan"), "02:aa:00:00:00:02\n7");
    host.docker(&format!("run -d --name guest --network {options},mac-address=02:aa:00:00:00:03 --link api:v1 app:1"));
    assert_eq!(host.interface("guest", "wan"), "02:aa:00:00:00:03\n7");
    wait_until("an alias of a service resolves", SOON, || host.fetch("guest", "v1") == "app 1");
    host.docker("rm -f web db guest");
}

#[test]
fn a_link_on_the_default_bridge_sets_variables_and_follows_the_linked_container() {
    prereq::require!("docker");
    let host = Host(Cluster::apart("links", 1));
    host.0.load_app(1);
    let address = || host.inspect("db", ".NetworkSettings.Networks.bridge.IPAddress").replace('"', "");
    host.fails("create --link db app:1", "could not get container for db");
    host.docker("run -d --name db --hostname box -e USER=ann --expose 5432 app:1");
    host.docker("run -d --name web --link db:sql app:1");
    let (first, env) = (address(), host.docker("exec web env"));
    for entry in [&format!("SQL_PORT_5432_TCP=tcp://{first}:5432"), "SQL_ENV_USER=ann", "SQL_NAME=/web/sql"] {
        assert!(env.lines().any(|line| line == entry), "{entry} in {env}");
    }
    assert_eq!(host.fetch("web", "sql"), "app 1");
    assert_eq!(host.inspect("web", ".HostConfig.Links"), r#"["/db:/web/sql"]"#);
    assert!(!host.inspect("web", ".Config.Env").contains("SQL_"));

    host.docker("stop -t 0 db");
    host.fails("run --rm --name late --link db app:1 true", "Cannot link to a non running container: /db AS /late/db");
    host.docker("run -d --name filler app:1");
    host.docker("start db");
    let second = address();
    assert_ne!(first, second, "another container took the address");
    let line = format!("{second}\tsql box db");
    wait_until("/etc/hosts follows", SOON, || host.docker("exec web cat /etc/hosts").contains(&line));
    host.docker("restart -t 0 web");
    assert!(host.docker("exec web env").contains(&format!("SQL_PORT_5432_TCP_ADDR={second}")));
    host.docker("rm -f web db filler");
}
