//! Servers and clients.

use super::{CONNECT, PATIENCE, inside};
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

/// Serves TCP and UDP on all addresses: each client is told `name` and the address it is seen with.
pub fn serve(netns: &Path, port: u16, name: &str) {
    let (listener, socket) = inside(netns, || {
        (TcpListener::bind(("::", port)).expect("bind"), UdpSocket::bind(("::", port)).expect("bind"))
    });
    let text = name.to_owned();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let text = text.clone();
            std::thread::spawn(move || talk(stream, &text));
        }
    });
    let text = name.to_owned();
    std::thread::spawn(move || {
        let mut buffer = [0; 4000];
        while let Ok((bytes, from)) = socket.recv_from(&mut buffer) {
            let mut answer = format!("{text} {} ", from.ip().to_canonical()).into_bytes();
            answer.extend(&buffer[..bytes]);
            let _ = socket.send_to(&answer, from);
        }
    });
}

/// Says who it is, then echoes until the client is done.
fn talk(mut stream: TcpStream, name: &str) -> io::Result<()> {
    let peer = stream.peer_addr()?.ip().to_canonical();
    stream.write_all(format!("{name} {peer}\n").as_bytes())?;
    let mut buffer = [0; 65536];
    loop {
        let bytes = stream.read(&mut buffer)?;
        if bytes == 0 {
            return Ok(());
        }
        stream.write_all(&buffer[..bytes])?;
    }
}

/// The first line of the server at `to`: its name and the client as it sees it.
pub fn greet(netns: &Path, to: (Ipv4Addr, u16)) -> io::Result<(String, Ipv4Addr)> {
    open(netns, to.into(), CONNECT).map(|(_, name, client)| (name, client))
}

/// The same, with the connection.
pub fn open<A: FromStr>(netns: &Path, to: SocketAddr, limit: Duration) -> io::Result<(TcpStream, String, A)> {
    let stream = inside(netns, || TcpStream::connect_timeout(&to, limit))?;
    stream.set_read_timeout(Some(limit)).and(stream.set_write_timeout(Some(limit)))?;
    let mut line = String::new();
    io::BufRead::read_line(&mut io::BufReader::with_capacity(1, &stream), &mut line)?;
    words(&line).map(|(name, client)| (stream, name, client))
}

/// The same where it must work.
pub fn call(netns: &Path, to: impl Into<SocketAddr>) -> (TcpStream, String, IpAddr) {
    let to = to.into();
    open(netns, to, PATIENCE).unwrap_or_else(|error| panic!("{} to {to}: {error}", netns.display()))
}

/// That it does not work, on a way that would answer in a millisecond.
pub fn is_shut(netns: &Path, to: impl Into<SocketAddr>) -> bool {
    open::<IpAddr>(netns, to.into(), Duration::from_millis(300)).is_err()
}

/// A connection to the server at port 80 of `to`, after its greeting.
pub fn connect(netns: &Path, to: [u8; 4]) -> TcpStream {
    call(netns, (to, 80)).0
}

/// Sends so many bytes, which must all come back as they were.
pub fn echo(stream: &TcpStream, bytes: u32) {
    let sent: Vec<u8> = (0..bytes).map(|i| (i.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
    let (mut got, mut writer, mut reader) = (vec![0; sent.len()], stream, stream);
    std::thread::scope(|scope| {
        scope.spawn(|| writer.write_all(&sent).expect("written"));
        reader.read_exact(&mut got).expect("read");
    });
    assert!(got == sent, "bytes were changed on the way");
}

/// The same over UDP.
pub fn greet_udp(netns: &Path, to: (Ipv4Addr, u16), payload: &[u8]) -> io::Result<(String, Ipv4Addr)> {
    ask_udp(netns, to.into(), payload)
}

pub fn ask_udp<A: FromStr + Send>(netns: &Path, to: SocketAddr, payload: &[u8]) -> io::Result<(String, A)> {
    inside(netns, || {
        let socket = UdpSocket::bind((if to.is_ipv4() { "0.0.0.0" } else { "::" }, 0))?;
        socket.set_read_timeout(Some(CONNECT))?;
        // Connected: an answer from any other address does not count.
        socket.connect(to)?;
        socket.send(payload)?;
        let mut buffer = [0; 4096];
        let bytes = socket.recv(&mut buffer)?;
        words(&String::from_utf8_lossy(&buffer[..bytes]))
    })
}

fn words<A: FromStr>(line: &str) -> io::Result<(String, A)> {
    let mut words = line.split_whitespace();
    match (words.next(), words.next().and_then(|w| w.parse().ok())) {
        (Some(name), Some(addr)) => Ok((name.into(), addr)),
        _ => Err(io::Error::other(format!("no greeting: {line:?}"))),
    }
}
