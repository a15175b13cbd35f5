//! Delivery, against collectors on loopback and Unix sockets.

use super::format_tests::{entry, format};
use super::sink::Sink;
use super::*;
use serde_json::{Value, json};
use std::io;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, UdpSocket, UnixDatagram, UnixListener};

async fn listen() -> (TcpListener, std::net::SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("an address");
    (listener, address)
}

async fn deliver(sink: &mut Sink, format: &Format) -> io::Result<u64> {
    let window = [entry("one"), entry("two")];
    sink.send(format, &window).await?;
    Ok(sink.confirm(format, &window).await?.count)
}

#[derive(Clone, Copy, Debug)]
enum Peer {
    /// Reads to the end and closes.
    Reads,
    /// Closes with data unread.
    Dies,
    /// Reads to the end and resets.
    Resets,
    /// Reads to the end, stops listening and closes.
    Exits,
}

#[tokio::test]
async fn a_tcp_window_is_confirmed_only_by_a_collector_that_read_it_and_still_serves() {
    use Peer::*;
    for (connections, outcomes) in [
        (&[Reads, Reads][..], &[true][..]),
        (&[Dies, Reads], &[false]),
        (&[Exits], &[false]),
        (&[Resets, Resets, Resets, Resets], &[false, true]),
    ] {
        let (listener, address) = listen().await;
        let collector = tokio::spawn(async move {
            for peer in connections {
                let (mut stream, _) = listener.accept().await.expect("a connection");
                match peer {
                    Dies => drop(stream.peek(&mut [0]).await),
                    Reads | Resets | Exits => drop(stream.read_to_end(&mut Vec::new()).await),
                }
                match peer {
                    Resets => socket2::SockRef::from(&stream).set_linger(Some(Duration::ZERO)).expect("linger"),
                    Exits => return drop(listener),
                    Reads | Dies => {}
                }
            }
        });
        let (mut sink, format) = (Sink::default(), format("syslog", &format!("syslog-address=tcp://{address}")));
        for confirmed in outcomes {
            assert_eq!(deliver(&mut sink, &format).await.is_ok(), *confirmed, "{connections:?}");
            sink.disconnect();
        }
        collector.abort();
    }
}

#[tokio::test]
async fn datagrams_are_not_confirmed_by_a_closed_socket() {
    let dir = tempfile::tempdir().expect("temp dir");
    let path = dir.path().join("log");
    let (format, window) = (format("syslog", &format!("syslog-address=unixgram://{}", path.display())), [entry("one")]);
    let (mut sink, first) = (Sink::default(), UnixDatagram::bind(&path).expect("bound"));
    sink.send(&format, &window).await.expect("queued");
    std::fs::remove_file(&path).expect("removed");
    let second = UnixDatagram::bind(&path).expect("bound");
    drop(first);
    assert!(sink.confirm(&format, &window).await.is_err());
    sink.send(&format, &window).await.expect("queued");
    second.recv(&mut [0; 100]).await.expect("received");
    assert!(sink.confirm(&format, &window).await.is_ok());

    // The port stays ours, but takes datagrams only from itself.
    let udp = UdpSocket::bind("127.0.0.1:0").await.expect("a free port");
    let address = udp.local_addr().expect("an address");
    let format = self::format("gelf", &format!("gelf-address=udp://{address}"));
    assert!(deliver(&mut Sink::default(), &format).await.is_ok());
    udp.connect(address).await.expect("connected");
    assert!(deliver(&mut Sink::default(), &format).await.is_err());
}

#[tokio::test]
async fn fluentd_must_acknowledge_when_asked_to() {
    for acknowledges in [true, false] {
        let (listener, address) = listen().await;
        let format = format("fluentd", &format!("fluentd-address={address} fluentd-request-ack=true"));
        let chunk = if acknowledges { format.chunk(&entry("")) } else { "x".repeat(32) };
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.expect("a connection");
            stream.write_all(&[b"\x81\xa3ack\xd9\x20", chunk.as_bytes()].concat()).await.expect("written");
            stream.shutdown().await.expect("ended");
            stream.read_to_end(&mut Vec::new()).await
        });
        assert_eq!(deliver(&mut Sink::default(), &format).await.is_ok(), acknowledges);
    }
}

#[tokio::test]
async fn loki_gets_streams_and_its_credentials_stay_out_of_errors() {
    let (listener, address) = listen().await;
    let format =
        format("loki", &format!("loki-url=http://u:hunter%32@{address}/push?hunter2 loki-tenant-id=t labels=x.y"));
    let respond = async |status: &str| {
        let mut stream = BufReader::new(listener.accept().await.expect("a connection").0);
        let mut head = String::new();
        while stream.read_line(&mut head).await.expect("a header") > 2 {}
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.expect("a length")];
        stream.read_exact(&mut body).await.expect("a body");
        stream.write_all(format!("HTTP/1.0 {status}\r\n\r\n").as_bytes()).await.expect("written");
        (head, serde_json::from_slice::<Value>(&body).expect("JSON"))
    };
    let mut sink = Sink::default();
    let (rejected, (head, body)) = tokio::join!(deliver(&mut sink, &format), respond("204 OK"));
    assert_eq!(rejected.expect("accepted"), 0);
    assert!(head.contains("authorization: Basic dTpodW50ZXIy\r") && head.contains("x-scope-orgid: t\r"), "{head}");
    let labels =
        json!({ "container_name": "web", "host": "node1", "source": "stdout", "swarm_stack": "shop", "x_y": "z" });
    let values = json!([["1700000000123456789", "one"], ["1700000000123456789", "two"]]);
    assert_eq!(body, json!({ "streams": [{ "stream": labels, "values": values }] }));
    for (status, rejected) in [("400 Bad", Some(2)), ("401 Who", None), ("429 Later", None), ("503 Down", None)] {
        assert_eq!(tokio::join!(deliver(&mut sink, &format), respond(status)).0.ok(), rejected, "{status}");
    }
    let in_halves = async { [respond("413 Large").await, respond("204 OK").await, respond("413 Large").await] };
    let (rejected, requests) = tokio::join!(deliver(&mut sink, &format), in_halves);
    assert_eq!(rejected.ok(), Some(1));
    assert_eq!(requests.map(|(_, body)| body["streams"][0]["values"][0][1].clone()), ["one", "one", "two"]);
    let (error, ()) = tokio::join!(deliver(&mut sink, &format), async { drop(listener.accept().await) });
    let error = error.expect_err("no response");
    assert!(!format!("{error:?} {}", node::error::chain(&error)).contains("hunter"));
}

/// A removed container's log with these entries, and its shipper's counters.
fn ship(dir: &std::path::Path, numbers: &[u64]) -> (Arc<Log>, Arc<Counters>, tokio::task::JoinHandle<()>) {
    let line = |n| {
        format!("{}\n", json!({ "log": format!("{n}\n"), "stream": "stdout", "time": "2024-01-01T00:00:00Z", "n": n }))
    };
    std::fs::write(dir.join("log.json"), numbers.iter().map(line).collect::<String>()).expect("written");
    let mut cursor = LogCursor::open(dir.to_owned());
    cursor.measure();
    let format = format("syslog", &format!("syslog-address=unix://{}/socket", dir.display()));
    let (log, counters) = (Arc::new(Log::new(cursor, format)), Arc::new(Counters::default()));
    log.removed.cancel();
    let task = tokio::spawn(Shipper::new(log.clone(), counters.clone(), None, CancellationToken::new()).run());
    (log, counters, task)
}

async fn until_failing(counters: &Counters) {
    while counters.failing.load(Relaxed) == 0 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn lines_wait_for_the_collector_and_those_that_never_arrive_are_counted() {
    let dir = tempfile::tempdir().expect("temp dir");
    let totals = |of: &Counters| [&of.shipped, &of.rotated, &of.expired, &of.failing].map(|count| count.load(Relaxed));
    let (log, counters, task) = ship(dir.path(), &[3, 4, 7]);
    until_failing(&counters).await;
    let listener = UnixListener::bind(dir.path().join("socket")).expect("bound");
    let mut text = String::new();
    for _ in ["data", "probe"] {
        listener.accept().await.expect("a connection").0.read_to_string(&mut text).await.expect("read");
    }
    task.await.expect("it ends");
    assert_eq!(text.lines().filter_map(|line| line.rsplit(' ').next()).collect::<Vec<_>>(), ["3", "4", "7"]);
    assert_eq!((totals(&counters), log.done.is_cancelled()), ([3, 4, 0, 0], true));

    drop(listener);
    let (log, counters, task) = ship(dir.path(), &[3, 4, 7, 8, 9]);
    until_failing(&counters).await;
    let mut removed = Removed::default();
    removed.push(log.done.clone(), 1);
    removed.push(CancellationToken::new(), REMOVED_BYTES_MAX - 1);
    assert!(!log.done.is_cancelled());
    removed.push(CancellationToken::new(), 1);
    task.await.expect("it ends");
    assert_eq!(totals(&counters), [0, 0, 2, 0]);
}

#[tokio::test]
async fn retries_do_not_read_the_backlog_into_memory() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (log, counters, task) = ship(dir.path(), &(1..=5_000).collect::<Vec<_>>());
    while counters.errors.load(Relaxed) < 3 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert!(lock(&log.cursor).unread() > 0);
    log.done.cancel();
    task.await.expect("it ends");
    assert_eq!(counters.expired.load(Relaxed), 5_000);
}

#[test]
fn a_container_that_an_older_daemon_restarted_ships_again() {
    for (name, ships) in [("syslog", true), ("local", false)] {
        let choice = Choice { driver: LogDriver { name: name.to_owned(), ..LogDriver::default() }, created_ns: 0 };
        let mut spec = ContainerSpec::default();
        spec.annotations.insert(ANNOTATION.to_owned(), serde_json::to_string(&choice).expect("JSON"));
        restore_numbering(&mut spec);
        assert_eq!(format_of("id", &spec).expect("valid options").is_some(), ships);
    }
}
