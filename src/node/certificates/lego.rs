//! Wildcard certificates by DNS-01. lego knows the DNS providers, so it does the whole order, as a system task.
//!
//! It gets the cluster's ACME account and a signing request. The certificate's key stays here.

use base64::Engine as _;
use futures_util::future::BoxFuture;
use pki::route;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::certificate::{Fault, FaultKind, Outcome};
use swarm_core::model::{AcmeAccount, AcmeSettings, Secret};
use swarm_core::spec::dns_variables;
use swarm_core::{Sensitive, WallTime};

/// Some providers take this long to publish a record.
const TIMEOUT: Duration = Duration::from_secs(30 * 60);
/// It names the account's directory. lego sends it nowhere, since the account exists.
const ACCOUNT: &str = "swarm@swarm.invalid";
/// Shorter values, such as a TTL, are no secrets and would match too much of lego's output.
const REDACTED_BYTES_MIN: usize = 6;
/// Characters from the end of lego's output in an error.
const OUTPUT_MAX: usize = 700;

/// A container that the leader runs once on its own host, in the host's network.
#[derive(Debug)]
pub struct SystemTask {
    pub name: &'static str,
    pub image: String,
    /// The image may be pulled if it is missing.
    pub pull: bool,
    pub args: Vec<String>,
    pub env: Sensitive<Vec<String>>,
    /// By their paths below [`SystemTask::DIRECTORY`].
    pub files: Sensitive<BTreeMap<String, String>>,
    /// The path of the file that it is to write there.
    pub result: String,
    pub timeout: Duration,
}

impl SystemTask {
    /// In the container.
    pub const DIRECTORY: &str = "/swarm";
}

/// Why a [`SystemTask`] has no result.
#[derive(Debug)]
pub enum TaskFailure {
    /// It has not run.
    NotStarted(String),
    /// With its last lines of output.
    Failed(Vec<String>),
}

/// Runs a task and returns its result. Dropping the future removes the container.
pub type RunTask = Arc<dyn Fn(SystemTask) -> BoxFuture<'static, Result<Vec<u8>, TaskFailure>> + Send + Sync>;

pub(super) async fn obtain(
    run: Option<&RunTask>,
    (settings, account, variables): (&AcmeSettings, &AcmeAccount, Option<&Secret>),
    host: &str,
    now: WallTime,
) -> Result<Outcome, Fault> {
    let rejected =
        |why: String| Fault::new(FaultKind::Rejected, format!("{why}, then run \"swarm route renew '{host}'\""));
    let local = |error| Fault::new(FaultKind::Outage, crate::error::chain(&error));
    let dns = &settings.dns;
    let variables = match variables {
        _ if dns.provider.is_empty() => Err("a wildcard needs a DNS provider; set --acme-dns-provider".to_owned()),
        Some(secret) => dns_variables(secret),
        None if dns.secret.is_empty() => Ok(Vec::new()),
        None => Err(format!("the DNS provider's secret {} does not exist; create it", dns.secret)),
    };
    let variables = variables.map_err(rejected)?;
    let key = route::generate_key().map_err(local)?;
    let task = task(settings, account, &variables, host, &route::signing_request(&key, host).map_err(local)?);
    let run = run.ok_or_else(|| Fault::new(FaultKind::Outage, "the leader's daemon is still starting"))?;
    let chain = run(task).await.map_err(|failure| match failure {
        TaskFailure::NotStarted(why) => Fault::new(
            FaultKind::Outage,
            format!("cannot run lego on the leader: {why}; load it on every manager, or set --acme-dns-image"),
        ),
        TaskFailure::Failed(output) => rejected(format!(
            "lego failed: {}; check the --acme-dns-* settings and the secret",
            redact(output, &variables)
        )),
    })?;
    let certified = route::certify(&chain, key.expose().as_bytes(), host, now);
    certified
        .map(Outcome::Issued)
        .map_err(|error| rejected(format!("cannot use lego's certificate: {error}; check its image")))
}

fn task(
    settings: &AcmeSettings,
    account: &AcmeAccount,
    variables: &[(String, String)],
    host: &str,
    request: &[u8],
) -> SystemTask {
    let (dns, root) = (&settings.dns, SystemTask::DIRECTORY);
    let server = account.directory.split('/').nth(2).unwrap_or_default().replace(':', "_");
    let registration =
        serde_json::json!({"email": ACCOUNT, "registration": {"uri": account.url, "body": {"status": "valid"}}});
    let mut files = BTreeMap::from([
        (format!("accounts/{server}/{ACCOUNT}/account.json"), registration.to_string()),
        (format!("accounts/{server}/{ACCOUNT}/keys/{ACCOUNT}.key"), pem("EC PRIVATE KEY", &sec1(account.key.expose()))),
        ("request.pem".to_owned(), pem("CERTIFICATE REQUEST", request)),
    ]);
    let mut env: Vec<String> = variables.iter().map(|(name, value)| format!("{name}={value}")).collect();
    if !settings.ca.is_empty() {
        files.insert("ca.pem".to_owned(), settings.ca.clone());
        env.extend([format!("LEGO_CA_CERTIFICATES={root}/ca.pem"), "LEGO_CA_SYSTEM_CERT_POOL=true".to_owned()]);
    }
    let mut args = vec![
        format!("--path={root}"),
        format!("--server={}", account.directory),
        format!("--email={ACCOUNT}"),
        format!("--csr={root}/request.pem"),
        format!("--dns={}", dns.provider),
        "--accept-tos".to_owned(),
    ];
    args.extend((!dns.resolver.is_empty()).then(|| format!("--dns.resolvers={}", dns.resolver)));
    // lego insists on it for a CA that binds accounts, even for one that is bound.
    args.extend((!settings.eab_key_id.is_empty()).then(|| "--eab".to_owned()));
    args.push("run".to_owned());
    let domain = host.replace('*', "_");
    SystemTask {
        name: "lego",
        pull: true,
        image: dns.image().to_owned(),
        args,
        env: Sensitive::new(env),
        files: Sensitive::new(files),
        result: format!("certificates/{domain}.crt"),
        timeout: TIMEOUT,
    }
}

/// A P-256 key in the form of RFC 5915, which lego 4.9 requires, from one in PKCS#8.
fn sec1(pkcs8: &[u8]) -> Vec<u8> {
    /// The version, and the tag and length of the private key.
    const START: &[u8] = b"\x02\x01\x01\x04\x20";
    const CURVE: &[u8] = b"\xa0\x0a\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07";
    let key = pkcs8.windows(START.len() + 32).find(|window| window.starts_with(START)).unwrap_or_default();
    [b"\x30\x31", key, CURVE].concat()
}

fn pem(label: &str, der: &[u8]) -> String {
    format!(
        "-----BEGIN {label}-----\n{}\n-----END {label}-----\n",
        base64::engine::general_purpose::STANDARD.encode(der)
    )
}

/// Providers quote their requests in errors, and every stack's token can read the errors of its routes.
fn redact(lines: Vec<String>, variables: &[(String, String)]) -> String {
    let mut output = lines.into_iter().filter(|line| !line.contains("[INFO]")).collect::<Vec<_>>().join(" ");
    let mut secret: Vec<_> = variables.iter().filter(|(_, value)| value.len() >= REDACTED_BYTES_MIN).collect();
    secret.sort_by_key(|(_, value)| std::cmp::Reverse(value.len()));
    for (name, value) in secret {
        output = output.replace(value, &format!("${name}"));
    }
    output.chars().skip(output.chars().count().saturating_sub(OUTPUT_MAX)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_has_the_end_of_the_output_without_the_secrets_values() {
        let variables = [("TTL", "60"), ("USER", "s3cret"), ("TOKEN", "s3cret-token")];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let message = redact(
            vec!["early ".repeat(200), "401 for s3cret-token of s3cret after 60 s".into(), "[INFO] bye".into()],
            &variables,
        );
        assert!(message.len() == OUTPUT_MAX && message.ends_with("401 for $TOKEN of $USER after 60 s"), "{message}");
    }
}
