//! The shield of a real socket with a thousand peers, by each family.

use super::*;
use crate::shard::peer::kind;
use crate::shard::socket::bind;
use crate::shard::socket::tests::{in_namespace, run};
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

const SENT: u32 = 64 * SAMPLE;
const INDEX: u32 = 0x12_3456;
const GARBAGE: [u32; 3] = [kind::DATA, (INDEX + 1) << 8, INDEX << 8];
const INITIATION: [u32; 3] = [kind::INITIATION, u32::MAX, 0];

struct Stage {
    socket: UdpSocket,
    shield: Shield,
    peer: IpAddr,
    stranger: IpAddr,
}

impl Stage {
    fn tick(&mut self, all: u32, initiations: u32) -> u32 {
        let others = (0..999).map(|number| Ipv4Addr::from_bits((100 + number % 50) << 24 | number).into());
        let (addresses, indexes) = (others.chain([self.peer]).collect(), (0..999).chain([INDEX]));
        self.shield.tick(&self.socket, Strays { all, initiations }, &addresses, indexes)
    }

    /// How many of `SENT` datagrams of these words can be read.
    fn passing(&self, from: IpAddr, words: [u32; 3]) -> u32 {
        let (sender, to) = (UdpSocket::bind((from, 0)).expect("bound"), self.socket.local_addr().expect("address"));
        let (before, end, mut read) = (raw::drops(&self.socket), Instant::now() + Duration::from_secs(20), 0);
        for sent in 1..=SENT {
            sender.send_to(words.map(u32::to_le_bytes).as_flattened(), (from, to.port())).expect("sent");
            while read + raw::drops(&self.socket) - before < sent {
                assert!(Instant::now() < end, "one was neither read nor dropped");
                read += u32::from(self.socket.recv(&mut [0]).is_ok());
            }
        }
        read
    }

    /// Of the stranger's; chance is outside of these bounds less than once in 10^18.
    fn sample(&self, words: [u32; 3]) -> u32 {
        let sample = self.passing(self.stranger, words);
        assert!((4..SENT / 20).contains(&sample), "{sample}");
        sample
    }
}

fn by_each_family(test: fn(Stage)) {
    in_namespace(move || {
        let [v4, v6] = [["127.0.0.2", "127.0.0.3"], ["fd00:1::5", "fd00:2::5"]];
        v6.iter().for_each(|addr| run(&format!("ip address add {addr} dev lo nodad")));
        // The room for filters that there is before Linux 6.9, where a namespace cannot set it.
        run("sysctl -qe net.core.optmem_max=20480");
        for (senders, listen) in [(v4, "0.0.0.0:0"), (v4, "[::]:0"), (v6, "[::]:0")] {
            let [peer, stranger] = senders.map(|addr| addr.parse().expect("an address"));
            let socket = bind(listen.parse().expect("an address")).expect("bound");
            test(Stage { socket, shield: Shield::new(), peer, stranger });
        }
    });
}

#[test]
fn it_is_raised_by_a_flood_counts_what_it_drops_and_goes_with_the_flood_or_when_told() {
    by_each_family(|mut stage| {
        assert_eq!((stage.tick(FLOOD - 1, 0), stage.passing(stage.stranger, GARBAGE)), (0, SENT));
        assert_eq!(stage.tick(FLOOD, 0), 0);
        for seen in [1, 0] {
            let sample = stage.sample(GARBAGE);
            assert_eq!(stage.tick(seen, 0), SENT - sample);
        }
        assert_eq!((stage.passing(stage.stranger, GARBAGE), stage.tick(FLOOD, 0)), (SENT, 0));
        assert_eq!((stage.shield.lower(&stage.socket), stage.passing(stage.stranger, GARBAGE)), (0, SENT));
    });
}

#[test]
fn all_from_the_address_of_a_peer_passes_and_what_names_one_from_anywhere() {
    by_each_family(|mut stage| {
        stage.tick(FLOOD, FLOOD);
        assert_eq!(stage.passing(stage.peer, GARBAGE), SENT);
        for words in [[kind::DATA, INDEX << 8 | 7, 0], [kind::GCM, 300 << 8, 0], [kind::RESPONSE, 0, INDEX << 8 | 255]]
        {
            assert_eq!(stage.passing(stage.stranger, words), SENT);
        }
        stage.sample([kind::RESPONSE, INDEX << 8, (INDEX + 1) << 8]);
    });
}

#[test]
fn initiations_pass_unless_they_are_a_flood_themselves() {
    by_each_family(|mut stage| {
        stage.tick(FLOOD, FLOOD - 1);
        assert_eq!(stage.passing(stage.stranger, INITIATION), SENT);
        for seen in [FLOOD, 1] {
            stage.tick(seen, seen);
            stage.sample(INITIATION);
        }
        stage.tick(1, 0);
        assert_eq!(stage.passing(stage.stranger, INITIATION), SENT);
    });
}
