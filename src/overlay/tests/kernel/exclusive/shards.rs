//! More than one thread in the data path, and static keys that change under it.

use crate::lab::{self, *};
use nix::sched::{CpuSet, sched_getcpu, sched_setaffinity};
use nix::unistd::Pid;
use overlay::keys;
use std::net::UdpSocket;
use std::path::Path;
use swarm_model::NodeId;
use swarm_model::model::{EndpointMode, Protocol, PublishMode};

/// And what comes to the first shard.
fn let_only_answers_in(host: &Path) {
    run_in(host, "nft add table ip f { chain c { type filter hook input priority 0 ; policy drop ; } ; }");
    run_in(host, "nft add rule ip f c udp dport 4789 accept ; add rule ip f c ct state established counter accept");
}

/// Flows enough for every shard, whose two ends send at once: all arrives, and in order.
#[track_caller]
fn nothing_is_lost_or_late(near: &Path, far: &Path) {
    for port in 2000..2032 {
        let ends = [(near, FAR), (far, NEAR)].map(|(netns, other)| {
            let socket = inside(netns, || UdpSocket::bind(("0.0.0.0", port))).expect("bound");
            socket
                .connect((std::net::Ipv4Addr::from(other), port))
                .and(socket.set_read_timeout(Some(CONNECT)))
                .expect("set");
            socket
        });
        let turns = (0..100u8).flat_map(|number| ends.iter().map(move |end| (number, end)));
        turns.for_each(|(number, end)| assert_eq!(end.send(&[number]).expect("sent"), 1));
        for end in &ends {
            let mut byte = [0];
            let heard: Vec<u8> = (0..100).map_while(|_| end.recv(&mut byte).ok().map(|_| byte[0])).collect();
            assert_eq!(heard, Vec::from_iter(0..100), "{end:?}");
        }
    }
}

/// Before Linux 6.5 what is sent over a veth may wait on a busy core while its sender moves to another and overtakes it. There
/// this thread, and all that it starts, stay on one.
fn keep_links_in_order() {
    if !lab::is_linux([6, 5]) {
        let mut one = CpuSet::new();
        sched_getcpu()
            .and_then(|core| one.set(core))
            .and_then(|()| sched_setaffinity(Pid::from_raw(0), &one))
            .expect("set");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn flows_keep_their_order_whatever_numbers_of_shards_two_hosts_have() {
    keep_links_in_order();
    let mut lab = Lab::new(2).await;
    let (near, far) = lab.two_tasks().await;
    let stream = connect(&near, FAR);
    for (shards, shared) in [([4, 4], 4), ([4, 2], 2), ([1, 3], 1)] {
        lab.reshard(shards).await;
        lab.lanes(shared).await;
        nothing_is_lost_or_late(&near, &far);
        echo(&stream, 4 << 20);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lanes_get_through_a_firewall_that_lets_answers_in_and_give_way_to_one_that_does_not() {
    let mut lab = Lab::new(2).await;
    lab.hosts.iter().for_each(|host| let_only_answers_in(&host.netns));
    lab.reshard([3, 3]).await;
    let (near, far) = lab.two_tasks().await;
    lab.lanes(3).await;
    nothing_is_lost_or_late(&near, &far);
    let rules = run_in(&lab.host(1).netns, "nft list table ip f");
    let bytes =
        rules.split_whitespace().skip_while(|word| *word != "bytes").nth(1).and_then(|bytes| bytes.parse::<u32>().ok());
    assert!(bytes > Some(40_000), "the lanes have carried nothing: {rules}");
    run_in(&lab.host(1).netns, "nft insert rule ip f c udp dport != 4789 drop");
    lab.lanes(1).await;
    nothing_is_lost_or_late(&near, &far);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lane_gives_its_port_to_a_service_that_publishes_it() {
    let mut lab = Lab::new(2).await;
    // Or it would follow the lane's packets, told or not.
    let_only_answers_in(&lab.host(2).netns);
    lab.reshard([2, 2]).await;
    let (near, _) = lab.two_tasks().await;
    lab.lanes(2).await;
    let sockets = run_in(&lab.host(1).netns, "ss -Hlun");
    let mut ports = sockets.split_whitespace().filter_map(|word| word.strip_prefix("0.0.0.0:")?.parse().ok());
    let wanted: u16 = ports.find(|port| *port != 4789).expect("the lane has one");
    let initiations = format!("udp dport != {{ 4789, {wanted} }} @th,64,8 1 counter");
    run_in(&lab.host(1).netns, "nft add table ip t { chain c { type filter hook input priority 0 ; } ; }");
    run_in(&lab.host(1).netns, &format!("nft add rule ip t c {initiations}"));
    lab.network(INGRESS, false);
    lab.service(1, "web", EndpointMode::Vip, &[], vec![port(wanted, Protocol::Udp, PublishMode::Ingress)]);
    lab.task(3, 1, &[(INGRESS, [10, 0, 9, 5])]).await;
    lab.apply().await;
    assert_eq!(greet_udp(&lab.outside, (lab.host(1).addr(), wanted), b"x").expect("answered").0, "t3");
    (0..16).for_each(|_| echo(&connect(&near, FAR), 1 << 16));
    wait("the peer is told of the new port, and calls it", || {
        (!run_in(&lab.host(1).netns, "nft list table ip t").contains("packets 0 ")).then_some(())
    });
    lab.lanes(2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn any_shard_finds_the_way_back_to_a_client() {
    let mut lab = Lab::new(3).await;
    lab.reshard([2, 4]).await;
    lab.network(INGRESS, false);
    lab.service(1, "web", EndpointMode::Vip, &[], vec![port(8080, Protocol::Tcp, PublishMode::Ingress)]);
    lab.task(1, 2, &[(INGRESS, [10, 0, 9, 5])]).await;
    lab.apply().await;
    lab.status_when(2, |status| status.peers.values().map(|peer| peer.lanes).eq([2, 1])).await;
    (0..32).for_each(|_| echo(&call(&lab.outside, ([192, 0, 2, 1], 8080)).0, 1 << 16));
    let status = lab.host(2).fabric().status().await.expect("status");
    assert_eq!(status.peers[&NodeId(3)].tx_bytes, 0, "replies went in search of their flow");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_packet_is_lost_over_a_change_of_keys_whichever_end_hears_of_it_first() {
    keep_links_in_order();
    let mut lab = Lab::new(2).await;
    lab.reshard([2, 2]).await;
    let (near, far) = lab.two_tasks().await;
    lab.lanes(2).await;
    for order in [[true, false], [false, true]] {
        let key = keys::generate();
        for is_owner in order {
            if is_owner {
                lab.host(2).fabric().set_key(key.clone()).await.expect("set");
            } else {
                lab.state.peers[&NodeId(2)].wireguard_key = keys::public_key(&key);
                lab.apply().await;
            }
            nothing_is_lost_or_late(&near, &far);
        }
    }
    // It has none of the old sessions, and knows the newest key alone.
    lab.restart(1).await;
    lab.lanes(2).await;
    nothing_is_lost_or_late(&near, &far);
}
