//! The name server inside containers.

use crate::lab::{self, Lab, inside, wait};
use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::rdata::SOA;
use hickory_proto::rr::{Name, RData, RecordType};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream, UdpSocket};
use std::path::Path;
use swarm_model::model::EndpointMode;

const SERVER: (Ipv4Addr, u16) = (Ipv4Addr::new(127, 0, 0, 11), 53);

fn query(name: &str, kind: RecordType) -> Vec<u8> {
    let mut message = Message::query();
    message.add_query(Query::query(Name::from_ascii(name).expect("name"), kind));
    message.to_vec().expect("encoded")
}

fn ask(netns: &Path, name: &str, kind: RecordType) -> Message {
    let bytes = inside(netns, || {
        let socket = UdpSocket::bind("0.0.0.0:0").expect("bind");
        socket.set_read_timeout(Some(lab::PATIENCE)).expect("set");
        socket.connect(SERVER).expect("connected");
        socket.send(&query(name, kind)).expect("sent");
        let mut buffer = vec![0; 4096];
        let bytes = socket.recv(&mut buffer).expect("an answer");
        buffer.truncate(bytes);
        buffer
    });
    Message::from_vec(&bytes).expect("a message")
}

fn ask_tcp(netns: &Path, name: &str) -> Message {
    let bytes = inside(netns, || {
        let mut stream = TcpStream::connect(SERVER).expect("connected");
        stream.set_read_timeout(Some(lab::PATIENCE)).expect("set");
        let query = query(name, RecordType::A);
        stream.write_all(&(query.len() as u16).to_be_bytes()).expect("written");
        stream.write_all(&query).expect("written");
        let mut length = [0; 2];
        stream.read_exact(&mut length).expect("a length");
        let mut answer = vec![0; usize::from(u16::from_be_bytes(length))];
        stream.read_exact(&mut answer).expect("an answer");
        answer
    });
    Message::from_vec(&bytes).expect("a message")
}

fn addresses(message: &Message) -> Vec<String> {
    let mut found: Vec<String> = message
        .answers
        .iter()
        .filter_map(|r| match &r.data {
            RData::A(a) => Some(a.to_string()),
            _ => None,
        })
        .collect();
    found.sort();
    found
}

/// A name server of the world: knows one name.
fn world(netns: &Path) {
    let (udp, tcp) = inside(netns, || {
        (UdpSocket::bind("[::]:53").expect("bind"), std::net::TcpListener::bind("[::]:53").expect("bind"))
    });
    let answer = |query: &[u8]| {
        let query = Message::from_vec(query).expect("a question");
        let mut answer = Message::response(query.metadata.id, query.metadata.op_code);
        answer.queries.clone_from(&query.queries);
        let name = query.queries[0].name().clone();
        if name.to_ascii() == "example.com." {
            let data = RData::A("192.0.2.77".parse::<Ipv4Addr>().expect("address").into());
            answer.add_answer(hickory_proto::rr::Record::from_rdata(name, 60, data));
        } else {
            answer.metadata.response_code = ResponseCode::NXDomain;
            let zone = SOA::new(Name::root(), Name::root(), 1, 1800, 900, 604_800, 86_400);
            answer.add_authority(hickory_proto::rr::Record::from_rdata(Name::root(), 86_400, RData::SOA(zone)));
        }
        answer.to_vec().expect("encoded")
    };
    std::thread::spawn(move || {
        let mut buffer = [0; 4096];
        while let Ok((bytes, from)) = udp.recv_from(&mut buffer) {
            let _ = udp.send_to(&answer(&buffer[..bytes]), from);
        }
    });
    std::thread::spawn(move || {
        for mut stream in tcp.incoming().flatten() {
            let mut length = [0; 2];
            stream.read_exact(&mut length).expect("a length");
            let mut query = vec![0; usize::from(u16::from_be_bytes(length))];
            stream.read_exact(&mut query).expect("a question");
            let answer = answer(&query);
            let _ = stream.write_all(&(answer.len() as u16).to_be_bytes());
            let _ = stream.write_all(&answer);
        }
    });
}

async fn lab_with_services() -> (Lab, std::path::PathBuf) {
    let mut lab = Lab::new(2).await;
    lab.network(1, false);
    lab.service(1, "shop_web", EndpointMode::Vip, &[(1, [10, 0, 1, 2])], Vec::new());
    lab.service(2, "shop_kv", EndpointMode::Dnsrr, &[], Vec::new());
    if let Some(web) = lab.state.services.get_mut(&swarm_model::ServiceId(1)) {
        web.aliases.insert(lab::network_id(1), vec!["web".into()]);
    }
    let task = lab.task(1, 1, &[(1, [10, 0, 1, 11])]).await;
    lab.task(2, 2, &[(1, [10, 0, 1, 12])]).await;
    for n in 3..=4u8 {
        lab.endpoint(n.into(), 2, 2, &[(1, [10, 0, 1, 10 + n])]);
    }
    lab.apply().await;
    (lab, task)
}

#[tokio::test(flavor = "multi_thread")]
async fn services_tasks_and_aliases_have_names() {
    let (_lab, task) = lab_with_services().await;
    for name in ["shop_web.", "web.", "WEB.", "web"] {
        assert_eq!(addresses(&ask(&task, name, RecordType::A)), ["10.0.1.2"], "{name}");
    }
    assert_eq!(addresses(&ask(&task, "tasks.web.", RecordType::A)), ["10.0.1.11", "10.0.1.12"]);
    assert_eq!(addresses(&ask(&task, "shop_kv.", RecordType::A)), ["10.0.1.13", "10.0.1.14"]);
    assert_eq!(addresses(&ask(&task, "s1.2.", RecordType::A)), ["10.0.1.12"]);
    assert_eq!(addresses(&ask_tcp(&task, "shop_kv.")), ["10.0.1.13", "10.0.1.14"]);
    let aaaa = ask(&task, "web.", RecordType::AAAA);
    assert_eq!((aaaa.metadata.response_code, aaaa.answers.len()), (ResponseCode::NoError, 0));
    let ptr = ask(&task, "12.1.0.10.in-addr.arpa.", RecordType::PTR);
    assert!(ptr.answers[0].data.to_string().starts_with("s1.2"), "{ptr}");
}

#[tokio::test(flavor = "multi_thread")]
async fn other_names_are_asked_of_the_hosts_servers() {
    let (lab, task) = lab_with_services().await;
    world(&lab.host(1).netns);
    assert_world_is_known(&task);
    for nothing in [ask(&task, "nowhere.example.", RecordType::A), ask_tcp(&task, "nowhere.example.")] {
        assert_eq!((nothing.metadata.response_code, nothing.authorities[0].ttl), (ResponseCode::NXDomain, 0));
    }
}

fn assert_world_is_known(task: &Path) {
    for answer in [ask(task, "example.com.", RecordType::A), ask_tcp(task, "example.com.")] {
        assert_eq!(addresses(&answer), ["192.0.2.77"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_server_of_a_host_may_be_link_local() {
    let (lab, task) = lab_with_services().await;
    lab::run_in(&lab.outside, "ip address add fe80::53/64 dev eth0 nodad");
    lab::run_in(&lab.host(1).netns, "ip address add fe80::1/64 dev eth0 nodad");
    std::fs::write(&lab.host(1).options.resolv_conf, "nameserver fe80::53%eth0\n").expect("written");
    world(&lab.outside);
    assert_world_is_known(&task);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_server_that_a_container_names_may_be_another_container_also_on_an_internal_network() {
    let mut lab = Lab::new(2).await;
    lab.network(1, true);
    world(&lab.task(2, 2, &[(1, lab::FAR)]).await);
    lab.endpoint(1, 1, 1, &[(1, lab::NEAR)]);
    let mut spec = lab.spec(&[(1, lab::NEAR)]);
    spec.dns.nameservers = vec![[127, 0, 0, 11].into(), lab::FAR.into()];
    let task = lab.host(1).fabric().attach(swarm_model::TaskId(1), spec).await.expect("attached").netns;
    lab.apply().await;
    assert_world_is_known(&task);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_an_answer_from_the_world_the_client_is_told_so() {
    let (lab, task) = lab_with_services().await;
    // Nobody listens at the host's name server.
    assert_eq!(ask(&task, "example.com.", RecordType::A).metadata.response_code, ResponseCode::ServFail);
    // Names of ours do not depend on it.
    assert_eq!(addresses(&ask(&task, "web.", RecordType::A)), ["10.0.1.2"]);
    drop(lab);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_may_run_a_name_server_of_its_own() {
    let (_lab, task) = lab_with_services().await;
    inside(&task, || {
        UdpSocket::bind("0.0.0.0:53").expect("port 53/udp is free");
        std::net::TcpListener::bind("0.0.0.0:53").expect("port 53/tcp is free");
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_cannot_make_its_name_server_talk_to_itself() {
    let (_lab, task) = lab_with_services().await;
    let packets = || {
        let text = std::fs::read_to_string("/proc/thread-self/net/dev").expect("links");
        let lo = text.lines().find_map(|l| l.trim().strip_prefix("lo:")).expect("loopback");
        lo.split_whitespace().nth(1).and_then(|n| n.parse::<u64>().ok()).expect("a number")
    };
    let sent = inside(&task, || {
        // Answers to this address and port are questions to the server.
        let socket = UdpSocket::bind(SERVER).expect("bind");
        let before = packets();
        for bytes in [query("web.", RecordType::A), Vec::new(), vec![0xff; 40]] {
            socket.send_to(&bytes, SERVER).expect("sent");
        }
        std::thread::sleep(std::time::Duration::from_millis(300));
        packets() - before
    });
    assert!(sent <= 6, "{sent} packets");
    assert_eq!(addresses(&ask(&task, "web.", RecordType::A)), ["10.0.1.2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn on_an_internal_network_the_world_has_no_names() {
    let mut lab = Lab::new(1).await;
    lab.network(1, true);
    lab.service(1, "web", EndpointMode::Vip, &[(1, [10, 0, 1, 2])], Vec::new());
    let task = lab.task(1, 1, &[(1, [10, 0, 1, 11])]).await;
    lab.apply().await;
    world(&lab.host(1).netns);
    assert_eq!(addresses(&ask(&task, "web.", RecordType::A)), ["10.0.1.2"]);
    assert_eq!(ask(&task, "example.com.", RecordType::A).metadata.response_code, ResponseCode::NXDomain);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_daemon_answers_again() {
    let (mut lab, task) = lab_with_services().await;
    lab.restart(1).await;
    let answer = wait("an answer", || Some(ask(&task, "web.", RecordType::A)));
    assert_eq!(addresses(&answer), ["10.0.1.2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_that_is_in_no_state_is_found_by_the_names_it_came_with() {
    let mut lab = Lab::new(1).await;
    lab.network(1, false);
    let a = lab.attach(1, 1, &[(1, [10, 0, 1, 5])]).await;
    let spec = |names: &[&str]| {
        let names = names.iter().map(|name| (*name).to_owned()).collect();
        overlay::AttachSpec { names: [(lab::network_id(1), names)].into(), ..lab.spec(&[(1, [10, 0, 1, 6])]) }
    };
    let find = |name: &str| addresses(&ask(&a.netns, name, RecordType::A));
    let fabric = lab.host(1).fabric();
    fabric.attach("box", spec(&["db", "store"])).await.expect("attached");
    assert_eq!((find("db"), find("store")), (vec!["10.0.1.6".to_owned()], vec!["10.0.1.6".to_owned()]));
    fabric.change("box", spec(&["data"])).await.expect("changed");
    assert_eq!((find("db"), find("data")), (vec![], vec!["10.0.1.6".to_owned()]));
    fabric.detach("box").await.expect("detached");
    assert!(find("data").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn with_ndots_an_unknown_name_without_a_dot_is_not_forwarded() {
    let (mut lab, _) = lab_with_services().await;
    world(&lab.host(1).netns);
    lab.endpoint(9, 1, 1, &[(1, [10, 0, 1, 19])]);
    let mut spec = lab.spec(&[(1, [10, 0, 1, 19])]);
    spec.dns.options = vec!["ndots:2".into()];
    let task = lab.host(1).fabric().attach(swarm_model::TaskId(9), spec).await.expect("attached").netns;
    let codes = ["nowhere.", "nowhere.example."].map(|name| ask(&task, name, RecordType::A).metadata.response_code);
    assert_eq!(codes, [ResponseCode::NoError, ResponseCode::NXDomain]);
}

/// Like `getent hosts`: prints the addresses of a name, or the name of an address.
const LOOKUP_C: &str = r#"
#include <netdb.h>
#include <stdio.h>
int main(int argc, char **argv) {
    struct addrinfo hints = { .ai_socktype = SOCK_STREAM }, *found;
    char host[256];
    int flags = argc > 2 ? NI_NAMEREQD : NI_NUMERICHOST;
    if (getaddrinfo(argv[1], NULL, &hints, &found)) return 1;
    for (; found; found = found->ai_next)
        if (!getnameinfo(found->ai_addr, found->ai_addrlen, host, sizeof host, NULL, 0, flags)) puts(host);
    return 0;
}
"#;

#[tokio::test(flavor = "multi_thread")]
async fn glibc_and_musl_resolve_every_kind_of_name_and_a_service_too_large_for_udp() {
    prereq::require!("cc", "musl-gcc");
    let (mut lab, task) = lab_with_services().await;
    for n in 21..=58u8 {
        lab.endpoint(n.into(), 2, 2, &[(1, [10, 0, 1, n])]);
    }
    let starting = &mut lab.state.endpoints[&swarm_model::TaskId(2)];
    (starting.name, starting.hostname, starting.receives) = ("shop_web.2.abc".into(), "node2".into(), false);
    lab.apply().await;
    let network = lab.state.networks[&lab::network_id(1)].name.clone();
    let dir = tempfile::tempdir().expect("a directory");
    let resolv_conf = "nameserver 127.0.0.11\noptions ndots:0\n";
    for (name, text) in [("lookup.c", LOOKUP_C), ("resolv.conf", resolv_conf), ("nsswitch.conf", "hosts: dns\n")] {
        std::fs::write(dir.path().join(name), text).expect("written");
    }
    // 30 of the 40 records fit. musl before 1.2.4 does not retry over TCP.
    for (compiler, at_least) in [("cc", 40), ("musl-gcc", 30)] {
        let run = |command: &mut std::process::Command| {
            let output = command.current_dir(dir.path()).output().expect("it runs");
            assert!(output.status.success(), "{compiler}: {command:?}: {output:?}");
            String::from_utf8_lossy(&output.stdout).trim().to_owned()
        };
        run(std::process::Command::new(prereq::tool(compiler)).args(["-o", "lookup", "lookup.c"]));
        let lookup = |args: &str| {
            // In a mount namespace of its own, with none of the machine's settings and no name cache.
            let script = format!("mount -n --bind . /etc && mount -n -t tmpfs none /run && exec ./lookup {args}");
            inside(&task, || run(std::process::Command::new("unshare").args(["--mount", "sh", "-c", &script])))
        };
        let (short_id, full) = (swarm_model::TaskId(2).container_id(), format!("shop_web.2.abc.{network}"));
        for name in ["NODE2", "2.web", "2.shop_web.", &short_id[..12], &full] {
            assert_eq!(lookup(name), "10.0.1.12", "{compiler}: {name}");
        }
        assert_eq!(lookup("10.0.1.12 reverse"), full, "{compiler}");
        assert!(lookup("shop_kv").lines().count() >= at_least, "{compiler}");
    }
}
