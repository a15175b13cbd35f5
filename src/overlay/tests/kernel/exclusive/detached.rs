//! The data path as a process that outlives the fabric.

use crate::lab::{self, FAR, Lab, NEAR, PATIENCE, connect, echo, inside, is_shut, port, wait};
use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::{Name, RecordType};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use overlay::{Fabric, FabricError, data_path};
use std::net::UdpSocket;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use swarm_model::TaskId;
use swarm_model::model::{EndpointMode, Protocol, PublishMode};

fn directory(lab: &Lab) -> PathBuf {
    lab.host(1).options.run_dir.join("data-path")
}

/// The data path processes of host 1.
fn processes(lab: &Lab) -> Vec<Pid> {
    let wanted = format!("swarm\0data-path\0{}\0", directory(lab).display());
    let pids =
        std::fs::read_dir("/proc").expect("proc").flatten().filter_map(|it| it.file_name().to_str()?.parse().ok());
    let is_ours = |pid: &i32| std::fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| line == wanted.as_bytes());
    pids.filter(is_ours).map(Pid::from_raw).collect()
}

fn process(lab: &Lab) -> Pid {
    wait("one process runs", || <[Pid; 1]>::try_from(processes(lab)).ok())[0]
}

fn wait_for_no_process(lab: &Lab) {
    wait("no process is left", || processes(lab).is_empty().then_some(()));
}

/// Ends the fabric of host 1 as a daemon's exit does, and waits until its thread has closed everything.
fn stop(lab: &mut Lab) {
    drop(lab.hosts[0].fabric.take());
    let port = format!(":{} ", lab.host(1).options.listen.port());
    let own = format!("pid={},", std::process::id());
    wait("the fabric has ended", || {
        let sockets = lab::run_in(&lab.host(1).netns, "ss -uanp");
        (!sockets.lines().any(|line| line.contains(&port) && line.contains(&own))).then_some(())
    });
}

async fn start_for(lab: &mut Lab, timeout: Duration) {
    lab.hosts[0].fabric = Some(Fabric::start_detached(lab.host(1).options.clone(), timeout).await.expect("started"));
}

async fn start(lab: &mut Lab) {
    start_for(lab, data_path::TIMEOUT).await;
}

/// Two hosts with two shards and a task each. The first is detached.
async fn two_tasks() -> (Lab, PathBuf, PathBuf) {
    let mut lab = Lab::new(2).await;
    lab.reshard([2, 2]).await;
    stop(&mut lab);
    start(&mut lab).await;
    lab.service(1, "web", EndpointMode::Vip, &[(1, [10, 0, 1, 2])], Vec::new());
    let (near, far) = lab.two_tasks().await;
    lab.lanes(2).await;
    (lab, near, far)
}

/// Sends one query, and returns a function that waits for its answer.
fn ask(netns: &Path, name: &str) -> impl FnOnce() -> bool + use<> {
    let socket = inside(netns, || UdpSocket::bind("0.0.0.0:0").expect("bound"));
    let mut query = Message::query();
    query.add_query(Query::query(Name::from_ascii(name).expect("a name"), RecordType::A));
    socket.connect("127.0.0.11:53").and(socket.set_read_timeout(Some(PATIENCE))).expect("connected");
    socket.send(&query.to_vec().expect("encoded")).expect("sent");
    move || {
        let mut buffer = [0; 512];
        let bytes = socket.recv(&mut buffer).expect("an answer");
        let answer = Message::from_vec(&buffer[..bytes]).expect("a message");
        answer.metadata.response_code == ResponseCode::NoError && !answer.answers.is_empty()
    }
}

fn assert_works(near: &Path, far: &Path) {
    echo(&connect(near, FAR), 1 << 20);
    echo(&connect(far, NEAR), 1 << 20);
    assert!(ask(near, "web.")());
}

#[tokio::test(flavor = "multi_thread")]
async fn traffic_and_names_go_on_without_a_fabric_and_the_next_adopts_the_sessions() {
    let (mut lab, near, far) = two_tasks().await;
    let (first, stream) = (process(&lab), connect(&near, FAR));
    assert_eq!(std::fs::metadata(directory(&lab)).expect("it exists").permissions().mode() & 0o777, 0o700);
    let stopped = Instant::now();
    stop(&mut lab);
    echo(&stream, 1 << 20);
    assert_works(&near, &far);
    start(&mut lab).await;
    lab.apply().await;
    assert_works(&near, &far);
    assert_eq!(processes(&lab), [first]);
    let away = stopped.elapsed();
    for host in [1, 2] {
        let status = lab.host(host).fabric().status().await.expect("status");
        let peer = status.peers.values().next().expect("a peer");
        assert!(peer.last_handshake > Some(away) && peer.rx_bytes > 5 << 20, "after {away:?}: {peer:?}");
    }
    lab.host(1).fabric().teardown().await.expect("torn down");
    wait_for_no_process(&lab);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_adopted_process_loses_what_the_new_fabric_does_not_have() {
    let (mut lab, near, far) = two_tasks().await;
    let first = process(&lab);
    stop(&mut lab);
    std::fs::remove_file(lab.host(1).options.state_dir.join("fabric.json")).expect("removed");
    start(&mut lab).await;
    assert_eq!(processes(&lab), [first]);
    assert!(is_shut(&far, (NEAR, 80)) && is_shut(&near, (FAR, 80)));
    assert_eq!(lab.host(1).fabric().resolve(TaskId(1).to_string(), "web".into()).await.expect("asked").len(), 0);
    lab.status_when(1, |status| status.drops.foreign > 0 && status.drops.no_route > 0).await;
    lab.apply().await;
    assert_works(&near, &far);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_process_that_dies_or_hangs_is_restarted_and_no_query_is_lost() {
    let (lab, near, far) = two_tasks().await;
    let stream = connect(&near, FAR);
    for signal in [Signal::SIGKILL, Signal::SIGTERM, Signal::SIGSTOP] {
        let old = process(&lab);
        kill(old, signal).expect("it runs");
        wait("it no longer runs", || {
            let stat = std::fs::read_to_string(format!("/proc/{old}/stat")).unwrap_or_default();
            (stat.contains(") T ") || !processes(&lab).contains(&old)).then_some(())
        });
        assert!(ask(&near, "web.")(), "after {signal}");
        echo(&stream, 1 << 20);
        assert_works(&near, &far);
        assert_ne!(process(&lab), old);
        assert_eq!(lab.host(1).fabric().fault().await.expect("asked"), None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn another_binary_or_other_settings_replace_the_process_but_a_broken_binary_does_not() {
    let (mut lab, near, far) = two_tasks().await;
    let (stream, first, original) = (connect(&near, FAR), process(&lab), lab.host(1).options.holder.clone());
    stop(&mut lab);
    lab.hosts[0].options.holder = "/bin/false".into();
    start(&mut lab).await;
    let errors = lab.host(1).fabric().apply(lab.state.clone(), lab.doubts.clone()).await;
    assert!(matches!(errors[..], [FabricError::DataPath { .. }]), "{errors:?}");
    assert!(lab.host(1).fabric().fault().await.expect("asked").is_some_and(|fault| fault.contains("it exited")));
    assert_works(&near, &far);
    assert_eq!(processes(&lab), [first]);

    let copy = lab.dir.path().join("copy");
    // Not by this process, whose other children could hold the file open for writing.
    lab::run(&format!("cp {} {}", original.display(), copy.display()));
    for (program, shards) in [(&copy, 2), (&original, 2), (&original, 1), (&original, 3)] {
        let old = process(&lab);
        stop(&mut lab);
        (lab.hosts[0].options.holder, lab.hosts[0].options.shards) = (program.clone(), shards);
        start(&mut lab).await;
        echo(&stream, 1 << 20);
        assert_works(&near, &far);
        let new = process(&lab);
        let running = std::fs::read_link(format!("/proc/{new}/exe")).expect("it runs");
        assert!(new != old && running == program.canonicalize().expect("it exists"));
        assert_eq!(lab.host(1).fabric().status().await.expect("status").shards, usize::from(shards));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_adopted_shard_gives_up_a_port_that_is_published() {
    let (mut lab, near, far) = two_tasks().await;
    stop(&mut lab);
    start(&mut lab).await;
    let sockets = lab::run_in(&lab.host(1).netns, "ss -uanH");
    let ports = sockets.split_whitespace().filter_map(|word| word.strip_prefix("0.0.0.0:")?.parse().ok());
    let lane: u16 = ports.into_iter().find(|port| *port != overlay::PORT_DEFAULT).expect("a second shard");
    lab.network(lab::INGRESS, false);
    lab.service(2, "udp", EndpointMode::Vip, &[], vec![port(lane, Protocol::Udp, PublishMode::Ingress)]);
    lab.apply().await;
    assert_works(&near, &far);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_process_runs_only_while_it_is_needed_and_not_for_long_without_a_fabric() {
    let mut lab = Lab::new(1).await;
    stop(&mut lab);
    start(&mut lab).await;
    lab.network(1, false);
    lab.apply().await;
    assert_eq!(processes(&lab), []);
    lab.task(1, 1, &[(1, NEAR)]).await;
    process(&lab);

    stop(&mut lab);
    let timeout = Duration::from_secs(2);
    let started = Instant::now();
    start_for(&mut lab, timeout).await;
    stop(&mut lab);
    wait_for_no_process(&lab);
    assert!(started.elapsed() >= timeout);

    start(&mut lab).await;
    process(&lab);
    stop(&mut lab);
    std::fs::remove_dir_all(directory(&lab)).expect("removed");
    wait_for_no_process(&lab);

    start(&mut lab).await;
    process(&lab);
    lab.host(1).fabric().detach(TaskId(1)).await.expect("detached");
    lab.state.endpoints.clear();
    lab.apply().await;
    stop(&mut lab);
    wait_for_no_process(&lab);
}
