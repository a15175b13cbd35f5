//! Certificates of the Engine API over TCP: those of its clients, made out to access tokens, and a manager's own.
//!
//! They are of the cluster's authority as those of nodes are, and never stand for one another: a client's says
//! `swarm-client` where a node's says its role, and a node's has no name that a client would ask for.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use swarm_model::trust::{CLIENT_UNIT, Validity};
use swarm_model::{AccessId, ClusterId, WallTime};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::tls::provider;
use super::{ClusterCa, NodeKey, PeerIdentity, TrustError};

/// Who a client of the API is, by its certificate. Only worth something once the certificate was verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientIdentity {
    /// The bearer of an access token.
    Token(AccessId),
    /// A node of a cluster, which has no business here.
    Node,
    /// Made by somebody else's rules.
    Other,
}

impl ClientIdentity {
    /// Reads the subject of a certificate in DER; verifies no signature.
    #[must_use]
    pub fn from_der(der: &[u8]) -> Self {
        if PeerIdentity::from_der("the client's certificate", der).is_ok() {
            return Self::Node;
        }
        let Ok((_, certificate)) = X509Certificate::from_der(der) else { return Self::Other };
        let subject = certificate.subject();
        let unit = subject.iter_organizational_unit().next().and_then(|unit| unit.as_str().ok());
        let name = subject.iter_common_name().next().and_then(|name| name.as_str().ok());
        let token = name.filter(|_| unit == Some(CLIENT_UNIT)).and_then(|name| name.parse().ok());
        token.map_or(Self::Other, Self::Token)
    }
}

/// The common name of a certificate in DER, or its whole subject if it has none. Verifies no signature.
pub fn subject(der: &[u8]) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(der).ok()?;
    let name = certificate.subject().iter_common_name().next().and_then(|name| name.as_str().ok());
    Some(name.map_or_else(|| certificate.subject().to_string(), str::to_owned))
}

/// What a client's certificate says.
#[derive(Clone, Copy, Debug)]
pub struct ClientSpec {
    pub token: AccessId,
    pub cluster: ClusterId,
    pub validity: Validity,
}

/// How long a manager's certificate for its API is valid. It is made anew at half of it, and when the daemon starts.
pub const SERVING_LIFETIME: Duration = Duration::from_secs(30 * 24 * 3600);

/// Names that a client may ask for a manager by.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerNames {
    pub names: Vec<String>,
    pub addresses: Vec<IpAddr>,
}

/// Settings for serving the API as a manager: a certificate made for it, of the cluster's authority, which its clients'
/// are of too, or of another of `authorities` (DER). A client without any is let through the handshake: it has to show
/// an access token then.
pub fn server_config(
    ca: &ClusterCa,
    authorities: &[Vec<u8>],
    names: &ServerNames,
    now: WallTime,
) -> Result<ServerConfig, TrustError> {
    let tls = |source| TrustError::Tls { source };
    let key = NodeKey::generate()?;
    let certificate = ca.issue_serving(&key, names, Validity::issued(now, SERVING_LIFETIME))?;
    let authority = CertificateDer::from(ca.certificate_der().to_vec());
    let mut roots = RootCertStore::empty();
    for authority in authorities {
        roots.add(CertificateDer::from(authority.clone())).map_err(tls)?;
    }
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider())
        .allow_unauthenticated()
        .build()
        .map_err(|error| tls(rustls::Error::General(error.to_string())))?;
    let key = PrivatePkcs8KeyDer::from(key.to_pkcs8().into_inner());
    let config = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions().map_err(tls)?;
    config
        .with_client_cert_verifier(verifier)
        .with_single_cert(vec![CertificateDer::from(certificate), authority], key.into())
        .map_err(tls)
}

#[cfg(test)]
mod tests {
    use super::super::{ClientRequest, SigningRequest};
    use super::*;
    use swarm_model::NodeId;
    use swarm_model::model::NodeRole;
    use swarm_model::trust::CertSpec;

    #[test]
    fn a_client_and_a_node_are_told_apart_by_their_certificates() {
        let now = WallTime(1_800_000_000_000);
        let (cluster, validity) = (ClusterId(4), Validity::issued(now, SERVING_LIFETIME));
        let ca = ClusterCa::create(cluster, now).unwrap();
        let key = NodeKey::generate().unwrap();
        let request = ClientRequest::parse(&key.client_request().unwrap()).unwrap();
        let client = ca.issue_client(&request, &ClientSpec { token: AccessId(7), cluster, validity }).unwrap();
        assert_eq!(ClientIdentity::from_der(&client), ClientIdentity::Token(AccessId(7)));
        assert!(PeerIdentity::from_der("it", &client).is_err(), "no node takes it for one");
        for role in [NodeRole::Worker, NodeRole::Manager] {
            let request = SigningRequest::parse(&key.signing_request(NodeId(7)).unwrap()).unwrap();
            let node = ca.issue(&request, &CertSpec { node: NodeId(7), role, cluster, validity }).unwrap();
            assert_eq!(ClientIdentity::from_der(&node), ClientIdentity::Node);
        }
        assert_eq!(ClientIdentity::from_der(ca.certificate_der()), ClientIdentity::Other);
    }
}
