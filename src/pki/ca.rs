//! The cluster's certificate authority: one self-signed ECDSA P-256 certificate.

use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType, SerialNumber,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use swarm_model::model::NodeRole;
use swarm_model::trust::{CLIENT_UNIT, CaDigest, CertSpec, Validity, organizational_unit};
use swarm_model::{ClusterId, NodeId, Sensitive, WallTime};
use time::OffsetDateTime;

use super::client::{ClientSpec, ServerNames};
use super::key::p256_pair;
use super::peer::wall_time;
use super::tls::SERVER_NAME;
use super::{ClientRequest, NodeIdentity, NodeKey, SigningRequest, TrustError, random_bytes};

/// Common name of the CA's subject.
const CA_COMMON_NAME: &str = "swarm-ca";
/// Life of the CA certificate: 20 years, longer than any cluster keeps its first CA.
const CA_LIFETIME: Duration = Duration::from_secs(20 * 365 * 24 * 3600);
/// Bytes of a certificate's serial number; the first bit is cleared so that it stays positive
/// (RFC 5280 section 4.1.2.2 allows 20).
const SERIAL_BYTES: usize = 16;

/// The CA with its private key. Lives on managers only.
pub struct ClusterCa {
    issuer: Issuer<'static, KeyPair>,
    certificate_der: Vec<u8>,
}

impl std::fmt::Debug for ClusterCa {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ClusterCa({})", self.digest())
    }
}

impl ClusterCa {
    /// A new CA for a new cluster.
    pub fn create(cluster: ClusterId, now: WallTime) -> Result<Self, TrustError> {
        let make = |source| TrustError::Make { what: "the CA certificate", source };
        let pair = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(make)?;
        let mut params = base_params(Validity::issued(now, CA_LIFETIME))?;
        params.distinguished_name = subject(CA_COMMON_NAME, None, cluster);
        // No intermediates: the CA signs nodes and nothing else.
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate_der = params.self_signed(&pair).map_err(make)?.der().to_vec();
        Ok(Self { issuer: Issuer::new(params, pair), certificate_der })
    }

    /// The CA of an existing cluster, from its certificate and its PKCS#8 key.
    pub fn load(certificate_der: &[u8], key_pkcs8: &Sensitive<Vec<u8>>) -> Result<Self, TrustError> {
        let pair = p256_pair("the CA's key", key_pkcs8.expose())?;
        let bad = |detail: String| TrustError::BadCertificate { what: "the CA certificate", detail };
        let (_, parsed) = x509_parser::parse_x509_certificate(certificate_der)
            .map_err(|error| bad(format!("cannot parse it ({error})")))?;
        if parsed.public_key().subject_public_key.data.as_ref() != pair.public_key_raw() {
            return Err(bad("it does not match the CA's key".to_owned()));
        }
        let issuer = Issuer::from_ca_cert_der(&CertificateDer::from(certificate_der), pair)
            .map_err(|error| bad(error.to_string()))?;
        Ok(Self { issuer, certificate_der: certificate_der.to_vec() })
    }

    /// An operator's own: its certificate and its key, PEM.
    pub fn from_pem(certificate: &str, key: &Sensitive<String>, now: WallTime) -> Result<Self, TrustError> {
        let bad = |detail: &str| TrustError::BadAuthority { detail: detail.to_owned() };
        let der =
            CertificateDer::from_pem_slice(certificate.as_bytes()).map_err(|_| bad("the certificate is not PEM"))?;
        let key = PrivatePkcs8KeyDer::from_pem_slice(key.expose().as_bytes()).map_err(|_| {
            bad("the key is not unencrypted PKCS#8 in PEM format (convert it with: openssl pkcs8 -topk8 -nocrypt)")
        })?;
        let ca = Self::load(&der, &Sensitive::new(key.secret_pkcs8_der().to_vec()))?;
        let (_, parsed) = x509_parser::parse_x509_certificate(&der).map_err(|_| bad("cannot parse the certificate"))?;
        if !parsed.is_ca() {
            return Err(bad("the certificate is not a CA certificate (it needs basicConstraints CA:TRUE)"));
        }
        let valid = parsed.validity();
        if wall_time(valid.not_before.timestamp()) > now || wall_time(valid.not_after.timestamp()) <= now {
            return Err(bad("the certificate has expired or is not valid yet"));
        }
        Ok(ca)
    }

    /// Fails when a node could not use what this CA issues. An operator's certificate may have a subject that is not
    /// repeated whole in those it signs, or may forbid the names of nodes.
    pub fn try_out(&self, cluster: ClusterId, lifetime: Duration, now: WallTime) -> Result<(), TrustError> {
        let key = NodeKey::generate()?;
        let request = SigningRequest::parse(&key.signing_request(NodeId(1))?)?;
        let validity = Validity::issued(now, lifetime);
        let spec = CertSpec { node: request.node(), role: NodeRole::Manager, cluster, validity };
        let certificate = self.issue(&request, &spec)?;
        let usable = NodeIdentity::from_issued(&key, certificate, self.certificate_der.clone(), None);
        usable.map(drop).map_err(|_| TrustError::BadAuthority {
            detail:
                "nodes would reject the certificates it issues (its subject must have each attribute once, such as \
                 a single DC, and it must have no name constraints)"
                    .to_owned(),
        })
    }

    /// The CA certificate, DER.
    #[must_use]
    pub fn certificate_der(&self) -> &[u8] {
        &self.certificate_der
    }

    /// The private key, PKCS#8 DER: to be sealed before it is stored.
    #[must_use]
    pub fn key_pkcs8(&self) -> Sensitive<Vec<u8>> {
        Sensitive::new(self.issuer.key().serialize_der())
    }

    /// What join tokens carry.
    #[must_use]
    pub fn digest(&self) -> CaDigest {
        CaDigest::of(&self.certificate_der)
    }

    /// Issues a certificate (DER) that says what `spec` says, for the key of `request`.
    pub fn issue(&self, request: &SigningRequest, spec: &CertSpec) -> Result<Vec<u8>, TrustError> {
        let make = |source| TrustError::Make { what: "a node certificate", source };
        let node = spec.node.to_string();
        let mut params = base_params(spec.validity)?;
        for name in [SERVER_NAME, &node] {
            params.subject_alt_names.push(SanType::DnsName(name.try_into().map_err(make)?));
        }
        params.distinguished_name = subject(&node, Some(organizational_unit(spec.role)), spec.cluster);
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        self.sign(&params, request.public_key())
    }

    /// Issues a certificate (DER) for a client of the Engine API.
    pub fn issue_client(&self, request: &ClientRequest, spec: &ClientSpec) -> Result<Vec<u8>, TrustError> {
        let mut params = base_params(spec.validity)?;
        params.distinguished_name = subject(&spec.token.to_string(), Some(CLIENT_UNIT), spec.cluster);
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        self.sign(&params, request.public_key())
    }

    /// Issues a certificate (DER) for serving the Engine API under `names`.
    pub(super) fn issue_serving(
        &self,
        key: &NodeKey,
        names: &ServerNames,
        validity: Validity,
    ) -> Result<Vec<u8>, TrustError> {
        let make = |source| TrustError::Make { what: "the API server certificate", source };
        let mut params = base_params(validity)?;
        for name in &names.names {
            params.subject_alt_names.push(SanType::DnsName(name.as_str().try_into().map_err(make)?));
        }
        params.subject_alt_names.extend(names.addresses.iter().map(|address| SanType::IpAddress(*address)));
        let mut name = DistinguishedName::new();
        name.push(DnType::CommonName, "swarm-api");
        params.distinguished_name = name;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        self.sign(&params, key.public_key())
    }

    fn sign(&self, params: &CertificateParams, key: &impl PublicKeyData) -> Result<Vec<u8>, TrustError> {
        let certificate = params
            .signed_by(key, &self.issuer)
            .map_err(|source| TrustError::Make { what: "a node certificate", source })?;
        Ok(certificate.der().to_vec())
    }
}

/// Parameters with a random serial number and the given validity in whole seconds.
pub(super) fn base_params(validity: Validity) -> Result<CertificateParams, TrustError> {
    let mut serial: [u8; SERIAL_BYTES] = random_bytes()?;
    serial[0] &= 0x7f;
    let mut params = CertificateParams::default();
    params.serial_number = Some(SerialNumber::from_slice(&serial));
    params.not_before = date(validity.not_before);
    params.not_after = date(validity.not_after);
    Ok(params)
}

/// The calendar date of a wall time; dates beyond the calendar become its last representable one.
fn date(at: WallTime) -> OffsetDateTime {
    OffsetDateTime::from_unix_timestamp(at.0.div_euclid(1000)).unwrap_or_else(|_| rcgen::date_time_ymd(9999, 12, 31))
}

fn subject(common_name: &str, unit: Option<&str>, cluster: ClusterId) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::OrganizationName, cluster.to_string());
    if let Some(unit) = unit {
        name.push(DnType::OrganizationalUnitName, unit);
    }
    name.push(DnType::CommonName, common_name);
    name
}

#[cfg(test)]
mod tests {
    use super::super::PeerIdentity;
    use super::*;

    fn issue(ca: &ClusterCa, role: NodeRole) -> PeerIdentity {
        let request = NodeKey::generate().unwrap().signing_request(NodeId(3)).unwrap();
        let request = SigningRequest::parse(&request).unwrap();
        let spec = CertSpec {
            node: request.node(),
            role,
            cluster: ClusterId(4),
            validity: Validity { not_before: WallTime(1_000_000), not_after: WallTime(9_000_000) },
        };
        let der = ca.issue(&request, &spec).unwrap();
        PeerIdentity::from_der("a certificate", &der).unwrap()
    }

    #[test]
    fn a_certificate_says_node_role_cluster_and_validity() {
        let ca = ClusterCa::create(ClusterId(4), WallTime(1_800_000_000_000)).unwrap();
        for role in [NodeRole::Worker, NodeRole::Manager] {
            let identity = issue(&ca, role);
            assert_eq!(identity.node, NodeId(3));
            assert_eq!(identity.role, role);
            assert_eq!(identity.cluster, ClusterId(4));
            assert_eq!(identity.validity.not_after, WallTime(9_000_000));
        }
    }

    #[test]
    fn a_reloaded_ca_is_the_same_ca() {
        let ca = ClusterCa::create(ClusterId(4), WallTime(1_800_000_000_000)).unwrap();
        let again = ClusterCa::load(ca.certificate_der(), &ca.key_pkcs8()).unwrap();
        assert_eq!(ca.digest(), again.digest());
        issue(&again, NodeRole::Worker);
    }

    #[test]
    fn a_ca_does_not_load_with_the_key_of_another() {
        let one = ClusterCa::create(ClusterId(4), WallTime(0)).unwrap();
        let two = ClusterCa::create(ClusterId(4), WallTime(0)).unwrap();
        assert!(matches!(
            ClusterCa::load(one.certificate_der(), &two.key_pkcs8()),
            Err(TrustError::BadCertificate { .. })
        ));
    }

    #[test]
    fn an_authority_whose_subject_has_two_domain_components_is_refused() {
        // Of the same length, so that one can be written over the other: rcgen makes no name with the same twice.
        let domain_component: &[u64] = &[0, 9, 2342, 19_200_300, 100, 1, 25];
        let user_id: &[u64] = &[0, 9, 2342, 19_200_300, 100, 1, 1];
        let (now, lifetime) = (WallTime(1_800_000_000_000), Duration::from_secs(3600));
        let pair = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
        let mut params = base_params(Validity::issued(now, CA_LIFETIME)).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::from_oid(domain_component), "corp");
        params.distinguished_name.push(DnType::from_oid(user_id), "example");
        let mut der = params.self_signed(&pair).unwrap().der().to_vec();
        let key = Sensitive::new(pair.serialize_der());
        ClusterCa::load(&der, &key).unwrap().try_out(ClusterId(4), lifetime, now).unwrap();

        let encoded = [0x09, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 0x64, 0x01, 0x01];
        let found: Vec<usize> = (0..der.len()).filter(|at| der[*at..].starts_with(&encoded)).collect();
        assert_eq!(found.len(), 2, "as issuer and as subject");
        found.iter().for_each(|at| der[at + encoded.len() - 1] = 25);
        let refused = ClusterCa::load(&der, &key).unwrap().try_out(ClusterId(4), lifetime, now);
        assert!(matches!(refused, Err(TrustError::BadAuthority { .. })), "{refused:?}");
    }
}
