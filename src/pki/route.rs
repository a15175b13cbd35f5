//! Keys and certificates of HTTP routes: reading those of users and ACME CAs, and the CA for private names.
//!
//! That CA has a key of its own and is in no trust store of the cluster, so nothing it signs is a node or API identity.

use super::ca::base_params;
use super::peer::wall_time;
use super::{TrustError, pem, random_bytes};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use rustls::pki_types::PrivateKeyDer;
use std::net::IpAddr;
use std::time::Duration;
use swarm_model::model::{CertifiedKey, RouteCa};
use swarm_model::trust::Validity;
use swarm_model::{Sensitive, WallTime};
use x509_parser::prelude::{GeneralName, X509Certificate, parse_x509_certificate};

const DAY: Duration = Duration::from_secs(24 * 3600);
const CA_LIFETIME: Duration = DAY.saturating_mul(20 * 365);
const LIFETIME: Duration = DAY.saturating_mul(90);
/// Bytes of a chain in DER. Every node holds every chain.
const CHAIN_BYTES_MAX: usize = 16 * 1024;
/// Characters of an issuer's name, or of the names in an error.
const NAME_MAX: usize = 200;

/// Why a certificate and key cannot serve a host name. No message quotes the key.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum Unusable {
    #[error("no PEM certificate found; convert DER or PKCS#12 with \"openssl x509\" or \"openssl pkcs12\"")]
    NoCertificate,
    #[error("no PEM private key found; add it, or name the secret that holds it as the route's key")]
    NoKey,
    #[error("a PEM block is damaged or cut off; save the file again")]
    Damaged,
    #[error("the private key is encrypted; decrypt it with \"openssl pkey\"")]
    Encrypted,
    #[error("the key type is not supported; use RSA with 2048 to 4096 bits, ECDSA P-256 or P-384, or Ed25519")]
    KeyType,
    #[error("the private key does not match the certificate; use the key that it was requested with")]
    Mismatch,
    #[error("the certificate does not cover {host}; get one with that subject alternative name (it has: {names})")]
    OtherNames { host: String, names: String },
    #[error("the certificate has expired; get a new one, or correct the managers' clocks")]
    Expired,
    #[error("the chain exceeds {CHAIN_BYTES_MAX} bytes; include only the certificate and its intermediates")]
    TooLarge,
    #[error("the certificate cannot be used for TLS ({0}); get a standard server certificate")]
    Rejected(rustls::Error),
}

/// The labels and contents of the PEM blocks whose label ends with `kind`. It accepts what editors and tools make of
/// such files: text around the blocks, any line ends and indentation or none, and `\n` escapes.
fn blocks(file: &[u8], kind: &str) -> Result<Vec<(String, Vec<u8>)>, Unusable> {
    let text = swarm_model::text::decode_lossy(file).replace("\\r", "").replace("\\n", "");
    let labelled = text.split("-----BEGIN ").skip(1).map(|block| block.split_once("-----").unwrap_or((block, "")));
    let decode = |(label, rest): (&str, &str)| {
        let (body, _) = rest.split_once("-----END ").ok_or(Unusable::Damaged)?;
        if label.starts_with("ENCRYPTED") || body.contains("Proc-Type:") {
            return Err(Unusable::Encrypted);
        }
        let der = STANDARD.decode(body.split_whitespace().collect::<String>()).map_err(|_| Unusable::Damaged)?;
        Ok((label.to_owned(), der))
    };
    labelled.filter(|(label, _)| label.ends_with(kind)).map(decode).collect()
}

/// The certificates (DER) in a PEM file.
pub fn certificates(file: &[u8]) -> Result<Vec<Vec<u8>>, Unusable> {
    Ok(blocks(file, "CERTIFICATE")?.into_iter().map(|(_, der)| der).collect())
}

/// Validates a chain and its key for `host`, and rewrites them as plain PEM with the chain in order.
pub fn certify(chain: &[u8], key: &[u8], host: &str, now: WallTime) -> Result<CertifiedKey, Unusable> {
    let ders = certificates(chain)?;
    if ders.is_empty() {
        return Err(Unusable::NoCertificate);
    }
    if ders.iter().map(Vec::len).sum::<usize>() > CHAIN_BYTES_MAX {
        return Err(Unusable::TooLarge);
    }
    let (_, key) = blocks(key, "PRIVATE KEY")?.into_iter().next().ok_or(Unusable::NoKey)?;
    // The format is told from the content, since labels are sometimes edited by hand.
    let typed = PrivateKeyDer::try_from(key.as_slice()).map_err(|_| Unusable::KeyType)?;
    let signer = rustls::crypto::ring::sign::any_supported_type(&typed).map_err(|_| Unusable::KeyType)?;
    let public = signer.public_key().ok_or(Unusable::KeyType)?.to_vec();

    let mut rest = Vec::new();
    for der in &ders {
        rest.push((der, parse_x509_certificate(der).map_err(|_| Unusable::Damaged)?.1));
    }
    let leaf = rest.iter().position(|(_, parsed)| parsed.public_key().raw == public).ok_or(Unusable::Mismatch)?;
    let (leaf_der, leaf) = rest.remove(leaf);
    let names = names(&leaf);
    let parent = host.split_once('.').map(|(_, parent)| format!("*.{parent}"));
    if !names.iter().any(|name| name == host || Some(name) == parent.as_ref()) {
        let names = if names.is_empty() { "none".to_owned() } else { shortened(&names.join(", ")) };
        return Err(Unusable::OtherNames { host: host.to_owned(), names });
    }
    let [not_before, not_after] =
        [leaf.validity().not_before, leaf.validity().not_after].map(|at| wall_time(at.timestamp()));
    if not_after <= now {
        return Err(Unusable::Expired);
    }
    rustls::sign::CertifiedKey::new(vec![leaf_der.clone().into()], signer).keys_match().map_err(Unusable::Rejected)?;

    let (mut chain, mut issuer) = (pem("CERTIFICATE", leaf_der), leaf.issuer().as_raw().to_vec());
    rest.retain(|(der, _)| *der != leaf_der);
    while !rest.is_empty() {
        let next = rest.iter().position(|(_, parsed)| parsed.subject().as_raw() == issuer);
        let (der, parsed) = rest.remove(next.unwrap_or(0));
        rest.retain(|(other, _)| *other != der);
        chain += &pem("CERTIFICATE", der);
        issuer = parsed.issuer().as_raw().to_vec();
    }
    let label = match typed {
        PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
        PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
        _ => "PRIVATE KEY",
    };
    let common_name = leaf.issuer().iter_common_name().find_map(|name| name.as_str().ok());
    let issuer = shortened(&common_name.map_or_else(|| leaf.issuer().to_string(), str::to_owned));
    Ok(CertifiedKey { chain, key: Sensitive::new(pem(label, &key)), issuer, not_before, not_after })
}

/// The subject alternative names, in lower case. Clients ignore the common name.
fn names(certificate: &X509Certificate<'_>) -> Vec<String> {
    let Ok(Some(extension)) = certificate.subject_alternative_name() else { return Vec::new() };
    let text = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        GeneralName::IPAddress(bytes) => <[u8; 4]>::try_from(*bytes).ok().map(|v4| IpAddr::from(v4).to_string()),
        _ => None,
    };
    extension.value.general_names.iter().filter_map(text).collect()
}

fn shortened(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(NAME_MAX).collect()
}

fn failed(source: rcgen::Error) -> TrustError {
    TrustError::Make { what: "a route's certificate", source }
}

/// A new ECDSA P-256 key, PEM.
pub fn generate_key() -> Result<Sensitive<String>, TrustError> {
    Ok(Sensitive::new(KeyPair::generate().map_err(failed)?.serialize_pem()))
}

/// A PKCS#10 request (DER) for `host`.
pub fn signing_request(key: &Sensitive<String>, host: &str) -> Result<Vec<u8>, TrustError> {
    let mut params = CertificateParams::new([host.to_owned()]).map_err(failed)?;
    params.distinguished_name = DistinguishedName::new();
    let request = params.serialize_request(&KeyPair::from_pem(key.expose()).map_err(failed)?).map_err(failed)?;
    Ok(request.der().to_vec())
}

fn named(common_name: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, common_name);
    name
}

/// A new CA for private names.
pub fn create_ca(now: WallTime) -> Result<RouteCa, TrustError> {
    let pair = KeyPair::generate().map_err(failed)?;
    let mut params = base_params(Validity::issued(now, CA_LIFETIME))?;
    // Clients look roots up by name, and may trust several clusters.
    params.distinguished_name = named(&format!("swarm route CA {:08x}", u32::from_be_bytes(random_bytes()?)));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let certificate = params.self_signed(&pair).map_err(failed)?.pem();
    Ok(RouteCa { certificate, key: Sensitive::new(pair.serialize_pem()) })
}

/// A server certificate for `host` with a new key.
pub fn sign(ca: &RouteCa, host: &str, now: WallTime) -> Result<CertifiedKey, TrustError> {
    let issuer = Issuer::from_ca_cert_pem(&ca.certificate, KeyPair::from_pem(ca.key.expose()).map_err(failed)?);
    let pair = KeyPair::generate().map_err(failed)?;
    let mut params = base_params(Validity::issued(now, LIFETIME))?;
    params.subject_alt_names = CertificateParams::new([host.to_owned()]).map_err(failed)?.subject_alt_names;
    // A host name may be longer than a common name.
    params.distinguished_name = named("swarm route");
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.use_authority_key_identifier_extension = true;
    let chain = params.signed_by(&pair, &issuer.map_err(failed)?).map_err(failed)?.pem();
    certify(chain.as_bytes(), pair.serialize_pem().as_bytes(), host, now)
        .map_err(|error| TrustError::BadCertificate { what: "a route's certificate", detail: error.to_string() })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: WallTime = WallTime(1_800_000_000_000);

    #[test]
    fn pem_is_read_as_people_save_it() {
        let ca = create_ca(NOW).unwrap();
        let own = sign(&ca, "*.shop.example", NOW).unwrap();
        let (leaf, root, key) = (&own.chain, &ca.certificate, own.key.expose());
        let plain = format!("{leaf}{root}{key}");
        let parameters = "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n";
        let files = [
            format!("\u{feff}{}", plain.replace('\n', "\r\n")).into_bytes(),
            format!("Bag Attributes\n  name: x\n{parameters}{key}subject=CN\n{root}{leaf}{root}{leaf}").into_bytes(),
            plain.replace('\n', "").into_bytes(),
            plain.replace('\n', "\n    ").into_bytes(),
            plain.replace('\n', "\\n").into_bytes(),
            format!("\u{feff}{plain}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        ];
        for file in files {
            let read = certify(&file, &file, "www.shop.example", NOW).unwrap();
            assert_eq!((read.chain, &read.key), (format!("{leaf}{root}"), &own.key));
            assert!(read.issuer.starts_with("swarm route CA "), "{}", read.issuer);
        }
    }

    #[test]
    fn what_cannot_serve_the_host_is_rejected() {
        let ca = create_ca(NOW).unwrap();
        let own = sign(&ca, "*.shop.example", NOW).unwrap();
        let (chain, key) = (own.chain.as_str(), own.key.expose().as_str());
        let error = |chain: &str, key: &str, host, now| certify(chain.as_bytes(), key.as_bytes(), host, now).err();
        let host = "a.shop.example";
        assert_eq!(error(key, chain, host, NOW), Some(Unusable::NoCertificate));
        assert_eq!(error(chain, chain, host, NOW), Some(Unusable::NoKey));
        assert_eq!(error(&chain[..200], key, host, NOW), Some(Unusable::Damaged));
        assert_eq!(error(&chain.repeat(100), key, host, NOW), Some(Unusable::TooLarge));
        assert_eq!(error(chain, &key.replace("PRIVATE", "ENCRYPTED PRIVATE"), host, NOW), Some(Unusable::Encrypted));
        assert_eq!(error(chain, &pem("PRIVATE KEY", b"junk"), host, NOW), Some(Unusable::KeyType));
        assert_eq!(error(chain, ca.key.expose(), host, NOW), Some(Unusable::Mismatch));
        assert_eq!(error(chain, key, host, own.not_after), Some(Unusable::Expired));
        for other in ["shop.example", "a.b.shop.example", "*.example"] {
            assert!(matches!(error(chain, key, other, NOW), Some(Unusable::OtherNames { .. })), "{other}");
        }
        assert!(!format!("{own:?} {ca:?}").contains("PRIVATE"));
    }
}
