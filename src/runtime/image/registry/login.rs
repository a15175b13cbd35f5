//! Logging in to a registry: its challenge (RFC 9110, "WWW-Authenticate"), and tokens of its token service (distribution
//! project, "Docker Registry v2 authentication" and "OAuth2 Token Authentication").

use super::client::{RegistryClient, error_body};
use super::retry::{Attempts, Fault, retry_after};
use crate::image::auth::RegistryAuth;
use crate::image::error::{ImageError, Result};
use crate::image::reference::DEFAULT_REGISTRY;
use crate::image::store::ImageStore;
use reqwest::header::{self, HeaderMap};
use reqwest::{RequestBuilder, Response, StatusCode, Url};
use serde::Deserialize;
use std::time::{Duration, Instant};
use swarm_model::Sensitive;

/// Bytes of a token service's answer; tokens have a few KiB.
const TOKEN_BYTES_MAX: usize = 256 << 10;
/// What this program calls itself at token services.
const CLIENT_ID: &str = "swarm";

/// Lifetime of a token in seconds if its service names none, and the longest that is believed.
const TOKEN_SECONDS: f64 = 60.0;
const TOKEN_SECONDS_MAX: f64 = 86_400.0;
/// The part of its lifetime after which a token is replaced.
const TOKEN_USED: f64 = 0.9;

/// What a request is to be allowed.
#[derive(Clone, Debug)]
pub(super) struct Access {
    /// Named in errors; empty for the registry as a whole.
    pub repository: String,
    /// Each as token services have it: `repository:team/web:pull`.
    pub scopes: Vec<String>,
}

impl Access {
    /// To log in, and no more.
    pub(super) fn none() -> Self {
        Self { repository: String::new(), scopes: Vec::new() }
    }

    pub(super) fn pull(repository: &str) -> Self {
        Self { repository: repository.to_owned(), scopes: vec![format!("repository:{repository}:pull")] }
    }

    pub(super) fn push(repository: &str) -> Self {
        Self { repository: repository.to_owned(), scopes: vec![format!("repository:{repository}:pull,push")] }
    }

    /// Also to read another repository, whose blobs are taken over.
    pub(super) fn and_pull(mut self, other: &str) -> Self {
        self.scopes.push(format!("repository:{other}:pull"));
        self
    }
}

/// What goes into the Authorization header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Login {
    Bearer(Sensitive<String>),
    Basic { username: String, password: Sensitive<String> },
}

impl Login {
    pub(super) fn put(&self, request: RequestBuilder) -> RequestBuilder {
        match self {
            Login::Bearer(token) => request.bearer_auth(token.expose()),
            Login::Basic { username, password } => request.basic_auth(username, Some(password.expose())),
        }
    }
}

/// A login, and how to renew it.
#[derive(Clone)]
pub(super) struct Grant {
    pub login: Login,
    pub challenge: Challenge,
    /// Set for tokens from a token service.
    pub expires: Option<Instant>,
    /// Replaces the password from now on; only given when no more than a login was asked for.
    pub identity: Option<Sensitive<String>>,
}

/// What a registry wants to see.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Challenge {
    Basic,
    /// A token of this service.
    Bearer {
        realm: String,
        service: String,
        scope: String,
    },
}

impl Challenge {
    /// A registry that does not say takes user and password.
    pub(super) fn read(headers: &HeaderMap) -> Self {
        let values = headers.get_all(header::WWW_AUTHENTICATE).into_iter().filter_map(|value| value.to_str().ok());
        for value in values {
            let (scheme, rest) = value.trim().split_once(' ').unwrap_or((value, ""));
            if !scheme.eq_ignore_ascii_case("bearer") {
                continue;
            }
            let parameters = parameters(rest);
            let find = |name: &str| parameters.iter().find(|(key, _)| key.eq_ignore_ascii_case(name));
            if let Some((_, realm)) = find("realm") {
                let text = |name| find(name).map(|(_, value)| value.clone()).unwrap_or_default();
                return Challenge::Bearer { realm: realm.clone(), service: text("service"), scope: text("scope") };
            }
        }
        Challenge::Basic
    }
}

/// `name="value", name=value`; a quoted value may contain commas.
fn parameters(text: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    let mut rest = text;
    while let Some((name, after)) = rest.split_once('=') {
        let after = after.trim_start();
        let (value, next) = match after.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"').unwrap_or((quoted, "")),
            None => after.split_at(after.find(',').unwrap_or(after.len())),
        };
        found.push((name.trim_matches([' ', ',']).to_owned(), value.trim().to_owned()));
        rest = next;
    }
    found
}

/// A token service's answer. Older ones say `token`, those of OAuth2 `access_token`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Token {
    token: Option<String>,
    access_token: Option<String>,
    refresh_token: Option<String>,
    expires_in: serde_json::Value,
}

impl RegistryClient {
    /// Responds to a challenge. A host that the registry redirects to is not its `own`, and gets no credentials.
    pub(super) async fn exchange(
        &self,
        access: &Access,
        challenge: Challenge,
        own: bool,
    ) -> std::result::Result<Grant, Fault> {
        let auth = self.auth.as_ref().filter(|_| own);
        let lasting = |login| Grant { login, challenge: challenge.clone(), expires: None, identity: None };
        let (realm, service, scope) = match (&challenge, auth) {
            (Challenge::Basic, Some(RegistryAuth::Basic { username, password })) => {
                return Ok(lasting(Login::Basic { username: username.clone(), password: password.clone() }));
            }
            (Challenge::Basic, _) => return Err(self.unauthorized(&access.repository, false, "").into()),
            (Challenge::Bearer { .. }, Some(RegistryAuth::Bearer(token))) => {
                return Ok(lasting(Login::Bearer(token.clone())));
            }
            (Challenge::Bearer { realm, service, scope }, _) => (realm, service, scope),
        };
        // Proxies and redirect targets may know the repository by another name.
        let mut scopes = if own || scope.is_empty() { access.scopes.clone() } else { Vec::new() };
        for wanted in scope.split_whitespace() {
            let resource = |scope: &str| scope.rsplit_once(':').map(|(resource, _)| resource.to_owned());
            if !scopes.iter().any(|known| resource(known) == resource(wanted)) {
                scopes.push(wanted.to_owned());
            }
        }
        let (access, asked) = (&Access { scopes, ..access.clone() }, Instant::now());
        let response = self.ask_for_token(access, auth, realm, service).await?;
        let token: Token = self.token_answer(access, response).await?;
        let seconds = token.expires_in.as_f64().filter(|seconds| *seconds > 0.0).unwrap_or(TOKEN_SECONDS);
        let expires = Some(asked + Duration::from_secs_f64(seconds.min(TOKEN_SECONDS_MAX) * TOKEN_USED));
        let filled = |token: Option<String>| token.filter(|token| !token.is_empty()).map(Sensitive::new);
        match filled(token.token).or(filled(token.access_token)) {
            Some(bearer) => {
                Ok(Grant { expires, identity: filled(token.refresh_token), ..lasting(Login::Bearer(bearer)) })
            }
            None => Err(self.protocol("its token service returned no token".to_owned()).into()),
        }
    }

    async fn ask_for_token(
        &self,
        access: &Access,
        auth: Option<&RegistryAuth>,
        realm: &str,
        service: &str,
    ) -> std::result::Result<Response, Fault> {
        let mut url = Url::parse(realm)
            .map_err(|error| self.protocol(format!("its token service has the invalid URL {realm:?}: {error}")))?;
        let is_allowed = url.scheme() == "https" || url.scheme() == "http" && self.allows_plain();
        if !is_allowed {
            let reason = format!("its token service {realm} would receive the password in plain text");
            return Err(self.protocol(reason).into());
        }
        let request = if let Some(RegistryAuth::Identity(token)) = auth {
            let mut form = url.clone();
            form.query_pairs_mut()
                .clear()
                .append_pair("grant_type", "refresh_token")
                .append_pair("refresh_token", token.expose())
                .append_pair("service", service)
                .append_pair("client_id", CLIENT_ID)
                .append_pair("scope", &access.scopes.join(" "));
            let body = form.query().unwrap_or_default().to_owned();
            self.tokens.post(url).header(header::CONTENT_TYPE, "application/x-www-form-urlencoded").body(body)
        } else {
            {
                let mut query = url.query_pairs_mut();
                query.append_pair("service", service);
                for scope in &access.scopes {
                    query.append_pair("scope", scope);
                }
                if let Some(RegistryAuth::Basic { username, .. }) = auth {
                    query.append_pair("account", username);
                    if access.scopes.is_empty() {
                        query.append_pair("offline_token", "true").append_pair("client_id", CLIENT_ID);
                    }
                }
            }
            match auth {
                Some(RegistryAuth::Basic { username, password }) => {
                    self.tokens.get(url).basic_auth(username, Some(password.expose()))
                }
                Some(RegistryAuth::Bearer(_) | RegistryAuth::Identity(_)) | None => self.tokens.get(url),
            }
        };
        request.send().await.map_err(|error| self.fault(&error))
    }

    async fn token_answer(&self, access: &Access, mut response: Response) -> std::result::Result<Token, Fault> {
        let status = response.status();
        let (wait, denied) = (retry_after(response.headers()), status == StatusCode::FORBIDDEN);
        if denied || status == StatusCode::UNAUTHORIZED {
            return Err(self.unauthorized(&access.repository, denied, &error_body(response).await).into());
        }
        if status == StatusCode::TOO_MANY_REQUESTS {
            return Err(Fault::Passing {
                error: ImageError::RateLimited { registry: self.endpoint.host.clone() },
                wait,
            });
        }
        if status.is_server_error() {
            return Err(Fault::Passing { error: self.protocol(format!("its token service returned {status}")), wait });
        }
        if !status.is_success() {
            let body = error_body(response).await;
            return Err(self.protocol(format!("its token service returned {status}: {body}")).into());
        }
        let mut bytes = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(|e| self.fault(&e))? {
            if bytes.len() + chunk.len() > TOKEN_BYTES_MAX {
                return Err(self.protocol("the response of its token service is too large".to_owned()).into());
            }
            bytes.extend_from_slice(&chunk);
        }
        // The words of serde could quote a token.
        serde_json::from_slice(&bytes)
            .map_err(|_| self.protocol("the response of its token service is not valid JSON".to_owned()).into())
    }
}

impl ImageStore {
    /// Checks credentials at a registry (Docker API `POST /auth`), named as in an image or by the address that Docker's
    /// clients keep them under. Gives the identity token to be kept in place of the password, where the registry has one.
    ///
    /// Errors: [`ImageError::Unauthorized`], [`ImageError::Unreachable`], [`ImageError::Protocol`].
    pub async fn log_in(&self, server: &str, auth: &RegistryAuth) -> Result<Option<Sensitive<String>>> {
        let registries = &self.inner.registries;
        let host = named(server)?.to_owned();
        // A client of its own: what others were let in with says nothing of these credentials.
        let (inner, auth) = (self.inner.clone(), auth.clone());
        let client = super::pull::blocking("preparing the connection", move || {
            let endpoint = inner.registries.endpoint(&host);
            let certificates = inner.registries.certificates(&endpoint)?;
            RegistryClient::new(endpoint, Some(auth), certificates, inner.registries.policy().answer_max)
        });
        let client = client.await?;
        let mut attempts = Attempts::new(registries.policy());
        loop {
            match client.check_login().await {
                Ok(identity) => return Ok(identity),
                Err(fault) => attempts.again(fault, |_, _| ()).await?,
            }
        }
    }
}

/// The registry that somebody logs in to. Never taken for a part of an image's name, in which a host without a dot or
/// a port would be a repository of the default registry, and that would get the password.
fn named(server: &str) -> Result<&str> {
    let host = registry_host(server);
    let bad = |reason| ImageError::BadReference { text: server.chars().take(200).collect(), reason };
    let url = Url::parse(&format!("https://{host}/")).map_err(|_| bad("not a valid registry address"))?;
    if !url.username().is_empty() || url.password().is_some() || url.query().is_some() || url.fragment().is_some() {
        return Err(bad("a registry address must contain only a host and an optional port"));
    }
    Ok(host)
}

/// `https://index.docker.io/v1/` is docker.io, `https://host:5000/v2/` host:5000.
fn registry_host(server: &str) -> &str {
    let rest = server.trim().trim_start_matches("https://").trim_start_matches("http://");
    match rest.split('/').next().unwrap_or_default() {
        "" | "index.docker.io" | "registry-1.docker.io" => DEFAULT_REGISTRY,
        host => host,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_challenge_names_the_token_service_whatever_else_is_offered() {
        let mut headers = HeaderMap::new();
        assert_eq!(Challenge::read(&headers), Challenge::Basic);
        headers.append("www-authenticate", "Basic realm=\"x\"".parse().expect("value"));
        assert_eq!(Challenge::read(&headers), Challenge::Basic);
        let value = r#"bearer Realm="https://a/token?x=1,2",service=reg, scope="repository:a,b:pull""#;
        headers.append("www-authenticate", value.parse().expect("value"));
        let expected = Challenge::Bearer {
            realm: "https://a/token?x=1,2".into(),
            service: "reg".into(),
            scope: "repository:a,b:pull".into(),
        };
        assert_eq!(Challenge::read(&headers), expected);
    }

    #[test]
    fn a_server_is_named_in_every_way_that_clients_keep() {
        for (server, host) in [
            ("https://index.docker.io/v1/", "docker.io"),
            ("", "docker.io"),
            ("docker.io", "docker.io"),
            ("host:5000", "host:5000"),
            ("http://host/v2/", "host"),
        ] {
            assert_eq!(registry_host(server), host);
        }
    }

    #[test]
    fn a_password_goes_to_the_host_it_was_given_for_and_to_no_other() {
        for (server, host) in [
            ("myregistry", "myregistry"),
            ("http://myregistry/v2/", "myregistry"),
            ("reg.lan:5000", "reg.lan:5000"),
            ("[::1]:5000", "[::1]:5000"),
            ("https://index.docker.io/v1/", DEFAULT_REGISTRY),
        ] {
            assert_eq!(named(server).expect(server), host);
        }
        for bad in ["ann@other", "ann:word@other", "a b", "host?x", "host#x", "host:port"] {
            assert!(named(bad).is_err(), "{bad}");
        }
    }
}
