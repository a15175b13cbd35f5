use super::*;
use nix::sched::{CloneFlags, unshare};
use std::time::{Duration, Instant};

/// Runs `test` on a thread in a network namespace of its own, whose loopback is up.
pub(super) fn in_namespace(test: impl FnOnce() + Send + 'static) {
    let inside = || {
        unshare(CloneFlags::CLONE_NEWNET).expect("a namespace: these tests need root");
        run("ip link set lo up");
        test();
    };
    std::thread::spawn(inside).join().expect("passed");
}

pub(super) fn run(command: &str) {
    assert!(std::process::Command::new("sh").args(["-c", command]).status().expect("sh").success(), "{command}");
}

fn socket() -> (UdpSocket, SocketAddr) {
    let socket = bind(SocketAddr::from(([127, 0, 0, 1], 0))).expect("bound");
    let at = socket.local_addr().expect("address");
    (socket, at)
}

/// Rows, a short end, a longer one behind it, more than a message takes by number and by bytes, more than the arena.
fn arrive_whole_and_in_order(outbox: &mut Outbox, gro: bool) {
    let sizes = [&[100, 100, 40, 40, 100, 1][..], &[50; 70], &[1472; 200], &[DATAGRAM_BYTES_MAX; 3]].concat();
    let sent: Vec<Vec<u8>> = sizes.into_iter().enumerate().map(|(index, size)| vec![index as u8; size]).collect();
    let (receiver, to) = socket();
    let mut inbox = Inbox::new(receiver, gro);
    for datagram in &sent {
        outbox.space()[..datagram.len()].copy_from_slice(datagram);
        outbox.queue(datagram.len(), to);
    }
    outbox.flush();
    let (mut got, end) = (Vec::new(), Instant::now() + Duration::from_secs(5));
    while got.len() < sent.len() && Instant::now() < end {
        inbox.receive(|datagram, _| got.push(datagram.to_vec()));
    }
    assert!(got == sent, "{} of {} came", got.len(), sent.len());
}

#[test]
fn datagrams_arrive_whole_and_in_order_whichever_end_has_offloads() {
    for (gso, gro) in [(true, true), (true, false), (false, true), (false, false)] {
        arrive_whole_and_in_order(&mut Outbox::new(socket().0, gso).expect("a socket"), gro);
    }
}

#[test]
fn a_long_row_leaves_in_full_messages() {
    let ((receiver, to), mut outbox) = (socket(), Outbox::new(socket().0, true).expect("a socket"));
    raw::set(&receiver, libc::SOL_UDP, libc::UDP_GRO, 1).and(receiver.set_nonblocking(false)).expect("set");
    receiver.set_read_timeout(Some(Duration::from_secs(5))).expect("set");
    for _ in 0..10 * 44 {
        outbox.space();
        outbox.queue(1472, to);
    }
    outbox.flush();
    (0..10).for_each(|_| assert_eq!(receiver.recv(&mut [0; 1 << 16]).expect("it came"), 44 * 1472));
}

#[test]
fn rows_that_the_kernel_refuses_leave_one_by_one() {
    let (sender, _) = socket();
    // It cuts nothing for a socket without checksums.
    raw::set(&sender, libc::SOL_SOCKET, libc::SO_NO_CHECK, 1).expect("set");
    arrive_whole_and_in_order(&mut Outbox::new(sender, true).expect("a socket"), true);
}

#[test]
fn a_refused_datagram_is_counted_and_does_not_stop_the_others() {
    let mut outbox = Outbox::new(socket().0, true).expect("a socket");
    outbox.queue(1, SocketAddr::from(([127, 0, 0, 1], 0)));
    arrive_whole_and_in_order(&mut outbox, true);
    assert_eq!(outbox.refused, 1);
}
