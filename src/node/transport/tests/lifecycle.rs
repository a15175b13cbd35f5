//! Connections over time: renewal, removal, restarts, silent deaths.

use std::collections::BTreeSet;
use std::time::Instant;

use futures_util::FutureExt as _;
use swarm_core::WallTime;
use swarm_core::trust::KnownManagers;
use tokio::runtime::Runtime;

use super::*;
use crate::testing::now;

/// A server in its own runtime. Ending the runtime ends the server as SIGKILL would: no packet
/// says goodbye.
struct Mortal {
    runtime: Runtime,
    address: SocketAddr,
}

impl Mortal {
    fn start(identity: NodeIdentity, address: SocketAddr) -> Self {
        // A second worker could still send the resets of the streams that the first one drops at the shutdown.
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let address = runtime.block_on(async move {
            let endpoint = Endpoint::bind(address, Some(identity)).unwrap();
            let echo = serve_echo(&endpoint, &CONTROL);
            let hold = endpoint.serve(&DISPATCH, |_peer: Peer, mut stream: Stream| async move {
                let _ = stream.send("session").await;
                // Ends when the client does.
                let _ = stream.receive().await;
            });
            let address = endpoint.local_address().unwrap();
            tokio::spawn(async move {
                std::future::pending::<()>().await;
                drop((endpoint, echo, hold));
            });
            address
        });
        Self { runtime, address }
    }

    fn kill(self) {
        self.runtime.shutdown_background();
    }
}

fn any_port() -> SocketAddr {
    "127.0.0.1:0".parse().unwrap()
}

/// Binds again as soon as the former owner's socket is gone.
fn restart(identity: NodeIdentity, address: SocketAddr) -> Mortal {
    let deadline = Instant::now() + WITHIN;
    while std::net::UdpSocket::bind(address).is_err() {
        assert!(Instant::now() < deadline, "the old socket is still open");
        std::thread::yield_now();
    }
    Mortal::start(identity, address)
}

/// Longer than a connection is reused without a probe.
const QUIET: Duration = Duration::from_millis(300);

#[test]
fn the_first_request_to_a_restarted_node_succeeds() {
    let (cluster, runtime) = (TestCluster::new(1), Runtime::new().unwrap());
    let client = runtime.block_on(async { bind(cluster.worker(11)).0 });
    let mut identity = cluster.manager(10);
    let mut server = Mortal::start(identity.clone(), any_port());
    let address = server.address;
    let call = async || client.call(address, Expect::Manager, &CONTROL, "hi", WITHIN).await;
    let answered = async || Ok(client.open_answered(address, Expect::Manager, &CONTROL, "hi", WITHIN).await?.1);
    let opened = async || {
        let (_, mut stream) = client.open(address, Expect::Manager, &CONTROL, WITHIN).await?;
        stream.send("hi").await?;
        Ok(stream.receive().await?.unwrap())
    };
    runtime.block_on(call()).unwrap();
    // With a new key, the new process cannot send valid stateless resets.
    for has_new_key in [false, true] {
        for request in [call().boxed_local(), answered().boxed_local(), opened().boxed_local()] {
            server.kill();
            if has_new_key {
                identity = cluster.manager(10);
            }
            server = restart(identity.clone(), address);
            std::thread::sleep(QUIET);
            assert_eq!(runtime.block_on(request).unwrap(), echo_of(11, "hi"), "new key: {has_new_key}");
        }
    }
    server.kill();
}

#[test]
fn a_request_to_a_dead_node_is_reported_as_not_sent() {
    let (cluster, runtime) = (TestCluster::new(1), Runtime::new().unwrap());
    let client = runtime.block_on(async { bind(cluster.worker(11)).0 });
    let server = Mortal::start(cluster.manager(10), any_port());
    let address = server.address;
    let call = |within| runtime.block_on(client.call(address, Expect::Manager, &CONTROL, "hi", within));
    call(WITHIN).unwrap();
    server.kill();
    std::thread::sleep(QUIET);
    let error = call(Duration::from_secs(1)).unwrap_err();
    assert!(matches!(error, TransportError::Unreachable { .. }), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quiet_connection_is_reused_and_its_probe_reaches_no_handler() {
    let cluster = TestCluster::new(1);
    let ((server, address), (client, _)) = (bind(cluster.manager(10)), bind(cluster.worker(11)));
    let (accepted, mut streams) = tokio::sync::mpsc::unbounded_channel();
    let _serving = server.serve(&CONTROL, move |_: Peer, stream: Stream| {
        accepted.send(stream).unwrap();
        async {}
    });
    for text in ["one", "two"] {
        let (_, mut near) = client.open(address, Expect::Manager, &CONTROL, WITHIN).await.unwrap();
        near.send(text).await.unwrap();
        assert_eq!(streams.recv().await.unwrap().receive().await.unwrap(), Some(Bytes::from(text)));
        tokio::time::sleep(QUIET).await;
    }
    assert!(streams.is_empty());
    assert_eq!(client.dialled(), 1);
}

/// Forwards datagrams between one client and the server.
async fn relay(socket: tokio::net::UdpSocket, server: SocketAddr) {
    let mut client = None;
    let mut datagram = vec![0; 1 << 16];
    loop {
        let (length, from) = socket.recv_from(&mut datagram).await.unwrap();
        let to = if from == server { client.unwrap() } else { server };
        client.get_or_insert(from);
        socket.send_to(&datagram[..length], to).await.unwrap();
    }
}

#[test]
fn a_session_notices_a_silent_peer_within_about_three_seconds() {
    let cluster = TestCluster::new(1);
    let server = Mortal::start(cluster.manager(10), any_port());
    let runtime = Runtime::new().unwrap();
    // The server's endpoint has a thread of its own, which may still say goodbye when the server is killed.
    let socket = runtime.block_on(tokio::net::UdpSocket::bind(any_port())).unwrap();
    let address = socket.local_addr().unwrap();
    let link = runtime.spawn(relay(socket, server.address));
    let (client, mut stream) = runtime.block_on(async {
        let client = bind(cluster.worker(11)).0;
        let (_, mut stream) = client.open(address, Expect::Manager, &DISPATCH, WITHIN).await.unwrap();
        assert_eq!(stream.receive().await.unwrap(), Some(Bytes::from("session")));
        (client, stream)
    });
    // The session is silent for longer than its idle timeout, and only the keep-alive keeps it.
    let quiet = DISPATCH.idle_timeout + Duration::from_secs(1);
    let silence = runtime.block_on(async { tokio::time::timeout(quiet, stream.receive()).await });
    assert!(silence.is_err(), "{silence:?}");
    link.abort();
    let start = Instant::now();
    let end = runtime.block_on(stream.receive());
    assert!(matches!(end, Err(TransportError::Lost { .. })), "{end:?}");
    assert!(start.elapsed() < Duration::from_millis(4500), "{:?}", start.elapsed());
    drop(client);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_renewed_certificate_is_used_at_once_and_cuts_no_stream() {
    let cluster = TestCluster::new(1);
    let (server, address) = bind(cluster.manager(10));
    let _raft = serve_echo(&server, &RAFT);
    let _sessions = server.serve(&DISPATCH, |_peer: Peer, mut stream: Stream| async move {
        while let Ok(Some(frame)) = stream.receive().await {
            if stream.send(frame).await.is_err() {
                return;
            }
        }
    });
    let (client, _) = bind(cluster.worker(11));
    let (_, mut session) = client.open(address, Expect::Manager, &DISPATCH, WITHIN).await.unwrap();
    let before = client.call(address, Expect::Manager, &RAFT, "x", WITHIN).await;
    assert!(matches!(before, Err(TransportError::Refused { refusal: Refusal::WrongRole, .. })));

    client.set_identity(cluster.manager(11)).unwrap();
    server.set_identity(cluster.manager(10)).unwrap();
    let after = client.call(address, Expect::Manager, &RAFT, "x", WITHIN).await;
    assert_eq!(after.unwrap(), echo_of(11, "x"));
    session.send("still here").await.unwrap();
    assert_eq!(session.receive().await.unwrap(), Some(Bytes::from("still here")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_node_is_cut_off_and_stays_out() {
    let cluster = TestCluster::new(1);
    let (server, address) = bind(cluster.manager(10));
    let _serving = serve_echo(&server, &CONTROL);
    let _sessions = server.serve(&DISPATCH, |_peer: Peer, mut stream: Stream| async move {
        // A handler that returned would end the session itself.
        while let Ok(Some(_)) = stream.receive().await {}
    });
    let (client, _) = bind(cluster.worker(11));
    let (_, mut session) = client.open(address, Expect::Manager, &DISPATCH, WITHIN).await.unwrap();
    session.send("hello").await.unwrap();
    server.set_removed(BTreeSet::from([NodeId(11)]));
    let removed = |error: &TransportError| matches!(error, TransportError::Refused { refusal: Refusal::Removed, .. });
    let end = session.receive().await.unwrap_err();
    assert!(removed(&end), "{end}");
    let again = client.call(address, Expect::Manager, &CONTROL, "x", WITHIN).await.unwrap_err();
    assert!(removed(&again), "{again}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_demoted_manager_is_cut_off_from_managers_conversations_and_heard_as_a_former_one() {
    let cluster = TestCluster::new(1);
    let (server, address) = bind(cluster.manager(10));
    let _control = serve_echo(&server, &CONTROL);
    let _logs = serve_echo(&server, &LOGS);
    let _raft = server.serve(&RAFT, |peer: Peer, mut stream: Stream| async move {
        let former = if peer.former { "former" } else { "manager" };
        while let Ok(Some(_)) = stream.receive().await {
            let _ = stream.send(former).await;
        }
        stream.finish();
    });
    let (client, _) = bind(cluster.manager(11));
    let (_, mut stream) = client.open(address, Expect::Manager, &RAFT, WITHIN).await.unwrap();
    stream.send("hello").await.unwrap();
    assert_eq!(stream.receive().await.unwrap(), Some(Bytes::from("manager")));
    let (_, mut logs) = client.open(address, Expect::Manager, &LOGS, WITHIN).await.unwrap();
    let others = BTreeSet::from([NodeId(10)]);
    let as_of = |hours: i64| WallTime(now().0 + hours * 3_600_000);
    server.set_managers(Some(KnownManagers { nodes: others.clone(), as_of: as_of(1) }));
    let demoted =
        |error: &TransportError| matches!(error, TransportError::Refused { refusal: Refusal::NoLongerManager, .. });
    for cut in [&mut stream, &mut logs] {
        let end = cut.receive().await.unwrap_err();
        assert!(demoted(&end), "{end}");
    }
    let again = client.open(address, Expect::Manager, &LOGS, WITHIN).await.unwrap_err();
    assert!(demoted(&again), "{again}");
    assert_eq!(client.call(address, Expect::Manager, &RAFT, "hello", WITHIN).await.unwrap(), Bytes::from("former"));
    let reply = client.call(address, Expect::Manager, &CONTROL, "still a node", WITHIN).await;
    assert_eq!(reply.unwrap(), echo_of(11, "still a node"));
    // A copy of the store older than the certificate does not judge.
    server.set_managers(Some(KnownManagers { nodes: others, as_of: as_of(-1) }));
    let deadline = Instant::now() + WITHIN;
    while client.open(address, Expect::Manager, &LOGS, WITHIN).await.is_err() {
        assert!(Instant::now() < deadline, "it is not let in again");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(client.call(address, Expect::Manager, &RAFT, "hello", WITHIN).await.unwrap(), Bytes::from("manager"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_conversation_ends_with_its_guard_and_comes_back_with_the_next() {
    let cluster = TestCluster::new(1);
    let (server, address) = bind(cluster.manager(10));
    let (client, _) = bind(cluster.worker(11));
    let call = || client.call(address, Expect::Manager, &CONTROL, "x", WITHIN);
    let serving = serve_echo(&server, &CONTROL);
    call().await.unwrap();
    drop(serving);
    let error = call().await.unwrap_err();
    assert!(matches!(error, TransportError::Refused { refusal: Refusal::NotServed, .. }), "{error}");
    let _serving = serve_echo(&server, &CONTROL);
    let deadline = Instant::now() + WITHIN;
    while call().await.is_err() {
        assert!(Instant::now() < deadline, "the conversation does not come back");
        tokio::task::yield_now().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closing_is_said_to_the_peers() {
    let cluster = TestCluster::new(1);
    let (server, address) = bind(cluster.manager(10));
    let _sessions = server.serve(&DISPATCH, |_peer: Peer, mut stream: Stream| async move {
        let _ = stream.send("session").await;
        let _ = stream.receive().await;
    });
    let (client, _) = bind(cluster.worker(11));
    let (_, mut session) = client.open(address, Expect::Manager, &DISPATCH, WITHIN).await.unwrap();
    assert!(session.receive().await.unwrap().is_some());
    server.close().await;
    let end = session.receive().await.unwrap_err();
    assert!(matches!(end, TransportError::Refused { refusal: Refusal::ShuttingDown, .. }), "{end}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_to_the_tracker_gets_more_streams_when_it_needs_them() {
    let cluster = TestCluster::new(1);
    let ((server, address), (client, _)) = (bind(cluster.manager(10)), bind(cluster.worker(11)));
    let _serving = server.serve(&IMAGE_TRACKER, |_: Peer, mut stream: Stream| async move {
        let _ = stream.receive().await;
    });
    let opens = (0..200).map(|_| client.open(address, Expect::Manager, &IMAGE_TRACKER, WITHIN));
    futures_util::future::try_join_all(opens).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_streams_of_api_clients_block_no_other_stream() {
    /// Sends 1.5 MiB, which fits the window of one stream. Eight of these exceed the default window of a connection.
    async fn flood(stream: &mut Stream) {
        for _ in 0..24 {
            stream.send(vec![0; 64 << 10]).await.unwrap();
        }
    }
    let cluster = TestCluster::new(1);
    let ((server, address), (client, _)) = (bind(cluster.worker(10)), bind(cluster.manager(11)));
    for conversation in [&LOGS, &ENGINE] {
        let (accepted, mut streams) = tokio::sync::mpsc::unbounded_channel();
        let _serving = server.serve(conversation, move |_: Peer, stream: Stream| {
            accepted.send(stream).unwrap();
            async {}
        });
        let mut stalled = Vec::new();
        // More streams than a connection has by default.
        for number in 0..300 {
            let (_, mut near) = client.open(address, Expect::Anyone, conversation, WITHIN).await.unwrap();
            let mut far = tokio::time::timeout(WITHIN, streams.recv()).await.unwrap().unwrap();
            if number < 8 {
                let both = async { tokio::join!(flood(&mut near), flood(&mut far)) };
                tokio::time::timeout(WITHIN, both).await.expect("neither direction is blocked");
            }
            stalled.push((near, far));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closing_frees_the_port_although_a_handle_and_a_stream_remain() {
    let cluster = TestCluster::new(1);
    let (server, address) = bind(cluster.manager(10));
    let _echo = serve_echo(&server, &CONTROL);
    let (client, own) = bind(cluster.worker(11));
    let (_, _stream) = client.open(address, Expect::Manager, &CONTROL, WITHIN).await.unwrap();
    assert!(std::net::UdpSocket::bind(own).is_err());
    client.close().await;
    let again = Endpoint::bind(own, Some(cluster.worker(12))).unwrap();
    assert_eq!(again.call(address, Expect::Manager, &CONTROL, "hi", WITHIN).await.unwrap(), echo_of(12, "hi"));
    assert!(client.call(address, Expect::Manager, &CONTROL, "hi", WITHIN).await.is_err());
}
