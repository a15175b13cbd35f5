//! TLS towards registries: which servers are trusted, and which client certificate they get.

use super::certs::Certificates;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use x509_parser::parse_x509_certificate;

/// Time for which the host's trust store is cached. It is also read again before a certificate is rejected.
const SYSTEM_AGE_MAX: Duration = Duration::from_secs(60);

type Trusted = Arc<[CertificateDer<'static>]>;

#[expect(deprecated, reason = "the ring provider, as in pki::tls")]
pub(super) fn config(certificates: Certificates, insecure: bool) -> Result<ClientConfig, Error> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let algorithms = provider.signature_verification_algorithms;
    let verifier = Verifier { own: certificates.authorities, insecure, algorithms };
    Ok(ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_client_cert_resolver(Arc::new(Identities(certificates.identities))))
}

/// The same for other servers, with the paths of a CA file and of a client certificate and its key. Blocks.
pub fn client_tls(ca: Option<&str>, identity: Option<&(String, String)>, insecure: bool) -> io::Result<ClientConfig> {
    let mut certificates = Certificates::default();
    let failed = |error: crate::image::ImageError| io::Error::other(error.one_line());
    if let Some(path) = ca {
        certificates.add_authorities(path.as_ref()).map_err(failed)?;
    }
    if let Some((certificate, key)) = identity {
        certificates.add_identity(certificate.as_ref(), key.into()).map_err(failed)?;
    }
    config(certificates, insecure).map_err(io::Error::other)
}

fn system(age_max: Duration) -> Trusted {
    static CACHE: Mutex<Option<(Instant, Trusted)>> = Mutex::new(None);
    let mut cache = CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    cache.take_if(|(loaded, _)| loaded.elapsed() >= age_max);
    cache.get_or_insert_with(|| (Instant::now(), rustls_native_certs::load_native_certs().certs.into())).1.clone()
}

#[derive(Debug)]
struct Verifier {
    own: Vec<CertificateDer<'static>>,
    insecure: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.insecure {
            return Ok(ServerCertVerified::assertion());
        }
        let parsed = ParsedCertificate::try_from(leaf)?;
        let verify = |system: Trusted| {
            let trusted = || self.own.iter().chain(system.iter());
            // webpki rejects every CA certificate as a server's, and `openssl req -x509` creates such ones.
            if trusted().any(|certificate| certificate.as_ref() == leaf.as_ref()) {
                return check_trusted_leaf(leaf, now);
            }
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(trusted().cloned());
            verify_server_cert_signed_by_trust_anchor(&parsed, &roots, intermediates, now, self.algorithms.all)
        };
        verify(system(SYSTEM_AGE_MAX)).or_else(|_| verify(system(Duration::ZERO)))?;
        verify_server_name(&parsed, name).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.insecure {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => verify_tls12_signature(message, leaf, signature, &self.algorithms),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.insecure {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => verify_tls13_signature(message, leaf, signature, &self.algorithms),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let unverifiable = self.insecure.then_some(SignatureScheme::ECDSA_NISTP521_SHA512);
        self.algorithms.supported_schemes().into_iter().chain(unverifiable).collect()
    }
}

/// A certificate that is itself trusted needs no chain, but must be current and meant for a server.
fn check_trusted_leaf(leaf: &[u8], now: UnixTime) -> Result<(), Error> {
    let (_, leaf) = parse_x509_certificate(leaf).map_err(|_| CertificateError::BadEncoding)?;
    let usage = leaf.extended_key_usage().map_err(|_| CertificateError::BadEncoding)?;
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    if now < leaf.validity().not_before.timestamp() {
        Err(CertificateError::NotValidYet.into())
    } else if now > leaf.validity().not_after.timestamp() {
        Err(CertificateError::Expired.into())
    } else if usage.is_some_and(|usage| !usage.value.server_auth && !usage.value.any) {
        Err(CertificateError::InvalidPurpose.into())
    } else {
        Ok(())
    }
}

/// Offers the first client certificate whose issuer the server accepts.
#[derive(Debug)]
struct Identities(Vec<Arc<CertifiedKey>>);

impl ResolvesClientCert for Identities {
    fn resolve(&self, issuers: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let is_accepted = |der: &CertificateDer<'_>| {
            parse_x509_certificate(der).is_ok_and(|(_, parsed)| issuers.contains(&parsed.issuer().as_raw()))
        };
        let mut usable = self.0.iter().filter(|identity| identity.key.choose_scheme(schemes).is_some());
        usable.find(|identity| issuers.is_empty() || identity.cert.iter().any(is_accepted)).cloned()
    }

    fn has_certs(&self) -> bool {
        !self.0.is_empty()
    }
}

/// What the operator can do about a failed handshake with `host`.
pub(super) fn remedy(error: &Error, host: &str) -> String {
    use CertificateError as Bad;
    let directory = format!("{}/{host}", super::CERTS_DIRS[0]);
    let insecure = format!("start the daemon with --insecure-registry {host}");
    match error {
        Error::InvalidCertificate(Bad::NotValidForName | Bad::NotValidForNameContext { .. }) => {
            format!("give it a certificate with this subject alternative name, or {insecure}")
        }
        Error::InvalidCertificate(
            Bad::Expired | Bad::ExpiredContext { .. } | Bad::NotValidYet | Bad::NotValidYetContext { .. },
        ) => format!("check this host's clock, renew the certificate, or {insecure}"),
        Error::InvalidCertificate(Bad::UnknownIssuer | Bad::BadSignature) => {
            format!("put its CA certificate in {directory}/ca.crt, install ca-certificates, or {insecure}")
        }
        Error::InvalidCertificate(Bad::Other(other)) if other.to_string().contains("CaUsedAsEndEntity") => {
            format!("put the server's own certificate in {directory}/ca.crt, or {insecure}")
        }
        Error::InvalidCertificate(_) => format!("replace the server's certificate, or {insecure}"),
        Error::InvalidMessage(_) => format!("if it uses plain HTTP, {insecure}"),
        Error::AlertReceived(_) => {
            format!("if it requires a client certificate, put client.cert and client.key in {directory}")
        }
        _ => "the server must support TLS 1.2 or 1.3".to_owned(),
    }
}
