//! Certificates, their choice by SNI, HTTP-01 challenges, and the passwords that arrive with them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::{fmt, io};

use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio::sync::watch;

use crate::options::passwords::Users;
use crate::protocol::{Certificate, Passwords};
use crate::table::Hosts;

#[derive(Default)]
pub(crate) struct Certificates {
    by_name: Hosts<Arc<CertifiedKey>>,
    pub challenges: BTreeMap<String, String>,
    /// The host names that have a challenge.
    pub validating: Vec<String>,
    pub passwords: BTreeMap<String, Arc<Users>>,
    /// The daemon has sent them.
    is_known: bool,
}

impl Certificates {
    /// Also returns an error for each certificate that is not usable. Its names keep their `previous` certificates.
    pub fn new(list: Vec<Certificate>, challenges: BTreeMap<String, String>, previous: &Self) -> (Self, Vec<String>) {
        let (mut by_name, mut errors) = (Hosts::default(), Vec::new());
        for certificate in list {
            let key = parse(&certificate).inspect_err(|reason| {
                errors.push(format!("cannot use the certificate for {}: {reason}", certificate.names.join(", ")));
            });
            for name in &certificate.names {
                if let Some(key) = key.as_ref().ok().or_else(|| by_name.get(name).or(previous.by_name.get(name))) {
                    by_name.insert(name, key.clone());
                }
            }
        }
        (Self { by_name, challenges, is_known: true, ..Self::default() }, errors)
    }

    /// Those that are as in `previous` remember which credentials were correct.
    pub fn set_passwords(&mut self, passwords: BTreeMap<String, Passwords>, previous: &Self) {
        for (secret, passwords) in passwords {
            let same = previous.passwords.get(&secret).filter(|users| users.hashes == passwords.0).cloned();
            self.passwords.insert(secret, same.unwrap_or_else(|| Arc::new(Users::new(passwords))));
        }
    }

    /// Whether the cluster is known to have no certificate for the host.
    pub fn lacks(&self, host: &str) -> bool {
        self.is_known && self.by_name.find(host).is_none()
    }

    /// Whether a client may send requests for both names over one connection (RFC 9113, section 9.1.1).
    pub fn is_shared(&self, one: &str, other: &str) -> bool {
        self.by_name.find(one).zip(self.by_name.find(other)).is_some_and(|(one, other)| one.cert == other.cert)
    }
}

#[expect(deprecated, reason = "the ring provider, as in pki::tls")]
fn parse(certificate: &Certificate) -> Result<Arc<CertifiedKey>, String> {
    // PEM errors quote their input, so they are not passed on.
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(certificate.chain.as_bytes()).collect();
    let chain = chain.ok().filter(|chain| !chain.is_empty()).ok_or("the chain is not in PEM format")?;
    let key = PrivateKeyDer::from_pem_slice(certificate.key.as_bytes()).map_err(|_| "the key is not in PEM format")?;
    CertifiedKey::from_der(chain, key, &ring::default_provider()).map(Arc::new).map_err(|error| error.to_string())
}

pub(crate) fn normal_name(name: &str) -> String {
    name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase()
}

struct Resolver {
    certificates: watch::Receiver<Certificates>,
    /// For clients that connect to an IP address. A real certificate would reveal its names to every port scan.
    placeholder: Arc<CertifiedKey>,
}

impl fmt::Debug for Resolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Resolver").finish_non_exhaustive()
    }
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let Some(name) = hello.server_name().map(normal_name) else { return Some(self.placeholder.clone()) };
        let certificates = self.certificates.borrow();
        // The CA follows a CDN's redirect to HTTPS, and accepts any certificate there.
        let for_challenge = || certificates.validating.contains(&name).then_some(&self.placeholder);
        certificates.by_name.find(&name).or_else(for_challenge).cloned()
    }
}

fn placeholder() -> Result<Certificate, rcgen::Error> {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let certificate = rcgen::CertificateParams::new(["swarm.invalid".to_owned()])?.self_signed(&key)?;
    Ok(Certificate { names: Vec::new(), chain: certificate.pem(), key: key.serialize_pem() })
}

#[expect(deprecated, reason = "the ring provider, as in pki::tls")]
pub(crate) fn config(certificates: watch::Receiver<Certificates>) -> io::Result<Arc<rustls::ServerConfig>> {
    let placeholder = parse(&placeholder().map_err(io::Error::other)?).map_err(io::Error::other)?;
    let resolver = Resolver { certificates, placeholder };
    // Without P-384: one such handshake takes milliseconds, during which the thread serves no other client.
    let kx_groups = vec![ring::kx_group::X25519, ring::kx_group::SECP256R1];
    let provider = rustls::crypto::CryptoProvider { kx_groups, ..ring::default_provider() };
    let mut config = rustls::ServerConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(resolver));
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec(), b"http/1.0".to_vec()];
    config.ticketer = ring::Ticketer::new().map_err(io::Error::other)?;
    Ok(Arc::new(config))
}
