//! The steps of ACME (RFC 8555). Each may be repeated by another leader, and continues from the state at the CA.

use super::http::Http;
use instant_acme::{
    Account, AccountBuilder, AuthorizationStatus, CertificateIdentifier, ChallengeStatus, ChallengeType, Error,
    ExternalAccountKey, Identifier, Key, NewAccount, NewOrder, Order, OrderStatus, Problem,
};
use pki::{TrustError, route};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use std::time::Duration;
use swarm_core::backoff::Backoff;
use swarm_core::certificate::{Fault, FaultKind, Outcome};
use swarm_core::model::{AcmeAccount, AcmeOrder, AcmeSettings, Challenge};
use swarm_core::{Sensitive, WallTime};
use tokio::time::{Instant, sleep};

/// An order that takes longer is continued after a back-off.
const ORDER_TIMEOUT: Duration = Duration::from_secs(120);
/// Between polls of an order, unless the CA asks for more: it doubles from the first value to the second.
const POLL_INTERVAL: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(4));
/// The longest pause between polls that the CA can ask for.
const ADVISED_PAUSE_MAX: Duration = Duration::from_secs(10);
const REPLICA_PAUSES: [Duration; 3] = [Duration::from_secs(1), Duration::from_secs(2), Duration::from_secs(4)];
/// Bytes of a URL or token that is stored.
const TEXT_MAX: usize = 2048;
/// Characters of the CA's explanation in an error, so that the remedy after it is not cut off.
const DETAIL_MAX: usize = 1200;

/// Evaluates a read again while [`Client::is_lagging`]. The future of an async closure would not be `Send`.
macro_rules! await_replicas {
    ($client:expr, $read:expr) => {{
        let mut pauses = REPLICA_PAUSES.iter();
        loop {
            let result = $read;
            if result.is_ok() || !$client.is_lagging(&mut pauses).await {
                break result;
            }
        }
    }};
}

/// Talks to the CA about one host name.
pub struct Client<'a> {
    http: Http,
    settings: &'a AcmeSettings,
    host: &'a str,
}

impl<'a> Client<'a> {
    pub async fn new(settings: &'a AcmeSettings, host: &'a str) -> Result<Self, Fault> {
        let unusable = |error: &dyn std::fmt::Display| {
            Fault::new(FaultKind::Rejected, format!("cannot use the roots of --acme-ca: {error}; set it again"))
        };
        let roots = route::certificates(settings.ca.as_bytes()).map_err(|error| unusable(&error))?;
        let http = tokio::task::spawn_blocking(|| Http::new(roots)).await.map_err(|error| unusable(&error))?;
        Ok(Self { http: http.map_err(|error| unusable(&error))?, settings, host })
    }

    pub fn create_key(&self) -> Result<Outcome, Fault> {
        let (_, key) = Key::generate_pkcs8().map_err(|error| self.fault(error))?;
        Ok(Outcome::Account(AcmeAccount {
            directory: self.settings.directory().to_owned(),
            key: Sensitive::new(key.secret_pkcs8_der().to_vec()),
            url: String::new(),
            email: String::new(),
        }))
    }

    pub async fn register(&self, account: &AcmeAccount) -> Result<Outcome, Fault> {
        let account = self.try_register(account.clone()).await.map_err(|error| self.fault(error))?;
        self.check_length(&account.url)?;
        Ok(Outcome::Account(account))
    }

    async fn try_register(&self, mut account: AcmeAccount) -> Result<AcmeAccount, Error> {
        let email = &self.settings.email;
        let mailto = format!("mailto:{email}");
        let contact: &[&str] = if email.is_empty() { &[] } else { &[&mailto] };
        let directory = account.directory.clone();
        if !account.url.is_empty() {
            self.open(&account).await?.update_contacts(contact).await?;
            account.email.clone_from(email);
        } else if self.settings.eab_key_id.is_empty() {
            // This call takes no contact, so that is left to the next job.
            let der = PrivatePkcs8KeyDer::from(account.key.expose().clone());
            let key = (Key::from_pkcs8_der(der.clone_key())?, der.into());
            account.url = self.builder().create_from_key(key, directory).await?.0.id().to_owned();
        } else {
            // The library binds only a key that it generates.
            let secret = self.settings.eab_key_bytes().unwrap_or_default();
            let binding = ExternalAccountKey::new(self.settings.eab_key_id.clone(), &secret);
            let new = NewAccount { contact, terms_of_service_agreed: true, only_return_existing: false };
            let (created, credentials) = self.builder().create(&new, directory, Some(&binding)).await?;
            account.key = Sensitive::new(credentials.private_key().secret_pkcs8_der().to_vec());
            (account.url, account.email) = (created.id().to_owned(), email.clone());
        }
        Ok(account)
    }

    pub async fn order(&self, account: &AcmeAccount, replaces: Option<&str>) -> Result<Outcome, Fault> {
        let key = route::generate_key().map_err(local)?;
        let (url, challenge) = self.try_order(account, replaces).await.map_err(|error| self.fault(error))?;
        self.check_length(&url)?;
        self.check_length(challenge.as_ref().map_or("", |challenge| &challenge.token))?;
        Ok(Outcome::Ordered(AcmeOrder { account: account.url.clone(), url, key, challenge }))
    }

    async fn try_order(
        &self,
        account: &AcmeAccount,
        replaces: Option<&str>,
    ) -> Result<(String, Option<Challenge>), Error> {
        let account = self.open(account).await?;
        let names = [self.host.parse().map_or_else(|_| Identifier::Dns(self.host.to_owned()), Identifier::Ip)];
        let renewal = match replaces.and_then(identifier) {
            Some(old) => Some(account.new_order(&NewOrder::new(&names).replaces(old)).await),
            None => None,
        };
        let mut order = match renewal {
            Some(Ok(order)) => order,
            Some(Err(error)) if self.is_busy() => return Err(error),
            // The CA has no ARI, or does not accept that certificate as the one to replace.
            Some(Err(_)) | None => account.new_order(&NewOrder::new(&names)).await?,
        };
        let url = order.url().to_owned();
        await_replicas!(self, order.authorizations().next().await.transpose().map(drop))?;
        let mut authorizations = order.authorizations();
        let Some(mut authorization) = authorizations.next().await.transpose()? else { return Ok((url, None)) };
        if authorization.status != AuthorizationStatus::Pending {
            return Ok((url, None));
        }
        let offered = authorization.challenge(ChallengeType::Http01).ok_or(Error::Unsupported("HTTP-01"))?;
        let key_authorization = offered.key_authorization().as_str().to_owned();
        Ok((url, Some(Challenge { token: offered.token.clone(), key_authorization })))
    }

    /// `confirmation` is awaited before the CA is asked to validate, and its remark is added if that fails.
    pub async fn complete(
        &self,
        account: &AcmeAccount,
        stored: &AcmeOrder,
        confirmation: impl Future<Output = Result<String, Fault>>,
        now: WallTime,
    ) -> Result<Outcome, Fault> {
        let fault = |error| self.fault(error);
        let account = self.open(account).await.map_err(fault)?;
        let order = await_replicas!(self, account.order(stored.url.clone()).await);
        let mut order = order.map_err(|error| match self.fault(error) {
            // It has expired, or the CA has lost it.
            unknown if unknown.kind == FaultKind::Rejected && !self.is_busy() => {
                Fault { kind: FaultKind::OrderEnded, ..unknown }
            }
            other => other,
        })?;
        let (mut confirmation, mut remark) = (Some(confirmation), String::new());
        let (deadline, mut interval) = (Instant::now() + ORDER_TIMEOUT, POLL_INTERVAL);
        loop {
            let status = order.state().status;
            let step = match status {
                OrderStatus::Valid => break,
                OrderStatus::Invalid => return Err(self.invalid(&mut order, &remark).await),
                OrderStatus::Pending => match confirmation.take() {
                    Some(confirmation) => {
                        remark = confirmation.await?;
                        validate(&mut order).await
                    }
                    None => Ok(()),
                },
                OrderStatus::Ready => {
                    order.finalize_csr(&route::signing_request(&stored.key, self.host).map_err(local)?).await
                }
                OrderStatus::Processing => Ok(()),
            };
            let failed = match step.map_err(fault) {
                Err(failed) if self.is_busy() => return Err(failed),
                step => step.err(),
            };
            // On a success, `Retry-After` is only advice for polling. ZeroSSL sends a day.
            let wait =
                self.http.last().retry_after.unwrap_or_default().min(ADVISED_PAUSE_MAX).max(interval.next_delay());
            if wait > deadline.saturating_duration_since(Instant::now()) {
                let message = "the CA has not completed the order yet; it will be continued";
                return Err(self.unfinished(status, Fault::new(FaultKind::Outage, message)));
            }
            sleep(wait).await;
            // A step also fails if the previous leader's request for it has just arrived. Then the order has moved on.
            let refreshed = await_replicas!(self, order.refresh().await.map(|state| state.status));
            let has_moved = refreshed.map_err(|error| self.unfinished(status, fault(error)))? != status;
            if let Some(failed) = failed.filter(|_| !has_moved) {
                return Err(failed);
            }
        }
        let chain = await_replicas!(self, order.certificate().await).map_err(fault)?.unwrap_or_default();
        let certified = route::certify(chain.as_bytes(), stored.key.expose().as_bytes(), self.host, now);
        certified.map(Outcome::Issued).map_err(|error| {
            Fault::new(FaultKind::OrderEnded, format!("cannot use the certificate that the CA issued: {error}"))
        })
    }

    /// Marks the fault of an order that is still being validated, which `swarm route renew` then replaces.
    fn unfinished(&self, status: OrderStatus, fault: Fault) -> Fault {
        let host = self.host;
        let message = format!(
            "the CA has not validated {host} yet ({}); if this lasts, check its DNS records and port 80, and run \"swarm route \
             renew {host}\" for a new order",
            fault.message
        );
        if status == OrderStatus::Pending { Fault { message, is_unvalidated: true, ..fault } } else { fault }
    }

    /// A CA without renewal information is no error: the certificate keeps its renewal time.
    pub async fn advice(&self, account: &AcmeAccount, chain: &str) -> Outcome {
        let window = async {
            let (info, _) = self.open(account).await.ok()?.renewal_info(&identifier(chain)?).await.ok()?;
            let [start, end] = [info.suggested_window.start, info.suggested_window.end];
            (start < end).then(|| (WallTime(start.unix_timestamp() * 1000), WallTime(end.unix_timestamp() * 1000)))
        };
        Outcome::Advice { window: window.await, again: self.http.last().retry_after }
    }

    /// Whether to repeat a read that has just failed, after one of `pauses`. Let's Encrypt reads from replicas, which
    /// answer 404 while they lack a new object.
    async fn is_lagging(&self, pauses: &mut std::slice::Iter<'static, Duration>) -> bool {
        let is_missing = self.http.last().status.is_some_and(|status| status.as_u16() == 404);
        let Some(pause) = pauses.next().filter(|_| is_missing) else { return false };
        sleep(*pause).await;
        true
    }

    fn builder(&self) -> AccountBuilder {
        Account::builder_with_http(Box::new(self.http.clone()))
    }

    async fn open(&self, account: &AcmeAccount) -> Result<Account, Error> {
        let key = PrivatePkcs8KeyDer::from(account.key.expose().clone());
        self.builder().from_parts(account.url.clone(), key, account.directory.clone()).await
    }

    /// Whether the last request got no response, or one that asks to come back later.
    fn is_busy(&self) -> bool {
        self.http.last().status.is_none_or(|status| status.is_server_error() || status.as_u16() == 429)
    }

    fn check_length(&self, text: &str) -> Result<(), Fault> {
        match text.len() <= TEXT_MAX {
            true => Ok(()),
            false => Err(self.fault(Error::Unsupported("URLs and tokens of a usual length"))),
        }
    }

    /// Why the CA has ended the order.
    async fn invalid(&self, order: &mut Order, remark: &str) -> Fault {
        let mut problem = order.state().error.clone();
        if let Some(Ok(authorization)) = order.authorizations().next().await {
            problem = authorization.challenges.iter().find_map(|challenge| challenge.error.clone()).or(problem);
        }
        let host = self.host;
        let message = match problem {
            Some(problem) => format!(
                "the CA could not validate {host}: {}; point its DNS records at the nodes and open their port 80 to \
                 the CA{remark}, then run \"swarm route renew {host}\"",
                detail(&problem)
            ),
            None => format!("the order has expired; run \"swarm route renew {host}\" to place a new one now"),
        };
        Fault::new(FaultKind::OrderEnded, message)
    }

    fn fault(&self, error: Error) -> Fault {
        let (last, directory) = (self.http.last(), self.settings.directory());
        let (kind, message) = match (&error, last.status) {
            (Error::Api(problem), _) => {
                let (kind, remedy) = judge(problem, last.status.is_some_and(|status| status.is_server_error()));
                (kind, format!("the CA at {directory} rejected the request: {}; {remedy}", detail(problem)))
            }
            (Error::Unsupported(what), _) => (
                FaultKind::Rejected,
                format!("the CA at {directory} does not offer {what}; use another CA, or a certificate from secrets"),
            ),
            (_, None) => {
                let cause = cause(&error);
                let remedy = match cause.contains("certificate") {
                    true => {
                        "if it is a private CA, pass the root of its TLS certificate with \"swarm update --acme-ca\""
                    }
                    false => {
                        "check the URL (\"swarm update --acme-directory\") and that the managers can connect to it"
                    }
                };
                (FaultKind::Outage, format!("cannot reach the CA at {directory}: {cause}; {remedy}"))
            }
            (_, Some(status)) => (
                if self.is_busy() { FaultKind::Outage } else { FaultKind::Rejected },
                format!(
                    "the CA at {directory} sent no valid ACME response (HTTP {status}: {error}); if this lasts, check \
                     the URL (\"swarm update --acme-directory\")"
                ),
            ),
        };
        let binds = last.status.is_some_and(|status| matches!(status.as_u16(), 429 | 503));
        Fault { retry_after: last.retry_after.filter(|_| binds), ..Fault::new(kind, message) }
    }
}

/// Asks the CA to validate, unless a previous leader has.
async fn validate(order: &mut Order) -> Result<(), Error> {
    let mut authorizations = order.authorizations();
    let Some(mut authorization) = authorizations.next().await.transpose()? else { return Ok(()) };
    match authorization.challenge(ChallengeType::Http01) {
        Some(mut challenge) if challenge.status == ChallengeStatus::Pending => challenge.set_ready().await,
        Some(_) | None => Ok(()),
    }
}

/// What a problem document means for the next attempt, and the remedy.
fn judge(problem: &Problem, is_server_error: bool) -> (FaultKind, &'static str) {
    const AUTOMATIC: &str = "it will be repeated automatically";
    let says = |words| problem.detail.as_deref().is_some_and(|detail| detail.to_lowercase().contains(words));
    match problem.r#type.as_deref().and_then(|urn| urn.strip_prefix("urn:ietf:params:acme:error:")).unwrap_or("") {
        "accountDoesNotExist" => (FaultKind::AccountGone, "a new account will be created"),
        "unauthorized" if says("account is not valid") => (FaultKind::AccountGone, "a new account will be created"),
        "rateLimited" if says("paused") || says("/unpause") => {
            (FaultKind::Rejected, "open the CA's link, then run \"swarm route renew\"")
        }
        "badNonce" | "orderNotReady" => (FaultKind::Outage, AUTOMATIC),
        _ if is_server_error => (FaultKind::Outage, AUTOMATIC),
        "rateLimited" => (FaultKind::Rejected, "it will be repeated when the CA's rate limit allows"),
        "externalAccountRequired" => {
            (FaultKind::Rejected, "pass --acme-eab-key-id and --acme-eab-key-file to \"swarm update\"")
        }
        "invalidContact" | "unsupportedContact" => {
            (FaultKind::Rejected, "correct it with \"swarm update --acme-email\"")
        }
        "rejectedIdentifier" | "unsupportedIdentifier" | "caa" => {
            (FaultKind::Rejected, "use a name that this CA may issue, tls: internal, or a certificate from secrets")
        }
        _ => (FaultKind::Rejected, "check the cluster's --acme-* settings, then run \"swarm route renew\""),
    }
}

fn detail(problem: &Problem) -> String {
    let text = problem.detail.as_deref().or(problem.r#type.as_deref()).unwrap_or("no reason given");
    text.chars().take(DETAIL_MAX).collect()
}

/// The innermost error: the outer ones only say that a request failed.
fn cause(error: &Error) -> String {
    let chain = std::iter::successors(Some(error as &dyn std::error::Error), |error| error.source());
    chain.last().map(ToString::to_string).unwrap_or_default()
}

fn local(error: TrustError) -> Fault {
    Fault::new(FaultKind::Outage, crate::error::chain(&error))
}

/// How ARI names the first certificate of a chain.
fn identifier(chain: &str) -> Option<CertificateIdentifier<'static>> {
    let leaf = route::certificates(chain.as_bytes()).ok()?.into_iter().next()?;
    CertificateIdentifier::try_from(&CertificateDer::from(leaf)).ok().map(CertificateIdentifier::into_owned)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_paused_account_is_told_from_a_rate_limit_by_its_link() {
        let remedy = |detail: &str| {
            let problem = serde_json::json!({ "type": "urn:ietf:params:acme:error:rateLimited", "detail": detail });
            super::judge(&serde_json::from_value(problem).unwrap(), false).1
        };
        assert!(remedy("visit https://ca.example/sfe/v1/unpause?jwt=a").starts_with("open the CA's link"));
        assert!(remedy("too many new orders").contains("rate limit"));
    }
}
