use super::*;
use api::Caller;
use cli::client::endpoint::{Endpoint, Host, Io};
use cli::tls::{self, Pair};
use pki::client::{ServerNames, server_config};
use pki::{ClientRequest, ClientSpec, ClusterCa, NodeKey, SigningRequest, pem};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
};
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, SystemTime};
use swarm_core::model::NodeRole;
use swarm_core::trust::{AccessKey, CertSpec, Credential, TokenSecret, Validity};
use swarm_core::{AccessId, ClusterId, NodeId, WallTime};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

/// For what takes milliseconds when it works.
const SOON: Duration = Duration::from_secs(20);
const CLUSTER: ClusterId = ClusterId(4);
const REQUEST: &str = "GET /_ping HTTP/1.1\r\nHost: a\r\n";

/// A door with TLS and one without, and an authority for clients.
struct World {
    dir: tempfile::TempDir,
    ca: ClusterCa,
    validity: Validity,
    address: SocketAddr,
    doors: Doors,
}

impl World {
    async fn new(operators_own: bool) -> Self {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap();
        let now = WallTime(now.as_millis().try_into().unwrap());
        let ca = ClusterCa::create(CLUSTER, now).unwrap();
        let names = ServerNames { names: Vec::new(), addresses: vec!["127.0.0.1".parse().unwrap()] };
        let tls = Arc::new(server_config(&ca, &[ca.certificate_der().to_vec()], &names, now).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut doors = Doors::new();
        doors.add_tls(
            listener,
            watch::Sender::new(Some(Reception { tls, operators_own, names: Names::Listed(Arc::new(names)) }))
                .subscribe(),
        );
        let dir = tempfile::tempdir().unwrap();
        doors.add_socket(UnixListener::bind(dir.path().join("sock")).unwrap());
        std::fs::write(dir.path().join("ca.pem"), pem("CERTIFICATE", ca.certificate_der())).unwrap();
        Self { dir, ca, validity: Validity::issued(now, Duration::from_secs(3600)), address, doors }
    }

    /// A client with that certificate, if any.
    async fn dial(&self, shown: Option<(&NodeKey, Vec<u8>)>) -> Box<dyn Io> {
        let file = |name: &str| self.dir.path().join(name);
        let pair = Pair { certificate: file("cert.pem"), key: file("key.pem") };
        if let Some((key, certificate)) = &shown {
            std::fs::write(&pair.certificate, pem("CERTIFICATE", certificate)).unwrap();
            std::fs::write(&pair.key, pem("PRIVATE KEY", key.to_pkcs8().expose())).unwrap();
        }
        let tls = tls::client(Some(&file("ca.pem")), shown.map(|_| &pair)).unwrap();
        let endpoint = Endpoint::new(Host::Tcp(self.address.to_string()), Some(tls));
        endpoint.dial().await.unwrap()
    }

    fn client_certificate(&self, key: &NodeKey, token: AccessId) -> Vec<u8> {
        let request = ClientRequest::parse(&key.client_request().unwrap()).unwrap();
        self.ca.issue_client(&request, &ClientSpec { token, cluster: CLUSTER, validity: self.validity }).unwrap()
    }

    fn node_certificate(&self, key: &NodeKey, role: NodeRole) -> Vec<u8> {
        let request = SigningRequest::parse(&key.signing_request(NodeId(7)).unwrap()).unwrap();
        let spec = CertSpec { node: NodeId(7), role, cluster: CLUSTER, validity: self.validity };
        self.ca.issue(&request, &spec).unwrap()
    }

    async fn accept(&mut self) -> (Connection, Caller) {
        timeout(SOON, self.doors.accept()).await.expect("a client comes in")
    }

    /// What a client is told that is not let in.
    async fn refusal(&mut self, mut client: impl AsyncRead + AsyncWrite + Unpin, head: &str) -> String {
        client.write_all(format!("{REQUEST}{head}\r\n").as_bytes()).await.unwrap();
        let mut answer = String::new();
        tokio::select! {
            read = timeout(SOON, client.read_to_string(&mut answer)) => drop(read.expect("it is answered")),
            (_, caller) = self.doors.accept() => panic!("{caller:?} was let in"),
        }
        answer
    }
}

#[tokio::test]
async fn a_client_is_who_its_certificate_says() {
    let mut world = World::new(false).await;
    let key = NodeKey::generate().unwrap();
    let certificate = world.client_certificate(&key, AccessId(9));
    let mut client = world.dial(Some((&key, certificate))).await;
    let (mut connection, caller) = world.accept().await;
    assert_eq!(caller, Caller::Bearer(Credential::Certificate(AccessId(9))));
    client.write_all(b"ask").await.unwrap();
    let mut asked = [0; 3];
    connection.read_exact(&mut asked).await.unwrap();
    connection.write_all(b"answer").await.unwrap();
    connection.flush().await.unwrap();
    let mut answer = [0; 6];
    client.read_exact(&mut answer).await.unwrap();
    assert_eq!((&asked, &answer), (b"ask", b"answer"));
}

#[tokio::test]
async fn the_certificate_of_a_node_opens_nothing() {
    for operators_own in [false, true] {
        let mut world = World::new(operators_own).await;
        for role in [NodeRole::Worker, NodeRole::Manager] {
            let key = NodeKey::generate().unwrap();
            let certificate = world.node_certificate(&key, role);
            let client = world.dial(Some((&key, certificate))).await;
            let answer = world.refusal(client, "").await;
            assert!(
                answer.starts_with("HTTP/1.1 403 ") && answer.contains("is not an API client certificate"),
                "{answer}"
            );
        }
    }
}

#[tokio::test]
async fn a_token_in_the_first_request_stands_for_a_certificate() {
    let mut world = World::new(false).await;
    let key = AccessKey { id: AccessId(9), secret: TokenSecret::from_random([1; 16]) };
    let head = format!("{REQUEST}Authorization: Bearer {key}\r\n\r\n");
    let mut client = world.dial(None).await;
    // In two pieces, as a slow line brings it.
    let (one, two) = head.split_at(40);
    client.write_all(one.as_bytes()).await.unwrap();
    client.flush().await.unwrap();
    client.write_all(format!("{two}and more").as_bytes()).await.unwrap();
    let (mut connection, caller) = world.accept().await;
    assert_eq!(caller, Caller::Bearer(Credential::Key(key)));
    let mut read = vec![0; head.len() + "and more".len()];
    timeout(SOON, connection.read_exact(&mut read)).await.expect("nothing is lost").unwrap();
    assert_eq!(String::from_utf8(read).unwrap(), format!("{head}and more"));

    let client = world.dial(None).await;
    let answer = world.refusal(client, "Authorization: Basic YTpi\r\n").await;
    assert!(answer.starts_with("HTTP/1.1 401 ") && answer.contains("authentication required"), "{answer}");
}

#[tokio::test]
async fn a_client_without_tls_is_told_so() {
    let mut world = World::new(false).await;
    let client = TcpStream::connect(world.address).await.unwrap();
    let answer = world.refusal(client, "").await;
    assert!(answer.starts_with("HTTP/1.1 400 ") && answer.contains("this port requires TLS"), "{answer}");
}

#[tokio::test]
async fn a_flood_of_silent_clients_keeps_nobody_out() {
    let mut world = World::new(false).await;
    let mut silent = Vec::new();
    for _ in 0..2 * tcp::STRANGERS_MAX {
        silent.push(TcpStream::connect(world.address).await.unwrap());
    }
    let socket = world.dir.path().join("sock");
    let _local = tokio::net::UnixStream::connect(&socket).await.unwrap();
    assert_eq!(world.accept().await.1, Caller::Administrator);
    let key = NodeKey::generate().unwrap();
    let certificate = world.client_certificate(&key, AccessId(9));
    let _client = timeout(SOON, world.dial(Some((&key, certificate)))).await.expect("there is a place");
    assert_eq!(world.accept().await.1, Caller::Bearer(Credential::Certificate(AccessId(9))));
    // The oldest had to go.
    let gone = timeout(SOON, silent[0].read(&mut [0; 1])).await.expect("it is closed");
    assert!(gone.is_err() || gone.is_ok_and(|length| length == 0));
}

#[tokio::test]
async fn an_operator_s_own_authority_vouches_for_whom_it_likes() {
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str| dir.path().join(name);
    make_authority(dir.path());
    let pair = |name: &str| Pair { certificate: file(&format!("{name}.pem")), key: file(&format!("{name}.key")) };
    let tls = Arc::new(tls::server(&file("ca.pem"), &pair("server")).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let mut doors = Doors::new();
    doors.add_tls(
        listener,
        watch::Sender::new(Some(Reception { tls, operators_own: true, names: Names::Listed(Arc::default()) }))
            .subscribe(),
    );
    let dial = async |ca: Option<&Path>, own: Option<&Pair>| {
        let tls = Some(tls::client(ca, own).unwrap());
        Endpoint::new(Host::Tcp(address.to_string()), tls).dial().await
    };
    let ca = file("ca.pem");
    let _client = dial(Some(&ca), Some(&pair("client"))).await.unwrap();
    assert_eq!(timeout(SOON, doors.accept()).await.expect("it is let in").1, Caller::Administrator);
    let other = file("client.pem");
    let error = dial(Some(&other), None).await.err().expect("this is another authority");
    assert!(error.hint().is_some_and(|hint| hint.contains("is not signed by the CA")), "{error}");
    let missing = tls::client(Some(&file("none.pem")), None).unwrap_err().to_string();
    assert!(missing.contains("none.pem: No such file"), "{missing}");
    let no_key = Pair { certificate: file("server.pem"), key: ca.clone() };
    let error = tls::server(&ca, &no_key).unwrap_err().to_string();
    assert!(error.contains("ca.pem contains no private key in PEM format"), "{error}");
}

/// An authority, a server and a client, as docker's manual has them made.
fn make_authority(dir: &Path) {
    let write = |name: &str, text: String| std::fs::write(dir.join(name), text).unwrap();
    let named = |name: &str| {
        let mut subject = DistinguishedName::new();
        subject.push(DnType::CommonName, name);
        subject
    };
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::default();
    params.distinguished_name = named("authority");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    write("ca.pem", params.self_signed(&key).unwrap().pem());
    let ca = Issuer::new(params, key);
    for (name, usage) in
        [("server", ExtendedKeyUsagePurpose::ServerAuth), ("client", ExtendedKeyUsagePurpose::ClientAuth)]
    {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
        params.distinguished_name = named(name);
        params.extended_key_usages = vec![usage];
        write(&format!("{name}.pem"), params.signed_by(&key, &ca).unwrap().pem());
        write(&format!("{name}.key"), key.serialize_pem());
    }
}
