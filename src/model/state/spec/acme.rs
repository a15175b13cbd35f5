//! The cluster's ACME settings.

use super::{Refusal, invalid};
use crate::model::{AcmeSettings, DnsSettings, Secret, stack_of};

/// Bytes of each setting but the CA bundle.
const TEXT_MAX: usize = 1024;
const CA_BYTES_MAX: usize = 64 * 1024;

pub(super) fn settings(acme: &AcmeSettings) -> Result<(), Refusal> {
    let key = acme.eab_key.expose();
    let texts =
        [("Directory", &acme.directory), ("Email", &acme.email), ("EABKeyID", &acme.eab_key_id), ("EABKey", key)];
    let DnsSettings { provider, secret, image, resolver } = &acme.dns;
    let dns = [("DNSProvider", provider), ("DNSSecret", secret), ("DNSImage", image), ("DNSResolver", resolver)];
    for (name, text) in texts.into_iter().chain(dns) {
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
    if provider == "manual" || !provider.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') {
        return invalid("Swarm.ACME.DNSProvider: must be lego's code for an automatic provider, such as cloudflare");
    }
    if !image.is_empty() && !super::is_reference(image) {
        return invalid(format!("Swarm.ACME.DNSImage: {image:?} is not a valid image reference"));
    }
    if acme.eab_key_id.is_empty() != key.is_empty() {
        return invalid("Swarm.ACME: an external account binding needs both EABKeyID and EABKey");
    }
    if acme.eab_key_bytes().is_none() {
        return invalid("Swarm.ACME.EABKey: must be base64url, as the CA shows it");
    }
    Ok(())
}

/// The `NAME=value` lines of the DNS provider's secret. Errors name the line and repeat nothing of it.
pub fn dns_variables(secret: &Secret) -> Result<Vec<(String, String)>, String> {
    let name = &secret.spec.name;
    // That stack's token could change it.
    if stack_of(&secret.spec.labels).is_some() {
        return Err(format!("secret {name} belongs to a stack; create one with \"swarm secret create\""));
    }
    let text = str::from_utf8(secret.spec.data.expose()).ok().filter(|text| !text.contains('\0'));
    let text = text.ok_or_else(|| format!("secret {name} is not UTF-8 text; save it in that encoding"))?;
    let lines = (1..).zip(text.trim_start_matches('\u{feff}').split('\n').flat_map(|line| line.trim().split('\r')));
    let variable = |(number, line): (usize, &str)| {
        let pair =
            line.trim().trim_start_matches("export ").split_once('=').map(|(key, value)| (key.trim(), value.trim()));
        let is_name = |key: &str| !key.is_empty() && key.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        let (key, value) = pair.filter(|(key, _)| is_name(key)).ok_or_else(|| {
            format!("line {number} of secret {name} is not NAME=value; write one variable on each line")
        })?;
        let unquoted = ['"', '\''].into_iter().find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote));
        Ok((key.to_owned(), unquoted.unwrap_or(value).to_owned()))
    };
    lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')).map(variable).collect()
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
