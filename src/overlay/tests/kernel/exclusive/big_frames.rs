//! TCP in frames of more than 64 KiB, to containers and from them; on kernels that lack it, that all works without.

use crate::lab::*;
use rtnetlink::LinkUnspec;
use rtnetlink::packet_route::link::LinkAttribute;
use std::net::TcpStream;
use std::path::Path;
use swarm_model::model::{EndpointMode, Party, Policy, PolicyRule};

/// To `FAR`. TCP would keep its frames small on a slow machine, by the round trip.
fn connect_eagerly(near: &Path) -> TcpStream {
    if is_linux([5, 18]) {
        inside(near, || std::fs::write("/proc/sys/net/ipv4/tcp_tso_rtt_log", "30")).expect("set");
    }
    connect(near, FAR)
}

/// Echoes until a big frame has passed `hook` in `place`, or for 4 MiB without one if none is `expected`.
#[track_caller]
fn assert_big_frames(stream: &TcpStream, place: &Path, hook: &str, expected: bool) {
    let chain = format!("chain c {{ type filter hook {hook} priority 0 ; meta length > 65535 counter ; }}");
    run_in(place, &format!("nft add table inet t {{ {chain} ; }}"));
    let seen = wait("a big frame", || {
        echo(stream, 4 << 20);
        Some(!run_in(place, "nft list table inet t").contains("packets 0 ")).filter(|seen| *seen || !expected)
    });
    assert_eq!(seen, expected);
    run_in(place, "nft delete table inet t");
}

/// Echoes until a big frame has come to the sockets of host 1.
fn assert_bypassed(lab: &Lab, stream: &TcpStream) {
    assert_big_frames(stream, &lab.host(1).options.run_dir.join("netns/bypass"), "ingress device n1", true);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_gets_big_frames() {
    let mut lab = Lab::new(2).await;
    let (near, far) = lab.two_tasks().await;
    assert!(lab.status_when(2, |_| true).await.offloads.big_tcp || !is_linux([6, 3]));
    // Before that a TUN device may refuse them.
    if is_linux([6, 6]) {
        assert_big_frames(&connect_eagerly(&near), &far, "input", true);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn those_that_it_sends_reach_the_shards_whole_and_the_peer_with_or_without_a_lane() {
    let mut lab = Lab::new(2).await;
    let near = lab.two_tasks().await.0;
    let streams = [(); 8].map(|()| connect_eagerly(&near));
    for (shards, lanes) in [([4, 4], 4), ([4, 1], 1)] {
        lab.reshard(shards).await;
        lab.lanes(lanes).await;
        streams.iter().for_each(|stream| echo(stream, 4 << 20));
        let status = lab.status_when(1, |_| true).await;
        assert_eq!((status.offloads.big_tso, status.drops.malformed), (is_linux([6, 12]), 0));
        if status.offloads.big_tso {
            streams.iter().for_each(|stream| assert_bypassed(&lab, stream));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_goes_on_when_the_namespace_of_the_bypass_is_lost_and_when_no_other_can_be_made() {
    let (mut lab, possible) = (Lab::new(2).await, is_linux([6, 12]));
    let near = lab.two_tasks().await.0;
    let (stream, bypass) = (connect_eagerly(&near), lab.host(1).options.run_dir.join("netns/bypass"));
    // The first lives on, and the link to it.
    let _kept = std::fs::File::open(&bypass);
    for (step, works) in [("rm -f", possible), ("mkdir", false), ("rmdir", possible)] {
        if bypass.is_file() {
            run(&format!("umount --lazy {}", bypass.display()));
            std::fs::remove_file(&bypass).expect("removed");
        }
        run(&format!("{step} {}", bypass.display()));
        lab.restart(1).await;
        echo(&stream, 4 << 20);
        assert_big_frames(&connect_eagerly(&near), &near, "output", works);
        assert_eq!(lab.status_when(1, |_| true).await.offloads.big_tso, works);
        if works {
            assert_bypassed(&lab, &stream);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn they_pass_the_policy_of_a_network_as_others_do() {
    let mut lab = Lab::new(2).await;
    let (near, far) = lab.two_tasks().await;
    lab.service(1, "web", EndpointMode::Vip, &[], Vec::new());
    let only_near =
        PolicyRule { from: vec![Party::Subnet(std::net::IpAddr::from(NEAR).into())], ..PolicyRule::default() };
    lab.state.networks[&network_id(1)].policy = Some(Policy { allow: vec![only_near] });
    lab.apply().await;
    let stream = connect_eagerly(&near);
    if is_linux([6, 12]) {
        assert_bypassed(&lab, &stream);
    }
    assert!(greet(&far, (NEAR.into(), 80)).is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn networks_with_the_same_addresses_stay_apart_in_the_sockets_that_they_share() {
    let mut lab = Lab::new(2).await;
    let first = lab.two_tasks().await.0;
    lab.network_at(2, 1, true);
    let second = lab.task(3, 1, &[(2, NEAR)]).await;
    lab.task(4, 2, &[(2, FAR)]).await;
    lab.apply().await;
    assert_eq!([first, second].map(|near| greet(&near, (FAR.into(), 80)).expect("answered").0), ["t2", "t4"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_network_without_a_way_out_has_them_too() {
    let mut lab = Lab::new(2).await;
    lab.network(1, true);
    let near = lab.task(1, 1, &[(1, NEAR)]).await;
    lab.task(2, 2, &[(1, FAR)]).await;
    lab.apply().await;
    if is_linux([6, 12]) {
        assert_bypassed(&lab, &connect_eagerly(&near));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_that_sends_them_to_the_outside_falls_back_to_what_the_link_of_its_host_takes_and_no_other_does() {
    let (mut lab, possible) = (Lab::new(2).await, is_linux([6, 12]));
    let (near, _) = lab.two_tasks().await;
    let other = lab.task(3, 1, &[(1, [10, 0, 1, 7])]).await;
    lab.apply().await;
    let (within, beside) = (connect_eagerly(&near), connect_eagerly(&other));
    serve(&lab.host(2).netns, 80, "outside");
    let outwards = connect(&near, lab.host(2).addr().octets());
    assert_big_frames(&within, &near, "output", possible);
    let network = lab.host(1).options.run_dir.join("netns/net-1");
    let big_links = || run_in(&network, "ip -o link").lines().filter(|link| !link.contains("group default")).count();
    wait("one link falls back", || {
        echo(&outwards, 4 << 20);
        (big_links() == usize::from(possible)).then_some(())
    });
    // Connections that were open too, from their next packet on: their frames would be cut at the link.
    for stream in [&outwards, &within] {
        echo(stream, 1);
        assert_big_frames(stream, &near, "output", false);
    }
    assert_big_frames(&beside, &other, "output", possible);
    // `ip link set eth0 gso_ipv4_max_size 196608`, which older versions of that program do not know.
    let runtime = tokio::runtime::Handle::current();
    let opened = inside(&lab.host(1).netns, || runtime.block_on(async { rtnetlink::new_connection() }));
    let (connection, handle, _) = opened.expect("netlink");
    runtime.spawn(connection);
    let mut message = LinkUnspec::new_with_name("eth0").build();
    message.attributes.push(LinkAttribute::GsoIpv4MaxSize(3 << 16));
    handle.link().set(message).execute().await.expect("set");
    lab.restart(1).await;
    assert_big_frames(&outwards, &near, "output", possible);
    let fallen = || run_in(&network, "ip -o link").contains(&format!("group {}", 3 << 16));
    wait("it falls back less far", || {
        echo(&outwards, 4 << 20);
        (fallen() == possible).then_some(())
    });
}
