//! Questions of one container to its name server, as fast as they are answered.

use crate::Figure;
use crate::lab::{CONNECT, FAR, inside};
use hickory_proto::op::{Message, Query};
use hickory_proto::rr::RecordType;
use std::net::UdpSocket;
use std::path::Path;
use std::time::{Duration, Instant};

/// Questions under way at any time; the id of each is its place among them.
const IN_FLIGHT: u8 = 16;
const DURATION: Duration = Duration::from_secs(2);

/// `name` must be that of the task at `FAR`. A wrong answer, or none, ends the program.
pub fn measure(netns: &Path, name: &str) -> [Figure; 2] {
    let socket = inside(netns, || UdpSocket::bind("127.0.0.1:0").expect("bound"));
    socket.connect("127.0.0.11:53").and(socket.set_read_timeout(Some(CONNECT))).expect("set");
    let mut question = Message::query();
    question.add_query(Query::query(name.parse().expect("a name"), RecordType::A));
    let mut question = question.to_vec().expect("encoded");
    let mut ask = |id: u8| {
        let now = Instant::now();
        question[0] = id;
        socket.send(&question).expect("sent");
        now
    };
    let mut asked: Vec<Instant> = (0..IN_FLIGHT).map(&mut ask).collect();
    let (begin, mut waits, mut answer) = (Instant::now(), Vec::new(), [0; 512]);
    while begin.elapsed() < DURATION {
        let bytes = socket.recv(&mut answer).expect("an answer");
        assert!(answer[..bytes].ends_with(&FAR), "{:?}", Message::from_vec(&answer[..bytes]));
        waits.push(asked[usize::from(answer[0])].elapsed());
        asked[usize::from(answer[0])] = ask(answer[0]);
    }
    waits.sort();
    [
        ("DNS, thousand responses/s", waits.len() as f64 / DURATION.as_secs_f64() / 1e3),
        ("DNS latency, 99th percentile, ms", waits[waits.len() * 99 / 100].as_secs_f64() * 1e3),
    ]
}
