//! TCP in frames of more than 64 KiB, to containers and from them; on kernels that lack it, that all works without.

mod lab;

use lab::*;
use rtnetlink::LinkUnspec;
use rtnetlink::packet_route::link::LinkAttribute;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use swarm_core::TaskId;

fn is_linux(least: [u32; 2]) -> bool {
    run("uname -r").split('.').take(2).map(|number| number.parse::<u32>().expect("a number")).ge(least)
}

/// Echoes until a big frame has passed `hook` in `place`, or for 16 MiB without one if none is `expected`.
#[track_caller]
fn assert_big_frames(stream: &TcpStream, place: &Path, hook: &str, expected: bool) {
    let chain = format!("chain c {{ type filter hook {hook} priority 0 ; meta length > 65535 counter ; }}");
    run_in(place, &format!("nft add table ip t {{ {chain} ; }}"));
    let seen = wait("a big frame", || {
        echo(stream, 16 << 20);
        Some(!run_in(place, "nft list table ip t").contains("packets 0 ")).filter(|seen| *seen || !expected)
    });
    assert_eq!(seen, expected);
    run_in(place, "nft delete table ip t");
}

/// The task at `NEAR`, on an internal network with one at `FAR`.
async fn internal(lab: &mut Lab) -> PathBuf {
    lab.network(1, true);
    let near = lab.task(1, 1, &[(1, NEAR)]).await;
    lab.task(2, 2, &[(1, FAR)]).await;
    lab.apply().await;
    near
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_gets_big_frames() {
    let mut lab = Lab::new(2).await;
    let (near, far) = lab.two_tasks().await;
    assert!(lab.status_when(2, |_| true).await.offloads.big_tcp || !is_linux([6, 3]));
    // Before that a TUN device may refuse them.
    if is_linux([6, 6]) {
        assert_big_frames(&connect(&near, FAR), &far, "input", true);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn those_that_it_sends_reach_the_shards_whole_and_the_peer_with_or_without_a_lane() {
    let mut lab = Lab::new(2).await;
    let near = internal(&mut lab).await;
    let streams = [(); 8].map(|()| connect(&near, FAR));
    for (shards, lanes) in [([4, 4], 4), ([4, 1], 1)] {
        lab.reshard(shards).await;
        lab.lanes(lanes).await;
        streams.iter().for_each(|stream| echo(stream, 4 << 20));
        let status = lab.status_when(1, |_| true).await;
        assert_eq!((status.offloads.big_tso, status.drops.malformed), (is_linux([6, 12]), 0));
        if status.offloads.big_tso {
            let bypass = lab.host(1).options.run_dir.join("netns/bypass");
            let chain = "chain c { type filter hook ingress device n1 priority 0 ; meta length > 65535 counter ; }";
            run_in(&bypass, &format!("nft flush ruleset ; add table netdev t {{ {chain} ; }}"));
            wait("a big frame", || {
                streams.iter().for_each(|stream| echo(stream, 4 << 20));
                (!run_in(&bypass, "nft list ruleset").contains("packets 0 ")).then_some(())
            });
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_goes_on_when_the_bypass_cannot_be_made_and_when_it_is_back() {
    let mut lab = Lab::new(2).await;
    let stream = connect(&internal(&mut lab).await, FAR);
    let bypass = lab.host(1).options.run_dir.join("netns/bypass");
    // A directory in its place, while this keeps the namespace and so the link to it.
    let _kept = std::fs::File::open(&bypass);
    if bypass.exists() {
        run(&format!("umount --lazy {}", bypass.display()));
        std::fs::remove_file(&bypass).expect("removed");
    }
    for (step, works) in [("mkdir", false), ("rmdir", is_linux([6, 12]))] {
        run(&format!("{step} {}", bypass.display()));
        lab.restart(1).await;
        echo(&stream, 8 << 20);
        assert_eq!(lab.status_when(1, |_| true).await.offloads.big_tso, works);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_way_out_of_a_container_has_them_only_if_the_link_of_its_host_has() {
    let (mut lab, possible) = (Lab::new(2).await, is_linux([6, 12]));
    let (near, _) = lab.two_tasks().await;
    assert_big_frames(&connect(&near, FAR), &near, "output", false);
    lab.network(INGRESS, false);
    for (at, big) in [(&[(1, NEAR), (INGRESS, [10, 0, 9, 5])][..], possible), (&[(1, NEAR)], false)] {
        lab.host(1).fabric().change(TaskId(1), lab.spec(at)).await.expect("changed");
        assert_big_frames(&connect(&near, FAR), &near, "output", big);
    }
    // `ip link set eth0 gso_ipv4_max_size 196608`, which older versions of that program do not know.
    let runtime = tokio::runtime::Handle::current();
    let opened = inside(&lab.host(1).netns, || runtime.block_on(async { rtnetlink::new_connection() }));
    let (connection, handle, _) = opened.expect("netlink");
    runtime.spawn(connection);
    let mut message = LinkUnspec::new_with_name("eth0").build();
    message.attributes.push(LinkAttribute::GsoIpv4MaxSize(3 << 16));
    handle.link().set(message).execute().await.expect("set");
    lab.restart(1).await;
    let next = lab.task(3, 1, &[(1, [10, 0, 1, 33])]).await;
    lab.apply().await;
    assert_big_frames(&connect(&next, FAR), &next, "output", possible);
}
