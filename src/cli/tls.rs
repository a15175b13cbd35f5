//! TLS of the API over TCP: the settings of both sides, from files as docker's are (`ca.pem`, `cert.pem`, `key.pem`).

use pki::tls::provider;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio_rustls::rustls;
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use tokio_rustls::rustls::pki_types::pem::{self, PemObject};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, ServerConfig, SignatureScheme};

/// What the API speaks inside of TLS: clients that know HTTP/2 must not choose it.
pub const ALPN: &[u8] = b"http/1.1";

/// Why there are no settings.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("cannot read {}: {source}", path.display())]
    Read { path: PathBuf, source: std::io::Error },
    #[error("{} contains no {what} in PEM format: {source}", path.display())]
    Content { path: PathBuf, what: &'static str, source: pem::Error },
    #[error("{} contains no {what} in PEM format", path.display())]
    Empty { path: PathBuf, what: &'static str },
    /// The files can be read and are not of a piece, or of a kind that is not served.
    #[error("{} cannot be used: {reason}", path.display())]
    Unusable { path: PathBuf, reason: String },
}

/// A certificate and its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pair {
    pub certificate: PathBuf,
    pub key: PathBuf,
}

fn unusable(path: &Path, reason: &dyn fmt::Display) -> TlsError {
    TlsError::Unusable { path: path.to_owned(), reason: reason.to_string() }
}

fn failed(path: &Path, what: &'static str, error: pem::Error) -> TlsError {
    let path = path.to_owned();
    match error {
        pem::Error::Io(source) => TlsError::Read { path, source },
        source => TlsError::Content { path, what, source },
    }
}

/// The certificates in a PEM file; at least one.
pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let what = "certificate";
    let found = CertificateDer::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    match found.map_err(|error| failed(path, what, error))? {
        none if none.is_empty() => Err(TlsError::Empty { path: path.to_owned(), what }),
        found => Ok(found),
    }
}

fn roots(path: &Path) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(path)? {
        roots.add(certificate).map_err(|error| unusable(path, &error))?;
    }
    Ok(roots)
}

fn key(path: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    PrivateKeyDer::from_pem_file(path).map_err(|error| failed(path, "private key", error))
}

/// Settings for serving with the operator's files, to whoever has a certificate of the authority `ca`.
pub fn server(ca: &Path, own: &Pair) -> Result<ServerConfig, TlsError> {
    // Who shows none has to show an access token.
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots(ca)?), provider());
    let verifier = verifier.allow_unauthenticated().build();
    let verifier = verifier.map_err(|error| unusable(ca, &error))?;
    let builder = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| unusable(&own.certificate, &error))?.with_client_cert_verifier(verifier);
    let settings = builder.with_single_cert(certificates(&own.certificate)?, key(&own.key)?);
    let mut settings = settings.map_err(|error| unusable(&own.certificate, &error))?;
    settings.alpn_protocols = vec![ALPN.to_vec()];
    Ok(settings)
}

/// A client's settings. Never prints what is in them.
#[derive(Clone)]
pub struct ClientTls(pub Arc<ClientConfig>);

impl fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClientTls")
    }
}

/// Settings for asking: without `ca` any daemon is believed (`--tls` alone, as docker has it).
pub fn client(ca: Option<&Path>, own: Option<&Pair>) -> Result<ClientTls, TlsError> {
    let at = |path: Option<&Path>| path.map(Path::to_owned).unwrap_or_default();
    let builder = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| unusable(&at(ca), &error))?;
    let builder = match ca {
        Some(ca) => builder.with_root_certificates(roots(ca)?),
        None => builder.dangerous().with_custom_certificate_verifier(Arc::new(AnyServer::default())),
    };
    let mut settings = match own {
        Some(pair) => builder
            .with_client_auth_cert(certificates(&pair.certificate)?, key(&pair.key)?)
            .map_err(|error| unusable(&pair.certificate, &error))?,
        None => builder.with_no_client_auth(),
    };
    settings.alpn_protocols = vec![ALPN.to_vec()];
    Ok(ClientTls(Arc::new(settings)))
}

/// Believes any certificate, as the user asked; that its key is there is still checked.
#[derive(Debug)]
struct AnyServer(WebPkiSupportedAlgorithms);

impl Default for AnyServer {
    fn default() -> Self {
        Self(provider().signature_verification_algorithms)
    }
}

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
