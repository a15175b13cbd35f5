//! One registry seen with one set of credentials.

use super::certs::Certificates;
use super::login::{Access, Challenge, Grant, Login};
use super::retry::{Fault, retry_after};
use super::settings::{Endpoint, host_name};
use crate::image::auth::RegistryAuth;
use crate::image::error::{ImageError, Result};
use reqwest::redirect::Policy;
use reqwest::{Method, Request, RequestBuilder, Response, StatusCode, Url, header};
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use swarm_model::Sensitive;
use tokio::sync::Mutex;

/// Time to connect, with the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Redirects followed; registries use one, to where the blobs are.
const REDIRECTS_MAX: usize = 10;
/// Bytes read of an error's body.
const ERROR_BODY_BYTES_MAX: usize = 8 << 10;
/// Logins that a client keeps, each for what it may do in a repository.
const LOGINS_MAX: usize = 1000;
const USER_AGENT: &str = concat!("swarm/", env!("CARGO_PKG_VERSION"));

/// The origin that a login is for, unless it is the registry's own, and its scopes.
type LoginKey = (Option<String>, Vec<String>);

pub(super) struct RegistryClient {
    pub endpoint: Endpoint,
    pub(super) auth: Option<RegistryAuth>,
    /// An insecure registry has turned out not to speak TLS.
    fell_back: AtomicBool,
    pub(super) http: reqwest::Client,
    /// Without a limit on the time to the answer: it comes after all that is sent.
    pub(super) uploads: reqwest::Client,
    /// For token services. The only one that follows redirects by itself.
    pub(super) tokens: reqwest::Client,
    /// Learned when a server first refuses.
    logins: Mutex<HashMap<LoginKey, Grant>>,
}

impl RegistryClient {
    /// `answer_max`: time without a byte of an answer.
    pub(super) fn new(
        endpoint: Endpoint,
        auth: Option<RegistryAuth>,
        certificates: Certificates,
        answer_max: Duration,
    ) -> Result<Self> {
        let tls = super::tls::config(certificates, endpoint.insecure)
            .map_err(|error| ImageError::Unreachable { registry: endpoint.host.clone(), reason: error.to_string() })?;
        let http = http_client(&endpoint, &tls, Some(answer_max), Policy::none())?;
        let uploads = http_client(&endpoint, &tls, None, Policy::none())?;
        let tokens = http_client(&endpoint, &tls, Some(answer_max), follow_redirects())?;
        Ok(Self { endpoint, auth, fell_back: AtomicBool::new(false), http, uploads, tokens, logins: Mutex::default() })
    }

    pub(super) fn allows_plain(&self) -> bool {
        self.endpoint.plain_http || self.endpoint.insecure
    }

    fn base(&self, plain: bool) -> String {
        format!("{}://{}{}", if plain { "http" } else { "https" }, self.endpoint.host, self.endpoint.prefix)
    }

    /// Credentials are for the registry's own origin only.
    fn is_own(&self, url: &Url) -> bool {
        let is_at = |plain| Url::parse(&self.base(plain)).is_ok_and(|base| base.origin() == url.origin());
        is_at(false) || self.allows_plain() && is_at(true)
    }

    /// GET below `/v2/<repository>/`, logging in when asked to. The answer is 200, or 206 if `from` was given.
    pub(super) async fn get(
        &self,
        repository: &str,
        what: &str,
        accept: &str,
        from: Option<u64>,
    ) -> std::result::Result<Response, Fault> {
        let access = Access::pull(repository);
        let request = |base: &str| {
            let request = self.http.get(format!("{base}/v2/{repository}/{what}")).header(header::ACCEPT, accept);
            Ok(match from {
                Some(from) => request.header(header::RANGE, format!("bytes={from}-")),
                None => request,
            })
        };
        let response = self.ask(&access, request).await?;
        self.check(&access, what, response).await
    }

    /// Any request, made for the address of the registry (`https://host:5000`). Follows redirects and logs in wherever it
    /// is asked to. The answer is of any status.
    pub(super) async fn ask(
        &self,
        access: &Access,
        request: impl Fn(&str) -> std::result::Result<RequestBuilder, Fault> + Send + Sync,
    ) -> std::result::Result<Response, Fault> {
        let mut target: Option<Url> = None;
        for _ in 0..=REDIRECTS_MAX {
            let build = |base: &str| -> std::result::Result<(reqwest::Client, Request), Fault> {
                let (client, built) = request(base)?.build_split();
                let mut built = built.map_err(|error| self.fault(&error))?;
                if let Some(url) = &target {
                    *built.url_mut() = url.clone();
                }
                Ok((client, built))
            };
            let response = match target {
                Some(_) => self.send(access, &build, &self.base(false)).await?,
                None => self.send_with_fallback(access, &build).await?,
            };
            let location = response.headers().get(header::LOCATION).and_then(|value| value.to_str().ok());
            let location = location.filter(|_| matches!(response.status().as_u16(), 301..=303 | 307 | 308));
            let Some(next) = location.and_then(|location| response.url().join(location).ok()) else {
                return Ok(response);
            };
            if next.scheme() != "https" && response.url().scheme() == "https" && !self.endpoint.insecure {
                return Err(self.protocol(DOWNGRADE.to_owned()).into());
            }
            target = Some(next);
        }
        Err(self.protocol("too many redirects".to_owned()).into())
    }

    /// An insecure registry gets HTTPS first and then HTTP, which is remembered for as long as it works.
    async fn send_with_fallback(&self, access: &Access, build: &Build<'_>) -> std::result::Result<Response, Fault> {
        if self.endpoint.plain_http || !self.endpoint.insecure {
            return self.send(access, build, &self.base(self.endpoint.plain_http)).await;
        }
        // 400 is what TLS servers respond to plain HTTP.
        let works = |sent: &std::result::Result<Response, Fault>| {
            sent.as_ref().is_ok_and(|response| response.status() != StatusCode::BAD_REQUEST)
        };
        if self.fell_back.load(Ordering::Relaxed) {
            let sent = self.send(access, build, &self.base(true)).await;
            self.fell_back.store(works(&sent), Ordering::Relaxed);
            if works(&sent) || sent.is_err() {
                return sent;
            }
        }
        let secure = match self.send(access, build, &self.base(false)).await {
            Err(fault @ (Fault::Down(_) | Fault::Alert(_))) => fault,
            other => return other,
        };
        let sent = self.send(access, build, &self.base(true)).await;
        self.fell_back.store(works(&sent), Ordering::Relaxed);
        let spoke_tls = matches!(secure, Fault::Alert(_));
        if spoke_tls && !works(&sent) { Err(secure) } else { sent }
    }

    /// One request, repeated once with a new login if the server asks for one or rejects the cached one.
    async fn send(&self, access: &Access, build: &Build<'_>, base: &str) -> std::result::Result<Response, Fault> {
        let (client, request) = build(base)?;
        let foreign = (!self.is_own(request.url())).then(|| request.url().origin().ascii_serialization());
        let key = (foreign, access.scopes.clone());
        let cached = self.logins.lock().await.get(&key).cloned();
        let grant = match cached {
            Some(old) if old.expires.is_some_and(|at| at <= Instant::now()) => {
                Some(self.log_in(access, &key, Some(&old.login), old.challenge.clone()).await?)
            }
            other => other,
        };
        let response = self.execute(client, request, grant.as_ref().map(|grant| &grant.login)).await?;
        let challenge = match (response.status(), &grant) {
            (StatusCode::UNAUTHORIZED, _) => Challenge::read(response.headers()),
            // Some registries, such as ECR, reject an expired token with these.
            (StatusCode::BAD_REQUEST | StatusCode::FORBIDDEN, Some(old)) if old.expires.is_some() => {
                old.challenge.clone()
            }
            _ => return Ok(response),
        };
        let grant = self.log_in(access, &key, grant.as_ref().map(|grant| &grant.login), challenge).await?;
        let (client, request) = build(base)?;
        self.execute(client, request, Some(&grant.login)).await
    }

    async fn execute(
        &self,
        client: reqwest::Client,
        request: Request,
        login: Option<&Login>,
    ) -> std::result::Result<Response, Fault> {
        let request = RequestBuilder::from_parts(client, request);
        let request = match login {
            Some(login) => login.put(request),
            None => request,
        };
        request.send().await.map_err(|e| self.fault(&e))
    }

    /// Exchanges the credentials for what this server takes. `refused` is what it does not take any more.
    async fn log_in(
        &self,
        access: &Access,
        key: &LoginKey,
        refused: Option<&Login>,
        challenge: Challenge,
    ) -> std::result::Result<Grant, Fault> {
        let mut logins = self.logins.lock().await;
        if let Some(known) = logins.get(key).filter(|known| Some(&known.login) != refused) {
            return Ok(known.clone()); // another request was faster
        }
        logins.remove(key);
        let grant = self.exchange(access, challenge, key.0.is_none()).await?;
        if logins.len() >= LOGINS_MAX {
            logins.clear();
        }
        logins.insert(key.clone(), grant.clone());
        Ok(grant)
    }

    /// Whether the registry takes the credentials; with an identity token where it gives one.
    pub(super) async fn check_login(&self) -> std::result::Result<Option<Sensitive<String>>, Fault> {
        let access = Access::none();
        let response = self.ask(&access, |base| Ok(self.http.get(format!("{base}/v2/")))).await?;
        self.check(&access, "/v2/", response).await?;
        Ok(self.logins.lock().await.get(&(None, Vec::new())).and_then(|grant| grant.identity.clone()))
    }

    /// The headers of a manifest. Docker Hub does not count this against its pull limit.
    pub(super) async fn head(&self, repository: &str, what: &str) -> std::result::Result<Response, Fault> {
        let access = Access::pull(repository);
        let request = |base: &str| {
            let request = self.http.request(Method::HEAD, format!("{base}/v2/{repository}/{what}"));
            Ok(request.header(header::ACCEPT, crate::image::manifest::ACCEPT))
        };
        let response = self.ask(&access, request).await?;
        self.check(&access, what, response).await
    }

    /// Sorts the answers.
    pub(super) async fn check(
        &self,
        access: &Access,
        what: &str,
        response: Response,
    ) -> std::result::Result<Response, Fault> {
        let (status, wait) = (response.status(), retry_after(response.headers()));
        let registry = self.endpoint.host.clone();
        match status {
            status if status.is_success() => Ok(response),
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                let grant = self.logins.lock().await.remove(&(None, access.scopes.clone()));
                let denied = status == StatusCode::FORBIDDEN || grant.is_some_and(|grant| grant.expires.is_some());
                let reason = if denied { error_body(response).await } else { String::new() };
                Err(self.unauthorized(&access.repository, denied, &reason).into())
            }
            StatusCode::NOT_FOUND => {
                let reference = format!("{} {what}", access.repository);
                Err(Fault::Final(ImageError::NotInRegistry { registry, reference }))
            }
            StatusCode::TOO_MANY_REQUESTS => Err(Fault::Passing { error: ImageError::RateLimited { registry }, wait }),
            StatusCode::REQUEST_TIMEOUT => Err(passing(self.protocol(status.to_string()))),
            status if status.is_server_error() && status != StatusCode::NOT_IMPLEMENTED => {
                Err(Fault::Passing { error: self.protocol(status.to_string()), wait })
            }
            status => {
                let body = error_body(response).await;
                Err(self.protocol(format!("{status} for {what}: {body}")).into())
            }
        }
    }

    /// `reason` is the registry's own, or empty.
    pub(super) fn unauthorized(&self, repository: &str, denied: bool, reason: &str) -> ImageError {
        let (reference, hint) = match (&self.auth, repository) {
            (None, _) => (repository, "log in first, or check the name"),
            (Some(_), "") => ("the login", "wrong credentials"),
            (Some(_), _) => (repository, "wrong credentials, or no access to this repository"),
        };
        let hint = if reason.is_empty() { hint.to_owned() } else { format!("{reason} ({hint})") };
        ImageError::Unauthorized { registry: self.endpoint.host.clone(), reference: reference.to_owned(), hint, denied }
    }

    pub(super) fn protocol(&self, reason: String) -> ImageError {
        ImageError::Protocol { registry: self.endpoint.host.clone(), reason }
    }

    /// An error below HTTP.
    pub(super) fn fault(&self, error: &reqwest::Error) -> Fault {
        let registry = self.endpoint.host.clone();
        if error.is_redirect() || error.is_builder() {
            return Fault::Final(self.protocol(deepest(error)));
        }
        let tls = tls_error(error);
        let mut reason = match tls {
            Some(tls) => format!("{tls} ({})", super::tls::remedy(tls, &registry)),
            None if error.is_timeout() => "the request timed out".to_owned(),
            None => deepest(error),
        };
        if let Some(other) = error.url().filter(|url| !self.is_own(url)).and_then(Url::host_str) {
            reason = format!("{other}: {reason}");
        }
        let unreachable = ImageError::Unreachable { registry, reason };
        match tls {
            Some(rustls::Error::AlertReceived(_)) => Fault::Alert(unreachable),
            None if !error.is_connect() => passing(unreachable),
            Some(_) | None => Fault::Down(unreachable),
        }
    }
}

/// Creates a request for a base URL.
type Build<'a> = dyn Fn(&str) -> std::result::Result<(reqwest::Client, Request), Fault> + Send + Sync + 'a;

const DOWNGRADE: &str = "the registry redirects from https to http";

pub(super) fn passing(error: ImageError) -> Fault {
    Fault::Passing { error, wait: None }
}

/// The first lines of an error, without control characters.
pub(super) async fn error_body(mut response: Response) -> String {
    let mut body = Vec::new();
    while body.len() < ERROR_BODY_BYTES_MAX {
        match response.chunk().await {
            Ok(Some(chunk)) => body.extend_from_slice(&chunk),
            Ok(None) | Err(_) => break,
        }
    }
    let json: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
    let message = json["errors"][0]["message"].as_str().map_or_else(|| String::from_utf8_lossy(&body), Into::into);
    message.chars().filter(|c| !c.is_control()).take(300).collect()
}

pub(super) fn deepest(error: &reqwest::Error) -> String {
    let mut cause: &dyn std::error::Error = error;
    while let Some(next) = cause.source() {
        cause = next;
    }
    cause.to_string()
}

/// Follows what an I/O error wraps, which `source` skips.
fn tls_error(error: &reqwest::Error) -> Option<&rustls::Error> {
    let mut cause: Option<&(dyn std::error::Error + 'static)> = Some(error);
    while let Some(this) = cause {
        if let Some(found) = this.downcast_ref::<rustls::Error>() {
            return Some(found);
        }
        cause = match this.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref) {
            Some(wrapped) => Some(wrapped),
            None => this.source(),
        };
    }
    None
}

pub(super) fn follow_redirects() -> Policy {
    Policy::custom(|attempt| {
        let downgrade =
            attempt.url().scheme() == "http" && attempt.previous().iter().any(|url| url.scheme() == "https");
        if downgrade {
            attempt.error(DOWNGRADE)
        } else if attempt.previous().len() > REDIRECTS_MAX {
            attempt.error("too many redirects")
        } else {
            attempt.follow()
        }
    })
}

/// `answer`: time without a byte of an answer.
fn http_client(
    endpoint: &Endpoint,
    tls: &rustls::ClientConfig,
    answer: Option<Duration>,
    redirects: Policy,
) -> Result<reqwest::Client> {
    let mut builder = reqwest::Client::builder()
        .user_agent(USER_AGENT)
        .connect_timeout(CONNECT_TIMEOUT)
        .redirect(redirects)
        .tls_backend_preconfigured(tls.clone());
    if let Some(answer) = answer {
        builder = builder.read_timeout(answer);
    }
    let name = host_name(&endpoint.host);
    if !endpoint.addresses.is_empty() {
        builder = builder.resolve_to_addrs(name, &endpoint.addresses);
    }
    if name == "localhost" || name.parse::<std::net::IpAddr>().is_ok_and(|address| address.is_loopback()) {
        builder = builder.no_proxy();
    }
    builder.build().map_err(|e| ImageError::Unreachable { registry: endpoint.host.clone(), reason: deepest(&e) })
}
