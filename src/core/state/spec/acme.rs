//! The cluster's ACME settings.

use super::{Refusal, invalid};
use crate::model::AcmeSettings;

/// Bytes of each setting but the CA bundle.
const TEXT_MAX: usize = 1024;
const CA_BYTES_MAX: usize = 64 * 1024;

pub(super) fn settings(acme: &AcmeSettings) -> Result<(), Refusal> {
    let key = acme.eab_key.expose();
    let texts =
        [("Directory", &acme.directory), ("Email", &acme.email), ("EABKeyID", &acme.eab_key_id), ("EABKey", key)];
    for (name, text) in texts {
        if text.len() > TEXT_MAX || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
            return invalid(format!("Swarm.ACME.{name}: must be at most {TEXT_MAX} ASCII characters without spaces"));
        }
    }
    if !is_https_url(acme.directory()) {
        return invalid(
            "Swarm.ACME.Directory: must be an https URL without credentials, such as https://ca.example/directory",
        );
    }
    let is_address = |(user, domain): (&str, &str)| !user.is_empty() && domain.contains('.') && !domain.contains('@');
    let is_email = acme.email.split_once('@').is_some_and(is_address) && !acme.email.contains([',', ':', '?', '<']);
    if !acme.email.is_empty() && !is_email {
        return invalid(format!("Swarm.ACME.Email: {:?} is not a single address such as ops@shop.example", acme.email));
    }
    if acme.ca.contains("PRIVATE KEY-----") {
        return invalid("Swarm.ACME.CA: contains a private key; pass only the CA's certificate");
    }
    let is_pem = acme.ca.contains("-----BEGIN CERTIFICATE-----") && acme.ca.contains("-----END CERTIFICATE-----");
    if acme.ca.len() > CA_BYTES_MAX || !(is_pem || acme.ca.is_empty()) {
        return invalid(format!("Swarm.ACME.CA: must be PEM certificates of at most {} KiB", CA_BYTES_MAX / 1024));
    }
    if acme.eab_key_id.is_empty() != key.is_empty() {
        return invalid("Swarm.ACME: an external account binding needs both EABKeyID and EABKey");
    }
    if acme.eab_key_bytes().is_none() {
        return invalid("Swarm.ACME.EABKey: must be base64url, as the CA shows it");
    }
    Ok(())
}

fn is_https_url(url: &str) -> bool {
    let Some(rest) = url.strip_prefix("https://") else { return false };
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    let within = |text: &str, extra: &str| text.chars().all(|c| c.is_ascii_alphanumeric() || extra.contains(c));
    let (host, port) = authority.rsplit_once(':').filter(|_| !authority.ends_with(']')).unwrap_or((authority, "443"));
    let is_host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        None => !host.is_empty() && within(host, "-._"),
    };
    is_host && port.parse::<u16>().is_ok() && within(path, "-._~/%?&=+:@,")
}
