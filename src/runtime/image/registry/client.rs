//! One registry seen with one set of credentials.

use super::Endpoint;
use super::login::{Access, Login};
use super::retry::Fault;
use crate::image::auth::RegistryAuth;
use crate::image::error::{ImageError, Result};
use reqwest::{RequestBuilder, Response, StatusCode, Url, header};
use std::collections::HashMap;
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use swarm_core::Sensitive;
use tokio::sync::Mutex;

/// Time to connect, with the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Redirects followed; registries use one, to where the blobs are.
const REDIRECTS_MAX: usize = 5;
/// Bytes read of an error's body.
const ERROR_BODY_BYTES_MAX: usize = 8 << 10;
/// Logins that a client keeps, each for what it may do in a repository.
const LOGINS_MAX: usize = 1000;
const USER_AGENT: &str = concat!("swarm/", env!("CARGO_PKG_VERSION"));

pub(super) struct RegistryClient {
    pub endpoint: Endpoint,
    pub(super) auth: Option<RegistryAuth>,
    /// Starts as the endpoint says, and ends when a server turns out to speak TLS.
    plain_http: AtomicBool,
    pub(super) http: reqwest::Client,
    /// Without a limit on the time to the answer: it comes after all that is sent.
    pub(super) uploads: reqwest::Client,
    /// By their scopes; learned when the registry first refuses.
    logins: Mutex<HashMap<Vec<String>, Login>>,
}

impl RegistryClient {
    /// `answer_max`: time without a byte of an answer.
    pub(super) fn new(
        endpoint: Endpoint,
        auth: Option<RegistryAuth>,
        authorities: Vec<Vec<u8>>,
        answer_max: Duration,
    ) -> Result<Self> {
        install_provider();
        let authorities = roots(&endpoint, authorities)?;
        let http = http_client(&endpoint, &authorities, Some(answer_max))?;
        let uploads = http_client(&endpoint, &authorities, None)?;
        let plain_http = AtomicBool::new(endpoint.plain_http);
        Ok(Self { endpoint, auth, plain_http, http, uploads, logins: Mutex::default() })
    }

    pub(super) fn is_plain(&self) -> bool {
        self.plain_http.load(Ordering::Relaxed)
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

    /// Any request, made for the address of the registry (`https://host:5000`), logging in when asked to. The answer is of
    /// any status.
    pub(super) async fn ask(
        &self,
        access: &Access,
        request: impl Fn(&str) -> std::result::Result<RequestBuilder, Fault> + Send + Sync,
    ) -> std::result::Result<Response, Fault> {
        let mut login = self.logins.lock().await.get(&access.scopes).cloned();
        let mut retried = false;
        loop {
            let plain = self.is_plain();
            let base = format!("{}://{}", if plain { "http" } else { "https" }, self.endpoint.host);
            let response = self.send(&base, request(&base)?, login.as_ref()).await?;
            if response.status() == StatusCode::BAD_REQUEST && plain {
                let body = error_body(response).await;
                if !body.contains("HTTPS") {
                    return Err(self.protocol(format!("{}: {body}", StatusCode::BAD_REQUEST)).into());
                }
                // What servers say who expect TLS. From here on it is, with all its checks.
                self.plain_http.store(false, Ordering::Relaxed);
                continue;
            }
            if response.status() != StatusCode::UNAUTHORIZED || retried {
                return Ok(response);
            }
            retried = true;
            login = Some(self.log_in(access, login.as_ref(), response.headers()).await?);
        }
    }

    /// Registries name addresses to go on at: the login is for their own only.
    async fn send(
        &self,
        base: &str,
        request: RequestBuilder,
        login: Option<&Login>,
    ) -> std::result::Result<Response, Fault> {
        let (client, request) = request.build_split();
        let request = request.map_err(|e| self.fault(&e))?;
        let own = Url::parse(base).is_ok_and(|base| base.origin() == request.url().origin());
        let request = RequestBuilder::from_parts(client, request);
        let request = match login.filter(|_| own) {
            Some(login) => login.put(request),
            None => request,
        };
        request.send().await.map_err(|e| self.fault(&e))
    }

    /// Exchanges the credentials for what this registry takes. `refused` is what it just did not take.
    async fn log_in(
        &self,
        access: &Access,
        refused: Option<&Login>,
        refusal: &header::HeaderMap,
    ) -> std::result::Result<Login, Fault> {
        let mut logins = self.logins.lock().await;
        if let Some(known) = logins.get(&access.scopes).filter(|known| Some(*known) != refused) {
            return Ok(known.clone()); // another request was faster
        }
        let (login, _) = self.exchange(access, refusal).await?;
        if logins.len() >= LOGINS_MAX {
            logins.clear();
        }
        logins.insert(access.scopes.clone(), login.clone());
        Ok(login)
    }

    /// Whether the registry takes the credentials; with an identity token where it gives one.
    pub(super) async fn check_login(&self) -> std::result::Result<Option<Sensitive<String>>, Fault> {
        let access = Access::none();
        let first = self.ask_whether_served(None).await?;
        if first.status() != StatusCode::UNAUTHORIZED {
            return self.check(&access, "/v2/", first).await.map(|_| None);
        }
        let (login, identity) = self.exchange(&access, first.headers()).await?;
        let second = self.ask_whether_served(Some(&login)).await?;
        self.check(&access, "/v2/", second).await.map(|_| identity)
    }

    async fn ask_whether_served(&self, login: Option<&Login>) -> std::result::Result<Response, Fault> {
        loop {
            let plain = self.is_plain();
            let base = format!("{}://{}", if plain { "http" } else { "https" }, self.endpoint.host);
            let response = self.send(&base, self.http.get(format!("{base}/v2/")), login).await?;
            if !(plain && response.status() == StatusCode::BAD_REQUEST) {
                return Ok(response);
            }
            self.plain_http.store(false, Ordering::Relaxed);
        }
    }

    /// Sorts the answers.
    pub(super) async fn check(
        &self,
        access: &Access,
        what: &str,
        response: Response,
    ) -> std::result::Result<Response, Fault> {
        let status = response.status();
        let registry = self.endpoint.host.clone();
        match status {
            status if status.is_success() => Ok(response),
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                self.logins.lock().await.remove(&access.scopes);
                Err(self.unauthorized(&access.repository).into())
            }
            StatusCode::NOT_FOUND => {
                let reference = format!("{} {what}", access.repository);
                Err(Fault::Final(ImageError::NotInRegistry { registry, reference }))
            }
            StatusCode::TOO_MANY_REQUESTS => {
                let after = response.headers().get(header::RETRY_AFTER).and_then(|v| v.to_str().ok()?.parse().ok());
                Err(Fault::Passing {
                    error: ImageError::RateLimited { registry },
                    wait: after.map(Duration::from_secs),
                })
            }
            StatusCode::REQUEST_TIMEOUT => Err(passing(self.protocol(status.to_string()))),
            status if status.is_server_error() => Err(passing(self.protocol(status.to_string()))),
            status => {
                let body = error_body(response).await;
                Err(self.protocol(format!("{status} for {what}: {body}")).into())
            }
        }
    }

    pub(super) fn unauthorized(&self, repository: &str) -> ImageError {
        let (reference, hint) = match (&self.auth, repository) {
            (None, _) => (repository, "log in first, or check the name"),
            (Some(_), "") => ("the login", "wrong credentials"),
            (Some(_), _) => (repository, "wrong credentials, or no access to this repository"),
        };
        ImageError::Unauthorized { registry: self.endpoint.host.clone(), reference: reference.to_owned(), hint }
    }

    pub(super) fn protocol(&self, reason: String) -> ImageError {
        ImageError::Protocol { registry: self.endpoint.host.clone(), reason }
    }

    /// An error below HTTP: passing, unless it is about certificates or addresses that will not change.
    pub(super) fn fault(&self, error: &reqwest::Error) -> Fault {
        let registry = self.endpoint.host.clone();
        if let Some(tls) = tls_error(error) {
            let hint = match tls {
                rustls::Error::InvalidCertificate(_) => {
                    "add its CA certificate to this host's trust store, or start the daemon with --insecure-registry"
                }
                rustls::Error::InvalidMessage(_) => "if it uses plain http, start the daemon with --insecure-registry",
                _ => "the TLS handshake failed",
            };
            return Fault::Final(ImageError::Unreachable { registry, reason: format!("{tls} ({hint})") });
        }
        let error_text = deepest(error);
        if error.is_redirect() || error.is_builder() {
            return Fault::Final(self.protocol(error_text));
        }
        let reason = if error.is_timeout() { "the request timed out".to_owned() } else { error_text };
        passing(ImageError::Unreachable { registry, reason })
    }
}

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
    String::from_utf8_lossy(&body).chars().filter(|c| !c.is_control()).take(300).collect()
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

/// TLS for everybody in this process is ring's, unless somebody chose before.
pub(super) fn install_provider() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| drop(rustls::crypto::ring::default_provider().install_default()));
}

/// Extra authorities, checked. A client for plain http on a host without any authority gets one that
/// nobody holds the key of: it can be built, and trusts no server if it is redirected to https.
pub(super) fn roots(endpoint: &Endpoint, mut authorities: Vec<Vec<u8>>) -> Result<Vec<Vec<u8>>> {
    let problem = |reason: String| ImageError::Unreachable { registry: endpoint.host.clone(), reason };
    if !authorities.is_empty() || !rustls_native_certs::load_native_certs().certs.is_empty() {
        return Ok(authorities);
    }
    if !endpoint.plain_http {
        return Err(no_authorities(endpoint));
    }
    let nobody =
        rcgen::generate_simple_self_signed(vec!["nobody.invalid".to_owned()]).map_err(|e| problem(e.to_string()))?;
    authorities.push(nobody.cert.pem().into_bytes());
    Ok(authorities)
}

fn no_authorities(endpoint: &Endpoint) -> ImageError {
    let reason = "this host has no CA certificates, install ca-certificates".to_owned();
    ImageError::Unreachable { registry: endpoint.host.clone(), reason }
}

/// `answer`: time without a byte of an answer.
pub(super) fn http_client(
    endpoint: &Endpoint,
    authorities: &[Vec<u8>],
    answer: Option<Duration>,
) -> Result<reqwest::Client> {
    let problem = |e: reqwest::Error| ImageError::Unreachable { registry: endpoint.host.clone(), reason: deepest(&e) };
    let mut certificates = Vec::new();
    for pem in authorities {
        certificates.extend(reqwest::Certificate::from_pem_bundle(pem).map_err(problem)?);
    }
    let redirects = reqwest::redirect::Policy::custom(|attempt| {
        let downgrade =
            attempt.url().scheme() == "http" && attempt.previous().iter().any(|url| url.scheme() == "https");
        if downgrade {
            attempt.error("the registry redirects from https to http")
        } else if attempt.previous().len() > REDIRECTS_MAX {
            attempt.error("too many redirects")
        } else {
            attempt.follow()
        }
    });
    let mut builder = reqwest::Client::builder()
        .user_agent(USER_AGENT)
        .connect_timeout(CONNECT_TIMEOUT)
        .redirect(redirects)
        .tls_certs_merge(certificates);
    if let Some(answer) = answer {
        builder = builder.read_timeout(answer);
    }
    if super::is_loopback(&endpoint.host) {
        builder = builder.no_proxy();
    }
    builder.build().map_err(problem)
}
