//! Containers that belong to no task, as clients ask for them.

use super::client::World;
use crate::backend::{ContainerRecord, ContainerState};
use axum::http::StatusCode;
use serde_json::{Value, json};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;
use swarm_core::model::{
    ContainerRestart, Device, HealthConfig, HostAccess, IpcMode, MountSource, Namespace, NetworkWish, PortConfig,
    Protocol, PublishMode, RestartWhen, Seccomp, StandaloneSpec,
};

/// What docker's command line 28 sends for `docker run -d -P --entrypoint "" busybox httpd` (`plain`), and with most of
/// its options (`rich`).
fn sent(which: &str) -> Value {
    let both: Value = serde_json::from_str(include_str!("docker_run.json")).unwrap();
    both[which].clone()
}

async fn made(world: &World, body: Value) -> StandaloneSpec {
    let answer = world.post("/containers/create?name=box", body).await;
    assert_eq!(answer.status, StatusCode::CREATED, "{}", answer.text());
    let container = world.local.containers.lock().unwrap().pop().unwrap();
    (*container.own.unwrap()).clone()
}

#[tokio::test]
async fn the_fields_that_docker_sends_with_their_defaults_ask_for_nothing() {
    let spec = made(&World::outside(), sent("plain")).await;
    let mut expected =
        StandaloneSpec { publish_all: true, network_mode: "default".into(), ..StandaloneSpec::default() };
    expected.networks = vec![NetworkWish { network: "bridge".into(), ..NetworkWish::default() }];
    expected.container.image = "busybox".into();
    (expected.container.command, expected.container.args) = (vec![String::new()], vec!["httpd".into()]);
    assert!(spec.as_given.values().all(|value| *value == json!([])), "{:?}", spec.as_given);
    assert_eq!(StandaloneSpec { as_given: Default::default(), ..spec }, expected);
}

#[tokio::test]
async fn what_is_asked_for_on_the_command_line_arrives() {
    let mut body = sent("rich");
    // Some clients declare a volume also where they mount one.
    body["Volumes"]["/d"] = json!({});
    let spec = made(&World::outside(), body).await;
    let container = &spec.container;
    assert_eq!((container.command.join(" "), container.args.join(" ")), ("sh".into(), "-c id".into()));
    assert_eq!((container.env.as_slice(), container.dir.as_str()), (&["A=1".to_owned()][..], "/w"));
    assert_eq!((container.user.as_str(), container.init, container.read_only), ("5", Some(true), true));
    assert_eq!((container.cap_add.join(","), container.hosts.join(",")), ("CAP_NET_ADMIN".into(), "1.2.3.4 a".into()));
    assert_eq!(container.stop_grace_period, Some(Duration::from_secs(3)));
    let test = vec!["CMD-SHELL".to_owned(), "true".to_owned()];
    assert_eq!(container.health_check, Some(HealthConfig { test, ..HealthConfig::default() }));
    let mounts = container.mounts.iter().map(|mount| {
        let source = match &mount.source {
            MountSource::Bind { path, create, .. } => format!("bind {path} {create}"),
            MountSource::Volume { name, .. } => format!("volume {name}"),
            MountSource::Tmpfs { size_bytes, .. } => format!("tmpfs {size_bytes}"),
        };
        (mount.target.as_str(), source, mount.read_only)
    });
    let expected = [
        ("/c", "bind /h true", true),
        ("/d", "volume named", false),
        ("/t", "tmpfs 0", false),
        ("/run", "tmpfs 67108864", false),
        ("/anon", "volume ", false),
    ];
    assert_eq!(mounts.collect::<Vec<_>>(), expected.map(|(path, source, ro)| (path, source.to_owned(), ro)));
    assert_eq!((spec.resources.limit_memory_bytes, spec.resources.limit_nano_cpus), (64 << 20, 500_000_000));
    assert_eq!(spec.restart, ContainerRestart { when: RestartWhen::OnFailure, retries_max: 3 });
    assert_eq!((spec.attached, spec.stdin_once, spec.network_mode.as_str()), ([true; 3], true, "none"));
    assert_eq!(spec.ports, [], "no port leads to a container without a network");
}

#[tokio::test]
async fn what_a_container_is_to_have_of_its_host_arrives() {
    let mut body = sent("plain");
    let more = json!({
        "Devices": [{ "PathOnHost": "/dev/fuse", "PathInContainer": "/dev/fuse", "CgroupPermissions": "rwm" }],
        "SecurityOpt": ["no-new-privileges", "seccomp=unconfined", "label=disable"],
        "PidMode": "host", "IpcMode": "host", "CgroupnsMode": "private", "MaskedPaths": [], "ReadonlyPaths": [],
        "Memory": 64 << 20, "MemorySwap": 96 << 20, "CpuShares": 512, "CpusetCpus": "0",
    });
    more.as_object().unwrap().iter().for_each(|(name, value)| body["HostConfig"][name] = value.clone());
    let spec = made(&World::outside(), body).await;
    let device = Device { path: "/dev/fuse".into(), target: "/dev/fuse".into(), permissions: "rwm".into() };
    let expected = HostAccess {
        devices: vec![device],
        pid: Namespace::Host,
        ipc: IpcMode::Host,
        cgroup: Some(Namespace::Private),
        unmasked: true,
        ..HostAccess::default()
    };
    assert_eq!(spec.container.host, expected);
    assert_eq!((spec.container.no_new_privileges, spec.container.seccomp), (true, Seccomp::Unconfined));
    let resources = &spec.resources;
    assert_eq!(
        (resources.swap_bytes, resources.cpu_shares, resources.cpuset_cpus.as_str()),
        (Some(32 << 20), 512, "0")
    );
}

#[tokio::test]
async fn devices_that_vendors_describe_are_asked_for_by_name_or_number() {
    let world = World::outside();
    let gpus = json!({ "Driver": "", "Count": -1, "DeviceIDs": null, "Capabilities": [["gpu"]], "Options": {} });
    let named = json!({ "Driver": "cdi", "Count": 0, "DeviceIDs": ["vendor.com/nic=0"] });
    let mut body = sent("plain");
    body["HostConfig"]["DeviceRequests"] = json!([gpus, named]);
    let old =
        json!({ "PathOnHost": "vendor.com/x=1", "PathInContainer": "vendor.com/x=1", "CgroupPermissions": "rwm" });
    body["HostConfig"]["Devices"] = json!([old]);
    assert_eq!(world.post("/containers/create?name=box", body).await.status, StatusCode::CREATED);
    let spec = world.local.containers.lock().unwrap()[0].own.clone().unwrap();
    assert_eq!(spec.container.host.devices, [Device { path: "vendor.com/x=1".into(), ..Device::default() }]);
    assert_eq!((spec.device_requests[0].count, spec.device_requests[1].ids.join(",")), (-1, "vendor.com/nic=0".into()));
    let shown = world.get("/containers/box/json").await.json()["HostConfig"]["DeviceRequests"].clone();
    assert_eq!((&shown[0]["Count"], &shown[1]["DeviceIDs"]), (&json!(-1), &json!(["vendor.com/nic=0"])));
}

#[tokio::test]
async fn limits_in_the_kernel_s_terms_are_taken_and_shown() {
    let world = World::outside();
    let mut body = sent("plain");
    let rate = json!([{ "Path": "/dev/sda", "Rate": 1 << 20 }]);
    let more = json!({ "CpuQuota": 25_000, "CpuPeriod": 50_000, "BlkioWeight": 300, "BlkioDeviceWriteBps": rate });
    more.as_object().unwrap().iter().for_each(|(name, value)| body["HostConfig"][name] = value.clone());
    let answer = world.post("/containers/create?name=box", body).await;
    // The host of these tests has disks without shares.
    assert!(answer.json()["Warnings"][0].as_str().unwrap().ends_with("Weight discarded."), "{}", answer.text());
    let shown = world.get("/containers/box/json").await.json()["HostConfig"].clone();
    let fields = ["CpuQuota", "CpuPeriod", "BlkioWeight", "BlkioDeviceWriteBps", "BlkioDeviceReadBps"];
    assert_eq!(fields.map(|field| shown[field].clone()), [json!(25_000), json!(50_000), json!(0), rate, json!([])]);
}

#[tokio::test]
async fn other_containers_are_named_by_their_ids_and_their_network_takes_nothing_more() {
    let world = World::outside();
    assert_eq!(world.post("/containers/create?name=first", sent("plain")).await.status, StatusCode::CREATED);
    let id = world.local.containers.lock().unwrap()[0].id.clone();
    let mut body = sent("plain");
    let more = json!({
        "NetworkMode": "container:first", "PidMode": "container:first", "IpcMode": "container:first",
        "VolumesFrom": ["first:ro"], "PublishAllPorts": false,
    });
    more.as_object().unwrap().iter().for_each(|(name, value)| body["HostConfig"][name] = value.clone());
    body["NetworkingConfig"]["EndpointsConfig"] = json!({ "container:first": {} });
    let spec = made(&world, body.clone()).await;
    assert_eq!((spec.network_of(), &spec.pid_of, &spec.ipc_of), (Some(id.as_str()), &id, &id));
    assert_eq!((spec.volumes_from, spec.networks), (vec![format!("{id}:ro")], Vec::new()));
    body["Hostname"] = "web".into();
    let refused = world.post("/containers/create", body).await.message();
    assert_eq!(refused, "conflicting options: hostname and the network mode");
}

#[tokio::test]
async fn a_log_that_is_not_kept_cannot_be_read() {
    let world = World::outside();
    let mut body = sent("plain");
    body["HostConfig"]["LogConfig"] = json!({ "Type": "none", "Config": {} });
    assert_eq!(world.post("/containers/create?name=box", body).await.status, StatusCode::CREATED);
    world.local.containers.lock().unwrap()[0].host.log_off = true;
    for path in ["logs?stdout=1", "json"] {
        let answer = world.get(&format!("/containers/box/{path}")).await;
        match path {
            "json" => assert_eq!(answer.json()["HostConfig"]["LogConfig"], json!({ "Type": "none", "Config": {} })),
            _ => assert_eq!(
                (answer.status, answer.message().as_str()),
                (StatusCode::NOT_IMPLEMENTED, "configured logging driver does not support reading")
            ),
        }
    }
}

#[tokio::test]
async fn ports_are_read_with_their_addresses_and_shown_as_asked() {
    let world = World::outside();
    let mut body = sent("rich");
    body["HostConfig"]["NetworkMode"] = "bridge".into();
    let answer = world.post("/containers/create?name=box", body.clone()).await;
    assert_eq!((answer.status, answer.json()["Warnings"].clone()), (StatusCode::CREATED, json!([])));
    let port = |protocol, target_port, published_port, host_ip| {
        let (name, mode) = (String::new(), PublishMode::Host);
        PortConfig { name, protocol, target_port, published_port, mode, host_ip, proxy_protocol: false }
    };
    let local = Some(IpAddr::V4(Ipv4Addr::LOCALHOST));
    let asked = world.local.containers.lock().unwrap()[0].own.clone().unwrap().ports.clone();
    assert_eq!(asked, [port(Protocol::Udp, 53, 0, local), port(Protocol::Tcp, 80, 8080, None)]);
    let shown = world.get("/containers/box/json").await.json()["HostConfig"].clone();
    let expected = json!({
        "53/udp": [{ "HostIp": "127.0.0.1", "HostPort": "" }],
        "80/tcp": [{ "HostIp": "", "HostPort": "8080" }],
    });
    assert_eq!(shown["PortBindings"], expected);
    body["HostConfig"]["PortBindings"]["80/tcp"] = json!([{ "HostPort": "8000-8010" }]);
    let ranged = made(&world, body).await;
    assert_eq!((ranged.ports.len(), ranged.port_ranges[0].last), (1, 8010));
    assert_eq!(shown["RestartPolicy"], json!({ "Name": "on-failure", "MaximumRetryCount": 3 }));
    assert_eq!(shown["Binds"], json!(["/h:/c:ro", "named:/d"]));
}

#[tokio::test]
async fn networks_are_asked_for_by_name_with_aliases_and_an_address() {
    let mut body = sent("rich");
    body["HostConfig"]["NetworkMode"] = "shop".into();
    let aliases = json!({ "Aliases": ["db"], "IPAMConfig": { "IPv4Address": "10.0.0.9" }, "MacAddress": "" });
    body["NetworkingConfig"]["EndpointsConfig"] = json!({ "back": {}, "shop": aliases });
    let wishes = made(&World::outside(), body.clone()).await.networks;
    let shown = wishes.iter().map(|wish| (wish.network.as_str(), wish.aliases.join(","))).collect::<Vec<_>>();
    assert_eq!(shown, [("shop", "db".to_owned()), ("back", String::new())]);
    assert_eq!(wishes[0].address, Some([10, 0, 0, 9].into()));
    body["HostConfig"]["NetworkMode"] = "host".into();
    let refused = World::outside().post("/containers/create", body.clone()).await.message();
    assert_eq!(refused, "network host cannot be combined with other networks");
    body["NetworkingConfig"]["EndpointsConfig"] = json!({ "shop": { "IPAMConfig": { "IPv6Address": "10.0.0.9" } } });
    let refused = World::outside().post("/containers/create", body).await.message();
    assert_eq!(
        refused,
        "NetworkingConfig.EndpointsConfig.shop.IPAMConfig.IPv6Address: \"10.0.0.9\" is not an IPv6 address"
    );
}

#[tokio::test]
async fn endpoint_settings_and_links_are_checked_and_what_has_no_effect_draws_a_warning() {
    let body = |mode: &str, mac: &str, links: Value, endpoint: Value| {
        let (host, endpoints) = (json!({ "NetworkMode": mode, "Links": links }), json!({ mode: endpoint }));
        json!({ "Image": "a", "MacAddress": mac, "HostConfig": host, "NetworkingConfig": { "EndpointsConfig": endpoints } })
    };
    let (mac, none, db) = ("02:aa:00:00:00:01", Value::Null, json!(["db:sql"]));
    let endpoint = json!({ "Links": db, "GwPriority": 3 });
    let spec = made(&World::outside(), body("shop", mac, db.clone(), endpoint)).await;
    let interface = &spec.networks[0].interface;
    assert_eq!((interface.mac_address.as_str(), interface.gateway_priority), (mac, 3));
    assert_eq!((json!(interface.links), spec.links.len()), (db.clone(), 0));
    let derived = swarm_core::model::mac_address([10, 0, 0, 9].into()).map(|byte| format!("{byte:02x}")).join(":");
    let inspected = json!({ "IPAddress": "10.0.0.9", "MacAddress": derived });
    let spec = made(&World::outside(), body("shop", "", none.clone(), inspected)).await;
    assert_eq!(spec.networks[0].interface.mac(), None);
    for (body, status, words) in [
        (body("shop", "", none.clone(), json!({ "DriverOpts": { "a": "b" } })), 201, "DriverOpts.a: ignored"),
        (body("shop", "", db.clone(), json!({})), 201, "HostConfig.Links is ignored"),
        (body("none", mac, none.clone(), json!({})), 201, "discarded when using none"),
        (body("shop", "odd", none.clone(), json!({})), 400, "invalid MAC address odd"),
        (body("shop", mac, none, json!({ "MacAddress": "02:aa:00:00:00:02" })), 400, "must match"),
        (body("host", "", db.clone(), json!({})), 400, "host type networking can't be used with links"),
        (body("bridge", "", db, json!({})), 400, "could not get container for db"),
    ] {
        let answer = World::outside().post("/containers/create", body).await;
        assert!(answer.status == status && answer.text().contains(words), "{words}: {}", answer.text());
    }
}

#[tokio::test]
async fn what_is_not_honoured_is_refused_by_name() {
    let world = World::outside();
    for (field, value, words) in [
        ("VolumesFrom", json!(["other"]), "No such container: other"),
        ("VolumesFrom", json!(["other:odd"]), "invalid mode for volumes-from: odd"),
        ("CpuRealtimePeriod", json!(5), "HostConfig.CpuRealtimePeriod is not supported"),
        ("NetworkMode", json!("container:"), "Invalid network mode: invalid container format"),
        ("Binds", json!(["a:b"]), "HostConfig.Binds: invalid volume specification: 'a:b'"),
        ("Binds", json!(["/a:/b:odd"]), "invalid mode of '/a:/b:odd': odd"),
        ("CgroupParent", json!("/a/../.."), "use a path from the root of the cgroup hierarchy"),
        ("Tmpfs", json!({"/t": "mpol=bind"}), "option mpol=bind of /t is not supported"),
        ("PortBindings", json!({"80/dccp": []}), "invalid port"),
        ("PortBindings", json!({"80": [{"HostPort": "5-1"}]}), "\"5-1\" is neither a port nor a range of ports"),
        ("Memory", json!(1000), "Minimum memory limit allowed is 6MB"),
        ("RestartPolicy", json!({"Name": "sometimes"}), "unknown policy 'sometimes'"),
        ("MemorySwappiness", json!(500), "Invalid value: 500, valid memory swappiness range is 0-100"),
        ("MemorySwap", json!(500), "Minimum memoryswap limit should be larger than memory limit"),
        ("SecurityOpt", json!(["seccomp={}"]), "HostConfig.SecurityOpt: invalid seccomp profile: missing field"),
        ("SecurityOpt", json!(["apparmor=a\nb"]), "HostConfig.SecurityOpt: invalid AppArmor profile name"),
        ("SecurityOpt", json!(["odd=type:x"]), "HostConfig.SecurityOpt: odd=type:x is not supported"),
        ("LogConfig", json!({"Type": "splunk"}), "HostConfig.LogConfig.Type: log driver \"splunk\" is not supported"),
        ("LogConfig", json!({"Type": "gelf"}), "HostConfig.LogConfig.Config.gelf-address: is required"),
        ("LogConfig", json!({"Config": {"tagged": "x"}}), "HostConfig.LogConfig.Config.tagged: is not supported"),
        ("LogConfig", json!({"Config": {"max-size": "x"}}), "HostConfig.LogConfig.Config.max-size: must be a size"),
        ("Devices", json!([{"PathOnHost": "fuse"}]), "HostConfig.Devices[0]: \"fuse\" must be a device path"),
        ("Devices", json!([{"PathOnHost": "nvidia.com/gpu"}]), "nvidia.com/gpu has no device name"),
        ("DeviceRequests", json!([{"Driver": "odd"}]), "could not select device driver \"odd\" with capabilities: []"),
        ("PidMode", json!("container:x"), "No such container: x"),
        ("PidMode", json!("odd"), "HostConfig.PidMode: must be one of"),
    ] {
        let mut body = sent("plain");
        body["HostConfig"][field] = value;
        let answer = world.post("/containers/create", body).await;
        assert!(answer.status.is_client_error() || answer.status == StatusCode::NOT_IMPLEMENTED, "{field}");
        assert!(answer.message().contains(words), "{field}: {}", answer.message());
    }
    let other = world.post("/containers/create?platform=linux/s390x", sent("plain")).await;
    assert_eq!(other.status, StatusCode::NOT_IMPLEMENTED, "{}", other.text());
    assert_eq!(world.post("/containers/create?platform=linux/amd64", sent("plain")).await.status, StatusCode::CREATED);
    let mut missing = sent("plain");
    missing["Image"] = "missing".into();
    let answer = world.post("/containers/create", missing).await;
    // At these, the command line pulls and tries again.
    assert_eq!((answer.status, answer.message()), (StatusCode::NOT_FOUND, "No such image: missing:latest".into()));
}

#[tokio::test]
async fn a_container_is_started_renamed_and_updated() {
    let world = World::outside();
    assert_eq!(world.post("/containers/create?name=box", sent("plain")).await.status, StatusCode::CREATED);
    let act = async |path: &str, body: Value| world.post(&format!("/containers/{path}"), body).await;
    assert_eq!(act("box/start", Value::Null).await.status, StatusCode::NO_CONTENT);
    assert_eq!(act("box/start", Value::Null).await.status, StatusCode::NOT_MODIFIED);
    assert_eq!(act("box/rename?name=other", Value::Null).await.status, StatusCode::NO_CONTENT);
    assert_eq!(act("box/start", Value::Null).await.status, StatusCode::NOT_FOUND);
    let more = json!({ "Memory": 128 << 20, "CpuShares": 0, "RestartPolicy": { "Name": "", "MaximumRetryCount": 0 } });
    assert_eq!(act("other/update", more).await.json(), json!({ "Warnings": [] }));
    let always = json!({ "RestartPolicy": { "Name": "always" } });
    assert_eq!(act("other/update", always).await.status, StatusCode::OK);
    let refused = act("other/update", json!({ "BlkioWeight": 5 })).await.message();
    assert_eq!(refused, "Range of blkio weight is from 10 to 1000");
    let conflict = act("other/update", json!({ "NanoCpus": 5_000_000, "CpuQuota": 5000 })).await.message();
    assert_eq!(conflict, "Conflicting options: Nano CPUs and CPU Quota cannot both be set.");
    let updates = world.local.updates.lock().unwrap().clone();
    assert_eq!(updates[0].0.as_ref().unwrap().resources.limit_memory_bytes, 128 << 20);
    assert_eq!(updates[0].1, None, "an empty policy leaves the old one");
    let always = ContainerRestart { when: RestartWhen::Always, retries_max: 0 };
    assert_eq!(updates[1..], [(None, Some(always))]);
}

#[tokio::test]
async fn the_container_of_a_task_is_its_service_s() {
    let world = World::outside();
    let state = ContainerState::Exited;
    let of_task = ContainerRecord { id: "ab".repeat(32), name: "web.1.x".into(), state, ..ContainerRecord::default() };
    world.local.containers.lock().unwrap().push(of_task);
    for act in ["start", "rename?name=x", "update"] {
        let refused = world.post(&format!("/containers/web.1.x/{act}"), Value::Null).await;
        assert_eq!(refused.status, StatusCode::CONFLICT, "{act}");
        assert!(refused.message().contains("it belongs to a task"), "{act}: {}", refused.message());
    }
}

#[tokio::test]
async fn a_prune_removes_what_does_not_run_and_is_asked_for() {
    let world = World::outside();
    let label = |value: &str| [("team".to_owned(), value.to_owned())].into();
    let own = Some(std::sync::Arc::new(StandaloneSpec::default()));
    let one = |id: &str, state, value| ContainerRecord {
        id: id.repeat(64),
        state,
        labels: label(value),
        own: own.clone(),
        ..ContainerRecord::default()
    };
    let preparing = ContainerRecord { own: None, ..one("d", ContainerState::Created, "a") };
    world.local.containers.lock().unwrap().extend([
        one("a", ContainerState::Exited, "a"),
        one("b", ContainerState::Created, "a"),
        one("c", ContainerState::Running, "a"),
        preparing,
        one("e", ContainerState::Exited, "b"),
    ]);
    let filters = "%7B%22label%22%3A%7B%22team%3Da%22%3Atrue%7D%7D";
    let answer = world.post(&format!("/containers/prune?filters={filters}"), Value::Null).await.json();
    assert_eq!(answer, json!({ "ContainersDeleted": ["a".repeat(64), "b".repeat(64)], "SpaceReclaimed": 20 }));
    let left: Vec<String> = world.local.containers.lock().unwrap().iter().map(|one| one.id[..1].to_owned()).collect();
    assert_eq!(left, ["c", "d", "e"]);
}

#[tokio::test]
async fn inspect_keeps_null_and_empty_lists_apart_and_adds_no_log_options() {
    let world = World::manager();
    let host = json!({
        "dns": [], "CapAdd": null, "Runtime": "runc", "Annotations": { "a": "b" }, "Binds": ["/anonymous"],
        "LogConfig": { "Config": { "max-size": "1.5m" } },
    });
    let created = world.post("/containers/create?name=box", json!({ "Image": "app:1", "HostConfig": host })).await;
    assert!(created.json()["Warnings"].to_string().contains("Runtime is ignored"), "{}", created.json());
    let shown = world.get("/containers/box/json").await.json()["HostConfig"].clone();
    assert_eq!((&shown["Dns"], &shown["CapAdd"], &shown["Ulimits"]), (&json!([]), &json!(null), &json!(null)));
    assert_eq!(shown["LogConfig"], json!({ "Type": "json-file", "Config": { "max-size": "1.5m" } }));
    assert_eq!(shown["Annotations"], json!({ "a": "b" }));
}

#[tokio::test]
async fn rarer_options_of_docker_run_are_accepted() {
    let host = json!({ "Tmpfs": { "/run": "noatime,suid,size=50%" }, "SecurityOpt": ["label=type:container_t"] });
    let body = json!({ "Image": "app:1", "StopTimeout": -1, "HostConfig": host });
    let (spec, warnings) = crate::json::read_standalone(crate::json::Object::root(body).unwrap()).unwrap();
    let options = ["noatime", "suid", "size=50%"].map(str::to_owned).to_vec();
    assert_eq!(spec.container.mounts[0].source, MountSource::Tmpfs { size_bytes: 0, mode: 0, options });
    assert!(spec.container.stop_grace() > Duration::from_secs(1 << 30));
    assert_eq!(
        api_types::warnings::texts(&warnings),
        ["security option label=type:container_t is ignored: SELinux labels are not applied"]
    );
}
