//! `certs.d/HOST[:PORT]/`: CA certificates (`*.crt`) and client certificates (`*.cert` with `*.key`) of one registry.

use super::settings::{DOCKER_HUB_HOST, Endpoint};
use crate::image::error::{ImageError, Result};
use crate::image::reference::DEFAULT_REGISTRY;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use sha2::{Digest as _, Sha256};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use x509_parser::parse_x509_certificate;

/// A bundle of all public CAs has about 200 KiB.
const FILE_BYTES_MAX: u64 = 4 << 20;

#[derive(Default)]
pub(super) struct Certificates {
    pub authorities: Vec<CertificateDer<'static>>,
    pub identities: Vec<Arc<CertifiedKey>>,
    content: Sha256,
}

impl Certificates {
    /// Changes whenever a file does.
    pub(super) fn fingerprint(&self) -> [u8; 32] {
        self.content.clone().finalize().into()
    }

    /// Adds the endpoint's files below `root`, if there are any.
    pub(super) fn add_registry(&mut self, root: &Path, endpoint: &Endpoint) -> Result<()> {
        let alias = (endpoint.host == DOCKER_HUB_HOST).then_some(DEFAULT_REGISTRY);
        for name in [endpoint.host.as_str()].into_iter().chain(alias).filter(|name| !name.starts_with('.')) {
            for path in list(&root.join(name))? {
                match path.extension().and_then(|extension| extension.to_str()) {
                    Some("crt") if !endpoint.insecure => self.add_authorities(&path)?,
                    Some("cert") => self.add_identity(&path, path.with_extension("key"))?,
                    Some("key") if !path.with_extension("cert").exists() => {
                        let certificate = path.with_extension("cert");
                        return Err(bad(&path, format!("add its client certificate as {}", certificate.display())));
                    }
                    Some(_) | None => {}
                }
            }
        }
        Ok(())
    }

    pub(super) fn add_authorities(&mut self, path: &Path) -> Result<()> {
        let found = self.chain(path)?;
        self.authorities.extend(found);
        Ok(())
    }

    pub(super) fn add_identity(&mut self, path: &Path, key_path: PathBuf) -> Result<()> {
        if !key_path.exists() {
            let key = key_path.display();
            return Err(bad(path, format!("add its key as {key}, or rename it to *.crt if it is a CA certificate")));
        }
        let (chain, text) = (self.chain(path)?, pem(&self.read(&key_path)?));
        if text.contains(" ENCRYPTED") || text.contains(",ENCRYPTED") {
            return Err(bad(&key_path, "the key is encrypted: remove its passphrase with `openssl pkey`"));
        }
        // The parser's error could quote the key.
        let key = PrivateKeyDer::from_pem_slice(text.as_bytes()).ok();
        let key = key.ok_or_else(|| bad(&key_path, "it contains no private key in PEM format"))?;
        let key = rustls::crypto::ring::sign::any_supported_type(&key)
            .map_err(|_| bad(&key_path, "use an RSA (2048 to 4096 bits), P-256, P-384 or Ed25519 key"))?;
        // Not `CertifiedKey::keys_match`: it rejects the version 1 certificates that `openssl x509 -req` creates.
        let leaf = chain.first().and_then(|leaf| parse_x509_certificate(leaf).ok());
        if leaf.zip(key.public_key()).is_some_and(|((_, leaf), public)| leaf.public_key().raw != public.as_ref()) {
            return Err(bad(&key_path, format!("it is not the key of the first certificate in {}", path.display())));
        }
        self.identities.push(Arc::new(CertifiedKey::new(chain, key)));
        Ok(())
    }

    /// The certificates in a PEM file, or the one in a DER file.
    fn chain(&mut self, path: &Path) -> Result<Vec<CertificateDer<'static>>> {
        let bytes = self.read(path)?;
        if parse_x509_certificate(&bytes).is_ok() {
            return Ok(vec![bytes.into()]);
        }
        let text = pem(&bytes);
        let mut chain = Vec::new();
        for (index, found) in CertificateDer::pem_slice_iter(text.as_bytes()).enumerate() {
            let found = found.ok().filter(|der| parse_x509_certificate(der).is_ok());
            let damaged = || bad(path, format!("certificate {} is damaged: copy the file again", index + 1));
            chain.push(found.ok_or_else(damaged)?);
        }
        if chain.is_empty() {
            return Err(bad(path, "it contains no certificate in PEM or DER format: replace or remove it"));
        }
        Ok(chain)
    }

    fn read(&mut self, path: &Path) -> Result<Vec<u8>> {
        let failed = |error| ImageError::io("cannot read", path, error);
        let metadata = std::fs::metadata(path).map_err(failed)?;
        if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
            return Err(bad(path, "it must be a regular file of at most 4 MiB"));
        }
        let bytes = std::fs::read(path).map_err(failed)?;
        self.content.update(path.as_os_str().as_encoded_bytes());
        self.content.update(Sha256::digest(&bytes));
        Ok(bytes)
    }
}

fn list(directory: &Path) -> Result<Vec<PathBuf>> {
    let paths = std::fs::read_dir(directory)
        .and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect::<std::io::Result<Vec<_>>>());
    match paths {
        Ok(mut paths) => {
            paths.sort();
            Ok(paths)
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(ImageError::io("cannot list", directory, error)),
    }
}

/// The parser needs each marker at the start of a line, and no white space around lines.
fn pem(bytes: &[u8]) -> String {
    let text = swarm_model::text::decode_lossy(bytes);
    text.replace("-----BEGIN", "\n-----BEGIN").lines().flat_map(|line| [line.trim(), "\n"]).collect()
}

fn bad(path: &Path, reason: impl Into<String>) -> ImageError {
    ImageError::BadCertificate { path: path.to_owned(), reason: reason.into() }
}
